use serde_json::json;

use crate::sdk::probe::tests::*;

/// Starts a fake PostgreSQL server that rejects every session with this SQLSTATE.
async fn refusing_postgres(code: &'static str) -> Server {
    Server::start(move |_, mut stream| async move {
        let Ok(length) = stream.read_u32().await else { return };
        let mut startup = vec![0; (length as usize).saturating_sub(4)];
        if stream.read_exact(&mut startup).await.is_err() {
            return;
        }
        // https://www.postgresql.org/docs/current/protocol-message-formats.html#ERRORRESPONSE
        let fields = format!("SFATAL\0VFATAL\0C{code}\0Mthe server says {code}\0\0");
        let _ = stream.write_u8(b'E').await;
        let _ = stream.write_u32(fields.len() as u32 + 4).await;
        let _ = stream.write_all(fields.as_bytes()).await;
    })
    .await
}

#[tokio::test]
async fn rejected_login_is_down_unless_client_specific() {
    for (code, health, kind) in [
        ("57P03", Health::Down, CauseKind::ConnectionRefused),
        ("53300", Health::Unknown, CauseKind::Full),
        ("57P01", Health::Down, CauseKind::ConnectionReset),
        ("XX000", Health::Down, CauseKind::QueryFailed),
        ("28P01", Health::Unknown, CauseKind::AuthenticationFailed),
        ("28000", Health::Unknown, CauseKind::AuthenticationFailed),
        ("3D000", Health::Unknown, CauseKind::AuthenticationFailed),
    ] {
        let server = refusing_postgres(code).await;
        let url = format!("postgres://u:hunter2@{}/d?sslmode=disable", server.address);
        let observation = run_attempt(&*probe(json!({ "postgres": { "url": url } })), LONG_TIMEOUT).await;
        assert_observed(&observation, health, kind);
        assert!(observation.cause().unwrap().detail.contains(code), "{observation:?}");
    }
}
