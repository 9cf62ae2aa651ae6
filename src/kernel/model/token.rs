//! API tokens. Only the hash of one is ever known here.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::Role;
use super::record::Entry;
use super::time::WallTime;

/// No command has this result.
const RECORDED: &str = "token recorded";

/// An API token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Token {
    /// Its name.
    pub name: String,
    /// What it may do at most.
    pub role: Role,
    /// Who created it. It acts as this person, so that it is no second approver.
    pub owner: String,
    /// When it was created.
    pub created: WallTime,
    /// When it expires.
    pub expires: WallTime,
    /// The SHA-256 of its secret, in hexadecimal.
    pub hash: String,
}

impl Token {
    /// How its use is named in the journal: `ann (token ci, uid 1000)`.
    pub fn by(&self) -> String {
        match self.owner.split_once(" (") {
            Some((person, rest)) => format!("{person} (token {}, {rest}", self.name),
            None => format!("{} (token {})", self.owner, self.name),
        }
    }
}

/// What happens to the tokens. It is written as the record of a command, which every release reads and copies unchanged:
/// tokens need no new format of the journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TokenChange {
    Created(Token),
    Revoked(String),
}

impl TokenChange {
    pub(crate) fn entry(&self, by: &str) -> Entry {
        let command = serde_json::to_string(self).unwrap_or_default();
        Entry::Command { by: by.to_owned(), command, result: RECORDED.to_owned() }
    }

    /// The change that the record of a command holds.
    pub(crate) fn read(command: &str, result: &str) -> Option<Self> {
        if result == RECORDED { serde_json::from_str(command).ok() } else { None }
    }
}
