//! Keeps a daemon's mark in named locks, which need no privilege and also work on a read-only server.
//!
//! Locks can be tested but not listed. A session therefore takes one of a few well-known slots, which reveals its
//! connection ID. Under that ID it holds a lock for its journal, and one for the phase of its heartbeat. Locks cannot
//! carry the daemon's name, so its account and host stand in for that.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use futures::future::BoxFuture;

use crate::mysql::client::Session;
use crate::mysql::client::address::{Address, SslMode};
use crate::mysql::client::error::ClientError;
use crate::mysql::probe_settings::MysqlProbe;
use crate::sdk::failure::Failure;
use crate::sdk::net::resolver::Resolver;
use crate::sdk::prober::marks::{MARK_PREFIX, Mark, MarkSession, MarkTarget};

const SLOTS: usize = 16;
const PHASES: usize = 4;
/// The timeout frees the slot of a half-open session.
const SETUP: &str = "SELECT CONNECTION_ID() AS id; SET SESSION wait_timeout = 10";

/// The server of a probe.
pub(crate) struct MysqlServer {
    params: MysqlProbe,
    /// True if the last connection was made without TLS. The server logs each handshake that is broken off.
    lacks_tls: AtomicBool,
}

impl MysqlServer {
    pub(crate) fn new(params: &MysqlProbe) -> Self {
        Self { params: params.clone(), lacks_tls: AtomicBool::new(false) }
    }

    async fn address(&self) -> Result<Address, ClientError> {
        Ok(Address::load(&self.params.url, self.params.ca_file.as_deref()).await?)
    }
}

impl MarkTarget for MysqlServer {
    fn endpoint(&self) -> BoxFuture<'_, Option<String>> {
        Box::pin(async { self.address().await.ok().map(|address| format!("{}:{}", address.host, address.port)) })
    }

    fn connect(&self, deadline: Instant) -> BoxFuture<'_, Result<Box<dyn MarkSession>, Failure>> {
        Box::pin(async move {
            let mut address = self.address().await?;
            if self.lacks_tls.swap(false, Ordering::Relaxed) && address.ssl_mode == SslMode::Preferred {
                address.ssl_mode = SslMode::Disabled;
            }
            let timeout = deadline.saturating_duration_since(Instant::now());
            let ips = Resolver::system().lookup(&address.host, timeout).await;
            let ips = ips.map_err(|error| Failure::retryable(error.to_string()))?;
            let mut session = Session::open(&address, &ips, deadline).await?;
            self.lacks_tls.store(session.address.ssl_mode == SslMode::Disabled, Ordering::Relaxed);
            let id = session.query(SETUP).await?.first().map_or(0, |row| row.number("id"));
            Ok(Box::new(Locks { session, id, phase: 0, others: HashMap::new() }) as Box<dyn MarkSession>)
        })
    }
}

/// A session with its locks.
struct Locks {
    session: Session,
    id: u64,
    phase: usize,
    /// The sessions of other journals at the last read, by connection ID.
    others: HashMap<u64, Holder>,
}

struct Holder {
    name: String,
    phase: usize,
}

fn slot_lock(slot: usize) -> String {
    format!("'{MARK_PREFIX}slot:{slot}'")
}

fn phase_lock(id: u64, phase: usize) -> String {
    format!("'{MARK_PREFIX}{id}:phase:{phase}'")
}

fn journal_lock(id: u64, mark: &Mark) -> String {
    format!("'{MARK_PREFIX}{id}:journal:{}'", mark.journal)
}

impl Locks {
    /// Returns the connection ID that holds each lock, or 0 if it is free.
    async fn holders(&mut self, locks: Vec<String>) -> Result<Vec<u64>, ClientError> {
        let tests: Vec<String> = locks.iter().map(|lock| format!("IFNULL(IS_USED_LOCK({lock}), 0)")).collect();
        let rows = self.session.query(&format!("SELECT CONCAT_WS(' ', {}) AS ids", tests.join(", "))).await?;
        let ids = rows.first().map_or("", |row| row.first());
        Ok(ids.split(' ').take(locks.len()).map(|id| id.parse().unwrap_or_default()).collect())
    }

    /// Advances the heartbeat, and takes a free slot if the session has none.
    async fn advance(&mut self, own: &Mark, slots: &[u64]) -> Result<(), ClientError> {
        let previous = phase_lock(self.id, self.phase);
        self.phase = (self.phase + 1) % PHASES;
        let mut sql = format!("DO GET_LOCK({}, 0), RELEASE_LOCK({previous})", phase_lock(self.id, self.phase));
        if !slots.contains(&self.id)
            && let Some(free) = slots.iter().position(|id| *id == 0)
        {
            sql += &format!(", GET_LOCK({}, 0), GET_LOCK({}, 0)", journal_lock(self.id, own), slot_lock(free));
        }
        self.session.query(&sql).await.map(drop)
    }

    /// Returns the phase of a session, unless it has ended or belongs to the same journal.
    async fn foreign_phase(&mut self, id: u64, own: &Mark) -> Result<Option<usize>, ClientError> {
        let mut locks = vec![journal_lock(id, own)];
        locks.extend((0..PHASES).map(|phase| phase_lock(id, phase)));
        Ok(match self.holders(locks).await?.as_slice() {
            [0, phases @ ..] => phases.iter().position(|holder| *holder == id),
            _ => None,
        })
    }

    async fn name(&mut self, id: u64) -> Result<String, ClientError> {
        let sql = format!("SELECT CONCAT(USER, '@', HOST) FROM information_schema.PROCESSLIST WHERE ID = {id}");
        let rows = self.session.query(&sql).await?;
        let client = rows.first().map_or("unknown", |row| row.first());
        Ok(client.rsplit_once(':').map_or(client, |(name, _port)| name).to_owned())
    }
}

impl MarkSession for Locks {
    fn exchange<'a>(&'a mut self, own: &'a Mark, deadline: Instant) -> BoxFuture<'a, Result<Vec<Mark>, Failure>> {
        Box::pin(async move {
            self.session.deadline = deadline;
            let mut slots = self.holders((0..SLOTS).map(slot_lock).collect()).await?;
            self.advance(own, &slots).await?;
            slots.retain(|id| ![0, self.id].contains(id));
            let (mut previous, mut marks) = (std::mem::take(&mut self.others), Vec::new());
            for id in slots {
                let Some(phase) = self.foreign_phase(id, own).await? else { continue };
                let holder = match previous.remove(&id) {
                    Some(holder) => holder,
                    None => Holder { name: self.name(id).await?, phase },
                };
                // Phases repeat, so the time at which one has changed serves as the heartbeat.
                if holder.phase != phase {
                    marks.push(Mark::new("", own.heartbeat, &holder.name));
                }
                self.others.insert(id, Holder { phase, ..holder });
            }
            Ok(marks)
        })
    }
}
