//! The domain types and decision logic of `failoverd`: events and `now` go in, effects come out.
//!
//! This crate uses no clock, socket, file, environment, randomness or await. Each module imports and calls only the
//! modules listed above it:
//!
//! | module | contents |
//! |---|---|
//! | [`model`] | domain types: names, times, health, plans, records, settings |
//! | [`event`] | the engine's inputs and outputs |
//! | [`plan`] | values derived from the settings alone: order, critical path, detection budget |
//! | [`detect`] | `Monitor`: turns observations into votes, verdicts and conditions |
//! | [`journal`] | `Journal`: the replayed state and the pending output; the lease |
//! | [`report`] | reports derived from the journal alone |
//! | [`people`] | notices, escalation, tasks, follow-ups |
//! | [`decide`] | `Decider`: incidents, guards, predicted loss, authorization, decisions |
//! | [`run`] | `Runs`: pre-failover check, steps, undo, drills |
//! | [`brain`] | [`Engine`]: evaluation order, commands, views, cluster membership |

#![warn(missing_docs)]

pub mod brain;
pub mod decide;
pub mod detect;
pub mod event;
pub mod journal;
pub mod model;
pub mod people;
pub mod plan;
pub mod report;
pub mod run;

pub use brain::Engine;
pub use brain::checkpoint::Checkpoint;
pub use brain::recorder::Recorder;
pub use detect::ballot::{BallotRejection, BallotValidator};
pub use detect::verdict::ProbeStatus;
pub use event::{Answer, Command, Effect, Event, ReceivedVote, Refusal};
pub use model::{Membership, StepDownReason};
pub use run::given::ActionFacts;
