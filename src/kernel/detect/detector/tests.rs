use super::*;
use crate::fixtures;
use crate::model::{CauseKind, ProbeSettings};

fn detector(fall: u32, rise: u32) -> Detector {
    Detector::new(ProbeSettings { fall, rise, ..fixtures::probe("api") })
}

fn at(seconds: u64) -> MonoTime {
    MonoTime::ZERO + Duration::from_secs(seconds)
}

fn up() -> ProbeObservation {
    ProbeObservation::up(Duration::from_millis(1))
}

fn down() -> ProbeObservation {
    ProbeObservation::down(CauseKind::ConnectionRefused, "")
}

fn unknown() -> ProbeObservation {
    ProbeObservation::unknown(CauseKind::LocalResource, "")
}

fn feed(detector: &mut Detector, observations: &[ProbeObservation]) -> Option<Health> {
    let from = detector.latest.as_ref().map_or(0, |latest| latest.started.0 / 1_000_000_000);
    for (index, observation) in observations.iter().enumerate() {
        detector.observe(at(from + 1 + index as u64), observation.clone());
    }
    detector.health()
}

#[test]
fn falls_after_consecutive_failures() {
    let mut detector = detector(3, 2);
    assert_eq!(feed(&mut detector, &[up(), down(), down()]), Some(Health::Up));
    assert_eq!(feed(&mut detector, &[up(), down(), down()]), Some(Health::Up), "a good one breaks the series");
    assert_eq!(feed(&mut detector, &[down()]), Some(Health::Down));
    assert_eq!(detector.first_bad(), Some(at(5)));
    assert_eq!(feed(&mut detector, &[up()]), Some(Health::Down));
    assert_eq!(feed(&mut detector, &[up()]), Some(Health::Up));
    assert_eq!(detector.first_bad(), None);
}

#[test]
fn degraded_uses_hysteresis_and_stays_up() {
    let mut detector = detector(2, 2);
    let degraded = || ProbeObservation::degraded(Duration::from_millis(1), CauseKind::Slow, "");
    assert_eq!(feed(&mut detector, &[up(), degraded()]), Some(Health::Up));
    assert!(!detector.is_degraded(), "once is not enough");
    assert_eq!(feed(&mut detector, &[degraded()]), Some(Health::Up));
    assert!(detector.is_degraded());
    feed(&mut detector, &[up()]);
    assert!(detector.is_degraded(), "nor is once enough to be well again");
    feed(&mut detector, &[up()]);
    assert!(!detector.is_degraded());
    feed(&mut detector, &[degraded(), degraded(), down(), down()]);
    assert!(!detector.is_degraded(), "what is down is not degraded");
}

#[test]
fn vote_reset_keeps_failing_since() {
    let mut detector = detector(2, 1);
    feed(&mut detector, &[up(), down(), down()]);
    detector.reset_vote();
    assert_eq!(feed(&mut detector, &[down(), down()]), Some(Health::Down));
    assert_eq!((detector.first_bad(), detector.failing_since()), (Some(at(4)), Some(at(2))));
    feed(&mut detector, &[unknown(), unknown()]);
    assert_eq!(detector.failing_since(), None, "nobody has looked meanwhile");
    feed(&mut detector, &[down(), up(), down()]);
    assert_eq!(detector.failing_since(), Some(at(10)));
}

#[test]
fn unknown_never_counts_as_down_and_abstains_after_a_while() {
    let mut detector = detector(3, 1);
    assert_eq!(feed(&mut detector, &[up(), down(), unknown(), down(), unknown()]), Some(Health::Up));
    assert_eq!(feed(&mut detector, &[unknown(), unknown()]), Some(Health::Unknown));
    assert_eq!(feed(&mut detector, &[down(), down()]), Some(Health::Unknown), "the old series is over");
}

#[test]
fn late_and_duplicate_observations_are_dropped() {
    let mut detector = detector(1, 1);
    detector.observe(at(5), up());
    assert_eq!(detector.observe(at(5), down()), Change::Late);
    assert_eq!(detector.observe(at(4), down()), Change::Late);
    assert_eq!(detector.health(), Some(Health::Up));
}

/// The views and the probe pace depend on `Changed`: any change of the conclusion, and the start and end of doubt.
#[test]
fn reports_only_real_changes() {
    use Change::{Changed, Same};
    let degraded = || ProbeObservation::degraded(Duration::from_millis(1), CauseKind::Slow, "");
    let mut detector = detector(2, 2);
    let steps = [
        (up(), Changed, false),
        (up(), Same, false),
        (down(), Changed, true),
        (unknown(), Same, true),
        (down(), Changed, false),
        (down(), Same, false),
        (up(), Changed, true),
        (unknown(), Same, true),
        (up(), Changed, false),
        (degraded(), Same, false),
        (degraded(), Changed, false),
        (degraded(), Same, false),
        (unknown(), Same, false),
        (unknown(), Changed, false),
        (unknown(), Same, false),
        (down(), Changed, true),
        (up(), Same, true),
        (down(), Same, true),
        (down(), Changed, false),
        (unknown(), Same, false),
        (unknown(), Changed, false),
        (up(), Changed, true),
    ];
    for (second, (observation, change, doubt)) in steps.into_iter().enumerate() {
        assert_eq!(detector.observe(at(second as u64 + 1), observation), change, "{second}");
        assert_eq!(detector.in_doubt(), doubt, "{second}");
    }
}

#[test]
fn since_is_the_concluding_observation() {
    let mut detector = detector(2, 2);
    feed(&mut detector, &[up(), up(), down(), down(), down()]);
    assert_eq!((detector.since(), detector.seen()), (at(4), at(5)));
    feed(&mut detector, &[up(), up(), up()]);
    assert_eq!((detector.since(), detector.seen()), (at(7), at(8)));
}

#[test]
fn lag_samples_are_bounded() {
    let mut detector = detector(2, 2);
    let lagging = |seconds| ProbeObservation::Up {
        latency: Duration::from_millis(1),
        facts: Some(Box::new(ProbeFacts {
            lag: Some(Lag { time: Duration::from_secs(seconds), bytes: None }),
            ..ProbeFacts::default()
        })),
        degraded: None,
    };
    let capacity = MAX_LAG_SAMPLES as u64;
    for second in 1..=capacity {
        detector.observe(at(second), lagging(second));
    }
    assert!(detector.lag_at(at(1)).is_some());
    detector.observe(at(capacity + 1), lagging(0));
    assert_eq!(detector.lag_at(at(1)), None);
    assert!(detector.lag_at(at(2)).is_some());
}

#[test]
fn unknown_observations_do_not_renew_vote() {
    let mut detector = detector(10, 1);
    feed(&mut detector, &[up(), unknown(), unknown()]);
    assert!(detector.is_fresh(at(5)));
    assert!(!detector.is_fresh(at(6)));
}

#[test]
fn target_that_accepts_connections_and_hangs_is_still_there() {
    let mut facts = ProbeFacts::default();
    facts.set(Symptom::Hangs);
    let hangs = ProbeObservation::Down { cause: Cause::new(CauseKind::Timeout, ""), facts: Some(Box::new(facts)) };
    let mut detector = detector(2, 1);
    feed(&mut detector, &[up(), hangs.clone(), hangs.clone(), hangs]);
    assert!(detector.fails_with_answer() && detector.facts.is_none());
    feed(&mut detector, &[down(), down()]);
    assert!(!detector.fails_with_answer());
}
