//! Code that all actions share. An action's parameters provide the metadata that plans, guards, `check` and the
//! documentation need.
//!
//! Rules for every action:
//! - `observe` and `verify` change nothing. If `apply` or `compensate` makes several changes, an observation can
//!   resume after any of them. Each change consumes a [`Permit`](crate::sdk::traits::Permit).
//! - An action holds no state that a later phase needs: it may be rebuilt for each call, or by
//!   another process after a crash.
//! - Each call is bounded by the context's deadline and by its own timeout, so that a hung call
//!   does not use up the step's time.
//! - Any uncertain outcome is `Unknown`. An `apply` with several changes sets
//!   [`MAKES_SEVERAL_CHANGES`](crate::sdk::traits::TryAction::MAKES_SEVERAL_CHANGES).

pub(crate) mod added;
pub mod autoscaler;
pub mod capacity_mirror;
pub mod count;
pub mod family;
pub(crate) mod last_known;
pub(crate) mod metadata;
pub mod objects;
pub mod parameters;
pub mod phases;
pub mod progress;
pub mod requirements;
#[doc(hidden)]
pub mod router;
pub(crate) mod router_check;
#[doc(hidden)]
pub mod server_use;
pub(crate) mod sizes;
pub mod stranded;
pub mod touches;
