"""Judges a service while its faults last, by what is true in the world. It never asks the daemon."""

import math
from dataclasses import dataclass

from record import Ack
from services import Service
from timing import NOTICED_AFTER, PAGED_WITHIN, RPO_MARGIN, SERVED_WITHIN, TTL
from world import World
from worlds.database import Reading

# The time from the last reason for a move to its fence, as a share of the RTO.
FENCE_DELAY = 1 / 3
# MySQL and MariaDB hang on a full disk, and look for room once a minute.
# https://dev.mysql.com/doc/refman/8.4/en/full-disk.html
MYSQL_DISK_RETRY = 60


def tolerated(rule: str, rto: float) -> float:
    """Returns the time for which a rule may be broken, in all, between two events."""
    shares = {"harm": 35 / 60, "stuck": 3 / 4, "split": 3 / 4, "ignored": 1}
    return rto * shares[rule] if rule in shares else {"loss": 15, "needless": 0, "silent": 0}[rule]


def seconds_of(orders: set[Ack]) -> int:
    return len({int(order.at) for order in orders})


@dataclass
class Sample:
    """A service at one moment."""

    traffic: str
    # The region whose database the traffic leads to, and the one that acknowledges the customers' orders.
    primary: str
    served_by: str | None
    # For each region whose databases answer: their state, and the orders that they lack and nobody has given up.
    databases: dict[str, Reading]
    lacks: dict[str, set[Ack]]

    def is_refusing(self) -> bool:
        return self.primary in self.databases and not self.databases[self.primary].is_writable


class Referee:
    def __init__(self, world: World, service: Service) -> None:
        self.world, self.service, self.record, self.rpo = world, service, world.record, world.main.rpo
        self.given_up: set[Ack] = set()
        # For each server: since when the daemon could reach it, and every write that it has had since.
        self.within_reach: dict[str, tuple[float, set[int]]] = {}
        # The region to which a person has sent the traffic, until customers are served there.
        self.sent_by_hand: str | None = None
        self.has_refused_since = False
        # The region that an operator has chosen since the last fault, until it serves.
        self.chosen: str | None = None
        self.had_database, self.database_lost_at = True, 0.0
        self.had_reason_at = -math.inf
        # The last period in which the daemon did not reach the database that the traffic leads to.
        self.hidden_from, self.hidden_until = -math.inf, -math.inf
        self.sample = self.take_sample()

    def record_traffic_by_hand(self, region: str) -> None:
        self.sent_by_hand, self.has_refused_since = region, False

    def take_sample(self) -> Sample:
        world, service = self.world, self.service
        traffic, orders = world.names.resolve(service.name), set(self.record.orders(service.name)) - self.given_up
        databases = {region: reading for region in world.regions if (reading := world.read(service, region))}
        lacks = {
            region: {
                own for own in orders if own.number not in reading.writes and own.at < reading.at - self.record.origin
            }
            for region, reading in databases.items()
        }
        primary = world.database_region(service, traffic)
        return Sample(traffic, primary, self.record.served_by(service.name), databases, lacks)

    def judge(self) -> dict[str, str]:
        """Returns the rules that are broken now, each with what was seen."""
        self.sample = self.take_sample()
        self.remember()
        rules = (self.loss, self.harm, self.needless, self.stuck, self.silent, self.split, self.ignored)
        return {rule.__name__: seen for rule in rules if (seen := rule())}

    def remember(self) -> None:
        world, sample, now = self.world, self.sample, self.record.now()
        for region in world.regions:
            if not world.has_databases(self.service, region) or not world.is_visible(region):
                self.within_reach.pop(region, None)
            elif region in sample.databases:
                self.within_reach.setdefault(region, (now, set()))[1].update(sample.databases[region].writes)
        if self.sent_by_hand != sample.traffic:
            self.sent_by_hand = None
        elif sample.is_refusing():
            self.has_refused_since = True
        has_database = world.has_databases(self.service, sample.primary)
        if self.had_database and not has_database:
            self.database_lost_at = now
        self.had_database = has_database
        if world.is_visible(sample.primary):
            self.hidden_until = min(self.hidden_until, now)
        elif self.hidden_until < math.inf:
            self.hidden_from, self.hidden_until = now, math.inf
        if self.has_reason_to_stop():
            self.had_reason_at = now

    def could_serve(self, region: str) -> bool:
        """True if the daemon can see that the whole unit would work in a region, and can bring the clients there."""
        world = self.world
        is_fit = all(world.is_fit(member, region) for member in world.unit(self.service))
        can_have_clients = world.router_works() or region == self.sample.traffic == self.sample.primary
        has_database = region in self.sample.databases and not world.has(region, "full-disk", "kill-dcs")
        return is_fit and can_have_clients and has_database and world.is_visible(region)

    def has_reason_to_stop(self) -> bool:
        """True if a fault, a person or a move that can help may stop the writes of the region with the traffic."""
        world, here = self.world, self.sample.primary
        if self.sent_by_hand or not self.had_database or not world.is_visible(here):
            return True
        if world.has(here, "full-disk", "kill-dcs", "kill-leader"):
            return True
        has_failed = not all(world.is_fit(member, here) for member in world.unit(self.service))
        return has_failed and any(self.could_serve(region) for region in world.regions)

    def harm(self) -> str | None:
        world, sample, here = self.world, self.sample, self.sample.primary
        if sample.served_by or self.sent_by_hand or here not in sample.databases:
            return None
        if not world.could_run(self.service, sample.traffic) or world.has(here, "full-disk", "kill-dcs"):
            return None
        if not world.is_visible(here) or (not sample.is_refusing() and world.runs(self.service, sample.traffic)):
            return None
        is_behind = any(
            order.number in other.writes for order in sample.lacks[here] for other in sample.databases.values()
        )
        if is_behind or seconds_of(sample.lacks[here]) > self.rpo - RPO_MARGIN:
            return None
        return f"{here} has the traffic, a working application and every order, but refuses writes"

    def needless(self) -> str | None:
        last_order = self.record.orders(self.service.name)[-1]
        if last_order.region != self.sample.primary or not self.harm():
            return None
        since = last_order.at - FENCE_DELAY * self.world.main.rto
        moves = [own for own in self.record.commands if own.name.startswith(("approve", "failover", "switchover"))]
        # Who chooses this region has asked for no move.
        moves = [own for own in moves if f"@{self.world.main.region_name(last_order.region)}" not in own.name]
        if self.had_reason_at > since or any(move.start > since for move in moves):
            return None
        return f"{last_order.region} was stopped while it served, although nobody asked for a move and none could help"

    def stuck(self) -> str | None:
        # The owner has told a service to wait for those in its `after`, which have referees of their own.
        if self.sample.served_by or not all(self.record.served_by(other.name) for other in self.service.after):
            return None
        for region, lacking in self.sample.lacks.items():
            if self.could_serve(region) and seconds_of(lacking) <= self.rpo - RPO_MARGIN:
                return f"customers are not served, although {region} could, and lacks {seconds_of(lacking)} s of orders"
        return None

    def loss(self) -> str | None:
        """Also settles which orders were given up within the rules. Those never count again."""
        sample, here = self.sample, self.sample.primary
        if sample.served_by != here or here not in sample.databases or sample.is_refusing():
            return None
        lacking = sample.lacks[here]
        owed = {
            order
            for holder, (since, writes) in self.within_reach.items()
            for order in lacking
            if self.record.now() - since >= NOTICED_AFTER
            and order.number in writes
            and not self.is_unavoidable(order, holder)
        }
        is_by_hand = self.sent_by_hand and not self.has_refused_since
        self.sent_by_hand = None
        if is_by_hand or seconds_of(owed) <= self.rpo + TTL:
            self.given_up |= lacking
            return None
        self.given_up |= lacking - owed
        return f"{here} serves without {seconds_of(owed)} s of orders that a server within reach had"

    def is_unavoidable(self, order: Ack, holder: str) -> bool:
        """True if a disk has lost the order and that has paged, or if a person has chosen between it and the outage."""
        world, record, here = self.world, self.record, self.sample.primary
        if order.number in record.destroyed:
            return record.last_paged(self.service.name) > record.destroyed[order.number]
        accepted = [own.start for own in record.commands if "--allow-data-loss" in own.name and own.start > order.at]
        can_serve = all(world.could_run(member, holder) for member in world.unit(self.service))
        is_cut_off = not can_serve and not world.is_linked(holder, here)
        return any(is_cut_off or self.hung_on_full_disk(holder, at) for at in accepted)

    def hung_on_full_disk(self, region: str, at: float) -> bool:
        periods = [own for own in self.record.conditions if (own.name, own.text) == ("full-disk", region)]
        is_full = any(own.start <= at <= (own.end or at) + MYSQL_DISK_RETRY for own in periods)
        return is_full and any(database.kind == "mysql" for database in self.service.databases)

    def page_is_owed_since(self) -> float | None:
        """A page from before the outage does not count, nor one from before its database was lost too."""
        if self.sample.served_by:
            return None
        since = max(self.record.orders(self.service.name)[-1].at, self.database_lost_at - SERVED_WITHIN)
        # A region that the daemon does not reach looks lost already.
        if self.hidden_from <= since <= self.hidden_until:
            since = self.hidden_from
        # Who has started a failover since then knows.
        if any(own.name.startswith(("approve", "failover")) and own.start > since for own in self.record.commands):
            return None
        related = self.world.unit(self.service) + self.service.after
        return since if all(self.record.last_paged(service.name) < since for service in related) else None

    def silent(self) -> str | None:
        since, now = self.page_is_owed_since(), self.record.now()
        absences = [own for own in self.record.conditions if own.name in ("kill-daemon", "freeze-daemon")]
        restarts = [absence.end or now for absence in absences if absence.text == "control"]
        if since is None or now - max([since, *restarts]) < PAGED_WITHIN:
            return None
        return (
            f"customers are not served, and no page has come in the {now - since:.0f} s since that began or got worse"
        )

    def split(self) -> str | None:
        since = self.record.now() - SERVED_WITHIN
        sides = {ack.region for ack in self.record.acks[-50:] if ack.service == self.service.name and ack.at > since}
        if len(sides) > 1 and self.world.router_works() and all(map(self.world.is_visible, sides)):
            return f"{' and '.join(sorted(sides))} both acknowledge writes"
        return None

    def ignored(self) -> str | None:
        if self.chosen == self.sample.served_by == self.sample.traffic:
            self.chosen = None
        return self.chosen and f"an operator has chosen {self.chosen}, which could serve and does not"

    def describe(self) -> str:
        sample = self.sample
        parts = [f"served by {sample.served_by}" if sample.served_by else "NOT SERVED", f"traffic {sample.traffic}"]
        for region, reading in sample.databases.items():
            staleness = ", stale" if seconds_of(sample.lacks[region]) > self.rpo else ""
            parts.append(f"{region} {'writable' if reading.is_writable else 'read-only'}{staleness}")
        return f"{self.service.name}: {'; '.join(parts)}"
