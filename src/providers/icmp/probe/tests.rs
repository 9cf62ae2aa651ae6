use serde_json::json;

use super::*;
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
        assert_observed(&run_attempt(&*config.build(&context).unwrap(), LONG_TIMEOUT).await, health, kind);
    }
    assert!(build_error(json!({ "icmp": { "host": "a b" } })).starts_with("host:"));
}

#[test]
fn socket_errors_are_local() {
    let denied = socket_error(&io::Error::from_raw_os_error(13));
    assert!(denied.ours && denied.kind == CauseKind::LocalPermission, "{denied}");
    assert!(denied.detail.contains("ping_group_range") && denied.detail.contains("CAP_NET_RAW"), "{denied}");
    for errno in [97, 93, 24] {
        let exhausted = socket_error(&io::Error::from_raw_os_error(errno));
        assert!(exhausted.ours && exhausted.kind == CauseKind::LocalResource, "{exhausted}");
    }
}
