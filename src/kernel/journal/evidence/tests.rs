use super::*;
use crate::model::{EffectKind, OnError, Repeat, Retry, Terms, Work};

fn step(name: &str, after: &[&str], estimate: u64) -> Step {
    Step {
        name: name.into(),
        after: after.iter().map(|&name| name.into()).collect(),
        work: Work::Action(crate::model::ActionSpec {
            kind: "test.do".into(),
            effect: EffectKind::Call,
            repeat: Repeat::ByObservation,
            target: name.into(),
            service: None,
            region: None,
            estimate: HumanDuration::secs(estimate),
            messages: Vec::new(),
            syntax: std::collections::BTreeMap::new(),
            makes: false,
            works: false,
            in_place: false,
            role: None,
            params: serde_json::Value::Null,
        }),
        timeout: HumanDuration::secs(600),
        retry: Retry::default(),
        on_error: OnError::Park,
        estimate: HumanDuration::secs(estimate),
        terms: Terms::default(),
    }
}

/// Steps a and b run in parallel, then c.
fn plan() -> Plan {
    Plan {
        name: "failover".into(),
        steps: vec![step("a", &[], 10), step("b", &[], 20), step("c", &["a", "b"], 5)],
        point_of_no_return: None,
        parameters: Vec::new(),
        rto: None,
    }
}

fn times(seconds: &[u64]) -> Vec<Duration> {
    seconds.iter().map(|seconds| Duration::from_secs(*seconds)).collect()
}

fn key(step: &str) -> (PlanName, StepName, ActionKind) {
    ("failover".into(), step.into(), "test.do".into())
}

#[test]
fn quantiles_are_actual_samples() {
    let quantiles = Quantiles::from_samples(&times(&[4, 1, 3, 2])).unwrap();
    assert_eq!((quantiles.count, quantiles.p50, quantiles.p95), (4, HumanDuration::secs(2), HumanDuration::secs(4)));
    let hundred: Vec<u64> = (1..=100).collect();
    let quantiles = Quantiles::from_samples(&times(&hundred)).unwrap();
    assert_eq!(
        (quantiles.p50, quantiles.p95, quantiles.max),
        (HumanDuration::secs(50), HumanDuration::secs(95), HumanDuration::secs(100))
    );
    assert_eq!(Quantiles::from_samples(&[]), None);
}

#[test]
fn drills_are_used_when_runs_are_too_few() {
    let mut ledger = Ledger::default();
    fn source(ledger: &Ledger) -> Option<(Source, &[Duration])> {
        samples(ledger, &"failover".into(), &"a".into(), &"test.do".into())
    }
    assert_eq!(source(&ledger), None);
    ledger.drill_times.insert(key("a"), times(&[1, 2]));
    assert_eq!(source(&ledger), None, "two are no evidence");
    ledger.drill_times.insert(key("a"), times(&[1, 2, 3]));
    ledger.step_times.insert(key("a"), times(&[7, 8]));
    assert_eq!(source(&ledger).unwrap().0, Source::Drills);
    ledger.step_times.insert(key("a"), times(&[7, 8, 9]));
    assert_eq!(source(&ledger).unwrap(), (Source::Runs, &times(&[7, 8, 9])[..]));
}

#[test]
fn probability_follows_critical_path_and_is_deterministic() {
    let mut ledger = Ledger::default();
    let probability_within =
        |ledger: &Ledger, seconds| success_probability(ledger, &plan(), Some(Duration::from_secs(seconds)));
    assert_eq!(probability_within(&ledger, 60), None);
    // a: one in four takes 40 s; b always 20 s; c: 5 s as estimated.
    ledger.drill_times.insert(key("a"), times(&[10, 10, 10, 40]));
    ledger.step_times.insert(key("b"), times(&[20, 20, 20]));
    let probability = probability_within(&ledger, 25).unwrap();
    assert!((probability - 0.75).abs() < 0.05, "{probability}");
    assert_eq!(probability_within(&ledger, 25), Some(probability));
    assert_eq!(probability_within(&ledger, 45), Some(1.0));
    assert_eq!(probability_within(&ledger, 24), Some(0.0));
    assert_eq!(success_probability(&ledger, &plan(), None), Some(0.0), "the objective is over before the plan begins");
}
