use serde_json::json;

use crate::services::probe::tests::*;

#[tokio::test]
async fn a_connection_is_up_refused_or_swallowed() {
    let server = Server::answering("").await;
    let tcp = |address: SocketAddr| probe(json!({ "tcp": { "address": address.to_string() } }));
    assert_eq!(attempt(&*tcp(server.address), LONG).await.health(), Health::Up);
    let seen = attempt(&*tcp(closed_port().await), LONG).await;
    assert_saw(&seen, Health::Down, CauseKind::ConnectionRefused);
    let hole = black_hole().await;
    let seen = attempt(&*tcp(hole.0), SHORT).await;
    assert_saw(&seen, Health::Down, CauseKind::Timeout);
    assert!(seen.cause().unwrap().detail.starts_with("no connection"), "{seen:?}");
}

#[test]
fn an_address_has_a_host_and_a_port() {
    for address in ["h", "h:", ":1", "h:0", "h:99999", "2001:db8::1:80", "a b:1", ""] {
        assert!(refused(json!({ "tcp": { "address": address } })).starts_with("address:"), "{address}");
    }
    for address in ["h:1", "[2001:db8::1]:80", "192.0.2.1:443"] {
        probe(json!({ "tcp": { "address": address } }));
    }
}
