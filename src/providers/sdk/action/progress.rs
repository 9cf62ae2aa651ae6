//! Reports how far the long work of an `apply` is. A `verify` does that with its evidence.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use crate::sdk::traits::ActionContext;
use model::Verified;
use model::time_format::format_span;

tokio::task_local! {
    static REPORTER: Reporter;
}

struct Reporter {
    send: Box<dyn Fn(String) + Send>,
    last: RefCell<String>,
}

/// Runs `work`, and passes each change of its progress to `send`.
#[doc(hidden)]
pub async fn with_progress<T>(send: impl Fn(String) + Send + 'static, work: impl Future<Output = T>) -> T {
    REPORTER.scope(Reporter { send: Box::new(send), last: RefCell::default() }, work).await
}

/// Reports the phase of the work and the amount that is done. The text must change only with progress.
pub(crate) fn report(evidence: &str) {
    let _nobody_listens = REPORTER.try_with(|reporter| {
        if reporter.last.replace(evidence.to_owned()) != evidence {
            (reporter.send)(evidence.to_owned());
        }
    });
}

/// Reports work that the server keeps trying without progress, as [`ActionContext::stalled`] does for `verify`.
pub(crate) fn report_stalled(context: &ActionContext, reason: &str, evidence: &str) {
    if let Verified::NotYet { evidence } = context.stalled(reason, evidence) {
        report(&evidence);
    }
    // A repeated stall is not sent, and must not be taken for that of the next report.
    if let Some(call) = context.authority.call_state() {
        call.take_blocker();
    }
}

/// Describes how far a copy is, and the time left at its rate so far.
pub(crate) struct CopyMeter {
    started: Instant,
    /// The mebibytes that `text` describes. A copy that stands still keeps its text.
    done: Option<u64>,
    text: String,
}

impl CopyMeter {
    pub(crate) fn start() -> Self {
        Self { started: Instant::now(), done: None, text: String::new() }
    }

    /// `expected_bytes` is an estimate, or zero if there is none.
    pub(crate) fn describe(&mut self, bytes: u64, expected_bytes: u64) -> &str {
        let done = bytes >> 20;
        if self.done.replace(done) != Some(done) {
            self.text = describe_copy(done, expected_bytes >> 20, self.started.elapsed());
        }
        &self.text
    }
}

fn describe_copy(done: u64, expected: u64, elapsed: Duration) -> String {
    if done == 0 || done >= expected {
        return format!("{done} MiB");
    }
    let left = Duration::from_secs(elapsed.as_secs().saturating_mul(expected - done) / done + 1);
    format!("{done} of about {expected} MiB, {} left", format_span(left))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_left_is_given_while_the_estimate_holds() {
        let describe = |done| describe_copy(done, 400, Duration::from_secs(10));
        assert_eq!([0, 100, 500].map(describe), ["0 MiB", "100 of about 400 MiB, 31 s left", "500 MiB"]);
    }
}
