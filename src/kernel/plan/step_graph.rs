//! The dependency graph of a plan's steps: their order, ancestors and critical path.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use petgraph::Direction;
use petgraph::algo::tarjan_scc;
use petgraph::graph::{DiGraph, NodeIndex};

use crate::model::{DrillPart, Plan, Reference, RunKind, Step, StepGuard, StepName};

/// In a plan of up to this many steps, a scan is quicker than building an index.
const MAX_SCANNED_STEPS: usize = 32;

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
    sort_steps(plan, &dependency_graph(plan))
}

fn sort_steps(plan: &Plan, graph: &DiGraph<usize, ()>) -> Result<Vec<usize>, Cycle> {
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
    if order.len() == plan.steps.len() { Ok(order) } else { Err(find_cycle(plan, graph)) }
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
    let graph = StepGraph::new(plan);
    let ends = graph.end_times(|index| duration_of(&plan.steps[index]));
    // Of steps that end together, the first in source order is chosen.
    let latest = |steps: &[usize]| steps.iter().copied().max_by_key(|index| (ends[*index], Reverse(*index)));
    let mut current = if graph.is_cyclic { graph.order.last().copied() } else { latest(&graph.order) };
    let total = current.map_or(Duration::ZERO, |index| ends[index]);
    let mut steps = Vec::new();
    while let Some(index) = current {
        steps.push(plan.steps[index].name.clone());
        current = latest(&graph.dependencies[index]);
    }
    steps.reverse();
    CriticalPath { total, steps }
}

/// Returns the `total` of [`critical_path`]. Every waiting scenario needs it at every evaluation, so a plan of the usual
/// size whose steps follow their dependencies is summed without building its graph.
pub(crate) fn critical_path_total(plan: &Plan, duration_of: impl Fn(&Step) -> Duration) -> Duration {
    let in_source_order = || {
        let mut ends = [Duration::ZERO; MAX_SCANNED_STEPS];
        for (index, step) in plan.steps.iter().enumerate() {
            let mut start = Duration::ZERO;
            for name in &step.after {
                start = start.max(ends[plan.steps[..index].iter().rposition(|earlier| earlier.name == *name)?]);
            }
            let took = if is_outside_recovery(plan, step) { Duration::ZERO } else { duration_of(step) };
            *ends.get_mut(index)? = start.saturating_add(took);
        }
        ends.into_iter().max()
    };
    in_source_order().unwrap_or_else(|| critical_path(plan, &duration_of).total)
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
    /// Whether each step is outside the recovery time.
    excluded: Vec<bool>,
    is_cyclic: bool,
}

impl StepGraph {
    /// Prepares `plan`. A cyclic plan counts as all its steps in sequence.
    pub(crate) fn new(plan: &Plan) -> Self {
        let excluded = plan.steps.iter().map(|step| is_outside_recovery(plan, step)).collect();
        let graph = dependency_graph(plan);
        let Ok(order) = sort_steps(plan, &graph) else {
            let before = (0..plan.steps.len()).map(|index| index.checked_sub(1).into_iter().collect()).collect();
            return Self { order: (0..plan.steps.len()).collect(), dependencies: before, excluded, is_cyclic: true };
        };
        let before = (0..plan.steps.len()).map(|index| {
            let incoming = graph.neighbors_directed(NodeIndex::new(index), Direction::Incoming);
            incoming.map(NodeIndex::index).collect()
        });
        Self { order, dependencies: before.collect(), excluded, is_cyclic: false }
    }

    /// Returns the length of the critical path, where `duration_of` gives the duration of the step at an index.
    pub(crate) fn critical_path_length(&self, duration_of: impl FnMut(usize) -> Duration) -> Duration {
        self.end_times(duration_of).into_iter().max().unwrap_or_default()
    }

    /// Returns the earliest end of each step, counted from the start of the plan.
    fn end_times(&self, mut duration_of: impl FnMut(usize) -> Duration) -> Vec<Duration> {
        let mut ends = vec![Duration::ZERO; self.order.len()];
        for index in &self.order {
            let start = self.dependencies[*index].iter().map(|before| ends[*before]).max().unwrap_or_default();
            let took = if self.excluded[*index] { Duration::ZERO } else { duration_of(*index) };
            ends[*index] = start.saturating_add(took);
        }
        ends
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
    let index: Option<BTreeMap<&StepName, &Step>> =
        (plan.steps.len() > MAX_SCANNED_STEPS).then(|| plan.steps.iter().map(|step| (&step.name, step)).collect());
    let mut visited = BTreeSet::new();
    let mut unvisited_dependencies = |name: &StepName| -> Vec<&'a StepName> {
        let step = index.as_ref().map_or_else(|| plan.step(name), |index| index.get(name).copied());
        step.into_iter().flat_map(|step| &step.after).filter(|name| visited.insert(*name)).collect()
    };
    let mut found = unvisited_dependencies(step);
    let mut next = 0;
    while let Some(&name) = found.get(next) {
        found.extend(unvisited_dependencies(name));
        next += 1;
    }
    found
}
