use serde_json::json;

use crate::sdk::probe::tests::*;

#[tokio::test]
async fn classifies_accepted_refused_and_dropped_connections() {
    let server = Server::with_response("").await;
    let tcp = |address: SocketAddr| probe(json!({ "tcp": { "address": address.to_string() } }));
    assert_eq!(attempt(&*tcp(server.address), LONG_TIMEOUT).await.health(), Health::Up);
    let observation = attempt(&*tcp(closed_port().await), LONG_TIMEOUT).await;
    assert_observed(&observation, Health::Down, CauseKind::ConnectionRefused);
    let hole = black_hole().await;
    let observation = attempt(&*tcp(hole.0), SHORT_TIMEOUT).await;
    assert_observed(&observation, Health::Down, CauseKind::Timeout);
    assert!(observation.cause().unwrap().detail.starts_with("no connection"), "{observation:?}");
}

#[test]
fn address_needs_host_and_port() {
    for address in ["h", "h:", ":1", "h:0", "h:99999", "2001:db8::1:80", "a b:1", ""] {
        assert!(build_error(json!({ "tcp": { "address": address } })).starts_with("address:"), "{address}");
    }
    for address in ["h:1", "[2001:db8::1]:80", "192.0.2.1:443"] {
        probe(json!({ "tcp": { "address": address } }));
    }
}
