//! `secretsmanager.put`.

use std::sync::Arc;
use std::time::Instant;

use serde_json::Value;
use sha2::{Digest, Sha256};

use super::SecretsmanagerPut;
use super::edit::edit_json;
use crate::aws::client as aws;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Api, Clients, Failure, FailureKind};
use crate::sdk::net::url_host::with_host;
use crate::sdk::traits::{Action, ActionContext, Denied, ReadyContext};
use kernel::model::{Applied, Finding, Observed, Verified};

/// Maximum size of a secret, in bytes.
/// <https://docs.aws.amazon.com/secretsmanager/latest/userguide/reference_limits.html>
const MAX_SECRET_BYTES: usize = 65_536;

/// Writes a new version of a secret.
///
/// The new version's ID is derived from the run, the step and the version that it replaces. A repeated call therefore
/// creates only one version, while a call after a concurrent write has a different ID. No message contains a value or
/// anything derived from one. <https://docs.aws.amazon.com/secretsmanager/latest/apireference/API_PutSecretValue.html>
pub struct Put {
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
    ///
    /// # Errors
    /// Fails if the parameters are inconsistent.
    pub fn new(params: SecretsmanagerPut, clients: Arc<Clients>) -> Result<Self, String> {
        params.validate()?;
        Ok(Self { params, clients })
    }

    async fn fetch_state(&self, deadline: Instant) -> Result<SecretState, Failure> {
        let region = self.clients.aws(&self.params.region, deadline).await?;
        self.clients.pace(Api::Aws, deadline).await?;
        let request = region
            .api(aws_sdk_secretsmanager::Client::new)
            .get_secret_value()
            .secret_id(&self.params.secret)
            .version_stage("AWSCURRENT");
        let response = aws::call("secretsmanager GetSecretValue", deadline, request.send()).await?;
        let Some(current) = response.secret_string() else {
            return Err(Failure::refused(format!(
                "the secret {} is binary; only texts are changed",
                self.params.secret
            )));
        };
        let desired = self.desired_value(current).map_err(Failure::refused)?;
        let version = response.version_id().unwrap_or_default().to_owned();
        Ok(SecretState { version, is_up_to_date: is_equivalent(&desired, current), desired })
    }

    /// True if the secret is a replica that this step promotes. Fails for a secret that cannot be written.
    /// <https://docs.aws.amazon.com/secretsmanager/latest/apireference/API_DescribeSecret.html>
    async fn needs_promotion(&self, deadline: Instant) -> Result<bool, Failure> {
        let SecretsmanagerPut { region, secret, promote_replica, .. } = &self.params;
        let client = self.clients.paced_aws(region, deadline).await?.api(aws_sdk_secretsmanager::Client::new);
        let description = match aws::call(
            "secretsmanager DescribeSecret",
            deadline,
            client.describe_secret().secret_id(secret).send(),
        )
        .await
        {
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

    /// Makes a replica standalone, if it is one.
    /// <https://docs.aws.amazon.com/secretsmanager/latest/apireference/API_StopReplicationToReplica.html>
    async fn promote(&self, context: &ActionContext, deadline: Instant) -> Result<Result<(), Applied>, Denied> {
        let region = match tokio::try_join!(
            self.needs_promotion(deadline),
            self.clients.paced_aws(&self.params.region, deadline)
        ) {
            Ok((true, region)) => region,
            Ok((false, _)) => return Ok(Ok(())),
            Err(failure) => return Ok(Err(failure.into_not_sent())),
        };
        let request = region
            .api(aws_sdk_secretsmanager::Client::new)
            .stop_replication_to_replica()
            .secret_id(&self.params.secret);
        context.permit()?;
        Ok(aws::call("secretsmanager StopReplicationToReplica", deadline, request.send())
            .await
            .map(drop)
            .map_err(Failure::into_applied))
    }

    /// Returns the complete desired value. Errors name keys, never values.
    fn desired_value(&self, current: &str) -> Result<String, String> {
        let SecretsmanagerPut { secret, set, hosts, whole, host, .. } = &self.params;
        if let Some(whole) = whole {
            return whole.read().map_err(|error| error.to_string());
        }
        if let Some(host) = host {
            return with_host(current.trim(), host).map_err(|reason| format!("the secret {secret} {reason}"));
        }
        let mut values = Vec::new();
        for (key, value) in set {
            values.push((key.as_str(), value.read().map_err(|error| error.to_string())?));
        }
        let hosts = hosts.iter().map(|(key, host)| (key.as_str(), host.as_str()));
        edit_json(current, values, hosts).map_err(|reason| format!("the secret {secret} {reason}"))
    }

    fn request_token(&self, context: &ActionContext, version: &str) -> String {
        let run = context.run.as_ref().map_or("", |run| run.as_str());
        let mut hash = Sha256::new();
        for part in [run, context.step.as_str(), &self.params.secret, version] {
            hash.update(part.len().to_be_bytes());
            hash.update(part.as_bytes());
        }
        hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect()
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

impl Action for Put {
    async fn warm(&self) {
        if let Ok(region) = self.clients.aws(&self.params.region, Instant::now() + READ_TIMEOUT).await {
            region.api(aws_sdk_secretsmanager::Client::new);
        }
    }

    /// Reports a replica even while it has the desired values, since those come from its primary.
    async fn ready(&self, context: &ReadyContext) -> Vec<Finding> {
        let observed = match self.needs_promotion(call_deadline(&context.context, READ_TIMEOUT)).await {
            Ok(_) => self.observe(&context.context).await,
            Err(failure) => failure.into_observed(),
        };
        vec![Finding::from_observed(&context.subject, observed)]
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        let deadline = call_deadline(context, READ_TIMEOUT);
        match self.fetch_state(deadline).await {
            Ok(SecretState { version, is_up_to_date: true, .. }) => {
                Observed::Done { evidence: format!("{} is as wanted in version {version}", self.describe()) }
            }
            Ok(SecretState { version, .. }) => match self.needs_promotion(deadline).await {
                Err(failure) if failure.kind == FailureKind::Refused => failure.into_observed(),
                _ => Observed::NotDone {
                    evidence: format!("{} is otherwise in version {version}", self.describe()),
                    before: serde_json::json!({ "version": version }),
                },
            },
            Err(failure) => failure.into_observed(),
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        if self.params.promote_replica
            && let Err(outcome) = self.promote(context, deadline).await?
        {
            return Ok(outcome);
        }
        let prepared = async {
            let state = self.fetch_state(deadline).await?;
            if state.desired.len() > MAX_SECRET_BYTES {
                return Err(Failure::refused(format!(
                    "{} would be longer than {MAX_SECRET_BYTES} bytes",
                    self.describe()
                )));
            }
            if state.desired.is_empty() {
                return Err(Failure::refused(format!("{} would be empty", self.describe())));
            }
            let region = self.clients.aws(&self.params.region, deadline).await?;
            self.clients.pace(Api::Aws, deadline).await?;
            Ok((state, region))
        };
        let (state, region) = match prepared.await {
            Ok(prepared) => prepared,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let request = region
            .api(aws_sdk_secretsmanager::Client::new)
            .put_secret_value()
            .secret_id(&self.params.secret)
            .client_request_token(self.request_token(context, &state.version))
            .secret_string(state.desired);
        context.permit()?;
        Ok(match aws::call("secretsmanager PutSecretValue", deadline, request.send()).await {
            Ok(response) => Applied::Accepted {
                evidence: format!(
                    "{} was written as version {}",
                    self.describe(),
                    response.version_id().unwrap_or("unknown")
                ),
            },
            Err(failure) => failure.into_applied(),
        })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        match self.fetch_state(call_deadline(context, READ_TIMEOUT)).await {
            Ok(SecretState { version, is_up_to_date: true, .. }) => {
                Verified::yes(format!("{} reads as wanted in version {version}", self.describe()))
            }
            Ok(SecretState { version, .. }) => {
                Verified::NotYet { evidence: format!("{} is otherwise in version {version}", self.describe()) }
            }
            Err(failure) => failure.into_verified(),
        }
    }
}
