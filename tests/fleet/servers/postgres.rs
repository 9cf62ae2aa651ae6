//! PostgreSQL fixtures: a primary, and standbys that stream from it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use aws_lc_rs::{digest, hmac};
use base64::prelude::{BASE64_STANDARD, Engine};
use rustix::process::Signal;
use tempfile::TempDir;
use tokio_postgres::{NoTls, SimpleQueryMessage};

use crate::child::{Proc, command, run, unprivileged_ids};
use crate::{START_TIMEOUT, cache_dir, eventually, port, scratch_dir};

/// The superuser's password. SCRAM is always required, so that every test has a secret that must not appear in any
/// output.
pub const PASSWORD: &str = "canary-pg-Zq7x";

/// Options for a new cluster.
#[derive(Clone, Default)]
pub struct PgOptions {
    /// Flush to disk as in production. Off by default, which is faster and sufficient unless the test covers durability
    /// after a power loss.
    pub durable: bool,
    /// Additional `postgresql.conf` settings, as (name, value).
    pub settings: Vec<(String, String)>,
}

/// Options for a new standby.
#[derive(Clone, Default)]
pub struct StandbyOptions {
    /// Its `application_name` and the name of its replication slot; default `standby`.
    pub name: Option<String>,
    /// True if the primary waits for this standby at every commit (RPO 0).
    pub synchronous: bool,
    /// Stream through this port, e.g. a [`crate::inject::proxy::Proxy`], instead of the primary's own.
    pub through: Option<u16>,
    /// Additional `postgresql.conf` settings, as (name, value).
    pub settings: Vec<(String, String)>,
}

/// One PostgreSQL server and its data directory.
pub struct Postgres {
    name: String,
    port: u16,
    // Declared before `dir`: the server must be killed before its files are removed.
    server: Option<Proc>,
    dir: TempDir,
}

impl Postgres {
    /// Starts a new cluster with its own system identifier.
    pub async fn primary(options: PgOptions) -> Result<Self> {
        let mut this = Self::new("primary")?;
        copy_dir(&template().await?, &this.data_dir()).await?;
        let mut settings = base_settings();
        if !options.durable {
            settings.push(("fsync".into(), "off".into()));
        }
        settings.extend(options.settings);
        this.configure(&settings)?;
        this.start().await?;
        Ok(this)
    }

    /// Starts a server on a copy of a stopped server's data directory.
    pub async fn from_directory(data: &Path) -> Result<Self> {
        let mut this = Self::new("copy")?;
        copy_dir(data, &this.data_dir()).await?;
        this.configure(&base_settings())?;
        this.start().await?;
        Ok(this)
    }

    /// Starts a standby that streams from this server through a slot, and waits until it streams.
    pub async fn standby(&self, options: StandbyOptions) -> Result<Self> {
        let name = options.name.as_deref().unwrap_or("standby");
        let mut this = Self::new(name)?;
        self.sql(&format!("SELECT pg_create_physical_replication_slot('{name}', true)")).await?;
        let upstream = options.through.unwrap_or(self.port);
        let mut backup = pg_command("pg_basebackup")?;
        backup
            .arg("-D")
            .arg(this.data_dir())
            .args(["-R", "-X", "stream", "-c", "fast", "--no-sync", "-S", name])
            .arg("-d")
            .arg(format!("host=127.0.0.1 port={upstream} user=postgres password={PASSWORD} application_name={name}"));
        run(backup, START_TIMEOUT).await?;
        this.configure(&options.settings)?;
        this.start().await?;
        if options.synchronous {
            self.sql(&format!("ALTER SYSTEM SET synchronous_standby_names = '{name}'")).await?;
            self.sql("SELECT pg_reload_conf()").await?;
        }
        let state = if options.synchronous { "sync" } else { "async" };
        self.wait_streaming(name, state).await?;
        Ok(this)
    }

    /// Replaces the data with a base backup from the server at `port`, and leaves this one stopped as its standby.
    pub async fn replace_with_clone(&mut self, port: u16) -> Result<()> {
        self.kill9();
        let _absent = std::fs::remove_dir_all(self.data_dir());
        let mut backup = pg_command("pg_basebackup")?;
        backup.arg("-D").arg(self.data_dir()).args(["-X", "stream", "-c", "fast", "--no-sync", "-d"]);
        backup.arg(url(port, "postgres"));
        run(backup, START_TIMEOUT).await?;
        self.configure(&[])?;
        self.set_upstream(port)
    }

    /// Makes a stopped server start as a standby of the server at `port`, without a slot.
    pub fn set_upstream(&self, port: u16) -> Result<()> {
        let settings = format!("primary_conninfo = '{}'\n", url(port, "postgres"));
        for (name, content) in [("postgresql.auto.conf", settings.as_str()), ("standby.signal", "")] {
            std::fs::write(self.data_dir().join(name), content)?;
            chown_to_postgres(&self.data_dir().join(name))?;
        }
        Ok(())
    }

    fn new(name: &str) -> Result<Self> {
        let dir = scratch_dir("postgres")?;
        chown_to_postgres(dir.path())?;
        Ok(Self { name: name.to_owned(), port: port()?, server: None, dir })
    }

    /// Returns the data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Returns the path of the server log.
    pub fn log_path(&self) -> PathBuf {
        self.dir.path().join("server.log")
    }

    fn configure(&self, settings: &[(String, String)]) -> Result<()> {
        let path = self.data_dir().join("postgresql.conf");
        let mut text = std::fs::read_to_string(&path)?;
        for (name, value) in settings {
            text.push_str(&format!("{name} = '{value}'\n"));
        }
        // Last, because a standby's file is a copy of its primary's and the last line wins.
        text.push_str(&format!("port = {}\n", self.port));
        std::fs::write(&path, text)?;
        Ok(())
    }

    async fn start(&mut self) -> Result<()> {
        let mut postgres = pg_command("postgres")?;
        postgres.arg("-D").arg(self.data_dir());
        let server = Proc::start(&format!("postgres {}", self.name), postgres, &self.log_path())?;
        let server = self.server.insert(server);
        let url = url(self.port, "postgres");
        server
            .wait_ready(START_TIMEOUT, "PostgreSQL to accept connections", async || {
                query(&url, "SHOW port").await.map(drop)
            })
            .await
    }

    /// Waits until the standby called `name` streams with that `sync_state`.
    pub async fn wait_streaming(&self, name: &str, sync_state: &str) -> Result<()> {
        let sql =
            format!("SELECT state || ' ' || sync_state FROM pg_stat_replication WHERE application_name = '{name}'");
        let expected = format!("streaming {sync_state}");
        eventually(START_TIMEOUT, &format!("standby {name} to be {expected:?}"), async || {
            let actual = self.value(&sql).await?;
            ensure!(actual == expected, "it is {actual:?}");
            Ok(())
        })
        .await
    }

    /// The port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The superuser's connection string, password included.
    pub fn url(&self) -> String {
        url(self.port, "postgres")
    }

    /// Returns the connection string with `host` as the host name. It reaches this server without DNS.
    pub fn url_with_host(&self, host: &str) -> String {
        self.url().replace("@127.0.0.1:", &format!("@{host}:")) + "&hostaddr=127.0.0.1"
    }

    /// Returns the connection string through another port, e.g. a fault proxy's.
    pub fn url_through(&self, port: u16) -> String {
        url(port, "postgres")
    }

    /// Runs statements on a fresh connection and returns all rows as text.
    pub async fn sql(&self, sql: &str) -> Result<Vec<Vec<Option<String>>>> {
        query(&self.url(), sql).await.with_context(|| format!("{}: {sql}", self.name))
    }

    /// Returns the first column of the first row, or an error if there is none.
    pub async fn value(&self, sql: &str) -> Result<String> {
        let rows = self.sql(sql).await?;
        rows.into_iter()
            .next()
            .and_then(|row| row.into_iter().next())
            .flatten()
            .with_context(|| format!("{}: no value from {sql}", self.name))
    }

    /// Returns true if the server is currently a standby.
    pub async fn is_in_recovery(&self) -> Result<bool> {
        Ok(self.value("SELECT pg_is_in_recovery()").await? == "t")
    }

    /// Promotes a standby and waits until it accepts writes.
    pub async fn promote(&self) -> Result<()> {
        let promoted = self.value("SELECT pg_promote(true, 60)").await?;
        ensure!(promoted == "t", "pg_promote answered {promoted:?}");
        Ok(())
    }

    /// Returns the system identifier, which two servers share only if one is a copy of the other.
    pub async fn system_identifier(&self) -> Result<String> {
        self.value("SELECT system_identifier FROM pg_control_system()").await
    }

    /// Returns the timeline of the latest checkpoint. It increases with every promotion.
    pub async fn timeline(&self) -> Result<u32> {
        let text = self.value("SELECT timeline_id FROM pg_control_checkpoint()").await?;
        text.parse().context("a timeline is a number")
    }

    fn proc(&mut self) -> Result<&mut Proc> {
        self.server.as_mut().context("the server is not running")
    }

    /// Kills the server and all its processes with SIGKILL, like a power loss.
    pub fn kill9(&mut self) {
        if let Some(mut server) = self.server.take() {
            server.kill9();
        }
    }

    /// Freezes the server like a hung machine: connections stay open but get no response.
    pub fn sigstop(&mut self) -> Result<()> {
        self.proc()?.signal_tree(Signal::STOP)
    }

    /// Resumes a frozen server.
    pub fn sigcont(&mut self) -> Result<()> {
        self.proc()?.signal_tree(Signal::CONT)
    }

    /// Performs a clean ("fast") shutdown.
    pub async fn stop(&mut self) -> Result<()> {
        let mut server = self.server.take().context("the server is not running")?;
        server.signal(Signal::INT)?;
        server.wait_exit(START_TIMEOUT).await.map(drop)
    }

    /// Saves a copy of the data directory for [`Postgres::restore`]. The server must be stopped.
    pub async fn save_snapshot(&self) -> Result<()> {
        ensure!(self.server.is_none(), "{} runs: its data cannot be copied", self.name);
        copy_dir(&self.data_dir(), &self.snapshot_dir()).await
    }

    /// Replaces the data with the saved snapshot and starts the server on the same port.
    pub async fn restore(&mut self) -> Result<()> {
        self.kill9();
        std::fs::remove_dir_all(self.data_dir())?;
        copy_dir(&self.snapshot_dir(), &self.data_dir()).await?;
        self.start().await
    }

    fn snapshot_dir(&self) -> PathBuf {
        self.dir.path().join("kept")
    }

    /// Restarts the server on the same port and data. Kills it first if it is running.
    pub async fn restart(&mut self) -> Result<()> {
        self.kill9();
        self.start().await
    }

    /// Returns the contents of the server log.
    pub fn log(&self) -> String {
        crate::child::read_lossy(&self.log_path())
    }
}

async fn copy_dir(from: &Path, to: &Path) -> Result<()> {
    let mut cp = command("cp");
    cp.args(["-a", "--reflink=auto"]).arg(from).arg(to);
    run(cp, START_TIMEOUT).await.map(drop)
}

fn base_settings() -> Vec<(String, String)> {
    [
        ("listen_addresses", "127.0.0.1"),
        // Tests use TCP, and a socket in a shared directory could collide.
        ("unix_socket_directories", ""),
        ("wal_level", "replica"),
        ("wal_log_hints", "on"),
        ("max_connections", "50"),
        ("shared_buffers", "16MB"),
        ("wal_receiver_status_interval", "1s"),
        ("wal_retrieve_retry_interval", "100ms"),
        // A crashed process must stay visible to the test instead of being restarted automatically.
        ("restart_after_crash", "off"),
        ("jit", "off"),
    ]
    .into_iter()
    .map(|(name, value)| (name.to_owned(), value.to_owned()))
    .collect()
}

fn url(port: u16, user: &str) -> String {
    format!("postgres://{user}:{PASSWORD}@127.0.0.1:{port}/postgres?connect_timeout=5")
}

/// Runs statements at `url` on a new connection and returns all rows as text.
pub async fn query(url: &str, sql: &str) -> Result<Vec<Vec<Option<String>>>> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    let driver = tokio::spawn(connection);
    let result = tokio::time::timeout(Duration::from_secs(60), client.simple_query(sql)).await;
    drop(client);
    driver.abort();
    let mut rows = Vec::new();
    for message in result.context("the statement took more than 60 s")?? {
        if let SimpleQueryMessage::Row(row) = message {
            rows.push((0..row.len()).map(|i| row.get(i).map(Into::into)).collect());
        }
    }
    Ok(rows)
}

/// Returns a command for a PostgreSQL program. It runs as `postgres` if this process is root.
fn pg_command(program: &str) -> Result<Command> {
    let mut command = command(bin_dir().join(program));
    // The caller's working directory may be inaccessible to that user, and is not needed.
    command.current_dir("/");
    if let Some((uid, gid)) = unprivileged_ids("postgres")? {
        use std::os::unix::process::CommandExt;
        command.uid(uid).gid(gid);
    }
    Ok(command)
}

/// The newest major version whose server is installed.
static VERSION: LazyLock<u32> = LazyLock::new(|| {
    let installed = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let servers = installed.filter(|entry| entry.path().join("bin/postgres").exists());
    let newest = servers.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).max();
    newest.expect("PostgreSQL is missing: run tests/fleet/install.sh demo")
});

/// Returns the directory of the PostgreSQL programs.
pub fn bin_dir() -> PathBuf {
    PathBuf::from(format!("/usr/lib/postgresql/{}/bin", *VERSION))
}

/// Returns the data directory of an initialized, never started cluster: `initdb` takes five times as long as a copy.
/// Templates are cached for all processes of this user. There are several, because clusters in one test must not share
/// a system identifier.
async fn template() -> Result<PathBuf> {
    static NEXT_TEMPLATE: AtomicUsize = AtomicUsize::new(0);
    const TEMPLATE_COUNT: usize = 8;
    let templates_dir = cache_dir()?.join(format!("initdb-{}-one-round", *VERSION));
    std::fs::create_dir_all(&templates_dir)?;
    let number = NEXT_TEMPLATE.fetch_add(1, Ordering::Relaxed) % TEMPLATE_COUNT;
    let template_dir = templates_dir.join(number.to_string());
    if !template_dir.exists() {
        let scratch = scratch_dir("initdb")?;
        chown_to_postgres(scratch.path())?;
        let pwfile = scratch.path().join("pw");
        std::fs::write(&pwfile, scram_secret(PASSWORD))?;
        chown_to_postgres(&pwfile)?;
        let data = scratch.path().join("data");
        let mut initdb = pg_command("initdb")?;
        initdb
            .arg("-D")
            .arg(&data)
            .args(["-U", "postgres", "-A", "scram-sha-256", "-E", "UTF8"])
            .args(["--locale=C", "--no-sync"])
            .arg(format!("--pwfile={}", pwfile.display()));
        run(initdb, START_TIMEOUT).await?;
        let staging = templates_dir.join(format!("{number}.{}", std::process::id()));
        copy_dir(&data, &staging).await?;
        // Rename atomically, so that a template is always complete. If another process won the race, use its template.
        if let Err(error) = std::fs::rename(&staging, &template_dir) {
            std::fs::remove_dir_all(&staging)?;
            ensure!(template_dir.exists(), "{}: {error}", template_dir.display());
        }
    }
    Ok(template_dir)
}

/// Returns the stored form of a password, with one round of hashing instead of 4,096: the tests log in thousands of times.
/// <https://www.postgresql.org/docs/current/catalog-pg-authid.html>
fn scram_secret(password: &str) -> String {
    const SALT: &[u8] = b"failoverd-fleet";
    let sign = |key: &[u8], data: &[u8]| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), data);
    let salted = sign(password.as_bytes(), &[SALT, &1_u32.to_be_bytes()].concat());
    let stored_key = digest::digest(&digest::SHA256, sign(salted.as_ref(), b"Client Key").as_ref());
    let server_key = sign(salted.as_ref(), b"Server Key");
    let [salt, stored_key, server_key] =
        [SALT, stored_key.as_ref(), server_key.as_ref()].map(|bytes| BASE64_STANDARD.encode(bytes));
    format!("SCRAM-SHA-256$1:{salt}${stored_key}:{server_key}")
}

/// Changes the owner of a file to the user that PostgreSQL runs as.
pub fn chown_to_postgres(path: &Path) -> Result<()> {
    if let Some((uid, gid)) = unprivileged_ids("postgres")? {
        std::os::unix::fs::chown(path, Some(uid), Some(gid))?;
    }
    Ok(())
}
