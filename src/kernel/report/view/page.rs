//! Pagination of lists.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Pagination of a list that is sorted newest first. The default selects the whole list.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Page {
    /// Return only items that follow this ID in the list.
    pub before: Option<String>,
    /// Maximum number of items.
    pub limit: Option<usize>,
    /// For incidents, return only the open ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub open: bool,
}
