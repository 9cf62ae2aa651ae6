//! A session that is opened before the run that needs it, while an outage is being confirmed or approved.

use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use super::conninfo::{Address, ServerEndpoint};
use super::{Session, connect_to, read_address};
use crate::sdk::config::SecretText;
use crate::sdk::net::resolver::{LOOKUP_TIMEOUT, Resolver};
use crate::sdk::traits::{ActionContext, EarlyLogin};

const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The time that a busy server gets for its first answer, beside the round trips.
const ANSWER_MARGIN: Duration = Duration::from_millis(100);
/// False if this session has one of the last connections, which the person on call may need.
const HAS_ROOM: &str = "SELECT count(*) < current_setting('max_connections')::int \
    - current_setting('superuser_reserved_connections')::int FROM pg_stat_activity WHERE datname IS NOT NULL";

pub(crate) struct EarlySession {
    pub(crate) session: Session,
    /// The time to wait for its first answer. A firewall may have dropped it in silence, and a new login takes no longer.
    pub(crate) patience: Duration,
    /// What the name of its host resolved to.
    ips: Vec<IpAddr>,
}

/// Returns `None` for a server on this machine, and for an address that cannot be read.
pub(crate) fn early_login(url: &SecretText, ca_file: Option<&Path>) -> Option<EarlyLogin> {
    let address = read_address(url, ca_file).ok()?;
    let ServerEndpoint::Tcp { address: host, port, .. } = &address.place else { return None };
    let server = format!("PostgreSQL at {host}:{port}");
    let open = async move {
        // First, so that a name which changes during the login does not vouch for the former server.
        let (ips, started) = (resolve(&address).await?, Instant::now());
        let session = connect_to(address, started + LOGIN_TIMEOUT).await.ok()?;
        let patience = started.elapsed() + ANSWER_MARGIN;
        let has_room = session.query_value(HAS_ROOM, started + LOGIN_TIMEOUT).await.ok()? == "t";
        has_room.then_some(EarlySession { session, patience, ips })
    };
    Some(EarlyLogin::new(server, url.clone(), open))
}

/// Takes the session, unless a new login would go elsewhere.
///
/// While the outage waits, people may point the URL's file or its name at a replacement of the standby. The run would
/// otherwise promote the former one, and call that done (`early_login_is_dropped_when_its_url_changes`).
pub(crate) async fn take(context: &ActionContext, url: &SecretText, ca_file: Option<&Path>) -> Option<EarlySession> {
    let early: EarlySession = context.take_early_session(url)?;
    let (present, used) = (read_address(url, ca_file).ok()?, &early.session.address);
    let is_same = present.config == used.config && present.place == used.place;
    (is_same && early.session.is_open() && resolve(&present).await? == early.ips).then_some(early)
}

async fn resolve(address: &Address) -> Option<Vec<IpAddr>> {
    let ServerEndpoint::Tcp { address: host, .. } = &address.place else { return None };
    let mut ips = Vec::from_iter(Resolver::system().lookup(host, LOOKUP_TIMEOUT).await.ok()?);
    ips.sort();
    Some(ips)
}
