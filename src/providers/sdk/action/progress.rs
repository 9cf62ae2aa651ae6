//! Reports how far the long work of an `apply` is. A `verify` does that with its evidence.

use std::cell::RefCell;

use crate::sdk::traits::ActionContext;
use kernel::model::Verified;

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
