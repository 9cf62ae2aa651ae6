//! The Payapp disaster-recovery plan.

mod fixture;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use kernel::model::Health;
use kernel::report::view::StepStateView::{self, Failed, Parked, Skipped};
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use self::fixture::{NAMESPACE, Payapp, SCHEMA, SERVICES, TIMEOUT, WEST, local_address};
use super::example_env::{FinishedRun, assert_done_except};
use super::external::{
    create_node, create_service, create_velero_backup, database_url, jsonpath, kubeconfig, kubectl, psql, read_secret,
    received_values, redis_cli, restored_backups, start_velero, upload_backup,
};
use crate::fleet::eventually;
use crate::fleet::kube::{BACKUP_CONTEXT, Kube};
use crate::fleet::servers::http_app::MockResponse;
use crate::fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};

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
        let moved = status.targets.iter().find(|target| target.role.as_str() == "ledger.primary");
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
    let finished = payapp.example.execute("restore-database", &[("host", &host)]).await?;
    assert_done_except(&finished, &[("task", Parked)])?;
    assert_eq!(prompted_steps(&finished), ["restore.confirm"]);
    assert_eq!(psql(&new.url(), "SELECT count(*), sum(amount) FROM ledger")?, "200|0");
    assert_eq!(psql(&payapp.standby.url(), "SHOW default_transaction_read_only")?, "on");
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
    assert_done_except(&payapp.example.execute("rejoin-redis", &[]).await?, &[])?;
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
    let finished = payapp.example.approve("us-east-1a-outage").await?;
    assert_done_except(&finished, &[("cordon.us-east-1b", Skipped), ("cordon.us-east-1c", Skipped), ("task", Parked)])?;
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

/// Approves the move to the DR site, whose applications become healthy once they are deployed.
async fn activate_dr(payapp: &mut Payapp, dr: &Kube) -> Result<FinishedRun> {
    // Stop the cluster first: while the outage's extent is unknown, a narrower scenario may act too.
    drop(payapp.cluster.take());
    payapp.zones = [None, None, None];
    let is_down =
        |probe: &kernel::report::view::ProbeView| probe.name.as_str() == "cluster" && probe.health == Health::Down;
    payapp.example.wait_for_status("the lost cluster", |status| status.probes.iter().any(is_down)).await?;
    payapp.api.set(Some(MockResponse::status(503)));
    let (finished, moved) = tokio::join!(payapp.example.approve("regional-disaster"), async {
        wait_for_revision(dr, "payment-service", 2).await?;
        ensure!(payapp.cloudflare.records()[0]["content"] == "lb.us-east-1.payapp.example", "moved too early");
        payapp.dr_api.set(None);
        let moved = async || {
            ensure!(payapp.cloudflare.records()[0]["content"] == "dr.payapp.example", "not yet");
            anyhow::Ok(())
        };
        eventually(TIMEOUT, "the record to be moved", moved).await?;
        payapp.api.set(None);
        anyhow::Ok(())
    });
    finished.and_then(|finished| moved.map(|()| finished))
}

/// Scenario 4 after a database failover, and again from a dump.
#[tokio::test]
#[ignore = "make faults"]
async fn dr_site_is_activated_on_a_real_api_server() -> Result<()> {
    let mut payapp = Payapp::start().await?;
    let (prod, dr) = (Kube::real().await?, Kube::real().await?);
    deploy_services(&prod).await?;
    payapp.use_clusters(&prod, &dr)?;
    let _daemon = payapp.start_daemon(&["activate-dr"]).await?;
    payapp.moto.create_inbox(WEST, "in-app").await?;

    fail_over_database(&mut payapp).await?;
    payapp.complete_tasks().await?;
    payapp.dr.stop().await?;
    payapp.dr.set_upstream(payapp.standby.port())?;
    payapp.dr.restart().await?;
    psql(&payapp.standby.url(), "INSERT INTO ledger VALUES (101, 5), (101, -5)")?;
    wait_for_rows(&payapp.dr, "202").await?;
    upload_backup(&payapp.moto, &payapp.standby.url(), WEST, "payapp-backups", "ledger/2.dump").await?;

    payapp.cache.kill9();
    payapp.replica.kill9();
    let finished = activate_dr(&mut payapp, &dr).await?;
    assert_failed_over(&finished, &[("fence-cache", Failed), ("catch-up", Skipped)])?;
    assert_eq!(psql(&payapp.standby.url(), "SHOW default_transaction_read_only")?, "on", "the live server is fenced");
    assert_eq!(psql(&payapp.dr.url(), "INSERT INTO ledger VALUES (0, 0); SELECT count(*) FROM ledger")?, "203");
    ensure!(redis_cli(&payapp.dr_cache.url(), &["ROLE"])?.starts_with("master"));
    assert_eq!(read_secret(&dr, NAMESPACE, "postgres", "host").await?, "127.0.0.1");
    wait_for_primary(&payapp, &payapp.dr).await?;
    payapp.moto.create_inbox(WEST, "in-app").await?.wait_for(TIMEOUT, "the disruption is over").await?;
    ensure!(payapp.slack.request_count() > 0 && payapp.charges.request_count() > 0);
    payapp.complete_tasks().await?;

    // The database there is lost too, and there is no replica of Redis to promote.
    payapp.dr.kill9();
    let new = Postgres::primary(PgOptions::default()).await?;
    let host = local_address(new.port());
    let finished = payapp.example.execute_with("restore-dr", &[("host", &host)], &["--allow-data-loss", "3h"]).await?;
    assert_eq!(prompted_steps(&finished), ["restore.confirm"]);
    assert_done_except(&finished, &[("restore.fence", Failed), ("serve.promote", Skipped), ("task", Parked)])?;
    assert_eq!(psql(&new.url(), "SELECT count(*), sum(amount) FROM ledger")?, "202|0");
    assert_eq!(read_secret(&dr, NAMESPACE, "postgres", "host").await?, host);
    Ok(())
}
