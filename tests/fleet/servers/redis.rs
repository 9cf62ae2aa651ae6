//! Redis fixtures: a primary and its replicas.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::child::{Proc, command};
use crate::{START_TIMEOUT, eventually, port, scratch_dir};

/// Options for a new Redis server.
#[derive(Clone, Default)]
pub struct RedisOptions {
    /// `requirepass` and `masterauth`.
    pub password: Option<String>,
    /// Use an append-only file with an fsync on every write, so that acknowledged writes survive `kill9`.
    pub durable: bool,
}

/// One Redis server.
pub struct Redis {
    port: u16,
    options: RedisOptions,
    replica_of: Option<u16>,
    server: Option<Proc>,
    dir: TempDir,
}

impl Redis {
    /// Starts a writable server.
    pub async fn primary(options: RedisOptions) -> Result<Self> {
        Self::launch(options, None).await
    }

    /// Starts a replica of this server with the same options, and waits until it is online.
    pub async fn replica(&self) -> Result<Self> {
        self.replica_through(self.port).await
    }

    /// Starts a replica that reaches this server through another port, e.g. a fault proxy's.
    pub async fn replica_through(&self, port: u16) -> Result<Self> {
        let this = Self::launch(self.options.clone(), Some(port)).await?;
        this.wait_online().await?;
        Ok(this)
    }

    /// Waits until this replica has synced and its link to the primary is up.
    pub async fn wait_online(&self) -> Result<()> {
        eventually(START_TIMEOUT, "the Redis replica to be online", async || {
            let link = self.info("master_link_status").await?;
            ensure!(link == "up", "the link is {link}");
            Ok(())
        })
        .await
    }

    async fn launch(options: RedisOptions, replica_of: Option<u16>) -> Result<Self> {
        let mut this = Self { port: port()?, options, replica_of, server: None, dir: scratch_dir("redis")? };
        this.start().await?;
        Ok(this)
    }

    async fn start(&mut self) -> Result<()> {
        let log = self.dir.path().join("server.log");
        let mut redis = command("redis-server");
        redis
            .args(["--bind", "127.0.0.1", "--save", "", "--repl-diskless-sync-delay", "0"])
            .args(["--repl-ping-replica-period", "1", "--repl-timeout", "5"])
            .args(["--port", &self.port.to_string()])
            .arg("--dir")
            .arg(self.dir.path());
        if self.options.durable {
            redis.args(["--appendonly", "yes", "--appendfsync", "always"]);
        }
        if let Some(password) = &self.options.password {
            redis.args(["--requirepass", password, "--masterauth", password]);
        }
        if let Some(port) = self.replica_of {
            redis.args(["--replicaof", &format!("127.0.0.1 {port}")]);
        }
        let url = self.url();
        let server = self.server.insert(Proc::start("redis", redis, &log)?);
        server
            .wait_ready(START_TIMEOUT, "Redis to answer", async || {
                let reply: String = call(&url, &["PING"]).await?;
                ensure!(reply == "PONG", "it answered {reply:?}");
                Ok(())
            })
            .await
    }

    /// The port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The connection string, password included.
    pub fn url(&self) -> String {
        match &self.options.password {
            Some(password) => format!("redis://:{password}@127.0.0.1:{}", self.port),
            None => format!("redis://127.0.0.1:{}", self.port),
        }
    }

    /// Sends one command on a fresh connection.
    pub async fn call<T: redis::FromRedisValue>(&self, args: &[&str]) -> Result<T> {
        call(&self.url(), args).await
    }

    /// One field of `INFO replication`.
    pub async fn info(&self, field: &str) -> Result<String> {
        let text: String = self.call(&["INFO", "replication"]).await?;
        text.lines()
            .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))
            .map(|value| value.trim().to_owned())
            .with_context(|| format!("INFO replication has no {field}"))
    }

    /// Returns the role as Redis reports it: `master` or `slave`.
    pub async fn role(&self) -> Result<String> {
        self.info("role").await
    }

    /// Kills the server with SIGKILL, like a power loss.
    pub fn kill9(&mut self) {
        self.server = None;
    }

    /// Freezes the server like a hung machine.
    pub fn sigstop(&mut self) -> Result<()> {
        self.proc()?.signal_tree(Signal::STOP)
    }

    /// Resumes a frozen server.
    pub fn sigcont(&mut self) -> Result<()> {
        self.proc()?.signal_tree(Signal::CONT)
    }

    fn proc(&mut self) -> Result<&mut Proc> {
        self.server.as_mut().context("Redis is not running")
    }

    /// Restarts the server on the same port, with its original role.
    pub async fn restart(&mut self) -> Result<()> {
        self.kill9();
        self.start().await
    }
}

/// Turns the client's own timeouts off, which a loaded machine exceeds. The caller bounds the time.
pub fn without_timeouts() -> redis::AsyncConnectionConfig {
    redis::AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None)
}

/// Sends one command to `url` on a fresh connection.
pub async fn call<T: redis::FromRedisValue>(url: &str, args: &[&str]) -> Result<T> {
    let client = redis::Client::open(url)?;
    let attempt = async {
        let mut connection = client.get_multiplexed_async_connection_with_config(&without_timeouts()).await?;
        let mut cmd = redis::Cmd::new();
        cmd.arg(args);
        cmd.query_async(&mut connection).await
    };
    tokio::time::timeout(Duration::from_secs(5), attempt)
        .await
        .context("Redis did not answer within 5 s")?
        .with_context(|| format!("redis {}", args.first().unwrap_or(&"")))
}
