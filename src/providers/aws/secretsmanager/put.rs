//! `secretsmanager.put`.

use std::sync::Arc;
use std::time::Instant;

use serde_json::Value;
use sha2::{Digest, Sha256};

use super::SecretsmanagerPut;
use super::edit::edit_json;
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::STALE_READ;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::hex;
use crate::sdk::net::url_host::with_host;
use crate::sdk::traits::{Action, ActionContext, ActionResult, ParameterError, ReadyContext, TryAction};
use model::{Applied, Finding, Observed, Verified};

/// Maximum size of a secret, in bytes.
/// <https://docs.aws.amazon.com/secretsmanager/latest/userguide/reference_limits.html>
const MAX_SECRET_BYTES: usize = 65_536;

/// Writes a new version of a secret.
///
/// The new version's ID is derived from the run, the step and the version that it replaces. A repeated call therefore
/// creates only one version, while a call after a concurrent write has a different ID. No message contains a value or
/// anything derived from one. <https://docs.aws.amazon.com/secretsmanager/latest/apireference/API_PutSecretValue.html>
pub(super) struct Put {
    params: SecretsmanagerPut,
    clients: Arc<Clients>,
}

/// The current version of a secret and its desired value.
struct SecretState {
    version: String,
    is_up_to_date: bool,
    /// The desired value. It is secret, so the struct does not implement `Debug`.
    desired: String,
}

impl Put {
    /// Creates the action.
    pub(super) fn new(params: SecretsmanagerPut, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        params.validate().map_err(ParameterError::provider)?;
        Ok(Self { params, clients })
    }

    async fn fetch_state(&self, deadline: Instant) -> Result<SecretState, Failure> {
        let region = self.clients.paced("secretsmanager", &self.params.region, deadline).await?;
        let request = region
            .api(aws_sdk_secretsmanager::Client::new)
            .get_secret_value()
            .secret_id(&self.params.secret)
            .version_stage("AWSCURRENT");
        let response = aws::read("secretsmanager GetSecretValue", deadline, request.send()).await?;
        let Some(current) = response.secret_string() else {
            return Err(Failure::refused(format!(
                "the secret {} is binary; only texts are changed",
                self.params.secret
            )));
        };
        let desired = self.desired_value(current)?;
        let version = response.version_id().unwrap_or_default().to_owned();
        Ok(SecretState { version, is_up_to_date: is_equivalent(&desired, current), desired })
    }

    /// True if the secret is a replica that this step promotes. Fails for a secret that cannot be written.
    /// <https://docs.aws.amazon.com/secretsmanager/latest/apireference/API_DescribeSecret.html>
    async fn needs_promotion(&self, deadline: Instant) -> Result<bool, Failure> {
        let SecretsmanagerPut { region, secret, promote_replica, .. } = &self.params;
        let client =
            self.clients.paced("secretsmanager", region, deadline).await?.api(aws_sdk_secretsmanager::Client::new);
        let request = client.describe_secret().secret_id(secret);
        let description = match aws::read("secretsmanager DescribeSecret", deadline, request.send()).await {
            Ok(description) => description,
            // The permission is optional. Without it, an unwritable secret is detected when the write fails.
            Err(failure) if !promote_replica && failure.kind.before_sending() != FailureKind::Again => {
                return Ok(false);
            }
            Err(failure) => return Err(failure),
        };
        if let Some(owner) = description.owning_service().filter(|owner| !owner.is_empty()) {
            return Err(Failure::refused(format!(
                "the secret {secret} is managed by {owner}, and only that service can write it"
            )));
        }
        match description.primary_region().filter(|primary| !primary.is_empty() && primary != region) {
            Some(primary) if !promote_replica => Err(Failure::refused(format!(
                "the secret {secret} is a replica of one in {primary} and cannot be written: add `promote_replica = true`"
            ))),
            primary => Ok(primary.is_some()),
        }
    }

    /// Makes a replica standalone, and returns true if it was one.
    /// <https://docs.aws.amazon.com/secretsmanager/latest/apireference/API_StopReplicationToReplica.html>
    async fn promote(&self, context: &ActionContext, deadline: Instant) -> ActionResult<bool> {
        let (is_replica, region) = tokio::try_join!(
            self.needs_promotion(deadline),
            self.clients.paced("secretsmanager", &self.params.region, deadline)
        )?;
        if is_replica {
            let request = region
                .api(aws_sdk_secretsmanager::Client::new)
                .stop_replication_to_replica()
                .secret_id(&self.params.secret);
            let permit = context.acquire_permit()?;
            aws::write(permit, "secretsmanager StopReplicationToReplica", deadline, request.send()).await?;
        }
        Ok(is_replica)
    }

    /// Reads the secret, and fails if Secrets Manager would not take the desired value.
    async fn fetch_writable(&self, deadline: Instant) -> Result<SecretState, Failure> {
        let state = self.fetch_state(deadline).await?;
        if state.desired.len() > MAX_SECRET_BYTES {
            return Err(Failure::refused(format!("{} would be longer than {MAX_SECRET_BYTES} bytes", self.describe())));
        }
        if state.desired.is_empty() {
            return Err(Failure::refused(format!("{} would be empty", self.describe())));
        }
        Ok(state)
    }

    async fn write(&self, context: &ActionContext, state: SecretState, deadline: Instant) -> ActionResult<Applied> {
        let region = self.clients.paced("secretsmanager", &self.params.region, deadline).await?;
        let request = region
            .api(aws_sdk_secretsmanager::Client::new)
            .put_secret_value()
            .secret_id(&self.params.secret)
            .client_request_token(self.request_token(context, &state.version))
            .secret_string(state.desired);
        let permit = context.acquire_permit()?;
        let response = aws::write(permit, "secretsmanager PutSecretValue", deadline, request.send()).await?;
        Ok(Applied::Accepted {
            evidence: format!(
                "{} was written as version {}",
                self.describe(),
                response.version_id().unwrap_or("unknown")
            ),
        })
    }

    /// Returns the complete desired value. Errors name keys, never values.
    fn desired_value(&self, current: &str) -> Result<String, Failure> {
        let SecretsmanagerPut { secret, set, hosts, whole, host, .. } = &self.params;
        if let Some(whole) = whole {
            return whole.read().map_err(|error| Failure::refused(error.to_string()));
        }
        if let Some(host) = host {
            return with_host(current.trim(), host)
                .map_err(|error| Failure::refused(format!("the secret {secret} {error}")));
        }
        let mut values = Vec::new();
        for (key, value) in set {
            values.push((key.as_str(), value.read().map_err(|error| Failure::refused(error.to_string()))?));
        }
        let hosts = hosts.iter().map(|(key, host)| (key.as_str(), host.as_str()));
        edit_json(current, values, hosts).map_err(|error| Failure::refused(format!("the secret {secret} {error}")))
    }

    fn request_token(&self, context: &ActionContext, version: &str) -> String {
        let run = context.run.as_ref().map_or("", |run| run.as_str());
        let mut hash = Sha256::new();
        for part in [run, context.step.as_str(), &self.params.secret, version] {
            hash.update(part.len().to_be_bytes());
            hash.update(part.as_bytes());
        }
        hex::encode(hash.finalize())
    }

    fn describe(&self) -> String {
        let keys: Vec<&str> = self.params.set.keys().chain(self.params.hosts.keys()).map(String::as_str).collect();
        match keys.as_slice() {
            [] => format!("the secret {}", self.params.secret),
            keys => format!("{} in the secret {}", keys.join(", "), self.params.secret),
        }
    }
}

/// True if two values are equal. If both are JSON, key order and whitespace are ignored.
fn is_equivalent(a: &str, b: &str) -> bool {
    let parse = |text: &str| serde_json::from_str::<Value>(text).ok();
    a == b || parse(a).is_some_and(|a| parse(b).is_some_and(|b| a == b))
}

impl TryAction for Put {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.params.region, aws_sdk_secretsmanager::Client::new).await;
    }

    /// Reports a replica even while it has the desired values, since those come from its primary.
    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let observed = match self.needs_promotion(call_deadline(&context.context, PHASE_TIMEOUT)).await {
            Ok(_) => self.observe(&context.context).await,
            Err(failure) => failure.into_observed(),
        };
        Ok(vec![Finding::from_observed(&context.subject, observed)])
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let SecretState { version, is_up_to_date, .. } = self.fetch_state(deadline).await?;
        if is_up_to_date {
            return Ok(Observed::Done { evidence: format!("{} is as wanted in version {version}", self.describe()) });
        }
        match self.needs_promotion(deadline).await {
            Err(failure) if failure.kind == FailureKind::Refused => Err(failure.into()),
            _ => Ok(Observed::NotDone {
                evidence: format!("{} differs in version {version}", self.describe()),
                before: serde_json::json!({ "version": version }),
            }),
        }
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        // A value that cannot be written must not cost the secret its replication.
        let state = self.fetch_writable(deadline).await?;
        if !self.params.promote_replica || !self.promote(context, deadline).await? {
            return self.write(context, state, deadline).await;
        }
        // A version may have arrived until the replication stopped.
        let written = async { self.write(context, self.fetch_writable(deadline).await?, deadline).await };
        written.await.map_err(|error| error.after_change("the secret is no longer a replica"))
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let SecretState { version, is_up_to_date, .. } =
            self.fetch_state(call_deadline(context, PHASE_TIMEOUT)).await?;
        Ok(if is_up_to_date {
            Verified::yes(format!("{} reads as wanted in version {version}", self.describe()))
        } else {
            context.not_under_way(format!("{} differs in version {version}", self.describe()), STALE_READ)
        })
    }
}
