//! Validates the plans and scenarios that change the roles of targets, and warns of addresses that a promotion
//! leaves stale.

use std::collections::{BTreeMap, BTreeSet};

use crate::config::expand::Roles;
use crate::config::raw::File;
use kernel::model::{
    ActionSpec, EffectKind, ExpectedState, Plan, Reference, ScenarioSettings, Settings, Step, Subject, TargetRole,
    Touch, Truth, Work,
};
use kernel::plan::ancestors;
use providers::registry::touches;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;

const USE_A_TARGET: &str = "describe the database in [targets], whose roles follow a promotion";

/// Applies all rules.
pub(in crate::config) fn validate(file: &File, settings: &Settings, roles: &Roles, report: &mut Report<'_>) {
    warn_of_stale_fences(settings, report);
    for plan in &settings.plans {
        warn_of_stale_file(plan, report);
        validate_parameters(plan, report);
        validate_verified_probes(plan, roles, report);
    }
    for scenario in &settings.scenarios {
        validate_scenario(scenario, settings, report);
    }
    if file.witnesses.is_empty() {
        return;
    }
    let changed: BTreeSet<&TargetRole> =
        settings.plans.iter().flat_map(|plan| &plan.steps).flat_map(assigned).collect();
    if let Some(probe) = roles.moving_probes.first() {
        report.warn_at_key(
            "witness_does_not_follow",
            &Path::from_keys(&["probes", probe.as_str()]),
            "witnesses keep probing the first region, so their votes stop when the service has moved",
            "use [members], which follow; or write a probe for each region, with `target = \"NAME@REGION\"`",
        );
    } else if let Some((probe, role)) = roles.probes.iter().find(|(_, role)| changed.contains(*role)) {
        report.warn_at_key(
            "witness_does_not_follow",
            &Path::from_keys(&["probes", probe.as_str()]),
            format!("witnesses keep probing the server that their file names, so their votes stop when {role} changes"),
            "use [members], which follow; or edit `servers` on the witnesses after each change",
        );
    }
}

/// Marks the exchanges of roles that a scenario must not reverse: its plan sends traffic to a fixed place, or its
/// condition can be met while the new primary is healthy.
pub(in crate::config) fn mark_one_way_steps(settings: &mut Settings, roles: &Roles) {
    let is_exchange = |step: &Step| step.terms.roles.moves_primary() && step.terms.roles.assigns.len() > 1;
    for plan in settings.plans.iter_mut().filter(|plan| plan.steps.iter().any(is_exchange)) {
        let has_fixed_route =
            actions(plan).any(|(step, spec)| spec.effect == EffectKind::Route && step.terms.roles.is_empty());
        let moved: BTreeSet<&TargetRole> = plan.steps.iter().flat_map(assigned).collect();
        let mut evaluate = |subject: &Subject| {
            let follows = roles.probes.get(&subject.probe).is_some_and(|role| moved.contains(role));
            if follows && subject.is != ExpectedState::Up { Truth::False } else { Truth::True }
        };
        let mut scenarios = settings.scenarios.iter().filter(|scenario| scenario.plan.as_ref() == Some(&plan.name));
        if has_fixed_route || scenarios.any(|scenario| scenario.when.evaluate(&mut evaluate) == Truth::True) {
            plan.steps.iter_mut().filter(|step| is_exchange(step)).for_each(|step| step.terms.roles.one_way = true);
        }
    }
}

fn assigned(step: &Step) -> impl Iterator<Item = &TargetRole> {
    step.terms.roles.assigns.iter().map(|server| &server.role)
}

fn step_path(plan: &Plan, step: &Step) -> Path {
    Path::from_keys(&["plans", plan.name.as_str(), "steps", step.name.as_str()])
}

fn actions(plan: &Plan) -> impl Iterator<Item = (&Step, &ActionSpec)> {
    plan.steps.iter().filter_map(|step| Some((step, step.work.action()?)))
}

/// Validates that the host of a `switch` names a parameter of the plan.
fn validate_parameters(plan: &Plan, report: &mut Report<'_>) {
    for step in &plan.steps {
        for server in &step.terms.roles.assigns {
            let Some(Reference::Parameter(name)) = Reference::from_value(&server.address) else { continue };
            let names = || plan.parameters.iter().map(|parameter| parameter.name.as_str());
            if names().all(|known| known != name) {
                let (at, fix) =
                    (step_path(plan, step).key("switch").key("host"), suggest::fix(&name, "parameter", names()));
                report.error("unknown_name", &at, format!("the plan has no parameter `{name}`"), fix);
            }
        }
    }
}

/// Rejects a wait for a probe that follows a role only after the steps that wait for it.
fn validate_verified_probes(plan: &Plan, roles: &Roles, report: &mut Report<'_>) {
    for step in &plan.steps {
        let Work::VerifyProbe { probe, .. } = &step.work else { continue };
        let Some(role) = roles.probes.get(probe) else { continue };
        let before = ancestors(plan, &step.name);
        let is_changed = |other: &Step| before.contains(&other.name) && assigned(other).any(|changed| changed == role);
        let promotes = actions(plan).any(|(_, spec)| spec.effect == EffectKind::Promote);
        let guarded = actions(plan).find(|(other, spec)| {
            let is_guarded = matches!(spec.effect, EffectKind::Promote | EffectKind::Route)
                || (promotes && spec.effect == EffectKind::Call);
            is_guarded && !other.terms.post_recovery && ancestors(plan, &other.name).contains(&step.name)
        });
        if let Some((later, _)) = guarded
            && plan.steps.iter().any(is_changed)
        {
            report.error(
                "never_begins",
                &step_path(plan, step).key("verify"),
                format!(
                    "`{probe}` watches the former {role} until `{}` is done, which waits for this step",
                    later.name
                ),
                "check the new server with `postgres.verify_write` or a query, or verify the probe at the end",
            );
        }
    }
}

fn validate_scenario(scenario: &ScenarioSettings, settings: &Settings, report: &mut Report<'_>) {
    let plan = scenario.plan.as_ref().and_then(|plan| settings.plan(plan));
    let assigns = plan.into_iter().flat_map(|plan| &plan.steps).flat_map(|step| &step.terms.roles.assigns);
    let primaries: Vec<&TargetRole> = assigns.filter(|server| server.is_primary()).map(|server| &server.role).collect();
    let Some(primary) = primaries.first() else { return };
    let at = Path::from_keys(&["scenarios", scenario.name.as_str()]);
    if scenario.failback.is_some() {
        report.error(
            "no_way_back",
            &at.key("failback"),
            format!("{primary} follows the plan, so the scenario has no home to fail back to"),
            "leave it out, and move back with `failoverd execute PLAN --graceful`",
        );
    }
    let fence = scenario.fence_returned.as_ref().and_then(|plan| settings.plan(plan));
    let fences = fence.into_iter().flat_map(actions).filter(|(_, spec)| spec.effect == EffectKind::Fence);
    if let Some(used) = fences.flat_map(|(step, _)| &step.terms.roles.uses).find(|used| primaries.contains(&&used.role))
    {
        report.error(
            "fences_new_primary",
            &at.key("fence_returned"),
            format!("this plan fences {}, which is the promoted server by then", used.role),
            "fence the role that the scenario's plan promotes: the old primary has it afterwards",
        );
    }
}

/// The fences and the promotion of a plan that names its servers itself.
struct FixedFailover<'a> {
    plan: &'a Plan,
    fences: Vec<(&'a Step, BTreeSet<Touch>)>,
    promoted: BTreeSet<Touch>,
}

/// Warns of two plans that replace the same primary with different servers. After one of them, the other fences the
/// dead server and leaves the live one writable.
fn warn_of_stale_fences(settings: &Settings, report: &mut Report<'_>) {
    let scenarios = settings.scenarios.iter().filter(|scenario| scenario.regions.is_none());
    let names: BTreeSet<_> = scenarios.filter_map(|scenario| scenario.plan.as_ref()).collect();
    let mut by_service: BTreeMap<_, Vec<FixedFailover<'_>>> = BTreeMap::new();
    for plan in names.into_iter().filter_map(|name| settings.plan(name)) {
        for (_, promotion) in actions(plan).filter(|(step, _)| step.terms.roles.is_empty()) {
            let Some(service) = &promotion.service else { continue };
            let fences = actions(plan).filter(|(_, spec)| spec.effect == EffectKind::Fence);
            let fences = fences.map(|(step, spec)| (step, touches(spec, &plan.parameters))).collect::<Vec<_>>();
            if !fences.is_empty() {
                let promoted = touches(promotion, &plan.parameters);
                by_service.entry(service).or_default().push(FixedFailover { plan, fences, promoted });
            }
        }
    }
    for failovers in by_service.values() {
        // A plan that rewrites the file of an address leaves nothing stale.
        for first in failovers.iter().filter(|first| !has_action(first.plan, "address.set")) {
            for second in failovers.iter().filter(|second| first.promoted.is_disjoint(&second.promoted)) {
                let is_fenced = second.fences.iter().any(|(_, fenced)| !fenced.is_disjoint(&first.promoted));
                let is_same =
                    |fenced: &BTreeSet<Touch>| first.fences.iter().any(|(_, other)| !other.is_disjoint(fenced));
                if let Some((step, _)) = second.fences.iter().find(|(_, fenced)| !is_fenced && is_same(fenced)) {
                    let message = format!(
                        "once `{}` has run, this fences the former primary, and the promoted server stays writable",
                        first.plan.name
                    );
                    report.warn_at_key("stale_address", &step_path(second.plan, step), message, USE_A_TARGET);
                }
            }
        }
    }
}

fn has_action(plan: &Plan, kind: &str) -> bool {
    actions(plan).any(|(_, spec)| spec.kind.as_str() == kind)
}

/// Warns of a plan that reads its primary from a file, promotes another server, and leaves the file as it is.
fn warn_of_stale_file(plan: &Plan, report: &mut Report<'_>) {
    let promotion = actions(plan).find(|(_, spec)| spec.effect == EffectKind::Promote && !spec.in_place);
    if let Some((step, _)) = promotion
        && has_action(plan, "address.read")
        && !has_action(plan, "address.set")
    {
        let message = "after this promotion, the files that the plan reads still name the former primary";
        report.warn_at_key("stale_address", &step_path(plan, step), message, USE_A_TARGET);
    }
}
