"""RDS DB instances as AWS documents them, where moto is kinder.

Each rule names its page below https://docs.aws.amazon.com/AmazonRDS/latest/.
"""

import secrets

from moto.core.responses import ActionResult
from moto.rds.exceptions import DBInstanceNotFoundError, RDSClientError
from moto.rds.models import DBInstance, RDSBackend, rds_backends
from moto.rds.responses import RDSResponse

from settings import DELAYS, LOCK, later, run_hook, then

ACCOUNT = "123456789012"
HOOKS = {}


class InvalidState(RDSClientError):
    def __init__(self, message):
        super().__init__("InvalidDBInstanceState", message)


def find(backend, identifier):
    """APIReference/API_DBInstance.html: identifiers are stored in lower case."""
    instance = backend.databases.get((identifier or "").lower())
    if instance is None:
        raise DBInstanceNotFoundError(identifier)
    return instance


def available(backend, identifier):
    """APIReference/CommonErrors and each action's Errors: InvalidDBInstanceState, "the DB instance
    isn't in a valid state"; UserGuide/accessing-monitoring.html#Overview.DBInstance.Status lists
    the states in which an instance is being worked on."""
    instance = find(backend, identifier)
    if instance.status != "available":
        raise InvalidState(f"Instance {identifier} is not in available state.")
    return instance


def transit(instance, action, meanwhile, afterwards, finish=lambda: None):
    """Shows `meanwhile` until the delay is over and the hook, if any, has succeeded."""
    instance.status = meanwhile
    about = {"on": action, "region": instance.region, "id": instance.db_instance_identifier}

    def work():
        argv = HOOKS.get((action, about["region"], about["id"]))
        # UserGuide/accessing-monitoring.html: `failed` is what RDS cannot recover from.
        done = run_hook(argv, **about) if argv else True
        with LOCK:
            if instance.status != meanwhile:
                return  # a test has put it into another state in between
            instance.status = afterwards if done else "failed"
            if done:
                finish()

    later(f"rds_{action}", work)
    return instance


def pass_through(instance, delay, status, finish=lambda: None):
    """Shows `status` for the delay of this name, and then `available`. It is skipped if the delay is zero."""
    instance.status = status

    def end():
        if instance.status == status:
            instance.status = "available"
            finish()

    then(delay, end)


def promote_read_replica(self, db_kwargs):
    """APIReference/API_PromoteReadReplica.html: the identifier "must match the identifier of an
    existing read replica"; not while it is `backing-up`; errors DBInstanceNotFound and
    InvalidDBInstanceState.
    UserGuide/USER_ReadRepl.Promote.html: RDS reboots the instance before it becomes available; it
    can take several minutes or longer; status `modifying` meanwhile. The other replicas of the
    same source are not touched."""
    instance = find(self, db_kwargs["db_instance_identifier"])
    if not instance.is_replica:
        raise InvalidState("DB Instance is not a read replica.")
    available(self, instance.db_instance_identifier)
    source = instance.source_db_instance_identifier
    changes = {k: v for k, v in db_kwargs.items() if k != "db_instance_identifier"}
    instance.update(**{"backup_retention_period": 1, **changes})

    def reboot():
        pass_through(instance, "rds_promote_reboot", "rebooting", detach)

    def detach():
        instance.is_replica = False
        instance.source_db_instance_identifier = None
        forget_replica(self, source, instance)
        pass_through(instance, "rds_first_backup", "backing-up")

    return transit(instance, "promote", "modifying", "available", reboot)


def switchover_read_replica(self):
    """APIReference/API_SwitchoverReadReplica.html; UserGuide/oracle-replication-switchover.html: both instances are
    `modifying`, and afterwards the former primary is a replica of the new one."""
    instance = available(self.backend, self.params["DBInstanceIdentifier"])
    if not instance.is_replica or not instance.engine.startswith("oracle"):
        raise InvalidState("The DB instance is not an Oracle read replica.")
    source = instance.source_db_instance_identifier
    former = self.backend.find_db_from_id(source)

    def finish():
        forget_replica(self.backend, source, instance)
        instance.is_replica, instance.source_db_instance_identifier = False, None
        former.is_replica, former.source_db_instance_identifier = True, instance.db_instance_arn
        instance.replicas = [former.db_instance_arn]

    return ActionResult({"DBInstance": transit(instance, "promote", "modifying", "available", finish)})


def status_infos(self):
    """APIReference/API_DBInstanceStatusInfo.html: a replica stays `available` whatever its replication does."""
    status = getattr(self, "replication", "replicating")
    info = {"StatusType": "read replication", "Status": status, "Normal": status == "replicating"}
    return [info] if self.is_replica else []


def forget_replica(backend, source, instance):
    """Takes a promoted instance off its former source's list, which names replicas in its own
    region by identifier and others by ARN (APIReference/API_DBInstance.html)."""
    try:
        parent = backend.find_db_from_id(source)
    except RDSClientError:
        return  # the source may be gone: that is what promotion is for
    names = (instance.db_instance_identifier, instance.db_instance_arn)
    parent.replicas = [r for r in parent.replicas if r not in names]


def check_replica_request(source, region, request):
    """The combinations that RDS refuses. APIReference/API_CreateDBInstanceReadReplica.html: KmsKeyId, DBParameterGroupName;
    UserGuide/rds-secrets-manager.html: Limitations; UserGuide/CHAP_Storage.html: gp3 storage, dedicated log volume."""
    is_remote, size = source.region != region, request.get("allocated_storage") or source.allocated_storage
    takes_group = source.engine.startswith(("oracle", "db2")) or (source.engine == "mysql" and is_remote)
    storage, limit = request.get("storage_type"), request.get("max_allocated_storage")
    has_performance = request.get("iops") or request.get("storage_throughput")
    rules = [
        (getattr(source, "manage_master_user_password", False), "The source manages its password in Secrets Manager."),
        (source.storage_encrypted and is_remote and not request.get("kms_key_id"), "A key of this region is required."),
        (not source.storage_encrypted and request.get("kms_key_id"), "The source is not encrypted."),
        (request.get("db_parameter_group_name") and not takes_group, "This engine takes no parameter group here."),
        (storage in ("io1", "io2") and not request.get("iops"), "This storage type needs Iops."),
        (storage == "gp2" and has_performance, "This storage type takes no Iops."),
        (storage == "gp3" and has_performance and int(size) < 400, "Below 400 GiB, gp3 takes no Iops or throughput."),
        (request.get("dedicated_log_volume") and storage not in ("io1", "io2"), "A log volume needs Provisioned IOPS."),
        (limit and int(limit) <= int(size), "The maximum storage must be above the allocated storage."),
    ]
    for is_refused, message in rules:
        if is_refused:
            raise RDSClientError("InvalidParameterCombination", message)


def create_read_replica(original):
    """APIReference/API_CreateDBInstanceReadReplica.html: the source must be available, with backups
    enabled, and the identifier new."""

    def create(self, db_kwargs):
        identifier = db_kwargs["db_instance_identifier"].lower()
        db_kwargs["db_instance_identifier"] = identifier
        if identifier in self.databases:
            raise RDSClientError("DBInstanceAlreadyExists", "DB instance already exists")
        source = self.find_db_from_id(db_kwargs["source_db_instance_identifier"])
        if source.status != "available":
            raise InvalidState(f"Instance {source.db_instance_identifier} is not in available state.")
        if not int(source.backup_retention_period or 0):
            raise InvalidState(
                "Automated backups are not enabled for this database instance. To enable automated "
                "backups, use ModifyDBInstance to set the backup retention period to a non-zero value."
            )
        check_replica_request(source, self.region_name, db_kwargs)
        # The backend comes first, so that moto finds the subnet group in the replica's region.
        replica = original(self, {"backend": self, **db_kwargs})
        # moto copies the source; these belong to each instance alone.
        replica.backend = self
        if not replica.engine.startswith("oracle"):
            replica.backup_retention_period = 0  # RDS creates a replica with backups disabled
        replica.deletion_protection = bool(db_kwargs.get("deletion_protection"))
        if source.region != self.region_name:
            replica.vpc_security_group_ids = list(db_kwargs.get("vpc_security_group_ids") or [])
            replica.db_parameter_group_name = db_kwargs.get("db_parameter_group_name")
        replica.dbi_resource_id = "db-" + secrets.token_hex(13).upper()
        replica.availability_zone = db_kwargs.get("availability_zone") or f"{self.region_name}a"
        replica.instance_create_time = replica.created
        return replica

    return create


def reboot_db_instance(self, db_instance_identifier):
    """APIReference/API_RebootDBInstance.html: "a momentary outage ... during which the DB instance
    status is set to rebooting"."""
    instance = available(self, db_instance_identifier)
    instance.awaits_reboot = False
    return transit(instance, "reboot", "rebooting", "available")


def stop_db_instance(self, db_instance_identifier, db_snapshot_identifier=None):
    """UserGuide/USER_StopInstance.html: the status becomes `stopping`, then `stopped`. Limitations:
    "You can't stop a DB instance that has a read replica, or that is a read replica"."""
    instance = available(self, db_instance_identifier)
    if instance.is_replica or instance.replicas:
        raise InvalidState(
            f"Cannot stop instance {db_instance_identifier}: it has a read replica or is one."
        )
    if db_snapshot_identifier:
        self.create_db_snapshot(db_instance_identifier, db_snapshot_identifier)
    return transit(instance, "stop", "stopping", "stopped")


def start_db_instance(self, db_instance_identifier):
    """APIReference/API_StartDBInstance.html; UserGuide/USER_StartInstance.html."""
    instance = find(self, db_instance_identifier)
    if instance.status != "stopped":
        raise InvalidState(f"Instance {db_instance_identifier} is not stopped, it cannot be started.")
    return transit(instance, "start", "starting", "available")


def groups_in_effect(instance):
    """The new security groups are listed at once, and the former ones apply while the instance is `modifying`."""
    return getattr(instance, "former_groups", instance.vpc_security_group_ids)


def accepts_connections(instance):
    """UserGuide/accessing-monitoring.html. The status does not show every interruption: see honest_events.py."""
    is_serving = instance.status in ("available", "backing-up", "modifying", "maintenance")
    return is_serving and not getattr(instance, "is_offline", False)


def modify_db_instance(original):
    """APIReference/API_ModifyDBInstance.html: InvalidDBInstanceState unless it is available.
    UserGuide/USER_RenameInstance.html: a new name takes effect with ApplyImmediately, and replicas stay associated."""

    def modify(self, db_instance_identifier, db_kwargs):
        instance = available(self, db_instance_identifier)
        new_name = db_kwargs.get("new_db_instance_identifier")
        if not new_name:
            former_groups = list(instance.vpc_security_group_ids)
            if db_kwargs.get("db_parameter_group_name") not in (None, instance.db_parameter_group_name):
                instance.awaits_reboot = True
            original(self, db_instance_identifier, db_kwargs)
            if DELAYS["rds_security_groups"] and instance.vpc_security_group_ids != former_groups:
                instance.former_groups = former_groups
                pass_through(instance, "rds_security_groups", "modifying", lambda: delattr(instance, "former_groups"))
            return instance
        if new_name in self.databases:
            raise RDSClientError("DBInstanceAlreadyExists", "DB instance already exists")

        def finish():
            old_arn = instance.db_instance_arn
            self.databases[new_name] = self.databases.pop(instance.db_instance_identifier)
            instance.db_instance_identifier = new_name
            for _, _, other in instances():
                if other.source_db_instance_identifier == old_arn:
                    other.source_db_instance_identifier = instance.db_instance_arn

        return transit(instance, "rename", "renaming", "available", finish) if db_kwargs.get("apply_immediately") else instance

    return modify


def parameter_group_statuses(self):
    """APIReference/API_ModifyDBInstance.html: another parameter group has no effect until the instance is rebooted."""
    status = "pending-reboot" if getattr(self, "awaits_reboot", False) else "in-sync"
    return [{"DBParameterGroupName": group.name, "ParameterApplyStatus": status} for group in self.db_parameter_groups()]


def delete_db_instance(original):
    """APIReference/API_DeleteDBInstance.html. A replica is taken off its source's list first: moto
    looks for it there by identifier, which fails for a source in another region."""

    def delete(self, db_instance_identifier, *args, **kwargs):
        instance = self.databases.get(db_instance_identifier)
        if instance is not None and instance.is_replica:
            instance.is_replica = False
            forget_replica(self, instance.source_db_instance_identifier, instance)
        return original(self, db_instance_identifier, *args, **kwargs)

    return delete


def install():
    DBInstance.status_infos = property(status_infos)
    DBInstance.db_parameter_group_status_list = property(parameter_group_statuses)
    RDSResponse.switchover_read_replica = switchover_read_replica
    RDSBackend.promote_read_replica = promote_read_replica
    RDSBackend.reboot_db_instance = reboot_db_instance
    RDSBackend.stop_db_instance = stop_db_instance
    RDSBackend.start_db_instance = start_db_instance
    RDSBackend.modify_db_instance = modify_db_instance(RDSBackend.modify_db_instance)
    RDSBackend.delete_db_instance = delete_db_instance(RDSBackend.delete_db_instance)
    RDSBackend.create_db_instance_read_replica = create_read_replica(
        RDSBackend.create_db_instance_read_replica
    )


def instances():
    for region, backend in rds_backends[ACCOUNT].items():
        for identifier, instance in backend.databases.items():
            yield region, identifier, instance


def set_hook(on, region, id, argv):
    if on not in ("promote", "stop", "start", "reboot"):
        raise ValueError(f"no such moment: {on!r}")
    HOOKS[(on, region, id)] = argv
    return {}


def set_status(region, id, status=None, replication=None):
    instance: DBInstance = find(rds_backends[ACCOUNT][region], id)
    instance.status = status or instance.status
    if replication:
        instance.replication = replication
    return {}


def state():
    return {
        f"{region}/{identifier}": {
            "status": instance.status,
            "arn": instance.db_instance_arn,
            "is_replica": instance.is_replica,
            "source": instance.source_db_instance_identifier,
            "replicas": instance.replicas,
            "class": instance.db_instance_class,
            "security_groups": instance.vpc_security_group_ids,
            "tags": {tag["Key"]: tag["Value"] for tag in instance.tags},
        }
        for region, identifier, instance in instances()
    }
