//! A mock AWS API: moto, made as strict as the AWS documentation, with fault injection and a call log. The changes to
//! stock moto are in the `moto/` directory.

use std::time::Duration;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::aws::api::USER_AGENT;
use crate::aws::fork_server::ForkedServer;
use crate::child::tail;
use crate::servers::dns::Dns;
use crate::servers::postgres::Postgres;
use crate::{START_TIMEOUT, eventually, http_client, port, scratch_dir};

/// A secret key that must not appear in any output.
pub const SECRET_KEY: &str = "canary-aws-Kx81qv";

/// A delay longer than any test.
pub const HOLD: Duration = Duration::from_secs(3600);

/// One running AWS API, for all services and regions of account 123456789012.
pub struct Moto {
    port: u16,
    server: Option<ForkedServer>,
    dir: TempDir,
}

/// The effect of a fault. The `SuccessThen...` kinds execute the call first, so the caller cannot know the outcome.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultKind {
    /// 400 Throttling, "Rate exceeded".
    Throttle,
    /// 403 AccessDenied.
    AccessDenied,
    /// 403 ExpiredToken.
    ExpiredToken,
    /// Any error: see [`Fault::error`].
    Error,
    /// 500 InternalFailure.
    #[serde(rename = "error500")]
    Error500,
    /// 503 ServiceUnavailable.
    #[serde(rename = "error503")]
    Error503,
    /// A load balancer's HTML page instead of an API error.
    #[serde(rename = "html502")]
    Html502,
    /// Closes the connection without responding or executing the call.
    Reset,
    /// Does not respond until the rule is cleared or its duration expires. The call is not executed.
    Hang,
    /// Delays the response (default 5 s).
    Slow,
    /// Executes the call, then returns 500.
    #[serde(rename = "success_then_500")]
    SuccessThen500,
    /// Executes the call, then never responds.
    SuccessThenTimeout,
    /// Executes the call, then closes the connection without responding.
    SuccessThenReset,
}

/// A fault injection rule. Filters that are not set match every call.
#[derive(Clone, Debug, Serialize)]
pub struct Fault {
    kind: FaultKind,
    #[serde(skip_serializing_if = "Option::is_none")]
    service: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    region: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    action: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    contains: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    times: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    seconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    per_second: Option<u32>,
}

impl Fault {
    /// Creates a rule that affects every call until it is cleared.
    pub fn new(kind: FaultKind) -> Self {
        Self {
            kind,
            service: None,
            region: None,
            action: None,
            contains: None,
            times: None,
            seconds: None,
            code: None,
            status: None,
            per_second: None,
        }
    }

    /// Creates a rule that returns this error in the service's own format.
    pub fn error(status: u16, code: &str) -> Self {
        Self { code: Some(code.to_owned()), status: Some(status), ..Self::new(FaultKind::Error) }
    }

    /// Only this service, by its signing name: `rds`, `route53`, `sns`, ...
    pub fn service(mut self, service: &str) -> Self {
        self.service = Some(service.to_owned());
        self
    }

    /// Only this region. Route 53 is signed for us-east-1.
    pub fn region(mut self, region: &str) -> Self {
        self.region = Some(region.to_owned());
        self
    }

    /// Only this action, e.g. `PromoteReadReplica`.
    pub fn action(mut self, action: &str) -> Self {
        self.action = Some(action.to_owned());
        self
    }

    /// Only requests whose path or body contains this text, e.g. an identifier.
    pub fn contains(mut self, text: &str) -> Self {
        self.contains = Some(text.to_owned());
        self
    }

    /// Only this many calls.
    pub fn times(mut self, times: u32) -> Self {
        self.times = Some(times);
        self
    }

    /// Only calls that exceed this rate per second.
    pub fn above_rate(mut self, per_second: u32) -> Self {
        self.per_second = Some(per_second);
        self
    }

    /// Sets the duration of a hang or delay.
    pub fn duration(mut self, time: Duration) -> Self {
        self.seconds = Some(time.as_secs_f64());
        self
    }
}

/// An API call as recorded by the server.
#[derive(Clone, Debug, Deserialize)]
pub struct Call {
    /// The sequence number of the call.
    pub n: u64,
    /// The arrival time, in seconds since the Unix epoch.
    pub at: f64,
    /// The service's signing name.
    pub service: Option<String>,
    /// The region that it was signed for.
    pub region: Option<String>,
    /// The action, e.g. `PromoteReadReplica`.
    pub action: Option<String>,
    /// The path of the request.
    pub path: String,
    /// Its parameters: a map for query and JSON services, `{query, body}` for others.
    pub params: Value,
    /// The invocation id, which all retries of a call share.
    pub invocation: Option<String>,
    /// The attempt number, starting at 1.
    pub attempt: Option<u32>,
    /// The caller's `User-Agent` header.
    pub user_agent: Option<String>,
    /// The fault that was injected.
    pub fault: Option<String>,
    /// The status that was returned, or would have been without the fault.
    pub status: Option<u16>,
    /// True if moto executed the call, regardless of the response that the caller got.
    #[serde(rename = "carried_out")]
    pub executed: bool,
    /// True if botocore computes the same signature. Only set for requests that failoverd signs without the SDK.
    pub signed: Option<bool>,
}

impl Moto {
    /// Starts the server with empty state.
    pub async fn start() -> Result<Self> {
        let mut this = Self { port: port()?, server: None, dir: scratch_dir("moto")? };
        this.restart_empty().await?;
        Ok(this)
    }

    /// Restarts the server on the same port. All state is in memory and is lost.
    pub async fn restart_empty(&mut self) -> Result<()> {
        self.kill9();
        let log = self.dir.path().join("moto.log");
        self.server = Some(ForkedServer::spawn(self.port, &log).await?);
        let url = self.url_for("/_calls");
        eventually(START_TIMEOUT, "the AWS API to answer", async || {
            http_client().get(&url).send().await?.error_for_status()?;
            Ok(())
        })
        .await
        .with_context(|| tail(&log))
    }

    /// Returns the value for `AWS_ENDPOINT_URL`.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// The port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    fn url_for(&self, path: &str) -> String {
        format!("{}{path}", self.endpoint())
    }

    /// Returns the environment variables that point a client at this server only.
    pub fn env(&self) -> Vec<(String, String)> {
        self.env_through(self.port)
    }

    /// Like `env`, but through another port, e.g. a fault proxy's.
    pub fn env_through(&self, port: u16) -> Vec<(String, String)> {
        let endpoint = format!("http://127.0.0.1:{port}");
        [
            ("AWS_ENDPOINT_URL", endpoint.as_str()),
            ("AWS_ACCESS_KEY_ID", "testing"),
            ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
            ("AWS_REGION", "us-east-1"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
            // Ignore the AWS files in the developer's home directory.
            ("AWS_CONFIG_FILE", "/dev/null"),
            ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"),
            ("NO_PROXY", "127.0.0.1,localhost"),
        ]
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
    }

    /// Posts to a control endpoint of the mock. `moto/server.py` lists the endpoints.
    pub async fn control(&self, path: &str, body: &impl Serialize) -> Result<Value> {
        let response = http_client().post(self.url_for(path)).json(body).timeout(START_TIMEOUT).send().await?;
        let ok = response.status().is_success();
        let value: Value = response.json().await?;
        anyhow::ensure!(ok, "{path}: {value}");
        Ok(value)
    }

    /// Adds a fault rule and returns its id.
    pub async fn inject_fault(&self, fault: Fault) -> Result<u64> {
        let response = self.control("/_fault", &fault).await?;
        response["id"].as_u64().context("a rule has a number")
    }

    /// Removes all fault rules and releases hanging calls.
    pub async fn clear_faults(&self) -> Result<()> {
        http_client().delete(self.url_for("/_fault")).send().await?;
        Ok(())
    }

    /// Returns the number of calls that a rule has affected.
    pub async fn fault_hits(&self, rule: u64) -> Result<u64> {
        let rules: Value = http_client().get(self.url_for("/_fault")).send().await?.json().await?;
        rules
            .as_array()
            .and_then(|entries| entries.iter().find(|r| r["id"] == rule))
            .and_then(|r| r["hits"].as_u64())
            .context("no such rule")
    }

    /// Returns all calls in order, except those made by the test's own helpers.
    pub async fn calls(&self) -> Result<Vec<Call>> {
        let mut calls: Vec<Call> = http_client().get(self.url_for("/_calls")).send().await?.json().await?;
        calls.retain(|call| call.user_agent.as_deref() != Some(USER_AGENT));
        Ok(calls)
    }

    /// Returns the calls of one action.
    pub async fn calls_of(&self, action: &str) -> Result<Vec<Call>> {
        let mut calls = self.calls().await?;
        calls.retain(|call| call.action.as_deref() == Some(action));
        Ok(calls)
    }

    /// Returns true if botocore computes the same signature for this presigned URL.
    pub async fn is_presigned(&self, url: &str, headers: Value) -> Result<bool> {
        Ok(self.control("/_presigned", &json!({ "url": url, "headers": headers })).await? == true)
    }

    /// Clears the call log.
    pub async fn clear_calls(&self) -> Result<()> {
        http_client().delete(self.url_for("/_calls")).send().await?;
        Ok(())
    }

    /// Sets one of the delays named in `moto/settings.py`: `rds_promote`, `rds_reboot`, … It also applies to pending
    /// changes, so a test can stall a change ([`HOLD`]), inspect the state, and release it by setting the delay to
    /// zero.
    pub async fn set_delay(&self, name: &str, delay: Duration) -> Result<()> {
        let change = json!({ name: delay.as_secs_f64() });
        self.control("/_settings", &change).await.map(drop)
    }

    /// Makes every change take the time that it takes in AWS, multiplied by `factor`.
    pub async fn set_time_factor(&self, factor: f64) -> Result<()> {
        self.control("/_settings", &json!({ "factor": factor })).await.map(drop)
    }

    /// Makes RDS begin a `failover`, `patch` or `recovery` by itself.
    pub async fn begin_db_event(&self, region: &str, id: &str, event: &str) -> Result<()> {
        self.control("/_rds_event", &json!({ "region": region, "id": id, "event": event })).await.map(drop)
    }

    /// Registers a command to run when the DB instance performs `event`: promote, stop, start or reboot.
    pub async fn add_hook(&self, event: &str, region: &str, id: &str, argv: &[&str]) -> Result<()> {
        let hook = json!({ "on": event, "region": region, "id": id, "argv": argv });
        self.control("/_hook", &hook).await.map(drop)
    }

    /// Backs a read replica with a real standby: promoting the replica promotes the standby.
    pub async fn back_with_standby(&self, region: &str, id: &str, standby: &Postgres) -> Result<()> {
        let sql = "SELECT pg_promote(true, 60)";
        let argv = ["psql", &standby.url(), "-v", "ON_ERROR_STOP=1", "-Atc", sql];
        self.add_hook("promote", region, id, &argv).await
    }

    /// Puts a DB instance into any status, e.g. `backing-up`.
    pub async fn set_db_status(&self, region: &str, id: &str, status: &str) -> Result<()> {
        let change = json!({ "region": region, "id": id, "status": status });
        self.control("/_rds", &change).await.map(drop)
    }

    /// Writes a row as a client that the security group `group` admits. Returns true if the write was acknowledged.
    pub async fn write_row(&self, region: &str, id: &str, row: u64, group: &str) -> Result<bool> {
        let write = json!({ "region": region, "id": id, "row": row, "group": group });
        Ok(self.control("/_rds_write", &write).await? == true)
    }

    /// Makes a read replica receive nothing more. Its status stays `replicating`, and its lag grows.
    pub async fn cut_replication(&self, region: &str, id: &str) -> Result<()> {
        self.control("/_rds_cut", &json!({ "region": region, "id": id })).await.map(drop)
    }

    /// Puts a DB snapshot into any status, e.g. `creating`.
    pub async fn set_snapshot_status(&self, region: &str, id: &str, status: &str) -> Result<()> {
        let change = json!({ "region": region, "id": id, "status": status });
        self.control("/_rds_snapshot", &change).await.map(drop)
    }

    /// Marks a DB snapshot as taken by RDS (`automated`) or AWS Backup (`awsbackup`).
    pub async fn set_snapshot_type(&self, region: &str, id: &str, kind: &str) -> Result<()> {
        let change = json!({ "region": region, "id": id, "kind": kind });
        self.control("/_rds_snapshot", &change).await.map(drop)
    }

    /// Makes a DB snapshot this much older.
    pub async fn age_snapshot(&self, region: &str, id: &str, age: Duration) -> Result<()> {
        let change = json!({ "region": region, "id": id, "age": age.as_secs_f64() });
        self.control("/_rds_snapshot", &change).await.map(drop)
    }

    /// Puts a DB cluster into any status, e.g. `backtracking`.
    pub async fn set_cluster_status(&self, region: &str, id: &str, status: &str) -> Result<()> {
        let change = json!({ "region": region, "id": id, "status": status });
        self.control("/_rds_cluster", &change).await.map(drop)
    }

    /// Puts a replication group or a cache cluster into any status, e.g. `snapshotting`.
    pub async fn set_elasticache_status(&self, region: &str, id: &str, status: &str) -> Result<()> {
        let change = json!({ "region": region, "id": id, "status": status });
        self.control("/_elasticache", &change).await.map(drop)
    }

    /// Schedules maintenance for a DB instance or cluster. The optional `date` is in seconds since the Unix epoch.
    pub async fn schedule_maintenance(&self, arn: &str, action: &str, date: Option<u32>) -> Result<()> {
        let change = json!({ "arn": arn, "action": action, "date": date });
        self.control("/_rds_maintenance", &change).await.map(drop)
    }

    /// Removes the primary of a replication group without electing a new one.
    pub async fn lose_cache_primary(&self, region: &str, id: &str) -> Result<()> {
        self.control("/_elasticache_primary", &json!({ "region": region, "id": id })).await.map(drop)
    }

    /// Puts the node group of a replication group into any status, e.g. `modifying`.
    pub async fn set_node_group_status(&self, region: &str, id: &str, status: &str) -> Result<()> {
        let change = json!({ "region": region, "id": id, "status": status });
        self.control("/_elasticache_shard", &change).await.map(drop)
    }

    /// Creates a global datastore from (region, replication group) pairs. The first pair is the primary.
    pub async fn create_global_datastore(&self, id: &str, members: &[(&str, &str)]) -> Result<()> {
        let members: serde_json::Map<_, _> =
            members.iter().map(|(region, group)| ((*region).to_owned(), json!(group))).collect();
        self.control("/_elasticache_global", &json!({ "id": id, "members": members })).await.map(drop)
    }

    /// Puts an EKS cluster into any status, e.g. `CREATING`.
    pub async fn set_eks_status(&self, region: &str, name: &str, status: &str) -> Result<()> {
        let change = json!({ "region": region, "name": name, "status": status });
        self.control("/_eks", &change).await.map(drop)
    }

    /// Makes the IAM policy simulator deny an action. The simulator is a test double, since moto has none.
    pub async fn deny(&self, action: &str, decision: &str) -> Result<()> {
        self.control("/_iam_deny", &json!({ "action": action, "decision": decision })).await.map(drop)
    }

    /// Publishes changes to a hosted zone to a real name server once they are in sync. `addresses` maps the DNS names
    /// of alias targets to addresses.
    pub async fn publish(&self, zone: &str, dns: &Dns, addresses: &[(&str, &str)]) -> Result<()> {
        let key = dns.key();
        let target = json!({
            "zone": zone, "server": "127.0.0.1", "port": dns.addr().port(),
            "key": format!("{}:{}:{}", key.algorithm, key.name, key.secret),
            "addresses": addresses.iter().copied().collect::<std::collections::BTreeMap<_, _>>(),
        });
        self.control("/_publish", &target).await.map(drop)
    }

    /// Returns the full state: `rds` (by `REGION/ID`), `route53` (by zone id), `hooks`, `published`.
    pub async fn state(&self) -> Result<Value> {
        Ok(http_client().get(self.state_url()).send().await?.json().await?)
    }

    /// Returns the URL of the state endpoint.
    fn state_url(&self) -> String {
        self.url_for("/_state")
    }

    /// Kills the server, discarding all its state.
    pub fn kill9(&mut self) {
        self.server = None;
    }
}
