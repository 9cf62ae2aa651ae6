"""The services of each shape, and their declarations."""

import json
from dataclasses import dataclass, field

from sites import HUB
from timing import CONFIRM_FOR
from worlds.database import Database
from worlds.redis import Sessions

STAGES = ["before_promotion", "before_traffic"]


@dataclass(eq=False)
class Service:
    name: str
    databases: list[Database]
    after: list["Service"] = field(default_factory=list)
    # Its application runs only where it was started.
    is_cold: bool = False
    # Its application finds the database by the name `db`, and keeps its connection when a write is refused.
    has_pool: bool = False

    def declaration(self, main: Database) -> str:
        lines = [
            f"[services.{self.name}]",
            f"regions = {json.dumps([main.region_name(region) for region in main.regions])}",
            f'rto = "{main.rto}s"\nrpo = "{main.rpo}s"\nconfirm_for = "{CONFIRM_FOR}s"',
            f"after = {json.dumps([other.name for other in self.after])}",
            "health = " + main.by_region(f'"http://{{}}:8080/{self.name}/health"'),
            f"traffic.{main.record_declaration(self.name)}",
            *main.settings,
        ]
        record = f", record.{main.record_declaration('db')}" if self.has_pool else ""
        for kind in sorted({database.kind for database in self.databases}):
            parts = [f"{{ {own.declaration()}{record} }}" for own in self.databases if own.kind == kind]
            lines.append(f"database.{kind} = [{', '.join(parts)}]")
        if self.is_cold:
            lines.append("compute.process.active_only = true")
            for verb in ("start", "stop", "status"):
                # As ssh does, this ends with 255 if the machine does not answer.
                script = f"exit $(/usr/bin/curl -sm 3 http://{{}}:8080/{self.name}/{verb} || echo 255)"
                lines.append(f"compute.process.{verb} = " + main.by_region(f'["/bin/sh", "-c", "{script}"]'))
        return "\n".join(lines) + "\n"


def hook(stage: str) -> str:
    """Returns a step that holds each move of `shop` until the event for that stage has happened."""
    request = f'url = "http://{HUB}:8081/{stage}/{{region}}", method = "POST", idempotent = true'
    return f'[services.shop.steps.{stage.replace("_", "-")}]\nstage = "{stage}"\nhttp.request = {{ {request} }}\n'


def services_of(shape: str, main: Database) -> list[Service]:
    match shape:
        case "after":
            auth = Service("auth", [Sessions(main)])
            return [Service("shop", [main], after=[auth]), auth]
        case "shared":
            return [Service("shop", [main]), Service("billing", [main])]
        case "two-databases":
            return [Service("shop", [main, Sessions(main)])]
        case _:
            return [Service("shop", [main], is_cold=shape == "cold", has_pool=shape == "pool")]
