//! Checks the steps of a plan against their targets, within limits on concurrency and time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{FutureExt, StreamExt};

use super::applicable::{PlanRole, drop_other_rules, excuse_optional_parts, is_in_outage};
use super::certificates::Certificates;
use super::differences::{RollingChanges, compare_releases};
use super::inputs::ReadinessConfig;
use super::peer_certificates::PeerCertificates;
use super::precheck::PlannedRun;
use super::recovery_time::with_newest_time;
use super::status_checks::{check_probe, status_findings};
use super::summary::StatusSummary;
use super::targets::compare_targets;
use super::{accepted, database_record, dependencies, keys, named_hosts};
use crate::config::expand::moves_database_record;
use kernel::model::{
    ActionSpec, Arguments, Aspect, DependencyLocation, Epoch, Finding, HumanDuration, Mode, Plan, PlanName,
    PlanReadiness, ProbeName, Readiness, Reference, RegionName, RunKind, Step, StepCheck, StepGuard, StepName,
    StepReadiness, WallTime, Work,
};
use kernel::plan::ancestors;
use kernel::report::readiness::{
    LagHistory, PlanDependency, combine, defer_created_resources, drift, is_dispensable, lost_regions,
    prove_independence,
};
use kernel::report::view::StatusView;
use kernel::run::parameters::bind_parameters;
use providers::aws::iam::simulate;
use providers::kubernetes::{KubernetesAction, access_review};
use providers::registry::actions::is_regional;
use providers::registry::{StepAction, touches};
use providers::sdk::action::autoscaler::would_change_limits;
use providers::sdk::clients::Clients;
use providers::sdk::readiness::database::Question;
use providers::sdk::readiness::{AFFECTS, COMPARED, PROVED_BY};
use providers::sdk::traits::{ActionContext, Authority, Denied, ReadyContext, ReadyLimits};
use providers::{ActionConfig, Requirements};

/// Number of steps checked concurrently in the background.
const BACKGROUND_CONCURRENCY: usize = 2;
/// Number of steps checked concurrently while a caller waits.
const PRECHECK_CONCURRENCY: usize = 16;

/// Denies every permit, as a second barrier in case an action tries to change something during a check.
struct DenyAll;

impl Authority for DenyAll {
    fn permit(&self, _: Epoch) -> Result<(), Denied> {
        Err(Denied::StoreInDoubt("this is a readiness check, which changes nothing".into()))
    }
}

/// Checks the readiness of plans.
pub struct Evaluator {
    clients: Arc<Clients>,
    certificates: Certificates,
    rolling_changes: RollingChanges,
}

impl Evaluator {
    /// Creates an evaluator that uses these clients and the certificates that other vantages have presented.
    pub fn new(clients: Arc<Clients>, presented: PeerCertificates) -> Self {
        Self { clients, certificates: Certificates::new(presented), rolling_changes: RollingChanges::default() }
    }

    /// Checks a plan. `status` and `lags` carry the results of the daemon's probes. Without them, the checks that
    /// depend on probes are skipped.
    pub async fn evaluate(
        &self,
        config: &ReadinessConfig,
        plan: &Plan,
        at: WallTime,
        status: Option<&StatusView>,
        lags: &BTreeMap<ProbeName, LagHistory>,
        last_good: Option<&PlanReadiness>,
    ) -> PlanReadiness {
        let summary = status.map(|status| StatusSummary::new(config, status)).unwrap_or_default();
        self.evaluate_summarized(config, plan, at, (status, &summary), lags, last_good).await
    }

    /// Like [`Self::evaluate`], with a summary of the status that several plans share.
    pub(crate) async fn evaluate_summarized(
        &self,
        config: &ReadinessConfig,
        plan: &Plan,
        at: WallTime,
        (status, summary): (Option<&StatusView>, &StatusSummary),
        lags: &BTreeMap<ProbeName, LagHistory>,
        last_good: Option<&PlanReadiness>,
    ) -> PlanReadiness {
        let started = Instant::now();
        let purpose = PlanRole::for_plan(config, plan, status, summary);
        // These plans start without arguments, and a step that refers to a parameter could not be checked otherwise.
        let bound = (purpose == PlanRole::OtherRoles).then(|| plan.bind(&Arguments::new()).ok()).flatten();
        let checked_steps = bound.as_ref().unwrap_or(plan).steps.iter();
        let checks: Vec<_> =
            checked_steps.map(|step| self.check_step(config, &plan.name, step, status).boxed()).collect();
        let mut steps: Vec<StepReadiness> =
            futures::stream::iter(checks).buffered(BACKGROUND_CONCURRENCY).collect().await;
        defer_created_resources(plan, &mut steps);
        excuse_suspended_controllers(plan, &mut steps);
        drop_other_rules(config, plan, &mut steps);
        excuse_optional_parts(plan, &mut steps);
        let is_alert_only = |status: &StatusView| {
            config.scenarios_naming(&plan.name).all(|scenario| scenario.mode.max(status.mode) == Mode::AlertOnly)
        };
        if status.is_some_and(is_alert_only) && config.scenarios_naming(&plan.name).next().is_some() {
            accepted::postpone_read_only(&mut steps);
        }
        compare_targets(config, plan, status, &mut steps);
        let mut scenarios =
            config.scenarios_naming(&plan.name).filter(|scenario| scenario.plan.as_ref() == Some(&plan.name));
        if status.is_some_and(|status| scenarios.any(|scenario| is_in_outage(status, scenario))) {
            kernel::report::readiness::discount_outage_findings(plan, &mut steps);
            drop_unanswered_questions(&mut steps);
        } else if purpose == PlanRole::Failover {
            compare_releases(config, plan, status, &self.clients, &mut steps).await;
        }
        self.rolling_changes.hold_back(&plan.name, &mut steps, started);
        let was_checked = steps.iter().any(|step| !step.looked.findings().is_empty());
        purpose.defer(plan, &mut steps);
        let is_deferred = was_checked && steps.iter().all(|step| step.looked.findings().is_empty());
        let (lost_regions, proof) = self.prove(config, plan, purpose).await;
        let mut readiness = PlanReadiness {
            plan: plan.name.clone(),
            hash: plan.hash(),
            at,
            took: HumanDuration::ZERO,
            verdict: Readiness::Ready,
            steps,
            general: self.certificates.check(config, ready_limits(config).certificate_left).await,
            lost: lost_regions,
            proof,
            last_good: last_good.map(|last_good| last_good.at),
            drift: Vec::new(),
        };
        readiness.general.extend(status.map(|status| status_findings(config, plan, status, lags)).unwrap_or_default());
        readiness.general.extend(summary.expiring.iter().cloned());
        if let Some(problem) = config.misrouted.get(&plan.name) {
            readiness.general.push(Finding::not_ready("traffic", Aspect::Matches, problem));
        }
        if is_deferred {
            readiness.general.push(Finding::ready("its steps, which are checked when it is needed", Aspect::Exists));
        }
        readiness.verdict = combine(readiness.findings());
        readiness.drift = last_good.map(|last_good| drift(&readiness, last_good)).unwrap_or_default();
        readiness.took = HumanDuration(started.elapsed());
        readiness
    }

    /// Returns the obstacles that would stop a run started now, as far as they show before its first change. Checks
    /// that miss the deadline pass, and the engine validates the parameters.
    pub async fn precheck(
        &self,
        config: &ReadinessConfig,
        (plan, parameters): (&PlanName, &Arguments),
        kind: RunKind,
        deadline: Instant,
    ) -> Vec<String> {
        self.obstacles(config, &PlannedRun::new(plan, parameters, kind), deadline).await
    }

    /// Returns the obstacles for the run that a command would start.
    pub(crate) async fn obstacles(&self, config: &ReadinessConfig, run: &PlannedRun, deadline: Instant) -> Vec<String> {
        let (parameters, kind) = (&run.parameters, run.kind);
        let configured = config.plans.iter().find(|configured| configured.name == run.plan);
        let Some(plan) = &configured
            .and_then(|plan| bind_parameters(plan, parameters, &providers::registry::action_facts(&self.clients)).ok())
        else {
            return Vec::new();
        };
        let is_in_run = |step: &&Step| step.terms.only_in.is_none_or(|only| only == kind) && !is_dispensable(step);
        let checks = plan.steps.iter().filter(is_in_run).map(|step| async move {
            tokio::time::timeout_at(deadline.into(), self.check_step(config, &plan.name, step, None)).await.ok()
        });
        let checks: Vec<_> = checks.map(FutureExt::boxed).collect();
        let results = futures::stream::iter(checks).buffered(PRECHECK_CONCURRENCY);
        let mut results: Vec<StepReadiness> = results.filter_map(std::future::ready).collect().await;
        defer_created_resources(plan, &mut results);
        let touched = |step: &Step| {
            let spec = step.work.action();
            spec.map(|spec| touches(spec, &plan.parameters)).unwrap_or_default()
        };
        // The current state says nothing about a step if an earlier step changes the same resource.
        let is_changed_before = |step: &Step| {
            let (earlier, resources) = (ancestors(plan, &step.name), touched(step));
            let mut earlier = plan.steps.iter().filter(|other| earlier.contains(&other.name));
            earlier.any(|other| touched(other).iter().any(|theirs| resources.iter().any(|ours| ours.overlaps(theirs))))
        };
        // The same holds for a step that an earlier one may cause to be skipped.
        let is_certain = |step: &Step| step.terms.when.iter().all(|guard| guard.decided_by().is_none());
        let is_relevant = |result: &&StepReadiness| {
            let step = plan.step(&result.step);
            step.is_some_and(|step| is_certain(step) && !is_changed_before(step))
        };
        let messages = results.iter().filter(is_relevant).flat_map(|result| {
            let step = plan.step(&result.step);
            let findings = result.looked.findings().iter();
            let findings = findings.filter(move |finding| !step.is_some_and(|step| run.tolerates(step, finding)));
            let findings = findings.filter(move |finding| match finding.verdict {
                Readiness::NotReady { .. } => true,
                Readiness::Unknown { .. } => {
                    finding.aspect == Aspect::Exists && step.is_some_and(|step| run.needs_response(step))
                }
                _ => false,
            });
            findings.map(|finding| format!("{}: {}", result.step, finding.verdict.reason()))
        });
        let is_unanswered =
            |step: &&Step| run.needs_response(step) && results.iter().all(|result| result.step != step.name);
        let unanswered = plan.steps.iter().filter(is_in_run).filter(is_unanswered);
        messages.chain(unanswered.map(|step| format!("{}: its target did not respond in time", step.name))).collect()
    }

    /// Compares the sides of these steps afresh, and returns the differences after which clients would fail. Returns
    /// `None` if one of them could not compare its sides.
    pub(crate) async fn harms(&self, config: &ReadinessConfig, plan: &Plan, steps: &[StepName]) -> Option<Vec<String>> {
        let bound = plan.bind(&Arguments::new()).ok();
        let plan = bound.as_ref().unwrap_or(plan);
        let compared = plan.steps.iter().filter(|step| steps.contains(&step.name));
        let checks: Vec<_> = compared.map(|step| self.check_step(config, &plan.name, step, None).boxed()).collect();
        let mut results = futures::future::join_all(checks).await;
        excuse_optional_parts(plan, &mut results);
        compare_releases(config, plan, None, &self.clients, &mut results).await;
        let findings = results.iter().flat_map(|result| result.looked.findings());
        let harms = findings.filter(|finding| finding.seen.contains_key(AFFECTS));
        let harms: Vec<_> = harms.map(|finding| format!("{}: {}", finding.subject, finding.verdict.reason())).collect();
        let has_compared =
            |result: &StepReadiness| result.looked.findings().iter().any(|own| own.measured.contains_key(COMPARED));
        (!harms.is_empty() || results.iter().all(has_compared)).then_some(harms)
    }

    async fn check_step(
        &self,
        config: &ReadinessConfig,
        plan: &PlanName,
        step: &Step,
        status: Option<&StatusView>,
    ) -> StepReadiness {
        let result = match &step.work {
            Work::VerifyProbe { probe, .. } => check_probe(probe, status),
            Work::Action(written) => {
                let newest = with_newest_time(written);
                let spec = newest.as_ref().unwrap_or(written);
                match deferral_reason(step, spec) {
                    Some(result) => result,
                    None => self.check_action(config, plan, step, spec).await,
                }
            }
            Work::Wait { .. } | Work::Approval { .. } | Work::Gather { .. } | Work::Task { .. } => StepCheck::Own,
        };
        StepReadiness { step: step.name.clone(), kind: step.work.kind(), looked: result }
    }

    async fn check_action(
        &self,
        config: &ReadinessConfig,
        plan: &PlanName,
        step: &Step,
        spec: &ActionSpec,
    ) -> StepCheck {
        let subject = step.label().unwrap_or_else(|| spec.target.clone());
        let action = match providers::registry::build(spec, &self.clients) {
            Ok(action) => action,
            Err(error) => {
                return StepCheck::Found(vec![Finding::not_ready(&subject, Aspect::Matches, error.to_string())]);
            }
        };
        let timeout = config.table.step_timeout.get();
        let deadline = Instant::now() + timeout;
        let mut limits = ready_limits(config);
        if moves_database_record(step.name.as_str()) {
            // They are the application's. The database has a probe of its own.
            limits.ports.clear();
        }
        let ready_context = ReadyContext {
            context: ActionContext {
                run: None,
                step: step.name.clone(),
                epoch: Epoch(0),
                attempt: 1,
                deadline,
                authority: Arc::new(DenyAll),
            },
            subject: subject.clone(),
            limits,
        };
        let permission_deadline = deadline.checked_sub(timeout / 20).unwrap_or(deadline);
        let needs = StepAction::from_spec(spec).map(|action| action.needs()).unwrap_or_default();
        let checks = async {
            let (mut findings, permitted) = tokio::join!(
                action.ready(&ready_context),
                self.check_permissions(config, spec, &needs, permission_deadline)
            );
            findings.extend(permitted);
            if findings.iter().any(would_change_limits) {
                // Also check the permissions that are optional as long as the limits fit.
                let mut optional = needs.clone();
                optional.aws.iter_mut().for_each(|need| need.dispensable = !need.dispensable);
                // A Kubernetes step checks its own permission for the autoscaler that it found.
                optional.kubernetes.clear();
                findings.extend(self.check_permissions(config, spec, &optional, permission_deadline).await);
            }
            if config.table.iam_simulation {
                findings
                    .extend(keys::check_permissions(spec, &needs, &findings, &self.clients, permission_deadline).await);
            }
            let located = findings.into_iter().map(|finding| named_hosts::locate(config, plan, finding));
            let judged = located.map(|finding| database_record::judge(config, plan, &step.name, finding));
            let service = config.service_of(plan);
            judged.map(|finding| accepted::apply(finding, service, &config.table.accepts)).collect::<Vec<_>>()
        };
        let Ok(findings) = tokio::time::timeout_at(deadline.into(), checks).await else {
            let reason = format!("no answer within {}", config.table.step_timeout);
            return StepCheck::Found(vec![Finding::unknown(&subject, Aspect::Exists, reason)]);
        };

        if findings.is_empty() {
            return StepCheck::Later { why: "it cannot be checked before the run".into() };
        }
        StepCheck::Found(findings)
    }

    async fn check_permissions(
        &self,
        config: &ReadinessConfig,
        spec: &ActionSpec,
        needs: &Requirements,
        deadline: Instant,
    ) -> Vec<Finding> {
        let aws_needs = if config.table.iam_simulation { needs.aws.clone() } else { Vec::new() };
        let (iam_findings, kubernetes_findings) = tokio::join!(
            simulate::check_permissions(spec, aws_needs, &self.clients, deadline),
            access_review::check_permissions(&needs.kubernetes, &self.clients, deadline)
        );
        let mark = |finding: Finding, judge: &str| match finding.verdict {
            Readiness::Ready => finding.with_measurement(PROVED_BY, judge),
            Readiness::NotReady { .. } | Readiness::Unknown { .. } => finding,
        };
        let simulated = iam_findings.into_iter().map(|finding| mark(finding, "IAM's simulator"));
        simulated.chain(kubernetes_findings.into_iter().map(|finding| mark(finding, "an access review"))).collect()
    }

    /// Returns the regions whose loss the plan must survive, and the findings on its dependencies.
    async fn prove(&self, config: &ReadinessConfig, plan: &Plan, purpose: PlanRole) -> (Vec<RegionName>, Vec<Finding>) {
        let loss = config.loss_for(&plan.name);
        let mut lost = match loss {
            Some(loss) => vec![loss.region.clone()],
            None if purpose.must_survive_region() => lost_regions(plan, &config.primaries, is_regional),
            None => return (Vec::new(), Vec::new()),
        };
        let is_exempt = loss.is_some_and(|loss| !loss.must_spare_daemon);
        let host = if is_exempt { &DependencyLocation::Anywhere } else { &config.here };
        let needs = self.collect_dependencies(config, plan).await;
        if loss.is_none() {
            lost.retain(|region| {
                !purpose.repairs_in(region, plan, &needs) && !config.is_for_partial_outage(plan, region)
            });
        }
        let mut proof = prove_independence(&needs, &lost, host, &config.table.accepts);
        if is_exempt && matches!(&config.here, DependencyLocation::Region(here) if lost.contains(here)) {
            let note = "it runs in that region, so only a daemon elsewhere can act if the whole region is lost";
            proof.push(Finding::ready("this daemon", Aspect::Independent).with("may be lost", note));
        }
        (lost, proof)
    }

    /// Returns the dependencies of the plan and of the daemon.
    async fn collect_dependencies(&self, config: &ReadinessConfig, plan: &Plan) -> Vec<PlanDependency> {
        let mut needs: Vec<PlanDependency> = config
            .own
            .iter()
            .map(|dependency| PlanDependency { step: None, dependency: dependency.clone(), dispensable: false })
            .collect();
        for step in &plan.steps {
            let Some(spec) = step.work.action() else { continue };
            let timeout = config.table.step_timeout.get();
            let step_dependencies = tokio::time::timeout(timeout, dependencies::step_dependencies(spec, &self.clients))
                .await
                .unwrap_or_default();
            needs.extend(step_dependencies.into_iter().map(|dependency| PlanDependency {
                step: Some(step.name.clone()),
                dependency: config.with_location(dependency),
                dispensable: is_dispensable(step),
            }));
        }
        needs
    }
}

/// Drops the questions without an answer. In an outage, the primary cannot be compared with its standby.
fn drop_unanswered_questions(steps: &mut [StepReadiness]) {
    for step in steps {
        if let StepCheck::Found(findings) = &mut step.looked {
            findings.retain(|finding| {
                Question::of(finding).is_none() || !matches!(finding.verdict, Readiness::Unknown { .. })
            });
        }
    }
}

/// Drops findings about Argo CD and Flux, which revert nothing once an earlier step has suspended them.
fn excuse_suspended_controllers(plan: &Plan, steps: &mut [StepReadiness]) {
    for earlier in &plan.steps {
        let action = earlier.work.action().map(ActionConfig::from_spec);
        let Some(Ok(ActionConfig::Kubernetes(KubernetesAction::Suspend(suspended)))) = action else { continue };
        for step in steps.iter_mut().filter(|step| ancestors(plan, &step.step).contains(&earlier.name)) {
            if let StepCheck::Found(findings) = &mut step.looked {
                findings.retain(|finding| finding.aspect != Aspect::Serves || !suspended.is_subject(&finding.subject));
            }
        }
    }
}

fn ready_limits(config: &ReadinessConfig) -> ReadyLimits {
    ReadyLimits {
        certificate_left: Duration::from_secs(u64::from(config.table.certificate_days) * 86_400),
        backup_age: config.table.backup_age.get(),
        ports: config.table.ports.clone(),
    }
}

/// Returns the reason if a step cannot be checked before the run.
fn deferral_reason(step: &Step, spec: &ActionSpec) -> Option<StepCheck> {
    let is_skipped = |guard: &&StepGuard| match guard {
        StepGuard::Parameter { value, is: allowed, .. } => {
            Reference::from_value(value).is_none() && !allowed.contains(value)
        }
        StepGuard::Step { .. } | StepGuard::Holds(_) => false,
    };
    if let Some(guard) = step.terms.when.iter().find(is_skipped) {
        return Some(StepCheck::LeftOut { why: format!("{guard} is not met") });
    }
    let unresolved: Vec<String> =
        Reference::find_all(&spec.params).iter().map(|(_, unresolved)| unresolved.to_string()).collect();
    (!unresolved.is_empty()).then(|| StepCheck::Later { why: format!("works on {}", unresolved.join(", ")) })
}
