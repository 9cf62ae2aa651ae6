//! The insights playbook.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use kernel::model::Health;
use kernel::report::view::StepStateView::{Failed, Parked, Skipped};
use kube::Api;
use serde_json::Value;

use super::example_env::{ExampleEnv, assert_done_except};
use super::external::{create_db_at_port, install_script, jsonpath, kubectl, psql, psql_with, upload_backup};
use fleet::aws::moto::{Fault, FaultKind, Moto};
use fleet::eventually;
use fleet::kube::{BACKUP_CONTEXT, Kube, deployment};
use fleet::servers::dns::Dns;
use fleet::servers::http_app::{LocalApp, MockResponse};
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};
use fleet::servers::redis::{Redis, RedisOptions};

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";
const NAMESPACE: &str = "insights";
const API: &str = "insights-api";
const OLD_BALANCER: &str = "lb.us-east-1.elb.amazonaws.com";
const BALANCER: &str = "lb.us-west-2.elb.amazonaws.com";
const PRIMARY: &str = "insights.us-east-1.rds.amazonaws.com";
const MANIFESTS: &str = "/etc/failoverd/manifests/production.yaml";
/// The port of restored instances in a test that restores none.
const NO_RESTORE: u16 = 9;
const REPLICA: &str = "insights-replica.us-west-2.rds.amazonaws.com";
/// The Prometheus response while everything is healthy.
const HEALTHY_METRIC: &str =
    r#"{"status":"success","data":{"resultType":"vector","result":[{"metric":{},"value":[0,"0.0001"]}]}}"#;

/// The fixture that all insights tests share.
struct Company {
    example: ExampleEnv,
    api: LocalApp,
    /// The API of each region, under the path `/REGION`.
    regional: LocalApp,
    status_page: LocalApp,
    slack: LocalApp,
    db: Postgres,
    standby: Postgres,
    moto: Moto,
    /// Prometheus, and the other probe targets that no test breaks.
    _monitoring: LocalApp,
}

impl Company {
    async fn start() -> Result<Self> {
        let moto = Moto::start().await?;
        for name in ["rds_promote", "route53_insync", "rds_restore", "rds_reboot"] {
            moto.set_delay(name, Duration::from_millis(100)).await?;
        }
        let db = Postgres::primary(PgOptions::default()).await?;
        let standby = db.standby(StandbyOptions { synchronous: true, ..StandbyOptions::default() }).await?;
        let (api, regional) = (LocalApp::start(EAST).await?, LocalApp::start(WEST).await?);
        let (status_page, slack) = (LocalApp::start("status").await?, LocalApp::start("slack").await?);
        let monitoring = LocalApp::start("monitoring").await?;
        monitoring
            .set_path("/api/v1/query", Some(MockResponse { body: HEALTHY_METRIC.into(), ..MockResponse::status(200) }));
        api.set_path(
            "/metrics",
            Some(MockResponse { body: "http_requests_total 1\n".into(), ..MockResponse::status(200) }),
        );
        psql(&db.url(), "CREATE TABLE audit_log (table_name text, action text, timestamp timestamptz)")?;
        let mut example = ExampleEnv::load("regional-failover")?;
        example.replace("https://api.insights.example", &api.url_for(""))?;
        example.replace("https://{region}.insights.example", &regional.url_for("/{region}"))?;
        example.replace("https://status.insights.example", &status_page.url_for(""))?;
        example.replace("http://prometheus.insights.example:9090", &monitoring.url_for(""))?;
        // Neither the test's API server nor its S3 has what these probes check.
        let healthy_probe = format!("http = {{ url = \"{}\" }}", monitoring.url_for("/well"));
        for probe in [
            r#"kubernetes = { context = { target = "app", field = "context" }, nodes_ready.share = 0.7 }"#,
            r#"s3_age = { region = "us-east-1", bucket = "insights-backups", prefix = "daily/", max_age = "26h" }"#,
        ] {
            example.replace(probe, &healthy_probe)?;
        }
        example.write_file("/etc/failoverd/database.url", &db.url_with_host(PRIMARY))?;
        example.replace(PRIMARY, &format!("{PRIMARY}:{}", db.port()))?;
        example.replace(REPLICA, &format!("{REPLICA}:{}", standby.port()))?;
        example.write_file(MANIFESTS, "kind: Namespace\napiVersion: v1\nmetadata: { name: x }\n")?;
        example.write_file("/etc/failoverd/slack.url", &slack.url())?;
        example.replace_pagerduty("arn:aws:sns:us-west-2:123456789012:on-call")?;
        example.write_file("/etc/failoverd/status-page.authorization", "Bearer canary")?;
        example.env(moto.env());
        example.speed_up();
        install_triage(&example)?;
        for topic in ["critical-alerts", "on-call"] {
            moto.cli(WEST, &["sns", "create-topic", "--name", topic]).await?;
        }
        moto.cli(EAST, &["sns", "create-topic", "--name", "critical-alerts"]).await?;
        Ok(Self { example, api, regional, status_page, slack, db, standby, moto, _monitoring: monitoring })
    }

    /// Creates the zone, its name server, and an RDS replica backed by a real standby.
    async fn create_cloud_resources(&mut self, restored_port: u16) -> Result<(String, Dns)> {
        create_db_at_port(&self.moto, EAST, "insights", restored_port).await?;
        // The test double also looks up a replica's subnet group in the region of its source.
        for region in [EAST, WEST] {
            self.moto.create_subnet_group(region, "insights").await?;
        }
        self.moto.create_replica(WEST, "insights-replica", EAST, "insights").await?;
        self.moto.back_with_standby(WEST, "insights-replica", &self.standby).await?;
        let zone = self.moto.create_zone("insights.example").await?;
        let dns = Dns::start(
            "insights.example",
            &["api 60 IN A 127.0.0.1", "us-east-1 60 IN A 127.0.0.1", "us-west-2 60 IN A 127.0.0.2"],
        )
        .await?;
        self.moto.publish(&zone, &dns, &[(OLD_BALANCER, "127.0.0.1"), (BALANCER, "127.0.0.2")]).await?;
        self.moto.upsert_alias(&zone, "api.insights.example", OLD_BALANCER, "Z35SXDOTRQ7X7K").await?;
        self.example.replace("Z1234567890ABC", &zone)?;
        let dns_addr = dns.addr();
        let verify = format!("dns.verify = {{ servers = [\"{dns_addr}\"], via = \"{dns_addr}\", ");
        self.example.replace("dns.verify = { ", &verify)?;
        // The test's name server has only this zone.
        self.example.replace("lb.{region}.elb.amazonaws.com\" } }", "{region}.insights.example\" } }")?;
        Ok((zone, dns))
    }

    async fn wait_for_probe(&self, name: &str, health: Health) -> Result<()> {
        let description = format!("{name} to be {health}");
        let status = self.example.wait_for_status(&description, |status| {
            status.probes.iter().any(|probe| probe.name.as_str() == name && probe.health == health)
        });
        status.await.map(drop)
    }

    async fn wait_for_replica(&self, region: &str, name: &str, source: &str) -> Result<()> {
        eventually(Duration::from_secs(90), "the new replica", async || {
            let replica = self.describe_instance(region, name).await?;
            let actual = replica["ReadReplicaSourceDBInstanceIdentifier"].as_str().unwrap_or_default();
            ensure!(actual.ends_with(source), "{}", self.example.run_ok(&["runs"]).await?);
            Ok(())
        })
        .await
    }

    async fn describe_instance(&self, region: &str, name: &str) -> Result<Value> {
        let args = ["rds", "describe-db-instances", "--db-instance-identifier", name];
        Ok(self.moto.cli(region, &args).await?["DBInstances"][0].take())
    }
}

/// Installs the example's script. There is no kubelet with logs here, so `echo` stands in for kubectl.
fn install_triage(example: &ExampleEnv) -> Result<()> {
    let script = include_str!("../../../config/examples/regional-failover/triage.sh");
    let state = example.path("/var/lib/failoverd").display().to_string();
    let script = script.replace("/var/lib/failoverd", &state).replace(" kubectl ", " echo ");
    install_script(example, "/etc/failoverd/triage.sh", &script).map(drop)
}

async fn fetch_deployment(kube: &Kube) -> Result<Deployment> {
    let client = kube.client(BACKUP_CONTEXT).await?;
    Ok(Api::namespaced(client, NAMESPACE).get(API).await?)
}

fn env_var(deployment: &Deployment, name: &str) -> Option<String> {
    let pod = deployment.spec.as_ref()?.template.spec.as_ref()?;
    pod.containers[0].env.as_ref()?.iter().find(|variable| variable.name == name)?.value.clone()
}

/// Sections 4.1, 3.3, 4.2 and 5.
#[tokio::test]
#[ignore = "make faults"]
async fn region_fails_over_to_a_real_api_server() -> Result<()> {
    let mut company = Company::start().await?;
    let (zone, dns) = company.create_cloud_resources(NO_RESTORE).await?;
    let (old, new) = (Kube::fake().await?, Kube::real().await?);
    old.create_deployment(NAMESPACE, API, 2).await?;
    new.create_deployment(NAMESPACE, API, 1).await?;
    let namespace = serde_json::json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": NAMESPACE } });
    let mut manifest = serde_json::to_value(deployment(API, 1))?;
    manifest["metadata"]["namespace"] = NAMESPACE.into();
    manifest["spec"].as_object_mut().context("a spec")?.remove("replicas");
    let manifests = format!("{namespace}\n---\n{manifest}\n");
    company.example.write_file(MANIFESTS, &manifests)?;
    company.example.kubeconfig(&[("primary-cluster", &old), ("backup-cluster", &new)])?;
    let alerts = company.moto.create_inbox(WEST, "critical-alerts").await?;
    let pager = company.moto.create_inbox(WEST, "on-call").await?;
    company.example.write_config().await?;
    company.example.dry_run("insights-failover-us-east-1-to-us-west-2", &[]).await?;
    let _daemon = company.example.start().await?;

    psql(&company.db.url(), "CREATE TABLE companies (id int); INSERT INTO companies VALUES (1), (2)")?;
    company.moto.inject_fault(Fault::new(FaultKind::Error503).service("rds").region(EAST)).await?;
    company.api.set(Some(MockResponse::status(503)));
    drop(old);
    company.db.kill9();
    let (finished, moved) = tokio::join!(company.example.wait_for_run(), async {
        let is_moved = async || {
            ensure!(dns.dig("api.insights.example", "A").await? == ["127.0.0.2"], "not yet");
            anyhow::Ok(())
        };
        eventually(Duration::from_secs(90), "the name to lead to the backup region", is_moved).await?;
        company.api.set(None);
        anyhow::Ok(())
    });
    let finished = finished?;
    moved?;
    assert_done_except(&finished, &[("fence-rds", Failed)])?;
    // The probe follows the promotion.
    company.wait_for_probe("db", Health::Up).await?;

    assert_eq!(
        psql_with(&[], &company.standby.url(), "INSERT INTO companies VALUES (3); SELECT count(*) FROM companies")?,
        "INSERT 0 1\n3"
    );
    let instance = company.describe_instance(WEST, "insights-replica").await?;
    ensure!(instance.get("ReadReplicaSourceDBInstanceIdentifier").is_none_or(Value::is_null), "{instance}");
    let args = ["route53", "list-resource-record-sets", "--hosted-zone-id", &zone];
    ensure!(company.moto.cli(EAST, &args).await?.to_string().contains(BALANCER));
    let deployed = fetch_deployment(&new).await?;
    assert_eq!(deployed.spec.as_ref().and_then(|spec| spec.replicas), Some(10));
    let host = env_var(&deployed, "POSTGRES_HOST");
    assert_eq!(host.as_deref(), Some(REPLICA));
    alerts.wait_for(Duration::from_secs(20), "runs in us-west-2").await?;
    pager.wait_for(Duration::from_secs(20), "P0 insights").await?;
    eventually(Duration::from_secs(20), "the status page to say that it is being repaired", async || {
        let requests = company.status_page.recorded_requests();
        let bodies = requests.iter().filter_map(|requests| serde_json::from_str::<Value>(&requests.body).ok());
        let statuses: Vec<String> = bodies.filter_map(|bodies| bodies["status"].as_str().map(str::to_owned)).collect();
        ensure!(statuses.iter().any(|status| status == "identified"), "{statuses:?}");
        Ok(())
    })
    .await?;
    ensure!(company.slack.request_count() > 0 && company.regional.request_count() > 0);

    // The repairs follow the service, although the first cluster is gone.
    company.example.execute("fix-api", &[("fix", "scale")]).await?;
    assert_eq!(new.replicas(NAMESPACE, API).await?, 5);
    Ok(())
}

/// Section 3.2.
#[tokio::test]
#[ignore = "make faults"]
async fn api_is_scaled_and_restarted_on_a_real_api_server() -> Result<()> {
    let mut company = Company::start().await?;
    let _zone = company.create_cloud_resources(NO_RESTORE).await?;
    let (east, west) = (Kube::real().await?, Kube::fake().await?);
    east.create_deployment(NAMESPACE, API, 2).await?;
    kubectl(&east, &format!("-n {NAMESPACE} rollout status deployment/{API}"), "").await?;
    kubectl(&east, &format!("-n {NAMESPACE} set image deployment/{API} main=bad"), "").await?;
    kubectl(&east, &format!("-n {NAMESPACE} rollout status deployment/{API}"), "").await?;
    east.wait_ready(NAMESPACE, API, 2, Duration::from_secs(60)).await?;
    company.example.kubeconfig(&[("primary-cluster", &east), ("backup-cluster", &west)])?;
    company.example.write_config().await?;
    for fix in ["restart", "scale"] {
        company.example.dry_run("fix-api", &[("fix", fix)]).await?;
    }
    let _daemon = company.example.start().await?;

    let revision = async |expected: &str| -> Result<()> {
        let current = fetch_deployment(&east).await?.metadata.annotations.unwrap_or_default();
        let current = current.get("deployment.kubernetes.io/revision").cloned().unwrap_or_default();
        ensure!(current == expected, "revision {current}, not {expected}");
        Ok(())
    };
    let deployment = format!("-n {NAMESPACE} get deployment {API}");
    let skipped = |steps: &[&'static str]| steps.iter().map(|step| (*step, Skipped)).collect::<Vec<_>>();
    let not_restart = skipped(&["scale-up", "wait", "scale-back", "rollout-undo"]);
    // The rollback comes after a restart, whose revision has the bad image too.
    for (fix, others, replicas, number) in [
        ("restart", not_restart.clone(), 2, "3"),
        ("scale", skipped(&["rollout-restart", "rollout-undo"]), 5, "3"),
        ("undo", skipped(&["rollout-restart", "scale-up", "wait", "scale-back"]), 5, "4"),
    ] {
        let finished = company.example.execute("fix-api", &[("fix", fix)]).await?;
        assert_done_except(&finished, &others)?;
        assert_eq!(east.ready_replicas(NAMESPACE, API).await?, replicas, "{fix}");
        revision(number).await.context(fix)?;
        let image = jsonpath(&east, &deployment, ".spec.template.spec.containers[0].image").await?;
        assert_eq!(image == "bad", fix != "undo", "{fix}: {image}");
    }

    // If only the API is down, the daemon requests approval, and the restart fixes it.
    company.api.set_path("/health", Some(MockResponse::status(500)));
    let (finished, healed) = tokio::join!(company.example.approve("api-down"), async {
        eventually(Duration::from_secs(90), "the restart", async || revision("5").await).await?;
        company.api.set_path("/health", None);
        anyhow::Ok(())
    });
    // Report the run's error first: if it never started, nothing can have recovered.
    let finished = finished?;
    healed?;
    assert_done_except(&finished, &not_restart)?;
    let triage_logs = std::fs::read_dir(company.example.path("/var/lib/failoverd/triage"))?;
    ensure!(triage_logs.count() >= 4, "each run keeps what the pods said");
    Ok(())
}

/// Section 4.2, in both directions.
#[tokio::test]
#[ignore = "make faults"]
async fn service_follows_its_database_there_and_back() -> Result<()> {
    let mut company = Company::start().await?;
    let (_, dns) = company.create_cloud_resources(NO_RESTORE).await?;
    let (east, west) = (Kube::fake().await?, Kube::fake().await?);
    for kube in [&east, &west] {
        kube.create_deployment(NAMESPACE, API, 3).await?;
    }
    company.example.kubeconfig(&[("primary-cluster", &east), ("backup-cluster", &west)])?;
    // The double of the API server cannot apply manifests.
    company.example.replace("kubernetes.apply.target", "kubernetes.rollout_status.target")?;
    company.example.write_config().await?;
    let _daemon = company.example.start().await?;

    company.db.kill9();
    company.example.wait_for_run().await?;
    assert_eq!(dns.dig("api.insights.example", "A").await?, ["127.0.0.2"]);
    assert_eq!(env_var(&fetch_deployment(&west).await?, "POSTGRES_HOST").as_deref(), Some(REPLICA));
    psql(&company.standby.url(), "INSERT INTO audit_log VALUES ('companies', 'INSERT', now())")?;

    // The daemon asks RDS for a new replica, and the test provides its server.
    company.wait_for_replica(EAST, "insights", "insights-replica").await?;
    company.db.replace_with_clone(company.standby.port()).await?;
    company.db.restart().await?;
    company.moto.back_with_standby(EAST, "insights", &company.db).await?;
    company.example.wait_for_standby("insights", WEST).await?;

    company.standby.kill9();
    company.example.wait_for_run().await?;
    assert_eq!(dns.dig("api.insights.example", "A").await?, ["127.0.0.1"]);
    assert_eq!(env_var(&fetch_deployment(&east).await?, "POSTGRES_HOST").as_deref(), Some(PRIMARY));
    assert_eq!(psql(&company.db.url(), "SELECT count(*), pg_is_in_recovery() FROM audit_log")?, "1|f");
    company.wait_for_probe("db", Health::Up).await
}

/// Section 3.3: the cluster is lost, its database is healthy, and RDS refuses the fence.
#[tokio::test]
#[ignore = "make faults"]
async fn replica_is_not_promoted_beside_a_healthy_primary() -> Result<()> {
    let mut company = Company::start().await?;
    let _zone = company.create_cloud_resources(NO_RESTORE).await?;
    let (old, new) = (Kube::fake().await?, Kube::fake().await?);
    new.create_deployment(NAMESPACE, API, 1).await?;
    // Too short for a switchover, which would wait for metrics that the double of CloudWatch does not have.
    company.example.replace("rto = \"1h\"", "rto = \"12m\"")?;
    company.example.kubeconfig(&[("primary-cluster", &old), ("backup-cluster", &new)])?;
    company.example.write_config().await?;
    let _daemon = company.example.start().await?;

    company.moto.inject_fault(Fault::error(403, "AccessDenied").action("ModifyDBInstance")).await?;
    drop(old);
    company.wait_for_probe("cluster", Health::Down).await?;
    company.api.set(Some(MockResponse::status(503)));
    let stop = company.example.wait_for_run().await.err().context("the run stops")?.to_string();
    ensure!(stop.starts_with("promote-rds is parked") && stop.contains("still accepts writes"), "{stop}");
    assert_eq!(psql(&company.standby.url(), "SELECT pg_is_in_recovery()")?, "t");
    Ok(())
}

/// Section 3.1, the security breach, and appendix A.
#[tokio::test]
#[ignore = "make faults"]
async fn corruption_and_deletion_are_undone() -> Result<()> {
    let mut company = Company::start().await?;
    // The instance that RDS would restore.
    let copy = Postgres::primary(PgOptions::default()).await?;
    let _zone = company.create_cloud_resources(copy.port()).await?;
    let west = Kube::fake().await?;
    let (kube, cache) = (Kube::fake().await?, Redis::primary(RedisOptions::default()).await?);
    kube.create_deployment(NAMESPACE, API, 3).await?;
    company.example.kubeconfig(&[("primary-cluster", &kube), ("backup-cluster", &west)])?;
    company.example.write_file("/etc/failoverd/redis.url", &cache.url())?;
    for server in [&company.db, &copy] {
        psql(
            &server.url(),
            "CREATE TABLE companies (id int PRIMARY KEY);
             CREATE TABLE filings (id serial PRIMARY KEY, company int REFERENCES companies) PARTITION BY RANGE (id);
             CREATE TABLE filings_all PARTITION OF filings DEFAULT; CREATE TABLE metrics (filing int REFERENCES filings)",
        )?;
        psql(
            &server.url(),
            "INSERT INTO companies SELECT generate_series(1, 1000); INSERT INTO filings VALUES (1, 1)",
        )?;
    }
    psql(&copy.url(), "CREATE TABLE audit_log (table_name text, action text, timestamp timestamptz)")?;
    psql(&company.db.url(), "CREATE ROLE mallory; GRANT ALL ON companies TO mallory")?;
    psql(&company.db.url(), "INSERT INTO audit_log SELECT 'companies', 'DELETE', now() FROM generate_series(1, 7)")?;
    let ago = |hours: i64| -> Result<String> {
        let then = jiff::Timestamp::now() - jiff::SignedDuration::from_hours(hours);
        Ok(then.round(jiff::Unit::Second)?.to_string())
    };
    let (yesterday, before) = (ago(24)?, ago(48)?);
    let counts = format!("{{\"at\":\"{before}\",\"counts\":{{\"companies\":1000,\"filings\":1,\"metrics\":0}}}}\n");
    company.example.write_file("/var/lib/failoverd/counts.json", &counts)?;
    upload_backup(&company.moto, &company.db.url(), EAST, "insights-backups", "daily/2026.dump").await?;
    company.example.write_config().await?;
    company.example.dry_run("restore-dump", &[]).await?;
    let parameters = [("by", "user"), ("who", "mallory"), ("time", yesterday.as_str())];
    company.example.dry_run("undo-deletion", &parameters).await?;
    let _daemon = company.example.start().await?;

    psql(&company.db.url(), "DELETE FROM companies WHERE id > 10")?;
    let finished = company.example.execute("restore-dump", &[]).await?;
    assert_done_except(&finished, &[])?;
    assert_eq!(finished.prompted.iter().map(String::as_str).collect::<Vec<_>>(), ["approval"]);
    assert_eq!(psql(&company.db.url(), "SELECT count(*) FROM companies")?, "1000");
    assert_eq!(kube.replicas(NAMESPACE, API).await?, 5);
    let finished = company.example.execute("before-deployment", &[]).await?;
    assert_done_except(&finished, &[])?;

    psql(&company.db.url(), "DELETE FROM companies WHERE id > 500; DROP TABLE filings CASCADE")?;
    let finished = company.example.execute("undo-deletion", &parameters).await?;
    assert_done_except(&finished, &[("lock-out.block-key", Skipped), ("clean-up", Parked)])?;
    ensure!(finished.detail("audit")?.contains("7 of"), "{}", finished.detail("audit")?);
    assert_eq!(psql(&company.db.url(), "SELECT has_table_privilege('mallory', 'companies', 'DELETE')")?, "f");
    let before = company.describe_instance(EAST, "insights-before").await?;
    assert_eq!(before["DBInstanceStatus"], "available");
    assert_eq!(before["DBSubnetGroup"]["DBSubnetGroupName"], "insights");
    let restored = "SELECT (SELECT count(*) FROM companies), count(*), nextval('filings_id_seq'), \
        (SELECT convalidated FROM pg_constraint WHERE conname = 'metrics_filing_fkey') FROM filings";
    assert_eq!(psql(&company.db.url(), restored)?, "1000|1|2|t");
    let finished = company.example.execute("lock-out", &[("by", "api-key"), ("who", "key-1")]).await?;
    assert_done_except(&finished, &[("revoke", Skipped)])?;
    assert_eq!(cache.call::<i64>(&["SISMEMBER", "blocked_api_keys", "key-1"]).await?, 1);

    let finished = company.example.execute("restore-database", &[]).await?;
    assert_done_except(&finished, &[("clean-up", Parked)])?;
    // The application and the new replica use the restored instance.
    let host = env_var(&fetch_deployment(&kube).await?, "POSTGRES_HOST").context("a host")?;
    let restored = host.split('.').next().filter(|name| *name != "insights").context("a new instance")?;
    company.wait_for_probe("insights-rds-us-east-1", Health::Up).await?;
    // The standby has the damaged data, so the service must not move there.
    let refusal = company.example.run(&["failover", "insights@us-west-2", "--yes"]).await?;
    ensure!(refusal.stderr.contains(&format!("not of us-east-1:{restored}")), "{}{}", refusal.stdout, refusal.stderr);
    company.example.run_ok(&["reprotect", "insights", "--discard", "--yes", "--watch"]).await?;
    company.wait_for_replica(WEST, "insights-replica", restored).await?;
    assert_eq!(kube.replicas(NAMESPACE, API).await?, 5);

    let finished = company.example.execute("security-breach", &[]).await?;
    assert_done_except(&finished, &[])?;
    assert_eq!(
        finished.prompted.iter().map(String::as_str).collect::<Vec<_>>(),
        ["close-doors", "credentials", "data"]
    );
    assert_eq!(kube.replicas(NAMESPACE, API).await?, 5);
    Ok(())
}
