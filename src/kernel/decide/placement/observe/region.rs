//! Builds the part of a situation that describes one region other than the active one.

use crate::decide::context::Inputs;
use crate::decide::guards::guard::GuardContext;
use crate::decide::guards::target::{StandbyApplication, fitness_guards};
use crate::decide::placement::observe::fault::is_for_application;
use crate::decide::placement::observe::fences::is_target_cut_off;
use crate::decide::placement::observe::identity::data;
use crate::decide::placement::observe::lost_primary::has_failed_first;
use crate::decide::placement::observe::parts::{has_standby_application_failed, machines};
use crate::decide::placement::observe::progress::progress;
use crate::decide::placement::observe::servers::{Observed, missing_databases};
use crate::decide::placement::observe::standing::standing;
use crate::decide::placement::observe::writers::has_source_taken_writes_since_promotion;
use crate::decide::placement::observe::writes::{Measurement, measure};
use crate::decide::placement::service_state::{Application, Database, Fitness, Region, Replication, Traffic};
use crate::decide::regions::stored::{Direction, last_move};
use crate::journal::state::run::RunLedger;
use crate::model::indexes::StepIndex;
use crate::model::response::service_roles::{Consent, PendingReason};
use crate::model::{EffectKind, Health, Now, Symptom};

/// Describes the direction's `to`. `directions` are the service's active directions.
pub(super) fn observe_region(
    inputs: Inputs<'_>,
    now: Now,
    directions: &[Direction<'_>],
    direction: Direction<'_>,
) -> (Region, Measurement) {
    let observed = Observed::new(inputs, now, direction);
    let database = if is_target_cut_off(inputs, now, direction) { Database::Fenced } else { observed.target() };
    let traffic = match observed.traffic(&direction.pair.to) {
        _ if database.takes_writes() && serves_other_service(inputs, now, direction) => Traffic::Here,
        own => own,
    };
    let replication = match database {
        Database::Writable if observed.source_follows() => Replication::ToActive,
        _ if observed.target_replicates() => Replication::FromActive,
        _ => Replication::None,
    };
    let application = match observed.names().application(&direction.pair.to) {
        Health::Up => Application::Up,
        Health::Down => Application::Down,
        Health::Unknown => Application::Unknown,
    };
    let is_doubtful =
        directions.len() > 1 && application != Application::Up && was_left_for_application(inputs, direction);
    let is_unlike = |own: &Direction<'_>| inputs.status.unlike_standbys.contains(&own.scenario.name);
    let mut region = Region {
        is_partly_promoted: database == Database::Writable && !observed.is_target_all_writable(),
        is_lost_primary: database == Database::Down
            && (observed.was_target_primary() || was_lost_in_conflict(inputs, observed, direction))
            && !has_source_taken_writes_since_promotion(inputs, now, direction),
        data: data(inputs, observed, direction),
        replication,
        application,
        machines: machines(inputs, now, direction, &direction.pair.to),
        fitness: fitness(inputs, now, direction, application),
        awaits_rejoin: direction.pending(inputs.ledger).is_some(),
        is_half_rejoined: is_being_overwritten(inputs, now, direction),
        was_tried: direction.was_tried(inputs, directions) || is_doubtful,
        has_failed_first: application == Application::Down && has_failed_first(inputs, now, directions, direction),
        is_unlike: is_unlike(&direction) && !database.takes_writes() && !directions.iter().all(is_unlike),
        ..Region::new(database, traffic)
    };
    region.succession = standing(inputs, observed, direction, &region);
    let measurement = measure(inputs, now, direction, &region);
    (region.lacks, region.extra) = measurement.classes;
    // An operator who has it rejoin has said that its writers are not the clients.
    let is_disowned = direction
        .pending(inputs.ledger)
        .is_some_and(|pending| (pending.reason, pending.consent) == (PendingReason::Abandoned, Consent::Given));
    region.is_in_use = measurement.is_in_use && !is_disowned;
    (region, measurement)
}

/// True if the databases in the direction's `to` have not answered this process, and an earlier one has left a conflict
/// open without having seen them fail as standbys. They may be the second primary that the conflict was about.
fn was_lost_in_conflict(inputs: Inputs<'_>, observed: Observed<'_>, direction: Direction<'_>) -> bool {
    observed.targets().all(|target| target.role().is_none())
        && direction.pending(inputs.ledger).is_none()
        && inputs.ledger.roles.get(direction.service()).is_some_and(|roles| roles.conflict.is_some())
}

/// True if a reprotect of any member has begun to overwrite the databases in the direction's `to`, and has its source.
///
/// Every rejoin ends the replication before it changes any data, and leaves a server alone that a later run has promoted. So
/// a standby that replicates is whole, whatever has become of its rejoin.
fn is_being_overwritten(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let overwrites = |member: Direction<'_>| {
        let Some(run) = member.active_run(inputs.ledger).filter(|run| run.is_reprotect() && !run.is_failing()) else {
            return false;
        };
        let observed = Observed::new(inputs, now, member);
        let is_under_way = |step: StepIndex| {
            run.may_have_changed(step) && !run.is_done(step) && run.plan.steps[step].terms.adjustment().is_none()
        };
        !member.scenario.replication.is_empty()
            && run.steps_with(EffectKind::Call).any(is_under_way)
            && !observed.target_replicates()
            && observed.source().can_serve()
    };
    let mut members = direction.sharing(inputs.settings, inputs).chain([direction]);
    *progress(inputs, now, direction).is_overwritten.get_or_init(|| members.any(overwrites))
}

/// True if the last move left the direction's `to` because the application of any member had failed there.
fn was_left_for_application(inputs: Inputs<'_>, direction: Direction<'_>) -> bool {
    let Some(run) = last_move(inputs, direction) else { return false };
    let left = Direction::named(inputs.settings, inputs, &run.scenario);
    left.is_some_and(|left| left.pair.from == direction.pair.to) && is_for_application(inputs, run)
}

fn fitness(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, application: Application) -> Fitness {
    let scenario = direction.scenario;
    let lacks_quorum = inputs.decider.state(direction.index).lacks_quorum;
    let holds = |scenario, application| {
        fitness_guards(GuardContext { inputs, now, scenario, incident: None }, lacks_quorum, application)
    };
    let passes = |scenario, application| holds(scenario, application).iter().all(|guard| guard.hold_reason.is_none());
    // Until its promotion, an application may be down by design.
    let has_failed = application == Application::Down
        && (direction.active_move(inputs.ledger).is_some_and(RunLedger::may_have_promoted)
            || has_standby_application_failed(inputs, now, direction));
    if scenario.plan.is_none() {
        return Fitness::Unfit;
    }
    if passes(scenario, StandbyApplication::Required) {
        return if has_failed { Fitness::ApplicationFails } else { Fitness::Ready };
    }
    let [veto, requirements] = holds(scenario, StandbyApplication::Waived).map(|guard| guard.hold_reason);
    match (veto, requirements) {
        (Some(_), _) => Fitness::Vetoed,
        (None, None) => Fitness::ApplicationFails,
        // Its promotion lifts the fence that hides it from its probes.
        _ if is_target_cut_off(inputs, now, direction) => Fitness::ApplicationFails,
        _ if could_help_without_part(inputs, now, direction) => Fitness::PartMissing,
        _ => Fitness::Unfit,
    }
}

/// True if some databases are down in the direction's `to`, unless those are just the ones that `from` has lost: the
/// move would then give up writes of the others, and restore nothing.
///
/// Nor is it offered if another member of the unit lacks a database there. Nobody has been asked to do without that one,
/// so its run would wait for the promotion, and hold every later move of the unit.
fn could_help_without_part(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let missing = missing_databases(inputs, direction);
    let is_up = |probe| {
        let primary = inputs.monitor.detector(probe);
        primary.is_some_and(|primary| primary.health() == Some(Health::Up) && !primary.has(Symptom::StorageFull))
    };
    let pairs = direction.scenario.replication.iter();
    let lost: Vec<_> = pairs.filter(|pair| !pair.primary.as_ref().is_some_and(is_up)).collect();
    let restores_nothing = !lost.is_empty() && lost.iter().all(|pair| missing.contains(&pair.standby));
    let lacks_database = |other: Direction<'_>| {
        Observed::new(inputs, now, other).targets().any(|target| target.health() == Some(Health::Down))
    };
    !missing.is_empty() && !restores_nothing && !direction.sharing(inputs.settings, inputs).any(lacks_database)
}

/// True if a fence of the direction's `to` would take the database from a service that has stayed there.
fn serves_other_service(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    if !direction
        .pending(inputs.ledger)
        .is_some_and(|pending| pending.served_since.is_some() || direction.is_keeper(inputs))
    {
        return false;
    }
    direction.sharing(inputs.settings, inputs).any(|other| {
        let is_leaving = inputs.ledger.active_run_of(other.service()).is_some_and(RunLedger::may_have_promoted);
        !is_leaving && Observed::new(inputs, now, other).traffic(&direction.pair.to) == Traffic::Here
    })
}
