//! The commands that start and end maintenance windows.

use crate::event::permissions::Authorized;
use crate::event::{Answer, OperatorCommand, Refusal};
use crate::journal::state::ledger::Ledger;
use crate::model::access::{Role, is_same_person};
use crate::model::{
    HumanDuration, JournalEntry, JournalFormat, MAX_MAINTENANCE, MaintenanceScope, MaintenanceWindow, Now, Settings,
    text,
};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::wording::commands::{MaintenanceAnswer, MaintenanceRefusal};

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
        return Err(Refusal::new(MaintenanceRefusal::InvalidDuration { duration }));
    }
    if reason.is_some_and(|reason| reason.chars().count() > MAX_REASON) {
        return Err(Refusal::new(MaintenanceRefusal::LongReason { limit: MAX_REASON }));
    }
    if open_windows(cx.settings, cx.journal.ledger(), now).len() >= MAX_WINDOWS {
        return Err(Refusal::new(MaintenanceRefusal::TooManyWindows { limit: MAX_WINDOWS }));
    }
    let reason = reason.map(|reason| text::escape_line(reason).into_owned());
    let window =
        MaintenanceWindow { scope, start: now.wall, end: now.wall + duration.get(), by: by.to_string(), reason };
    let active = cx.journal.ledger().active_runs().find(|run| window.scope.has_service(&run.service));
    let answer = Answer::new(MaintenanceAnswer::Started { window: &window, active_run: active.map(|run| &run.id) });
    cx.commit_or_refuse(
        now,
        JournalEntry::MaintenanceStarted { by: by.name().to_owned(), window, own_only: is_own_only(by) },
    )?;
    Ok(answer)
}

pub(crate) fn end_maintenance(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    scope: MaintenanceScope,
) -> Result<Answer, Refusal> {
    let (ended, others): (Vec<_>, Vec<_>) =
        open_windows(cx.settings, cx.journal.ledger(), now).into_iter().partition(|window| {
            window.scope.is_within(&scope) && (!is_own_only(by) || is_same_person(&window.by, by.identity()))
        });
    if ended.is_empty() {
        return Err(Refusal::new(MaintenanceRefusal::NoWindow { scope: &scope, open: &others }));
    }
    let answer = Answer::new(MaintenanceAnswer::Ended { scope: &scope, open: &others });
    cx.commit_or_refuse(
        now,
        JournalEntry::MaintenanceEnded { by: by.name().to_owned(), scope, own_only: is_own_only(by) },
    )?;
    Ok(answer)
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
        false => Ok(Answer::new(MaintenanceAnswer::StillOpen { resumed: &resumed.text, open: &windows })),
    }
}

/// Only an approver replaces or ends the windows of other people.
fn is_own_only(by: Authorized<'_>) -> bool {
    by.role() < Role::Approver
}

/// Returns an open window that somebody else set, and that the command is meant to end or shorten.
pub(crate) fn shortened_window(
    cx: &RunContext<'_>,
    now: Now,
    by: &str,
    command: &OperatorCommand,
) -> Option<MaintenanceWindow> {
    // The earlier formats keep one window for each scope.
    let keeps_others = cx.journal.format(cx.status) == JournalFormat::Typed;
    let is_shortened = |window: &&MaintenanceWindow| match command {
        OperatorCommand::Resume => window.scope.is_everything(),
        OperatorCommand::EndMaintenance { scope } => window.scope.is_within(scope),
        OperatorCommand::StartMaintenance { scope, duration, .. } => {
            window.scope == *scope && (now.wall + duration.get() < window.end || !keeps_others)
        }
        _ => false,
    };
    let shortened = cx.notifier.maintenance.windows().iter().filter(is_shortened);
    let (own, others): (Vec<_>, Vec<_>) = shortened.partition(|window| is_same_person(&window.by, by));
    if keeps_others && !own.is_empty() { None } else { others.into_iter().next().cloned() }
}

fn open_windows(settings: &Settings, ledger: &Ledger, now: Now) -> Vec<MaintenanceWindow> {
    ledger.maintenance.open_windows(&settings.maintenance, now.wall)
}

fn validate_scope(settings: &Settings, scope: &MaintenanceScope) -> Result<(), Refusal> {
    let mut unknown = scope.services.clone();
    for scenario in &settings.scenarios {
        unknown.remove(&scenario.service);
    }
    if let Some(service) = unknown.first() {
        return Err(Refusal::new(MaintenanceRefusal::NoService { service }));
    }
    match scope.probes.iter().find(|probe| settings.probe(probe).is_none()) {
        Some(probe) => Err(Refusal::new(MaintenanceRefusal::NoProbe { probe })),
        None => Ok(()),
    }
}
