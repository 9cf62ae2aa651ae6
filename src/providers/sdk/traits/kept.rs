//! What one phase of a run leaves for the next: above all its session with a server. At a distance, a login costs more
//! than the rest of a step, and in a switchover clients wait for it.
//!
//! A phase keeps a session only after it has ended well, so the one that follows an error logs in afresh.
//!
//! A session may also be opened before the run exists, while an outage is being confirmed. Any run may take such an early session.

use std::any::Any;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;

use crate::sdk::config::SecretText;
use crate::sdk::sync::lock;
use model::RunId;

/// Firewalls forget a connection that is idle for some minutes.
const MAX_IDLE: Duration = Duration::from_secs(120);
/// An early session is renewed for as long as its outage lasts.
const MAX_EARLY_SESSION_AGE: Duration = Duration::from_secs(30);
/// Hundreds of services may share a server, and must not use up its connections.
const MAX_PER_SERVER: usize = 8;

/// The values of all runs, oldest first. A run has at most one of each type for each server.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct Kept(Mutex<Vec<KeptEntry>>);

#[derive(Debug)]
struct KeptEntry {
    /// `None` for an early session.
    run: Option<RunId>,
    server: SecretText,
    since: Instant,
    value: Box<dyn Any + Send>,
}

#[doc(hidden)]
impl Kept {
    /// Drops the values that are old, and those of runs that have ended.
    pub fn retain(&self, is_active: impl Fn(&RunId) -> bool) {
        lock(&self.0).retain(|entry| match &entry.run {
            Some(run) => entry.since.elapsed() < MAX_IDLE && is_active(run),
            None => entry.since.elapsed() < MAX_EARLY_SESSION_AGE,
        });
    }

    pub(super) fn put<T: Any + Send>(&self, run: Option<&RunId>, server: &SecretText, value: T) {
        self.take::<T>(run, server);
        let mut entries = lock(&self.0);
        if entries.iter().filter(|entry| entry.server == *server).count() < MAX_PER_SERVER {
            let (run, server) = (run.cloned(), server.clone());
            entries.push(KeptEntry { run, server, since: Instant::now(), value: Box::new(value) });
        }
    }

    pub(super) fn take<T: Any>(&self, run: Option<&RunId>, server: &SecretText) -> Option<T> {
        let mut entries = lock(&self.0);
        let is_wanted =
            |entry: &KeptEntry| entry.run.as_ref() == run && entry.server == *server && entry.value.is::<T>();
        let index = entries.iter().position(is_wanted)?;
        entries.remove(index).value.downcast().ok().map(|value| *value)
    }
}

/// A login that a step would need. The daemon makes it before the run exists, and keeps the session.
#[doc(hidden)]
pub struct EarlyLogin {
    /// The server, in the same words for all services that use it. One login for it is enough.
    pub server: String,
    log_in: Box<dyn FnOnce(Arc<Kept>) -> BoxFuture<'static, ()> + Send>,
}

#[doc(hidden)]
impl EarlyLogin {
    /// `session` gives `None` if the login fails. The run then logs in itself.
    pub(crate) fn new<T: Any + Send>(
        server: String,
        url: SecretText,
        session: impl Future<Output = Option<T>> + Send + 'static,
    ) -> Self {
        let log_in = |kept: Arc<Kept>| {
            let keep = async move { session.await.into_iter().for_each(|session| kept.put(None, &url, session)) };
            keep.boxed()
        };
        Self { server, log_in: Box::new(log_in) }
    }

    /// Logs in, and leaves the session in `kept`.
    pub async fn run(self, kept: Arc<Kept>) {
        (self.log_in)(kept).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_belongs_to_one_run_and_server_while_there_is_room() {
        let (kept, run) = (Kept::default(), |number: usize| RunId::new(format!("RUN-{number}")));
        let [east, west] = ["east", "west"].map(|name| SecretText::Plain(name.into()));
        for number in 0..=MAX_PER_SERVER {
            kept.put(Some(&run(number)), &east, number);
        }
        kept.retain(|id| *id != run(0));
        assert_eq!((kept.take::<usize>(Some(&run(1)), &west), kept.take::<u8>(Some(&run(1)), &east)), (None, None));
        let taken = [0, 1, 1, MAX_PER_SERVER].map(|number| kept.take::<usize>(Some(&run(number)), &east));
        assert_eq!(taken, [None, Some(1), None, None]);
    }

    #[test]
    fn newest_early_session_belongs_to_no_run() {
        let (kept, server) = (Kept::default(), SecretText::Plain("west".into()));
        kept.put(None, &server, "old");
        kept.put(None, &server, "new");
        kept.retain(|_| false);
        assert_eq!(kept.take::<&str>(Some(&RunId::new("RUN-1")), &server), None);
        assert_eq!([(); 2].map(|()| kept.take(None, &server)), [Some("new"), None]);
    }
}
