//! Notice delivery. Each notice is stored durably, and is delivered at least once or reported as undelivered.
//!
//! Each receiver has its own task, so a failing one delays neither the run nor other receivers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::alert_copies::AlertCopies;
use super::late_pages::LatePages;
use super::route::{Route, receivers_of};
use super::worker::{DeliveryWorker, Shared, Timing};
use crate::daemon::clock::wall_now;
use crate::metrics::Metrics;
use crate::sync::lock;
use kernel::model::{
    Alert, AlertKey, AlertLabels, AlertStatus, Importance, IncidentId, Notice, NoticeKind, Settings, Severity, WallTime,
};
use kernel::report::view::{NoticeState, NoticeView};
use providers::sdk::traits::{AddressedNotice, JournalError, Outbox, Threads, Undelivered};

/// Maximum number of undelivered notices to list.
const MAX_LISTED: u32 = 500;
/// Time that a reload has to resolve the alerts of the pagers that it removes.
const RETIRE_TIMEOUT: Duration = Duration::from_secs(5);

/// The outbox and its delivery workers.
pub(crate) struct NoticeDispatcher {
    shared: Arc<Shared>,
    routes: Vec<Route>,
    wakers: BTreeMap<String, Arc<Notify>>,
    stop: CancellationToken,
}

impl NoticeDispatcher {
    /// Starts a worker for each receiver.
    pub(crate) fn start(
        outbox: Arc<Mutex<dyn Outbox>>,
        alert_copies: AlertCopies,
        routes: Vec<Route>,
        metrics: &Metrics,
    ) -> Self {
        Self::with_timing(outbox, alert_copies, routes, metrics, Timing::default())
    }

    fn with_timing(
        outbox: Arc<Mutex<dyn Outbox>>,
        alert_copies: AlertCopies,
        routes: Vec<Route>,
        metrics: &Metrics,
        timing: Timing,
    ) -> Self {
        if let Err(error) = alert_copies.restore(&mut *lock(&outbox), &routes) {
            tracing::error!(%error, "the outbox cannot be written");
        }
        let shared = Shared {
            outbox,
            alert_copies,
            late_pages: LatePages::default(),
            metrics: metrics.clone(),
            timing,
            severities: Mutex::default(),
            is_follower: AtomicBool::new(false),
            is_outbox_changed: AtomicBool::new(false),
            throttled: Mutex::default(),
        };
        let mut dispatcher = Self {
            shared: Arc::new(shared),
            routes: Vec::new(),
            wakers: BTreeMap::new(),
            stop: CancellationToken::new(),
        };
        dispatcher.reconfigure(routes);
        dispatcher
    }

    /// Returns the receivers.
    pub(crate) fn routes(&self) -> &[Route] {
        &self.routes
    }

    /// Replaces the receivers. Pending notices of those that remain are delivered by their new workers.
    pub(crate) fn reconfigure(&mut self, routes: Vec<Route>) {
        std::mem::take(&mut self.stop).cancel();
        let remains = |old: &Route| routes.iter().any(|new| new.name == old.name && new.destination == old.destination);
        let retired = self.routes.iter().filter(|old| old.keeps_alerts() && !remains(old));
        let retiring = futures::future::join_all(retired.map(|old| self.retire(old)).collect::<Vec<_>>());
        let retiring = tokio::time::timeout(RETIRE_TIMEOUT, retiring).map(drop).boxed().shared();
        tokio::spawn(retiring.clone());
        abandon_removed_routes(&self.shared.outbox, &routes);
        self.shared.update_abandoned_metrics();
        self.wakers = routes.iter().map(|route| (route.name.clone(), Arc::default())).collect();
        for route in &routes {
            let threads = StoredThreads { route: route.name.clone(), outbox: Arc::clone(&self.shared.outbox) };
            route.notifier.keep_threads(Arc::new(threads));
            let worker = DeliveryWorker::new(route.clone(), Arc::clone(&self.shared), &self.wakers);
            // A renamed pager may lead to the same service, where the alerts must end before they open again.
            let retiring = futures::future::OptionFuture::from(route.is_pager().then(|| retiring.clone()));
            let stop = self.stop.clone();
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    () = stop.cancelled() => {}
                    () = retiring.then(|_| worker.run()) => {}
                }
            });
        }
        self.routes = routes;
    }

    /// Forgets the alerts of a receiver that is removed or leads elsewhere. Returns one attempt to resolve them at a
    /// pager. A status page is left as it is, because customers would read that the outage is over.
    fn retire(&self, route: &Route) -> impl Future<Output = ()> + Send + use<> {
        let open = lock(&self.shared.outbox).alerts(&route.name).unwrap_or_default();
        let mut resolutions = Vec::new();
        for alert in open.iter().map(Notice::alert) {
            if let Err(error) = self.shared.set_alert(route, &alert.key, None) {
                tracing::error!(%error, "the outbox cannot be written");
            }
            let resolved = resolution(wall_now(), &alert.key, alert.labels.unwrap_or_default(), [route.name.clone()]);
            if route.is_pager()
                && let Some(resolved) = resolved
            {
                resolutions.push(resolved.notice);
            }
        }
        let route = route.clone();
        async move {
            if !resolutions.is_empty()
                && let Err(error) = route.notifier.send(&resolutions).await
            {
                tracing::warn!(route = %route.name, %error, "the alerts of a removed receiver stay open; resolve them there");
            }
        }
    }

    /// Takes the order of the severities from the settings.
    pub(crate) fn rank_severities(&self, settings: &Settings) {
        let declared = settings.severities.iter().map(|severity| &severity.name);
        let mut ranked: Vec<Severity> = Vec::new();
        for severity in declared.chain(settings.scenarios.iter().map(|scenario| &scenario.severity)) {
            if !ranked.contains(severity) {
                ranked.push(severity.clone());
            }
        }
        *lock(&self.shared.severities) = ranked;
    }

    pub(super) fn late_pages(&self) -> &LatePages {
        &self.shared.late_pages
    }

    pub(super) fn set_follower(&self, is_follower: bool) {
        self.shared.is_follower.store(is_follower, Ordering::Relaxed);
    }

    /// Returns true once after a worker has given up a notice or queued one for a fallback.
    pub(super) fn take_outbox_changed(&self) -> bool {
        self.shared.is_outbox_changed.swap(false, Ordering::Relaxed)
    }

    /// Returns the alerts that will be open at each receiver once it has had its pending notices, or `None` if the
    /// outbox cannot be read.
    pub(super) fn alerts_after_delivery(&self) -> Option<Vec<(String, Notice)>> {
        let mut outbox = lock(&self.shared.outbox);
        let mut open = BTreeMap::new();
        for route in self.routes.iter().filter(|route| route.keeps_alerts()) {
            let mut pending = outbox.pending(&route.name, u32::MAX).ok()?;
            pending.sort_unstable_by_key(|item| item.id);
            let shown = outbox.alerts(&route.name).ok()?;
            for notice in shown.into_iter().chain(pending.into_iter().map(|item| item.notice)) {
                let alert = notice.alert();
                match alert.status {
                    AlertStatus::Firing => drop(open.insert((&route.name, alert.key), notice)),
                    AlertStatus::Resolved => drop(open.remove(&(&route.name, alert.key))),
                    AlertStatus::Acknowledged => {}
                }
            }
        }
        Some(open.into_iter().map(|((route, _), notice)| (route.clone(), notice)).collect())
    }

    /// Logs a notice and selects its receivers.
    pub(crate) fn address(&self, notice: Notice) -> AddressedNotice {
        match notice.importance {
            Importance::Page => tracing::warn!(kind = ?notice.kind, "{}", notice.subject),
            Importance::Info => tracing::info!(kind = ?notice.kind, "{}", notice.subject),
        }
        AddressedNotice { routes: self.receivers_of(&notice).iter().map(|route| route.name.clone()).collect(), notice }
    }

    pub(super) fn receivers_of(&self, notice: &Notice) -> Vec<&Route> {
        receivers_of(&self.routes, notice)
    }

    /// Returns the undelivered notices, newest first.
    pub(crate) fn undelivered(&self) -> Vec<NoticeView> {
        let undelivered = lock(&self.shared.outbox).undelivered(MAX_LISTED).unwrap_or_else(|error| {
            tracing::error!(%error, "the outbox cannot be read");
            Vec::new()
        });
        undelivered.into_iter().map(to_view).collect()
    }

    pub(crate) fn outbox(&self) -> &Mutex<dyn Outbox> {
        &self.shared.outbox
    }

    /// Wakes the workers for notices that were just written to the outbox.
    pub(crate) fn wake_workers(&self, notices: &[AddressedNotice]) {
        let routes = notices.iter().flat_map(|addressed| &addressed.routes);
        routes.filter_map(|route| self.wakers.get(route)).for_each(|waker| waker.notify_one());
    }

    /// Gives the workers up to `timeout` to drain the outbox, then stops them.
    pub(crate) async fn finish(&self, timeout: Duration) {
        let drained = async {
            while lock(&self.shared.outbox).waiting().is_ok_and(|routes| !routes.is_empty()) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let _rest_is_delivered_after_restart = tokio::time::timeout(timeout, drained).await;
        self.stop.cancel();
    }
}

/// Returns the notice that resolves an alert at these receivers, or `None` if there are none.
pub(super) fn resolution(
    at: WallTime,
    key: &AlertKey,
    labels: AlertLabels,
    receivers: impl IntoIterator<Item = String>,
) -> Option<AddressedNotice> {
    let routes: Vec<String> = receivers.into_iter().collect();
    let notice =
        Notice::for_daemon(at, NoticeKind::IncidentClosed, Importance::Info, format!("alert {key} is resolved"));
    let notice = Notice { incident: Some(key.to_string().into()), ..notice };
    let alert = Alert { labels: Some(labels), ..Alert::resolved(key.clone()) };
    (!routes.is_empty()).then(|| AddressedNotice { routes, notice: notice.with_alert(alert) })
}

/// Stores the provider's thread ID of each incident in the outbox.
struct StoredThreads {
    route: String,
    outbox: Arc<Mutex<dyn Outbox>>,
}

impl Threads for StoredThreads {
    fn thread(&self, incident: &IncidentId) -> Option<String> {
        lock(&self.outbox).thread(&self.route, incident).ok().flatten()
    }

    fn keep(&self, incident: &IncidentId, thread: &str) {
        if let Err(error) = lock(&self.outbox).keep_thread(&self.route, incident, thread) {
            tracing::warn!(%error, "cannot store a message thread: a new one starts after a restart");
        }
    }
}

fn to_view(undelivered: Undelivered) -> NoticeView {
    let notice = undelivered.item.notice;
    NoticeView {
        id: undelivered.item.id,
        route: undelivered.item.route,
        state: match (undelivered.given_up, undelivered.handed_over) {
            (true, _) => NoticeState::GivenUp,
            (false, true) => NoticeState::HandedOver,
            (false, false) => NoticeState::Waiting,
        },
        at: notice.at,
        kind: notice.kind,
        importance: notice.importance,
        incident: notice.incident,
        subject: notice.subject,
        attempts: undelivered.item.attempts,
        reason: undelivered.reason,
    }
}

/// Abandons the pending notices of receivers that are no longer configured.
fn abandon_removed_routes(outbox: &Mutex<dyn Outbox>, routes: &[Route]) {
    let mut outbox = lock(outbox);
    let mut abandon_all = || -> Result<(), JournalError> {
        for removed in outbox.waiting()?.iter().filter(|name| routes.iter().all(|route| route.name != **name)) {
            let notices = outbox.abandon(removed, "its receiver is no longer in the configuration")?;
            tracing::error!(route = %removed, notices, "undelivered: the receiver is no longer in the configuration");
        }
        Ok(())
    };
    if let Err(error) = abandon_all() {
        tracing::error!(%error, "the outbox cannot be pruned");
    }
}

#[cfg(test)]
mod seeded_tests;
#[cfg(test)]
mod tests;
