//! Reads and changes one cluster, through the REST API of any member or else through etcd.
//! <https://patroni.readthedocs.io/en/latest/rest_api.html>

pub(crate) mod access;
pub(crate) mod config;
mod etcd;
pub(crate) mod http;
pub(crate) mod snapshot;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use reqwest::Method;
use serde_json::{Value, json};

use self::access::{Access, config_file, process_environment};
use self::config::{DynamicConfig, diff};
use self::etcd::Etcd;
use self::http::{call, first_success, most_specific, read_urls};
use self::snapshot::{Member, Origin, Snapshot};
use super::settings::PatroniCluster;
use crate::postgres::client::{Session, connect};
use crate::sdk::action::phases::{WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::config::SecretText;
use crate::sdk::host::watched_files::Watched;
use crate::sdk::traits::{ActionContext, ActionResult};

/// Time after which a member counts as silent, where others can be used without it.
pub(crate) const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);
const WAKE_TIMEOUT: Duration = Duration::from_millis(500);

/// The client of one cluster.
pub(crate) struct Client {
    pub(crate) cluster: PatroniCluster,
    pub(crate) clients: Arc<Clients>,
    access: Watched<Arc<Access>>,
}

impl Client {
    pub(crate) fn new(cluster: PatroniCluster, clients: &Arc<Clients>) -> Self {
        Self { cluster, clients: Arc::clone(clients), access: Watched::default() }
    }

    fn access(&self) -> Result<Arc<Access>, Failure> {
        let file = config_file(&self.cluster, process_environment).map(|(path, _)| path);
        self.access.get_or_build(file, || Access::load(&self.cluster, process_environment).map(Arc::new))
    }

    fn etcd(&self) -> Result<Option<Etcd<'_>>, Failure> {
        let Some(settings) = &self.cluster.etcd else { return Ok(None) };
        let access = self.access()?;
        Ok(Some(Etcd { settings, http: access.etcd.client(&self.clients)?, login: access.etcd.login.clone() }))
    }

    /// Calls the REST API at `api`. Only a request with a body needs the login, so no other carries it.
    async fn send(
        &self,
        method: Method,
        api: &str,
        path: &str,
        body: Option<&Value>,
        deadline: Instant,
    ) -> Result<Value, Failure> {
        let (access, operation) = (self.access()?, format!("Patroni: {method} {path}"));
        let mut request = access.api.client(&self.clients)?.request(method, format!("{api}{path}"));
        if let Some(body) = body {
            request = request.json(body);
            if let Some((user, password)) = &access.api.login {
                request = request.basic_auth(user, Some(password));
            }
        }
        call(&operation, request, deadline).await
    }

    /// Returns the status of the member at `api`. It answers without its DCS.
    pub(crate) async fn status(&self, api: &str, deadline: Instant) -> Result<Value, Failure> {
        let status = self.send(Method::GET, api, "/patroni", None, deadline).await?;
        if status["state"].is_string() { Ok(status) } else { Err(Failure::refused("`api` does not lead to Patroni")) }
    }

    /// Returns the configuration of the member at `api`.
    pub(crate) async fn config(&self, api: &str, deadline: Instant) -> Option<DynamicConfig> {
        let config = self.send(Method::GET, api, "/config", None, deadline).await.ok()?;
        config.is_object().then_some(DynamicConfig(config))
    }

    /// Returns the URL of the first member that answers.
    pub(crate) async fn find_api(&self, deadline: Instant) -> Result<String, Failure> {
        let check = |api: String| async move { self.status(&api, deadline).await.map(|_| api) };
        let checks: FuturesUnordered<_> = read_urls(&self.cluster.api)?.into_iter().map(check).collect();
        first_success(checks).await.map_err(most_specific)
    }

    pub(crate) async fn read_from(&self, api: String, deadline: Instant) -> Result<Snapshot, Failure> {
        let no_dcs = |failure: Failure| Failure::new(failure.kind, format!("{failure}; can Patroni reach its DCS?"));
        // `/cluster` comes first, because it refreshes the copy from which `/config` is answered.
        let cluster = self.send(Method::GET, api.as_str(), "/cluster", None, deadline).await.map_err(no_dcs)?;
        let config = self.send(Method::GET, api.as_str(), "/config", None, deadline).await.map_err(no_dcs)?;
        let members = if config.is_object() { Member::from_api(&cluster) } else { None };
        let members = members.ok_or_else(|| Failure::unknown("Patroni: the response does not describe a cluster"))?;
        Ok(Snapshot { members, config: DynamicConfig(config), origin: Origin::Api(api) })
    }

    /// Reads the cluster from etcd, if that is configured.
    pub(crate) async fn read_etcd(&self, deadline: Instant) -> Result<Option<Snapshot>, Failure> {
        let Some(etcd) = self.etcd()? else { return Ok(None) };
        etcd.read(deadline).await.map(Some)
    }

    /// Reads the cluster through a member, or from etcd if none answers.
    pub(crate) async fn read(&self, deadline: Instant) -> Result<Snapshot, Failure> {
        let now = Instant::now();
        let half = now + (deadline.saturating_duration_since(now) / 2).min(MEMBER_TIMEOUT);
        let failure = match self.find_api(if self.cluster.etcd.is_some() { half } else { deadline }).await {
            Ok(api) => return self.read_from(api, deadline).await,
            Err(failure) => failure,
        };
        match self.read_etcd(deadline).await {
            Ok(snapshot) => snapshot.ok_or(failure),
            Err(second) => Err(Failure::new(failure.kind, format!("{failure}; {second}"))),
        }
    }

    /// Sends a patch without a change. It needs the login, and makes the member run its loop at once.
    pub(crate) async fn wake(&self, api: &str, deadline: Instant) -> Result<(), Failure> {
        let nothing = json!({ "failoverd_no_change": null });
        self.send(Method::PATCH, api, "/config", Some(&nothing), deadline).await.map(drop)
    }

    /// Changes the dynamic configuration of `snapshot` to `config`, unless a newer run has changed the cluster.
    pub(crate) async fn update(
        &self,
        context: &ActionContext,
        snapshot: &Snapshot,
        mut config: DynamicConfig,
    ) -> ActionResult<()> {
        if config == snapshot.config {
            return Ok(());
        }
        context.check_epoch("the cluster", snapshot.config.epoch())?;
        config.set_epoch(context.epoch.0);
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        match &snapshot.origin {
            Origin::Api(api) => {
                let patch = diff(&snapshot.config.0, &config.0);
                let permit = context.acquire_permit()?;
                permit.send(self.send(Method::PATCH, api.as_str(), "/config", Some(&patch), deadline)).await?;
            }
            Origin::Etcd { endpoint, revision } => {
                let etcd = self.etcd()?.ok_or_else(|| Failure::refused("`etcd` is not set"))?;
                etcd.write(context, endpoint.as_str(), revision.as_str(), &config, deadline).await?;
            }
        }
        // A member that is not reached reads the change within `loop_wait`.
        let deadline = call_deadline(context, WAKE_TIMEOUT);
        let mut wakes: FuturesUnordered<_> =
            snapshot.members.iter().map(|member| self.wake(&member.api, deadline)).collect();
        while wakes.next().await.is_some() {}
        Ok(())
    }

    /// Has a member write PostgreSQL's configuration again, and load it.
    pub(crate) async fn reload(&self, context: &ActionContext, member: &Member) -> ActionResult<()> {
        let (body, deadline) = (json!({}), call_deadline(context, WRITE_TIMEOUT));
        let permit = context.acquire_permit()?;
        permit.send(self.send(Method::POST, member.api.as_str(), "/reload", Some(&body), deadline)).await?;
        // It reloads at the start of its next loop.
        let _best_effort = self.wake(&member.api, call_deadline(context, WAKE_TIMEOUT)).await;
        Ok(())
    }

    /// Makes a member the leader of a cluster that has none.
    pub(crate) async fn fail_over_to(&self, context: &ActionContext, member: &Member) -> ActionResult<()> {
        let (body, deadline) = (json!({ "candidate": member.name }), call_deadline(context, WRITE_TIMEOUT));
        let permit = context.acquire_permit()?;
        permit.send(self.send(Method::POST, member.api.as_str(), "/failover", Some(&body), deadline)).await?;
        Ok(())
    }

    /// Has a member replace its data with a copy of its leader's.
    pub(crate) async fn reinitialize(&self, context: &ActionContext, member: &Member) -> ActionResult<()> {
        let (body, deadline) = (json!({ "force": false }), call_deadline(context, WRITE_TIMEOUT));
        let permit = context.acquire_permit()?;
        permit.send(self.send(Method::POST, member.api.as_str(), "/reinitialize", Some(&body), deadline)).await?;
        Ok(())
    }

    pub(crate) fn connection_string(&self, member: &Member) -> Result<SecretText, Failure> {
        let password = self.cluster.password.as_ref().map(|secret| secret.read()).transpose();
        let password = password.map_err(|error| Failure::new(FailureKind::Denied, error.to_string()))?;
        Ok(self.access()?.connection_string(&member.host, member.port, password.as_deref()))
    }

    /// Logs in to a member's server.
    pub(crate) async fn connect(&self, member: &Member, deadline: Instant) -> Result<Session, Failure> {
        let url = self.connection_string(member)?;
        let with_name = |failure: Failure| Failure::new(failure.kind, format!("member {}: {failure}", member.name));
        connect(&url, None, deadline).await.map_err(with_name)
    }

    /// Logs in to the server of the leader.
    pub(crate) async fn connect_leader(&self, snapshot: &Snapshot, deadline: Instant) -> Result<Session, Failure> {
        let leader = snapshot.leader().ok_or_else(|| Failure::retryable("the cluster has no leader"))?;
        self.connect(leader, deadline).await
    }

    /// Logs in to the servers of all members, and returns the results in the order of the members.
    pub(crate) async fn connect_all(&self, snapshot: &Snapshot, deadline: Instant) -> Vec<Result<Session, Failure>> {
        let deadline = deadline.min(Instant::now() + MEMBER_TIMEOUT);
        let logins: Vec<_> = snapshot.members.iter().map(|member| self.connect(member, deadline)).collect();
        futures::future::join_all(logins).await
    }
}
