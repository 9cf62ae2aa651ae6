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
#[derive(Debug)]
pub(crate) enum ExpectedLoss {
    Predicted {
        loss: PredictedLoss,
        rpo: Option<HumanDuration>,
    },
    /// The replication is measured, but gives no result now.
    Unknown,
    /// The plan promotes a database whose replication is not measured.
    NotMeasured,
    NoPromotion,
}

impl fmt::Display for ExpectedLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Predicted { loss, rpo } => {
                write!(f, "loses {loss} of writes{}", optional(", where the RPO is ", *rpo, ""))
            }
            Self::Unknown => f.write_str("loses an unknown amount of writes"),
            Self::NotMeasured => f.write_str("data loss unknown (not measured)"),
            Self::NoPromotion => f.write_str("promotes no database"),
        }
    }
}

/// An item in the list of what a plan changes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change<'a> {
    Fence {
        target: &'a str,
    },
    Promote {
        target: &'a str,
    },
    Start {
        target: &'a str,
    },
    Stop {
        target: &'a str,
    },
    Scale {
        target: &'a str,
    },
    Route {
        target: &'a str,
    },
    Call {
        step: &'a StepName,
        target: &'a str,
    },
    /// A point of no return that changes nothing itself.
    Step(&'a StepName),
    /// The rest of a long list. `plan` is the name that `failoverd plan` takes.
    Omitted {
        count: usize,
        plan: &'a str,
    },
}

impl fmt::Display for Change<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fence { target } => write!(f, "fence {target}"),
            Self::Promote { target } => write!(f, "promote {target}"),
            Self::Start { target } => write!(f, "start {target}"),
            Self::Stop { target } => write!(f, "stop {target}"),
            Self::Scale { target } => write!(f, "scale {target}"),
            Self::Route { target } => write!(f, "move traffic ({target})"),
            Self::Call { step, target } => write!(f, "{step} ({target})"),
            Self::Step(step) => write!(f, "step {step}"),
            Self::Omitted { count, plan } => write!(f, "{count} more, which `failoverd plan {plan}` lists"),
        }
    }
}

/// Fewer approvals than are required. The sentence goes on with what the others have to do.
#[derive(Debug)]
pub(crate) struct PartialApproval {
    /// Those who have approved: `ann`, `ann and bob`.
    pub(crate) by: String,
    pub(crate) given: usize,
    pub(crate) missing: usize,
}

impl fmt::Display for PartialApproval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { by, given, missing } = self;
        write!(f, "{given} of {} approvals ({by}): {}", given + missing, format_missing_approvers(*missing))
    }
}

pub(super) fn format_missing_approvers(missing: usize) -> String {
    match missing {
        1 => "one more approver has".to_owned(),
        count => format!("{count} more approvers have"),
    }
}
