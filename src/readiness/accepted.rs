//! Passes the findings that an operator has accepted, or that do not count in the present mode.

use kernel::model::{Finding, Readiness, ServiceName, StepCheck, StepReadiness};
use providers::sdk::readiness::database::Question;
use providers::sdk::readiness::{ACCEPT_AS, COMPARED, DIFFERENCE, NOT_PROVED};

/// The fact of a finding that holds the problem which an operator has accepted.
pub(crate) const ACCEPTED: &str = "accepted by readiness.accepts";

/// Makes an accepted finding ready, and adds to any other acceptable one how to accept it.
///
/// The name that is offered covers one difference of one service. The name of a whole kind would also hide the next
/// difference of that kind, in any service, so it only keeps working.
pub(super) fn apply(mut finding: Finding, service: Option<&ServiceName>, accepts: &[String]) -> Finding {
    let (kind, difference) = (finding.seen.get(ACCEPT_AS), finding.measured.get(DIFFERENCE));
    let problem = match &finding.verdict {
        Readiness::NotReady { reason } => Some(reason),
        Readiness::Ready => finding.measured.get(NOT_PROVED).filter(|_| difference.is_some()),
        Readiness::Unknown { .. } => None,
    };
    let Some((name, problem)) = difference.or(kind).zip(problem) else { return finding };
    // A kind with a colon begins with the name of its resource.
    let offered = match service.filter(|_| difference.is_some() || !name.contains(':')) {
        Some(service) => format!("{service}:{name}"),
        None => name.clone(),
    };
    if accepts.iter().any(|accepted| *accepted == offered || Some(accepted) == kind) {
        let mut passed = Finding::ready(&finding.subject, finding.aspect).with(ACCEPTED, problem);
        passed.measured.extend(finding.measured.remove_entry(COMPARED));
        return passed;
    }
    let reason = format!("{problem}; to accept that: readiness.accepts = [{}]", serde_json::Value::from(offered));
    if finding.verdict == Readiness::Ready {
        return finding.with_measurement(NOT_PROVED, reason);
    }
    Finding { verdict: Readiness::NotReady { reason }, ..finding }
}

/// Does not ask for a server that starts read-only. In mode `alert-only`, nothing would make it writable again.
pub(super) fn postpone_read_only(steps: &mut [StepReadiness]) {
    for step in steps.iter_mut().filter(|step| step.kind.as_str() == "mysql.fence") {
        let StepCheck::Found(findings) = &mut step.looked else { continue };
        for finding in findings.iter_mut().filter(|finding| Question::of(finding) == Some(Question::RestartKeepsRole)) {
            if let Readiness::NotReady { reason } = &finding.verdict {
                *finding = Finding::ready(&finding.subject, finding.aspect).with("once the mode is raised", reason);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kernel::model::Aspect;

    #[test]
    fn acceptance_covers_one_difference_of_one_service() {
        let verdict = |service: &str, login: &str, accepted: &str| {
            let finding = Finding::not_ready("db", Aspect::Matches, "refused").with(ACCEPT_AS, "logins");
            apply(finding.with_measurement(DIFFERENCE, login), Some(&service.into()), &[accepted.into()]).verdict
        };
        assert_eq!(verdict("shop", "login nightly", "shop:login nightly"), Readiness::Ready);
        assert_eq!(verdict("shop", "login nightly", "logins"), Readiness::Ready);
        assert_ne!(verdict("blog", "login nightly", "shop:login nightly"), Readiness::Ready);
        assert_eq!(
            verdict("shop", "login web", "shop:login nightly").reason(),
            "refused; to accept that: readiness.accepts = [\"shop:login web\"]"
        );
    }
}
