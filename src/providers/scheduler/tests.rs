use std::collections::HashMap;
use std::time::Instant;

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::scheduler::{AttemptReport, MAX_IN_FLIGHT, Pace, ProbeSpec, RunnerHandle, Scheduler, SchedulerEvent};
use crate::sdk::probe::tests::*;
use crate::sdk::traits::Prober;
use model::ProbeName;

enum FakeProbe {
    Up,
    Hangs,
    Refused,
    Panics,
    /// Blocks the whole runtime, as SIGSTOP would, and then hangs.
    Blocks(Duration),
}

impl Prober for FakeProbe {
    async fn attempt(&self) -> ProbeObservation {
        match self {
            Self::Up => ProbeObservation::up(Duration::ZERO),
            Self::Refused => ProbeObservation::down(CauseKind::ConnectionRefused, ""),
            Self::Hangs => std::future::pending().await,
            Self::Panics => panic!("on purpose"),
            Self::Blocks(time) => {
                std::thread::sleep(*time);
                std::future::pending().await
            }
        }
    }
}

fn spec(name: &str, interval: u64, timeout: u64, fake: FakeProbe) -> ProbeSpec {
    ProbeSpec {
        name: name.into(),
        index: name.len(),
        interval: Duration::from_millis(interval),
        fast_interval: Duration::from_millis(interval / 4),
        timeout: Duration::from_millis(timeout),
        probe: Arc::new(fake),
    }
}

struct Harness {
    handle: RunnerHandle,
    events: mpsc::Receiver<SchedulerEvent>,
    cancel: CancellationToken,
    task: tokio::task::JoinHandle<()>,
}

fn start_runner(probes: Vec<ProbeSpec>) -> Harness {
    let (sender, events) = mpsc::channel(4096);
    let cancel = CancellationToken::new();
    let (runner, handle) = Scheduler::new(sender, cancel.clone());
    handle.replace(probes);
    Harness { handle, events, cancel, task: tokio::spawn(runner.run()) }
}

impl Harness {
    async fn next_event(&mut self) -> SchedulerEvent {
        tokio::time::timeout(LONG_TIMEOUT, self.events.recv()).await.expect("no event came").expect("the runner ended")
    }

    /// Returns the next report, skipping `stalled` ones. A loaded machine causes those legitimately, and they have
    /// their own test.
    async fn next_report(&mut self) -> AttemptReport {
        loop {
            if let SchedulerEvent::Report(report) = self.next_event().await
                && report.observation.cause().is_none_or(|cause| cause.kind != CauseKind::Stalled)
            {
                return report;
            }
        }
    }

    async fn next_report_of(&mut self, name: &str) -> AttemptReport {
        loop {
            let report = self.next_report().await;
            if report.probe == ProbeName::from(name) {
                return report;
            }
        }
    }
}

#[tokio::test]
async fn reports_at_fixed_rate_with_probe_index() {
    let mut harness = start_runner(vec![spec("abc", 40, 1000, FakeProbe::Refused)]);
    let first = harness.next_report().await;
    assert_eq!((first.probe.as_str(), first.index), ("abc", 3));
    assert_observed(&first.observation, Health::Down, CauseKind::ConnectionRefused);
    let mut last = first.clone();
    for _ in 0..10 {
        last = harness.next_report().await;
    }
    // The rate is fixed: the attempts' durations do not add to the ten intervals.
    let elapsed = last.started.duration_since(first.started);
    assert!(elapsed >= Duration::from_millis(385), "{elapsed:?}");
    harness.cancel.cancel();
    tokio::time::timeout(LONG_TIMEOUT, harness.task).await.unwrap().unwrap();
}

#[tokio::test]
async fn hung_and_panicking_probes_do_not_affect_others() {
    let mut harness = start_runner(vec![
        spec("hangs", 50, 120, FakeProbe::Hangs),
        spec("panics", 50, 120, FakeProbe::Panics),
        spec("up", 50, 120, FakeProbe::Up),
    ]);
    let mut observations = HashMap::new();
    while observations.len() < 3 {
        let report = harness.next_report().await;
        observations.insert(report.probe.as_str().to_owned(), report.observation);
    }
    assert_observed(&observations["hangs"], Health::Down, CauseKind::Timeout);
    assert_observed(&observations["panics"], Health::Unknown, CauseKind::LocalResource);
    assert_eq!(observations["up"].health(), Health::Up);
}

#[tokio::test]
async fn attempts_overlap_up_to_a_limit() {
    let mut harness = start_runner(vec![spec("hangs", 20, 400, FakeProbe::Hangs)]);
    let report = harness.next_report().await;
    assert_observed(&report.observation, Health::Down, CauseKind::Timeout);
    let stats = harness.handle.stats();
    assert!(stats.in_flight <= MAX_IN_FLIGHT && stats.skipped > 0, "{stats:?}");
}

#[tokio::test]
async fn local_stall_is_reported_and_makes_failures_unknown() {
    let mut harness = start_runner(vec![
        spec("hangs", 10_000, 600, FakeProbe::Hangs),
        spec("blocks", 10_000, 5_000, FakeProbe::Blocks(Duration::from_millis(500))),
        spec("up", 30, 5_000, FakeProbe::Up),
    ]);
    harness.handle.probe_now(&"hangs".into());
    // The request has been processed once the attempt is in flight.
    while harness.handle.stats().in_flight == 0 {
        tokio::task::yield_now().await;
    }
    harness.handle.probe_now(&"blocks".into());
    let mut stalled = None;
    loop {
        match harness.next_event().await {
            SchedulerEvent::Stalled { lasted } => stalled = stalled.max(Some(lasted)),
            SchedulerEvent::Report(report) if report.probe.as_str() == "hangs" => {
                assert_observed(&report.observation, Health::Unknown, CauseKind::Stalled);
                break;
            }
            SchedulerEvent::Report(report) => assert_eq!(report.observation.health(), Health::Up),
        }
    }
    assert!(stalled.is_some_and(|lasted| lasted >= Duration::from_millis(400)), "{stalled:?}");
}

#[tokio::test]
async fn honours_pace_changes_and_extra_attempts() {
    let mut harness = start_runner(vec![spec("p", 60_000, 1000, FakeProbe::Up)]);
    harness.handle.probe_now(&"p".into());
    harness.next_report_of("p").await;
    let mut fast = spec("p", 60_000, 1000, FakeProbe::Up);
    fast.fast_interval = Duration::from_millis(20);
    harness.handle.replace(vec![fast]);
    harness.handle.set_pace(&"p".into(), Pace::Fast);
    for _ in 0..5 {
        harness.next_report_of("p").await;
    }
    harness.handle.set_pace(&"p".into(), Pace::Normal);
    // A recheck is honoured once per interval.
    let recheck = harness.handle.recheck_trigger(&"p".into());
    let before = harness.handle.stats().started;
    recheck.fire();
    harness.next_report_of("p").await;
    recheck.fire();
    harness.handle.probe_now(&"p".into());
    harness.next_report_of("p").await;
    let after = harness.handle.stats().started;
    assert!((before + 2..=before + 3).contains(&after), "{before} {after}");
}

#[tokio::test]
async fn removed_probe_is_aborted_and_closed_channel_stops_runner() {
    let mut harness = start_runner(vec![spec("gone", 20, 60_000, FakeProbe::Hangs)]);
    while harness.handle.stats().in_flight == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    harness.handle.replace(vec![spec("new", 20, 1000, FakeProbe::Up)]);
    assert_eq!(harness.next_report().await.probe.as_str(), "new");
    assert_eq!(harness.handle.stats().in_flight, 0);
    drop(harness.events);
    tokio::time::timeout(LONG_TIMEOUT, harness.task).await.unwrap().unwrap();
}

#[tokio::test]
async fn attempt_spanning_reload_keeps_its_probe() {
    let retained = spec("kept", 86_400_000, 500, FakeProbe::Hangs);
    let mut harness = start_runner(vec![retained.clone()]);
    harness.handle.probe_now(&retained.name);
    while harness.handle.stats().started == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    harness.handle.replace(vec![spec("a", 86_400_000, 500, FakeProbe::Up), retained.clone()]);
    // Even a `stalled` report carries the probe's index.
    let report = loop {
        if let SchedulerEvent::Report(report) = harness.next_event().await {
            break report;
        }
    };
    assert_eq!((report.probe, report.index), (retained.name, retained.index));
}

#[tokio::test]
async fn full_channel_only_drops_reports() {
    let (sender, mut events) = mpsc::channel::<SchedulerEvent>(1);
    let (runner, handle) = Scheduler::new(sender, CancellationToken::new());
    handle.replace((0..200).map(|n| spec(&format!("p{n}"), 10, 1000, FakeProbe::Up)).collect());
    let task = AbortOnDropHandle::new(tokio::spawn(runner.run()));
    let started = Instant::now();
    while handle.stats().dropped == 0 {
        assert!(started.elapsed() < LONG_TIMEOUT, "{:?}", handle.stats());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(tokio::time::timeout(LONG_TIMEOUT, events.recv()).await.unwrap().is_some());
    drop(task);
}

/// Waits until `probes` distinct probes have each reported `health` three times.
async fn wait_for_three_reports_each(harness: &mut Harness, probes: usize, health: Health) {
    let (mut counts, mut done) = (HashMap::<ProbeName, u32>::new(), 0);
    let started = Instant::now();
    while done < probes {
        assert!(started.elapsed() < LONG_TIMEOUT * 3, "{done} of {probes} have reported {health} three times");
        let report = harness.next_report().await;
        if report.observation.health() == health {
            let times = counts.entry(report.probe).or_default();
            *times += 1;
            done += usize::from(*times == 3);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hung_probe_does_not_block_a_thousand_others() {
    let mut probes: Vec<ProbeSpec> = (1..1000).map(|n| spec(&format!("p{n}"), 1000, 900, FakeProbe::Up)).collect();
    probes.push(spec("hangs", 1000, 86_400_000, FakeProbe::Hangs));
    wait_for_three_reports_each(&mut start_runner(probes), 999, Health::Up).await;
}

#[tokio::test]
async fn requested_attempt_bypasses_hung_attempts() {
    let harness = start_runner(vec![spec("hole", 20, 60_000, FakeProbe::Hangs)]);
    let wait_for_in_flight = async |count: usize| {
        let started = Instant::now();
        while harness.handle.stats().in_flight != count {
            assert!(started.elapsed() < LONG_TIMEOUT, "{:?}", harness.handle.stats());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    wait_for_in_flight(MAX_IN_FLIGHT).await;
    harness.handle.probe_now(&"hole".into());
    wait_for_in_flight(MAX_IN_FLIGHT + 1).await;
    // Only one extra attempt runs, however often one is requested or due.
    let skipped = harness.handle.stats().skipped;
    harness.handle.probe_now(&"hole".into());
    while harness.handle.stats().skipped < skipped + 3 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(harness.handle.stats().in_flight, MAX_IN_FLIGHT + 1);
}

#[tokio::test]
async fn tolerates_extreme_intervals_and_timeouts() {
    let mut harness =
        start_runner(vec![spec("long", u64::MAX, u64::MAX, FakeProbe::Up), spec("none", 0, 0, FakeProbe::Hangs)]);
    harness.handle.set_pace(&"long".into(), Pace::Fast);
    harness.handle.set_pace(&"long".into(), Pace::Normal);
    harness.handle.probe_now(&"long".into());
    assert_eq!(harness.next_report_of("long").await.observation.health(), Health::Up);
    assert_observed(&harness.next_report_of("none").await.observation, Health::Down, CauseKind::Timeout);
}

/// Detection speed is covered by the benchmarks, and start times by the schedule's tests.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_probes_detect_closed_listener() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let accepting = AbortOnDropHandle::new(tokio::spawn(async move { while listener.accept().await.is_ok() {} }));
    let tcp: ProbeKind =
        serde_json::from_value(serde_json::json!({ "tcp": { "address": address.to_string() } })).unwrap();
    let probes = (0..50)
        .map(|n| ProbeSpec {
            probe: tcp.build(&context()).unwrap().into(),
            ..spec(&format!("p{n}"), 100, 60_000, FakeProbe::Up)
        })
        .collect();
    let mut harness = start_runner(probes);
    wait_for_three_reports_each(&mut harness, 50, Health::Up).await;
    drop(accepting);
    wait_for_three_reports_each(&mut harness, 50, Health::Down).await;
}

#[tokio::test]
#[allow(deprecated, reason = "it is a program written against an earlier release")]
async fn released_runner_reports_a_released_probe_unchanged() {
    use crate::scheduler::{ProbeRunner, RunnerEvent};
    use model::{Facts, Observation};

    struct Fixed(Observation);

    impl crate::sdk::traits::Probe for Fixed {
        async fn attempt(&self) -> Observation {
            self.0.clone()
        }
    }

    let mut facts = Facts::default();
    facts.add_other_daemon("other");
    facts.set_flag(Facts::HELD);
    let observation = Observation::Up { latency: Duration::ZERO, facts: Some(Box::new(facts)), degraded: None };
    let (sender, mut events) = mpsc::channel(16);
    let (runner, handle) = ProbeRunner::new(sender, CancellationToken::new());
    let probe = Arc::new(Fixed(observation.clone()));
    handle.replace(vec![ProbeSpec { probe, ..spec("fixed", 20, 1000, FakeProbe::Up) }]);
    tokio::spawn(runner.run());
    let report = loop {
        let event = tokio::time::timeout(LONG_TIMEOUT, events.recv()).await.unwrap().unwrap();
        if let RunnerEvent::Report(report) = event {
            break report;
        }
    };
    assert_eq!(report.observation, observation);
}
