//! Compares the logs of a replica and its source in the background: at first sight, and after each restart of either.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

use super::primaries::SeenServer;
use crate::mysql::client::error::ClientError;
use crate::mysql::server::contents;
use crate::mysql::server::reused_gtids::{self, Reuse};

/// The shortest pause before a comparison is repeated without a restart.
const MIN_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_secs(600);
/// That pause is at least this many times as long as the comparison took, which bounds the load on the servers.
const PAUSE_FACTOR: u32 = 20;

/// Limits the comparisons that run at once. All are due when the daemon starts, and many servers may share their disks.
static TURNS: Semaphore = Semaphore::const_new(16);

/// The comparisons of one replica with one source.
#[derive(Default)]
pub(super) struct Divergence {
    /// It outlasts the loss of the source, which is when it matters most.
    is_found: bool,
    /// True if the replica has none of its source's tables.
    pub(super) is_empty: bool,
    running: Option<AbortOnDropHandle<Comparison>>,
    last: Option<Comparison>,
    /// The number of comparisons in a row that have failed.
    failures: u32,
}

struct Comparison {
    begun_at: Instant,
    took: Duration,
    result: Result<Reuse, ClientError>,
    is_empty: bool,
}

impl Divergence {
    /// Starts a comparison if one is due. Returns true if the servers are known to differ.
    pub(super) fn update(&mut self, replica: Arc<SeenServer>, source: Option<Arc<SeenServer>>) -> bool {
        if let Some(finished) = self.running.as_mut().and_then(FutureExt::now_or_never) {
            self.running = None;
            self.last = finished.ok();
            if let Some(Comparison { result: Ok(reuse), is_empty, .. }) = self.last {
                self.is_empty = is_empty;
                self.is_found = reuse == Reuse::Found;
                self.failures = 0;
            } else {
                self.failures += 1;
            }
        }
        if let Some(source) = source
            && self.running.is_none()
            && self.is_due(&replica, &source)
        {
            self.running = Some(AbortOnDropHandle::new(tokio::spawn(compare(replica, source))));
        }
        self.is_found
    }

    fn is_due(&self, replica: &SeenServer, source: &SeenServer) -> bool {
        let Some(last) = &self.last else { return true };
        if replica.may_have_started_since(last.begun_at) || source.may_have_started_since(last.begun_at) {
            return true;
        }
        let pause = match last.result {
            Ok(Reuse::NotFound) => return false,
            // A rebuild ends a divergence.
            Ok(Reuse::Found | Reuse::Undecided) => MIN_PAUSE.max(last.took * PAUSE_FACTOR),
            Err(_) => MIN_PAUSE * 2_u32.saturating_pow(self.failures),
        };
        last.begun_at.elapsed() > last.took + pause.min(MAX_PAUSE)
    }
}

async fn compare(replica: Arc<SeenServer>, source: Arc<SeenServer>) -> Comparison {
    let _turn = TURNS.acquire().await;
    let begun_at = Instant::now();
    let deadline = begun_at + reused_gtids::TIMEOUT;
    let mut is_empty = false;
    let comparison = async {
        let (mut replica, mut source) = (replica.connect(deadline).await?, source.connect(deadline).await?);
        if contents::is_empty(&mut replica).await? && !contents::is_empty(&mut source).await? {
            // Otherwise it may still get them.
            is_empty = contents::missing_schema(&mut replica, &mut source).await?.is_some();
            return Ok(Reuse::Undecided);
        }
        reused_gtids::compare(&mut replica, &mut source).await
    };
    let result = tokio::time::timeout_at(deadline.into(), comparison).await.unwrap_or(Err(ClientError::Timeout));
    if let Err(error) = &result {
        let (replica, source) = (&replica.address.host, &source.address.host);
        tracing::warn!("the binary logs of {replica} and its source {source} were not compared: {error}");
    }
    Comparison { begun_at, took: begun_at.elapsed(), result, is_empty }
}
