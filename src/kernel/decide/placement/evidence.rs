//! The facts about a direction beyond the classes of the situation. `observe::evidence` reads them.

use crate::decide::placement::service_state::{Database, Traffic};
use crate::model::{Epoch, Health, MonoTime, RegionName};

/// The *source* is the direction's `from`, and the *target* its `to`. Reports from before the service's last run do not
/// count, since they may not show its changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Evidence {
    /// It is writable only if all of its databases are.
    pub(crate) source: Database,
    /// The oldest of its databases' newest reports. `None` without a database.
    pub(super) source_reported_at: Option<Option<MonoTime>>,
    /// True if a database has failed its latest attempts, although it may not count as down yet.
    pub(crate) is_source_failing: bool,
    /// True if a database is down, or cannot be observed any more.
    pub(crate) is_source_lost: bool,
    /// True if a database did not report its state at the last attempt.
    pub(crate) is_source_unanswered: bool,
    /// True if a database has no data, and its counterpart in the target has. That may be the last copy (S17).
    pub(crate) is_source_emptied: bool,
    /// True if a database is down by its silence alone. One that refuses connections is not cut off.
    pub(crate) may_source_be_cut_off: bool,
    /// Its state when it was last probed, while its first result since the last run is on its way.
    pub(crate) source_before_run: Option<Database>,
    /// It is writable if any of its databases is.
    pub(crate) target: Database,
    /// True if it replicates from the source, and takes no writes of its own.
    pub(crate) target_follows: bool,
    /// True if a database was a primary at its last answer.
    pub(crate) was_target_primary: bool,
    /// True if every database has answered its last attempt, although it may not count as up yet.
    pub(crate) is_target_responding: bool,
    /// The time of the last failed attempt on a database.
    pub(crate) target_failed_at: Option<MonoTime>,
    /// The time since which no database has changed its health.
    pub(crate) target_steady_since: Option<MonoTime>,
    /// The highest epoch that a database holds.
    pub(crate) target_epoch: Option<Epoch>,
    /// True if a database has not been probed since the last run, although it will be soon.
    pub(crate) awaits_results: bool,
    pub(crate) source_application: Health,
    pub(crate) target_application: Health,
    pub(crate) source_traffic: Traffic,
    pub(crate) target_traffic: Traffic,
    /// True if a name sends no client to the source.
    pub(crate) has_any_name_left: bool,
    /// True if the name of a database leads to the target.
    pub(crate) is_database_name_astray: bool,
    /// A standby region whose application serves clients from the source's databases.
    pub(crate) serving_standby: Option<RegionName>,
    /// True if a router has reported on the target before, but did not at the last attempt.
    pub(crate) is_routing_unavailable: bool,
    /// True if the probes of the traffic have all had no answer for as many attempts as it takes them to fall.
    pub(crate) has_router_no_answer: bool,
    /// The time since which the API of a router that has worked gives no answer at all.
    pub(crate) router_silent_since: Option<MonoTime>,
}

impl Evidence {
    /// True if every database of the source has reported its state after this time.
    pub(crate) fn has_source_reported_after(&self, at: Option<MonoTime>) -> bool {
        self.source_reported_at.is_none_or(|reported| reported > at)
    }

    /// True if the source took writes when it was last probed, and its first result since the last run is on its way.
    pub(crate) fn is_source_about_to_confirm(&self) -> bool {
        self.source_before_run == Some(Database::Writable)
    }
}
