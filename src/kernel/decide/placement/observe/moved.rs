//! Finds a service that runs elsewhere than the journal says, without any move that the daemon has seen.

use crate::decide::context::Inputs;
use crate::decide::placement::decision::Relocation;
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::service_state::{ACTIVE, Clients, Control, RegionId};
use crate::model::Now;

/// Returns the region that serves, for a service that was added or renamed while its first region does not answer.
pub(crate) fn found_elsewhere(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> Option<RegionId> {
    let (member, first) = (&assessment.member, assessment.direction(ACTIVE));
    let is_new = member.control == Control::Ours
        && matches!((member.run, assessment.decision.relocation), (None, Relocation::Remain | Relocation::Adopt(_)))
        && inputs.ledger.roles.get(first.service()).is_none_or(|roles| roles.moved_at.is_none());
    let serves_alone = |id: &RegionId| {
        member.clients(*id) == Clients::AtOther && member.serves(*id) && !member[*id].is_partly_promoted
    };
    member
        .others()
        .find(serves_alone)
        .filter(|_| is_new && Observed::new(inputs, now, first).has_source_never_answered())
}

/// True if Sentinel has made this region's server the master.
pub(crate) fn is_announced(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>, region: RegionId) -> bool {
    let names = Observed::new(inputs, now, assessment.direction(ACTIVE)).names();
    names.announced_region() == Some(assessment.name(region))
}
