"""Injects faults. Each one holds some conditions, and a condition lasts while any fault holds it."""

import contextlib
import shutil
import sqlite3
import threading
from collections import Counter
from signal import SIGCONT, SIGKILL, SIGSTOP

import sites
from clients import Application
from daemons import Daemons, state
from on_call import OnCall
from record import Period
from schedule import Fault
from sites import ROOT, address, in_background, run
from worlds.database import ERRORS, data

# The conditions of the faults that have others than the one of their own name.
CONDITIONS = {
    "lose": ["isolate", "kill-agent", "kill", "kill-dcs", "kill-daemon", "kill-etcd"],
    "old-disk": ["kill-agent", "kill", "old-disk"],
    "move-by-hand": ["kill-agent", "kill", "move-by-hand"],
    "old-state": ["kill-daemon", "old-state"],
    "lost-state": ["kill-daemon", "lost-state"],
}


class Injector:
    """Without `on_call`, the history has no daemon."""

    def __init__(self, application: Application, daemons: Daemons, on_call: OnCall | None) -> None:
        self.application, self.daemons, self.on_call = application, daemons, on_call
        self.database, self.record = application.database, application.record
        self.held: Counter[tuple[str, str]] = Counter()
        self.periods: dict[tuple[str, str], Period] = {}
        self.lock = threading.RLock()
        self.programs = {
            "kill": self.database.programs,
            "freeze": self.database.programs,
            # A service manager ends the agent's tools with it.
            "kill-agent": ("agent", "pg_rewind", "pg_basebackup", "pg_ctl"),
            "kill-daemon": ("daemon",),
            "freeze-daemon": ("daemon",),
            "kill-etcd": ("etcd",),
            "kill-dcs": ("dcs",),
        }

    def prepare(self, fault: Fault) -> None:
        """Takes the snapshot that the fault restores."""
        site = fault.subject
        if fault.kind == "old-disk":
            sites.signal(site, self.database.programs, SIGSTOP)
            run("cp", "-aT", data(site), ROOT / f"old-disk-{site}")
            sites.signal(site, self.database.programs, SIGCONT)
        if fault.kind == "old-state" and self.on_call:
            live, copy = sqlite3.connect(state(site) / "state.db"), sqlite3.connect(ROOT / f"old-state-{site}")
            with contextlib.closing(live), contextlib.closing(copy):
                live.backup(copy)

    def begin(self, fault: Fault) -> None:
        with self.lock:
            for condition in CONDITIONS.get(fault.kind, [fault.kind]):
                key = (condition, fault.subject)
                self.held[key] += 1
                if self.held[key] == 1:
                    self.periods[key] = Period(condition, self.record.now(), text=fault.subject)
                    self.record.conditions.append(self.periods[key])
                    self.enter(*key)
                    self.database.follow_conditions(set(+self.held))

    def end(self, fault: Fault) -> None:
        with self.lock:
            for condition in reversed(CONDITIONS.get(fault.kind, [fault.kind])):
                key = (condition, fault.subject)
                self.held[key] -= 1
                if not self.held[key]:
                    self.leave(*key)
                    self.database.follow_conditions(set(+self.held))
                    self.periods[key].end = self.record.now()

    def enter(self, condition: str, subject: str) -> None:
        if condition.startswith("kill"):
            self.kill(subject, self.programs[condition])
        elif condition.startswith("freeze"):
            sites.signal(subject, self.programs[condition], SIGSTOP)
        elif condition == "bad-release":
            self.application.bad_releases.add(subject)
        elif condition == "full-disk":
            self.fill_disk(subject)
        elif condition == "old-disk":
            self.restore_disk(subject)
        elif condition in ("old-state", "lost-state") and self.on_call:
            for file in state(subject).glob("state.db*"):
                if file.is_file():
                    file.unlink()
            if condition == "old-state":
                shutil.copy(ROOT / f"old-state-{subject}", state(subject) / "state.db")
        elif condition == "move-by-hand":
            with contextlib.suppress(*ERRORS):
                self.database.promote("west")
                self.database.move_traffic("west")
        elif condition == "command" and self.on_call:
            in_background(self.on_call.run, subject.replace("west", self.database.region_name("west")))
        else:
            self.update_firewall()

    def leave(self, condition: str, subject: str) -> None:
        if condition.startswith("freeze"):
            sites.signal(subject, self.programs[condition], SIGCONT)
        elif condition == "bad-release":
            self.application.bad_releases.discard(subject)
        elif condition == "full-disk":
            run("mount", "-o", "remount,size=2g", ROOT / subject)
        elif condition.startswith("kill-"):
            self.start_services()
        else:
            self.update_firewall()
        if condition in ("kill", "full-disk") and not self.held["kill", subject]:
            self.database.start(subject)

    def kill(self, site: str, programs: tuple[str, ...]) -> None:
        while sites.processes(site, *programs):
            sites.signal(site, programs, SIGKILL)

    def fill_disk(self, region: str) -> None:
        def shrink() -> bool:
            # It cannot shrink below what has been written meanwhile.
            with contextlib.suppress(RuntimeError):
                run("mount", "-o", f"remount,size={shutil.disk_usage(ROOT / region).used}", ROOT / region)
                return True
            return False

        sites.require("a full disk", shrink, interval=0)

    def restore_disk(self, region: str) -> None:
        self.kill(region, self.database.programs)
        run("mount", "-o", "remount,size=2g", ROOT / region)
        shutil.rmtree(data(region))
        run("cp", "-a", ROOT / f"old-disk-{region}", data(region))

    def start_services(self) -> None:
        """Starts the daemons, agents and etcd servers that no fault holds down, as systemd would."""
        daemons = self.daemons
        starters = {
            "kill-etcd": daemons.start_etcd,
            "kill-agent": daemons.start_agent,
            "kill-daemon": daemons.start_daemon,
        }
        with self.lock:
            for condition, start in starters.items():
                for site in sites.SITES:
                    if self.on_call and not self.held[condition, site]:
                        start(site)

    def update_firewall(self) -> None:
        rules = []
        for condition, subject in +self.held:
            if condition == "isolate":
                rules += [f"ip saddr {address(subject)}", f"ip daddr {address(subject)}"]
            elif condition == "hide":
                others = "{ " + ", ".join(address(site) for site in sites.SITES if site != subject) + " }"
                rules += [
                    f"ip saddr {address(subject)} ip daddr {others}",
                    f"ip saddr {others} ip daddr {address(subject)}",
                ]
            elif condition.startswith("cut"):
                one, other = map(address, subject.split())
                there, back = f"ip saddr {one} ip daddr {other}", f"ip saddr {other} ip daddr {one}"
                port = f"tcp dport {self.database.port}"
                cuts = {
                    "cut": [there, back],
                    "cut-one-way": [there],
                    "cut-database": [f"{there} {port}", f"{back} {port}"],
                }
                rules += cuts[condition]
        sites.set_firewall(rules)
