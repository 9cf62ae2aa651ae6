//! The traits, diagnostics, clients and helpers that every provider is written against.

pub mod action;
pub mod clients;
pub mod config;
pub mod failure;
pub(crate) mod features;
pub mod hex;
pub mod host;
pub mod net;
pub mod part;
pub mod probe;
pub mod prober;
pub mod readiness;
pub(crate) mod rejoin;
pub(crate) mod retention;
pub mod sanitize;
#[doc(hidden)]
pub mod survey;
pub(crate) mod sync;
pub mod traits;
