//! The times and the losses that a service's configuration allows the daemon.

use std::time::Duration;

use crate::simulation::world::World;
use crate::simulation::world::services::Service;
use kernel::model::{HumanDuration, PlanName, ScenarioSettings, Settings, Work};
use kernel::plan::{critical_path, detection_budget};

/// The interval at which the referee judges.
pub(in crate::simulation) const TICK: Duration = Duration::from_secs(1);
/// What probes cannot resolve, of a lag and of a time.
pub(super) const MARGIN: Duration = Duration::from_secs(3);
/// The time to correlate an outage, to check a plan and to read a page.
const DECISION_TIME: Duration = Duration::from_secs(15);
/// A longer objective, wait or estimate counts as this, so that every history ends.
const MAX_WAIT: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Limits {
    pub(super) rto: Duration,
    pub(super) rpo: Duration,
    /// A daemon need not know what has been so for less than this.
    pub(super) noticed: Duration,
    /// The time from a fault to the end of the first attempt that fails.
    pub(super) first_failure: Duration,
    /// The time from a fault to the start of a move.
    pub(super) reaction: Duration,
    /// The time from there until every client has followed, by the estimates.
    pub(super) longest_move: Duration,
    pub(super) reprotect: Duration,
    pub(super) ttl: Duration,
    /// True if its failover has a step that waits for a person.
    pub(super) needs_person: bool,
}

impl Limits {
    pub(super) fn new(world: &World<'_>, service: &Service, settings: &Settings) -> Self {
        let scenarios: Vec<&ScenarioSettings> =
            settings.scenarios.iter().filter(|own| own.service == service.name && own.regions.is_some()).collect();
        let longest = |time: &dyn Fn(&ScenarioSettings) -> Option<Duration>| {
            scenarios.iter().filter_map(|own| time(own)).max().unwrap_or_default().min(MAX_WAIT)
        };
        let length = |plan: &Option<PlanName>| {
            Some(critical_path(settings.plan(plan.as_ref()?)?, |step| step.estimate.get()).total)
        };
        let placement = settings.service(&service.name).and_then(|own| own.placement.as_ref());
        let routes =
            placement.iter().flat_map(|own| own.traffic_probes.values()).filter_map(|probe| settings.probe(probe));
        let detection = longest(&|own| Some(detection_budget(settings, &own.when)));
        let noticed = routes.map(|probe| probe.interval.get()).fold(detection, Duration::max) + MARGIN;
        let wait = longest(&|own| {
            Some(own.confirm_for.get()).max(own.local_failover_first.as_ref().map(|local| local.grace.get()))
        });
        let ttl =
            service.records.values().map(|record| world.records[*record].ttl).max().unwrap_or_default().min(MAX_WAIT);
        let mut steps =
            scenarios.iter().filter_map(|own| settings.plan(own.plan.as_ref()?)).flat_map(|plan| &plan.steps);
        Self {
            rto: longest(&|own| Some(own.rto.get())),
            rpo: scenarios.iter().filter_map(|own| own.rpo.map(HumanDuration::get)).max().unwrap_or_default(),
            noticed,
            first_failure: longest(&|own| {
                let probes = own.when.down_probes().into_iter().filter_map(|probe| settings.probe(&probe));
                probes.map(|probe| probe.interval.get() + probe.timeout.get()).max()
            }),
            reaction: noticed + wait + DECISION_TIME,
            longest_move: longest(&|own| length(&own.plan).max(length(&own.regions.as_ref()?.switchover))) + ttl,
            reprotect: longest(&|own| length(&own.regions.as_ref()?.reprotect)),
            ttl,
            needs_person: steps.any(|step| matches!(step.work, Work::Approval { .. } | Work::Task { .. })),
        }
    }

    /// Returns this share of the RTO. By the estimates, it is at least enough to finish a move, to rejoin and to move back.
    pub(super) fn share_of_rto(&self, percent: u32) -> Duration {
        (self.rto / 100 * percent).max(self.reaction + self.longest_move * 2 + self.reprotect)
    }

    /// Returns the loss that is certainly beyond the RPO.
    pub(super) fn excessive_loss(&self) -> Duration {
        self.rpo + self.noticed
    }
}
