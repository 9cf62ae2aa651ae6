//! Probes the status that RDS reports for a DB instance or DB cluster.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use aws_sdk_rds::types::{DbCluster, DbInstance, GlobalCluster, PendingMaintenanceAction};

use super::cluster::membership::Membership;
use super::events::RepairEvents;
use super::instance::fence;
use super::status::{
    Availability, Replication, availability, is_repairing, is_serving, parent_cluster, replication_source,
};
use super::tags::tagged_epoch;
use super::{RdsProbe, listing};
use crate::aws::cloudwatch::replica_lag::LagMetric;
use crate::aws::local_failover::LocalFailover;
use crate::aws::probe_client::{AwsProbeClient, for_probe};
use crate::sdk::config::ServerName;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::failure::one_line;
use crate::sdk::probe::causes::{CONTROL_PLANE, LOCAL, degraded, down, unknown};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::{ProbeBuildError, ProbeContext, read_server_name};
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters, Requirements};
use model::{Cause, CauseKind, Epoch, HumanDuration, Lag, ProbeFacts, ProbeObservation, Role, Symptom};

/// The causes that this probe can report.
const CAUSES: &[CauseRow] = &[
    down(CauseKind::Unhealthy, "the status means that the database does not work, or the cluster has no instances"),
    degraded(CauseKind::Unhealthy, "the database works but may be interrupted, or a replica does not replicate"),
    unknown(CauseKind::Protocol, "the status does not show whether the database works"),
    degraded(CauseKind::MaintenancePending, "with `pending_maintenance`: maintenance is scheduled"),
    down(CauseKind::NotFound, "the instance or cluster does not exist"),
];

impl ProbeParameters for RdsProbe {
    const ABOUT: &'static str = "Checks the status that Amazon RDS reports for a database.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, LOCAL, CONTROL_PLANE];
    const CLOUD: Option<(&'static str, u32)> = Some(("rds", 10));

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.validate(at, report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Rds::new(self, context)?))
    }
}

/// See [`RdsProbe`].
pub(crate) struct Rds {
    account: AwsProbeClient,

    /// True while reading the lag fails, so that the failure is logged only once.
    lag_read_failing: AtomicBool,
    events: RepairEvents,
    target: Target,
    region: String,
    global_cluster: Option<String>,
    pending_maintenance: bool,
}

/// The resource that is probed.
enum Target {
    Instance(ServerName),
    Cluster(String),
}

/// The state of the resource as RDS reports it.
struct DatabaseState {
    /// The kind and name of the resource, for messages.
    label: String,
    status: String,
    arn: String,
    /// True for a cluster without instances, which accepts no connections whatever its status.
    has_no_instances: bool,
    /// True if RDS replaces a failed writer within the region: a Multi-AZ instance, or any cluster.
    fails_over_locally: bool,
    /// The instance that takes the writes, or would.
    writer: Option<String>,
    /// The role and replication facts, without the lag.
    facts: ProbeFacts,
    /// The epoch in the tags. `None` for a cluster without one, because a global failover stores none.
    epoch: Option<u64>,
    /// The reason why a replica is not replicating.
    replication_problem: Option<String>,
    /// The lag metric and the value of its dimension.
    lag_metric: Option<(LagMetric, String)>,
}

impl DatabaseState {
    fn from_instance(name: &str, db_instance: &DbInstance) -> Self {
        let (source, problem) =
            (replication_source(db_instance), Replication::from_instance(db_instance).problem(name));
        let has_replicas = !db_instance.read_replica_db_instance_identifiers().is_empty()
            || !db_instance.read_replica_db_cluster_identifiers().is_empty();
        let mut facts = match source {
            Some(source) => replica_facts(source, problem.is_none()),
            // The description of a cluster member does not include its role.
            None if parent_cluster(db_instance).is_some() => ProbeFacts::default(),
            None => ProbeFacts {
                role: Some(Role::Primary),
                read_only: fence::is_fenced(db_instance).then_some(true),
                // Replicas stay with a renamed instance, and go on replicating, so only the snapshot that has taken
                // its name shows the break. That a replica is listed does not prove that it streams.
                // <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/USER_RenameInstance.html>
                streaming: if has_replicas { None } else { Some(false) },
                ..ProbeFacts::default()
            },
        };
        // `stopped` is a person's doing.
        if matches!(
            Replication::from_instance(db_instance),
            Replication::Ended("terminated") | Replication::Interrupted("error")
        ) {
            facts.set(Symptom::ReplicationBroken);
        }
        let id = db_instance.db_instance_identifier().unwrap_or(name);
        Self {
            label: format!("instance {name}"),
            status: db_instance.db_instance_status().unwrap_or_default().to_owned(),
            arn: db_instance.db_instance_arn().unwrap_or_default().to_owned(),
            has_no_instances: false,
            fails_over_locally: db_instance.multi_az() == Some(true),
            writer: Some(id.to_owned()),
            facts,
            epoch: Some(tagged_epoch(db_instance.tag_list())),
            lag_metric: source.map(|_| (LagMetric::ReadReplica, id.to_owned())),
            replication_problem: if source.is_some() { problem } else { None },
        }
    }

    fn from_cluster(name: &str, db_cluster: &DbCluster) -> Self {
        let source = db_cluster.replication_source_identifier().filter(|source| !source.is_empty());
        let problem = if source.is_some() { Replication::from_cluster(db_cluster).problem(name) } else { None };
        let is_global = db_cluster.global_cluster_identifier().is_some_and(|global| !global.is_empty());
        let id = db_cluster.db_cluster_identifier().unwrap_or(name);
        let writer = db_cluster.db_cluster_members().iter().find(|member| member.is_cluster_writer() == Some(true));
        Self {
            label: format!("cluster {name}"),
            status: db_cluster.status().unwrap_or_default().to_owned(),
            arn: db_cluster.db_cluster_arn().unwrap_or_default().to_owned(),
            // Aurora Serverless v1 lists no instances.
            has_no_instances: db_cluster.db_cluster_members().is_empty()
                && db_cluster.engine_mode() != Some("serverless"),
            fails_over_locally: true,
            writer: writer.and_then(|writer| writer.db_instance_identifier()).map(str::to_owned),
            facts: source.map(|source| replica_facts(source, problem.is_none())).unwrap_or_default(),
            epoch: Some(tagged_epoch(db_cluster.tag_list())).filter(|epoch| *epoch > 0),
            // The primary of a global database has no datapoints.
            lag_metric: is_global.then(|| (LagMetric::AuroraGlobal, id.to_owned())),
            replication_problem: problem,
        }
    }

    /// Takes the role from the global database. A detached cluster accepts writes, and no secondary follows it.
    fn with_membership(self, name: &str, membership: &Membership<'_>) -> Self {
        match *membership {
            Membership::Primary | Membership::Detached => Self {
                facts: ProbeFacts {
                    role: Some(Role::Primary),
                    streaming: matches!(membership, Membership::Detached).then_some(false),
                    ..ProbeFacts::default()
                },
                replication_problem: None,
                lag_metric: None,
                ..self
            },
            Membership::Secondary { primary, is_synchronized } => Self {
                facts: ProbeFacts { source: primary.map(str::to_owned), ..replica_facts("", is_synchronized) },
                replication_problem: (!is_synchronized).then(|| format!("{name} is not synchronized with its primary")),
                lag_metric: Some((LagMetric::AuroraGlobal, name.to_owned())),
                ..self
            },
        }
    }
}

fn replica_facts(source: &str, is_replicating: bool) -> ProbeFacts {
    ProbeFacts {
        role: Some(Role::Replica),
        source: Some(source.to_owned()),
        streaming: Some(is_replicating),
        ..ProbeFacts::default()
    }
}

impl Rds {
    /// Creates the probe.
    ///
    /// # Errors
    /// Fails unless exactly one of `instance` and `cluster` is set.
    pub(crate) fn new(config: &RdsProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        let target = match (&config.instance, &config.cluster) {
            (Some(instance), None) => Target::Instance(instance.clone()),
            (None, Some(cluster)) => Target::Cluster(cluster.clone()),
            _ => return Err(ProbeBuildError::new("rds", "set exactly one of `instance` and `cluster`")),
        };
        let account = AwsProbeClient::for_service(context, &config.region, "rds");
        Ok(Self {
            account,
            lag_read_failing: AtomicBool::new(false),
            events: RepairEvents::default(),
            target,
            region: config.region.clone(),
            global_cluster: config.global_cluster.clone(),
            pending_maintenance: config.pending_maintenance,
        })
    }

    async fn fetch_state(&self, deadline: Instant) -> Result<DatabaseState, ProbeError> {
        let (clients, region) = (&self.account.clients, &self.region);
        match &self.target {
            Target::Instance(name) => {
                let name = read_server_name(name).await?;
                let description = for_probe(listing::fetch::<DbInstance>(clients, region, &name, deadline)).await?;
                Ok(DatabaseState::from_instance(&name, &description))
            }
            Target::Cluster(name) => {
                let cluster = for_probe(listing::fetch::<DbCluster>(clients, region, name, deadline));
                let Some(global) = &self.global_cluster else {
                    return Ok(DatabaseState::from_cluster(name, &*cluster.await?));
                };
                let global = for_probe(listing::fetch::<GlobalCluster>(clients, region, global, deadline));
                let (cluster, global) = tokio::join!(cluster, global);
                let state = DatabaseState::from_cluster(name, &*cluster?);
                // The cluster exists, so a global database that is not found is no outage.
                let global = global.map_err(ProbeError::into_local)?;
                Ok(state.with_membership(name, &Membership::of(&global, region, name)))
            }
        }
    }

    /// Returns a cause if the resource has scheduled maintenance.
    async fn scheduled_maintenance(&self, arn: &str, deadline: Instant) -> Result<Option<Cause>, ProbeError> {
        let clients = self.account.clients(deadline).await?;
        let request = clients
            .api(aws_sdk_rds::Client::new)
            .describe_pending_maintenance_actions()
            .resource_identifier(arn)
            .send();
        let response = self.account.fetch("rds DescribePendingMaintenanceActions", deadline, request).await?;
        let resources = response.pending_maintenance_actions().iter();
        let matching = resources.filter(|resource| resource.resource_identifier() == Some(arn));
        let scheduled: Vec<String> = matching
            .flat_map(|resource| resource.pending_maintenance_action_details())
            .filter_map(describe_scheduled)
            .collect();
        Ok((!scheduled.is_empty()).then(|| Cause::new(CauseKind::MaintenancePending, scheduled.join("; "))))
    }

    /// Returns the lag of a replicating replica. A CloudWatch error leaves the lag unknown and does not affect the
    /// health.
    async fn read_lag(&self, state: &DatabaseState, deadline: Instant) -> Option<Lag> {
        let (metric, id) = state.lag_metric.as_ref()?;
        if state.replication_problem.is_some() {
            return None;
        }
        let result = metric.read(&self.account, id, deadline).await;
        let failed_before = self.lag_read_failing.swap(result.is_err(), Ordering::Relaxed);
        result.unwrap_or_else(|fault| {
            if let Some(cause) = ProbeObservation::from(fault).cause()
                && !failed_before
            {
                tracing::warn!("the replication lag of {} is unknown: {}", state.label, cause.detail);
            }
            None
        })
    }

    async fn check(&self, started: Instant) -> Result<ProbeObservation, ProbeError> {
        let deadline = self.account.read_deadline();
        let state = self.fetch_state(deadline).await?;
        let health = self.evaluate_health(&state, deadline).await;
        let latency = started.elapsed();
        let local_failover = self.read_local_failover(&state, deadline).await;
        let degraded = match (health.map_err(ProbeObservation::from), local_failover) {
            (Ok(degraded), _) => degraded,
            (Err(ProbeObservation::Down { cause, .. }), Some(local_failover)) => return Ok(local_failover.down(cause)),
            (Err(failure), _) => return Ok(failure),
        };
        let lag = self.read_lag(&state, deadline).await;
        let mut facts = ProbeFacts { lag, epoch: state.epoch.map(Epoch), ..state.facts };
        if let Some(local_failover) = local_failover {
            facts = local_failover.add_to(facts);
        }
        Ok(ProbeObservation::Up { latency, facts: (facts != ProbeFacts::default()).then(|| Box::new(facts)), degraded })
    }

    /// Returns what RDS does by itself about a failure of a primary.
    async fn read_local_failover(&self, state: &DatabaseState, deadline: Instant) -> Option<LocalFailover> {
        if state.facts.role != Some(Role::Primary) {
            return None;
        }
        let is_repairing = match &state.writer {
            Some(writer) if is_serving(&state.status) => {
                self.events.is_repairing(&self.account, writer, deadline).await
            }
            _ => is_repairing(&state.status),
        };
        Some(LocalFailover { is_automatic: state.fails_over_locally, is_repairing })
    }

    async fn evaluate_health(&self, state: &DatabaseState, deadline: Instant) -> Result<Option<Cause>, ProbeError> {
        let message = format!("RDS reports that {} is {}", state.label, one_line(&state.status));
        let changing = match availability(&state.status) {
            Availability::Unavailable => return Err(ProbeError::target(CauseKind::Unhealthy, message)),
            Availability::Undocumented => {
                let message = format!("{message}, which does not show whether it serves");
                return Err(ProbeError::local(CauseKind::Protocol, message));
            }
            _ if state.has_no_instances => {
                return Err(ProbeError::target(
                    CauseKind::Unhealthy,
                    format!("{message}, and has no instance: it is headless"),
                ));
            }
            Availability::Changing => Some(Cause::new(CauseKind::Unhealthy, message)),
            Availability::Serving => {
                state.replication_problem.as_ref().map(|message| Cause::new(CauseKind::Unhealthy, one_line(message)))
            }
        };
        if changing.is_some() || !self.pending_maintenance {
            return Ok(changing);
        }
        self.scheduled_maintenance(&state.arn, deadline).await
    }
}

/// Describes a maintenance action and its date, or returns `None` if it is not scheduled yet.
fn describe_scheduled(action: &PendingMaintenanceAction) -> Option<String> {
    let date = action
        .current_apply_date()
        .or_else(|| action.auto_applied_after_date())
        .or_else(|| action.forced_apply_date())
        .and_then(|date| jiff::Timestamp::from_second(date.secs()).ok())?;
    Some(format!("{} on {date}", one_line(action.action().unwrap_or("maintenance"))))
}

impl Prober for Rds {
    /// Pending maintenance takes a call for each probe, and those are better spread out.
    fn shares_reads(&self) -> bool {
        !self.pending_maintenance
    }

    async fn attempt(&self) -> ProbeObservation {
        self.check(Instant::now()).await.unwrap_or_else(ProbeObservation::from)
    }
}
