//! The reasons for which the ledger rejects a record.

use crate::model::{
    DutyName, Epoch, HumanDuration, IncidentId, PlanHash, RunId, RunResult, ScenarioName, ServiceName, StepName, Term,
    VantageId,
};

/// A record is not a valid transition from the current state.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecordError {
    #[error("it comes after record {0}")]
    OutOfSequence(u64),
    #[error("scenario {0} has an open incident")]
    ScenarioHasIncident(ScenarioName),
    #[error("incident {0} exists")]
    IncidentExists(IncidentId),
    #[error("there is no incident {0}")]
    NoSuchIncident(IncidentId),
    #[error("incident {0} is closed")]
    IncidentClosed(IncidentId),
    #[error("incident {0} is open")]
    IncidentOpen(IncidentId),
    #[error("not an opening")]
    NotAnOpening,
    #[error("not a record of an incident")]
    NotAnIncidentRecord,
    #[error("the escalation level at {0} was already notified")]
    AlreadyEscalated(HumanDuration),
    #[error("no follow-up {0} is open")]
    NoOpenDuty(DutyName),
    #[error("term {term} does not follow term {current} of {leader}")]
    StaleTerm { term: Term, current: Term, leader: VantageId },
    #[error("{active} runs are active, and {extra_epochs} epochs more than one are granted")]
    EpochCount { active: usize, extra_epochs: u64 },
    #[error("run {run} is active under epoch {current}, and is granted {}", .granted.map_or("none".to_owned(), |epoch| epoch.to_string()))]
    WrongGrant { run: RunId, current: Epoch, granted: Option<Epoch> },
    #[error("it grants epoch {0}, and no run is active")]
    GrantWithoutRun(Epoch),
    #[error("epoch {epoch} does not follow epoch {current}")]
    EpochOutOfSequence { epoch: Epoch, current: Epoch },
    #[error("not a start")]
    NotAStart,
    #[error("not a record of a run")]
    NotARunRecord,
    #[error("run {0} is active")]
    RunActive(RunId),
    #[error("run {0} exists")]
    RunExists(RunId),
    #[error("there is no run {0}")]
    NoSuchRun(RunId),
    #[error("the plan's hash is not {0}")]
    PlanHashMismatch(PlanHash),
    #[error("run {0} has ended")]
    RunEnded(RunId),
    #[error("it has not ended")]
    RunNotEnded,
    #[error("it cannot end as {0} now")]
    CannotEnd(RunResult),
    #[error("it is aborting already")]
    AlreadyAborting,
    #[error("the run is aborting")]
    Aborting,
    #[error("it is past its point of no return")]
    PastNoReturn,
    #[error("run {run} was suspended: {by}")]
    Preempted { run: RunId, by: String },
    #[error("run {0} was not suspended")]
    NotPreempted(RunId),
    #[error("it is not a drill")]
    NotADrill,
    #[error("it already has a verdict")]
    DrillHasVerdict,
    #[error("there is no step {0}")]
    NoSuchStep(StepName),
    #[error("its epoch is {current}, not {epoch}")]
    WrongEpoch { epoch: Epoch, current: Epoch },
    #[error("a step before {0} has not ended")]
    StepNotReady(StepName),
    #[error("step {first} has promoted a replica of {service} in epoch {epoch} (S1)")]
    SecondPromotion { first: StepName, service: ServiceName, epoch: Epoch },
    #[error("attempt {attempt} does not follow attempt {current}")]
    AttemptOutOfSequence { attempt: u32, current: u32 },
    #[error("an intent in state {state}")]
    UnexpectedIntent { state: String },
    #[error("step {step} is {state}")]
    UnexpectedStepRecord { step: StepName, state: String },
}
