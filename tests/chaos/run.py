#!/usr/bin/python3 -B
"""Plays seeded histories of overlapping faults on real servers, and reports those that the referee rejects. As root."""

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

import referee
from schedule import Schedule, draw

# The shell is the first process, and reaps the orphans. Everything that a history has started ends with it.
ISOLATED = ["unshare", "--net", "--mount", "--ipc", "--pid", "--fork", "--mount-proc", "--kill-child"]
REAPING = ["bash", "-c", '"$@"; exit', "bash"]
MAX_SECONDS = 1500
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


def play(binary: Path, schedule: Schedule, folder: Path, has_daemon: bool = True) -> dict:
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    order = json.dumps({**dataclasses.asdict(schedule), "binary": str(binary.resolve()), "has_daemon": has_daemon})
    argv = [*ISOLATED, *REAPING, sys.executable, "-B", Path(__file__).resolve().with_name("history.py")]
    with STARTING:
        wait_for_room()
    try:
        ended = subprocess.run(
            argv, input=order, text=True, cwd=folder, capture_output=True, timeout=MAX_SECONDS, check=False
        )
    except subprocess.TimeoutExpired:
        return {"findings": ["harness: the history did not end"]}
    if ended.returncode or "Traceback" in ended.stderr:
        return {"findings": [f"harness: {ended.stderr[-1500:]}"]}
    return json.loads((folder / "result.json").read_text())


def judge(binary: Path, schedule: Schedule, folder: Path) -> list[str]:
    result = play(binary, schedule, folder)
    if result["findings"] or not schedule.is_harmless or not referee.harm(result["downtime"], 0):
        return result["findings"]
    control = play(binary, schedule, folder / "without-daemon", has_daemon=False)
    return referee.harm(result["downtime"], control["downtime"]) if "downtime" in control else control["findings"]


def shrink(binary: Path, schedule: Schedule, rule: str, folder: Path) -> Schedule:
    """Leaves out each fault that the rule is broken without."""
    for index, fault in enumerate(schedule.faults):
        shorter = dataclasses.replace(schedule, faults=[other for other in schedule.faults if other is not fault])
        if shorter.faults and any(own.startswith(rule) for own in judge(binary, shorter, folder / f"without-{index}")):
            schedule = shorter
    return schedule


def report(options: argparse.Namespace, seed: int) -> bool:
    schedule, folder = draw(seed), options.out / str(seed)
    findings = judge(options.binary, schedule, folder)
    lines = [f"{'FAIL' if findings else 'ok  '} seed {seed} {schedule.layout}: {'; '.join(map(str, schedule.faults))}"]
    if findings:
        lines += [*findings, f"timeline: {folder}/timeline.svg"]
        rule = findings[0].partition(":")[0]
        if options.shrink and rule != "harness":
            lines.append("shortest: " + "; ".join(map(str, shrink(options.binary, schedule, rule, folder).faults)))
    print("\n     ".join(lines), flush=True)
    return not findings


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("seeds", type=int, nargs="+")
    parser.add_argument("--jobs", type=int, default=6, help="histories at a time; they mostly wait")
    parser.add_argument("--out", type=Path, default=Path("target/chaos"), help="folder for logs and timelines")
    parser.add_argument("--shrink", action=argparse.BooleanOptionalAction, default=True)
    options = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("a history creates namespaces and mounts; run this as root")
    if not options.binary.is_file():
        parser.error(f"{options.binary} does not exist; `make build` makes target/release/failoverd")
    with tempfile.TemporaryDirectory() as templates, ThreadPoolExecutor(options.jobs) as threads:
        os.environ["CHAOS_TEMPLATES"] = templates
        results = list(threads.map(lambda seed: report(options, seed), options.seeds))
    passed = sum(results)
    print(f"{passed} of {len(results)} histories passed")
    return int(passed < len(results))


if __name__ == "__main__":
    sys.exit(main())
