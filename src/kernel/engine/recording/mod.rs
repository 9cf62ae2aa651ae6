//! Records the engine's inputs and probe history, and replays recordings.

pub(crate) mod checkpoint;
pub mod codec;
pub(crate) mod history;
pub mod replay;
