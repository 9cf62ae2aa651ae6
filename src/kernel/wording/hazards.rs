//! What the guards of an active run object to, and what it costs to continue or to stay.

use std::fmt;
use std::time::Duration;

use super::conflicts::{ConflictReport, UnsafeSource};
use super::headline::optional;
use super::placement::ForeignRecord;
use crate::model::time_format::format_span;
use crate::model::{Condition, ExpectedState, Hold, ProbeName, RegionName, RunId, StepName, Subject, WallTime, Writes};
use crate::wording::bound::format_bound;

/// A reload ends incidents, prechecks and waits alike.
pub(super) const SCENARIO_REMOVED: &str = "its scenario is no longer in the configuration";

/// The reason not to let a move continue. `target` is the server that it moves to, and `source` the one that it leaves.
#[derive(Clone, Debug)]
pub(crate) enum Hazard {
    AlertOnly,
    /// The run would not be admitted now.
    Held(Hold),
    ForeignRecord(ForeignRecord),
    Vetoed(Condition),
    OutageOver(Condition),
    /// A condition that the target side must meet is not met.
    TargetFails(Condition),
    TargetNotPromoted {
        target: ProbeName,
    },
    TargetUnread {
        target: ProbeName,
    },
    /// `loss` is what the promotion would lose, or the reason that this is unknown.
    TargetLags {
        target: ProbeName,
        source: Source,
        loss: Result<Duration, Hold>,
        is_source_fenced: bool,
    },
    /// The promoted target has less than it had received. `backup` is the time of the backup that it was restored from.
    Shortfall {
        target: ProbeName,
        source: Source,
        loss: ExcessLoss,
        backup: Option<WallTime>,
    },
    /// The source has taken writes that the promoted target lacks.
    StrandedWrites {
        target: ProbeName,
        source: Source,
        loss: ExcessLoss,
        writes: Option<Writes>,
        may_have_lost_in_restart: bool,
    },
    /// Several databases would lose writes. One approval is for all of them.
    InSeveralDatabases {
        largest: Box<Hazard>,
        others: Vec<Hazard>,
    },
    /// The old side serves again, and nothing measures its writes.
    UnmeasuredReturn,
    PromotedEarlier {
        target: Option<String>,
    },
    FenceFailed {
        fence: StepName,
        source: ProbeName,
    },
}

/// The probe of the old primary, if the scenario names one.
#[derive(Clone, Debug, derive_more::Display)]
#[display("{}", _0.as_ref().map_or("the old primary", ProbeName::as_str))]
pub(crate) struct Source(pub(crate) Option<ProbeName>);

/// A loss that is unknown, or larger than what was accepted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExcessLoss {
    pub(crate) up_to: Option<Duration>,
    pub(crate) accepted: Duration,
}

impl ExcessLoss {
    fn amount(self) -> String {
        self.up_to.map_or_else(|| "an unknown amount".to_owned(), |loss| format!("up to {}", format_bound(loss)))
    }
}

impl fmt::Display for Hazard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const NOT_SERVING: &str = "the target of the move does not serve";
        match self {
            Self::AlertOnly => f.write_str("the mode is alert-only now"),
            Self::Held(hold) | Self::TargetLags { loss: Err(hold), .. } => hold.fmt(f),
            Self::ForeignRecord(record) => record.fmt(f),
            Self::Vetoed(veto) => write!(f, "the failover is vetoed now: {veto}"),
            Self::OutageOver(condition) => {
                write!(f, "the outage is over, and nothing has moved yet: it is no longer true that {condition}")
            }
            Self::TargetFails(Condition::Probe(Subject { probe, is: ExpectedState::Up })) => {
                write!(f, "{NOT_SERVING}: {probe} is down")
            }
            Self::TargetFails(condition) => write!(f, "{NOT_SERVING}: {}", Condition::Not(Box::new(condition.clone()))),
            Self::TargetNotPromoted { target } => {
                write!(f, "{NOT_SERVING}: {target} is a standby and accepts no writes")
            }
            Self::TargetUnread { target } => {
                write!(f, "{target} does not answer its probe, so the position that it reached is unknown")
            }
            Self::TargetLags { target, source, loss: Ok(loss), .. } => {
                write!(f, "{target} lacks up to {} of the writes that {source} acknowledged", format_bound(*loss))
            }
            Self::Shortfall { target, loss, backup, .. } => {
                let cause = match backup {
                    Some(taken) => format!("was restored from a backup of {taken}"),
                    None => "was promoted without all the log that it had received, which may be damaged".to_owned(),
                };
                let (amount, limit) = (loss.amount(), format_span(loss.accepted));
                write!(f, "{target} {cause}: {amount} of acknowledged writes are missing; the accepted loss is {limit}")
            }
            Self::StrandedWrites { target, source, loss, writes, .. } => {
                let (amount, limit, count) = (loss.amount(), format_span(loss.accepted), optional(" (", *writes, ")"));
                write!(
                    f,
                    "{source} has acknowledged {amount} of writes{count} that the promoted {target} lacks; the \
                     accepted loss is {limit}"
                )
            }
            Self::InSeveralDatabases { largest, others } => {
                largest.fmt(f)?;
                others.iter().try_for_each(|other| write!(f, ". Also, {other}"))
            }
            Self::UnmeasuredReturn => f.write_str(
                "the old side serves again and is not fenced, so it may have writes that the promoted server lacks; \
                 the scenario names no `replication` to measure them",
            ),
            Self::PromotedEarlier { target } => write!(
                f,
                "{} is a primary already, and nothing shows that it was promoted during this outage: it may have been \
                 detached long ago",
                target.as_deref().unwrap_or("the server")
            ),
            Self::FenceFailed { fence, source } => {
                write!(f, "the fence {fence} has failed, and {source} still accepts writes")
            }
        }
    }
}

impl Hazard {
    fn cost_to_continue(&self) -> String {
        match self {
            Self::AlertOnly | Self::Held(_) => "moves the service all the same".into(),
            Self::ForeignRecord(_) => "overwrites that record".into(),
            Self::Vetoed(_) | Self::OutageOver(_) => {
                "moves a service that may be healthy; its old primary keeps accepting writes unless the plan fences it"
                    .into()
            }
            Self::TargetFails(_) | Self::TargetNotPromoted { .. } => {
                "moves the service to a side that does not serve".into()
            }
            Self::TargetUnread { .. } => "writes may be missing unnoticed".into(),
            Self::TargetLags { target, loss: Err(_), .. } => format!("any writes that {target} lacks are lost"),
            Self::TargetLags { .. } | Self::Shortfall { .. } | Self::StrandedWrites { .. } | Self::UnmeasuredReturn => {
                "those writes are lost".into()
            }
            Self::InSeveralDatabases { .. } => "all those writes are lost".into(),
            Self::PromotedEarlier { .. } => "every write since it was detached is lost".into(),
            Self::FenceFailed { source, .. } => {
                format!("there are two primaries, and whatever is written to {source} from now on is lost")
            }
        }
    }

    fn cost_to_stay(&self) -> String {
        match self {
            Self::AlertOnly | Self::Held(_) | Self::Vetoed(_) | Self::OutageOver(_) => {
                "the service stays where it is".into()
            }
            Self::ForeignRecord(_) => "the record stays as it is".into(),
            Self::TargetFails(_) | Self::TargetNotPromoted { .. } => {
                "nothing more moves; the run continues automatically when the target is up".into()
            }
            Self::TargetUnread { .. } => "nothing more moves; the run continues automatically when it answers".into(),
            Self::TargetLags { target, source, is_source_fenced: true, .. } => {
                format!("nothing is lost, but {source} is fenced until {target} has caught up or the run is aborted")
            }
            Self::TargetLags { .. } => "nothing is lost, and the service stays where it is".into(),
            Self::Shortfall { source, .. } => {
                format!("the service stays down, and {source} or a backup may still have them")
            }
            Self::StrandedWrites { target, source, may_have_lost_in_restart, .. } => {
                let restarted = may_have_lost_in_restart.then_some(source);
                format!(
                    "traffic stays with {source} (lift its fence if it has one), and what was written to {target} \
                     since its promotion is lost when it becomes a replica again{}",
                    optional(", and so is whatever ", restarted, " has lost in its restart")
                )
            }
            Self::InSeveralDatabases { largest, .. } => largest.cost_to_stay(),
            Self::UnmeasuredReturn => "traffic stays, and the promoted server must become a replica again".into(),
            Self::PromotedEarlier { .. } => "nothing is lost, and nothing moves".into(),
            Self::FenceFailed { source, .. } => {
                format!("{source} stays the primary; the run continues automatically when it is fenced or down")
            }
        }
    }
}

/// A hazard that has stopped a step, with both choices and their costs.
#[derive(Debug)]
pub(crate) struct Dilemma<'a> {
    pub(crate) hazard: &'a Hazard,
    pub(crate) run: &'a RunId,
    pub(crate) step: &'a StepName,
    /// The target region, if it is down with writes of its own.
    pub(crate) written_target: Option<&'a RegionName>,
    /// True if customers are served, and the move has changed nothing yet.
    pub(crate) is_served: bool,
}

impl fmt::Display for Dilemma<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { hazard, run, step, written_target, is_served } = self;
        let to_continue = hazard.cost_to_continue();
        let to_stay = match written_target {
            Some(target) => format!("gives up {target}, and whatever was written there"),
            None => hazard.cost_to_stay(),
        };
        let go_on = format!("Continue (`failoverd step approve {step} --run {run}`): {to_continue}");
        let stay = format!("Stay (`failoverd abort {run}`): {to_stay}");
        // The first command never takes away the database to which customers write.
        if *is_served && matches!(hazard, Hazard::TargetLags { .. } | Hazard::InSeveralDatabases { .. }) {
            write!(f, "{hazard}. {stay}. {go_on}")
        } else {
            write!(f, "{hazard}. {go_on}. {stay}")
        }
    }
}

/// Why a change waits for evidence that it is still called for.
#[derive(Debug)]
pub(crate) enum MissingEvidence {
    FreshResults,
    ScenarioRemoved,
    AlertOnly,
    NoSuccessor { serving: RegionName, former: RegionName },
    MayNotBePrimary(RegionName),
    UnsafeSource(UnsafeSource),
    Conflict(Box<ConflictReport>),
}

impl fmt::Display for MissingEvidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // It follows the step's state, "waiting".
            Self::FreshResults => f.write_str("for fresh probe results"),
            Self::ScenarioRemoved => f.write_str(SCENARIO_REMOVED),
            Self::AlertOnly => f.write_str("the mode is alert-only"),
            Self::NoSuccessor { serving, former } => {
                write!(f, "nothing shows that {serving} serves in place of {former}")
            }
            Self::MayNotBePrimary(region) => write!(f, "{region} may no longer be the primary"),
            Self::UnsafeSource(reason) => reason.fmt(f),
            Self::Conflict(report) => report.fmt(f),
        }
    }
}
