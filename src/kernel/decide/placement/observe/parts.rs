//! Compares the processes, applications and database names of a service with the state that they should be in.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::placement::observe::lost_primary::fails_for_lost_primary;
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::service_state::{Database, Machines, Repair, StrayPart, Traffic};
use crate::decide::policy::{effective_mode, plan_duration};
use crate::decide::regions::stored::{Direction, last_run_end, open_incident};
use crate::journal::state::run::RunLedger;
use crate::model::AdjustmentKind::{Grow, Start, Stop};
use crate::model::{Adjustment, Health, Mode, MonoTime, Now, Purpose, RegionName, ServiceName, Symptom, Truth};
use crate::plan::fall_budget;
use crate::plan::parts::{AsStandby, Process, stops_application};

/// A stop in one region, a reading of both, and a start in the other take about this long.
const MIN_TIME_TO_START: Duration = Duration::from_secs(30);

/// Returns the change that starts the process in a region.
pub(crate) fn start_of(process: &Process, region: &RegionName) -> Adjustment {
    if process.is_active_only { Start } else { Grow }.in_region(region)
}

/// Returns whether the process has been seen running since this daemon last started or stopped it.
fn runs(inputs: Inputs<'_>, now: Now, service: &ServiceName, process: &Process, region: &RegionName) -> Truth {
    let lanes = [start_of(process, region).run_key(service), Stop.in_region(region).run_key(service)];
    let changed_at = lanes.iter().chain([service]).filter_map(|lane| last_run_end(inputs, now, lane)).max();
    let probe = process.probes.get(region).and_then(|probe| inputs.monitor.detector(probe));
    match probe.filter(|probe| probe.has_current_facts(now.mono) && probe.facts_at >= changed_at) {
        None => Truth::Unknown,
        Some(probe) if probe.has(Symptom::Stopped) => Truth::False,
        Some(_) => Truth::True,
    }
}

/// Returns the processes that clients need, and that are stopped in the active region. One that runs in one region at a
/// time is left out while it is seen elsewhere. `directions` are the service's active directions.
pub(crate) fn stopped_processes<'a>(inputs: Inputs<'a>, now: Now, directions: &[Direction<'_>]) -> Vec<&'a Process> {
    processes_where(inputs, now, directions, |runs| runs == Truth::False)
}

/// Like [`stopped_processes`], for an operator's order to stay. In an outage it also starts those that no probe has read
/// since the last run, so that the first command of that run's page does something.
pub(crate) fn processes_to_start<'a>(inputs: Inputs<'a>, now: Now, directions: &[Direction<'_>]) -> Vec<&'a Process> {
    let is_outage = open_incident(inputs, directions).is_some();
    processes_where(inputs, now, directions, |runs| runs == Truth::False || (is_outage && runs == Truth::Unknown))
}

fn processes_where<'a>(
    inputs: Inputs<'a>,
    now: Now,
    directions: &[Direction<'_>],
    counts_as_stopped: impl Fn(Truth) -> bool,
) -> Vec<&'a Process> {
    let Some(first) = directions.first() else { return Vec::new() };
    let is_stopped = |process: &&Process| {
        let runs_in = |region: &RegionName| runs(inputs, now, first.service(), process, region);
        let is_clear =
            |other: &Direction<'_>| runs_in(&other.pair.to) != Truth::True || is_under_test(inputs, now, *other);
        process.serves_clients
            && counts_as_stopped(runs_in(&first.pair.from))
            && (!process.is_active_only || directions.iter().all(is_clear))
    };
    inputs.decider.parts().of(first.service()).processes.iter().filter(is_stopped).collect()
}

/// True if what runs in the direction's `to` belongs to a test: it has a copy of the databases, and no name leads there.
/// Such a process has run beside that of production all along, and is no reason to leave that stopped.
fn is_under_test(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    direction.is_test_copy(inputs.ledger)
        && Observed::new(inputs, now, direction).traffic(&direction.pair.to) == Traffic::Elsewhere
}

/// True if a process that clients need is stopped in the direction's `from`, wherever else it runs.
pub(crate) fn lacks_process(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let (service, region) = (direction.service(), &direction.pair.from);
    let mut processes = inputs.decider.parts().of(service).processes.iter();
    processes.any(|process| process.serves_clients && runs(inputs, now, service, process, region) == Truth::False)
}

/// True if the machines in the direction's `from` answer, and a process that clients need has not been read since the last run.
pub(crate) fn is_process_unread(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let (service, region) = (direction.service(), &direction.pair.from);
    let mut processes = inputs.decider.parts().of(service).processes.iter();
    machines(inputs, now, direction, region) == Machines::Answer
        && processes.any(|process| {
            let probe = process.probes.get(region).and_then(|probe| inputs.monitor.detector(probe));
            process.serves_clients
                && probe.is_some_and(|probe| probe.has_current_facts(now.mono))
                && runs(inputs, now, service, process, region) == Truth::Unknown
        })
}

/// Returns the time until which the processes get to be started in the direction's `from`, after a move was given up for that
/// region and its databases take writes. They wait for the stop in the target, and for their own probe after a reboot.
pub(crate) fn start_awaited_until(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    given_up: &RunLedger,
) -> Option<MonoTime> {
    let observed = Observed::new(inputs, now, direction);
    let may_be_stopped = |process: &Process| {
        let probe = process.probes.get(&direction.pair.from).and_then(|probe| inputs.monitor.detector(probe));
        process.serves_clients
            && probe.is_some_and(|probe| !probe.has_current_facts(now.mono) || probe.has(Symptom::Stopped))
    };
    let is_awaited = observed.source_before_run().unwrap_or_else(|| observed.source()) == Database::Writable
        && inputs.decider.parts().of(direction.service()).processes.iter().any(may_be_stopped);
    let (_, ended) = given_up.ended.filter(|_| is_awaited)?;
    Some(now.mono_of(ended) + direction.scenario.confirm_for.get().max(MIN_TIME_TO_START))
}

/// True if the daemon is about to start the processes in the direction's `from`.
pub(crate) fn is_start_pending(inputs: Inputs<'_>, direction: Direction<'_>) -> bool {
    let mut pending = inputs.ledger.resizes.get(direction.service()).into_iter().flatten();
    pending.any(|resize| resize.sizing == Start.in_region(&direction.pair.from))
}

/// True if the target of a move has lost what the run had done there, as by a reboot: its promoted database is held, or
/// its started process is stopped. A run repeats no step that has ended, so only a new one can finish the move.
pub(super) fn has_target_restarted(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let Some(run) = direction.active_move(inputs.ledger) else { return false };
    let (service, to) = (direction.service(), &direction.pair.to);
    let is_stopped_again = |process: &Process| {
        let started = run.step_index(&process.start_step).filter(|step| run.is_done(*step));
        let started_at = started.and_then(|step| run.steps[step].changed).map(|at| now.mono_of(at));
        let read_at = process.probes.get(to).and_then(|probe| inputs.monitor.detector(probe)?.facts_at);
        process.serves_clients
            && started_at.is_some()
            && read_at > started_at
            && runs(inputs, now, service, process, to) == Truth::False
    };
    // A former primary shows its fence until the first probe after the promotion that has lifted it.
    let promoted_at = run.promotions().filter_map(|step| run.steps[step].changed).max().map(|at| now.mono_of(at));
    let is_held_again = || {
        let observed = Observed::new(inputs, now, direction);
        observed.target() == Database::Fenced
            && observed.targets().any(|target| target.is_fenced() && target.facts_at > promoted_at)
    };
    run.promotions().all(|step| run.is_done(step))
        && (is_held_again() || inputs.decider.parts().of(service).processes.iter().any(is_stopped_again))
}

/// Returns a process that must run in one region at a time, and runs in the direction's `to`, while `in_active` says
/// whether it runs in `from`. One that belongs to a test or to a move by hand is left out.
pub(crate) fn stray_process<'a>(
    inputs: Inputs<'a>,
    now: Now,
    direction: Direction<'_>,
    in_active: Truth,
) -> Option<&'a Process> {
    let (service, pair) = (direction.service(), direction.pair);
    let process = inputs.decider.parts().of(service).processes.iter().find(|process| {
        process.is_active_only
            && runs(inputs, now, service, process, &pair.to) == Truth::True
            && runs(inputs, now, service, process, &pair.from) == in_active
    })?;
    let observed = Observed::new(inputs, now, direction);
    let is_unused = !observed.target().takes_writes()
        && matches!(observed.traffic(&pair.to), Traffic::Elsewhere | Traffic::Unobserved);
    is_unused.then_some(process)
}

/// Returns what may end the outage that began at `since` without a move.
pub(super) fn repair(inputs: Inputs<'_>, now: Now, directions: &[Direction<'_>], since: MonoTime) -> Option<Repair> {
    let first = directions.first()?;
    let (service, is_auto) =
        (first.service(), effective_mode(inputs.settings, inputs.ledger, first.scenario) == Mode::Auto);
    if directions.iter().any(|direction| Observed::new(inputs, now, *direction).names().is_database_name_astray()) {
        return Some(Repair { part: StrayPart::DatabaseName, is_automatic: is_auto });
    }
    let stopped = stopped_processes(inputs, now, directions);
    if stopped.is_empty() {
        return None;
    }
    let own_runs_after = |since: MonoTime| {
        let recent = inputs.ledger.runs.newest(None).take_while(move |run| now.mono_of(run.started) > since);
        recent.filter(|run| run.service == *service)
    };
    // A move has started the process, and it has stopped before the move was over. Whoever has ordered or approved that
    // move wants it to run here, so its start needs no second word.
    let moved_at = inputs.ledger.roles.get(service).and_then(|roles| roles.moved_by.as_ref().and(roles.moved_at));
    let completes_move = moved_at.is_some_and(|at| since <= now.mono_of(at));
    // The same holds for the way back from a move that was given up. The daemon has stopped what that had started.
    let has_started_elsewhere =
        |run: &RunLedger| directions.iter().any(|other| run.may_have_resized(&Start.in_region(&other.pair.to)));
    let completes_return = own_runs_after(since).any(|run| run.is_superseded() && has_started_elsewhere(&run));
    // A hold or a restarted database shows that the machines have restarted again, so an earlier start counts no longer.
    let lift = own_runs_after(since).find(|run| run.purpose == Purpose::LiftFence).map(|run| now.mono_of(run.started));
    let restarts = Observed::new(inputs, now, *first).sources().filter_map(|source| source.restarted_at);
    let since = restarts.chain(lift).fold(since, Ord::max);
    // A start holds the move for as long as a start takes. An application that crashes at each start keeps that run
    // busy until its timeout, and the customers would wait for it beside a healthy standby.
    let is_overdue = |run: &RunLedger| {
        now.wall.since(run.started) > plan_duration(inputs.ledger, &run.plan).max(first.scenario.confirm_for.get())
    };
    let was_tried = |process: &&Process| {
        let start = start_of(process, &first.pair.from);
        let lane = start.run_key(service);
        let is_operators_try = |run: &RunLedger| {
            run.is_reinstatement() && run.may_have_resized(&start) && (run.ended.is_some() || is_overdue(run))
        };
        last_run_end(inputs, now, &lane) > Some(since)
            || inputs.ledger.active_run_of(&lane).is_some_and(is_overdue)
            || own_runs_after(since).any(|run| is_operators_try(&run))
    };
    if stopped.iter().any(was_tried) {
        return None;
    }
    let is_alone = |process: &&Process| {
        let is_clear = |other: &Direction<'_>| {
            let is_given_up = other.pending(inputs.ledger).is_some_and(|pending| pending.failover.is_some());
            is_given_up
                || is_under_test(inputs, now, *other)
                || runs(inputs, now, service, process, &other.pair.to) == Truth::False
        };
        !process.is_active_only || directions.iter().all(is_clear)
    };
    let is_wanted = is_auto || completes_move || completes_return;
    Some(Repair { part: StrayPart::Process, is_automatic: is_wanted && stopped.iter().all(is_alone) })
}

/// True if the databases in the direction's `from` work, and its application is not meant to: a switchover stops it, or
/// people have sent its clients to a standby that serves them.
pub(crate) fn is_application_excused(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let observed = Observed::new(inputs, now, direction);
    let is_stopping = |run: &RunLedger| {
        run.is_planned_switchover()
            && stops_application(&run.plan)
            && run.may_have_resized(&Stop.in_region(&direction.pair.from))
    };
    (inputs.ledger.active_run_of(direction.service()).is_some_and(is_stopping) || observed.names().is_drained())
        && (observed.source().can_serve() || (observed.source() == Database::Unknown && !observed.is_source_lost()))
}

/// True if another member of a planned switchover has fenced a database of this service, whose own run has yet to get that
/// far. A health check that writes fails from then on. To take that for an outage would abort a healthy move.
pub(crate) fn is_fenced_by_unit(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let (ledger, units, service) = (inputs.ledger, inputs.decider.units(), direction.service());
    let has_fenced = |other: &ServiceName| {
        let run = ledger.active_run_of(other).filter(|run| run.is_planned_switchover() && run.abort.is_none());
        run.is_some_and(RunLedger::has_begun_move) && units.shares_database(service, other)
    };
    ledger.active_run_of(service).is_some_and(|run| run.is_planned_switchover() && !run.has_moved_roles)
        && Observed::new(inputs, now, direction).source() == Database::Fenced
        && units.group_of(service).iter().any(has_fenced)
}

/// True if the application in the direction's `to` should work, and the loss of the active database does not explain
/// that it fails.
pub(super) fn has_standby_application_failed(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let (monitor, observed) = (inputs.monitor, Observed::new(inputs, now, direction));
    let parts = inputs.decider.parts().of(direction.service());
    // It uses the active database over the link that the replication has lost.
    if parts.names.iter().any(|name| name.is_of_database)
        && observed.source().answers()
        && observed.target() == Database::Standby
        && !observed.target_replicates()
    {
        return false;
    }
    let application = parts.applications.get(&direction.pair.to);
    let probes = application.into_iter().filter(|own| own.as_standby == AsStandby::Passes).flat_map(|own| &own.probes);
    let unexplained = probes.filter(|probe| !fails_for_lost_primary(inputs, now, direction.scenario, probe));
    unexplained.filter_map(|probe| monitor.down_since(monitor.index_of(probe)?, now.mono)).any(|since| {
        observed
            .sources()
            .all(|source| !source.is_fenced() && source.last_up > Some(since + fall_budget(&source.settings)))
    })
}

/// Returns whether the service's machines answer in one of the direction's regions.
pub(crate) fn machines(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, region: &RegionName) -> Machines {
    let processes = inputs.decider.parts().of(direction.service()).processes.iter();
    let mut probes = processes.filter_map(|process| inputs.monitor.detector(process.probes.get(region)?)).peekable();
    if !direction.scenario.replication.is_empty() || probes.peek().is_none() {
        Machines::Unobserved
    } else if probes.any(|probe| probe.has_current_facts(now.mono)) {
        Machines::Answer
    } else {
        Machines::Silent
    }
}

/// True if the application in the direction's `to` is down as it should be, in a region that is seen to be there.
pub(crate) fn is_standby_idle(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let (service, to) = (direction.service(), &direction.pair.to);
    let (parts, observed) = (inputs.decider.parts().of(service), Observed::new(inputs, now, direction));
    parts.applications.get(to).is_some_and(|application| application.as_standby == AsStandby::Fails)
        && direction.active_move(inputs.ledger).is_none()
        && (observed.targets().any(|database| database.health() == Some(Health::Up))
            || parts.processes.iter().any(|process| runs(inputs, now, service, process, to) == Truth::False))
}
