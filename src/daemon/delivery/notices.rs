//! Notice delivery. Each notice is stored durably, and is delivered at least once or reported as undelivered.
//!
//! Each receiver has its own task, so a failing one delays neither the run nor other receivers.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use governor::{DefaultDirectRateLimiter, Quota, RateLimiter};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::digest;
use super::digest::DeliveryBatch;
use crate::daemon::clock::wall_now;
use crate::metrics::Metrics;
use crate::sync::lock;
use kernel::model::{Audience, Importance, IncidentId, Notice, NoticeKind};
use kernel::report::view::{NoticeState, NoticeView};
use providers::notify::NotifyFrom;
use providers::sdk::traits::{
    AddressedNotice, AnyNotifier, Delivery, JournalError, Outbox, OutboxItem, Threads, Undelivered,
};

/// Timeout of one delivery attempt.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Backoff after the first failed attempt. It doubles with each further failure.
const INITIAL_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// After this many attempts (about a day) a notice is abandoned as undelivered.
const MAX_ATTEMPTS: u32 = 1500;
/// Maximum number of notices read from the outbox at a time.
const FETCH_LIMIT: u32 = 1000;
/// Maximum deliveries per second to one receiver, after the initial burst.
const RATE_PER_SECOND: NonZeroU32 = NonZeroU32::new(2).unwrap();
const BURST: NonZeroU32 = NonZeroU32::new(20).unwrap();
/// After this many failures of a notice or of the receiver, the fallback receiver is used as well.
const FALLBACK_AFTER_FAILURES: u32 = 5;
/// Maximum number of undelivered notices to list.
const MAX_LISTED: u32 = 500;

/// The kind of a receiver.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReceiverKind {
    /// A channel that people read.
    Channel,
    /// A pager, where anything that waits for an operator is a separate alert.
    Pager,
    /// A bucket that stores incident reports.
    Reports,
}

/// A configured receiver with its notifier.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) name: String,
    pub(crate) min_importance: NotifyFrom,
    pub(crate) kind: ReceiverKind,
    pub(crate) audience: Audience,
    pub(crate) fallback: Option<String>,
    pub(crate) notifier: Arc<dyn AnyNotifier>,
}

impl Route {
    /// Returns true if the notice names this receiver or names none.
    fn is_addressed_by(&self, notice: &Notice) -> bool {
        notice.routes.as_ref().is_none_or(|routes| routes.iter().any(|route| route.as_str() == self.name))
    }

    fn accepts(&self, notice: &Notice) -> bool {
        if self.audience != Audience::Internal || !notice.is_for(Audience::Internal) {
            return notice.is_for(self.audience);
        }
        let event_continues = notice.situation.as_ref().is_some_and(|situation| situation.event_goes_on);
        if notice.kind == NoticeKind::IncidentClosed && event_continues && self.notifier.follows_incidents() {
            // Closing this incident would resolve the alert of the whole regional event.
            return false;
        }
        let is_lifecycle = matches!(notice.kind, NoticeKind::IncidentClosed | NoticeKind::IncidentAcknowledged);
        self.min_importance == NotifyFrom::Info
            // An anchor names its own receivers, regardless of their importance filter.
            || notice.kind == NoticeKind::Anchor
            || notice.importance == Importance::Page
            || (is_lifecycle && self.notifier.follows_incidents())
    }
}

/// The outbox and its delivery workers.
pub(crate) struct NoticeDispatcher {
    outbox: Arc<Mutex<dyn Outbox>>,
    routes: Vec<Route>,
    wakers: BTreeMap<String, Arc<Notify>>,
    stop: CancellationToken,
}

impl NoticeDispatcher {
    /// Starts a worker for each receiver.
    pub(crate) fn start(outbox: Arc<Mutex<dyn Outbox>>, routes: Vec<Route>, metrics: &Metrics) -> Self {
        let stop = CancellationToken::new();
        abandon_removed_routes(&outbox, &routes, metrics);
        update_abandoned_metrics(&outbox, metrics);
        let wakers: BTreeMap<String, Arc<Notify>> =
            routes.iter().map(|route| (route.name.clone(), Arc::default())).collect();
        let shared_wakers = Arc::new(wakers.clone());
        for route in &routes {
            let threads = StoredThreads { route: route.name.clone(), outbox: Arc::clone(&outbox) };
            route.notifier.keep_threads(Arc::new(threads));
            let worker = DeliveryWorker {
                route: route.name.clone(),
                is_public: route.audience.is_public(),
                kind: route.kind,
                fallback: route.fallback.clone(),
                notifier: Arc::clone(&route.notifier),
                outbox: Arc::clone(&outbox),
                limiter: RateLimiter::direct(Quota::per_second(RATE_PER_SECOND).allow_burst(BURST)),
                metrics: metrics.clone(),
                waker: wakers.get(&route.name).cloned().unwrap_or_default(),
                wakers: Arc::clone(&shared_wakers),
            };
            tokio::spawn(worker.run(stop.clone()));
        }
        Self { outbox, routes, wakers, stop }
    }

    /// Returns the receivers.
    pub(crate) fn routes(&self) -> &[Route] {
        &self.routes
    }

    /// Replaces the receivers. Pending notices of those that remain are delivered by their new workers.
    pub(crate) fn reconfigure(&mut self, routes: Vec<Route>, metrics: &Metrics) {
        self.stop.cancel();
        *self = Self::start(Arc::clone(&self.outbox), routes, metrics);
    }

    /// Logs a notice and selects its receivers.
    pub(crate) fn address(&self, notice: Notice) -> AddressedNotice {
        match notice.importance {
            Importance::Page => tracing::warn!(kind = ?notice.kind, "{}", notice.subject),
            Importance::Info => tracing::info!(kind = ?notice.kind, "{}", notice.subject),
        }
        let accepting: Vec<&Route> =
            self.routes.iter().filter(|route| route.kind != ReceiverKind::Reports && route.accepts(&notice)).collect();
        let addressed: Vec<&Route> = accepting.iter().copied().filter(|route| route.is_addressed_by(&notice)).collect();
        // If none of the named receivers accepts a page, it goes to all that accept it.
        let is_page = notice.importance == Importance::Page && notice.is_for(Audience::Internal);
        let reaches_operators = addressed.iter().any(|route| !route.audience.is_public());
        let mut routes = if reaches_operators || !is_page { addressed } else { accepting };
        if notice.kind == NoticeKind::IncidentClosed && notice.is_for(Audience::Internal) {
            routes.extend(self.routes.iter().filter(|route| route.kind == ReceiverKind::Reports));
        }
        AddressedNotice { routes: routes.into_iter().map(|route| route.name.clone()).collect(), notice }
    }

    /// Returns the undelivered notices, newest first.
    pub(crate) fn undelivered(&self) -> Vec<NoticeView> {
        let undelivered = lock(&self.outbox).undelivered(MAX_LISTED).unwrap_or_else(|error| {
            tracing::error!(%error, "the outbox cannot be read");
            Vec::new()
        });
        undelivered.into_iter().map(to_view).collect()
    }

    pub(crate) fn outbox(&self) -> &Mutex<dyn Outbox> {
        &self.outbox
    }

    /// Wakes the workers for notices that were just written to the outbox.
    pub(crate) fn wake_workers(&self, notices: &[AddressedNotice]) {
        let routes = notices.iter().flat_map(|addressed| &addressed.routes);
        routes.filter_map(|route| self.wakers.get(route)).for_each(|waker| waker.notify_one());
    }

    /// Gives the workers up to `timeout` to drain the outbox, then stops them.
    pub(crate) async fn finish(&self, timeout: Duration) {
        let drained = async {
            while lock(&self.outbox).waiting().is_ok_and(|routes| !routes.is_empty()) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let _rest_is_delivered_after_restart = tokio::time::timeout(timeout, drained).await;
        self.stop.cancel();
    }
}

/// Delivers the pending notices of one receiver.
struct DeliveryWorker {
    route: String,
    is_public: bool,
    kind: ReceiverKind,
    fallback: Option<String>,
    notifier: Arc<dyn AnyNotifier>,
    outbox: Arc<Mutex<dyn Outbox>>,
    limiter: DefaultDirectRateLimiter,
    metrics: Metrics,
    waker: Arc<Notify>,
    /// Wake-up handles of all receivers, used for the fallback.
    wakers: Arc<BTreeMap<String, Arc<Notify>>>,
}

impl DeliveryWorker {
    async fn run(self, stop: CancellationToken) {
        let mut failures = 0;
        loop {
            let wait = tokio::select! {
                () = stop.cancelled() => return,
                wait = self.drain(&mut failures) => wait,
            };
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.waker.notified() => {}
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    /// Delivers pending notices until one fails. Returns the delay before the next round.
    async fn drain(&self, failures: &mut u32) -> Duration {
        loop {
            let Some(mut pending) = self.fetch_pending() else { return MAX_BACKOFF };
            if pending.is_empty() {
                return MAX_BACKOFF;
            }
            if let Some(delay) = digest::remaining_group_wait(&pending, wall_now()) {
                tokio::time::sleep(delay).await;
                continue;
            }
            if self.limiter.check().is_err() {
                self.limiter.until_ready().await;
                // Reload the queue: it may now contain a page, or have grown into a backlog.
                match self.fetch_pending() {
                    Some(newer) => pending = newer,
                    None => return MAX_BACKOFF,
                }
            }
            match self.kind {
                // Reports are never merged, because each incident has its own.
                ReceiverKind::Reports => pending.truncate(1),
                ReceiverKind::Pager => digest::isolate_own_alerts(&mut pending),
                ReceiverKind::Channel => {}
            }
            let Some(mut batch) = digest::next_batch(&pending, self.is_public) else { return MAX_BACKOFF };
            if self.is_public
                && let Some(situation) = &mut batch.notice.situation
            {
                // A public audience sees one outage as one incident.
                batch.notice.incident = situation.outage.take().or(batch.notice.incident);
            } else if self.notifier.follows_incidents()
                // An approval link is valid only for the incident that it names.
                && batch.notice.approval.is_none()
                && let Some(situation) = &mut batch.notice.situation
            {
                // A regional event is one alert and one thread.
                batch.notice.incident = situation.event.take().or(batch.notice.incident);
            }
            if !self.deliver(&batch, *failures).await {
                let wait = INITIAL_BACKOFF.saturating_mul(1 << (*failures).min(8)).min(MAX_BACKOFF);
                *failures = failures.saturating_add(1);
                return wait;
            }
            *failures = 0;
        }
    }

    fn fetch_pending(&self) -> Option<Vec<OutboxItem>> {
        match lock(&self.outbox).pending(&self.route, FETCH_LIMIT) {
            Ok(pending) => {
                self.metrics.notifications_undelivered(&self.route, pending.len());
                Some(pending)
            }
            Err(error) => {
                tracing::error!(%error, "the outbox cannot be read");
                None
            }
        }
    }

    async fn deliver(&self, batch: &DeliveryBatch<'_>, failures: u32) -> bool {
        let subject = &batch.notice.subject;
        let result = match tokio::time::timeout(DELIVERY_TIMEOUT, self.notifier.deliver(&batch.notice)).await {
            Ok(result) => result,
            Err(_) => Err(format!("no answer within {} s", DELIVERY_TIMEOUT.as_secs())),
        };
        let label = match &result {
            Ok(()) => "delivered",
            Err(reason) => {
                tracing::warn!(route = %self.route, %subject, %reason, "not delivered yet");
                "failed"
            }
        };
        self.metrics.notification(&self.route, label);
        let mut is_settled = result.is_ok();
        for item in &batch.items {
            let delivery = match &result {
                Ok(()) => Delivery::Delivered,
                Err(reason) if item.attempts + 1 >= MAX_ATTEMPTS => self.give_up(item, reason),
                Err(reason) => {
                    if item.attempts + 1 >= FALLBACK_AFTER_FAILURES || failures + 1 >= FALLBACK_AFTER_FAILURES {
                        self.fall_back(item, reason);
                    }
                    Delivery::Failed { reason: reason.clone() }
                }
            };
            is_settled |= !matches!(delivery, Delivery::Failed { .. });
            let saved = lock(&self.outbox).settle(item.id, delivery);
            if let Err(error) = saved {
                tracing::error!(%error, "the outbox cannot be written");
                // Without a record of the delivery, the same page would be sent forever. Wait for the event loop to
                // find the store in doubt and exit.
                std::future::pending::<()>().await;
            }
        }
        if result.is_err() && is_settled {
            update_abandoned_metrics(&self.outbox, &self.metrics);
        }
        is_settled
    }

    fn give_up(&self, item: &OutboxItem, reason: &str) -> Delivery {
        tracing::error!(route = %self.route, subject = %item.notice.subject, %reason, "undelivered: given up");
        self.metrics.notification(&self.route, "given_up");
        Delivery::GivenUp { reason: reason.to_owned() }
    }

    /// Also queues the notice for the fallback receiver. This receiver keeps retrying, because its readers might
    /// otherwise miss it.
    fn fall_back(&self, item: &OutboxItem, reason: &str) {
        let Some(fallback) = &self.fallback else { return };
        let mut notice = item.notice.clone();
        notice.subject = format!("{} [for {}, which does not take it]", notice.subject, self.route);
        notice.body = format!("The route {} does not take it: {reason}\n\n{}", self.route, notice.body);
        let handed_over = lock(&self.outbox).hand_over(item, fallback, &notice);
        match handed_over {
            Ok(true) => {
                let subject = &item.notice.subject;
                tracing::warn!(route = %self.route, %fallback, %subject, "the fallback is told too");
                self.metrics.notification(&self.route, "handed_over");
                if let Some(waker) = self.wakers.get(fallback) {
                    waker.notify_one();
                }
            }
            Ok(false) => {}
            // The `settle` that follows hits the same error and stops this worker.
            Err(error) => tracing::error!(%error, "the outbox cannot be written"),
        }
    }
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
            tracing::warn!(%error, "a thread could not be kept: after a restart another one begins");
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

fn update_abandoned_metrics(outbox: &Mutex<dyn Outbox>, metrics: &Metrics) {
    if let Ok(counts) = lock(outbox).given_up() {
        counts.iter().for_each(|(route, count)| metrics.notifications_given_up(route, *count));
    }
}

/// Abandons the pending notices of receivers that are no longer configured.
fn abandon_removed_routes(outbox: &Mutex<dyn Outbox>, routes: &[Route], metrics: &Metrics) {
    let mut outbox = lock(outbox);
    let mut abandon_all = || -> Result<(), JournalError> {
        for removed in outbox.waiting()?.iter().filter(|name| routes.iter().all(|route| route.name != **name)) {
            let notices = outbox.abandon(removed, "its route is not in the configuration any more")?;
            tracing::error!(route = %removed, notices, "undelivered: the route is not in the configuration any more");
            metrics.notifications_undelivered(removed, 0);
        }
        Ok(())
    };
    if let Err(error) = abandon_all() {
        tracing::error!(%error, "the outbox cannot be tidied");
    }
}

#[cfg(test)]
mod tests;
