//! What the probe of a primary shares with the probes of its replicas.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use crate::mysql::client::address::Address;
use crate::mysql::client::error::ClientError;
use crate::mysql::client::{Flavor, Session};
use crate::mysql::server::gtid::Gtids;
use crate::mysql::server::state::MysqlState;
use crate::sdk::sync::lock;

/// MySQL's primaries by UUID, which is globally unique. A server ID is not, so MariaDB's are listed by address.
static PRIMARIES: Mutex<BTreeMap<String, Weak<SeenServer>>> = Mutex::new(BTreeMap::new());

/// A server as its probe last saw it.
pub(super) struct SeenServer {
    pub(super) executed: Gtids,
    pub(super) address: Address,
    ip: IpAddr,
    id: String,
    uptime: Duration,
    seen_at: Instant,
}

impl SeenServer {
    pub(super) fn new(session: &Session, state: &MysqlState) -> Arc<Self> {
        Arc::new(Self {
            executed: state.executed.clone(),
            address: session.address.clone(),
            ip: session.ip,
            id: state.id().to_owned(),
            uptime: Duration::from_secs(state.status.number("uptime")),
            seen_at: Instant::now(),
        })
    }

    /// Returns the source of a replica, if it is probed as a primary.
    pub(super) fn source_of(replica: &MysqlState) -> Option<Arc<Self>> {
        let channel = replica.channel()?;
        let key = match replica.flavor {
            Flavor::Mysql => channel.source_id.clone()?,
            Flavor::Mariadb => channel.source(),
        };
        let source = lock(&PRIMARIES).get(&key)?.upgrade()?;
        channel.source_id.as_ref().is_none_or(|id| *id == source.id).then_some(source)
    }

    /// Lists the server as a primary, for as long as the caller keeps it.
    pub(super) fn publish(self: &Arc<Self>, flavor: Flavor) {
        let port = self.address.port;
        let keys = match flavor {
            Flavor::Mysql => vec![self.id.clone()],
            Flavor::Mariadb => vec![format!("{}:{port}", self.address.host), format!("{}:{port}", self.ip)],
        };
        let mut primaries = lock(&PRIMARIES);
        for key in keys {
            if primaries.insert(key, Arc::downgrade(self)).is_none() {
                primaries.retain(|_, primary| primary.strong_count() > 0);
            }
        }
    }

    /// The server rounds its uptime, so this also holds for a start just before `at`.
    pub(super) fn may_have_started_since(&self, at: Instant) -> bool {
        self.seen_at > at && self.uptime <= self.seen_at - at + Duration::from_secs(1)
    }

    pub(super) async fn connect(&self, deadline: Instant) -> Result<Session, ClientError> {
        Session::open(&self.address, &[self.ip], deadline).await
    }
}
