"""What happened in a history. The referee and the picture read nothing else. Times are seconds since its start."""

import time
from dataclasses import dataclass, field


@dataclass
class Ack:
    at: float
    number: int
    region: str
    client: str
    # The time for which a double kept the write waiting, as the real service would not have.
    queued: float = 0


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
        acks = [ack for ack in self.acks if ack.client == "caching" and start < ack.at < end]
        gaps = zip([start, *(ack.at for ack in acks)], [*(ack.at - ack.queued for ack in acks), end], strict=True)
        return [(down, up) for down, up in gaps if up - down > 1]
