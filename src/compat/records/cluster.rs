//! The released way to join a cluster.

use std::time::Duration;

use tokio::sync::mpsc;

use crate::store::etcd::{
    Cluster, ClusterEvent, EtcdAuthority, EtcdJournal, EtcdSettings, ForwardedRequest, MemberInfo, join,
};
use crate::store::{SqliteAuthority, SqliteJournal};
use kernel::model::{JournalFormat, Record, Term, VantageId};

#[cfg_attr(clippy, deprecated = "use `ClusterEvent`")]
#[derive(Debug)]
pub enum StoreEvent {
    Records(Vec<Record>, Option<Duration>),
    Elected(Term),
    Lost { term: Term, why: String },
    Leader(Option<VantageId>),
    Members(Vec<MemberInfo>),
    PutBack { first: u64, last: u64 },
    Reached(Option<String>),
    Asked(ForwardedRequest),
}

kernel::released_view! {
    StoreEvent of ClusterEvent;
    same {
        Elected(term),
        Lost { term, why },
        Leader(leader),
        Members(members),
        PutBack { first, last },
        Reached(error),
        Asked(request),
    }
    to_view {
        ClusterEvent::Records(records, age) => StoreEvent::Records(records.into_iter().map(Into::into).collect(), age),
    }
}

#[cfg_attr(clippy, deprecated = "use `join`")]
pub fn start(
    settings: &EtcdSettings,
    local_member: MemberInfo,
    replica: (SqliteJournal, SqliteAuthority),
    events: mpsc::Sender<StoreEvent>,
) -> std::io::Result<(EtcdJournal, EtcdAuthority, Cluster)> {
    let (sender, mut receiver) = mpsc::channel::<ClusterEvent>(1);
    let forward =
        move || while receiver.blocking_recv().is_some_and(|event| events.blocking_send(event.into()).is_ok()) {};
    std::thread::Builder::new().name("etcd events".into()).spawn(forward)?;
    // The caller copies records as views, so the cluster must keep to the format that those hold without loss.
    let schema = local_member.schema.min(JournalFormat::SkippedEpochs as u32);
    join(settings, MemberInfo { schema, ..local_member }, replica, sender)
}
