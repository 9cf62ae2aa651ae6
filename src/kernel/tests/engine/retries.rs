//! Steps whose target fails for a long time: retries, pages, interruption and automatic resumption.

use failoverd_kernel::journal::state::run::StepState;
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEffect, EngineEvent};

use crate::harness::{Harness, Reply};
use crate::settings::*;

/// Returns a harness for the standard plan with the default `retry`, a two-minute step timeout and a five-minute RTO.
fn with_default_retries(change: impl FnOnce(&mut Settings)) -> Harness {
    Harness::settled(settings_with(|settings| {
        for step in &mut settings.plans[0].steps {
            (step.retry, step.timeout, step.estimate) =
                (Retry::default(), HumanDuration::secs(120), HumanDuration::secs(3));
        }
        settings.scenarios[0].rto = HumanDuration::secs(300);
        change(settings);
    }))
}

fn unavailable() -> Reply {
    Reply::Return(CallOutcome::Observed(Observed::Unknown { reason: "503 ServiceUnavailable".into() }))
}

fn not_yet() -> Reply {
    Reply::Return(CallOutcome::Verified(Verified::NotYet { evidence: "2 of 3 are ready".into() }))
}

fn attempts(harness: &Harness, name: &str) -> usize {
    harness.count_entries(|entry| matches!(entry, JournalEntry::StepIntent { step, .. } if step.as_str() == name))
}

fn pages(harness: &Harness, kind: NoticeKind) -> Vec<String> {
    let pages = harness.notices_of(kind).into_iter().filter(|notice| notice.importance == Importance::Page);
    pages.map(|notice| notice.subject.clone()).collect()
}

fn step_detail(harness: &Harness, step: &str) -> String {
    let run = harness.engine.run(harness.now, &harness.latest_run().id).unwrap();
    run.steps.into_iter().find(|view| view.name.as_str() == step).unwrap().detail
}

/// Runs an outage for `seconds` in which `step` always gets `reply` in `phase`.
fn run_with_failing_step(step: &str, phase: Phase, reply: &Reply, seconds: u64) -> Harness {
    let mut harness = with_default_retries(|_| {});
    harness.script_always(step, phase, reply);
    harness.start_outage();
    harness.run_for(seconds);
    harness
}

#[test]
fn transient_errors_and_unknown_outcomes_retry_with_backoff() {
    for outcome in [refused(true), unknown()] {
        let mut harness = run_with_failing_step("promote", Phase::Apply, &Reply::Return(outcome), 100);
        assert!((10..=25).contains(&attempts(&harness, "promote")), "{}", attempts(&harness, "promote"));
        assert!(!harness.is_stopped("promote"));
        harness.clear_script("promote", Phase::Apply);
        harness.run_for(15);
        assert_eq!(harness.result(), Some(RunResult::Done));
    }
}

#[test]
fn timeout_keeps_the_reason_that_the_target_gave() {
    let mut harness = run_with_failing_step("promote", Phase::Apply, &Reply::Return(refused(true)), 60);
    harness.script_always("promote", Phase::Observe, &unavailable());
    harness.run_for(120);
    assert!(harness.is_stopped("promote"));
    let detail = step_detail(&harness, "promote");
    assert!(detail.contains("503 ServiceUnavailable") && detail.contains("throttled"), "{detail}");
}

#[test]
fn explicit_attempt_limit_is_final() {
    let mut harness =
        with_default_retries(|settings| settings.plans[0].steps.iter_mut().for_each(|step| step.retry.attempts = 7));
    harness.script_always("promote", Phase::Apply, &Reply::Return(refused(true)));
    harness.start_outage();
    harness.run_for(600);
    assert!(harness.is_stopped("promote"));
    assert_eq!(attempts(&harness, "promote"), 7);
}

#[test]
fn default_attempts_keep_plan_hash() {
    let hash = |attempts| {
        let mut plan = settings().plans[0].clone();
        plan.steps[0].retry = Retry { attempts, ..Retry::default() };
        plan.hash()
    };
    assert_eq!(hash(Retry::default().attempts), hash(5));
    assert_ne!(hash(6), hash(5));
}

#[test]
fn timed_out_step_resumes_when_target_recovers() {
    for (phase, reply) in [(Phase::Observe, unavailable()), (Phase::Verify, not_yet())] {
        for restarts in [false, true] {
            let mut harness = run_with_failing_step("route", phase, &reply, 900);
            assert!(harness.is_stopped("route"), "{:?}", harness.step_state("route"));
            assert!(pages(&harness, NoticeKind::RunParked)[0].contains("it continues automatically if that clears"));
            if restarts {
                harness.restart(harness.durable.len());
            }
            harness.clear_script("route", phase);
            harness.run_for(30);
            assert_eq!((harness.result(), attempts(&harness, "route")), (Some(RunResult::Done), 1));
        }
    }
}

#[test]
fn throttled_apply_pages_once() {
    let mut harness = run_with_failing_step("route", Phase::Apply, &Reply::Return(refused(true)), 900);
    assert!(harness.notices_of(NoticeKind::RunParked).len() > 3);
    assert_eq!(pages(&harness, NoticeKind::RunParked).len(), 1);
    harness.clear_script("route", Phase::Apply);
    harness.run_for(30);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn no_auto_resume_after_permanent_error_pause_or_twelve_hours() {
    let mut permanent_error = run_with_failing_step("route", Phase::Apply, &Reply::Return(refused(false)), 60);
    let mut paused = run_with_failing_step("route", Phase::Observe, &unavailable(), 200);
    paused.command(Command::Pause).unwrap();
    let mut expired = run_with_failing_step("route", Phase::Observe, &unavailable(), 200);
    expired.clock_offset_ms += 12 * 3_600_000;
    expired.run_for(1);
    for harness in [&mut permanent_error, &mut paused, &mut expired] {
        harness.clear_script("route", Phase::Apply);
        harness.clear_script("route", Phase::Observe);
        harness.run_for(120);
        assert!(harness.is_stopped("route"), "{:?}", harness.step_state("route"));
    }
}

#[test]
fn promotion_is_not_retried_after_outage_ends() {
    for seconds in [60, 200] {
        let mut harness = with_default_retries(|settings| {
            settings.plans[0].steps.retain(|step| step.name.as_str() != "fence");
            settings.plans[0].steps.iter_mut().for_each(|step| step.after.retain(|name| name.as_str() != "fence"));
        });
        harness.script_always("promote", Phase::Apply, &Reply::Return(unknown()));
        harness.start_outage();
        harness.run_for(seconds);
        harness.end_outage();
        harness.run_for(5);
        harness.clear_script("promote", Phase::Apply);
        harness.run_for(120);
        assert!(!harness.applied_steps.contains(&StepName::from("promote")));
        assert!(
            step_detail(&harness, "promote").contains("the outage is over"),
            "{}",
            step_detail(&harness, "promote")
        );
    }
}

#[test]
fn fence_of_unreachable_primary_fails_fast() {
    for on_error in [OnError::Continue, OnError::Park] {
        let mut harness = with_default_retries(|settings| settings.plans[0].steps[0].on_error = on_error);
        harness.script_always("fence", Phase::Observe, &unavailable());
        harness.start_outage();
        harness.run_for(40);
        let failed = harness
            .durable
            .iter()
            .find(|record| matches!(&record.entry, JournalEntry::StepEnded { step, .. } | JournalEntry::StepParked { step, .. } if step.as_str() == "fence"));
        assert_eq!(failed.unwrap().at.since(harness.latest_run().started).as_secs(), 5);
        assert_eq!(harness.result(), (on_error == OnError::Continue).then_some(RunResult::Done));
    }
}

#[test]
fn step_that_only_meets_errors_pages_after_a_minute() {
    let mut harness = with_default_retries(|settings| {
        settings.plans[0].steps.iter_mut().for_each(|step| step.timeout = HumanDuration::secs(600))
    });
    harness.script_always("route", Phase::Observe, &unavailable());
    harness.start_outage();
    harness.run_for(55);
    assert_eq!(step_detail(&harness, "route"), "503 ServiceUnavailable");
    assert_eq!(pages(&harness, NoticeKind::RunOverdue), [""; 0]);
    harness.run_for(200);
    let [page] = &pages(&harness, NoticeKind::RunOverdue)[..] else { panic!("{:?}", harness.notices) };
    assert!(page.contains("makes no progress: step route has taken 1 min "), "{page}");
    assert!(page.contains("503 ServiceUnavailable"), "{page}");
}

#[test]
fn pages_when_rto_is_at_risk_and_when_missed() {
    let mut harness = with_default_retries(|settings| {
        settings.plans[0].steps.iter_mut().for_each(|step| step.timeout = HumanDuration::secs(600))
    });
    harness.script_always("route", Phase::Verify, &Reply::Hang);
    harness.start_outage();
    harness.run_for(200);
    assert_eq!(pages(&harness, NoticeKind::RunOverdue), [""; 0]);
    harness.run_for(300);
    let [at_risk, missed] = &pages(&harness, NoticeKind::RunOverdue)[..] else { panic!("{:?}", harness.notices) };
    assert!(at_risk.contains("may miss the RTO of 5 min"), "{at_risk}");
    assert!(missed.contains("has not recovered within the RTO of 5 min: step route has taken"), "{missed}");
    assert_eq!(
        harness.notices_of(NoticeKind::RunOverdue)[1].at.since(harness.latest_run().outage_start).as_secs(),
        300
    );
}

#[test]
fn verification_reports_progress_and_can_be_interrupted() {
    let step = || StepName::from("route");
    for command in
        [Command::StepSkip { run: None, step: step() }, Command::StepRetry { run: None, all: false, step: step() }]
    {
        let mut harness = run_with_failing_step("route", Phase::Verify, &Reply::Hang, 40);
        let call = harness.calls.last().unwrap().call;
        harness.send_event(EngineEvent::Outcome {
            call,
            outcome: CallOutcome::Progress { evidence: "PENDING".into() },
            blocker: None,
        });
        assert_eq!(step_detail(&harness, "route"), "PENDING");
        harness.clear_script("route", Phase::Verify);
        harness.command(command).unwrap();
        assert!(
            harness
                .effects
                .iter()
                .any(|effect| matches!(effect, EngineEffect::Cancel(cancelled) if *cancelled == call))
        );
        harness.run_for(10);
        assert_eq!((harness.result(), attempts(&harness, "route")), (Some(RunResult::Done), 1));
    }
}

#[test]
fn in_flight_apply_cannot_be_interrupted() {
    let mut harness = run_with_failing_step("route", Phase::Apply, &Reply::Hang, 30);
    assert_eq!(harness.step_state("route"), &StepState::Intended);
    let refusal = harness.command(Command::StepSkip { run: None, step: "route".into() }).unwrap_err();
    assert!(format!("{refusal:?}").contains("is sending its change"), "{refusal:?}");
}

/// Starts a run whose step `route` has started its work, restarts the daemon, and lets the step observe `observed`.
fn restart_during_work(observed: Observed) -> Harness {
    let mut harness = run_with_failing_step("route", Phase::Verify, &Reply::Hang, 30);
    assert!(!harness.latest_run().has_abandoned(&"route".into(), 1));
    harness.script_always("route", Phase::Observe, &Reply::Return(CallOutcome::Observed(observed)));
    harness.clear_script("route", Phase::Verify);
    harness.restart(harness.durable.len());
    harness.run_for(60);
    harness
}

#[test]
fn unsuccessful_work_is_started_again_only_by_an_operator() {
    for in_doubt in [false, true] {
        let reason = text::with_output("exit code 3", &["no space left".to_owned()]);
        let mut harness = restart_during_work(Observed::Unsuccessful { reason, in_doubt });
        assert_eq!((harness.is_stopped("route"), attempts(&harness, "route")), (true, 1));
        let page = pages(&harness, NoticeKind::RunParked).concat();
        assert!(page.contains("exit code 3") && !page.contains("no space left"), "{page}");
        assert_eq!(page.contains("it is not known whether it was done"), in_doubt, "{page}");
        assert!(step_detail(&harness, "route").ends_with("exit code 3"));
        harness.command(Command::StepRetry { run: None, all: false, step: "route".into() }).unwrap();
        harness.run_for(30);
        assert_eq!((harness.result(), attempts(&harness, "route")), (Some(RunResult::Done), 2));
        assert!(harness.latest_run().has_abandoned(&"route".into(), 2));
    }
}

#[test]
fn lost_work_that_must_not_be_repeated_does_not_resume_its_step() {
    let mut harness = with_default_retries(|settings| {
        for step in &mut settings.plans[0].steps {
            if let Work::Action(spec) = &mut step.work {
                spec.repeat = Repeat::Never;
            }
        }
    });
    harness.script_always("route", Phase::Verify, &not_yet());
    harness.start_outage();
    harness.run_for(300);
    harness.clear_script("route", Phase::Verify);
    let lost = CallOutcome::Verified(Verified::Lost { reason: "the host was restarted".into() });
    harness.script_always("route", Phase::Verify, &Reply::Return(lost));
    harness.run_for(60);
    assert!(harness.is_stopped("route"));
    assert_eq!(harness.count_entries(|entry| matches!(entry, JournalEntry::StepUnparked { .. })), 0);
}
