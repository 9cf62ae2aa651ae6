//! Shared helpers for probe tests: in-process servers and common imports. Tests against real servers are in
//! `tests/it/probes`.

pub(crate) mod certificates;
pub(crate) mod dns_server;
mod net;

pub(crate) use std::future::Future;
pub(crate) use std::net::SocketAddr;
pub(crate) use std::sync::Arc;
pub(crate) use std::sync::atomic::{AtomicUsize, Ordering};
pub(crate) use std::time::Duration;

pub(crate) use tokio::io::{AsyncReadExt, AsyncWriteExt};
pub(crate) use tokio::net::{TcpListener, TcpStream};
pub(crate) use tokio_util::task::AbortOnDropHandle;

pub(crate) use crate::ProbeKind;
pub(crate) use crate::sdk::prober::{ProbeClients, ProbeContext, run_attempt};
pub(crate) use crate::sdk::traits::AnyProbe;
pub(crate) use model::{CauseKind, Health, ProbeObservation};

/// A timeout that suffices on a loaded machine. Passing tests never wait for it.
pub(crate) const LONG_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout of an attempt that is expected to hang.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_millis(200);

/// A time limit that no test outlasts. What returns under it has not waited for it.
pub(crate) const NEVER: Duration = Duration::from_secs(3600);

/// Runs an attempt that hangs. Its own short timeout must end it before any longer timer of the probe does. Timers fire
/// in their order however slow the machine is.
pub(crate) async fn run_hanging_attempt(probe: &dyn AnyProbe) -> ProbeObservation {
    let attempt = tokio::time::timeout(LONG_TIMEOUT / 2, run_attempt(probe, SHORT_TIMEOUT));
    attempt.await.expect("the attempt outlasted its timeout")
}

pub(crate) fn context() -> ProbeContext {
    ProbeContext::new(ProbeClients::system(), LONG_TIMEOUT)
}

/// Builds a probe from its configuration.
pub(crate) fn probe(kind: serde_json::Value) -> Box<dyn AnyProbe> {
    let kind: ProbeKind = serde_json::from_value(kind).unwrap();
    kind.build(&context()).unwrap()
}

pub(crate) fn build_error(kind: serde_json::Value) -> String {
    let kind: ProbeKind = serde_json::from_value(kind).unwrap();
    kind.build(&context()).err().expect("it was built").to_string()
}

#[track_caller]
pub(crate) fn assert_observed(observation: &ProbeObservation, health: Health, kind: CauseKind) {
    let cause = observation.cause().map(|cause| cause.kind);
    assert_eq!((observation.health(), cause), (health, Some(kind)), "{observation:?}");
}

/// A loopback server that passes each connection, with its index, to `serve`.
pub(crate) struct Server {
    pub address: SocketAddr,
    connections: Arc<AtomicUsize>,
    _task: AbortOnDropHandle<()>,
}

impl Server {
    pub(crate) async fn start<F>(serve: impl Fn(usize, TcpStream) -> F + Send + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let connections = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&connections);
        let task = tokio::spawn(async move {
            let mut handlers = tokio::task::JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                handlers.spawn(serve(count.fetch_add(1, Ordering::SeqCst), stream));
            }
        });
        Self { address, connections, _task: AbortOnDropHandle::new(task) }
    }

    /// Starts a server that responds to every request with the same bytes.
    pub(crate) async fn with_response(response: impl Into<Vec<u8>>) -> Self {
        let response: Arc<[u8]> = response.into().into();
        Self::start(move |_, mut stream| {
            let response = Arc::clone(&response);
            async move {
                while read_request(&mut stream).await.is_some() {
                    if stream.write_all(&response).await.is_err() {
                        return;
                    }
                }
            }
        })
        .await
    }

    pub(crate) fn connections(&self) -> usize {
        self.connections.load(Ordering::SeqCst)
    }
}

/// Reads a request up to the end of its headers.
pub(crate) async fn read_request(stream: &mut TcpStream) -> Option<String> {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        request.push(stream.read_u8().await.ok()?);
    }
    Some(String::from_utf8_lossy(&request).into_owned())
}

/// Returns an address with no listener.
pub(crate) async fn closed_port() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap()
}

/// Returns a loopback listener whose backlog is full, so that SYNs are dropped.
pub(crate) async fn black_hole() -> (SocketAddr, Vec<TcpStream>, TcpListener) {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let listener = socket.listen(1).unwrap();
    let address = listener.local_addr().unwrap();
    let mut held = Vec::new();
    for _ in 0..16 {
        match tokio::time::timeout(Duration::from_millis(50), TcpStream::connect(address)).await {
            Ok(Ok(stream)) => held.push(stream),
            _ => break,
        }
    }
    (address, held, listener)
}
