//! Derives a test case from a seed: the settings, the outage pattern and the fault rates.

use crate::fixtures;
use failoverd_kernel::model::*;
use serde_json::{Value, json};

use crate::store_faults::StoreFaults;
use crate::support::rng::Rng;

pub const PRIMARY_PROBES: [&str; 3] = ["api", "db", "cache"];
pub const STANDBY: &str = "standby";
pub const ANCHOR: &str = "anchor";
pub const SCENARIO: &str = "regional";
/// A scenario of the same service whose condition is only that the database is down.
pub const NARROW: &str = "narrow";
/// A second service in the region, with a scenario and a plan of this name. Its steps are named `billing-…`.
pub const SECOND_SERVICE: &str = "billing";
/// The probe interval. Like all times here, it is in milliseconds.
pub const PROBE_INTERVAL_MS: u64 = 2_000;
/// The time at which fault injection stops.
pub const FAULTS_END_MS: u64 = 120_000;

/// The actual availability of the primary region.
#[derive(Clone, Debug)]
pub enum OutagePattern {
    Healthy,
    /// Down from the first time until the second.
    Outage(u64, u64),
    /// Down repeatedly, for a few seconds each time.
    Flaps(Vec<(u64, u64)>),
}

impl OutagePattern {
    pub fn is_up(&self, at: u64) -> bool {
        match self {
            Self::Healthy => true,
            Self::Outage(from, to) => at < *from || at >= *to,
            Self::Flaps(periods) => !periods.iter().any(|(from, to)| (*from..*to).contains(&at)),
        }
    }

    /// Returns the start of the outage that is in progress at `at`, if any.
    pub fn down_since(&self, at: u64) -> Option<u64> {
        match self {
            Self::Healthy => None,
            Self::Outage(from, to) => (*from..*to).contains(&at).then_some(*from),
            Self::Flaps(periods) => periods.iter().find(|(from, to)| (*from..*to).contains(&at)).map(|(from, _)| *from),
        }
    }
}

/// A witness.
#[derive(Clone, Debug)]
pub struct Peer {
    pub name: &'static str,
    pub domain: &'static str,
}

/// Fault probabilities, in thousandths.
#[derive(Clone, Copy, Debug, Default)]
pub struct FaultRates {
    pub observation: u64,
    pub call: u64,
    pub crash: u64,
    pub operator: u64,
    pub clock: u64,
    pub reload: u64,
    pub disk: u64,
    /// Faults of the network between the members and their store.
    pub store: u64,
    pub freeze: u64,
    /// Delays of a call in the executor.
    pub executor: u64,
}

#[derive(Clone, Debug)]
pub struct Case {
    pub seed: u64,
    pub settings: Settings,
    /// The settings that a reload loads.
    pub reload_settings: Settings,
    pub peers: Vec<Peer>,
    pub outages: OutagePattern,
    /// True if the outage affects only the database.
    pub only_db: bool,
    pub faults: FaultRates,
    /// The period in which the daemon is isolated. Its anchors fail too.
    pub isolation: Option<(u64, u64)>,
    /// The period in which no observation or vote reaches the daemon.
    pub silence: Option<(u64, u64)>,
    /// The period in which one witness is partitioned from a healthy primary.
    pub witness_partition: Option<(u64, u64)>,
    /// The period in which replication is stuck.
    pub replication_stall: Option<(u64, u64)>,
    /// True if a disconnected standby reports zero lag.
    pub standby_lies: bool,
    /// The time until which the primary commits synchronously. `None` means that it never does.
    pub synchronous_until: Option<u64>,
    /// True if the primary and the standby report their log offsets.
    pub reports_offsets: bool,
    /// True if the only witness is in the failing region and is silent during the outage.
    pub witness_in_primary: bool,
    /// The time at which the daemon is asked to shut down. It exits shortly afterwards.
    pub shutdown_at: Option<u64>,
    /// The time at which the journal, the lease or the clock becomes in doubt.
    pub doubt_at: Option<u64>,
    /// The number of daemons: one, or three that share a store.
    pub members: usize,
    /// The clock rate of each daemon, in thousandths.
    pub clock_rates: [u64; 3],
    /// The periods in which the store has no quorum.
    pub quorum_lost: Vec<(u64, u64)>,
    /// The one-way link failures between each daemon and the store.
    pub link_cuts: [Vec<LinkCut>; 3],
    /// The time at which the current leader crashes.
    pub leader_crash_at: Option<u64>,
    /// True if one witness randomly votes that the primary is down.
    pub witness_lies: bool,
    /// The newest journal format that all members can read. Format 1 allows only one run at a time.
    pub journal_format: u32,
    /// True if the daemons may write typed records, whatever `journal_format` is.
    pub is_upgraded: bool,
    /// The targets that cannot store an epoch.
    pub epochless_targets: Vec<&'static str>,
    pub store_faults: Option<StoreFaults>,
}

/// A period in which one direction of the link between a daemon and the store is cut.
#[derive(Clone, Debug)]
pub struct LinkCut {
    pub to_store: bool,
    from: u64,
    to: u64,
}

impl LinkCut {
    pub fn is_cut(&self, at: u64) -> bool {
        (self.from..self.to).contains(&at)
    }
}

impl Case {
    /// Returns true if the given target in the primary region is up.
    pub fn is_up(&self, probe: &str, at: u64) -> bool {
        (self.only_db && probe != "db") || self.outages.is_up(at)
    }

    /// Returns the scenario that must act in an outage.
    pub fn expected_scenario(&self) -> &ScenarioSettings {
        let name = if self.only_db { NARROW } else { SCENARIO };
        self.settings.scenario(&name.into()).expect("a scenario")
    }

    /// Returns true for a fault-free case, in which a real outage must cause a failover (L1).
    pub fn must_fail_over(&self) -> bool {
        let f = &self.faults;
        matches!(self.outages, OutagePattern::Outage(..))
            && f.observation
                + f.call
                + f.crash
                + f.operator
                + f.clock
                + f.reload
                + f.disk
                + f.store
                + f.freeze
                + f.executor
                == 0
            && self.settings.mode == Mode::Auto
            && !self.witness_in_primary
            && self.store_faults.is_none()
            && self.isolation.or(self.witness_partition).or(self.replication_stall).or(self.silence).is_none()
            && self.doubt_at.or(self.shutdown_at).is_none()
            && self.settings.quorum <= distinct_domains(&self.peers)
    }
}

fn distinct_domains(peers: &[Peer]) -> u32 {
    let mut domains: Vec<&str> = peers.iter().map(|peer| peer.domain).chain(["here"]).collect();
    domains.sort_unstable();
    domains.dedup();
    domains.len() as u32
}

pub fn case(seed: u64) -> Case {
    let mut rng = Rng::new(seed);
    let fault_free = rng.chance(150);
    let quorum = if rng.chance(400) { 2 } else { 1 };
    let peers = match (quorum, rng.below(4)) {
        (1, 0..=2) => vec![],
        (_, 0) => vec![Peer { name: "w1", domain: "b" }, Peer { name: "w2", domain: "here" }],
        (_, 1) => vec![Peer { name: "w1", domain: "b" }, Peer { name: "w2", domain: "b" }],
        _ => vec![Peer { name: "w1", domain: "b" }, Peer { name: "w2", domain: "c" }],
    };
    let settings = settings(&mut rng, quorum);
    let mut reload_settings = settings.clone();
    reload_settings.probes.reverse();
    reload_settings.plans[0].steps[1].timeout = HumanDuration::secs(77);
    reload_settings.plans[0].steps[0].estimate = HumanDuration::secs(3);
    let from = rng.between(12_000, 50_000);
    let outages = match rng.below(10) {
        0 | 1 if !fault_free => OutagePattern::Healthy,
        2 | 3 if !fault_free => OutagePattern::Flaps(draw_flaps(&mut rng)),
        4 if !fault_free => OutagePattern::Outage(from, from + rng.between(8_000, 60_000)),
        _ => OutagePattern::Outage(from, u64::MAX),
    };
    let span = |rng: &mut Rng, per_mille| {
        let from = rng.between(8_000, 80_000);
        let to = from + rng.between(5_000, 40_000);
        (rng.chance(per_mille) && !fault_free).then_some((from, to))
    };
    let mut case = Case {
        seed,
        only_db: false,
        peers,
        outages,
        faults: if fault_free { FaultRates::default() } else { draw_fault_rates(&mut rng) },
        isolation: span(&mut rng, 200),
        witness_partition: span(&mut rng, 300),
        silence: span(&mut rng, 200),
        replication_stall: span(&mut rng, 300),
        standby_lies: rng.chance(300),
        doubt_at: (!fault_free && rng.chance(40)).then(|| rng.between(5_000, 120_000)),
        settings,
        reload_settings,
        // Drawn last, so that the earlier values of each seed stay the same.
        synchronous_until: match rng.below(10) {
            0..=2 => Some(u64::MAX),
            3 => Some(rng.between(8_000, 80_000)),
            _ => None,
        },
        reports_offsets: seed.is_multiple_of(2),
        shutdown_at: (rng.chance(120) && !fault_free).then(|| rng.between(5_000, 110_000)),
        witness_in_primary: false,
        members: 1,
        clock_rates: [1_000; 3],
        quorum_lost: Vec::new(),
        link_cuts: Default::default(),
        leader_crash_at: None,
        witness_lies: false,
        journal_format: 2,
        is_upgraded: true,
        epochless_targets: Vec::new(),
        store_faults: None,
    };
    if rng.chance(250) && !case.settings.anchors.is_empty() {
        use_two_regions(&mut case);
    }
    if rng.chance(300) {
        let damping = FlapDamping {
            half_life: HumanDuration::secs(60),
            suppress: 2_500,
            reuse: 1_000,
            max_suppress: HumanDuration::secs(120),
            steady_for: HumanDuration::secs(10),
        };
        (case.settings.flap_damping, case.reload_settings.flap_damping) = (Some(damping), Some(damping));
    }
    let narrow = rng.chance(600).then(|| narrow_scenario(&mut rng, &case.settings.plans[0].name));
    case.only_db = narrow.is_some() && rng.chance(300);
    let grace = LocalFailover { grace: HumanDuration::secs(rng.between(8, 25)), layer: "Multi-AZ".into() };
    let has_grace = [rng.chance(250), rng.chance(250)];
    for settings in [&mut case.settings, &mut case.reload_settings] {
        settings.scenarios[0].local_failover_first = has_grace[0].then(|| grace.clone());
        // Scenarios are ordered by severity, and the narrow one may be first or last.
        let index = if rng.chance(500) { 0 } else { settings.scenarios.len() };
        if let Some(mut narrow) = narrow.clone() {
            narrow.local_failover_first = has_grace[1].then(|| grace.clone());
            settings.scenarios.insert(index, narrow);
        }
    }
    draw_cluster(&mut rng, &mut case, fault_free);
    if rng.chance(400) {
        add_second_service(&mut rng, &mut case);
    }
    case.store_faults = (case.members > 1 && !fault_free && rng.chance(400)).then(|| StoreFaults::draw(&mut rng));
    case.is_upgraded = case.journal_format > 1 && !seed.is_multiple_of(4);
    case
}

/// Adds a second service that fails with the first and fails over concurrently. In half of the cases it depends on the
/// first.
fn add_second_service(rng: &mut Rng, case: &mut Case) {
    let prefixed = |name: &StepName| StepName::from(format!("{SECOND_SERVICE}-{name}").as_str());
    let mut plan = plan(rng);
    plan.name = SECOND_SERVICE.into();
    plan.point_of_no_return = plan.point_of_no_return.as_ref().map(prefixed);
    for step in &mut plan.steps {
        step.name = prefixed(&step.name);
        step.after = step.after.iter().map(prefixed).collect();
        if let Work::Action(spec) = &mut step.work {
            spec.target = format!("{SECOND_SERVICE}-{}", spec.target);
            spec.service = spec.service.as_ref().map(|_| SECOND_SERVICE.into());
        }
    }
    let mut scenario = scenario(rng, SECOND_SERVICE, 2, &plan.name);
    (scenario.service, scenario.rpo, scenario.replication) = (SECOND_SERVICE.into(), None, Vec::new());
    let after = if rng.chance(500) { vec!["shop".into()] } else { Vec::new() };
    let at_once = rng.chance(200).then_some(1);
    case.journal_format = if case.members > 1 && rng.chance(200) { 1 } else { 2 };
    for settings in [&mut case.settings, &mut case.reload_settings] {
        settings.plans.push(plan.clone());
        settings.scenarios.push(scenario.clone());
        settings.services =
            vec![ServiceSettings { placement: None, name: SECOND_SERVICE.into(), slo: None, after: after.clone() }];
        settings.failovers_at_once = at_once;
        // Both services are in one region, so that their incidents form an event.
        let primaries = settings.probes.iter_mut().filter(|probe| PRIMARY_PROBES.contains(&probe.name.as_str()));
        primaries.for_each(|probe| probe.region = probe.region.take().or(Some("lost".into())));
    }
}

/// Uses three daemons in half of the cases, and draws the additional faults.
fn draw_cluster(rng: &mut Rng, case: &mut Case, fault_free: bool) {
    if rng.chance(500) {
        case.epochless_targets = vec!["scale", "hook"];
    }
    case.witness_lies = !fault_free && case.settings.quorum > 1 && !case.witness_in_primary && rng.chance(200);
    if !fault_free && rng.chance(400) {
        case.faults.disk = rng.below(12);
    }
    if rng.chance(500) {
        return;
    }
    case.members = 3;
    case.clock_rates = [rng.between(900, 1_100), rng.between(900, 1_100), rng.between(900, 1_100)];
    if let (OutagePattern::Outage(from, _), true) = (&case.outages, fault_free && rng.chance(500)) {
        case.leader_crash_at = Some(from + rng.between(0, 30_000));
    }
    if fault_free {
        case.clock_rates = [1_000; 3];
        return;
    }
    case.faults.disk = 0;
    if rng.chance(700) {
        case.faults.store = rng.below(150);
    }
    if rng.chance(500) {
        case.faults.freeze = rng.below(100);
    }
    if rng.chance(600) {
        case.faults.executor = rng.below(500);
    }
    for _ in 0..rng.below(3) {
        let from = rng.between(5_000, 100_000);
        case.quorum_lost.push((from, from + rng.between(1_000, 25_000)));
    }
    for cuts in &mut case.link_cuts {
        for _ in 0..rng.below(4) {
            let from = rng.between(2_000, 110_000);
            let to = FAULTS_END_MS.min(from + rng.between(3_000, 40_000));
            // A link fails in one direction or in both.
            for to_store in [true, false] {
                if rng.chance(650) {
                    cuts.push(LinkCut { to_store, from, to });
                }
            }
        }
    }
}

/// Configures a daemon in the backup region and one witness in the primary region. The quorum needs both.
fn use_two_regions(case: &mut Case) {
    case.witness_in_primary = true;
    case.peers = vec![Peer { name: "w1", domain: "b" }];
    for settings in [&mut case.settings, &mut case.reload_settings] {
        settings.quorum = 2;
        settings.witnesses = vec![WitnessSettings { name: "w1".into(), domain: "b".into() }];
        let primaries = settings.probes.iter_mut().filter(|probe| PRIMARY_PROBES.contains(&probe.name.as_str()));
        primaries.for_each(|probe| probe.region = Some("b".into()));
    }
}

fn narrow_scenario(rng: &mut Rng, plan: &PlanName) -> ScenarioSettings {
    let mut narrow = scenario(rng, NARROW, 1, plan);
    if let Condition::AtLeast { of: terms, .. } = &mut narrow.when {
        terms.retain(|part| part.condition.down_probes() == ["db".into()]);
    }
    narrow
}

fn draw_flaps(rng: &mut Rng) -> Vec<(u64, u64)> {
    let mut at = 10_000;
    let mut periods = Vec::new();
    while at < FAULTS_END_MS {
        at += rng.between(4_000, 20_000);
        let end = at + rng.between(1_000, 14_000);
        periods.push((at, end));
        at = end;
    }
    periods
}

fn draw_fault_rates(rng: &mut Rng) -> FaultRates {
    let mut draw_rate = |max: u64| if rng.chance(350) { 0 } else { rng.below(max) };
    FaultRates {
        observation: draw_rate(250),
        call: draw_rate(600),
        crash: draw_rate(60),
        operator: draw_rate(300),
        clock: draw_rate(60),
        reload: draw_rate(60),
        disk: 0,
        store: 0,
        freeze: 0,
        executor: 0,
    }
}

fn settings(rng: &mut Rng, quorum: u32) -> Settings {
    let anchored = rng.chance(500);
    let mut probes: Vec<ProbeSettings> = PRIMARY_PROBES.iter().chain([&STANDBY]).map(|name| probe(rng, name)).collect();
    if anchored {
        probes.push(probe(rng, ANCHOR));
    }
    let plan = plan(rng);
    let mode = *rng.pick(&[Mode::Auto, Mode::Auto, Mode::Auto, Mode::Approve, Mode::Approve, Mode::AlertOnly]);
    Settings {
        mode,
        quorum,
        startup_grace: HumanDuration::secs(rng.below(5)),
        cool_down: HumanDuration::secs(60),
        failover_limit: 1 + rng.below(2) as u32,
        failover_window: HumanDuration::secs(600),
        tilt_for: HumanDuration::secs(5),
        probes,
        anchors: if anchored { vec![ANCHOR.into()] } else { vec![] },
        anchors_at_least: u32::from(anchored),
        scenarios: vec![scenario(rng, SCENARIO, 2, &plan.name), scenario(rng, "database", 3, &plan.name)],
        plans: vec![plan],
        public_routes: vec!["clients".into()],
        ..fixtures::settings()
    }
}

fn probe(rng: &mut Rng, name: &str) -> ProbeSettings {
    ProbeSettings {
        interval: HumanDuration::millis(PROBE_INTERVAL_MS),
        fall: rng.between(2, 3) as u32,
        rise: rng.between(1, 2) as u32,
        max_age: HumanDuration::secs(7),
        ..fixtures::probe(name)
    }
}

fn scenario(rng: &mut Rng, name: &str, weight: u32, plan: &PlanName) -> ScenarioSettings {
    let probe_is =
        |probe: &str, health| Condition::Probe(Subject { probe: probe.into(), is: ExpectedState::from(health) });
    let terms = PRIMARY_PROBES.map(|probe| Weighted { weight: 1, condition: probe_is(probe, Health::Down) }).to_vec();
    ScenarioSettings {
        on_no_answer: *rng.pick(&[OnNoAnswer::Failover, OnNoAnswer::Hold]),
        requires: vec![probe_is(STANDBY, Health::Up)],
        confirm_for: HumanDuration::secs(rng.between(4, 9)),
        rto: HumanDuration::secs(90),
        rpo: Some(HumanDuration::secs(10)),
        replication: vec![ReplicationPair { standby: STANDBY.into(), primary: Some("db".into()) }],
        plan: Some(plan.clone()),
        ..fixtures::scenario(name, Condition::AtLeast { weight, of: terms })
    }
}

fn plan(rng: &mut Rng) -> Plan {
    let mut steps = vec![
        action(rng, "fence", &[], EffectKind::Fence, Repeat::ByObservation),
        action(rng, "promote", &["fence"], EffectKind::Promote, Repeat::ByObservation),
        action(rng, "scale", &[], EffectKind::Scale, Repeat::ByObservation),
        action(rng, "route", &["promote", "scale"], EffectKind::Route, Repeat::ByObservation),
        action(rng, "tell", &["route"], EffectKind::Notify, Repeat::AtLeastOnce),
    ];
    if rng.chance(300) {
        steps.push(action(rng, "hook", &["fence"], EffectKind::Call, Repeat::Never));
    }
    if rng.chance(150) {
        steps.push(step(rng, "ask", &[], Work::Approval { message: "well?".into() }));
        steps[1].after.push("ask".into());
    }
    if rng.chance(150) {
        steps.push(step(rng, "wait", &["fence"], Work::Wait { duration: HumanDuration::secs(3) }));
    }
    if rng.chance(200) {
        let work = Work::VerifyProbe { probe: STANDBY.into(), hold: HumanDuration::secs(4) };
        steps.push(step(rng, "verify", &["route"], work));
    }
    if rng.chance(50) {
        // `config` refuses it; the ledger has to as well.
        steps.push(action(rng, "promote2", &["promote"], EffectKind::Promote, Repeat::ByObservation));
    }
    Plan {
        name: "regional".into(),
        steps,
        point_of_no_return: Some("promote".into()),
        parameters: Vec::new(),
        rto: None,
    }
}

fn action(rng: &mut Rng, name: &str, after: &[&str], effect: EffectKind, repeat: Repeat) -> Step {
    let spec = ActionSpec {
        repeat,
        target: name.to_owned(),
        service: (effect == EffectKind::Promote).then(|| "shop".into()),
        params: if name == "scale" { json!({ "replicas": 10 }) } else { Value::Null },
        ..fixtures::action(&format!("test.{name}"), effect)
    };
    step(rng, name, after, Work::Action(spec))
}

fn step(rng: &mut Rng, name: &str, after: &[&str], work: Work) -> Step {
    Step {
        name: name.into(),
        after: after.iter().map(|name| (*name).into()).collect(),
        work,
        timeout: HumanDuration::secs(rng.between(10, 40)),
        retry: Retry {
            attempts: Some(rng.between(1, 4) as u32)
                .filter(|attempts| *attempts != 4)
                .unwrap_or(Retry::default().attempts),
            backoff: HumanDuration::millis(200),
            max_backoff: HumanDuration::secs(2),
        },
        on_error: *rng.pick(&[OnError::Park, OnError::Continue, OnError::Compensate]),
        estimate: HumanDuration::secs(rng.between(1, 5)),
        terms: failoverd_kernel::model::Terms::default(),
    }
}
