use std::time::Duration;

use super::render;
use crate::model::response::guard_name::GuardName;
use crate::model::{Cause, CauseKind, Hold, HumanDuration};
use crate::wording::placement::StandbyFact;
use crate::wording::views::*;

fn protection_gap_examples() -> String {
    let (shop, billing) = ("shop".into(), "billing".into());
    use ProtectionGap::*;
    let run = &"RUN-20261230-001".into();
    let scenario = &"outage".into();
    let region = &"east".into();
    let to = &"west".into();
    let from = &"east".into();
    let examples = [
        NoPlan,
        AlertOnly,
        ReplicationFails {
            state: StandbyFact::NotReplicating { standby: &"west".into(), active: &"east".into() },
            error: "Access denied",
        },
        AwaitsApproval,
        RunActive { run },
        RunStopped { run },
        DatabaseMoves { run },
        CheckMayNeedPrimary { hold: &Hold::StandbyUnhealthy { condition: "shop-app-west is down".into() } },
        ConditionUnknown { name: "shop" },
        Drained { left: Some(from), run, scenario, delay: HumanDuration::secs(600) },
        SharesServer { service: &shop, other: &billing },
        MovedUntilFailback { region: Some(to), run, scenario },
        MovedWithoutFailback { region: None, run },
        LossUnnoticed { region, probe: &"shop-rds-east".into() },
        NobodyCouldDecide { region, shortfall: &"too few vantages would be left for a quorum", silent: &["north-1"] },
        ApplicationFails { region: to },
        Misconfigured {
            probe: &"shop-postgres-return-west".into(),
            cause: &Cause::new(CauseKind::LocalSettings, "this is the agent of blog in west"),
        },
        Unread { probe: &"shop-route53-west".into() },
        LongReplay { standby: &"shop-db-west".into(), time: HumanDuration::secs(600), rto: HumanDuration::secs(120) },
        LossOutgrowsRpo { loss: HumanDuration::secs(590), rpo: HumanDuration::secs(480) },
        LongTtl { record: &"shop-route53-east".into(), ttl: HumanDuration::secs(300), rto: HumanDuration::secs(120) },
        RouterFails,
        RolesChanging { from, to },
    ];
    render(include_str!("../views/protection.rs"), "ProtectionGap", &examples, ToString::to_string)
}

fn commit_hang_examples() -> String {
    use CommitHang::*;
    let probe = &"shop-db-east".into();
    let examples = [Storage { probe }, SynchronousStandby { probe }];
    render(include_str!("../views/protection.rs"), "CommitHang", &examples, ToString::to_string)
}

fn guard_detail_examples() -> String {
    use GuardDetail::*;
    let examples = [
        Passed { guard: GuardName::Paused },
        NotApplicable { why: NothingToCheck::NoUnless },
        NeedsApprover { reason: "only east-1 votes" },
    ];
    render(include_str!("../views/guards.rs"), "GuardDetail", &examples, ToString::to_string)
}

fn nothing_to_check_examples() -> String {
    use NothingToCheck::*;
    let examples = [
        FlapDampingOff,
        ReplicaVetoOff,
        NoReplication,
        NoLocalFailover,
        NoUnless,
        NoRequires,
        NoRpo,
        NoDependencies,
        NoLimitAtOnce,
        ConditionNotMet,
    ];
    render(include_str!("../views/guards.rs"), "NothingToCheck", &examples, ToString::to_string)
}

fn passed_check_examples() -> String {
    use GuardName::*;
    let examples = [
        Plan,
        State,
        RunActive,
        Tilt,
        Paused,
        Maintenance,
        Placement,
        AlreadyRun,
        Condition,
        StartupGrace,
        Flapping,
        Confirming,
        Replicas,
        LowerLayersFirst,
        ExplainedBy,
        Correlating,
        Unless,
        Standby,
        DataLoss,
        Choice,
        After,
        CoolDown,
        FailoverLimit,
        FailoversAtOnce,
        Denied,
        Cluster,
        Leads,
        Quorum,
        Benefit,
    ];
    let source = include_str!("../../../model/response/guard_name.rs");
    render(source, "GuardName", &examples, |&guard| format!("{}: {}", guard.as_str(), GuardDetail::Passed { guard }))
}

fn step_target_examples() -> String {
    use StepTarget::*;
    let probe = &"shop-db-east".into();
    let examples = [
        Condition,
        AllSteps { count: 3 },
        AllSteps { count: 1 },
        SomeSteps { minimum: 2, count: 3 },
        SteadyProbe { probe, hold: HumanDuration::secs(30) },
    ];
    render(include_str!("../views/steps.rs"), "StepTarget", &examples, ToString::to_string)
}

fn step_detail_examples() -> String {
    use StepDetail::*;
    let run = &"RUN-20261230-001".into();
    let step = &"promote".into();
    let examples = [
        Skipped { by: "ann" },
        Undoing,
        NotUndone { reason: "access denied" },
        WaitsForRun { run, step },
        WaitsForPrecheck,
        WaitsForOperator,
        WaitsForProbe,
    ];
    render(include_str!("../views/steps.rs"), "StepDetail", &examples, ToString::to_string)
}

fn summary_line_examples() -> String {
    use SummaryLine::*;
    let service = &"shop".into();
    let run = &"RUN-20261230-001".into();
    let examples = [
        More { count: 3 },
        Back { service, downtime: Duration::from_secs(59) },
        BackByRun { service, downtime: Duration::from_secs(59), rto: HumanDuration::secs(900), run },
    ];
    render(include_str!("../views/summaries.rs"), "SummaryLine", &examples, ToString::to_string)
}

fn record_text_examples() -> String {
    use RecordText::*;
    let region = &"east".into();
    let member = &"east-1".into();
    let examples = [
        ByOperator { by: "ann", note: None },
        ByOperator { by: "ann", note: Some("the vendor has fixed it") },
        CommandRefused { refusal: &"no run is active" },
        StepInterrupted { by: "ann" },
        StepApproved { by: "ann" },
        TaskDone { by: "ann", note: Some("the cache is warm") },
        RegionChosen { by: "ann", region },
        LeaderChangedInCall,
        LeadsWithoutCluster { member },
        DaemonExitedInCall,
        CommandNotPermitted,
    ];
    render(include_str!("../views/records.rs"), "RecordText", &examples, ToString::to_string)
}

fn replay_text_examples() -> String {
    use ReplayText::*;
    let examples = [
        OutputTwice,
        InJournal { json: "{}" },
        JournalEnds,
        Nothing,
        InvalidFrame { start: 512, error: &"it ends too soon" },
    ];
    render(include_str!("../views/replay.rs"), "ReplayText", &examples, ToString::to_string)
}

#[test]
fn every_detail() {
    let sections = [
        protection_gap_examples(),
        commit_hang_examples(),
        guard_detail_examples(),
        nothing_to_check_examples(),
        passed_check_examples(),
        step_target_examples(),
        step_detail_examples(),
        summary_line_examples(),
        record_text_examples(),
        replay_text_examples(),
    ];
    insta::assert_snapshot!(sections.join("\n"));
}
