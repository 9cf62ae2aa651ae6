//! What is going on now. The chart counts only the runs that belong to it, since an earlier one is no progress.

use crate::console::live::fleet::Service;
use crate::console::live::inputs::Inputs;
use kernel::model::{RegionName, RunResult, WallTime};
use kernel::report::run_schedule::is_clean_up;
use kernel::report::view::RunView;

/// A planned run that changes the role of a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::console::live) enum Planned {
    Switchover,
    Reprotect,
}

impl Planned {
    /// The view of a run has its trigger only as text.
    pub(in crate::console::live) fn of(run: &RunView) -> Option<Self> {
        match run.trigger.split(' ').next()? {
            "switchover" => Some(Self::Switchover),
            "reprotect" => Some(Self::Reprotect),
            _ => None,
        }
    }
}

pub(super) enum Episode<'a> {
    Outage { since: WallTime },
    Switchover { to: &'a RegionName },
    OtherRuns { since: WallTime },
    Quiet,
}

impl<'a> Episode<'a> {
    pub(super) fn of(cx: &Inputs<'a>) -> Self {
        let outages = cx.down_services().into_iter().filter_map(Service::rto_period);
        if let Some(since) = outages.map(|(start, _)| start).min() {
            return Self::Outage { since };
        }
        if let Some(to) = cx.services.iter().find_map(|service| service.switching_to()) {
            return Self::Switchover { to };
        }
        let active = cx.status.active_runs().iter().filter(|run| cx.shows_run(run) && !is_clean_up(run));
        // The last steps of a failover may follow its recovery.
        let starts = active.map(|run| if run.planned { run.started } else { run.outage_start });
        starts.min().map_or(Self::Quiet, |since| Self::OtherRuns { since })
    }

    /// True if a run that has ended is part of it.
    pub(super) fn includes(&self, run: &RunView, service: Option<&Service<'_>>) -> bool {
        match *self {
            Self::Outage { since } => !run.planned && run.drill_on.is_none() && run.ended >= Some(since),
            Self::Switchover { to } => service.and_then(|service| service.placement).is_some_and(|placement| {
                run.planned && placement.active == *to && placement.moved_by.as_ref() == Some(&run.id)
            }),
            Self::OtherRuns { since } => run.ended >= Some(since),
            // The fence and the reprotect that follow a move do not take its place.
            Self::Quiet => service.and_then(|service| service.placement).is_none_or(|placement| {
                let is_on_standby = run.scenario == placement.scenario && run.drill_on.is_none();
                !is_on_standby || placement.moved_by.is_none() || run.result != Some(RunResult::Done)
            }),
        }
    }
}
