use serde_json::json;

use crate::services::probe::tests::names::name_server;
use crate::services::probe::tests::*;

#[tokio::test]
async fn dns_answers_are_told_apart() {
    let (server, _tasks) = name_server().await;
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
        let seen = attempt(&*dns(name, record, expect), LONG).await;
        assert_eq!(seen.health(), Health::Up, "{name}: {seen:?}");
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
        assert_saw(&attempt(&*dns(name, record, expect), LONG).await, Health::Down, kind);
    }
    assert_saw(&attempt(&*dns("silent", "A", &[]), SHORT).await, Health::Down, CauseKind::Timeout);
    let nobody = probe(json!({ "dns": { "name": "up.example", "server": closed_port().await } }));
    assert_saw(&attempt(&*nobody, LONG).await, Health::Down, CauseKind::ConnectionRefused);
}
