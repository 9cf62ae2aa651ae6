//! The store for a cluster of daemons: leader election and the leader's journal, on etcd.
//!
//! Each member keeps a replica of the journal in its embedded store, with the same checksum chain. Tools that read a
//! store read this replica, a member restarts with what it already had, and an etcd cluster that was rolled back to an
//! older backup is detected.
//!
//! Every journal write is one transaction. It succeeds only while the leader key is the one this member created (its
//! create revision is the term) and the journal ends where the member expects. The transaction is idempotent, so it is
//! resent until its outcome is known. A former leader's transaction finds a different leader key, or none, and fails
//! (S2, S3).
//!
//! One task renews the lease and polls the keys. It uses no watch stream, which could stall unnoticed. The task has its
//! own thread, so nothing that blocks the daemon delays a renewal.

mod ability;
mod admission;
mod client;
mod cluster;
mod elector;
mod journal;
mod membership;
mod messages;
mod peer_state;
mod repair;
mod replication;
mod requests;
mod restore_marker;
mod shared;
mod snapshot;
mod standalone_journal;
mod trim;

pub use crate::compat::commands::{ForwardedPayload, ForwardedRequest};
pub(crate) use ability::Ability;
pub use client::settings::{EtcdSettings, EtcdTls};
pub use client::{EndpointState, EtcdError, inspect};
pub use cluster::Cluster;
pub use elector::join;
pub(crate) use elector::join_with_list;
pub use journal::{EtcdAuthority, EtcdJournal};
pub(crate) use membership::MemberList;
pub use messages::{ClusterEvent, MemberInfo, MemberPayload, MemberRequest, Reply};
pub use peer_state::{MemberReport, PeerState};
pub use replication::JOURNAL_SCHEMA;
pub use standalone_journal::StandaloneJournal;

#[doc(hidden)]
pub use crate::compat::records::cluster::*;
