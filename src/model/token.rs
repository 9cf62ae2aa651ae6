//! API tokens. Only their hashes are stored.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::{Credential, Role, token_name};
use super::time::WallTime;

/// An API token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Token {
    /// The token's name.
    pub name: String,
    /// The highest role that the token grants.
    pub role: Role,
    /// The user who created the token. The token never has a higher role than this user.
    pub owner: String,
    /// The person for whom the token was created. Without one, it is its owner's or a program's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub person: Option<String>,
    /// True for a program's token, which is never one of several approvers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub program: bool,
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
        let holder = self.person.as_ref().unwrap_or(&self.owner);
        match holder.split_once(" (") {
            Some((user, details)) => format!("{user} (token {}, {details}", self.name),
            None => format!("{holder} (token {})", self.name),
        }
    }

    /// Returns the identity that must be in an access list for the token to have a role. The lists do not name the
    /// users of an identity provider, so the owner stands for a person who is named by an e-mail address.
    pub fn listed_identity(&self) -> String {
        if self.person.as_ref().is_some_and(|person| person.contains('@')) {
            self.owner.clone()
        } else {
            self.identity()
        }
    }

    /// Returns the token that an identity used, unless it was revoked. A later token with the same name does not match.
    pub fn used_by<'a>(tokens: &'a BTreeMap<String, Self>, identity: &str) -> Option<&'a Self> {
        let hash_prefix = Credential::of(identity).token.unwrap_or_default();
        tokens.get(token_name(identity)?).filter(|token| token.hash.starts_with(hash_prefix))
    }
}
