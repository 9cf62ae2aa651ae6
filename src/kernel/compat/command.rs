//! The commands as released. A new command, or a new field of one, goes into [`OperatorCommand`] alone.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::event::OperatorCommand;
use crate::event::permissions::{ALL_RULES, Rule};
use crate::model::access::Role;
use crate::model::{
    Arguments, DrillTarget, DutyName, Epoch, EventName, Grade, HumanDuration, IncidentId, MaintenanceScope, Mode,
    PlanHash, PlanName, RegionName, RequestVersion, RunId, RunKind, ScenarioName, ServiceName, Severity, StepName,
    StepRef, VantageId, WallTime,
};

/// An operator's command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", tag = "command")]
pub enum Command {
    Pause,
    Resume,
    PauseRun {
        run: RunId,
    },
    ResumeRun {
        run: RunId,
    },
    StartMaintenance {
        #[serde(flatten)]
        scope: MaintenanceScope,
        duration: HumanDuration,
        #[serde(skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
    },
    EndMaintenance {
        #[serde(flatten)]
        scope: MaintenanceScope,
    },
    Mode {
        mode: Option<Mode>,
    },
    Ack {
        incident: IncidentId,
    },
    Approve {
        incident: IncidentId,
        plan_hash: Option<PlanHash>,
        #[serde(skip_serializing_if = "Option::is_none")]
        epoch: Option<Epoch>,
        allow_data_loss: Option<HumanDuration>,
    },
    AnswerMany {
        approve: bool,
        questions: Vec<(IncidentId, PlanHash, Epoch)>,
    },
    AckEvent {
        event: EventName,
    },
    ApproveEvent {
        event: EventName,
        #[serde(skip_serializing_if = "Option::is_none")]
        version: Option<RequestVersion>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        except: Vec<ServiceName>,
        #[serde(skip_serializing_if = "Option::is_none")]
        allow_data_loss: Option<HumanDuration>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        allow_unknown_loss: bool,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        overrule_denial: bool,
    },
    DenyEvent {
        event: EventName,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        except: Vec<ServiceName>,
    },
    RetrySteps {
        steps: Vec<StepRef>,
    },
    SkipSteps {
        steps: Vec<StepRef>,
    },
    ApproveSteps {
        steps: Vec<StepRef>,
    },
    ResumeRuns {
        runs: Vec<RunId>,
    },
    Declare {
        severity: Severity,
        what: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        since: Option<WallTime>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        public: bool,
    },
    Close {
        incident: IncidentId,
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    },
    Deny {
        incident: IncidentId,
    },
    Failover {
        scenario: ScenarioName,
        allow_data_loss: Option<HumanDuration>,
    },
    Failback {
        scenario: ScenarioName,
        #[serde(default)]
        discard: bool,
    },
    Switchover {
        #[serde(skip_serializing_if = "Option::is_none")]
        service: Option<ServiceName>,
        #[serde(skip_serializing_if = "Option::is_none")]
        region: Option<RegionName>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        except: Vec<ServiceName>,
        #[serde(skip_serializing_if = "Option::is_none")]
        to: Option<RegionName>,
    },
    Reprotect {
        service: ServiceName,
        #[serde(skip_serializing_if = "Option::is_none")]
        region: Option<RegionName>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        discard: bool,
    },
    Execute {
        plan: PlanName,
        #[serde(default)]
        parameters: Arguments,
        #[serde(default)]
        kind: RunKind,
        allow_data_loss: Option<HumanDuration>,
        #[serde(skip_serializing_if = "Option::is_none")]
        incident: Option<IncidentId>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        anyway: bool,
    },
    Drill {
        plan: PlanName,
        target: Option<DrillTarget>,
    },
    Abort {
        run: Option<RunId>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        all: bool,
    },
    StepRetry {
        run: Option<RunId>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        all: bool,
        step: StepName,
    },
    StepSkip {
        run: Option<RunId>,
        step: StepName,
    },
    StepDone {
        run: Option<RunId>,
        step: StepName,
        note: Option<String>,
    },
    DutyDone {
        incident: IncidentId,
        duty: DutyName,
        note: Option<String>,
    },
    HandOver {
        #[serde(skip_serializing_if = "Option::is_none")]
        to: Option<VantageId>,
    },
    LeadWithoutCluster,
    Grade {
        incident: IncidentId,
        grade: Grade,
        note: Option<String>,
    },
    TokenCreate {
        name: String,
        role: Role,
        expires: HumanDuration,
        hash: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        person: Option<String>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        program: bool,
    },
    TokenRevoke {
        name: String,
    },
    #[schemars(skip)]
    SignIn,
    #[schemars(skip)]
    SignOut {
        session: String,
        until: WallTime,
    },
    StepApprove {
        run: Option<RunId>,
        step: StepName,
    },
}

impl Command {
    /// Returns the name of the command in JSON.
    pub fn name(&self) -> &'static str {
        OperatorCommand::from(self.clone()).name()
    }
}

crate::released_view! {
    OperatorCommand of Command;
    same {
        Pause,
        Resume,
        PauseRun { run },
        ResumeRun { run },
        StartMaintenance { scope, duration, reason },
        EndMaintenance { scope },
        Mode { mode },
        Ack { incident },
        Approve { incident, plan_hash, epoch, allow_data_loss },
        AnswerMany { approve, questions },
        AckEvent { event },
        ApproveEvent { event, version, except, allow_data_loss, allow_unknown_loss, overrule_denial },
        DenyEvent { event, except },
        RetrySteps { steps },
        SkipSteps { steps },
        ApproveSteps { steps },
        ResumeRuns { runs },
        Declare { severity, what, since, public },
        Close { incident, note },
        Deny { incident },
        Failover { scenario, allow_data_loss },
        Failback { scenario, discard },
        Switchover { service, region, except, to },
        Reprotect { service, region, discard },
        Execute { plan, parameters, kind, allow_data_loss, incident, anyway },
        Drill { plan, target },
        Abort { run, all },
        StepRetry { run, all, step },
        StepSkip { run, step },
        StepDone { run, step, note },
        DutyDone { incident, duty, note },
        HandOver { to },
        LeadWithoutCluster,
        Grade { incident, grade, note },
        TokenCreate { name, role, expires, hash, person, program },
        TokenRevoke { name },
        SignIn,
        SignOut { session, until },
        StepApprove { run, step },
    }
    to_view {}
}

impl OperatorCommand {
    /// Returns the released form, unless that would lose the command or a field of it.
    #[doc(hidden)]
    pub fn to_released(&self) -> Option<Command> {
        let json = serde_json::to_value(self).ok()?;
        let released = Command::deserialize(&json).ok()?;
        (serde_json::to_value(Self::from(released.clone())).ok()? == json).then_some(released)
    }
}

/// The rule of each [`Command`].
pub const RULES: [Rule; 39] = *ALL_RULES.first_chunk().unwrap();

/// Returns the rule of a command.
pub fn rule_for(command: &Command) -> Rule {
    OperatorCommand::from(command.clone()).rule()
}
