//! The Payapp disaster-recovery plan.

mod fixture;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use kernel::model::Health;
use kernel::report::view::ProbeView;
use kernel::report::view::StepStateView::{self, Failed, Parked, Skipped};
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use self::fixture::{EAST, NAMESPACE, Payapp, SCHEMA, SERVICES, TIMEOUT, WEST, local_address};
use super::example_env::{FinishedRun, TcpSink, assert_done_except};
use super::external::{
    create_node, create_service, create_velero_backup, database_url, jsonpath, kubeconfig, kubectl, psql, read_secret,
    received_values, redis_cli, restored_backups, start_velero, upload_backup,
};
use crate::actions::cloudflare::MockCloudflare;
use fleet::eventually;
use fleet::kube::{BACKUP_CONTEXT, Kube};
use fleet::servers::http_app::{LocalApp, MockResponse};
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};

/// Deploys the services, with labels that name their dependencies.
async fn deploy_services(kube: &Kube) -> Result<()> {
    for name in SERVICES {
        kube.create_deployment(NAMESPACE, name, 1).await?;
        kube.wait_ready(NAMESPACE, name, 1, TIMEOUT).await?;
    }
    let api: Api<Deployment> = Api::namespaced(kube.client(BACKUP_CONTEXT).await?, NAMESPACE);
    for name in ["payment-service", "wallet-service"] {
        let labels = Patch::Merge(json!({ "metadata": { "labels": { "database": "postgres", "cache": "redis" } } }));
        api.patch(name, &PatchParams::default(), &labels).await?;
    }
    create_service(kube, NAMESPACE, "payment-service").await
}

/// Returns the Deployment's revision, which counts its rollouts.
async fn revision(kube: &Kube, name: &str) -> Result<i64> {
    let api: Api<Deployment> = Api::namespaced(kube.client(BACKUP_CONTEXT).await?, NAMESPACE);
    let annotations = api.get(name).await?.metadata.annotations.unwrap_or_default();
    Ok(annotations.get("deployment.kubernetes.io/revision").context("a revision")?.parse()?)
}

async fn replicas(kube: &Kube) -> Result<(i32, i32)> {
    Ok((kube.replicas(NAMESPACE, "payment-service").await?, kube.replicas(NAMESPACE, "wallet-service").await?))
}

/// Ignores the task of `aftercare`, which the test completes if the query beside it is still running.
fn assert_failed_over(finished: &FinishedRun, others: &[(&str, StepStateView)]) -> Result<()> {
    let mut others = others.to_vec();
    if finished.not_done().contains_key("aftercare.replicas") {
        others.push(("aftercare.replicas", Parked));
    }
    assert_done_except(finished, &others)
}

fn prompted_steps(finished: &FinishedRun) -> Vec<&str> {
    finished.prompted.iter().map(String::as_str).collect()
}

/// Waits until the probe of the ledger's primary watches this server, and it is up.
async fn wait_for_primary(payapp: &Payapp, server: &Postgres) -> Result<()> {
    let address = local_address(server.port());
    let description = format!("{address} to be the primary");
    let has_followed = payapp.example.wait_for_status(&description, |status| {
        let moved = status.targets.iter().find(|target| target.role.as_str() == "ledger@us-east-1.primary");
        let is_up = status.probes.iter().any(|probe| probe.name.as_str() == "db" && probe.health == Health::Up);
        is_up && moved.map_or(server.port() == payapp.db.port(), |moved| moved.server.address == address)
    });
    has_followed.await.map(drop)
}

async fn wait_for_rows(server: &Postgres, rows: &str) -> Result<()> {
    eventually(TIMEOUT, "the payments to be replicated", async || {
        ensure!(psql(&server.url(), "SELECT count(*) FROM ledger")? == rows, "not yet");
        Ok(())
    })
    .await
}

/// Scenario 1, the runbook's three phases, restores, and a planned database failover.
#[tokio::test]
#[ignore = "make faults"]
async fn services_and_data_are_recovered_on_a_real_api_server() -> Result<()> {
    let mut payapp = Payapp::start().await?;
    let kube = Kube::real().await?;
    deploy_services(&kube).await?;
    payapp.use_clusters(&kube, &kube)?;
    let _velero = start_velero(&kube).await?;
    for (name, phase, day) in [("daily-1", "Completed", 1), ("daily-2", "Completed", 2), ("daily-3", "Failed", 3)] {
        create_velero_backup(&kube, name, "payapp-daily", phase, &format!("2026-01-0{day}T03:00:00Z")).await?;
    }
    upload_backup(&payapp.moto, &payapp.db.url(), WEST, "payapp-backups", "ledger/1.dump").await?;
    let rdb = tempfile::NamedTempFile::new()?;
    redis_cli(&payapp.cache.url(), &["--rdb", &rdb.path().display().to_string()])?;
    let put = ["s3api", "put-object", "--bucket", "payapp-backups", "--key", "redis/dump.rdb", "--body"];
    payapp.moto.cli(WEST, &[&put[..], &[&rdb.path().display().to_string()]].concat()).await?;
    psql(&payapp.db.url(), "CREATE DATABASE scratch")?;
    payapp.example.write_file("/etc/failoverd/scratch.url", &database_url(&payapp.db.url(), "scratch"))?;
    let _daemon = payapp.start_daemon(&["assess", "scale-services", "restore-redis"]).await?;

    assert_done_except(&payapp.example.execute("assess", &[]).await?, &[])?;
    check_public_incident(&payapp).await?;
    check_service_restart(&mut payapp, &kube).await?;

    assert_done_except(&payapp.example.execute("restore-from-velero", &[("backup", "daily-1")]).await?, &[])?;
    payapp.example.write_file("/etc/failoverd/kubeconfig", &kubeconfig(&kube, "payapp-staging")?)?;
    assert_done_except(&payapp.example.execute("test-applications", &[]).await?, &[])?;
    assert_eq!(restored_backups(&kube).await?, ["daily-1", "daily-2"]);
    let namespaces =
        jsonpath(&kube, "-n velero get restores.velero.io", ".items[*].spec.includedNamespaces[*]").await?;
    assert_eq!(namespaces, "payapp payapp");
    // The Velero test double restores nothing, so the deleted deployment stays gone.
    ensure!(kube.replicas(NAMESPACE, "social-service").await.is_err(), "it is still there");

    assert_done_except(&payapp.example.execute("take-backup", &[]).await?, &[])?;
    assert_done_except(&payapp.example.execute("test-backup", &[]).await?, &[])?;
    let finished = payapp.example.execute("restore-redis", &[]).await?;
    assert_done_except(&finished, &[])?;
    assert_eq!(prompted_steps(&finished), ["task"]);
    assert_eq!(std::fs::read(payapp.example.path("/var/lib/failoverd/dump.rdb"))?, std::fs::read(rdb.path())?);

    check_planned_failover(&mut payapp, &kube).await?;
    check_restore_from_dump(&mut payapp, &kube).await
}

/// A public declared incident is announced to customers and on the status page until it is closed.
async fn check_public_incident(payapp: &Payapp) -> Result<()> {
    let inbox = payapp.moto.create_inbox(WEST, "in-app").await?;
    payapp.example.run_ok(&["declare", "critical", "payments are booked twice", "--public"]).await?;
    inbox.wait_for(TIMEOUT, "Some payments do not go through").await?;
    payapp.example.run_ok(&["close"]).await?;
    inbox.wait_for(TIMEOUT, "the disruption is over").await?;
    eventually(TIMEOUT, "the status page to receive both", async || {
        let stages = received_values(&payapp.status_page, "status")?;
        let ends = (stages.first().map(String::as_str), stages.last().map(String::as_str));
        ensure!(ends == (Some("investigating"), Some("resolved")), "{stages:?}");
        Ok(())
    })
    .await
}

/// An outage restarts only the critical service that is down, without an approval.
async fn check_service_restart(payapp: &mut Payapp, kube: &Kube) -> Result<()> {
    payapp.api.set_path("/wallet/health", Some(MockResponse::status(500)));
    let finished = payapp.example.wait_for_run().await?;
    payapp.api.set_path("/wallet/health", None);
    let others = ["restart.payment", "restart.transaction", "restart.security"];
    assert_done_except(&finished, &others.map(|step| (step, Skipped)))?;
    assert_eq!(replicas(kube).await?, (10, 8));
    assert_eq!((revision(kube, "wallet-service").await?, revision(kube, "payment-service").await?), (2, 1));
    Ok(())
}

/// A planned failover loses nothing, because the old primary is fenced and the standby catches up.
async fn check_planned_failover(payapp: &mut Payapp, kube: &Kube) -> Result<()> {
    let finished = payapp.example.execute_with("fail-over-database", &[], &["--graceful"]).await?;
    assert_failed_over(&finished, &[])?;
    assert_eq!(psql(&payapp.db.url(), "SHOW default_transaction_read_only")?, "on");
    assert_eq!(psql(&payapp.standby.url(), "INSERT INTO ledger VALUES (0, 0); SELECT count(*) FROM ledger")?, "201");
    assert_eq!(psql(&payapp.standby.url(), "SELECT count(*) FROM health_check")?, "0", "the row is rolled back");
    assert_eq!(read_secret(kube, NAMESPACE, "postgres", "host").await?, "127.0.0.1");
    wait_for_revision(kube, "payment-service", 2).await?;
    assert_eq!(revision(kube, "user-service").await?, 1, "it does not use the database");
    wait_for_primary(payapp, &payapp.standby).await?;
    payapp.complete_tasks().await
}

async fn wait_for_revision(kube: &Kube, name: &str, expected: i64) -> Result<()> {
    eventually(TIMEOUT, "the restart", async || {
        ensure!(revision(kube, name).await? == expected, "{name} is not at revision {expected}");
        Ok(())
    })
    .await
}

/// Restores the newest dump to a new server, and fences the server that is the primary by now.
async fn check_restore_from_dump(payapp: &mut Payapp, kube: &Kube) -> Result<()> {
    let new = Postgres::primary(PgOptions::default()).await?;
    let host = local_address(new.port());
    psql(&payapp.standby.url(), "DROP TABLE ledger CASCADE")?;
    let finished = payapp.example.execute("restore-database", &[("host", &host)]).await?;
    assert_done_except(&finished, &[("task", Parked)])?;
    assert_eq!(prompted_steps(&finished), ["restore.confirm"]);
    assert_eq!(psql(&new.url(), "SELECT count(*), sum(amount) FROM ledger")?, "200|0");
    assert_eq!(psql(&payapp.standby.url(), "SHOW default_transaction_read_only")?, "on");
    let parts = "SELECT nextval('ledger_id_seq'), (SELECT count(*) FROM ledger_first), \
                 (SELECT convalidated FROM pg_constraint WHERE conname = 'refunds_entry_fkey')";
    assert_eq!(psql(&new.url(), parts)?, "201|99|t");
    assert_eq!(read_secret(kube, NAMESPACE, "postgres", "host").await?, host);
    wait_for_primary(payapp, &new).await?;
    payapp.complete_tasks().await
}

/// Staging's substitutes for the database and its standby.
struct Staging {
    db: Postgres,
    standby: Postgres,
}

impl Staging {
    async fn start(payapp: &mut Payapp) -> Result<Self> {
        let db = Postgres::primary(PgOptions::default()).await?;
        psql(&db.url(), SCHEMA)?;
        let standby = db.standby(StandbyOptions::default()).await?;
        payapp.example.write_file("/etc/failoverd/staging-ledger.url", &db.url())?;
        payapp.example.replace("pg-a.staging.example", &local_address(db.port()))?;
        payapp.example.replace("pg-b.staging.example", &local_address(standby.port()))?;
        Ok(Self { db, standby })
    }

    /// The quarterly drill uses the same plan and guards, and does not touch production.
    async fn rehearse(&self, payapp: &mut Payapp) -> Result<()> {
        payapp.example.run_ok(&["drill", "fail-over-database", "--target", "staging", "--yes"]).await?;
        let run = payapp.example.wait_for_run().await?.run;
        ensure!(run.verdict == Some(kernel::model::DrillVerdict::Passed), "{run:#?}");
        assert_eq!(psql(&self.db.url(), "SHOW default_transaction_read_only")?, "on", "staging's primary is fenced");
        assert_eq!(psql(&self.standby.url(), "SELECT pg_is_in_recovery()")?, "f", "staging's standby was promoted");
        assert_eq!(psql(&payapp.db.url(), "SHOW default_transaction_read_only")?, "off");
        assert_eq!(psql(&payapp.standby.url(), "SELECT pg_is_in_recovery()")?, "t", "production's was not");
        let status = payapp.example.client()?.status().await?;
        let moved: Vec<&str> = status.targets.iter().map(|target| target.role.as_str()).collect();
        assert_eq!(moved, ["staging-ledger.primary", "staging-ledger.standby"]);
        let matrix = payapp.example.run_ok(&["matrix", "--markdown"]).await?;
        let rows: Vec<&str> = matrix.lines().filter(|line| line.contains("fail-over-database")).collect();
        insta::assert_snapshot!("database_drill_matrix", crate::objectives::normalize(&rows.join("\n"))?);
        payapp.complete_tasks().await
    }
}

/// Scenario 2, first as a drill and then triggered by an outage, followed by the way back.
#[tokio::test]
#[ignore = "make faults"]
async fn database_and_redis_fail_over_with_a_real_api_server() -> Result<()> {
    let mut payapp = Payapp::start().await?;
    let kube = Kube::real().await?;
    deploy_services(&kube).await?;
    payapp.use_clusters(&kube, &kube)?;
    let staging = Staging::start(&mut payapp).await?;
    let _daemon = payapp.start_daemon(&["fail-over-redis", "fail-over-database"]).await?;
    staging.rehearse(&mut payapp).await?;
    // Staging's context points to the same server.
    wait_for_revision(&kube, "wallet-service", 2).await?;

    redis_cli(&payapp.cache.url(), &["SET", "session", "1"])?;
    eventually(TIMEOUT, "the session to be replicated", async || {
        ensure!(redis_cli(&payapp.replica.url(), &["GET", "session"])? == "1", "not yet");
        Ok(())
    })
    .await?;
    payapp.cache.kill9();
    let finished = payapp.example.approve("cache-failure").await?;
    assert_done_except(&finished, &[("fence", Failed), ("task", Parked)])?;
    ensure!(redis_cli(&payapp.replica.url(), &["ROLE"])?.starts_with("master"));
    assert_eq!(redis_cli(&payapp.replica.url(), &["GET", "session"])?, "1");
    assert_eq!(read_secret(&kube, NAMESPACE, "redis", "host").await?, "127.0.0.1");
    wait_for_revision(&kube, "wallet-service", 3).await?;

    psql(&payapp.db.url(), "INSERT INTO ledger VALUES (101, 5), (101, -5)")?;
    fail_over_database(&mut payapp).await?;
    assert_eq!(psql(&payapp.standby.url(), "SELECT count(*) FROM ledger")?, "202");
    wait_for_revision(&kube, "wallet-service", 4).await?;
    payapp.complete_tasks().await?;

    // Both old primaries return as replicas, and the same plans move back.
    payapp.cache.restart().await?;
    redis_cli(&payapp.replica.url(), &["SET", "session", "2"])?;
    assert_done_except(&payapp.example.execute("rejoin-redis", &[]).await?, &[("task", Parked)])?;
    payapp.db.replace_with_clone(payapp.standby.port()).await?;
    payapp.db.restart().await?;
    let replicas_are_up = payapp.example.wait_for_status("the replicas", |status| {
        let replicas = status.probes.iter().filter(|probe| ["standby", "cache-replica"].contains(&probe.name.as_str()));
        replicas.filter(|probe| probe.health == Health::Up).count() == 2
    });
    replicas_are_up.await?;
    let finished = payapp.example.execute_with("fail-over-redis", &[], &["--graceful"]).await?;
    assert_done_except(&finished, &[("task", Parked)])?;
    ensure!(redis_cli(&payapp.cache.url(), &["ROLE"])?.starts_with("master"));
    assert_eq!(redis_cli(&payapp.cache.url(), &["GET", "session"])?, "2");

    psql(&payapp.standby.url(), "INSERT INTO ledger VALUES (102, 7), (102, -7)")?;
    let finished = payapp.example.execute_with("fail-over-database", &[], &["--graceful"]).await?;
    assert_failed_over(&finished, &[])?;
    assert_eq!(psql(&payapp.standby.url(), "SHOW default_transaction_read_only")?, "on");
    assert_eq!(psql(&payapp.db.url(), "INSERT INTO ledger VALUES (0, 0); SELECT count(*) FROM ledger")?, "205");
    wait_for_primary(&payapp, &payapp.db).await?;
    payapp.complete_tasks().await
}

/// Kills the primary, and waits until its standby has taken over without an approval.
async fn fail_over_database(payapp: &mut Payapp) -> Result<()> {
    payapp.db.kill9();
    let finished = payapp.example.wait_for_run().await?;
    assert_failed_over(&finished, &[("fence", Failed), ("catch-up", Skipped)])?;
    wait_for_primary(payapp, &payapp.standby).await
}

/// Scenario 3, triggered by outages: first a zone, then the primary and the Redis master that were in it.
#[tokio::test]
#[ignore = "make faults"]
async fn zone_is_evacuated_on_a_real_api_server() -> Result<()> {
    let mut payapp = Payapp::start().await?;
    let kube = Kube::real().await?;
    deploy_services(&kube).await?;
    payapp.use_clusters(&kube, &kube)?;
    for zone in ["a", "b", "c"] {
        let label = json!({ "topology.kubernetes.io/zone": format!("us-east-1{zone}") });
        create_node(&kube, &format!("node-{zone}"), label).await?;
    }
    let _daemon = payapp.start_daemon(&["evacuate-zone"]).await?;
    payapp.moto.create_inbox(WEST, "in-app").await?;

    drop(payapp.zones[0].take());
    let finished = payapp.example.approve("zone-a-outage").await?;
    assert_done_except(&finished, &[("cordon.zone-b", Skipped), ("cordon.zone-c", Skipped), ("task", Parked)])?;
    let cordoned = kubectl(&kube, "get nodes --field-selector spec.unschedulable=true -o name", "").await?;
    assert_eq!(cordoned, "node/node-a");
    assert_eq!(replicas(&kube).await?, (10, 8));

    fail_over_database(&mut payapp).await?;
    payapp.cache.kill9();
    let finished = payapp.example.approve("cache-failure").await?;
    assert_done_except(&finished, &[("fence", Failed), ("task", Parked)])?;
    ensure!(redis_cli(&payapp.replica.url(), &["ROLE"])?.starts_with("master"));
    payapp.moto.create_inbox(WEST, "in-app").await?.wait_for(TIMEOUT, "Payments go through again").await?;
    payapp.complete_tasks().await
}

/// Takes down everything in the first region but its databases.
async fn lose_first_region(payapp: &mut Payapp) -> Result<()> {
    // Stop the cluster first: while the outage's extent is unknown, a narrower scenario may act too.
    drop(payapp.cluster.take());
    let is_down = |probe: &ProbeView| probe.name.as_str() == "cluster" && probe.health == Health::Down;
    payapp.example.wait_for_status("the lost cluster", |status| status.probes.iter().any(is_down)).await?;
    payapp.regional.set_path("/us-east-1/payment/health", Some(MockResponse::status(503)));
    payapp.cache.kill9();
    payapp.replica.kill9();
    Ok(())
}

/// Makes the applications of the DR site healthy once they are deployed.
async fn serve_once_deployed(regional: &LocalApp, cloudflare: &MockCloudflare, dr: &Kube) -> Result<()> {
    wait_for_revision(dr, "payment-service", 2).await?;
    ensure!(cloudflare.records()[0]["content"] == "us-east-1.payapp.example", "moved too early");
    regional.set_path("/us-west-2/payment/health", None);
    Ok(())
}

/// Scenario 4 after a database failover, and the way back.
#[tokio::test]
#[ignore = "make faults"]
async fn dr_site_is_activated_and_left_on_a_real_api_server() -> Result<()> {
    let mut payapp = Payapp::start().await?;
    let (prod, dr) = (Kube::real().await?, Kube::real().await?);
    deploy_services(&prod).await?;
    payapp.use_clusters(&prod, &dr)?;
    let _daemon = payapp.start_daemon(&["payapp-failover-us-east-1-to-us-west-2"]).await?;
    payapp.moto.create_inbox(WEST, "in-app").await?;

    fail_over_database(&mut payapp).await?;
    payapp.complete_tasks().await?;
    payapp.dr.stop().await?;
    payapp.dr.set_upstream(payapp.standby.port())?;
    payapp.dr.restart().await?;
    psql(&payapp.standby.url(), "INSERT INTO ledger VALUES (101, 5), (101, -5)")?;
    wait_for_rows(&payapp.dr, "202").await?;
    payapp.example.wait_for_standby("payapp", EAST).await?;

    lose_first_region(&mut payapp).await?;
    let (finished, ()) = tokio::try_join!(
        payapp.example.approve("payapp-us-east-1-to-us-west-2"),
        serve_once_deployed(&payapp.regional, &payapp.cloudflare, &dr)
    )?;
    assert_failed_over(&finished, &[("fence-cache", Failed)])?;
    assert_eq!(payapp.cloudflare.records()[0]["content"], "us-west-2.payapp.example");
    assert_eq!(psql(&payapp.standby.url(), "SHOW default_transaction_read_only")?, "on", "the live server is fenced");
    assert_eq!(psql(&payapp.dr.url(), "INSERT INTO ledger VALUES (0, 0); SELECT count(*) FROM ledger")?, "203");
    assert_eq!(redis_cli(&payapp.dr_cache.url(), &["SET", "session", "2"])?, "OK");
    assert_eq!(read_secret(&dr, NAMESPACE, "postgres", "host").await?, "127.0.0.1");
    payapp.moto.create_inbox(WEST, "in-app").await?.wait_for(TIMEOUT, "the disruption is over").await?;
    ensure!(payapp.slack.request_count() > 0 && payapp.charges.request_count() > 0);
    payapp.complete_tasks().await?;

    // The way back, as the README describes it.
    payapp.cluster = Some(TcpSink::bind_at(&payapp.cluster_address).await?);
    payapp.regional.set_path("/us-east-1/payment/health", None);
    payapp.cache.restart().await?;
    payapp.standby.stop().await?;
    payapp.standby.replace_with_clone(payapp.dr.port()).await?;
    payapp.standby.restart().await?;
    wait_for_rows(&payapp.standby, "203").await?;
    payapp.example.run_ok(&["reprotect", "payapp", "--region", EAST, "--watch"]).await?;
    payapp.example.wait_for_standby("payapp", WEST).await?;
    payapp.example.run_ok(&["switchover", "payapp", "--yes"]).await?;
    assert_failed_over(&payapp.example.wait_for_run().await?, &[])?;
    assert_eq!(payapp.cloudflare.records()[0]["content"], "us-east-1.payapp.example");
    assert_eq!(psql(&payapp.standby.url(), "INSERT INTO ledger VALUES (0, 0); SELECT count(*) FROM ledger")?, "204");
    assert_eq!(redis_cli(&payapp.cache.url(), &["INCR", "session"])?, "3");
    wait_for_primary(&payapp, &payapp.standby).await
}

/// Scenario 4, if the replica in the DR site is lost too.
#[tokio::test]
#[ignore = "make faults"]
async fn dr_site_starts_from_a_dump_on_a_real_api_server() -> Result<()> {
    let mut payapp = Payapp::start().await?;
    let (prod, dr) = (Kube::fake().await?, Kube::real().await?);
    payapp.use_clusters(&prod, &dr)?;
    upload_backup(&payapp.moto, &payapp.db.url(), WEST, "payapp-backups", "ledger/1.dump").await?;
    let _daemon = payapp.start_daemon(&[]).await?;
    lose_first_region(&mut payapp).await?;
    for server in [&mut payapp.dr, &mut payapp.standby, &mut payapp.db] {
        server.kill9();
    }

    let new = Postgres::primary(PgOptions::default()).await?;
    let finished = payapp.example.execute("restore-dr", &[("host", &local_address(new.port()))]).await?;
    assert_eq!(prompted_steps(&finished), ["restore.confirm"]);
    assert_done_except(&finished, &[("restore.fence", Failed), ("task", Parked)])?;
    let failover = ["failover", "payapp@us-west-2", "--allow-data-loss", "3h", "--yes"];
    eventually(TIMEOUT, "the probe to see the copy", async || payapp.example.run_ok(&failover).await).await?;
    // The copy has none of the old primary's log, so a guard asks once more.
    let approval = ["step", "approve", "promote-postgres", "--run", "payapp", "--yes"];
    eventually(TIMEOUT, "the guard", async || payapp.example.run_ok(&approval).await).await?;
    tokio::try_join!(payapp.example.wait_for_run(), serve_once_deployed(&payapp.regional, &payapp.cloudflare, &dr))?;
    assert_eq!(payapp.cloudflare.records()[0]["content"], "us-west-2.payapp.example");
    assert_eq!(psql(&new.url(), "INSERT INTO ledger VALUES (0, 0); SELECT count(*) FROM ledger")?, "201");
    Ok(())
}
