use serde_json::json;

use crate::sdk::probe::tests::certificates::{Authority, DAY};
use crate::sdk::probe::tests::*;

#[tokio::test]
async fn classifies_accepted_refused_and_dropped_connections() {
    let server = Server::with_response("").await;
    let tcp = |address: SocketAddr| probe(json!({ "tcp": { "address": address.to_string() } }));
    assert_eq!(run_attempt(&*tcp(server.address), LONG_TIMEOUT).await.health(), Health::Up);
    let observation = run_attempt(&*tcp(closed_port().await), LONG_TIMEOUT).await;
    assert_observed(&observation, Health::Down, CauseKind::ConnectionRefused);
    let hole = black_hole().await;
    let observation = run_attempt(&*tcp(hole.0), SHORT_TIMEOUT).await;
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

#[tokio::test]
async fn steps_match_lines_and_send_captured_groups() {
    let server = Server::start(|_, mut stream| async move {
        stream.write_all(b"hello\r\nPING :4").await.unwrap();
        stream.write_all(b"2\r\n").await.unwrap();
        let mut reply = [0; 8];
        let _read = stream.read_exact(&mut reply).await;
        let _sent = stream.write_all(if reply == *b"PONG 42\xff" { b"S" } else { b"N" }).await;
    })
    .await;
    let tcp = |send: &str| {
        let steps = json!([{ "expect": "^PING :(.+)$", "send": send, "send_hex": "ff" }, { "expect": "^S" }]);
        probe(json!({ "tcp": { "address": server.address.to_string(), "steps": steps } }))
    };
    let observation = run_attempt(&*tcp("PONG $1"), LONG_TIMEOUT).await;
    assert_eq!(observation.health(), Health::Up, "{observation:?}");
    let observation = run_attempt(&*tcp("PONG 43"), LONG_TIMEOUT).await;
    assert_observed(&observation, Health::Down, CauseKind::WrongAnswer);
    assert_eq!(observation.cause().unwrap().detail, "step 2 of 2: no line matches `^S`; the last one is \"N\"");
    assert_observed(&run_attempt(&*tcp("short"), SHORT_TIMEOUT).await, Health::Down, CauseKind::Timeout);
    for steps in [json!([{ "expect": "(" }]), json!([{ "send_hex": "f" }]), json!([{ "starttls": true }])] {
        assert!(build_error(json!({ "tcp": { "address": "h:1", "tls": true, "steps": steps } })).starts_with("steps:"));
    }
}

#[tokio::test]
async fn starttls_verifies_the_server_and_drops_earlier_data() {
    let (trusted, other) = (Authority::new(), Authority::new());
    let acceptor = trusted.identity("mail.example", -DAY, DAY).acceptor(&[]);
    let server = Server::start(move |_, mut stream| {
        let acceptor = acceptor.clone();
        async move {
            stream.read_exact(&mut [0; 10]).await.unwrap();
            stream.write_all(b"220 go ahead\r\n250 injected\r\n").await.unwrap();
            let Ok(mut stream) = acceptor.accept(stream).await else { return };
            stream.write_all(b"250 encrypted\r\n").await.unwrap();
            let _closed = stream.shutdown().await;
        }
    })
    .await;
    let observe = async |authority: &Authority, expect: &str| {
        let steps = json!([{ "send": "STARTTLS\r\n" }, { "expect": "^220", "starttls": true }, { "expect": expect }]);
        let address = server.address.to_string();
        let tcp =
            json!({ "address": address, "steps": steps, "server_name": "mail.example", "ca_file": authority.file() });
        run_attempt(&*probe(json!({ "tcp": tcp })), LONG_TIMEOUT).await
    };
    assert_eq!(observe(&trusted, "encrypted").await.health(), Health::Up);
    assert_observed(&observe(&trusted, "injected").await, Health::Down, CauseKind::WrongAnswer);
    assert_observed(&observe(&other, "encrypted").await, Health::Down, CauseKind::Tls);
}
