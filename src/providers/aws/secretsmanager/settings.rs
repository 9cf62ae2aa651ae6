//! Parameters of `secretsmanager.put`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Parameters;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::secret_validators;
use crate::sdk::config::validators::validate_host_with_optional_port;
use crate::sdk::config::values::arn::Arn;
use crate::sdk::config::values::secret::SecretText;
use model::{EffectKind, HumanDuration, Touch};

/// `secretsmanager.put` changes values in a secret, by writing a new version of it. Done when the version `AWSCURRENT`
/// reads back with the new values. If it has them already, nothing is written.
///
/// For a secret that is a JSON object, use `set` and `hosts`. For a plain text, use `whole` or `host`. Everything else
/// in the secret stays as it is. Values are never shown or written to the journal.
///
/// The replica of a secret from another region cannot be written. Use the region of the primary secret, or
/// `promote_replica = true`.
/// <https://docs.aws.amazon.com/secretsmanager/latest/apireference/API_PutSecretValue.html>
///
/// Not guaranteed: that applications read the new version at once, or that replicas in other regions have it. A
/// rotation can overwrite it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SecretsmanagerPut {
    /// Region of the secret.
    pub region: String,
    /// Name or ARN of the secret.
    pub secret: String,
    /// New values by key, for a JSON secret. Use a secret reference for a secret value: `{ file = "…" }`.
    #[serde(default)]
    pub set: BTreeMap<String, SecretText>,
    /// New hosts by key, for a JSON secret whose values are URLs. Add the port if it changes too (`db.example:5433`).
    /// The rest of the URL stays, including user and password.
    #[serde(default)]
    pub hosts: BTreeMap<String, String>,
    /// New text, for a plain text secret.
    pub whole: Option<SecretText>,
    /// New host, for a plain text secret that is one URL. Add the port if it changes too.
    pub host: Option<String>,
    /// Whether to make a replica a standalone secret first (default: false). It then no longer follows its primary.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub promote_replica: bool,
}

/// The reason why the parameters do not specify the new value in exactly one way.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ValueError {
    #[error("`{0}` is in `set` and in `hosts`")]
    DuplicateKey(String),
    #[error("nothing is to be written")]
    Missing,
    #[error("a secret is either a JSON object or a plain text")]
    Ambiguous,
}

impl SecretsmanagerPut {
    /// Checks that the parameters specify the new value in exactly one way.
    pub(crate) fn validate(&self) -> Result<(), ValueError> {
        let has_keys = !self.set.is_empty() || !self.hosts.is_empty();
        if let Some(key) = self.set.keys().find(|key| self.hosts.contains_key(*key)) {
            return Err(ValueError::DuplicateKey(key.clone()));
        }
        match (has_keys, self.whole.is_some(), self.host.is_some()) {
            (true, false, false) | (false, true, false) | (false, false, true) => Ok(()),
            (false, false, false) => Err(ValueError::Missing),
            _ => Err(ValueError::Ambiguous),
        }
    }

    fn arns(&self) -> Vec<Arn> {
        // AWS appends six random characters to a secret's name.
        let from_name = || Arn::new("secretsmanager", &self.region, "secret:", &format!("{}-??????", self.secret));
        vec![Arn::parse(&self.secret).unwrap_or_else(from_name)]
    }
}

impl RequiredPermissions for SecretsmanagerPut {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["secretsmanager:GetSecretValue", "secretsmanager:PutSecretValue"], Self::arns),
        Requirement::aws(&["secretsmanager:DescribeSecret"], Self::arns).optional("to recognise a replica"),
        Requirement::aws(
            &["secretsmanager:DescribeSecret", "secretsmanager:StopReplicationToReplica"],
            |params: &Self| {
                if params.promote_replica { params.arns() } else { Vec::new() }
            },
        )
        .conditional("with `promote_replica`"),
        Requirement::kms_key(
            &["kms:Decrypt", "kms:GenerateDataKey"],
            "a secret that has one of its own",
            "secretsmanager",
            Parameters::region,
        ),
    ];
}

impl Parameters for SecretsmanagerPut {
    metadata!(effect = EffectKind::Call, estimate = HumanDuration::secs(3));

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn target(&self) -> String {
        let keys: Vec<&str> = self.set.keys().chain(self.hosts.keys()).map(String::as_str).collect();
        match keys.as_slice() {
            [] => format!("secret {} in {}", self.secret, self.region),
            keys => format!("secret {} in {}: {}", self.secret, self.region, keys.join(", ")),
        }
    }

    fn touches(&self) -> Vec<Touch> {
        let secret = Arn::new("secretsmanager", &self.region, "secret:", &self.secret);
        // Drop the six-character suffix that AWS appends, since the name alone identifies the secret.
        let name = match secret.resource().rsplit_once('-') {
            Some((name, suffix)) if suffix.len() == 6 && self.secret.starts_with("arn:") => name.to_owned(),
            _ => secret.resource().to_owned(),
        };
        vec![secret.with_resource(name).touch()]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        Fields::new(report, at).aws_region("region", &self.region).not_empty("secret", &self.secret);
        if let Err(error) = self.validate() {
            report.error("which_value", at, error.to_string(), "write `set` and `hosts`, or one of `whole` and `host`");
        }
        for (key, value) in &self.set {
            secret_validators::validate_text(report, &at.key("set").key(key), key, value);
        }
        if let Some(whole) = &self.whole {
            secret_validators::validate_text(report, &at.key("whole"), "", whole);
        }
        for (key, host) in &self.hosts {
            validate_host_with_optional_port(report, &at.key("hosts").key(key), host);
        }
        if let Some(host) = &self.host {
            validate_host_with_optional_port(report, &at.key("host"), host);
        }
    }
}
