//! What releases up to 0.2.0 stored, and its translation to and from the working types. No other code knows these bytes.
//!
//! Those formats had no place for several facts, and spelled them into a name or a sentence: a resize was a reprotect
//! by "failoverd, to resize". The types here are those formats, and also the released views of the working types. They
//! never change.

#![allow(deprecated, reason = "the working types are the ones to use")]

pub mod changes;
pub mod entry;
pub mod messages;
pub mod record;
pub mod roles;
pub mod translate;
pub mod trigger;
