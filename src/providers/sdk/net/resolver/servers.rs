//! Queries the name servers in their configured order, without waiting long for one that has failed.
//!
//! glibc waits five seconds for a silent server on every lookup. Here the next server is queried early, but its answer
//! is held back while an earlier server may still answer, because the two may have different views of a name. A server
//! that lets this time pass is marked as silent, and is barely waited for until it answers again.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use hickory_resolver::proto::op::{Message, ResponseCode};
use hickory_resolver::proto::rr::{Name, RecordType};
use tokio::time::Instant;

use super::config::ResolvConf;
use crate::sdk::net::dns_transport::{DnsTransport, build_query, exchange};
use crate::sdk::sync::lock;

/// Delay before the next server is queried as well.
const HEDGE_DELAY: Duration = Duration::from_millis(200);
/// Time to wait for a server once a later one has returned records. If it returned none, the full timeout applies.
const PREFERENCE_WAIT: Duration = Duration::from_secs(2);
/// Time to wait for a server that is marked as silent.
const SILENT_WAIT: Duration = Duration::from_millis(50);
/// Minimum interval between queries to a silent server that continue in the background, to detect its recovery.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A response with the code NOERROR or NXDOMAIN.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) message: Message,
    pub(crate) server: SocketAddr,
    /// True if a preferred server failed.
    pub(crate) is_fallback: bool,
}

/// The failure of one server.
#[derive(Debug, thiserror::Error)]
enum ServerError {
    #[error("did not answer")]
    Silent,
    #[error("cannot be reached: {0}")]
    Io(#[from] std::io::Error),
    #[error("answered {0}")]
    Code(ResponseCode),
    #[error("is not a recursive server")]
    Lame,
}

/// The failure of all servers.
#[derive(Debug)]
pub(super) struct QueryError {
    pub(super) reason: String,
    /// False if no server responded at all, so that other names would fail too.
    pub(super) responded: bool,
}

struct NameServerHealth {
    address: SocketAddr,
    health: Mutex<Health>,
}

#[derive(Default)]
struct Health {
    is_silent: bool,
    responded_at: Option<Instant>,
    rechecked_at: Option<Instant>,
}

impl NameServerHealth {
    async fn query(&self, query: &Message, transport: DnsTransport, timeout: Duration) -> Result<Message, ServerError> {
        let started = Instant::now();
        let Ok(response) = tokio::time::timeout(timeout, exchange(self.address, query, transport)).await else {
            self.mark_silent(started);
            return Err(ServerError::Silent);
        };
        let response = response?;
        let mut health = lock(&self.health);
        (health.is_silent, health.responded_at) = (false, Some(Instant::now()));
        let metadata = &response.metadata;
        let is_referral = response.answers.is_empty() && !metadata.authoritative && !metadata.recursion_available;
        match metadata.response_code {
            ResponseCode::NoError if is_referral => Err(ServerError::Lame),
            ResponseCode::NoError | ResponseCode::NXDomain => Ok(response),
            code => Err(ServerError::Code(code)),
        }
    }

    /// Marks the server as silent, unless it has answered another query since `started`.
    fn mark_silent(&self, started: Instant) {
        let mut health = lock(&self.health);
        health.is_silent |= health.responded_at.is_none_or(|at| at < started);
    }

    /// Returns `normal`, or less for a silent server.
    fn patience(&self, normal: Duration) -> Duration {
        if lock(&self.health).is_silent { SILENT_WAIT } else { normal }
    }

    fn take_recheck(&self) -> bool {
        let mut health = lock(&self.health);
        let is_due = health.rechecked_at.is_none_or(|at| at.elapsed() >= RECHECK_INTERVAL);
        if is_due {
            health.rechecked_at = Some(Instant::now());
        }
        is_due
    }
}

/// A query to one server. `outcome` is `None` while it is in flight.
struct Attempt<'a> {
    server: &'a NameServerHealth,
    started: Instant,
    outcome: Option<Result<Message, ServerError>>,
}

/// The name servers of one resolv.conf, with their health.
pub(super) struct NameServers {
    pub(super) config: ResolvConf,
    servers: Vec<Arc<NameServerHealth>>,
}

impl NameServers {
    pub(super) fn new(config: ResolvConf) -> Self {
        let server = |address: &SocketAddr| Arc::new(NameServerHealth { address: *address, health: Mutex::default() });
        Self { servers: config.servers.iter().map(server).collect(), config }
    }

    /// Returns the response of the first server that does not fail.
    pub(super) async fn query(
        &self,
        name: &Name,
        record_type: RecordType,
        transport: DnsTransport,
    ) -> Result<Reply, QueryError> {
        let mut rounds = 1;
        loop {
            let mut query = build_query(name, record_type, true);
            if !self.config.edns {
                query.edns = None;
            }
            match self.query_round(Arc::new(query), transport).await {
                Err(_) if rounds < self.config.attempts => rounds += 1,
                result => return result,
            }
        }
    }

    async fn query_round(&self, query: Arc<Message>, transport: DnsTransport) -> Result<Reply, QueryError> {
        let timeout = self.config.timeout;
        let (mut attempts, mut running) = (Vec::<Attempt<'_>>::new(), FuturesUnordered::new());
        loop {
            let answered = attempts.iter().enumerate().find_map(|(index, attempt)| match &attempt.outcome {
                Some(Ok(message)) => Some((index, message)),
                _ => None,
            });
            let (earlier, patience) = match answered {
                Some((index, message)) if message.answers.is_empty() => (&attempts[..index], timeout),
                Some((index, _)) => (&attempts[..index], PREFERENCE_WAIT),
                None => (&attempts[..], HEDGE_DELAY),
            };
            let pending = || earlier.iter().filter(|attempt| attempt.outcome.is_none());
            let wait_until = pending().map(|attempt| attempt.started + attempt.server.patience(patience)).max();
            let wait_until = wait_until.filter(|until| *until > Instant::now());
            match (wait_until, answered, self.servers.get(attempts.len())) {
                (None, Some((index, message)), _) => {
                    pending().for_each(|attempt| attempt.server.mark_silent(attempt.started));
                    if pending().any(|attempt| attempt.server.take_recheck()) {
                        tokio::spawn(running.count());
                    }
                    let server = attempts[index].server.address;
                    return Ok(Reply { message: message.clone(), server, is_fallback: index > 0 });
                }
                (None, None, Some(next)) => {
                    let (index, server, query) = (attempts.len(), Arc::clone(next), Arc::clone(&query));
                    running.push(async move { (index, server.query(&query, transport, timeout).await) });
                    attempts.push(Attempt { server: next, started: Instant::now(), outcome: None });
                    continue;
                }
                _ => {}
            }
            tokio::select! {
                biased;
                finished = running.next() => match finished {
                    Some((index, outcome)) => attempts[index].outcome = Some(outcome),
                    None => return Err(query_error(&attempts)),
                },
                () = tokio::time::sleep_until(wait_until.unwrap_or_else(Instant::now)), if wait_until.is_some() => {}
            }
        }
    }
}

fn query_error(attempts: &[Attempt<'_>]) -> QueryError {
    let errors = || {
        attempts.iter().filter_map(|attempt| Some((attempt.server.address, attempt.outcome.as_ref()?.as_ref().err()?)))
    };
    let reasons: Vec<String> = errors().map(|(address, error)| format!("name server {address} {error}")).collect();
    let responded = errors().any(|(_, error)| matches!(error, ServerError::Code(_) | ServerError::Lame));
    QueryError { reason: reasons.join("; "), responded }
}
