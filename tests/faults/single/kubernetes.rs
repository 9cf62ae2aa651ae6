//! Faults of the Kubernetes API. These tests use the test double, because only it can fail on request. Faults that a
//! real server can produce too are in `kube_faults.rs` and `actions/kube`.

use std::time::Duration;

use super::{retry, wait_for_stop};
use crate::fixture::DaemonFixture;
use fleet::kube_fake::Fault;
use fleet::world::REPLICAS;

const DEPLOYMENT: &str = "/deployments/api";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transient_kubernetes_errors_are_retried() {
    let mut rig = DaemonFixture::start(&[]).await.unwrap();
    let faults = [
        Fault::Slow(Duration::from_millis(700)).on("get", DEPLOYMENT).times(1),
        Fault::Html(502).on("get", DEPLOYMENT).times(1),
        // A conflicting write between the read and the patch, an overloaded server, and an error after a successful
        // write.
        Fault::Error(409).on("patch", DEPLOYMENT).times(1),
        Fault::Throttled { retry_after: 1 }.on("patch", DEPLOYMENT).times(1),
        Fault::ApplyThenError(500).on("patch", DEPLOYMENT).times(1),
    ];
    faults.into_iter().for_each(|fault| rig.fake_kube().inject(fault));
    let mut daemon = rig.start_outage().await.unwrap();
    rig.wait_for_failover(&mut daemon).await.unwrap();
    assert_eq!(rig.patch_count(), 3, "two that were refused, and one that was not");
    daemon.shut_down().await.unwrap();
}

/// The database steps continue, but the traffic move waits for the scaling.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kubernetes_refusal_stops_run_before_routing() {
    let mut rig = DaemonFixture::start(&[]).await.unwrap();
    rig.fake_kube().inject(Fault::Error(403).on("patch", DEPLOYMENT));
    let mut daemon = rig.start_outage().await.unwrap();
    wait_for_stop(&rig, &mut daemon, "scale", &["403", "`patch` on deployments.apps is needed"]).await.unwrap();
    assert!(rig.world.alias_target().await.unwrap().contains("primary-lb"));
    assert_eq!(rig.world.kube.replicas("shop", "api").await.unwrap(), REPLICAS.0);
    rig.fake_kube().clear_faults();
    retry(&daemon, "scale").await.unwrap();
    rig.wait_for_failover(&mut daemon).await.unwrap();
    daemon.shut_down().await.unwrap();

    rig = DaemonFixture::start(&[]).await.unwrap();
    rig.world.kube.delete("shop", "api").await.unwrap();
    let mut daemon = rig.start_outage().await.unwrap();
    wait_for_stop(&rig, &mut daemon, "scale", &["404", "deployment shop/api"]).await.unwrap();
    assert!(rig.world.alias_target().await.unwrap().contains("primary-lb"));
    rig.world.kube.create_deployment("shop", "api", REPLICAS.0).await.unwrap();
    retry(&daemon, "scale").await.unwrap();
    rig.wait_for_failover(&mut daemon).await.unwrap();
    daemon.shut_down().await.unwrap();
}
