//! Behaviour common to every probe kind that resolves a name and connects.

use serde_json::json;

use super::dns_server::{context_with_resolver, start_dns_server};
use super::*;
use crate::http::HttpProbe;
use crate::sdk::net::dial::race_with_delay;
use crate::sdk::prober::dial::dial_any;
use crate::tcp::TcpProbe;

/// Returns a TCP probe and an HTTP probe for the same name.
fn probes_for(context: &ProbeContext, name: &str, port: u16) -> [Box<dyn AnyProbe>; 2] {
    let tcp = TcpProbe { address: format!("{name}:{port}"), ..TcpProbe::default() };
    let http: HttpProbe = serde_json::from_value(json!({ "url": format!("http://{name}:{port}/") })).unwrap();
    [ProbeKind::Tcp(tcp), ProbeKind::Http(http)].map(|kind| kind.build(context).unwrap())
}

#[tokio::test]
async fn nxdomain_is_down_and_resolver_failure_is_unknown() {
    let (server, _tasks) = start_dns_server().await;
    let context = context_with_resolver(server);
    for probe in probes_for(&context, "nobody.example", 1) {
        assert_observed(&run_attempt(&*probe, LONG_TIMEOUT).await, Health::Down, CauseKind::NameNotFound);
    }
    for probe in probes_for(&context, "failing.example", 1) {
        assert_observed(&run_attempt(&*probe, LONG_TIMEOUT).await, Health::Unknown, CauseKind::LocalResolver);
    }
    for probe in probes_for(&context, "silent.example", 1) {
        assert_observed(&run_attempt(&*probe, SHORT_TIMEOUT).await, Health::Unknown, CauseKind::LocalResolver);
    }
    let dead = context_with_resolver(closed_port().await);
    for probe in probes_for(&dead, "up.example", 1) {
        assert_observed(&run_attempt(&*probe, SHORT_TIMEOUT).await, Health::Unknown, CauseKind::LocalResolver);
    }
}

/// The attempt is never Up and ends by itself, with a resolution or connection cause.
#[tokio::test]
async fn cname_loop_and_wrong_family_fail_without_a_timeout() {
    let (server, _tasks) = start_dns_server().await;
    let context = context_with_resolver(server);
    for name in ["loop.example", "crossed.example"] {
        for probe in probes_for(&context, name, 1) {
            let attempt = tokio::time::timeout(LONG_TIMEOUT * 6, run_attempt(&*probe, NEVER));
            let observation = attempt.await.expect("it follows the names for ever");
            println!("{name}: {observation:?}");
            let kind = observation.cause().map(|cause| cause.kind);
            let expected_kinds = [CauseKind::NameNotFound, CauseKind::LocalResolver, CauseKind::ConnectionRefused];
            assert!(
                observation.health() != Health::Up && kind.is_some_and(|kind| expected_kinds.contains(&kind)),
                "{observation:?}"
            );
        }
    }
}

#[tokio::test]
async fn literal_addresses_need_no_resolver() {
    let server = Server::with_response("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await;
    let dead = context_with_resolver(closed_port().await);
    for probe in probes_for(&dead, "127.0.0.1", server.address.port()) {
        assert_eq!(run_attempt(&*probe, LONG_TIMEOUT).await.health(), Health::Up);
    }
}

#[tokio::test]
async fn unreachable_databases_are_down_without_leaking_secrets() {
    let port = closed_port().await.port();
    let silent = Server::start(|_, mut stream| async move {
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest).await;
    })
    .await;
    let hangup = Server::start(|_, stream| async move { drop(stream) }).await;
    for scheme in ["postgresql", "redis"] {
        let kind = if scheme == "redis" { "redis" } else { "postgres" };
        let probe_on =
            |port: u16| probe(json!({ kind: { "url": format!("{scheme}://u:hunter2@127.0.0.1:{port}/0") } }));
        let observation = [
            (run_attempt(&*probe_on(port), LONG_TIMEOUT).await, CauseKind::ConnectionRefused),
            (run_attempt(&*probe_on(silent.address.port()), SHORT_TIMEOUT).await, CauseKind::Timeout),
            (run_attempt(&*probe_on(hangup.address.port()), LONG_TIMEOUT).await, CauseKind::ConnectionReset),
        ];
        for (observation, kind) in observation {
            assert_observed(&observation, Health::Down, kind);
            assert!(!format!("{observation:?}").contains("hunter2"));
        }
        let missing = probe(json!({ kind: { "url": { "env": "FAILOVERD_TEST_NOT_SET" } } }));
        assert_observed(&run_attempt(&*missing, LONG_TIMEOUT).await, Health::Unknown, CauseKind::LocalCredentials);
        let reason = build_error(json!({ kind: { "url": "http://u:hunter2@h" } }));
        assert!(reason.starts_with("url:") && !reason.contains("hunter2"), "{reason}");
    }
}

#[tokio::test]
async fn black_holed_address_falls_back_to_next() {
    let (hole, server) = (black_hole().await, Server::with_response("").await);
    let addresses = [hole.0, server.address];
    let stream = tokio::time::timeout(LONG_TIMEOUT * 6, dial_any(&addresses)).await.expect("it waits for the first");
    assert_eq!(stream.unwrap().peer_addr().unwrap(), server.address);
}

#[tokio::test]
async fn refusal_leads_to_the_next_address_without_a_delay() {
    let server = Server::with_response("").await;
    let addresses = [closed_port().await, server.address];
    let stream = tokio::time::timeout(LONG_TIMEOUT * 6, race_with_delay(&addresses, NEVER)).await;
    assert_eq!(stream.expect("it waits for the delay").unwrap().peer_addr().unwrap(), server.address);
}

/// Returns the number of sockets that wait for an answer to their SYN from this port: state 02 in proc_net(5).
fn unanswered_syns(port: u16) -> usize {
    let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap();
    sockets.lines().filter(|line| line.contains(&format!(":{port:04X} 02 "))).count()
}

/// The first SYN is dropped because the backlog is full. The kernel would send it again from the same socket, so a
/// second socket is our own attempt. The backlog drains only when that is seen.
#[tokio::test]
async fn lost_syn_is_retried_from_a_second_socket() {
    let (address, held, listener) = black_hole().await;
    let earlier = unanswered_syns(address.port());
    let drain_backlog = async {
        while unanswered_syns(address.port()) < earlier + 2 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        for _ in &held {
            listener.accept().await.unwrap();
        }
    };
    let addresses = [address];
    let both = tokio::time::timeout(LONG_TIMEOUT * 6, async { tokio::join!(dial_any(&addresses), drain_backlog) });
    both.await.expect("there was no second attempt").0.unwrap();
}

#[tokio::test]
async fn latency_excludes_name_resolution() {
    let (server, _tasks) = start_dns_server().await;
    let context = context_with_resolver(server);
    let web = Server::with_response("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await;
    let http: HttpProbe =
        serde_json::from_value(json!({ "url": format!("http://slow.example:{}/", web.address.port()) })).unwrap();
    let probe = ProbeKind::Http(http).build(&context).unwrap();
    let started = std::time::Instant::now();
    let observation = run_attempt(&*probe, LONG_TIMEOUT).await;
    let ProbeObservation::Up { latency, .. } = observation else { panic!("{observation:?}") };
    // The resolver's 300 ms and the latency are separate parts of the attempt, however long that takes.
    assert!(Duration::from_millis(300) + latency <= started.elapsed(), "{latency:?} of {:?}", started.elapsed());
}

#[test]
fn has_route_consults_routing_table() {
    use crate::sdk::prober::dial::has_route;
    assert!(has_route("127.0.0.1:1".parse().unwrap()));
    // Every kernel refuses to connect to this address.
    assert!(!has_route("255.255.255.255:1".parse().unwrap()));
}

#[tokio::test]
async fn missing_address_family_is_unknown_and_missing_name_is_down() {
    let (server, _tasks) = start_dns_server().await;
    let context = context_with_resolver(server);
    for (host, health) in
        [("up.example", Health::Unknown), ("127.0.0.1", Health::Unknown), ("no.example", Health::Down)]
    {
        let tcp = json!({ "tcp": { "address": format!("{host}:1"), "ip_family": "ipv6" } });
        let probe = serde_json::from_value::<ProbeKind>(tcp).unwrap().build(&context).unwrap();
        assert_observed(&run_attempt(&*probe, LONG_TIMEOUT).await, health, CauseKind::NameNotFound);
    }
}

/// Names below `localhost` resolve in our resolver, but not in glibc.
#[tokio::test]
async fn clients_of_steps_use_the_resolver() {
    use crate::sdk::clients::Clients;
    let server =
        Server::with_response("HTTP/1.1 404 Not Found\r\nconnection: close\r\ncontent-length: 0\r\n\r\n").await;
    let url = format!("http://api.localhost:{}", server.address.port());
    let (endpoint, deadline) = (url.clone(), std::time::Instant::now() + LONG_TIMEOUT);
    let clients = Clients::new(&Default::default()).with_aws(Box::new(move |loader| {
        let credentials = aws_credential_types::Credentials::new("id", "key", None, None, "test");
        loader.endpoint_url(&endpoint).credentials_provider(credentials)
    }));
    clients.http(None).unwrap().get(&url).send().await.unwrap();
    let kubernetes = crate::kubernetes::client::build(kube::Config::new(url.parse().unwrap())).await.unwrap();
    kubernetes.apiserver_version().await.unwrap_err();
    let sns = clients.aws("us-west-2", deadline).await.unwrap().api(aws_sdk_sns::Client::new);
    sns.list_topics().send().await.unwrap_err();
    assert_eq!(server.connections(), 3);
    crate::sdk::net::dial::dial("api.localhost", server.address.port(), LONG_TIMEOUT).await.unwrap();
}
