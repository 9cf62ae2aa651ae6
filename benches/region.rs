//! The engine's CPU cost of deciding and executing plans when a region with a thousand services fails.
//!
//! Run with `cargo bench --bench region`. Each service has three probes per second and a plan of four steps. Time is
//! virtual, and events within 50 ms are batched, as in the daemon under load. The reference is the same with a hundred
//! services.

mod fixtures;

use std::collections::BTreeMap;
use std::hint::black_box;
use std::time::{Duration, Instant};

use kernel::model::*;
use kernel::{Engine, EngineEffect, EngineEvent};

const SECOND: u64 = 1_000_000_000;
/// Events that arrive within this time are evaluated as one batch.
const BATCH_WINDOW: u64 = SECOND / 20;
const QUIET_SECS: u64 = 20;
const OUTAGE_SECS: u64 = 60;

fn probe(name: String) -> ProbeSettings {
    ProbeSettings { region: Some("us-east-1".into()), ..fixtures::probe(&name) }
}

fn step(name: &str, after: &[&str], target: String) -> Step {
    let spec = ActionSpec {
        kind: "bench.change".into(),
        effect: EffectKind::Scale,
        repeat: Repeat::ByObservation,
        target,
        service: None,
        region: None,
        estimate: HumanDuration::secs(1),
        messages: Vec::new(),
        syntax: BTreeMap::new(),
        makes: false,
        works: false,
        in_place: false,
        role: None,
        params: serde_json::Value::Null,
    };
    Step {
        name: name.into(),
        after: after.iter().map(|name| (*name).into()).collect(),
        work: Work::Action(spec),
        timeout: HumanDuration::secs(60),
        retry: Retry { attempts: 3, backoff: HumanDuration::millis(200), max_backoff: HumanDuration::secs(2) },
        on_error: OnError::Park,
        estimate: HumanDuration::secs(1),
        terms: Terms::default(),
    }
}

fn settings(services: usize) -> Settings {
    let scenario = |service: usize| {
        let down = |part: usize| Weighted {
            weight: 1,
            condition: Condition::Probe(Subject {
                probe: format!("probe-{service}-{part}").into(),
                is: ExpectedState::Down,
            }),
        };
        ScenarioSettings {
            service: format!("service-{service}").into(),
            confirm_for: HumanDuration::secs(5),
            plan: Some(format!("move-{service}").into()),
            ..fixtures::scenario(
                &format!("outage-{service}"),
                Condition::AtLeast { weight: 2, of: (0..3).map(down).collect() },
            )
        }
    };
    let plan = |service: usize| Plan {
        name: format!("move-{service}").into(),
        steps: vec![
            step("fence", &[], format!("fence {service}")),
            step("promote", &["fence"], format!("promote {service}")),
            step("scale", &[], format!("scale {service}")),
            step("route", &["promote", "scale"], format!("route {service}")),
        ],
        point_of_no_return: None,
        parameters: Vec::new(),
        rto: None,
    };
    Settings {
        failover_limit: 2,
        probes: (0..services)
            .flat_map(|service| (0..3).map(move |part| format!("probe-{service}-{part}")))
            .chain(["anchor".to_owned()])
            .map(probe)
            .collect(),
        anchors: vec!["anchor".into()],
        anchors_at_least: 1,
        scenarios: (0..services).map(scenario).collect(),
        plans: (0..services).map(plan).collect(),
        ..fixtures::settings()
    }
}

struct Region {
    engine: Engine,
    now: u64,
    is_down: bool,
    /// The pending events, by arrival time.
    pending: BTreeMap<(u64, u64), EngineEvent>,
    next_seq: u64,
}

impl Region {
    fn current_time(&self) -> Now {
        Now { mono: MonoTime(self.now), wall: WallTime(1_767_571_200_000 + (self.now / 1_000_000).cast_signed()) }
    }

    fn schedule(&mut self, at: u64, event: EngineEvent) {
        self.next_seq += 1;
        self.pending.insert((at, self.next_seq), event);
    }

    /// Schedules one attempt of each probe within the next second.
    fn schedule_probes(&mut self) {
        let names: Vec<ProbeName> = self.engine.settings().probes.iter().map(|probe| probe.name.clone()).collect();
        let spacing = SECOND / names.len() as u64;
        for (index, name) in names.into_iter().enumerate() {
            let started = self.now + index as u64 * spacing;
            self.schedule_probe(name, started);
        }
    }

    fn schedule_probe(&mut self, probe: ProbeName, started: u64) {
        let observation = match self.is_down && probe.as_str() != "anchor" {
            true => ProbeObservation::down(CauseKind::ConnectionRefused, "refused"),
            false => ProbeObservation::up(Duration::from_millis(3)),
        };
        let started_at = MonoTime(started);
        self.schedule(started + 3_000_000, EngineEvent::Probed { probe, started: started_at, observation });
    }

    fn dispatch(&mut self, effects: Vec<EngineEffect>) {
        for effect in effects {
            match effect {
                EngineEffect::ProbeNow(probe) => self.schedule_probe(probe, self.now),
                EngineEffect::Call(call) => {
                    let evidence = || "as wanted".to_owned();
                    let outcome = match call.phase {
                        Phase::Observe => {
                            CallOutcome::Observed(Observed::NotDone { evidence: evidence(), before: "before".into() })
                        }
                        Phase::Apply | Phase::Compensate => {
                            CallOutcome::Applied(Applied::Accepted { evidence: evidence() })
                        }
                        Phase::Verify => CallOutcome::Verified(Verified::yes(evidence())),
                    };
                    self.schedule(
                        self.now + SECOND / 10,
                        EngineEvent::Outcome { call: call.call, outcome, blocker: None },
                    );
                }
                _ => {}
            }
        }
    }

    /// Simulates `seconds` and returns the time spent in the engine.
    fn run_for(&mut self, seconds: u64) -> Duration {
        let mut engine_time = Duration::ZERO;
        for _ in 0..seconds {
            self.schedule_probes();
            let end = self.now + SECOND;
            while self.now < end {
                self.now += BATCH_WINDOW;
                let later = self.pending.split_off(&(self.now + 1, 0));
                let events = std::mem::replace(&mut self.pending, later).into_values();
                let now = self.current_time();
                let start = Instant::now();
                events.for_each(|event| self.engine.defer(now, event));
                let is_due = self.engine.next_wake().is_some_and(|at| at <= now.mono);
                let effects = if self.engine.is_pending() || is_due {
                    self.engine.process(now, EngineEvent::Tick)
                } else {
                    Vec::new()
                };
                engine_time += start.elapsed();
                self.dispatch(black_box(effects));
            }
        }
        engine_time
    }
}

/// Returns the engine's time for one quiet second and for the whole outage.
fn measure(services: usize) -> (Duration, Duration) {
    let settings = settings(services);
    let now = Now { mono: MonoTime(SECOND), wall: WallTime(1_767_571_200_000) };
    let engine = Engine::from_records(settings, &[], now).expect("an engine");
    let mut region = Region { engine, now: SECOND, is_down: false, pending: BTreeMap::new(), next_seq: 0 };
    let effects = region.engine.start(now, "bench");
    region.dispatch(effects);
    region.run_for(5);
    let quiet = region.run_for(QUIET_SECS) / u32::try_from(QUIET_SECS).unwrap_or(1);
    region.is_down = true;
    let outage = region.run_for(OUTAGE_SECS);
    let done = region.engine.ledger().runs.values().filter(|run| run.ended.is_some()).count();
    assert_eq!(done, services, "services that were failed over");
    (quiet, outage)
}

fn main() {
    let (small, large) = (measure(100), measure(1_000));
    let ms = |time: Duration| time.as_secs_f64() * 1e3;
    println!("100 services:   {:.2} ms of thought a quiet second, {:.0} ms for their outage", ms(small.0), ms(small.1));
    println!("1,000 services: {:.2} ms of thought a quiet second, {:.0} ms for their outage", ms(large.0), ms(large.1));
    println!(
        "ten times as many: {:.1} times the quiet second, {:.1} times the outage",
        large.0.as_secs_f64() / small.0.as_secs_f64(),
        large.1.as_secs_f64() / small.1.as_secs_f64(),
    );
}
