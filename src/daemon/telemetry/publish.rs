//! Publishes the event loop's state: the status, the API tokens and metrics for journal records.

use std::sync::Arc;
use std::time::Instant;

use crate::daemon::event_loop::EventLoop;
use kernel::model::{Entry, Record, StepEnd};
use kernel::report::view::StatusView;

impl EventLoop {
    pub(crate) fn record_metrics(&self, record: &Record) {
        match &record.entry {
            Entry::RunEnded { run, result } => {
                if let Some(run) = self.engine.ledger().runs.get(run).filter(|run| !run.is_drill()) {
                    self.metrics.run_ended(&run.scenario, *result);
                }
            }
            Entry::DrillJudged { run, verdict, .. } => {
                let run = self.engine.ledger().runs.get(run);
                if let Some((run, terms)) = run.and_then(|run| Some((run, run.drill()?))) {
                    self.metrics.record_drill(&run.plan.name, &terms.target, verdict, record.at);
                }
            }
            Entry::StepEnded { run, step, end, took } => {
                let run = self.engine.ledger().runs.get(run);
                let kind = run.and_then(|run| run.plan.step(step)).map(|step| step.work.kind());
                let result = match end {
                    StepEnd::Done { already: true, .. } => "already_done",
                    StepEnd::Done { .. } => "done",
                    StepEnd::Failed { .. } => "failed",
                    StepEnd::Skipped { .. } => "skipped",
                };
                if let Some(kind) = kind {
                    self.metrics.step_ended(kind.as_str(), result, *took);
                }
            }
            _ => {}
        }
        self.metrics.record_entry(&record.entry, self.engine.ledger());
        tracing::debug!(seq = record.seq, entry = ?record.entry, "journal");
    }

    /// Builds the status view, including the parts that the engine does not know.
    pub(crate) fn status_view(&self) -> StatusView {
        let local_name = &self.engine.settings().name;
        let members = self.members.as_ref().map(|members| members.view(local_name, self.engine.membership()));
        StatusView { members, ..self.engine.status(self.clock.now()).with_readiness(self.readiness.summaries()) }
    }

    pub(crate) fn publish_status(&mut self) {
        let started = Instant::now();
        self.status_dirty = false;
        self.publish_tokens();
        let view = self.status_view();
        self.open_alerts.reconcile(&view, (&self.engine, self.clock.now()), self.notices.routes());
        self.status.send_replace(Arc::new(view));
        self.last_published = Instant::now();
        self.view_build_time = self.last_published - started;
        self.systemd.status(&self.summary());
    }

    /// Returns the line shown by `systemctl status`.
    pub(crate) fn summary(&self) -> String {
        let view = self.status.borrow();
        let incidents = view.scenarios.iter().filter(|scenario| scenario.incident.is_some()).count();
        let run = match view.active_runs() {
            [] => "no run".to_owned(),
            [run] => format!("run {} active", run.id),
            runs => format!("{} runs active", runs.len()),
        };
        let paused = if view.paused_by.is_some() { ", paused" } else { "" };
        let incidents =
            if incidents == 1 { "1 open incident".to_owned() } else { format!("{incidents} open incidents") };
        format!("watching {} probes, mode {}{paused}, {incidents}, {run}", view.probes.len(), view.mode)
    }

    /// Publishes the tokens, so that callers are authenticated outside the event loop and unauthenticated ones cannot
    /// keep it busy.
    pub(crate) fn publish_tokens(&self) {
        let tokens = self.engine.ledger().tokens.values();
        if !self.tokens.borrow().iter().eq(tokens.clone()) {
            self.tokens.send_replace(tokens.cloned().collect());
        }
    }
}
