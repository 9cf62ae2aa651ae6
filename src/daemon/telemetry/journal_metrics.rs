//! Derives metrics from journal records.

use crate::metrics::Metrics;
use kernel::journal::state::ledger::Ledger;
use kernel::model::{JournalEntry, JournalRecord, StepEnd};

/// Counts and logs a record that was just written.
pub(crate) fn observe(metrics: &Metrics, ledger: &Ledger, record: &JournalRecord) {
    match &record.entry {
        JournalEntry::RunEnded { run, result } => {
            if let Some(run) = ledger.runs.get(run).filter(|run| !run.is_drill()) {
                metrics.run_ended(&run.scenario, *result);
            }
        }
        JournalEntry::DrillJudged { run, verdict, .. } => {
            let run = ledger.runs.get(run);
            if let Some((run, terms)) = run.and_then(|run| Some((run, run.drill()?))) {
                metrics.record_drill(&run.plan.name, &terms.target, verdict, record.at);
            }
        }
        JournalEntry::StepEnded { run, step, end, took } => {
            let run = ledger.runs.get(run);
            let kind = run.and_then(|run| run.plan.step(step)).map(|step| step.work.kind());
            let result = match end {
                StepEnd::Done { already: true, .. } => "already_done",
                StepEnd::Done { .. } => "done",
                StepEnd::Failed { .. } => "failed",
                StepEnd::Skipped { .. } => "skipped",
            };
            if let Some(kind) = kind {
                metrics.step_ended(kind.as_str(), result, *took);
            }
        }
        _ => {}
    }
    metrics.observe_entry(&record.entry, ledger);
    tracing::debug!(seq = record.seq, entry = ?record.entry, "journal");
}
