//! Static analysis of plans: step order, critical path and detection time.
//!
//! Everything here is computed from a plan and the settings alone, and makes no decisions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::time::Duration;

use petgraph::Direction;
use petgraph::algo::tarjan_scc;
use petgraph::graph::{DiGraph, NodeIndex};

use crate::model::{
    Condition, DrillPart, ExpectedState, HumanDuration, Plan, PlanName, ProbeSettings, Reference, RunKind,
    ScenarioSettings, Settings, Step, StepGuard, StepName, Work,
};
use crate::plan::correlation::correlation_budget;

/// Maximum number of concurrent attempts of one probe. The probe runner enforces it.
pub const MAX_IN_FLIGHT: usize = 4;

/// A dependency cycle among the steps of a plan. The first step is repeated at the end.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Cycle {
    /// `a`, `b`, `a`.
    pub steps: Vec<StepName>,
}

impl fmt::Display for Cycle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, step) in self.steps.iter().enumerate() {
            if index > 0 {
                f.write_str(" → ")?;
            }
            write!(f, "{step}")?;
        }
        Ok(())
    }
}

/// The longest chain of steps, which bounds a plan's duration from below.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CriticalPath {
    /// The total duration of the steps.
    pub total: Duration,
    /// The steps in order.
    pub steps: Vec<StepName>,
}

/// Builds the dependency graph. Nodes are indices into `plan.steps`, and edges lead from a step to its dependents. An
/// `after` entry that names no step is ignored (`config` rejects it).
fn dependency_graph(plan: &Plan) -> DiGraph<usize, ()> {
    let mut graph = DiGraph::with_capacity(plan.steps.len(), plan.steps.len());
    let nodes: Vec<NodeIndex> = (0..plan.steps.len()).map(|index| graph.add_node(index)).collect();
    let by_name: BTreeMap<&StepName, NodeIndex> =
        plan.steps.iter().zip(&nodes).map(|(step, node)| (&step.name, *node)).collect();
    for (step, node) in plan.steps.iter().zip(&nodes) {
        for before in &step.after {
            if let Some(source) = by_name.get(before) {
                graph.update_edge(*source, *node, ());
            }
        }
    }
    graph
}

/// Returns the step indices in dependency order. Ties are broken by source order, so the result is stable.
///
/// # Errors
/// Returns [`Cycle`] if steps depend on each other.
pub fn topological_order(plan: &Plan) -> Result<Vec<usize>, Cycle> {
    let graph = dependency_graph(plan);
    let mut waiting: Vec<usize> =
        graph.node_indices().map(|node| graph.neighbors_directed(node, Direction::Incoming).count()).collect();
    let mut ready: BTreeSet<usize> =
        waiting.iter().enumerate().filter(|(_, count)| **count == 0).map(|(index, _)| index).collect();
    let mut order = Vec::with_capacity(plan.steps.len());
    while let Some(index) = ready.pop_first() {
        order.push(index);
        for next in graph.neighbors(NodeIndex::new(index)) {
            waiting[next.index()] -= 1;
            if waiting[next.index()] == 0 {
                ready.insert(next.index());
            }
        }
    }
    if order.len() == plan.steps.len() { Ok(order) } else { Err(find_cycle(plan, &graph)) }
}

/// Returns one cycle of a cyclic graph.
fn find_cycle(plan: &Plan, graph: &DiGraph<usize, ()>) -> Cycle {
    let circular: BTreeSet<usize> = tarjan_scc(graph)
        .into_iter()
        .find(|component| component.len() > 1 || component.iter().any(|node| graph.contains_edge(*node, *node)))
        .unwrap_or_default()
        .into_iter()
        .map(NodeIndex::index)
        .collect();
    // Every node of a strongly connected component has a successor in it, so the walk must revisit a node.
    let mut walked: Vec<usize> = Vec::new();
    let mut next = circular.first().copied();
    while let Some(index) = next {
        if let Some(start) = walked.iter().position(|visited| *visited == index) {
            walked.drain(..start);
            walked.push(index);
            break;
        }
        walked.push(index);
        next = graph.neighbors(NodeIndex::new(index)).map(NodeIndex::index).filter(|to| circular.contains(to)).min();
    }
    Cycle { steps: walked.into_iter().map(|index| plan.steps[index].name.clone()).collect() }
}

/// Returns the plan's critical path, using `duration_of` for each step. A cyclic plan (`config` rejects it) counts as
/// all its steps in sequence, which never underestimates.
pub fn critical_path(plan: &Plan, duration_of: impl Fn(&Step) -> Duration) -> CriticalPath {
    let duration_of = |step: &Step| if is_outside_recovery(plan, step) { Duration::ZERO } else { duration_of(step) };
    let Ok(order) = topological_order(plan) else {
        return CriticalPath {
            total: plan.steps.iter().fold(Duration::ZERO, |sum, step| sum.saturating_add(duration_of(step))),
            steps: plan.steps.iter().map(|step| step.name.clone()).collect(),
        };
    };
    let graph = dependency_graph(plan);
    let mut ends: Vec<Duration> = vec![Duration::ZERO; plan.steps.len()];
    let mut predecessors: Vec<Option<usize>> = vec![None; plan.steps.len()];
    for index in &order {
        let before = graph
            .neighbors_directed(NodeIndex::new(*index), Direction::Incoming)
            .map(NodeIndex::index)
            .max_by_key(|before| (ends[*before], std::cmp::Reverse(*before)));
        let start = before.map_or(Duration::ZERO, |before| ends[before]);
        ends[*index] = start.saturating_add(duration_of(&plan.steps[*index]));
        predecessors[*index] = before;
    }
    let mut current = order.iter().copied().max_by_key(|index| (ends[*index], std::cmp::Reverse(*index)));
    let total = current.map_or(Duration::ZERO, |index| ends[index]);
    let mut steps = Vec::new();
    while let Some(index) = current {
        steps.push(plan.steps[index].name.clone());
        current = predecessors[index];
    }
    steps.reverse();
    CriticalPath { total, steps }
}

/// Returns true if the step does not count towards the recovery time: it follows the recovery, runs only in graceful
/// runs, or is skipped.
fn is_outside_recovery(plan: &Plan, step: &Step) -> bool {
    step.terms.post_recovery
        || step.terms.only_in == Some(RunKind::Graceful)
        || step.terms.drill == DrillPart::LeftOut
        || is_skipped_by_parameters(plan, step)
}

/// A plan's dependency graph, prepared for repeated critical-path queries.
pub(crate) struct StepGraph {
    /// The step indices in dependency order.
    order: Vec<usize>,
    /// The dependencies of each step.
    dependencies: Vec<Vec<usize>>,
    excluded: Vec<bool>,
}

impl StepGraph {
    /// Prepares `plan`. A cyclic plan counts as all its steps in sequence.
    pub(crate) fn new(plan: &Plan) -> Self {
        let excluded = plan.steps.iter().map(|step| is_outside_recovery(plan, step)).collect();
        let Ok(order) = topological_order(plan) else {
            let before = (0..plan.steps.len()).map(|index| index.checked_sub(1).into_iter().collect()).collect();
            return Self { order: (0..plan.steps.len()).collect(), dependencies: before, excluded };
        };
        let graph = dependency_graph(plan);
        let before = (0..plan.steps.len()).map(|index| {
            let incoming = graph.neighbors_directed(NodeIndex::new(index), Direction::Incoming);
            incoming.map(NodeIndex::index).collect()
        });
        Self { order, dependencies: before.collect(), excluded }
    }

    /// Returns the length of the critical path, where `duration_of` gives the duration of the step at an index.
    pub(crate) fn critical_path_length(&self, mut duration_of: impl FnMut(usize) -> Duration) -> Duration {
        let mut ends = vec![Duration::ZERO; self.order.len()];
        for index in &self.order {
            let start = self.dependencies[*index].iter().map(|before| ends[*before]).max().unwrap_or_default();
            let took = if self.excluded[*index] { Duration::ZERO } else { duration_of(*index) };
            ends[*index] = start.saturating_add(took);
        }
        ends.into_iter().max().unwrap_or_default()
    }
}

/// Returns true if the plan's bound or default parameters skip the step.
fn is_skipped_by_parameters(plan: &Plan, step: &Step) -> bool {
    let parameter_value = |name: &str| plan.parameters.iter().find(|parameter| parameter.name == name)?.value.as_ref();
    step.terms.when.iter().any(|guard| {
        let StepGuard::Parameter { value, is: accepted, .. } = guard else { return false };
        let resolved = match Reference::from_value(value) {
            None => Some(value),
            Some(Reference::Parameter(name)) => parameter_value(&name),
            Some(_) => None,
        };
        resolved.is_some_and(|resolved| !accepted.contains(resolved))
    })
}

/// Returns all direct and indirect dependencies of `step`.
pub fn ancestors(plan: &Plan, step: &StepName) -> BTreeSet<StepName> {
    ancestors_by_distance(plan, step).into_iter().cloned().collect()
}

/// Returns all direct and indirect dependencies of `step`, nearest first.
pub fn ancestors_by_distance<'a>(plan: &'a Plan, step: &StepName) -> Vec<&'a StepName> {
    let mut visited = BTreeSet::new();
    let mut unvisited_dependencies = |name: &StepName| -> Vec<&'a StepName> {
        plan.step(name).into_iter().flat_map(|step| &step.after).filter(|name| visited.insert(*name)).collect()
    };
    let mut found = unvisited_dependencies(step);
    let mut next = 0;
    while let Some(&name) = found.get(next) {
        found.extend(unvisited_dependencies(name));
        next += 1;
    }
    found
}

/// Returns the detection budget (L1): the maximum time from the start of an outage until the condition is met.
///
/// One probe needs the wait for its next attempt, the confirmations, and the timeout of the last one, which may hang.
/// `all` needs its slowest part, `any` its fastest, and `at_least` as many of the fastest as reach the weight.
pub fn detection_budget(settings: &Settings, condition: &Condition) -> Duration {
    condition_budget(settings, condition, false)
}

/// The worst-case recovery time, by component.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryBudget {
    /// The time until the condition is met: [`detection_budget`].
    pub detection: Duration,
    /// The scenario's `confirm_for`.
    pub confirmation: Duration,
    /// The grace period for local failover, which overlaps the confirmation.
    pub grace: Duration,
    /// The maximum additional wait after both: [`correlation_budget`].
    pub correlation: Duration,
    /// The maximum duration of the precheck before the first change: [`precheck_budget`].
    pub look: Duration,
    /// The plan's name.
    pub plan_name: PlanName,
    /// The plan's estimated critical path.
    pub plan: CriticalPath,
    /// The critical path multiplied by the policy's safety factor.
    pub plan_with_safety: Duration,
    /// The total, to be compared with the RTO.
    pub total: Duration,
}

/// Returns the scenario's worst-case recovery time from its steps' estimates, or `None` if it has no plan.
pub fn recovery_budget(settings: &Settings, scenario: &ScenarioSettings) -> Option<RecoveryBudget> {
    let plan = settings.plan(scenario.plan.as_ref()?)?;
    let detection = detection_budget(settings, &scenario.when);
    let confirmation = scenario.confirm_for.get();
    let path = critical_path(plan, |step| step.estimate.get());
    let plan_with_safety = path.total.saturating_mul(settings.safety_percent) / 100;
    let grace = scenario.local_failover_first.as_ref().map(|local| local.grace.get()).unwrap_or_default();
    let correlation = correlation_budget(settings, scenario);
    let waits = confirmation.max(grace).saturating_add(correlation);
    let precheck = precheck_budget(settings, scenario);
    let total = detection.saturating_add(waits).saturating_add(precheck).saturating_add(plan_with_safety);
    let plan_name = plan.name.clone();
    let plan = path;
    Some(RecoveryBudget {
        detection,
        confirmation,
        grace,
        correlation,
        look: precheck,
        plan_name,
        plan,
        plan_with_safety,
        total,
    })
}

/// Returns the maximum duration of the precheck before the first change. A hanging primary costs the full timeout of
/// its slowest probe once more.
pub fn precheck_budget(settings: &Settings, scenario: &ScenarioSettings) -> Duration {
    let probes = scenario.when.down_probes();
    let timeouts = probes.iter().filter_map(|probe| settings.probe(probe)).map(|probe| probe.timeout.get());
    timeouts.max().unwrap_or_default()
}

/// Returns the maximum time until `condition` is met or, if `negated`, is no longer met.
fn condition_budget(settings: &Settings, condition: &Condition, negated: bool) -> Duration {
    match condition {
        Condition::Probe(subject) => {
            settings.probe(&subject.probe).map_or(Duration::MAX, |probe| probe_budget(probe, subject.is, negated))
        }
        Condition::Not(inner) => condition_budget(settings, inner, !negated),
        // De Morgan: "not all" is "any not".
        Condition::All(parts) | Condition::Any(parts) => {
            let bounds = parts.iter().map(|part| condition_budget(settings, part, negated));
            let needs_all = matches!(condition, Condition::All(_)) != negated;
            if needs_all { bounds.max().unwrap_or(Duration::ZERO) } else { bounds.min().unwrap_or(Duration::MAX) }
        }
        Condition::AtLeast { weight, of: parts } => {
            let total: u64 = parts.iter().map(|part| u64::from(part.weight)).sum();
            // The condition becomes false once the remaining weight is below the threshold.
            let needed = if negated { (total + 1).saturating_sub(u64::from(*weight)) } else { u64::from(*weight) };
            let mut bounds: Vec<(Duration, u64)> = parts
                .iter()
                .map(|part| (condition_budget(settings, &part.condition, negated), u64::from(part.weight)))
                .collect();
            bounds.sort_unstable();
            let mut sum = 0;
            if needed == 0 {
                return Duration::ZERO;
            }
            for (bound, weight) in bounds {
                sum += weight;
                if sum >= needed {
                    return bound;
                }
            }
            Duration::MAX
        }
    }
}

/// Returns the maximum time until a probe's vote reaches `state` or, if `negated`, leaves it.
fn probe_budget(probe: &ProbeSettings, state: ExpectedState, negated: bool) -> Duration {
    // A window probe also needs the time for a change to show in its window.
    let (crossed, forgotten) =
        probe.window.as_ref().map(|window| (window.time_to_breach(), window.retention())).unwrap_or_default();
    let fall = fall_budget(probe).saturating_add(crossed);
    let rise = probe.interval.get().saturating_mul(probe.rise).saturating_add(probe.timeout.get());
    let rise = rise.saturating_add(forgotten);
    let unknown = probe.max_age.get().max(probe.interval.get().saturating_add(probe.timeout.get()));
    match (state, negated) {
        (ExpectedState::Down | ExpectedState::Degraded, false) | (ExpectedState::Up, true) => fall,
        (ExpectedState::Up, false) | (ExpectedState::Down, true) => rise,
        (ExpectedState::Unknown, false) => unknown,
        (ExpectedState::Unknown | ExpectedState::Degraded, true) => fall.max(rise),
    }
}

/// Returns the maximum time for a probe to fall after its target starts to hang or refuse connections. Simulates the
/// runner's attempts, each starting as late as possible:
///
/// - The first starts one interval after the last successful attempt.
/// - The fast pace starts with the first result, which a hanging target yields only after the timeout. Until then,
///   attempts are one interval apart.
/// - After that, attempts are `fast_interval` apart and may overlap. A start beyond [`MAX_IN_FLIGHT`] attempts is
///   skipped, so the next one waits for the oldest to end and then for its turn at the fast pace.
///
/// If a target hangs on one attempt and refuses the next before the first has ended, the first is too late to count.
/// This cannot happen if the timeout is below the fast interval.
pub(crate) fn fall_budget(probe: &ProbeSettings) -> Duration {
    /// Maximum number of attempts to simulate. A larger `fall` gets a coarser bound.
    const MAX_SIMULATED_ATTEMPTS: u32 = 1000;
    let (interval, fast, timeout) = (probe.interval.get(), probe.fast_interval.get(), probe.timeout.get());
    let fast_pace_start = interval.saturating_add(timeout);
    let mut running = VecDeque::from([interval]);
    let mut last = interval;
    for _ in 1..probe.fall.min(MAX_SIMULATED_ATTEMPTS) {
        last = last.saturating_add(interval).min(last.saturating_add(fast).max(fast_pace_start));
        if running.len() == MAX_IN_FLIGHT
            && let Some(oldest) = running.pop_front()
        {
            last = last.max(oldest.saturating_add(timeout).saturating_add(fast));
        }
        running.push_back(last);
    }
    let remaining = probe.fall.saturating_sub(MAX_SIMULATED_ATTEMPTS);
    let slowest = interval.max(timeout.saturating_add(fast));
    last.saturating_add(slowest.saturating_mul(remaining)).saturating_add(timeout)
}

/// Returns a step's expected duration if it is neither measured nor configured. The estimate is capped at the step's
/// `timeout`.
pub fn default_estimate(work: &Work, timeout: HumanDuration) -> HumanDuration {
    /// Allowance for the attempts that an Up vote may need after the hold.
    const VOTE_ALLOWANCE: Duration = Duration::from_secs(5);
    let expected = match work {
        Work::Wait { duration } => return *duration,
        // An operator may take as long as the step allows.
        Work::Approval { .. } | Work::Task { .. } => return timeout,
        Work::Gather { .. } => return HumanDuration::ZERO,
        Work::VerifyProbe { hold, .. } => HumanDuration(hold.get().saturating_add(VOTE_ALLOWANCE)),
        Work::Action(spec) => spec.estimate,
    };
    expected.min(timeout)
}

#[cfg(test)]
mod tests;
