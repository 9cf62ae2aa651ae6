//! The parts of the formats up to 0.2.0 whose translation needs the replayed state. The others are in `model::legacy`.

#![allow(deprecated, missing_docs, reason = "the working types are documented, and are the ones to use")]

pub(crate) mod abort;
pub(crate) mod events;
mod snapshot;
