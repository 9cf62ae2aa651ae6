//! `failoverd plan`: a dry run in which every step observes its target and nothing is changed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;

use crate::cli::context::{Context, load_with_roles, now};
use crate::cli::exit::{Exit, Failure, not_found, print, print_json};
use crate::cli::options::Global;
use crate::cli::progress::progress_bar;
use crate::cli::render::Style;
use crate::cli::render::setup::plan::{DryRun, DryStep, StepObservation, render_plan};
use crate::cli::service_names::plan_named;
use crate::config::Loaded;
use crate::readiness::{Evaluator, PeerCertificates, ReadinessConfig};
use kernel::journal::evidence::Budget;
use kernel::model::{
    Arguments, Epoch, Observed, Plan, PlanHash, PlanName, Readiness, Reference, Settings, Step, StepGuard, StepName,
    Work,
};
use kernel::plan::{ancestors_by_distance, critical_path, topological_order};
use kernel::run::parameters::bind_parameters;
use providers::sdk::clients::Clients;
use providers::sdk::traits::{ActionContext, Authority, Denied};

/// Maximum number of steps that observe concurrently.
const MAX_CONCURRENT_STEPS: usize = 16;

/// Maximum number of plans that an error message lists.
const MAX_LISTED_PLANS: usize = 20;

/// Timeout for fetching measured durations from the daemon, which are optional.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(3);

/// An authority that denies every change, as a second safeguard in case an action tries to write while observing.
struct DenyAll;

impl Authority for DenyAll {
    fn permit(&self, _: Epoch) -> Result<(), Denied> {
        Err(Denied::StoreInDoubt("this is a dry run, which changes nothing".into()))
    }
}

/// Runs `failoverd plan [NAME]`.
///
/// # Errors
/// Returns a [`Failure`], with exit code 1 if a step would block a run.
pub async fn plan(
    global: &Global,
    name: Option<&str>,
    timeout: Duration,
    set: &[(String, String)],
) -> Result<(), Failure> {
    let loaded = load_with_roles(global).await?;
    let name = plan_named(global, &loaded.settings, name).await;
    DryRunner::new(global, &loaded, timeout).await.run(name.as_ref().map(PlanName::as_str), set).await
}

/// Dry-runs plans of one configuration, with one set of clients.
pub(crate) struct DryRunner<'a> {
    global: &'a Global,
    settings: &'a Settings,
    clients: Arc<Clients>,
    timeout: Duration,
    measured: BTreeMap<PlanName, Vec<Budget>>,
    /// The daemon's last verdict on each plan.
    verdicts: BTreeMap<PlanHash, Readiness>,
    readiness: ReadinessConfig,
}

impl<'a> DryRunner<'a> {
    pub(crate) async fn new(global: &'a Global, loaded: &'a Loaded, timeout: Duration) -> Self {
        let mut measured = BTreeMap::<_, Vec<_>>::new();
        for budget in fetch_measured_budgets(global).await {
            measured.entry(budget.plan.clone()).or_default().push(budget);
        }
        let (verdicts, readiness) = (fetch_verdicts(global).await, ReadinessConfig::from_config(loaded));
        let clients = Arc::new(loaded.file.clients());
        Self { global, settings: &loaded.settings, clients, timeout, measured, verdicts, readiness }
    }

    /// Returns what `failoverd readiness` says of a plan: the daemon's verdict, or else that of a check from here.
    async fn verdict(&self, configured: &Plan, bound: &Plan) -> Readiness {
        if let Some(verdict) = self.verdicts.get(&configured.hash()) {
            return verdict.clone();
        }
        let (evaluator, lags) =
            (Evaluator::new(Arc::clone(&self.clients), PeerCertificates::default()), BTreeMap::new());
        let check = evaluator.evaluate(&self.readiness, bound, now(), None, &lags, None);
        let timed_out = |_| Readiness::Unknown { reason: "it was not checked in time".into() };
        tokio::time::timeout(self.timeout, check).await.map_or_else(timed_out, |checked| checked.verdict)
    }

    /// Prints the dry run of a plan. Fails if a step would block a run.
    pub(crate) async fn run(&self, name: Option<&str>, set: &[(String, String)]) -> Result<(), Failure> {
        let configured = select_plan(self.settings, name)?;
        let plan = &plan_with_values(configured, set, &self.clients)?;
        let mut observations = observe_all(&self.clients, plan, self.timeout, self.global.json).await;
        mark_not_yet_possible(plan, &mut observations);
        let mut dry_run = assemble(self.settings, plan, observations);
        dry_run.measured = self.measured.get(&dry_run.plan).cloned().unwrap_or_default();
        let is_blocked = dry_run.steps.iter().any(|step| step.look.is_blocking());
        if !is_blocked {
            dry_run.readiness = Some(self.verdict(configured, plan).await);
        }
        if self.global.json {
            print_json(&dry_run)?;
        } else {
            print(&render_plan(&dry_run, &Style::detect()))?;
        }
        if is_blocked {
            return Err(Failure::silent(Exit::Failed));
        }
        Ok(())
    }
}

fn select_plan<'a>(settings: &'a Settings, name: Option<&str>) -> Result<&'a Plan, Failure> {
    let names = || settings.plans.iter().map(|plan| plan.name.as_str());
    match (name, settings.plans.as_slice()) {
        (Some(name), _) => settings.plan(&name.into()).ok_or_else(|| not_found("plan", name, names())),
        (None, [plan]) => Ok(plan),
        (None, []) => Err(Failure::new(Exit::Failed, "not_found", "the configuration has no plan")),
        (None, _) => Err(Failure::usage(format!(
            "there is more than one plan; name one of: {}",
            names().take(MAX_LISTED_PLANS).collect::<Vec<_>>().join(", ")
        ))),
    }
}

/// Binds the given parameter values. If none are given, a plan with missing values is still shown and the steps that
/// need them are not observed. Invalid given values are an error.
fn plan_with_values(plan: &Plan, set: &[(String, String)], clients: &Arc<Clients>) -> Result<Plan, Failure> {
    let values: Arguments = set.iter().map(|(name, value)| (name.clone(), value.as_str().into())).collect();
    match bind_parameters(plan, &values, &providers::registry::action_facts(clients)) {
        Ok(plan) => Ok(plan),
        Err(_) if set.is_empty() => Ok(plan.clone()),
        Err(reason) => Err(Failure::usage(reason)),
    }
}

async fn observe_all(
    clients: &Arc<Clients>,
    plan: &Plan,
    timeout: Duration,
    quiet: bool,
) -> BTreeMap<StepName, StepObservation> {
    let template = "{spinner} checked {pos} of {len} steps, {elapsed}; waiting for {wide_msg}";
    let spinner = progress_bar(quiet, Some(plan.steps.len()), template);
    let deadline = Instant::now() + timeout;
    let mut pending = futures::stream::iter(&plan.steps)
        .map(|step| async { (step.name.clone(), observe_step(step, clients, deadline).await) })
        .buffer_unordered(MAX_CONCURRENT_STEPS);
    let mut observations = BTreeMap::new();
    while let Some((step, observation)) = pending.next().await {
        observations.insert(step, observation);
        let remaining: Vec<&str> = plan
            .steps
            .iter()
            .filter(|step| !observations.contains_key(&step.name))
            .map(|step| step.name.as_str())
            .collect();
        spinner.inc(1);
        spinner.set_message(remaining.join(", "));
    }
    spinner.finish_and_clear();
    observations
}

async fn observe_step(step: &Step, clients: &Arc<Clients>, deadline: Instant) -> StepObservation {
    let is_unmet = |guard: &&StepGuard| match guard {
        StepGuard::Parameter { value, is, .. } => Reference::from_value(value).is_none() && !is.contains(value),
        StepGuard::Step { .. } | StepGuard::Holds(_) => false,
    };
    if let Some(guard) = step.terms.when.iter().find(is_unmet) {
        return StepObservation::LeftOut { why: format!("{guard} is not met") };
    }
    let Some(spec) = step.work.action() else { return StepObservation::ByDaemon };
    let unresolved: Vec<String> =
        Reference::find_all(&spec.params).iter().map(|(_, unresolved)| unresolved.to_string()).collect();
    if !unresolved.is_empty() {
        return StepObservation::Later { values: unresolved.join(", ") };
    }
    let action = match providers::registry::build(spec, clients) {
        Ok(action) => action,
        Err(error) => return StepObservation::Broken { reason: error.to_string() },
    };
    let context = ActionContext {
        run: None,
        step: step.name.clone(),
        epoch: Epoch(0),
        attempt: 1,
        deadline,
        authority: Arc::new(DenyAll),
    };
    match tokio::time::timeout_at(deadline.into(), action.observe(&context)).await {
        Ok(observed) => StepObservation::Observed(observed),
        Err(_) => StepObservation::TimedOut,
    }
}

/// Describes in one line what a step changes or waits for.
fn describe_target(step: &Step) -> String {
    match &step.work {
        Work::Gather { .. } if !step.terms.roles.assigns.is_empty() => step.terms.roles.describe(),
        Work::Action(spec) => step.label().unwrap_or_else(|| spec.target.clone()),
        Work::Wait { duration } => duration.to_string(),
        Work::Approval { message } | Work::Task { message, .. } => message.clone(),
        Work::Gather { of, .. } if of.is_empty() => "evaluates its condition for the steps that follow".into(),
        Work::Gather { of, minimum: 0 } if of.len() == 1 => "1 step".into(),
        Work::Gather { of, minimum: 0 } => format!("{} steps", of.len()),
        Work::Gather { of, minimum } => format!("{minimum} of {} steps", of.len()),
        Work::VerifyProbe { probe, hold } => format!("{probe} is up for {hold}"),
    }
}

/// Marks impossible steps as not yet possible if an earlier step creates resources, or if the step is conditional on
/// another step's result and may be skipped.
fn mark_not_yet_possible(plan: &Plan, observations: &mut BTreeMap<StepName, StepObservation>) {
    let creator = |name: &StepName| {
        let step = plan.steps.iter().find(|step| step.name == *name)?;
        let not_there_yet = !matches!(observations.get(name), Some(StepObservation::Observed(Observed::Done { .. })));
        (step.work.action().is_some_and(|spec| spec.makes) && not_there_yet).then(|| name.clone())
    };
    let makers: BTreeMap<StepName, StepName> = plan
        .steps
        .iter()
        .filter(|step| {
            matches!(observations.get(&step.name), Some(StepObservation::Observed(Observed::Impossible { .. })))
        })
        .filter_map(|step| {
            let decides = step.terms.when.iter().find_map(|guard| guard.decided_by().cloned());
            let maker = decides.or_else(|| ancestors_by_distance(plan, &step.name).into_iter().find_map(creator))?;
            Some((step.name.clone(), maker))
        })
        .collect();
    for (step, by) in makers {
        if let Some(StepObservation::Observed(Observed::Impossible { reason })) = observations.remove(&step) {
            observations.insert(step, StepObservation::NotYet { by, reason });
        }
    }
}

/// Assigns the steps to levels and marks the critical path.
fn assemble(settings: &Settings, plan: &Plan, mut observations: BTreeMap<StepName, StepObservation>) -> DryRun {
    let path = critical_path(plan, |step| step.estimate.get());
    let order = topological_order(plan).unwrap_or_else(|_| (0..plan.steps.len()).collect());
    let mut levels: BTreeMap<&StepName, usize> = BTreeMap::new();
    for index in order {
        let step = &plan.steps[index];
        let previous_level = step.after.iter().filter_map(|name| levels.get(name)).max().copied().unwrap_or(0);
        levels.insert(&step.name, previous_level + 1);
    }
    let mut steps: Vec<DryStep> = plan
        .steps
        .iter()
        .map(|step| DryStep {
            name: step.name.clone(),
            kind: step.work.kind().to_string(),
            target: describe_target(step),
            after: step.after.clone(),
            level: levels.get(&step.name).copied().unwrap_or(1),
            post_recovery: step.terms.post_recovery,
            critical: path.steps.contains(&step.name),
            estimate: step.estimate,
            look: observations.remove(&step.name).unwrap_or(StepObservation::TimedOut),
        })
        .collect();
    // The sort is stable, so steps within a level keep their order from the file.
    steps.sort_by_key(|step| (step.post_recovery, step.level));
    let scenarios = settings.scenarios.iter().filter(|scenario| scenario.plan.as_ref() == Some(&plan.name));
    DryRun {
        plan: plan.name.clone(),
        hash: plan.hash(),
        budget: path.total.into(),
        scenarios: scenarios.map(|scenario| (scenario.name.clone(), scenario.rto)).collect(),
        point_of_no_return: plan.point_of_no_return.clone(),
        steps,
        measured: Vec::new(),
        readiness: None,
    }
}

/// Returns the measured budgets, or nothing if the daemon is unreachable or has none.
async fn fetch_measured_budgets(global: &Global) -> Vec<Budget> {
    let Ok(context) = Context::new(global) else { return Vec::new() };
    let response = tokio::time::timeout(EVIDENCE_TIMEOUT, context.client.evidence()).await;
    let budgets = response.ok().and_then(Result::ok).map(|view| view.budgets).unwrap_or_default();
    budgets.into_iter().filter(Budget::is_measured).collect()
}

/// Returns the daemon's readiness verdicts, or nothing if it is unreachable.
async fn fetch_verdicts(global: &Global) -> BTreeMap<PlanHash, Readiness> {
    let Ok(context) = Context::new(global) else { return BTreeMap::new() };
    let response = tokio::time::timeout(EVIDENCE_TIMEOUT, context.client.readiness()).await;
    let plans = response.ok().and_then(Result::ok).map(|view| view.plans).unwrap_or_default();
    plans.into_iter().map(|plan| (plan.hash, plan.verdict)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{LoadOptions, load};
    use kernel::model::StepEndKind;

    fn example() -> Loaded {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/config/examples/minimal.toml");
        load(&LoadOptions::file_only(file)).expect("the example is good")
    }

    #[test]
    fn assigns_levels_and_marks_critical_path() {
        let loaded = example();
        let plan = select_plan(&loaded.settings, None).expect("only one");
        let dry_run = assemble(&loaded.settings, plan, BTreeMap::new());
        let level = |name: &str| dry_run.steps.iter().find(|step| step.name.as_str() == name).map(|step| step.level);
        assert_eq!(level("promote"), Some(1));
        assert_eq!(level("scale"), Some(1));
        assert!(level("route") > level("promote"));
        assert!(dry_run.steps.is_sorted_by_key(|step| step.level));
        assert!(dry_run.steps.iter().any(|step| step.critical) && dry_run.steps.iter().any(|step| !step.critical));
        assert_eq!(dry_run.scenarios.len(), 1);
    }

    #[test]
    fn selects_plan_by_name() {
        let loaded = example();
        assert!(select_plan(&loaded.settings, Some("regional-failover")).is_ok());
        let error = select_plan(&loaded.settings, Some("regional-failver")).expect_err("a slip");
        assert!(error.message.contains("did you mean `regional-failover`?"), "{}", error.message);
    }

    #[test]
    fn resource_created_by_earlier_step_is_not_missing() {
        let mut plan = example().settings.plans[0].clone();
        let impossible = || StepObservation::Observed(Observed::Impossible { reason: "not there".into() });
        let scale: StepName = "scale".into();
        let later =
            plan.steps.iter().find(|step| ancestors_by_distance(&plan, &step.name).contains(&&scale)).expect("one");
        let later = later.name.clone();
        let observations = || BTreeMap::from([(scale.clone(), impossible()), (later.clone(), impossible())]);
        let mut actual = observations();
        mark_not_yet_possible(&plan, &mut actual);
        assert_eq!(actual, observations(), "scaling makes nothing");
        let step = plan.steps.iter_mut().find(|step| step.name == scale).expect("it is there");
        let Work::Action(spec) = &mut step.work else { panic!("it is an action") };
        spec.makes = true;
        let mut actual = observations();
        mark_not_yet_possible(&plan, &mut actual);
        assert_eq!(actual[&later], StepObservation::NotYet { by: scale.clone(), reason: "not there".into() });
        assert_eq!(actual[&scale], impossible());
        let mut actual = observations();
        let done = StepObservation::Observed(Observed::Done { evidence: "there".into() });
        actual.insert(scale.clone(), done);
        mark_not_yet_possible(&plan, &mut actual);
        assert_eq!(actual[&later], impossible(), "it has made what it makes");
        let guard = StepGuard::Step { step: scale.clone(), ended: StepEndKind::Failed };
        plan.steps.iter_mut().find(|step| step.name == later).expect("it is there").terms.when.push(guard);
        mark_not_yet_possible(&plan, &mut actual);
        assert_eq!(
            actual[&later],
            StepObservation::NotYet { by: scale, reason: "not there".into() },
            "it may be left out"
        );
    }

    #[test]
    fn dry_run_authority_denies_changes() {
        assert!(DenyAll.permit(Epoch(7)).is_err());
    }
}
