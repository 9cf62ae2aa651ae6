//! ICMP probes with real echo requests. Tests that need a broken network rerun the test binary under `unshare -n`,
//! after a shell script has set the network up.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use providers::sdk::prober::run_attempt;
use serde_json::json;

use super::{LONG_TIMEOUT, SHORT_TIMEOUT, build_probe};
use kernel::model::{Health, ProbeObservation};

/// Environment variable: the host that the inner run probes.
const HOST_ENV: &str = "FAILOVERD_TEST_ICMP_HOST";

/// Brings up loopback. In a new network namespace, unprivileged ICMP sockets are disabled for all users.
const LOOPBACK_UP: &str = "ip link set lo up";

fn test_binary() -> PathBuf {
    std::env::current_exe().expect("the test's own program")
}

/// Probes `host` in a new network namespace with the given capabilities, and returns the printed observation.
fn observe_in_namespace(setup: &str, capabilities: &str, host: &str) -> String {
    let output = Command::new("unshare")
        .args(["-n", "sh", "-c", &format!("set -e; {setup}; exec setpriv {capabilities} \"$0\" \"$@\"")])
        .arg(test_binary())
        .args(["probes::icmp::inner", "--exact", "--ignored", "--nocapture"])
        .env(HOST_ENV, host)
        .output()
        .expect("unshare (util-linux) is there");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "run the tests as root, with iproute2 and util-linux\n{text}{errors}");
    text.lines()
        .find_map(|line| line.split_once("saw ").map(|(_, observation)| observation.to_owned()))
        .unwrap_or_default()
}

const ALL_CAPABILITIES: &str = "--";
const WITHOUT_NET_RAW: &str = "--bounding-set -net_raw --inh-caps -net_raw --";

async fn ping(host: &str, timeout: Duration) -> ProbeObservation {
    run_attempt(&*build_probe(json!({ "icmp": { "host": host } })), timeout).await
}

/// The inner run, inside the namespace.
#[tokio::test]
#[ignore = "only within a network that another test of this file sets up"]
async fn inner() {
    let host = std::env::var(HOST_ENV).expect("started by another test of this file");
    let observation = ping(&host, SHORT_TIMEOUT * 2).await;
    let cause = observation.cause();
    println!("\nsaw {} {}", observation.health(), cause.map_or(String::new(), ToString::to_string));
}

#[tokio::test]
async fn responding_host_is_up() {
    for host in ["127.0.0.1", "localhost"] {
        let observation = ping(host, LONG_TIMEOUT).await;
        assert_eq!(observation.health(), Health::Up, "{host}: {observation:?}");
    }
    // Concurrent probes each receive their own reply.
    let attempts = futures::future::join_all(
        (1..60).map(|octet| async move { ping(&format!("127.0.0.{octet}"), LONG_TIMEOUT).await }),
    );
    for observation in attempts.await {
        assert_eq!(observation.health(), Health::Up, "{observation:?}");
    }
}

#[test]
fn silent_or_unreachable_host_is_down_and_missing_route_is_unknown() {
    let silent = format!(
        "{LOOPBACK_UP}; ip link add d0 type veth peer name d1; ip addr add 10.9.9.1/24 dev d0; ip link set d0 up; ip link set d1 up"
    );
    let observation = observe_in_namespace(&silent, ALL_CAPABILITIES, "10.9.9.2");
    assert!(observation.starts_with("down timeout: no complete answer within 1 s"), "{observation}");
    // "Unreachable" from a router, simulated by the local kernel.
    let unreachable_route = format!("{LOOPBACK_UP}; ip route add unreachable 10.8.0.0/16");
    let observation = observe_in_namespace(&unreachable_route, ALL_CAPABILITIES, "10.8.0.1");
    assert!(observation.starts_with("down unreachable: "), "{observation}");
    // Without a route, the failure is local.
    let observation = observe_in_namespace(LOOPBACK_UP, ALL_CAPABILITIES, "10.7.0.1");
    assert!(observation.starts_with("unknown local_resource: "), "{observation}");
}

#[test]
fn needs_raw_or_unprivileged_socket() {
    let observation = observe_in_namespace(LOOPBACK_UP, WITHOUT_NET_RAW, "127.0.0.1");
    assert!(
        observation.starts_with("unknown local_permission: failoverd may not open an ICMP socket"),
        "{observation}"
    );
    assert!(observation.contains("net.ipv4.ping_group_range") && observation.contains("CAP_NET_RAW"), "{observation}");
    assert_eq!(observe_in_namespace(LOOPBACK_UP, ALL_CAPABILITIES, "127.0.0.1").trim(), "up", "a raw socket");
    let unprivileged = format!("{LOOPBACK_UP}; echo '0 0' > /proc/sys/net/ipv4/ping_group_range");
    assert_eq!(
        observe_in_namespace(&unprivileged, WITHOUT_NET_RAW, "127.0.0.1").trim(),
        "up",
        "an unprivileged socket"
    );
    assert_eq!(observe_in_namespace(&unprivileged, WITHOUT_NET_RAW, "::1").trim(), "up", "and IPv6");
}
