//! Authorizes commands against the current state. An operator who may not let the daemon act may not remove what
//! prevents it from acting either.

use crate::decide::context::Inputs;
use crate::decide::guards::admit::NotAdmitted;
use crate::decide::policy::daemon_mode;
use crate::engine::commands::access::two_person_rule::{ChangeRequest, collect_approval};
use crate::engine::commands::maintenance::shortened_window;
use crate::event::permissions::{Authorized, Caller};
use crate::event::{Answer, OperatorCommand, Refusal};
use crate::journal::queries::has_approval_request;
use crate::journal::state::ledger::Ledger;
use crate::model::access::{Role, is_same_person};
use crate::model::{EffectKind, JournalEntry, Mode, Now, OnNoAnswer, RunId, ScenarioSettings, Settings};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::wording::commands::{AutonomyIncrease, Change, DaemonAnswer, RunsInAlertOnly};

/// Ranks how readily a scenario acts without an approval. 0 means never.
fn autonomy(scenario: &ScenarioSettings, daemon: Mode) -> u8 {
    match daemon.max(scenario.mode) {
        _ if scenario.plan.is_none() => 0,
        Mode::Auto => 2,
        Mode::Approve if scenario.on_no_answer == OnNoAnswer::Failover => 1,
        Mode::Approve | Mode::AlertOnly => 0,
    }
}

/// Authorizes a command. Returns `Ok(Err)` if another approver must repeat it.
///
/// # Errors
/// Fails if the caller's role is insufficient.
pub(crate) fn authorize<'a>(
    cx: &mut RunContext<'_>,
    now: Now,
    caller: Caller<'a>,
    command: &OperatorCommand,
) -> Result<Result<Authorized<'a>, Answer>, Refusal> {
    let window = shortened_window(cx, now, caller.by, command);
    let increase = autonomy_increase(cx.settings, cx.journal.ledger(), caller.by, command)
        .or_else(|| window.as_ref().map(|window| AutonomyIncrease::EndsWindow { window }))
        .map(|increase| increase.to_string());
    let caller = Authorized::check(caller, command, increase.as_deref())?;
    let required = approvers_for_autonomy(cx.inputs(), caller.name(), command);
    let change = ChangeRequest { required_approvers: required, what: Change::ActWithoutApproval, plan: None };
    Ok(collect_approval(cx, now, caller, &change, command)?.map(|_| caller))
}

/// Returns the reason that the command could lead to an unapproved action, or `None` if it cannot.
fn autonomy_increase<'a>(
    settings: &Settings,
    ledger: &'a Ledger,
    by: &str,
    command: &'a OperatorCommand,
) -> Option<AutonomyIncrease<'a>> {
    match command {
        OperatorCommand::Mode { mode } => {
            let (requested, current) = (mode.unwrap_or(settings.mode), daemon_mode(settings, ledger));
            (requested < current).then_some(AutonomyIncrease::LaxerMode { requested, current })
        }
        OperatorCommand::Resume => {
            let paused_by = ledger.paused.as_ref().filter(|paused_by| !is_same_person(paused_by, by))?;
            let mode = daemon_mode(settings, ledger);
            let acts = settings.scenarios.iter().any(|scenario| autonomy(scenario, mode) > 0);
            let acts = acts || ledger.active_runs().next().is_some();
            acts.then_some(AutonomyIncrease::EndsPause { by: paused_by })
        }
        OperatorCommand::TokenCreate { role: Role::Approver, .. } => Some(AutonomyIncrease::ApproverToken),
        OperatorCommand::ResumeRun { run } => paused_by_other(ledger, by, run),
        OperatorCommand::ResumeRuns { runs } => runs.iter().find_map(|run| paused_by_other(ledger, by, run)),
        _ => None,
    }
}

fn paused_by_other<'a>(ledger: &'a Ledger, by: &str, run: &'a RunId) -> Option<AutonomyIncrease<'a>> {
    let paused_by = ledger.runs.get(run)?.paused.as_ref().filter(|paused_by| !is_same_person(paused_by, by))?;
    Some(AutonomyIncrease::EndsPauseOfRun { by: paused_by, run })
}

/// Returns the number of approvers required to let scenarios act without an approval, or sooner than they do now.
fn approvers_for_autonomy(inputs: Inputs<'_>, by: &str, command: &OperatorCommand) -> u32 {
    let current = daemon_mode(inputs.settings, inputs.ledger);
    let (requested, is_paused_by_other) = match command {
        OperatorCommand::Mode { mode } => (mode.unwrap_or(inputs.settings.mode), false),
        OperatorCommand::Resume => {
            (current, inputs.ledger.paused.as_ref().is_some_and(|paused_by| !is_same_person(paused_by, by)))
        }
        _ => return 1,
    };
    let affected = inputs.settings.scenarios.iter().filter(|scenario| {
        let before = if is_paused_by_other { 0 } else { autonomy(scenario, current) };
        autonomy(scenario, requested) > before
    });
    affected.map(|scenario| inputs.decider.required_approvals(scenario)).max().unwrap_or(1)
}

pub(crate) fn set_mode(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    mode: Option<Mode>,
) -> Result<Answer, Refusal> {
    if cx.status.has_alert_only_flag && mode.is_some_and(|mode| mode != Mode::AlertOnly) {
        return Err(NotAdmitted::AlertOnlyFlag.into());
    }
    // An operator's choice must not override a configuration that later becomes more conservative.
    let bound = by.role() < Role::Approver && mode.is_some_and(|mode| mode >= cx.settings.mode);
    cx.commit_or_refuse(now, JournalEntry::ModeSet { mode, by: by.to_string(), bound })?;
    let ledger = cx.journal.ledger();
    let (mut unapproved, mut runs) = (Vec::new(), RunsInAlertOnly::default());
    match daemon_mode(cx.settings, ledger) {
        Mode::Auto => {
            let open = ledger
                .open_incidents()
                .filter(|incident| has_approval_request(cx.settings, ledger, incident) && incident.answered.is_none());
            unapproved.extend(open.map(|incident| incident.id.as_str()));
        }
        Mode::Approve => {}
        Mode::AlertOnly => runs = runs_in_alert_only(ledger),
    }
    Ok(Answer::new(DaemonAnswer::ModeSet { mode, configured: cx.settings.mode, unapproved: &unapproved, runs: &runs }))
}

fn runs_in_alert_only(ledger: &Ledger) -> RunsInAlertOnly<'_> {
    let (mut stopping, mut continuing) = (Vec::new(), Vec::new());
    for run in ledger.active_runs() {
        let effects = [EffectKind::Fence, EffectKind::Promote, EffectKind::Route];
        let has_move = effects.into_iter().any(|effect| run.steps_with(effect).next().is_some());
        if has_move && !run.has_begun_move() && !run.is_drill() && run.abort.is_none() {
            stopping.push(run.id.as_str());
        } else {
            continuing.push(run.id.as_str());
        }
    }
    RunsInAlertOnly { stopping, continuing }
}
