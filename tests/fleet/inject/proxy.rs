//! A TCP proxy that injects network faults, which can be switched while it runs.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use anyhow::Context;
use tokio::io::AsyncWriteExt;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{mpsc, watch};

use crate::START_TIMEOUT;
use crate::inject::line::{Chunk, Line, read_chunks};
use crate::inject::netns::Namespace;

/// The proxy's treatment of connections. A change also applies to open connections.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Mode {
    /// Forward everything.
    Pass,
    /// Delay each chunk by this much in each direction.
    Latency(Duration),
    /// Accept connections, but silently forward nothing in either direction.
    Blackhole,
    /// Like `Blackhole` for the replication connections of PostgreSQL, MySQL and Redis, and like `Pass` for all others.
    SilentReplication,
    /// Forward requests but not responses, so the client cannot know the outcome.
    DropResponses,
    /// Reset every connection, including open ones.
    Reset,
    /// Close the listener and reset open connections.
    Refuse,
    /// Forward one byte per second to the client: alive, but unusable.
    Drip,
    /// Close a connection after this many bytes towards the client.
    DropAfter(usize),
}

/// Text that a replica sends before its stream begins, and no other client does.
const REPLICATION_MARKERS: [&str; 3] = ["START_REPLICATION", "_binlog_checksum", "PSYNC"];
/// The number of a client's first bytes that are searched for a marker.
const HANDSHAKE_BYTES: usize = 4096;

/// An address and its network namespace. `None` means the namespace of this process.
#[derive(Clone)]
pub struct Endpoint {
    pub namespace: Option<Namespace>,
    pub addr: SocketAddr,
}

impl Endpoint {
    /// Returns the endpoint for a port on 127.0.0.1 in `net`.
    pub fn local(net: Option<Namespace>, port: u16) -> Self {
        Self { namespace: net, addr: ([127, 0, 0, 1], port).into() }
    }

    /// Creates a socket in the endpoint's namespace. It stays in that namespace whichever thread uses it.
    fn socket(&self) -> std::io::Result<TcpSocket> {
        match &self.namespace {
            None => TcpSocket::new_v4(),
            Some(net) => net.enter(TcpSocket::new_v4),
        }
    }

    /// Binds with SO_REUSEADDR, so that lingering connections do not block the port.
    fn listen(&self) -> std::io::Result<TcpListener> {
        let socket = self.socket()?;
        socket.set_reuseaddr(true)?;
        socket.bind(self.addr)?;
        socket.listen(128)
    }

    async fn connect(&self) -> std::io::Result<TcpStream> {
        self.socket()?.connect(self.addr).await
    }
}

/// A running proxy; dropping it closes everything.
pub struct Proxy {
    addr: SocketAddr,
    mode: watch::Sender<Mode>,
    line: watch::Sender<Line>,
    /// True while the listener is open, as reported by the accept loop.
    listening: watch::Receiver<bool>,
    task: tokio::task::JoinHandle<()>,
}

impl Proxy {
    /// Starts forwarding a fresh port to `target`.
    pub async fn start(target: SocketAddr) -> anyhow::Result<Self> {
        // Reserve the port, because `Refuse` closes the listener for a while.
        Self::between(Endpoint::local(None, crate::port()?), Endpoint { namespace: None, addr: target }).await
    }

    /// Starts forwarding from one endpoint to another.
    pub async fn between(from: Endpoint, target: Endpoint) -> anyhow::Result<Self> {
        let addr = from.addr;
        let (mode, mode_rx) = watch::channel(Mode::Pass);
        let (listening_tx, listening) = watch::channel(false);
        let (line, line_rx) = watch::channel(Line::default());
        let task = tokio::spawn(accept_loop(from, target, mode_rx, line_rx, listening_tx));
        let this = Self { addr, mode, line, listening, task };
        this.wait_listening(true).await?;
        Ok(this)
    }

    /// Starts forwarding to a port on 127.0.0.1.
    pub async fn to_port(port: u16) -> anyhow::Result<Self> {
        Self::start(([127, 0, 0, 1], port).into()).await
    }

    /// Returns the address that clients connect to.
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Returns the port that clients connect to.
    pub fn port(&self) -> u16 {
        self.addr.port()
    }

    /// Switches the mode and waits until the listener is in the new state.
    pub async fn set(&self, mode: Mode) -> anyhow::Result<()> {
        self.mode.send_replace(mode);
        self.wait_listening(mode != Mode::Refuse).await
    }

    /// Sets the distance, also of open connections.
    pub fn set_line(&self, line: Line) {
        self.line.send_replace(line);
    }

    async fn wait_listening(&self, expected: bool) -> anyhow::Result<()> {
        let mut listening = self.listening.clone();
        tokio::time::timeout(START_TIMEOUT, listening.wait_for(|current| *current == expected))
            .await
            .context("the proxy did not switch")?
            .context("the proxy has ended")?;
        Ok(())
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept_loop(
    from: Endpoint,
    target: Endpoint,
    mut mode: watch::Receiver<Mode>,
    line: watch::Receiver<Line>,
    listening: watch::Sender<bool>,
) {
    // Aborting this task drops the set, and with it every connection.
    let mut connections = tokio::task::JoinSet::new();
    loop {
        if wait_for_mode(&mut mode, |m| m != Mode::Refuse).await.is_none() {
            return;
        }
        let Ok(listener) = from.listen() else {
            return;
        };
        listening.send_replace(true);
        loop {
            tokio::select! {
                changed = wait_for_mode(&mut mode, |m| m == Mode::Refuse) => {
                    if changed.is_none() { return; }
                    break;
                }
                accepted = listener.accept() => {
                    if let Ok((client, _)) = accepted {
                        connections.spawn(serve(client, target.clone(), mode.clone(), line.clone()));
                    }
                }
                Some(_) = connections.join_next() => {}
            }
        }
        drop(listener);
        listening.send_replace(false);
    }
}

/// Waits until the mode satisfies `predicate`. Returns `None` if the proxy was dropped.
async fn wait_for_mode(mode: &mut watch::Receiver<Mode>, predicate: impl Fn(Mode) -> bool) -> Option<Mode> {
    mode.wait_for(|m| predicate(*m)).await.ok().map(|m| *m)
}

async fn serve(mut client: TcpStream, target: Endpoint, mut mode: watch::Receiver<Mode>, line: watch::Receiver<Line>) {
    let _ = client.set_nodelay(true);
    if relay(&mut client, &target, &mut mode, line).await.is_none() {
        // Closing with a zero linger time sends RST instead of FIN.
        let _ = client.set_zero_linger();
    }
}

/// Relays one connection until it closes cleanly. Returns `None` if it must be reset.
async fn relay(
    client: &mut TcpStream,
    target: &Endpoint,
    mode: &mut watch::Receiver<Mode>,
    line: watch::Receiver<Line>,
) -> Option<()> {
    let was_blackholed = *mode.borrow() == Mode::Blackhole;
    let current = wait_for_mode(mode, |m| m != Mode::Blackhole).await?;
    if current == Mode::Reset {
        return None;
    }
    // A client that gave up during the black hole would never have reached the server.
    let buffered = if was_blackholed { read_buffered(client)? } else { Vec::new() };
    // The handshake of TCP.
    let round_trip = line.borrow().round_trip;
    if !round_trip.is_zero() {
        tokio::time::sleep(round_trip).await;
    }
    let mut server = target.connect().await.ok()?;
    let _ = server.set_nodelay(true);
    server.write_all(&buffered).await.ok()?;
    let (client_read, client_write) = client.split();
    let (server_read, server_write) = server.split();
    let connection = Connection { line, replicates: AtomicBool::new(false), last_request: AtomicU32::new(0) };
    let up = pump(client_read, server_write, mode.clone(), false, &connection);
    let down = pump(server_read, client_write, mode.clone(), true, &connection);
    // If either direction fails, fail both, so that the break is visible.
    let both = async { tokio::try_join!(up, down) };
    tokio::select! {
        result = both => result.ok().map(|_| ()),
        _ = wait_for_mode(mode, |m| matches!(m, Mode::Reset | Mode::Refuse)) => None,
    }
}

/// Returns the bytes that the client has sent so far, or `None` if it has disconnected.
fn read_buffered(client: &TcpStream) -> Option<Vec<u8>> {
    let mut sent = Vec::new();
    loop {
        match client.try_read_buf(&mut sent) {
            Ok(0) => return None,
            Ok(_) => {}
            Err(e) if e.kind() == std::io::ErrorKind::WouldBlock => return Some(sent),
            Err(_) => return None,
        }
    }
}

/// The connection broke, or was cut on purpose.
struct ConnectionBroken;

impl From<std::io::Error> for ConnectionBroken {
    fn from(_: std::io::Error) -> Self {
        Self
    }
}

/// What both directions of a connection share.
struct Connection {
    line: watch::Receiver<Line>,
    replicates: AtomicBool,
    /// The number of the newest request that has reached the server.
    last_request: AtomicU32,
}

/// The most chunks that are on their way in one direction.
const CHUNKS_IN_FLIGHT: usize = 256;

/// Copies one direction until the sender closes it.
async fn pump(
    from: ReadHalf<'_>,
    to: WriteHalf<'_>,
    mode: watch::Receiver<Mode>,
    to_client: bool,
    connection: &Connection,
) -> Result<(), ConnectionBroken> {
    let (sender, chunks) = mpsc::channel(CHUNKS_IN_FLIGHT);
    let number_for = |bytes: &[u8]| match &connection.line.borrow().counter {
        Some(counter) if !to_client => counter.record_request(bytes),
        _ => connection.last_request.load(Ordering::SeqCst),
    };
    let read = async {
        read_chunks(from, sender, number_for).await;
        Ok(())
    };
    tokio::try_join!(read, deliver(chunks, to, mode, to_client, connection)).map(drop)
}

/// Writes each chunk under the current mode, once it has crossed the line.
async fn deliver(
    mut chunks: mpsc::Receiver<Chunk>,
    mut to: WriteHalf<'_>,
    mut mode: watch::Receiver<Mode>,
    to_client: bool,
    connection: &Connection,
) -> Result<(), ConnectionBroken> {
    let Connection { line, replicates, last_request } = connection;
    let mut forwarded = 0usize;
    loop {
        let Chunk { bytes: buffer, sent, number } = chunks.recv().await.ok_or(ConnectionBroken)?;
        let (Line { round_trip, counter }, read) = (line.borrow().clone(), buffer.len());
        if !round_trip.is_zero() {
            tokio::time::sleep_until(sent + round_trip / 2).await;
        }
        match counter {
            Some(counter) if to_client && read > 0 => counter.record_answer(number),
            Some(_) if !to_client => last_request.store(number, Ordering::SeqCst),
            _ => {}
        }
        if !to_client && forwarded < HANDSHAKE_BYTES {
            let text = String::from_utf8_lossy(&buffer[..read]);
            replicates.fetch_or(REPLICATION_MARKERS.iter().any(|marker| text.contains(marker)), Ordering::Relaxed);
        }
        let is_flowing = |m: Mode| match m {
            Mode::Blackhole => false,
            Mode::SilentReplication => !replicates.load(Ordering::Relaxed),
            Mode::DropResponses => !to_client,
            _ => true,
        };
        // Data that arrives during a black hole is delivered afterwards, like a TCP retransmission.
        let current = wait_for_mode(&mut mode, is_flowing).await.ok_or(ConnectionBroken)?;
        if read == 0 {
            return Ok(to.shutdown().await?);
        }
        let chunk = &buffer[..read];
        match current {
            Mode::Latency(delay) => {
                tokio::time::sleep(delay).await;
                to.write_all(chunk).await?;
            }
            Mode::Drip if to_client => drip(chunk, &mut to, &mut mode).await?,
            Mode::DropAfter(limit) if to_client && forwarded + read >= limit => {
                to.write_all(&chunk[..limit.saturating_sub(forwarded)]).await?;
                to.shutdown().await?;
                return Err(ConnectionBroken);
            }
            _ => to.write_all(chunk).await?,
        }
        forwarded += read;
    }
}

async fn drip(chunk: &[u8], to: &mut WriteHalf<'_>, mode: &mut watch::Receiver<Mode>) -> Result<(), ConnectionBroken> {
    for (i, byte) in chunk.iter().enumerate() {
        to.write_all(&[*byte]).await?;
        let changed = wait_for_mode(mode, |m| m != Mode::Drip);
        if let Ok(changed) = tokio::time::timeout(Duration::from_secs(1), changed).await {
            changed.ok_or(ConnectionBroken)?;
            return Ok(to.write_all(&chunk[i + 1..]).await?);
        }
    }
    Ok(())
}
