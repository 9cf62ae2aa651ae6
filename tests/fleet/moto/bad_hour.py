"""A double of AWS during a regional outage: seeded server errors, throttling, lost answers and stale reads.

Below https://docs.aws.amazon.com/: AmazonRDS/latest/APIReference/CommonErrors.html for the errors, and
ec2/latest/devguide/eventual-consistency.html for reads that do not show a change yet.
"""

import collections
import random
import threading
import time

ERRORS = ["error500", "error503", "html502", "throttle", "reset"]
LOST_ANSWERS = ["success_then_500", "success_then_reset", "success_then_timeout"]
# Seconds: the most that a stale answer is behind, and how long a lost answer keeps the caller waiting.
STALE, TIMEOUT = 0.5, 0.3
MAX_FAULTS = 2
# The parameters that name a resource. Those of snapshots are left out, because they differ from run to run.
NAMES = [
    "DBInstanceIdentifier", "TargetDBInstanceIdentifier", "DBClusterIdentifier", "GlobalClusterIdentifier",
    "ResourceName", "ReplicationGroupId", "GlobalReplicationGroupId", "CacheClusterId",
]  # fmt: skip


def only_reads(call):
    return (call["action"] or "").startswith(("Describe", "Get", "List", "Head"))


def resource(call):
    """The service, region and name of what a call is about. Calls that name nothing in NAMES share the name ""."""
    name = next((call["params"][key] for key in NAMES if key in call["params"]), "")
    return call["service"], call["region"], name.rsplit(":", 1)[-1]


class BadHour:
    """The fault of a call depends on the seed, its operation and the number of the attempt, and not on the calls of other
    steps or on the load. An operation is an action on a resource, and has at most MAX_FAULTS faults, so a step that
    retries always ends. A read becomes a new operation with each change of its resource: every stage meets faults."""

    def __init__(self, seed, share):
        self.seed, self.share = seed, share
        self.guard = threading.Lock()
        self.attempts, self.faults, self.changes = (collections.Counter() for _ in range(3))
        self.answers = {}

    def fault(self, call):
        """A kind of server.KINDS, "stale" or None."""
        with self.guard:
            stage = self.changes[resource(call)] if only_reads(call) else 0
            operation = (call["action"], resource(call), stage)
            self.attempts[operation] += 1
            chance = random.Random(f"{self.seed} {operation} {self.attempts[operation]}")
            if self.faults[operation] >= MAX_FAULTS or chance.random() >= self.share:
                return None
            self.faults[operation] += 1
        return chance.choice(ERRORS + (["stale"] * 5 if only_reads(call) else LOST_ANSWERS * 2))

    def count_change(self, call):
        if call["carried_out"] and not only_reads(call) and "Tags" not in call["action"]:
            with self.guard:
                self.changes[resource(call)] += 1

    def remember(self, request, answer):
        self.answers[request] = (time.monotonic(), answer)

    def stale(self, request):
        """The previous answer to the same request, if it is recent enough."""
        at, answer = self.answers.get(request, (0, None))
        return answer if time.monotonic() - at < STALE else None
