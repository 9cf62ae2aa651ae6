//! The expanded configuration of services with several regions.

use failoverd_kernel::model::*;
use failoverd_kernel::plan::Units;
use failoverd_kernel::run::parameters::touches_from_target;
use serde_json::json;

use crate::fixtures;

pub const REGIONS: [&str; 3] = ["a", "b", "c"];
/// The services. Each one depends on the next, so the order of evaluation is not the order of recovery.
pub const SERVICES: [&str; 2] = ["shop", "store"];
/// A plan of no service, with an approval and a task.
pub const CHORES: &str = "chores";
pub const RPO_SECS: u64 = 4;

/// The application in a standby region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standby {
    /// The plans do not check it.
    Unchecked,
    Running,
    /// It runs only once the region has grown.
    PilotLight,
}

#[derive(Clone, Copy, Debug)]
pub struct Setup {
    pub regions: usize,
    pub services: usize,
    pub mode: Mode,
    pub approvals: u32,
    /// True for two daemons that share a journal.
    pub is_cluster: bool,
    pub has_database: bool,
    pub has_traffic_probes: bool,
    pub schedule: Option<&'static str>,
    pub standby: Standby,
    /// True if the databases are probed through a provider's API, with the objectives that this allows.
    pub is_managed: bool,
    /// True if all services use the first one's database.
    pub shares_database: bool,
    /// True if all services are reached under the first one's name.
    pub shares_traffic: bool,
    /// The interval of the traffic probes. The others run every second.
    pub traffic_interval_secs: u64,
    /// True once the first service has another name, and with it its probes, scenarios and plans.
    pub is_renamed: bool,
    /// The time from which every member can read typed records.
    pub upgraded_at_ms: u64,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            regions: 2,
            services: 1,
            mode: Mode::Auto,
            approvals: 1,
            is_cluster: false,
            has_database: true,
            has_traffic_probes: true,
            schedule: None,
            standby: Standby::Unchecked,
            is_managed: false,
            shares_database: false,
            shares_traffic: false,
            traffic_interval_secs: 1,
            is_renamed: false,
            upgraded_at_ms: 0,
        }
    }
}

pub fn probe_name(kind: &str, service: usize, region: usize) -> ProbeName {
    format!("{}-{kind}-{}", SERVICES[service], REGIONS[region]).as_str().into()
}

fn probe_is(probe: ProbeName, is: ExpectedState) -> Condition {
    Condition::Probe(Subject { probe, is })
}

/// One direction of one service.
#[derive(Clone, Copy)]
struct Direction {
    service: usize,
    from: usize,
    to: usize,
}

impl Direction {
    fn name(self, purpose: &str) -> String {
        format!("{}-{purpose}{}-to-{}", SERVICES[self.service], REGIONS[self.from], REGIONS[self.to])
    }

    /// Returns a plan whose steps run in sequence. Each is named after its verb and acts on the given region.
    fn plan(self, purpose: &str, actions: &[(&str, usize)]) -> Plan {
        let step = |(position, &(verb, region)): (usize, &(&str, usize))| {
            let effect = match verb {
                "fence" => EffectKind::Fence,
                "promote" => EffectKind::Promote,
                "route" => EffectKind::Route,
                "follow" => EffectKind::Call,
                _ => EffectKind::Scale,
            };
            let discard = if verb == "follow" { json!({ "param": "discard" }) } else { json!(false) };
            let spec = ActionSpec {
                target: format!("{} {} {}", SERVICES[self.service], effect == EffectKind::Scale, REGIONS[region]),
                service: (effect == EffectKind::Promote).then(|| SERVICES[self.service].into()),
                params: json!({ "service": self.service, "region": region, "source": self.from, "discard": discard }),
                ..fixtures::action(&format!("test.{verb}"), effect)
            };
            let is_best_effort = purpose == "failover-" && verb == "fence";
            Step {
                name: verb.into(),
                after: position.checked_sub(1).map(|before| actions[before].0.into()).into_iter().collect(),
                work: Work::Action(spec),
                timeout: HumanDuration::secs(if is_best_effort { 2 } else { 15 }),
                retry: Retry::default(),
                on_error: if is_best_effort { OnError::Continue } else { OnError::Park },
                estimate: HumanDuration::secs(2),
                terms: Terms::default(),
            }
        };
        let has = |verb: &str| actions.iter().any(|(name, _)| *name == verb);
        let discard = Parameter {
            name: "discard".into(),
            kind: ParameterKind::Boolean,
            one_of: Vec::new(),
            description: String::new(),
            value: Some(false.into()),
        };
        Plan {
            name: self.name(purpose).as_str().into(),
            steps: actions.iter().enumerate().map(step).collect(),
            point_of_no_return: has("promote").then(|| "promote".into()),
            parameters: has("follow").then_some(discard).into_iter().collect(),
            rto: None,
        }
    }

    fn plans(self) -> [Plan; 4] {
        let Self { from, to, .. } = self;
        [
            self.plan("failover-", &[("fence", from), ("promote", to), ("grow", to), ("route", to)]),
            self.plan("switchover-", &[("grow", to), ("fence", from), ("promote", to), ("route", to)]),
            self.plan("fence-", &[("fence", to)]),
            self.plan("reprotect-", &[("fence", to), ("follow", to), ("shrink", to)]),
        ]
    }

    /// Orders the steps as for a declared service with `health` and `compute`.
    fn check_application(self, standby: Standby, settings: &mut Settings) {
        let health = probe_name("health", self.service, self.to);
        let orders = [
            ("failover-", vec![("grow", vec![]), ("healthy", vec!["promote", "grow"]), ("route", vec!["healthy"])]),
            ("switchover-", vec![("healthy", vec!["grow"]), ("fence", vec!["healthy"])]),
        ];
        for (purpose, order) in orders {
            let plan = settings.plans.iter_mut().find(|plan| plan.name.as_str() == self.name(purpose)).expect("a plan");
            let work = Work::VerifyProbe { probe: health.clone(), hold: HumanDuration::ZERO };
            let grow = plan.steps.iter().position(|step| step.name.as_str() == "grow").expect("a step");
            plan.steps.insert(grow + 1, Step { name: "healthy".into(), work, ..plan.steps[grow].clone() });
            for (name, after) in order {
                let step = plan.steps.iter_mut().find(|step| step.name.as_str() == name).expect("a step");
                step.after = after.iter().map(|name| (*name).into()).collect();
            }
        }
        if standby == Standby::Running {
            let scenario = settings.scenarios.iter_mut().find(|scenario| scenario.name.as_str() == self.name(""));
            scenario.expect("a scenario").requires.push(probe_is(health, ExpectedState::Up));
        }
    }

    fn scenario(self, approvals: u32) -> ScenarioSettings {
        let Self { service, from, to } = self;
        let plan = |purpose: &str| Some(self.name(purpose).as_str().into());
        let is_lost = ["health", "db"].map(|kind| probe_is(probe_name(kind, service, from), ExpectedState::Down));
        let (standby, primary) = (probe_name("db", service, to), probe_name("db", service, from));
        ScenarioSettings {
            service: SERVICES[service].into(),
            approvals,
            requires: vec![probe_is(standby.clone(), ExpectedState::Up)],
            confirm_for: HumanDuration::secs(4),
            rpo: Some(HumanDuration::secs(RPO_SECS)),
            replication: vec![ReplicationPair { standby, primary: Some(primary) }],
            plan: plan("failover-"),
            regions: Some(Box::new(RegionPair {
                from: REGIONS[from].into(),
                to: REGIONS[to].into(),
                is_initial: from == 0,
                switchover: plan("switchover-"),
                fence: plan("fence-"),
                reprotect: plan("reprotect-"),
                reprotect_when: None,
            })),
            ..fixtures::scenario(&self.name(""), Condition::Any(is_lost.to_vec()))
        }
    }
}

impl Setup {
    /// Returns the kind, the service and the region of each probe.
    pub fn probes(self) -> Vec<(&'static str, usize, usize)> {
        let kinds =
            ["db", "health", "traffic"].into_iter().filter(|kind| self.has_traffic_probes || *kind != "traffic");
        let places =
            || (0..self.services).flat_map(move |service| (0..self.regions).map(move |region| (service, region)));
        kinds.flat_map(|kind| places().map(move |(service, region)| (kind, service, region))).collect()
    }

    fn service(self, service: usize) -> ServiceSettings {
        let probed = (0..self.regions).filter(|_| self.has_traffic_probes);
        let placement = Placement {
            regions: REGIONS[..self.regions].iter().map(|region| (*region).into()).collect(),
            traffic_probes: probed
                .map(|region| (REGIONS[region].into(), probe_name("traffic", service, region)))
                .collect(),
            switchover: self.schedule.map(|text| SwitchoverSchedule {
                schedule: Schedule::parse(text).expect("a cron expression"),
                blocked: Vec::new(),
                announce: HumanDuration::secs(30),
            }),
        };
        ServiceSettings {
            name: SERVICES[service].into(),
            slo: None,
            after: SERVICES[..self.services].get(service + 1).map(|name| (*name).into()).into_iter().collect(),
            placement: Some(Box::new(placement)),
        }
    }

    pub fn settings(self, member: usize) -> Settings {
        let pairs = || (0..self.regions).flat_map(move |from| (0..self.regions).map(move |to| (from, to)));
        let directions =
            (0..self.services).flat_map(|service| pairs().map(move |(from, to)| Direction { service, from, to }));
        let directions: Vec<Direction> = directions.filter(|direction| direction.from != direction.to).collect();
        let probe = |(kind, service, region): (&str, usize, usize)| ProbeSettings {
            region: (kind != "traffic").then(|| REGIONS[region].into()),
            ..fixtures::probe(probe_name(kind, service, region).as_str())
        };
        let mut plans: Vec<Plan> = directions.iter().flat_map(|direction| direction.plans()).collect();
        plans.push(chores());
        plans.sort_by(|first, second| first.name.cmp(&second.name));
        let mut settings = Settings {
            name: format!("member-{member}").as_str().into(),
            mode: self.mode,
            startup_grace: HumanDuration::secs(2),
            failover_limit: 1_000,
            probes: self.probes().into_iter().map(probe).collect(),
            services: (0..self.services).map(|service| self.service(service)).collect(),
            scenarios: directions.iter().map(|direction| direction.scenario(self.approvals)).collect(),
            plans,
            ..fixtures::settings()
        };
        for direction in directions.iter().filter(|_| self.standby != Standby::Unchecked) {
            direction.check_application(self.standby, &mut settings);
        }
        if self.is_managed {
            allow_provider_times(&mut settings);
        }
        if self.shares_database {
            share_database(&mut settings);
        }
        if self.shares_traffic {
            share_traffic(&mut settings);
        }
        if self.traffic_interval_secs > 1 {
            slow_down_traffic_probes(&mut settings, self.traffic_interval_secs);
        }
        if self.is_renamed {
            let json = serde_json::to_string(&settings).expect("JSON");
            settings = serde_json::from_slice(self.rename(&json).as_bytes()).expect("the same");
        }
        if self.has_database { settings } else { without_database(settings) }
    }

    /// Returns `text` with the current name of the first service.
    pub fn rename(self, text: &str) -> String {
        if self.is_renamed { text.replace(SERVICES[0], "shop2") } else { text.to_owned() }
    }

    pub fn service_name(self, service: usize) -> ServiceName {
        self.rename(SERVICES[service]).as_str().into()
    }
}

/// Sets the objectives and times of the README's service on RDS.
fn allow_provider_times(settings: &mut Settings) {
    for scenario in &mut settings.scenarios {
        (scenario.rto, scenario.rpo) = (HumanDuration::secs(900), Some(HumanDuration::secs(600)));
        scenario.confirm_for = HumanDuration::secs(30);
    }
    for step in settings.plans.iter_mut().flat_map(|plan| &mut plan.steps) {
        let (estimate, timeout) = match step.name.as_str() {
            "fence" if step.on_error == OnError::Continue => (40, 40),
            "fence" => (120, 900),
            "promote" => (300, 1_800),
            "grow" => (180, 900),
            _ => (30, 900),
        };
        (step.estimate, step.timeout) = (HumanDuration::secs(estimate), HumanDuration::secs(timeout));
    }
}

fn without_database(mut settings: Settings) -> Settings {
    for scenario in &mut settings.scenarios {
        (scenario.rpo, scenario.replication, scenario.requires) = (None, Vec::new(), Vec::new());
    }
    for plan in settings.plans.iter_mut().filter(|plan| plan.name.as_str() != CHORES) {
        plan.steps.retain(|step| ["grow", "route", "shrink"].contains(&step.name.as_str()));
        plan.steps.iter_mut().for_each(|step| step.after.clear());
        plan.point_of_no_return = None;
    }
    settings
}

fn chores() -> Plan {
    let step = |name: &str, work| Step {
        name: name.into(),
        after: Vec::new(),
        work,
        timeout: HumanDuration::secs(15),
        retry: Retry::default(),
        on_error: OnError::Park,
        estimate: HumanDuration::secs(2),
        terms: Terms::default(),
    };
    let steps = vec![
        step("ask", Work::Approval { message: "Go on?".into() }),
        step("call", Work::Task { message: "Call the provider.".into(), remind: None }),
    ];
    Plan { name: CHORES.into(), steps, point_of_no_return: None, parameters: Vec::new(), rto: None }
}

/// Points the database steps of every service at the first service's servers.
fn share_database(settings: &mut Settings) {
    for step in settings.plans.iter_mut().flat_map(|plan| &mut plan.steps) {
        if let Work::Action(spec) = &mut step.work
            && ["fence", "promote", "follow"].contains(&step.name.as_str())
        {
            spec.target = format!("database {}", spec.params["region"]);
            spec.params["service"] = json!(0);
        }
    }
    Units::new(settings, &|spec, _| touches_from_target(spec)).apply_strictest(settings);
}

fn share_traffic(settings: &mut Settings) {
    for step in settings.plans.iter_mut().flat_map(|plan| &mut plan.steps).filter(|step| step.name.as_str() == "route")
    {
        if let Work::Action(spec) = &mut step.work {
            spec.target = "record".to_owned();
            spec.params["service"] = json!(0);
        }
    }
}

fn slow_down_traffic_probes(settings: &mut Settings, seconds: u64) {
    for probe in settings.probes.iter_mut().filter(|probe| probe.region.is_none()) {
        (probe.interval, probe.fast_interval) = (HumanDuration::secs(seconds), HumanDuration::secs(seconds));
        probe.max_age = HumanDuration::secs(3 * seconds);
    }
}
