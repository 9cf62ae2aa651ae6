//! Reads what only the choices for people depend on. That takes time, so it is done for a page and not for each decision.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::placement::amount::Amount;
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::fences::{fencing_move, only_makes_read_only};
use crate::decide::placement::observe::held_up::{is_held_up, open_steps};
use crate::decide::placement::observe::parts::{is_start_pending, lacks_process, stopped_processes};
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::observe::serving::{does_active_serve_other_member, serving};
use crate::decide::placement::observe::source_data::has_source_kept_most;
use crate::decide::placement::offers::Circumstances;
use crate::decide::placement::service_state::{ACTIVE, Data, Database, RegionId, Replication, Succession, Writes};
use crate::decide::regions::source::{check_overwrite, check_source};
use crate::journal::state::run::RunLedger;
use crate::model::Now;

pub(crate) fn circumstances(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> Circumstances {
    Circumstances {
        serving: serving(inputs, now, assessment),
        has_region_to_rejoin: assessment.member.others().any(|id| can_rejoin(inputs, now, assessment, id)),
        is_copy_being_overwritten: is_fuller_copy_being_overwritten(inputs, assessment),
        is_active_full: Observed::new(inputs, now, assessment.direction(ACTIVE)).is_source_full(),
        is_active_shared_with_served: assessment.member.outage.is_some() && does_active_serve_other_member(assessment),
        is_active_likely_to_fail: is_active_likely_to_fail(inputs, now, assessment),
        is_active_silent: Observed::new(inputs, now, assessment.direction(ACTIVE)).source() == Database::Down
            && fencing_move(inputs, now, &assessment.directions).is_some_and(|(_, run)| only_makes_read_only(run)),
        has_active_kept_most: assessment
            .directions
            .iter()
            .any(|direction| has_source_kept_most(inputs, now, *direction)),
        is_process_displaced: is_process_displaced(inputs, now, assessment),
        has_return_run_out_of_time: has_return_failed(inputs, now, assessment)
            && assessment.member.outage.is_some_and(|outage| outage.is_late)
            && !inputs.ledger.active_run_of(assessment.service()).is_some_and(RunLedger::is_parked),
        is_best_choice_costly: is_best_choice_costly(inputs, now, assessment),
    }
}

fn is_best_choice_costly(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> bool {
    let Some(best) = assessment.decision.choices.first().filter(|best| best.loss > Writes::WithinRpo) else {
        return false;
    };
    let scenario = assessment.direction(best.region).scenario;
    // What a former primary is said to lack keeps growing after the active database is lost.
    let lost_at = scenario.replication.iter().map(|pair| inputs.monitor.last_writes(scenario, pair, now.mono).ended_at);
    let lost_for = match assessment.member[best.region].succession {
        Succession::Current => Duration::ZERO,
        _ => lost_at.map(|at| at.map_or(Duration::ZERO, |at| now.mono.since(at))).min().unwrap_or_default(),
    };
    assessment.loss(best.region) > Amount::UpTo(scenario.rpo.map(|rpo| rpo.get()).unwrap_or_default() + lost_for)
}

fn is_process_displaced(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> bool {
    let first = assessment.direction(ACTIVE);
    is_start_pending(inputs, first)
        || (lacks_process(inputs, now, first) && stopped_processes(inputs, now, &assessment.directions).is_empty())
}

fn can_rejoin(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>, id: RegionId) -> bool {
    let (region, direction) = (assessment.member[id], assessment.direction(id));
    let is_unit_split =
        region.database.takes_writes() || region.data == Data::AheadOfActive || region.replication == Replication::None;
    // `--discard` is offered only for a copy that this service knows to be ahead.
    let is_refused = check_overwrite(inputs, now, direction, region.data == Data::AheadOfActive).is_err();
    is_unit_split
        && !is_refused
        && region.database.answers()
        && direction.pair.reprotect.is_some()
        && check_source(inputs, now, direction).is_ok()
}

/// True if the active database has no room, or if this daemon's fence does not explain all that is down there.
fn is_active_likely_to_fail(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> bool {
    let observed = Observed::new(inputs, now, assessment.direction(ACTIVE));
    // An aborted switchover has lifted its fence, which shows until the next probe.
    let switchover = || inputs.ledger.active_run_of(assessment.service()).filter(|run| run.is_outage_switchover());
    let run = fencing_move(inputs, now, &assessment.directions).map(|(_, run)| run).or_else(switchover);
    observed.is_source_full()
        || has_return_failed(inputs, now, assessment)
        || run.is_some_and(|run| {
            let had_databases = run.is_outage_switchover()
                || (run.incident.is_some() && run.replication.iter().all(|evidence| evidence.down_since.is_none()));
            (assessment.member.outage.is_some() && had_databases)
                || (observed.source() == Database::Down && only_makes_read_only(run))
        })
}

/// True if customers are down, and a return to the active region does not get on. The command to stay would order the same
/// again.
fn has_return_failed(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> bool {
    let run = inputs.ledger.active_run_of(assessment.service()).filter(|run| run.is_reinstatement());
    assessment.member.is_down() && run.is_some_and(|run| is_held_up(inputs, now, run, open_steps(run)))
}

fn is_fuller_copy_being_overwritten(inputs: Inputs<'_>, assessment: &Assessment<'_>) -> bool {
    let member = &assessment.member;
    let fuller =
        member.others().filter(|id| member[*id].data == Data::AheadOfActive).map(|id| assessment.direction(id));
    fuller
        .flat_map(|own| own.sharing(inputs.settings, inputs).chain([own]))
        .filter_map(|direction| direction.active_run(inputs.ledger))
        .any(|run| run.is_reprotect() && run.has_changes() && !run.is_failing())
}
