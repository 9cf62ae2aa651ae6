//! The regions that an operator can make the primary of a service, and what each choice costs. The command and the
//! pages that recommend it read the same functions.

use crate::decide::context::Inputs;
use crate::decide::guards::guard::GuardContext;
use crate::decide::guards::target::{StandbyApplication, target_guards_with};
use crate::decide::placement::lineage::is_fuller_copy;
use crate::decide::placement::own_fence::{is_source_cut_off, is_target_cut_off};
use crate::decide::placement::state::{Database, Traffic};
use crate::decide::policy::effective_mode;
use crate::decide::regions::observed::Observed;
use crate::decide::regions::stored::{Direction, active_directions};
use crate::detect::detector::Detector;
use crate::detect::replication::lineage::may_have_returned_with_less;
use crate::journal::state::run::RunLedger;
use crate::model::time_format::{format_allowance, format_span};
use crate::model::{Hold, Mode, Now, RegionName, Role, ServiceName, Truth};

/// Returns the service's run if a command may replace it: it waits for an operator or for a target that is down, or it
/// is a reprotect during an outage.
pub(crate) fn stuck_run<'a>(inputs: Inputs<'a>, now: Now, service: &ServiceName) -> Option<&'a RunLedger> {
    let run = inputs.ledger.active_run_of(service).filter(|run| run.abort.is_none() && !run.has_moved_roles)?;
    let direction = Direction::named(inputs.settings, inputs, &run.scenario)?;
    let delays_recovery = run.is_reprotect() && inputs.decider.state(direction.index).truth == Truth::True;
    (run.is_parked() || delays_recovery || Observed::new(inputs, now, direction).target() == Database::Down)
        .then_some(run)
}

/// True if the move along this direction has promoted its target, and clients or workers may have written there.
pub(crate) fn is_target_exposed(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    if !direction.active_move(inputs.ledger).is_some_and(RunLedger::may_have_promoted) {
        return false;
    }
    direction.sharing(inputs.settings, inputs).chain([direction]).any(|direction| {
        // Without a traffic probe, clients may find the new primary themselves.
        matches!(Observed::new(inputs, now, direction).traffic(&direction.pair.to), Traffic::Here | Traffic::Unobserved)
            || direction.active_move(inputs.ledger).is_some_and(RunLedger::has_acted_after_promotion)
    })
}

/// Returns the direction to a region that may have writes which are lost if the service stays in its active region.
pub(crate) fn rival_of_active<'a>(inputs: Inputs<'_>, now: Now, directions: &[Direction<'a>]) -> Option<Direction<'a>> {
    let other_primary = directions.iter().copied().find(|direction| {
        let observed = Observed::new(inputs, now, *direction);
        let is_given_up = direction.pending(inputs.ledger).is_some_and(|pending| pending.is_stale)
            && observed.traffic(&direction.pair.to) != Traffic::Here;
        match direction.active_move(inputs.ledger) {
            _ if is_fuller_copy(inputs, *direction) => true,
            Some(run) if run.may_have_promoted() => {
                is_target_exposed(inputs, now, *direction)
                    || observed.pairs().any(|(source, target)| may_have_returned_with_less(source, target))
            }
            _ => !is_given_up && observed.targets().any(|target| target.role() != Some(Role::Replica)),
        }
    });
    let is_ahead = |direction: &Direction<'_>| {
        Observed::new(inputs, now, *direction).pairs().any(|(active, standby)| may_lack_log_of(active, standby))
    };
    other_primary.or_else(|| directions.iter().copied().find(is_ahead))
}

/// True if the active server has become a standby, and is not known to have all that the other one has. A disk from
/// before its promotion has that effect.
fn may_lack_log_of(active: &Detector, standby: &Detector) -> bool {
    let (Some(Role::Replica), Some(own), Some(other)) = (active.role(), &active.received, &standby.received) else {
        return false;
    };
    let has_other_history = own.history.is_some() && other.history.is_some() && own.history != other.history;
    has_other_history || own.proven() < other.proven()
}

/// What it would take for the active region to be the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stay {
    /// It takes writes, and nothing contests that.
    Unneeded,
    /// It does not answer.
    Impossible,
    Possible,
}

pub(crate) fn check_stay(inputs: Inputs<'_>, now: Now, directions: &[Direction<'_>]) -> Stay {
    let Some(&first) = directions.first() else { return Stay::Impossible };
    let observed = Observed::new(inputs, now, first);
    let answers = match observed.source() {
        Database::Absent => inputs.monitor.truth(&first.scenario.when, now.mono) == Truth::False,
        _ => observed.sources().all(Detector::is_responding),
    };
    if !answers {
        return if is_source_cut_off(inputs, now, directions) { Stay::Possible } else { Stay::Impossible };
    }
    let refuses_writes = observed.sources().any(|source| source.is_fenced() || source.role() == Some(Role::Replica));
    let is_contested = directions.iter().any(|direction| {
        let observed = Observed::new(inputs, now, *direction);
        direction.active_move(inputs.ledger).is_some()
            || observed.target() == Database::Writable
            || observed.traffic(&direction.pair.to) == Traffic::Here
    });
    if refuses_writes || is_contested { Stay::Possible } else { Stay::Unneeded }
}

/// Returns the command that makes a region the primary.
pub(crate) fn primary_command(service: &ServiceName, region: &RegionName, allowance: Option<&str>) -> String {
    let option = allowance.map(|loss| format!(" --allow-data-loss {loss}")).unwrap_or_default();
    format!("`failoverd failover {service}@{region}{option}`")
}

/// Describes the choice of the active region, if there is one to make.
pub(crate) fn describe_stay(inputs: Inputs<'_>, now: Now, service: &ServiceName) -> Option<String> {
    let directions = active_directions(inputs.settings, inputs, service);
    let active = &directions.first()?.pair.from;
    if check_stay(inputs, now, &directions) != Stay::Possible {
        return None;
    }
    Some(match rival_of_active(inputs, now, &directions) {
        Some(rival) => {
            let command = primary_command(service, active, Some("1h"));
            format!("To stay in {active}, without the writes that only {} has: {command}", rival.pair.to)
        }
        None => format!("To stay in {active}, which loses nothing: {}", primary_command(service, active, None)),
    })
}

/// Describes the choice of the direction's `to`, unless the command would be refused.
pub(crate) fn describe_move(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<String> {
    let (service, from, to) = (direction.service(), &direction.pair.from, &direction.pair.to);
    if direction.active_move(inputs.ledger).is_some() {
        return None;
    }
    let cx = GuardContext { inputs, now, scenario: direction.scenario, incident: None };
    let mut holds =
        target_guards_with(cx, true, StandbyApplication::Waived).into_iter().filter_map(|guard| guard.hold_reason);
    let is_cut_off = is_target_cut_off(inputs, now, direction);
    let hold = holds.find(|hold| !(is_cut_off && matches!(hold, Hold::StandbyUnhealthy { .. })));
    let directions = active_directions(inputs.settings, inputs, service);
    let exposed = directions.iter().find(|other| is_target_exposed(inputs, now, **other));
    let (cost, allowance) = match (hold, exposed) {
        (None | Some(Hold::LagAboveRpo { .. } | Hold::LagUnknown { .. }), Some(exposed)) => {
            (format!("without the writes that only {from} or {} has", exposed.pair.to), Some("1h".to_owned()))
        }
        (None, None) => ("within the RPO".to_owned(), None),
        // The loss grows for as long as the source takes writes.
        (Some(Hold::LagAboveRpo { predicted, .. }), None)
            if Observed::new(inputs, now, direction).source() != Database::Writable =>
        {
            (format!("without {} of writes", format_span(predicted.get())), Some(format_allowance(predicted.get())))
        }
        (Some(Hold::LagAboveRpo { .. } | Hold::LagUnknown { .. }), None) => {
            (format!("without the writes that only {from} has"), Some("1h".to_owned()))
        }
        (Some(_), _) => return None,
    };
    Some(format!("To run in {to}, {cost}: {}", primary_command(service, to, allowance.as_deref())))
}

/// Returns a sentence for each region that can be chosen, each after a full stop, to end a page with.
pub(crate) fn describe_choices(inputs: Inputs<'_>, now: Now, service: &ServiceName) -> String {
    let directions = active_directions(inputs.settings, inputs, service);
    let only_alerts = |direction: &Direction<'_>| {
        effective_mode(inputs.settings, inputs.ledger, direction.scenario) == Mode::AlertOnly
    };
    if inputs.ledger.paused.is_some() || directions.iter().any(only_alerts) {
        return String::new();
    }
    let moves = directions.iter().filter_map(|direction| describe_move(inputs, now, *direction));
    describe_stay(inputs, now, service).into_iter().chain(moves).flat_map(|choice| [". ".to_owned(), choice]).collect()
}

/// Like [`describe_choices`], for a page about a run. It is empty unless the run has left its service without a
/// primary.
pub(crate) fn describe_alternatives(inputs: Inputs<'_>, now: Now, run: &RunLedger) -> String {
    let is_outage = run.has_begun_move() || inputs.ledger.open_incident(&run.scenario).is_some();
    // What follows a switchover that has undone itself is decided anew, and has its own pages.
    let is_undone = run.is_planned_switchover() && run.is_aborted_by_failure();
    if run.is_reinstatement() || (run.counts() && !run.is_recovered() && is_outage && !is_undone) {
        describe_choices(inputs, now, &run.service)
    } else {
        String::new()
    }
}

/// Adds the alternatives to the text about a stopped run, which names the run's own commands. Someone in a hurry runs
/// the first command, so the alternatives come first if the move is no longer needed.
pub(crate) fn with_alternatives(inputs: Inputs<'_>, now: Now, run: &RunLedger, stop: &str) -> String {
    let alternatives = describe_alternatives(inputs, now, run);
    match serving_region(inputs, now, run) {
        Some(region) if !alternatives.is_empty() => {
            format!("{} serves in {region}{alternatives}. What has stopped the run: {stop}", run.service)
        }
        _ => format!("{stop}{alternatives}"),
    }
}

/// Returns the region that a run moves away from, if the service works there, and loses nothing by staying.
fn serving_region<'a>(inputs: Inputs<'a>, now: Now, run: &RunLedger) -> Option<&'a RegionName> {
    let direction = Direction::named(inputs.settings, inputs, &run.scenario)?;
    let observed = Observed::new(inputs, now, direction);
    let serves = observed.source() == Database::Writable
        && observed.traffic(&direction.pair.from) == Traffic::Here
        && inputs.monitor.truth(&direction.scenario.when, now.mono) == Truth::False;
    let loses_nothing =
        rival_of_active(inputs, now, &active_directions(inputs.settings, inputs, &run.service)).is_none();
    (serves && loses_nothing).then_some(&direction.pair.from)
}
