"""What the honest parts share: the lock around moto's state, delays, and work done later."""

import subprocess
import threading
import time

# Every look at and change of moto's state happens under it.
LOCK = threading.RLock()
# Told when a delay changes; what waits looks again.
CHANGED = threading.Condition()

# For each delay, in seconds: its default, which keeps tests quick, and the time that AWS takes. Pages are below
# https://docs.aws.amazon.com/. "Our estimate" is for a small database where we found no documented time.
TIMES = {
    # AmazonRDS/latest/UserGuide/USER_ReadRepl.Promote.html gives several minutes or longer, with a reboot. The split
    # into `modifying`, `rebooting` and the first backup is our estimate.
    "rds_promote": (0.3, 120),
    "rds_promote_reboot": (0, 60),
    "rds_first_backup": (0, 120),
    "rds_reboot": (0.2, 60),  # our estimate
    "rds_security_groups": (0, 30),  # our estimate
    # AmazonRDS/latest/UserGuide/Concepts.MultiAZ.Failover.html: 60 to 120 s, and the new zone shows later.
    "rds_failover": (0.2, 120),
    "rds_zone": (0, 300),  # our estimate
    # AmazonRDS/latest/UserGuide/USER_UpgradeDBInstance.Maintenance.html: an update of the operating system takes about
    # 10 minutes. We estimate four for each host: a Single-AZ instance is offline for one host's time, and a Multi-AZ
    # instance patches its standby, fails over, and patches the other host.
    "rds_patch_offline": (0.2, 240),
    "rds_patch_standby": (0.2, 240),
    "rds_recovery": (0.2, 240),  # our estimate, for a Single-AZ instance whose host is replaced
    "rds_stop": (0.2, 300),  # our estimate
    "rds_start": (0.2, 300),  # our estimate
    "rds_restore": (0.2, 600),  # our estimate
    "rds_replica": (0, 600),  # our estimate
    "rds_rename": (0.1, 60),  # our estimate
    "rds_snapshot": (0, 180),  # our estimate
    # AmazonRDS/latest/AuroraUserGuide/Concepts.AuroraHighAvailability.html: typically less than 60 s.
    "rds_cluster_failover": (0.2, 60),
    "rds_global": (0.2, 120),  # our estimate
    "rds_global_pending": (0, 10),  # our estimate, while Aurora verifies the clusters before a move
    # AmazonElastiCache/latest/dg/AutoFailover.html: the promotion takes a few seconds. With the detection of the
    # failure and the change of the DNS name, this is our estimate.
    "elasticache_failover": (0.2, 30),
    "elasticache_reboot": (0.2, 120),  # our estimate
    "elasticache_global": (0.2, 60),  # our estimate
    # AmazonRDS/latest/UserGuide/monitoring-cloudwatch.html: RDS sends its metrics in periods of one minute.
    "cloudwatch_period": (1, 60),
    "cloudwatch_delay": (0, 60),  # our estimate, from the end of a period until its datapoint can be read
    # Route53/latest/APIReference/API_ChangeResourceRecordSets.html: generally within 60 s.
    "route53_insync": (0.2, 60),
    "autoscaling_launch": (0.2, 90),  # our estimate
    "ecs_deploy": (0.2, 120),  # our estimate
    "target_healthy": (0, 60),  # our estimate, from a running instance or task to a healthy target
}
DELAYS = {name: default for name, (default, _) in TIMES.items()}

# What each hook's command did: {on, region, id, argv, exit, output, at}.
HOOK_LOG = []


def change(factor=None, **given):
    """Sets the named delays. With `factor`, all others become AWS's time multiplied by it.

    Applies to what is already waiting too: a test can hold a change for an hour, look around, and
    let it go by setting the delay to zero, instead of racing against a short one."""
    unknown = set(given) - set(DELAYS)
    if unknown:
        raise ValueError(f"unknown: {sorted(unknown)}; there are {sorted(DELAYS)}")
    if factor is not None and factor <= 0:
        raise ValueError("the factor must be above 0")
    with CHANGED:
        if factor:
            DELAYS.update({name: seconds * factor for name, (_, seconds) in TIMES.items()})
        DELAYS.update(given)
        CHANGED.notify_all()
    return DELAYS


def over(name, since):
    """Whether the delay of this name, counted from `since`, has passed."""
    return time.monotonic() - since >= DELAYS[name]


def later(name, work):
    """Runs `work` when the delay of this name has passed, without the lock."""
    since = time.monotonic()

    def wait():
        with CHANGED:
            while not over(name, since):
                CHANGED.wait(DELAYS[name] - (time.monotonic() - since))
        work()

    threading.Thread(target=wait, daemon=True).start()


def then(name, work):
    """Runs `work` under the lock after the delay of this name, or at once if that is zero."""

    def locked():
        with LOCK:
            work()

    if DELAYS[name]:
        later(name, locked)
    else:
        locked()


def run_hook(argv, **about):
    """Runs a command to its end and writes down what came of it; true when it succeeded."""
    try:
        done = subprocess.run(argv, capture_output=True, text=True, timeout=120)
        exit_code, output = done.returncode, done.stdout + done.stderr
    except (OSError, subprocess.TimeoutExpired) as error:
        exit_code, output = None, repr(error)
    HOOK_LOG.append({**about, "argv": argv, "exit": exit_code, "output": output, "at": time.time()})
    return exit_code == 0
