//! Tests against name server doubles that follow RFC 1035. The expected answers are those of resolv.conf(5).

use std::assert_matches;
use std::sync::atomic::{AtomicUsize, Ordering};

use hickory_resolver::proto::op::{Message, ResponseCode};
use hickory_resolver::proto::rr::{RData, Record};
use tokio::net::UdpSocket;
use tokio_util::task::AbortOnDropHandle;

use super::*;

const LONG: Duration = Duration::from_secs(20);

#[derive(Clone, Copy)]
enum Mode {
    AnswersAfter(Duration),
    Fails(ResponseCode),
    Silent,
}

const HEALTHY: Mode = Mode::AnswersAfter(Duration::ZERO);

type Records = Vec<(String, IpAddr)>;

/// A name server double. Names that it has no record of do not exist.
struct Double {
    address: SocketAddr,
    state: Arc<Mutex<(Mode, Records)>>,
    queries: Arc<AtomicUsize>,
    _task: AbortOnDropHandle<()>,
}

impl Double {
    async fn start(mode: Mode, records: &[(&str, &str)]) -> Self {
        let socket = Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
        let address = socket.local_addr().unwrap();
        let records = records.iter().map(|(name, address)| (format!("{name}."), ip(address))).collect::<Vec<_>>();
        let (state, queries) = (Arc::new(Mutex::new((mode, records))), Arc::new(AtomicUsize::new(0)));
        let (shared, count) = (Arc::clone(&state), Arc::clone(&queries));
        let task = tokio::spawn(async move {
            let mut buffer = [0; 512];
            while let Ok((length, peer)) = socket.recv_from(&mut buffer).await {
                count.fetch_add(1, Ordering::SeqCst);
                let mut response = Message::from_vec(&buffer[..length]).unwrap().into_response();
                response.metadata.recursion_available = true;
                let question = response.queries[0].clone();
                let (mode, records) = lock(&shared).clone();
                let known: Vec<_> = records.iter().filter(|(name, _)| *name == question.name().to_ascii()).collect();
                let delay = match mode {
                    Mode::Silent => continue,
                    Mode::Fails(code) => {
                        response.metadata.response_code = code;
                        Duration::ZERO
                    }
                    Mode::AnswersAfter(delay) => {
                        if known.is_empty() {
                            response.metadata.response_code = ResponseCode::NXDomain;
                        }
                        let data = known.iter().map(|(_, address)| RData::from(*address));
                        for data in data.filter(|data| data.record_type() == question.query_type()) {
                            response.add_answer(Record::from_rdata(question.name().clone(), 60, data));
                        }
                        delay
                    }
                };
                let socket = Arc::clone(&socket);
                tokio::spawn(async move {
                    tokio::time::sleep(delay).await;
                    socket.send_to(&response.to_vec().unwrap(), peer).await
                });
            }
        });
        Self { address, state, queries, _task: AbortOnDropHandle::new(task) }
    }

    fn set_mode(&self, mode: Mode) {
        lock(&self.state).0 = mode;
    }

    fn delete_records(&self) {
        lock(&self.state).1.clear();
    }
}

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn resolver(servers: &[&Double]) -> Resolver {
    Resolver::with_servers(servers.iter().map(|server| server.address).collect(), Vec::new())
}

/// Returns a resolver with these files' contents, whose name server is `server`.
fn resolver_with_files(server: &Double, resolv_conf: &str, hosts: &str, nsswitch: &str) -> Resolver {
    let resolver = resolver(&[]);
    let config = ResolvConf { servers: vec![server.address], ..ResolvConf::parse(resolv_conf, "") };
    let dns = Arc::new(DnsCache::new(NameServers::new(config)));
    let sources = Sources { order: config::parse_sources(nsswitch), hosts: config::parse_hosts(hosts), dns };
    lock(&resolver.loaded).as_mut().unwrap().sources = Arc::new(sources);
    resolver
}

#[tokio::test]
async fn slow_first_server_wins_over_the_second() {
    let slow = Mode::AnswersAfter(Duration::from_millis(400));
    let first = Double::start(slow, &[("internal.example", "10.0.0.1"), ("split.example", "10.0.0.2")]).await;
    let second = Double::start(HEALTHY, &[("split.example", "192.0.2.2"), ("public.example", "192.0.2.3")]).await;
    let resolver = resolver(&[&first, &second]);
    let [internal, split, public] =
        ["internal.example", "split.example", "public.example"].map(|host| resolver.lookup(host, LONG));
    let (internal, split, public) = tokio::join!(internal, split, public);
    assert_eq!((internal, split), (Ok(vec![ip("10.0.0.1")]), Ok(vec![ip("10.0.0.2")])));
    assert_eq!(public, Err(ResolveError::NotFound("public.example".into())));
}

#[tokio::test]
async fn failed_first_server_is_skipped_and_used_again_after_its_recovery() {
    let scenario = async |mode| {
        let first = Double::start(mode, &[("api.example", "10.0.0.1")]).await;
        let second = Double::start(HEALTHY, &[("api.example", "192.0.2.1")]).await;
        let resolver = resolver(&[&first, &second]);
        assert_eq!(resolver.lookup("api.example", LONG).await, Ok(vec![ip("192.0.2.1")]));
        // Slower than the wait for a silent server.
        first.set_mode(Mode::AnswersAfter(Duration::from_millis(150)));
        let recovered = async { while resolver.lookup("api.example", LONG).await != Ok(vec![ip("10.0.0.1")]) {} };
        tokio::time::timeout(LONG, recovered).await.expect("the first server is preferred again");
    };
    let modes = [Mode::Silent, Mode::Fails(ResponseCode::ServFail), Mode::Fails(ResponseCode::Refused)];
    futures::future::join_all(modes.map(&scenario)).await;
}

#[tokio::test]
async fn fallback_server_is_believed_only_about_names_that_it_knew() {
    let first = Double::start(HEALTHY, &[("internal.example", "10.0.0.1")]).await;
    let second = Double::start(HEALTHY, &[("public.example", "192.0.2.1")]).await;
    let resolver = resolver(&[&first, &second]);
    resolver.lookup("internal.example", LONG).await.unwrap();
    first.set_mode(Mode::Fails(ResponseCode::ServFail));
    let error = resolver.lookup("internal.example", LONG).await.unwrap_err();
    assert_matches!(error, ResolveError::Unconfirmed { .. }, "{error}");
    resolver.lookup("public.example", LONG).await.unwrap();
    second.delete_records();
    for _ in 0..2 {
        assert_eq!(resolver.lookup("public.example", LONG).await, Err(ResolveError::NotFound("public.example".into())));
    }
}

#[tokio::test]
async fn hosts_file_and_dns_are_not_mixed() {
    let server = Double::start(HEALTHY, &[("api.example", "192.0.2.1"), ("api.example", "2001:db8::1")]).await;
    let hosts = "broken line\n10.0.0.1 other API.example # comment\n10.0.0.2 api.example\n10.0.0.3 only.example";
    let files_first = resolver_with_files(&server, "", hosts, "");
    assert_eq!(files_first.lookup("Api.Example", LONG).await, Ok(vec![ip("10.0.0.1"), ip("10.0.0.2")]));
    assert_eq!(files_first.lookup("app.localhost", LONG).await, Ok(vec![ip("127.0.0.1"), ip("::1")]));
    assert_eq!(files_first.lookup("127.1", LONG).await, Ok(vec![ip("127.0.0.1")]));
    assert_eq!(server.queries.load(Ordering::SeqCst), 0);
    assert_eq!(files_first.lookup_cached("api.example", Some(IpFamily::Ipv6)).await, Ok(vec![ip("2001:db8::1")]));
    let dns_first = resolver_with_files(&server, "", hosts, "hosts: dns [UNAVAIL=continue] files");
    assert_eq!(dns_first.lookup("api.example", LONG).await, Ok(vec![ip("192.0.2.1"), ip("2001:db8::1")]));
    assert_eq!(dns_first.lookup("only.example", LONG).await, Ok(vec![ip("10.0.0.3")]));
}

#[test]
fn search_list_follows_resolv_conf() {
    for (text, host_name, name, expected) in [
        ("search a b", "", "db", "db.a. db.b. db."),
        ("search a b", "", "db.x", "db.x. db.x.a. db.x.b."),
        ("search a b", "", "db.x.", "db.x."),
        ("search a\noptions unknown ndots:2", "", "db.x", "db.x.a. db.x."),
        ("search a\noptions ndots:0", "", "db", "db. db.a."),
        ("search a\noptions no-tld-query", "", "db", "db.a."),
        ("search a\ndomain b", "h.c", "db", "db.b. db."),
        ("domain b\nsearch . a\nsearch", "", "db", "db. db.a."),
        ("nameserver nonsense", "h.c.d", "db", "db.c.d. db."),
        ("search a b c d e f g h", "", "x", "x.a. x.b. x.c. x.d. x.e. x.f. x.g. x.h. x."),
    ] {
        let candidates = ResolvConf::parse(text, host_name).candidates(&Name::from_str_relaxed(name).unwrap());
        assert_eq!(candidates.iter().map(Name::to_string).collect::<Vec<_>>().join(" "), expected, "{text}");
    }
    let servers = "nameserver x\nnameserver 10.0.0.1 # a\n#nameserver 10.0.0.9\nnameserver fe80::1%7\nnameserver ::2\nnameserver ::3";
    let expected = ["10.0.0.1:53", "[fe80::1%7]:53", "[::2]:53"].map(|text| text.parse::<SocketAddr>().unwrap());
    assert_eq!(ResolvConf::parse(servers, "").servers, expected);
}

#[tokio::test]
async fn last_search_domain_and_all_addresses_are_found() {
    let addresses: Vec<String> = (1..=12).map(|last| format!("10.0.0.{last}")).collect();
    let records: Vec<_> = addresses.iter().map(|address| ("db.h", address.as_str())).collect();
    let server = Double::start(HEALTHY, &records).await;
    let resolver = resolver_with_files(&server, "search a b c d e f g h", "", "");
    assert_eq!(resolver.lookup("db", LONG).await.unwrap().len(), 12);
}

#[tokio::test]
async fn changed_files_are_read_again() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
    write("nsswitch.conf", "hosts: files");
    let resolver = Resolver::from_files(directory.path());
    for last in 1..=2 {
        write("hosts", &format!("10.0.0.{last} db"));
        write("resolv.conf", &format!("nameserver 127.0.0.{last}"));
        if let Some(loaded) = lock(&resolver.loaded).as_mut() {
            loaded.checked_at -= RELOAD_CHECK_INTERVAL;
        }
        assert_eq!(resolver.lookup("db", LONG).await, Ok(vec![[10, 0, 0, last].into()]));
        assert_eq!(resolver.name_servers(), Ok(vec![([127, 0, 0, last], 53).into()]));
    }
}

#[tokio::test]
async fn probes_share_lookups_and_steps_bypass_the_cache() {
    let server = Double::start(HEALTHY, &[("db.example", "10.0.0.1")]).await;
    let resolver = resolver(&[&server]);
    futures::future::try_join_all((0..100).map(|_| resolver.lookup_cached("db.example", None))).await.unwrap();
    assert!(server.queries.load(Ordering::SeqCst) < 20);
    server.delete_records();
    assert!(resolver.lookup_cached("db.example", None).await.is_ok());
    assert!(resolver.lookup("db.example", LONG).await.is_err());
}

#[tokio::test]
async fn only_receivers_use_last_good_addresses_also_after_a_restart() {
    let server = Double::start(HEALTHY, &[("pager.example", "192.0.2.1")]).await;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("addresses");
    let before = resolver(&[&server]);
    before.refresh_last_good("pager.example").await.unwrap();
    before.last_good().save(&path).unwrap();
    let after = resolver(&[&server]);
    after.last_good().load(&path).unwrap();
    for mode in [Mode::Silent, Mode::Fails(ResponseCode::ServFail)] {
        server.set_mode(mode);
        assert_eq!(with_last_good(after.lookup("pager.example", LONG)).await, Ok(vec![ip("192.0.2.1")]));
    }
    assert!(after.lookup("pager.example", LONG).await.is_err());
    let wait_while_failing = after.last_good().wait("pager.example");
    server.set_mode(HEALTHY);
    after.refresh_last_good("pager.example").await.unwrap();
    assert!(wait_while_failing < after.last_good().wait("pager.example"));
    server.delete_records();
    assert!(with_last_good(after.lookup("pager.example", LONG)).await.is_err(), "the name is gone");
    std::fs::write(&path, r#"{"old.example":{"addresses":["192.0.2.9"],"confirmed_at":"2020-01-01T00:00:00Z"}}"#)
        .unwrap();
    after.last_good().load(&path).unwrap();
    assert_eq!(after.last_good().get("old.example"), None);
}
