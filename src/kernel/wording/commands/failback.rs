//! Replies to `failoverd failback`, and to `execute` with a plan that moves a service back.

use std::fmt;
use std::time::Duration;

use super::reply::{AnswerFact, RefusalFact};
use crate::model::RefusalCode::Guard;
use crate::model::time_format::{format_allowance, format_span};
use crate::model::{
    Condition, Divergence, Hold, PlanName, ProbeName, RefusalCode, ReplicationPair, RunId, ScenarioName, ServiceName,
};
use crate::wording::loss::Incomparable;

/// Why a failback is refused.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FailbackRefusal<'a> {
    NoHomeRegion { service: &'a ServiceName },
    NoPlan { scenario: &'a ScenarioName },
    NotFailedOver { scenario: &'a ScenarioName },
    ConditionStillMet { scenario: &'a ScenarioName, condition: &'a Condition },
    NoPrimaryNamed { scenario: &'a ScenarioName, plan: &'a PlanName },
    LossUnknown { hold: &'a Hold, plan: &'a PlanName },
    LacksWrites { pair: &'a ReplicationPair, loss: Duration, plan: &'a PlanName },
    OtherCluster { hold: &'a Hold },
    Diverged { divergence: &'a Divergence, scenario: &'a ScenarioName },
    DivergenceUnknown { reason: &'a Incomparable, scenario: &'a ScenarioName },
}

impl RefusalFact for FailbackRefusal<'_> {
    fn code_and_message(&self) -> (RefusalCode, String) {
        match *self {
            Self::NoHomeRegion { service } => {
                (Guard, format!("{service} has no home region; run `failoverd switchover {service} --to REGION`"))
            }
            Self::NoPlan { scenario } => (Guard, format!("scenario {scenario} names no `failback` plan")),
            Self::NotFailedOver { scenario } => {
                (Guard, format!("{scenario} has not failed over since its last failback"))
            }
            Self::ConditionStillMet { scenario, condition } => {
                (Guard, format!("the condition of {scenario} is still met: {condition}"))
            }
            Self::NoPrimaryNamed { scenario, plan } => (
                Guard,
                format!(
                    "the failback may lose writes: `replication` of {scenario} names no `primary`. To accept any \
                     loss: `failoverd execute {plan} --allow-data-loss 1h`"
                ),
            ),
            Self::LossUnknown { hold, plan } => (
                Guard,
                format!(
                    "the failback may lose writes: {hold}. To accept any loss: `failoverd execute {plan} \
                     --allow-data-loss 1h`"
                ),
            ),
            Self::LacksWrites { pair, loss, plan } => {
                let (target, source) = (&pair.standby, primary_name(pair));
                (
                    Guard,
                    format!(
                        "{target} lacks up to {} of the writes that {source} acknowledged. Make it a replica of \
                         {source} and let it catch up, or accept the loss: `failoverd execute {plan} --allow-data-loss \
                         {}`",
                        format_span(loss),
                        format_allowance(loss)
                    ),
                )
            }
            Self::OtherCluster { hold } => (Guard, hold.to_string()),
            Self::Diverged { divergence, scenario } => (
                Guard,
                format!(
                    "{divergence}; inspect it before it is overwritten (pg_waldump on the old primary shows it), \
                     then `failoverd failback {scenario} --discard` discards it"
                ),
            ),
            Self::DivergenceUnknown { reason, scenario } => (
                Guard,
                format!(
                    "cannot determine which writes only the old primary has: {reason}; `failoverd failback \
                     {scenario} --discard` discards them"
                ),
            ),
        }
    }
}

/// The result of a failback.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FailbackAnswer<'a> {
    Started { run: &'a RunId, findings: &'a [DivergenceFinding] },
}

impl AnswerFact for FailbackAnswer<'_> {}

impl fmt::Display for FailbackAnswer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Started { run, findings } => {
                let findings: Vec<String> = findings.iter().map(ToString::to_string).collect();
                if findings.is_empty() {
                    write!(f, "run {run} started; no replication is named to compare")
                } else {
                    write!(f, "run {run} started; {}", findings.join("; "))
                }
            }
        }
    }
}

/// What the divergence check has found out about writes that only an old primary has.
#[derive(Debug, derive_more::Display)]
pub(crate) enum DivergenceFinding {
    #[display("no failover is on record")]
    NoFailover,
    #[display("{} is already a replica of {}", primary_name(pair), pair.standby)]
    Follows { pair: ReplicationPair },
    #[display("{divergence}")]
    NoWrites { divergence: Divergence },
    #[display("discarded: {divergence}")]
    Discarded { divergence: Divergence },
    #[display("discarded, amount unknown: {reason}")]
    DiscardedUnknown { reason: Incomparable },
}

fn primary_name(pair: &ReplicationPair) -> &str {
    pair.primary.as_ref().map_or("the primary", ProbeName::as_str)
}
