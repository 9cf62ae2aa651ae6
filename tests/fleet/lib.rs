//! Fixtures for tests, benches and the demo: real databases, caches and name servers, an AWS API, applications, faulty
//! networks, and failoverd itself as a process.
//!
//! Every fixture follows these rules:
//! - No fixed sleeps: conditions are polled with [`eventually`], whose error names the
//!   condition and the last observation.
//! - Each fixture gets fresh ports ([`port`]) and its own directory ([`scratch_dir`]).
//! - Every child exits with the test, even after `kill -9` of the test ([`child::Proc`]).
//! - Children never inherit the developer's credentials or endpoints
//!   ([`child::command`]): a test must never be able to touch a real cloud account.
//!
//! `install.sh` in this directory installs the programs that the fixtures start.

#![allow(clippy::disallowed_methods, reason = "fixtures write to their own Kubernetes cluster without a permit")]

pub mod aws;
pub mod canary;
pub mod certificates;
pub mod child;
pub mod daemon;
pub mod inject;
pub mod kube;
pub mod kube_fake;
pub mod kube_real;
pub mod load;
pub mod partitions;
pub mod process;
pub mod servers;
pub mod services;
pub mod two_way;
pub mod world;

use std::fs::{File, OpenOptions};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde_json::Value;
use tokio::task::JoinHandle;

/// Time allowed for a fixture to start on a loaded two-core machine.
pub const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Polls `check` until it returns `Ok`, and returns that value. After `timeout`, fails with `description` and the last
/// error.
pub async fn eventually<T>(
    timeout: Duration,
    description: &str,
    mut check: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    let started = Instant::now();
    let mut pause = Duration::from_millis(2);
    let mut last_error = anyhow::anyhow!("no attempt has answered");
    loop {
        let remaining = timeout.saturating_sub(started.elapsed());
        // A hung attempt must not exceed the overall timeout.
        last_error = match tokio::time::timeout(remaining, check()).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => error,
            // On a busy machine the timeout usually ends during an attempt, and the one before it has the reason.
            Err(_) => last_error.context(format!("the last attempt had not answered after {remaining:?}")),
        };
        if started.elapsed() + pause >= timeout {
            return Err(last_error.context(format!("waited {timeout:?} for {description}")));
        }
        tokio::time::sleep(pause).await;
        // An attempt can cost a login or a process, so a long wait polls less often.
        let longest = (started.elapsed() / 100).clamp(Duration::from_millis(50), Duration::from_millis(200));
        pause = (pause * 2).min(longest);
    }
}

/// Like [`eventually`], for a boolean condition.
pub async fn wait_until(timeout: Duration, description: &str, mut condition: impl AsyncFnMut() -> bool) -> Result<()> {
    eventually(timeout, description, async || {
        anyhow::ensure!(condition().await, "it did not hold");
        Ok(())
    })
    .await
}

/// Reserves a loopback TCP port for the lifetime of this process, even while its server is down: a killed server must
/// find its port free when it restarts.
///
/// The port is outside the kernel's ephemeral range, so no outgoing connection takes it by chance. A lock file per port
/// prevents conflicts between concurrent test processes.
pub fn port() -> Result<u16> {
    static PORT_LOCKS: Mutex<Vec<File>> = Mutex::new(Vec::new());
    const FIRST_PORT: u16 = 20_000;
    const PORT_COUNT: u16 = 12_000;
    // One directory per user, because another user's lock files cannot be opened.
    let user = rustix::process::geteuid().as_raw();
    let lock_dir = std::env::temp_dir().join(format!("failoverd-fleet-ports.{user}"));
    std::fs::create_dir_all(&lock_dir)?;
    let mut port_locks = PORT_LOCKS.lock().unwrap_or_else(|e| e.into_inner());
    // Each process starts at a different offset, so that it does not try the other processes' ports first.
    let start = (std::process::id().wrapping_mul(7919) % u32::from(PORT_COUNT)) as u16;
    for i in 0..PORT_COUNT {
        let port = FIRST_PORT + (start + i) % PORT_COUNT;
        let lock = OpenOptions::new().create(true).truncate(false).write(true).open(lock_dir.join(port.to_string()))?;
        if lock.try_lock().is_ok() && TcpListener::bind(("127.0.0.1", port)).is_ok() {
            port_locks.push(lock);
            return Ok(port);
        }
    }
    bail!("no free port between {FIRST_PORT} and {}", FIRST_PORT + PORT_COUNT)
}

/// Creates a temporary directory that is removed on drop. The first call also removes directories left behind by killed
/// tests.
pub fn scratch_dir(name: &str) -> Result<tempfile::TempDir> {
    static SWEPT: OnceLock<()> = OnceLock::new();
    SWEPT.get_or_init(sweep_leftovers);
    tempfile::Builder::new()
        .prefix(&format!("{SCRATCH_PREFIX}{}-{name}-", std::process::id()))
        .tempdir()
        .context("making a scratch directory")
}

const SCRATCH_PREFIX: &str = "failoverd-fleet.";

fn sweep_leftovers() {
    let Ok(entries) = std::fs::read_dir(std::env::temp_dir()) else {
        return;
    };
    for entry in entries.flatten() {
        let name = entry.file_name();
        let Some(suffix) = name.to_str().and_then(|n| n.strip_prefix(SCRATCH_PREFIX)) else {
            continue;
        };
        let owner = suffix.split('-').next().unwrap_or_default();
        // Check the age as well as the pid: the owner may run in another PID namespace that shares this /tmp.
        let is_stale = entry
            .metadata()
            .and_then(|m| m.modified())
            .is_ok_and(|t| t.elapsed().is_ok_and(|age| age > Duration::from_secs(3600)));
        if is_stale && !Path::new("/proc").join(owner).exists() {
            let _ = std::fs::remove_dir_all(entry.path());
        }
    }
}

/// Returns this crate's directory, which holds the Python scripts and `install.sh`.
pub fn fleet_dir() -> PathBuf {
    env!("CARGO_MANIFEST_DIR").into()
}

/// Returns the path of a file of the repository.
fn repository_file(path: &str) -> PathBuf {
    fleet_dir().ancestors().nth(2).expect("this crate is in tests/fleet").join(path)
}

/// Returns the directory for artifacts that are built once and reused.
fn cache_dir() -> Result<PathBuf> {
    let cache = match std::env::var_os("XDG_CACHE_HOME") {
        Some(dir) if !dir.is_empty() => PathBuf::from(dir),
        _ => PathBuf::from(std::env::var_os("HOME").context("HOME is not set")?).join(".cache"),
    };
    Ok(cache.join("failoverd"))
}

/// Returns the path of a program in the Python environment that `install.sh` creates.
pub fn venv_bin(program: &str) -> Result<PathBuf> {
    let path = cache_dir()?.join("venv/bin").join(program);
    if !path.exists() {
        bail!("{} is missing: run tests/fleet/install.sh", path.display());
    }
    Ok(path)
}

/// Returns a client for control endpoints on loopback. It uses no proxies and no connection pool, which would hide a
/// server restart.
pub fn http_client() -> reqwest::Client {
    // Built once: building reads the system's certificates, and tests poll with this client.
    static CLIENT: OnceLock<reqwest::Client> = OnceLock::new();
    let client = CLIENT.get_or_init(|| {
        // The first caller installs the provider; all callers install the same one.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        reqwest::Client::builder()
            .no_proxy()
            .pool_max_idle_per_host(0)
            .timeout(Duration::from_secs(10))
            .build()
            .expect("a plain HTTP client can be built")
    });
    client.clone()
}

/// Returns the JSON object `base` with its keys replaced or extended by those of `overrides`.
pub fn merged(mut base: Value, overrides: Value) -> Value {
    if let Value::Object(overrides) = overrides {
        base.as_object_mut().expect("an object").extend(overrides);
    }
    base
}

/// Serves `app` on a free loopback port until the task is aborted or the runtime ends. Returns the port and the task.
pub async fn serve(app: axum::Router) -> Result<(u16, JoinHandle<()>)> {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    Ok((port, tokio::spawn(async move { drop(axum::serve(listener, app).await) })))
}

/// Like [`serve`], but returns only the server's URL.
pub async fn serve_at_url(app: axum::Router) -> Result<String> {
    Ok(format!("http://127.0.0.1:{}", serve(app).await?.0))
}
