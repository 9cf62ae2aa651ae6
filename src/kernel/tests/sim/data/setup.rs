//! The configuration of a two-region service, in the variants that users write.

use std::collections::BTreeMap;

use failoverd_kernel::model::*;
use failoverd_kernel::plan::with_target_scenarios;

pub const SCENARIO: &str = "outage";
pub const RPO_SECS: u64 = 4;
pub const COOL_DOWN_SECS: u64 = 40;
pub const FAILOVER_LIMIT: usize = 2;

#[derive(Clone, Copy, Debug)]
pub struct Setup {
    /// True if the scenario sets `replication` and `rpo`.
    pub is_measured: bool,
    /// True if the standby's probe expects a replica.
    pub expects_replica: bool,
    pub fences_returned: bool,
    /// True if the promotion waits for the scaling.
    pub scales_first: bool,
    /// The duration of the scaling, in seconds.
    pub scaling_secs: u64,
    /// True if a second scenario promotes the standby when only the database is down.
    pub has_narrow_scenario: bool,
    pub approvals: u32,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            is_measured: true,
            expects_replica: true,
            fences_returned: false,
            scales_first: false,
            scaling_secs: 20,
            has_narrow_scenario: false,
            approvals: 1,
        }
    }
}

fn probe(name: &str, region: &str) -> ProbeSettings {
    ProbeSettings {
        name: name.into(),
        region: Some(region.into()),
        zone: None,
        target: name.into(),
        interval: HumanDuration::secs(1),
        fast_interval: HumanDuration::secs(1),
        timeout: HumanDuration::secs(1),
        fall: 3,
        rise: 2,
        max_age: HumanDuration::secs(5),
        causes: BTreeMap::new(),
        window: None,
    }
}

fn step(name: &str, after: &[&str], work: Work) -> Step {
    Step {
        name: name.into(),
        after: after.iter().map(|name| (*name).into()).collect(),
        work,
        timeout: HumanDuration::secs(25),
        retry: Retry::default(),
        on_error: OnError::Park,
        estimate: HumanDuration::secs(2),
        terms: Terms::default(),
    }
}

/// Returns an action step that is named after its `verb`.
fn action(verb: &str, side: &str, after: &[&str]) -> Step {
    let (effect, resource) = match verb {
        "promote" => (EffectKind::Promote, "database"),
        "fence" => (EffectKind::Fence, "database"),
        "follow" => (EffectKind::Call, "database"),
        "route" => (EffectKind::Route, "record"),
        _ => (EffectKind::Scale, "cluster"),
    };
    let spec = ActionSpec {
        kind: format!("test.{verb}").into(),
        effect,
        repeat: Repeat::ByObservation,
        target: format!("{resource} {side}"),
        service: (effect == EffectKind::Promote).then(|| "shop".into()),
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
    step(verb, after, Work::Action(spec))
}

fn plan(name: &str, steps: Vec<Step>) -> Plan {
    let point_of_no_return = steps.iter().map(|step| step.name.clone()).find(|name| name.as_str() == "promote");
    Plan { name: name.into(), steps, point_of_no_return, parameters: Vec::new(), rto: None }
}

fn probe_is(probe: &str, state: ExpectedState) -> Condition {
    Condition::Probe(Subject { probe: probe.into(), is: state })
}

impl Setup {
    fn plans(self) -> Vec<Plan> {
        let failover = vec![
            action("scale", "west", &[]),
            step("warm", &["scale"], Work::Wait { duration: HumanDuration::secs(self.scaling_secs) }),
            action("promote", "west", if self.scales_first { &["warm"] } else { &[] }),
            action("route", "west", &["promote", "warm"]),
        ];
        let fence =
            Step { timeout: HumanDuration::secs(3), on_error: OnError::Continue, ..action("fence", "west", &[]) };
        let failback = match self.is_measured {
            true => vec![fence, action("promote", "east", &["fence"]), action("route", "east", &["promote"])],
            false => vec![action("route", "east", &[])],
        };
        vec![
            plan("back", failback),
            plan("east-follows", vec![action("follow", "east", &[])]),
            plan("failover", failover),
            plan("fence-old", vec![action("fence", "east", &[])]),
            plan("promote", vec![action("promote", "west", &[])]),
            plan("promote-east", vec![action("promote", "east", &[])]),
            plan("west-follows", vec![action("follow", "west", &[])]),
        ]
    }

    fn scenarios(self) -> Vec<ScenarioSettings> {
        let pair = ReplicationPair { standby: "standby".into(), primary: Some("db".into()) };
        let outage = ScenarioSettings {
            name: SCENARIO.into(),
            severity: Severity("P0".into()),
            service: "shop".into(),
            mode: Mode::Auto,
            on_no_answer: OnNoAnswer::Hold,
            approvals: self.approvals,
            when: Condition::All(vec![probe_is("api", ExpectedState::Down), probe_is("db", ExpectedState::Down)]),
            unless: Vec::new(),
            requires: vec![probe_is("backup-api", ExpectedState::Up), probe_is("standby", ExpectedState::Up)],
            confirm_for: HumanDuration::secs(4),
            local_failover_first: None,
            rto: HumanDuration::secs(300),
            rpo: self.is_measured.then_some(HumanDuration::secs(RPO_SECS)),
            replication: self.is_measured.then_some(pair).into_iter().collect(),
            replica_veto: true,
            plan: Some("failover".into()),
            failback: Some("back".into()),
            fence_returned: self.fences_returned.then(|| "fence-old".into()),
            watches_after: None,
        };
        let narrow = self.has_narrow_scenario.then(|| ScenarioSettings {
            name: "database".into(),
            when: probe_is("db", ExpectedState::Down),
            requires: vec![probe_is("standby", ExpectedState::Up)],
            plan: Some("promote".into()),
            failback: None,
            fence_returned: None,
            ..outage.clone()
        });
        [outage].into_iter().chain(narrow).collect()
    }

    pub fn settings(self) -> Settings {
        with_target_scenarios(Settings {
            name: "here".into(),
            domain: "here".into(),
            mode: Mode::Auto,
            quorum: 1,
            witnesses: Vec::new(),
            on_silent_witnesses: OnSilentWitnesses::Approve,
            flap_damping: None,
            startup_grace: HumanDuration::secs(2),
            cool_down: HumanDuration::secs(COOL_DOWN_SECS),
            failover_limit: FAILOVER_LIMIT as u32,
            failover_window: HumanDuration::secs(86_400),
            failovers_at_once: None,
            tilt_for: HumanDuration::secs(10),
            safety_percent: 120,
            probes: vec![
                probe("api", "east"),
                probe("backup-api", "west"),
                probe("db", "east"),
                probe("standby", "west"),
            ],
            anchors: Vec::new(),
            anchors_at_least: 0,
            severities: Vec::new(),
            services: vec![ServiceSettings {
                name: "shop".into(),
                slo: "99.9%".parse().ok().map(slo),
                after: Vec::new(),
            }],
            scenarios: self.scenarios(),
            plans: self.plans(),
            manual_scenario: None,
            drills: Drills::default(),
            approvers: None,
            public_routes: vec!["customers".into()],
        })
    }
}

fn slo(target: SloTarget) -> Slo {
    Slo { target, window: HumanDuration::secs(86_400) }
}
