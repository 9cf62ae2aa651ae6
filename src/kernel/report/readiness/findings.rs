//! Combines a plan's findings into a verdict, after adjusting those that do not count.

use std::collections::BTreeSet;

use crate::model::{
    AdjustmentKind, Aspect, EffectKind, Finding, OnError, Plan, PlanReadiness, Readiness, Step, StepCheck, StepName,
    StepReadiness, Work,
};
use crate::plan::ancestors;
use crate::report::view::VantageView;

/// Combines findings into one verdict. Any NotReady finding decides, then any Unknown one. An empty set of findings is
/// Unknown.
pub fn combine<'f>(findings: impl Iterator<Item = (Option<&'f StepName>, &'f Finding)>) -> Readiness {
    let (mut unknown, mut has_findings) = (None, false);
    for (step, finding) in findings {
        has_findings = true;
        let describe = |reason: &str| match step {
            Some(step) => format!("{step}: {}: {reason}", finding.subject),
            None => format!("{}: {reason}", finding.subject),
        };
        match &finding.verdict {
            Readiness::Ready => {}
            Readiness::NotReady { reason } => return Readiness::NotReady { reason: describe(reason) },
            Readiness::Unknown { reason } => {
                unknown.get_or_insert_with(|| describe(reason));
            }
        }
    }
    match unknown {
        Some(reason) => Readiness::Unknown { reason },
        None if has_findings => Readiness::Ready,
        None => Readiness::Unknown { reason: "there is nothing to check before the run".into() },
    }
}

/// Returns a finding if too few failure domains have a responding vantage to form a quorum. Otherwise this would only
/// be noticed in an outage, when no decision is made. A daemon that decides alone is exempt: its own votes are missing
/// only for seconds after a stall.
pub fn check_quorum(required: u32, vantages: &[VantageView]) -> Option<Finding> {
    let responding: BTreeSet<_> =
        vantages.iter().filter(|vantage| !vantage.silent).map(|vantage| &vantage.domain).collect();
    if required < 2 || responding.len() >= required as usize {
        return None;
    }
    let silent: Vec<_> =
        vantages.iter().filter(|vantage| vantage.silent).map(|vantage| vantage.name.to_string()).collect();
    let reason = format!(
        "{required} failure domains must agree, and {} respond; no response from: {}",
        responding.len(),
        if silent.is_empty() { "none".to_owned() } else { silent.join(", ") }
    );
    Some(Finding::not_ready("quorum", Aspect::Serves, reason))
}

/// Adjusts findings about missing resources that an earlier step may create.
///
/// Such a step is not ready but deferred until the run. The results of a program are unknown, so a resource that is
/// missing after one is Unknown.
pub fn defer_created_resources(plan: &Plan, steps: &mut [StepReadiness]) {
    for readiness in steps {
        let Some(step) = plan.step(&readiness.step) else { continue };
        let earlier_steps = ancestors(plan, &step.name);
        let find_creator = |is_certain: bool| {
            let candidates = plan.steps.iter().filter(|step| earlier_steps.contains(&step.name));
            let mut candidates = candidates.filter(|step| match &step.work {
                Work::Action(spec) => spec.makes && (spec.kind.as_str() != "exec.run") == is_certain,
                // An operator may create it.
                Work::Task { .. } => !is_certain,
                _ => false,
            });
            candidates.next().map(|step| step.name.clone())
        };
        let StepCheck::Found(findings) = &mut readiness.looked else { continue };
        let missing = |finding: &Finding| {
            finding.aspect == Aspect::Exists && matches!(finding.verdict, Readiness::NotReady { .. })
        };
        if !findings.iter().any(missing) {
            continue;
        }
        if let Some(creator) = find_creator(true) {
            let reason = format!("does not exist yet; {creator} creates it");
            findings.retain(|finding| !missing(finding));
            readiness.looked = StepCheck::Later { why: reason };
        } else if let Some(creator) = find_creator(false) {
            for finding in findings.iter_mut().filter(|finding| missing(finding)) {
                finding.leave_to_run(format!("{}; {creator} may bring it", finding.verdict.reason()));
            }
        }
    }
}

/// Discounts the findings that the outage itself causes. Unreachable steps on the lost side do not count if the run
/// continues without them. Neither does a replica's broken link to its dead primary, which is the reason to promote it.
pub fn discount_outage_findings(plan: &Plan, steps: &mut [StepReadiness]) {
    let promotes =
        |step: &Step| step.work.action().is_some_and(|spec| spec.effect == EffectKind::Promote && !spec.makes);
    for step in steps.iter_mut().filter(|readiness| plan.step(&readiness.step).is_some_and(promotes)) {
        if let StepCheck::Found(findings) = &mut step.looked {
            findings.retain(|finding| finding.aspect != Aspect::Fresh || finding.verdict == Readiness::Ready);
        }
    }
    let is_on_lost_side = |step: &Step| {
        let fences = step.work.action().is_some_and(|spec| spec.effect == EffectKind::Fence);
        let stops = step.terms.adjustment().is_some_and(|sizing| sizing.change == AdjustmentKind::Stop);
        step.terms.only_in == Some(crate::model::RunKind::Graceful) || ((fences || stops) && is_dispensable(step))
    };
    for step in steps.iter_mut().filter(|readiness| plan.step(&readiness.step).is_some_and(is_on_lost_side)) {
        if step.looked.findings().iter().any(|finding| finding.verdict != Readiness::Ready) {
            step.looked =
                StepCheck::Later { why: "the primary is down, and the run continues without this step".into() };
        }
    }
}

/// True if the target of a move that the plan needs could not be checked. Targets that can never be checked do not
/// count.
pub fn has_unchecked_move(plan: &Plan, readiness: &PlanReadiness) -> bool {
    let is_needed = |step: &Step| {
        let moves = [EffectKind::Promote, EffectKind::Route, EffectKind::Scale];
        !is_dispensable(step) && step.work.action().is_some_and(|spec| moves.contains(&spec.effect))
    };
    readiness.findings().any(|(step, finding)| {
        finding.is_unchecked()
            && finding.aspect == Aspect::Exists
            && step.and_then(|step| plan.step(step)).is_some_and(is_needed)
    })
}

/// Returns true if the run can continue without this step, so that its dependencies may be lost.
pub fn is_dispensable(step: &Step) -> bool {
    let notifies = step.work.action().is_some_and(|spec| spec.effect == EffectKind::Notify);
    let graceful = step.terms.only_in == Some(crate::model::RunKind::Graceful);
    notifies || graceful || step.on_error == OnError::Continue || step.terms.post_recovery
}
