//! Fixtures for a small shop: an API, a database and a cache in the primary region, and a standby in the backup region.

use std::time::Duration;

use failoverd_kernel::model::*;
use serde_json::{Value, json};

/// The scenario that most tests use.
pub const REGIONAL: &str = "regional";
/// The probes of the primary region.
pub const PRIMARY_PROBES: [&str; 3] = ["api", "db", "cache"];

pub fn probe(name: &str) -> ProbeSettings {
    ProbeSettings {
        name: name.into(),
        region: None,
        zone: None,
        target: name.into(),
        interval: HumanDuration::secs(1),
        fast_interval: HumanDuration::secs(1),
        timeout: HumanDuration::secs(1),
        fall: 3,
        rise: 2,
        max_age: HumanDuration::secs(5),
        causes: std::collections::BTreeMap::new(),
        window: None,
    }
}

pub fn probe_is(probe: &str, health: Health) -> Condition {
    Condition::Probe(Subject { probe: probe.into(), is: health.into() })
}

pub fn down(probe: &str) -> Condition {
    probe_is(probe, Health::Down)
}

pub fn at_least(weight: u32, probes: &[&str]) -> Condition {
    let terms = probes.iter().map(|probe| Weighted { weight: 1, condition: down(probe) }).collect();
    Condition::AtLeast { weight, of: terms }
}

pub fn action(kind: &str, effect: EffectKind, repeat: Repeat) -> ActionSpec {
    ActionSpec {
        kind: kind.into(),
        effect,
        repeat,
        target: kind.to_owned(),
        service: (effect == EffectKind::Promote).then(|| "shop".into()),
        region: None,
        estimate: HumanDuration::secs(1),
        messages: Vec::new(),
        syntax: std::collections::BTreeMap::new(),
        makes: false,
        works: false,
        in_place: false,
        role: None,
        params: Value::Null,
    }
}

pub fn step_with_work(name: &str, after: &[&str], work: Work) -> Step {
    Step {
        name: name.into(),
        after: after.iter().map(|name| (*name).into()).collect(),
        work,
        timeout: HumanDuration::secs(60),
        retry: Retry { attempts: 3, backoff: HumanDuration::millis(200), max_backoff: HumanDuration::secs(2) },
        on_error: OnError::Park,
        estimate: HumanDuration::secs(10),
        terms: Terms::default(),
    }
}

pub fn step(name: &str, after: &[&str], effect: EffectKind) -> Step {
    let repeat = if effect == EffectKind::Notify { Repeat::AtLeastOnce } else { Repeat::ByObservation };
    step_with_work(name, after, Work::Action(action(&format!("test.{name}"), effect, repeat)))
}

/// Returns the plan fence → promote → route, with scale in parallel and a notification at the end.
pub fn plan(name: &str) -> Plan {
    Plan {
        name: name.into(),
        steps: vec![
            step("fence", &[], EffectKind::Fence),
            step("promote", &["fence"], EffectKind::Promote),
            step("scale", &[], EffectKind::Scale),
            step("route", &["promote", "scale"], EffectKind::Route),
            step("tell", &["route"], EffectKind::Notify),
        ],
        point_of_no_return: Some("promote".into()),
        parameters: Vec::new(),
        rto: None,
    }
}

/// The prefix of a drill's substitute targets.
pub const SUBSTITUTE_PREFIX: &str = "stand-in ";

/// Returns a drill of the plan on `staging`, with a substitute for every target.
pub fn drill(plan: &Plan) -> DrillSettings {
    let mut plan = plan.clone();
    for step in &mut plan.steps {
        if let Work::Action(spec) = &mut step.work {
            spec.target = format!("{SUBSTITUTE_PREFIX}{}", spec.target);
        }
    }
    DrillSettings {
        plan,
        terms: DrillTerms { target: "staging".into(), stop_when: Vec::new(), outcome: Vec::new() },
        kind: RunKind::Ungraceful,
        as_is: Vec::new(),
        schedule: None,
        blocked: Vec::new(),
        announce: HumanDuration::ZERO,
    }
}

/// Returns the default settings plus a drill, modified by `change`.
pub fn with_drill(change: impl FnOnce(&mut DrillSettings)) -> Settings {
    settings_with(|s| {
        let mut drill = drill(&s.plans[0]);
        change(&mut drill);
        s.drills.all.push(drill);
    })
}

/// Returns a plan with one action.
pub fn small_plan(name: &str, step_name: &str, effect: EffectKind) -> Plan {
    Plan {
        name: name.into(),
        steps: vec![step(step_name, &[], effect)],
        point_of_no_return: None,
        parameters: Vec::new(),
        rto: None,
    }
}

pub fn scenario(name: &str, when: Condition, plan: &str) -> ScenarioSettings {
    ScenarioSettings {
        name: name.into(),
        severity: Severity("P0".into()),
        service: "shop".into(),
        mode: Mode::Auto,
        on_no_answer: OnNoAnswer::Hold,
        approvals: 1,
        failback_after: None,
        failback: None,
        fence_returned: None,
        watches_after: None,
        regions: None,
        when,
        unless: vec![],
        requires: vec![probe_is("standby", Health::Up)],
        confirm_for: HumanDuration::secs(10),
        local_failover_first: None,
        rto: HumanDuration::secs(900),
        rpo: Some(HumanDuration::secs(60)),
        replication: vec![ReplicationPair { standby: "standby".into(), primary: Some("db".into()) }],
        replica_veto: true,
        plan: Some(plan.into()),
    }
}

pub fn settings() -> Settings {
    Settings {
        name: "here".into(),
        domain: "here".into(),
        mode: Mode::Auto,
        quorum: 1,
        witnesses: Vec::new(),
        on_silent_witnesses: Default::default(),
        flap_damping: None,
        startup_grace: HumanDuration::ZERO,
        cool_down: HumanDuration::secs(1800),
        failover_limit: 3,
        failover_window: HumanDuration::secs(86_400),
        failovers_at_once: None,
        tilt_for: HumanDuration::secs(10),
        safety_percent: 120,
        probes: ["api", "db", "cache", "standby"].map(probe).to_vec(),
        anchors: vec![],
        anchors_at_least: 0,
        severities: Vec::new(),
        services: Vec::new(),
        scenarios: vec![scenario(REGIONAL, at_least(2, &["api", "db", "cache"]), "regional")],
        plans: vec![plan("regional")],
        manual_scenario: None,
        drills: Default::default(),
        approvers: None,
        console_key: None,
        public_routes: Vec::new(),
        maintenance: Vec::new(),
    }
}

/// Returns the default settings, modified by `change`.
pub fn settings_with(change: impl FnOnce(&mut Settings)) -> Settings {
    let mut settings = settings();
    change(&mut settings);
    settings
}

/// Returns the default settings with `steps` as the plan.
pub fn with_steps(steps: Vec<Step>) -> Settings {
    settings_with(|s| {
        s.plans[0].point_of_no_return =
            s.plans[0].point_of_no_return.take().filter(|p| steps.iter().any(|t| t.name == *p));
        s.plans[0].steps = steps;
    })
}

/// Returns settings with a probe, a scenario and a plan for each service. Step names end with the service's name.
pub fn service_settings(names: &[&str], change: impl FnOnce(&mut Settings)) -> Settings {
    settings_with(|s| {
        s.cool_down = HumanDuration::secs(60);
        s.failover_limit = 1;
        s.probes = names.iter().chain(&["standby"]).map(|name| probe(name)).collect();
        s.scenarios = names.iter().map(|name| service_scenario(name)).collect();
        s.plans = names.iter().map(|name| service_plan(name)).collect();
        s.services = names
            .iter()
            .map(|name| ServiceSettings { placement: None, name: (*name).into(), slo: None, after: vec![] })
            .collect();
        change(s);
    })
}

pub fn service_scenario(name: &str) -> ScenarioSettings {
    let scenario = scenario(name, at_least(1, &[name]), name);
    ScenarioSettings { service: name.into(), rpo: None, replication: vec![], ..scenario }
}

pub fn service_plan(name: &str) -> Plan {
    let (promote, route) = (format!("promote-{name}"), format!("route-{name}"));
    Plan {
        steps: vec![step(&promote, &[], EffectKind::Promote), step(&route, &[&promote], EffectKind::Route)],
        point_of_no_return: None,
        ..plan(name)
    }
}

/// Returns settings in which a run takes 20 seconds and only the journal prevents a second run.
pub fn slow_plan_settings() -> Settings {
    settings_with(|settings| {
        settings.plans[0].steps.push(step_with_work(
            "settle",
            &["promote"],
            Work::Wait { duration: HumanDuration::secs(20) },
        ));
        (settings.cool_down, settings.scenarios[0].rpo) = (HumanDuration::secs(1), None);
    })
}

pub fn up() -> ProbeObservation {
    ProbeObservation::up(Duration::from_millis(5))
}

pub fn failing_probe() -> ProbeObservation {
    ProbeObservation::down(CauseKind::ConnectionRefused, "refused")
}

pub fn unknown_probe() -> ProbeObservation {
    ProbeObservation::unknown(CauseKind::LocalResource, "no socket")
}

pub fn up_with(facts: ProbeFacts) -> ProbeObservation {
    ProbeObservation::Up { latency: Duration::from_millis(5), facts: Some(Box::new(facts)), degraded: None }
}

/// Returns the standby's replication identity.
fn follower() -> Follower {
    Follower { name: Some("standby".into()), slot: None }
}

/// Returns an observation of a primary whose commits wait for the standby.
pub fn synchronous_primary() -> ProbeObservation {
    up_with(ProbeFacts {
        role: Some(Role::Primary),
        synchronous: Some(true),
        waits_for: vec![follower()],
        ..ProbeFacts::default()
    })
}

/// Returns an observation of a streaming standby with the given lag.
pub fn lagging(lag: Duration) -> ProbeObservation {
    up_with(ProbeFacts {
        role: Some(Role::Replica),
        lag: Some(Lag { time: lag, bytes: None }),
        streaming: Some(true),
        follower: Some(follower()),
        ..ProbeFacts::default()
    })
}

/// Returns an observation of a streaming standby with the given position and lag.
pub fn standby_at(offset: u64, transaction: u64, lag_ms: u64) -> ProbeObservation {
    up_with(ProbeFacts {
        role: Some(Role::Replica),
        streaming: Some(true),
        lag: Some(Lag { time: Duration::from_millis(lag_ms), bytes: None }),
        offset: Some(offset),
        transaction: Some(transaction),
        ..ProbeFacts::default()
    })
}

/// Returns an observation of a standby that is disconnected from its primary.
pub fn disconnected_standby() -> ProbeObservation {
    up_with(ProbeFacts { role: Some(Role::Replica), streaming: Some(false), ..ProbeFacts::default() })
}

pub fn not_done() -> CallOutcome {
    CallOutcome::Observed(Observed::NotDone { evidence: "as before".into(), before: json!("before") })
}

pub fn refused(retryable: bool) -> CallOutcome {
    CallOutcome::Applied(Applied::Refused { reason: "throttled".into(), again: retryable })
}

pub fn unknown() -> CallOutcome {
    CallOutcome::Applied(Applied::Unknown { reason: "timeout after send".into() })
}

/// Gives each step time for another attempt after a call that has hung.
pub fn long_timeouts(settings: &mut Settings) {
    settings.plans.iter_mut().flat_map(|plan| &mut plan.steps).for_each(|step| step.timeout = HumanDuration::secs(300));
}
