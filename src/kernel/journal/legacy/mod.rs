//! What releases up to 0.2.0 stored, and its translation to and from the working types. No other code knows these bytes.
//!
//! Those formats had no place for several facts, and spelled them into a name or a sentence: a resize was a reprotect
//! by "failoverd, to resize". The types here are those formats, and also the released views of the working types. They
//! never change.

#![allow(deprecated, missing_docs, reason = "the working types are documented, and are the ones to use")]

pub(crate) mod abort;
pub(crate) mod changes;
pub(crate) mod entry;
pub(crate) mod events;
mod messages;
pub(crate) mod record;
pub(crate) mod roles;
mod snapshot;
pub(crate) mod translate;
pub(crate) mod trigger;
