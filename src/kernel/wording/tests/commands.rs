use std::time::Duration;

use super::{NOW, render};
use crate::model::access::Role;
use crate::model::text::validate_note;
use crate::model::{
    BindError, Condition, Divergence, Epoch, ExpectedState, Grade, Hold, HumanDuration, MaintenanceScope,
    MaintenanceWindow, Mode, PolicyDecision, ReplicationPair, Severity, Subject, Writes,
};
use crate::wording::advice::{Advice, CommandLine, Cost, Goal, Offer, Remedy, Suggestion};
use crate::wording::approval::PartialApproval;
use crate::wording::commands::*;
use crate::wording::conflicts::UnsafeSource;
use crate::wording::guards::NotAdmitted;
use crate::wording::loss::Incomparable;
use crate::wording::placement::{StandbyFact, SwitchoverObstacle};

fn with_code(fact: &impl RefusalFact) -> String {
    let (code, message) = fact.code_and_message();
    format!("[{}] {message}", code.as_str())
}

fn window() -> MaintenanceWindow {
    let scope = MaintenanceScope { services: ["shop".into()].into(), ..MaintenanceScope::default() };
    MaintenanceWindow { scope, start: NOW, end: NOW + Duration::from_hours(2), by: "ann".into(), reason: None }
}

fn lag() -> Hold {
    Hold::LagAboveRpo { probe: "shop-db-west".into(), predicted: HumanDuration::secs(90), rpo: HumanDuration::secs(60) }
}

fn pair() -> ReplicationPair {
    ReplicationPair { standby: "shop-db-west".into(), primary: Some("shop-db-east".into()) }
}

fn divergence() -> Divergence {
    let writes = Writes { transactions: Some(40), ..Writes::default() };
    Divergence {
        old: "shop-db-east".into(),
        new: "shop-db-west".into(),
        writes,
        time: Some(HumanDuration::secs(26)),
        seen: NOW,
    }
}

fn lookup_refusal_examples() -> String {
    use LookupRefusal::*;
    let run = &"RUN-20261230-001".into();
    let step = &"promote".into();
    let incident = &"INC-20261230-001".into();
    let scenario = &"outage".into();
    let plan = &"failover".into();
    let event = &"EVT-20261230-001".into();
    let service = &"shop".into();
    let member = &"east-1".into();
    let examples = [
        NoActiveRun,
        SeveralActiveRuns {
            runs: &[
                ActiveRun { id: run, scenario, plan },
                ActiveRun {
                    id: &"RUN-20261230-002".into(),
                    scenario: &"cart-east-to-west".into(),
                    plan: &"cart-failover-east-to-west".into(),
                },
            ],
        },
        NoRun { run },
        RunEnded { run },
        RunAborting { run },
        DrillSuspended { run },
        NoStep { run, step },
        NoOpenTask { step },
        SeveralOpenTasks { step },
        NoIncident { incident },
        IncidentClosed { incident },
        IncidentOfOtherPlan { incident, scenario },
        NoPlan { plan, known: &["cart", "shop"] },
        RegionInPlaceOfService { name: "east" },
        NoScenario { scenario, known: &["cart", "shop"], has_services: false },
        NoScenario { scenario: &"shpo".into(), known: &["cart", "shop"], has_services: true },
        NoEvent { event },
        EventEnded { event },
        NoExceptedService { service },
        NoSeverity { severity: &Severity("P9".into()), known: &["P1", "P2"] },
        NoMember { member },
        NoServiceWithRegions { service },
        NoToken,
    ];
    render(include_str!("../commands/lookup.rs"), "LookupRefusal", &examples, with_code)
}

fn start_refusal_examples() -> String {
    use StartRefusal::*;
    let scenario = &"outage".into();
    let plan = &"failover".into();
    let examples = [
        NoPlan { scenario },
        UnboundPlan { error: &BindError::Missing { name: "size".into(), description: "the instance class".into() } },
        InvalidArguments { error: &BindError::Undeclared("size".into()) },
        PromotesWithoutScenario { plan },
        LossNotAccepted { hold: &lag() },
        NotStarted,
        BackupOfOtherRegion { service: &"shop".into(), region: &"east".into() },
        RepeatedSignal { name: "shop@east" },
        NoDrill { plan },
        NoDrillOnTarget { plan, target: &"staging".into(), targets: &["clone", "sandbox"] },
        SeveralDrillTargets { targets: &["clone", "sandbox"] },
    ];
    render(include_str!("../commands/runs.rs"), "StartRefusal", &examples, with_code)
}

fn run_refusal_examples() -> String {
    use RunRefusal::*;
    let run = &"RUN-20261230-001".into();
    let examples = [PauseUnreadable, PastNoReturn { run, step: "promote" }, LastChangeInFlight { run }];
    render(include_str!("../commands/runs.rs"), "RunRefusal", &examples, with_code)
}

fn run_answer_examples() -> String {
    use RunAnswer::*;
    let run = &"RUN-20261230-001".into();
    let service = &"shop".into();
    let region = &"east".into();
    let from = &"east".into();
    let to = &"west".into();
    let scenario = &"outage".into();
    let plan = &"failover".into();
    let examples = [
        AllPaused,
        AllAlreadyPaused { by: "ann" },
        AllResumed,
        AllNotPaused,
        Paused { run },
        AlreadyPaused { run, by: "ann" },
        Resumed { run },
        NotPaused { run },
        Aborting { run },
        AlreadyAborting { run },
        AbortingFenced { run },
        SwitchoversCancelled { runs: &"no run is active", count: 3 },
        ForEachRun { answers: &[Aborting { run }.to_string()], refusals: &["run RUN-20261230-002 has ended".into()] },
        ResizeGivenUp { run, service, region },
        ReturnAbandoned { run },
        MoveAbandoned { run, from, to },
        PlanAbandoned { run },
        AbortingDrill { run },
        DrillOver { run },
        Started { run },
        DrillStarted { run, scenario, plan, target: &"staging".into() },
    ];
    render(include_str!("../commands/runs.rs"), "RunAnswer", &examples, ToString::to_string)
}

fn step_refusal_examples() -> String {
    use StepRefusal::*;
    let step = &"promote".into();
    let run = &"RUN-20261230-001".into();
    let examples = [
        NoneStopped { step },
        NotStopped { step },
        ChangeInFlight { step },
        NotWaiting { step },
        NoApprovalNeeded { step },
        NotAnOpenTask { step },
        TaskAborted { run, step },
        NotStoppedInBatch { run, step },
        GuardedInBatch { run, step },
        EmptyBatch { batch: Batch::RetrySteps },
    ];
    render(include_str!("../commands/steps.rs"), "StepRefusal", &examples, with_code)
}

fn step_answer_examples() -> String {
    use StepAnswer::*;
    let step = &"promote".into();
    let run = &"RUN-20261230-001".into();
    let examples = [
        Retried { step },
        Skipped { step },
        Approved { step },
        TaskDone { run, step },
        GuardOverruled { step },
        BatchDone { batch: Batch::RetrySteps, done: 3 },
        BatchDone { batch: Batch::SkipSteps, done: 1 },
        BatchDone { batch: Batch::ApproveSteps, done: 3 },
        BatchDone { batch: Batch::ResumeRuns, done: 3 },
        BatchPartlyDone { batch: Batch::RetrySteps, done: 3, refused: 2, first: &"run RUN-20261230-002 has ended" },
    ];
    render(include_str!("../commands/steps.rs"), "StepAnswer", &examples, ToString::to_string)
}

fn incident_refusal_examples() -> String {
    use IncidentRefusal::*;
    let incident = &"INC-20261230-001".into();
    let run = &"RUN-20261230-001".into();
    let duty = &"postmortem".into();
    let examples = [
        EmptyDescription,
        LongDescription { length: 150, limit: 120 },
        StartInFuture { start: NOW },
        SameDescription { incident },
        ClosesByItself { incident, name: "shop" },
        RunActive { run },
        LongNote { error: &validate_note(Some(&"x".repeat(5000))).unwrap_err() },
        NothingToGrade { incident },
        OpenAndNotGradable { incident },
        NoFollowUp { incident, duty, known: &["review"] },
        NoFollowUp { incident, duty, known: &[] },
        FollowUpAlreadyDone { incident, duty, at: NOW, by: "ann" },
    ];
    render(include_str!("../commands/incidents.rs"), "IncidentRefusal", &examples, with_code)
}

fn incident_answer_examples() -> String {
    use IncidentAnswer::*;
    let event = &"EVT-20261230-001".into();
    let incident = &"INC-20261230-001".into();
    let duty = &"postmortem".into();
    let examples = [
        EventAcknowledged { event, incidents: 3 },
        EventAcknowledged { event, incidents: 1 },
        EventAlreadyAcknowledged { event },
        Declared { incident },
        Closed { incident },
        Acknowledged { incident },
        AlreadyAcknowledged { by: "ann" },
        Graded { incident, grade: Grade::Right, previous: Some(Grade::Unsure) },
        FollowUpDone { incident, duty },
    ];
    render(include_str!("../commands/incidents.rs"), "IncidentAnswer", &examples, ToString::to_string)
}

fn approval_refusal_examples() -> String {
    use ApprovalRefusal::*;
    let incident = &"INC-20261230-001".into();
    let service = &"shop".into();
    let run = &"RUN-20261230-001".into();
    let event = &"EVT-20261230-001".into();
    let examples = [
        IncidentDeclared { incident },
        PlanChanged { current: &"5295baccd5fe0000".into(), shown: &"0c1d77e2a9b40000".into() },
        EpochOutdated { epoch: Epoch(4), service },
        RunStarted { run, incident, is_active: true },
        EventPlanChanged { event },
        AlreadyApproved { event, missing: &["Needs a further approver: shop".into()] },
        EventDenied { event, by: "ann" },
        NothingToApprove { event },
        NothingToDeny { event },
        SomeRefused {
            accepted: ApprovalAnswer::ManyDenied { count: 3 },
            refused: 2,
            incident,
            first: &"incident INC-20261230-001 is closed",
        },
    ];
    render(include_str!("../commands/approvals.rs"), "ApprovalRefusal", &examples, with_code)
}

fn approval_answer_examples() -> String {
    use ApprovalAnswer::*;
    let event = &"EVT-20261230-001".into();
    let run = &"RUN-20261230-001".into();
    let incident = &"INC-20261230-001".into();
    let examples = [
        EventDenied { event, services: 3 },
        EventApproved { event, services: 3, started: 1, to_follow: 2 },
        ServicesBlocked { services: &["cart", "shop"], first: &"paused by ann" },
        ServicesNotCovered { services: &["cart", "shop"] },
        ServicesRefused { services: &["cart", "shop"], first: &"incident INC-20261230-001 is closed" },
        RunStarted { run },
        Queued { incident },
        NeedsMoreApprovers { partial: &PartialApproval { by: "ann".into(), given: 1, missing: 1 } },
        NotStartedYet { decision: &PolicyDecision::Hold(lag()) },
        Approved,
        Denied { incident },
        ManyApproved { count: 3, started: 2 },
        ManyDenied { count: 3 },
    ];
    render(include_str!("../commands/approvals.rs"), "ApprovalAnswer", &examples, ToString::to_string)
}

fn move_refusal_examples() -> String {
    use MoveRefusal::*;
    let region = &"east".into();
    let service = &"shop".into();
    let from = &"east".into();
    let to = &"west".into();
    let run = &"RUN-20261230-001".into();
    let scenario = &"outage".into();
    let paused = || NotAdmitted::Hold(Hold::Paused { by: "ann".into() });
    let command =
        CommandLine { service, region: to, remedy: Remedy::Failover { allowance: Some(Duration::from_secs(30)) } };
    let offer = Offer {
        service: "shop".into(),
        region: "west".into(),
        goal: Goal::Move,
        caveat: None,
        cost: Cost::Nothing,
        remedy: Remedy::Failover { allowance: None },
    };
    let examples = [
        RegionIsActive { service: "shop", region },
        NoSuchRegion { service: "shop", region: &"north".into(), standbys: &["west"] },
        RegionNotNamed { service: "shop" },
        DoesNotRunThere { service, region },
        ReprotectPlanRunDirectly { plan: &"rejoin".into(), service },
        FencesLastWriter { plan: &"fence".into(), service, from, to },
        ActiveRegionDown { service, region, choices: &Advice(vec![Suggestion::Choose(offer)]) },
        NoPromotingPlan { service, region },
        NoActiveRegion { service },
        LeavesWritesBehind {
            holder: &"east".into(),
            chosen: &"west".into(),
            loss: Some(Duration::from_secs(26)),
            command,
        },
        LeavesWritesBehind { holder: &"east".into(), chosen: &"west".into(), loss: None, command },
        ForeignDatabase { service, to },
        BeingOverwritten { service, to },
        DatabaseDown { probe: &"shop-cache-west".into(), to, command },
        ReplacedRunInCall { run },
        ReplacedRunEnding { run },
        StandbyAbsent { standby: &"west".into(), state: StandbyFact::Down { standby: to } },
        NoReprotectPlan { standby: &"west".into(), scenario },
        ReprotectNotAdmitted { standby: to, reason: &paused() },
        ReprotectNotAdmitted {
            standby: to,
            reason: &NotAdmitted::Hold(Hold::RunActive { run: "RUN-20261230-001".into() }),
        },
        ReprotectUnsafe { standby: to, reason: &UnsafeSource::Unhealthy("east".into()) },
        ServiceOrRegionNeeded,
        NoStandbyRegion,
        CannotSwitchOver { service, to, obstacle: &SwitchoverObstacle::NotAdmitted(paused()) },
        SharesWithExcepted { service, other: &"cart".into(), shared: "database" },
        RegionCannotBeLeft { refusals: &["shop cannot be switched over to west: paused by ann".into()] },
        NoServiceInRegion { region },
    ];
    render(include_str!("../commands/moves.rs"), "MoveRefusal", &examples, with_code)
}

fn move_answer_examples() -> String {
    use MoveAnswer::*;
    let service = &"shop".into();
    let region = &"east".into();
    let run = &"RUN-20261230-001".into();
    let to = &"west".into();
    let from = &"east".into();
    let examples = [
        AlreadyPrimary { service, region },
        AlreadyReturning { run, region },
        TakesAlongAgain { run, region, services: &["billing"] },
        Stays { run, service, region, cost: &Cost::Nothing },
        AllStandbys { service },
        Reprotecting { run, standby: &"west".into(), active: &"east".into(), then: &["north"] },
        AlreadyThere { service, to },
        SwitchingOver { run, service, from, to, others: &[] },
        SwitchingOver { run, service, from, to, others: &["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"] },
        LeavingRegion { region, moves: &[(service, to)] },
    ];
    render(include_str!("../commands/moves.rs"), "MoveAnswer", &examples, ToString::to_string)
}

fn failback_refusal_examples() -> String {
    use FailbackRefusal::*;
    let service = &"shop".into();
    let scenario = &"outage".into();
    let divergence = &divergence();
    let examples = [
        NoHomeRegion { service },
        NoPlan { scenario },
        NotFailedOver { scenario },
        ConditionStillMet {
            scenario,
            condition: &Condition::Probe(Subject { probe: "shop-db-east".into(), is: ExpectedState::Down }),
        },
        NoPrimaryNamed { scenario, plan: &"failback".into() },
        LossUnknown {
            hold: &Hold::LagUnknown { probe: "shop-db-east".into(), why: String::new() },
            plan: &"failback".into(),
        },
        LacksWrites { pair: &pair(), loss: Duration::from_secs(26), plan: &"failback".into() },
        OtherCluster { hold: &Hold::OtherCluster { standby: "shop-db-east".into(), primary: "shop-db-west".into() } },
        Diverged { divergence, scenario },
        DivergenceUnknown { reason: &Incomparable::NoAnswer("shop-db-east".into()), scenario },
    ];
    render(include_str!("../commands/failback.rs"), "FailbackRefusal", &examples, with_code)
}

fn failback_answer_examples() -> String {
    use FailbackAnswer::*;
    let run = &"RUN-20261230-001".into();
    let examples = [Started { run, findings: &[DivergenceFinding::NoFailover] }, Started { run, findings: &[] }];
    render(include_str!("../commands/failback.rs"), "FailbackAnswer", &examples, ToString::to_string)
}

fn divergence_finding_examples() -> String {
    use DivergenceFinding::*;
    let examples = [
        NoFailover,
        Follows { pair: pair() },
        NoWrites {
            divergence: Divergence {
                writes: Writes { transactions: Some(0), ..Writes::default() },
                time: None,
                ..divergence()
            },
        },
        Discarded { divergence: divergence() },
        DiscardedUnknown { reason: Incomparable::NoAnswer("shop-db-east".into()) },
    ];
    render(include_str!("../commands/failback.rs"), "DivergenceFinding", &examples, ToString::to_string)
}

fn access_refusal_examples() -> String {
    let obstacles = ["promote: it is denied".to_owned()];
    use AccessRefusal::*;
    let examples = [
        InvalidHolder { limit: 128 },
        InvalidTokenName { limit: 64 },
        InvalidTokenHash,
        InvalidLifetime { max_days: 3650 },
        TokenExists { token: "ci" },
        TooManyTokens { limit: 1000 },
        TooManyEndedSessions { limit: 10_000 },
        NoOrder,
        TurnNeverCame,
        DependencyNotMoved { service: &"auth".into() },
        QueuedPlanChanged,
        OutageIsOver,
        WouldFail { obstacles: &obstacles },
        SignalIsNoApproval { change: Change::ActWithoutApproval, required: 2, command: "failoverd mode auto" },
    ];
    render(include_str!("../commands/access.rs"), "AccessRefusal", &examples, with_code)
}

fn access_answer_examples() -> String {
    use AccessAnswer::*;
    let examples = [
        SignedIn,
        SignedOut,
        TokenCreated { token: "ci", person: None, role: Role::Operator, expires: NOW },
        TokenCreated { token: "ci", person: Some("ann"), role: Role::Operator, expires: NOW },
        TokenRevoked { token: "ci" },
        ApprovedWithGuards { command: "failoverd failover shop@west" },
        OrdersCancelled { count: 1 },
        MovesAfter { services: &["auth"] },
        MovedMeanwhile,
        NeedsMoreApprovers { confirmed: 1, required: 2, names: "ann", command: "failoverd mode auto" },
    ];
    render(include_str!("../commands/access.rs"), "AccessAnswer", &examples, ToString::to_string)
}

fn change_examples() -> String {
    use Change::*;
    let step = &"promote".into();
    let region = &"east".into();
    let scenario = &"outage".into();
    let plan = &"failover".into();
    let member = &"east-1".into();
    let examples = [
        OverruleGuard { step },
        SwitchOverRegion { region },
        ActWithoutApproval,
        RunPlan { scenario, plan },
        LeadWithoutCluster { member },
    ];
    render(include_str!("../commands/access.rs"), "Change", &examples, ToString::to_string)
}

fn autonomy_increase_examples() -> String {
    use AutonomyIncrease::*;
    let window = &window();
    let run = &"RUN-20261230-001".into();
    let examples = [
        EndsWindow { window },
        LaxerMode { requested: Mode::Auto, current: Mode::Approve },
        EndsPause { by: "ann" },
        EndsPauseOfRun { by: "ann", run },
        ApproverToken,
    ];
    render(include_str!("../commands/access.rs"), "AutonomyIncrease", &examples, ToString::to_string)
}

fn maintenance_refusal_examples() -> String {
    use MaintenanceRefusal::*;
    let service = &"shop".into();
    let probe = &"shop-db-east".into();
    let examples = [
        InvalidDuration { duration: HumanDuration::secs(0) },
        LongReason { limit: 500 },
        TooManyWindows { limit: 1000 },
        NoWindow { scope: &window().scope, open: &[] },
        NoService { service },
        NoProbe { probe },
    ];
    render(include_str!("../commands/maintenance.rs"), "MaintenanceRefusal", &examples, with_code)
}

fn maintenance_answer_examples() -> String {
    use MaintenanceAnswer::*;
    let examples = [
        Started { window: &window(), active_run: Some(&"RUN-20261230-001".into()) },
        Ended { scope: &window().scope, open: &[] },
        StillOpen { resumed: &RunAnswer::AllResumed, open: &[window(), window()] },
    ];
    render(include_str!("../commands/maintenance.rs"), "MaintenanceAnswer", &examples, ToString::to_string)
}

fn daemon_refusal_examples() -> String {
    use DaemonRefusal::*;
    let run = &"RUN-20261230-001".into();
    let member = &"east-1".into();
    let examples = [
        NoCluster,
        HandOverWithoutStore,
        ChangeInFlight { run },
        JournalNotWritable,
        RecordRejected { reason: &"run RUN-20261230-001 has ended" },
        FollowerCannotWrite,
        StoreAnswers,
        LeadNeedsMoreApprovers { state: &"not done yet" },
        OtherLeads { member, leader: &"west-1".into() },
        NoLeaderWithoutStore { member },
        NoLeaderYet { member },
    ];
    render(include_str!("../commands/daemon.rs"), "DaemonRefusal", &examples, with_code)
}

fn daemon_answer_examples() -> String {
    use DaemonAnswer::*;
    let member = &"east-1".into();
    let examples = [
        AlreadyLeads { member },
        StepsDown { member, successor: None },
        StepsDown { member, successor: Some(&"west-1".into()) },
        ModeSet { mode: None, configured: Mode::Approve, unapproved: &[], runs: &RunsInAlertOnly::default() },
        ModeSet {
            mode: Some(Mode::Auto),
            configured: Mode::Approve,
            unapproved: &["INC-20261230-001"],
            runs: &RunsInAlertOnly::default(),
        },
        ModeSet {
            mode: Some(Mode::AlertOnly),
            configured: Mode::Approve,
            unapproved: &[],
            runs: &RunsInAlertOnly { stopping: vec!["RUN-20261230-002"], continuing: vec!["RUN-20261230-001"] },
        },
        LeadsWithoutCluster { member, by: "ann" },
    ];
    render(include_str!("../commands/daemon.rs"), "DaemonAnswer", &examples, ToString::to_string)
}

fn wrong_handler_examples() -> String {
    use WrongHandler::*;
    let examples = [ApproveEvent, Declare, Failover, Execute, Reprotect];
    render(include_str!("../commands/daemon.rs"), "WrongHandler", &examples, with_code)
}

#[test]
fn every_reply() {
    let sections = [
        lookup_refusal_examples(),
        start_refusal_examples(),
        run_refusal_examples(),
        run_answer_examples(),
        step_refusal_examples(),
        step_answer_examples(),
        incident_refusal_examples(),
        incident_answer_examples(),
        approval_refusal_examples(),
        approval_answer_examples(),
        move_refusal_examples(),
        move_answer_examples(),
        failback_refusal_examples(),
        failback_answer_examples(),
        divergence_finding_examples(),
        access_refusal_examples(),
        access_answer_examples(),
        change_examples(),
        autonomy_increase_examples(),
        maintenance_refusal_examples(),
        maintenance_answer_examples(),
        daemon_refusal_examples(),
        daemon_answer_examples(),
        wrong_handler_examples(),
    ];
    insta::assert_snapshot!(sections.join("\n"));
}
