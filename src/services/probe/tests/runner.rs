use std::collections::HashMap;
use std::time::Instant;

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::ports::Probe;
use crate::probing::runner::{MOST_IN_FLIGHT, Pace, ProbeReport, ProbeRunner, ProbeSpec, RunnerEvent, RunnerHandle};
use kernel::model::ProbeName;

enum Fake {
    Up,
    Hangs,
    Refused,
    Panics,
    /// Blocks the whole runtime, as SIGSTOP would, then waits on.
    Blocks(Duration),
}

impl Probe for Fake {
    async fn attempt(&self) -> Observation {
        match self {
            Self::Up => Observation::up(Duration::ZERO),
            Self::Refused => Observation::down(CauseKind::ConnectionRefused, ""),
            Self::Hangs => std::future::pending().await,
            Self::Panics => panic!("on purpose"),
            Self::Blocks(time) => {
                std::thread::sleep(*time);
                std::future::pending().await
            }
        }
    }
}

fn spec(name: &str, interval: u64, timeout: u64, fake: Fake) -> ProbeSpec {
    ProbeSpec {
        name: name.into(),
        index: name.len(),
        interval: Duration::from_millis(interval),
        fast_interval: Duration::from_millis(interval / 4),
        timeout: Duration::from_millis(timeout),
        probe: Arc::new(fake),
    }
}

struct Rig {
    handle: RunnerHandle,
    events: mpsc::Receiver<RunnerEvent>,
    cancel: CancellationToken,
    task: tokio::task::JoinHandle<()>,
}

fn run(probes: Vec<ProbeSpec>) -> Rig {
    let (sender, events) = mpsc::channel(4096);
    let cancel = CancellationToken::new();
    let (runner, handle) = ProbeRunner::new(sender, cancel.clone());
    handle.replace(probes);
    Rig { handle, events, cancel, task: tokio::spawn(runner.run()) }
}

impl Rig {
    async fn event(&mut self) -> RunnerEvent {
        tokio::time::timeout(LONG, self.events.recv()).await.expect("no event came").expect("the runner ended")
    }

    /// The next report. Where the machine did not run us the runner abstains, rightly; that has
    /// a test of its own, and the others wait for the next attempt.
    async fn report(&mut self) -> ProbeReport {
        loop {
            if let RunnerEvent::Report(report) = self.event().await
                && report.observation.cause().is_none_or(|cause| cause.kind != CauseKind::Stalled)
            {
                return report;
            }
        }
    }

    async fn report_of(&mut self, name: &str) -> ProbeReport {
        loop {
            let report = self.report().await;
            if report.probe == ProbeName::from(name) {
                return report;
            }
        }
    }
}

#[tokio::test]
async fn reports_come_at_a_fixed_rate_with_the_callers_number() {
    let mut rig = run(vec![spec("abc", 40, 1000, Fake::Refused)]);
    let first = rig.report().await;
    assert_eq!((first.probe.as_str(), first.index), ("abc", 3));
    assert_saw(&first.observation, Health::Down, CauseKind::ConnectionRefused);
    let mut last = first.clone();
    for _ in 0..10 {
        last = rig.report().await;
    }
    // Ten intervals, not ten intervals and what the attempts took; late only at its end.
    let took = last.started.duration_since(first.started);
    assert!(took >= Duration::from_millis(385), "{took:?}");
    rig.cancel.cancel();
    tokio::time::timeout(LONG, rig.task).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_hanging_and_a_panicking_probe_are_reported_and_stop_nobody() {
    let mut rig = run(vec![
        spec("hangs", 50, 120, Fake::Hangs),
        spec("panics", 50, 120, Fake::Panics),
        spec("up", 50, 120, Fake::Up),
    ]);
    let mut seen = HashMap::new();
    while seen.len() < 3 {
        let report = rig.report().await;
        seen.insert(report.probe.as_str().to_owned(), report.observation);
    }
    assert_saw(&seen["hangs"], Health::Down, CauseKind::Timeout);
    assert_saw(&seen["panics"], Health::Unknown, CauseKind::LocalResource);
    assert_eq!(seen["up"].health(), Health::Up);
}

#[tokio::test]
async fn attempts_overlap_up_to_a_limit() {
    let mut rig = run(vec![spec("hangs", 20, 400, Fake::Hangs)]);
    let report = rig.report().await;
    assert_saw(&report.observation, Health::Down, CauseKind::Timeout);
    let stats = rig.handle.stats();
    assert!(stats.in_flight <= MOST_IN_FLIGHT && stats.skipped > 0, "{stats:?}");
}

#[tokio::test]
async fn our_own_stall_makes_bad_news_unknown_and_is_told() {
    let mut rig = run(vec![
        spec("hangs", 10_000, 600, Fake::Hangs),
        spec("blocks", 10_000, 5_000, Fake::Blocks(Duration::from_millis(500))),
        spec("up", 30, 5_000, Fake::Up),
    ]);
    rig.handle.probe_now(&"hangs".into());
    // The request is followed once the attempt is seen in flight.
    while rig.handle.stats().in_flight == 0 {
        tokio::task::yield_now().await;
    }
    rig.handle.probe_now(&"blocks".into());
    let mut stalled = None;
    loop {
        match rig.event().await {
            RunnerEvent::Stalled { lasted } => stalled = stalled.max(Some(lasted)),
            RunnerEvent::Report(report) if report.probe.as_str() == "hangs" => {
                assert_saw(&report.observation, Health::Unknown, CauseKind::Stalled);
                break;
            }
            RunnerEvent::Report(report) => assert_eq!(report.observation.health(), Health::Up),
        }
    }
    assert!(stalled.is_some_and(|lasted| lasted >= Duration::from_millis(400)), "{stalled:?}");
}

#[tokio::test]
async fn pace_and_extra_attempts_follow_the_caller() {
    let mut rig = run(vec![spec("p", 60_000, 1000, Fake::Up)]);
    rig.handle.probe_now(&"p".into());
    rig.report_of("p").await;
    let mut fast = spec("p", 60_000, 1000, Fake::Up);
    fast.fast_interval = Duration::from_millis(20);
    rig.handle.replace(vec![fast]);
    rig.handle.set_pace(&"p".into(), Pace::Fast);
    for _ in 0..5 {
        rig.report_of("p").await;
    }
    rig.handle.set_pace(&"p".into(), Pace::Normal);
    // A nudge is followed once per interval.
    let nudge = rig.handle.nudge(&"p".into());
    let before = rig.handle.stats().started;
    nudge.now();
    rig.report_of("p").await;
    nudge.now();
    rig.handle.probe_now(&"p".into());
    rig.report_of("p").await;
    let after = rig.handle.stats().started;
    assert!((before + 2..=before + 3).contains(&after), "{before} {after}");
}

#[tokio::test]
async fn a_removed_probe_is_given_up_and_a_lost_caller_ends_the_runner() {
    let mut rig = run(vec![spec("gone", 20, 60_000, Fake::Hangs)]);
    while rig.handle.stats().in_flight == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    rig.handle.replace(vec![spec("new", 20, 1000, Fake::Up)]);
    assert_eq!(rig.report().await.probe.as_str(), "new");
    assert_eq!(rig.handle.stats().in_flight, 0);
    drop(rig.events);
    tokio::time::timeout(LONG, rig.task).await.unwrap().unwrap();
}

#[tokio::test]
async fn an_attempt_that_outlives_a_reload_is_reported_for_its_own_probe() {
    let kept = spec("kept", 86_400_000, 500, Fake::Hangs);
    let mut rig = run(vec![kept.clone()]);
    rig.handle.probe_now(&kept.name);
    while rig.handle.stats().started == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    rig.handle.replace(vec![spec("a", 86_400_000, 500, Fake::Up), kept.clone()]);
    // Also one that abstains after a stall has its number.
    let report = loop {
        if let RunnerEvent::Report(report) = rig.event().await {
            break report;
        }
    };
    assert_eq!((report.probe, report.index), (kept.name, kept.index));
}

#[tokio::test]
async fn nobody_reading_costs_reports_and_nothing_else() {
    let (sender, mut events) = mpsc::channel(1);
    let (runner, handle) = ProbeRunner::new(sender, CancellationToken::new());
    handle.replace((0..200).map(|n| spec(&format!("p{n}"), 10, 1000, Fake::Up)).collect());
    let task = AbortOnDropHandle::new(tokio::spawn(runner.run()));
    let started = Instant::now();
    while handle.stats().dropped == 0 {
        assert!(started.elapsed() < LONG, "{:?}", handle.stats());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(tokio::time::timeout(LONG, events.recv()).await.unwrap().is_some());
    drop(task);
}

/// Waits until each of so many probes has reported `health` three times.
async fn each_reports_thrice(rig: &mut Rig, probes: usize, health: Health) {
    let (mut seen, mut through) = (HashMap::<ProbeName, u32>::new(), 0);
    let started = Instant::now();
    while through < probes {
        assert!(started.elapsed() < LONG * 3, "{through} of {probes} have reported {health} three times");
        let report = rig.report().await;
        if report.observation.health() == health {
            let times = seen.entry(report.probe).or_default();
            *times += 1;
            through += usize::from(*times == 3);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_probes_go_on_beside_one_that_hangs() {
    let mut probes: Vec<ProbeSpec> = (1..1000).map(|n| spec(&format!("p{n}"), 1000, 900, Fake::Up)).collect();
    probes.push(spec("hangs", 1000, 86_400_000, Fake::Hangs));
    each_reports_thrice(&mut run(probes), 999, Health::Up).await;
}

#[tokio::test]
async fn a_look_that_was_asked_for_does_not_wait_for_those_that_hang() {
    let rig = run(vec![spec("hole", 20, 60_000, Fake::Hangs)]);
    let running = async |count: usize| {
        let started = Instant::now();
        while rig.handle.stats().in_flight != count {
            assert!(started.elapsed() < LONG, "{:?}", rig.handle.stats());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    running(MOST_IN_FLIGHT).await;
    rig.handle.probe_now(&"hole".into());
    running(MOST_IN_FLIGHT + 1).await;
    // One more only, however often it is asked for and due.
    let skipped = rig.handle.stats().skipped;
    rig.handle.probe_now(&"hole".into());
    while rig.handle.stats().skipped < skipped + 3 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(rig.handle.stats().in_flight, MOST_IN_FLIGHT + 1);
}

#[tokio::test]
async fn intervals_and_timeouts_of_any_length_are_borne() {
    let mut rig = run(vec![spec("long", u64::MAX, u64::MAX, Fake::Up), spec("none", 0, 0, Fake::Hangs)]);
    rig.handle.set_pace(&"long".into(), Pace::Fast);
    rig.handle.set_pace(&"long".into(), Pace::Normal);
    rig.handle.probe_now(&"long".into());
    assert_eq!(rig.report_of("long").await.observation.health(), Health::Up);
    assert_saw(&rig.report_of("none").await.observation, Health::Down, CauseKind::Timeout);
}

/// How soon is a matter of the benchmarks; when attempts start is tested with the schedule.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_probe_of_a_listener_that_closes_is_refused() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let accepting = AbortOnDropHandle::new(tokio::spawn(async move { while listener.accept().await.is_ok() {} }));
    let tcp: ProbeKind =
        serde_json::from_value(serde_json::json!({ "tcp": { "address": address.to_string() } })).unwrap();
    let probes = (0..50)
        .map(|n| ProbeSpec {
            probe: tcp.build(&context()).unwrap().into(),
            ..spec(&format!("p{n}"), 100, 60_000, Fake::Up)
        })
        .collect();
    let mut rig = run(probes);
    each_reports_thrice(&mut rig, 50, Health::Up).await;
    drop(accepting);
    each_reports_thrice(&mut rig, 50, Health::Down).await;
}
