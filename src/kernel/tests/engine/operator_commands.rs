//! Operator commands during a run (pause, abort, retry, skip, step approval) and their journal records.

use std::assert_matches;

use crate::commands::failover;
use failoverd_kernel::Command;
use failoverd_kernel::model::*;

use crate::harness::{Harness, Reply};
use crate::settings::*;

fn retry(step: &str) -> Command {
    Command::StepRetry { run: None, all: false, step: step.into() }
}

fn skip(step: &str) -> Command {
    Command::StepSkip { run: None, step: step.into() }
}

/// Returns a run that has stopped at `step` because its target refuses permanently.
fn stopped_at(step: &str) -> Harness {
    let mut harness = Harness::settled(settings());
    harness.script_always(step, Phase::Apply, &Reply::Return(refused(false)));
    harness.start_outage();
    harness.run_for(30);
    assert!(harness.is_stopped(step), "{:?}", harness.step_state(step));
    harness
}

#[test]
fn failed_step_stops_run_and_pages() {
    let harness = stopped_at("promote");
    let pages = harness.notices_of(NoticeKind::RunParked);
    assert_eq!((pages.len(), pages[0].importance), (1, Importance::Page));
    assert!(pages[0].subject.contains("promote") && pages[0].subject.contains("throttled"), "{}", pages[0].subject);
    assert_eq!(harness.result(), None);
    assert_eq!(harness.changes(), "fence scale promote", "what does not come after it is done all the same");
}

#[test]
fn retry_observes_before_applying() {
    let mut harness = stopped_at("promote");
    harness.clear_script("promote", Phase::Apply);
    harness.calls.clear();
    harness.command(retry("promote")).unwrap();
    harness.run_for(1);
    assert_eq!(harness.phases("promote"), "observe apply verify");
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn retry_after_manual_fix_applies_nothing() {
    let mut harness = stopped_at("promote");
    harness.applied_steps.insert("promote".into());
    harness.calls.clear();
    harness.command(retry("promote")).unwrap();
    harness.run_for(1);
    assert_eq!(harness.phases("promote"), "observe verify");
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn retry_resets_attempts_and_timeout() {
    let mut harness = Harness::settled(settings());
    harness.script_always("fence", Phase::Apply, &Reply::Return(refused(true)));
    harness.start_outage();
    harness.run_for(30);
    let count = |harness: &Harness| harness.changes().split(' ').filter(|step| *step == "fence").count();
    assert!(harness.is_stopped("fence") && count(&harness) == 3);
    harness.run_for(100);
    harness.command(retry("fence")).unwrap();
    harness.run_for(20);
    assert!(harness.is_stopped("fence"));
    assert_eq!(count(&harness), 6);
}

#[test]
fn skip_continues_run_without_step() {
    let mut harness = stopped_at("fence");
    assert_eq!(harness.command(skip("route")).unwrap_err().code, "not_now", "only what is parked can be skipped");
    harness.command(skip("fence")).unwrap();
    harness.run_for(1);
    assert_eq!(harness.result(), Some(RunResult::Done));
    assert!(harness.changes().ends_with("promote route tell"), "{}", harness.changes());
}

#[test]
fn commands_on_unknown_or_ineligible_targets_are_refused() {
    let mut harness = stopped_at("fence");
    assert_eq!(harness.command(skip("nothing")).unwrap_err().code, "not_found");
    assert_eq!(harness.command(retry("scale")).unwrap_err().code, "not_now");
    let unknown_run = Command::Abort { run: Some("RUN-20200101-001".into()), all: false };
    assert_eq!(harness.command(unknown_run).unwrap_err().code, "not_found");
    // `StepApprove` and `StepDone` are refused for steps that are neither approvals nor tasks, whether stopped or not.
    for step in ["fence", "scale", "promote"] {
        for command in [
            Command::StepApprove { run: None, step: step.into() },
            Command::StepDone { run: None, step: step.into(), note: None },
        ] {
            let refusal = harness.command(command).unwrap_err();
            assert!(refusal.code == "not_now" && refusal.message.contains(step), "{refusal}");
        }
    }
    let ended = Harness::in_outage(settings(), 30);
    let (id, mut harness) = (ended.latest_run().id.clone(), ended);
    let refusal = harness.command(Command::Abort { run: Some(id), all: false }).unwrap_err();
    assert!(refusal.code == "not_now" && refusal.message.contains("has ended"), "{refusal}");
    let mut idle = Harness::settled(settings());
    assert_eq!(idle.command(Command::Abort { run: None, all: false }).unwrap_err().code, "not_now");
    let unknown_scenario = failover("nowhere");
    assert_eq!(idle.command(unknown_scenario).unwrap_err().code, "not_found");
}

#[test]
fn pause_finishes_running_step_and_starts_no_other() {
    let mut harness = Harness::settled(settings());
    for step in ["fence", "scale"] {
        harness.script_replies(step, Phase::Verify, [Reply::Hang]);
    }
    harness.start_outage();
    harness.run_for(15);
    harness.command(Command::Pause).unwrap();
    let verify = harness.calls.iter().rfind(|call| call.step.as_str() == "fence").unwrap().call;
    let outcome = CallOutcome::Verified(Verified::yes("stopped"));
    harness.send_event(failoverd_kernel::EngineEvent::Outcome { call: verify, outcome, blocker: None });
    harness.run_for(30);
    assert_eq!(harness.changes(), "fence scale");
    assert_matches!(harness.step_state("fence"), failoverd_kernel::journal::state::run::StepState::Ended(_));
    harness.command(Command::Resume).unwrap();
    harness.run_for(60);
    assert!(harness.changes().starts_with("fence scale promote"), "{}", harness.changes());
}

#[test]
fn pause_does_not_consume_step_timeout() {
    let mut harness = Harness::settled(settings());
    harness.script_replies("promote", Phase::Apply, [Reply::Return(refused(true))]);
    harness.start_outage();
    // Advance until the promotion has been refused and is waiting for its second attempt.
    while !harness.phases("promote").contains("apply") {
        harness.run_for(1);
    }
    harness.command(Command::Pause).unwrap();
    harness.run_for(300);
    harness.command(Command::Resume).unwrap();
    harness.run_for(5);
    assert_eq!(harness.result(), Some(RunResult::Done), "{:?}", harness.step_state("promote"));
}

#[test]
fn approval_and_probe_steps_do_not_time_out_while_paused() {
    let approval = step_with_work("ask", &[], Work::Approval { message: "well?".into() });
    let work = Work::VerifyProbe { probe: "backup".into(), hold: HumanDuration::secs(10) };
    let mut harness = Harness::settled(settings_with(|s| {
        s.probes.push(probe("backup"));
        s.plans[0].point_of_no_return = None;
        s.plans[0].steps = vec![approval, step_with_work("look", &[], work)];
    }));
    harness.set_observation("backup", failing_probe());
    harness.start_outage();
    harness.run_for(20);
    harness.command(Command::Pause).unwrap();
    harness.run_for(300);
    assert!(!harness.is_stopped("ask") && !harness.is_stopped("look"), "{:?}", harness.latest_run().steps);
    harness.command(Command::Resume).unwrap();
    harness.run_for(50);
    assert!(!harness.is_stopped("ask") && !harness.is_stopped("look"), "the pause used up their time");
    harness.run_for(20);
    assert!(harness.is_stopped("ask") && harness.is_stopped("look"), "{:?}", harness.latest_run().steps);
}

#[test]
fn check_that_expires_during_pause_is_repeated_on_resume() {
    let not_yet = || Reply::Return(CallOutcome::Verified(Verified::NotYet { evidence: "not ready".into() }));
    let unknown_state = || Reply::Return(CallOutcome::Observed(Observed::Unknown { reason: "5xx".into() }));
    // The result of a verification or an observation arrives during the pause.
    for (phase, reply) in [(Phase::Verify, not_yet()), (Phase::Observe, unknown_state())] {
        let mut harness = Harness::settled(settings_with(|s| s.plans[0].steps[1].timeout = HumanDuration::secs(8)));
        harness.script_replies("promote", phase, [Reply::Hang]);
        harness.start_outage();
        while harness.calls.last().is_none_or(|call| call.step.as_str() != "promote" || call.phase != phase) {
            harness.run_for(1);
        }
        let call = harness.calls.last().unwrap().call;
        harness.command(Command::Pause).unwrap();
        harness.run_for(10);
        let Reply::Return(outcome) = reply else { panic!("a word") };
        harness.send_event(failoverd_kernel::EngineEvent::Outcome { call, outcome, blocker: None });
        harness.run_for(60);
        assert!(!harness.is_stopped("promote"), "{phase:?}: {:?}", harness.step_state("promote"));
        harness.command(Command::Resume).unwrap();
        harness.run_for(10);
        assert_eq!(harness.result(), Some(RunResult::Done), "{phase:?}: {:?}", harness.step_state("promote"));
    }
}

#[test]
fn approval_step_waits_for_approval() {
    let approval = step_with_work("ask", &[], Work::Approval { message: "is the old primary really dead?".into() });
    let mut harness =
        Harness::in_outage(with_steps(vec![approval, step("promote", &["ask"], EffectKind::Promote)]), 30);
    let requests = harness.notices_of(NoticeKind::ApprovalAsked);
    assert!(requests.len() == 1 && requests[0].subject.contains("really dead"), "{requests:?}");
    assert_eq!(harness.changes(), "");
    harness.command(Command::StepApprove { run: None, step: "ask".into() }).unwrap();
    harness.run_for(5);
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Done), "promote"));
}

#[test]
fn timed_out_approval_step_can_still_be_approved() {
    let approval = step_with_work("ask", &[], Work::Approval { message: "well?".into() });
    let mut harness =
        Harness::in_outage(with_steps(vec![approval, step("promote", &["ask"], EffectKind::Promote)]), 80);
    assert!(harness.is_stopped("ask"));
    harness.command(Command::StepApprove { run: None, step: "ask".into() }).unwrap();
    harness.run_for(5);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn executed_and_refused_commands_are_journaled() {
    let mut harness = stopped_at("fence");
    let before = harness.count_entries(|entry| matches!(entry, JournalEntry::Command { .. }));
    for command in [Command::Pause, Command::Resume, retry("nothing"), Command::Abort { run: None, all: false }] {
        let _ = harness.command(command);
    }
    assert_eq!(harness.count_entries(|entry| matches!(entry, JournalEntry::Command { .. })), before + 4);
    let is_refused =
        |entry: &JournalEntry| matches!(entry, JournalEntry::Command { result, .. } if result.starts_with("refused"));
    assert_eq!(harness.count_entries(is_refused), 1);
}

#[test]
fn acknowledgement_is_recorded_without_affecting_run() {
    let mut harness = Harness::in_outage(settings(), 5);
    let incident = harness.incident();
    harness.command(Command::Ack { incident: incident.clone() }).unwrap();
    assert_eq!(harness.engine.ledger().incidents[&incident].acknowledged_by.as_deref(), Some("ann"));
    harness.run_for(20);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn approval_or_task_is_accepted_only_while_waiting() {
    let approval = || step_with_work("ask", &["fence"], Work::Approval { message: "well?".into() });
    let task = || step_with_work("call", &["fence"], Work::Task { message: "call them".into(), remind: None });
    let commands = || {
        [
            Command::StepApprove { run: None, step: "ask".into() },
            Command::StepDone { run: None, step: "call".into(), note: None },
        ]
    };
    let last = step("promote", &["ask", "call"], EffectKind::Promote);
    let mut harness =
        Harness::settled(with_steps(vec![step("fence", &[], EffectKind::Fence), approval(), task(), last]));
    harness.script_replies("fence", Phase::Verify, [Reply::Hang]);
    harness.start_outage();
    harness.run_for(14);
    for command in commands() {
        assert_eq!(harness.command(command).unwrap_err().code, "not_now", "its turn has not come");
    }
    harness.script_replies("promote", Phase::Verify, [Reply::Hang]);
    harness.run_for(70);
    assert!(harness.is_stopped("fence"));
    harness.command(retry("fence")).unwrap();
    harness.run_for(2);
    for command in commands() {
        harness.command(command.clone()).unwrap();
        assert_eq!(harness.command(command).unwrap_err().code, "not_now", "it was answered");
    }
}

#[test]
fn approval_wait_time_is_recorded() {
    let approval = step_with_work("ask", &[], Work::Approval { message: "well?".into() });
    let mut harness =
        Harness::in_outage(with_steps(vec![approval, step("promote", &["ask"], EffectKind::Promote)]), 15);
    harness.run_for(7);
    harness.command(Command::StepApprove { run: None, step: "ask".into() }).unwrap();
    let took = harness.latest_run().steps[0].took.expect("it has ended");
    assert!((7..20).contains(&took.as_secs()), "{took:?}");
}

#[test]
fn a_page_offers_abort_only_while_it_is_possible() {
    for (step, possible) in [("fence", true), ("route", false)] {
        let harness = stopped_at(step);
        assert_eq!(harness.notices_of(NoticeKind::RunParked)[0].subject.contains("abort"), possible, "{step}");
    }
}

#[test]
fn token_role_cannot_exceed_creator_role() {
    let mut harness = Harness::settled(settings());
    let mut create = |name: &str, role| {
        let command = Command::TokenCreate {
            name: name.into(),
            role,
            expires: HumanDuration::secs(60),
            hash: "a".repeat(64),
            person: None,
            program: false,
        };
        harness.command_as("olga", access::Role::Operator, command).err().map(|refusal| refusal.code)
    };
    assert_eq!(create("ci", access::Role::Approver).as_deref(), Some("role"));
    assert_eq!(create("ci, root", access::Role::Operator).as_deref(), Some("bad_text"));
    assert_eq!(create("ci", access::Role::Operator), None);
    assert_eq!(create("ci", access::Role::Viewer).as_deref(), Some("not_now"));
}

fn waiting_for_task() -> Harness {
    let task = step_with_work("call", &[], Work::Task { message: "call them".into(), remind: None });
    Harness::in_outage(with_steps(vec![task, step("promote", &["call"], EffectKind::Promote)]), 30)
}

#[test]
fn task_of_aborted_run_is_refused() {
    let mut harness = waiting_for_task();
    let run = Some(harness.latest_run().id.clone());
    harness.command(Command::Abort { run: None, all: false }).unwrap();
    let refusal = harness.command(Command::StepDone { run, step: "call".into(), note: None }).unwrap_err();
    assert!(refusal.message.contains("was aborted"), "{refusal}");
    assert_eq!(harness.engine.status(harness.now).in_doubt, None);
}

#[test]
fn alert_only_names_the_active_runs() {
    for (mut harness, fate) in [(waiting_for_task(), "promote or route"), (stopped_at("promote"), "continue")] {
        let expected = format!("{fate}: {}", harness.latest_run().id);
        let text = harness.command(Command::Mode { mode: Some(Mode::AlertOnly) }).unwrap().text;
        assert!(text.contains(&expected) && text.contains("failoverd abort"), "{text}");
    }
}
