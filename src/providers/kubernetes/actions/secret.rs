//! `kubernetes.secret`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kube::api::{DynamicObject, Patch};
use kube::core::ApiResource;
use serde_json::{Value, json};

use crate::kubernetes::KubernetesSecret;
use crate::kubernetes::api::cluster::Cluster;
use crate::kubernetes::api::conflict_retry::Versioned;
use crate::kubernetes::api::markers;
use crate::kubernetes::api::object::{ObjectRef, resource};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind, Redactor};
use crate::sdk::config::values::secret::SecretText;
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError, TryAction};
use model::{Applied, Observed, Verified};

/// Writes keys of a Secret. It cannot be undone, because the previous values must not be written to the journal.
pub struct WriteSecret {
    cluster: Cluster,
    object_ref: ObjectRef,
    data: BTreeMap<String, SecretText>,
}

/// The desired values in base64, with a redactor that removes them from external messages.
struct DesiredData {
    data: BTreeMap<String, String>,
    redactor: Redactor,
}

impl DesiredData {
    /// Redacts a failure, because the server or an admission webhook may quote the request.
    fn redact(&self, failure: Failure) -> Failure {
        Failure { reason: self.redactor.clean(&failure.reason), ..failure }
    }
}

/// The live Secret, if it exists, and the keys that differ from the desired values.
struct SecretState {
    object: Option<DynamicObject>,
    differing_keys: Vec<String>,
}

fn secret_resource() -> ApiResource {
    resource("", "v1", "Secret", "secrets")
}

impl WriteSecret {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails if `secret` is not `namespace/name`, or no key is given.
    pub(crate) fn from_params(params: KubernetesSecret, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        if params.data.is_empty() {
            return Err(ParameterError::Constraint("`data` names no key"));
        }
        Ok(Self {
            cluster: Cluster::new(params.cluster(), clients),
            object_ref: params.secret.parse()?,
            data: params.data,
        })
    }

    fn desired_data(&self) -> Result<DesiredData, Failure> {
        let mut desired = DesiredData { data: BTreeMap::new(), redactor: Redactor::default() };
        for (key, value) in &self.data {
            let text = value.read().map_err(|error| Failure::new(FailureKind::Denied, error.to_string()))?;
            let encoded = STANDARD.encode(&text);
            if matches!(value, SecretText::Reference(_)) {
                desired.redactor.hide(&text);
                desired.redactor.hide(&encoded);
            }
            desired.data.insert(key.clone(), encoded);
        }
        Ok(desired)
    }

    async fn fetch_state(
        &self,
        context: &ActionContext,
        desired: &DesiredData,
        deadline: Instant,
    ) -> ActionResult<SecretState> {
        let result = self.cluster.find(&secret_resource(), &self.object_ref, deadline).await;
        let object = result.map_err(|failure| desired.redact(failure))?;
        if let Some(object) = &object {
            markers::check_epoch(context, object)?;
        }
        let data = object.as_ref().map_or(&Value::Null, |object| &object.data["data"]);
        let differs = |(key, value): &(&String, &String)| {
            data.get(key.as_str()).and_then(Value::as_str).unwrap_or_default() != value.as_str()
                || data.get(key.as_str()).is_none()
        };
        let differing_keys = desired.data.iter().filter(differs).map(|(key, _)| key.clone()).collect();
        Ok(SecretState { object, differing_keys })
    }

    fn evidence(&self, state: &SecretState) -> String {
        match (&state.object, &state.differing_keys[..]) {
            (None, _) => format!("Secret {} is not there", self.object_ref),
            (Some(_), []) => format!("Secret {} has the keys as they should be", self.object_ref),
            (Some(_), differing_keys) => {
                format!("Secret {} differs in: {}", self.object_ref, differing_keys.join(", "))
            }
        }
    }

    fn build_secret(&self, context: &ActionContext, desired: &DesiredData) -> DynamicObject {
        let mut object = DynamicObject::new(&self.object_ref.name, &secret_resource())
            .within(self.object_ref.namespace.as_deref().unwrap_or_default())
            .data(json!({ "type": "Opaque", "data": desired.data }));
        object.metadata.annotations = Some(markers::annotations(context));
        object
    }
}

impl Versioned for WriteSecret {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }
}

impl TryAction for WriteSecret {
    async fn warm(&self) {
        self.cluster.warm().await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let desired = self.desired_data()?;
        let state = self.fetch_state(context, &desired, call_deadline(context, READ_TIMEOUT)).await?;
        let evidence = self.evidence(&state);
        if state.differing_keys.is_empty() {
            return Ok(Observed::Done { evidence });
        }
        if state.object.is_some_and(|object| object.data["immutable"] == true) {
            let reason = format!("{evidence}, and it is immutable: delete it first, or write another one");
            return Ok(Observed::Impossible { reason });
        }
        Ok(Observed::NotDone { evidence, before: Value::Null })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let desired = self.desired_data()?;
        let state = self.fetch_state(context, &desired, deadline).await?;
        if state.differing_keys.is_empty() {
            return Ok(Applied::Accepted { evidence: self.evidence(&state) });
        }
        let kind = secret_resource();
        let written = match &state.object {
            // A concurrent creation yields 409, after which the Secret is read again.
            None => self.cluster.create_object(context, &kind, &self.build_secret(context, &desired), deadline).await,
            Some(object) => {
                let metadata = markers::patch_metadata(context, object, &[])?;
                let patch = Patch::Merge(json!({ "metadata": metadata, "data": desired.data }));
                self.cluster.patch_object(context, &kind, &self.object_ref, &patch, deadline).await
            }
        };
        written.map_err(|error| error.map_failure(|failure| desired.redact(failure)))?;
        Ok(Applied::Accepted {
            evidence: format!("Secret {}: wrote {}", self.object_ref, state.differing_keys.join(", ")),
        })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let desired = self.desired_data()?;
        Ok(match self.fetch_state(context, &desired, call_deadline(context, READ_TIMEOUT)).await? {
            state if state.differing_keys.is_empty() => Verified::yes(self.evidence(&state)),
            state => Verified::NotYet { evidence: self.evidence(&state) },
        })
    }
}
