"""Plays and judges one history, in the namespaces and the folder that run.py has made for it."""

import contextlib
import json
import os
import queue
import random
import sys
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import at_rest
import clients
import picture
import sites
import timing
from daemons import Daemons
from events import Event, Events
from faults import Fault, Injector
from layout import Layout
from on_call import OnCall
from record import Period
from rules import Referee, seconds_of, tolerated
from services import STAGES
from steps import LOGGED, Steps
from world import World


class Wrong(Exception):
    """`RULE: what was seen`"""


class History:
    def __init__(self, binary: str, seed: int, layout: Layout, script: list[str]) -> None:
        """A script names the events, as a verdict does. Without one, the seed draws them."""
        self.seed, self.script = seed, [line.partition(" at ")[0] for line in script]
        dice = random.Random(f"{seed}/steps")
        drawn = [
            dice.choice(2 * STAGES + LOGGED) if dice.random() < 0.35 else "" for _ in range(dice.choice([2, 3, 3]))
        ]
        # For each event: the step at which it happens, if the one before it leads there.
        self.moments = [line.partition(" at ")[2] for line in script] or ["", *drawn]
        self.world = World(layout)
        self.record, self.rto = self.world.record, self.world.main.rto
        self.daemons = Daemons(binary, layout, self.world, hooks=set(self.moments) & set(STAGES))
        self.on_call = OnCall(self.world, self.daemons, layout.denies)
        self.injector = Injector(self.world, self.daemons)
        clients.start(self.world)
        self.injector.start_services()
        self.steps = Steps()
        self.referees = [Referee(self.world, service) for service in self.world.services]
        self.events = Events(self.injector, self.referees, self.on_call)
        self.changed = self.judged = 0.0
        # The seconds since the last event, by service and rule.
        self.broken_for: Counter[tuple[str, str]] = Counter()
        self.is_in_order = True

    def play(self) -> None:
        sites.require("protected services", self.is_settled, interval=3)
        self.injector.take_snapshots()
        self.judged = self.record.now()
        self.watch(timing.NOTICED_AFTER, lambda: False)
        while len(self.record.events) < len(self.moments):
            self.happen(self.draw())
            self.watch(2 * self.rto, self.is_quiet)
        if not self.injector.faults or not self.can_try_protection():
            self.repair_everything()
        self.try_protection()

    def draw(self, target: str | None = None) -> Event:
        """Each event has a lot of its own, so a seed keeps its history for as long as the daemon leaves that possible."""
        possible, slot = self.events.possible(target), len(self.record.events)
        if self.script:
            return {event.name: event for event in possible}[self.script[slot]]
        return min(possible, key=lambda own: random.Random(f"{self.seed}/{slot}/{own.name}").expovariate(own.weight))

    def happen(self, event: Event, when: str = "") -> None:
        self.record.events.append(Period(event.name + when, self.record.now(), self.record.now()))
        self.on_call.tries.clear()
        self.events.shop.chosen = None
        event.happen()
        self.changed = self.judged = self.record.now()
        self.broken_for.clear()

    def wait_for_step(self, seconds: float) -> None:
        with contextlib.suppress(queue.Empty):
            step, slot, world = self.steps.begun.get(timeout=seconds), len(self.record.events), self.world
            if self.moments[slot : slot + 1] == [step.name]:
                named = [region for region in world.regions if world.main.region_name(region) == step.target]
                others = [region for region in world.regions if region != self.events.shop.sample.traffic]
                self.happen(self.draw((named or others)[0]), f" at {step.name}")
            step.released.set()

    def watch(self, seconds: float, is_over: Callable[[], object]) -> bool:
        """Judges each second, until `is_over` or for so long after the last change."""
        began = self.record.now()
        while self.record.now() < max(began, self.changed) + seconds:
            self.wait_for_step(1)
            if self.injector.end_what_is_due():
                self.changed = self.record.now()
            self.judge()
            if is_over():
                return True
        return False

    def judge(self) -> None:
        broken = {(own.service.name, rule): seen for own in self.referees for rule, seen in own.judge().items()}
        now, states = self.record.now(), self.record.states
        gap, self.judged = now - self.judged, now
        state = " | ".join(own.describe() for own in self.referees) + "".join(f" <{rule}>" for _, rule in broken)
        if not states or states[-1].text != state:
            states.append(Period("", now, now, state))
        self.is_in_order = not broken and all(referee.page_is_owed_since() is None for referee in self.referees)
        for site, process in self.daemons.running.items():
            if process.poll() is not None:
                raise Wrong(f"silent: the daemon in {site} has exited")
        for (service, rule), seen in broken.items():
            self.broken_for[service, rule] += gap
            is_early = rule == "stuck" and now < self.changed + self.rto
            if self.broken_for[service, rule] >= tolerated(rule, self.rto) and not is_early:
                raise Wrong(f"{rule}: {service}: {seen}")

    def is_quiet(self) -> bool:
        record, now = self.record, self.record.now()
        if not self.is_in_order or self.injector.due or now < self.changed + timing.SHORTEST_WAIT:
            return False
        newest = max(own.start for own in record.states + record.alerts + record.commands)
        is_steady = now >= newest + timing.STEADY_FOR and not self.daemons.has_active_run()
        return is_steady or now >= self.changed + timing.LONGEST_WAIT

    def is_served(self) -> bool:
        return all(self.record.served_by(service.name) for service in self.world.services)

    def is_settled(self) -> bool:
        daemons = self.daemons
        return (
            self.is_served()
            and not self.injector.due
            and self.record.now() >= self.changed + timing.NOTICED_AFTER
            and not daemons.why_unprotected()
            and daemons.are_standbys_ready()
        )

    def can_try_protection(self) -> bool:
        """Only a write shows that the router refuses, and only a start that a cold application is broken."""
        world, shop = self.world, self.events.shop
        is_hidden = shop.service.is_cold and not all(world.is_fit(shop.service, region) for region in world.regions)
        if is_hidden or world.has("router", "refusing") or not self.is_served():
            return False
        # No daemon can count the writes of a region that only its clients reach.
        if not world.is_visible(shop.sample.primary):
            return False
        if not world.router_works():
            self.watch(3 * (timing.READINESS_EVERY + timing.READINESS_TIMEOUT), self.daemons.why_unprotected)
        return not self.daemons.why_unprotected(counts_limits=True)

    def repair_everything(self) -> None:
        def repair() -> None:
            self.on_call.knows_of_test = False
            for event in list(self.events.repairs()):
                event.happen()

        self.happen(Event("all is repaired", 1, repair))
        if not self.watch(timing.REPROTECT, lambda: self.is_in_order and self.is_settled()):
            raise Wrong(f"unprotected: {self.daemons.why_unprotected() or 'a standby is missing, or nobody is served'}")
        self.watch(2 * timing.PAGED_WITHIN, lambda: not at_rest.open_pages(self.record))
        self.watch(timing.PAGED_WITHIN, lambda: not at_rest.unsaved_writes(self.world))
        if findings := at_rest.unsaved_writes(self.world) + at_rest.open_pages(self.record):
            raise Wrong("; ".join(findings))

    def try_protection(self) -> None:
        """The daemon calls the services protected, which promises the RTO and the RPO for the loss of their region."""
        lost = self.events.shop.sample.primary
        promised = {own: set(self.record.orders(own.service.name)) - own.given_up for own in self.referees}

        def has_recovered(referee: Referee) -> bool:
            return referee.sample.served_by in referee.sample.databases

        self.happen(Event(f"shown as protected, lose {lost}", 1, lambda: self.injector.begin(Fault("lose", lost))))
        if not self.watch(self.rto + timing.TTL, lambda: all(map(has_recovered, self.referees))):
            raise Wrong("protected: customers are not served within the RTO")
        for referee, orders in promised.items():
            writes = referee.sample.databases[referee.sample.served_by].writes
            lacking = seconds_of({order for order in orders if order.number not in writes})
            if lacking > self.world.main.rpo + timing.TTL:
                raise Wrong(f"protected: {referee.sample.served_by} has taken over without {lacking} s of orders")

    def save_timeline(self) -> None:
        self.record.steps = self.daemons.steps(self.record.origin)
        Path("status.txt").write_text(
            "\n".join(self.daemons.command(own)[1] for own in ("status --all", "explain shop"))
        )
        Path("timeline.txt").write_text(picture.as_text(self.record))
        Path("timeline.svg").write_text(picture.as_svg(self.record))


def main() -> None:
    # Linux shares the CPU between sessions, and each server has one. In that of run.py, the clients of all histories
    # would together get the share of a single server, and stall whenever the machine is busy.
    os.setsid()
    order = json.load(sys.stdin)
    sites.ENVIRONMENT.update(order["environment"])
    history, finding = History(order["binary"], order["seed"], Layout(**order["layout"]), order["script"]), None
    try:
        history.play()
    except Wrong as wrong:
        finding = str(wrong)
    finally:
        history.save_timeline()
    print(json.dumps({"finding": finding, "events": [event.name for event in history.record.events]}))


if __name__ == "__main__":
    main()
