use serde_json::json;

use super::{check_cluster, parse_replication};
use crate::sdk::probe::tests::*;
use model::{Lag, Role};

#[test]
fn cluster_serves_only_with_a_master_for_each_slot() {
    let serves = |state: &str, ok: u32, suspected: u32| {
        check_cluster(&format!("cluster_state:{state}\r\ncluster_slots_ok:{ok}\r\ncluster_slots_pfail:{suspected}\r\n"))
            .is_ok()
    };
    assert!(serves("ok", 16_384, 0) && serves("ok", 16_000, 384));
    assert!(!serves("fail", 5_461, 10_923) && !serves("ok", 16_000, 0));
}

#[tokio::test]
async fn error_reply_is_down_unless_client_specific() {
    for (reply, health, kind) in [
        ("-LOADING Redis is loading the dataset in memory", Health::Down, CauseKind::QueryFailed),
        ("-ERR max number of clients reached", Health::Unknown, CauseKind::Full),
        ("-BUSY Redis is busy running a script", Health::Down, CauseKind::QueryFailed),
        ("-MISCONF Errors writing to the AOF file", Health::Down, CauseKind::NotServing),
        ("-NOAUTH Authentication required.", Health::Unknown, CauseKind::AuthenticationFailed),
        ("-NOPERM this user has no permissions", Health::Unknown, CauseKind::AuthenticationFailed),
        // The client disconnects from a server that does not speak the Redis protocol.
        ("HTTP/1.1 400 Bad Request", Health::Down, CauseKind::ConnectionReset),
    ] {
        let server = Server::start(move |_, mut stream| async move {
            let mut buffer = [0; 4096];
            while stream.read(&mut buffer).await.is_ok_and(|n| n > 0) {
                // One reply for each of the seven commands.
                let _ = stream.write_all(format!("{reply}\r\n").repeat(7).as_bytes()).await;
            }
        })
        .await;
        let url = format!("redis://{}/", server.address);
        let observation = run_attempt(&*probe(json!({ "redis": { "url": url } })), LONG_TIMEOUT).await;
        assert_observed(&observation, health, kind);
    }
}

#[test]
fn linked_replica_has_bounded_lag() {
    let info = "# Replication\r\nrole:slave\r\nmaster_link_status:up\r\nmaster_last_io_seconds_ago:3\r\n\
                    slave_read_repl_offset:120\r\nslave_repl_offset:100\r\nmaster_replid:abc\r\n";
    let facts = parse_replication(Role::Replica, info);
    assert_eq!(facts.lag, Some(Lag { time: Duration::from_secs(3), bytes: Some(20) }));
    assert_eq!((facts.streaming, facts.offset, facts.cluster.as_deref()), (Some(true), Some(100), Some("abc")));
    // The truncated seconds are rounded up.
    assert_eq!(facts.last_message, Some(Duration::from_secs(4)));
}

#[test]
fn unlinked_replica_has_unknown_lag() {
    let info = "master_link_status:down\r\nmaster_last_io_seconds_ago:-1\r\nslave_repl_offset:100\r\n";
    let facts = parse_replication(Role::Replica, info);
    assert_eq!((facts.lag, facts.streaming, facts.last_message), (None, Some(false), None));
}

#[test]
fn silent_primary_makes_lag_unknown() {
    for (silence, streaming) in [(15, true), (16, false), (59, false)] {
        let info = format!("master_link_status:up\r\nmaster_last_io_seconds_ago:{silence}\r\nslave_repl_offset:1\r\n");
        let facts = parse_replication(Role::Replica, &info);
        assert_eq!((facts.streaming, facts.lag.is_some()), (Some(streaming), streaming), "{silence}");
    }
}

#[test]
fn primary_streams_while_a_replica_is_online() {
    let online = "slave0:ip=127.0.0.1,port=1,state=online,offset=1,lag=0\r\nmaster_repl_offset:9";
    assert_eq!(parse_replication(Role::Primary, online).streaming, Some(true));
    assert_eq!(parse_replication(Role::Primary, "slave_priority:100\r\n").streaming, Some(false));
}
