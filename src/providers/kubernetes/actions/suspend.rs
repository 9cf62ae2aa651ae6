//! `kubernetes.suspend` and `kubernetes.resume`.

use std::sync::Arc;

use kube::api::Patch;
use serde_json::{Value, json};

use crate::kubernetes::KubernetesSuspend;
use crate::kubernetes::api::cluster::Cluster;
use crate::kubernetes::api::conflict_retry::Versioned;
use crate::kubernetes::api::markers;
use crate::kubernetes::api::object::{ObjectRef, abbreviate_list, items, value_at};
use crate::kubernetes::gitops::argo_cd;
use crate::kubernetes::gitops::drift::SKIP_RECONCILE;
use crate::kubernetes::gitops::reconciler::{check_revert, fetch_reconciler, is_suspended};
use crate::kubernetes::settings::Controller;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, as_verified, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{Action, ActionContext, ActionResult, ParameterError, ReadyContext, TryAction};
use model::{Applied, Finding, Observed, Verified};

pub(crate) struct Suspend {
    cluster: Cluster,
    kind: Controller,
    object_ref: ObjectRef,
    suspended: bool,
}

impl Suspend {
    pub(crate) fn new(
        params: &KubernetesSuspend,
        suspended: bool,
        clients: Arc<Clients>,
    ) -> Result<Self, ParameterError> {
        let (kind, name) = params.object();
        Ok(Self { cluster: Cluster::new(params.cluster(), clients), kind, object_ref: name.parse()?, suspended })
    }

    fn describe(&self, suspended: bool) -> String {
        format!(
            "{} is {}",
            self.kind.describe(&self.object_ref.to_string()),
            if suspended { "suspended" } else { "active" }
        )
    }

    async fn set_suspended(&self, context: &ActionContext, suspended: bool) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let (resource, object) = fetch_reconciler(&self.cluster, self.kind, &self.object_ref, deadline).await?;
        markers::check_epoch(context, &object)?;
        let mut patch = json!({ "metadata": markers::patch_metadata(context, &object, &[])? });
        if self.kind == Controller::APPLICATION {
            patch["metadata"]["annotations"][SKIP_RECONCILE] = json!(suspended.then_some("true"));
        } else {
            patch["spec"]["suspend"] = json!(suspended);
        }
        if self.kind == Controller::CRON_JOB {
            patch["metadata"]["annotations"][markers::SIZE] = json!(if suspended { "0" } else { "1" });
        }
        self.cluster.patch_object(context, &resource, &self.object_ref, &Patch::Merge(patch), deadline).await?;
        Ok(Applied::Accepted { evidence: self.describe(suspended) })
    }
}

impl Versioned for Suspend {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }
}

impl TryAction for Suspend {
    async fn warm(&self) {
        self.cluster.warm().await;
    }

    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let mut findings = vec![Finding::from_observed(&context.subject, self.observe(&context.context).await)];
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        // A read failure is already reported by the first finding.
        if (self.suspended || self.kind == Controller::CRON_JOB)
            && let Ok((_, object)) = fetch_reconciler(&self.cluster, self.kind, &self.object_ref, deadline).await
        {
            findings.extend(if self.kind == Controller::APPLICATION {
                argo_cd::check_application_set(&self.cluster, &object, deadline).await
            } else {
                check_revert(&self.cluster, &object, &["suspend"], deadline).await
            });
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let (_, object) =
            fetch_reconciler(&self.cluster, self.kind, &self.object_ref, call_deadline(context, READ_TIMEOUT)).await?;
        markers::check_epoch(context, &object)?;
        let current = is_suspended(&object);
        let evidence = self.describe(current);
        let jobs = items(value_at(&object, "/status/active")).iter();
        let jobs: Vec<String> = jobs.filter_map(|job| job["name"].as_str().map(str::to_owned)).collect();
        Ok(if current != self.suspended {
            Observed::NotDone { evidence, before: json!({ "suspended": current }) }
        } else if current && !jobs.is_empty() {
            Observed::InProgress { evidence: format!("{evidence}, but Jobs still run: {}", abbreviate_list(&jobs)) }
        } else {
            Observed::Done { evidence }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        self.set_suspended(context, self.suspended).await
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        self.try_observe(context).await.map(as_verified)
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        match before["suspended"].as_bool() {
            Some(previous) => self.set_suspended(context, previous).await,
            None => Err(Failure::refused("it is not known whether it was suspended before").into()),
        }
    }
}
