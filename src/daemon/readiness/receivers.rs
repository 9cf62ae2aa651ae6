//! Checks the receivers in the background, and announces one that could not be notified.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};

use crate::daemon::clock::wall_now;
use crate::readiness::ReadinessConfig;
use crate::readiness::receivers::check_receivers;
use kernel::model::{Alert, AlertCause, AlertKey, Importance, Notice, NoticeKind, Readiness, RouteName};
use kernel::report::view::ReceiverReadiness;
use providers::notify::NotifyFrom;
use providers::sdk::clients::Clients;

/// Delay before the first check, and before the check that confirms a failure or a recovery.
const RECHECK_DELAY: Duration = Duration::from_secs(30);
/// The start of the subject of a receiver's alert. No plan has such a name.
pub(super) const ALERT_PREFIX: &str = "receiver/";

/// Checks the receivers until the daemon exits. A receiver counts as not ready from the second failure in a row.
pub(super) async fn monitor_receivers(
    mut config: watch::Receiver<Arc<ReadinessConfig>>,
    clients: Arc<Clients>,
    results: watch::Sender<Vec<ReceiverReadiness>>,
    notices: mpsc::Sender<Notice>,
) {
    let mut failed_before: BTreeSet<RouteName> = BTreeSet::new();
    let mut delay = RECHECK_DELAY;
    loop {
        let every = config.borrow_and_update().table.every.get();
        tokio::select! {
            () = tokio::time::sleep(delay.min(every)), if !every.is_zero() => {}
            changed = config.changed() => {
                if changed.is_err() {
                    return;
                }
            }
        }
        let current = Arc::clone(&config.borrow());
        let mut checked = match current.table.every.get().is_zero() {
            true => Vec::new(),
            false => check_receivers(&current.receivers, &clients, current.table.iam_simulation, wall_now()).await,
        };
        let failed: BTreeSet<RouteName> = not_ready(&checked).map(|receiver| receiver.receiver.clone()).collect();
        for receiver in checked.iter_mut().filter(|receiver| !failed_before.contains(&receiver.receiver)) {
            if let Readiness::NotReady { reason } = &receiver.verdict {
                receiver.verdict = Readiness::Unknown { reason: format!("one check failed: {reason}") };
            }
        }
        delay = if failed.is_empty() { Duration::MAX } else { RECHECK_DELAY };
        failed_before = failed;
        let importance = if current.table.tell == NotifyFrom::Page { Importance::Page } else { Importance::Info };
        let changes = announce_changes(&results.borrow(), &checked, importance);
        results.send_replace(checked);
        for notice in changes {
            let _closed = notices.send(notice).await;
        }
    }
}

pub(super) fn not_ready(receivers: &[ReceiverReadiness]) -> impl Iterator<Item = &ReceiverReadiness> {
    receivers.iter().filter(|receiver| matches!(receiver.verdict, Readiness::NotReady { .. }))
}

fn announce_changes(before: &[ReceiverReadiness], after: &[ReceiverReadiness], importance: Importance) -> Vec<Notice> {
    let is_in = |list: &[ReceiverReadiness], receiver: &ReceiverReadiness| {
        not_ready(list).any(|other| other.receiver == receiver.receiver)
    };
    let notice = |importance, subject| Notice::for_daemon(wall_now(), NoticeKind::Readiness, importance, subject);
    let key = |receiver: &ReceiverReadiness| {
        AlertKey::new(AlertCause::Readiness, format!("{ALERT_PREFIX}{}", receiver.receiver))
    };
    let failed = not_ready(after).filter(|receiver| !is_in(before, receiver)).map(|receiver| {
        let subject = format!("receiver {} is not ready: {}", receiver.receiver, receiver.verdict.reason());
        notice(importance, subject).with_alert(Alert::firing(key(receiver)))
    });
    let recovered = not_ready(before).filter(|receiver| !is_in(after, receiver)).map(|receiver| {
        let subject = format!("receiver {} no longer fails its check", receiver.receiver);
        notice(Importance::Info, subject).with_alert(Alert::resolved(key(receiver)))
    });
    failed.chain(recovered).collect()
}
