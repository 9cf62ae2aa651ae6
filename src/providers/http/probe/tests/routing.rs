//! Redirects and proxies.

use std::sync::Mutex;

use tokio::io::{AsyncRead, AsyncWrite};

use super::*;
use crate::sdk::probe::tests::certificates::{Authority, DAY};

type Requests = Arc<Mutex<Vec<String>>>;

/// Starts a server that records each request and responds with the status and headers that `respond` returns.
async fn recording_server(respond: impl Fn(&str) -> String + Send + Sync + 'static) -> (Server, Requests) {
    let requests = Requests::default();
    let state = Arc::new((respond, Arc::clone(&requests)));
    let server = Server::start(move |_, mut stream| {
        let state = Arc::clone(&state);
        async move {
            while let Some(request) = read_request(&mut stream).await {
                let bytes = response(&(state.0)(&request), "");
                state.1.lock().unwrap().push(request);
                let _ = stream.write_all(&bytes).await;
            }
        }
    });
    (server.await, requests)
}

#[tokio::test]
async fn redirect_keeps_the_region_and_gives_credentials_only_to_the_configured_origin() {
    let (other, other_requests) = recording_server(|_| "200 OK".into()).await;
    let elsewhere = format!("303 See Other\r\nlocation: http://{}/", other.address);
    let (region, requests) = recording_server(move |request| match request.starts_with("PUT /first ") {
        true => "307 Moved\r\nlocation: http://shop.invalid/second\r\nset-cookie: a=1".into(),
        false => elsewhere.clone(),
    })
    .await;
    let password = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(password.path(), "p@ss\n").unwrap();
    let probe = probe(json!({ "http": { "url": "http://shop.invalid/first", "connect_to": region.address.to_string(),
        "method": "PUT", "follow_redirects": true, "headers": { "x-token": "t" },
        "basic_auth": { "username": "me", "password": { "file": password.path() } } } }));
    assert_eq!(run_attempt(&*probe, LONG_TIMEOUT).await.health(), Health::Up);
    let (second, last) = (requests.lock().unwrap()[1].clone(), other_requests.lock().unwrap()[0].clone());
    assert!(second.starts_with("PUT /second ") && last.starts_with("GET / "), "{second}{last}");
    for line in ["host: shop.invalid", "authorization: Basic bWU6cEBzcw==", "x-token: t", "cookie: a=1"] {
        assert!(second.contains(line) && !last.contains(line), "{line}: {second}{last}");
    }
}

#[tokio::test]
async fn forwarding_proxy_is_blamed_for_its_own_failures() {
    for (status, health) in
        [("200 OK", Health::Up), ("502 No", Health::Down), ("407 No", Health::Unknown), ("403 No", Health::Unknown)]
    {
        let (proxy, requests) = recording_server(move |_| status.into()).await;
        let proxy = format!("http://me:p%40ss@{}", proxy.address);
        let probe = probe(json!({ "http": { "url": "http://shop.invalid/a?b", "proxy": proxy } }));
        assert_eq!(run_attempt(&*probe, LONG_TIMEOUT).await.health(), health, "{status}");
        let request = requests.lock().unwrap()[0].clone();
        assert!(request.starts_with("GET http://shop.invalid/a?b HTTP/1.1\r\n"), "{request}");
        assert!(request.contains("proxy-authorization: Basic bWU6cEBzcw==\r\n"), "{request}");
    }
    let dead =
        probe(json!({ "http": { "url": "http://shop.invalid/", "proxy": format!("http://{}", closed_port().await) } }));
    assert_observed(&run_attempt(&*dead, LONG_TIMEOUT).await, Health::Unknown, CauseKind::LocalProxy);
}

/// A double of a proxy that serves `CONNECT` (RFC 9110, section 9.3.6) to a loopback address.
async fn tunnel(mut client: impl AsyncRead + AsyncWrite + Unpin) -> Option<()> {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        request.push(client.read_u8().await.ok()?);
    }
    let request = String::from_utf8(request).ok()?;
    if !request.contains("proxy-authorization: Bearer t\r\n") {
        return client.write_all(&response("407 No", "")).await.ok();
    }
    let target: SocketAddr = request.strip_prefix("CONNECT ")?.split(' ').next()?.parse().ok()?;
    let Ok(mut server) = TcpStream::connect(target).await else {
        return client.write_all(&response("502 Bad Gateway", "")).await.ok();
    };
    client.write_all(b"HTTP/1.1 200 Connected\r\n\r\n").await.ok()?;
    tokio::io::copy_bidirectional(&mut client, &mut server).await.ok().map(drop)
}

#[tokio::test]
async fn https_proxy_tunnels_tls_inside_tls() {
    let authority = Authority::new();
    let acceptor = authority.identity("127.0.0.1", -DAY, DAY).acceptor(&[]);
    let proxy = Server::start(move |_, stream| {
        let accepting = acceptor.accept(stream);
        async move {
            if let Ok(stream) = accepting.await {
                tunnel(stream).await;
            }
        }
    })
    .await;
    let (server, unrelated_ca) = tls_server("shop.invalid").await;
    for (address, token, ca_file, health) in [
        (server.address, "Bearer t", authority.file(), Health::Up),
        (closed_port().await, "Bearer t", authority.file(), Health::Down),
        (server.address, "Bearer wrong", authority.file(), Health::Unknown),
        (server.address, "Bearer t", unrelated_ca.path(), Health::Unknown),
    ] {
        let probe = probe(json!({ "http": { "url": "https://shop.invalid/", "connect_to": address.to_string(),
            "proxy": format!("https://{}", proxy.address), "proxy_headers": { "proxy-authorization": token },
            "ca_file": ca_file, "insecure_skip_verify": true } }));
        let observation = run_attempt(&*probe, LONG_TIMEOUT).await;
        assert_eq!(observation.health(), health, "{token}: {observation:?}");
    }
}

#[tokio::test]
async fn silence_is_the_targets_only_if_the_proxy_responds_to_others() {
    for (is_responsive, health, kind) in
        [(true, Health::Down, CauseKind::Timeout), (false, Health::Unknown, CauseKind::LocalProxy)]
    {
        let proxy = Server::start(move |_, mut stream| async move {
            if read_request(&mut stream).await.is_some_and(|request| request.starts_with("OPTIONS")) && is_responsive {
                let _ = stream.write_all(&response("400 Bad Request", "")).await;
            }
            std::future::pending::<()>().await;
        })
        .await;
        let http = json!({ "http": { "url": "http://shop.invalid/", "proxy": format!("http://{}", proxy.address) } });
        let timeout = Duration::from_secs(1);
        let probe = serde_json::from_value::<ProbeKind>(http).unwrap().build(&ProbeContext { timeout, ..context() });
        assert_observed(&run_attempt(&*probe.unwrap(), timeout + SHORT_TIMEOUT).await, health, kind);
    }
}
