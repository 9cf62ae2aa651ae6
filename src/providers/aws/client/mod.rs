//! Per-region AWS clients, the calls made through them, and the classification of their errors.

mod cache;
pub(super) mod call;
mod classify;
pub(crate) mod credentials;
pub(crate) mod endpoint;
mod http_client;
pub(crate) mod read_request;
mod region;
pub mod signed;

pub use classify::{NO_CREDENTIALS, classify, classify_response, is_throttling};
pub use region::{ConfigHook, Region};
