//! Ends the stored roles of targets whose servers were edited in the configuration.

use std::collections::BTreeMap;

use crate::decide::context::DecideContext;
use crate::model::{Importance, JournalEntry, NoticeKind, Now, TargetRole};
use crate::notify::context::Emitter;
use crate::wording::DaemonFact;

/// Drops each stored role whose line was edited, so that it does not return if the edit is reverted later.
pub(crate) fn reset_edited_roles(cx: &mut DecideContext<'_>, now: Now) {
    if cx.status.is_follower() || cx.journal.ledger().targets.is_empty() {
        return;
    }
    let settings = cx.settings;
    let plans = settings.plans.iter().chain(settings.drills.all.iter().map(|drill| &drill.plan));
    let uses = plans.flat_map(|plan| &plan.steps).flat_map(|step| &step.terms.roles.uses);
    let configured: BTreeMap<&TargetRole, &String> = uses.map(|used| (&used.role, &used.configured)).collect();
    let edited = cx.journal.ledger().targets.0.iter().filter_map(|(role, stored)| {
        let address = configured.get(role).copied().filter(|address| **address != stored.server.configured)?;
        Some((role.clone(), stored.clone(), address))
    });
    for (role, stored, address) in edited.collect::<Vec<_>>() {
        let (former, run) = (&stored.server.address, &stored.run);
        let subject = DaemonFact::RoleEdited { role: &role, address, former, run }.subject();
        let is_expected = address == former || *former == stored.server.configured;
        let importance = if is_expected { Importance::Info } else { Importance::Page };
        if cx.commit(now, JournalEntry::TargetReset { role }) {
            cx.notify(now, NoticeKind::Daemon, importance, None, subject);
        }
    }
}
