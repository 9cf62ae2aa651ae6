//! Forks AWS mock servers from a process that has already loaded moto (`moto/nursery.py`). All tests of one user share
//! this fork server. The first test that needs it starts it, and it exits by itself.

use std::fs::OpenOptions;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{BufRead, BufReader, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::Pid;
use serde_json::json;

use crate::child::{command, is_alive};
use crate::{START_TIMEOUT, eventually, fleet_dir, venv_bin};

/// A forked moto server. It exits when this value is dropped, or when this process is killed.
pub struct ForkedServer {
    pid: Pid,
    stream: UnixStream,
}

impl ForkedServer {
    /// Requests a server that listens on `port` and writes to `log`.
    pub async fn spawn(port: u16, log: &Path) -> Result<Self> {
        let socket = socket_path()?;
        let mut last_start: Option<Instant> = None;
        eventually(START_TIMEOUT, "somebody to fork the AWS API", async || {
            let forked = request_fork(&socket, port, log);
            // Start again periodically: a fork server that is about to exit prevents a new one from starting.
            if forked.is_err() && last_start.is_none_or(|last_start| last_start.elapsed() > Duration::from_secs(2)) {
                start_fork_server(&socket)?;
                last_start = Some(Instant::now());
            }
            forked
        })
        .await
    }
}

impl Drop for ForkedServer {
    fn drop(&mut self) {
        let _ = self.stream.shutdown(Shutdown::Both);
        // Wait for the exit, so that the port is free again.
        let started = Instant::now();
        while is_alive(self.pid) && started.elapsed() < Duration::from_secs(5) {
            std::thread::sleep(Duration::from_millis(2));
        }
    }
}

fn request_fork(socket: &Path, port: u16, log: &Path) -> Result<ForkedServer> {
    let mut stream = UnixStream::connect(socket).with_context(|| socket.display().to_string())?;
    stream.set_read_timeout(Some(START_TIMEOUT))?;
    stream.write_all(json!({ "port": port, "log": log }).to_string().as_bytes())?;
    let mut response = String::new();
    BufReader::new(&stream).read_line(&mut response)?;
    let pid = response.trim().parse().ok().and_then(Pid::from_raw).context("it ended before it answered")?;
    Ok(ForkedServer { pid, stream })
}

/// Returns the fork server's socket path. It contains a hash of the Python files' paths and modification times, so a
/// change starts a new fork server.
fn socket_path() -> Result<PathBuf> {
    let mut hasher = DefaultHasher::new();
    for entry in std::fs::read_dir(fleet_dir().join("moto"))? {
        let entry = entry?;
        (entry.path(), entry.metadata()?.modified()?).hash(&mut hasher);
    }
    let user = rustix::process::geteuid().as_raw();
    Ok(std::env::temp_dir().join(format!("failoverd-fleet-moto.{user}.{:x}", hasher.finish())))
}

fn start_fork_server(socket: &Path) -> Result<()> {
    let log = OpenOptions::new().create(true).append(true).open(socket.with_extension("log"))?;
    // In its own session, the fork server outlives the test that started it.
    let status = command("setsid")
        .arg("--fork")
        .arg(venv_bin("python")?)
        .arg("-B")
        .arg(fleet_dir().join("moto/nursery.py"))
        .arg(socket)
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log)
        .status()?;
    ensure!(status.success(), "setsid: {status}");
    Ok(())
}
