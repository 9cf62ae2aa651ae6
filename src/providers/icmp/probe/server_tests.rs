use serde_json::json;

use crate::sdk::probe::tests::dns_server::{context_with_resolver, start_dns_server};
use crate::sdk::probe::tests::*;

#[tokio::test]
async fn host_is_resolved_like_in_other_probes() {
    let (server, _tasks) = start_dns_server().await;
    let context = context_with_resolver(server);
    for (host, health, kind) in [
        ("nobody.example", Health::Down, CauseKind::NameNotFound),
        ("failing.example", Health::Unknown, CauseKind::LocalResolver),
    ] {
        let config: ProbeKind = serde_json::from_value(json!({ "icmp": { "host": host } })).unwrap();
        assert_observed(&attempt(&*config.build(&context).unwrap(), LONG_TIMEOUT).await, health, kind);
    }
    assert!(build_error(json!({ "icmp": { "host": "a b" } })).starts_with("host:"));
}
