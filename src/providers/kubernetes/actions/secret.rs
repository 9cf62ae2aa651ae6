//! `kubernetes.secret`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kube::api::{DynamicObject, Patch, PatchParams};
use kube::core::ApiResource;
use serde_json::{Value, json};

use crate::kubernetes::KubernetesSecret;
use crate::kubernetes::api::cluster::{Cluster, ObjectRef, resource};
use crate::kubernetes::api::conflict_retry::Versioned;
use crate::kubernetes::api::markers;
use crate::sdk::action::phases::{FencedReadError, READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind, Redactor};
use crate::sdk::config::values::secret::SecretText;
use crate::sdk::traits::{Action, ActionContext, Denied};
use kernel::model::{Applied, Observed, Verified};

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
    pub fn new(params: KubernetesSecret, clients: Arc<Clients>) -> Result<Self, String> {
        if params.data.is_empty() {
            return Err("`data` names no key".into());
        }
        Ok(Self {
            cluster: Cluster::new(params.cluster(), clients),
            object_ref: ObjectRef::parse(&params.secret)?,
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
    ) -> Result<SecretState, FencedReadError> {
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

impl Action for WriteSecret {
    async fn warm(&self) {
        self.cluster.warm().await;
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        let desired = match self.desired_data() {
            Ok(desired) => desired,
            Err(failure) => return failure.into_observed(),
        };
        let state = match self.fetch_state(context, &desired, call_deadline(context, READ_TIMEOUT)).await {
            Ok(state) => state,
            Err(halt) => return halt.into_observed(),
        };
        let evidence = self.evidence(&state);
        if state.differing_keys.is_empty() {
            return Observed::Done { evidence };
        }
        if state.object.is_some_and(|object| object.data["immutable"] == true) {
            let reason = format!("{evidence}, and it is immutable: delete it first, or write another one");
            return Observed::Impossible { reason };
        }
        Observed::NotDone { evidence, before: Value::Null }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let desired = match self.desired_data() {
            Ok(desired) => desired,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let state = match self.fetch_state(context, &desired, deadline).await {
            Ok(state) => state,
            Err(halt) => return Ok(halt.into_not_sent()),
        };
        if state.differing_keys.is_empty() {
            return Ok(Applied::Accepted { evidence: self.evidence(&state) });
        }
        let result = match &state.object {
            // A concurrent creation yields 409, after which the Secret is read again.
            None => {
                self.cluster
                    .create(context, &secret_resource(), &self.build_secret(context, &desired), deadline)
                    .await?
            }
            Some(object) => {
                let metadata = match markers::patch_metadata(context, object, &[]) {
                    Ok(metadata) => metadata,
                    Err(failure) => return Ok(failure.into_not_sent()),
                };
                let patch = Patch::Merge(json!({ "metadata": metadata, "data": desired.data }));
                let params = PatchParams::default();
                self.cluster.patch(context, &secret_resource(), &self.object_ref, &params, &patch, deadline).await?
            }
        };
        Ok(match result {
            Ok(_) => {
                let evidence = format!("Secret {}: wrote {}", self.object_ref, state.differing_keys.join(", "));
                Applied::Accepted { evidence }
            }
            Err(failure) => desired.redact(failure).into_applied(),
        })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        let desired = match self.desired_data() {
            Ok(desired) => desired,
            Err(failure) => return failure.into_verified(),
        };
        match self.fetch_state(context, &desired, call_deadline(context, READ_TIMEOUT)).await {
            Err(halt) => halt.into_verified(),
            Ok(state) if state.differing_keys.is_empty() => Verified::yes(self.evidence(&state)),
            Ok(state) => Verified::NotYet { evidence: self.evidence(&state) },
        }
    }
}
