//! Probes a CloudNativePG cluster by SQL, and reads its `Cluster` resource for the epoch, and if PostgreSQL does not
//! respond.

use std::pin::pin;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::phase::Phase;
use super::resource::ClusterObject;
use super::settings::CloudnativepgProbe;
use crate::kubernetes::api::markers;
use crate::kubernetes::probe_session::{Session, path_segment};
use crate::postgres::PostgresProbe;
use crate::postgres::probe::{POSTGRES_CAUSES, Postgres};
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::probe::causes::{CONNECTION, LOCAL, degraded, down, unknown};
use crate::sdk::probe::manager_epoch::ManagerEpoch;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::stage::StageTracker;
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::sync::lock;
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters, Requirements};
use model::{Cause, CauseKind, HumanDuration, ProbeFacts, ProbeObservation, Role, Symptom};

/// The time that a restart gets after its smart shutdown, for the fast shutdown and the start.
const RESTART_MARGIN: Duration = Duration::from_secs(30);

/// See [`CloudnativepgProbe`].
struct Cloudnativepg {
    sql: Postgres,
    api: Session,
    path: String,
    timeout: Duration,
    epoch: ManagerEpoch,
    /// The first attempt that found a restart since PostgreSQL last answered.
    restarting_since: Mutex<Option<Instant>>,
}

/// Returns the observation of a cluster whose PostgreSQL was stopped on purpose.
fn observe_stopped(state: &ClusterObject, latency: Duration) -> Option<ProbeObservation> {
    if state.is_replica() {
        let demoting = || ProbeError::local(CauseKind::MaintenancePending, "the cluster is being demoted").into();
        return state.is_demoting().then(demoting);
    }
    (state.is_fenced() && state.ready_instances() == 0).then(|| ProbeObservation::Up {
        latency,
        facts: Some(Box::new(ProbeFacts { role: Some(Role::Primary), read_only: Some(true), ..ProbeFacts::default() })),
        degraded: Some(Cause::new(CauseKind::NotServing, "all instances are fenced".to_owned())),
    })
}

impl Cloudnativepg {
    /// Reads the Cluster within a part of the probe's timeout. A failure of the API server proves nothing.
    async fn fetch_state(&self) -> Option<ClusterObject> {
        let deadline = Instant::now() + self.timeout.mul_f32(0.4);
        // With a tracker of its own, the wait does not change the cause of a timeout of the SQL check.
        let stage = StageTracker::default();
        let read = stage.scope(self.api.get_json(&self.path, "`get` on clusters.postgresql.cnpg.io", deadline));
        let object = tokio::time::timeout_at(deadline.into(), read).await.ok()?.ok()?;
        serde_json::from_value(object).ok().map(ClusterObject)
    }

    async fn fetch_epoch(&self) -> Option<u64> {
        markers::epoch(&self.fetch_state().await?.0.metadata).ok()
    }

    /// Returns the observation of a primary that does not answer because the operator restarts it.
    fn observe_restart(&self, state: &ClusterObject, started: Instant) -> Option<ProbeObservation> {
        if state.is_replica() || state.phase() != Phase::Restarting {
            return None;
        }
        let elapsed = lock(&self.restarting_since).get_or_insert(started).elapsed();
        let limit = state.smart_shutdown_timeout() + RESTART_MARGIN;
        let mut facts = ProbeFacts { role: Some(Role::Primary), ..ProbeFacts::default() };
        facts.set(Symptom::Restarting);
        let (facts, phase) = (Some(Box::new(facts)), state.describe());
        Some(if elapsed < limit {
            let cause = Cause::new(CauseKind::NotServing, format!("the operator restarts it; {phase}"));
            ProbeObservation::Up { latency: started.elapsed(), facts, degraded: Some(cause) }
        } else {
            let text = format!("its restart has not ended within {}; {phase}", HumanDuration(limit));
            ProbeObservation::Down { cause: Cause::new(CauseKind::Unhealthy, text), facts }
        })
    }

    async fn check(&self, started: Instant) -> ProbeObservation {
        let mut sql = pin!(Prober::attempt(&self.sql));
        let mut result = tokio::time::timeout(self.timeout / 2, sql.as_mut()).await.ok();
        let mut state = pin!(self.fetch_state());
        let state = loop {
            if let Some(observation) =
                result.take_if(|observation| !matches!(observation, ProbeObservation::Down { .. }))
            {
                if matches!(observation, ProbeObservation::Up { .. }) {
                    *lock(&self.restarting_since) = None;
                }
                return observation;
            }
            // A load balancer without endpoints may drop packets, so the SQL check can still be waiting.
            tokio::select! {
                observation = sql.as_mut(), if result.is_none() => result = Some(observation),
                state = state.as_mut() => break state,
            }
        };
        let explain = |state: ClusterObject| {
            observe_stopped(&state, started.elapsed()).or_else(|| self.observe_restart(&state, started))
        };
        match state.and_then(explain).or(result) {
            Some(observation) => observation,
            None => sql.await,
        }
    }
}

impl Prober for Cloudnativepg {
    async fn attempt(&self) -> ProbeObservation {
        let started = Instant::now();
        let mut observation = self.check(started).await;
        self.epoch.report(&mut observation, started + self.timeout.mul_f32(0.7), Box::pin(self.fetch_epoch())).await;
        observation
    }
}

const CLUSTER_CAUSES: &[CauseRow] = &[
    degraded(
        CauseKind::NotServing,
        "all instances of the primary cluster are fenced, or the operator restarts the primary",
    ),
    down(CauseKind::Unhealthy, "that restart has outlasted its timeout"),
    unknown(CauseKind::MaintenancePending, "the operator has stopped PostgreSQL to demote the cluster"),
];

impl CloudnativepgProbe {
    /// Returns the settings of the check by SQL.
    pub(crate) fn sql_probe(&self) -> PostgresProbe {
        PostgresProbe {
            url: self.url.clone(),
            expect: None,
            query: None,
            max_lag: None,
            max_lag_bytes: None,
            ca_file: None,
        }
    }
}

impl ProbeParameters for CloudnativepgProbe {
    const ABOUT: &'static str = "Checks a CloudNativePG cluster, its role and its replication lag.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CLUSTER_CAUSES, POSTGRES_CAUSES, CONNECTION, LOCAL];

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn url(&self) -> Option<&SecretText> {
        Some(&self.url)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.validate(at, report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        let segments =
            self.cluster.split_once('/').and_then(|(namespace, name)| path_segment(namespace).zip(path_segment(name)));
        let (namespace, name) =
            segments.ok_or_else(|| ProbeBuildError::new("cluster", "is not of the form namespace/name"))?;
        Ok(Box::new(Cloudnativepg {
            sql: Postgres::new(&self.sql_probe(), context)?,
            api: Session::new(self.cluster(), context),
            path: format!("/apis/postgresql.cnpg.io/v1/namespaces/{namespace}/clusters/{name}"),
            timeout: context.timeout,
            epoch: ManagerEpoch::default(),
            restarting_since: Mutex::default(),
        }))
    }
}
