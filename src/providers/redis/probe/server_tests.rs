use serde_json::json;

use crate::sdk::probe::tests::*;

#[tokio::test]
async fn error_reply_is_down_unless_client_specific() {
    for (reply, health, kind) in [
        ("-LOADING Redis is loading the dataset in memory", Health::Down, CauseKind::QueryFailed),
        ("-ERR max number of clients reached", Health::Unknown, CauseKind::Full),
        ("-BUSY Redis is busy running a script", Health::Down, CauseKind::QueryFailed),
        ("-NOAUTH Authentication required.", Health::Unknown, CauseKind::AuthenticationFailed),
        ("-NOPERM this user has no permissions", Health::Unknown, CauseKind::AuthenticationFailed),
        // The client disconnects from a server that does not speak the Redis protocol.
        ("HTTP/1.1 400 Bad Request", Health::Down, CauseKind::ConnectionReset),
    ] {
        let server = Server::start(move |_, mut stream| async move {
            let mut buffer = [0; 4096];
            while stream.read(&mut buffer).await.is_ok_and(|n| n > 0) {
                // One reply for each of the four commands.
                let _ = stream.write_all(format!("{reply}\r\n").repeat(4).as_bytes()).await;
            }
        })
        .await;
        let url = format!("redis://{}/", server.address);
        let observation = attempt(&*probe(json!({ "redis": { "url": url } })), LONG_TIMEOUT).await;
        assert_observed(&observation, health, kind);
    }
}
