//! Notices about a service outside an outage: its roles, its standbys, its sizes and its rehearsals.

use super::drills::DrillMiss;
use super::headline::{Headline, not_undone, optional};
use super::loss::WritesReport;
use super::names::{Generated, plan_phrase};
use crate::model::time_format::format_dated;
use crate::model::{
    AbortCause, Adjustment, AdjustmentKind, DrillTarget, DrillVerdict, HumanDuration, PlanName, ProbeName, RegionName,
    RunId, ScenarioName, ServiceName, StepName, WallTime,
};

#[derive(Debug)]
pub(crate) enum ServiceFact<'a> {
    MovedByOthers {
        from: &'a RegionName,
        to: &'a RegionName,
        is_state_old: bool,
        old_side: OldSide,
    },
    MovedBySentinel {
        from: &'a RegionName,
        to: &'a RegionName,
    },
    Confirmed {
        region: &'a RegionName,
    },
    /// `text` includes the commands.
    Conflict {
        text: &'a str,
    },
    /// The same, while customers are down.
    DownInConflict {
        region: &'a RegionName,
        text: &'a str,
    },
    ConflictOver {
        region: &'a RegionName,
    },
    RunsWithUnit {
        region: &'a RegionName,
    },
    StandbyServes {
        region: &'a RegionName,
        active: &'a RegionName,
    },
    RouterIsSilent,
    ProcessRunsTwice {
        probe: &'a ProbeName,
        active: &'a RegionName,
        region: &'a RegionName,
    },
    RegionRemoved {
        removed: &'a RegionName,
        first: &'a RegionName,
    },
    ReturnedEmpty {
        region: &'a RegionName,
    },
    EpochAdopted {
        epoch: u64,
    },
    SwitchoverPlanned {
        to: &'a RegionName,
        at: WallTime,
    },
    SwitchoverMissed {
        due: WallTime,
    },
    WritesErased {
        region: &'a RegionName,
    },
    SignalRefused {
        reason: &'a str,
    },
    FailbackPostponed {
        obstacles: &'a [String],
    },
    QueuedMoveCancelled {
        by: &'a str,
        reason: &'a str,
    },
    SwitchoverCancelled {
        to: &'a RegionName,
        reason: &'a str,
    },
    SwitchedOver {
        from: &'a RegionName,
        to: &'a RegionName,
    },
    TakesWritesAgain {
        region: &'a RegionName,
    },
    HasClientsAgain {
        region: &'a RegionName,
    },
    Fenced {
        region: &'a RegionName,
        needs_command: bool,
    },
    NotFenced {
        region: &'a RegionName,
        cause: Option<&'a AbortCause>,
    },
    Reprotected {
        region: &'a RegionName,
        active: &'a RegionName,
    },
    NotReprotected {
        region: &'a RegionName,
        cause: Option<&'a AbortCause>,
    },
    ReprotectGivenUp {
        region: &'a RegionName,
        attempts: u32,
        cause: Option<&'a AbortCause>,
    },
    WritesSaved {
        report: &'a WritesReport,
        run: &'a RunId,
    },
    FollowUp {
        run: &'a RunId,
        text: &'a str,
    },
    ShortOfCapacity {
        reason: &'a str,
        step: &'a StepName,
        run: &'a RunId,
    },
    Adjusted {
        adjustment: &'a Adjustment,
        run: &'a RunId,
    },
    NotAdjusted {
        adjustment: &'a Adjustment,
        cause: &'a AbortCause,
        run: &'a RunId,
        needs_person: bool,
    },
    ClientsReturned {
        region: &'a RegionName,
        run: &'a RunId,
        needs_person: bool,
    },
    TooSlow {
        scenario: &'a ScenarioName,
        plan: &'a PlanName,
        rto: HumanDuration,
        measured: Option<[HumanDuration; 3]>,
    },
    FastEnough {
        scenario: &'a ScenarioName,
        plan: &'a PlanName,
        rto: HumanDuration,
        total: HumanDuration,
    },
}

/// What becomes of the region that a move by hand has left.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OldSide {
    Rejoins,
    KeepsWrites,
    AwayWithWrites,
}

impl ServiceFact<'_> {
    pub(crate) fn of(&self, service: &str) -> Headline {
        Headline::new(self.text(service))
    }

    /// The same at the end of a run, with the sentences about the writes that it has saved.
    pub(crate) fn after_run(&self, service: &ServiceName, run: &RunId, saved: Option<&WritesReport>) -> Headline {
        Headline::new(format!("{}{} (run {run})", self.text(service.as_str()), optional(". ", saved, "")))
    }

    fn text(&self, service: &str) -> String {
        let because = |cause: Option<&AbortCause>| optional(": ", cause, "");
        let remedy = |needs_person: bool, run: &RunId| {
            optional(
                ". Remove the cause, or leave it as it is with `failoverd abort ",
                needs_person.then_some(run),
                "`",
            )
        };
        match *self {
            Self::MovedByOthers { from, to, is_state_old, old_side } => {
                let how = if is_state_old { "after this state was saved" } else { "by hand" };
                let moved = format!("{service} was moved from {from} to {to} {how}; {to} is now its active region");
                match old_side {
                    OldSide::KeepsWrites => format!(
                        "{moved}. {from} may have more writes of its own than the RPO allows to lose, so it is made a \
                         standby only by `failoverd reprotect {service}`"
                    ),
                    OldSide::AwayWithWrites => format!(
                        "{moved}. {from} does not answer, and may have more writes of its own than the RPO allows to \
                         lose. When it returns, it is not overwritten without you"
                    ),
                    OldSide::Rejoins => moved,
                }
            }
            Self::MovedBySentinel { from, to } => {
                format!("{service} was moved from {from} to {to} by Sentinel; {to} is now its active region")
            }
            Self::Confirmed { region } => {
                format!("{service}: the state was older than the servers, which confirm that it runs in {region}")
            }
            Self::Conflict { text } => format!("{service}: {text}"),
            Self::DownInConflict { region, text } => format!("{service} is down in {region}: {text}"),
            Self::WritesSaved { report, run } => format!("{service}: {}", report.of_run(run)),
            Self::ConflictOver { region } => format!("{service} runs only in {region} again"),
            Self::RunsWithUnit { region } => {
                format!("{service}: {region} is its active region now, because its database has moved there")
            }
            Self::StandbyServes { region, active } => format!(
                "{service}: clients go to {region}, which serves them from the database in {active}. Nothing is changed"
            ),
            Self::RouterIsSilent => format!(
                "{service}: its traffic provider does not answer, so nothing shows where its clients go, and no move can send \
                 them elsewhere. Check that they are served. Other services of that provider are not listed"
            ),
            Self::ProcessRunsTwice { probe, active, region } => format!(
                "{service}: a process that must run only in {active} runs in {region} too ({probe}). Stop it there, and \
                 keep it from starting at boot"
            ),
            Self::RegionRemoved { removed, first } => format!(
                "{service} ran in {removed}, which is no longer one of its regions. It now counts as running in {first}; \
                 check that with `failoverd services`"
            ),
            Self::ReturnedEmpty { region } => format!(
                "{service}: the database in {region} has returned without its data, and accepts writes. Check at once \
                 whether a standby still has that data"
            ),
            Self::EpochAdopted { epoch } => format!(
                "{service}: a database holds epoch {epoch}, so the state was older than the servers. They have their \
                 configured roles, and later runs continue above that epoch"
            ),
            Self::SwitchoverPlanned { to, at } => {
                format!("{service} will be switched over to {to} at {}", format_dated(at))
            }
            Self::SwitchoverMissed { due } => {
                format!("{service}: the switchover that was due at {} was missed", format_dated(due))
            }
            Self::WritesErased { region } => format!(
                "{service}: the writes of the former master in {region} could not be saved, and Sentinel overwrites it; any that \
                 it had not replicated are lost"
            ),
            Self::SignalRefused { reason } => format!("{service}: SIGUSR1 was refused: {reason}"),
            Self::FailbackPostponed { obstacles } => {
                format!("{service} is not failed back yet: it would fail at {}", obstacles.join("; "))
            }
            Self::QueuedMoveCancelled { by, reason } => {
                format!("{service}: the move that {by} ordered has not started: {reason}")
            }
            Self::SwitchoverCancelled { to, reason } => {
                format!("{service}: the switchover to {to} is cancelled: {reason}")
            }
            Self::SwitchedOver { from, to } => format!("{service} was switched over from {from} to {to}"),
            Self::TakesWritesAgain { region } => format!("{service} takes writes in {region} again"),
            Self::HasClientsAgain { region } => format!("{service} has its clients in {region} again"),
            Self::Fenced { region, needs_command: true } => format!(
                "{service}: the database in {region} has returned and is fenced; `failoverd reprotect {service}` makes it \
                 a standby"
            ),
            Self::Fenced { region, needs_command: false } => format!("{service}: the database in {region} is fenced"),
            Self::NotFenced { region, cause } => {
                format!("{service}: the database in {region} is not fenced{}", because(cause))
            }
            Self::Reprotected { region, active } => format!("{service}: {region} is a standby of {active} again"),
            Self::NotReprotected { region, cause } => {
                format!("{service}: {region} is not a standby yet{}", because(cause))
            }
            Self::ReprotectGivenUp { region, attempts, cause } => format!(
                "{service}: {region} could not be made a standby in {attempts} attempts{}. Remove the cause, then run \
                 `failoverd reprotect {service}`",
                because(cause)
            ),
            Self::FollowUp { run, text } => format!("{service}: follow-up of run {run}: {text}"),
            Self::ShortOfCapacity { reason, step, run } => format!(
                "{service} gets its traffic with less capacity than planned: {reason}. Check its size (step {step} of \
                 run {run})"
            ),
            Self::Adjusted { adjustment, run } => format!("{service}: {} (run {run})", describe_success(adjustment)),
            Self::NotAdjusted { adjustment, cause, run, needs_person } => format!(
                "{service}: {}: {cause}. It is tried again (run {run}){}",
                describe_failure(adjustment),
                remedy(needs_person, run)
            ),
            Self::ClientsReturned { region, run, needs_person } => format!(
                "{service}: clients still try to write to the former primary in {region}, which refuses that. They were \
                 disconnected and have come back, as behind a pooler or with a fixed address (run {run}){}",
                remedy(needs_person, run)
            ),
            Self::TooSlow { scenario, plan, rto, measured } => {
                let argument = Generated::of_run(scenario, plan).map_or(plan.as_str(), |generated| generated.service);
                let state = match measured {
                    Some([total, before, p95]) => format!(
                        "no longer fits into the RTO of {rto}: by what was measured it takes {total} ({before} before it \
                         begins, p95 {p95})"
                    ),
                    None => format!("does not fit into the RTO of {rto}"),
                };
                format!("{service}: {} {state}: failoverd plan {argument}", plan_phrase(scenario, plan))
            }
            Self::FastEnough { scenario, plan, rto, total } => {
                format!("{service}: {} fits into the RTO of {rto} again: it takes {total}", plan_phrase(scenario, plan))
            }
        }
    }
}

fn describe_success(Adjustment { change, region }: &Adjustment) -> String {
    match change {
        AdjustmentKind::Grow => format!("{region} has grown to its full size"),
        AdjustmentKind::Start => format!("the active-only workloads run in {region}"),
        AdjustmentKind::Stop => format!("the active-only workloads are stopped in {region}"),
        AdjustmentKind::Shrink => format!("{region} has shrunk"),
        AdjustmentKind::Release => format!("the autoscalers in {region} may scale in again"),
        AdjustmentKind::Disconnect => format!("no client is seen to write to the former primary in {region} any more"),
        AdjustmentKind::Promote => format!("the optional databases take writes in {region}"),
        AdjustmentKind::Rejoin => format!("the optional databases in {region} are standbys again"),
    }
}

fn describe_failure(Adjustment { change, region }: &Adjustment) -> String {
    match change {
        AdjustmentKind::Grow => format!("{region} is smaller than its load needs"),
        AdjustmentKind::Start => format!("the active-only workloads have not started in {region}"),
        AdjustmentKind::Stop => format!("the active-only workloads may still run in {region}"),
        AdjustmentKind::Shrink => format!("{region} has not shrunk"),
        AdjustmentKind::Release => format!("the autoscalers in {region} may still have a raised minimum"),
        AdjustmentKind::Disconnect => format!("clients may be left on the former primary in {region}"),
        AdjustmentKind::Promote => format!("an optional database takes no writes in {region}"),
        AdjustmentKind::Rejoin => format!("an optional database in {region} is not a standby"),
    }
}

#[derive(Debug)]
pub(crate) enum DrillFact<'a> {
    Planned {
        at: WallTime,
        duration: HumanDuration,
    },
    Missed {
        due: WallTime,
        reason: &'a DrillMiss,
    },
    Ended {
        run: &'a RunId,
        verdict: &'a DrillVerdict,
        took: Option<HumanDuration>,
        rto: HumanDuration,
        remaining: &'a [&'a str],
    },
}

impl DrillFact<'_> {
    pub(crate) fn of(&self, scenario: Option<&ScenarioName>, plan: &PlanName, target: &DrillTarget) -> Headline {
        let drill = match scenario.and_then(|scenario| Generated::of_run(scenario, plan)) {
            Some(Generated { service, procedure }) => format!("{service}: drill of the {procedure} on {target}"),
            None => format!("drill of {plan} on {target}"),
        };
        Headline::new(match *self {
            Self::Planned { at, duration } => {
                format!("{drill} begins at {}, and is expected to take {duration}", format_dated(at))
            }
            Self::Missed { due, reason } => {
                format!("{drill} that was due at {} did not start: {reason}", format_dated(due))
            }
            Self::Ended { run, verdict, took, rto, remaining } => {
                let took = optional(", recovered in ", took, &format!(" (RTO {rto})"));
                format!("{drill} {verdict}{took}{} ({run})", not_undone(remaining))
            }
        })
    }
}
