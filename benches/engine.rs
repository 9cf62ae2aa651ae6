//! One hour of probing through the engine: 20 healthy probes every 2 s, or 36,000 observations.
//!
//! Run with `cargo bench --bench engine`. The limit is 50 ms, because this is the steady-state load of a daemon that
//! shares its host with other services. The same run measures a lower bound: find the probe by name and store the time.

mod fixtures;

use std::collections::HashMap;
use std::hint::black_box;
use std::time::{Duration, Instant};

use kernel::model::*;
use kernel::{Engine, EngineEvent};

const PROBES: u64 = 20;
const ROUNDS: u64 = 1_800;
const LIMIT: Duration = Duration::from_millis(50);
const REPEATS: usize = 7;

fn probe(number: u64) -> ProbeSettings {
    ProbeSettings {
        target: "here".into(),
        interval: HumanDuration::secs(2),
        fast_interval: HumanDuration::millis(500),
        max_age: HumanDuration::secs(7),
        ..fixtures::probe(&format!("probe-{number}"))
    }
}

fn settings() -> Settings {
    let down = |number: u64| Weighted {
        weight: 1,
        condition: Condition::Probe(Subject { probe: format!("probe-{number}").into(), is: ExpectedState::Down }),
    };
    let scenario = |name: &str, from: u64| ScenarioSettings {
        confirm_for: HumanDuration::secs(30),
        rpo: Some(HumanDuration::secs(60)),
        replication: vec![ReplicationPair { standby: "probe-19".into(), primary: Some("probe-0".into()) }],
        ..fixtures::scenario(name, Condition::AtLeast { weight: 2, of: (from..from + 5).map(down).collect() })
    };
    Settings {
        failover_limit: 3,
        probes: (0..PROBES).map(probe).collect(),
        anchors: vec!["probe-17".into(), "probe-18".into()],
        anchors_at_least: 1,
        scenarios: vec![scenario("regional", 0), scenario("database", 5), scenario("cache", 10)],
        ..fixtures::settings()
    }
}

/// Returns every observation of one hour with its delivery time.
fn hour_of_events() -> Vec<(Now, EngineEvent)> {
    let mut events = Vec::with_capacity((PROBES * ROUNDS) as usize);
    for round in 0..ROUNDS {
        for number in 0..PROBES {
            let started = MonoTime(1_000_000_000 + round * 2_000_000_000 + number * 100_000_000);
            let mono = started + Duration::from_millis(3);
            let lag = ProbeFacts { lag: Some(Lag::default()), streaming: Some(true), ..ProbeFacts::default() };
            let facts = (number == 19).then(|| Box::new(lag));
            let observation = ProbeObservation::Up { latency: Duration::from_millis(3), facts, degraded: None };
            let now = Now { mono, wall: WallTime(1_767_571_200_000 + (mono.0 / 1_000_000) as i64) };
            events.push((now, EngineEvent::Probed { probe: format!("probe-{number}").into(), started, observation }));
        }
    }
    events
}

fn time_engine(events: Vec<(Now, EngineEvent)>) -> Duration {
    let first = events[0].0;
    let mut engine = Engine::from_records(settings(), &[], first).expect("an engine");
    black_box(engine.start(first, "bench"));
    let start = Instant::now();
    for (now, event) in events {
        // Like the daemon, wake the engine when it requests it.
        if engine.next_wake().is_some_and(|wake| wake <= now.mono) {
            black_box(engine.process(now, EngineEvent::Tick));
        }
        black_box(engine.process(now, event));
    }
    start.elapsed()
}

fn time_hash_map(events: Vec<(Now, EngineEvent)>) -> Duration {
    let mut map: HashMap<ProbeName, MonoTime> = HashMap::new();
    let start = Instant::now();
    for (now, event) in events {
        if let EngineEvent::Probed { probe, .. } = event {
            black_box(map.insert(probe, now.mono));
        }
    }
    start.elapsed()
}

fn best_time(work: impl Fn(Vec<(Now, EngineEvent)>) -> Duration) -> Duration {
    let events = hour_of_events();
    (0..REPEATS).map(|_| work(events.clone())).min().unwrap_or_default()
}

fn main() {
    let (engine, map) = (best_time(time_engine), best_time(time_hash_map));
    let count = PROBES * ROUNDS;
    println!(
        "{count} observations: engine {:.2} ms ({} ns each), a map alone {:.2} ms, ratio {:.1}; limit {} ms",
        engine.as_secs_f64() * 1e3,
        engine.as_nanos() / u128::from(count),
        map.as_secs_f64() * 1e3,
        engine.as_secs_f64() / map.as_secs_f64(),
        LIMIT.as_millis(),
    );
    assert!(engine <= LIMIT, "a probe-hour took {engine:?}, at most {LIMIT:?}");
}
