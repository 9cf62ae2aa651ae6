//! Authorizes commands against the current state. An operator who may not let the daemon act may not remove what
//! prevents it from acting either.

use crate::decide::context::Inputs;
use crate::decide::policy::daemon_mode;
use crate::engine::commands::access::two_person_rule::{ChangeRequest, collect_approval};
use crate::engine::commands::maintenance::shortened_window;
use crate::event::permissions::{Authorized, Caller};
use crate::event::{Answer, Command, Refusal};
use crate::journal::queries::has_approval_request;
use crate::journal::state::ledger::Ledger;
use crate::model::access::{Role, is_same_person};
use crate::model::{EffectKind, JournalEntry, Mode, Now, OnNoAnswer, RunId, ScenarioSettings, Settings};
use crate::notify::context::Emitter;
use crate::report::request_text::list_names;
use crate::run::context::RunContext;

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
    command: &Command,
) -> Result<Result<Authorized<'a>, Answer>, Refusal> {
    let increase = autonomy_increase(cx.settings, cx.journal.ledger(), caller.by, command).or_else(|| {
        shortened_window(cx.inputs(), now, caller.by, command).map(|window| format!("it ends the {window}"))
    });
    let caller = Authorized::check(caller, command, increase.as_deref())?;
    let required = approvers_for_autonomy(cx.inputs(), caller.name(), command);
    let change = ChangeRequest {
        required_approvers: required,
        description: "that the daemon acts without approval".to_owned(),
        plan: None,
    };
    Ok(collect_approval(cx, now, caller, &change, command)?.map(|_| caller))
}

/// Returns the reason that the command could lead to an unapproved action, or `None` if it cannot.
fn autonomy_increase(settings: &Settings, ledger: &Ledger, by: &str, command: &Command) -> Option<String> {
    match command {
        Command::Mode { mode } => {
            let (requested, current) = (mode.unwrap_or(settings.mode), daemon_mode(settings, ledger));
            (requested < current).then(|| format!("mode {requested} is less strict than {current}, which is in force"))
        }
        Command::Resume => {
            let paused_by = ledger.paused.as_ref().filter(|paused_by| !is_same_person(paused_by, by))?;
            let mode = daemon_mode(settings, ledger);
            let acts = settings.scenarios.iter().any(|scenario| autonomy(scenario, mode) > 0);
            let acts = acts || ledger.active_runs().next().is_some();
            acts.then(|| format!("{paused_by} paused, and without the pause the daemon may act by itself"))
        }
        Command::TokenCreate { role: Role::Approver, .. } => Some("the token is for an approver".to_owned()),
        Command::ResumeRun { run } => paused_by_other(ledger, by, run),
        Command::ResumeRuns { runs } => runs.iter().find_map(|run| paused_by_other(ledger, by, run)),
        _ => None,
    }
}

fn paused_by_other(ledger: &Ledger, by: &str, run: &RunId) -> Option<String> {
    let paused_by = ledger.runs.get(run)?.paused.as_ref().filter(|paused_by| !is_same_person(paused_by, by))?;
    Some(format!("{paused_by} paused run {run}"))
}

/// Returns the number of approvers required to let scenarios act without an approval, or sooner than they do now.
fn approvers_for_autonomy(inputs: Inputs<'_>, by: &str, command: &Command) -> u32 {
    let current = daemon_mode(inputs.settings, inputs.ledger);
    let (requested, is_paused_by_other) = match command {
        Command::Mode { mode } => (mode.unwrap_or(inputs.settings.mode), false),
        Command::Resume => {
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
    // An operator's choice must not override a configuration that later becomes more conservative.
    let bound = by.role() < Role::Approver && mode.is_some_and(|mode| mode >= cx.settings.mode);
    cx.commit_or_refuse(now, JournalEntry::ModeSet { mode, by: by.to_string(), bound })?;
    let mut text = match mode {
        Some(mode) => {
            format!("mode is {mode} until it is set again; a scenario's own mode can only be stricter")
        }
        None => format!("mode is the configuration's again: {}", cx.settings.mode),
    };
    let open = cx.journal.ledger().open_incidents();
    let open = open.filter(|incident| {
        has_approval_request(cx.settings, cx.journal.ledger(), incident) && incident.answered.is_none()
    });
    let open: Vec<&str> = open.map(|incident| incident.id.as_str()).collect();
    if !open.is_empty() && daemon_mode(cx.settings, cx.journal.ledger()) == Mode::Auto {
        text.push_str(&format!("; this does not approve an open request: failoverd approve {}", open.join(", ")));
    }
    if daemon_mode(cx.settings, cx.journal.ledger()) == Mode::AlertOnly {
        text.push_str(&describe_active_runs(cx.journal.ledger()));
    }
    Ok(Answer::new(text))
}

/// Describes what mode alert-only does to the active runs, in lines that follow the answer.
fn describe_active_runs(ledger: &Ledger) -> String {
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
    let mut text = String::new();
    if !stopping.is_empty() {
        text.push_str(&format!(
            "\nRuns that stop before they fence, promote or route: {}",
            list_names(stopping.into_iter())
        ));
    }
    if !continuing.is_empty() {
        text.push_str(&format!("\nRuns that have begun and continue: {}", list_names(continuing.into_iter())));
    }
    if !text.is_empty() {
        text.push_str("\n`failoverd abort --all` ends those that are not past their point of no return");
    }
    text
}
