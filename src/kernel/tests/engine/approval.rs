//! Approval requests: their deadline, their binding to a plan and epoch, and the effect of a response or of none.

use crate::commands::{approve, approve_incident, failover_with_loss};
use failoverd_kernel::Command;
use failoverd_kernel::model::*;

use crate::harness::Harness;
use crate::settings::*;

/// Returns settings with an RTO of 120 s and a plan of 30 s × 120 %, so the decision deadline is 84 s after the outage
/// starts.
fn approval_settings(on_no_answer: OnNoAnswer) -> Settings {
    settings_with(|s| {
        s.scenarios[0].mode = Mode::Approve;
        s.scenarios[0].on_no_answer = on_no_answer;
        s.scenarios[0].rto = HumanDuration::secs(120);
        for step in &mut s.plans[0].steps {
            step.estimate = HumanDuration::ZERO;
        }
        s.plans[0].steps[1].estimate = HumanDuration::secs(30);
    })
}

#[test]
fn unanswered_request_fails_over_at_decision_deadline() {
    let mut harness = Harness::in_outage(approval_settings(OnNoAnswer::Failover), 20);
    assert_eq!(harness.decision(), "ask_approval");
    assert_eq!(harness.notices_of(NoticeKind::ApprovalAsked).len(), 1);
    harness.run_for(63);
    assert!(harness.runs().is_empty(), "83 s after the outage began");
    harness.run_for(3);
    assert_eq!(harness.latest_run().purpose, Purpose::NoAnswer);
    assert_eq!(harness.result(), Some(RunResult::Done));
    assert_eq!(harness.notices_of(NoticeKind::ApprovalAsked).len(), 1, "asked once");
}

#[test]
fn unanswered_request_holds_until_approved() {
    let mut harness = Harness::in_outage(approval_settings(OnNoAnswer::Hold), 100);
    assert_eq!(harness.decision(), "hold:no_answer");
    harness.run_for(60);
    assert!(harness.runs().is_empty());
    harness.command(approve(&harness)).unwrap();
    harness.run_for(1);
    assert_eq!(
        harness.latest_run().purpose,
        Purpose::Approved { by: "ann".into(), allow_data_loss: None, without_quorum: None }
    );
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn approval_starts_run_immediately() {
    let mut harness = Harness::in_outage(approval_settings(OnNoAnswer::Hold), 20);
    let answer = harness.command(approve(&harness)).unwrap();
    assert_eq!(answer.run.as_ref(), Some(&harness.latest_run().id));
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn early_approval_waits_for_confirmation() {
    let mut harness = Harness::in_outage(approval_settings(OnNoAnswer::Hold), 5);
    let answer = harness.command(approve(&harness)).unwrap();
    assert!(answer.run.is_none() && answer.text.contains("confirming"), "{}", answer.text);
    harness.run_for(5);
    assert!(harness.runs().is_empty());
    harness.run_for(6);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn denial_holds_until_later_approval() {
    for mode in [Mode::Approve, Mode::Auto] {
        let mut settings = approval_settings(OnNoAnswer::Failover);
        settings.scenarios[0].mode = mode;
        let mut harness = Harness::in_outage(settings, 8);
        harness.command(Command::Deny { incident: harness.incident() }).unwrap();
        harness.run_for(200);
        assert_eq!(harness.decision(), "hold:denied", "{mode}");
        assert!(harness.runs().is_empty(), "{mode}");
        harness.command(approve(&harness)).unwrap();
        harness.run_for(1);
        assert_eq!(harness.result(), Some(RunResult::Done), "{mode}");
    }
}

#[test]
fn approval_with_wrong_plan_hash_is_refused() {
    let mut harness = Harness::in_outage(approval_settings(OnNoAnswer::Hold), 20);
    let other_hash = small_plan("regional", "other", EffectKind::Call).hash();
    let approve = |hash| Command::Approve {
        incident: harness.incident(),
        plan_hash: Some(hash),
        epoch: None,
        allow_data_loss: None,
    };
    let (mismatched, matching) = (approve(other_hash), approve(harness.engine.settings().plans[0].hash()));
    assert_eq!(harness.command(mismatched).unwrap_err().code, "guard");
    assert!(harness.runs().is_empty());
    harness.command(matching).unwrap();
    assert_eq!(harness.runs().len(), 1);
}

#[test]
fn plan_change_invalidates_approval() {
    let mut harness = Harness::in_outage(approval_settings(OnNoAnswer::Hold), 5);
    harness.command(approve(&harness)).unwrap();
    let mut changed = approval_settings(OnNoAnswer::Hold);
    changed.plans[0].steps.pop();
    harness.reload(changed);
    harness.run_for(30);
    assert!(harness.runs().is_empty(), "the answer was given for another plan");
    assert_eq!(harness.decision(), "ask_approval");
    assert_eq!(harness.notices_of(NoticeKind::ApprovalAsked).len(), 1, "and so it is asked for the new one");
}

/// Adds a second scenario whose runs affect the first only by advancing the epoch.
fn settings_with_second_scenario() -> Settings {
    settings_with(|s| {
        *s = approval_settings(OnNoAnswer::Hold);
        s.cool_down = HumanDuration::ZERO;
        s.scenarios.push(scenario("other", down("standby"), "other"));
        s.scenarios[1].requires.clear();
        s.plans.push(small_plan("other", "restart", EffectKind::Call));
    })
}

fn run_second_scenario(harness: &mut Harness) {
    harness.command(failover_with_loss("other", Some(9))).unwrap();
    assert_eq!(harness.latest_run().scenario.as_str(), "other");
}

#[test]
fn request_is_resent_when_plan_or_epoch_changes() {
    let mut another_plan = settings_with_second_scenario();
    another_plan.plans[0].steps.pop();
    for change_plan in [true, false] {
        let mut harness = Harness::in_outage(settings_with_second_scenario(), 20);
        let request_count = |harness: &Harness| harness.notices_of(NoticeKind::ApprovalAsked).len();
        assert_eq!((harness.decision().as_str(), request_count(&harness)), ("ask_approval", 1));
        if change_plan {
            harness.reload(another_plan.clone());
        } else {
            run_second_scenario(&mut harness);
        }
        harness.run_for(5);
        assert_eq!(
            (harness.decision().as_str(), request_count(&harness)),
            ("ask_approval", 2),
            "another plan: {change_plan}, else epoch"
        );
        // A run of another scenario does not resolve this approval request.
        harness.command(approve(&harness)).unwrap();
    }
}

#[test]
fn request_names_plan_and_timeout_behavior() {
    for (on_no_answer, expected_suffix) in
        [(OnNoAnswer::Failover, "No answer: the plan runs."), (OnNoAnswer::Hold, "No answer: nothing is done.")]
    {
        let harness = Harness::in_outage(approval_settings(on_no_answer), 20);
        let request = &harness.notices_of(NoticeKind::ApprovalAsked)[0];
        let (subject, body) = (&request.subject, &request.body);
        assert!(
            subject.contains(" down since ")
                && subject.contains("? This loses up to 1.1 s of writes. Answer by ")
                && subject.ends_with(expected_suffix),
            "{subject}"
        );
        assert!(body.contains("\nplan regional ("), "{body}");
    }
}

/// Reports show the forecast from the time when an action was possible. A hold has no forecast.
#[test]
fn hold_decisions_are_journaled_without_forecast() {
    let harness = Harness::in_outage(approval_settings(OnNoAnswer::Failover), 100);
    let decisions = harness.durable.iter().filter_map(|record| match &record.entry {
        JournalEntry::Decided { decision, outlook, .. } => Some((decision, outlook)),
        _ => None,
    });
    let (holds, others): (Vec<_>, Vec<_>) =
        decisions.partition(|(decision, _)| matches!(decision, PolicyDecision::Hold(_)));
    assert!(!holds.is_empty() && holds.iter().all(|(_, outlook)| outlook.is_none()), "{holds:?}");
    assert!(others.len() == 2 && others.iter().all(|(_, outlook)| outlook.is_some()), "{others:?}");
}

#[test]
fn epoch_change_invalidates_approval() {
    let mut harness = Harness::in_outage(settings_with_second_scenario(), 5);
    harness.command(approve(&harness)).unwrap();
    run_second_scenario(&mut harness);
    harness.run_for(30);
    assert_eq!((harness.decision().as_str(), harness.runs().len()), ("ask_approval", 1));
}

#[test]
fn approval_expires() {
    let mut harness = Harness::settled(settings_with(|s| {
        *s = approval_settings(OnNoAnswer::Hold);
        s.scenarios[0].rto = HumanDuration::secs(3600);
    }));
    harness.start_outage();
    harness.set_observation("standby", failing_probe());
    harness.run_for(20);
    harness.command(approve(&harness)).unwrap();
    harness.run_for(601);
    harness.set_observation("standby", disconnected_standby());
    harness.run_for(10);
    assert_eq!((harness.decision().as_str(), harness.runs().len()), ("ask_approval", 0));
}

#[test]
fn denial_is_refused_while_approved_run_is_active() {
    let mut harness = Harness::settled(approval_settings(OnNoAnswer::Hold));
    harness.serves_probe_now = false;
    harness.start_outage();
    harness.run_for(20);
    harness.command(approve(&harness)).unwrap();
    assert_eq!(harness.runs().len(), 1);
    let refusal = harness.command(Command::Deny { incident: harness.incident() }).unwrap_err();
    assert!(refusal.message.contains("abort"), "{refusal}");
}

#[test]
fn response_to_unknown_or_closed_incident_is_refused() {
    let mut harness = Harness::in_outage(approval_settings(OnNoAnswer::Hold), 20);
    let incident = harness.incident();
    let unknown = Command::Deny { incident: "INC-20200101-001".into() };
    assert_eq!(harness.command(unknown).unwrap_err().code, "not_found");
    harness.end_outage();
    harness.run_for(10);
    let late = approve_incident(incident);
    assert_eq!(harness.command(late).unwrap_err().code, "not_now");
    assert!(harness.runs().is_empty());
}

/// The RTO and the plan's time budget are durations, so a wall-clock jump does not move the deadline.
#[test]
fn clock_jump_changes_neither_deadline_nor_approval_age() {
    for jump in [-7_200_000, 7_200_000] {
        let mut harness = Harness::in_outage(approval_settings(OnNoAnswer::Failover), 20);
        harness.clock_offset_ms += jump;
        harness.run_for(63);
        assert!(harness.runs().is_empty(), "83 s after the outage began, {jump} ms");
        harness.run_for(3);
        assert_eq!(harness.runs().len(), 1, "86 s after the outage began, {jump} ms");
    }
    let mut harness = Harness::settled(settings_with(|s| {
        *s = approval_settings(OnNoAnswer::Hold);
        s.scenarios[0].rto = HumanDuration::secs(3600);
    }));
    harness.start_outage();
    harness.set_observation("standby", failing_probe());
    harness.run_for(20);
    harness.command(approve(&harness)).unwrap();
    harness.clock_offset_ms -= 7_200_000;
    harness.run_for(601);
    harness.set_observation("standby", disconnected_standby());
    harness.run_for(10);
    assert_eq!(
        (harness.decision().as_str(), harness.runs().len()),
        ("ask_approval", 0),
        "the answer is old all the same"
    );
}

#[test]
fn reminders_continue_after_acknowledgement() {
    let mut settings = approval_settings(OnNoAnswer::Hold);
    settings.scenarios[0].rto = HumanDuration::secs(900);
    let mut harness = Harness::in_outage(settings, 20);
    harness.command(Command::Ack { incident: harness.incident() }).unwrap();
    harness.run_for(600);
    let requests = harness.notices_of(NoticeKind::ApprovalAsked);
    assert_eq!(requests.len(), 3, "the question, and 10 and 5 minutes before its deadline");
    assert!(
        requests[2].subject.contains(". Reminder: ") && requests[2].approval == requests[0].approval,
        "{requests:?}"
    );
    harness.command(Command::Deny { incident: harness.incident() }).unwrap();
    harness.run_for(300);
    assert_eq!(harness.notices_of(NoticeKind::ApprovalAsked).len(), 3, "an answer ends it");
}

#[test]
fn approver_counts_once_and_oidc_name_grants_no_permission() {
    let mut settings = approval_settings(OnNoAnswer::Hold);
    settings.scenarios[0].approvals = 2;
    settings.approvers = Some(vec!["ann".into(), "root".into(), "oidc:sre".into()]);
    let mut harness = Harness::in_outage(settings, 20);
    for by in ["ann (uid 7)", "ann (token ci, uid 7)", "ann@shop.example (oidc:sre)", "root (oidc:guests)"] {
        harness.command_by(by, approve(&harness)).unwrap();
        assert!(harness.runs().is_empty(), "{by}");
    }
    harness.command_by("bob@shop.example (oidc:sre)", approve(&harness)).unwrap();
    assert_eq!(harness.runs().len(), 1);
}

#[test]
fn bulk_approval_checks_each_plan_hash() {
    let mut harness = Harness::in_outage(approval_settings(OnNoAnswer::Hold), 20);
    let request = harness.notices_of(NoticeKind::ApprovalAsked)[0].approval.clone().unwrap();
    let outdated = (harness.incident(), PlanHash::from("other"), request.epoch);
    harness.command(Command::AnswerMany { approve: true, questions: vec![outdated.clone()] }).unwrap_err();
    assert!(harness.runs().is_empty());
    let questions = vec![outdated, (harness.incident(), request.plan_hash, request.epoch)];
    let refusal = harness.command(Command::AnswerMany { approve: true, questions }).unwrap_err();
    assert!(refusal.message.starts_with("1 approved, 1 runs started; 1 refused"), "{refusal}");
}
