//! Applies `readiness.accepts` to the findings that an operator may accept.

use kernel::model::{Finding, Readiness};
use providers::sdk::readiness::ACCEPT_AS;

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
