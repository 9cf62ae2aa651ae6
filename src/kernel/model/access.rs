//! Operator identities and access roles.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[doc(hidden)]
pub use crate::compat::model::access::*;

/// An access role. Each role includes the permissions of the roles before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "AccessRole")]
pub enum Role {
    /// May read the daemon's state.
    Viewer,
    /// May hold the daemon back and report completed work.
    Operator,
    /// May authorize actions. Also the default for events from versions that checked the role beforehand.
    #[default]
    Approver,
}

impl Role {
    /// Returns the name of the list in `[control]` that grants this role.
    pub fn list(self) -> &'static str {
        match self {
            Self::Viewer => "viewers",
            Self::Operator => "operators",
            Self::Approver => "approvers",
        }
    }

    /// Returns true if this is the most privileged role.
    pub fn is_highest(&self) -> bool {
        *self == Self::Approver
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Approver => "approver",
        })
    }
}

/// Returns the user name without the authentication method: `alice` for both `alice (uid 1000)` and
/// `alice (signed link)`.
pub fn user_name(identity: &str) -> &str {
    identity.split_once(" (").map_or(identity, |(name, _)| name).trim()
}

/// Returns true if both identities may belong to one person. One person must never count as two, so `ann` matches
/// `ann@shop.example`.
pub fn is_same_person(left: &str, right: &str) -> bool {
    let is_address_of =
        |address, name| user_name(address).split_once('@').is_some_and(|(user, _)| is_same_name(user, name));
    is_same_name(left, right) || is_address_of(left, right) || is_address_of(right, left)
}

/// Returns true if the user names are equal, ignoring case. Permissions are granted by this comparison.
pub fn is_same_name(left: &str, right: &str) -> bool {
    user_name(left).to_lowercase() == user_name(right).to_lowercase()
}

/// Returns true if the list entry refers to users authenticated by an identity provider or a certificate authority.
pub fn is_remote(entry: &str) -> bool {
    entry.starts_with("oidc:") || entry.starts_with("certificate:")
}

/// Returns the list entry that admitted a remote user: `oidc:sre` for `ann (oidc:sre)`.
pub fn remote_entry(identity: &str) -> Option<&str> {
    identity.split_once(" (")?.1.strip_suffix(')').filter(|entry| is_remote(entry))
}

/// Returns true if the user is listed by name or by the group that admitted them (`dave (uid 7, group 2000)`). A name
/// from a remote authority grants nothing: its `root` is not the local `root`.
pub fn is_listed(identity: &str, list: &[String]) -> bool {
    if let Some(entry) = remote_entry(identity) {
        return list.iter().any(|listed| listed == entry);
    }
    let groups = identity.split_once(" (").map_or("", |(_, details)| details.trim_end_matches(')')).split(", ");
    list.iter().any(|listed| is_same_name(listed, identity))
        || groups.into_iter().any(|group| list.iter().any(|listed| listed == group))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_ignores_auth_method_and_case() {
        for (left, right) in
            [("alice (uid 1000)", "alice (signed link)"), ("Alice ", "alice"), ("uid 7", "uid 7 (group 2)")]
        {
            assert!(is_same_person(left, right), "{left} {right}");
        }
        assert!(!is_same_person("alice (uid 1)", "bob (uid 1)"));
    }

    #[test]
    fn list_matches_users_and_groups() {
        let list = ["alice".to_owned(), "group 2000".to_owned()];
        assert!(is_listed("alice (signed link)", &list) && is_listed("uid 7 (group 2000)", &list));
        assert!(is_listed("dave (uid 8, group 2000)", &list));
        assert!(!is_listed("dave (uid 8)", &list) && !is_listed("group 1", &list));
    }
}
