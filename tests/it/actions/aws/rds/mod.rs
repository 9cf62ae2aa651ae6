//! The RDS and Aurora actions.

mod aurora;
pub mod fence;
mod instance;
pub mod promote;
mod rejoin;
mod restore;
mod settings;
