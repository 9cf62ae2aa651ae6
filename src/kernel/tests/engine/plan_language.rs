//! The plan language: parameters, step outputs, step conditions, groups, tasks and post-recovery steps.

use std::collections::BTreeSet;

use failoverd_kernel::journal::state::run::StepState;
use failoverd_kernel::model::*;
use failoverd_kernel::report::view::StepStateView;
use failoverd_kernel::{ActionFacts, Command};
use serde_json::json;

use crate::harness::{Harness, Reply};
use crate::settings::*;

const HOUR: u64 = 3600;

/// Returns a call step with the given parameters.
fn call_step(name: &str, after: &[&str], params: serde_json::Value) -> Step {
    let mut step = step(name, after, EffectKind::Call);
    if let Work::Action(spec) = &mut step.work {
        spec.params = params;
        spec.messages = vec!["/message".into()];
    }
    step
}

fn reply_with_outputs(outputs: &[(&str, &str)]) -> Reply {
    let outputs = outputs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    Reply::Return(CallOutcome::Verified(Verified::Yes { evidence: "well".into(), outputs }))
}

fn parameter(name: &str, kind: ParameterKind, value: Option<serde_json::Value>) -> Parameter {
    Parameter { name: name.into(), kind, one_of: Vec::new(), description: "what for".into(), value }
}

/// Returns settings with a plan that no scenario refers to.
fn with_manual_plan(steps: Vec<Step>, parameters: Vec<Parameter>) -> Settings {
    settings_with(|s| {
        let plan = Plan { name: "restore".into(), steps, point_of_no_return: None, parameters, rto: None };
        s.plans.push(plan);
    })
}

fn execute(
    harness: &mut Harness,
    arguments: &[(&str, &str)],
    kind: RunKind,
) -> Result<failoverd_kernel::Answer, failoverd_kernel::Refusal> {
    let parameters = arguments.iter().map(|(name, value)| ((*name).to_owned(), (*value).into())).collect();
    harness.command(Command::Execute {
        plan: "restore".into(),
        parameters,
        kind,
        allow_data_loss: None,
        incident: None,
        anyway: false,
    })
}

/// Returns the parameters of the step's last call.
fn last_params(harness: &Harness, step: &str) -> serde_json::Value {
    harness.calls.iter().rfind(|call| call.step.as_str() == step).expect("it was called").spec.params.clone()
}

fn skip_reason(harness: &Harness, step: &str) -> Option<String> {
    match harness.step_state(step) {
        StepState::Ended(StepEnd::Skipped { by }) => Some(by.clone()),
        _ => None,
    }
}

#[test]
fn plan_is_executed_and_pinned_with_its_parameters() {
    let parameters =
        vec![parameter("at", ParameterKind::Time, None), parameter("many", ParameterKind::Integer, Some(2.into()))];
    let params = json!({ "at": { "param": "at" }, "n": { "param": "many" }, "message": "to {{ param.at }}" });
    let mut harness = Harness::settled(with_manual_plan(vec![call_step("pitr", &[], params)], parameters));
    let missing = execute(&mut harness, &[], RunKind::Ungraceful).unwrap_err();
    assert!(missing.code == "bad_parameters" && missing.message.contains("--set at="), "{missing:?}");
    for (argument, expected) in
        [(("at", "noon"), "RFC 3339"), (("many", "two"), "whole number"), (("when", "x"), "it has at, many")]
    {
        let refusal = execute(&mut harness, &[argument], RunKind::Ungraceful).unwrap_err();
        assert!(refusal.message.contains(expected), "{refusal:?}");
    }
    assert!(harness.runs().is_empty());
    execute(&mut harness, &[("at", "2026-01-15T03:30:00Z"), ("many", "5")], RunKind::Ungraceful).unwrap();
    harness.run_for(5);
    assert_eq!(harness.result(), Some(RunResult::Done));
    let actual = last_params(&harness, "pitr");
    assert_eq!(actual, json!({ "at": "2026-01-15T03:30:00Z", "n": 5, "message": "to 2026-01-15T03:30:00Z" }));
    assert_eq!(harness.latest_run().plan.parameters[1].value, Some(5.into()));
    assert_eq!(harness.latest_run().plan_hash, harness.latest_run().plan.hash());
}

#[test]
fn step_outputs_reach_later_steps_across_restart() {
    let template = json!({ "host": { "step": "create", "output": "endpoint" },
        "url": { "join": ["https://", { "step": "create", "output": "endpoint" }, "/"] }, "message": "{{ step.create.endpoint }}" });
    let steps = vec![call_step("create", &[], json!({})), call_step("use", &["create"], template)];
    let mut harness = Harness::settled(with_manual_plan(steps, vec![]));
    harness.script_replies("create", Phase::Verify, [reply_with_outputs(&[("endpoint", "db.example")])]);
    harness.script_replies("use", Phase::Observe, [Reply::Hang]);
    execute(&mut harness, &[], RunKind::Ungraceful).unwrap();
    harness.run_for(3);
    let expected = json!({ "host": "db.example", "url": "https://db.example/", "message": "db.example" });
    assert_eq!(last_params(&harness, "use"), expected);
    harness.calls.clear();
    harness.restart(harness.durable.len());
    harness.run_for(5);
    assert_eq!((last_params(&harness, "use"), harness.result()), (expected, Some(RunResult::Done)));
}

#[test]
fn missing_output_of_skipped_step_stops_run() {
    let mut create = call_step("create", &[], json!({}));
    create.terms.only_in = Some(RunKind::Graceful);
    let template = json!({ "host": { "step": "create", "output": "endpoint" } });
    let mut harness = Harness::settled(with_manual_plan(vec![create, call_step("use", &["create"], template)], vec![]));
    execute(&mut harness, &[], RunKind::Ungraceful).unwrap();
    harness.run_for(5);
    let StepState::Parked { reason } = harness.step_state("use") else { panic!("{:?}", harness.step_state("use")) };
    assert_eq!(reason, "the value `endpoint` is missing: step create was skipped");
    assert_eq!(harness.phases("use"), "");
}

#[test]
fn output_comes_from_the_alternative_that_ran() {
    let guard = |expected: &str| StepGuard::Parameter {
        value: json!({ "param": "from" }),
        name: "from".into(),
        is: vec![expected.into()],
    };
    let mut snapshot = call_step("snapshot", &[], json!({}));
    snapshot.terms.when.push(guard("snapshot"));
    let mut pitr = call_step("pitr", &[], json!({}));
    pitr.terms.when.push(guard("time"));
    let template = json!({ "host": { "step": ["snapshot", "pitr"], "output": "endpoint" } });
    let steps = vec![snapshot, pitr, call_step("use", &["snapshot", "pitr"], template)];
    let mut harness = Harness::settled(with_manual_plan(
        steps,
        vec![parameter("from", ParameterKind::Text, Some("snapshot".into()))],
    ));
    harness.script_replies("pitr", Phase::Verify, [reply_with_outputs(&[("endpoint", "new.example")])]);
    execute(&mut harness, &[("from", "time")], RunKind::Ungraceful).unwrap();
    harness.run_for(5);
    assert_eq!(harness.result(), Some(RunResult::Done));
    assert_eq!(last_params(&harness, "use"), json!({ "host": "new.example" }));
    assert_eq!(skip_reason(&harness, "snapshot").as_deref(), Some("the plan: its `when` is not met: from is snapshot"));
    assert_eq!(harness.phases("snapshot"), "");
}

#[test]
fn ungraceful_run_skips_graceful_steps() {
    for (kind, drained) in [(RunKind::Graceful, true), (RunKind::Ungraceful, false)] {
        let mut drain = step("drain", &[], EffectKind::Call);
        drain.terms.only_in = Some(RunKind::Graceful);
        let mut harness =
            Harness::settled(with_manual_plan(vec![drain, step("move", &["drain"], EffectKind::Call)], vec![]));
        execute(&mut harness, &[], kind).unwrap();
        harness.run_for(5);
        assert_eq!(harness.result(), Some(RunResult::Done));
        assert_eq!(harness.changes(), if drained { "drain move" } else { "move" });
    }
}

#[test]
fn step_condition_can_use_step_results_and_verdicts() {
    let mut fallback = step("fallback", &["first"], EffectKind::Call);
    fallback.terms.when.push(StepGuard::Step { step: "first".into(), ended: StepEndKind::Failed });
    let mut first = step("first", &[], EffectKind::Call);
    first.on_error = OnError::Continue;
    let mut if_down = step("if-down", &[], EffectKind::Call);
    if_down.terms.when.push(StepGuard::Holds(probe_is("db", Health::Down)));
    let settings = with_manual_plan(vec![first, fallback, if_down], vec![]);
    let mut healthy = Harness::settled(settings.clone());
    execute(&mut healthy, &[], RunKind::Ungraceful).unwrap();
    healthy.run_for(5);
    assert_eq!((healthy.result(), healthy.changes().as_str()), (Some(RunResult::Done), "first"));
    let mut failing = Harness::settled(settings);
    let impossible = Observed::Impossible { reason: "not there".into() };
    failing.script_replies("first", Phase::Observe, [Reply::Return(CallOutcome::Observed(impossible))]);
    execute(&mut failing, &[], RunKind::Ungraceful).unwrap();
    failing.run_for(5);
    assert_eq!((failing.result(), failing.changes().as_str()), (Some(RunResult::Done), "fallback"));
}

/// An invalid step parameter is reported before the run starts.
#[test]
fn invalid_step_parameter_is_refused_before_run() {
    let deployment = || vec![parameter("deployment", ParameterKind::Text, None)];
    let params = json!({ "where": { "deployment": { "join": ["shop/", { "param": "deployment" }] } } });
    let later =
        json!({ "where": { "deployment": { "param": "deployment" }, "host": { "step": "scale", "output": "host" } } });
    let mut skipped_step = call_step("left-out", &[], json!({ "where": { "deployment": { "param": "deployment" } } }));
    let template = json!({ "param": "deployment" });
    skipped_step.terms.when.push(StepGuard::Parameter {
        value: template,
        name: "deployment".into(),
        is: vec!["api".into()],
    });
    let steps = vec![call_step("scale", &[], params), call_step("later", &["scale"], later), skipped_step];
    let mut harness = Harness::settled(with_manual_plan(steps, deployment()));
    let validate = |spec: &ActionSpec| {
        let deployment = spec.params["where"]["deployment"].as_str().unwrap_or_default();
        let invalid =
            InvalidValue { pointer: "/where/deployment".into(), why: format!("{deployment} is no Deployment") };
        if deployment.contains('_') { vec![invalid] } else { vec![] }
    };
    harness.engine.set_action_facts(ActionFacts::new(validate, |_, _| BTreeSet::new()));
    let refusal = execute(&mut harness, &[("deployment", "Bad_Name")], RunKind::Ungraceful).unwrap_err();
    assert_eq!(refusal.code, "bad_parameters");
    assert_eq!(
        refusal.message, "step scale, parameter `deployment` = `Bad_Name`: shop/Bad_Name is no Deployment",
        "of the others one waits for a value, and one is left out"
    );
    assert!(harness.runs().is_empty());
    execute(&mut harness, &[("deployment", "api")], RunKind::Ungraceful).unwrap();
}

/// Starts a one-step run with a 20 s timeout. The step's condition depends on a probe that has no verdict yet.
fn start_run_awaiting_verdict() -> Harness {
    let mut guarded = step("unsure", &[], EffectKind::Call);
    guarded.terms.when.push(StepGuard::Holds(probe_is("never-seen", Health::Down)));
    guarded.timeout = HumanDuration::secs(20);
    let mut harness = Harness::settled(settings_with(|s| {
        s.probes.push(probe("never-seen"));
        s.plans.push(Plan {
            name: "restore".into(),
            steps: vec![guarded],
            point_of_no_return: None,
            parameters: vec![],
            rto: None,
        });
    }));
    harness.set_observation("never-seen", unknown_probe());
    harness.run_for(30);
    execute(&mut harness, &[], RunKind::Ungraceful).unwrap();
    harness
}

#[test]
fn unknown_step_condition_waits_then_stops_run() {
    let mut harness = start_run_awaiting_verdict();
    harness.run_for(18);
    assert!(!harness.is_stopped("unsure"), "a verdict may still come");
    let view = harness.engine.runs(harness.now).remove(0).steps.remove(0);
    assert_eq!(
        (view.state, view.detail.as_str()),
        (StepStateView::Waiting, "cannot evaluate whether never-seen is down")
    );
    harness.run_for(4);
    let StepState::Parked { reason } = harness.step_state("unsure") else {
        panic!("{:?}", harness.step_state("unsure"))
    };
    assert!(reason.contains("cannot evaluate whether never-seen is down"), "{reason}");
    assert!(harness.changes().is_empty(), "it leaves nothing out and does nothing");
    // After a retry the step waits again.
    harness.command(Command::StepRetry { run: None, all: false, step: "unsure".into() }).unwrap();
    harness.run_for(10);
    assert!(!harness.is_stopped("unsure"));
    harness.set_observation("never-seen", failing_probe());
    harness.run_for(10);
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Done), "unsure"));
}

#[test]
fn late_verdict_decides_step_condition() {
    for (observation, changes) in [(failing_probe(), "unsure"), (up(), "")] {
        let mut harness = start_run_awaiting_verdict();
        // The step's timeout starts when it becomes runnable, so the action still gets its full time.
        harness.run_for(15);
        harness.set_observation("never-seen", observation);
        harness.run_for(10);
        assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Done), changes));
    }
}

/// Timeouts are suspended during a pause.
#[test]
fn resume_restarts_timeout_of_step_awaiting_verdict() {
    let mut harness = start_run_awaiting_verdict();
    harness.run_for(10);
    harness.command(Command::Pause).unwrap();
    harness.run_for(60);
    harness.command(Command::Resume).unwrap();
    harness.run_for(15);
    assert!(!harness.is_stopped("unsure"));
    harness.run_for(10);
    assert!(harness.is_stopped("unsure"));
}

#[test]
fn group_succeeds_when_minimum_is_met() {
    let group = |minimum| {
        let mut steps: Vec<Step> = ["a", "b", "c"].iter().map(|name| step(name, &[], EffectKind::Scale)).collect();
        steps.iter_mut().for_each(|step| step.on_error = OnError::Continue);
        let members = vec!["a".into(), "b".into(), "c".into()];
        steps.push(step_with_work("all", &["a", "b", "c"], Work::Gather { of: members, minimum }));
        steps.push(step("next", &["all"], EffectKind::Call));
        steps
    };
    for (minimum, completes) in [(2, true), (3, false)] {
        let mut harness = Harness::settled(with_manual_plan(group(minimum), vec![]));
        let impossible = Observed::Impossible { reason: "not there".into() };
        harness.script_replies("b", Phase::Observe, [Reply::Return(CallOutcome::Observed(impossible))]);
        execute(&mut harness, &[], RunKind::Ungraceful).unwrap();
        harness.run_for(5);
        assert_eq!(harness.result() == Some(RunResult::Done), completes);
        if !completes {
            let StepState::Parked { reason } = harness.step_state("all") else {
                panic!("{:?}", harness.step_state("all"))
            };
            assert_eq!(reason, "2 of 3 done, and 3 are needed; not done: b");
        }
    }
}

#[test]
fn post_recovery_step_waits_and_is_excluded_from_budget() {
    let mut audit = step("audit", &[], EffectKind::Call);
    audit.terms.post_recovery = true;
    audit.estimate = HumanDuration::secs(3600);
    let wait = step_with_work("settle", &[], Work::Wait { duration: HumanDuration::secs(10) });
    let settings = with_manual_plan(vec![audit, wait], vec![]);
    let budget =
        failoverd_kernel::plan::critical_path(&settings.plans[settings.plans.len() - 1], |step| step.estimate.get());
    assert_eq!(budget.total.as_secs(), 10);
    let mut harness = Harness::settled(settings);
    harness.script_replies("audit", Phase::Verify, [Reply::Hang]);
    execute(&mut harness, &[], RunKind::Ungraceful).unwrap();
    harness.run_for(5);
    assert_eq!(harness.changes(), "");
    assert!(harness.notices_of(NoticeKind::RunRecovered).is_empty());
    harness.run_for(10);
    assert_eq!(harness.changes(), "audit");
    let notices = harness.notices_of(NoticeKind::RunRecovered);
    assert!(notices.len() == 1 && notices[0].subject.contains("has made its changes in 10 s"), "{notices:?}");
}

fn with_task(post_recovery: bool) -> Settings {
    let message = "call the privacy officer about {{ run.id }}".into();
    let mut task = step_with_work("officer", &[], Work::Task { message, remind: Some(HumanDuration::secs(3600)) });
    task.timeout = HumanDuration::secs(3 * HOUR);
    task.terms.post_recovery = post_recovery;
    with_manual_plan(vec![step("rotate", &[], EffectKind::Call), task], vec![])
}

#[test]
fn task_reminders_repeat_until_done() {
    let mut harness = Harness::settled(with_task(false));
    execute(&mut harness, &[], RunKind::Ungraceful).unwrap();
    harness.run_for(3);
    let requests = harness.notices_of(NoticeKind::ApprovalAsked);
    assert!(requests.len() == 1 && requests[0].subject.contains("privacy officer about RUN-"), "{requests:?}");
    harness.run_for(3700);
    assert_eq!(harness.notices_of(NoticeKind::ApprovalAsked).len(), 2);
    assert_eq!(harness.result(), None);
    harness.command(Command::StepDone { run: None, step: "officer".into(), note: Some("mail sent".into()) }).unwrap();
    harness.run_for(2);
    assert_eq!(harness.result(), Some(RunResult::Done));
    let StepState::Ended(StepEnd::Done { evidence, .. }) = harness.step_state("officer") else { panic!() };
    assert!(evidence.starts_with("done by ") && evidence.ends_with(": mail sent"), "{evidence}");
}

#[test]
fn post_recovery_task_outlives_run_and_restart() {
    let mut harness = Harness::settled(with_task(true));
    execute(&mut harness, &[], RunKind::Ungraceful).unwrap();
    harness.run_for(5);
    assert_eq!(harness.result(), Some(RunResult::Done));
    let now = harness.now;
    assert_eq!(harness.engine.status(now).tasks.len(), 1);
    harness.restart(harness.durable.len());
    harness.run_for(3700);
    let notices = harness.notices_of(NoticeKind::TaskOpen);
    assert!(!notices.is_empty() && notices[0].subject.contains("step done officer --run RUN-"), "{notices:?}");
    // The task is overdue after three hours, and a restarted daemon reports that immediately.
    harness.run_for(3 * HOUR);
    harness.restart(harness.durable.len());
    harness.run_for(2);
    assert!(harness.notices_of(NoticeKind::TaskOpen).iter().any(|notice| notice.subject.contains("OVERDUE")));
    harness.command(Command::StepDone { run: None, step: "officer".into(), note: None }).unwrap();
    let now = harness.now;
    assert!(harness.engine.status(now).tasks.is_empty());
    let repeated = harness.command(Command::StepDone { run: None, step: "officer".into(), note: None }).unwrap_err();
    assert_eq!(repeated.code, "not_found");
}

#[test]
fn executing_scenario_plan_applies_scenario_guards() {
    let mut harness = Harness::settled(settings());
    harness.set_observation("standby", failing_probe());
    harness.run_for(30);
    let plan = harness.engine.settings().plans[0].name.clone();
    let command = Command::Execute {
        plan,
        parameters: Arguments::new(),
        kind: RunKind::Graceful,
        allow_data_loss: None,
        incident: None,
        anyway: false,
    };
    let refusal = harness.command(command).unwrap_err();
    assert_eq!(refusal.code, "guard", "{refusal:?}");
    assert!(
        harness
            .command(Command::Execute {
                plan: "nothing".into(),
                parameters: Arguments::new(),
                kind: RunKind::Graceful,
                allow_data_loss: None,
                incident: None,
                anyway: false,
            })
            .unwrap_err()
            .message
            .contains("there are:")
    );
}

/// Steps of a child plan that are skipped, or that may fail under their own `on_error`, do not block the group.
#[test]
fn group_forwards_outputs_and_ignores_skipped_steps() {
    let mut skipped_step = call_step("c.drain", &[], json!({}));
    skipped_step.terms.only_in = Some(RunKind::Graceful);
    let mut notify_step = call_step("c.tell", &[], json!({}));
    notify_step.on_error = OnError::Continue;
    let members = || vec!["c.drain".into(), "c.create".into(), "c.tell".into()];
    for (minimum, completes) in [(0, true), (1, true), (2, false)] {
        let group = step_with_work("c", &["c.drain", "c.create", "c.tell"], Work::Gather { of: members(), minimum });
        let template = json!({ "host": { "step": "c", "output": "endpoint" } });
        let steps = vec![
            skipped_step.clone(),
            call_step("c.create", &[], json!({})),
            notify_step.clone(),
            group,
            call_step("use", &["c"], template),
        ];
        let mut harness = Harness::settled(with_manual_plan(steps, vec![]));
        harness.script_replies("c.create", Phase::Verify, [reply_with_outputs(&[("endpoint", "db.example")])]);
        let impossible = Observed::Impossible { reason: "not there".into() };
        harness.script_replies("c.tell", Phase::Observe, [Reply::Return(CallOutcome::Observed(impossible))]);
        execute(&mut harness, &[], RunKind::Ungraceful).unwrap();
        harness.run_for(5);
        assert_eq!(harness.result() == Some(RunResult::Done), completes, "{minimum}: {:?}", harness.step_state("c"));
        if completes {
            assert_eq!(last_params(&harness, "use"), json!({ "host": "db.example" }));
        }
    }
}

/// S5: even a manual run does not promote a server whose lag is unknown.
#[test]
fn unguarded_promotion_requires_accepted_data_loss() {
    let mut harness = Harness::settled(with_manual_plan(vec![step("promote-it", &[], EffectKind::Promote)], vec![]));
    let refusal = execute(&mut harness, &[], RunKind::Ungraceful).unwrap_err();
    assert!(refusal.code == "guard" && refusal.message.contains("--allow-data-loss"), "{refusal:?}");
    assert!(harness.runs().is_empty());
    let allow_data_loss = Some(HumanDuration::secs(60));
    let (parameters, kind) = (Arguments::new(), RunKind::Ungraceful);
    harness
        .command(Command::Execute {
            plan: "restore".into(),
            parameters,
            kind,
            allow_data_loss,
            incident: None,
            anyway: false,
        })
        .unwrap();
    harness.run_for(5);
    assert_eq!(harness.changes(), "promote-it");
}
