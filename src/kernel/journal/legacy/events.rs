//! The engine's inputs and outputs as the earlier releases declared and recorded them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::event::{Answer, Command, EngineEffect, EngineEvent, OperatorCommand, ReceivedVote, Refusal};
use crate::model::access::Role;
use crate::model::legacy::entry::Record;
use crate::model::legacy::messages::decode_blocker;
use crate::model::{
    Applied, CallId, CallOutcome, Cause, FailureDomain, Health, JournalFormat, MonoTime, Notice, Observation, Observed,
    ProbeName, Settings, StepCall, StepDownReason, Term, VantageId, Verified,
};

/// An input to the engine.
#[cfg_attr(clippy, deprecated = "use `EngineEvent`")]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    Observed {
        probe: ProbeName,
        started: MonoTime,
        observation: Observation,
    },
    PeerVote {
        vantage: VantageId,
        domain: FailureDomain,
        probe: ProbeName,
        health: Health,
        seen: MonoTime,
        first_bad: Option<MonoTime>,
        #[serde(default)]
        degraded: bool,
        cause: Option<Cause>,
    },
    Ballot {
        vantage: VantageId,
        domain: FailureDomain,
        votes: Vec<ReceivedVote>,
    },
    Tick,
    Outcome {
        call: CallId,
        outcome: CallOutcome,
    },
    Command {
        by: String,
        #[serde(default, skip_serializing_if = "Role::is_highest")]
        role: Role,
        command: Command,
    },
    QueuedCommand {
        by: String,
        role: Role,
        command: Command,
    },
    Stalled {
        by: Duration,
    },
    Reload(Box<Settings>),
    Refused {
        by: String,
        what: String,
    },
    Ending,
    Leads {
        term: Term,
    },
    Follows {
        leader: Option<VantageId>,
    },
    Replicated {
        records: Vec<Record>,
        #[serde(skip_serializing_if = "Option::is_none")]
        within: Option<Duration>,
    },
    LeadsApart {
        by: String,
    },
    StoreReached {
        trouble: Option<String>,
    },
    JournalReadable {
        format: u32,
    },
    StateInDoubt {
        what: String,
    },
}

crate::released_view! {
    Event of EngineEvent;
    same {
        PeerVote { vantage, domain, probe, health, seen, first_bad, degraded, cause },
        Ballot { vantage, domain, votes },
        Tick,
        Command { by, role, command },
        QueuedCommand { by, role, command },
        Stalled { by },
        Reload(value),
        Refused { by, what },
        Ending,
        Leads { term },
        Follows { leader },
        LeadsApart { by },
        StoreReached { trouble },
        StateInDoubt { what },
    }
    to_view {
        // A caller of the released types is never asked for a check.
        EngineEvent::MoveChecked { .. } | EngineEvent::StandbysCompared { .. } => Event::Tick,
        EngineEvent::Observed { probe, started, observation } => Event::Observed { probe, started, observation },
        EngineEvent::Probed { probe, started, observation } => {
            Event::Observed { probe, started, observation: observation.into() }
        }
        EngineEvent::OperatorCommand { by, role, command } => match command.to_released() {
            Some(command) => Event::Command { by, role, command },
            None => unreadable(&command),
        },
        EngineEvent::QueuedOperatorCommand { by, role, command } => match command.to_released() {
            Some(command) => Event::QueuedCommand { by, role, command },
            None => unreadable(&command),
        },
        EngineEvent::JournalReadable { format } => Event::JournalReadable { format },
        EngineEvent::Outcome { call, outcome, blocker: _ } => Event::Outcome { call, outcome },
        EngineEvent::Replicated { records, within } => {
            Event::Replicated { records: records.into_iter().map(Into::into).collect(), within }
        }
    }
    from_view {
        Event::Observed { probe, started, observation } => {
            EngineEvent::Probed { probe, started, observation: observation.into() }
        }
        Event::JournalReadable { format } => {
            EngineEvent::JournalReadable { format: format.min(JournalFormat::SkippedEpochs as u32) }
        }
        Event::Outcome { call, outcome } => {
            EngineEvent::Outcome { call, blocker: message_of(&outcome).and_then(decode_blocker), outcome }
        }
        Event::Replicated { records, within } => match records.into_iter().map(TryInto::try_into).collect() {
            Ok(records) => EngineEvent::Replicated { records, within },
            Err(error) => EngineEvent::StateInDoubt { what: format!("a replicated record cannot be read: {error}") },
        },
    }
}

fn unreadable(command: &OperatorCommand) -> Event {
    Event::StateInDoubt { what: format!("the command `{}` is not part of the Rust API", command.name()) }
}

/// Reads an event of the recording formats 1 and 2.
pub(crate) fn parse_event(json: &[u8]) -> Result<EngineEvent, serde_json::Error> {
    serde_json::from_slice::<Event>(json).map(Into::into)
}

/// Returns the text of an outcome that may name a stall or a newer epoch.
fn message_of(outcome: &CallOutcome) -> Option<&str> {
    match outcome {
        CallOutcome::Observed(Observed::Impossible { reason })
        | CallOutcome::Applied(Applied::Refused { reason, .. })
        | CallOutcome::Verified(Verified::Failed { reason }) => Some(reason),
        CallOutcome::Progress { evidence } => Some(evidence),
        _ => None,
    }
}

/// Work for the engine's caller, to be done in order.
#[cfg_attr(clippy, deprecated = "use `EngineEffect`")]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    Journal(Vec<Record>),
    Call(Box<StepCall>),
    Cancel(CallId),
    Notify(Notice),
    Pace { probe: ProbeName, fast: bool },
    ProbeNow(ProbeName),
    HandOver { to: Option<VantageId>, why: StepDownReason },
    Reply(Result<Answer, Refusal>),
}

crate::released_view! {
    Effect of EngineEffect;
    same {
        Call(value),
        Cancel(value),
        Notify(value),
        Pace { probe, fast },
        ProbeNow(value),
        HandOver { to, why },
        Reply(value),
    }
    to_view {
        // The released types cannot turn the checks on.
        EngineEffect::CheckMove { .. } => Effect::Journal(Vec::new()),
        EngineEffect::Journal(records) => Effect::Journal(records.into_iter().map(Into::into).collect()),
    }
}
