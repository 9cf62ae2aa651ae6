//! Slack, with one thread per incident (bot token) or single messages (incoming webhook).

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, OnceLock};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::notify::delivery::{Delivery, base_url, truncate};
use crate::notify::error::DeliveryError;
use crate::notify::lifecycle::{AlertLevel, alert_level};
use crate::notify::parameters::{
    NotifierContext, ReceiverParameters, validate_api_url, validate_endpoint, validate_secret_key,
};
use crate::notify::try_notifier::TryNotifier;
use crate::sdk::clients::Clients;
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::sanitize::escape::slack as escape;
use crate::sdk::sync::lock;
use crate::sdk::traits::{AnyNotifier, Threads};
use model::{AlertStatus, Audience, IncidentId, Notice, NoticeKind};

/// A Slack channel. Set `token` and `channel` for one thread per incident, or `webhook` for single messages.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifySlack {
    /// Bot token with the scope `chat:write`.
    pub token: Option<SecretText>,
    /// ID of the channel, for example `C0123456789`. The bot must be a member of the channel.
    pub channel: Option<String>,
    /// URL of an incoming webhook, in place of `token` and `channel`.
    pub webhook: Option<SecretText>,
    /// URL of the Slack API (default `https://slack.com/api`).
    pub url: Option<String>,
}

impl ReceiverParameters for NotifySlack {
    const ABOUT: &'static str = "A Slack channel.";

    fn check(&self, path: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        validate_secret_key(report, path, "token", self.token.as_ref());
        if let Some(webhook) = &self.webhook {
            validate_endpoint(report, &path.key("webhook"), webhook);
        }
        validate_api_url(report, path, self.url.as_deref());
        Some("Slack".to_owned())
    }

    fn build(self, context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Slack::new(self, context.display_name(), context.clients())?))
    }
}

pub(crate) const DEFAULT_API_URL: &str = "https://slack.com/api";
/// Maximum length of a header block's text.
const MAX_HEADER_CHARS: usize = 150;
/// Maximum length of a section block's text.
const MAX_SECTION_CHARS: usize = 3000;
/// Maximum number of incident threads cached in memory.
const MAX_CACHED_THREADS: usize = 100;

/// Posts each notice to a channel with Block Kit. With a bot token, later notices of an incident go into the thread of
/// the first; the opening, approval requests and the resolution also appear in the channel. Thread IDs are stored next
/// to the outbox and cached in memory. <https://docs.slack.dev/reference/methods/chat.postMessage>
pub struct Slack {
    params: NotifySlack,
    daemon: String,
    clients: Arc<Clients>,
    threads: Mutex<VecDeque<(IncidentId, String)>>,
    thread_store: OnceLock<Arc<dyn Threads>>,
}

impl Slack {
    /// Creates the notifier.
    ///
    /// # Errors
    /// Fails unless either `webhook`, or `token` and `channel`, are set.
    pub fn new(params: NotifySlack, daemon: &str, clients: Arc<Clients>) -> Result<Self, String> {
        match (&params.webhook, &params.token, &params.channel) {
            (Some(_), None, None) | (None, Some(_), Some(_)) => Ok(Self {
                params,
                daemon: daemon.to_owned(),
                clients,
                threads: Mutex::default(),
                thread_store: OnceLock::new(),
            }),
            _ => Err("slack needs either `webhook`, or `token` and `channel`".into()),
        }
    }

    fn thread(&self, incident: &IncidentId) -> Option<String> {
        let threads = lock(&self.threads);
        let cached = threads.iter().find(|(id, _)| id == incident).map(|(_, thread)| thread.clone());
        cached.or_else(|| self.thread_store.get()?.thread(incident))
    }

    fn store_thread(&self, incident: &IncidentId, thread: &str) {
        if self.thread(incident).is_some() {
            return;
        }
        if let Some(store) = self.thread_store.get() {
            store.keep(incident, thread);
        }
        let mut threads = lock(&self.threads);
        if threads.len() >= MAX_CACHED_THREADS {
            threads.pop_front();
        }
        threads.push_back((incident.clone(), thread.to_owned()));
    }

    /// Builds the JSON payload for a notice.
    pub fn message(&self, notice: &Notice) -> Value {
        let mut fields = Vec::new();
        let mut add = |name: &str, value: Option<String>| fields.extend(value.map(|value| field(name, &value)));
        add("Daemon", Some(self.daemon.clone()).filter(|name| !name.is_empty()));
        add("Severity", notice.severity.as_ref().map(ToString::to_string));
        add("Scenario", notice.scenario.as_ref().map(ToString::to_string));
        add("Incident", notice.incident.as_ref().map(ToString::to_string));
        add("Run", notice.run.as_ref().map(ToString::to_string));
        let title = truncate(&format!("{} {}", status_emoji(notice), heading(notice)), MAX_HEADER_CHARS);
        let mut blocks = vec![
            json!({ "type": "header", "text": { "type": "plain_text", "text": title } }),
            json!({ "type": "section", "text": { "type": "mrkdwn", "text": truncate(&escape(&notice.subject), MAX_SECTION_CHARS) } }),
        ];
        // Slack rejects a section without fields.
        if !fields.is_empty() {
            blocks.push(json!({ "type": "section", "fields": fields }));
        }
        if !notice.body.is_empty() {
            let quoted = truncate(
                &format!("```{}```", truncate(&escape(&notice.body).replace("```", "'''"), MAX_SECTION_CHARS - 10)),
                MAX_SECTION_CHARS,
            );
            blocks.push(json!({ "type": "section", "text": { "type": "mrkdwn", "text": quoted } }));
        }
        blocks.push(json!({ "type": "context", "elements": [{ "type": "mrkdwn", "text": notice.at.to_string() }] }));
        // `text` is the fallback for push notifications and screen readers.
        json!({ "text": escape(&notice.subject), "blocks": blocks })
    }

    async fn post_with_token(&self, delivery: &mut Delivery<'_>, notice: &Notice) -> Result<(), DeliveryError> {
        let token = delivery.read_secret(self.params.token.as_ref().ok_or(DeliveryError::MissingToken)?)?;
        let mut message = self.message(notice);
        message["channel"] = json!(self.params.channel);
        if let Some(thread) = notice.incident.as_ref().and_then(|incident| self.thread(incident)) {
            message["thread_ts"] = json!(thread);
            message["reply_broadcast"] = json!(
                matches!(notice.kind, NoticeKind::ApprovalAsked | NoticeKind::RunParked)
                    || notice.alert().status == AlertStatus::Resolved
            );
        }
        let url = format!("{}/chat.postMessage", base_url(self.params.url.as_deref(), DEFAULT_API_URL));
        let headers = [("authorization", format!("Bearer {token}"))];
        let response = delivery.post(&url, &headers, &message).await?;
        // Slack reports errors with status 200.
        let reply: Value = serde_json::from_str(&response.body).map_err(|_| delivery.rejection(&response))?;
        if reply["ok"] != json!(true) {
            return Err(delivery.rejection(&response));
        }
        if let (Some(incident), Some(thread)) = (&notice.incident, reply["ts"].as_str()) {
            self.store_thread(incident, thread);
        }
        Ok(())
    }
}

fn field(name: &str, value: &str) -> Value {
    json!({ "type": "mrkdwn", "text": format!("*{name}*\n{}", escape(value)) })
}

fn status_emoji(notice: &Notice) -> &'static str {
    match (notice.alert().status, alert_level(notice)) {
        (AlertStatus::Resolved, _) => "✅",
        (AlertStatus::Acknowledged, _) => "👀",
        (AlertStatus::Firing, AlertLevel::Critical | AlertLevel::Error) => "🔴",
        (AlertStatus::Firing, AlertLevel::Warning) => "🟠",
        (AlertStatus::Firing, AlertLevel::Info) => "🔵",
    }
}

/// Turns a kind such as `incident_opened` into "Incident opened".
fn heading(notice: &Notice) -> String {
    let text = notice.kind.name().replace('_', " ");
    let mut chars = text.chars();
    chars.next().map(|first| first.to_uppercase().chain(chars).collect()).unwrap_or_default()
}

impl TryNotifier for Slack {
    fn follows_incidents(&self) -> bool {
        true
    }

    fn keep_threads(&self, threads: Arc<dyn Threads>) {
        let _already_set = self.thread_store.set(threads);
    }

    async fn warm(&self) {
        let _warmed = self.clients.http(None);
    }

    async fn try_deliver(&self, notice: &Notice) -> Result<(), DeliveryError> {
        let mut delivery = Delivery::new("slack", &self.clients);
        match &self.params.webhook {
            Some(webhook) => {
                let url = delivery.read_url(webhook)?;
                delivery.post(&url, &[], &self.message(notice)).await.map(drop)
            }
            None => self.post_with_token(&mut delivery, notice).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notify::sample;
    use crate::sdk::config::Limits;

    #[test]
    fn message_respects_limits_and_escapes_mentions() {
        let params = NotifySlack {
            webhook: Some(crate::sdk::config::SecretText::Plain("http://h/".into())),
            ..NotifySlack::default()
        };
        let slack = Slack::new(params, "shop", Arc::new(Clients::new(&Limits::default()))).unwrap();
        let mut notice = sample::page(NoticeKind::IncidentOpened, "P0");
        notice.subject = format!("<!channel> & {}", "x".repeat(5000));
        notice.body = format!("```{}", "y".repeat(5000));
        let message = slack.message(&notice);
        assert!(message["text"].as_str().unwrap().starts_with("&lt;!channel&gt; &amp; "));
        for block in message["blocks"].as_array().unwrap() {
            let text = block["text"]["text"].as_str().unwrap_or_default();
            assert!(text.chars().count() <= MAX_SECTION_CHARS, "{}", text.len());
            assert!(block["fields"].as_array().is_none_or(|fields| fields.len() <= 10));
        }
    }

    #[test]
    fn thread_cache_is_bounded() {
        let params = NotifySlack {
            token: Some(crate::sdk::config::SecretText::Plain("t".into())),
            channel: Some("C1".into()),
            ..NotifySlack::default()
        };
        let slack = Slack::new(params, "shop", Arc::new(Clients::new(&Limits::default()))).unwrap();
        for number in 0..MAX_CACHED_THREADS + 10 {
            slack.store_thread(&IncidentId::new(format!("INC-{number}")), &number.to_string());
        }
        assert_eq!(slack.thread(&IncidentId::new("INC-3")), None);
        assert_eq!(slack.thread(&IncidentId::new("INC-109")).as_deref(), Some("109"));
        slack.store_thread(&IncidentId::new("INC-109"), "later");
        assert_eq!(
            slack.thread(&IncidentId::new("INC-109")).as_deref(),
            Some("109"),
            "the thread is the first message"
        );
    }
}
