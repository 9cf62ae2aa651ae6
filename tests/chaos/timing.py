"""The daemon's default timings, all divided by one factor. In seconds."""

import os

FACTOR = float(os.environ.get("CHAOS_FACTOR", "2"))

TTL = round(15 / FACTOR)
CONFIRM_FOR = 30 / FACTOR
PATRONI_GRACE = 45 / FACTOR
# An outage of this length must have paged, and two sides must not take writes together for longer.
REACTION = 20 + 20 / FACTOR
# The time for a copy of the database. The daemon's waits before it are not settings, so they are not scaled.
REPROTECT = 150


def duration(seconds: float) -> str:
    return f'"{round(seconds * 1000)}ms"'


def scaled_defaults() -> str:
    defaults = {
        "defaults.probe": {"interval": 2, "timeout": 1},
        "policy": {"startup_grace": 30, "cool_down": 3600, "failover_window": 86400, "tilt_for": 10},
        "policy.flap_damping": {"half_life": 300, "max_suppress": 900, "steady_for": 60},
    }
    return "".join(
        f"[{table}]\n" + "".join(f"{key} = {duration(value / FACTOR)}\n" for key, value in keys.items())
        for table, keys in defaults.items()
    )
