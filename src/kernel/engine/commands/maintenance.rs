//! The commands that start and end maintenance windows.

use crate::decide::context::Inputs;
use crate::event::permissions::Authorized;
use crate::event::{Answer, Command, Refusal, RefusalCode, refuse};
use crate::journal::state::ledger::Ledger;
use crate::model::access::is_same_person;
use crate::model::{
    HumanDuration, JournalEntry, MAX_MAINTENANCE, MaintenanceScope, MaintenanceWindow, Now, Settings, text,
};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;

/// Maximum number of windows that are open at once.
const MAX_WINDOWS: usize = 1_000;
/// Maximum length of a reason, in characters.
const MAX_REASON: usize = 500;

pub(crate) fn start_maintenance(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    scope: MaintenanceScope,
    duration: HumanDuration,
    reason: Option<&str>,
) -> Result<Answer, Refusal> {
    validate_scope(cx.settings, &scope)?;
    if duration.get().is_zero() || duration > MAX_MAINTENANCE {
        let message = format!("a maintenance window lasts more than 0s and at most 30d, not {duration}");
        return Err(refuse(RefusalCode::BadTime, message));
    }
    if reason.is_some_and(|reason| reason.chars().count() > MAX_REASON) {
        return Err(refuse(RefusalCode::BadText, format!("the reason is longer than {MAX_REASON} characters")));
    }
    if open_windows(cx.settings, cx.journal.ledger(), now).len() >= MAX_WINDOWS {
        let message = format!("{MAX_WINDOWS} maintenance windows are open: end some, or name several services in one");
        return Err(refuse(RefusalCode::NotNow, message));
    }
    let reason = reason.map(|reason| text::escape_line(reason).into_owned());
    let window =
        MaintenanceWindow { scope, start: now.wall, end: now.wall + duration.get(), by: by.to_string(), reason };
    let mut answer = format!(
        "{window}. Its failures neither page nor fail over. To end it early: `{}`",
        window.scope.resume_command()
    );
    if let Some(run) = cx.journal.ledger().active_runs().find(|run| window.scope.has_service(&run.service)) {
        answer.push_str(&format!(". Run {0} continues; to pause it: `failoverd pause --run {0}`", run.id));
    }
    cx.commit_or_refuse(now, JournalEntry::MaintenanceStarted { by: by.name().to_owned(), window })?;
    Ok(Answer::new(answer))
}

pub(crate) fn end_maintenance(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    scope: MaintenanceScope,
) -> Result<Answer, Refusal> {
    let (ended, others): (Vec<_>, Vec<_>) = open_windows(cx.settings, cx.journal.ledger(), now)
        .into_iter()
        .partition(|window| window.scope.is_within(&scope));
    if ended.is_empty() {
        let message = format!("no maintenance window is limited to {scope}{}", describe_open(&others));
        return Err(refuse(RefusalCode::NotFound, message));
    }
    let answer = format!("maintenance of {scope} ended{}", describe_open(&others));
    cx.commit_or_refuse(now, JournalEntry::MaintenanceEnded { by: by.name().to_owned(), scope })?;
    Ok(Answer::new(answer))
}

/// Ends the daemon-wide windows together with a pause, and extends the answer to that.
pub(crate) fn resume_everything(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    resumed: Answer,
) -> Result<Answer, Refusal> {
    let windows = open_windows(cx.settings, cx.journal.ledger(), now);
    match windows.iter().any(|window| window.scope.is_everything()) {
        true => end_maintenance(cx, now, by, MaintenanceScope::default()),
        false => Ok(Answer::new(resumed.text + &describe_open(&windows))),
    }
}

/// Returns an open window that somebody else set, and that the command would end or shorten.
pub(crate) fn shortened_window(inputs: Inputs<'_>, now: Now, by: &str, command: &Command) -> Option<MaintenanceWindow> {
    let is_shortened = |window: &MaintenanceWindow| match command {
        Command::Resume => window.scope.is_everything(),
        Command::EndMaintenance { scope } => window.scope.is_within(scope),
        Command::StartMaintenance { scope, duration, .. } => {
            window.scope == *scope && now.wall + duration.get() < window.end
        }
        _ => false,
    };
    let mut windows = inputs.notifier.maintenance.windows().iter();
    windows.find(|window| is_shortened(window) && !is_same_person(&window.by, by)).cloned()
}

fn open_windows(settings: &Settings, ledger: &Ledger, now: Now) -> Vec<MaintenanceWindow> {
    ledger.maintenance.open_windows(&settings.maintenance, now.wall)
}

fn describe_open(windows: &[MaintenanceWindow]) -> String {
    let Some(first) = windows.first() else { return String::new() };
    let more = if windows.len() > 1 { format!(", and {} more", windows.len() - 1) } else { String::new() };
    format!(". Still open: {first} (to end it: `{}`){more}", first.scope.resume_command())
}

fn validate_scope(settings: &Settings, scope: &MaintenanceScope) -> Result<(), Refusal> {
    let mut unknown = scope.services.clone();
    for scenario in &settings.scenarios {
        unknown.remove(&scenario.service);
    }
    if let Some(service) = unknown.first() {
        return Err(refuse(RefusalCode::NotFound, format!("there is no service `{service}`: see `failoverd status`")));
    }
    match scope.probes.iter().find(|probe| settings.probe(probe).is_none()) {
        Some(probe) => {
            Err(refuse(RefusalCode::NotFound, format!("there is no probe `{probe}`: see `failoverd status`")))
        }
        None => Ok(()),
    }
}
