//! Sorts the findings of a plan by the claim that each one speaks for or against.

use std::collections::{BTreeMap, BTreeSet};

use kernel::model::{ActionKind, Aspect, EffectKind, Finding, Plan, PlanReadiness, Readiness, Step};
use kernel::report::readiness::{LagHistory, is_dispensable};
use kernel::report::view::{Claim, ClaimState};
use providers::sdk::readiness::database::Question;
use providers::sdk::readiness::{AFFECTS, COMPARED, NOT_COMPARED, NOT_PROVED, spares_service};

/// What the findings of one plan say about one claim.
#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    pub(super) passed: usize,
    /// The first of the worst findings that do not prove the claim.
    pub(super) doubt: Option<(ClaimState, String)>,
}

/// What a readiness check has shown.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    pub(super) claims: BTreeMap<Claim, Tally>,
    /// The systems whose standby the plan promotes or starts, such as `postgres`.
    pub(super) systems: BTreeSet<String>,
    /// The systems whose sides were compared.
    pub(super) compared: BTreeSet<String>,
    /// A difference after which clients would fail.
    pub(super) harm: Option<String>,
}

impl Evidence {
    pub(super) fn of(plan: &Plan, readiness: &PlanReadiness) -> Self {
        let mut evidence = Self { systems: plan.steps.iter().filter_map(standby_system).collect(), ..Self::default() };
        for (step, finding) in readiness.findings().filter(|(_, finding)| !spares_service(finding)) {
            let action = step.and_then(|name| plan.step(name)?.work.action());
            if finding.measured.contains_key(COMPARED) {
                evidence.compared.extend(action.map(|spec| system(&spec.kind)));
            }
            let tally = evidence.claims.entry(claim_of(finding, action.map(|spec| spec.effect))).or_default();
            let Some((state, reason)) = doubt(finding) else {
                tally.passed += 1;
                continue;
            };
            // The probes say whether the lag is known now. A check just after a start or a move is too early for it.
            if state == ClaimState::NotProved && finding.subject.starts_with(LagHistory::SUBJECT) {
                continue;
            }
            let text = format!("{}: {reason}", finding.subject);
            if finding.seen.contains_key(AFFECTS) {
                evidence.harm.get_or_insert_with(|| text.clone());
            }
            if tally.doubt.as_ref().is_none_or(|(worst, _)| state > *worst) {
                tally.doubt = Some((state, text));
            }
        }
        evidence
    }
}

fn system(kind: &ActionKind) -> String {
    kind.as_str().split('.').next().unwrap_or_default().to_owned()
}

/// Returns the system of a step that makes an existing standby serve.
fn standby_system(step: &Step) -> Option<String> {
    let spec = step.work.action().filter(|spec| !is_dispensable(step) && !spec.makes && !spec.in_place)?;
    matches!(spec.effect, EffectKind::Promote | EffectKind::Scale).then(|| system(&spec.kind))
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
