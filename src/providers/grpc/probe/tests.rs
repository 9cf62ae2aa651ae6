//! Tests against tonic's health service on a real HTTP/2 server.

use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::json;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::body::Body;
use tonic::{Code, Status};
use tonic_health::ServingStatus;
use tower_service::Service;

use super::*;
use crate::sdk::probe::tests::certificates::{Authority, DAY};
use crate::sdk::probe::tests::*;

/// Serves HTTP/2 on a connection until it ends.
async fn serve<S, F, A>(stream: S, respond: F)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Fn(Request<Incoming>) -> A + Send + Sync + Clone + 'static,
    A: Future<Output = Response<Body>> + Send + 'static,
{
    let service = service_fn(move |request| {
        let respond = respond(request);
        async move { Ok::<_, !>(respond.await) }
    });
    let _ = Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await;
}

/// Starts a server that responds to every request with `respond`.
async fn start_server<A>(respond: impl Fn() -> A + Send + Sync + Clone + 'static) -> Server
where
    A: Future<Output = Response<Body>> + Send + 'static,
{
    Server::start(move |_, stream| {
        let respond = respond.clone();
        serve(stream, move |_| respond())
    })
    .await
}

async fn start_failing_server(status: Status) -> Server {
    start_server(move || {
        let status = status.clone();
        async move { status.into_http() }
    })
    .await
}

/// Starts tonic's health service, over TLS if `acceptor` is given.
async fn start_health_server(
    acceptor: Option<tokio_rustls::TlsAcceptor>,
) -> (Server, tonic_health::server::HealthReporter) {
    let (reporter, health) = tonic_health::server::health_reporter();
    let server = Server::start(move |_, stream| {
        let (health, acceptor) = (health.clone(), acceptor.clone());
        let respond = move |request: Request<Incoming>| {
            let mut health = health.clone();
            async move { health.call(request).await.unwrap_or_else(|never| match never {}) }
        };
        async move {
            match acceptor {
                None => serve(stream, respond).await,
                Some(acceptor) => {
                    if let Ok(stream) = acceptor.accept(stream).await {
                        serve(stream, respond).await;
                    }
                }
            }
        }
    })
    .await;
    (server, reporter)
}

fn grpc_probe(server: &Server, service: &str) -> Box<dyn AnyProbe> {
    probe(json!({ "grpc": { "url": format!("http://{}", server.address), "service": service } }))
}

#[tokio::test]
async fn reports_status_per_service() {
    let (server, reporter) = start_health_server(None).await;
    let (overall, orders) = (grpc_probe(&server, ""), grpc_probe(&server, "shop.Orders"));
    for _ in 0..3 {
        let observation = run_attempt(&*overall, LONG_TIMEOUT).await;
        assert_eq!((observation.health(), observation.cause()), (Health::Up, None), "{observation:?}");
    }
    assert_eq!(server.connections(), 1, "the connection is kept");
    assert_observed(&run_attempt(&*orders, LONG_TIMEOUT).await, Health::Down, CauseKind::NotFound);
    for (status, expected) in [
        (ServingStatus::NotServing, Some(CauseKind::NotServing)),
        (ServingStatus::Serving, None),
        (ServingStatus::Unknown, Some(CauseKind::NotServing)),
    ] {
        reporter.set_service_status("shop.Orders", status).await;
        let observation = run_attempt(&*orders, LONG_TIMEOUT).await;
        assert_eq!(observation.cause().map(|cause| cause.kind), expected, "{observation:?}");
        assert_eq!(observation.health(), if expected.is_some() { Health::Down } else { Health::Up });
    }
    assert_eq!(run_attempt(&*overall, LONG_TIMEOUT).await.health(), Health::Up, "the server as a whole serves");
}

#[tokio::test]
async fn verifies_certificate_and_negotiates_http2() {
    let trusted = Authority::new();
    let identity = trusted.identity("127.0.0.1", -DAY, 90 * DAY);
    let tls_probe = |server: &Server, authority: &Authority| {
        probe(json!({ "grpc": { "url": format!("https://{}", server.address), "ca_file": authority.file() } }))
    };
    let (server, _reporter) = start_health_server(Some(identity.acceptor(&[b"h2"]))).await;
    let observation = run_attempt(&*tls_probe(&server, &trusted), LONG_TIMEOUT).await;
    assert_eq!(observation.health(), Health::Up, "{observation:?}");
    assert_observed(
        &run_attempt(&*tls_probe(&server, &Authority::new()), LONG_TIMEOUT).await,
        Health::Down,
        CauseKind::Tls,
    );
    let (http1_server, _reporter) = start_health_server(Some(identity.acceptor(&[b"http/1.1"]))).await;
    assert_observed(
        &run_attempt(&*tls_probe(&http1_server, &trusted), LONG_TIMEOUT).await,
        Health::Unknown,
        CauseKind::Tls,
    );
}

#[tokio::test]
async fn classifies_error_responses() {
    for (code, health, kind) in [
        (Code::Unimplemented, Health::Down, CauseKind::Protocol),
        (Code::Unavailable, Health::Down, CauseKind::NotServing),
        (Code::Internal, Health::Down, CauseKind::QueryFailed),
        (Code::DeadlineExceeded, Health::Down, CauseKind::Timeout),
        (Code::Unauthenticated, Health::Unknown, CauseKind::AuthenticationFailed),
        (Code::PermissionDenied, Health::Unknown, CauseKind::AuthenticationFailed),
        (Code::ResourceExhausted, Health::Unknown, CauseKind::LocalThrottled),
    ] {
        let server = start_failing_server(Status::new(code, "for a reason")).await;
        let observation = run_attempt(&*grpc_probe(&server, ""), LONG_TIMEOUT).await;
        assert_observed(&observation, health, kind);
        assert!(observation.cause().unwrap().detail.contains("for a reason"), "{observation:?}");
    }
    // A proxy responds instead of the server.
    for (status, health, kind) in [
        (503_u16, Health::Down, CauseKind::HttpStatus),
        (404, Health::Down, CauseKind::HttpStatus),
        (403, Health::Unknown, CauseKind::AuthenticationFailed),
        (429, Health::Unknown, CauseKind::LocalThrottled),
    ] {
        let server =
            start_server(move || async move { Response::builder().status(status).body(Body::empty()).unwrap() }).await;
        assert_observed(&run_attempt(&*grpc_probe(&server, ""), LONG_TIMEOUT).await, health, kind);
    }
    // Status 200 without a gRPC response.
    let silent = start_server(|| async { Response::new(Body::empty()) }).await;
    assert_eq!(run_attempt(&*grpc_probe(&silent, ""), LONG_TIMEOUT).await.health(), Health::Down);
}

#[tokio::test]
async fn non_http2_server_is_down() {
    let http1_server = Server::start(|_, mut stream| async move {
        let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n").await;
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest).await;
    })
    .await;
    assert_observed(
        &run_attempt(&*grpc_probe(&http1_server, ""), LONG_TIMEOUT).await,
        Health::Down,
        CauseKind::Protocol,
    );
    let cutting = Server::start(|_, stream| async move { drop(stream) }).await;
    assert_observed(
        &run_attempt(&*grpc_probe(&cutting, ""), LONG_TIMEOUT).await,
        Health::Down,
        CauseKind::ConnectionReset,
    );
    let silent = Server::start(|_, mut stream| async move {
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest).await;
    })
    .await;
    assert_observed(&run_attempt(&*grpc_probe(&silent, ""), SHORT_TIMEOUT).await, Health::Down, CauseKind::Timeout);
    let closed = probe(json!({ "grpc": { "url": format!("http://{}", closed_port().await) } }));
    assert_observed(&run_attempt(&*closed, LONG_TIMEOUT).await, Health::Down, CauseKind::ConnectionRefused);
}

/// The first connection responds once and then hangs, like a dead path. It must be closed and never reused.
#[tokio::test]
async fn timed_out_connection_is_not_reused() {
    let (ended, mut first_ended) = tokio::sync::mpsc::unbounded_channel();
    let server = Server::start(move |number, stream| {
        let (_reporter, health) = tonic_health::server::health_reporter();
        let requests = Arc::new(AtomicUsize::new(0));
        let ended = ended.clone();
        let respond = move |request: Request<Incoming>| {
            let (mut health, requests) = (health.clone(), Arc::clone(&requests));
            async move {
                if number == 0 && requests.fetch_add(1, Ordering::SeqCst) > 0 {
                    std::future::pending::<()>().await;
                }
                health.call(request).await.unwrap_or_else(|never| match never {})
            }
        };
        async move {
            serve(stream, respond).await;
            let _ = ended.send(number);
        }
    })
    .await;
    let probe = grpc_probe(&server, "");
    assert_eq!(run_attempt(&*probe, LONG_TIMEOUT).await.health(), Health::Up);
    assert_observed(&run_attempt(&*probe, SHORT_TIMEOUT).await, Health::Down, CauseKind::Timeout);
    let closed_index = tokio::time::timeout(LONG_TIMEOUT, first_ended.recv()).await.expect("the connection was closed");
    assert_eq!((closed_index, server.connections()), (Some(0), 1));
    let observation = run_attempt(&*probe, LONG_TIMEOUT).await;
    assert_eq!((observation.health(), server.connections()), (Health::Up, 2), "{observation:?}");
}

/// As during a restart, each connection serves one request and is closed when the next arrives.
#[tokio::test]
async fn closed_cached_connection_is_retried() {
    let server = Server::start(|_, stream| {
        let (_reporter, health) = tonic_health::server::health_reporter();
        let (cut, mut cutting) = tokio::sync::mpsc::unbounded_channel();
        let requests = Arc::new(AtomicUsize::new(0));
        let respond = move |request: Request<Incoming>| {
            let (mut health, requests, cut) = (health.clone(), Arc::clone(&requests), cut.clone());
            async move {
                if requests.fetch_add(1, Ordering::SeqCst) > 0 {
                    let _ = cut.send(());
                    std::future::pending::<()>().await;
                }
                health.call(request).await.unwrap_or_else(|never| match never {})
            }
        };
        async move {
            tokio::select! {
                () = serve(stream, respond) => {}
                _ = cutting.recv() => {}
            }
        }
    })
    .await;
    let probe = grpc_probe(&server, "");
    for connections in 1..4 {
        let observation = run_attempt(&*probe, LONG_TIMEOUT).await;
        assert_eq!((observation.health(), server.connections()), (Health::Up, connections), "{observation:?}");
    }
}

#[test]
fn build_error_names_invalid_parameter() {
    for url in
        ["orders.example:443", "ftp://orders.example", "https://orders.example/health", "https://u@orders.example"]
    {
        assert!(build_error(json!({ "grpc": { "url": url } })).starts_with("url:"), "{url}");
    }
}

#[test]
fn maps_statuses_to_causes() {
    for (status, expected) in [
        (0, Some(CauseKind::NotServing)),
        (1, None),
        (2, Some(CauseKind::NotServing)),
        (3, Some(CauseKind::NotFound)),
        (9, Some(CauseKind::Protocol)),
    ] {
        assert_eq!(
            evaluate(status).err().map(|probe_error| (probe_error.kind, probe_error.ours)),
            expected.map(|kind| (kind, false))
        );
    }
    for (code, is_local, kind) in [
        (Code::NotFound, false, CauseKind::NotFound),
        (Code::Unavailable, false, CauseKind::NotServing),
        (Code::DeadlineExceeded, false, CauseKind::Timeout),
        (Code::Unimplemented, false, CauseKind::Protocol),
        (Code::Internal, false, CauseKind::QueryFailed),
        (Code::Unknown, false, CauseKind::QueryFailed),
        (Code::Unauthenticated, true, CauseKind::AuthenticationFailed),
        (Code::PermissionDenied, true, CauseKind::AuthenticationFailed),
        (Code::ResourceExhausted, true, CauseKind::LocalThrottled),
    ] {
        let probe_error = classify_status(&Status::new(code, "why\nnot"));
        assert_eq!((probe_error.ours, probe_error.kind), (is_local, kind), "{probe_error}");
        assert!(probe_error.detail.contains("why not"), "{probe_error}");
    }
}

#[tokio::test]
async fn sends_metadata_and_reads_its_secret_for_each_call() {
    let (_reporter, health) = tonic_health::server::health_reporter();
    let server = Server::start(move |_, stream| {
        let health = health.clone();
        serve(stream, move |request| {
            let mut health = health.clone();
            async move {
                if request.headers().get("authorization").is_none_or(|value| value != "Bearer new") {
                    return Status::unauthenticated("no").into_http();
                }
                health.call(request).await.unwrap_or_else(|never| match never {})
            }
        })
    })
    .await;
    let (token, url) = (tempfile::NamedTempFile::new().unwrap(), format!("http://{}", server.address));
    let grpc = probe(json!({ "grpc": { "url": url, "metadata": { "Authorization": { "file": token.path() } } } }));
    for (value, health) in [("Bearer old", Health::Unknown), ("Bearer new", Health::Up)] {
        std::fs::write(token.path(), value).unwrap();
        assert_eq!(run_attempt(&*grpc, LONG_TIMEOUT).await.health(), health);
    }
    assert!(
        build_error(json!({ "grpc": { "url": url, "metadata": { "grpc-timeout": "1S" } } })).starts_with("metadata:")
    );
}
