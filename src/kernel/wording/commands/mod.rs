//! The answers and the refusals of commands, in a file for each job.

mod access;
mod approvals;
mod daemon;
mod failback;
mod incidents;
mod lookup;
mod maintenance;
mod moves;
mod reply;
mod runs;
mod steps;

pub(crate) use access::{AccessAnswer, AccessRefusal, AutonomyIncrease, Change};
pub(crate) use approvals::{ApprovalAnswer, ApprovalRefusal};
pub(crate) use daemon::{DaemonAnswer, DaemonRefusal, RunsInAlertOnly, WrongHandler};
pub(crate) use failback::{DivergenceFinding, FailbackAnswer, FailbackRefusal};
pub(crate) use incidents::{IncidentAnswer, IncidentRefusal};
pub(crate) use lookup::{ActiveRun, LookupRefusal};
pub(crate) use maintenance::{MaintenanceAnswer, MaintenanceRefusal};
pub(crate) use moves::{MoveAnswer, MoveRefusal};
pub(crate) use reply::{AnswerFact, RefusalFact};
pub(crate) use runs::{RunAnswer, RunRefusal, StartRefusal, join_refusals};
pub(crate) use steps::{Batch, StepAnswer, StepRefusal};
