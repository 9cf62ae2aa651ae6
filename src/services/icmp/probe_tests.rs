use serde_json::json;

use crate::services::probe::tests::names::{clients_through, name_server};
use crate::services::probe::tests::*;

#[tokio::test]
async fn a_host_to_ping_is_looked_up_as_all_others() {
    let (server, _tasks) = name_server().await;
    let context = clients_through(server);
    for (host, health, kind) in [
        ("nobody.example", Health::Down, CauseKind::NameNotFound),
        ("failing.example", Health::Unknown, CauseKind::LocalResolver),
    ] {
        let kind_of: ProbeKind = serde_json::from_value(json!({ "icmp": { "host": host } })).unwrap();
        assert_saw(&attempt(&*kind_of.build(&context).unwrap(), LONG).await, health, kind);
    }
    assert!(refused(json!({ "icmp": { "host": "a b" } })).starts_with("host:"));
}
