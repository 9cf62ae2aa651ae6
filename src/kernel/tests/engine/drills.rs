//! Drills use the code and guards of a real failover and never delay one.

use std::assert_matches;

use crate::commands::failover;
use failoverd_kernel::journal::state::run::{DrillResult, RunLedger, StepState};
use failoverd_kernel::model::*;
use failoverd_kernel::report::matrix::Compliance;
use failoverd_kernel::{Command, EngineEffect};

use crate::harness::{Harness, Reply};
use crate::settings::*;

fn drill_command() -> Command {
    Command::Drill { plan: "regional".into(), target: None }
}

/// Returns the first drill run.
fn drill_run(harness: &Harness) -> &RunLedger {
    harness.engine.ledger().runs.values().find(|run| run.is_drill()).expect("a drill")
}

fn verdict(harness: &Harness) -> Option<DrillVerdict> {
    drill_run(harness).judged.as_ref().map(|DrillResult { verdict, .. }| verdict.clone())
}

fn drill_subjects(harness: &Harness) -> Vec<&str> {
    harness.notices_of(NoticeKind::Drill).into_iter().map(|notice| notice.subject.as_str()).collect()
}

/// Starts a drill that hangs while verifying its promotion.
fn start_hanging_drill(settings: Settings) -> Harness {
    let mut harness = Harness::settled(settings);
    harness.script_replies("promote", Phase::Verify, [Reply::Hang]);
    harness.command(drill_command()).unwrap();
    harness.run_for(1);
    assert_eq!(harness.changes(), "fence scale promote");
    harness
}

#[test]
fn drill_runs_all_steps_measures_and_cleans_up() {
    let mut harness = Harness::settled(with_drill(|_| {}));
    let answer = harness.command(drill_command()).unwrap();
    assert!(answer.text.contains("a drill of regional on staging"), "{}", answer.text);
    harness.run_for(3);
    assert_eq!(harness.changes(), "fence scale promote route tell -tell -route -promote -scale -fence");
    assert!(harness.applied_steps.is_empty());
    assert!(harness.calls.iter().all(|call| call.spec.target.starts_with(SUBSTITUTE_PREFIX) && call.epoch == Epoch(1)));
    assert_eq!((verdict(&harness), harness.result()), (Some(DrillVerdict::Passed), Some(RunResult::Done)));
    assert!(drill_run(&harness).judged.as_ref().unwrap().took.is_some());
    assert!(drill_subjects(&harness).last().unwrap().starts_with("drill of regional on staging passed, recovered in"));
    let ledger = harness.engine.ledger();
    assert!(ledger.step_times.is_empty() && ledger.drill_times.len() == 5, "kept apart");
    assert!(harness.notices.iter().all(|notice| notice.importance == Importance::Info), "nobody is paged");
    // A restart restores the same run state.
    let before = harness.engine.ledger().clone();
    harness.restart(harness.durable.len());
    assert_eq!(harness.engine.ledger().runs, before.runs);
}

#[test]
fn drill_does_not_count_against_failover_limit() {
    let mut harness = Harness::settled(settings_with(|s| {
        (s.failover_limit, s.drills.all) = (1, vec![drill(&s.plans[0])]);
    }));
    harness.command(drill_command()).unwrap();
    harness.run_for(3);
    assert_eq!(harness.result(), Some(RunResult::Done));
    harness.start_outage();
    harness.run_for(20);
    assert_eq!((harness.runs().len(), harness.latest_run().is_drill()), (2, false), "{}", harness.decision());
    assert_eq!(harness.result(), Some(RunResult::Done));
    assert_eq!(harness.latest_run().epoch, Epoch(2));
}

#[test]
fn step_without_substitute_is_refused_by_name() {
    let use_real_target = |drill: &mut DrillSettings, step: usize| {
        if let Work::Action(spec) = &mut drill.plan.steps[step].work {
            spec.target = spec.target.trim_start_matches(SUBSTITUTE_PREFIX).to_owned();
        }
    };
    let mut harness = Harness::settled(with_drill(|drill| use_real_target(drill, 3)));
    let refusal = harness.command(drill_command()).unwrap_err();
    assert!(refusal.message.contains("would touch production at route"), "{}", refusal.message);
    // A target that any other step of the real plan touches also counts as production.
    let mut harness = Harness::settled(with_drill(|drill| {
        if let Work::Action(spec) = &mut drill.plan.steps[2].work {
            spec.target = "test.route".into();
        }
    }));
    let refusal = harness.command(drill_command()).unwrap_err();
    assert!(refusal.message.contains("at scale") && refusal.message.contains("as the real step `route` does"));
    assert!(harness.runs().is_empty());
    // A step may use its real target if it is declared harmless or is left out.
    let mut harness = Harness::settled(with_drill(|drill| {
        use_real_target(drill, 2);
        use_real_target(drill, 3);
        drill.as_is = vec!["scale".into()];
        drill.plan.steps[3].terms.drill = DrillPart::LeftOut;
    }));
    harness.command(drill_command()).unwrap();
    harness.run_for(3);
    assert_eq!(harness.changes(), "fence scale promote tell -tell -promote -scale -fence");
    assert_eq!(verdict(&harness), Some(DrillVerdict::Passed));
}

#[test]
fn failover_guards_apply_to_drills() {
    let mut harness = Harness::settled(with_drill(|_| {}));
    harness.set_observation("standby", failing_probe());
    harness.run_for(5);
    assert!(harness.command(drill_command()).unwrap_err().message.contains("standby is not up"));
    let mut harness = Harness::settled(with_drill(|_| {}));
    harness.command(Command::Pause).unwrap();
    assert!(harness.command(drill_command()).unwrap_err().message.contains("paused"));
    let mut harness = Harness::in_outage(with_drill(|_| {}), 6);
    assert!(harness.command(drill_command()).unwrap_err().message.contains("is open"));
    let mut harness = start_hanging_drill(with_drill(|_| {}));
    assert!(harness.command(drill_command()).unwrap_err().message.contains("is active"), "one at a time");
    let unknown_target = Command::Drill { plan: "regional".into(), target: Some("moon".into()) };
    assert!(harness.command(unknown_target).unwrap_err().message.contains("there is: staging"));
}

#[test]
fn incident_aborts_drill_without_delay() {
    let mut baseline = Harness::settled(settings());
    let mut harness = start_hanging_drill(with_drill(|_| {}));
    baseline.run_for(harness.now.mono.since(baseline.now.mono).as_secs());
    for harness in [&mut baseline, &mut harness] {
        harness.start_outage();
        harness.run_for(4);
    }
    // The incident is still being confirmed, and the drill has already cleaned up.
    assert_eq!(harness.decision(), "hold:confirming");
    let reason = format!("incident {} of regional opened", harness.incident());
    assert_eq!(verdict(&harness), Some(DrillVerdict::Aborted { reason }));
    assert_eq!(harness.changes(), "fence scale promote -promote -scale -fence");
    assert_eq!(harness.result(), Some(RunResult::Aborted));
    for harness in [&mut baseline, &mut harness] {
        harness.run_for(16);
        assert_eq!(harness.result(), Some(RunResult::Done));
    }
    assert_eq!(harness.latest_run().started, baseline.latest_run().started, "not a moment later");
    assert!(!harness.latest_run().is_drill() && harness.latest_run().epoch == Epoch(2));
}

#[test]
fn slow_cleanup_is_preempted_and_resumed_later() {
    let mut baseline = Harness::settled(settings());
    let mut harness = start_hanging_drill(with_drill(|_| {}));
    baseline.run_for(harness.now.mono.since(baseline.now.mono).as_secs());
    harness.script_replies("promote", Phase::Compensate, [Reply::Hang]);
    for harness in [&mut baseline, &mut harness] {
        harness.start_outage();
        harness.run_for(20);
        assert_eq!(harness.result(), Some(RunResult::Done));
    }
    assert_eq!(harness.latest_run().started, baseline.latest_run().started, "not a moment later");
    // The real run has finished but its incident is still open. The rest of the drill is cleaned up under a new epoch.
    harness.run_for(5);
    let drill = drill_run(&harness);
    assert_eq!((drill.epoch, drill.ended.map(|(result, _)| result)), (Epoch(3), Some(RunResult::Aborted)));
    let undone: Vec<(&str, Epoch)> = harness
        .calls
        .iter()
        .filter(|call| call.phase == Phase::Compensate)
        .map(|call| (call.step.as_str(), call.epoch))
        .collect();
    let expected = [("promote", Epoch(1)), ("promote", Epoch(3)), ("scale", Epoch(3)), ("fence", Epoch(3))];
    assert_eq!(undone, expected);
    assert!(
        harness.applied_steps.iter().all(|key| !key.as_str().starts_with(SUBSTITUTE_PREFIX)),
        "{:?}",
        harness.applied_steps
    );
    assert!(drill_subjects(&harness).iter().any(|subject| subject.contains("is suspended: a run of regional starts")));
}

#[test]
fn abort_of_preempted_drill_is_refused_with_reason() {
    let mut harness = start_hanging_drill(with_drill(|_| {}));
    harness.script_replies("promote", Phase::Compensate, [Reply::Hang]);
    harness.script_replies("fence", Phase::Verify, [Reply::Hang]);
    harness.start_outage();
    harness.run_for(20);
    assert!(harness.result().is_none() && drill_run(&harness).set_aside.is_some(), "{:?}", harness.runs());
    let id = drill_run(&harness).id.clone();
    let refusal = harness.command(Command::Abort { run: Some(id), all: false }).unwrap_err();
    assert!(refusal.code == "not_now" && refusal.message.contains("is suspended"), "{refusal}");
}

#[test]
fn preempted_drill_is_cleaned_up_after_restart() {
    let mut harness = start_hanging_drill(with_drill(|_| {}));
    harness.script_replies("promote", Phase::Compensate, [Reply::Hang]);
    harness.start_outage();
    while harness.count_entries(|entry| matches!(entry, JournalEntry::RunSetAside { .. })) == 0 {
        harness.advance();
    }
    harness.restart(harness.durable.len());
    harness.run_for(60);
    assert_eq!(drill_run(&harness).ended.map(|(result, _)| result), Some(RunResult::Aborted));
    assert!(
        harness.applied_steps.iter().all(|key| !key.as_str().starts_with(SUBSTITUTE_PREFIX)),
        "{:?}",
        harness.applied_steps
    );
}

#[test]
fn manual_failover_does_not_wait_for_drill() {
    let mut harness = start_hanging_drill(with_drill(|_| {}));
    let answer = harness.command(failover(REGIONAL)).unwrap();
    harness.run_for(3);
    assert_eq!(answer.run, Some(harness.latest_run().id.clone()));
    assert_eq!((harness.latest_run().is_drill(), harness.result()), (false, Some(RunResult::Done)));
    harness.run_for(5);
    assert_eq!(drill_run(&harness).ended.map(|(result, _)| result), Some(RunResult::Aborted));
}

/// Resuming the drill would advance the epoch and so invalidate the approval request.
#[test]
fn pending_cleanup_does_not_invalidate_approval_request() {
    let mut harness = start_hanging_drill(settings_with(|s| {
        (s.mode, s.drills.all) = (Mode::Approve, vec![drill(&s.plans[0])]);
        s.scenarios[0].confirm_for = HumanDuration::secs(3);
    }));
    harness.script_always("promote", Phase::Compensate, &Reply::Hang);
    harness.start_outage();
    harness.run_for(12);
    assert_eq!(harness.decision(), "ask_approval");
    let plan_hash = harness.engine.status(harness.now).scenarios[0].plan_hash.clone();
    harness
        .command(Command::Approve { incident: harness.incident(), plan_hash, epoch: None, allow_data_loss: None })
        .unwrap();
    harness.run_for(3);
    assert_eq!((harness.latest_run().is_drill(), harness.result()), (false, Some(RunResult::Done)));
    assert_eq!(harness.notices_of(NoticeKind::ApprovalAsked).len(), 1, "asked once");
}

#[test]
fn failed_step_fails_drill_without_paging() {
    let mut harness = Harness::settled(with_drill(|_| {}));
    harness.script_replies("route", Phase::Apply, [Reply::Return(refused(false))]);
    harness.command(drill_command()).unwrap();
    harness.run_for(3);
    assert_eq!(verdict(&harness), Some(DrillVerdict::Failed { reason: "step route failed: throttled".into() }));
    assert_eq!(harness.result(), Some(RunResult::Aborted));
    assert!(harness.applied_steps.is_empty(), "past the point of no return of a stand-in: {:?}", harness.applied_steps);
    assert!(harness.notices_of(NoticeKind::RunParked).is_empty());
    let rows = harness.engine.plan_evidence(harness.now).rows;
    assert_matches!(&rows[0].verdict, Compliance::Misses { why: reason } if reason.contains("the last drill failed"));
}

/// A real run may continue past a failed step, but a drill exists to detect that failure.
#[test]
fn failed_optional_step_fails_drill() {
    let mut harness = Harness::settled(with_drill(|drill| drill.plan.steps[2].on_error = OnError::Continue));
    harness.script_always("scale", Phase::Apply, &Reply::Return(refused(false)));
    harness.command(drill_command()).unwrap();
    harness.run_for(5);
    assert!(harness.changes().contains("route"), "the plan went on: {}", harness.changes());
    let Some(DrillVerdict::Failed { reason }) = verdict(&harness) else { panic!("{:?}", verdict(&harness)) };
    assert!(reason.starts_with("step scale failed"), "{reason}");
}

#[test]
fn alert_of_failed_drill_ends_with_the_next_drill() {
    let mut harness = Harness::settled(with_drill(|drill| drill.plan.steps[2].on_error = OnError::Continue));
    harness.script_always("scale", Phase::Apply, &Reply::Return(refused(false)));
    harness.command(drill_command()).unwrap();
    harness.run_for(5);
    let key = harness.notices_of(NoticeKind::Drill).last().unwrap().alert().key;
    assert!(harness.engine.open_alerts(harness.now).contains(&key), "{key}");
    harness.clear_script("scale", Phase::Apply);
    harness.command(drill_command()).unwrap();
    harness.run_for(5);
    assert!(!harness.engine.open_alerts(harness.now).contains(&key), "{key}");
}

#[test]
fn failed_cleanup_stops_until_operator_retries() {
    let mut harness = Harness::settled(with_drill(|_| {}));
    harness.script_replies("scale", Phase::Compensate, [Reply::Return(refused(false))]);
    harness.command(drill_command()).unwrap();
    harness.run_for(5);
    assert!(harness.is_stopped("scale") && harness.result().is_none());
    assert_eq!(verdict(&harness), Some(DrillVerdict::Passed));
    let pages = harness.notices_of(NoticeKind::RunParked);
    assert!(pages.len() == 1 && pages[0].subject.contains("cleaning up after the drill failed"), "{pages:?}");
    assert_eq!(pages[0].importance, Importance::Page);
    // After a restart the cleanup is still stopped, and it does not block a real failover.
    harness.restart(harness.durable.len());
    harness.run_for(5);
    assert!(harness.is_stopped("scale"));
    harness.start_outage();
    harness.run_for(20);
    assert_eq!((harness.latest_run().is_drill(), harness.result()), (false, Some(RunResult::Done)));
    harness.run_for(3);
    let stopped_run = drill_run(&harness).id.clone();
    harness.command(Command::StepRetry { run: Some(stopped_run), all: false, step: "scale".into() }).unwrap();
    harness.run_for(3);
    assert_eq!(drill_run(&harness).ended.map(|(result, _)| result), Some(RunResult::Done));
    assert!(
        harness.applied_steps.iter().all(|key| !key.as_str().starts_with(SUBSTITUTE_PREFIX)),
        "{:?}",
        harness.applied_steps
    );
}

#[test]
fn skipped_cleanup_step_is_reported_as_not_undone() {
    let mut harness = Harness::settled(with_drill(|_| {}));
    harness.script_replies("scale", Phase::Compensate, [Reply::Return(refused(false))]);
    harness.command(drill_command()).unwrap();
    harness.run_for(3);
    harness.command(Command::StepSkip { run: None, step: "scale".into() }).unwrap();
    harness.run_for(2);
    assert_eq!(harness.result(), Some(RunResult::Done));
    assert!(drill_subjects(&harness).last().unwrap().contains("NOT undone: scale"), "{:?}", drill_subjects(&harness));
}

/// The cleanup plan's steps run after any verdict, and they replace compensation.
#[test]
fn cleanup_plan_replaces_compensation() {
    let with_cleanup = || {
        with_drill(|drill| {
            for (name, after) in [("cleanup.reseed", &[][..]), ("cleanup.check", &["cleanup.reseed"])] {
                let mut step = step(name, after, EffectKind::Call);
                step.after.push("tell".into());
                step.terms = Terms { post_recovery: true, drill: DrillPart::Cleanup, ..Terms::default() };
                if let Work::Action(spec) = &mut step.work {
                    spec.target = format!("{SUBSTITUTE_PREFIX}{name}");
                }
                drill.plan.steps.push(step);
            }
        })
    };
    let mut harness = Harness::settled(with_cleanup());
    harness.command(drill_command()).unwrap();
    harness.run_for(3);
    assert_eq!(harness.changes(), "fence scale promote route tell cleanup.reseed cleanup.check");
    assert_eq!((verdict(&harness), harness.result()), (Some(DrillVerdict::Passed), Some(RunResult::Done)));
    assert_eq!(harness.engine.ledger().drill_times.len(), 5, "cleaning up is no evidence");

    let mut harness = start_hanging_drill(with_cleanup());
    harness.script_replies("cleanup.reseed", Phase::Apply, [Reply::Return(refused(false))]);
    harness.command(Command::Abort { run: None, all: false }).unwrap();
    harness.run_for(2);
    assert!(harness.is_stopped("cleanup.reseed"));
    harness.command(Command::StepRetry { run: None, all: false, step: "cleanup.reseed".into() }).unwrap();
    harness.run_for(2);
    assert_eq!(harness.changes(), "fence scale promote cleanup.reseed cleanup.reseed cleanup.check");
    assert_eq!(verdict(&harness), Some(DrillVerdict::Aborted { reason: "by ann".into() }));
    assert_eq!(harness.result(), Some(RunResult::Aborted));
}

#[test]
fn stop_condition_blocks_and_aborts_drill() {
    let with_alarm = || with_drill(|drill| drill.terms.stop_when = vec![down("cache")]);
    let mut harness = Harness::settled(with_alarm());
    harness.set_observation("cache", failing_probe());
    harness.run_for(5);
    assert!(harness.command(drill_command()).unwrap_err().message.contains("cache is down, which stops the drill"));
    harness.set_observation("cache", unknown_probe());
    harness.run_for(10);
    assert!(harness.command(drill_command()).unwrap_err().message.contains("cannot evaluate whether cache is down"));
    let mut harness = start_hanging_drill(with_alarm());
    harness.set_observation("cache", failing_probe());
    harness.run_for(5);
    let reason = "cache is down, which stops the drill".to_owned();
    assert_eq!(verdict(&harness), Some(DrillVerdict::Aborted { reason }));
    assert!(harness.result() == Some(RunResult::Aborted) && harness.applied_steps.is_empty());
}

#[test]
fn drill_passes_only_if_outcome_condition_is_met() {
    let settings = || with_drill(|drill| drill.terms.outcome = vec![probe_is("cache", Health::Up)]);
    let mut harness = Harness::settled(settings());
    harness.set_observation("cache", failing_probe());
    harness.run_for(5);
    harness.command(drill_command()).unwrap();
    harness.run_for(10);
    assert_eq!(verdict(&harness), None, "it may show a moment later");
    harness.set_observation("cache", up());
    harness.run_for(5);
    assert_eq!(verdict(&harness), Some(DrillVerdict::Passed));
    harness.set_observation("cache", failing_probe());
    harness.run_for(5);
    harness.command(drill_command()).unwrap();
    harness.run_for(70);
    let failed = DrillVerdict::Failed { reason: "the expected outcome is not met: cache is up".into() };
    assert_eq!(harness.latest_run().judged.as_ref().map(|judged| judged.verdict.clone()), Some(failed));
}

#[test]
fn drill_exceeding_rto_fails() {
    let mut harness = Harness::settled(settings_with(|s| {
        s.scenarios[0].rto = HumanDuration::secs(5);
        s.drills.all.push(drill(&s.plans[0]));
    }));
    harness.script_replies(
        "promote",
        Phase::Observe,
        vec![Reply::Return(CallOutcome::Observed(Observed::Unknown { reason: "busy".into() })); 6],
    );
    harness.command(drill_command()).unwrap();
    harness.run_for(20);
    assert_matches!(verdict(&harness), Some(DrillVerdict::Failed { reason }) if reason.contains("the RTO is 5 s"));
}

/// 2026-01-05 is a Monday.
fn with_schedule(schedule: &str) -> Settings {
    with_drill(|drill| {
        drill.schedule = Some(Schedule::parse(schedule).unwrap());
        drill.announce = HumanDuration::secs(120);
    })
}

#[test]
fn scheduled_drill_is_announced_and_started() {
    let mut harness = Harness::settled(with_schedule("5 1 * * 1 Europe/Berlin"));
    harness.run_for(150);
    assert!(drill_subjects(&harness).is_empty());
    harness.run_for(100);
    assert_eq!(drill_subjects(&harness).len(), 1);
    assert!(drill_subjects(&harness)[0].contains("drill of regional on staging begins at 5 Jan 00:05:00 UTC"));
    harness.run_for(40);
    assert_eq!(verdict(&harness), Some(DrillVerdict::Passed));
    assert_eq!(drill_run(&harness).purpose.to_string(), "drill on staging by schedule");
    assert_eq!(drill_run(&harness).started.to_string(), "2026-01-05T00:05:00.000Z");
    let view = harness.engine.plan_evidence(harness.now);
    assert_eq!(view.drills[0].next.unwrap().to_string(), "2026-01-12T00:05:00.000Z");
}

#[test]
fn blocked_scheduled_drill_is_reported_and_skipped() {
    let mut harness = Harness::settled(with_schedule("5 0 * * *"));
    harness.run_for(250);
    harness.command(Command::Pause).unwrap();
    harness.run_for(60);
    harness.command(Command::Resume).unwrap();
    harness.run_for(60);
    assert!(harness.runs().is_empty());
    assert!(
        drill_subjects(&harness).last().unwrap().contains("did not start: paused by ann"),
        "{:?}",
        drill_subjects(&harness)
    );
    let view = harness.engine.plan_evidence(harness.now);
    assert_eq!(view.drills[0].missed.as_ref().unwrap().0.to_string(), "2026-01-05T00:05:00.000Z");
}

#[test]
fn drill_missed_during_downtime_is_reported_and_skipped() {
    let mut harness = Harness::settled(with_schedule("*/2 0 * * *"));
    harness.run_for(60);
    // The daemon is down for nine minutes.
    let end = harness.now.mono + std::time::Duration::from_secs(540);
    harness.set_time(end);
    harness.restart(harness.durable.len());
    let subject =
        drill_subjects(&harness).into_iter().find(|subject| subject.contains("did not start")).unwrap_or_default();
    assert!(
        subject.contains("due at 5 Jan 00:10:00 UTC") && subject.contains(". 4 earlier drills were missed"),
        "{subject}"
    );
    assert!(harness.runs().is_empty());
    harness.run_for(130);
    assert_eq!(drill_run(&harness).started.to_string(), "2026-01-05T00:12:00.000Z", "the next one is held");
    harness.restart(harness.durable.len());
    assert_eq!(harness.count_entries(|entry| matches!(entry, JournalEntry::DrillMissed { .. })), 1, "told once");
}

#[test]
fn forward_clock_jump_starts_no_drill() {
    let mut harness = Harness::settled(with_schedule("30 0 * * *"));
    harness.clock_offset_ms = 3_600_000;
    harness.run_for(10);
    assert!(
        harness.runs().is_empty()
            && drill_subjects(&harness).iter().any(|subject| subject.contains("the clock was set"))
    );
}

#[test]
fn blocked_window_prevents_scheduled_and_manual_drills() {
    let mut harness = Harness::settled(with_drill(|drill| {
        drill.schedule = Some(Schedule::parse("5 0 * * *").unwrap());
        drill.blocked = vec![BlackoutWindow::parse("2026-01-01", "2026-01-05").unwrap()];
    }));
    let refusal = harness.command(drill_command()).unwrap_err();
    assert!(refusal.message.contains("from 2026-01-01 to 2026-01-05"), "{}", refusal.message);
    harness.run_for(330);
    assert!(harness.runs().is_empty());
    let view = harness.engine.plan_evidence(harness.now);
    assert_eq!(view.drills[0].next.unwrap().to_string(), "2026-01-06T00:05:00.000Z");
}

#[test]
fn drill_is_overdue_when_last_pass_is_too_old() {
    let mut harness = Harness::settled(settings_with(|s| {
        s.drills.all.push(drill(&s.plans[0]));
        s.drills.every.insert("regional".into(), HumanDuration::secs(60));
    }));
    let row_verdict = |harness: &Harness| harness.engine.plan_evidence(harness.now).rows.remove(0).verdict;
    assert_eq!(row_verdict(&harness), Compliance::NoEvidence);
    harness.command(drill_command()).unwrap();
    harness.run_for(3);
    assert_eq!(row_verdict(&harness), Compliance::Meets);
    harness.run_for(60);
    assert_matches!(row_verdict(&harness), Compliance::Overdue { since: Some(_) });
}

/// Runs a drill whose promotion takes `seconds`.
fn run_slow_drill(harness: &mut Harness, seconds: u64) {
    harness.script_replies("promote", Phase::Verify, [Reply::Hang]);
    harness.command(drill_command()).unwrap();
    harness.run_for(seconds);
    // Complete the hanging call.
    let call = harness.calls.iter().rev().find(|call| call.step.as_str() == "promote").expect("a call").call;
    let outcome = CallOutcome::Verified(Verified::yes("at last"));
    harness.send_event(failoverd_kernel::EngineEvent::Outcome { call, outcome, blocker: None });
    harness.run_for(5);
    assert!(harness.latest_run().ended.is_some(), "{:?}", harness.latest_run().judged);
}

#[test]
fn plan_budget_is_available_at_startup() {
    let harness = Harness::settled(settings_with(|s| s.scenarios[0].rto = HumanDuration::secs(72)));
    let budgets = harness.engine.status(harness.now).budgets;
    assert_eq!(budgets.iter().map(|budget| budget.rto).collect::<Vec<_>>(), [HumanDuration::secs(72)]);
}

#[test]
fn budget_crossing_rto_is_notified_once_per_change() {
    // Time before the plan starts: 4 s to detect, 10 s to confirm, 1 s for the precheck.
    let mut harness = Harness::settled(settings_with(|s| {
        s.scenarios[0].rto = HumanDuration::secs(72);
        s.drills.all.push(drill(&s.plans[0]));
    }));
    let notice_count = |harness: &Harness| harness.notices_of(NoticeKind::Budget).len();
    for _ in 0..3 {
        run_slow_drill(&mut harness, 10);
    }
    assert_eq!(notice_count(&harness), 0);
    let current_budget = |harness: &Harness| harness.engine.status(harness.now).budgets[0].clone();
    assert!(
        current_budget(&harness).fits && current_budget(&harness).chance == Some(1.0),
        "{:?}",
        current_budget(&harness)
    );
    run_slow_drill(&mut harness, 58);
    let budget = current_budget(&harness);
    assert!(
        !budget.fits && budget.p95 >= HumanDuration::secs(58) && budget.p50 < HumanDuration::secs(12),
        "{budget:?}"
    );
    assert!(budget.chance.is_some_and(|chance| (0.6..0.9).contains(&chance)), "{budget:?}");
    assert_eq!(budget.decide_within.get(), budget.rto.get() - budget.p95.get().mul_f64(1.2));
    let page = harness.notices_of(NoticeKind::Budget)[0].clone();
    assert!(page.subject.contains("no longer fits into the RTO of 1 min 12 s"), "{}", page.subject);
    assert_eq!(page.importance, Importance::Page);
    run_slow_drill(&mut harness, 10);
    harness.restart(harness.durable.len());
    harness.run_for(5);
    assert_eq!(notice_count(&harness), 1, "once, also over a restart");
    // Hysteresis: the budget must be well within the RTO before it is reported to fit again.
    let (before, with_safety) = (budget.before.get(), budget.p95.get().mul_f64(1.2));
    let mut relaxed = settings_with(|s| s.drills.all.push(drill(&s.plans[0])));
    relaxed.scenarios[0].rto = HumanDuration(before + with_safety + std::time::Duration::from_secs(2));
    harness.reload(relaxed.clone());
    harness.run_for(2);
    assert_eq!(notice_count(&harness), 1);
    relaxed.scenarios[0].rto = HumanDuration::secs(900);
    harness.reload(relaxed);
    harness.run_for(2);
    assert!(
        notice_count(&harness) == 2
            && harness.notices_of(NoticeKind::Budget)[1].subject.contains("fits into the RTO of 15 min again")
    );
}

/// As in every run, a drill's intent is durable before its effect (S2).
#[test]
fn drill_compensation_intent_is_journaled_first() {
    let mut harness = Harness::settled(with_drill(|_| {}));
    harness.command(drill_command()).unwrap();
    harness.run_for(3);
    for step in ["fence", "scale", "promote", "route"] {
        let intent = harness.effects.iter().position(|effect| {
            let EngineEffect::Journal(records) = effect else { return false };
            records.iter().any(
                |r| matches!(&r.entry, JournalEntry::CompensationIntent { step: named, .. } if named.as_str() == step),
            )
        });
        let call = harness.effects.iter().position(
            |effect| matches!(effect, EngineEffect::Call(c) if c.phase == Phase::Compensate && c.step.as_str() == step),
        );
        assert!(intent.is_some() && intent < call, "{step}: intent at {intent:?}, call at {call:?}");
    }
    assert_matches!(harness.step_state("fence"), StepState::Undone(Applied::Accepted { .. }));
}
