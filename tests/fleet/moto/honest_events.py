"""What RDS does by itself within a region, and the events in which it reports that.

Pages are below https://docs.aws.amazon.com/AmazonRDS/latest/. The categories and messages are those of
UserGuide/USER_Events.Messages.html. AWS does not say which status an instance has during an unplanned failover or a
recovery, so the double takes the harder case: it stays `available`, and only the events show the interruption.
"""

from datetime import timedelta
from types import SimpleNamespace

from honest_rds import ACCOUNT, available, pass_through
from moto.core.utils import utcnow
from moto.rds.models import RDSBackend, rds_backends
from settings import then


def record(resource, category, message):
    """APIReference/API_Event.html"""
    event = SimpleNamespace(
        source_identifier=resource.resource_id,
        source_type="db-cluster" if resource.resource_type == "cluster" else "db-instance",
        source_arn=resource.arn,
        event_categories=[category],
        message=message,
        date=utcnow(),
    )
    resource.backend.events.append(event)


def interrupt(instance, delay, status, finish):
    """The instance has this status, and accepts no connections, for the delay of this name."""

    def end():
        instance.is_offline = False
        if instance.status == status:
            instance.status = "available"
            finish()

    instance.status, instance.is_offline = status, True
    then(delay, end)


def fail_over(instance, status="available", finish=lambda: None):
    """UserGuide/Concepts.MultiAZ.Failover.html: the standby's zone becomes the primary's, which RDS shows only later.
    RDS-EVENT-0013, 0006 and 0049."""
    if not instance.multi_az:
        raise ValueError(f"{instance.resource_id} is not Multi-AZ")
    zone = instance.availability_zone
    other_zone = zone[:-1] + ("b" if zone.endswith("a") else "a")

    def complete():
        record(instance, "availability", "DB instance restarted.")
        record(instance, "failover", "Multi-AZ instance failover completed.")
        then("rds_zone", lambda: setattr(instance, "availability_zone", other_zone))
        finish()

    record(instance, "failover", "Multi-AZ instance failover started.")
    interrupt(instance, "rds_failover", status, complete)


def patch(instance):
    """UserGuide/USER_UpgradeDBInstance.Maintenance.html: a Single-AZ instance is offline for an update of its operating
    system. A Multi-AZ instance updates its standby, fails over, and updates the other host. RDS-EVENT-0026 and 0027."""

    def complete():
        record(instance, "maintenance", "Finished applying off-line patches to DB instance.")

    def patch_standby(finish):
        pass_through(instance, "rds_patch_standby", "maintenance", finish)

    record(instance, "maintenance", "Applying off-line patches to DB instance.")
    if instance.multi_az:
        patch_standby(lambda: fail_over(instance, "maintenance", lambda: patch_standby(complete)))
    else:
        interrupt(instance, "rds_patch_offline", "maintenance", complete)


def recover(instance):
    """RDS replaces the failed host of a Single-AZ instance. RDS-EVENT-0020 and 0021."""

    def complete():
        record(instance, "recovery", "Recovery of the DB instance is complete.")

    caveat = "Recovery time will vary with the amount of data to be recovered."
    record(instance, "recovery", f"Recovery of the DB instance has started. {caveat}")
    interrupt(instance, "rds_recovery", "available", complete)


def begin(region, id, event):
    """Begins an event of an instance, or the failover of a cluster."""
    backend = rds_backends[ACCOUNT][region]
    if event == "failover" and id in backend.clusters:
        backend.failover_db_cluster(id)
    else:
        {"failover": fail_over, "patch": patch, "recovery": recover}[event](available(backend, id))
    return {}


def describe_events(original):
    """APIReference/API_DescribeEvents.html: those of the last hour by default. moto ignores times and categories."""

    def describe(self, start_time=None, duration=60, event_categories=None, **filters):
        since = start_time.replace(tzinfo=None) if start_time else utcnow() - timedelta(minutes=int(duration))
        recent = [event for event in original(self, **filters) if event.date >= since]
        return [event for event in recent if not event_categories or {*event_categories} & {*event.event_categories}]

    return describe


def install():
    RDSBackend.describe_events = describe_events(RDSBackend.describe_events)
