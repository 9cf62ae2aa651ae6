//! The helper processes in the namespaces: this test binary, re-executed as a server or a client. Each logs its
//! observations with the wall clock that all of them share.

use std::fs::{File, OpenOptions};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};

use super::net::Network;
use super::topology::Node;

/// Environment variable with the helper's role and log file: `serve LOG PORT…` or `ask LOG ADDRESS`.
const ROLE_VARIABLE: &str = "FAILOVERD_PART";

/// Interval at which a client starts requests, unless it is still waiting for one.
pub const REQUEST_INTERVAL: Duration = Duration::from_millis(200);
/// Time that a client waits for a complete response.
pub const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the wall clock time in microseconds.
pub fn now_micros() -> i64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_micros()).unwrap_or(i64::MAX)
}

/// Starts this binary as a helper, with the arguments that lead to [`run_helper`].
#[derive(Clone, Debug)]
pub struct HelperLauncher {
    pub arguments: Vec<String>,
}

impl HelperLauncher {
    /// Returns the command for a server on these ports. It responds 200 to everything and logs each POST.
    pub fn server(&self, network: &Network, node: Node, log: &Path, ports: &[u16]) -> Result<Command> {
        let ports: Vec<String> = ports.iter().map(u16::to_string).collect();
        self.helper_command(network, node, format!("serve {} {}", log.display(), ports.join(" ")))
    }

    /// Returns the command for a client of the server at `target`.
    pub fn client(&self, network: &Network, node: Node, log: &Path, target: SocketAddr) -> Result<Command> {
        self.helper_command(network, node, format!("ask {} {target}", log.display()))
    }

    fn helper_command(&self, network: &Network, node: Node, role: String) -> Result<Command> {
        let mut command = network.command_in(node, std::env::current_exe()?)?;
        command.args(&self.arguments).env(ROLE_VARIABLE, role);
        Ok(command)
    }
}

/// Runs the role given in the environment. Returns only if it could not start.
pub fn run_helper() -> Result<()> {
    let text = std::env::var(ROLE_VARIABLE).context("started as a part of nothing")?;
    let mut args = text.split(' ');
    let (role, log) = (args.next().unwrap_or_default(), args.next().context("no log")?);
    let log = PathBuf::from(log);
    match role {
        "serve" => run_server(&log, args.map(str::parse).collect::<Result<Vec<u16>, _>>()?),
        "ask" => run_client(&log, args.next().context("no address")?.parse()?),
        _ => bail!("there is no part {role}"),
    }
}

fn open_for_append(path: &Path) -> Result<File> {
    OpenOptions::new().create(true).append(true).open(path).with_context(|| format!("opening {}", path.display()))
}

fn run_server(log: &Path, ports: Vec<u16>) -> Result<()> {
    let mut servers = Vec::new();
    for port in ports {
        let (listener, log) = (TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?, log.to_owned());
        servers.push(std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let log = log.clone();
                std::thread::spawn(move || handle_connection(stream, &log));
            }
        }));
    }
    writeln!(open_for_append(log)?, "ready")?;
    servers.into_iter().for_each(|server| drop(server.join()));
    Ok(())
}

/// Serves a keep-alive connection, one request at a time. Bodies are small.
fn handle_connection(mut stream: TcpStream, log: &Path) -> Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(30)))?;
    let (mut buffer, mut request) = ([0; 4096], Vec::new());
    while let Ok(length @ 1..) = stream.read(&mut buffer) {
        request.extend_from_slice(&buffer[..length]);
        let text = String::from_utf8_lossy(&request).into_owned();
        let Some((head, body)) = text.split_once("\r\n\r\n") else { continue };
        let length = head
            .lines()
            .find_map(|line| line.to_ascii_lowercase().strip_prefix("content-length:")?.trim().parse().ok());
        if body.len() < length.unwrap_or(0) {
            continue;
        }
        if head.starts_with("POST") {
            open_for_append(log)?.write_all(format!("posted {}\n", now_micros()).as_bytes())?;
        }
        request.clear();
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")?;
    }
    Ok(())
}

fn run_client(log: &Path, target: SocketAddr) -> Result<()> {
    let mut log = open_for_append(log)?;
    loop {
        let (sent_at, started) = (now_micros(), Instant::now());
        let answered_at = request_succeeds(target, started + REQUEST_TIMEOUT).then(now_micros);
        // Use a single write, so that everything logged before a kill is in the file.
        let line =
            answered_at.map_or_else(|| format!("{sent_at} -\n"), |answered_at| format!("{sent_at} {answered_at}\n"));
        log.write_all(line.as_bytes())?;
        std::thread::sleep(REQUEST_INTERVAL.saturating_sub(started.elapsed()));
    }
}

/// Returns true if a complete response arrived before the deadline.
fn request_succeeds(target: SocketAddr, deadline: Instant) -> bool {
    let remaining = || deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
    let exchange = || -> std::io::Result<bool> {
        let mut stream = TcpStream::connect_timeout(&target, remaining())?;
        stream.write_all(b"GET /health HTTP/1.1\r\nHost: primary\r\n\r\n")?;
        let (mut response, mut buffer) = (Vec::new(), [0; 512]);
        while !response.ends_with(b"ok") {
            stream.set_read_timeout(Some(remaining()))?;
            match stream.read(&mut buffer)? {
                0 => return Ok(false),
                length => response.extend_from_slice(&buffer[..length]),
            }
        }
        Ok(response.starts_with(b"HTTP/1.1 200") && Instant::now() <= deadline)
    };
    exchange().unwrap_or(false)
}
