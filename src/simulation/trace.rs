//! The record of what happened in a simulation, built from the journal and the notices.

use std::collections::BTreeMap;
use std::time::Duration;

use kernel::Engine;
use kernel::journal::state::run::RunLedger;
use kernel::model::time_format::format_span;
use kernel::model::{
    Hold, Importance, IncidentId, JournalEntry, JournalRecord, Notice, PlanName, PolicyDecision, RunId, RunResult,
    ScenarioName, ServiceName, StepEnd, StepName, WallTime,
};
use kernel::wording::names::{Procedure, run_titles};

/// The kind of an entry of the trace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Kind {
    /// An event of the script.
    #[default]
    Given,
    /// The reply to a command.
    Reply,
    Triggered,
    Cleared,
    Blocked,
    WouldAct,
    ApprovalRequested,
    RunStarted,
    RunAborting,
    RunFinished,
    RunAborted,
    StepStarted,
    StepDone,
    StepFailed,
    StepSkipped,
    StepStopped,
    Paged,
    Notified,
}

/// One thing that happened.
#[derive(Clone, Debug, Default)]
pub(super) struct TraceEntry {
    /// The time since the start of the test.
    pub(super) at: Duration,
    pub(super) kind: Kind,
    pub(super) service: Option<ServiceName>,
    pub(super) scenario: Option<ScenarioName>,
    pub(super) run: Option<RunId>,
    pub(super) plan: Option<PlanName>,
    pub(super) step: Option<StepName>,
    /// The duration of a step that has ended.
    pub(super) took: Duration,
    /// The receivers of a notice, or the names of a reason to wait.
    pub(super) labels: Vec<String>,
    pub(super) text: String,
}

/// The entries of a simulation, in order.
#[derive(Clone, Debug)]
pub(super) struct Trace {
    /// The wall time at which the test starts.
    pub(super) origin: WallTime,
    pub(super) entries: Vec<TraceEntry>,
    pub(super) runs: BTreeMap<ServiceName, Vec<RunId>>,
}

impl Trace {
    pub(super) fn new(origin: WallTime) -> Self {
        Self { origin, entries: Vec::new(), runs: BTreeMap::new() }
    }

    pub(super) fn push(&mut self, at: WallTime, kind: Kind, text: String) {
        self.entries.push(TraceEntry { at: at.since(self.origin), kind, text, ..TraceEntry::default() });
    }

    /// Adds a record, if it is of interest. Returns the new entry.
    pub(super) fn record(&mut self, record: &JournalRecord, engine: &Engine) -> Option<&TraceEntry> {
        let entry = describe_incident(&record.entry, engine).or_else(|| describe_run(&record.entry, engine))?;
        if let JournalEntry::RunStarted { run, service, .. } = &record.entry {
            self.runs.entry(service.clone()).or_default().push(run.clone());
        }
        self.entries.push(TraceEntry { at: record.at.since(self.origin), ..entry });
        self.entries.last()
    }

    /// Adds a notice that reaches these receivers. One from the warm-up, when windows are still empty, is left out.
    pub(super) fn notice(&mut self, notice: Notice, receivers: Vec<String>, engine: &Engine) {
        if notice.at < self.origin {
            return;
        }
        let (kind, verb) = match notice.importance {
            Importance::Page => (Kind::Paged, "page"),
            Importance::Info => (Kind::Notified, "notice"),
        };
        let names = if receivers.is_empty() { "no receiver".to_owned() } else { receivers.join(", ") };
        self.entries.push(TraceEntry {
            at: notice.at.since(self.origin),
            kind,
            service: notice.scenario.as_ref().and_then(|scenario| service_of(scenario, engine)),
            scenario: notice.scenario,
            labels: receivers,
            text: format!("{verb} to {names}: {}", notice.subject),
            ..TraceEntry::default()
        });
    }
}

/// Returns `is blocked by CODE: REASON`.
pub(super) fn describe_block(reason: &Hold) -> String {
    let (code, text) = (reason.code(), reason.to_string());
    format!("is blocked by {code}: {}", text.strip_prefix(&format!("{code}: ")).unwrap_or(&text))
}

/// Returns `service shop`, or `scenario NAME` for a user's own, as an expectation names them.
pub(super) fn name_scenario(scenario: &ScenarioName, engine: &Engine) -> String {
    let declared = service_of(scenario, engine);
    match declared.filter(|service| Procedure::of_scenario(scenario.as_str(), service.as_str()).is_some()) {
        Some(service) => format!("service {service}"),
        None => format!("scenario {scenario}"),
    }
}

/// Returns `shop's failover from east to west`, or `plan NAME` for a user's own.
pub(super) fn name_run(run: &RunLedger) -> String {
    match run_titles(&run.scenario, &run.plan.name) {
        (_, plan) if plan == run.plan.name.as_str() => format!("plan {plan}"),
        (service, procedure) => format!("{service}'s {procedure}"),
    }
}

fn service_of(scenario: &ScenarioName, engine: &Engine) -> Option<ServiceName> {
    engine.settings().scenario(scenario).map(|scenario| scenario.service.clone())
}

fn describe_incident(entry: &JournalEntry, engine: &Engine) -> Option<TraceEntry> {
    let mut labels = Vec::new();
    let (incident, kind, text): (&IncidentId, Kind, String) = match entry {
        JournalEntry::IncidentOpened { incident, .. } => (incident, Kind::Triggered, "triggers".into()),
        JournalEntry::IncidentClosed { incident, .. } => (incident, Kind::Cleared, "is over".into()),
        JournalEntry::ApprovalAsked { incident, .. } => (incident, Kind::ApprovalRequested, "requests approval".into()),
        JournalEntry::Decided { incident, decision: PolicyDecision::Alert, .. } => {
            (incident, Kind::WouldAct, "would act, but the mode is alert-only".into())
        }
        JournalEntry::Decided { incident, decision: PolicyDecision::Hold(reason), .. } => {
            labels = vec![reason.code().to_owned(), reason.name().to_owned()];
            let text = match reason {
                Hold::Confirming { .. } | Hold::RunActive { .. } | Hold::AlreadyRun { .. } => {
                    return None;
                }
                Hold::NoPlan => "only alerts: it has no plan".to_owned(),
                reason => describe_block(reason),
            };
            (incident, Kind::Blocked, text)
        }
        _ => return None,
    };
    let scenario = &engine.ledger().incidents.get(incident)?.scenario;
    Some(TraceEntry {
        kind,
        service: service_of(scenario, engine),
        scenario: Some(scenario.clone()),
        labels,
        text: format!("{} {text}", name_scenario(scenario, engine)),
        ..TraceEntry::default()
    })
}

fn describe_run(entry: &JournalEntry, engine: &Engine) -> Option<TraceEntry> {
    let mut duration = Duration::ZERO;
    let (id, step, kind, text): (&RunId, Option<&StepName>, Kind, String) = match entry {
        JournalEntry::RunStarted { run, purpose, .. } => (run, None, Kind::RunStarted, format!("starts ({purpose})")),
        JournalEntry::RunAborting { run, cause, .. } => {
            (run, None, Kind::RunAborting, format!("is being aborted: {cause}"))
        }
        JournalEntry::RunEnded { run, result: RunResult::Done } => (run, None, Kind::RunFinished, "finishes".into()),
        JournalEntry::RunEnded { run, result: RunResult::Aborted } => {
            (run, None, Kind::RunAborted, "is aborted".into())
        }
        JournalEntry::StepIntent { run, step, attempt, .. } => {
            let text = if *attempt > 1 { format!("starts attempt {attempt}") } else { "starts".to_owned() };
            (run, Some(step), Kind::StepStarted, text)
        }
        JournalEntry::StepParked { run, step, reason, .. } => {
            (run, Some(step), Kind::StepStopped, format!("stops: {reason}"))
        }
        JournalEntry::StepEnded { run, step, end, took } => {
            duration = *took;
            let (kind, text) = match end {
                StepEnd::Done { .. } => (Kind::StepDone, format!("finishes after {}", format_span(*took))),
                StepEnd::Failed { reason } => (Kind::StepFailed, format!("fails: {reason}")),
                StepEnd::Skipped { by } => (Kind::StepSkipped, format!("is skipped by {by}")),
            };
            (run, Some(step), kind, text)
        }
        _ => return None,
    };
    let run = engine.ledger().runs.get(id)?;
    let text = match step {
        None => format!("{} {text}", name_run(run)),
        // With one service, runs do not overlap, and the plan is clear from the lines above.
        Some(step) if engine.settings().services.len() < 2 => format!("step {step} {text}"),
        Some(step) if Procedure::of_plan(run.plan.name.as_str(), run.service.as_str()).is_some() => {
            format!("step {step} of {} {text}", run.service)
        }
        Some(step) => format!("step {step} of {} {text}", run.plan.name),
    };
    Some(TraceEntry {
        kind,
        service: service_of(&run.scenario, engine).or_else(|| Some(run.service.clone())),
        scenario: Some(run.scenario.clone()),
        run: Some(id.clone()),
        plan: Some(run.plan.name.clone()),
        step: step.cloned(),
        took: duration,
        text,
        ..TraceEntry::default()
    })
}
