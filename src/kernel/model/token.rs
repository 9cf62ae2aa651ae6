//! API tokens. Only their hashes are stored.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::Role;
use super::record::Entry;
use super::time::WallTime;

/// The result string that marks a command record as a token change. No real command has this result.
const TOKEN_CHANGE_MARKER: &str = "token recorded";

/// An API token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Token {
    /// The token's name.
    pub name: String,
    /// The highest role that the token grants.
    pub role: Role,
    /// The user who created the token. It acts as this user, so it cannot be a second approver.
    pub owner: String,
    /// The creation time.
    pub created: WallTime,
    /// The expiry time.
    pub expires: WallTime,
    /// The SHA-256 of its secret, in hexadecimal.
    pub hash: String,
}

impl Token {
    /// Returns the identity that the journal records for uses of this token: `ann (token ci, uid 1000)`.
    pub fn identity(&self) -> String {
        match self.owner.split_once(" (") {
            Some((user, details)) => format!("{user} (token {}, {details}", self.name),
            None => format!("{} (token {})", self.owner, self.name),
        }
    }
}

/// A change to the set of tokens. It is stored as a command record, which every release reads and copies unchanged, so
/// tokens need no new journal format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TokenChange {
    Created(Token),
    Revoked(String),
}

impl TokenChange {
    pub(crate) fn to_entry(&self, by: &str) -> Entry {
        let command = serde_json::to_string(self).unwrap_or_default();
        Entry::Command { by: by.to_owned(), command, result: TOKEN_CHANGE_MARKER.to_owned() }
    }

    /// Parses the change from a command record, if the record holds one.
    pub(crate) fn from_command(command: &str, result: &str) -> Option<Self> {
        if result == TOKEN_CHANGE_MARKER { serde_json::from_str(command).ok() } else { None }
    }
}
