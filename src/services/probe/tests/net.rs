//! What is the same for every kind that resolves a name and connects.

use serde_json::json;

use super::names::{clients_through, name_server};
use super::*;
use crate::probing::dial::dial_any;
use crate::services::http::HttpProbe;
use crate::services::tcp::TcpProbe;

/// The same name, looked up by a TCP and by an HTTP probe.
fn by_name(context: &ProbeContext, name: &str, port: u16) -> [Box<dyn AnyProbe>; 2] {
    let tcp = TcpProbe { address: format!("{name}:{port}"), every_address: false };
    let http: HttpProbe = serde_json::from_value(json!({ "url": format!("http://{name}:{port}/") })).unwrap();
    [ProbeKind::Tcp(tcp), ProbeKind::Http(http)].map(|kind| kind.build(context).unwrap())
}

#[tokio::test]
async fn a_name_that_does_not_exist_is_down_and_a_silent_resolver_is_unknown() {
    let (server, _tasks) = name_server().await;
    let context = clients_through(server);
    for probe in by_name(&context, "nobody.example", 1) {
        assert_saw(&attempt(&*probe, LONG).await, Health::Down, CauseKind::NameNotFound);
    }
    for probe in by_name(&context, "failing.example", 1) {
        assert_saw(&attempt(&*probe, LONG).await, Health::Unknown, CauseKind::LocalResolver);
    }
    for probe in by_name(&context, "silent.example", 1) {
        assert_saw(&attempt(&*probe, SHORT).await, Health::Unknown, CauseKind::LocalResolver);
    }
    let dead = clients_through(closed_port().await);
    for probe in by_name(&dead, "up.example", 1) {
        assert_saw(&attempt(&*probe, SHORT).await, Health::Unknown, CauseKind::LocalResolver);
    }
}

/// Never Up, never an hour; and what the target's own zone says wrongly is not said of our resolver.
#[tokio::test]
async fn a_name_that_runs_in_circles_or_crosses_families_ends() {
    let (server, _tasks) = name_server().await;
    let context = clients_through(server);
    let started = std::time::Instant::now();
    for name in ["loop.example", "crossed.example"] {
        for probe in by_name(&context, name, 1) {
            let seen = attempt(&*probe, LONG).await;
            println!("{name}: {seen:?}");
            let kind = seen.cause().map(|cause| cause.kind);
            let named = [CauseKind::NameNotFound, CauseKind::LocalResolver, CauseKind::ConnectionRefused];
            assert!(seen.health() != Health::Up && kind.is_some_and(|kind| named.contains(&kind)), "{seen:?}");
        }
    }
    assert!(started.elapsed() < LONG, "{:?}", started.elapsed());
}

#[tokio::test]
async fn literal_addresses_need_no_resolver() {
    let server = Server::answering("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await;
    let dead = clients_through(closed_port().await);
    for probe in by_name(&dead, "127.0.0.1", server.address.port()) {
        assert_eq!(attempt(&*probe, LONG).await.health(), Health::Up);
    }
}

#[tokio::test]
async fn databases_that_are_not_there_or_silent_are_down_and_say_no_secret() {
    let port = closed_port().await.port();
    let silent = Server::start(|_, mut stream| async move {
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest).await;
    })
    .await;
    let hangup = Server::start(|_, stream| async move { drop(stream) }).await;
    for scheme in ["postgresql", "redis"] {
        let kind = if scheme == "redis" { "redis" } else { "postgres" };
        let at = |port: u16| probe(json!({ kind: { "url": format!("{scheme}://u:hunter2@127.0.0.1:{port}/0") } }));
        let seen = [
            (attempt(&*at(port), LONG).await, CauseKind::ConnectionRefused),
            (attempt(&*at(silent.address.port()), SHORT).await, CauseKind::Timeout),
            (attempt(&*at(hangup.address.port()), LONG).await, CauseKind::ConnectionReset),
        ];
        for (seen, kind) in seen {
            assert_saw(&seen, Health::Down, kind);
            assert!(!format!("{seen:?}").contains("hunter2"));
        }
        let missing = probe(json!({ kind: { "url": { "env": "FAILOVERD_TEST_NOT_SET" } } }));
        assert_saw(&attempt(&*missing, LONG).await, Health::Unknown, CauseKind::LocalCredentials);
        let reason = refused(json!({ kind: { "url": "http://u:hunter2@h" } }));
        assert!(reason.starts_with("url:") && !reason.contains("hunter2"), "{reason}");
    }
}

#[tokio::test]
async fn an_address_that_swallows_hides_no_other() {
    let (hole, server) = (black_hole().await, Server::answering("").await);
    let started = std::time::Instant::now();
    let stream = dial_any(&[hole.0, server.address]).await.unwrap();
    assert_eq!(stream.peer_addr().unwrap(), server.address);
    assert!(started.elapsed() < Duration::from_millis(900), "{:?}", started.elapsed());
    // One that refuses has answered: the next is tried at once.
    let started = std::time::Instant::now();
    dial_any(&[closed_port().await, server.address]).await.unwrap();
    assert!(started.elapsed() < Duration::from_millis(200), "{:?}", started.elapsed());
}

/// The first SYN is dropped, since the backlog is full; there is room again long before the kernel
/// sends it once more, which is after a second.
#[tokio::test]
async fn a_lost_syn_does_not_cost_a_second() {
    let (address, held, listener) = black_hole().await;
    let room = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        for _ in &held {
            listener.accept().await.unwrap();
        }
    };
    let started = std::time::Instant::now();
    let addresses = [address];
    let (dialled, ()) = tokio::join!(dial_any(&addresses), room);
    dialled.unwrap();
    assert!(started.elapsed() < Duration::from_millis(900), "{:?}", started.elapsed());
}

#[tokio::test]
async fn what_our_resolver_took_is_not_the_targets_slowness() {
    let (server, _tasks) = name_server().await;
    let context = clients_through(server);
    let web = Server::answering("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await;
    let http: HttpProbe = serde_json::from_value(
        json!({ "url": format!("http://slow.example:{}/", web.address.port()), "max_latency": "250ms" }),
    )
    .unwrap();
    let probe = ProbeKind::Http(http).build(&context).unwrap();
    let started = std::time::Instant::now();
    let seen = attempt(&*probe, LONG).await;
    assert!(started.elapsed() > Duration::from_millis(300), "the resolver was quick: {:?}", started.elapsed());
    assert_eq!(seen.health(), Health::Up, "{seen:?}");
}

#[test]
fn our_own_routing_table_is_asked() {
    use crate::probing::dial::has_route;
    assert!(has_route("127.0.0.1:1".parse().unwrap()));
    // Class E is refused by the table of every kernel.
    assert!(!has_route("255.255.255.255:1".parse().unwrap()));
}
