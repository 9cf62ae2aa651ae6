//! Who somebody is, and what they may do.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What somebody may do; each may also do what those before it may.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "AccessRole")]
pub enum Role {
    /// Look.
    Viewer,
    /// Hold the daemon back, and report what was done.
    Operator,
    /// Let it act. Also what an event of a version says that asked for the role before it.
    #[default]
    Approver,
}

impl Role {
    /// The list in `[control]` that gives this role.
    pub fn list(self) -> &'static str {
        match self {
            Self::Viewer => "viewers",
            Self::Operator => "operators",
            Self::Approver => "approvers",
        }
    }

    /// Is it the highest?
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

/// Who somebody is, whichever way they came: `alice` of `alice (uid 1000)` and of `alice (signed link)`.
pub fn person(by: &str) -> &str {
    by.split_once(" (").map_or(by, |(name, _)| name).trim()
}

/// Are both the same person? In doubt they are: one person must not count as two, so `ann` is `ann@shop.example`.
pub fn is_same_person(one: &str, other: &str) -> bool {
    let is_address_of =
        |address, name| person(address).split_once('@').is_some_and(|(user, _)| is_same_name(user, name));
    is_same_name(one, other) || is_address_of(one, other) || is_address_of(other, one)
}

/// Is it the same name? What gives a right is compared by this.
pub fn is_same_name(one: &str, other: &str) -> bool {
    person(one).to_lowercase() == person(other).to_lowercase()
}

/// Is this entry of a list for people whom an identity provider or a certificate authority vouches for?
pub fn is_remote(entry: &str) -> bool {
    entry.starts_with("oidc:") || entry.starts_with("certificate:")
}

/// The entry that admitted such a person: `oidc:sre` of `ann (oidc:sre)`.
pub fn remote_entry(by: &str) -> Option<&str> {
    by.split_once(" (")?.1.strip_suffix(')').filter(|entry| is_remote(entry))
}

/// Is this person in the list, by name or by the group that admitted them (`dave (uid 7, group 2000)`)? A name from
/// another authority gives no right: its `root` is not ours.
pub fn is_listed(by: &str, list: &[String]) -> bool {
    if let Some(entry) = remote_entry(by) {
        return list.iter().any(|known| known == entry);
    }
    let groups = by.split_once(" (").map_or("", |(_, rest)| rest.trim_end_matches(')')).split(", ");
    list.iter().any(|known| is_same_name(known, by))
        || groups.into_iter().any(|group| list.iter().any(|known| known == group))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_person_is_one_whichever_way_they_came_and_are_spelled() {
        for (one, other) in
            [("alice (uid 1000)", "alice (signed link)"), ("Alice ", "alice"), ("uid 7", "uid 7 (group 2)")]
        {
            assert!(is_same_person(one, other), "{one} {other}");
        }
        assert!(!is_same_person("alice (uid 1)", "bob (uid 1)"));
    }

    #[test]
    fn a_list_names_persons_and_groups() {
        let list = ["alice".to_owned(), "group 2000".to_owned()];
        assert!(is_listed("alice (signed link)", &list) && is_listed("uid 7 (group 2000)", &list));
        assert!(is_listed("dave (uid 8, group 2000)", &list));
        assert!(!is_listed("dave (uid 8)", &list) && !is_listed("group 1", &list));
    }
}
