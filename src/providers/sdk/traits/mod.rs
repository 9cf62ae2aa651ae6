//! The traits through which the daemon observes and changes external systems.
//!
//! Providers and state stores implement them, the daemon wires them together, and tests replace them with doubles.

mod action;
mod any;
mod authority;
mod call_state;
mod error;
mod journal;
mod kept;
mod notifier;
pub(crate) mod partial;
mod permit;
mod probe;
mod try_action;

pub(crate) use action::IS_READ_ONLY;
pub use action::{Action, ActionContext, ReadyContext, ReadyLimits, fenced_message};
pub(crate) use any::scrubbed;
pub use any::{AnyAction, AnyNotifier, AnyProbe};
pub use authority::{Authority, Denied};
pub use call_state::CallState;
pub use error::{ActionError, ParameterError};
pub use journal::{AddressedNotice, Delivery, JournalError, Outbox, OutboxItem, Undelivered};
pub use kept::{EarlyLogin, Kept};
pub(crate) use notifier::DEFAULT_DELIVERY_TIMEOUT;
pub use notifier::{Notifier, SendError, SendErrorKind, Threads};
pub use permit::Permit;
pub use probe::Prober;
pub use try_action::{ActionResult, TryAction};

#[doc(hidden)]
pub use crate::compat::journal::*;
#[allow(deprecated, reason = "the released path")]
pub use crate::compat::probe::Probe;
