//! What the referee remembers of a history.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::limits::Limits;
use crate::simulation::on_call::OnCall;
use crate::simulation::rules::Breach;
use crate::simulation::world::World;
use crate::simulation::world::writes::Writes;
use kernel::model::{
    AdjustmentKind, EffectKind, MonoTime, Plan, PlanName, RegionName, RunId, ServiceName, Settings, Step, StepName,
};
use kernel::report::view::StatusView;

/// An outage that the daemon must end by itself, unless something else happens first.
#[derive(Clone, Copy, Debug)]
pub(super) struct Promise {
    pub(super) breach: Breach,
    pub(super) due: MonoTime,
}

/// A step in one of a service's plans.
#[derive(Clone)]
pub(super) struct PlanStep {
    pub(super) plan: PlanName,
    pub(super) name: StepName,
    /// True if it promotes a database or starts a process. Only a region that is to serve needs that.
    pub(super) brings_up: bool,
}

#[derive(Clone, Default)]
pub(super) struct ServiceMemory {
    pub(super) limits: Limits,
    /// The services that must move with it, including itself.
    pub(super) unit: Vec<usize>,
    /// The services outside its unit that it waits for, directly or not.
    pub(super) needs: Vec<usize>,
    /// The steps of its plans.
    pub(super) steps: Vec<PlanStep>,

    pub(super) served_at: MonoTime,
    /// The region whose database last served it.
    pub(super) served_by: usize,
    /// The last time at which the database that the traffic leads to answered.
    pub(super) had_database_at: MonoTime,
    /// The start of the time in which the daemon does not reach that database.
    pub(super) hidden_since: Option<MonoTime>,
    /// The last time at which a fault, a person or a move that could help was a reason to stop its writes.
    pub(super) had_reason_at: MonoTime,
    /// The last time at which a person was paged about it, or started a failover.
    pub(super) known_at: MonoTime,
    /// The last time at which a page about it had a command or a cause.
    pub(super) told_at: MonoTime,
    /// The start of the first move of its unit in the present outage, or of the move that has caused that.
    pub(super) move_started_at: Option<MonoTime>,
    /// The number of pages about it since the last event.
    pub(super) pages: u32,
    /// The last time at which it had no more than one primary that is not read-only.
    pub(super) had_one_primary_at: MonoTime,
    /// The time of the daemon's last promotion or change of a record, until another region serves. Of several records
    /// that follow one promotion, the first counts: the move is final from then on.
    pub(super) committed_at: Option<MonoTime>,
    /// The region to which the daemon has sent a record since its last promotion.
    pub(super) routed_to: Option<RegionName>,
    /// True if a person has sent the clients where they are, or made their database read-only, until they are served.
    pub(super) is_changed_by_hand: bool,
    pub(super) records_set: u32,
    /// The regions in which its application has crashed at a start, and has not run since.
    pub(super) crashed_in: BTreeSet<usize>,
    /// The region to which a person has set a record without moving the databases, for as long as one leads there.
    pub(super) set_back_to: Option<usize>,
    /// The region that an operator has chosen since the last event, until it serves.
    pub(super) chosen: Option<usize>,
    /// True if that order was for this service, and not for another of its unit.
    pub(super) is_named_in_order: bool,
    pub(super) promise: Option<Promise>,
}

#[derive(Clone, Default)]
pub(super) struct ServerMemory {
    /// The time since which the daemon could reach it.
    pub(super) reached_since: Option<MonoTime>,
    /// The writes that it had when the daemon could last observe it.
    pub(super) seen: Writes,
    /// The writes that it had when the daemon overwrote it.
    pub(super) overwritten: Writes,
    /// For a standby, the writes that it had while its primary was the one that is meant to serve.
    pub(super) before_move: Writes,
    /// The writes that it has received since, from that primary.
    pub(super) relayed: Writes,
    /// For a standby, the time since which positions show that it has more than its primary.
    pub(super) ahead_since: Option<MonoTime>,
    pub(super) is_fuller_copy: bool,
    /// True if it has lost data, until it is a standby or has one again.
    pub(super) has_gone_back: bool,
    /// True if a person has promoted it, until it is a standby again.
    pub(super) is_promoted_by_hand: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum SecondDaemon {
    #[default]
    Absent,
    /// The two may not know of each other.
    Unknown,
    Known,
}

/// Who answers the pages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Help {
    /// The script gives the commands itself, and may leave out one that is needed.
    #[default]
    Script,
    OnCall,
    Nobody,
}

impl Help {
    pub(super) fn by(person: &OnCall) -> Self {
        if person.is_present() { Self::OnCall } else { Self::Nobody }
    }
}

#[derive(Clone, Default)]
pub(super) struct Memory {
    pub(super) services: Vec<ServiceMemory>,
    pub(super) servers: Vec<ServerMemory>,
    /// For each cluster, the writes that were given up within the rules. They never count again.
    pub(super) given_up: BTreeMap<usize, Writes>,
    /// What the daemon showed a moment ago.
    pub(super) shown: Option<Rc<StatusView>>,
    pub(super) last_event: MonoTime,
    /// The number of commands that the daemon has accepted since then.
    pub(super) commands: u32,
    /// The time of the last ordinary work that a probe can notice.
    pub(super) last_deploy: MonoTime,
    /// The time from which a daemon that was restarted or frozen may act again.
    pub(super) daemon_ready_at: MonoTime,
    /// True once anything but ordinary work has happened.
    pub(super) has_had_faults: bool,
    /// The same, before the last event.
    pub(super) had_faults_before: bool,
    pub(super) has_old_journal: bool,
    pub(super) help: Help,
    /// True once a person has changed a database or a record, or has ended a run.
    pub(super) have_people_interfered: bool,
    pub(super) second_daemon: SecondDaemon,
    /// The runs in which an operator skipped a step or overruled a guard.
    pub(super) overruled: BTreeSet<RunId>,
}

impl Memory {
    /// True while the daemon must end an outage by itself.
    pub(super) fn expects_no_help(&self) -> bool {
        self.services.iter().any(|service| service.promise.is_some())
    }

    /// Takes in the servers that runs have created.
    pub(super) fn add_servers(&mut self, world: &World<'_>) {
        self.servers.resize_with(world.databases.servers.len(), ServerMemory::default);
    }

    pub(super) fn new(world: &World<'_>, settings: &Settings) -> Self {
        let services = world.services.iter().enumerate().map(|(index, service)| {
            let unit = world.unit(index);
            ServiceMemory {
                limits: Limits::new(world, service, settings),
                needs: needs(world, settings, &unit),
                steps: steps(settings, &service.name),
                unit,
                served_at: world.now,
                ..ServiceMemory::default()
            }
        });
        let server = ServerMemory { reached_since: Some(MonoTime::ZERO), ..ServerMemory::default() };
        Self { services: services.collect(), servers: vec![server; world.databases.servers.len()], ..Self::default() }
    }
}

fn steps(settings: &Settings, service: &ServiceName) -> Vec<PlanStep> {
    let scenarios = settings.scenarios.iter().filter(|scenario| scenario.service == *service);
    let names = scenarios.flat_map(|own| own.plan.iter().chain(own.regions.iter().flat_map(|pair| pair.plans())));
    let plans = names.filter_map(|name| settings.plan(name));
    let of_plan = |plan: &Plan, step: &Step| PlanStep {
        plan: plan.name.clone(),
        name: step.name.clone(),
        brings_up: step.work.action().is_some_and(|spec| spec.effect == EffectKind::Promote)
            || step.terms.adjustment().is_some_and(|own| own.change == AdjustmentKind::Start),
    };
    plans.flat_map(|plan| plan.steps.iter().map(move |step| of_plan(plan, step))).collect()
}

fn needs(world: &World<'_>, settings: &Settings, unit: &[usize]) -> Vec<usize> {
    let (mut all, mut visited) = (unit.to_vec(), 0);
    while let Some(&service) = all.get(visited) {
        let after = settings.service(&world.services[service].name).into_iter().flat_map(|own| &own.after);
        for needed in after.filter_map(|name| world.service_index(name)) {
            if !all.contains(&needed) {
                all.push(needed);
            }
        }
        visited += 1;
    }
    all.split_off(unit.len())
}
