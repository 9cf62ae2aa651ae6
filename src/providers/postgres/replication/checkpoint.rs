//! Writes a primary's dirty pages while it still takes writes. A fence that restarts it would do that in the pause.

use std::time::{Duration, Instant};

use crate::postgres::client::Session;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::failure::{Failure, FailureKind, WriteFailure};
use crate::sdk::traits::ActionContext;

/// Clients dirty few pages during a checkpoint that is this short.
const SHORT: Duration = Duration::from_secs(1);

/// Makes checkpoints until one is short, or they stop getting shorter. Without the permission it makes none.
pub(crate) async fn shorten_restart(context: &ActionContext, primary: &Session) -> Result<(), Failure> {
    let mut previous = Duration::MAX;
    loop {
        let started = Instant::now();
        let checkpoint = match context.acquire_permit() {
            Ok(permit) => primary.execute(permit, "CHECKPOINT", call_deadline(context, Duration::MAX)),
            Err(_) => return Ok(()),
        };
        if let Err(WriteFailure(failure)) = checkpoint.await
            && failure.kind != FailureKind::Denied
        {
            return Err(Failure::retryable(format!("the primary has not finished a checkpoint: {failure}")));
        }
        let took = started.elapsed();
        if took < SHORT || took > previous / 2 || took > context.remaining() / 2 {
            return Ok(());
        }
        previous = took;
    }
}
