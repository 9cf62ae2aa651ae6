//! Sanitizes untrusted strings from servers, programs and users before they are displayed.
//!
//! - [`secrets`]: registers every secret that is read and removes it from the results of probes, actions and notifiers.
//!   They cannot bypass this, because the object-safe traits of `sdk::traits` are the only way to call them.
//! - [`escape`]: escapes strings for each output format.
//! - [`redact`]: masks values that look like secrets but were never registered.

mod encodings;
pub mod escape;
pub mod redact;
pub mod redactor;
mod secret_set;
pub mod secrets;

pub use secret_set::SecretSet;
