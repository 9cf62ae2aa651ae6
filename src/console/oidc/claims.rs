//! Reads a user's identity and groups from the claims of an identity provider.

use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::config::raw::Oidc;
use providers::sdk::hex;

/// Maximum number of groups that a message lists.
const MAX_LISTED_GROUPS: usize = 20;

/// The reason that the claims name no user. In the messages, "it" is the identity provider.
#[derive(Debug, thiserror::Error)]
pub(in crate::console) enum ClaimError {
    #[error("it has not verified your e-mail address")]
    UnverifiedEmail,
    #[error("it sends no claim {claim}, only {sent}: set console.oidc.name_claim or scopes")]
    MissingName { claim: String, sent: String },
}

/// A user whom the provider has authenticated.
#[derive(Debug)]
pub(in crate::console) struct User {
    pub(in crate::console) name: String,
    /// A hash of the issuer and the subject.
    pub(in crate::console) subject: String,
    /// The name with which the user logs in, which may also be that of an account on the daemon's host.
    pub(in crate::console) login: Option<String>,
    pub(in crate::console) groups: Vec<String>,
    /// Set if the provider did not send the groups.
    missing_groups: Option<String>,
}

impl User {
    /// Explains why none of the user's groups has a role, and what to change.
    pub(in crate::console) fn explain_missing_role(&self) -> String {
        let reason = self.missing_groups.clone().unwrap_or_else(|| {
            let (listed, rest) = self.groups.split_at(self.groups.len().min(MAX_LISTED_GROUPS));
            let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
            format!("Have \"oidc:GROUP\" added to a list of [control]. Your groups: {listed:?}{more}.")
        });
        format!("{} has no role here. {reason}", self.name)
    }
}

/// The claims of a verified ID token, and of the UserInfo endpoint if it was asked.
pub(super) struct Claims<'a> {
    pub(super) settings: &'a Oidc,
    pub(super) id_token: Value,
    pub(super) user_info: Value,
}

impl Claims<'_> {
    fn get(&self, name: &str) -> Option<&Value> {
        find_claim(&self.id_token, name).or_else(|| find_claim(&self.user_info, name))
    }

    fn groups_claims(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.settings.groups_claim).chain(&self.settings.extra_groups_claims).map(String::as_str)
    }

    /// Returns true if the provider left out a claim and points elsewhere for it. Microsoft Entra ID does so for a
    /// user with more than 200 groups.
    fn is_left_out(&self, claim: &str) -> bool {
        let has_groups = claim == "groups" && as_bool(&self.id_token["hasgroups"]) == Some(true);
        self.get(claim).is_none() && (has_groups || !self.id_token["_claim_names"][claim].is_null())
    }

    /// Returns true if the UserInfo endpoint may have a claim that is needed.
    pub(super) fn is_incomplete(&self) -> bool {
        self.get(&self.settings.name_claim).is_none()
            || self.groups_claims().any(|claim| self.get(claim).is_none() && !self.is_left_out(claim))
    }

    fn claim_names(&self) -> String {
        let sources = [&self.id_token, &self.user_info].into_iter().filter_map(Value::as_object);
        let names: std::collections::BTreeSet<&str> =
            sources.flat_map(|claims| claims.keys()).map(String::as_str).collect();
        names.into_iter().collect::<Vec<_>>().join(", ")
    }

    pub(super) fn user(&self) -> Result<User, ClaimError> {
        let Oidc { issuer, name_claim, groups_claim, .. } = self.settings;
        let is_verified = self.get("email_verified").and_then(as_bool);
        if name_claim == "email" && is_verified == Some(false) {
            return Err(ClaimError::UnverifiedEmail);
        }
        let name = self.get(name_claim).and_then(Value::as_str).filter(|name| !name.trim().is_empty());
        let name =
            name.ok_or_else(|| ClaimError::MissingName { claim: name_claim.clone(), sent: self.claim_names() })?;
        // An address gives a role only if the provider states that it has verified it.
        let claims = self.groups_claims().filter(|claim| *claim != "email" || is_verified == Some(true));
        let values = claims.filter_map(|claim| self.get(claim));
        let values = values.flat_map(|value| value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice));
        let groups: Vec<String> = values.filter_map(Value::as_str).map(str::to_owned).collect();
        let missing_groups = if self.groups_claims().any(|claim| self.is_left_out(claim)) {
            Some(
                "The identity provider left out your groups because you have too many (group overage; Microsoft Entra ID \
                 sends at most 200). Have it send app roles, with console.oidc.groups_claim = \"roles\", or only the groups \
                 that are assigned to this application."
                    .to_owned(),
            )
        } else {
            (groups.is_empty() && self.get(groups_claim).is_none()).then(|| {
                format!(
                    "The identity provider sent no claim {groups_claim}, only {}. Either you are in no group there, or \
                     console.oidc.groups_claim or scopes must be changed.",
                    self.claim_names()
                )
            })
        };
        let subject = hex::encode(&Sha256::digest(format!("{issuer} {}", self.id_token["sub"]))[..8]);
        let login = self.get("preferred_username").and_then(Value::as_str).map(str::to_owned);
        Ok(User { name: name.to_owned(), subject, login, groups, missing_groups })
    }
}

/// Finds a claim by its name or by a path such as `realm_access.roles`. The names on the path may contain dots.
fn find_claim<'a>(claims: &'a Value, path: &str) -> Option<&'a Value> {
    let nested = || path.match_indices('.').find_map(|(at, _)| find_claim(claims.get(&path[..at])?, &path[at + 1..]));
    claims.get(path).filter(|value| !value.is_null()).or_else(nested)
}

/// Amazon Cognito and others send some Booleans as strings.
fn as_bool(value: &Value) -> Option<bool> {
    value.as_bool().or_else(|| value.as_str()?.parse().ok())
}
