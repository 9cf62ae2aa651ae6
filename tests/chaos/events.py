"""What can happen to a world, when it can, and how often it is drawn."""

import contextlib
import itertools
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

import sites
from faults import Fault, Injector
from on_call import OnCall
from rules import Referee, seconds_of
from timing import TTL
from world import CUTS
from worlds.database import ERRORS

APPLICATION_AFTER_DATABASE = 10
# With three members, a second one of these could take away the majority without which no daemon may act.
PARTITIONS = ("lose", "isolate", "hide", *CUTS)


@dataclass
class Event:
    name: str
    weight: float
    happen: Callable[[], object]


class Events:
    def __init__(self, injector: Injector, referees: list[Referee], on_call: OnCall) -> None:
        self.injector, self.world, self.referees, self.on_call = injector, injector.world, referees, on_call
        self.shop = referees[0]

    def possible(self, target: str | None) -> list[Event]:
        """`target` is that of the move at whose step the event happens."""
        events = [*self.repairs(), *self.commands(target)]
        for fault, weight in [*self.faults_of_regions(target), *self.other_faults(target)]:
            if self.is_possible(fault):
                events.append(Event(str(fault), weight, partial(self.injector.begin, fault)))
        if self.shop.sample.served_by and not target:
            events += self.changes_by_hand()
        return events

    def is_possible(self, fault: Fault) -> bool:
        lasting = self.injector.faults
        if any(other.subject == fault.subject and other.kind == fault.kind for other in lasting):
            return False
        partitions = [own for own in [*lasting, fault] if own.kind in PARTITIONS and "north" not in own.subject]
        return len(self.world.daemon_sites) == 1 or len(partitions) < 2

    def faults_of_regions(self, target: str | None) -> Iterator[tuple[Fault, float]]:
        world, sample = self.world, self.shop.sample
        # A fault tells most where it meets one that is there already.
        has_company = self.injector.faults or sum(own.is_writable for own in sample.databases.values()) > 1
        for region in world.regions:
            if world.has(region, "isolate", "booting"):
                continue
            share = 1 if region in (sample.traffic, target) else 0.5 / len(world.regions)
            if region == sample.served_by and has_company:
                share *= 2.5
            for kind, weight in {"lose": 2.5, "isolate": 2.5, "hide": 0.7}.items():
                yield Fault(kind, region), weight * share
            for service in world.services:
                # No daemon can see an application fail behind a page that is broken already.
                if world.is_fit(service, region):
                    for kind in ("bad-release", "bad-health-page"):
                        yield Fault(kind, f"{service.name} {region}"), 3 * share / len(world.services)
            if all(world.has_databases(service, region) for service in world.services):
                for database in world.databases:
                    for kind, lasts, weight in database.faults():
                        yield Fault(kind, region, lasts), weight * share

    def other_faults(self, target: str | None) -> Iterator[tuple[Fault, float]]:
        world, share = self.world, 2 if target else 1
        if world.router_works():
            yield Fault("silent", "router"), 2.5 * share
            yield Fault("refusing", "router"), 2.5 * share
        for site in world.daemon_sites:
            share_of_site = share / len(world.daemon_sites)
            yield Fault("kill-daemon", site, 3), 1.5 * share_of_site
            for kind in ("freeze-daemon", "old-state", "lost-state"):
                yield Fault(kind, site, 8), 0.3 * share_of_site
        links = list(itertools.permutations(["control", *world.regions], 2))
        for ends, kind in itertools.product(links, CUTS):
            yield Fault(kind, " ".join(ends)), 0.6 / len(links)

    def repairs(self) -> Iterator[Event]:
        urgency = 1 if all(referee.sample.served_by for referee in self.referees) else 4
        for fault in self.injector.faults:
            if not fault.lasts:
                is_latent = fault.kind in ("bad-health-page", "silent", "refusing", *CUTS)
                yield Event(f"repair {fault}", urgency * (1.5 if is_latent else 9), partial(self.repair, fault))

    def repair(self, fault: Fault) -> None:
        if fault.kind in ("lose", "isolate"):
            self.injector.begin(Fault("booting", fault.subject, APPLICATION_AFTER_DATABASE))
        self.injector.end(fault)

    def standbys(self) -> list[str]:
        sample = self.shop.sample
        others = [
            region for region, own in sample.databases.items() if region != sample.primary and not own.is_writable
        ]
        return [region for region in others if seconds_of(sample.lacks[region]) <= TTL]

    def commands(self, target: str | None) -> Iterator[Event]:
        def command(line: str, weight: float) -> Event:
            return Event(line, weight, partial(sites.in_background, self.on_call.run, line))

        for line in ("reload", "ack", "readiness --now"):
            yield command(line, 0.2)
        if target:
            yield command("abort shop", 1)
        for region in self.standbys():
            share = 1 / (len(self.world.regions) - 1)
            if self.shop.sample.served_by and not target:
                yield command(f"switchover shop --to {self.world.main.region_name(region)}", 3 * share)
            if self.shop.could_serve(region) and region != target:
                yield Event(f"choose {region}", 1.5 * share, partial(self.choose, region))

    def choose(self, region: str) -> None:
        def run() -> None:
            command = self.on_call.run(f"failover shop@{self.world.main.region_name(region)}")
            # The daemon may state a cost first, and nobody has accepted that.
            if "--allow-data-loss" in command.text:
                self.shop.chosen = None

        self.shop.chosen = region
        sites.in_background(run)
        # A step that is held for this event must not end before the command arrives, and the command waits for the step.
        time.sleep(2)

    def changes_by_hand(self) -> Iterator[Event]:
        world, active = self.world, self.shop.sample.primary
        if world.router_works() and self.shop.sample.traffic != "east":
            yield Event("record is set back to east", 6, partial(self.set_record, self.shop, "east"))
        for region in self.standbys():
            share = 1 / (len(world.regions) - 1)
            yield Event(f"test in {region}", 1.5 * share, partial(self.test, region, is_known=False))
            yield Event(f"known test in {region}", 2 * share, partial(self.test, region, is_known=True))
            if self.shop.could_serve(region):
                yield Event(f"move by hand to {region}", share, partial(self.move, region))
                if world.main.can_follow_by_hand:
                    yield Event(
                        f"move by hand to {region}, {active} follows", share, partial(self.move, region, active)
                    )

    def set_record(self, referee: Referee, region: str) -> None:
        name = referee.service.name
        self.world.main.set_record(name, region)
        sites.wait(10, lambda: self.world.names.resolve(name) == region, interval=0.05)
        referee.record_traffic_by_hand(region)

    def promote(self, region: str) -> None:
        for database in self.shop.service.databases:
            with contextlib.suppress(*ERRORS):
                database.promote(region)

    def test(self, region: str, is_known: bool) -> None:
        self.on_call.knows_of_test |= is_known
        self.promote(region)

    def move(self, region: str, follower: str | None = None) -> None:
        world, service, began = self.world, self.shop.service, self.world.record.now()
        self.promote(region)
        sites.wait(20, lambda: (reading := world.read(service, region)) and reading.is_writable)
        world.started = {region}
        if service.has_pool:
            world.main.set_record("db", region)
        for referee in self.referees:
            if referee.service in world.unit(service):
                self.set_record(referee, region)
        if follower:
            for database in service.databases:
                database.follow(follower, region)
            world.record.destroy(follower, since=began - TTL)
