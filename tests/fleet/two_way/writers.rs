//! The referee: clients that write all the time, follow the primary, and record each acknowledgement.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use async_trait::async_trait;
use futures::future::BoxFuture;
use tokio::task::JoinSet;
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use crate::servers::redis::without_timeouts;

const CLIENT_COUNT: usize = 2;
/// Each client writes about 100 times a second.
const WRITE_INTERVAL: Duration = Duration::from_millis(10);
/// Time after which a client gives a server up.
pub const PATIENCE: Duration = Duration::from_secs(1);

/// An acknowledged write.
#[derive(Clone, Copy, Debug)]
pub struct Ack {
    pub id: i64,
    pub at: Instant,
    /// The position of the server's URL.
    pub server: usize,
    /// The client came to this server because the one before it had not answered within [`PATIENCE`].
    pub is_after_timeout: bool,
}

/// Running clients.
pub struct Writers {
    clients: JoinSet<()>,
    log: Arc<Log>,
}

struct Log {
    next_id: AtomicI64,
    acks: Mutex<Vec<Ack>>,
}

impl Writers {
    /// Starts clients that try `urls` in turn and stay with the one that takes writes.
    pub fn start(connect: Connect, urls: Vec<String>, first_id: i64) -> Self {
        let log = Arc::new(Log { next_id: AtomicI64::new(first_id), acks: Mutex::default() });
        let mut clients = JoinSet::new();
        for _ in 0..CLIENT_COUNT {
            let (urls, log) = (urls.clone(), Arc::clone(&log));
            clients.spawn(async move {
                let mut is_after_timeout = false;
                for index in (0..urls.len()).cycle() {
                    let Err(error) = write_until_error(connect, index, &urls[index], is_after_timeout, &log).await;
                    is_after_timeout = error.is::<Elapsed>();
                    tokio::time::sleep(WRITE_INTERVAL * 2).await;
                }
            });
        }
        Self { clients, log }
    }

    /// Returns the writes acknowledged so far, oldest first.
    pub fn acks(&self) -> Vec<Ack> {
        self.log.acks.lock().expect("no client panics").clone()
    }

    /// Stops the clients and returns their acknowledged writes.
    pub async fn stop(mut self) -> Vec<Ack> {
        self.clients.shutdown().await;
        self.acks()
    }
}

/// A client's connection to one server.
#[async_trait]
pub trait Connection: Send {
    /// Adds `id` to the table or set `writes`. `Ok` is an acknowledgement.
    async fn write(&mut self, id: i64) -> Result<()>;
}

/// A function that connects to a URL. The caller bounds the time.
pub type Connect = fn(String) -> BoxFuture<'static, Result<Box<dyn Connection>>>;

struct PostgresConnection {
    client: tokio_postgres::Client,
    _driver: JoinSet<Result<(), tokio_postgres::Error>>,
}

#[async_trait]
impl Connection for PostgresConnection {
    async fn write(&mut self, id: i64) -> Result<()> {
        Ok(self.client.batch_execute(&format!("INSERT INTO writes VALUES ({id})")).await?)
    }
}

/// Connects to PostgreSQL.
pub fn postgres(url: String) -> BoxFuture<'static, Result<Box<dyn Connection>>> {
    Box::pin(async move {
        let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
        let mut driver = JoinSet::new();
        driver.spawn(connection);
        Ok(Box::new(PostgresConnection { client, _driver: driver }) as Box<dyn Connection>)
    })
}

struct RedisConnection(::redis::aio::MultiplexedConnection);

#[async_trait]
impl Connection for RedisConnection {
    async fn write(&mut self, id: i64) -> Result<()> {
        Ok(::redis::cmd("SADD").arg("writes").arg(id).exec_async(&mut self.0).await?)
    }
}

/// Connects to Redis or Valkey.
pub fn redis(url: String) -> BoxFuture<'static, Result<Box<dyn Connection>>> {
    Box::pin(async move {
        let (client, config) = (::redis::Client::open(url.as_str())?, without_timeouts());
        let connection = client.get_multiplexed_async_connection_with_config(&config).await?;
        Ok(Box::new(RedisConnection(connection)) as Box<dyn Connection>)
    })
}

async fn write_until_error(connect: Connect, server: usize, url: &str, is_after_timeout: bool, log: &Log) -> Result<!> {
    let mut connection = timeout(PATIENCE, connect(url.to_owned())).await??;
    loop {
        let id = log.next_id.fetch_add(1, Ordering::Relaxed);
        timeout(PATIENCE, connection.write(id)).await??;
        log.acks.lock().expect("no client panics").push(Ack { id, at: Instant::now(), server, is_after_timeout });
        tokio::time::sleep(WRITE_INTERVAL).await;
    }
}

/// Returns the longest time between two acknowledgements that ended after `since`.
pub fn longest_pause(acks: &[Ack], since: Instant) -> Duration {
    let pauses = acks.windows(2).filter(|pair| pair[1].at > since).map(|pair| pair[1].at - pair[0].at);
    pauses.max().unwrap_or_default()
}

/// Returns the time from the first of these writes to the last.
pub fn span(acks: &[Ack]) -> Duration {
    let times = || acks.iter().map(|ack| ack.at);
    times().max().zip(times().min()).map(|(last, first)| last - first).unwrap_or_default()
}
