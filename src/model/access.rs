//! Operator identities and access roles.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[doc(hidden)]
pub use crate::compat::paths::access::*;

/// An access role. Each role includes the permissions of the roles before it.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
    strum::Display,
)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "AccessRole")]
#[strum(serialize_all = "lowercase")]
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

/// Details of the credential that a caller used. They follow the name of an identity in brackets:
/// `ann (oidc:sre) [subject 1a2b, key 3c4d]`. Only the daemon writes them, and no name ends with a bracket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Credential<'a> {
    /// True for a program's token.
    pub is_program: bool,
    /// The start of the token's hash.
    pub token: Option<&'a str>,
    /// A hash of the OpenID Connect issuer and subject.
    pub subject: Option<&'a str>,
    /// The ID of the console key that signed the link or session.
    pub key: Option<&'a str>,
}

impl<'a> Credential<'a> {
    /// Returns the credential of an identity. It is empty for callers on the control socket.
    pub fn of(identity: &'a str) -> Self {
        let details = || split_identity(identity).1.split(", ");
        let value = |name: &str| details().find_map(|detail| detail.strip_prefix(name));
        Self {
            is_program: details().any(|detail| detail == "program"),
            token: value("hash "),
            subject: value("subject "),
            key: value("key "),
        }
    }

    /// Returns the identity of `name` with this credential.
    pub fn identity(self, name: &str) -> String {
        let values = [("hash", self.token), ("subject", self.subject), ("key", self.key)];
        let values = values.into_iter().filter_map(|(label, value)| Some(format!("{label} {}", value?)));
        let details: Vec<String> = self.is_program.then(|| "program".to_owned()).into_iter().chain(values).collect();
        if details.is_empty() { name.to_owned() } else { format!("{name} [{}]", details.join(", ")) }
    }
}

/// Adds the name with which a user logs in at the identity provider to an identity that has a subject. It grants
/// nothing, and only makes two approvals one.
#[doc(hidden)]
pub fn with_login(identity: &str, login: &str) -> String {
    let is_plain = (1..=64).contains(&login.len()) && login.chars().all(|c| c.is_alphanumeric() || "._@-".contains(c));
    match identity.strip_suffix(']') {
        Some(start) if is_plain && !is_same_person(identity, login) => format!("{start}, login {login}]"),
        _ => identity.to_owned(),
    }
}

#[doc(hidden)]
pub fn login_name(identity: &str) -> Option<&str> {
    split_identity(identity).1.split(", ").find_map(|detail| detail.strip_prefix("login "))
}

fn split_identity(identity: &str) -> (&str, &str) {
    identity.strip_suffix(']').and_then(|rest| rest.rsplit_once(" [")).unwrap_or((identity, ""))
}

/// Returns an identity without the details of its [`Credential`]: `ann (oidc:sre)`.
pub fn display_name(identity: &str) -> &str {
    split_identity(identity).0
}

/// Returns true if the identity is a program's token, which is never one of several approvers.
pub fn is_program(identity: &str) -> bool {
    Credential::of(identity).is_program
}

/// Returns true if the identity is that of a signal, whose sender is not known: `signal SIGUSR1`.
#[doc(hidden)]
pub fn is_signal(identity: &str) -> bool {
    identity.starts_with("signal ")
}

/// Returns the name of the token in an identity: `ci` for `ann (token ci, uid 1000)`.
pub fn token_name(identity: &str) -> Option<&str> {
    identity.split_once(" (")?.1.strip_prefix("token ")?.split([',', ')']).next()
}

/// Returns the user name without the authentication method: `alice` for both `alice (uid 1000)` and
/// `alice (signed link)`.
pub fn user_name(identity: &str) -> &str {
    identity.split_once(" (").map_or(identity, |(name, _)| name).trim()
}

/// Precedes the person who has become root: `root (uid 0, sudo by alice)`. It grants nothing.
#[doc(hidden)]
pub const SUDO_BY: &str = ", sudo by ";

fn sudo_user(identity: &str) -> Option<&str> {
    display_name(identity).split_once(" (uid 0")?.1.strip_prefix(SUDO_BY)?.strip_suffix(')')
}

/// Returns the name of the person behind an identity, as far as that is known.
#[doc(hidden)]
pub fn person_name(identity: &str) -> &str {
    sudo_user(identity).unwrap_or_else(|| user_name(identity))
}

/// Returns true if both identities may belong to one person. One person must never count as two, so `ann` matches
/// `ann@shop.example`. Users of an identity provider are compared by issuer and subject, but two accounts with one
/// e-mail address are one person. Whoever uses sudo stays that person, and may also be a root who has given no name.
pub fn is_same_person(left: &str, right: &str) -> bool {
    match (sudo_user(left), sudo_user(right)) {
        (Some(left), Some(right)) => return is_same_person(left, right),
        (Some(person), None) if is_same_person(person, right) => return true,
        (None, Some(person)) if is_same_person(left, person) => return true,
        _ => {}
    }
    if let (Some(left_subject), Some(right_subject)) = (Credential::of(left).subject, Credential::of(right).subject) {
        return left_subject == right_subject || (user_name(left).contains('@') && is_same_name(left, right));
    }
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
    display_name(identity).split_once(" (")?.1.strip_suffix(')').filter(|entry| is_remote(entry))
}

/// Returns true if the user is listed by name or by the group that admitted them (`dave (uid 7, group 2000)`). A name
/// from a remote authority grants nothing: its `root` is not the local `root`.
pub fn is_listed(identity: &str, list: &[String]) -> bool {
    if let Some(entry) = remote_entry(identity) {
        return list.iter().any(|listed| listed == entry);
    }
    let groups =
        display_name(identity).split_once(" (").map_or("", |(_, details)| details.trim_end_matches(')')).split(", ");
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
        let sudo = "root (uid 0, sudo by alice)";
        assert!(is_same_person(sudo, "alice (uid 1)") && is_same_person("root (uid 0)", sudo));
        assert!(!is_same_person(sudo, "root (uid 0, sudo by bob)") && !is_same_person("bob (uid 2)", sudo));
        assert!(!is_listed(sudo, &["alice".into()]) && is_listed(sudo, &["root".into()]));
    }

    #[test]
    fn subject_identifies_a_user_of_an_identity_provider() {
        let user = |name: &str, subject| {
            Credential { subject: Some(subject), ..Credential::default() }.identity(&format!("{name} (oidc:sre)"))
        };
        assert!(is_same_person(&user("ann@shop.example", "1"), &user("a.smith@shop.example", "1")));
        assert!(is_same_person(&user("ann@shop.example", "1"), &user("Ann@shop.example", "2")));
        assert!(is_same_person(&user("ann@shop.example", "1"), "ann (signed link) [key 1]"));
        assert!(!is_same_person(&user("Ann Smith", "1"), &user("Ann Smith", "2")));
    }

    #[test]
    fn credential_round_trips_and_cannot_come_from_a_name() {
        let credential = Credential { is_program: true, token: Some("ab"), subject: Some("cd"), key: Some("ef") };
        let name = "x [subject 1] (oidc:a [b], c)";
        let identity = credential.identity(name);
        assert_eq!((Credential::of(&identity), display_name(&identity)), (credential, name));
        assert_eq!(remote_entry(&identity), Some("oidc:a [b], c"));
        assert_eq!(Credential::of(name), Credential::default());
        assert_eq!(token_name("ann (token ci, uid 7) [hash ab]"), Some("ci"));
    }

    #[test]
    fn list_matches_users_and_groups() {
        let list = ["alice".to_owned(), "group 2000".to_owned()];
        assert!(is_listed("alice (signed link)", &list) && is_listed("uid 7 (group 2000)", &list));
        assert!(is_listed("dave (uid 8, group 2000)", &list));
        assert!(!is_listed("dave (uid 8)", &list) && !is_listed("group 1", &list));
    }
}
