//! Watches what the daemon needs to record a failover: its disk, and the servers of etcd.
//!
//! A quiet journal is not written for days, and etcd answers for as long as it has a majority. So neither fault would
//! show before the outage.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};

use super::evidence::Evidence;
use crate::daemon::clock::wall_now;
use crate::readiness::ReadinessConfig;
use crate::store::etcd::{EtcdSettings, inspect};
use kernel::model::WallTime;
use kernel::plan::layout::is_in;

const INTERVAL: Duration = Duration::from_secs(15);
/// A failure counts once it has been repeated after this time.
const RECHECK_DELAY: Duration = Duration::from_secs(3);

/// The result of one check.
#[derive(Clone, Debug, Default)]
pub(super) struct StoreHealth {
    /// `None` before the first check.
    checked_at: Option<WallTime>,
    write_error: Option<String>,
    /// The number of servers of etcd that were asked.
    servers: usize,
    /// Those that gave no answer, each with the reason.
    silent: BTreeMap<String, String>,
}

impl StoreHealth {
    pub(super) fn disk_problem(&self) -> Option<String> {
        self.write_error.as_ref().map(|error| format!("the daemon cannot write to the disk of its state: {error}"))
    }

    /// Returns the reason that etcd would have no majority without `region`. A silent server whose place is unknown
    /// counts as outside it. If none answers, the engine reports the store itself.
    pub(super) fn quorum_problem(&self, config: &ReadinessConfig, region: &str) -> Option<String> {
        let stores = &config.layout.stores;
        if self.silent.is_empty() || self.silent.len() == self.servers || self.servers != stores.len() {
            return None;
        }
        let is_outside = |endpoint: &String| config.store_domains.get(endpoint).is_none_or(|own| !is_in(own, region));
        let silent: Vec<_> = self.silent.iter().filter(|(endpoint, _)| is_outside(endpoint)).collect();
        let (endpoint, reason) = silent.first()?;
        let lost = silent.len() + stores.iter().filter(|store| store.is_in(region)).count();
        (lost * 2 >= stores.len()).then(|| {
            format!("without {region}, etcd would lose its majority, because its server at {endpoint} does not answer: {reason}")
        })
    }

    pub(super) fn evidence(&self, config: &ReadinessConfig, region: Option<&str>, now: WallTime) -> Evidence {
        let Some(at) = self.checked_at else {
            return Evidence::missing("the daemon's state has not been checked yet: `failoverd readiness --now`", now);
        };
        match (self.disk_problem().or_else(|| self.quorum_problem(config, region?)), self.servers) {
            (Some(problem), _) => Evidence::against(problem, at),
            (None, 0) => Evidence::seen("the daemon's disk has taken a write", at),
            (None, servers) if self.silent.len() == servers => {
                Evidence::missing("no server of etcd has answered: `failoverd cluster check`", at)
            }
            (None, servers) => {
                let answering = servers - self.silent.len();
                Evidence::seen(
                    format!("the daemon's disk has taken a write, and {answering} of {servers} servers of etcd answer"),
                    at,
                )
            }
        }
    }
}

/// Checks the store until the daemon exits: periodically if readiness is automatic, and on request.
pub(super) async fn watch_store(
    config: watch::Receiver<Arc<ReadinessConfig>>,
    (file, etcd): (PathBuf, Option<EtcdSettings>),
    requested: Arc<Notify>,
    results: watch::Sender<StoreHealth>,
) {
    let mut is_due = config.borrow().is_automatic();
    loop {
        if is_due {
            let mut health = check(&file, etcd.as_ref()).await;
            if health.write_error.is_some() || !health.silent.is_empty() {
                tokio::time::sleep(RECHECK_DELAY).await;
                health = check(&file, etcd.as_ref()).await;
            }
            results.send_replace(health);
        }
        let is_requested = tokio::time::timeout(INTERVAL, requested.notified()).await.is_ok();
        let has_problem = results.borrow().write_error.is_some() || !results.borrow().silent.is_empty();
        is_due = is_requested || has_problem || config.borrow().is_automatic();
    }
}

async fn check(state: &Path, etcd: Option<&EtcdSettings>) -> StoreHealth {
    let file = state.with_added_extension("write-test");
    let written = tokio::task::spawn_blocking(move || try_write(&file));
    let mut reads = Vec::new();
    for (settings, endpoint) in etcd.iter().flat_map(|own| own.endpoints.iter().map(move |endpoint| (*own, endpoint))) {
        let (alone, endpoint) =
            (EtcdSettings { endpoints: vec![endpoint.clone()], ..settings.clone() }, endpoint.clone());
        reads.push(async move { Some((endpoint, inspect(&alone).await.pop()?.err()?.to_string())) });
    }
    let servers = reads.len();
    let silent = futures::future::join_all(reads).await.into_iter().flatten().collect();
    // The journal has room of its own on a full disk, which has its own report.
    let error =
        written.await.ok().and_then(Result::err).filter(|error| error.kind() != std::io::ErrorKind::StorageFull);
    StoreHealth { checked_at: Some(wall_now()), write_error: error.map(|error| error.to_string()), servers, silent }
}

fn try_write(path: &Path) -> std::io::Result<()> {
    let mut file = std::fs::File::create(path)?;
    let written = file.write_all(b"\n").and_then(|()| file.sync_data());
    std::fs::remove_file(path).and(written)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{LoadOptions, load};
    use kernel::plan::layout::Site;

    #[tokio::test]
    async fn disk_must_take_a_write() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(check(&directory.path().join("state.db"), None).await.disk_problem(), None);
        assert!(check(&directory.path().join("gone/state.db"), None).await.disk_problem().is_some());
    }

    #[test]
    fn silent_server_of_etcd_counts_unless_it_would_be_lost_anyway() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/config/examples/shop.toml");
        let mut config = ReadinessConfig::from_config(&load(&LoadOptions::file_only(file)).unwrap());
        for name in ["east", "west", "north"] {
            config.layout.stores.push(Site { name: name.into(), domain: Some(name.into()) });
            config.store_domains.insert(format!("{name}:2379"), name.into());
        }
        let silent = [("west:2379".to_owned(), "refused".to_owned())].into();
        let health = StoreHealth { servers: 3, silent, ..StoreHealth::default() };
        assert!(health.quorum_problem(&config, "east").is_some_and(|problem| problem.contains("west:2379")));
        assert_eq!(health.quorum_problem(&config, "west"), None);
        assert_eq!(health.quorum_problem(&config, "south"), None);
    }
}
