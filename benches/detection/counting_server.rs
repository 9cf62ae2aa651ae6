//! The target of thousands of probes: this program in a child process, which serves HTTP on several ports and counts
//! requests. Probes are thus counted by their target, not by the prober under test.

use std::io::{Read, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

use super::cores::{Core, pinned};
use fleet::child::Proc;
use fleet::{START_TIMEOUT, port, scratch_dir};

/// The argument that runs this program as the counting server.
pub const FLAG: &str = "--crowd";
/// Number of ports. Several are used so that closed connections to one do not exhaust the client's ports.
const PORTS: usize = 16;
const BACKLOG: u32 = 4096;
const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
const CLOSING_RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok";
/// The start of a request for the counts.
const COUNT_REQUEST: &[u8] = b"GET /count ";

/// The totals received so far.
#[derive(Clone, Copy, Debug)]
pub struct Counts {
    /// Number of requests.
    pub requests: u64,
    /// Number of connections.
    pub connections: u64,
}

/// A running counting server.
pub struct CountingServer {
    ports: Vec<u16>,
    server: Proc,
    _dir: TempDir,
}

impl CountingServer {
    /// Starts the server on its own core.
    pub async fn start() -> Result<Self> {
        let ports = (0..PORTS).map(|_| port()).collect::<Result<Vec<u16>>>()?;
        let dir = scratch_dir("crowd")?;
        let mut program = pinned(Core::Target, std::env::current_exe()?);
        program.arg(FLAG).args(ports.iter().map(u16::to_string));
        let mut server = Proc::start("the target", program, &dir.path().join("log"))?;
        let first = ports[0];
        server.wait_ready(START_TIMEOUT, "the target to count", async || fetch_counts(first)).await?;
        Ok(Self { ports, server, _dir: dir })
    }

    /// Returns the port for the probe with the given number.
    pub fn port(&self, number: usize) -> u16 {
        self.ports[number % self.ports.len()]
    }

    /// Returns all ports.
    pub fn ports(&self) -> &[u16] {
        &self.ports
    }

    /// Returns the totals received so far.
    pub fn counts(&self) -> Result<Counts> {
        fetch_counts(self.ports[0])
    }

    /// Waits until `count` more requests have arrived.
    pub async fn wait_for_requests(&mut self, count: u64) -> Result<()> {
        let (first, baseline) = (self.ports[0], self.counts()?.requests);
        self.server
            .wait_ready(2 * START_TIMEOUT, "the target to be asked", async || {
                let received = fetch_counts(first)?.requests - baseline;
                anyhow::ensure!(received >= count, "{received} of {count} requests came");
                Ok(())
            })
            .await
    }
}

/// Fetches the counts over the probes' port. This request is not counted.
fn fetch_counts(port: u16) -> Result<Counts> {
    let mut stream = std::net::TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(START_TIMEOUT))?;
    stream.write_all(b"GET /count HTTP/1.0\r\n\r\n")?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    let (requests, connections) = text.trim().split_once(' ').with_context(|| format!("no counts: {text}"))?;
    Ok(Counts { requests: requests.parse()?, connections: connections.parse()? })
}

#[derive(Default)]
struct Counters {
    requests: AtomicU64,
    connections: AtomicU64,
}

/// Serves the given ports until the process is killed.
pub fn serve(ports: &[String]) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.map_err(anyhow::Error::from).and_then(|runtime| runtime.block_on(listen(ports))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("the target cannot serve: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn listen(ports: &[String]) -> Result<()> {
    let counters = Arc::<Counters>::default();
    for port in ports {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(([127, 0, 0, 1], port.parse()?).into())?;
        let listener = socket.listen(BACKLOG)?;
        let counters = Arc::clone(&counters);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve_connection(stream, Arc::clone(&counters)));
            }
        });
    }
    std::future::pending().await
}

async fn serve_connection(mut stream: TcpStream, counters: Arc<Counters>) -> std::io::Result<()> {
    let mut head = Vec::with_capacity(256);
    let mut is_counted = false;
    while stream.read_buf(&mut head).await? > 0 {
        if !head.ends_with(b"\r\n\r\n") {
            continue;
        }
        if head.starts_with(COUNT_REQUEST) {
            let [requests, connections] =
                [&counters.requests, &counters.connections].map(|c| c.load(Ordering::Relaxed));
            return stream.write_all(format!("{requests} {connections}\n").as_bytes()).await;
        }
        counters.requests.fetch_add(1, Ordering::Relaxed);
        if !std::mem::replace(&mut is_counted, true) {
            counters.connections.fetch_add(1, Ordering::Relaxed);
        }
        if closes_connection(&head) {
            return stream.write_all(CLOSING_RESPONSE).await;
        }
        stream.write_all(RESPONSE).await?;
        head.clear();
    }
    Ok(())
}

/// Returns true if the request is the last on its connection.
fn closes_connection(head: &[u8]) -> bool {
    let text = String::from_utf8_lossy(head).to_ascii_lowercase();
    text.contains(" http/1.0\r\n") || text.contains("\r\nconnection: close\r\n")
}
