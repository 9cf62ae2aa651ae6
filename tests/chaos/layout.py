"""The world of a seed."""

import random
from dataclasses import dataclass

DATABASES = ["redis", "postgres", "mariadb", "patroni", "mysql", "rds"]
# services.py builds them.
SHAPES = ["plain", "after", "shared", "two-databases", "cold", "pool"]


@dataclass
class Layout:
    database: str = "redis"
    shape: str = "plain"
    regions: int = 2
    daemons: int = 1
    mode: str = "auto"
    # The person on call denies requests while customers are served.
    denies: bool = False
    # The cool-down, the failover limit and flap damping are on.
    has_limits: bool = False
    # The round trip between two sites takes 80 ms.
    is_distant: bool = False

    def __str__(self) -> str:
        options = {"denies": self.denies, "limits": self.has_limits, "distant": self.is_distant}
        words = [self.database, self.shape, f"{self.regions}-regions", f"{self.daemons}-daemons", self.mode]
        return "/".join(words + [word for word, is_set in options.items() if is_set])


def draw(seed: int) -> Layout:
    dice, database = random.Random(seed), DATABASES[seed % len(DATABASES)]
    return Layout(
        database=database,
        # The AWS double has no connections that a pool could keep.
        shape=dice.choice([shape for shape in SHAPES if (database, shape) != ("rds", "pool")]),
        regions=dice.choice([2, 2, 3]),
        daemons=dice.choice([1, 1, 1, 3]),
        mode=dice.choice(["auto", "approve"]),
        denies=dice.random() < 0.5,
        has_limits=dice.random() < 0.5,
        is_distant=dice.random() < 0.5,
    )
