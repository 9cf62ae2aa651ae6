#!/usr/bin/env python3
"""Takes declared services through the loss and the return of their region, and prints what it has measured as JSON."""

import argparse
import json
import os
import resource
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from account import AS_ESTIMATED, QUICK, Account
from rig import Rig

# A page about a return waits this long for further services.
LAST_PAGE_SECONDS = 15
QUIET_SECONDS = 10


def wait_for_all(args: argparse.Namespace, state: str, count: Callable[[], int], pause: float = 0.5) -> float:
    return wait_for(args.services, args, state, count, pause)


def wait_for(wanted: int, args: argparse.Namespace, state: str, count: Callable[[], int], pause: float = 0.5) -> float:
    """Returns the seconds until so many services are in this state."""
    started = time.monotonic()
    while (reached := count()) < wanted:
        if time.monotonic() - started > args.timeout:
            sys.exit(f"after {args.timeout} s, {reached} of {args.services} services are {state}")
        time.sleep(pause)
    return round(time.monotonic() - started, 1)


def wait_for_first_round(args: argparse.Namespace, rig: Rig) -> None:
    """Waits until the first round of readiness checks is over. Only those call IAM."""
    calls, deadline = -1, time.monotonic() + args.timeout
    while calls < (calls := rig.account.calls["iam"]) and time.monotonic() < deadline:
        time.sleep(QUIET_SECONDS)


def measure(args: argparse.Namespace, rig: Rig, result: dict[str, object]) -> None:
    settings = 'confirm_for = "2s"\n[policy]\nstartup_grace = "2s"' if args.quick else ""
    rig.start(args.services, not args.stateless, args.members, settings)
    result["protected_seconds"] = wait_for_all(args, "protected", rig.protected, pause=1 + args.services / 300)

    if args.idle > QUIET_SECONDS:
        wait_for_first_round(args, rig)
        result["start_cpu_seconds"] = round(rig.cpu_seconds(), 1)

    rig.account.calls.clear()
    before = rig.cpu_seconds()
    time.sleep(args.idle)
    result["idle_cpu_percent"] = round((rig.cpu_seconds() - before) / args.idle * 100, 1)
    result["idle_calls_per_second"] = {api: round(count / args.idle, 2) for api, count in rig.account.calls.items()}

    rig.account.calls.clear()
    before = rig.cpu_seconds()
    rig.set_lost(True)
    result["back_seconds"] = wait_for_all(args, "back", rig.account.moved) + rig.account.delays.propagation
    result["outage_cpu_seconds"] = round(rig.cpu_seconds() - before, 1)
    result["outage_calls"] = dict(rig.account.calls)

    if not args.stateless:
        time.sleep(LAST_PAGE_SECONDS)
        rig.account.actions.clear()
        rig.set_lost(False)
        first = wait_for(1, args, "rejoined", rig.account.rejoined)
        result["first_rejoined_seconds"] = first
        result["rejoined_seconds"] = first + wait_for_all(args, "rejoined", rig.account.rejoined)
        result["return_calls"] = dict(rig.account.actions.most_common())
        time.sleep(LAST_PAGE_SECONDS)
    result["peak_mebibytes"] = rig.peak_mebibytes()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("services", type=int)
    parser.add_argument("--members", type=int, default=1)
    parser.add_argument("--stateless", action="store_true", help="only health and traffic")
    parser.add_argument("--other-records", type=int, default=0, help="records between those of the services")
    parser.add_argument("--no-lists", action="store_true", help="a policy that names each RDS instance")
    parser.add_argument("--quick", action="store_true", help="2 s of startup grace and of confirmation")
    parser.add_argument("--as-estimated", action="store_true", help="AWS takes as long as `check` assumes")
    parser.add_argument("--idle", type=int, default=60, help="seconds before the loss")
    parser.add_argument("--timeout", type=int, default=900, help="seconds for each phase")
    parser.add_argument("--keep", type=Path, help="an empty folder for the state and the logs")
    args = parser.parse_args()
    os.umask(0o077)
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    delays = AS_ESTIMATED if args.as_estimated else QUICK
    account = Account(args.services, args.other_records, allows_lists=not args.no_lists, delays=delays)
    with (
        tempfile.TemporaryDirectory() as folder,
        closing(Rig(args.binary.resolve(), Path(args.keep or folder).resolve(), account)) as rig,
    ):
        result: dict[str, object] = {}
        try:
            measure(args, rig, result)
        finally:
            print(json.dumps(result | {"pages": rig.pager.pages}))


if __name__ == "__main__":
    main()
