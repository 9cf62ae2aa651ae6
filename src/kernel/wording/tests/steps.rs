use super::{RTO, display, probe_is};
use crate::model::{
    AbortCause, Cause, CauseKind, ExpectedState, RoleServer, RunId, RunKind, StepGuard, StepRoles, TargetRole,
};
use crate::wording::steps::*;

#[test]
fn every_end_of_a_step() {
    use StepFailure::*;
    let source = include_str!("../steps.rs");
    let (probe, step, active) = (&"shop-api-west".into(), &"promote".into(), &"east".into());
    let (run, role) = (&RunId::from("RUN-20261230-001"), &TargetRole::from("shop.primary"));
    let (error, evidence) = ("status 503", "it is still a replica");
    let guard = &StepGuard::Holds(probe_is("shop-db-east", ExpectedState::Up));
    let servers = &[(role, "db-2:5432".to_owned())];
    let evidences = [
        StepEvidence::Waited,
        StepEvidence::ProbeHeld { probe, up_for: RTO },
        StepEvidence::RolesAssigned(servers),
        StepEvidence::DoneByLead { lead: run, evidence: "it is a primary" },
        StepEvidence::NothingToUndo { evidence },
    ];
    let wrong_servers = [
        WrongServer::ServiceHasLeft { service: "shop".into(), region: "east".into() },
        WrongServer::ServiceIsLeaving { service: "shop".into(), region: "east".into(), run: run.clone() },
        WrongServer::RoleChanged { role: role.clone(), address: "db-2:5432".into(), run: run.clone() },
        WrongServer::NotTakenOver { step: "promote".into() },
    ];
    let cause = &AbortCause::GaveWay { reason: "the active region west is down".into() };
    let skips = [
        Skip::LeftOutOfDrill,
        Skip::CleanupOfWrongServer(&wrong_servers[0]),
        Skip::Deferred,
        Skip::UsedByOther("billing".into()),
        Skip::OtherKindOfRun { only_in: RunKind::Graceful, kind: RunKind::Ungraceful },
        Skip::ConditionNotMet(guard),
        Skip::RunDismissed(cause),
        Skip::NoClients { active },
    ];
    let server =
        RoleServer { role: role.clone(), configured: "db-1:5432".into(), address: "db 2".into(), region: None };
    let roles = &StepRoles { assigns: vec![server], ..StepRoles::default() };
    let timeout = &Cause::new(CauseKind::Timeout, "no response within 2 s");
    let failures = [
        StaleServer(&wrong_servers[0]),
        InvalidAddress(roles),
        ConditionUnknown { guard, timeout: None },
        ConditionUnknown { guard, timeout: Some(RTO) },
        ProbeRemoved(probe),
        ProbeNotHeld { probe, cause: Some(timeout) },
        ProbeNotHeld { probe, cause: None },
        NotApproved,
        NotBegun,
        HeldByRun(run),
        NotFinished,
        DatabaseNotUp,
        TimedOut { error: Some(error) },
        NotObserved { error },
        OutOfReach { error: Some(error) },
        NotVerified { evidence },
        TimedOutAfterError { timeout: "timed out", error },
        NotDone { attempts: 3, evidence },
        Refused { attempts: 3, error },
        OutOfAttempts { error },
        InDoubt { evidence: "the job was started", error: "its result is gone" },
        InDoubtAndUnrepeatable { error },
        CleanupFailed { error },
    ];
    let calls = [
        CallFailure::NoReturn,
        CallFailure::WrongResult,
        CallFailure::DrillSuspended,
        CallFailure::NotPermitted { error: "the lease has expired" },
        CallFailure::StillInEffect { evidence: "it is read-only" },
    ];
    let rejected =
        RejectedArguments { step, arguments: vec![("port".into(), "0".into())], error: "must be positive".into() };
    let sections = [
        display(source, "StepEvidence", &evidences),
        display(source, "Skip", &skips),
        display(source, "WrongServer", &wrong_servers),
        display(source, "StepFailure", &failures),
        display(source, "CallFailure", &calls),
        format!("# RejectedArguments\n{rejected}\n"),
    ];
    insta::assert_snapshot!(sections.concat());
}

#[test]
fn command_of_an_action_gets_the_name_of_the_service() {
    assert_eq!(
        with_service_name("run `failoverd reprotect SERVICE`", &"shop".into()),
        "run `failoverd reprotect shop`"
    );
}
