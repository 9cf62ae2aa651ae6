"""What happened in a history. The referee and the picture read nothing else. Times are seconds since its start."""

import time
from dataclasses import dataclass, field


@dataclass
class Ack:
    at: float
    number: int
    region: str
    client: str


@dataclass
class Period:
    """A fault, a condition that it causes, an alert, a step or a command."""

    name: str
    start: float
    end: float | None = None
    text: str = ""

    def overlaps(self, start: float, end: float) -> bool:
        return self.start <= end and (self.end is None or start <= self.end)


@dataclass
class Record:
    origin: float = field(default_factory=time.time)
    acks: list[Ack] = field(default_factory=list)
    conditions: list[Period] = field(default_factory=list)
    alerts: list[Period] = field(default_factory=list)
    commands: list[Period] = field(default_factory=list)
    steps: list[Period] = field(default_factory=list)
    notices: list[Period] = field(default_factory=list)

    def now(self) -> float:
        return time.time() - self.origin

    def outages(self, start: float, end: float) -> list[tuple[float, float]]:
        """Returns the times in which the client that follows the DNS had no write acknowledged for over a second."""
        times = [start, *(ack.at for ack in self.acks if ack.client == "caching" and start < ack.at < end), end]
        return [(times[index], after) for index, after in enumerate(times[1:]) if after - times[index] > 1]
