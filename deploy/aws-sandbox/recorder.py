"""Keeps each distinct description that AWS gives of the sandbox's resources, for tests/fleet/moto/compare.py."""

import contextlib
import datetime
import json
import re
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from kinds import Aurora, Kind
from sandbox import EXPECTED_ERRORS, Sandbox, client, say

POLL_SECONDS = 5
REDACTED = "REDACTED"
# The fields that hold one of AWS's own words. Other text is kept only if it names a resource of the sandbox.
WORD_FIELD = re.compile(r"(Status|State|Mode|Type|Class|Engine|Version|Categories|^Reason)$", re.IGNORECASE)
WORD = re.compile(r"[\w. -]*")
ACCOUNT = re.compile(r"\d{12}")


def redact(value: Any, name: str, key: str = "") -> Any:
    """Keeps the structure, numbers, booleans, AWS's words, and the names and ARNs of the sandbox `name`."""
    if isinstance(value, dict):
        return {field: redact(item, name, field) for field, item in value.items() if field != "ResponseMetadata"}
    if isinstance(value, list):
        return [redact(item, name, key) for item in value]
    if isinstance(value, datetime.datetime):
        # With their times, no two answers would be equal.
        return {"__class__": "datetime"}
    if not isinstance(value, str):
        return value
    is_word = WORD_FIELD.search(key) and WORD.fullmatch(value)
    is_own_name = re.fullmatch(rf"(arn:[\w:-]+[:/]|rds:[a-z-]*)?{name}[a-z0-9/-]*", value)
    return ACCOUNT.sub("ACCOUNT", value) if is_word or is_own_name else REDACTED


class Request:
    """A call that describes only resources of the sandbox."""

    def __init__(self, service: str, region: str, operation: str, **parameters: Any) -> None:
        self.label = f"{region}.{service}.{operation}"
        self.call, self.parameters = getattr(client(service, region), operation), parameters
        self.answers: list[Any] = []


def requests(sandbox: Sandbox, kind: Kind, region: str) -> Iterator[Request]:
    name = sandbox.name
    yield Request("rds", region, "describe_db_instances", DBInstanceIdentifier=name)
    yield Request("elbv2", region, "describe_target_health", TargetGroupArn=sandbox.outputs(region)["Targets"])
    if isinstance(kind, Aurora):
        cluster = sandbox.cluster_name(region)
        yield Request("rds", region, "describe_global_clusters", GlobalClusterIdentifier=name)
        yield Request("rds", region, "describe_db_clusters", DBClusterIdentifier=cluster)
        yield Request("rds", region, "describe_db_cluster_snapshots", DBClusterIdentifier=cluster)
        yield Request("ecs", region, "describe_services", cluster=name, services=[name])
        target = {"ServiceNamespace": "ecs", "ResourceIds": [f"service/{name}/{name}"]}
        yield Request("application-autoscaling", region, "describe_scalable_targets", **target)
    else:
        yield Request("autoscaling", region, "describe_auto_scaling_groups", AutoScalingGroupNames=[name])


class Recorder:
    """Writes a numbered file for each new answer."""

    def __init__(self, sandbox: Sandbox, kind: Kind, folder: Path) -> None:
        self.name, self.folder = sandbox.name, folder
        self.requests = [request for region in sandbox.regions for request in requests(sandbox, kind, region)]
        self.started, self.count = time.monotonic(), 0
        self.stopped = threading.Event()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        self.folder.mkdir()
        threading.Thread(target=self.poll, daemon=True).start()
        try:
            yield
        finally:
            self.stopped.set()
            say(f"{self.count} answers of AWS are kept in {self.folder}")

    def poll(self) -> None:
        while not self.stopped.is_set():
            for request in self.requests:
                # An instance is missing while it is replaced.
                with contextlib.suppress(*EXPECTED_ERRORS):
                    self.record(request)
            self.stopped.wait(POLL_SECONDS)

    def record(self, request: Request) -> None:
        answer = redact(request.call(**request.parameters), self.name)
        if answer in request.answers:
            return
        request.answers.append(answer)
        self.count += 1
        content = {"seconds": round(time.monotonic() - self.started), "data": answer}
        (self.folder / f"{self.count:04}.{request.label}.json").write_text(json.dumps(content, indent=2) + "\n")
