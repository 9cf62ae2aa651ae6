//! `kubernetes.suspend` and `kubernetes.resume`.

use std::sync::Arc;

use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use crate::kubernetes::KubernetesSuspend;
use crate::kubernetes::api::cluster::{Cluster, ObjectRef};
use crate::kubernetes::api::conflict_retry::Versioned;
use crate::kubernetes::api::markers;
use crate::kubernetes::gitops::argo_cd;
use crate::kubernetes::gitops::drift::{SKIP_RECONCILE, check_revert, fetch_reconciler, is_suspended};
use crate::kubernetes::settings::Controller;
use crate::sdk::action::phases::{FencedReadError, READ_TIMEOUT, WRITE_TIMEOUT, as_verified, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{Action, ActionContext, Denied, ReadyContext};
use kernel::model::{Applied, Finding, Observed, Verified};

pub(crate) struct Suspend {
    cluster: Cluster,
    kind: Controller,
    object_ref: ObjectRef,
    suspended: bool,
}

impl Suspend {
    pub(crate) fn new(params: &KubernetesSuspend, suspended: bool, clients: Arc<Clients>) -> Result<Self, String> {
        let (kind, name) = params.object();
        Ok(Self {
            cluster: Cluster::new(params.cluster(), clients),
            kind,
            object_ref: ObjectRef::parse(name)?,
            suspended,
        })
    }

    fn describe(&self, suspended: bool) -> String {
        format!(
            "{} is {}",
            self.kind.describe(&self.object_ref.to_string()),
            if suspended { "suspended" } else { "active" }
        )
    }

    async fn observe_state(&self, context: &ActionContext) -> Result<Observed, FencedReadError> {
        let (_, object) =
            fetch_reconciler(&self.cluster, self.kind, &self.object_ref, call_deadline(context, READ_TIMEOUT)).await?;
        markers::check_epoch(context, &object)?;
        let current = is_suspended(&object);
        let evidence = self.describe(current);
        Ok(if current == self.suspended {
            Observed::Done { evidence }
        } else {
            Observed::NotDone { evidence, before: json!({ "suspended": current }) }
        })
    }

    async fn set_suspended(&self, context: &ActionContext, suspended: bool) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let prepared = async {
            let (resource, object) = fetch_reconciler(&self.cluster, self.kind, &self.object_ref, deadline).await?;
            markers::check_epoch(context, &object)?;
            Ok::<_, FencedReadError>((resource, json!({ "metadata": markers::patch_metadata(context, &object, &[])? })))
        };
        let (resource, mut patch) = match prepared.await {
            Ok(prepared) => prepared,
            Err(halt) => return Ok(halt.into_not_sent()),
        };
        if self.kind == Controller::APPLICATION {
            patch["metadata"]["annotations"][SKIP_RECONCILE] = json!(suspended.then_some("true"));
        } else {
            patch["spec"]["suspend"] = json!(suspended);
        }
        let patched = self
            .cluster
            .patch(context, &resource, &self.object_ref, &PatchParams::default(), &Patch::Merge(patch), deadline)
            .await?;
        Ok(patched.map_or_else(Failure::into_applied, |_| Applied::Accepted { evidence: self.describe(suspended) }))
    }
}

impl Versioned for Suspend {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }
}

impl Action for Suspend {
    async fn warm(&self) {
        self.cluster.warm().await;
    }

    async fn ready(&self, context: &ReadyContext) -> Vec<Finding> {
        let mut findings = vec![Finding::from_observed(&context.subject, self.observe(&context.context).await)];
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        // A read failure is already reported by the first finding.
        if self.suspended
            && let Ok((_, object)) = fetch_reconciler(&self.cluster, self.kind, &self.object_ref, deadline).await
        {
            findings.extend(if self.kind == Controller::APPLICATION {
                argo_cd::check_application_set(&self.cluster, &object, deadline).await
            } else {
                check_revert(&self.cluster, &object, &["suspend"], deadline).await
            });
        }
        findings
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        self.observe_state(context).await.unwrap_or_else(FencedReadError::into_observed)
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        self.set_suspended(context, self.suspended).await
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        self.observe_state(context).await.map_or_else(FencedReadError::into_verified, as_verified)
    }

    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        match before["suspended"].as_bool() {
            Some(previous) => self.set_suspended(context, previous).await,
            None => Ok(Failure::refused("it is not known whether it was suspended before").into_not_sent()),
        }
    }
}
