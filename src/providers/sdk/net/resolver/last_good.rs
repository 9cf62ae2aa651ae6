//! The last good addresses of receivers, which are used when no name server answers.
//!
//! Steps and probes never use them: after a failover, the old address of a database is the wrong server.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::sdk::config::text_file;
use crate::sdk::host::private_file;
use crate::sdk::sync::lock;

/// Addresses that DNS has not confirmed for this long are not used: they may belong to somebody else by now.
const MAX_AGE: SignedDuration = SignedDuration::from_hours(7 * 24);
/// Unchanged addresses are stored again after this time.
const CONFIRM_INTERVAL: SignedDuration = SignedDuration::from_hours(6);

/// Time to wait for DNS before the last good addresses are used.
const WAIT: Duration = Duration::from_secs(1);
/// The same after a failed lookup. It leaves the connection's time limit to addresses that may be dead too.
const WAIT_WHILE_FAILING: Duration = Duration::from_millis(100);

tokio::task_local! {
    static USES_LAST_GOOD: ();
}

/// Runs a call to a receiver. Its lookups record their answers, and fall back to them if the resolver fails.
pub fn with_last_good<F: Future>(call: F) -> impl Future<Output = F::Output> {
    USES_LAST_GOOD.scope((), call)
}

pub(super) fn is_in_scope() -> bool {
    USES_LAST_GOOD.try_with(|()| ()).is_ok()
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct GoodAddresses {
    addresses: Vec<IpAddr>,
    confirmed_at: Timestamp,
}

impl GoodAddresses {
    fn age(&self) -> SignedDuration {
        Timestamp::now().duration_since(self.confirmed_at)
    }
}

#[derive(Default)]
struct KnownHosts {
    entries: BTreeMap<String, GoodAddresses>,
    /// The hosts whose last lookup failed.
    failing: BTreeSet<String>,
    is_dirty: bool,
}

/// The last good addresses by host name.
#[derive(Default)]
pub struct LastGood(Mutex<KnownHosts>);

impl LastGood {
    pub(super) fn get(&self, host: &str) -> Option<Vec<IpAddr>> {
        lock(&self.0).entries.get(host).filter(|entry| entry.age() < MAX_AGE).map(|entry| entry.addresses.clone())
    }

    /// Returns the time to wait for DNS.
    pub(super) fn wait(&self, host: &str) -> Duration {
        if lock(&self.0).failing.contains(host) { WAIT_WHILE_FAILING } else { WAIT }
    }

    pub(super) fn record_failure(&self, host: &str) {
        lock(&self.0).failing.insert(host.to_owned());
    }

    pub(super) fn record(&self, host: &str, addresses: &[IpAddr]) {
        let mut state = lock(&self.0);
        state.failing.remove(host);
        let is_current = state.entries.get(host).is_some_and(|entry| {
            entry.addresses.len() == addresses.len()
                && addresses.iter().all(|address| entry.addresses.contains(address))
                && entry.age().abs() < CONFIRM_INTERVAL
        });
        if !is_current {
            state.entries.retain(|_, entry| entry.age() < MAX_AGE);
            let entry = GoodAddresses { addresses: addresses.to_vec(), confirmed_at: Timestamp::now() };
            state.entries.insert(host.to_owned(), entry);
            state.is_dirty = true;
        }
    }

    /// Reads the addresses that an earlier process saved. A missing file is no error.
    ///
    /// # Errors
    /// Fails if the file cannot be read or parsed.
    pub fn load(&self, path: &Path) -> io::Result<()> {
        let mut saved: BTreeMap<String, GoodAddresses> = match text_file::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            text => serde_json::from_str(&text?)?,
        };
        let mut state = lock(&self.0);
        saved.append(&mut state.entries);
        state.entries = saved;
        Ok(())
    }

    /// Writes the addresses if they have changed. It blocks on the disk.
    ///
    /// # Errors
    /// Returns the I/O error. The next call tries again.
    pub fn save(&self, path: &Path) -> io::Result<()> {
        let bytes = {
            let mut state = lock(&self.0);
            if !std::mem::take(&mut state.is_dirty) {
                return Ok(());
            }
            serde_json::to_vec(&state.entries)?
        };
        private_file::replace(path, &bytes).inspect_err(|_| lock(&self.0).is_dirty = true)
    }
}
