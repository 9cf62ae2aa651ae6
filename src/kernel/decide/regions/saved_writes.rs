//! Lists and reports what a fence or a reprotect has saved of the writes that only the overwritten region had.

use crate::decide::context::DecideContext;
use crate::decide::regions::stored::Direction;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::response::saved_copy::SavedCopy;
use crate::model::{Importance, Notice, NoticeKind, Now, RunId, StepEnd};
use crate::notify::context::Emitter;
use crate::wording::ServiceFact;
use crate::wording::loss::{OwnWrites, WritesFinding, WritesReport};

/// The step output that says how many writes only the former primary had.
const STRANDED_OUTPUT: &str = "stranded";
/// The step output that says where those writes were saved.
const SAVED_TO_OUTPUT: &str = "saved_to";
/// The step outputs with the size of that copy, and the daemon's host if it is there.
const SAVED_BYTES_OUTPUT: &str = "saved_bytes";
const SAVED_ON_OUTPUT: &str = "saved_on";
/// The number of copies that are listed for a service. Reports name the older ones.
const MAX_SAVED_COPIES: usize = 20;
/// The step output with a further sentence about them, such as the command that opens the saved copy.
const NOTE_OUTPUT: &str = "note";
/// The step output that says what a reprotect has left for an operator, such as a server to remove.
const FOLLOW_UP_OUTPUT: &str = "follow_up";

/// Lists the copies that a run has saved, and pages about their writes. With `must_have_saved`, it also pages if the run
/// could not tell whether there were any.
pub(super) fn report_saved_writes(
    cx: &mut DecideContext<'_>,
    now: Now,
    direction: Direction<'_>,
    run: &RunId,
    saved: Option<&SavedWrites>,
    must_have_saved: bool,
) {
    let Some(SavedWrites { report, has_writes, copies }) = saved else {
        if must_have_saved {
            page_about_leftovers(cx, now, direction, run, &ServiceFact::WritesErased { region: &direction.pair.to });
        }
        return;
    };
    // A fence since the last move has paged about the same writes.
    let roles = direction.roles(cx.journal.ledger());
    let has_paged = roles.saved_copies.iter().any(|copy| {
        let is_fence = cx.journal.ledger().runs.get(&copy.run).is_some_and(|run| !run.is_reprotect());
        is_fence && copy.region == direction.pair.to && Some(copy.saved_at) >= roles.moved_at
    });
    list_copies(cx, now, direction, copies.clone());
    if *has_writes && !has_paged {
        page_about_leftovers(cx, now, direction, run, &ServiceFact::WritesSaved { report, run });
    }
}

/// Pages about what a reprotect has left for an operator.
pub(super) fn page_about_leftovers(
    cx: &mut DecideContext<'_>,
    now: Now,
    direction: Direction<'_>,
    run: &RunId,
    fact: &ServiceFact<'_>,
) {
    let subject = fact.of(direction.service().as_str());
    let (kind, scenario) = (NoticeKind::Protection, direction.scenario);
    let is_silenced = cx.notifier.maintenance.silences(kind, &scenario.name);
    let importance = if is_silenced { Importance::Info } else { Importance::Page };
    let notice = cx.notice(now, kind, importance, None, subject).about_scenario(&scenario.name, &scenario.severity);
    // This page has an alert of its own, because that of the run ends with it.
    let alert = notice.alert();
    cx.effects.notify(Notice { run: Some(run.clone()), ..notice }.with_alert(alert));
}

/// Adds copies to the list of the service. A later step may report the same one again.
fn list_copies(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>, copies: Vec<SavedCopy>) {
    for copy in copies {
        let listed = direction.roles(cx.journal.ledger()).saved_copies;
        if listed.iter().any(|other| other.place == copy.place && other.region == copy.region) {
            continue;
        }
        direction.update_roles(cx, now, |roles| {
            roles.saved_copies.push(copy);
            let excess = roles.saved_copies.len().saturating_sub(MAX_SAVED_COPIES);
            roles.saved_copies.drain(..excess);
        });
    }
}

pub(super) fn follow_ups(run: &RunLedger) -> Vec<String> {
    let outputs = run.steps.iter().filter_map(|step| match &step.state {
        StepState::Ended(StepEnd::Done { outputs, .. }) => outputs.get(FOLLOW_UP_OUTPUT).cloned(),
        _ => None,
    });
    let mut follow_ups: Vec<String> = outputs.collect();
    // A step that gathers others repeats their outputs.
    follow_ups.dedup();
    follow_ups
}

/// The writes that a reprotect found only in the region that it overwrote.
pub(super) struct SavedWrites {
    pub(super) report: WritesReport,
    /// True if a step counted any.
    has_writes: bool,
    copies: Vec<SavedCopy>,
}

impl SavedWrites {
    /// Returns `None` if no step reported a count or a location.
    pub(super) fn from_run(direction: Direction<'_>, run: &RunLedger) -> Option<Self> {
        let to = &direction.pair.to;
        let (mut findings, mut has_writes, mut copies) = (Vec::new(), false, Vec::<SavedCopy>::new());
        for step in &run.steps {
            let StepState::Ended(StepEnd::Done { outputs, .. }) = &step.state else { continue };
            let output = |name: &str| outputs.get(name).filter(|value| !value.is_empty());
            let count = output(STRANDED_OUTPUT).filter(|count| count.split_whitespace().next() != Some("0"));
            has_writes |= count.is_some();
            let copy = output(SAVED_TO_OUTPUT).map(|place| {
                let (service, saved_at) = (direction.service().clone(), step.changed.unwrap_or(run.started));
                let mut copy = SavedCopy::new(service, to.clone(), place.clone(), saved_at, run.id.clone());
                copy.host = output(SAVED_ON_OUTPUT).cloned();
                copy.bytes = output(SAVED_BYTES_OUTPUT).and_then(|bytes| bytes.parse().ok());
                copy
            });
            if copies.iter().any(|other| Some(&other.place) == output(SAVED_TO_OUTPUT)) {
                continue;
            }
            copies.extend(copy.clone());
            let writes = match (count.cloned(), copy) {
                (Some(count), Some(copy)) => OwnWrites::Saved { count, copy },
                (Some(count), None) => OwnWrites::NotSaved { count },
                (None, Some(copy)) => OwnWrites::DataSaved(copy),
                (None, None) if output(STRANDED_OUTPUT).is_some() => OwnWrites::Nothing,
                (None, None) if outputs.contains_key(STRANDED_OUTPUT) && output(NOTE_OUTPUT).is_some() => {
                    OwnWrites::NotCounted
                }
                (None, None) => continue,
            };
            let note = output(NOTE_OUTPUT).map(|note| note.trim_end_matches('.').to_owned());
            findings.push(WritesFinding { writes, note });
        }
        // A step that gathers others repeats their outputs.
        findings.dedup();
        // Beside what another database had, it would read as a contradiction.
        if findings.len() > 1 {
            findings.retain(|finding| finding.writes != OwnWrites::Nothing || finding.note.is_some());
        }
        (!findings.is_empty()).then(|| Self {
            report: WritesReport { region: to.clone(), findings },
            has_writes,
            copies,
        })
    }
}
