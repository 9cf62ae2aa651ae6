//! What an approver is told: the cost of waiting, the cost of failing over, and what the plan changes.

use std::fmt;
use std::time::Duration;

use super::advice::Offer;
use super::headline::optional;
use crate::model::{HumanDuration, PlanHash, PredictedLoss, StepName};

/// One line in the body of an approval request.
#[derive(Debug)]
pub(crate) enum Stake<'a> {
    /// `to_decide` is `None` without a plan. `budget` is the service level report's line on the error budget.
    Waiting {
        down: Duration,
        rto: HumanDuration,
        to_decide: Option<Duration>,
        budget: Option<String>,
    },
    Failover {
        takes: Duration,
        loss: ExpectedLoss,
    },
    Switchover {
        takes: Duration,
    },
    NoPlan,
    /// The changes as the request's view lists them.
    Changes(Vec<String>),
    Irreversible(String),
    Alternative(Offer),
    Plan {
        name: &'a str,
        hash: &'a PlanHash,
    },
}

impl fmt::Display for Stake<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Waiting { down, rto, to_decide, budget } => {
                write!(f, "waiting: down for {}; ", round_to_seconds(*down))?;
                if *down < rto.get() {
                    write!(f, "{} are left of the RTO of {rto}", round_to_seconds(rto.get() - *down))?;
                } else {
                    write!(f, "the RTO of {rto} is missed by {} already", round_to_seconds(*down - rto.get()))?;
                }
                match to_decide {
                    Some(left) if left.is_zero() => f.write_str("; the last moment to decide has passed")?,
                    Some(left) => write!(f, "; {} until the last moment to decide", round_to_seconds(*left))?,
                    None => {}
                }
                f.write_str(&optional("; ", budget.as_ref(), ""))
            }
            Self::Failover { takes, loss } => {
                write!(f, "failing over: down for about {} more; {loss}", round_to_seconds(*takes))
            }
            Self::Switchover { takes } => write!(
                f,
                "failing over: down for about {} more; while the database works, this is a switchover that loses no \
                 write",
                round_to_seconds(*takes)
            ),
            Self::NoPlan => f.write_str("failing over: the scenario names no plan"),
            Self::Changes(changes) => write!(f, "changes: {}", changes.join("; ")),
            Self::Irreversible(change) => write!(f, "irreversible: {change}"),
            Self::Alternative(offer) => write!(f, "or else: {offer}"),
            Self::Plan { name, hash } => write!(f, "plan {name} ({})", hash.short()),
        }
    }
}

fn round_to_seconds(duration: Duration) -> HumanDuration {
    let rounded = if duration.subsec_millis() >= 500 { duration.as_secs() + 1 } else { duration.as_secs() };
    HumanDuration::secs(rounded)
}

/// The writes that a failover would lose.
#[derive(Debug, derive_more::Display)]
pub(crate) enum ExpectedLoss {
    #[display("loses {loss} of writes{}", optional(", where the RPO is ", *rpo, ""))]
    Predicted { loss: PredictedLoss, rpo: Option<HumanDuration> },
    /// The replication is measured, but gives no result now.
    #[display("loses an unknown amount of writes")]
    Unknown,
    /// The plan promotes a database whose replication is not measured.
    #[display("data loss unknown (not measured)")]
    NotMeasured,
    #[display("promotes no database")]
    NoPromotion,
}

/// An item in the list of what a plan changes.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum Change<'a> {
    #[display("fence {target}")]
    Fence { target: &'a str },
    #[display("promote {target}")]
    Promote { target: &'a str },
    #[display("start {target}")]
    Start { target: &'a str },
    #[display("stop {target}")]
    Stop { target: &'a str },
    #[display("scale {target}")]
    Scale { target: &'a str },
    #[display("move traffic ({target})")]
    Route { target: &'a str },
    #[display("{step} ({target})")]
    Call { step: &'a StepName, target: &'a str },
    /// A point of no return that changes nothing itself.
    #[display("step {_0}")]
    Step(&'a StepName),
    /// The rest of a long list. `plan` is the name that `failoverd plan` takes.
    #[display("{count} more, which `failoverd plan {plan}` lists")]
    Omitted { count: usize, plan: &'a str },
}

/// Fewer approvals than are required. The sentence goes on with what the others have to do.
#[derive(Debug, derive_more::Display)]
#[display("{given} of {} approvals ({by}): {}", given + missing, format_missing_approvers(*missing))]
pub(crate) struct PartialApproval {
    /// Those who have approved: `ann`, `ann and bob`.
    pub(crate) by: String,
    pub(crate) given: usize,
    pub(crate) missing: usize,
}

pub(super) fn format_missing_approvers(missing: usize) -> String {
    match missing {
        1 => "one more approver has".to_owned(),
        count => format!("{count} more approvers have"),
    }
}
