//! The registry of all actions and probes, generated from the lists in `lib.rs`. It depends on the providers; none of
//! them depends on it.

pub mod actions;
#[doc(hidden)]
pub mod api_calls;
mod builder;
mod dump_format;
#[doc(hidden)]
#[cfg(any(test, feature = "test-support"))]
pub mod examples;
mod expansion;
pub mod parts;
pub mod probes;
pub mod route_probe;

#[doc(hidden)]
pub use builder::record_ttl;
pub use builder::{BuildError, action_facts, build, validate_spec};
pub use dump_format::require_dump_formats;
pub use expansion::{possible_actions, touches};
