//! Three Redis Sentinels that monitor one Redis with a quorum of two.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::support::stats::now_micros;
use fleet::child::{Proc, command};
use fleet::{START_TIMEOUT, eventually, port, scratch_dir};

const SENTINEL: &str = "/usr/bin/redis-sentinel";
const SENTINELS: usize = 3;
/// Time without a response after which a sentinel marks Redis down.
const DOWN_AFTER: Duration = Duration::from_millis(200);

/// The time of each sentinel's first event of each kind since the last kill.
type EventTimes = Arc<Mutex<BTreeMap<(usize, &'static str), i64>>>;

/// A running Redis with its sentinels.
pub struct Sentinels {
    port: u16,
    redis: Option<Proc>,
    ports: Vec<u16>,
    events: EventTimes,
    dir: TempDir,
    _sentinels: Vec<Proc>,
}

impl Sentinels {
    /// Starts Redis and the sentinels. Returns `None` if Sentinel is not installed.
    pub async fn start() -> Result<Option<Self>> {
        if !Path::new(SENTINEL).exists() {
            return Ok(None);
        }
        let (redis_port, dir) = (port()?, scratch_dir("sentinels")?);
        let mut this = Self {
            port: redis_port,
            redis: None,
            ports: Vec::new(),
            events: EventTimes::default(),
            dir,
            _sentinels: Vec::new(),
        };
        this.start_redis().await?;
        for number in 0..SENTINELS {
            let sentinel_port = port()?;
            let home = this.dir.path().join(number.to_string());
            std::fs::create_dir(&home)?;
            let file = home.join("sentinel.conf");
            std::fs::write(
                &file,
                format!(
                    "port {sentinel_port}\nbind 127.0.0.1\ndir {}\nsentinel monitor bench 127.0.0.1 {redis_port} 2\n\
                     sentinel down-after-milliseconds bench {}\nsentinel failover-timeout bench 1000\n",
                    home.display(),
                    DOWN_AFTER.as_millis()
                ),
            )?;
            let mut program = command(SENTINEL);
            program.arg(&file);
            let mut sentinel = Proc::start("redis-sentinel", program, &home.join("log"))?;
            let stream = sentinel
                .wait_ready(START_TIMEOUT, "a sentinel to listen", async || {
                    Ok(TcpStream::connect(("127.0.0.1", sentinel_port)).await?)
                })
                .await?;
            tokio::spawn(subscribe(stream, number, Arc::clone(&this.events)));
            this._sentinels.push(sentinel);
            this.ports.push(sentinel_port);
        }
        Ok(Some(this))
    }

    /// Starts or restarts Redis.
    async fn start_redis(&mut self) -> Result<()> {
        let port = self.port;
        let mut program = command("redis-server");
        program.args(["--bind", "127.0.0.1", "--save", "", "--port", &port.to_string(), "--dir"]).arg(self.dir.path());
        let redis = Proc::start("redis", program, &self.dir.path().join("redis.log"))?;
        let redis = self.redis.insert(redis);
        redis
            .wait_ready(START_TIMEOUT, "Redis to listen", async || Ok(TcpStream::connect(("127.0.0.1", port)).await?))
            .await?;
        Ok(())
    }

    /// Restarts Redis if it is dead, and waits until every sentinel sees it and the other sentinels.
    pub async fn wait_until_healthy(&mut self) -> Result<()> {
        if self.redis.is_none() {
            self.start_redis().await?;
        }
        let ports = self.ports.clone();
        eventually(START_TIMEOUT, "the sentinels to see Redis and each other", async || {
            for port in &ports {
                let text = query_master(*port).await?;
                let field = |name: &str| text.lines().skip_while(|line| line.trim() != name).nth(2).map(str::trim);
                ensure!(field("flags") == Some("master"), "the flags are {:?}", field("flags"));
                ensure!(field("num-other-sentinels") == Some("2"), "{:?} others", field("num-other-sentinels"));
            }
            Ok(())
        })
        .await
    }

    /// Kills Redis. Returns the times of the kill, of each sentinel's `+sdown`, and of the first `+odown`.
    pub async fn kill(&mut self) -> Result<(i64, Vec<i64>, i64)> {
        self.events.lock().unwrap_or_else(PoisonError::into_inner).clear();
        let mut redis = self.redis.take().context("Redis is dead already")?;
        let killed_at = now_micros();
        redis.signal(Signal::KILL)?;
        let events = Arc::clone(&self.events);
        eventually(START_TIMEOUT, "the sentinels' words", async || {
            let events = events.lock().unwrap_or_else(PoisonError::into_inner).clone();
            let times_of = |event: &str| -> Vec<i64> {
                events.iter().filter(|((_, kind), _)| *kind == event).map(|(_, at)| *at).collect()
            };
            let (sdown_times, first_odown) = (times_of("+sdown"), times_of("+odown").into_iter().min());
            ensure!(sdown_times.len() == SENTINELS, "{} have seen it", sdown_times.len());
            Ok((killed_at, sdown_times, first_odown.context("nobody knows of the others")?))
        })
        .await
    }
}

/// Records the events that a sentinel publishes.
async fn subscribe(stream: TcpStream, number: usize, events: EventTimes) -> Result<()> {
    let mut stream = BufReader::new(stream);
    stream.write_all(b"SUBSCRIBE +sdown +odown\r\n").await?;
    let (mut line, mut event) = (String::new(), None);
    while stream.read_line(&mut line).await? > 0 {
        let at = now_micros();
        event = match line.trim() {
            "+sdown" => Some("+sdown"),
            "+odown" => Some("+odown"),
            // The message follows its channel's name.
            text if text.starts_with("master bench ") => {
                if let Some(event) = event {
                    events.lock().unwrap_or_else(PoisonError::into_inner).entry((number, event)).or_insert(at);
                }
                None
            }
            _ => event,
        };
        line.clear();
    }
    Ok(())
}

/// Returns a sentinel's view of Redis as the raw protocol lines of alternating names and values.
async fn query_master(port: u16) -> Result<String> {
    let mut stream = BufReader::new(TcpStream::connect(("127.0.0.1", port)).await?);
    stream.write_all(b"SENTINEL MASTER bench\r\nPING\r\n").await?;
    let (mut text, mut line) = (String::new(), String::new());
    while stream.read_line(&mut line).await? > 0 && line.trim() != "+PONG" {
        text.push_str(&line);
        line.clear();
    }
    Ok(text)
}
