//! What a probe reads from an API with a rate limit, for the forecast of `check`.

use super::budget::LimitedApi;

/// One thing that each attempt of a probe reads.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[doc(hidden)]
pub struct ApiRead {
    pub api: LimitedApi,
    /// The reads of one list share their calls.
    pub list: String,
    pub key: String,
    pub keys_per_call: usize,
}

impl ApiRead {
    pub(crate) fn new(api: LimitedApi, list: &str, key: &str, keys_per_call: usize) -> Self {
        Self { api, list: list.to_owned(), key: key.to_owned(), keys_per_call }
    }
}
