//! `kubernetes.create_job`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kube::api::DynamicObject;
use kube::core::ApiResource;
use serde_json::{Value, json};

use crate::kubernetes::KubernetesCreateJob;
use crate::kubernetes::api::cluster::Cluster;
use crate::kubernetes::api::markers;
use crate::kubernetes::api::object::{ObjectRef, conditions, integer_at, resource, value_at};
use crate::kubernetes::api::tries::{Tried, Tries};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::failure::one_line;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ParameterError, TryAction};
use model::{Applied, Observed, Outputs, Verified};

/// Maximum length of the name prefix. A Job's name becomes a pod label, which is limited to 63 characters.
const MAX_PREFIX_CHARS: usize = 50;

/// Runs a CronJob's Job once per run.
pub struct CreateJob {
    cluster: Cluster,
    cron_job: ObjectRef,
}

enum JobState {
    /// There is none yet, and it would have this name.
    Missing(ObjectRef),
    Running(String),
    Complete(ObjectRef),
    Failed {
        reason: String,
        /// The name of the Job that a retry would create.
        next: Option<ObjectRef>,
    },
}

/// Returns the reason and the message of a condition that is true.
fn find_condition(job: &DynamicObject, condition_type: &str) -> Option<String> {
    let [_, _, reason, message] =
        conditions(job).find(|[kind, status, ..]| *kind == condition_type && *status == "True")?;
    Some(one_line(&format!("{reason}: {message}")))
}

fn job_resource() -> ApiResource {
    resource("batch", "v1", "Job", "jobs")
}

impl CreateJob {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails if `cron_job` is not `namespace/name`.
    pub(crate) fn from_params(params: KubernetesCreateJob, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        let cluster = Cluster::new(params.cluster(), clients);
        Ok(Self { cluster, cron_job: params.cron_job.parse()? })
    }

    async fn fetch_state(&self, context: &ActionContext, deadline: Instant) -> ActionResult<JobState> {
        let prefix: String = self.cron_job.name.chars().take(MAX_PREFIX_CHARS).collect();
        let name = prefix.trim_end_matches(['-', '.']).to_owned();
        let tries = Tries {
            cluster: &self.cluster,
            resource: job_resource(),
            prefix: ObjectRef { namespace: self.cron_job.namespace.clone(), name },
            may_be_followed: |job| find_condition(job, "Failed").is_some(),
        };
        let (job, next) = match tries.fetch(context, deadline).await? {
            Tried::Nothing(first) => return Ok(JobState::Missing(first)),
            Tried::Newest { object, next } => (object, next),
        };
        let job_ref = ObjectRef::from_object(&job);
        if find_condition(&job, "Complete").is_some() {
            return Ok(JobState::Complete(job_ref));
        }
        if let Some(reason) = find_condition(&job, "Failed") {
            return Ok(JobState::Failed { reason: format!("Job {job_ref} failed: {reason}"), next });
        }
        let [active, failed] = ["active", "failed"].map(|count| integer_at(&job, &format!("/status/{count}")));
        Ok(JobState::Running(format!("Job {job_ref}: {active} pods active, {failed} failed")))
    }

    /// Fetches the CronJob, which was a beta resource before Kubernetes 1.21.
    async fn fetch_cron_job(&self, deadline: Instant) -> Result<DynamicObject, Failure> {
        let served = self.cluster.discover_resources("batch/v1", deadline).await?.unwrap_or_default();
        let version = if served.iter().any(|resource| resource.name == "cronjobs") { "v1" } else { "v1beta1" };
        let cron_jobs = resource("batch", version, "CronJob", "cronjobs");
        self.cluster.get(&cron_jobs, &self.cron_job, deadline).await
    }

    /// Builds the Job. It has no owner reference and no TTL after finishing: if it were garbage-collected, recovery
    /// after a crash would create it again.
    fn build_job(context: &ActionContext, job_ref: ObjectRef, cron_job: &DynamicObject) -> DynamicObject {
        let template = value_at(cron_job, "/spec/jobTemplate");
        let mut spec = template["spec"].clone();
        if let Some(spec) = spec.as_object_mut() {
            spec.remove("ttlSecondsAfterFinished");
        }
        let string_pairs = |key: &str| -> Vec<(String, String)> {
            let pairs = template["metadata"][key].as_object().into_iter().flatten();
            pairs.map(|(key, value)| (key.clone(), value.as_str().unwrap_or_default().to_owned())).collect()
        };
        let mut job = DynamicObject::new(&job_ref.name, &job_resource()).data(json!({ "spec": spec }));
        job.metadata.namespace = job_ref.namespace;
        job.metadata.labels = Some(string_pairs("labels").into_iter().collect());
        let manual = ("cronjob.kubernetes.io/instantiate".to_owned(), "manual".to_owned());
        let annotations = string_pairs("annotations").into_iter().chain([manual]).chain(markers::annotations(context));
        job.metadata.annotations = Some(annotations.collect());
        job
    }
}

impl TryAction for CreateJob {
    async fn warm(&self) {
        self.cluster.warm().await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        Ok(match self.fetch_state(context, deadline).await? {
            JobState::Complete(job_ref) => Observed::Done { evidence: format!("Job {job_ref} has completed") },
            JobState::Failed { reason, next: Some(_) } => Observed::Unsuccessful { reason, in_doubt: false },
            JobState::Failed { reason, next: None } => Observed::Impossible { reason },
            JobState::Running(evidence) => Observed::InProgress { evidence },
            JobState::Missing(job_ref) => {
                self.fetch_cron_job(deadline).await?;
                let evidence = format!("Job {job_ref} is not there");
                Observed::NotDone { evidence, before: Value::Null }
            }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let job_ref = match self.fetch_state(context, deadline).await? {
            JobState::Missing(job_ref) | JobState::Failed { next: Some(job_ref), .. } => job_ref,
            _ => return Ok(Applied::Accepted { evidence: "its Job is there already".into() }),
        };
        let cron_job = self.fetch_cron_job(deadline).await?;
        let object = Self::build_job(context, job_ref.clone(), &cron_job);
        self.cluster.create_object(context, &job_resource(), &object, deadline).await?;
        Ok(Applied::Accepted { evidence: format!("Job {job_ref} was created") })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.fetch_state(context, call_deadline(context, READ_TIMEOUT)).await {
            // A Job of this name that belongs to another run is a permanent failure.
            Err(ActionError::NotSent(failure)) if failure.kind == FailureKind::Refused => {
                Verified::Failed { reason: failure.reason }
            }
            Err(error) => error.into_verified(),
            Ok(JobState::Complete(job_ref)) => Verified::Yes {
                evidence: format!("Job {job_ref} has completed"),
                outputs: Outputs::from([("job".to_owned(), job_ref.name)]),
            },
            Ok(JobState::Failed { reason, .. }) => Verified::Failed { reason },
            Ok(JobState::Running(evidence)) => Verified::NotYet { evidence },
            Ok(JobState::Missing(job_ref)) => Verified::NotYet { evidence: format!("Job {job_ref} is not there") },
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
