//! Sanitizes untrusted strings from servers, programs and users before they are displayed.
//!
//! - [`secrets`]: registers every secret that is read and removes it from the results of probes, actions and notifiers.
//!   They cannot bypass this, because `ports::any` is the only way to call them.
//! - [`markup`]: escapes strings for each output format.
//! - [`redact`]: masks values that look like secrets but were never registered.

mod forms;
mod hidden;
pub mod markup;
pub mod redact;
pub mod secrets;

pub use hidden::SecretSet;
