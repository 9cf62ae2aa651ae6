use std::assert_matches;
use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::fixtures;

fn at(milliseconds: u64) -> MonoTime {
    MonoTime::ZERO + Duration::from_millis(3_600_000 + milliseconds)
}

fn success(milliseconds: u64) -> Sample {
    Sample::Succeeded(Some(Duration::from_millis(milliseconds)))
}

fn settings() -> WindowSettings {
    WindowSettings {
        of: vec!["api".into()],
        over: HumanDuration::secs(60),
        at_least: 20,
        latency: vec![LatencyLimit { percentile: 90, at_most: HumanDuration::millis(500) }],
        error_ratio: Some(0.1),
        burn_rate: None,
    }
}

fn probe_settings(causes: &[(CauseKind, Meaning)]) -> ProbeSettings {
    ProbeSettings {
        target: "whole".into(),
        fall: 1,
        rise: 1,
        causes: causes.iter().copied().collect::<BTreeMap<_, _>>(),
        ..fixtures::probe("whole")
    }
}

fn kind(observation: &ProbeObservation) -> Option<CauseKind> {
    observation.cause().map(|cause| cause.kind)
}

/// Feeds one sample per second, starting at second `from`.
fn feed(window: &mut Window, from: u64, samples: impl IntoIterator<Item = Sample>) -> ProbeObservation {
    for (second, sample) in samples.into_iter().enumerate() {
        let started = at((from + second as u64) * 1000);
        window.record(started, sample);
        window.is_due(started, Duration::from_secs(1));
    }
    window.evaluate(None, &probe_settings(&[]))
}

#[test]
fn too_few_samples_are_unknown() {
    let mut window = Window::new(settings());
    let observation = feed(&mut window, 0, vec![success(10); 19]);
    assert_eq!(kind(&observation), Some(CauseKind::NoData));
    assert_matches!(observation, ProbeObservation::Unknown { .. });
    let observation = feed(&mut window, 19, [success(10)]);
    assert_matches!(observation, ProbeObservation::Up { degraded: None, .. });
}

#[test]
fn slow_responses_are_degraded() {
    let mut window = Window::new(settings());
    let samples = (0..40).map(|index| success(if index % 4 == 0 { 900 } else { 20 }));
    let observation = feed(&mut window, 0, samples);
    let cause = observation.cause().expect("slow");
    assert_eq!(cause.kind, CauseKind::SlowWindow);
    assert!(cause.detail.starts_with("p90 of 40 responses within 1 min is "), "{cause}");
    assert!(cause.detail.ends_with(", more than 500 ms"), "{cause}");
    assert_matches!(observation, ProbeObservation::Up { latency, .. } if (850..=950).contains(&latency.as_millis()));
    let figures: Vec<_> =
        observation.facts().expect("facts").measurements.iter().map(|figure| figure.name.as_str()).collect();
    assert_eq!(figures, ["looks", "p90", "error_ratio"]);
}

#[test]
fn failures_count_as_errors_not_latency() {
    let mut window = Window::new(settings());
    let samples = (0..40).map(|index| if index % 5 == 0 { Sample::Failed } else { success(20) });
    let observation = feed(&mut window, 0, samples);
    assert_eq!(
        observation.cause().map(ToString::to_string).as_deref(),
        Some("error_ratio: 8 of 40 checks within 1 min failed, 20 %, more than 10 %")
    );
    // A ratio equal to the limit does not cross it.
    let mut window = Window::new(settings());
    let samples = (0..40).map(|index| if index % 10 == 0 { Sample::Failed } else { success(20) });
    assert_eq!(kind(&feed(&mut window, 0, samples)), None);
}

#[test]
fn all_failures_leave_no_latency() {
    let mut window = Window::new(settings());
    assert_eq!(kind(&feed(&mut window, 0, vec![Sample::Failed; 40])), Some(CauseKind::ErrorRatio));
    let mut window = Window::new(WindowSettings { error_ratio: None, ..settings() });
    let observation = feed(&mut window, 0, vec![Sample::Failed; 40]);
    assert_matches!(
        observation,
        ProbeObservation::Unknown { .. },
        "nobody answered, so nobody was slow: {observation:?}"
    );
}

#[test]
fn worst_configured_cause_wins() {
    let mut window = Window::new(settings());
    let samples = (0..40).map(|index| if index % 5 == 0 { Sample::Failed } else { success(900) });
    assert_eq!(kind(&feed(&mut window, 0, samples)), Some(CauseKind::ErrorRatio));
    let observation = window.evaluate(None, &probe_settings(&[(CauseKind::SlowWindow, Meaning::Down)]));
    assert_eq!(kind(&observation), Some(CauseKind::SlowWindow));
    let observation = window.evaluate(None, &probe_settings(&[(CauseKind::ErrorRatio, Meaning::Up)]));
    assert_eq!(kind(&observation), Some(CauseKind::SlowWindow));
}

#[test]
fn missing_source_makes_window_unknown() {
    let mut window = Window::new(settings());
    feed(&mut window, 0, vec![Sample::Failed; 40]);
    let observation = window.evaluate(Some("api is unknown".into()), &probe_settings(&[]));
    assert_eq!(observation, ProbeObservation::unknown(CauseKind::NoData, "api is unknown"));
}

#[test]
fn failures_expire_with_the_window() {
    let mut window = Window::new(settings());
    feed(&mut window, 0, vec![Sample::Failed; 30]);
    let observation = feed(&mut window, 30, vec![success(10); 30]);
    assert_eq!(kind(&observation), Some(CauseKind::ErrorRatio));
    // The last failure was at 29 s. It is gone a minute and one two-second slice later.
    let observation = feed(&mut window, 60, vec![success(10); 32]);
    assert_eq!(kind(&observation), None, "{observation:?}");
    assert_eq!(window.over.sum.bad, 0);
    // A long gap clears the whole window.
    let observation = feed(&mut window, 10_000, [success(10)]);
    assert_eq!(kind(&observation), Some(CauseKind::NoData));
    assert_eq!(window.over.sum.total(), 1);
}

#[test]
fn late_sample_counts_at_its_start_time() {
    let mut window = Window::new(settings());
    feed(&mut window, 100, vec![success(10); 30]);
    window.record(at(90_000), Sample::Failed);
    assert_eq!(window.over.sum.bad, 1, "a slow look must not be lost because a quicker one overtook it");
    window.record(at(1_000), Sample::Failed);
    assert_eq!(window.over.sum.bad, 1, "but one from before the window is");
}

fn burning() -> WindowSettings {
    let burn = BurnRate { slo: 0.99, above: 10.0, short: HumanDuration::secs(60), long: HumanDuration::secs(600) };
    WindowSettings { latency: Vec::new(), error_ratio: None, burn_rate: Some(burn), ..settings() }
}

fn errors(percent: u64, count: u64) -> impl Iterator<Item = Sample> {
    (0..count).map(move |index| if index * percent % 100 < percent { Sample::Failed } else { success(10) })
}

#[test]
fn a_burn_rate_has_to_be_crossed_in_both_windows() {
    // A minute of 50 % is 50 times the budget within the short window, and 5 times within the long one.
    let mut window = Window::new(burning());
    feed(&mut window, 0, vec![success(10); 600]);
    let observation = feed(&mut window, 600, errors(50, 60));
    assert_eq!(kind(&observation), None, "{observation:?}");
    // Two and a half minutes of it give a burn rate of 12.5.
    let observation = feed(&mut window, 660, errors(50, 90));
    let cause = observation.cause().expect("burns");
    assert_eq!(cause.kind, CauseKind::BurnRate);
    assert!(cause.detail.contains("within 1 min and 1") && cause.detail.contains("1 % may"), "{cause}");
    // The long window still exceeds the limit, but the short one has recovered.
    let observation = feed(&mut window, 750, vec![success(10); 62]);
    assert_eq!(kind(&observation), None, "{observation:?}");
}

#[test]
fn time_before_first_sample_is_error_free() {
    let mut window = Window::new(burning());
    let observation = feed(&mut window, 0, errors(50, 60));
    assert_eq!(kind(&observation), None, "a bad minute is no bad hour: {observation:?}");
    let observation = feed(&mut window, 60, errors(50, 90));
    assert_eq!(kind(&observation), Some(CauseKind::BurnRate));
}

#[test]
fn stall_resets_window_and_drops_in_flight_samples() {
    let mut window = Window::new(settings());
    feed(&mut window, 0, vec![Sample::Failed; 40]);
    window.reset(at(45_000));
    window.record(at(44_000), success(9_000));
    assert_eq!(window.over.sum.total(), 0, "its latency is our own lateness");
    let observation = feed(&mut window, 45, vec![success(10); 19]);
    assert_eq!(kind(&observation), Some(CauseKind::Stalled), "{observation:?}");
    assert_eq!(kind(&feed(&mut window, 64, [success(10)])), None);
}

#[test]
fn deferred_failures_count_once_connectivity_is_confirmed() {
    let mut window = Window::new(settings());
    feed(&mut window, 0, vec![success(10); 20]);
    for second in [20, 21, 22] {
        window.defer_failure(at(second * 1000));
    }
    window.resolve_deferred(at(0), |started| match (started.0 - at(0).0) / 1_000_000_000 {
        20 => Some(true),
        21 => Some(false),
        _ => None,
    });
    assert_eq!((window.over.sum.bad, window.deferred_failures.len()), (1, 1));
    window.resolve_deferred(at(23_000), |_| None);
    assert_eq!((window.over.sum.bad, window.deferred_failures.len()), (1, 0), "nobody will ever know");
    (0..10_000).for_each(|index| window.defer_failure(at(index)));
    assert_eq!(window.deferred_failures.len(), MAX_DEFERRED_FAILURES);
}

#[test]
fn window_is_evaluated_once_per_interval() {
    let interval = Duration::from_secs(2);
    let mut window = Window::new(settings());
    let turns = (0..600).filter(|index| window.is_due(at(index * 100), interval)).count();
    assert!((29..=31).contains(&turns), "{turns} in a minute");
    // Sources with the same interval skip no turn when they are slightly early or late.
    let mut window = Window::new(settings());
    let turns = (0..30).filter(|index| window.is_due(at(index * 2000 + index % 3 * 50), interval)).count();
    assert_eq!(turns, 30);
    // Each observation of a slower source is a turn.
    let mut window = Window::new(settings());
    assert_eq!((0..10).filter(|index| window.is_due(at(index * 9000), interval)).count(), 10);
    // An observation older than the newest one triggers nothing.
    assert!(!window.is_due(at(1000), interval));
    window.request_evaluation();
    assert!(window.is_due(at(9 * 9000 + 1), interval), "asked for");
}

#[test]
fn memory_is_independent_of_length_and_rate() {
    let size = |window: &Window| {
        let slices = &window.over.slices;
        slices.len() * size_of::<Slice>() + slices.iter().map(|slice| slice.latencies.capacity() * 4).sum::<usize>()
    };
    for (over, step) in [(1, 1), (60, 7), (86_400 * 30, 60_000)] {
        let mut window = Window::new(WindowSettings { over: HumanDuration::secs(over), ..settings() });
        for index in 0..100_000_u64 {
            window.record(at(index * step), success(index % 5_000));
        }
        assert_eq!(window.over.slices.len(), 31);
        assert!(size(&window) <= 31 * (size_of::<Slice>() + 4 * BUCKETS), "{} for {over}s", size(&window));
    }
}

proptest! {
    /// Compares with the exact percentile of all samples, for arbitrary timing.
    #[test]
    fn percentiles_are_within_five_percent_of_the_real_ones(
        samples in proptest::collection::vec((0_u64..400, 1_u64..60_000), 20..400),
        percentile in prop::sample::select(vec![50_u8, 90, 95, 99]),
    ) {
        let mut window = Window::new(settings());
        let mut started = 0;
        let mut recorded: Vec<(u64, u64)> = Vec::new();
        for (step, latency) in samples {
            started += step;
            window.record(at(started), success(latency));
            recorded.push((at(started).0 / window.over.width, latency));
        }
        // Keep the samples in the slices that overlap the window.
        let head = at(started).0 / window.over.width;
        let mut actual: Vec<u64> = recorded.iter().filter(|(slice, _)| head - slice <= SLICES).map(|(_, took)| *took).collect();
        actual.sort_unstable();
        let rank = (actual.len() * usize::from(percentile)).div_ceil(100);
        let exact = Duration::from_millis(actual[rank - 1]).as_secs_f64();
        let (answers, estimate) = window.over.percentile(percentile).expect("answers");
        prop_assert_eq!(answers, actual.len() as u64);
        prop_assert!((estimate.as_secs_f64() - exact).abs() <= 0.05 * exact, "{:?} for {}", estimate, exact);
    }
}
