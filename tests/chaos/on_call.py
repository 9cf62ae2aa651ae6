"""A double of PagerDuty's Events API, and an operator who runs only the commands that open pages recommend.

https://developer.pagerduty.com/docs/events-api-v2-overview
"""

import json
import re
import socket
import time

from daemons import Daemons
from http_server import Request, Response, serve
from record import Period, Record
from sites import HUB, in_background

# The time that the operator needs to read a page, and to see whether a command has helped.
READING, PATIENCE = 3, 10
COMMAND = re.compile(r"failoverd (approve [A-Z]{3}-[\d-]+(?=[.,])|(?:approve|failover|reprotect|step|abort)[^`]*(?=`))")
CONFIRMED = ("approve", "failover", "reprotect", "switchover", "step approve")


class OnCall:
    def __init__(self, daemons: Daemons, record: Record) -> None:
        self.daemons, self.record = daemons, record
        self.open: dict[str, Period] = {}
        self.tried: dict[str, float] = {}
        serve(socket.create_server((HUB, 8080)), self.receive)
        in_background(self.answer_pages)

    def receive(self, request: Request) -> Response:
        event, now = json.loads(request.body or "{}"), self.record.now()
        action, key = event.get("event_action"), event.get("dedup_key")
        if request.path == "/chat" and event:
            self.record.notices.append(Period(event["kind"], now, now, event["subject"]))
        if action in ("trigger", "resolve") and key in self.open:
            self.open.pop(key).end = now
        if action == "trigger":
            self.open[key] = Period(key, now, text=event["payload"]["summary"])
            self.record.alerts.append(self.open[key])
        return Response(202)

    def run(self, line: str) -> None:
        start = self.record.now()
        succeeded, output = self.daemons.command(line + (" --yes" if line.startswith(CONFIRMED) else ""))
        last_line = output.strip().rpartition("\n")[2]
        self.record.commands.append(
            Period(line if succeeded else f"refused: {line}", start, self.record.now(), last_line)
        )

    def recommended(self) -> list[str]:
        """Returns the first command of each page. Nobody forces a move, or accepts a loss, while the service works."""
        now = self.record.now()
        is_down = any(end == now for _, end in self.record.outages(now - READING, now))
        commands = []
        for page in sorted(self.open.copy().values(), key=lambda page: -page.start):
            found = COMMAND.search(page.text)
            # A page that tells how to stop a slow reprotect does not recommend it.
            if not found or now - page.start < READING or f"To stop it: `{found[0]}" in page.text:
                continue
            is_drastic = "--" in found[1].replace("--run", "") or found[1].startswith(("failover", "approve"))
            is_question = page.name.endswith("/question") or "conflict/" in page.name
            if is_down or is_question or not is_drastic:
                commands.append(found[1])
        return commands

    def create_clusters_anew(self) -> None:
        """The one advice that is no command of ours: nothing else replaces the data of Patroni's leader."""
        now = self.record.now()
        if any(condition.end is None for condition in self.record.conditions):
            return
        for page in self.open.copy().values():
            found = re.search(r"member (\w+).*`patronictl remove`", page.text)
            if found and page.name not in self.tried and self.daemons.database.create_anew(found[1]):
                self.tried[page.name] = now
                self.record.commands.append(Period(f"create the cluster in {found[1]} anew", now, self.record.now()))

    def answer_pages(self) -> None:
        while True:
            time.sleep(1)
            self.create_clusters_anew()
            for line in self.recommended():
                if self.record.now() - self.tried.get(line, -PATIENCE) >= PATIENCE:
                    self.run(line)
                    self.tried[line] = self.record.now()
                    break
