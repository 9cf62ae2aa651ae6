"""The steps of the daemon's runs, as moments for an event."""

import queue
import re
import socket
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path

from http_server import Request, Response, serve
from sites import HUB, in_background

# The daemon's own steps, which are seen in its log and do not wait.
LOGGED = ["fence", "promote", "route", "rejoin"]


@dataclass
class Step:
    name: str
    # The daemon's name for the region that the run leads to. The log does not have it.
    target: str | None = None
    released: threading.Event = field(default_factory=threading.Event)


class Steps:
    def __init__(self) -> None:
        self.begun: queue.Queue[Step] = queue.Queue()
        serve(socket.create_server((HUB, 8081)), self.hold)
        in_background(self.follow_logs)

    def hold(self, request: Request) -> Response:
        if request.method == "POST":
            step = Step(*request.path.strip("/").split("/"))
            self.begun.put(step)
            step.released.wait(5)
        return Response(200)

    def follow_logs(self) -> None:
        logs = [log.open() for log in Path().glob("daemon-*.log")]
        while True:
            for name in set(re.findall(f'"step":"({"|".join(LOGGED)})', "".join(log.read() for log in logs))):
                self.begun.put(Step(name))
            time.sleep(0.1)
