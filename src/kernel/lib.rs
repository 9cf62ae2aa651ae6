//! The domain types and decision logic of `failoverd`: events and `now` go in, effects come out.
//!
//! This crate uses no clock, socket, file, environment, randomness or await. Each module imports and calls only the
//! modules listed above it:
//!
//! | module | contents |
//! |---|---|
//! | [`model`] | domain types: names, times, health, plans, records, settings |
//! | [`wording`] | the sentences of notices and of the reasons for waiting, and the names that people read |
//! | [`event`] | the engine's inputs and outputs |
//! | [`plan`] | values derived from the settings alone: step order, critical path, detection and recovery times |
//! | [`detect`] | `Monitor`: turns observations into votes, verdicts, conditions and the predicted data loss |
//! | [`journal`] | `Journal`: the replayed state; `DaemonStatus`: membership and doubt; the lease |
//! | [`report`] | views of the state, and reports derived from the journal |
//! | [`notify`] | `Notifier`: notices, escalation, tasks, follow-ups |
//! | [`decide`] | `Decider`: incidents, guards, authorization, decisions |
//! | [`run`] | `Runs`: pre-failover check, steps, undo, drills |
//! | [`engine`] | [`Engine`]: evaluation order, commands, views, cluster membership |

#![warn(missing_docs, unreachable_pub)]
// The journal may reject a record, and no caller may overlook that.
#![deny(unused_must_use, clippy::let_underscore_must_use)]

pub mod decide;
pub mod detect;
pub mod engine;
#[allow(missing_docs, reason = "a field whose name says what it holds has no comment")]
pub mod event;
#[allow(missing_docs, reason = "a field whose name says what it holds has no comment")]
pub mod journal;
pub mod notify;
pub mod plan;
#[allow(missing_docs, reason = "a field whose name says what it holds has no comment")]
pub mod report;
pub mod run;
#[doc(hidden)]
pub mod wording;

pub use detect::voting::ballot::{BallotRejection, BallotValidator};
pub use detect::voting::verdict::ProbeStatus;
pub use engine::Engine;
pub use engine::recording::checkpoint::Checkpoint;
pub use engine::recording::history::Recorder;
pub use event::{Answer, Command, EngineEffect, EngineEvent, OperatorCommand, ReceivedVote, Refusal};
pub use failoverd_model as model;
pub use model::{Membership, StepDownReason};
#[doc(hidden)]
pub use model::{released_view, renamed_methods};
pub use run::parameters::ActionFacts;

mod compat;
#[cfg(test)]
mod fixtures;
#[doc(hidden)]
pub use compat::*;
#[doc(hidden)]
pub use engine::commands::access::orders::OpenOrder;
#[doc(hidden)]
pub use event::OrderedMove;
