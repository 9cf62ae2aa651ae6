"""Judges a record by what clients and the person on call have seen. Each finding is `RULE: what happened`."""

import re

from record import Ack, Record
from timing import REACTION, TTL

# Alerts about single events and failed runs have no end to observe. They expire after a day.
EXPIRING = re.compile(r"/\d{13}$|run/RUN-")
# The conditions under which a daemon may be unable to page.
SILENCING = ("kill-daemon", "freeze-daemon")
# Commands with which a person gives writes up.
ACCEPTING = re.compile(r"^(?!refused).*(--allow-data-loss|--allow-unknown-loss|--discard|step approve)")


def lost_writes(record: Record, acks: list[Ack], present: set[int], saved: set[int], rpo: float) -> list[str]:
    """A missing write must be saved and reported. Those from before another side took over must be within the RPO."""
    findings = []
    is_discarded = any("--discard" in command.name and ACCEPTING.search(command.name) for command in record.commands)
    # A page must not lead its reader to give up writes of a service that works.
    accepted = [command for command in record.commands if ACCEPTING.search(command.name)]
    is_accepted = any(record.outages(command.start - 2, command.start) for command in accepted)
    is_accepted |= any(condition.name == "move-by-hand" for condition in record.conditions)
    for region in sorted({ack.region for ack in acks if ack.number not in present}):
        missing = [ack for ack in acks if ack.region == region and ack.number not in present]
        text = f"{len(missing)} writes of {region} from {missing[0].at:.0f} s to {missing[-1].at:.0f} s"
        # A disk that goes back in time takes writes with it, which nobody can save. That must page.
        rollbacks = [own for own in record.conditions if own.name == "old-disk" and own.start >= missing[0].at]
        rollbacks = [own for own in rollbacks if any(ack.region == own.text for ack in acks)]
        if rollbacks:
            if not any(alert.overlaps(rollbacks[0].start, record.now()) for alert in record.alerts):
                findings.append(f"loss: {text} are gone, and nobody was paged")
            continue
        unsaved = [ack for ack in missing if ack.number not in saved]
        if unsaved and not is_discarded:
            findings.append(f"loss: {text} are gone, and {len(unsaved)} of them are in no copy that was reported")
        taken_over = next((ack.at for ack in acks if ack.at > missing[0].at and ack.region != region), record.now())
        # The RPO does not cover what a primary accepts while it is cut off from the daemon and from its standbys.
        hidden = [own for own in record.conditions if own.name == "hide"]
        visible = [ack for ack in missing if not any(own.overlaps(ack.at, ack.at) for own in hidden)]
        seconds = {int(ack.at) for ack in visible if ack.at < taken_over}
        if len(seconds) > rpo + TTL and not is_accepted:
            findings.append(f"rpo: {text} were given up without a person")
    return findings


def split_brain(record: Record, healed: float) -> list[str]:
    """Once everything can be reached, two regions must not go on acknowledging."""
    regions: dict[int, set[str]] = {}
    for ack in record.acks:
        regions.setdefault(int(ack.at), set()).add(ack.region)
    seconds = [second for second, sides in regions.items() if second > healed and len(sides) > 1]
    return [f"split: two regions acknowledged for {len(seconds)} s after the faults"] if len(seconds) > REACTION else []


def unpaged_outages(record: Record, start: float) -> list[str]:
    findings = []
    for down, up in record.outages(start, record.now()):
        silences = [own for own in record.conditions if own.name in SILENCING and own.overlaps(down, up)]
        watched_since = max([down, *(own.end or up for own in silences)])
        if up - watched_since > REACTION and not any(alert.overlaps(down, up) for alert in record.alerts):
            findings.append(f"unpaged: clients were down from {down:.0f} s to {up:.0f} s")
    return findings


def open_pages(record: Record) -> list[str]:
    """The cool-down and flap damping outlast a history, and so do the pages about them."""
    lasting = [alert for alert in record.alerts if alert.end is None and not EXPIRING.search(alert.name)]
    stale = [alert for alert in lasting if not re.search("cool-down|failover limit|flapping", alert.text)]
    return [f"open page: {alert.name}: {alert.text}" for alert in stale]


def harm(downtime: float, without_daemon: float) -> list[str]:
    """Two runs of one schedule differ by a client's timeout and a retransmission."""
    noise = 5
    if downtime <= without_daemon + noise:
        return []
    return [f"harm: clients were down for {downtime:.0f} s, and without a daemon for {without_daemon:.0f} s"]
