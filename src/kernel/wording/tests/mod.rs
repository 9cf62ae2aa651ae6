//! One example of each fact. Read the snapshot as somebody who has just been woken.

mod advice;
mod approval;
mod cluster;
mod commands;
mod conflicts;
mod detection;
mod drills;
mod endings;
mod guards;
mod hazards;
mod loss;
mod placement;
mod situation;
mod steps;
mod stops;
mod timeline;
mod views;

use std::collections::BTreeSet;
use std::fmt::{Debug, Display};
use std::time::Duration;

use super::advice::{Advice, NextStep};
use super::drills::{DrillInterruption, DrillMiss};
use super::endings::Closure;
use super::holds::describe_hold;
use super::names::{PlanNames, Procedure, run_title, scenario_title, timeline_line};
use super::stops::Resumption;
use super::*;
use crate::model::{
    AbortCause, Adjustment, AdjustmentKind, Condition, Divergence, DrillVerdict, ExpectedState, Hold, HoldReason,
    HumanDuration, PlanName, PolicyDecision, PredictedLoss, ProbeName, Purpose, Severity, Stage, StepDownReason,
    Subject, Term, WallTime, Writes,
};

const NOW: WallTime = WallTime(1_798_600_000_000);
const SOON: WallTime = WallTime(NOW.0 + 19_000);
const MINUTES: Duration = Duration::from_mins(15);
const RTO: HumanDuration = HumanDuration(MINUTES);

/// Renders the examples of an enum, and fails if `source` declares a variant that has none.
fn render<T: Debug>(source: &str, name: &str, examples: &[T], word: impl Fn(&T) -> String) -> String {
    let first_word = |text: &str| text.chars().take_while(char::is_ascii_alphanumeric).collect::<String>();
    let body = source.split_once(&format!("enum {name}")).unwrap().1.split_once("\n}").unwrap().0;
    let declared = body.lines().filter_map(|line| line.strip_prefix("    ")).map(first_word);
    let shown: BTreeSet<String> = examples.iter().map(|example| first_word(&format!("{example:?}"))).collect();
    let missing: Vec<String> = declared.filter(|variant| !variant.is_empty() && !shown.contains(variant)).collect();
    assert!(missing.is_empty(), "{name} has no example of {missing:?}");
    examples.iter().map(word).fold(format!("# {name}\n"), |all, line| format!("{all}{line}\n"))
}

/// Like [`render`], for facts that display themselves.
fn display<T: Debug + Display>(source: &str, name: &str, examples: &[T]) -> String {
    render(source, name, examples, ToString::to_string)
}

/// Returns a hold that needs an operator.
fn lag_above_rpo() -> Hold {
    Hold::LagAboveRpo { probe: "shop-db-west".into(), predicted: RTO, rpo: HumanDuration::secs(60) }
}

fn probe_is(probe: &str, is: ExpectedState) -> Condition {
    Condition::Probe(Subject { probe: probe.into(), is })
}

fn about_outages(about: About<'_>) -> String {
    use OutageFact::*;
    let (region, service, run) = (&"east".into(), &"shop".into(), &"RUN-20261230-001".into());
    let [probe, standby] = &["shop-db-east", "shop-db-west"].map(ProbeName::from);
    let incident = &"INC-20261230-001".into();
    let condition = &Condition::Probe(Subject { probe: "shop-db-east".into(), is: ExpectedState::Down });
    let writes = Writes { transactions: Some(40), ..Writes::default() };
    let measured =
        &Divergence { old: "shop-db-east".into(), new: "shop-db-west".into(), writes, time: Some(RTO), seen: NOW };
    let (id, probes, extent, now) = ("INC-20261230-001", std::slice::from_ref(probe), None, NOW);
    let (lag, advice) = (lag_above_rpo(), &advice::run_in_west());
    let next = &NextStep::Waits {
        decision: std::borrow::Cow::Owned(PolicyDecision::AskApproval { until: SOON }),
        advice: advice.clone(),
    };
    let predicted = &PredictedLoss { time: Some(HumanDuration::secs(2)), writes: Writes::default() };
    let patroni = Hold::LowerLayersFirst { layer: "Patroni".into(), until: SOON };
    let facts = [
        Down { region, extent },
        ConditionMet { condition, extent },
        DownBehind { condition, extent, service, run },
        DownAfterMove { condition, extent, service, run, failback: Some(&"outage".into()) },
        Declared { by: "root" },
        StillOpen { known: "since 03:06 UTC: shop-db-east is down" },
        Worse { faults: probes, next },
        StillDown { region, next },
        MayBeWorse { parts: probes, next },
        Replaced { reason: &Closure::NewFaults(probes) },
        Over,
        ConditionOver,
        Held { reason: &lag, advice },
        HeldPastRpo { reason: &patroni, now, from: SOON, advice },
        WouldAct,
        StillAsking { id, now, until: SOON },
        NeedsFurtherApprover { change: "the switchover from east to west", state: "not done yet" },
        Acknowledged { id: Some(id), by: "root" },
        Escalated { id, is_answered: false, after: RTO, to: "leads" },
        StillEscalated { id },
        Unanswered { id, within: RTO },
        StatusUpdate { stage: Stage::Identified, age: MINUTES, doing: "failing over" },
        CustomersNotified { stage: Stage::Identified },
        FollowUpOpen { incident, name: "postmortem", due: Due { now, at: Some(SOON) }, message: "Write it" },
        Blind { reason: "shop-db-east is unknown" },
        Blind { reason: "" },
        NoLongerBlind,
        Flapping { probe, until: SOON, threshold: MINUTES },
        FlappingIsOutage { down: MINUTES, window: 2 * MINUTES, condition },
        FlappingEnded { condition },
        ProbesDown { probes: std::slice::from_ref(standby), unmet: &[], condition },
        ProbesUp,
        TwoPrimaries { first: probe, second: standby },
        OldPrimaryReturned { active: standby, returned: probe },
        OnePrimary,
        LossUnderpredicted { predicted, measured },
        CannotWrite { reason: "its disk is full", moves: Some(advice) },
    ];
    let (west, loss, severity) = (&"west".into(), " This loses up to 2 s of writes.", about.severity);
    let (region, to) = (Some(region), Some(west));
    let requests = [
        Request::Single {
            about,
            region,
            extent,
            since: now,
            action: Ok(west),
            loss,
            approvers: 1,
            until: SOON,
            incident,
            acts_unanswered: false,
        },
        Request::Regional {
            severity,
            region,
            services: 12,
            only: None,
            to,
            loss,
            until: Some(SOON),
            event: "EVT-1",
            unanswered: None,
        },
    ];
    let cautions = [Caution::Overrules(Hold::CoolDown { until: SOON })];
    let source = include_str!("../outage.rs");
    render(source, "OutageFact", &facts, |fact| fact.of(about).into_line())
        + &render(source, "Request<", &requests, |request| {
            let [first, second] = [(&[][..], RequestOccasion::New), (&cautions, RequestOccasion::Reminder)]
                .map(|(cautions, occasion)| request.subject(now, cautions, occasion).into_line());
            format!("{first}\n{second}")
        })
}

fn about_runs(about: About<'_>, cause: &AbortCause) -> String {
    use RunFact::*;
    let (step, west, advice) = (&"promote".into(), &"west".into(), &advice::run_in_west());
    let (time, due) =
        (RunTime { took: MINUTES / 10, has_outage: true, rto: Some(RTO) }, Due { now: NOW, at: Some(SOON) });
    let (id, title) = (&StepTitle::Id("promote".into()), &StepTitle::Words("promote RDS in west".to_owned()));
    let slow = SlowStep::Running { name: title, taken: MINUTES / 3, expected: MINUTES / 15, last_error: None };
    let (service, east, run) = ("shop".into(), "east".into(), "RUN-20261230-001".into());
    let (stop, no_advice) = (&stops::refused(&run, step), &Advice::default());
    let facts = [
        Started { procedure: None, purpose: &Purpose::RestoreTraffic, is_lossless: false },
        PrecheckPassed,
        ContinuesAfterRestart,
        StoppedAfterRestart { step: id, stop },
        Asks { prompt: Prompt::Approval, step, message: "Promote it?", due: None },
        Asks { prompt: Prompt::Task, step, message: "Call the bank", due: Some(due) },
        Stopped { step: id, stop },
        Continues { step: id, reason: Resumption::TargetAnswers },
        Late {
            lateness: Lateness::MayMiss { rto: MINUTES, left: MINUTES / 3 },
            step: Some(slow),
            advice: no_advice,
            stop: None,
        },
        Late { lateness: Lateness::HasMissed { rto: MINUTES }, step: Some(SlowStep::Stopped(id)), advice, stop: None },
        ReprotectStalls { step: slow, advice: no_advice },
        Suspended { reason: DrillInterruption::RunStarts { label: "cart" } },
        Recovered { time, remaining_steps: 2 },
        Done { time, moved: Some((&service, west)), lost: Some(&east) },
        DoneButDown { time, moved: None },
        Aborted { cause: Some(cause), remaining: &["fence"], advice },
        ScheduledEnded { cause: None },
        TaskOpen { step, message: "Call the bank", due },
    ];
    render(include_str!("../run.rs"), "RunFact", &facts, |fact| fact.of(&run).of_owner(about, false).into_line())
}

fn about_services(cause: &AbortCause) -> String {
    let obstacles = ["promote: it is denied".to_owned()];
    use ServiceFact::*;
    let (from, to, run) = (&"east".into(), &"west".into(), &"RUN-20261230-001".into());
    let (scenario, plan) = (&"shop-east-to-west".into(), &"shop-failover-east-to-west".into());
    let adjustment = &Adjustment { change: AdjustmentKind::Grow, region: "west".into() };
    let facts = [
        MovedByOthers { from, to, is_state_old: false, old_side: super::service::OldSide::KeepsWrites },
        Confirmed { region: to },
        DownInConflict { region: to, text: "the database in the active region west is fenced and accepts no writes" },
        Conflict { text: "the database in east accepts writes, but the active region is west" },
        ConflictOver { region: to },
        RunsWithUnit { region: to },
        StandbyServes { region: to, active: from },
        RouterIsSilent,
        ProcessRunsTwice { probe: &"shop-process-west".into(), active: from, region: to },
        RegionRemoved { removed: to, first: from },
        ReturnedEmpty { region: from },
        EpochAdopted { epoch: 7 },
        SwitchoverPlanned { to, at: SOON },
        SwitchoverMissed { due: NOW },
        MovedBySentinel { from, to },
        WritesErased { region: from },
        SignalRefused { reason: "a failover is under way" },
        FailbackPostponed { obstacles: &obstacles },
        QueuedMoveCancelled { by: "ann", reason: "its plan has changed since" },
        SwitchoverCancelled { to, reason: "west is down" },
        SwitchedOver { from, to },
        TakesWritesAgain { region: from },
        HasClientsAgain { region: from },
        Fenced { region: from, needs_command: true },
        NotFenced { region: from, cause: Some(cause) },
        Reprotected { region: from, active: to },
        NotReprotected { region: from, cause: Some(cause) },
        ReprotectGivenUp { region: from, attempts: 3, cause: Some(cause) },
        WritesSaved { report: &loss::saved_writes(), run },
        FollowUp { run, text: "delete the former instance" },
        ShortOfCapacity { reason: "2 of 6 pods are ready", step: &"grow".into(), run },
        Adjusted { adjustment, run },
        NotAdjusted { adjustment, cause, run, needs_person: true },
        ClientsReturned { region: from, run, needs_person: true },
        TooSlow { scenario, plan, rto: RTO, measured: Some([960, 60, 900].map(HumanDuration::secs)) },
        FastEnough { scenario, plan, rto: RTO, total: HumanDuration::secs(600) },
    ];
    let drills = [
        DrillFact::Planned { at: SOON, duration: RTO },
        DrillFact::Missed { due: NOW, reason: &DrillMiss::DaemonNotRunning { earlier: 0, is_count_complete: true } },
        DrillFact::Ended { run, verdict: &DrillVerdict::Passed, took: Some(RTO), rto: RTO, remaining: &[] },
    ];
    let source = include_str!("../service.rs");
    render(source, "ServiceFact", &facts, |fact| fact.of("shop").into_line())
        + &render(source, "DrillFact", &drills, |fact| fact.of(Some(scenario), plan, &"staging".into()).into_line())
}

fn about_regions() -> String {
    use RegionFact::*;
    let (services, to) = (&["auth", "shop"][..], &["west"][..]);
    let facts = [
        AllBack { services: 12, after: MINUTES / 10, to, is_unprotected: true },
        SomeBack { back: 10, down: services, after: MINUTES / 10, to },
        Returned { fenced: services, needs_command: true },
        Returned { fenced: &["shop"], needs_command: false },
        Reprotected { services, others: &["cart"] },
        SwitchedTo { services },
    ];
    render(include_str!("../region.rs"), "RegionFact", &facts, |fact| fact.of(Some(&"east".into())).into_line())
}

fn about_the_daemon() -> String {
    use DaemonFact::*;
    let member = &"north".into();
    let role = &"db.primary".into();
    let facts = [
        Tilt { jump: RTO },
        Leads { member, former: &"south".into(), term: Term(4), open_incidents: 2 },
        NoLongerLeads { member, reason: &StepDownReason::Blind },
        LeadsAlone { member, by: "root" },
        StoreLost { member, reason: "no answer" },
        StoreBack { member },
        RoleEdited { role, address: "db-1", former: "db-2", run: &"RUN-20261230-001".into() },
        IncidentOrphaned { incident: &"INC-20261230-001".into() },
        CommitsFlow { probe: &"shop-db-east".into() },
        NeedsFurtherApprover { change: "mode auto", state: "not done yet" },
        ScheduledPlanHeld { plan: "take-backup", reason: "paused by ann" },
    ];
    render(include_str!("../daemon.rs"), "DaemonFact", &facts, |fact| fact.subject().into_line())
}

#[test]
fn every_headline() {
    let severity = Severity("P1".into());
    let (about, cause) =
        (About { severity: &severity, name: "shop" }, AbortCause::GaveWay { reason: "west is down".into() });
    let of_services = about_outages(about) + &about_runs(about, &cause) + &about_services(&cause) + &about_regions();
    for line in of_services.lines().filter(|line| !line.starts_with('#')) {
        let line = line.trim_start_matches("P1 ");
        assert!(line.starts_with("shop") || line.starts_with("east"), "{line}");
        assert!(!line.contains("-to-"), "{line}");
    }
    insta::assert_snapshot!(of_services + &about_the_daemon());
}

#[test]
fn reason_that_ends_by_itself_has_one_time() {
    let confirming = HoldReason::Confirming { until: SOON };
    assert_eq!(describe_hold(&confirming, NOW), "confirming the outage: 19 s left");
    assert_eq!(describe_hold(&confirming, SOON), "confirming the outage: about to end");
}

#[test]
fn generated_names_are_read_back_whatever_the_service_is_called() {
    let (from, to) = ("us-east-1", "us-west-2");
    for service in ["shop", "db-restore", "failover-api"] {
        let procedures = [
            Procedure::Failover { from, to },
            Procedure::Switchover { from, to },
            Procedure::Fence { region: from, active: None },
            Procedure::Fence { region: from, active: Some(to) },
            Procedure::Reprotect { region: from, active: to },
            Procedure::Drain { region: from },
            Procedure::Restore { region: from },
        ];
        let plans = procedures.map(|procedure| PlanName::new(procedure.plan_name(service)));
        let names: PlanNames<'_> = plans.iter().collect();
        for (plan, procedure) in plans.iter().zip(procedures) {
            assert_eq!(names.generated(plan).map(|own| (own.service, own.procedure)), Some((service, procedure)));
        }
    }
}

#[test]
fn names_that_a_user_wrote_stay() {
    let own = ["db-restore-test", "api-fence-old", "failover"].map(PlanName::from);
    let names: PlanNames<'_> = own.iter().collect();
    assert_eq!(own.each_ref().map(|plan| names.title(plan)), own.each_ref().map(ToString::to_string));
    assert_eq!(run_title(&"outage".into(), &own[0]), "outage → plan db-restore-test");
    assert_eq!(scenario_title(&"shop-down".into(), Some(&"shop".into())), "shop-down");
    let stored = "incident opened: shop-east-to-west, severity P1";
    assert_eq!(timeline_line(stored, Some(&"shop".into())), "incident opened: shop (east → west), severity P1");
    assert_eq!(timeline_line(stored, Some(&"cart".into())), stored);
}
