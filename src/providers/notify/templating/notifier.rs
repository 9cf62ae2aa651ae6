//! A notifier wrapper that applies an audience's templates.

use std::sync::Arc;
use std::time::Duration;

use super::renderer::Renderer;
use crate::sdk::traits::{AnyNotifier, Notifier, SendError, Threads};
use model::{Notice, NoticeKind};

/// Renders each notice for an audience and removes the fields that the audience must not see.
pub(crate) struct TemplatedNotifier {
    renderer: Renderer,
    daemon: String,
    inner: Box<dyn AnyNotifier>,
}

impl TemplatedNotifier {
    /// Wraps `inner` with `renderer`.
    pub(crate) fn new(renderer: Renderer, daemon: &str, inner: Box<dyn AnyNotifier>) -> Self {
        Self { renderer, daemon: daemon.to_owned(), inner }
    }

    fn render(&self, notice: &Notice) -> Notice {
        // The notices in a digest are already rendered.
        if notice.kind == NoticeKind::Digest && !self.renderer.audience().is_public() {
            return notice.clone();
        }
        render_notice(&self.renderer, &self.daemon, notice)
    }
}

/// Renders a notice for an audience. For a public audience, internal fields are cleared.
pub(crate) fn render_notice(renderer: &Renderer, daemon: &str, notice: &Notice) -> Notice {
    let message = renderer.render(notice, daemon);
    let mut rendered = Notice { subject: message.subject, body: message.body, routes: None, ..notice.clone() };
    if renderer.audience().is_public() {
        rendered.scenario = None;
        rendered.severity = None;
        rendered.run = None;
        rendered.situation = None;
        rendered.alert = None;
    }
    rendered
}

impl Notifier for TemplatedNotifier {
    async fn deliver(&self, notice: &Notice) -> Result<(), String> {
        self.inner.deliver(&self.render(notice)).await
    }

    async fn send(&self, notices: &[Notice]) -> Result<(), SendError> {
        let rendered: Vec<Notice> = notices.iter().map(|notice| self.render(notice)).collect();
        self.inner.send(&rendered).await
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
