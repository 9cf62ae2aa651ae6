//! Cluster membership and leadership metrics.

use prometheus::IntGauge;

use super::factory::MetricFactory;
use kernel::report::view::StatusView;

/// Cluster gauges, all set together from a status view.
pub(crate) struct ClusterGauges {
    leading: IntGauge,
    has_leader: IntGauge,
    members: IntGauge,
    store_reachable: IntGauge,
}

impl ClusterGauges {
    pub(crate) fn new(factory: &MetricFactory<'_>) -> prometheus::Result<Self> {
        Ok(Self {
            leading: factory.int_gauge("leading", "1 if this daemon decides, alone or as the leader of several.")?,
            has_leader: factory
                .int_gauge("has_leader", "1 if any daemon is the leader, as far as this daemon knows.")?,
            members: factory.int_gauge("members", "Number of daemons that are present, including this one.")?,
            store_reachable: factory
                .int_gauge("state_store_reached", "1 if this daemon can use the state store, 0 if not.")?,
        })
    }

    pub(crate) fn set(&self, view: &StatusView) {
        let members = view.members.as_ref();
        self.leading.set(i64::from(members.is_none_or(|members| members.term.is_some())));
        self.has_leader.set(i64::from(members.is_none_or(|members| members.leader.is_some())));
        self.members.set(members.map_or(1, |members| i64::try_from(members.members.len()).unwrap_or(i64::MAX)));
        self.store_reachable.set(i64::from(members.is_none_or(|members| members.trouble.is_none())));
    }
}
