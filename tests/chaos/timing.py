"""The durations that all worlds have in common, in seconds. Each world has its own RTO and RPO."""

# The daemon's settings.
TTL = 2
CONFIRM_FOR = 5
PATRONI_GRACE = 25
READINESS_EVERY = 20
READINESS_TIMEOUT = 5

# Customers count as served while their last acknowledgement is younger than this.
SERVED_WITHIN = 2.5
# A daemon need not know what has been so for less than this.
NOTICED_AFTER = 8
# What probes cannot resolve of a standby's lag.
RPO_MARGIN = 3
# An outage of this length must have paged.
PAGED_WITHIN = 30
# After an event. The daemon has reacted by then, and a detached copy is older than the RPO.
SHORTEST_WAIT = 20
# The next event comes then even if a run goes on, provided that no rule is broken.
LONGEST_WAIT = 60
STEADY_FOR = 5
# The time for a copy of the database, and for the daemon's waits before it.
REPROTECT = 150
