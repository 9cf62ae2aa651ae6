#!/usr/bin/python3 -B
"""Plays seeded histories of lasting faults on real servers, and reports those that the referee rejects. As root."""

import argparse
import dataclasses
import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from broken_rules import HISTORIES
from layout import Layout, draw

# The shell is the first process, and reaps the orphans. Everything that a history has started ends with it.
ISOLATED = ["unshare", "--net", "--mount", "--ipc", "--pid", "--fork", "--mount-proc", "--kill-child"]
REAPING = ["bash", "-c", '"$@"; exit', "bash"]
MAX_SECONDS = 2400
# Servers that are set up at the same moment would starve the probes of the other histories.
STAGGER_SECONDS = 8
STARTING = threading.Lock()
# A saturated machine does not recover: probes time out, and are repeated sooner and on new connections.
MIN_IDLE_CORES = 0.4
MAX_WAITS = 8


def idle_seconds() -> float:
    """Returns the time of all cores together that was idle, or that went to processes which yield (`nice`)."""
    _, _, nice, _, idle, *_ = Path("/proc/stat").read_text().split()
    return (int(nice) + int(idle)) / os.sysconf("SC_CLK_TCK")


def wait_for_room() -> None:
    for _ in range(MAX_WAITS):
        before = idle_seconds()
        time.sleep(STAGGER_SECONDS)
        if idle_seconds() - before >= MIN_IDLE_CORES * STAGGER_SECONDS:
            return


@dataclasses.dataclass
class Order:
    """A history to play."""

    name: str
    layout: Layout
    script: list[str]
    seed: int = 0
    environment: dict[str, str] = dataclasses.field(default_factory=dict)
    expected: str = "right"


def play(options: argparse.Namespace, order: Order) -> tuple[str, list[str]]:
    """Returns the verdict, and the lines that explain it."""
    folder = options.out / order.name
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    given = json.dumps({**dataclasses.asdict(order), "binary": str(options.binary.resolve())})
    argv = [*ISOLATED, *REAPING, sys.executable, "-B", Path(__file__).resolve().with_name("history.py")]
    with STARTING:
        wait_for_room()
    try:
        ended = subprocess.run(
            argv, input=given, text=True, cwd=folder, capture_output=True, timeout=MAX_SECONDS, check=False
        )
    except subprocess.TimeoutExpired:
        return "not judged", ["the history did not end"]
    if ended.returncode or "Traceback" in ended.stderr:
        return "not judged", [ended.stderr[-1000:]]
    result = json.loads(ended.stdout)
    events = " > ".join(result["events"])
    return ("WRONG", [events, result["finding"]]) if result["finding"] else ("right", [events])


def report(options: argparse.Namespace, order: Order) -> bool:
    verdict, lines = play(options, order)
    print(f"{verdict} {order.name} {order.layout}: " + "\n      ".join(lines), flush=True)
    return verdict == order.expected


def orders_of(options: argparse.Namespace) -> list[Order]:
    script = options.events.split(" > ") if options.events else []
    orders = [Order(str(seed), draw(seed), script, seed) for seed in options.seeds]
    for rule in HISTORIES if options.break_rule == ["all"] else options.break_rule:
        broken = {"FAILOVERD_BREAKS_RULE": rule}
        orders.append(Order(f"with-{rule}", *HISTORIES[rule]))
        orders.append(Order(f"without-{rule}", *HISTORIES[rule], environment=broken, expected="WRONG"))
    return orders


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("seeds", type=int, nargs="*")
    parser.add_argument("--jobs", type=int, default=6, help="histories at a time; they mostly wait")
    parser.add_argument("--out", type=Path, default=Path("target/chaos"), help="folder for logs and timelines")
    parser.add_argument("--events", help="play these in each seed's world, as in 'silent router > lose east'")
    parser.add_argument(
        "--break-rule", nargs="+", default=[], choices=["all", *HISTORIES], help="needs the binary of the tests"
    )
    options = parser.parse_args()
    if not options.seeds and not options.break_rule:
        parser.error("name at least one seed")
    if os.geteuid() != 0:
        parser.error("a history creates namespaces and mounts; run this as root")
    if not options.binary.is_file():
        parser.error(f"{options.binary} does not exist; `make build` makes target/release/failoverd")
    with tempfile.TemporaryDirectory() as templates, ThreadPoolExecutor(options.jobs) as threads:
        os.environ["CHAOS_TEMPLATES"] = templates
        results = list(threads.map(lambda order: report(options, order), orders_of(options)))
    passed = sum(results)
    print(f"{passed} of {len(results)} histories ended as they should")
    return int(passed < len(results))


if __name__ == "__main__":
    sys.exit(main())
