//! Classifies failed API calls by whether they can have changed the target.

use std::error::Error;

use model::{Applied, Observed, Verified};

/// Maximum length of a reason in characters, enough for one line of a terminal or the journal.
const MAX_REASON_CHARS: usize = 300;

/// The code of a failure in which the server has ended the connection with a TLS alert.
pub(crate) const TLS_ALERT: &str = "TlsAlert";

/// The effect of a failed call on its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// Nothing was changed, and a retry may succeed (throttled, busy or unreachable).
    Again,
    /// Nothing was changed, and a retry will fail too.
    Refused,
    /// Nothing was changed: the credentials are missing or lack the permission.
    Denied,
    /// Nothing was changed: the target does not exist.
    Missing,
    /// The call may or may not have taken effect. Resolved by observing, never by retrying (S8).
    Unknown,
}

impl FailureKind {
    /// Adjusts the kind for a read that precedes the mutating call. That call was never made, so the outcome is not in
    /// doubt.
    #[must_use]
    pub fn before_sending(self) -> Self {
        if self == Self::Unknown { Self::Again } else { self }
    }
}

/// A failed call, described in one line without secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Failure {
    /// The effect on the target.
    pub kind: FailureKind,
    /// The API's error code, if it returned one.
    pub code: Option<String>,
    /// A one-line, human-readable reason.
    pub reason: String,
}

impl Failure {
    /// True if a rate limit, that of AWS or our own, had no room for the call.
    pub(crate) fn is_throttled(&self) -> bool {
        self.code.as_deref().is_some_and(|code| code.starts_with("Throttl"))
    }

    /// Creates a failure without an API error code.
    pub fn new(kind: FailureKind, reason: impl AsRef<str>) -> Self {
        Self { kind, code: None, reason: one_line(reason.as_ref()) }
    }

    /// Creates a retryable failure that changed nothing.
    pub fn retryable(reason: impl AsRef<str>) -> Self {
        Self::new(FailureKind::Again, reason)
    }

    /// Creates a permanent failure that changed nothing.
    pub fn refused(reason: impl AsRef<str>) -> Self {
        Self::new(FailureKind::Refused, reason)
    }

    /// Creates a failure whose effect is unknown.
    pub fn unknown(reason: impl AsRef<str>) -> Self {
        Self::new(FailureKind::Unknown, reason)
    }

    /// Sets the API's error code.
    #[must_use]
    pub fn with_code(mut self, code: Option<&str>) -> Self {
        self.code = code.map(one_line);
        self
    }

    /// Converts the failure of a mutating call to its outcome.
    pub fn into_applied(self) -> Applied {
        match self.kind {
            FailureKind::Again => Applied::Refused { reason: self.reason, again: true },
            FailureKind::Refused | FailureKind::Denied | FailureKind::Missing => {
                Applied::Refused { reason: self.reason, again: false }
            }
            FailureKind::Unknown => Applied::Unknown { reason: self.reason },
        }
    }

    /// Converts a failure that occurred before the mutating call was sent to its outcome.
    pub fn into_not_sent(self) -> Applied {
        Self { kind: self.kind.before_sending(), ..self }.into_applied()
    }

    /// Converts the failure of a read to an observation. Only transient kinds are worth retrying.
    pub fn into_observed(self) -> Observed {
        match self.kind {
            FailureKind::Again | FailureKind::Unknown => Observed::Unknown { reason: self.reason },
            FailureKind::Refused | FailureKind::Denied | FailureKind::Missing => {
                Observed::Impossible { reason: self.reason }
            }
        }
    }

    /// Converts the failure of a read to a verification result. A failed read never proves that the change failed.
    pub fn into_verified(self) -> Verified {
        Verified::NotYet { evidence: self.reason }
    }
}

/// The failure of a write that was sent. It is a type of its own, so that `?` cannot report an unknown outcome as a
/// write that was never sent (S8).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(transparent)]
pub struct WriteFailure(pub Failure);

impl WriteFailure {
    /// Converts the failure to the outcome of the step.
    pub fn into_applied(self) -> Applied {
        self.0.into_applied()
    }

    /// Treats the write as a preparation that is safe to repeat, such as storing the epoch. The step's own write was
    /// not sent, so its outcome is not in doubt.
    pub fn preparatory(self) -> Failure {
        self.0
    }
}

/// Reduces an untrusted string to one bounded line without control characters, which could forge log lines or move a
/// terminal's cursor.
pub fn one_line(text: &str) -> String {
    let mut line = String::new();
    let mut chars = 0;
    for word in text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty()) {
        if !line.is_empty() {
            line.push(' ');
            chars += 1;
        }
        for c in word.chars() {
            if chars >= MAX_REASON_CHARS {
                line.push('…');
                return line;
            }
            line.push(c);
            chars += 1;
        }
    }
    line
}

/// Formats an error and its causes on one line, outermost first. Causes that repeat earlier text are omitted.
pub fn format_error_chain(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        next = cause.source();
    }
    one_line(&text)
}

/// Returns the first error of type `E` in the chain. Also searches inside I/O errors (as used by rustls), whose
/// `source` skips the wrapped error itself.
pub fn find_cause<'e, E: Error + 'static>(error: &'e (dyn Error + 'static)) -> Option<&'e E> {
    let mut next = Some(error);
    while let Some(current) = next {
        if let Some(matched) = current.downcast_ref::<E>() {
            return Some(matched);
        }
        let wrapped = current.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
        if let Some(matched) = wrapped.and_then(|wrapped| find_cause::<E>(wrapped)) {
            return Some(matched);
        }
        next = current.source();
    }
    None
}

/// Returns true if an HTTP request failed while connecting, before any byte was sent. Only then is it certain that
/// nothing was changed.
pub fn is_connect_error(error: &(dyn Error + 'static)) -> bool {
    find_cause::<hyper_util::client::legacy::Error>(error).is_some_and(hyper_util::client::legacy::Error::is_connect)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_sanitizes_and_truncates() {
        assert_eq!(one_line(" a\n\tb\u{1b}[31m  c "), "a b [31m c");
        let long = one_line(&"x".repeat(10_000));
        assert_eq!(long.chars().count(), MAX_REASON_CHARS + 1);
        assert!(long.ends_with('…'));
        assert_eq!(one_line(""), "");
    }

    #[test]
    fn only_unknown_failure_leaves_outcome_in_doubt() {
        use FailureKind::{Again, Denied, Missing, Refused, Unknown};
        for kind in [Again, Refused, Denied, Missing] {
            let refused = Failure::new(kind, "no").into_applied();
            assert_eq!(refused, Applied::Refused { reason: "no".into(), again: kind == Again });
        }
        assert_eq!(Failure::unknown("?").into_applied(), Applied::Unknown { reason: "?".into() });
        for (kind, impossible) in [(Again, false), (Unknown, false), (Refused, true), (Denied, true), (Missing, true)] {
            let observed = Failure::new(kind, "no").into_observed();
            assert_eq!(matches!(observed, Observed::Impossible { .. }), impossible, "{kind:?}");
        }
    }

    #[test]
    fn error_chain_omits_duplicates() {
        let inner = std::io::Error::other("connection reset");
        let outer = std::io::Error::other(inner);
        assert_eq!(format_error_chain(&outer), "connection reset");
    }
}
