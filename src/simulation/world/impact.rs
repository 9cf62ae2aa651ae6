//! Works out what a step needs and changes in the simulated world. Of the daemon it reads only the plan of the step's run.

use super::World;
use super::databases::Databases;
use super::server::ServerId;
use super::services::{Database, Size, is_step_of};
use super::work::{Awaited, Change, ProcessId, StepImpact};
use crate::simulation::model::server_address;
use kernel::journal::state::run::RunLedger;
use kernel::model::{
    ActionSpec, AdjustmentKind, EffectKind, Outputs, Plan, ProbeName, Purpose, ScenarioSettings, Settings, Step,
    StepCall, StepName,
};
use kernel::plan::checked_route;
use providers::registry::{possible_step_actions, touches};

/// A step as the configuration has it.
struct Origin<'s> {
    service: usize,
    plan: &'s Plan,
    step: &'s Step,
    /// The region that the plan fences, and the one that it leaves as the primary.
    old: usize,
    new: usize,
}

impl World<'_> {
    pub(super) fn impact(&self, call: &StepCall, run: &RunLedger, settings: &Settings) -> StepImpact {
        let (spec, scenario) = (&call.spec, settings.scenario(&run.scenario));
        let calls_router = spec.effect == EffectKind::Route || checked_route(spec).is_some();
        // The services that route traffic are built to outlive a region.
        let regions = if calls_router { Vec::new() } else { Vec::from_iter(spec.region.clone()) };
        let mut impact = StepImpact { calls_router, regions, outputs: sample_outputs(spec), ..StepImpact::default() };
        if run.is_drill() {
            return impact;
        }
        let addresses: Vec<_> = touches(spec, &[]).iter().filter_map(server_address).collect();
        impact.servers = addresses.iter().filter_map(|address| self.databases.at(address)).collect();
        if let Some(origin) = scenario.and_then(|scenario| self.origin(call, run, scenario, settings)) {
            self.add_impact_of_part(&mut impact, spec, &origin);
        }
        if !impact.is_of_part && run.purpose != Purpose::Resize {
            self.add_impact_of_effect(&mut impact, call, run, scenario);
        }
        impact
    }

    /// The engine also runs steps outside their plans, such as the promotion of the other direction to lift a fence.
    fn origin<'s>(
        &self,
        call: &StepCall,
        run: &RunLedger,
        scenario: &'s ScenarioSettings,
        settings: &'s Settings,
    ) -> Option<Origin<'s>> {
        let service = self.service_index(&scenario.service)?;
        let region = |name| self.services[service].region(name);
        let siblings = settings.scenarios.iter().filter(|other| other.service == scenario.service);
        for own in std::iter::once(scenario).chain(siblings) {
            let Some(pair) = &own.regions else { continue };
            let (from, to) = (region(&pair.from)?, region(&pair.to)?);
            for (plan, old, new) in [
                (&own.plan, from, to),
                (&pair.switchover, from, to),
                (&pair.reprotect, to, from),
                (&pair.fence, to, from),
            ] {
                let Some(plan) = plan.as_ref().and_then(|plan| settings.plan(plan)) else { continue };
                let is_called = |step: &&Step| {
                    (plan.name == run.plan.name && step.name == call.step)
                        || step.work.action().is_some_and(|spec| is_same_action(spec, &call.spec))
                };
                if let Some(step) = plan.steps.iter().find(is_called) {
                    return Some(Origin { service, plan, step, old, new });
                }
            }
        }
        None
    }

    fn add_impact_of_part(&self, impact: &mut StepImpact, spec: &ActionSpec, origin: &Origin<'_>) {
        let (service, name) = (&self.services[origin.service], &origin.step.name);
        if let Some(database) = service.all_databases().find(|database| is_step_of(name, &database.label)) {
            self.add_impact_on_database(impact, spec, origin, database);
        } else if let Some((_, &record)) = service.records.iter().find(|(label, _)| is_step_of(name, label)) {
            impact.is_of_part = true;
            impact.calls_router &= !self.records[record].is_local;
            // A further step closes the switch of each other region.
            if name.as_str().starts_with("route-") {
                impact.changes.push(Change::Route { record, to: service.region_name(origin.new).clone() });
            }
        } else if let Some(adjustment) = origin.step.terms.adjustment()
            && let Some(region) = service.region(&adjustment.region)
            && let processes = &service.applications[region].processes
            && let Some(part) = processes.iter().position(|process| is_step_of(name, &process.label))
        {
            impact.is_of_part = true;
            impact.regions.push(adjustment.region.clone());
            let size = match adjustment.change {
                AdjustmentKind::Grow | AdjustmentKind::Start => Size::Full,
                AdjustmentKind::Stop | AdjustmentKind::Shrink => processes[part].standby_size,
                _ => return,
            };
            let is_alike = |step: &&Step| {
                is_step_of(&step.name, &processes[part].label) && step.terms.adjustment().as_ref() == Some(&adjustment)
            };
            if origin.plan.steps.iter().rfind(is_alike).is_some_and(|last| last.name == *name) {
                impact
                    .changes
                    .push(Change::Resize { process: ProcessId { service: origin.service, region, part }, size });
            }
        }
    }

    fn add_impact_on_database(
        &self,
        impact: &mut StepImpact,
        spec: &ActionSpec,
        origin: &Origin<'_>,
        database: &Database,
    ) {
        let (old, new) = (database.servers[origin.old], database.servers[origin.new]);
        let is_named = |verb: &str| origin.step.name.as_str().starts_with(verb);
        let (servers, change, awaits) = match spec.effect {
            EffectKind::Fence => (vec![old], Some(Change::Fence(old)), None),
            EffectKind::Promote => (vec![new], Some(promotion(spec, new)), None),
            // Those of an optional database count as plain calls.
            _ if is_named("fence-") => (vec![old], Some(Change::Fence(old)), None),
            _ if is_named("promote-") => (vec![new], Some(promotion(spec, new)), None),
            _ if is_named("rejoin-") => (vec![old, new], Some(Change::Follow { server: old, source: new }), None),
            _ if is_named("disconnect-") => (vec![old], Some(Change::Disconnect(old)), None),
            _ if is_named("no-writers-") => (vec![old], None, Some(Awaited::Unused(old))),
            _ if is_named("catch-up-") || is_named("last-") => {
                (vec![old, new], None, Some(Awaited::CaughtUp { server: new, source: old }))
            }
            _ if spec.kind.as_str().ends_with(".verify_write") => (vec![new], None, Some(Awaited::Writable(new))),
            _ => return,
        };
        (impact.is_of_part, impact.changes, impact.awaits) = (true, Vec::from_iter(change), awaits);
        impact.regions.extend(servers.iter().filter_map(|server| self.databases[*server].region.clone()));
        // A cloud's API also works on a server that does not answer.
        if spec.region.is_none() || !matches!(spec.effect, EffectKind::Fence | EffectKind::Promote) {
            impact.servers = servers;
        }
    }

    /// Of a step that the user has written, only its effect and the direction of its run are known.
    fn add_impact_of_effect(
        &self,
        impact: &mut StepImpact,
        call: &StepCall,
        run: &RunLedger,
        scenario: Option<&ScenarioSettings>,
    ) {
        let (spec, is_direct) = (&call.spec, !impact.servers.is_empty());
        let (kind, is_reprotect) = (spec.kind.as_str(), matches!(run.purpose, Purpose::Reprotect { .. }));
        let is_declared = scenario.is_some_and(|scenario| self.model.outlines.contains_key(&scenario.service));
        let is_rejoin =
            kind.contains(".follow") || kind.contains(".rejoin") || (is_reprotect && !is_direct && !is_declared);
        let servers = match scenario {
            Some(scenario) if !is_direct => {
                servers_by_direction(spec.effect, &call.step, run, scenario, &self.databases)
            }
            _ => impact.servers.clone(),
        };
        for server in servers {
            impact.changes.push(match spec.effect {
                EffectKind::Promote if !spec.in_place => promotion(spec, server),
                EffectKind::Fence => Change::Fence(server),
                EffectKind::Call if is_rejoin => Change::Follow { server, source: self.databases.serving(server) },
                _ => continue,
            });
            if !is_direct {
                impact
                    .regions
                    .extend(self.databases.probe_of(server).and_then(|probe| self.model.region_of(probe)).cloned());
            }
        }
        if spec.effect == EffectKind::Route {
            impact.changes.extend(scenario.and_then(|own| self.implied_move(run, own)));
        }
    }

    /// Returns the move of traffic that a run makes for a service without a `traffic` part.
    pub(super) fn implied_move(&self, run: &RunLedger, scenario: &ScenarioSettings) -> Option<Change> {
        let record = self.services[self.service_index(&scenario.service)?].implied_traffic?;
        let pair = scenario.regions.as_ref().filter(|_| is_move(run))?;
        let stays = matches!(run.purpose, Purpose::LiftFence | Purpose::RestoreTraffic | Purpose::Reinstate { .. });
        Some(Change::Route { record, to: if stays { pair.from.clone() } else { pair.to.clone() } })
    }
}

/// Returns the table under an action's family and verb.
pub(super) fn parameters(spec: &ActionSpec) -> &serde_json::Value {
    spec.kind.as_str().split('.').fold(&spec.params, |table, key| table.get(key).unwrap_or(table))
}

/// Compares a configured action with one whose parameter `discard` is filled in.
fn is_same_action(configured: &ActionSpec, called: &ActionSpec) -> bool {
    let mut entries = parameters(configured).as_object().into_iter().flatten();
    configured.kind == called.kind && entries.all(|(key, value)| key == "discard" || parameters(called)[key] == *value)
}

fn promotion(spec: &ActionSpec, server: ServerId) -> Change {
    let kind = spec.kind.as_str();
    if kind.contains("global") || kind.contains("switchover") {
        Change::SwapRoles(server)
    } else {
        Change::Promote(server)
    }
}

fn is_move(run: &RunLedger) -> bool {
    !matches!(
        run.purpose,
        Purpose::Reprotect { .. } | Purpose::Resize | Purpose::TwoPrimaries { .. } | Purpose::Drill { .. }
    )
}

/// Returns the servers of the scenario's replication pairs that a step without a known address acts on.
fn servers_by_direction(
    effect: EffectKind,
    step: &StepName,
    run: &RunLedger,
    scenario: &ScenarioSettings,
    databases: &Databases,
) -> Vec<ServerId> {
    // The step `promote-rds-2` of a declared service belongs to the probe `SERVICE-rds-2-REGION`.
    let is_of_same_part = |standby: &ProbeName| {
        let label = scenario.regions.as_ref().and_then(|regions| {
            standby.as_str().strip_prefix(scenario.service.as_str())?.strip_suffix(regions.to.as_str())
        });
        label.is_some_and(|label| format!("{step}-").ends_with(label))
    };
    let has_part = scenario.replication.iter().any(|pair| is_of_same_part(&pair.standby));
    let pairs = scenario.replication.iter().filter(|pair| !has_part || is_of_same_part(&pair.standby));
    let servers = pairs.filter_map(|pair| {
        let standby = databases.behind(&pair.standby)?;
        let primary = pair.primary.as_ref().and_then(|primary| databases.behind(primary));
        let serving = databases.serving(standby);
        let is_failback = matches!(run.purpose, Purpose::Failback { .. });
        match effect {
            EffectKind::Promote if is_failback => primary,
            EffectKind::Promote => Some(standby),
            EffectKind::Fence if is_move(run) && is_failback => Some(standby),
            EffectKind::Fence if is_move(run) => primary.or(Some(serving).filter(|serving| *serving != standby)),
            _ if serving == standby => primary,
            _ => Some(standby),
        }
    });
    servers.collect()
}

/// Returns an example of each output of an action, for the steps after it.
fn sample_outputs(spec: &ActionSpec) -> Outputs {
    let mut outputs = Outputs::new();
    for action in possible_step_actions(spec, &[]).unwrap_or_default() {
        let parameters = action.parameters();
        outputs.extend(parameters.named_outputs().into_iter().map(|name| (name, "1".to_owned())));
        outputs.extend(parameters.outputs().iter().map(|output| {
            // These would announce that writes were stranded.
            let sample = match output.name {
                "stranded" => "0",
                "saved_to" => "",
                _ => output.sample,
            };
            (output.name.to_owned(), sample.to_owned())
        }));
    }
    outputs
}
