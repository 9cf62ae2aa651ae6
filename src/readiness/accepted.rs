//! Passes the findings that an operator has accepted, or that do not count in the present mode.

use kernel::model::{Finding, Readiness, StepCheck, StepReadiness};
use providers::sdk::readiness::ACCEPT_AS;
use providers::sdk::readiness::database::Question;

/// Makes an accepted finding ready, and adds to any other acceptable one how to accept it.
pub(super) fn apply(mut finding: Finding, accepts: &[String]) -> Finding {
    let (Some(name), Readiness::NotReady { reason }) = (finding.seen.get(ACCEPT_AS), &finding.verdict) else {
        return finding;
    };
    if accepts.contains(name) {
        return Finding::ready(&finding.subject, finding.aspect).with("accepted by readiness.accepts", reason);
    }
    let reason = format!("{reason}; to accept that: readiness.accepts = [\"{name}\"]");
    finding.verdict = Readiness::NotReady { reason };
    finding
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
