//! The next moves of a service, with the progress of its run as the run's guards see it.

use crate::decide::context::Inputs;
use crate::decide::placement::next_move::{Move, next_moves};
use crate::decide::placement::observe::observe_placement;
use crate::decide::placement::state::{Database, Progress};
use crate::decide::regions::observed::Observed;
use crate::decide::regions::shared::lead_of;
use crate::decide::regions::stored::Direction;
use crate::detect::detector::Detector;
use crate::journal::state::run::RunLedger;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{Gate, Now, Purpose, StopReason};
use crate::run::guards::evaluate::{CheckContext, RunGuards};
use crate::run::guards::obstacle::{can_go_back, obstacle};

/// Returns each of a service's active directions with the next move for its `to`.
pub(crate) fn plan_moves<'a>(inputs: Inputs<'_>, now: Now, directions: &[Direction<'a>]) -> Vec<(Direction<'a>, Move)> {
    let placement = observe_placement(inputs, now, directions, |direction, run| progress(inputs, now, direction, run));
    directions.iter().copied().zip(placement.iter().flat_map(next_moves)).collect()
}

fn progress(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, run: &RunLedger) -> Progress {
    match (obstacle(inputs, now, direction, run), progress_beside_old_primary(inputs, now, direction, run)) {
        (Some(Progress::Stuck), Progress::Overtaken) => Progress::Overtaken,
        (obstacle, progress) => obstacle.unwrap_or(progress),
    }
}

fn progress_beside_old_primary(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, run: &RunLedger) -> Progress {
    let Some(promotion) = run.promotions().find(|step| run.may_have_changed(*step)) else { return Progress::Undecided };
    let is_led = lead_of(inputs.ledger, run)
        .is_some_and(|lead| inputs.decider.shared_databases().covers(&lead.service, &run.service));
    if run.abort.is_some() || is_led || Observed::new(inputs, now, direction).source() != Database::Writable {
        return Progress::Undecided;
    }
    let has_routed = |other: Direction<'_>| {
        let has_arrived =
            inputs.ledger.roles.get(other.service()).is_some_and(|roles| roles.active == direction.pair.to);
        has_arrived || other.active_move(inputs.ledger).is_some_and(RunLedger::has_routed)
    };
    // Sentinel sends the clients to the server that it has promoted, so that counts as moved traffic.
    if Observed::new(inputs, now, direction).targets().all(Detector::is_promoted_for_good)
        || run.has_routed()
        || direction.sharing(inputs.settings, inputs).any(has_routed)
        || is_caused(Harm::ReturnedSideAlwaysFenced)
    {
        return Progress::Routed;
    }
    // An operator who has moved a healthy service is asked, not overruled.
    let is_operators_choice = matches!(run.purpose, Purpose::Manual { .. }) && run.incident.is_none();
    let is_overtaken = run.stops.iter().any(|(_, stop)| stop.reason == StopReason::StrandedWrites);
    // Such a run does not move the traffic, so a fence would leave the clients without a primary.
    let waits_for_operator = run.is_parked() || run.paused.is_some();
    let guards = RunGuards::new(inputs, now, run, promotion, Gate::AfterPromotion);
    if is_overtaken && !is_operators_choice && can_go_back(inputs, now, direction, run) {
        Progress::Overtaken
    } else if waits_for_operator || guards.is_none_or(|guards| guards.data_loss(CheckContext::Between).is_some()) {
        Progress::Undecided
    } else if run.is_planned() || is_operators_choice {
        Progress::PromotedAsPlanned
    } else {
        Progress::Promoted
    }
}
