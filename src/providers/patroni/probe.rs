//! Probes a Patroni cluster through whichever member leads it.
//!
//! A primary is recognized by SQL alone, so the cluster stays up while Patroni or its DCS is not. Only Patroni can tell
//! the leader of a standby cluster from a replica of a cluster that has lost its primary.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use futures::stream::FuturesUnordered;

use super::client::Client;
use super::client::config::DynamicConfig;
use super::client::http::{first_success, read_urls};
use super::client::snapshot::Snapshot;
use super::settings::PatroniProbe;
use crate::postgres::PostgresProbe;
use crate::postgres::probe::{POSTGRES_CAUSES, Postgres};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::failure::TLS_ALERT;
use crate::sdk::probe::causes::{CONNECTION, LOCAL, down, unknown};
use crate::sdk::probe::manager_epoch::ManagerEpoch;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::dial::dial;
use crate::sdk::prober::stage::StageTracker;
use crate::sdk::prober::{ProbeBuildError, ProbeContext, check_role, distance, observation_with_facts};
use crate::sdk::sync::lock;
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters};
use model::{CauseKind, Health, HumanDuration, ProbeFacts, ProbeObservation, Role, Symptom};

const CAUSES: &[CauseRow] = &[
    down(CauseKind::WrongRole, "the cluster has no leader, or the leader does not have the role `expect`"),
    unknown(CauseKind::ControlPlane, "Patroni is changing the leader's role, or its REST API cannot be used"),
];

impl ProbeParameters for PatroniProbe {
    const ABOUT: &'static str = "Checks the leader of a Patroni cluster, its role and its position.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, POSTGRES_CAUSES, CONNECTION, LOCAL];

    fn url(&self) -> Option<&SecretText> {
        self.cluster.api.first()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.cluster.validate(&at.key("cluster"), report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(ClusterProbe {
            client: Client::new(self.cluster.clone(), &context.clients.apis),
            expect: self.expect,
            manager_only: self.manager_only,
            context: context.clone(),
            servers: Mutex::default(),
            leader: Mutex::default(),
            epoch: ManagerEpoch::default(),
            config: Mutex::default(),
        }))
    }
}

/// The server of a member.
struct MemberEndpoint {
    api: String,
    url: SecretText,
    probe: Postgres,
}

/// A server and its state.
type Checked = (Arc<MemberEndpoint>, ProbeObservation);

struct ClusterProbe {
    client: Client,
    expect: Option<Role>,
    manager_only: bool,
    context: ProbeContext,
    /// The members that Patroni last reported.
    servers: Mutex<Vec<Arc<MemberEndpoint>>>,
    /// The member that last led.
    leader: Mutex<Option<Arc<MemberEndpoint>>>,
    epoch: ManagerEpoch,
    /// The configuration as it was last read, with the epoch.
    config: Mutex<DynamicConfig>,
}

fn role(observation: &ProbeObservation) -> Option<Role> {
    observation.facts()?.role
}

fn state_of(server: &Arc<MemberEndpoint>, checked: Vec<Checked>) -> Option<ProbeObservation> {
    checked.into_iter().find(|(other, _)| Arc::ptr_eq(server, other)).map(|(_, observation)| observation)
}

/// Returns the state of a cluster without a primary whose Patroni cannot be asked: that of its servers if none answers.
fn without_patroni(checked: Vec<Checked>, error: ProbeError) -> ProbeObservation {
    let any_answers = checked.iter().any(|(_, state)| state.health() == Health::Up);
    if any_answers {
        return error.into();
    }
    let states = checked.into_iter().map(|(_, state)| state);
    states.max_by_key(|state| state.health() == Health::Unknown).unwrap_or_else(|| error.into())
}

/// Corrects the facts of a leader in recovery by what only Patroni knows.
fn apply_config(facts: &mut ProbeFacts, config: &DynamicConfig) {
    if facts.role != Some(Role::Replica) || facts.streaming == Some(true) {
        return;
    }
    if config.is_detached() || config.is_paused() {
        facts.symptoms.remove(&Symptom::ReplicationBroken);
    }
    if config.is_detached() {
        // It follows nobody: its recovery is the fence of a primary.
        *facts = ProbeFacts {
            role: Some(Role::Primary),
            read_only: Some(true),
            streaming: None,
            lag: None,
            missing: None,
            to_replay: None,
            replay_time: None,
            source: None,
            follower: None,
            ..std::mem::take(facts)
        };
    }
}

/// Attributes a failed call of a server that accepts connections.
fn classify(failure: Failure, deadline: Instant) -> ProbeError {
    match failure.kind {
        FailureKind::Unknown if Instant::now() >= deadline => ProbeError::target(CauseKind::Timeout, failure.reason),
        // A TLS alert rejects the client's certificate.
        FailureKind::Unknown if failure.code.as_deref() != Some(TLS_ALERT) => {
            ProbeError::target(CauseKind::ConnectionReset, failure.reason)
        }
        FailureKind::Denied => ProbeError::local(CauseKind::LocalCredentials, failure.reason),
        _ => ProbeError::local(CauseKind::ControlPlane, failure.reason),
    }
}

impl ClusterProbe {
    /// Runs one of several concurrent checks until `deadline`. Each needs its own stage to attribute its timeout.
    async fn bounded<T>(&self, deadline: Instant, check: impl Future<Output = T>) -> Result<T, ProbeError> {
        let tracker = StageTracker::default();
        let result = distance::timeout_at(deadline, tracker.scope(check)).await;
        result.map_err(|_| tracker.timed_out(self.context.timeout))
    }

    async fn check_server(&self, server: &MemberEndpoint, deadline: Instant) -> ProbeObservation {
        self.bounded(deadline, Box::pin(Prober::attempt(&server.probe))).await.unwrap_or_else(ProbeObservation::from)
    }

    /// Checks the member that last led. Returns `None` if it may no longer lead, and there is time to search.
    async fn check_known_leader(&self, deadline: Instant) -> Option<ProbeObservation> {
        let leader = lock(&self.leader).clone()?;
        let observation = self.check_server(&leader, deadline).await;
        let still_leads = match role(&observation) {
            Some(Role::Replica) => self
                .client
                .status(&leader.api, distance::extended(deadline))
                .await
                .is_ok_and(|status| status["role"] == "standby_leader"),
            role => role.is_some(),
        };
        if still_leads {
            return Some(observation);
        }
        *lock(&self.leader) = None;
        (Instant::now() >= distance::extended(deadline)).then_some(observation)
    }

    async fn check_primary(&self, server: Arc<MemberEndpoint>, deadline: Instant) -> Result<Checked, Checked> {
        let observation = self.check_server(&server, deadline).await;
        if role(&observation) == Some(Role::Primary) { Ok((server, observation)) } else { Err((server, observation)) }
    }

    /// Searches the known members for a primary. The error has the state of each.
    async fn find_primary(&self, deadline: Instant) -> Result<Checked, Vec<Checked>> {
        let servers = lock(&self.servers).clone();
        let checks: FuturesUnordered<_> =
            servers.into_iter().map(|server| self.check_primary(server, deadline)).collect();
        first_success(checks).await
    }

    fn remember_leader(&self, (server, observation): Checked) -> ProbeObservation {
        *lock(&self.leader) = Some(server);
        observation
    }

    async fn dial_api(&self, api: String, deadline: Instant) -> Result<(), ProbeError> {
        let url =
            url::Url::parse(&api).map_err(|_| ProbeError::local(CauseKind::LocalSettings, "`api` is not a URL"))?;
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let port = url.port_or_known_default().unwrap_or_default();
        self.bounded(deadline, dial(&self.context.clients.names, host, port)).await?.map(drop)
    }

    /// Returns the URL of a member that answers.
    async fn find_api(&self, deadline: Instant) -> Result<String, ProbeError> {
        // Unlike the HTTP client, `dial` tells a failure of the local resolver or network from one of the target.
        let urls = read_urls(&self.client.cluster.api).map_err(|failure| classify(failure, deadline))?;
        let dials: FuturesUnordered<_> = urls.into_iter().map(|api| self.dial_api(api, deadline)).collect();
        first_success(dials).await.map_err(|errors| {
            let error = errors.into_iter().max_by_key(|error| error.ours);
            error.unwrap_or_else(|| ProbeError::local(CauseKind::LocalSettings, "`api` is empty"))
        })?;
        let found = self.client.find_api(distance::extended(deadline)).await;
        found.inspect(|_| distance::record_answer()).map_err(|failure| classify(failure, deadline))
    }

    /// Replaces the known members, keeping their connections, and returns the leader.
    fn update_members(&self, snapshot: &Snapshot) -> Result<Option<Arc<MemberEndpoint>>, ProbeError> {
        let known = lock(&self.servers).clone();
        let (mut servers, mut leader) = (Vec::new(), None);
        for member in snapshot.members.iter().filter(|member| !member.host.is_empty()) {
            let url = self.client.connection_string(member);
            let url = url.map_err(|failure| ProbeError::local(CauseKind::LocalCredentials, failure.reason))?;
            let server = match known.iter().find(|server| server.url == url && server.api == member.api) {
                Some(server) => Arc::clone(server),
                None => {
                    let settings = PostgresProbe {
                        url: url.clone(),
                        expect: None,
                        query: None,
                        max_lag: None,
                        max_lag_bytes: None,
                        ca_file: None,
                    };
                    let probe = Postgres::new(&settings, &self.context);
                    let probe =
                        probe.map_err(|error| ProbeError::local(CauseKind::LocalSettings, error.to_string()))?;
                    Arc::new(MemberEndpoint { api: member.api.clone(), url, probe })
                }
            };
            if member.is_leader {
                leader = Some(Arc::clone(&server));
            }
            servers.push(server);
        }
        *lock(&self.servers) = servers;
        Ok(leader)
    }

    /// Returns the member that Patroni names as the leader, and the cluster's configuration.
    async fn ask_patroni(&self, deadline: Instant) -> Result<(Option<Arc<MemberEndpoint>>, DynamicConfig), ProbeError> {
        let api = self.find_api(deadline).await?;
        let snapshot = self.client.read_from(api, distance::extended(deadline)).await.map_err(|failure| {
            // Without its DCS, Patroni demotes the primary and promotes no other.
            let has_members = !lock(&self.servers).is_empty();
            match has_members {
                true => ProbeError::target(CauseKind::WrongRole, format!("no member is a primary; {failure}")),
                false => ProbeError::local(CauseKind::ControlPlane, failure.reason),
            }
        })?;
        distance::record_answer();
        Ok((self.update_members(&snapshot)?, snapshot.config))
    }

    /// Asks the known members and Patroni at the same time, because either may hang. No server is checked twice.
    async fn search(&self, deadline: Instant) -> ProbeObservation {
        let mut by_sql = pin!(self.find_primary(deadline));
        let mut by_api = pin!(self.ask_patroni(deadline));
        let (others, api) = tokio::select! {
            sql = &mut by_sql => match sql {
                Ok(primary) => return self.remember_leader(primary),
                Err(others) => (others, by_api.await),
            },
            api = &mut by_api => match by_sql.await {
                Ok(primary) => return self.remember_leader(primary),
                Err(others) => (others, api),
            },
        };
        let (leader, config) = match api {
            Ok(answer) => answer,
            Err(error) => return without_patroni(others, error),
        };
        let in_transition = |detail: &str| ProbeObservation::unknown(CauseKind::ControlPlane, detail);
        let observation = match &leader {
            None => ProbeObservation::down(CauseKind::WrongRole, "the cluster has no leader"),
            Some(leader) => match state_of(leader, others) {
                Some(observation) => observation,
                None => self.check_server(leader, deadline).await,
            },
        };
        match (role(&observation), leader) {
            (Some(Role::Replica), _) if !config.is_standby() => in_transition("its leader is not promoted yet"),
            (Some(_), Some(leader)) => self.remember_leader((leader, observation)),
            _ if config.is_detached() => in_transition("it is being demoted"),
            _ => observation,
        }
    }

    async fn fetch_epoch(&self, api: &str, deadline: Instant) -> Option<u64> {
        let config = self.client.config(api, deadline).await?;
        let epoch = config.epoch();
        *lock(&self.config) = config;
        Some(epoch)
    }

    /// Checks that the configuration can be read. etcd is asked first, because it returns before the members.
    async fn check_manager(&self, started: Instant, deadline: Instant) -> Result<(), ProbeError> {
        if let Ok(Some(_)) = self.client.read_etcd(started + self.context.timeout / 2).await {
            return Ok(());
        }
        let api = self.find_api(deadline).await?;
        self.client
            .read_from(api, distance::extended(deadline))
            .await
            .map(drop)
            .map_err(|failure| classify(failure, deadline))
    }
}

impl Prober for ClusterProbe {
    async fn attempt(&self) -> ProbeObservation {
        let started = Instant::now();
        // The runner ends the attempt at the timeout, without the cause.
        let deadline = started + self.context.timeout.mul_f32(0.9);
        if self.manager_only {
            let checked = self.check_manager(started, deadline).await;
            return checked.map_or_else(ProbeObservation::from, |()| ProbeObservation::up(started.elapsed()));
        }
        // A search would add to the load of a leader that is only slow, so it waits until a check has failed.
        let mut observation = match self.check_known_leader(deadline).await {
            Some(observation) => observation,
            None => Box::pin(self.search(deadline)).await,
        };
        let leader = lock(&self.leader).clone();
        if let Some(leader) = leader {
            let deadline = distance::extended(started + self.context.timeout.mul_f32(0.7));
            self.epoch.report(&mut observation, deadline, Box::pin(self.fetch_epoch(&leader.api, deadline))).await;
            if let ProbeObservation::Up { facts: Some(facts), .. } = &mut observation {
                apply_config(facts, &lock(&self.config));
            }
        }
        match check_role(self.expect, role(&observation)) {
            Ok(()) => observation,
            Err(error) => {
                observation_with_facts(Err(error), observation.facts().cloned().unwrap_or_default(), started.elapsed())
            }
        }
    }
}
