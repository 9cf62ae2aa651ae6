//! The durable facts about console sign-ins: the sessions that have ended, and the names of each user.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::WallTime;
use crate::model::access::{Credential, is_same_person, login_name, user_name};

/// Maximum number of names retained for each user of an identity provider.
const MAX_NAMES: usize = 16;

/// The durable facts about console sign-ins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignIns {
    /// The sessions that were signed out, each with the time at which it would have expired.
    #[serde(default)]
    pub signed_out: BTreeMap<String, WallTime>,
    /// The names under which each subject has appeared, oldest first.
    #[serde(default)]
    names: BTreeMap<String, Vec<String>>,
}

impl SignIns {
    pub(crate) fn is_empty(&self) -> bool {
        self.signed_out.is_empty() && self.names.is_empty()
    }

    /// Records the name under which the author of a command record appears.
    pub(crate) fn record_name(&mut self, by: &str) {
        if let Some(subject) = Credential::of(by).subject {
            let names = self.names.entry(subject.to_owned()).or_default();
            names.retain(|name| name != user_name(by));
            if names.len() >= MAX_NAMES {
                // The first name stays, so that further changes cannot push it out.
                names.remove(1);
            }
            names.push(user_name(by).to_owned());
        }
    }

    /// Ends a session that would have expired at `until`.
    pub(crate) fn sign_out(&mut self, at: WallTime, session: String, until: WallTime) {
        self.signed_out.retain(|_, until| at <= *until);
        self.signed_out.insert(session, until);
    }

    /// Returns true if both identities may belong to one person, also under an earlier name or the name of a login.
    pub(crate) fn is_same_person(&self, left: &str, right: &str) -> bool {
        let was_named = |user: &str, other: &str| {
            let names = Credential::of(user).subject.and_then(|subject| self.names.get(subject));
            let mut names = names.into_iter().flatten().map(String::as_str).chain(login_name(user));
            Credential::of(other).subject.is_none() && names.any(|name| is_same_person(name, other))
        };
        is_same_person(left, right) || was_named(left, right) || was_named(right, left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_name_merges_approvals_and_nothing_else() {
        use crate::model::access::with_login;
        let user = with_login("a.smith@shop.example (oidc:sre) [subject 1a]", "ann");
        let sign_ins = SignIns::default();
        assert!(sign_ins.is_same_person(&user, "ann (uid 1000)") && !sign_ins.is_same_person(&user, "bob (uid 1001)"));
        assert!(!is_same_person(&user, "ann (uid 1000)"), "it would end her pause");
        assert_eq!(Credential::of(&with_login(&user, "x, program")), Credential::of(&user));
    }
}
