//! Joins the cluster at startup, if the state is shared through etcd.

use std::sync::Arc;

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::config_drift;
use super::member::ClusterMember;
use super::member_list::MemberListSource;
use crate::config::load::Loaded;
use crate::config::raw::{File, StateAddress, Vantages};
use crate::daemon::clock::wall_now;
use crate::daemon::error::StartError;
use crate::daemon::voting::ballot_server::{BallotListener, VoteRequest};
use crate::daemon::voting::vote_publisher::VotePublisher;
use crate::store::crash::journal_schema;
use crate::store::etcd::{ClusterEvent, EtcdSettings, EtcdTls, JOURNAL_SCHEMA, MemberInfo};
use crate::store::journal::JournalStore;
use crate::store::{SqliteAuthority, SqliteJournal, etcd};
use crate::vantage::member::router;
use providers::sdk::traits::Authority;

/// Capacity of the queue of store events.
const EVENT_QUEUE_CAPACITY: usize = 64;

/// The components that differ between a cluster member and a single daemon, whose channels are closed.
pub(crate) struct Backend {
    pub(crate) journal: Box<dyn JournalStore>,
    pub(crate) authority: Arc<dyn Authority>,
    pub(crate) member: Option<ClusterMember>,
    pub(crate) store_events: mpsc::Receiver<ClusterEvent>,
    /// `None` unless there are other members.
    pub(crate) ballots: Option<(BallotListener, VotePublisher)>,
    pub(crate) vote_requests: mpsc::Receiver<VoteRequest>,
}

/// Returns the backend on top of the local store.
pub(crate) async fn open_backend(
    loaded: &Loaded,
    journal: SqliteJournal,
    authority: SqliteAuthority,
    stop: &CancellationToken,
) -> Result<Backend, StartError> {
    let (event_tx, store_events) = mpsc::channel(EVENT_QUEUE_CAPACITY);
    let (mut ballots, mut vote_requests) = (None, mpsc::channel(1).1);
    let Some(settings) = etcd_settings(&loaded.file).map_err(StartError::Configuration)? else {
        let (journal, authority) = (Box::new(journal), Arc::new(authority));
        return Ok(Backend { journal, authority, member: None, store_events, ballots, vote_requests });
    };
    let members = MemberListSource::from_file(&loaded.file);
    let (journal, authority, cluster) =
        etcd::join_with_list(&settings, local_member_info(loaded), members.read(), (journal, authority), event_tx)
            .map_err(StartError::system("cannot join the other members"))?;
    let name = &loaded.settings.name;
    if let Some(table) = loaded.file.members.get(name.as_str())
        && loaded.file.members.len() > 1
    {
        let (vantages, routes) = (Vantages::from_file(&loaded.file), router(cluster.peers()));
        let (server, publisher, requests) =
            BallotListener::start(&vantages, name, table, "members.NAME.listen", routes, stop).await?;
        (ballots, vote_requests) = (Some((server, publisher)), requests);
    }
    tracing::info!(endpoints = ?settings.endpoints, prefix = settings.prefix, "cluster member: it starts as a follower");
    let (journal, authority, member) =
        (Box::new(journal), Arc::new(authority), Some(ClusterMember::new(cluster, members)));
    Ok(Backend { journal, authority, member, store_events, ballots, vote_requests })
}

/// Returns the etcd settings, or `None` if the daemon is not part of a cluster.
///
/// # Errors
/// Returns an error if the password cannot be read.
pub fn etcd_settings(file: &File) -> Result<Option<EtcdSettings>, String> {
    let Some(StateAddress::Etcd { endpoints, prefix }) = StateAddress::parse(&file.daemon.state) else {
        return Ok(None);
    };
    let table = file.etcd.clone().unwrap_or_default();
    if let Some(user) = &table.user {
        user.password.read().map_err(|error| format!("etcd.user.password: {error}"))?;
    }
    let tls = table.tls.map(|tls| EtcdTls { ca_file: tls.ca_file, identity: tls.certificate_file.zip(tls.key_file) });
    let members = file.members.keys().map(|name| name.as_str().into()).collect();
    Ok(Some(EtcdSettings {
        endpoints,
        prefix,
        ttl: table.ttl.get(),
        keep_records: table.keep_records,
        user: table.user,
        tls,
        members,
    }))
}

/// Builds the information that this member publishes about itself.
fn local_member_info(loaded: &Loaded) -> MemberInfo {
    MemberInfo {
        name: loaded.settings.name.clone(),
        domain: loaded.settings.domain.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        schema: journal_schema(JOURNAL_SCHEMA),
        since: wall_now(),
        records: 0,
        apart: false,
        decides: config_drift::section_hashes(&loaded.settings),
    }
}
