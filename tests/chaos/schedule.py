"""The world and the faults of a seed."""

import random
from dataclasses import dataclass

from timing import CONFIRM_FOR, PATRONI_GRACE

DATABASES = ["redis", "postgres", "mariadb", "patroni", "mysql", "rds"]


@dataclass
class Layout:
    database: str
    regions: int
    daemons: int
    mode: str

    def __str__(self) -> str:
        return f"{self.database}/{self.regions}-regions/{self.daemons}-daemons/{self.mode}"


@dataclass
class Fault:
    kind: str
    # A site, two of them for a partition, or a command line.
    subject: str
    at: float
    lasts: float = 0
    # It begins as soon as the daemon logs such a step, and at the latest at its time.
    step: str | None = None

    def __str__(self) -> str:
        start = f"at step {self.step}, or at {self.at:.0f} s" if self.step else f"at {self.at:.0f} s"
        return f"{self.kind} {self.subject} {start}" + (f" for {self.lasts:.0f} s" if self.lasts else "")


@dataclass
class Schedule:
    layout: Layout
    faults: list[Fault]
    # True if the service would do as well without a daemon.
    is_harmless: bool


def draw(seed: int) -> Schedule:
    """The service starts in east. A third of the schedules leaves it alone, except for moments."""
    dice = random.Random(seed)
    layout = Layout(
        DATABASES[seed % len(DATABASES)],
        dice.choice([2, 2, 3]),
        dice.choice([1, 1, 1, 3]),
        dice.choice(["auto", "approve"]),
    )
    standbys = ["west", "north"][: layout.regions - 1]
    is_harmless = dice.random() < 1 / 3
    faults = [] if is_harmless else [draw_move(dice, layout)]
    for _ in range(dice.choice([2, 3]) - len(faults)):
        fault = draw_side_fault(dice, layout, standbys if is_harmless else ["east", *standbys], is_harmless)
        if not is_harmless and dice.random() < 0.6:
            fault.step, fault.at = dice.choice(["fence", "promote", "healthy", "route", "rejoin"]), faults[0].lasts + 15
        faults.append(fault)
    return Schedule(layout, faults, is_harmless)


def draw_move(dice: random.Random, layout: Layout) -> Fault:
    """Returns a fault that moves the service, or should. A hidden region is cut off from all but its clients."""
    kind = dice.choice(["lose", "lose", "isolate", "hide", "kill", "freeze", "bad-release", "command", "move-by-hand"])
    if kind == "command":
        return Fault(kind, dice.choice(["switchover shop", "failover shop@west"]), at=5)
    grace = PATRONI_GRACE / 2 if layout.database == "patroni" else 0
    return Fault(kind, "east", at=5, lasts=grace + dice.uniform(1.1, 3) * CONFIRM_FOR)


def draw_side_fault(dice: random.Random, layout: Layout, regions: list[str], is_harmless: bool) -> Fault:
    at, lasts = dice.uniform(0, 2) * CONFIRM_FOR, dice.choice([0.1, 0.5, 1.5, 2.5]) * CONFIRM_FOR
    daemon = dice.choice(["control", "east", "west"][: layout.daemons])
    group = dice.choice(["region", "region", "partition", "daemon", "command", "moment"])
    if group == "region":
        kinds = ["lose", "isolate", "kill", "freeze", "bad-release"]
        kinds += ["bad-api"] if layout.database == "rds" else ["old-disk", "full-disk"]
        return Fault(dice.choice(kinds), dice.choice(regions), at, lasts)
    if group == "partition":
        ends = dice.sample(["control", "east", "west", "north"][: layout.regions + 1], 2)
        return Fault(dice.choice(["cut", "cut-one-way", "cut-database"]), " ".join(ends), at, lasts)
    if group == "daemon" and layout.database == "postgres" and dice.random() < 0.4:
        return Fault("kill-agent", dice.choice(["east", "west"]), at, lasts)
    if group == "daemon" and layout.database == "patroni" and dice.random() < 0.4:
        return Fault("kill-dcs", dice.choice(regions), at, lasts)
    if group == "daemon":
        return Fault(dice.choice(["kill-daemon", "freeze-daemon", "old-state", "lost-state"]), daemon, at, lasts)
    if group == "command":
        lines = ["reload", "reprotect shop", "ack", "readiness --now"]
        return Fault("command", dice.choice(lines if is_harmless else [*lines, "abort", "switchover shop"]), at)
    return Fault(
        dice.choice(["kill", "freeze", "isolate", "bad-release"]), "east", at, dice.uniform(0.05, 0.25) * CONFIRM_FOR
    )
