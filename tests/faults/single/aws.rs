//! AWS faults: transient errors, refusals, and resources that differ from the plan.

use std::collections::BTreeSet;
use std::time::Duration;

use kernel::event::Command;
use kernel::model::StepName;
use kernel::report::view::StepStateView;

use super::{ensure_unchanged, retry, wait_for_page, wait_for_stop};
use crate::deploy::{is_for_readiness, shipped_policy_actions};
use crate::fixture::DaemonFixture;
use fleet::aws::moto::{Call, Fault, FaultKind};
use fleet::daemon::{WAIT_TIMEOUT, find_step};
use fleet::wait_until;
use fleet::world::{BACKUP, PRIMARY};

/// Deletes the plan's replica.
async fn delete_replica(rig: &DaemonFixture) {
    let params = [("DBInstanceIdentifier", "shop-replica"), ("SkipFinalSnapshot", "true")];
    rig.world.moto.query("rds", BACKUP, "DeleteDBInstance", &params).await.unwrap();
}

/// Throttling, 5xx errors, a load balancer's error page and a lost connection must not page anyone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transient_aws_errors_are_retried() {
    let mut rig = DaemonFixture::start(&[]).await.unwrap();
    for (kind, action, times) in [
        (FaultKind::Error503, "DescribeDBInstances", 2),
        (FaultKind::Throttle, "PromoteReadReplica", 1),
        (FaultKind::Error500, "PromoteReadReplica", 1),
        (FaultKind::Throttle, "ListResourceRecordSets", 1),
        (FaultKind::Reset, "ChangeResourceRecordSets", 1),
        (FaultKind::Html502, "ChangeResourceRecordSets", 1),
        (FaultKind::Error500, "GetChange", 1),
        (FaultKind::Throttle, "Publish", 1),
    ] {
        rig.world.moto.inject_fault(Fault::new(kind).action(action).times(times)).await.unwrap();
    }
    let mut daemon = rig.start_outage().await.unwrap();
    rig.wait_for_failover(&mut daemon).await.unwrap();
    for (action, expected_calls) in [("PromoteReadReplica", 3), ("ChangeResourceRecordSets", 3)] {
        let calls = rig.world.moto.calls_of(action).await.unwrap();
        assert_eq!(calls.len(), expected_calls, "{action}: {calls:#?}");
    }
    let calls = rig.world.moto.calls().await.unwrap();
    let name = |call: &Call| Some(format!("{}:{}", call.service.as_deref()?, call.action.as_deref()?));
    let called: BTreeSet<String> = calls.iter().filter_map(name).collect();
    let called: Vec<String> = called.into_iter().filter(|action| !is_for_readiness(action)).collect();
    assert_eq!(called, shipped_policy_actions(), "what is called, and what the policy allows");
    assert!(
        !rig.chat_notices().iter().any(|notice| notice["kind"] == "run_parked"),
        "somebody was got up: {:#?}",
        rig.chat_notices()
    );
    daemon.shut_down().await.unwrap();
}

/// An error that an operator must fix stops the run before any change. The run continues from there afterwards.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_promotion_stops_run_until_fixed() {
    let mut rig = DaemonFixture::start(&[]).await.unwrap();
    rig.world.moto.inject_fault(Fault::new(FaultKind::AccessDenied).action("PromoteReadReplica")).await.unwrap();
    let mut daemon = rig.start_outage().await.unwrap();
    wait_for_stop(&rig, &mut daemon, "promote", &["AccessDenied", "PromoteReadReplica"]).await.unwrap();
    ensure_unchanged(&rig.world).await.unwrap();
    rig.world.moto.clear_faults().await.unwrap();
    retry(&daemon, "promote").await.unwrap();
    rig.wait_for_failover(&mut daemon).await.unwrap();
    daemon.shut_down().await.unwrap();

    rig = DaemonFixture::start(&[]).await.unwrap();
    delete_replica(&rig).await;
    let mut daemon = rig.start_outage().await.unwrap();
    wait_for_stop(&rig, &mut daemon, "promote", &["shop-replica", "DBInstanceNotFound"]).await.unwrap();
    ensure_unchanged(&rig.world).await.unwrap();
    rig.world.moto.create_replica(BACKUP, "shop-replica", PRIMARY, "shop").await.unwrap();
    retry(&daemon, "promote").await.unwrap();
    rig.wait_for_failover(&mut daemon).await.unwrap();
    daemon.shut_down().await.unwrap();

    rig = DaemonFixture::start(&[]).await.unwrap();
    delete_replica(&rig).await;
    rig.world.moto.create_db(PRIMARY, "billing").await.unwrap();
    rig.world.moto.create_replica(BACKUP, "shop-replica", PRIMARY, "billing").await.unwrap();
    let mut daemon = rig.start_outage().await.unwrap();
    wait_for_stop(&rig, &mut daemon, "promote", &["shop-replica is a replica of", "billing", "not of shop"])
        .await
        .unwrap();
    ensure_unchanged(&rig.world).await.unwrap();
    assert!(rig.world.moto.calls_of("PromoteReadReplica").await.unwrap().is_empty());
    daemon.shut_down().await.unwrap();
}

/// A promotion that an operator already made is observed and not repeated.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn manually_promoted_replica_is_not_promoted_again() {
    let mut rig = DaemonFixture::start(&[]).await.unwrap();
    // Block the daemon's reads until the replica is promoted.
    let read_fault = Fault::new(FaultKind::Error503).action("DescribeDBInstances");
    rig.world.moto.inject_fault(read_fault).await.unwrap();
    let mut daemon = rig.start_outage().await.unwrap();
    daemon.wait_for_run("the run", |_| true).await.unwrap();
    // The server takes writes before RDS reports the promotion. Until that report, the daemon rightly asks for one.
    rig.world.moto.set_delay("rds_promote_reboot", Duration::from_secs(1)).await.unwrap();
    let params = [("DBInstanceIdentifier", "shop-replica")];
    rig.world.moto.query("rds", BACKUP, "PromoteReadReplica", &params).await.unwrap();
    wait_until(WAIT_TIMEOUT, "the report of the promotion by hand", async || {
        let state = rig.world.moto.state().await;
        state.is_ok_and(|state| state["rds"][format!("{BACKUP}/shop-replica")]["is_replica"] == false)
    })
    .await
    .unwrap();
    rig.world.moto.clear_faults().await.unwrap();
    let run = rig.wait_for_failover(&mut daemon).await.unwrap();
    assert_eq!(find_step(&run, "promote").state, StepStateView::AlreadyDone);
    assert!(rig.world.moto.calls_of("PromoteReadReplica").await.unwrap().is_empty());
    daemon.shut_down().await.unwrap();
}

/// Traffic stays where it is, operators are paged, and completed steps are not undone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_hosted_zone_stops_routing_step() {
    let mut rig = DaemonFixture::start(&[]).await.unwrap();
    // The daemon takes the zone from its environment.
    let zone = std::mem::replace(&mut rig.world.zone, "Z00000000000".to_owned());
    let mut daemon = rig.start_outage().await.unwrap();
    rig.world.zone = zone;
    let run = wait_for_stop(&rig, &mut daemon, "route", &["NoSuchHostedZone", "Z00000000000"]).await.unwrap();
    assert!(run.past_no_return, "{run:?}");
    assert!(rig.world.alias_target().await.unwrap().contains("primary-lb"));
    assert!(!rig.world.backup.db.is_in_recovery().await.unwrap());
    // An operator who has moved the traffic manually skips the step.
    let skip = Command::StepSkip { run: None, step: StepName::new("route") };
    daemon.client.command(&skip).await.unwrap();
    let run = daemon.wait_for_run("the end", |run| run.ended.is_some()).await.unwrap();
    assert_eq!(find_step(&run, "route").state, StepStateView::Skipped);
    wait_for_page(&rig, &[run.id.as_str(), "done"]).await.unwrap();
    daemon.shut_down().await.unwrap();
}
