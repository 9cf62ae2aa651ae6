//! A follower's side of the cluster: the leader's records, the store's status, and refused commands.

use std::time::Duration;

use crate::event::Refusal;
use crate::journal::cluster::status::DaemonStatus;
use crate::model::{Alert, AlertCause, Importance, JournalEntry, JournalRecord, Membership, NoticeKind, Now, Settings};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::wording::DaemonFact;
use crate::wording::commands::DaemonRefusal;

/// Records that the store has become unreachable or reachable again. A follower reports each change once, because
/// it cannot take over without the store.
pub(crate) fn on_store_status(cx: &mut RunContext<'_>, now: Now, error: Option<String>) {
    let previous = cx.status.replace_store_error(error);
    if !cx.status.is_follower() || previous.is_some() == cx.status.store_error().is_some() {
        return;
    }
    let name = &cx.settings.name;
    let (importance, alert, subject) = match cx.status.store_error() {
        Some(reason) => (
            Importance::Page,
            Alert::firing(AlertCause::Store),
            DaemonFact::StoreLost { member: name, reason }.subject(),
        ),
        None => {
            (Importance::Info, Alert::resolved(AlertCause::Store), DaemonFact::StoreBack { member: name }.subject())
        }
    };
    cx.notify_alert(now, NoticeKind::Daemon, importance, alert, subject);
}

/// Returns a follower's refusal of a command.
pub(crate) fn not_leading(settings: &Settings, status: &DaemonStatus) -> Refusal {
    let member = &settings.name;
    Refusal::new(match status.membership() {
        Membership::Follows { leader: Some(leader) } => DaemonRefusal::OtherLeads { member, leader },
        _ if status.store_error().is_some() => DaemonRefusal::NoLeaderWithoutStore { member },
        _ => DaemonRefusal::NoLeaderYet { member },
    })
}

/// Applies the records that the leader wrote.
pub(crate) fn replicate(cx: &mut RunContext<'_>, now: Now, records: &[JournalRecord], within: Option<Duration>) {
    for record in records {
        // Skip records that are already applied: the end of this member's own term was read again.
        if record.seq <= cx.journal.ledger().seq {
            continue;
        }
        // Estimate the writer's current wall time, because a record's times come from its clock.
        let wall = within.map_or(now.wall, |within| record.at + now.wall.since(record.at).min(within));
        if let Err(illegal) = cx.journal.apply(Now { wall, ..now }, record) {
            return cx.status.set_doubt(cx.effects, now, illegal.to_string());
        }
        // The leader was alive up to this record.
        cx.runs.restart_drill_schedule(record.at);
        if matches!(record.entry, JournalEntry::RunEnded { .. }) {
            cx.runs.invalidate_budgets();
        }
    }
    if let Some((name, _)) = &cx.journal.ledger().leader {
        cx.status.set_leader(Some(name.clone()));
    }
}
