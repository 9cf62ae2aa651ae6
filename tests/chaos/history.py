"""Plays one schedule, in the namespaces and the folder that run.py has made for it."""

import contextlib
import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import picture
import referee
import sites
from clients import Application
from daemons import Daemons
from faults import Injector
from names import Dns
from on_call import OnCall
from record import Record
from schedule import Fault, Layout
from timing import REACTION, REPROTECT, TTL
from worlds import DATABASES


class History:
    def __init__(self, binary: str, layout: Layout, has_daemon: bool) -> None:
        sites.create()
        self.names = Dns()
        self.database = DATABASES[layout.database](sites.SITES[: layout.regions], self.names)
        self.database.create()
        self.daemons = Daemons(binary, layout, self.database)
        self.record = Record()
        application = Application(self.database, self.names, self.record)
        self.injector = Injector(application, self.daemons, OnCall(self.daemons, self.record) if has_daemon else None)
        sites.in_background(self.supervise)

    def supervise(self) -> None:
        while True:
            self.injector.start_services()
            time.sleep(5)

    def inject(self, fault: Fault) -> None:
        def has_logged_step() -> bool:
            logs = Path().glob("daemon-*.log") if fault.step else []
            return any(f'"step":"{fault.step}' in log.read_text() for log in logs)

        sites.wait(fault.at, has_logged_step, interval=0.05)
        self.injector.begin(fault)
        time.sleep(fault.lasts)
        self.injector.end(fault)

    def is_writable(self, seconds: float = 3) -> bool:
        now = self.record.now()
        return not self.record.outages(now - seconds, now)

    def is_settled(self) -> bool:
        return self.is_writable(TTL) and not self.daemons.why_unprotected()

    def play(self, faults: list[Fault]) -> dict:
        record, has_daemon = self.record, self.injector.on_call is not None
        sites.require("a protected service", self.is_settled if has_daemon else self.is_writable, interval=4)
        for fault in faults:
            self.injector.prepare(fault)
        start = record.now()
        with ThreadPoolExecutor() as threads:
            list(threads.map(self.inject, faults))
        healed, findings = record.now(), []
        # The daemon may be about to act on the last fault.
        time.sleep(TTL)
        if not sites.wait(self.database.rto, self.is_writable):
            findings.append(f"rto: not writable {self.database.rto:.0f} s after the last fault")
        elif has_daemon and not sites.wait(REPROTECT, self.is_settled, interval=4):
            findings.append(f"unprotected: {self.daemons.why_unprotected()}")
        downtime = sum(up - down for down, up in record.outages(start, record.now()))
        if has_daemon:
            findings += referee.split_brain(record, healed) + referee.unpaged_outages(record, start)
            findings = findings or self.judge_at_rest() or self.lose_active_region()
        return {"findings": findings, "downtime": downtime}

    def read_writes(self) -> set[int]:
        with contextlib.closing(self.database.connect(self.names.resolve())) as session:
            return self.database.read_all(session)

    def judge_at_rest(self) -> list[str]:
        sites.wait(2 * REACTION, lambda: not referee.open_pages(self.record))
        acks = list(self.record.acks)
        saved = self.database.read_saved("\n".join(notice.text for notice in self.record.notices + self.record.alerts))
        lost = referee.lost_writes(self.record, acks, self.read_writes(), saved, self.database.rpo)
        return referee.open_pages(self.record) + lost

    def lose_active_region(self) -> list[str]:
        """The daemon has called the service protected, which promises all writes but those of the last RPO."""
        promised_until = self.record.now() - self.database.rpo
        before = self.read_writes() & {ack.number for ack in self.record.acks if ack.at < promised_until}
        self.injector.begin(Fault("lose", self.names.resolve(), at=0))
        time.sleep(3)
        if not sites.wait(self.database.rto, self.is_writable):
            return ["false protection: the service did not survive the loss of its region"]
        missing = before - self.read_writes()
        return [f"false protection: the standby lacked {len(missing)} older writes"] if missing else []

    def save_timeline(self) -> None:
        self.record.steps = self.daemons.steps(self.record.origin)
        Path("status.txt").write_text(self.daemons.command("status --all")[1])
        Path("timeline.txt").write_text(picture.as_text(self.record))
        Path("timeline.svg").write_text(picture.as_svg(self.record))


def main() -> None:
    # Linux shares the CPU between sessions, and each server has one. In that of run.py, the clients of all histories
    # would together get the share of a single server, and stall whenever the machine is busy.
    os.setsid()
    order = json.load(sys.stdin)
    history = History(order["binary"], Layout(**order["layout"]), order["has_daemon"])
    try:
        Path("result.json").write_text(json.dumps(history.play([Fault(**fault) for fault in order["faults"]])))
    finally:
        history.save_timeline()


if __name__ == "__main__":
    main()
