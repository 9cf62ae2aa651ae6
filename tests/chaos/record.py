"""What has happened in a history. Times are seconds since its start."""

import math
import re
import time
from dataclasses import dataclass, field

from timing import SERVED_WITHIN


@dataclass(eq=False)
class Ack:
    at: float
    number: int
    service: str
    # That of the database.
    region: str
    client: str


@dataclass(eq=False)
class Period:
    """A condition that a fault causes, an alert, a notice, a step, a command, or a state of the world."""

    name: str
    start: float
    end: float | None = None
    text: str = ""
    details: str = ""

    def is_about(self, service: str) -> bool:
        return bool(re.search(rf"\b({service}|\d+ services)\b", f"{self.text} {self.details}"))


@dataclass
class Record:
    origin: float = field(default_factory=time.time)
    acks: list[Ack] = field(default_factory=list)
    events: list[Period] = field(default_factory=list)
    conditions: list[Period] = field(default_factory=list)
    states: list[Period] = field(default_factory=list)
    alerts: list[Period] = field(default_factory=list)
    # The alerts that have woken somebody, which an update of an open one does not.
    pages: list[Period] = field(default_factory=list)
    commands: list[Period] = field(default_factory=list)
    steps: list[Period] = field(default_factory=list)
    notices: list[Period] = field(default_factory=list)
    # The writes that a fault or a person has erased from the server that acknowledged them, and when.
    destroyed: dict[int, float] = field(default_factory=dict)

    def now(self) -> float:
        return time.time() - self.origin

    def orders(self, service: str) -> list[Ack]:
        """Returns the writes of the customers, who follow the DNS."""
        return [ack for ack in self.acks if ack.service == service and ack.client == "caching"]

    def served_by(self, service: str) -> str | None:
        orders = self.orders(service)
        return orders[-1].region if orders and self.now() - orders[-1].at < SERVED_WITHIN else None

    def last_paged(self, service: str) -> float:
        return max((page.start for page in self.pages if page.is_about(service)), default=-math.inf)

    def destroy(self, region: str, since: float) -> None:
        self.destroyed |= {ack.number: self.now() for ack in self.acks if ack.region == region and ack.at > since}
