//! The engine's inputs (events and commands) and outputs (effects).

pub(crate) mod buffer;
mod command;
mod effect;
mod input;
pub mod permissions;
mod reply;

pub use command::Command;
pub use effect::EngineEffect;
pub use input::{EngineEvent, ReceivedVote};
pub use reply::{Answer, Refusal};
pub(crate) use reply::{RefusalCode, refuse};

#[doc(hidden)]
pub use crate::compat::event::*;
