//! Turns the findings of a plan into evidence: for each step that the plan needs, and for each difference of the sides.

use std::collections::BTreeSet;

use super::evidence::Evidence;
use super::rehearsals::Request;
use crate::readiness::{ACCEPTED, NOTICE_WAITS};
use kernel::model::{
    ActionKind, AdjustmentKind, Aspect, EffectKind, Finding, Plan, PlanReadiness, Readiness, Step, StepCheck, StepName,
    WallTime,
};
use kernel::report::readiness::{LagHistory, is_dispensable};
use kernel::report::view::{Claim, ClaimState};
use providers::sdk::readiness::database::Question;
use providers::sdk::readiness::{
    ACCEPT_AS, AFFECTS, COMPARED, HARMLESS, NOT_COMPARED, NOT_PROVED, PROVED_BY, ROOM_FOR_COPY, SERVICE_RULE,
    spares_service,
};

/// A step whose request no check could try. Only a run that has done it proves it.
#[derive(Debug)]
pub(super) struct UntriedStep {
    pub(super) name: StepName,
    pub(super) request: Request,
    pub(super) reason: String,
}

/// What a readiness check has shown.
#[derive(Debug, Default)]
pub(super) struct PlanEvidence {
    /// The findings that do not prove their claim, and that no earlier run can answer.
    doubts: Vec<(Claim, Evidence)>,
    /// The steps whose request was accepted or simulated.
    pub(super) tried: Vec<StepName>,
    pub(super) untried: Vec<UntriedStep>,
    /// The systems whose standby the plan promotes or starts, such as `postgres`.
    pub(super) systems: BTreeSet<String>,
    pub(super) promotes: bool,
    /// The systems whose sides were compared.
    pub(super) compared: BTreeSet<String>,
    /// The steps that have compared them.
    pub(super) comparing_steps: BTreeSet<StepName>,
    /// The differences that are harmless or accepted.
    pub(super) remarks: Vec<String>,
    /// The differences after which clients would fail, each with the step that has found it.
    pub(super) harms: Vec<(StepName, String)>,
    /// True if the plan fails for nothing but differences that a rolling change may explain.
    pub(super) notice_waits: bool,
    /// The reason that a disk of the server which the plan rejoins is too small.
    pub(super) lack_of_room: Option<String>,
}

impl PlanEvidence {
    pub(super) fn of(plan: &Plan, readiness: &PlanReadiness) -> Self {
        let mut evidence = Self::default();
        for step in plan.steps.iter().filter(|step| !is_dispensable(step) && !step.terms.is_of_optional_part()) {
            let Some(spec) = step.work.action().filter(|spec| !spec.makes && !spec.in_place) else { continue };
            if matches!(spec.effect, EffectKind::Promote | EffectKind::Scale) {
                evidence.systems.insert(system(&spec.kind));
                evidence.promotes |= spec.effect == EffectKind::Promote;
            }
        }
        let findings = || readiness.findings().filter(|(_, finding)| !spares_service(finding));
        for (name, finding) in findings() {
            evidence.add_finding(name.and_then(|name| plan.step(name)), finding, readiness.at);
        }
        for step in plan.steps.iter().filter(|step| needs_proof(step)) {
            let check = readiness.steps.iter().find(|result| result.step == step.name).map(|result| &result.looked);
            evidence.add_step(step, check);
        }
        let mut failures = findings().filter(|(_, finding)| matches!(finding.verdict, Readiness::NotReady { .. }));
        evidence.notice_waits =
            !evidence.harms.is_empty() && failures.all(|(_, finding)| finding.measured.contains_key(NOTICE_WAITS));
        evidence
    }

    pub(super) fn doubts(&self, claim: Claim) -> impl Iterator<Item = Evidence> {
        self.doubts.iter().filter(move |(own, _)| *own == claim).map(|(_, evidence)| evidence.clone())
    }

    fn add_finding(&mut self, step: Option<&Step>, finding: &Finding, at: WallTime) {
        let (action, subject) = (step.and_then(|step| step.work.action()), &finding.subject);
        if finding.measured.contains_key(COMPARED) {
            self.compared.extend(action.map(|spec| system(&spec.kind)));
            self.comparing_steps.extend(step.map(|step| step.name.clone()));
            self.remarks.extend(finding.measured.get(HARMLESS).map(|list| format!("harmless: {subject}: {list}")));
            self.remarks.extend(finding.seen.get(ACCEPTED).map(|text| format!("accepted: {subject}: {text}")));
        }
        let Some((state, reason)) = doubt(finding) else { return };
        // The probes say whether the lag is known now. A check just after a start or a move is too early for it.
        if state == ClaimState::NotProved && subject.starts_with(LagHistory::SUBJECT) {
            return;
        }
        let claim = claim_of(finding, action.map(|spec| spec.effect));
        // `add_step` weighs a request that could not be tried, if the plan needs it.
        let is_of_request = step.is_some_and(|step| needs_proof(step) || finding.verdict == Readiness::Ready);
        if claim == Claim::CouldAct && is_of_request && is_answered_by_run(finding) {
            return;
        }
        let text = format!("{subject}: {reason}");
        if let Some(step) = step.filter(|_| finding.seen.contains_key(AFFECTS)) {
            self.harms.push((step.name.clone(), text.clone()));
        }
        if finding.seen.get(ACCEPT_AS).is_some_and(|name| name == ROOM_FOR_COPY) {
            self.lack_of_room = Some(reason.to_owned());
        }
        let doubt = if state == ClaimState::Broken { Evidence::against(text, at) } else { Evidence::missing(text, at) };
        self.doubts.push((claim, doubt));
    }

    /// A step is tried only if a finding says what has accepted its request. A step that only reads makes that request
    /// in any check that passes, and one that reads what an earlier step makes has nothing to try.
    fn add_step(&mut self, step: &Step, check: Option<&StepCheck>) {
        let Some(spec) = step.work.action() else { return };
        let only_reads = spec.effect == EffectKind::Verify;
        let reason = match check {
            Some(StepCheck::LeftOut { .. }) => return,
            Some(StepCheck::Later { .. }) if only_reads => return,
            Some(StepCheck::Later { why }) => why.clone(),
            Some(StepCheck::Found(findings)) => {
                let is_open =
                    |own: &&Finding| claim_of(own, Some(spec.effect)) == Claim::CouldAct && is_answered_by_run(own);
                match findings.iter().filter(is_open).find_map(|own| Some((&own.subject, doubt(own)?.1))) {
                    Some((subject, reason)) => format!("{subject}: {reason}"),
                    None if only_reads || findings.iter().any(|own| own.measured.contains_key(PROVED_BY)) => {
                        return self.tried.push(step.name.clone());
                    }
                    None => format!("nothing has tried its request to {}", spec.target),
                }
            }
            Some(StepCheck::Own) | None => "it was not checked".to_owned(),
        };
        self.untried.push(UntriedStep { name: step.name.clone(), request: Request::of(spec), reason });
    }
}

/// True for a call without which the service, or one of its workers, would not be back.
fn needs_proof(step: &Step) -> bool {
    let starts_worker = step.terms.post_recovery
        && step
            .terms
            .adjustment()
            .is_some_and(|own| matches!(own.change, AdjustmentKind::Start | AdjustmentKind::Grow));
    step.work.action().is_some() && !step.terms.is_of_optional_part() && (starts_worker || !is_dispensable(step))
}

/// True if the finding only says that the request could not be tried. One whose target gave no answer is about today,
/// and one about deploys is about the time after the move.
fn is_answered_by_run(finding: &Finding) -> bool {
    match finding.verdict {
        Readiness::Ready => finding.measured.contains_key(NOT_PROVED) && !finding.seen.contains_key(SERVICE_RULE),
        Readiness::Unknown { .. } => {
            !finding.is_unchecked() || (finding.aspect == Aspect::Permitted && Question::of(finding).is_none())
        }
        Readiness::NotReady { .. } => false,
    }
}

fn system(kind: &ActionKind) -> String {
    kind.as_str().split('.').next().unwrap_or_default().to_owned()
}

/// `effect` is that of the finding's step, if it has one.
fn claim_of(finding: &Finding, effect: Option<EffectKind>) -> Claim {
    if finding.measured.contains_key(COMPARED) || finding.measured.contains_key(NOT_COMPARED) {
        return Claim::IsAlike;
    }
    match (Question::of(finding), effect, finding.aspect) {
        (Some(Question::Complete | Question::CommitsAlone), ..) => Claim::HasData,
        (_, Some(EffectKind::Promote), Aspect::Exists | Aspect::Matches | Aspect::Fresh) => Claim::HasData,
        (_, None, Aspect::Fresh) if finding.subject.starts_with(LagHistory::SUBJECT) => Claim::HasData,
        (_, None, Aspect::Capacity) => Claim::IsAlike,
        _ => Claim::CouldAct,
    }
}

fn doubt(finding: &Finding) -> Option<(ClaimState, &str)> {
    match &finding.verdict {
        Readiness::NotReady { reason } => Some((ClaimState::Broken, reason.as_str())),
        Readiness::Unknown { reason } => Some((ClaimState::NotProved, reason.as_str())),
        Readiness::Ready => {
            let reason = finding.measured.get(NOT_PROVED).or(finding.measured.get(NOT_COMPARED))?;
            Some((ClaimState::NotProved, reason.as_str()))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::config::{LoadOptions, load};
    use kernel::model::StepReadiness;

    #[test]
    fn checks_that_only_pass_prove_no_change() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/config/examples/shop.toml");
        let settings = load(&LoadOptions::file_only(file)).unwrap().settings;
        let plan = settings.plan(settings.scenarios[0].plan.as_ref().unwrap()).unwrap();
        let evidence = |finding: &Finding| {
            let looked = StepCheck::Found(vec![finding.clone()]);
            let check =
                |step: &Step| StepReadiness { step: step.name.clone(), kind: step.work.kind(), looked: looked.clone() };
            let steps: Vec<_> = plan.steps.iter().map(check).collect();
            let readiness = json!({
                "plan": plan.name, "hash": plan.hash(), "at": WallTime(0), "took": "1s", "verdict": "ready",
                "steps": steps, "general": [], "proof": [], "drift": [],
            });
            PlanEvidence::of(plan, &serde_json::from_value(readiness).unwrap())
        };
        let changes = |name: &StepName| plan.step(name).unwrap().work.action().unwrap().effect != EffectKind::Verify;
        let passed = Finding::ready("it", Aspect::Permitted);
        let without = evidence(&passed);
        assert!(without.untried.len() >= 2 && !without.tried.iter().any(changes), "{without:?}");
        let proved = passed.with_measurement(PROVED_BY, "a simulation");
        assert!(evidence(&proved).untried.is_empty());
        assert!(evidence(&proved.with_measurement(NOT_PROVED, "a rule may refuse")).tried.is_empty());
    }
}
