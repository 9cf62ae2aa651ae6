//! Delivers one receiver's pending notices, and sends its open alerts again if it may have lost them.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use governor::{DefaultDirectRateLimiter, Quota, RateLimiter};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::alert_copies::AlertCopies;
use super::digest::{self, DeliveryBatch};
use super::late_pages::{LatePages, as_settled};
use super::order::{Bypassed, Overtaking, Queue};
use super::route::{ReceiverKind, Route};
use crate::daemon::clock::wall_now;
use crate::metrics::Metrics;
use crate::sync::lock;
use kernel::model::{AlertKey, AlertStatus, Notice, Severity};
use providers::notify::NotifyFrom;
use providers::sdk::traits::{Delivery, JournalError, Outbox, OutboxItem, SendError, SendErrorKind};

/// After this many attempts (about a day) a notice is abandoned as undelivered.
const MAX_ATTEMPTS: u32 = 1500;
/// Maximum number of notices read from the outbox at a time.
pub(super) const FETCH_LIMIT: u32 = 1000;
const BURST: NonZeroU32 = NonZeroU32::new(20).unwrap();
/// After this many failures of a notice or of the receiver, the fallback receiver is used as well.
const FALLBACK_AFTER_FAILURES: u32 = 5;
/// After this many attempts of a notice whose content is rejected, the notices behind it are tried.
const BYPASS_AFTER_REJECTIONS: u32 = 3;
/// After this many attempts of a notice that fails in another way, the pages behind it are tried.
const BYPASS_AFTER_FAILURES: u32 = 8;
/// Maximum number of failing notices that are bypassed before the worker backs off.
const MAX_BYPASSED: usize = 8;
/// The longest `Retry-After` that is honored.
const MAX_THROTTLE: Duration = Duration::from_secs(3600);
/// Maximum number of alerts sent again in one request.
const RESEND_BATCH_SIZE: usize = 64;

/// The pace of deliveries.
#[derive(Clone, Copy)]
pub(super) struct Timing {
    /// Backoff after the first failed attempt. It doubles with each further failure.
    pub(super) initial_backoff: Duration,
    pub(super) max_backoff: Duration,
    /// Maximum deliveries per second to one receiver, after the initial burst.
    pub(super) rate: NonZeroU32,
    /// Interval at which Alertmanager gets its open alerts again. Also the time after which an attempt without a
    /// response is assumed to have had whatever effect it will have.
    pub(super) resend_interval: Duration,
    /// The fallback is used if an attempt, or a pause that the receiver asks for, takes this long.
    pub(super) fallback_after: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            initial_backoff: Duration::from_millis(500),
            max_backoff: Duration::from_secs(60),
            rate: NonZeroU32::MIN.saturating_add(1),
            resend_interval: Duration::from_secs(30),
            fallback_after: Duration::from_secs(30),
        }
    }
}

/// The state that the event loop and all workers share. It outlives reloads.
pub(super) struct Shared {
    pub(super) outbox: Arc<Mutex<dyn Outbox>>,
    pub(super) alert_copies: AlertCopies,
    pub(super) late_pages: LatePages,
    pub(super) metrics: Metrics,
    pub(super) timing: Timing,
    /// The severities, the most severe first.
    pub(super) severities: Mutex<Vec<Severity>>,
    /// True while another member is responsible for the cluster's alerts.
    pub(super) is_follower: AtomicBool,
    /// Set when a worker has given up a notice or queued one for a fallback.
    pub(super) is_outbox_changed: AtomicBool,
    /// The end of the pause that each receiver has asked for, with its response.
    pub(super) throttled: Mutex<BTreeMap<String, (Instant, String)>>,
}

impl Shared {
    /// Records that an alert may be open at a receiver or, without a notice, that it is resolved there.
    pub(super) fn set_alert(
        &self,
        route: &Route,
        key: &AlertKey,
        opening: Option<&Notice>,
    ) -> Result<(), JournalError> {
        self.alert_copies.set(route, key, opening);
        lock(&self.outbox).set_alert(&route.name, key, opening)
    }

    pub(super) fn update_abandoned_metrics(&self) {
        if let Ok(counts) = lock(&self.outbox).given_up() {
            counts.iter().for_each(|(route, count)| self.metrics.notifications_given_up(route, *count));
        }
    }
}

/// An alert for which an attempt got no response, so that the receiver may process it after later ones.
struct Unconfirmed {
    /// The time at which `latest` is sent once more.
    due: Instant,
    /// The newest notice of the alert that was delivered since.
    latest: Option<Notice>,
}

pub(super) struct DeliveryWorker {
    route: Route,
    shared: Arc<Shared>,
    waker: Arc<Notify>,
    fallback_waker: Option<Arc<Notify>>,
    limiter: DefaultDirectRateLimiter,
    /// The number of consecutive failed attempts.
    failures: u32,
    /// The newest outbox id that was queued for the fallback.
    handed_over: i64,
    /// The alerts that may be open at the receiver, each with its newest notice.
    shown: BTreeMap<AlertKey, Notice>,
    unconfirmed: BTreeMap<AlertKey, Unconfirmed>,
    next_resend: Instant,
}

impl DeliveryWorker {
    pub(super) fn new(route: Route, shared: Arc<Shared>, wakers: &BTreeMap<String, Arc<Notify>>) -> Self {
        Self {
            waker: wakers.get(&route.name).cloned().unwrap_or_default(),
            fallback_waker: route.fallback.as_ref().and_then(|fallback| wakers.get(fallback.name())).cloned(),
            limiter: RateLimiter::direct(Quota::per_second(shared.timing.rate).allow_burst(BURST)),
            failures: 0,
            handed_over: 0,
            shown: BTreeMap::new(),
            unconfirmed: BTreeMap::new(),
            // Leave time to resolve the alerts that ended while the daemon was down.
            next_resend: Instant::now() + shared.timing.resend_interval / 6,
            route,
            shared,
        }
    }

    /// Runs until the outbox fails. Without a record of its deliveries the worker would send the same page for ever, so
    /// it stops; the event loop then finds the store in doubt and exits.
    pub(super) async fn run(mut self) {
        let Err(error) = self.work().await;
        tracing::error!(route = %self.route.name, %error, "the outbox cannot be written");
    }

    async fn work(&mut self) -> Result<!, JournalError> {
        let shown = lock(&self.shared.outbox).alerts(&self.route.name).unwrap_or_default();
        self.shown = shown.into_iter().map(|notice| (notice.alert().key, notice)).collect();
        loop {
            let retry = Instant::now() + self.drain().await?;
            let is_resending = self.route.kind == ReceiverKind::Alertmanager && !self.shown.is_empty();
            let resends = self.unconfirmed.values().map(|unconfirmed| unconfirmed.due);
            let next = resends.chain(is_resending.then_some(self.next_resend)).fold(retry, Ord::min);
            tokio::select! {
                () = self.waker.notified() => {}
                () = sleep_until(next) => {}
            }
        }
    }

    /// Delivers pending notices until one fails. Returns the delay before the next round.
    async fn drain(&mut self) -> Result<Duration, JournalError> {
        let mut bypassed = Bypassed::new();
        loop {
            self.wait_while_throttled().await?;
            if self.resend_alerts().await.is_err() {
                // The receiver may have asked for a pause.
                self.wait_while_throttled().await?;
            }
            let pending = self.fetch_pending();
            let queue = Queue::new(&pending, &bypassed);
            let batch = digest::next_batch(&queue, &self.route, &lock(&self.shared.severities));
            let Some(mut batch) = batch else {
                return Ok(if bypassed.is_empty() { self.shared.timing.max_backoff } else { self.backoff() });
            };
            if let Some(delay) = digest::remaining_group_wait(&batch.items[0].notice, wall_now()) {
                sleep(delay).await;
                continue;
            }
            if batch.items.iter().all(|item| self.shared.late_pages.is_settled(&self.route.name, &item.notice)) {
                if self.route.keeps_alerts() || self.route.min_importance != NotifyFrom::Info {
                    self.withhold(&batch)?;
                    continue;
                }
                batch.notice = as_settled(&batch.notice, wall_now());
            }
            if let Err(not_until) = self.limiter.check() {
                // The queue is read again afterwards: it may then contain a page, or have grown into a backlog.
                sleep(not_until.wait_time_from(governor::clock::Clock::now(self.limiter.clock()))).await;
                continue;
            }
            let Err(error) = self.deliver(&batch).await? else {
                self.give_up_superseded(&batch, &pending, &bypassed)?;
                continue;
            };
            let failed = batch.items[0];
            let overtaking = match error.kind {
                SendErrorKind::Throttled(_) => continue,
                SendErrorKind::Rejected if failed.attempts + 1 >= BYPASS_AFTER_REJECTIONS => Overtaking::Any,
                _ if failed.attempts + 1 >= BYPASS_AFTER_FAILURES => Overtaking::Pages,
                _ => return Ok(self.backoff()),
            };
            if batch.items.len() > 1 || bypassed.len() >= MAX_BYPASSED {
                return Ok(self.backoff());
            }
            let id = failed.id;
            bypassed.insert(id, overtaking);
        }
    }

    /// Takes settled pages out of the queue of a receiver at which anything would wake somebody.
    fn withhold(&self, batch: &DeliveryBatch<'_>) -> Result<(), JournalError> {
        tracing::info!(route = %self.route.name, subject = %batch.notice.subject, "not sent: it is settled by now");
        let mut outbox = lock(&self.shared.outbox);
        batch.items.iter().try_for_each(|item| outbox.settle(item.id, Delivery::Delivered))?;
        // The event loop must not go on counting its alert as open there.
        self.shared.is_outbox_changed.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn backoff(&self) -> Duration {
        let Timing { initial_backoff, max_backoff, .. } = self.shared.timing;
        initial_backoff.saturating_mul(1 << self.failures.saturating_sub(1).min(8)).min(max_backoff)
    }

    /// Waits for the end of a pause that the receiver has asked for. New notices do not shorten it.
    async fn wait_while_throttled(&mut self) -> Result<(), JournalError> {
        loop {
            let Some((until, reason)) = lock(&self.shared.throttled).get(&self.route.name).cloned() else {
                return Ok(());
            };
            let remaining = until.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                return Ok(());
            }
            if remaining >= self.shared.timing.fallback_after / 2 {
                self.fall_back(&reason)?;
            }
            tokio::select! {
                () = self.waker.notified() => {}
                () = sleep_until(until) => {}
            }
        }
    }

    fn fetch_pending(&self) -> Vec<OutboxItem> {
        let pending = lock(&self.shared.outbox).pending(&self.route.name, FETCH_LIMIT);
        match pending {
            Ok(pending) => {
                self.shared.late_pages.note(&self.route.name, pending.iter().map(|item| &item.notice));
                self.shared.metrics.notifications_undelivered(&self.route.name, pending.len());
                pending
            }
            Err(error) => {
                tracing::error!(%error, "the outbox cannot be read");
                Vec::new()
            }
        }
    }

    /// Attempts one delivery and records its result.
    async fn deliver(&mut self, batch: &DeliveryBatch<'_>) -> Result<Result<(), SendError>, JournalError> {
        let (name, alert) = (self.route.name.clone(), batch.notice.alert());
        let notice = batch.notice.clone().with_alert(alert.clone());
        if self.route.keeps_alerts()
            && alert.status == AlertStatus::Firing
            && self.shown.insert(alert.key.clone(), notice.clone()).is_none()
        {
            // Stored first, because the attempt may succeed without our learning of it.
            self.shared.set_alert(&self.route, &alert.key, Some(&notice))?;
        }
        let result = self.attempt(std::slice::from_ref(&notice)).await;
        self.shared.metrics.notification(&name, if result.is_ok() { "delivered" } else { "failed" });
        let Err(error) = &result else {
            self.failures = 0;
            if alert.status == AlertStatus::Resolved && self.shown.remove(&alert.key).is_some() {
                self.shared.set_alert(&self.route, &alert.key, None)?;
            }
            if let Some(unconfirmed) = self.unconfirmed.get_mut(&alert.key) {
                unconfirmed.latest = Some(notice);
            }
            let mut outbox = lock(&self.shared.outbox);
            return batch.items.iter().try_for_each(|item| outbox.settle(item.id, Delivery::Delivered)).map(Ok);
        };
        tracing::warn!(route = %name, subject = %notice.subject, reason = %error, "not delivered yet");
        self.failures = self.failures.saturating_add(1);
        if self.failures.max(batch.items[0].attempts + 1) >= FALLBACK_AFTER_FAILURES {
            self.fall_back(&error.reason)?;
        }
        // A receiver that keeps alerts is brought up to date however long it was down.
        let may_give_up = !self.route.keeps_alerts() || error.kind == SendErrorKind::Rejected;
        for item in &batch.items {
            match may_give_up && item.attempts + 1 >= MAX_ATTEMPTS {
                true => self.give_up(item, &error.reason)?,
                false => {
                    lock(&self.shared.outbox).settle(item.id, Delivery::Failed { reason: error.reason.clone() })?
                }
            }
        }
        Ok(result)
    }

    /// Sends notices within the receiver's time limit, and notes a pause that it asks for or a missing response.
    async fn attempt(&mut self, notices: &[Notice]) -> Result<(), SendError> {
        let prepared: Vec<Notice> = notices.iter().map(|notice| self.route.prepare(notice.clone())).collect();
        let (notifier, timing) = (Arc::clone(&self.route.notifier), self.shared.timing);
        let limit = notifier.delivery_timeout();
        let mut sending = std::pin::pin!(timeout(limit, notifier.send(&prepared)));
        let result =
            loop {
                match timeout(timing.fallback_after, &mut sending).await {
                    Ok(result) => break result,
                    // The attempt goes on, because a mail that is cancelled may still arrive. The next write reports an error
                    // of the outbox.
                    Err(_) => drop(self.fall_back(&format!(
                        "no answer within {}",
                        kernel::model::HumanDuration(timing.fallback_after)
                    ))),
                }
            };
        let no_response = || SendError {
            kind: SendErrorKind::Unknown,
            reason: format!("no answer within {}", kernel::model::HumanDuration(limit)),
        };
        let Err(error) = result.unwrap_or_else(|_| Err(no_response())) else { return Ok(()) };
        match error.kind {
            SendErrorKind::Throttled(wait) => {
                let until = Instant::now() + wait.clamp(timing.initial_backoff, MAX_THROTTLE);
                lock(&self.shared.throttled).insert(self.route.name.clone(), (until, error.reason.clone()));
            }
            SendErrorKind::Unknown if self.route.keeps_alerts() => {
                let due = Instant::now() + timing.resend_interval;
                let keys = notices.iter().map(|notice| notice.alert().key);
                self.unconfirmed.extend(keys.map(|key| (key, Unconfirmed { due, latest: None })));
            }
            _ => {}
        }
        Err(error)
    }

    /// Sends the alerts that are due again: all open ones to Alertmanager, and the state of the unconfirmed ones.
    async fn resend_alerts(&mut self) -> Result<(), SendError> {
        let (now, interval) = (Instant::now(), self.shared.timing.resend_interval);
        if self.route.kind == ReceiverKind::Alertmanager && self.next_resend <= now {
            // A follower would reopen what the leader has resolved.
            let is_follower = self.shared.is_follower.load(Ordering::Relaxed);
            let own = self.shown.iter().filter(|(key, _)| !is_follower || key.cause.is_local());
            let notices: Vec<Notice> = own.map(|(_, notice)| notice.clone()).collect();
            self.next_resend = now + interval / 6;
            for chunk in notices.chunks(RESEND_BATCH_SIZE) {
                let result = self.attempt(chunk).await;
                result.inspect_err(
                    |reason| tracing::warn!(route = %self.route.name, %reason, "open alerts were not sent again"),
                )?;
            }
            self.next_resend = now + interval;
        }
        // One at a time, so that pages do not wait for many.
        let due = self
            .unconfirmed
            .extract_if(.., |_, entry| entry.due <= now)
            .find_map(|(key, entry)| Some((key, entry.latest?)));
        let Some((key, notice)) = due else { return Ok(()) };
        let result = self.attempt(std::slice::from_ref(&notice)).await;
        if result.is_err() {
            self.unconfirmed.insert(key, Unconfirmed { due: Instant::now() + interval, latest: Some(notice) });
        }
        result
    }

    /// Gives up the rejected notices that a delivered one has overtaken and that would undo it.
    fn give_up_superseded(
        &self,
        delivered: &DeliveryBatch<'_>,
        pending: &[OutboxItem],
        bypassed: &Bypassed,
    ) -> Result<(), JournalError> {
        let (alert, id) = (delivered.notice.alert(), delivered.items[0].id);
        let is_superseded = |item: &&OutboxItem| {
            let earlier = item.notice.alert();
            earlier.key == alert.key && earlier.status != alert.status
        };
        let overtaken = pending.iter().filter(|item| item.id < id && bypassed.contains_key(&item.id));
        let reason = "the receiver rejected it, and accepted a later notice of the same alert";
        overtaken.filter(is_superseded).try_for_each(|item| self.give_up(item, reason))
    }

    fn give_up(&self, item: &OutboxItem, reason: &str) -> Result<(), JournalError> {
        tracing::error!(route = %self.route.name, subject = %item.notice.subject, %reason, "undelivered: given up");
        self.shared.metrics.notification(&self.route.name, "given_up");
        if self.handed_over < item.id {
            self.hand_over(item, reason)?;
        }
        lock(&self.shared.outbox).settle(item.id, Delivery::GivenUp { reason: reason.to_owned() })?;
        self.shared.is_outbox_changed.store(true, Ordering::Relaxed);
        self.shared.update_abandoned_metrics();
        Ok(())
    }

    /// Also queues the pending notices for the fallback receiver, in order. This receiver keeps retrying, because its
    /// readers might otherwise miss them.
    fn fall_back(&mut self, reason: &str) -> Result<(), JournalError> {
        if self.route.fallback.is_none() {
            return Ok(());
        }
        let mut pending = self.fetch_pending();
        pending.retain(|item| self.handed_over < item.id);
        pending.sort_unstable_by_key(|item| item.id);
        for item in pending {
            self.hand_over(&item, reason)?;
            self.handed_over = item.id;
        }
        Ok(())
    }

    fn hand_over(&self, item: &OutboxItem, reason: &str) -> Result<(), JournalError> {
        let (route, Some(fallback)) = (&self.route.name, self.route.fallback_for(&item.notice)) else { return Ok(()) };
        let mut notice = item.notice.clone();
        notice.subject = format!("{} [for {route}, which does not accept it]", notice.subject);
        notice.body = format!("The receiver {route} does not accept it: {reason}\n\n{}", notice.body);
        if lock(&self.shared.outbox).hand_over(item, fallback, &notice)? {
            tracing::warn!(%route, %fallback, subject = %item.notice.subject, "the fallback is notified too");
            self.shared.metrics.notification(route, "handed_over");
            self.shared.is_outbox_changed.store(true, Ordering::Relaxed);
            self.fallback_waker.iter().for_each(|waker| waker.notify_one());
        }
        Ok(())
    }
}
