//! The RDS and Aurora actions.

pub mod aurora;
pub mod fence;
mod instance;
pub mod promote;
mod rejoin;
mod restore;
mod settings;
