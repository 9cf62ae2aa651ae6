//! Checks that this daemon is a member of the journal's cluster, and stores its list of members. The rules are in
//! [`ClusterRecord`].

use super::client::EtcdError;
use super::client::wire::{Compare, Op, Txn};
use super::membership::{Applicant, ClusterRecord};
use super::shared::Shared;
use super::snapshot::ClusterSnapshot;
use crate::sync::lock;
use kernel::model::VantageId;
use providers::sdk::failure::one_line;

/// The reason that this daemon takes no part, with the remedies.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "{name} is not a member of the cluster that uses {store}{members}. If it belongs to another cluster, give that one its \
     own prefix: set `daemon.state = \"{suggestion}\"` on each of its members. If it belongs to this one, list it in the \
     [members] of the others, and restart them"
)]
pub(super) struct NotAMember {
    name: VantageId,
    store: String,
    members: String,
    suggestion: String,
}

/// The result of [`Admission::check`].
pub(super) enum Standing {
    Member,
    /// Another member has changed the key meanwhile, so it must be read again.
    Undecided,
    Outsider(NotAMember),
}

#[derive(Default)]
pub(super) struct Admission {
    /// True if the last key that was read kept this daemon out. It must not then be the first to claim an etcd that has
    /// lost its data, or it would keep out the cluster that comes to restore it. So this outlasts a restart too, in a file
    /// that names the store. It is `None` until that file has been read.
    was_refused: Option<bool>,
}

fn refusal_file(shared: &Shared) -> std::path::PathBuf {
    shared.awaited_path.with_extension("refused")
}

impl Admission {
    fn was_refused(&mut self, shared: &Shared) -> bool {
        let read = || std::fs::read_to_string(refusal_file(shared)).is_ok_and(|store| store == shared.display_url);
        *self.was_refused.get_or_insert_with(read)
    }

    fn set_refused(&mut self, shared: &Shared, is_refused: bool) {
        if self.was_refused(shared) == is_refused {
            return;
        }
        self.was_refused = Some(is_refused);
        let file = refusal_file(shared);
        let stored = if is_refused { std::fs::write(&file, &shared.display_url) } else { std::fs::remove_file(&file) };
        if let Err(error) = stored {
            tracing::warn!("cannot update {}: {error}", file.display());
        }
    }

    pub(super) async fn check(&mut self, shared: &Shared, snapshot: &ClusterSnapshot) -> Result<Standing, EtcdError> {
        let (name, list) = (&shared.local_member.name, lock(&shared.member_list).clone());
        let applicant = Applicant { name, list: &list, has_records: lock(&shared.tail).0.seq > 0 };
        let record = snapshot.cluster.as_ref().and_then(|key| serde_json::from_slice::<ClusterRecord>(&key.value).ok());
        let live: Vec<&VantageId> = snapshot.members.iter().map(|member| &member.name).collect();
        let is_admitted = match &record {
            Some(record) => {
                let is_admitted = record.admits(&applicant);
                self.set_refused(shared, !is_admitted);
                is_admitted
            }
            None => !self.was_refused(shared) && applicant.may_found(snapshot.leader_name().as_ref(), &live),
        };
        if !is_admitted {
            let members = match &record {
                Some(record) => record.describe_members(),
                None => live.iter().map(ToString::to_string).collect(),
            };
            // Each member of this daemon's cluster is told the same prefix.
            let first = list.urls.keys().next().unwrap_or(name);
            return Ok(Standing::Outsider(NotAMember {
                name: name.clone(),
                store: shared.display_url.clone(),
                members: if members.is_empty() {
                    String::new()
                } else {
                    format!(" ({})", one_line(&members.join(", ")))
                },
                suggestion: format!("{}-{first}", shared.display_url),
            }));
        }
        let is_known = record.as_ref().is_some_and(|record| record.has_list_of(name));
        let Some(updated) = record.unwrap_or_default().updated(name, &list) else { return Ok(Standing::Member) };
        let revision = snapshot.cluster.as_ref().map_or(0, |key| key.mod_revision);
        let unchanged = Compare::modified(shared.keys.cluster(), revision);
        let put = Op::put(shared.keys.cluster(), serde_json::to_vec(&updated).unwrap_or_default());
        let is_written = shared.remote.txn(Txn::new(vec![unchanged], vec![put])).await?.succeeded;
        Ok(if is_written || is_known { Standing::Member } else { Standing::Undecided })
    }
}
