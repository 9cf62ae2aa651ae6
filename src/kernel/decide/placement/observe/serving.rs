//! Finds the region whose databases the clients write to. Advice that keeps them comes before any cheaper one.

use crate::decide::context::Inputs;
use crate::decide::placement::amount::Amount;
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::identity::{LostData, lost_data};
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::observe::writers::{
    has_source_failed_since_promotion, has_source_fallen_idle, have_names_come_late, is_source_in_use,
};
use crate::decide::placement::offers::Serving;
use crate::decide::placement::service_state::{
    ACTIVE, Application, Clients, Data, Database, RegionId, Succession, Traffic, Writes,
};
use crate::decide::regions::stored::{Direction, last_move};
use crate::detect::detector::Detector;
use crate::journal::state::run::RunLedger;
use crate::model::Now;
use crate::model::response::service_roles::PendingReason;

/// Maximum number of runs that are searched for an order to stay. The search is repeated while the conflict lasts, and after a
/// restart no setback ends it. If the order is older, the page asks for a comparison again.
const MAX_SEARCHED_RUNS: usize = 1_000;

pub(crate) fn serving(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> Serving {
    let member = &assessment.member;
    let is_primary = |id: &RegionId| member[*id].database == Database::Writable && member[*id].data <= Data::Service;
    // To keep a server that has lost the service's data would give all of that up, for the writes of a few minutes.
    let has_data = |id: &RegionId| {
        !Observed::new(inputs, now, assessment.direction(*id)).targets().all(Detector::has_lost_replayed_data)
    };
    let other_primaries: Vec<RegionId> = member.others().filter(is_primary).filter(has_data).collect();
    let is_active_in_use =
        |beside: RegionId| is_primary(&ACTIVE) && is_source_in_use(inputs, now, assessment.direction(beside));
    let shows_life = |id: RegionId| {
        member[id].is_in_use
            || Observed::new(inputs, now, assessment.direction(id))
                .names()
                .has_application_just_passed(assessment.name(id))
    };
    let with_clients = other_primaries
        .iter()
        .copied()
        .filter(|id| member.serves(*id) || (member.clients(*id) == Clients::AtOther && shows_life(*id)));
    if let Some(other_primary) = with_clients.min_by_key(|id| (!member[*id].is_in_use, member[*id].rank)) {
        if is_primary(&ACTIVE) && is_former_primary(inputs, now, assessment, other_primary) {
            let pending = assessment.direction(other_primary).pending(inputs.ledger);
            // Without log positions its own writes are unknown, but it has not had the clients for as long.
            let served_for = pending.and_then(|pending| Some(Amount::UpTo(now.wall.since(pending.served_since?))));
            let has_fewer = member[other_primary].extra == Writes::Unknown
                && served_for.is_some_and(|span| span < assessment.amount_only_in(ACTIVE, other_primary));
            return if has_fewer { Serving::Probably(ACTIVE) } else { Serving::Nowhere };
        }
        let is_contested =
            member[ACTIVE].traffic != Traffic::Elsewhere && member.outage.is_none() && is_active_in_use(other_primary);
        let serves_other_member = does_active_serve_other_member(assessment);
        let direction = assessment.direction(other_primary);
        // The active database has had the clients for longer. That counts while it still serves some, or the other none.
        let is_stray_copy = have_names_come_late(inputs, now, direction)
            && ((serves_other_member && is_active_in_use(other_primary))
                || member[other_primary].application == Application::Down);
        return if is_stray_copy || (is_contested && !has_source_fallen_idle(inputs, now, direction)) {
            Serving::Probably(ACTIVE)
        } else if is_contested || (serves_other_member && is_active_in_use(other_primary)) {
            Serving::Probably(other_primary)
        } else {
            Serving::From(other_primary)
        };
    }
    // To stay would overwrite the database to which the customers of another member write.
    let serves_other_member = |id: &RegionId| {
        assessment.unit.situation.members.iter().any(|other| {
            other
                .region_at(member.unit_regions[id.0])
                .is_some_and(|there| other.other_serving_primaries().any(|own| own == there))
                && other.databases.iter().any(|shared| member.databases.contains(shared))
        })
    };
    let has_claim = |id: &RegionId| !is_primary(&ACTIVE) || !is_former_primary(inputs, now, assessment, *id);
    if let Some(other_primary) = other_primaries.iter().copied().filter(serves_other_member).find(has_claim) {
        let is_stray_copy =
            member.serves(ACTIVE) && have_names_come_late(inputs, now, assessment.direction(other_primary));
        return Serving::Probably(if is_stray_copy { ACTIVE } else { other_primary });
    }
    // A restart leaves the primary that people have made read-only, with all that its clients have written. Of several
    // databases, it may hold only some.
    let has_paused = |id: &RegionId| {
        let region = member[*id];
        (region.database == Database::Fenced || region.is_partly_promoted)
            && region.succession == Succession::Current
            && region.extra > Writes::WithinRpo
            && member.clients(*id) == Clients::AtOther
    };
    if let Some(other_primary) = member.others().find(has_paused) {
        // That one serves nobody now, so the database to which another member's customers write comes first.
        let is_needed = does_active_serve_other_member(assessment) && is_active_in_use(other_primary);
        return Serving::Probably(if is_needed { ACTIVE } else { other_primary });
    }
    if member.outage.is_some() || !is_primary(&ACTIVE) || member[ACTIVE].traffic == Traffic::Elsewhere {
        return Serving::Nowhere;
    }
    // Of several copies, the page would offer the best.
    let mut by_preference = assessment.decision.choices.iter().map(|choice| choice.region);
    if let Some(fuller) = by_preference.find(|id| member[*id].data == Data::AheadOfActive) {
        return match lost_data(inputs, now, assessment.direction(fuller)) {
            LostData::OfCache => Serving::From(ACTIVE),
            _ if has_stayed_at_loss(inputs, now, assessment.direction(fuller)) => Serving::From(ACTIVE),
            LostData::Unclear => Serving::Probably(ACTIVE),
            LostData::OfMainDatabase if was_passed_over(inputs, assessment.direction(fuller)) => {
                Serving::Probably(ACTIVE)
            }
            LostData::OfMainDatabase if would_other_member_pay(assessment, fuller) => Serving::Probably(ACTIVE),
            // The choice that comes first would overwrite that copy.
            LostData::OfMainDatabase if assessment.decision.choices[0].region == ACTIVE => Serving::Probably(ACTIVE),
            LostData::OfMainDatabase => Serving::Nowhere,
        };
    }
    // People may have moved only the database, and pointed the application to it.
    let has_writers_alone = |id: &RegionId| {
        let other_primary = member[*id];
        let has_all_writes = other_primary.extra > Writes::WithinRpo
            && other_primary.lacks == Writes::None
            && other_primary.traffic == Traffic::Unobserved;
        other_primary.succession != Succession::Replaced
            && (other_primary.is_in_use || has_all_writes)
            && !is_active_in_use(*id)
    };
    match other_primaries.into_iter().find(has_writers_alone) {
        Some(other_primary) if has_source_failed_since_promotion(inputs, now, assessment.direction(other_primary)) => {
            Serving::Probably(other_primary)
        }
        // Its writers have paused, as after a restart. The active database has had none since the promotion.
        Some(other_primary) if !member[other_primary].is_in_use => Serving::Probably(other_primary),
        Some(_) => Serving::Probably(ACTIVE),
        None if member.others().any(|id| member[id].data == Data::Tested && !member.is_proven_test(id)) => {
            Serving::Probably(ACTIVE)
        }
        None => Serving::From(ACTIVE),
    }
}

/// True if a finished move has left this primary. A record may lead to it all the same. It lacks all that the customers have
/// written after that move, so to keep it may cost far more than to leave it again. That does not hold once the active
/// database has lost those writes too.
fn is_former_primary(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>, id: RegionId) -> bool {
    let (region, pending) = (assessment.member[id], assessment.direction(id).pending(inputs.ledger));
    region.succession == Succession::Replaced
        && pending.is_some_and(|pending| pending.reason == PendingReason::WasActive || pending.failover.is_some())
        && region.data != Data::AheadOfActive
        && !Observed::new(inputs, now, assessment.direction(ACTIVE)).has_source_gone_back()
}

/// True if a service with one of the same databases has its clients in the active region, and serves them.
pub(super) fn does_active_serve_other_member(assessment: &Assessment<'_>) -> bool {
    assessment.unit.situation.members.iter().any(|other| {
        other[ACTIVE].traffic == Traffic::Here
            && other.serves(ACTIVE)
            && other.databases.iter().any(|shared| assessment.member.databases.contains(shared))
    })
}

/// True if another service of the unit would pay for a move to the fuller copy with a database that is whole.
fn would_other_member_pay(assessment: &Assessment<'_>, fuller: RegionId) -> bool {
    let unit_region = assessment.member.unit_regions[fuller.0];
    let mut regions =
        assessment.unit.situation.members.iter().filter_map(|other| Some(other[other.region_at(unit_region)?]));
    assessment.decision.choice(fuller).loss_of_others > Writes::WithinRpo
        || regions.any(|there| there.data == Data::Service && there.lacks > Writes::WithinRpo)
}

/// True if a person has accepted a loss to run in the direction's `from`, and `to` has not followed it since.
fn was_passed_over(inputs: Inputs<'_>, direction: Direction<'_>) -> bool {
    direction.pending(inputs.ledger).is_some_and(|pending| pending.reason == PendingReason::Orphaned)
        && last_move(inputs, direction).is_some_and(|run| run.purpose.allowed_loss().is_some())
}

/// True if a person has accepted a loss to stay in the direction's `from`, and its databases have lost nothing since.
/// Customers have written there from then on, and a move to the fuller copy would give all that up.
fn has_stayed_at_loss(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let went_back = Observed::new(inputs, now, direction).sources().filter_map(|source| source.setback.as_ref());
    let went_back_at = went_back.map(|setback| now.wall_of(setback.at)).max();
    let is_stay_at_loss = |run: &RunLedger| run.is_reinstatement() && run.purpose.allowed_loss().is_some();
    // An order from before a move or a rejoin was about other copies.
    let is_decisive = |run: &RunLedger| is_stay_at_loss(run) || run.has_moved_roles || run.is_reprotect();
    let mut runs =
        inputs.ledger.runs.newest(None).take(MAX_SEARCHED_RUNS).take_while(|run| Some(run.started) > went_back_at);
    runs.find(|run| run.service == *direction.service() && run.abort.is_none() && is_decisive(run))
        .is_some_and(|run| is_stay_at_loss(&run))
}
