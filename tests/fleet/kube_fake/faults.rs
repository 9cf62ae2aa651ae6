//! Fault injection: failures that a real API server shows only under stress.

use std::time::Duration;

/// A fault to inject.
#[derive(Debug, Clone)]
pub enum Fault {
    /// Delays the correct response.
    Slow(Duration),
    /// Fails with this HTTP status, without applying the request.
    Error(u16),
    /// Returns 429 with `Retry-After`, without applying the request.
    Throttled {
        /// The seconds to wait.
        retry_after: u32,
    },
    /// Returns 429 in plain text, as API Priority and Fairness does, without applying the request.
    /// <https://kubernetes.io/docs/concepts/cluster-administration/flow-control/>
    Overloaded {
        /// The seconds in `Retry-After`.
        retry_after: u32,
    },
    /// Returns this HTTP status with an HTML body, as a load balancer does, without applying the request.
    Html(u16),
    /// Never responds, and does not apply the request.
    Hang,
    /// Applies the request, then never responds.
    ApplyThenHang,
    /// Applies the request, then returns this HTTP status.
    ApplyThenError(u16),
}

impl Fault {
    /// Creates a rule for requests with this verb and path suffix. An empty string matches everything.
    pub fn on(self, verb: &str, path_suffix: &str) -> FaultRule {
        FaultRule { fault: self, verb: verb.to_owned(), path_suffix: path_suffix.to_owned(), remaining: u32::MAX }
    }
}

/// A fault and the requests that it applies to.
#[derive(Debug, Clone)]
pub struct FaultRule {
    fault: Fault,
    verb: String,
    path_suffix: String,
    remaining: u32,
}

impl FaultRule {
    /// Limits the rule to this many requests.
    pub fn times(mut self, times: u32) -> Self {
        self.remaining = times;
        self
    }
}

/// Returns the fault of the first matching rule, and decrements the rule's remaining count.
pub(super) fn take_matching(rules: &mut [FaultRule], verb: &str, path: &str) -> Option<Fault> {
    let matches = |rule: &&mut FaultRule| {
        rule.remaining > 0 && (rule.verb.is_empty() || rule.verb == verb) && path.ends_with(&rule.path_suffix)
    };
    let rule = rules.iter_mut().find(matches)?;
    rule.remaining = rule.remaining.saturating_sub(1);
    Some(rule.fault.clone())
}
