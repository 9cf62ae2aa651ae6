//! Clients that write continuously to the server that the DNS record points to, and the history of their acknowledged
//! writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_postgres::{Client, NoTls};
use tokio_util::sync::CancellationToken;

use super::eventually;
use super::load::missing_ids;
use super::servers::postgres::Postgres;
use super::world::{AliasReader, BACKUP_TARGET, PRIMARY_TARGET, World};

const CLIENT_COUNT: usize = 3;
/// Timeout for one write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between reads of the DNS record: a scaled-down TTL.
const TTL: Duration = Duration::from_millis(50);

/// The database that a client wrote to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Primary,
    Backup,
}

/// An acknowledged write. Unacknowledged writes may or may not be stored, and do not count as lost.
#[derive(Clone, Debug)]
struct AckedWrite {
    id: i64,
    side: Side,
    started_at: Instant,
    acked_at: Instant,
}

/// Running clients.
pub struct Clients {
    writers: JoinSet<Vec<AckedWrite>>,
    stop: CancellationToken,
    counts: Arc<[AtomicI64; 2]>,
}

/// All writes that were acknowledged to the clients.
pub struct History {
    writes: Vec<AckedWrite>,
}

impl Clients {
    /// Starts clients that write until they are stopped.
    pub async fn start(world: &World) -> Result<Self> {
        let stop = CancellationToken::new();
        let urls = [world.primary.db.url(), world.backup.db.url()];
        let (side_tx, side) = watch::channel(Side::Primary);
        let (watcher, cancel) = (world.alias_reader(), stop.clone());
        tokio::spawn(async move {
            tokio::select! { () = follow_record(watcher, side_tx) => {}, () = cancel.cancelled() => {} }
        });
        let (next_id, counts) = (Arc::new(AtomicI64::new(0)), Arc::new([const { AtomicI64::new(0) }; 2]));
        let mut writers = JoinSet::new();
        for _ in 0..CLIENT_COUNT {
            let writer = Writer {
                urls: urls.clone(),
                side: side.clone(),
                next_id: Arc::clone(&next_id),
                counts: Arc::clone(&counts),
            };
            writers.spawn(writer.write_until(stop.clone()));
        }
        Ok(Self { writers, stop, counts })
    }

    /// Waits until `additional` more writes are acknowledged by `side`.
    pub async fn wait_for_writes(&self, side: Side, additional: i64, timeout: Duration) -> Result<()> {
        let count = || self.counts[side as usize].load(Ordering::Relaxed);
        let target = count() + additional;
        eventually(timeout, &format!("{additional} more writes to be acknowledged by the {side:?}"), async || {
            ensure!(count() >= target, "{} of {target}", count());
            Ok(())
        })
        .await
    }

    /// Stops the clients and returns their acknowledged writes.
    pub async fn stop(mut self) -> Result<History> {
        self.stop.cancel();
        let mut writes = Vec::new();
        while let Some(result) = self.writers.join_next().await {
            writes.extend(result?);
        }
        Ok(History { writes })
    }
}

/// Polls the DNS record as a client's resolver would, and publishes its target.
async fn follow_record(watcher: AliasReader, side_tx: watch::Sender<Side>) {
    loop {
        match watcher.alias_target().await.as_deref().map(|target| target.trim_end_matches('.')) {
            Ok(PRIMARY_TARGET) => drop(side_tx.send_replace(Side::Primary)),
            Ok(BACKUP_TARGET) => drop(side_tx.send_replace(Side::Backup)),
            // If the API is unavailable, clients keep using the last known target.
            Ok(_) | Err(_) => {}
        }
        tokio::time::sleep(TTL).await;
    }
}

struct Writer {
    urls: [String; 2],
    side: watch::Receiver<Side>,
    next_id: Arc<AtomicI64>,
    counts: Arc<[AtomicI64; 2]>,
}

impl Writer {
    async fn write_until(self, stop: CancellationToken) -> Vec<AckedWrite> {
        let mut acked = Vec::new();
        let mut connection: Option<(Side, Client)> = None;
        while !stop.is_cancelled() {
            let (side, started_at) = (*self.side.borrow(), Instant::now());
            let id = self.next_id.fetch_add(1, Ordering::Relaxed);
            let outcome = tokio::time::timeout(WRITE_TIMEOUT, self.insert(&mut connection, side, id)).await;
            if matches!(outcome, Ok(Ok(()))) {
                acked.push(AckedWrite { id, side, started_at, acked_at: Instant::now() });
                self.counts[side as usize].fetch_add(1, Ordering::Relaxed);
            } else {
                connection = None;
                tokio::time::sleep(TTL).await;
            }
        }
        acked
    }

    async fn insert(&self, connection: &mut Option<(Side, Client)>, side: Side, id: i64) -> Result<()> {
        if connection.as_ref().is_none_or(|(connected_side, _)| *connected_side != side) {
            let (sql, driver) = tokio_postgres::connect(&self.urls[side as usize], NoTls).await?;
            tokio::spawn(driver);
            *connection = Some((side, sql));
        }
        let (_, sql) = connection.as_ref().context("it was just made")?;
        sql.execute("INSERT INTO writes (id) VALUES ($1)", &[&id]).await?;
        Ok(())
    }
}

impl History {
    /// Returns the ids of the acknowledged writes that are missing on `server`.
    pub async fn lost_on(&self, server: &Postgres) -> Result<Vec<i64>> {
        missing_ids(server, self.writes.iter().map(|write| write.id)).await
    }

    /// Checks that the old primary acknowledged no write that started after the new primary's first acknowledgement.
    pub fn check_single_primary(&self) -> Result<()> {
        let writes_to = |side| self.writes.iter().filter(move |write| write.side == side);
        let first_ack =
            writes_to(Side::Backup).map(|write| write.acked_at).min().context("the new primary took no write")?;
        ensure!(writes_to(Side::Primary).next().is_some(), "the old primary took no write");
        let overlapping: Vec<&AckedWrite> =
            writes_to(Side::Primary).filter(|write| write.started_at > first_ack).collect();
        ensure!(overlapping.is_empty(), "two primaries took writes at once: {overlapping:?}");
        Ok(())
    }
}
