use serde_json::json;

use crate::sdk::probe::tests::dns_server::start_dns_server;
use crate::sdk::probe::tests::*;

#[tokio::test]
async fn classifies_dns_responses() {
    let (server, _tasks) = start_dns_server().await;
    let dns = |name: &str, record: &str, expect: &[&str]| {
        probe(
            json!({ "dns": { "name": format!("{name}.example"), "record": record, "expect": expect, "server": server } }),
        )
    };
    for (name, record, expect) in [
        ("up", "A", &["192.0.2.1"][..]),
        ("up", "A", &[]),
        ("alias", "CNAME", &["lb.example"]),
        ("alias", "CNAME", &["LB.EXAMPLE."]),
        ("text", "TXT", &["Some Text."]),
        ("long", "A", &["192.0.2.2"]),
        ("lossy", "A", &["192.0.2.1"]),
    ] {
        let observation = run_attempt(&*dns(name, record, expect), LONG_TIMEOUT).await;
        assert_eq!(observation.health(), Health::Up, "{name}: {observation:?}");
    }
    for (name, record, expect, kind) in [
        ("up", "A", &["192.0.2.1", "192.0.2.9"][..], CauseKind::WrongAnswer),
        ("up", "AAAA", &[], CauseKind::WrongAnswer),
        ("alias", "A", &[], CauseKind::WrongAnswer),
        ("text", "TXT", &["some text"], CauseKind::WrongAnswer),
        ("empty", "A", &[], CauseKind::WrongAnswer),
        ("nobody", "A", &[], CauseKind::NameNotFound),
        ("failing", "A", &[], CauseKind::NameServerFailure),
        ("refusing", "A", &[], CauseKind::NameServerFailure),
    ] {
        assert_observed(&run_attempt(&*dns(name, record, expect), LONG_TIMEOUT).await, Health::Down, kind);
    }
    assert_observed(&run_attempt(&*dns("silent", "A", &[]), SHORT_TIMEOUT).await, Health::Down, CauseKind::Timeout);
    let unreachable_server = probe(json!({ "dns": { "name": "up.example", "server": closed_port().await } }));
    assert_observed(&run_attempt(&*unreachable_server, LONG_TIMEOUT).await, Health::Down, CauseKind::ConnectionRefused);
}

#[tokio::test]
async fn queries_a_server_by_name_over_tcp() {
    let (server, [udp, _tcp]) = start_dns_server().await;
    udp.abort();
    let server = format!("localhost:{}", server.port());
    let over = |transport| probe(json!({ "dns": { "name": "up.example", "server": server, "transport": transport } }));
    assert_eq!(run_attempt(&*over("tcp"), LONG_TIMEOUT).await.health(), Health::Up);
    assert_eq!(run_attempt(&*over("udp"), SHORT_TIMEOUT).await.health(), Health::Down);
    assert!(build_error(json!({ "dns": { "name": "up.example", "server": "a:b" } })).starts_with("server:"));
}
