//! Starts runs, and resumes those that an earlier process or leader left.

use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Admitted, Occasion, Request, admit};
use crate::decide::outage_start::start_of_outage;
use crate::decide::placement::observe::control::take_control;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::fault::lossless_plan;
use crate::decide::placement::observe::parts::machines;
use crate::decide::placement::operation::PreparedRun;
use crate::decide::placement::service_state::{Database, Machines, Traffic};
use crate::decide::regions::all_active::{open_healthy_regions, size_for_load};
use crate::decide::regions::enlist::enlist_services;
use crate::decide::regions::stored::{Direction, is_standby_run};
use crate::journal::state::incident::Incident;
use crate::journal::state::run::StepState;
use crate::journal::writer::nothing_depends_on;
use crate::model::text::without_output;
use crate::model::{
    AbortCause, Arguments, Importance, JournalEntry, NoticeKind, Now, Plan, Purpose, RunId, RunKind, ScenarioSettings,
};
use crate::notify::context::Emitter;
use crate::plan::backup::BackupPlan;
use crate::plan::edit::bind_plan;
use crate::plan::moves::{moves, preparations};
use crate::plan::router_check::{checks_of, insert_router_checks};
use crate::run::abandon::abandon;
use crate::run::context::RunContext;
use crate::run::drills::lifecycle::preempt_drill;
use crate::run::guards::precheck::begin_precheck;
use crate::run::state::activity::Activity;
use crate::run::state::driver::Driver;
use crate::run::state::precheck::Precheck;
use crate::run::steps::call::abandon_calls;
use crate::run::steps::delegate::delegated_steps;
use crate::run::steps::end::stop_of;
use crate::run::title::step_title;
use crate::wording::RunFact;
use crate::wording::drills::DrillInterruption;
use crate::wording::endings::AbortReason;
use crate::wording::names::{Generated, plan_phrase};

/// A run to be started, with its parameters filled in.
pub(crate) struct NewRun<'a> {
    pub(crate) scenario: &'a ScenarioSettings,
    pub(crate) incident: Option<&'a Incident>,
    pub(crate) purpose: Purpose,
    pub(crate) plan: Plan,
    pub(crate) kind: RunKind,
}

/// Starts the plan of a scenario, or the switchover that takes its place.
pub(crate) fn start_run(
    cx: &mut RunContext<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    incident: Option<&Incident>,
    purpose: Purpose,
) -> Option<RunId> {
    let admitted = admit(cx.inputs(), now, Request::new(Occasion::Outage, scenario)).ok()?;
    if let Some(plan) = lossless_plan(cx.inputs(), now, cx.decider.scenario_index(&scenario.name)?) {
        return start_plan(cx, now, admitted, NewRun { scenario, incident, purpose, plan, kind: RunKind::Graceful });
    }
    // `check` allows a scenario to name only plans whose parameters have defaults.
    let plan = bind_plan(cx.settings, scenario.plan.as_ref(), &Arguments::new())?;
    start_plan(cx, now, admitted, NewRun { scenario, incident, purpose, plan, kind: RunKind::Ungraceful })
}

pub(crate) fn start_prepared(cx: &mut RunContext<'_>, now: Now, run: PreparedRun) -> Option<RunId> {
    let PreparedRun { admitted, scenario, incident, purpose, plan, kind } = run;
    start_plan(cx, now, admitted, NewRun { scenario: &scenario, incident: incident.as_ref(), purpose, plan, kind })
}

/// Starts a run.
pub(crate) fn start_plan(cx: &mut RunContext<'_>, now: Now, admitted: Admitted, new: NewRun<'_>) -> Option<RunId> {
    let NewRun { scenario, incident, purpose, plan, kind } = new;
    let mut plan = size_for_load(cx.inputs(), now, scenario, &plan).unwrap_or(plan);
    if admitted.leads() {
        open_healthy_regions(cx.inputs(), now, scenario, &mut plan);
    }
    let direction = Direction::named(cx.settings, cx.inputs(), &scenario.name);
    if admitted.moves() && direction.is_some_and(|direction| may_cut_off_clients(cx.inputs(), now, direction, &plan)) {
        let checks = checks_of(cx.runs.facts(), &plan);
        insert_router_checks(&mut plan, checks);
    }
    if let Some(direction) = direction.filter(|_| admitted.takes_control()) {
        let others = if admitted.leads() { direction.moving_along(cx.settings, cx.inputs()) } else { Vec::new() };
        if !others.into_iter().chain([direction]).all(|member| take_control(&mut cx.decide_context(), now, member)) {
            return None;
        }
    }
    if let Some(direction) = direction
        && moves(&plan).next().is_some()
        && !matches!(purpose, Purpose::Drill { .. })
    {
        cancel_fence(cx, now, direction);
    }
    let outage_start = match incident {
        Some(incident) => incident.outage_start,
        None => start_of_outage(cx.inputs(), now, scenario).map_or(now.wall, |at| now.wall_of(at)),
    };
    let predicted = cx.monitor.predicted_loss(scenario, now.mono).ok().flatten().map(|(loss, _)| loss);
    let predicted_writes = cx.monitor.predicted_writes(scenario, now.mono);
    let run = cx.journal.ledger().next_run(now.wall);
    let needs_precheck = !purpose.is_manual();
    let is_drill = matches!(purpose, Purpose::Drill { .. });
    if !is_drill {
        preempt_drill(cx, now, DrillInterruption::RunStarts { label: scenario.label() });
    }
    let entry = JournalEntry::RunStarted {
        run: run.clone(),
        incident: incident.map(|incident| incident.id.clone()),
        scenario: scenario.name.clone(),
        service: scenario.service.clone(),
        epoch: cx.journal.ledger().epoch.next(),
        purpose: purpose.clone(),
        votes: cx.monitor.evidence(&scenario.when, now),
        outage_start,
        rto: scenario.rto,
        predicted_loss: predicted,
        predicted_writes,
        replication: cx.monitor.replication_evidence(scenario, now),
        plan_hash: plan.hash(),
        plan: Box::new(plan),
        run_kind: kind,
    };
    if !cx.commit(now, entry) {
        return None;
    }
    add_driver(cx, now, &run, needs_precheck);
    if admitted.leads()
        && let Some(direction) = direction
    {
        let others = direction.moving_along(cx.settings, cx.inputs());
        enlist_services(&mut cx.decide_context(), now, &others, &run);
    }
    if is_drill {
        let subject = RunFact::Started { procedure: None, purpose: &purpose, is_lossless: false }.of(&run);
        cx.notify_run(now, NoticeKind::Drill, Importance::Info, &run, subject);
        return Some(run);
    }
    if purpose.is_background() {
        return Some(run);
    }
    let started = cx.journal.run(&run);
    let (scenario, plan) = (&started.scenario, &started.plan.name);
    let procedure = Generated::of_run(scenario, plan).map(|_| plan_phrase(scenario, plan));
    let subject = RunFact::Started {
        procedure: procedure.as_deref(),
        purpose: &purpose,
        is_lossless: started.is_outage_switchover(),
    }
    .of(&run);
    let is_routine = started.is_planned_switchover()
        || purpose.is_automatic_failback()
        || BackupPlan::of(&started.plan).is_some()
        || started.is_own_reinstatement()
        || is_standby_run(cx.inputs(), started)
        || cx.journal.ledger().lead_of(started).is_some();
    cx.notify_run(
        now,
        NoticeKind::RunStarted,
        if is_routine { Importance::Info } else { Importance::Page },
        &run,
        subject,
    );
    Some(run)
}

/// Ends a fence of the direction's `to`, which is to serve. The new run's step on that server waits for the call in
/// flight, and then observes what the fence has done.
fn cancel_fence(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) {
    let fence = cx.journal.ledger().active_run_of(&direction.fence_lane()).filter(|run| run.abort.is_none());
    if let Some(id) = fence.map(|run| run.id.clone()) {
        let reason =
            AbortReason::RegionIsToServe { service: direction.service(), region: &direction.pair.to }.to_string();
        nothing_depends_on(abandon(cx, now, &id, AbortCause::GaveWay { reason }));
    }
}

/// True if the database or the process that a move leaves may work and have the clients, now or by the time that the
/// move interrupts them.
fn may_cut_off_clients(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, plan: &Plan) -> bool {
    let observed = evidence(inputs, now, direction);
    let is_interruption_late = || !preparations(plan).is_empty();
    let may_work = match observed.source {
        _ if observed.is_source_lost => is_interruption_late(),
        Database::Absent => machines(inputs, now, direction, &direction.pair.from) == Machines::Answer,
        source => matches!(source, Database::Writable | Database::Unspecified | Database::Unknown),
    };
    may_work && observed.source_traffic != Traffic::Elsewhere
}

/// Resumes the runs that the previous process or leader left. Their in-flight calls have unknown outcomes.
pub(crate) fn recover_runs(cx: &mut RunContext<'_>, now: Now, reason: &str) {
    let active: Vec<RunId> = cx.journal.ledger().active_runs().map(|run| run.id.clone()).collect();
    for run in active {
        abandon_calls(cx, now, &run, reason);
        recover_run(cx, now, &run);
    }
}

fn recover_run(cx: &mut RunContext<'_>, now: Now, run: &RunId) {
    let run = cx.journal.run(run);
    let needs_precheck = !run.has_changes() && !run.purpose.is_manual();
    let id = run.id.clone();
    add_driver(cx, now, &id, needs_precheck);
    let run = cx.journal.run(&id);
    let stopped = run.step_indexes().find_map(|index| {
        let StepState::Parked { reason } = &run.steps[index].state else { return None };
        let stop = stop_of(cx.inputs(), now, run, cx.runs.drivers.last()?, index, without_output(reason));
        Some(RunFact::StoppedAfterRestart { step: &step_title(run, index), stop: &stop }.of(&id))
    });
    // A run that continues needs no operator, and a daemon in a restart loop must not page each time.
    let (kind, importance, subject) = match stopped {
        Some(stopped) => (NoticeKind::RunParked, Importance::Page, stopped),
        None => (NoticeKind::RunStarted, Importance::Info, RunFact::ContinuesAfterRestart.of(&id)),
    };
    // A `wait` continues from where the former leader was.
    let activities = cx.runs.drivers.last_mut().into_iter().flat_map(|driver| &mut driver.steps);
    for (activity, step) in activities.zip(&cx.journal.run(&id).plan.steps) {
        activity.started = cx.journal.times().waits_since(&id, &step.name);
    }
    cx.notify_run(now, kind, importance, &id, subject);
}

fn add_driver(cx: &mut RunContext<'_>, now: Now, run: &RunId, needs_precheck: bool) {
    let run = cx.journal.run(run);
    let (id, count, scenario) = (run.id.clone(), run.steps.len(), run.scenario.clone());
    let delegated = delegated_steps(cx.inputs(), cx.runs.facts(), run);
    let shared = cx.runs.register_shared_steps(cx.journal.ledger(), run, &delegated);
    let mut gates = crate::plan::moves::gates(&run.plan);
    // The lead passes the precheck and these gates for all services of its database.
    delegated.iter().for_each(|shared| gates[shared.step] = None);
    let needs_precheck = needs_precheck && cx.journal.ledger().lead_of(run).is_none();
    let precheck = if needs_precheck { begin_precheck(cx, now, &scenario) } else { Precheck::Open };
    cx.runs.drivers.push(Driver {
        shared,
        delegated,
        gates,
        ..Driver::new(id, precheck, vec![Activity::idle(); count])
    });
}
