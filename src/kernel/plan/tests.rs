use std::time::Duration;

use crate::fixtures;
use crate::model::{
    ActionSpec, Condition, EffectKind, ExpectedState, HumanDuration, OnError, Plan, ProbeName, ProbeSettings, Retry,
    Settings, Step, StepName, Subject, Weighted, Work,
};

use super::*;

fn step(name: &str, after: &[&str], seconds: u64) -> Step {
    Step {
        name: name.into(),
        after: after.iter().map(|name| (*name).into()).collect(),
        work: Work::Wait { duration: HumanDuration::secs(seconds) },
        timeout: HumanDuration::secs(600),
        retry: Retry::default(),
        on_error: OnError::Park,
        estimate: HumanDuration::secs(seconds),
        terms: crate::model::Terms::default(),
    }
}

fn plan(steps: Vec<Step>) -> Plan {
    Plan { name: "plan".into(), steps, point_of_no_return: None, parameters: Vec::new(), rto: None }
}

fn estimate(step: &Step) -> Duration {
    step.estimate.get()
}

fn names(steps: &[StepName]) -> Vec<&str> {
    steps.iter().map(StepName::as_str).collect()
}

#[test]
fn total_without_a_graph_equals_the_critical_path() {
    let diamond = vec![step("a", &[], 1), step("b", &["a"], 5), step("c", &["a"], 2), step("d", &["c", "b"], 1)];
    let chain = (0..40).map(|number| step(&format!("s{}", number + 1), &[&format!("s{number}")], 1));
    let long = std::iter::once(step("s0", &[], 1)).chain(chain).collect();
    for steps in [diamond.iter().rev().cloned().collect(), diamond, long, vec![step("a", &["a"], 3)], Vec::new()] {
        let plan = plan(steps);
        assert_eq!(critical_path_total(&plan, estimate), critical_path(&plan, estimate).total);
    }
}

#[test]
fn critical_path_is_longest_chain() {
    let plan = plan(vec![
        step("promote", &[], 300),
        step("scale", &[], 60),
        step("route", &["promote", "scale"], 60),
        step("tell", &[], 1),
    ]);
    let path = critical_path(&plan, estimate);
    assert_eq!(path.total, Duration::from_secs(360));
    assert_eq!(names(&path.steps), ["promote", "route"]);
}

#[test]
fn steps_skipped_by_parameters_take_no_time() {
    let mut restore = step("restore", &[], 1800);
    let value = crate::model::Reference::Parameter("from".into()).to_value();
    restore.terms.when =
        vec![crate::model::StepGuard::Parameter { value, name: "from".into(), is: vec!["dump".into()] }];
    let mut plan = plan(vec![restore, step("promote", &[], 300), step("route", &["restore", "promote"], 60)]);
    let total = |plan: &Plan| critical_path_total(plan, estimate);
    assert_eq!(total(&plan), Duration::from_secs(1860), "nobody knows: it counts");
    plan.parameters = vec![crate::model::Parameter {
        name: "from".into(),
        kind: crate::model::ParameterKind::Text,
        one_of: Vec::new(),
        description: String::new(),
        value: Some("replica".into()),
    }];
    assert_eq!(total(&plan), Duration::from_secs(360));
    let bound = plan.bind(&[("from".to_owned(), "dump".into())].into()).unwrap();
    assert_eq!(total(&bound), Duration::from_secs(1860));
}

#[test]
fn an_empty_plan_takes_no_time() {
    assert_eq!(critical_path(&plan(vec![]), estimate), CriticalPath::default());
}

#[test]
fn topological_order_is_stable() {
    let plan = plan(vec![step("route", &["promote"], 1), step("z", &[], 1), step("promote", &["z"], 1)]);
    assert_eq!(topological_order(&plan), Ok(vec![1, 2, 0]));
}

#[test]
fn cycle_excludes_adjacent_steps() {
    let plan = plan(vec![
        step("lead", &[], 1),
        step("a", &["c", "lead"], 1),
        step("b", &["a"], 1),
        step("c", &["b"], 1),
        step("tail", &["c"], 1),
    ]);
    let cycle = topological_order(&plan).unwrap_err();
    assert_eq!(cycle.to_string(), "a → b → c → a");
    assert_eq!(critical_path(&plan, estimate).total, Duration::from_secs(5));
}

#[test]
fn a_step_after_itself_is_a_cycle() {
    let cycle = topological_order(&plan(vec![step("a", &["a"], 1)])).unwrap_err();
    assert_eq!(cycle.to_string(), "a → a");
}

#[test]
fn ancestors_are_transitive() {
    let plan = plan(vec![step("a", &[], 1), step("b", &["a"], 1), step("c", &["b"], 1)]);
    let found: Vec<StepName> = ancestors(&plan, &"c".into()).into_iter().collect();
    assert_eq!(names(&found), ["a", "b"]);
}

fn probe(name: &str, interval: u64, fall: u32) -> ProbeSettings {
    ProbeSettings {
        interval: HumanDuration::secs(interval),
        fall,
        max_age: HumanDuration::secs(3 * interval + 1),
        ..fixtures::probe(name)
    }
}

fn settings() -> Settings {
    Settings {
        failover_window: HumanDuration::ZERO,
        tilt_for: HumanDuration::ZERO,
        probes: vec![probe("quick", 2, 3), probe("slow", 10, 3), probe("slowest", 30, 2)],
        ..fixtures::settings()
    }
}

fn down(name: &str) -> Condition {
    Condition::Probe(Subject { probe: name.into(), is: ExpectedState::Down })
}

fn seconds(condition: &Condition) -> u64 {
    detection_budget(&settings(), condition).as_secs()
}

#[test]
fn probe_budget_includes_interval_confirmations_and_timeout() {
    assert_eq!(seconds(&down("quick")), 2 + 2 + 1);
    assert_eq!(seconds(&down("slow")), 10 + 2 + 1);
    assert_eq!(seconds(&Condition::Probe(Subject { probe: "slow".into(), is: ExpectedState::Up })), 10 + 10 + 1);
}

/// Builds a probe from its interval, fast interval and timeout in seconds, and its `fall`.
fn timed_probe(interval: u64, fast: u64, timeout: u64, fall: u32) -> ProbeSettings {
    ProbeSettings {
        fast_interval: HumanDuration::secs(fast),
        timeout: HumanDuration::secs(timeout),
        ..probe("timed", interval, fall)
    }
}

#[test]
fn hanging_target_delays_fast_pace() {
    for (interval, fast, timeout, fall, expected) in [
        // The comments list the start times that count. The last attempt takes its full timeout.
        (2, 1, 1, 1, 2 + 1),
        (2, 1, 1, 3, 4 + 1),              // 2, 3, 4
        (10, 1, 5, 3, 16 + 5),            // 10; told at 15, then 15, 16
        (2, 1, 5, 4, 7 + 5),              // 2, 4, 6; told at 7, then 7
        (1, 1, 10, 6, 13 + 10),           // 1, 2, 3, 4; they end at 11, 12, and then it is their turn
        (10, 1, 8, 6, 27 + 8),            // 10; told at 18, then 18, 19, 20, 21; one ends at 26, then 27
        (1, 1, 1, 2000, 1000 + 2000 + 1), // the rougher bound
    ] {
        let budget = fall_budget(&timed_probe(interval, fast, timeout, fall));
        assert_eq!(budget.as_secs(), expected, "interval {interval}, fast {fast}, timeout {timeout}, fall {fall}");
    }
}

/// Simulates the runner second by second. Returns the time until `fall` failures, if the attempt at 0 succeeds and all
/// later ones hang.
fn simulate_runner(interval: u64, fast: u64, timeout: u64, fall: u32) -> u64 {
    let (mut due, mut last, mut failures, mut step) = (interval, 0, 0, interval);
    let mut running: Vec<u64> = Vec::new();
    for now in 1.. {
        let before = running.len();
        running.retain(|start| start + timeout > now);
        for _ in running.len()..before {
            failures += 1;
            if failures == 1 {
                (step, due) = (fast, (last + fast).max(now).min(due));
            }
            if failures == fall {
                return now;
            }
        }
        if due <= now {
            due += step;
            if running.len() < MAX_IN_FLIGHT {
                running.push(now);
                last = now;
            }
        }
    }
    unreachable!("it falls at some time")
}

#[test]
fn budget_covers_simulated_runner() {
    for interval in 1..12 {
        for fast in 1..=interval {
            for timeout in 1..30 {
                for fall in 1..9 {
                    let needed = simulate_runner(interval, fast, timeout, fall);
                    let budget = fall_budget(&timed_probe(interval, fast, timeout, fall)).as_secs();
                    let case = format!("interval {interval}, fast {fast}, timeout {timeout}, fall {fall}");
                    assert!(budget >= needed, "{case}: {budget} s, and {needed} are needed");
                    let spare = fast * u64::from(fall.div_ceil(4));
                    assert!(budget <= needed + spare, "{case}: {budget} s, and only {needed} are needed");
                }
            }
        }
    }
}

#[test]
fn all_is_the_slowest_any_the_quickest() {
    let parts = vec![down("quick"), down("slow")];
    assert_eq!(seconds(&Condition::All(parts.clone())), 13);
    assert_eq!(seconds(&Condition::Any(parts.clone())), 5);
    // "Not all down" needs the fastest probe to rise; "not any down" needs the slowest.
    assert_eq!(seconds(&Condition::Not(Box::new(Condition::All(parts.clone())))), 5);
    assert_eq!(seconds(&Condition::Not(Box::new(Condition::Any(parts)))), 21);
}

#[test]
fn at_least_uses_fastest_parts_that_reach_weight() {
    let parts = vec![
        Weighted { weight: 1, condition: down("quick") },
        Weighted { weight: 1, condition: down("slow") },
        Weighted { weight: 2, condition: down("slowest") },
    ];
    let at_least = |weight| Condition::AtLeast { weight, of: parts.clone() };
    assert_eq!(seconds(&at_least(1)), 5);
    assert_eq!(seconds(&at_least(2)), 13);
    assert_eq!(seconds(&at_least(3)), 32);
    assert_eq!(detection_budget(&settings(), &at_least(5)), Duration::MAX);
}

#[test]
fn unknown_probe_has_infinite_budget() {
    assert_eq!(detection_budget(&settings(), &down("nobody")), Duration::MAX);
}

#[test]
fn estimates_come_from_the_work_and_never_exceed_the_timeout() {
    let minute = HumanDuration::secs(60);
    let promote = Work::Action(ActionSpec {
        estimate: HumanDuration::secs(300),
        ..fixtures::action("rds.promote_read_replica", EffectKind::Promote)
    });
    assert_eq!(default_estimate(&promote, HumanDuration::secs(600)), HumanDuration::secs(300));
    assert_eq!(default_estimate(&promote, minute), minute);
    assert_eq!(default_estimate(&Work::Approval { message: String::new() }, minute), minute);
    let verify = Work::VerifyProbe { probe: ProbeName::new("api"), hold: HumanDuration::secs(10) };
    assert_eq!(default_estimate(&verify, minute), HumanDuration::secs(15));
}
