//! A write load: several clients insert ids as fast as the server acknowledges them, and record the acknowledged ones.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::task::JoinSet;

use super::eventually;
use super::servers::postgres::Postgres;

const CLIENT_COUNT: u64 = 4;

/// Running clients.
pub struct WriteLoad {
    clients: JoinSet<Vec<(i64, Instant)>>,
    acknowledged: Arc<AtomicU64>,
}

/// The acknowledged writes of a finished load.
pub struct AckedWrites {
    /// Each id with the time at which it was acknowledged.
    ids: Vec<(i64, Instant)>,
}

impl WriteLoad {
    /// Connects the clients and starts writing.
    pub async fn start(url: &str) -> Result<Self> {
        let acknowledged = Arc::new(AtomicU64::new(0));
        let mut clients = JoinSet::new();
        for client in 0..CLIENT_COUNT {
            let (sql, connection) = tokio_postgres::connect(url, tokio_postgres::NoTls).await?;
            tokio::spawn(connection);
            clients.spawn(run_client(sql, client, Arc::clone(&acknowledged)));
        }
        Ok(Self { clients, acknowledged })
    }

    /// Returns the number of writes acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits until at least `writes` writes are acknowledged.
    pub async fn wait_for_writes(&self, writes: u64, timeout: Duration) -> Result<()> {
        eventually(timeout, "write load", async || {
            anyhow::ensure!(self.acknowledged() >= writes, "{} writes acknowledged", self.acknowledged());
            Ok(())
        })
        .await
    }

    /// Collects the acknowledged writes. Clients exit when their server is killed; any that are still running are
    /// aborted.
    pub async fn stop(mut self) -> AckedWrites {
        let mut ids = Vec::new();
        while let Ok(Some(Ok(mut acked))) = tokio::time::timeout(Duration::from_secs(5), self.clients.join_next()).await
        {
            ids.append(&mut acked);
        }
        AckedWrites { ids }
    }
}

/// Inserts ids until a write fails, and returns the acknowledged ones. An unacknowledged write may or may not be
/// stored, and does not count as lost.
async fn run_client(sql: tokio_postgres::Client, client: u64, acknowledged: Arc<AtomicU64>) -> Vec<(i64, Instant)> {
    let mut acked = Vec::new();
    for number in 0_i64.. {
        let id = number * CLIENT_COUNT as i64 + client as i64;
        if sql.execute("INSERT INTO writes (id) VALUES ($1)", &[&id]).await.is_err() {
            break;
        }
        acked.push((id, Instant::now()));
        acknowledged.fetch_add(1, Ordering::Relaxed);
    }
    acked
}

impl AckedWrites {
    /// Returns the number of acknowledged writes.
    pub fn acknowledged(&self) -> usize {
        self.ids.len()
    }

    /// Returns the ids that are missing on `server`.
    pub async fn lost_on(&self, server: &Postgres) -> Result<Vec<i64>> {
        missing_ids(server, self.ids.iter().map(|(id, _)| *id)).await
    }

    /// Returns the time from the first write that is missing on `server` to the last acknowledged write.
    pub async fn lost_time_on(&self, server: &Postgres) -> Result<Duration> {
        let lost: BTreeSet<i64> = self.lost_on(server).await?.into_iter().collect();
        let first = self.ids.iter().filter(|(id, _)| lost.contains(id)).map(|(_, acked_at)| *acked_at).min();
        let last = self.ids.iter().map(|(_, acked_at)| *acked_at).max();
        Ok(first.zip(last).map(|(first, last)| last - first).unwrap_or_default())
    }
}

/// Returns those of `ids` that are missing on `server`.
async fn missing_ids(server: &Postgres, ids: impl Iterator<Item = i64>) -> Result<Vec<i64>> {
    let rows = server.sql("SELECT id FROM writes").await?;
    let stored: BTreeSet<i64> = rows
        .into_iter()
        .map(|row| row.into_iter().next().flatten().context("an empty id")?.parse().context("an odd id"))
        .collect::<Result<_>>()?;
    Ok(ids.filter(|id| !stored.contains(id)).collect())
}
