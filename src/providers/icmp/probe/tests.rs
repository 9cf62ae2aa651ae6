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
        assert_observed(&attempt(&*config.build(&context).unwrap(), LONG_TIMEOUT).await, health, kind);
    }
    assert!(build_error(json!({ "icmp": { "host": "a b" } })).starts_with("host:"));
}

#[test]
fn classifies_icmp_types() {
    assert_eq!((classify_v4(0), classify_v6(129)), (ReplyKind::EchoReply, ReplyKind::EchoReply));
    assert_eq!(
        (classify_v4(5), classify_v4(4), classify_v6(137)),
        (ReplyKind::Other, ReplyKind::Other, ReplyKind::Other)
    );
    for reply in [classify_v4(3), classify_v4(11), classify_v6(1), classify_v6(3)] {
        assert!(matches!(reply, ReplyKind::Unreachable(_)), "{reply:?}");
    }
    // Echo reply types of the other address family.
    assert_eq!((classify_v4(129), classify_v6(0)), (ReplyKind::Other, ReplyKind::Other));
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
