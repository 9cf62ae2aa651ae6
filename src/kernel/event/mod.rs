//! The engine's inputs (events and commands) and outputs (effects).

pub(crate) mod buffer;
mod command;
mod effect;
mod input;
pub mod permissions;
mod reply;

pub use crate::compat::command::Command;
pub use command::OperatorCommand;
pub use effect::EngineEffect;
pub use input::{EngineEvent, ReceivedVote};
pub(crate) use reply::refuse;
pub use reply::{Answer, Refusal};

pub(crate) use crate::model::RefusalCode;

#[doc(hidden)]
pub use crate::compat::event::*;
#[doc(hidden)]
pub use command::OrderedMove;
