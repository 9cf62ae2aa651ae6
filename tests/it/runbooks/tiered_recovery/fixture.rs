//! The servers and the configuration that the Payapp tests share.

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;

use crate::actions::CANARY;
use crate::actions::cloudflare::MockCloudflare;
use crate::runbooks::example_env::{ExampleEnv, TcpSink};
use crate::runbooks::external::psql;
use fleet::aws::moto::Moto;
use fleet::kube::{Kube, deployment};
use fleet::port;
use fleet::servers::http_app::{LocalApp, MockResponse};
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};
use fleet::servers::redis::{Redis, RedisOptions};

pub const EAST: &str = "us-east-1";
pub const WEST: &str = "us-west-2";
pub const NAMESPACE: &str = "payapp";
pub const TIMEOUT: Duration = Duration::from_secs(90);
pub const SERVICES: [&str; 12] = [
    "payment-service",
    "wallet-service",
    "transaction-service",
    "security-service",
    "user-service",
    "auth-service",
    "core-service",
    "analytics-service",
    "reporting-service",
    "social-service",
    "marketing-service",
    "integration-service",
];

pub const SCHEMA: &str = "
    CREATE TABLE health_check (timestamp timestamptz NOT NULL, status text NOT NULL);
    CREATE TABLE ledger (payment int, amount int, booked_at timestamptz DEFAULT now(), id serial PRIMARY KEY)
        PARTITION BY RANGE (id);
    CREATE TABLE ledger_first PARTITION OF ledger FOR VALUES FROM (0) TO (100);
    CREATE TABLE ledger_rest PARTITION OF ledger DEFAULT;
    CREATE TABLE refunds (entry int REFERENCES ledger);
    CREATE VIEW unbalanced_payments AS
        SELECT payment, max(booked_at) AS booked_at FROM ledger GROUP BY payment HAVING sum(amount) <> 0;
    INSERT INTO ledger SELECT i, a FROM generate_series(1, 100) i, (VALUES (1), (-1)) AS of (a)";

/// The fixture that all Payapp tests share.
pub struct Payapp {
    pub example: ExampleEnv,
    pub api: LocalApp,
    /// The API of each region, under the path `/REGION`.
    pub regional: LocalApp,
    pub status_page: LocalApp,
    pub slack: LocalApp,
    pub charges: LocalApp,
    pub zones: [Option<TcpSink>; 3],
    pub cluster: Option<TcpSink>,
    pub cluster_address: String,
    pub dr_cluster: TcpSink,
    /// The target of the probes that no plan uses: backups, metrics and AWS Health.
    pub monitoring: TcpSink,
    pub db: Postgres,
    pub standby: Postgres,
    pub dr: Postgres,
    pub cache: Redis,
    pub replica: Redis,
    pub dr_cache: Redis,
    pub cloudflare: MockCloudflare,
    pub moto: Moto,
}

impl Payapp {
    pub async fn start() -> Result<Self> {
        let db = Postgres::primary(PgOptions::default()).await?;
        psql(&db.url(), SCHEMA)?;
        // The order matters: a copy of a primary with synchronous commit would wait for a standby too.
        let dr = db.standby(StandbyOptions { name: Some("dr".into()), ..StandbyOptions::default() }).await?;
        let standby = db.standby(StandbyOptions { synchronous: true, ..StandbyOptions::default() }).await?;
        let cache = Redis::primary(RedisOptions::default()).await?;
        let (replica, dr_cache) = (cache.replica().await?, cache.replica().await?);
        let listen = TcpSink::bind;
        let record = json!([{ "id": "r1", "type": "CNAME", "name": "api.payapp.example", "ttl": 60,
            "content": "us-east-1.payapp.example", "proxied": false, "comment": "" }]);
        let cluster_address = local_address(port()?);
        let payapp = Self {
            example: ExampleEnv::load("tiered-recovery")?,
            api: LocalApp::start(EAST).await?,
            regional: LocalApp::start(WEST).await?,
            status_page: LocalApp::start("status").await?,
            slack: LocalApp::start("slack").await?,
            charges: LocalApp::start("charges").await?,
            zones: [Some(listen().await?), Some(listen().await?), Some(listen().await?)],
            cluster: Some(TcpSink::bind_at(&cluster_address).await?),
            cluster_address,
            dr_cluster: listen().await?,
            monitoring: listen().await?,
            db,
            standby,
            dr,
            cache,
            replica,
            dr_cache,
            cloudflare: MockCloudflare::start(record).await?,
            moto: Moto::start().await?,
        };
        payapp.configure().await
    }

    pub async fn configure(mut self) -> Result<Self> {
        let example = &mut self.example;
        example.replace("https://api.payapp.example", &self.api.url_for(""))?;
        example.replace("https://{region}.payapp.example", &self.regional.url_for("/{region}"))?;
        example.replace("https://status.example.com/api", &self.status_page.url_for("/api"))?;
        example.replace(
            "traffic.cloudflare = { zone",
            &format!("traffic.cloudflare = {{ base_url = \"{}\", zone", self.cloudflare.url),
        )?;
        for provider in [
            "api.charges.example",
            "api.banking.example",
            "api.sms.example",
            "identity.example",
            "api.mailer.example",
            "api.cdn.example",
            "api.tracing.example",
            "events.pager.example",
        ] {
            example.replace(&format!("https://{provider}"), &self.charges.url_for(""))?;
        }
        // The user journey in staging, where the login returns a token.
        example.replace("https://api.staging.example", &self.slack.url_for(""))?;
        self.slack.set_path(
            "/auth/login",
            Some(MockResponse { body: r#"{"token":"drill"}"#.into(), ..MockResponse::status(200) }),
        );
        example.write_file("/etc/failoverd/staging.password", "drill")?;
        // The rest of each of these lines becomes a comment.
        let monitoring = format!("tcp.address = \"{}\"", self.monitoring.address());
        example.replace("promql = {", &format!("{monitoring} # "))?;
        for kind in ["s3_age", "velero_age", "aws_health"] {
            example.replace(&format!("{kind} = {{"), &format!("{monitoring} }} # "))?;
        }
        example.replace("  causes.provider_event = \"down\" }", "")?;
        example.replace("prometheus.url = ", "# ")?;
        let mut by_region = |address: &str, east: &str, west: &str| {
            example.replace(&format!("\"{address}\""), &format!("{{ {EAST} = \"{east}\", {WEST} = \"{west}\" }}"))
        };
        let dr_site = self.dr_cluster.address();
        for (zone, listener) in ["a", "b", "c"].into_iter().zip(&self.zones) {
            let address = listener.as_ref().context("it is there")?.address();
            by_region(&format!("{{region}}{zone}.ingress.payapp.example:443"), address, dr_site)?;
        }
        by_region("kubernetes.{region}.payapp.example:6443", &self.cluster_address, dr_site)?;
        for (name, east, west) in [
            ("postgres-a", self.db.port(), self.dr.port()),
            ("postgres-b", self.standby.port(), port()?),
            ("postgres-spare", port()?, port()?),
            ("redis-a", self.cache.port(), self.dr_cache.port()),
            ("redis-b", self.replica.port(), port()?),
        ] {
            by_region(&format!("{name}.{{region}}.payapp.example"), &local_address(east), &local_address(west))?;
        }
        example.write_file("/etc/failoverd/ledger.url", &self.db.url())?;
        example.write_file("/etc/failoverd/cache.url", &self.cache.url())?;
        example.write_file("/etc/failoverd/slack.url", &self.slack.url())?;
        let pagerduty = "pagerduty.routing_key.file = \"/etc/failoverd/pagerduty.key\"";
        example.replace(pagerduty, "sns.topic = \"arn:aws:sns:us-west-2:123456789012:pagerduty\"")?;
        example.write_file("/etc/failoverd/status-page.authorization", "Bearer canary")?;
        example.write_file("/etc/failoverd/cloudflare.token", &format!("{CANARY}-token"))?;
        example.env(self.moto.env());
        example.speed_up();
        for topic in ["in-app", "pagerduty"] {
            self.moto.cli(WEST, &["sns", "create-topic", "--name", topic]).await?;
        }
        let location = format!("LocationConstraint={WEST}");
        let bucket = ["s3api", "create-bucket", "--bucket", "payapp-audit", "--create-bucket-configuration", &location];
        self.moto.cli(WEST, &bucket).await?;
        // Nothing is deployed in the DR region during normal operation, and a provider requires an API key.
        self.regional.set_path("/us-west-2/payment/health", Some(MockResponse::status(503)));
        self.charges.set(Some(MockResponse::status(401)));
        Ok(self)
    }

    pub fn use_clusters(&mut self, prod: &Kube, dr: &Kube) -> Result<()> {
        // Staging has its own context but shares the production server, because API servers are expensive to start.
        self.example.kubeconfig(&[("payapp-prod", prod), ("payapp-dr", dr), ("payapp-staging", prod)])?;
        [EAST, WEST].into_iter().try_for_each(|region| self.write_manifests(region))
    }

    fn write_manifests(&self, region: &str) -> Result<()> {
        let manifests = self.example.path("/etc/failoverd/manifests").join(region);
        std::fs::create_dir_all(&manifests)?;
        let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": NAMESPACE } });
        std::fs::write(manifests.join("namespace.json"), namespace.to_string())?;
        for name in SERVICES {
            let mut manifest = serde_json::to_value(deployment(name, 1))?;
            manifest["metadata"]["namespace"] = NAMESPACE.into();
            std::fs::write(manifests.join(format!("{name}.json")), manifest.to_string())?;
        }
        Ok(())
    }

    /// Writes the configuration, dry-runs `plans`, and starts the daemon.
    pub async fn start_daemon(&mut self, plans: &[&str]) -> Result<fleet::process::RunningProcess> {
        self.example.write_config().await?;
        for plan in plans {
            self.example.dry_run(plan, &[]).await.with_context(|| (*plan).to_owned())?;
        }
        self.example.start_with(&["payapp-health-us-west-2"]).await
    }

    /// Marks all open tasks as done.
    pub async fn complete_tasks(&self) -> Result<()> {
        let open = self.example.client()?.status().await?.tasks;
        for task in open {
            let (step, run) = (task.step.as_str(), task.run.as_str());
            self.example.run_ok(&["step", "done", step, "--run", run, "--note", "done in the test"]).await?;
        }
        self.example.wait_for_status("no open task", |status| status.tasks.is_empty()).await.map(drop)
    }
}

/// Returns the `host:port` of a local test server.
pub fn local_address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}
