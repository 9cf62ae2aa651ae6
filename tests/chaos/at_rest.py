"""The rules for a world in which every fault is repaired. Each finding is `RULE: what happened`."""

import re

from record import Period, Record
from world import World

# Alerts about single events and failed runs have no end to observe. They expire after a day.
EXPIRING = re.compile(r"/\d{13}$|run/RUN-")
LIMIT = re.compile("cool-down|failover limit|flapping")


def unsaved_writes(world: World) -> list[str]:
    """A write that the service no longer has must be in a copy that a notice names."""
    record, findings = world.record, []
    notices = "\n".join(notice.text + "\n" + notice.details for notice in record.notices)
    for service in world.services:
        for database in service.databases:
            reading = world.readings[database, record.orders(service.name)[-1].region]
            accounted = reading.writes | database.read_saved(notices) | record.destroyed.keys()
            acks = [ack for ack in record.acks if ack.service == service.name and ack.at < reading.at - record.origin]
            if gone := [ack for ack in acks if ack.number not in accounted]:
                writes = f"{len(gone)} writes to {database.kind} from {gone[0].at:.0f} s to {gone[-1].at:.0f} s"
                findings.append(f"unsaved: {writes} are in no copy that was reported")
    return findings


def unprotected_services(alert: Period) -> set[str]:
    return set(alert.name.partition("/protection/")[2].split(",")) - {""}


def open_pages(record: Record) -> list[str]:
    """The cool-down and flap damping outlast a history, and so do the pages about them."""
    lasting = [alert for alert in record.alerts if alert.end is None and not EXPIRING.search(alert.name)]
    at_limit = [alert for alert in lasting if LIMIT.search(alert.text + alert.details)]
    # A page about several services stays open for any of them that has a page of its own about a limit.
    limited = {service for alert in at_limit for service in unprotected_services(alert)}
    stale = [alert for alert in lasting if alert not in at_limit and not limited & unprotected_services(alert)]
    return [f"open page: {alert.name}: {alert.text}" for alert in stale]
