"""A double of PagerDuty's Events API, and a person who knows whether customers are served, and what the pages say.

https://developer.pagerduty.com/docs/events-api-v2-overview
"""

import json
import re
import socket
import time
from collections import Counter

from daemons import Daemons
from http_server import Request, Response, serve
from record import Period
from sites import HUB, in_background
from world import World

# The time that the person needs to read a page, and to see whether a command has helped.
READING, PATIENCE = 3, 10
# Of one command, between two events. A try that is told to wait for a run does not count.
MAX_TRIES = 3
# A request has its command without backticks. A page that tells how to stop a slow run does not recommend that.
COMMAND = re.compile(
    r"`failoverd ((?:approve|failover|reprotect|step)[^`]*)`|failoverd (approve [\w-]+(?: --[a-z-]+(?: \d\w*)?)*)"
)
LINE_OF_HISTORY = re.compile(r"(?m)^\d\d:\d\d:\d\d .*$")
CONFIRMED = ("approve", "failover", "reprotect", "switchover", "step approve")


class OnCall:
    def __init__(self, world: World, daemons: Daemons, denies: bool) -> None:
        self.world, self.daemons, self.record, self.denies = world, daemons, world.record, denies
        # A test is left alone while customers are served.
        self.knows_of_test = False
        self.open: dict[str, Period] = {}
        self.tries: Counter[str] = Counter()
        self.tried_at: dict[str, float] = {}
        serve(socket.create_server((HUB, 8080)), self.receive)
        in_background(self.answer_pages)

    def receive(self, request: Request) -> Response:
        event, now = json.loads(request.body or "{}"), self.record.now()
        action, key = event.get("event_action"), event.get("dedup_key")
        if request.path == "/chat" and event:
            self.record.notices.append(Period(event["kind"], now, now, event["subject"], event["body"]))
        was_open = key in self.open
        if action in ("trigger", "resolve") and was_open:
            self.open.pop(key).end = now
        if action == "trigger":
            details = "\n".join(map(str, event["payload"].get("custom_details", {}).values()))
            alert = self.open[key] = Period(key, now, text=event["payload"]["summary"], details=details)
            self.record.alerts.append(alert)
            if not was_open:
                self.record.pages.append(alert)
        return Response(202)

    def run(self, line: str) -> Period:
        command = Period(line, self.record.now())
        self.record.commands.append(command)
        succeeded, output = self.daemons.command(line + (" --yes" if line.startswith(CONFIRMED) else ""))
        command.end, command.text = self.record.now(), " ".join(output.split())[-400:]
        if not succeeded:
            command.name = f"refused: {line}"
        return command

    def answer(self, page: Period) -> str | None:
        """Returns the page's first command, unless that would move a service that works."""
        found = COMMAND.search(f"{page.text}\n{LINE_OF_HISTORY.sub('', page.details)}")
        if not found:
            return None
        line = found[1] or found[2]
        services = [service.name for service in self.world.services if page.is_about(service.name)]
        if not all(map(self.record.served_by, services)):
            # A loss is accepted, and a denial taken back, on a fresh page and not on one about an earlier event.
            is_denied = any(own.name == line.replace("approve", "deny") for own in self.record.commands)
            is_grave = "--allow-data-loss" in line or (line.startswith("approve") and is_denied)
            is_outdated = is_grave and page.start < self.record.events[-1].start
            return None if is_outdated else line
        if line.startswith("approve"):
            return f"deny {line.split()[1]}" if self.denies and page.name.endswith("/question") else None
        stays = re.search(rf"To stay in [^`]*`failoverd {re.escape(line)}`", page.text)
        is_upkeep = line.startswith(("reprotect", "step retry")) or "conflict/" in page.name or stays
        return line if is_upkeep and not self.knows_of_test else None

    def create_clusters_anew(self) -> None:
        """The one advice that is no command of ours: nothing else replaces the data of Patroni's leader."""
        now = self.record.now()
        if any(condition.end is None for condition in self.record.conditions):
            return
        for page in self.open.copy().values():
            found = re.search(r"member ([a-z]+).*`patronictl remove`", page.text)
            if found and page.name not in self.tried_at and self.world.main.create_anew(found[1]):
                self.tried_at[page.name] = now
                self.record.commands.append(Period(f"create the cluster in {found[1]} anew", now, self.record.now()))

    def answer_pages(self) -> None:
        while True:
            time.sleep(1)
            self.create_clusters_anew()
            now = self.record.now()
            for page in sorted(self.open.copy().values(), key=lambda page: -page.start):
                line = self.answer(page) if now - page.start >= READING else None
                if line and self.tries[line] < MAX_TRIES and now - self.tried_at.get(line, -PATIENCE) >= PATIENCE:
                    command = self.run(line)
                    self.tries[line] += "Repeat the command when it has ended" not in command.text
                    self.tried_at[line] = command.end
                    break
