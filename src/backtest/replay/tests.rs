use std::collections::BTreeMap;

use super::*;
use crate::backtest::active_regions::{self, Move};
use crate::backtest::replay::settings;
use kernel::model::*;

const HOUR: i64 = 3_600_000;

fn probe(name: &str) -> ProbeSettings {
    ProbeSettings {
        name: name.into(),
        region: None,
        zone: None,
        target: name.into(),
        interval: HumanDuration::secs(2),
        fast_interval: HumanDuration::secs(2),
        timeout: HumanDuration::secs(1),
        fall: 3,
        rise: 2,
        max_age: HumanDuration::secs(7),
        causes: BTreeMap::new(),
        window: None,
    }
}

fn probe_is(probe: &str, is: ExpectedState) -> Condition {
    Condition::Probe(Subject { probe: probe.into(), is })
}

/// Returns settings with one scenario that triggers on `api is down` and requires the backup to be up.
pub(crate) fn settings() -> Settings {
    let step = Step {
        name: "route".into(),
        after: Vec::new(),
        work: Work::Approval { message: "nobody answers here".into() },
        timeout: HumanDuration::secs(600),
        retry: Retry::default(),
        on_error: OnError::Park,
        estimate: HumanDuration::secs(60),
        terms: Terms::default(),
    };
    Settings {
        name: "here".into(),
        domain: "here".into(),
        mode: Mode::AlertOnly,
        quorum: 2,
        witnesses: Vec::new(),
        on_silent_witnesses: Default::default(),
        flap_damping: None,
        startup_grace: HumanDuration::secs(30),
        cool_down: HumanDuration::secs(600),
        failover_limit: 10,
        failover_window: HumanDuration::secs(86_400),
        failovers_at_once: None,
        tilt_for: HumanDuration::secs(10),
        safety_percent: 120,
        probes: vec![probe("api"), probe("backup"), probe("anchor:1.1.1.1:443")],
        anchors: vec!["anchor:1.1.1.1:443".into()],
        anchors_at_least: 1,
        severities: Vec::new(),
        services: Vec::new(),
        scenarios: vec![ScenarioSettings {
            name: "api-outage".into(),
            severity: Severity("P0".into()),
            service: "shop".into(),
            mode: Mode::Approve,
            on_no_answer: OnNoAnswer::Hold,
            approvals: 1,
            failback_after: None,
            failback: None,
            fence_returned: None,
            watches_after: None,
            regions: None,
            when: probe_is("api", ExpectedState::Down),
            unless: Vec::new(),
            requires: vec![probe_is("backup", ExpectedState::Up)],
            confirm_for: HumanDuration::secs(10),
            local_failover_first: None,
            rto: HumanDuration::secs(300),
            rpo: Some(HumanDuration::secs(1)),
            replication: vec![ReplicationPair { standby: "backup".into(), primary: None }],
            replica_veto: true,
            plan: Some("switch".into()),
        }],
        plans: vec![Plan {
            name: "switch".into(),
            steps: vec![step],
            point_of_no_return: None,
            parameters: Vec::new(),
            rto: None,
        }],
        manual_scenario: None,
        drills: Default::default(),
        approvers: None,
        console_key: None,
        public_routes: Vec::new(),
        maintenance: Vec::new(),
    }
}

/// Returns one sample of `probe` per second from 0 to `to`, down within the given spans of seconds.
pub(crate) fn recorded_series(probe: &str, to: i64, down: &[(i64, i64)]) -> Series {
    let points = (0..=to).map(|second| {
        let is_down = down.iter().any(|(from, to)| (*from..*to).contains(&second));
        let health = if is_down { Health::Down } else { Health::Up };
        let cause = is_down.then_some(CauseKind::ConnectionRefused);
        Point { at: second * 1000, health, latency: None, cause }
    });
    Series::new(probe.into(), points.collect(), Duration::from_secs(1))
}

fn play_api(settings: &Settings, down: &[(i64, i64)]) -> ReplayResult {
    let history = History::new([recorded_series("api", 3600, down)]).expect("some");
    play(&history, settings)
}

fn seconds(at: WallTime) -> f64 {
    at.0 as f64 / 1000.0
}

#[test]
fn fails_over_after_detection_and_confirmation() {
    let result = play_api(&settings(), &[(1000, 1600)]);
    assert_eq!(result.trips.len(), 1, "{result:?}");
    let failover = &result.trips[0];
    let (opened, acted) = (seconds(result.incidents[0].at), seconds(failover.acted.expect("acted")));
    // Three attempts two seconds apart, the first at most one interval after the outage started.
    assert!((1004.0..1006.0).contains(&opened), "{opened}");
    assert!((opened + 10.0..opened + 10.1).contains(&acted), "{acted}");
    assert!((1000.0..1002.0).contains(&seconds(failover.outage_start)));
    assert!(result.incidents[0].closed.is_some_and(|at| (1602.0..1605.0).contains(&seconds(at))), "{result:?}");
}

#[test]
fn unconfirmed_outage_does_not_fail_over() {
    let result = play_api(&settings(), &[(1000, 1010)]);
    assert!(result.trips.is_empty() && result.incidents.len() == 1, "{result:?}");
    assert!(result.incidents[0].held.as_ref().is_some_and(|reason| reason.starts_with("confirming")), "{result:?}");
    let result = play_api(&settings(), &[(1000, 1003)]);
    assert!(result.incidents.is_empty(), "two bad looks are not three: {result:?}");
}

#[test]
fn precheck_uses_recorded_history() {
    let mut settings = settings();
    settings.probes[0].interval = HumanDuration::secs(10);
    settings.probes[0].fast_interval = HumanDuration::secs(10);
    settings.probes[0].max_age = HumanDuration::secs(31);
    settings.probes[0].fall = 1;
    settings.scenarios[0].confirm_for = HumanDuration::secs(8);
    // The target is back when the confirmation ends, before the next regular attempt would notice.
    let result = play_api(&settings, &[(1000, 1011)]);
    assert_eq!(result.trips.len(), 1, "{result:?}");
    assert_eq!(result.trips[0].acted, None, "called off: {result:?}");
}

#[test]
fn cool_down_delays_next_failover() {
    // The failover starts at 1016. The plan takes 60 s, followed by a cool-down of 600 s.
    let result = play_api(&settings(), &[(1000, 1300), (1500, 1650)]);
    assert_eq!(result.trips.len(), 1, "{result:?}");
    assert!(result.incidents[1].held.as_ref().is_some_and(|reason| reason.starts_with("cool_down")), "{result:?}");
    let result = play_api(&settings(), &[(1000, 1300), (1500, 1800)]);
    let late = result.trips[1].acted.map(seconds).expect("acted");
    assert!((1674.0..1677.0).contains(&late), "it outlives the cool-down: {late}");
    let mut settings = settings();
    settings.cool_down = HumanDuration::secs(60);
    let result = play_api(&settings, &[(1000, 1300), (1500, 1650)]);
    assert_eq!(result.trips.len(), 2, "{result:?}");
}

#[test]
fn gap_is_unknown_not_down() {
    let mut series = recorded_series("api", 3600, &[(1000, 1002)]);
    series.points.retain(|point| !(1_002_000..1_600_000).contains(&point.at));
    let result = play(&History::new([series]).expect("some"), &settings());
    assert!(result.trips.is_empty() && result.incidents.is_empty(), "{result:?}");
}

#[test]
fn response_slower_than_timeout_is_down() {
    let mut series = recorded_series("api", 3600, &[]);
    for point in series.points.iter_mut().filter(|point| (1_000_000..1_600_000).contains(&point.at)) {
        point.latency = Some(1500);
    }
    let history = History::new([series]).expect("some");
    assert_eq!(play(&history, &settings()).trips.len(), 1);
    let mut patient = settings();
    patient.probes[0].timeout = HumanDuration::secs(2);
    assert!(play(&history, &patient).incidents.is_empty());
}

#[test]
fn hanging_target_is_detected_after_timeout() {
    let detected_at = |cause: Option<CauseKind>, latency: Option<u32>| {
        let mut series = recorded_series("api", 3600, &[(1000, 1600)]);
        for point in series.points.iter_mut().filter(|point| point.health == Health::Down) {
            (point.cause, point.latency) = (cause, latency);
        }
        let mut settings = settings();
        settings.probes[0].timeout = HumanDuration::millis(1900);
        seconds(play(&History::new([series]).expect("some"), &settings).incidents[0].at)
    };
    let refused = detected_at(Some(CauseKind::ConnectionRefused), None);
    assert!((detected_at(Some(CauseKind::Timeout), Some(1)) - refused - 1.9).abs() < 0.01);
    assert!((detected_at(None, None) - refused - 1.9).abs() < 0.01, "nobody knows: the latest that can be");
    assert!((detected_at(None, Some(300)) - refused - 0.3).abs() < 0.01);
}

#[test]
fn probe_in_doubt_uses_fast_interval() {
    let mut settings = settings();
    settings.probes[0].fast_interval = HumanDuration::millis(500);
    let quick = play_api(&settings, &[(1000, 1600)]);
    let opened = seconds(quick.incidents[0].at);
    assert!((1001.0..1003.1).contains(&opened), "{opened}");
    // Once the probe is down it is no longer in doubt, so it returns to the regular interval.
    assert!(quick.attempts < 3 * 1800 + 60, "{}", quick.attempts);
}

#[test]
fn recorded_anchors_reveal_isolation() {
    let isolation = [(1000, 1600)];
    let api = recorded_series("api", 3600, &isolation);
    let anchor = recorded_series("anchor:1.1.1.1:443", 3600, &isolation);
    let result = play(&History::new([api.clone(), anchor]).expect("some"), &settings());
    assert!(result.trips.is_empty(), "{result:?}");
    let anchor = recorded_series("anchor:1.1.1.1:443", 3600, &[]);
    assert_eq!(play(&History::new([api, anchor]).expect("some"), &settings()).trips.len(), 1);
}

#[test]
fn down_backup_blocks_failover() {
    let series = [recorded_series("api", 3600, &[(1000, 1600)]), recorded_series("backup", 3600, &[(900, 1700)])];
    let result = play(&History::new(series).expect("some"), &settings());
    assert!(result.trips.is_empty(), "{result:?}");
    assert!(result.incidents[0].held.as_ref().is_some_and(|reason| reason.starts_with("standby")), "{result:?}");
}

#[test]
fn replay_is_deterministic() {
    let down = [(1000, 1100), (1200, 1220), (2000, 2600)];
    assert_eq!(play_api(&settings(), &down), play_api(&settings(), &down));
}

#[test]
fn endless_flapping_stops_replay_early() {
    let mut settings = settings();
    (settings.probes[0].fall, settings.probes[0].rise) = (1, 1);
    // Each gap is longer than the threshold of 6 s, so that each failure is an incident of its own.
    for scenario in &mut settings.scenarios {
        (scenario.confirm_for, scenario.rto) = (HumanDuration::secs(3), HumanDuration::secs(3));
    }
    let points = (0..6 * HOUR / 1000).map(|second| {
        let health = if second % 10 < 2 { Health::Down } else { Health::Up };
        Point {
            at: second * 1000,
            health,
            latency: None,
            cause: (second % 10 < 2).then_some(CauseKind::ConnectionRefused),
        }
    });
    let history = History::new([Series::new("api".into(), points.collect(), Duration::from_secs(1))]).expect("some");
    let result = play(&history, &settings);
    assert!(result.cut_short.is_some_and(|reason| reason.starts_with("more than 2000 incidents by 1970-01-01T05:")));
    assert_eq!(result.incidents.len(), 2_001);
}

#[test]
fn assumptions_are_listed() {
    let history = History::new([recorded_series("api", 10, &[])]).expect("some");
    let assumptions = settings::assumptions(&settings(), &history).join("\n");
    for needle in ["quorum is 2", "recorded of backup", "anchor:1.1.1.1:443", "RPO of api-outage"] {
        assert!(assumptions.contains(needle), "{needle}: {assumptions}");
    }
    assert!((settings::attempts_per_minute(&settings()) - 90.0).abs() < 0.001);
}

/// The engine computes a window from the recorded samples of its sources.
#[test]
fn window_detects_gray_failure_from_source_samples() {
    let mut settings = settings();
    let window = WindowSettings {
        of: vec!["api".into()],
        over: HumanDuration::secs(120),
        at_least: 20,
        latency: vec![LatencyLimit { percentile: 90, at_most: HumanDuration::millis(300) }],
        error_ratio: None,
        burn_rate: None,
    };
    settings.probes.push(ProbeSettings { window: Some(Box::new(window)), ..probe("whole") });
    settings.scenarios[0].when = probe_is("whole", ExpectedState::Degraded);
    let points = (0..3600).map(|second| {
        let slow = (1000..1600).contains(&second) && second % 3 == 0;
        Point { at: second * 1000, health: Health::Up, latency: Some(if slow { 800 } else { 20 }), cause: None }
    });
    let history = History::new([Series::new("api".into(), points.collect(), Duration::from_secs(1))]).expect("some");
    let result = play(&history, &settings);
    assert_eq!(result.incidents.len(), 1, "{result:?}");
    // A third of the responses are slow, so after 36 s a tenth of the window is.
    assert!((1030.0..1060.0).contains(&seconds(result.incidents[0].at)), "{result:?}");
    assert_eq!(result.trips.len(), 1, "{result:?}");
    let assumptions = settings::assumptions(&settings, &history).join("\n");
    assert!(!assumptions.contains("whole"), "{assumptions}");
    assert!((settings::attempts_per_minute(&settings) - 90.0).abs() < 0.001, "a window makes no checks");
}

#[test]
fn each_outage_is_replayed_from_the_region_that_was_active() {
    let mut settings = settings();
    let direction = |from: &str, to: &str| ScenarioSettings {
        name: from.into(),
        when: probe_is(from, ExpectedState::Down),
        requires: Vec::new(),
        regions: Some(Box::new(RegionPair {
            from: from.into(),
            to: to.into(),
            is_initial: from == "api",
            switchover: None,
            fence: None,
            reprotect: None,
            reprotect_when: None,
        })),
        ..settings.scenarios[0].clone()
    };
    settings.scenarios = vec![direction("api", "backup"), direction("backup", "api")];
    let series =
        [recorded_series("api", 3600, &[(100, 200), (1500, 1600)]), recorded_series("backup", 3600, &[(3000, 3100)])];
    let mut history = History::new(series).expect("some");
    let moved = |history: &History| {
        play(history, &settings).trips.iter().map(|trip| trip.scenario.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(moved(&history), ["api", "api"]);
    let real = Move { from: "api".into(), to: "backup".into(), left: 400_000, arrived: 150_000 };
    active_regions::record(&mut history, &"shop".into(), &[real]);
    assert_eq!(moved(&history), ["api", "backup"]);
}
