"""Injects faults. Each one holds some conditions, and a condition lasts while any fault holds it."""

import contextlib
import shutil
import sqlite3
from dataclasses import dataclass
from signal import SIGCONT, SIGKILL, SIGSTOP

import sites
from daemons import Daemons, state
from record import Period
from sites import HUB, ROOT, address, run
from world import World
from worlds.database import data

# The conditions of the faults that have others than the one of their own name.
CONDITIONS = {
    "lose": ["isolate", "kill-agent", "kill", "kill-sessions", "kill-dcs", "kill-daemon", "kill-etcd"],
    "old-disk": ["kill-agent", "kill", "old-disk"],
    "old-state": ["kill-daemon", "old-state"],
    "lost-state": ["kill-daemon", "lost-state"],
}


@dataclass(frozen=True)
class Fault:
    kind: str
    # A site, two of them, a service and a site, or the router.
    subject: str
    # Without a duration, it lasts until it is repaired.
    lasts: float = 0

    def __str__(self) -> str:
        return f"{self.kind} {self.subject}" + (f" for {self.lasts} s" if self.lasts else "")


class Injector:
    def __init__(self, world: World, daemons: Daemons) -> None:
        self.world, self.daemons = world, daemons
        self.database, self.record, self.held = world.main, world.record, world.held
        self.faults: list[Fault] = []
        # The times at which faults end by themselves.
        self.due: list[tuple[float, Fault]] = []
        self.periods: dict[tuple[str, str], Period] = {}
        self.snapshots_at = 0.0
        self.programs = {
            "kill": self.database.programs,
            "freeze": self.database.programs,
            # A service manager ends the agent's tools with it.
            "kill-agent": ("agent", "pg_rewind", "pg_basebackup", "pg_ctl"),
            "kill-daemon": ("daemon",),
            "freeze-daemon": ("daemon",),
            "kill-etcd": ("etcd",),
            "kill-sessions": ("sessions",),
            "kill-dcs": ("dcs",),
        }

    def take_snapshots(self) -> None:
        """Takes what `old-disk` and `old-state` restore."""
        self.snapshots_at = self.record.now()
        for region in self.world.regions if self.database.programs else []:
            sites.signal(region, self.database.programs, SIGSTOP)
            run("cp", "-aT", data(region), ROOT / f"old-disk-{region}")
            sites.signal(region, self.database.programs, SIGCONT)
        for site in self.daemons.sites:
            live, copy = sqlite3.connect(state(site) / "state.db"), sqlite3.connect(ROOT / f"old-state-{site}")
            with contextlib.closing(live), contextlib.closing(copy):
                live.backup(copy)

    def begin(self, fault: Fault) -> None:
        self.faults.append(fault)
        for condition in CONDITIONS.get(fault.kind, [fault.kind]):
            key = (condition, fault.subject)
            self.held[key] += 1
            if self.held[key] == 1:
                self.periods[key] = Period(condition, self.record.now(), text=fault.subject)
                self.record.conditions.append(self.periods[key])
                self.enter(*key)
        self.database.follow_conditions(set(+self.held))
        if fault.lasts:
            self.due.append((self.record.now() + fault.lasts, fault))

    def end(self, fault: Fault) -> None:
        self.faults.remove(fault)
        for condition in reversed(CONDITIONS.get(fault.kind, [fault.kind])):
            key = (condition, fault.subject)
            self.held[key] -= 1
            if not self.held[key]:
                self.leave(*key)
                self.periods[key].end = self.record.now()
        self.database.follow_conditions(set(+self.held))

    def end_what_is_due(self) -> bool:
        due = [(at, fault) for at, fault in self.due if at <= self.record.now()]
        for at, fault in due:
            self.due.remove((at, fault))
            self.end(fault)
        return bool(due)

    def enter(self, condition: str, subject: str) -> None:
        if condition == "kill-leader":
            self.database.kill_leader(subject)
        elif condition.startswith("kill"):
            self.kill(subject, self.programs[condition])
            if condition == "kill-daemon":
                self.daemons.reap(subject)
        elif condition.startswith("freeze"):
            sites.signal(subject, self.programs[condition], SIGSTOP)
        elif condition == "refusing":
            self.world.names.allow_updates(["people"])
        elif condition == "full-disk":
            self.fill_disk(subject)
        elif condition == "old-disk":
            self.restore_disk(subject)
        elif condition in ("old-state", "lost-state"):
            for file in state(subject).glob("state.db*"):
                if file.is_file():
                    file.unlink()
            if condition == "old-state":
                shutil.copy(ROOT / f"old-state-{subject}", state(subject) / "state.db")
        else:
            self.update_firewall()

    def leave(self, condition: str, subject: str) -> None:
        if condition.startswith("freeze"):
            sites.signal(subject, self.programs[condition], SIGCONT)
        elif condition == "refusing":
            self.world.names.allow_updates(["people", "daemon"])
        elif condition == "full-disk":
            run("mount", "-o", "remount,size=2g", ROOT / subject)
        elif condition.startswith("kill-"):
            self.start_services()
        else:
            self.update_firewall()
        if condition in ("kill", "kill-leader", "kill-sessions", "full-disk"):
            for database in self.world.databases:
                if not self.world.has(subject, *database.stopped_by):
                    database.start(subject)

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
        self.record.destroy(region, since=self.snapshots_at)

    def start_services(self) -> None:
        """Starts the daemons, agents and etcd servers that no fault holds down, as systemd would."""
        daemons = self.daemons
        starters = {
            "kill-etcd": daemons.start_etcd,
            "kill-agent": daemons.start_agent,
            "kill-daemon": daemons.start_daemon,
        }
        for condition, start in starters.items():
            for site in sites.SITES:
                if not self.held[condition, site]:
                    start(site)

    def update_firewall(self) -> None:
        rules = []
        for condition, subject in +self.held:
            if condition == "isolate":
                rules += [f"ip saddr {address(subject)}", f"ip daddr {address(subject)}"]
            elif condition == "silent":
                rules.append(f"ip saddr != {HUB} meta l4proto {{ tcp, udp }} th dport 53")
            elif condition == "hide":
                others = "{ " + ", ".join(address(site) for site in sites.SITES if site != subject) + " }"
                rules += [
                    f"ip saddr {address(subject)} ip daddr {others}",
                    f"ip saddr {others} ip daddr {address(subject)}",
                ]
            elif condition.startswith("cut"):
                one, other = map(address, subject.split())
                there, back = f"ip saddr {one} ip daddr {other}", f"ip saddr {other} ip daddr {one}"
                port = f"tcp dport {self.database.port}-{self.database.port + 1}"
                cuts = {
                    "cut": [there, back],
                    "cut-one-way": [there],
                    "cut-database": [f"{there} {port}", f"{back} {port}"],
                }
                rules += cuts[condition]
        sites.set_firewall(rules)
