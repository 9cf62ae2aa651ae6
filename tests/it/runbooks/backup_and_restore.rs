//! The runbook of a platform on RDS and EKS.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use kernel::report::view::StepStateView::{Failed, Parked, Skipped};
use kube::Api;
use serde_json::{Value, json};

use super::example_env::{ExampleEnv, assert_done_except};
use super::external::{
    aws_cli, create_db_at_port, create_service, create_velero_backup, install_script, jsonpath, kubectl, psql,
    read_secret, received_values, restored_backups, start_cron_job, start_velero, upload_backup,
};
use fleet::aws::moto::{Fault, FaultKind, Moto};
use fleet::eventually;
use fleet::kube::{BACKUP_CONTEXT, Kube, deployment};
use fleet::servers::dns::Dns;
use fleet::servers::http_app::{LocalApp, MockResponse};
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};
use fleet::servers::prometheus::Prometheus;

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";
const NAMESPACE: &str = "platform-prod";
const OLD_BALANCER: &str = "lb.us-east-1.elb.amazonaws.com";
const BALANCER: &str = "lb.us-west-2.elb.amazonaws.com";
/// The probe that is down while nothing is deployed in the DR region.
const DR_HEALTH: &str = "platform-health-us-west-2";
const PRIMARY: &str = "platform-prod.us-east-1.rds.amazonaws.com";
const REPLICA: &str = "platform-prod-replica-dr.us-west-2.rds.amazonaws.com";
/// The task that stays open after a restore.
const CLEAN_UP: &str = "replace-replica";
const TIMEOUT: Duration = Duration::from_secs(90);

const SCHEMA: &str = "
    CREATE TABLE data_points (id bigserial PRIMARY KEY, created_at timestamptz NOT NULL, value int)
        PARTITION BY RANGE (id);
    CREATE TABLE data_points_first PARTITION OF data_points FOR VALUES FROM (0) TO (100);
    CREATE TABLE data_points_rest PARTITION OF data_points DEFAULT;
    CREATE INDEX data_points_created_at ON data_points (created_at);
    CREATE TABLE processed_results (id bigint PRIMARY KEY, status text,
        data_point bigint CONSTRAINT processed_results_data_point_fkey REFERENCES data_points);
    CREATE TABLE audit_logs (id bigint PRIMARY KEY);
    INSERT INTO data_points SELECT i, now() - make_interval(hours => i), i FROM generate_series(1, 240) i;
    INSERT INTO processed_results SELECT i, 'done', i FROM generate_series(1, 240) i;
    INSERT INTO audit_logs SELECT generate_series(1, 100)";
/// The row counts of the schema, in failoverd's format.
const ROW_COUNTS: &str = r#"{"data_points":240,"processed_results":240,"audit_logs":100}"#;

/// The fixture that all platform tests share.
struct Platform {
    example: ExampleEnv,
    api: LocalApp,
    /// The API of each region, under the path `/REGION`.
    regional: LocalApp,
    dns: Dns,
    /// The probe target that represents the nodes of the cluster.
    nodes: LocalApp,
    status_page: LocalApp,
    slack: LocalApp,
    db: Postgres,
    standby: Postgres,
    /// The server that represents a restored instance, because the RDS test double creates none.
    restored: Postgres,
    moto: Moto,
    metrics: LocalApp,
    prometheus: Prometheus,
}

impl Platform {
    async fn start() -> Result<Self> {
        let moto = Moto::start().await?;
        for name in ["rds_promote", "route53_insync", "rds_restore", "rds_reboot"] {
            moto.set_delay(name, Duration::from_millis(100)).await?;
        }
        let db = Postgres::primary(PgOptions::default()).await?;
        psql(&db.url(), SCHEMA)?;
        let restored = Postgres::primary(PgOptions::default()).await?;
        psql(&restored.url(), SCHEMA)?;
        let standby = db.standby(StandbyOptions { synchronous: true, ..StandbyOptions::default() }).await?;
        let metrics = LocalApp::start("metrics").await?;
        metrics
            .set_path("/metrics", Some(MockResponse { body: "of_the_test 1\n".into(), ..MockResponse::status(200) }));
        let prometheus = Prometheus::start(&format!("127.0.0.1:{}", metrics.port()), None).await?;
        let platform = Self {
            example: ExampleEnv::load("backup-and-restore")?,
            api: LocalApp::start(EAST).await?,
            regional: LocalApp::start(WEST).await?,
            dns: Dns::start("platform.example.com", &["api 60 IN A 127.0.0.1"]).await?,
            nodes: LocalApp::start(EAST).await?,
            status_page: LocalApp::start("status").await?,
            slack: LocalApp::start("slack").await?,
            db,
            standby,
            restored,
            moto,
            metrics,
            prometheus,
        };
        platform.configure().await
    }

    async fn configure(mut self) -> Result<Self> {
        let example = &mut self.example;
        example.replace("https://api.platform.example.com", &self.api.url_for(""))?;
        example.replace("https://{region}.platform.example.com", &self.regional.url_for("/{region}"))?;
        example.replace("https://status.platform.example.com", &self.status_page.url_for(""))?;
        for (probe, app) in [
            (r#"kubernetes = { target = "cluster", nodes_ready.share = 0.6 }"#, &self.nodes),
            (r#"velero_age = { target = "cluster", schedule = "platform-volumes", max_age = "1h" }"#, &self.metrics),
            (
                r#"velero_age = { target = "cluster", schedule = "daily-platform-backup", max_age = "25h" }"#,
                &self.metrics,
            ),
        ] {
            example.replace(probe, &format!("http.url = \"{}\"", app.url_for("/health")))?;
        }
        example.replace("http://prometheus.{region}.platform.example.com:9090", &self.prometheus.url())?;
        let zone = self.moto.create_zone("platform.example.com").await?;
        self.moto.publish(&zone, &self.dns, &[(OLD_BALANCER, "127.0.0.1"), (BALANCER, "127.0.0.2")]).await?;
        self.moto.upsert_alias(&zone, "api.platform.example.com", OLD_BALANCER, "Z35SXDOTRQ7X7K").await?;
        example.replace("Z1234567890ABC", &zone)?;
        example.write_file("/etc/failoverd/database.url", &self.db.url_with_host(PRIMARY))?;
        example.replace(PRIMARY, &format!("{PRIMARY}:{}", self.db.port()))?;
        example.replace(REPLICA, &format!("{REPLICA}:{}", self.standby.port()))?;
        example.write_file("/etc/failoverd/slack.url", &self.slack.url())?;
        example.replace_pagerduty("arn:aws:sns:us-west-2:123456789012:platform-oncall")?;
        example.write_file("/etc/failoverd/status-page.authorization", "Bearer canary")?;
        let day_ago = jiff::Timestamp::now() - jiff::SignedDuration::from_hours(24);
        example
            .write_file("/var/lib/failoverd/counts.json", &format!(r#"{{"at":"{day_ago}","counts":{ROW_COUNTS}}}"#))?;
        let aws = example.path("/etc/failoverd/aws");
        std::fs::write(&aws, aws_cli(&self.moto)?)?;
        let status = include_str!("../../../config/examples/backup-and-restore/database-status.sh");
        ensure!(status.contains("\naws "), "the script of the example calls the AWS CLI");
        let status = status.replace("\naws ", &format!("\nsh {} ", aws.display()));
        install_script(example, "/etc/failoverd/database-status.sh", &status)?;
        let smoke = include_str!("../../../config/examples/backup-and-restore/smoke-tests.sh");
        ensure!(smoke.contains("https://api.platform.example.com"), "the smoke tests ask the API");
        let smoke = smoke.replace("https://api.platform.example.com", &self.api.url_for(""));
        install_script(example, "/etc/failoverd/smoke-tests.sh", &smoke)?;
        example.env(self.moto.env());
        example.speed_up();
        create_db_at_port(&self.moto, EAST, "platform-prod", self.restored.port()).await?;
        // The test double also looks up a replica's subnet group in the region of its source.
        for region in [EAST, WEST] {
            self.moto.create_subnet_group(region, "platform").await?;
        }
        self.set_multi_az(true).await?;
        self.moto.create_replica(WEST, "platform-prod-replica-dr", EAST, "platform-prod").await?;
        self.moto.back_with_standby(WEST, "platform-prod-replica-dr", &self.standby).await?;
        for topic in ["platform-oncall", "aws-tam"] {
            self.moto.cli(WEST, &["sns", "create-topic", "--name", topic]).await?;
        }
        // Nothing is deployed in the DR region during normal operation.
        self.regional.set_path("/us-west-2/health", Some(MockResponse::status(503)));
        Ok(self)
    }

    /// Configures the clusters.
    fn use_clusters(&mut self, prod: &Kube, dr: &Kube, manifests: &Value) -> Result<()> {
        self.example.kubeconfig(&[("platform-prod", prod), ("platform-prod-dr", dr)])?;
        for name in ["base", "overlays-prod", "helm-dr"] {
            let objects = manifests[name].as_array().context("a list of objects")?;
            let text: Vec<String> = objects.iter().map(Value::to_string).collect();
            self.example.write_file(&format!("/etc/failoverd/manifests/{name}.yaml"), &text.join("\n---\n"))?;
        }
        Ok(())
    }

    async fn set_multi_az(&self, multi_az: bool) -> Result<()> {
        let value = multi_az.to_string();
        let change =
            [("DBInstanceIdentifier", "platform-prod"), ("MultiAZ", value.as_str()), ("ApplyImmediately", "true")];
        self.moto.query("rds", EAST, "ModifyDBInstance", &change).await.map(drop)
    }

    /// Describes an instance with the AWS CLI.
    async fn describe_instance(&self, region: &str, name: &str) -> Result<Value> {
        let args = ["rds", "describe-db-instances", "--db-instance-identifier", name];
        Ok(self.moto.cli(region, &args).await?["DBInstances"][0].take())
    }

    /// Waits until the status page has shown an outage from its start to its resolution.
    async fn wait_for_resolved(&self) -> Result<()> {
        let is_resolved = async || {
            let stages = received_values(&self.status_page, "status")?;
            ensure!(stages.last().is_some_and(|last| last == "resolved"), "{stages:?}");
            anyhow::Ok(stages)
        };
        let stages = eventually(TIMEOUT, "the all-clear on the status page", is_resolved).await?;
        ensure!(stages.first().is_some_and(|first| first == "investigating"), "{stages:?}");
        Ok(())
    }

    /// Describes the instance that the applications are told to use.
    async fn connected_instance(&self, kube: &Kube) -> Result<Value> {
        let host = read_secret(kube, NAMESPACE, "db-connection", "host").await?;
        let instance = self.describe_instance(EAST, host.split('.').next().context("a host")?).await?;
        assert_eq!(instance["Endpoint"]["Address"], host);
        Ok(instance)
    }
}

/// Returns an application's Deployment manifest.
fn application_manifest(name: &str, replicas: i32) -> Result<Value> {
    let mut manifest = serde_json::to_value(deployment(name, replicas))?;
    manifest["metadata"]["namespace"] = NAMESPACE.into();
    Ok(manifest)
}

/// Returns the namespace, a Service and its Endpoints, which no controller runs to create.
fn base_manifests() -> Vec<Value> {
    let metadata = json!({ "name": "platform-api", "namespace": NAMESPACE });
    vec![
        json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": NAMESPACE } }),
        json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata,
            "spec": { "selector": { "app": "platform-api" }, "ports": [{ "port": 80, "protocol": "TCP" }] } }),
        json!({ "apiVersion": "v1", "kind": "Endpoints", "metadata": metadata,
            "subsets": [{ "addresses": [{ "ip": "192.0.2.1" }], "ports": [{ "port": 80, "protocol": "TCP" }] }] }),
    ]
}

fn manifests() -> Result<Value> {
    let applications = vec![application_manifest("platform-api", 3)?, application_manifest("platform-worker", 2)?];
    let all_objects: Vec<Value> = base_manifests().into_iter().chain(applications.clone()).collect();
    Ok(json!({ "base": base_manifests(), "overlays-prod": applications, "helm-dr": all_objects }))
}

async fn deploy_applications(kube: &Kube) -> Result<()> {
    for (name, replicas) in [("platform-api", 3), ("platform-worker", 2)] {
        kube.create_deployment(NAMESPACE, name, replicas).await?;
        kube.wait_ready(NAMESPACE, name, replicas, TIMEOUT).await?;
    }
    create_service(kube, NAMESPACE, "platform-api").await
}

/// Formats a time to the second, as an operator would type it.
fn format_utc(time: jiff::Timestamp) -> String {
    time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// Returns the Deployment's generation, which counts changes to its spec.
async fn generation(kube: &Kube, name: &str) -> Result<i64> {
    let api: Api<Deployment> = Api::namespaced(kube.client(BACKUP_CONTEXT).await?, NAMESPACE);
    api.get(name).await?.metadata.generation.context("a generation")
}

/// Scenario 1 run manually, scenario 4, and the validation.
#[tokio::test]
#[ignore = "make faults"]
async fn backups_are_restored_with_a_real_api_server() -> Result<()> {
    let mut platform = Platform::start().await?;
    let kube = Kube::real().await?;
    deploy_applications(&kube).await?;
    platform.use_clusters(&kube, &kube, &manifests()?)?;
    let url = platform.restored.url();
    let replay = move || psql(&url, "INSERT INTO data_points VALUES (1000, now(), 7)").map(drop);
    let _replay = start_cron_job(&kube, NAMESPACE, "data-replay", replay).await?;
    upload_backup(&platform.moto, &platform.db.url(), EAST, "platform-backups", "postgres/platform-prod-1.dump")
        .await?;
    platform.example.write_config().await?;
    let now = format_utc(jiff::Timestamp::now());
    platform.example.dry_run("repair-data", &[("since", now.as_str())]).await?;
    let _daemon = platform.example.start_with(&[DR_HEALTH]).await?;
    for plan in ["validate", "reconnect"] {
        let finished = platform.example.execute(plan, &[]).await?;
        assert_done_except(&finished, &[])?;
    }

    check_restores(&mut platform, &kube).await?;
    check_data_repair(&mut platform, &kube).await
}

/// Scenario 1, triggered by an outage.
#[tokio::test]
#[ignore = "make faults"]
async fn database_is_recovered_on_a_real_api_server() -> Result<()> {
    let mut platform = Platform::start().await?;
    let kube = Kube::real().await?;
    deploy_applications(&kube).await?;
    platform.use_clusters(&kube, &kube, &manifests()?)?;
    platform.example.write_config().await?;
    for plan in ["recover-database", "validate"] {
        platform.example.dry_run(plan, &[]).await?;
    }
    let _daemon = platform.example.start_with(&[DR_HEALTH]).await?;
    check_automatic_failover(&mut platform, &kube).await?;
    check_single_az_recovery(&mut platform, &kube).await
}

async fn check_automatic_failover(platform: &mut Platform, kube: &Kube) -> Result<()> {
    let pager = platform.moto.create_inbox(WEST, "platform-oncall").await?;
    let before = generation(kube, "platform-worker").await?;
    platform.db.kill9();
    // The RDS endpoint moves to the other zone once the reboot with failover has been requested.
    let (finished, recovered) = tokio::join!(platform.example.approve("database-failure"), async {
        let rebooted = async || {
            let calls = platform.moto.calls_of("RebootDBInstance").await?;
            ensure!(calls.len() == 1, "{calls:?}");
            anyhow::Ok(())
        };
        eventually(TIMEOUT, "the failover", rebooted).await?;
        platform.db.restart().await
    });
    recovered?;
    let finished = finished?;
    let is_fallback =
        |step: &str| ["restore", "reconnect", "validate-copy", "replace"].iter().any(|name| step.starts_with(name));
    let others = finished.not_done();
    ensure!(others.iter().all(|(step, state)| is_fallback(step) && *state == Skipped), "{others:?}");
    ensure!(others.contains_key("restore.restore"), "{others:?}");
    ensure!(finished.detail("assess")?.contains("platform-prod"), "{}", finished.detail("assess")?);
    assert_eq!(platform.describe_instance(EAST, "platform-prod").await?["AvailabilityZone"], "us-east-1b");
    ensure!(generation(kube, "platform-worker").await? > before, "restarted");
    platform.wait_for_resolved().await?;
    pager.wait_for(TIMEOUT, "database-failure").await?;
    ensure!(platform.slack.request_count() > 0);
    Ok(())
}

/// Recovers an instance that has no standby in another zone.
async fn check_single_az_recovery(platform: &mut Platform, kube: &Kube) -> Result<()> {
    platform.set_multi_az(false).await?;
    let finished = platform.example.execute("recover-database", &[]).await?;
    ensure!(finished.prompted.contains("restore.confirm"), "{:?}", finished.prompted);
    let mut others = finished.not_done();
    assert_eq!(others.remove(CLEAN_UP), Some(Parked));
    // This step may run out of time on a busy machine, and the run goes on. The failover above has checked its output.
    others.remove("assess");
    let is_expected =
        |step: &&str| ["failover", "rollout-restart", "validate"].contains(&step.split('.').next().unwrap_or(step));
    ensure!(others.get("failover") == Some(&Failed) && others.keys().all(is_expected), "{others:?}");
    let new = platform.connected_instance(kube).await?;
    assert_eq!((&new["MultiAZ"], &new["DeletionProtection"]), (&json!(true), &json!(true)));
    assert_eq!(new["DBSubnetGroup"]["DBSubnetGroupName"], "platform");
    assert_eq!(read_secret(kube, NAMESPACE, "db-connection", "database").await?, "platform");
    let fence = finished.detail("restore.fence")?;
    ensure!(fence.starts_with("platform-prod is") && fence.contains("no connection is left"), "{fence}");
    let name = new["DBInstanceIdentifier"].as_str().context("a name")?;
    platform.example.run_ok(&["reprotect", "platform", "--discard", "--yes", "--watch"]).await?;
    let replica = platform.describe_instance(WEST, "platform-prod-replica-dr").await?;
    let source = replica["ReadReplicaSourceDBInstanceIdentifier"].as_str().unwrap_or_default();
    ensure!(name != "platform-prod" && source.ends_with(name), "{replica}");
    Ok(())
}

/// Restores from the newest snapshot, a named snapshot, and a point in time.
async fn check_restores(platform: &mut Platform, kube: &Kube) -> Result<()> {
    for name in ["named", "newest"] {
        let params = [("DBInstanceIdentifier", "platform-prod"), ("DBSnapshotIdentifier", name)];
        platform.moto.query("rds", EAST, "CreateDBSnapshot", &params).await?;
    }
    platform.moto.age_snapshot(EAST, "named", Duration::from_secs(7200)).await?;
    let past = format_utc(jiff::Timestamp::now() - jiff::SignedDuration::from_mins(30));
    let past = past.as_str();
    for (used, parameters, from) in [
        ("newest", vec![("from", "newest-snapshot")], "newest"),
        ("snapshot", vec![("from", "snapshot"), ("snapshot", "named")], "named"),
        ("point-in-time", vec![("time", past)], past),
    ] {
        let finished = platform.example.execute("restore-database", &parameters).await.context(from.to_owned())?;
        let mut others = finished.not_done();
        assert_eq!(others.remove(CLEAN_UP), Some(Parked));
        ensure!(others.iter().all(|(step, state)| !step.starts_with(used) && *state == Skipped), "{others:?}");
        let tags = platform.connected_instance(kube).await?["TagList"].to_string();
        ensure!(tags.contains(from), "{tags}");
    }
    Ok(())
}

/// Scenario 4.
async fn check_data_repair(platform: &mut Platform, kube: &Kube) -> Result<()> {
    let url = platform.restored.url();
    let damaged_since = format_utc(jiff::Timestamp::now());
    psql(
        &url,
        "INSERT INTO data_points VALUES (1000, now(), 7); INSERT INTO processed_results VALUES (1000, 'failed', 1000)",
    )?;
    psql(&url, "UPDATE data_points SET value = -1")?;
    let finished = platform.example.execute("repair-data", &[("since", damaged_since.as_str())]).await?;
    assert_eq!(finished.prompted.iter().map(String::as_str).collect::<Vec<_>>(), ["approval"]);
    assert_done_except(&finished, &[])?;
    ensure!(finished.detail("failed")?.contains('1'), "{}", finished.detail("failed")?);
    assert_eq!(psql(&url, "SELECT count(*), count(*) FILTER (WHERE value = -1) FROM data_points")?, "241|0");
    let indexes =
        "SELECT string_agg(indexname, ' ' ORDER BY indexname) FROM pg_indexes WHERE tablename = 'data_points'";
    assert_eq!(psql(&url, indexes)?, "data_points_created_at data_points_pkey");
    let key = "SELECT convalidated FROM pg_constraint WHERE conname = 'processed_results_data_point_fkey'";
    assert_eq!(psql(&url, key)?, "t");
    assert_eq!(
        (kube.replicas(NAMESPACE, "platform-api").await?, kube.replicas(NAMESPACE, "platform-worker").await?),
        (3, 2)
    );
    let jobs = jsonpath(kube, &format!("-n {NAMESPACE} get jobs"), ".items[*].status.succeeded").await?;
    assert_eq!(jobs, "1", "replayed once");

    psql(&url, "DROP TABLE data_points CASCADE")?;
    let finished = platform.example.execute("repair-data", &[("since", damaged_since.as_str())]).await?;
    assert_done_except(&finished, &[("recent", Failed)])?;
    assert_eq!(psql(&url, "SELECT count(*), nextval('data_points_id_seq') FROM data_points")?, "241|1001");
    assert_eq!(
        (psql(&url, indexes)?, psql(&url, key)?),
        ("data_points_created_at data_points_pkey".into(), "t".into())
    );
    Ok(())
}

/// Scenario 2: a cluster that must be recreated, and one that has lost its contents.
#[tokio::test]
#[ignore = "make faults"]
async fn cluster_is_recovered_on_a_real_api_server() -> Result<()> {
    let mut platform = Platform::start().await?;
    let kube = Kube::real().await?;
    platform.use_clusters(&kube, &kube, &manifests()?)?;
    platform.example.replace("timeout = \"1m\", estimate = \"10s\"", "timeout = \"10s\", estimate = \"10s\"")?;
    let (role, vpc) = ("arn:aws:iam::123456789012:role/eks", "subnetIds=subnet-1,subnet-2");
    let create =
        ["eks", "create-cluster", "--name", "platform-prod", "--role-arn", role, "--resources-vpc-config", vpc];
    platform.moto.cli(EAST, &create).await?;
    let _velero = start_velero(&kube).await?;
    let ago = |minutes| format_utc(jiff::Timestamp::now() - jiff::SignedDuration::from_mins(minutes));
    for (name, schedule, phase, minutes) in [
        ("daily-1", "daily-platform-backup", "Completed", 50),
        ("daily-2", "daily-platform-backup", "Completed", 40),
        ("daily-3", "daily-platform-backup", "Failed", 30),
        ("hourly-1", "platform-volumes", "Completed", 40),
        ("weekly-1", "weekly-full-backup", "Completed", 50),
    ] {
        create_velero_backup(&kube, name, schedule, phase, &ago(minutes)).await?;
    }
    platform.example.write_config().await?;
    platform.example.dry_run("recover-kubernetes", &[]).await?;
    let _daemon = platform.example.start_with(&[DR_HEALTH]).await?;

    // kube-system is empty, as in a cluster that has lost its control plane.
    let finished = platform.example.execute("recover-kubernetes", &[]).await?;
    assert_eq!(finished.prompted.iter().map(String::as_str).collect::<Vec<_>>(), ["rebuild"]);
    assert_done_except(&finished, &[("system-pods", Failed)])?;
    assert_eq!(restored_backups(&kube).await?, ["daily-2", "hourly-1", "weekly-1"]);
    assert_eq!(kube.ready_replicas(NAMESPACE, "platform-api").await?, 3);

    kube.create_deployment("kube-system", "coredns", 2).await?;
    kube.wait_ready("kube-system", "coredns", 2, TIMEOUT).await?;
    create_velero_backup(&kube, "daily-4", "daily-platform-backup", "Completed", &ago(1)).await?;
    let before = kubectl(&kube, &format!("-n {NAMESPACE} get deployments -o name"), "").await?;
    // The API server stays ready.
    platform.nodes.set(Some(MockResponse::status(500)));
    // The nodes are ready again once the newest backup is restored.
    let (finished, recovered) = tokio::join!(platform.example.approve("cluster-failure"), async {
        let newest = async || {
            let names = restored_backups(&kube).await?;
            ensure!(names.iter().any(|name| name == "daily-4"), "{names:?}");
            anyhow::Ok(())
        };
        eventually(TIMEOUT, "the newest backup to be restored", newest).await?;
        platform.nodes.set(None);
        anyhow::Ok(())
    });
    recovered?;
    let skipped =
        ["rebuild", "wait-cluster", "weekly", "base", "overlay", "reconnect.secret", "reconnect.rollout-restart"];
    let others: Vec<_> = skipped.map(|step| (step, Skipped)).into_iter().chain([("verify-nodes", Failed)]).collect();
    assert_done_except(&finished?, &others)?;
    assert_eq!(restored_backups(&kube).await?, ["daily-2", "daily-4", "hourly-1", "hourly-1", "weekly-1"]);
    assert_eq!(kubectl(&kube, &format!("-n {NAMESPACE} get deployments -o name"), "").await?, before);
    Ok(())
}

/// Scenario 3.
#[tokio::test]
#[ignore = "make faults"]
async fn region_is_recovered_on_a_real_api_server() -> Result<()> {
    let mut platform = Platform::start().await?;
    let (prod, dr) = (Kube::fake().await?, Kube::real().await?);
    for name in ["platform-api", "platform-worker"] {
        prod.create_deployment(NAMESPACE, name, 2).await?;
    }
    platform.use_clusters(&prod, &dr, &manifests()?)?;
    let pager = platform.moto.create_inbox(WEST, "platform-oncall").await?;
    platform.example.write_config().await?;
    platform.example.dry_run("platform-failover-us-east-1-to-us-west-2", &[]).await?;
    let _daemon = platform.example.start_with(&[DR_HEALTH]).await?;

    psql(&platform.db.url(), "INSERT INTO audit_logs VALUES (101)")?;
    platform.api.set(Some(MockResponse::status(503)));
    platform.regional.set_path("/us-east-1/health", Some(MockResponse::status(503)));
    drop(prod);
    platform.moto.inject_fault(Fault::new(FaultKind::Error503).service("rds").region(EAST)).await?;
    platform.db.kill9();
    let (finished, moved) = tokio::join!(platform.example.approve("platform-us-east-1-to-us-west-2"), async {
        let running = async || dr.wait_ready(NAMESPACE, "platform-api", 3, Duration::from_millis(1)).await;
        eventually(TIMEOUT, "the applications in the DR region", running).await?;
        ensure!(platform.dns.dig("api.platform.example.com", "A").await? == ["127.0.0.1"], "moved before it was well");
        platform.regional.set_path("/us-west-2/health", None);
        let moved = async || {
            ensure!(platform.dns.dig("api.platform.example.com", "A").await? == ["127.0.0.2"], "not yet");
            anyhow::Ok(())
        };
        eventually(TIMEOUT, "the name to lead there", moved).await?;
        platform.api.set(None);
        anyhow::Ok(())
    });
    moved?;
    let finished = finished?;
    assert_done_except(&finished, &[("check-route-route53", Skipped), ("fence-rds", Failed)])?;
    assert_eq!(
        psql(&platform.standby.url(), "INSERT INTO audit_logs VALUES (102); SELECT count(*) FROM audit_logs")?,
        "102"
    );
    let instance = platform.describe_instance(WEST, "platform-prod-replica-dr").await?;
    ensure!(instance.get("ReadReplicaSourceDBInstanceIdentifier").is_none_or(Value::is_null), "{instance}");
    let host = read_secret(&dr, NAMESPACE, "db-connection", "host").await?;
    assert_eq!(host, REPLICA);
    // The other plans follow the platform.
    assert_done_except(&platform.example.execute("validate", &[]).await?, &[])?;
    pager.wait_for(TIMEOUT, "P0 platform").await?;
    platform.wait_for_resolved().await?;
    Ok(())
}
