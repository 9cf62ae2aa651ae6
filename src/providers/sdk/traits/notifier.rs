//! The trait that notification receivers implement.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use model::{IncidentId, Notice};

/// The default time limit of one delivery. It exceeds that of an HTTP request, so that the error names the cause.
pub(crate) const DEFAULT_DELIVERY_TIMEOUT: Duration = Duration::from_secs(25);

/// Delivers notices to one receiver.
pub trait Notifier: Send + Sync {
    /// Delivers one notice. The caller enforces the timeout.
    ///
    /// # Errors
    /// Returns a one-line reason that contains no secret.
    fn deliver(&self, notice: &Notice) -> impl Future<Output = Result<(), String>> + Send;

    /// Delivers the notices in order, in one request if the provider allows that.
    ///
    /// # Errors
    /// Returns the first failure, with what it means for a retry.
    fn send(&self, notices: &[Notice]) -> impl Future<Output = Result<(), SendError>> + Send {
        async move {
            for notice in notices {
                self.deliver(notice).await?;
            }
            Ok(())
        }
    }

    /// Returns the time limit of one delivery. A delivery that is abandoned earlier may arrive twice.
    fn delivery_timeout(&self) -> Duration {
        DEFAULT_DELIVERY_TIMEOUT
    }

    /// Returns true if the provider tracks its own incident for each of ours. It must then receive acknowledgements and
    /// resolutions, whatever their severity.
    fn follows_incidents(&self) -> bool {
        false
    }

    /// Provides the store that maps incidents to the provider's threads, if the provider has threads.
    fn keep_threads(&self, _threads: Arc<dyn Threads>) {}

    /// See [`Action::warm`](super::Action::warm).
    fn warm(&self) -> impl Future<Output = ()> + Send {
        ready(())
    }
}

/// A failed delivery.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct SendError {
    /// The meaning of the failure for a retry.
    pub kind: SendErrorKind,
    /// A one-line reason that contains no secret.
    pub reason: String,
}

/// The meaning of a failed delivery for a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendErrorKind {
    /// The receiver did not take the notice. It may take it later.
    Unavailable,
    /// The receiver asked for this pause before the next request.
    Throttled(Duration),
    /// The receiver refused the content. It may take other notices.
    Rejected,
    /// There was no response. The receiver may still process the notice.
    Unknown,
}

impl From<String> for SendError {
    fn from(reason: String) -> Self {
        Self { kind: SendErrorKind::Unavailable, reason }
    }
}

/// Maps incidents to a provider's threads for one receiver. Durability is best effort: a lost thread is started again.
pub trait Threads: Send + Sync {
    /// Returns the thread ID of an incident.
    fn thread(&self, incident: &IncidentId) -> Option<String>;

    /// Stores the thread ID of an incident.
    fn keep(&self, incident: &IncidentId, thread: &str);
}
