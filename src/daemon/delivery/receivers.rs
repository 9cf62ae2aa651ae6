//! Builds the receivers from a configuration.

use std::sync::Arc;
use std::time::Duration;

use sha2::{Digest, Sha256};

use super::fallback::Fallback;
use super::report_upload::{ReportSource, ReportUploader};
use super::route::{ReceiverKind, Route};
use super::unready::add_unready_plans;
use crate::config::Loaded;
use crate::console::Access;
use crate::daemon::error::BuildError;
use crate::daemon::servers::console;
use kernel::model::{Audience, Notice};
use providers::notify::receivers::s3::Bucket;
use providers::notify::{NotifyFrom, NotifyRoute};
use providers::sdk::clients::Clients;
use providers::sdk::traits::{AnyNotifier, Notifier, SendError, SendErrorKind, Threads};

/// Builds the receivers.
///
/// # Errors
/// Names each receiver that cannot be built.
pub(crate) fn build_routes(
    loaded: &Loaded,
    clients: &Arc<Clients>,
    reports: &ReportSource,
) -> Result<Vec<Route>, BuildError> {
    let file = &loaded.file;
    let mut routes = Vec::new();
    let mut errors = Vec::new();
    let access = console::build_access(file)?;
    for (name, receiver) in &loaded.receivers() {
        let route = &receiver.route;
        let mut built = receiver.build(&file.daemon.name, &file.templates, clients);
        let mut kind = match route {
            _ if route.supports_acknowledgement() => ReceiverKind::Pager,
            _ if route.alertmanager.is_some() => ReceiverKind::Alertmanager,
            _ if route.statuspage.is_some() => ReceiverKind::StatusPage,
            _ => ReceiverKind::Channel,
        };
        let page = route.statuspage.as_ref().map(|statuspage| (&statuspage.url, &statuspage.page));
        let destination = serde_json::json!([route.pagerduty, route.opsgenie, route.jsm, route.alertmanager, page]);
        if let Some(bucket) = route.s3.clone()
            && route.reports
        {
            let bucket = Bucket::new(bucket, Arc::new(clients.acting_as(route.role().as_ref())));
            built = Ok(Box::new(ReportUploader { bucket, reports: Arc::clone(reports) }));
            kind = ReceiverKind::Reports;
        }
        match built {
            Ok(notifier) => routes.push(Route {
                kind,
                name: name.clone(),
                min_importance: route.from.unwrap_or(NotifyFrom::Page),
                notifier: Arc::new(AnnotatingNotifier {
                    inner: notifier,
                    name: name.clone(),
                    settings: route.clone(),
                    access: access
                        .clone()
                        .filter(|_| route.approver.is_some() || route.audience() == Audience::Internal),
                    approver: route.approver.clone(),
                    daemon: Arc::clone(reports),
                }),
                audience: route.audience(),
                console: access.as_ref().map(|access| access.url.clone()),
                fallback: Fallback::of(file, name),
                destination: format!("{:02x?}", &Sha256::digest(destination.to_string())[..]),
            }),
            Err(error) => errors.push((name.clone(), error.to_string())),
        }
    }
    if errors.is_empty() { Ok(routes) } else { Err(BuildError::Receivers(errors)) }
}

/// A notifier that adds the plans that are not ready and a console link to its notices. The link is signed if the receiver
/// belongs to one approver. It is generated at delivery time, so that none is stored in the outbox. It also tells readiness
/// how the receiver has answered.
struct AnnotatingNotifier {
    inner: Box<dyn AnyNotifier>,
    name: String,
    settings: NotifyRoute,
    /// `None` if the receiver gets no links.
    access: Option<Arc<Access>>,
    approver: Option<String>,
    daemon: ReportSource,
}

impl AnnotatingNotifier {
    fn record(&self, result: Result<(), &str>) {
        if let Some(daemon) = self.daemon.get() {
            daemon.readiness.record_delivery(&self.name, &self.settings, result);
        }
    }

    fn annotate(&self, notice: &Notice) -> Notice {
        let mut notice = notice.clone();
        if let Some(daemon) = self.daemon.get() {
            // The event loop cannot publish while the view is borrowed.
            let status = Arc::clone(&daemon.status.borrow());
            add_unready_plans(&mut notice, &status);
        }
        if let Some(line) = self.access.as_ref().and_then(|access| access.link_line(&notice, self.approver.as_deref()))
        {
            notice.body = format!("{line}\n{}", notice.body);
        }
        notice
    }
}

impl Notifier for AnnotatingNotifier {
    async fn deliver(&self, notice: &Notice) -> Result<(), String> {
        let result = self.inner.deliver(&self.annotate(notice)).await;
        self.record(result.as_ref().copied().map_err(String::as_str));
        result
    }

    async fn send(&self, notices: &[Notice]) -> Result<(), SendError> {
        let annotated: Vec<Notice> = notices.iter().map(|notice| self.annotate(notice)).collect();
        let result = self.inner.send(&annotated).await;
        match &result {
            Ok(()) => self.record(Ok(())),
            // A receiver that asks for a pause has neither accepted nor refused.
            Err(SendError { kind: SendErrorKind::Throttled(_), .. }) => {}
            Err(error) => self.record(Err(&error.reason)),
        }
        result
    }

    fn delivery_timeout(&self) -> Duration {
        self.inner.delivery_timeout()
    }

    fn follows_incidents(&self) -> bool {
        self.inner.follows_incidents()
    }

    fn keep_threads(&self, threads: Arc<dyn Threads>) {
        self.inner.keep_threads(threads);
    }

    async fn warm(&self) {
        self.inner.warm().await;
    }
}
