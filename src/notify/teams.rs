//! Microsoft Teams, through the webhook of a workflow.
//! <https://learn.microsoft.com/en-us/connectors/teams/#microsoft-teams-webhook>

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::parameters::{Route, RouteParameters, address};
use super::post::{Delivery, cut};
use crate::clients::Clients;
use crate::ports::{AnyNotifier, Notifier};
use crate::settings::SecretText;
use crate::settings::path::Path;
use crate::settings::report::Report;
use kernel::model::{Audience, Importance, Notice};

/// Teams drops a message of more than 28 KB, counted in UTF-16, after the webhook has taken it.
const CARD_BYTES: usize = 12_000;
const LINE_CHARS: usize = 1500;

/// A channel or chat of Microsoft Teams.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifyTeams {
    /// URL of a workflow with the trigger "When a Teams webhook request is received". It is a secret.
    pub url: SecretText,
}

impl RouteParameters for NotifyTeams {
    const ABOUT: &'static str = "Microsoft Teams.";

    fn check(&self, at: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        address(report, &at.key("url"), &self.url);
        Some("Microsoft Teams".to_owned())
    }

    fn build(self, route: &Route<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Teams { url: self.url, clients: route.clients() }))
    }
}

struct Teams {
    url: SecretText,
    clients: Arc<Clients>,
}

/// A `TextRun` is never read as Markdown, so that a link can only lead where it says.
fn line(text: &str) -> Value {
    let mut run = json!({ "type": "TextRun", "text": cut(text, LINE_CHARS) });
    if let Some(url) =
        text.split_whitespace().find(|word| word.starts_with("https://")).filter(|_| text.len() <= LINE_CHARS)
    {
        run["selectAction"] = json!({ "type": "Action.OpenUrl", "url": url });
    }
    json!({ "type": "RichTextBlock", "spacing": "None", "inlines": [run] })
}

impl Notifier for Teams {
    async fn warm(&self) {
        let _told_when_it_counts = self.clients.http(None);
    }

    async fn deliver(&self, notice: &Notice) -> Result<(), String> {
        let mut title = line(&notice.subject);
        title["inlines"][0]["weight"] = json!("Bolder");
        title["inlines"][0]["color"] =
            json!(if notice.importance == Importance::Page { "Attention" } else { "Default" });
        let (mut bytes, mut body) = (title.to_string().len(), vec![title]);
        for block in notice.body.lines().filter(|text| !text.trim().is_empty()).map(line) {
            bytes += block.to_string().len();
            if bytes > CARD_BYTES {
                body.push(line("…"));
                break;
            }
            body.push(block);
        }
        let card = json!({ "type": "AdaptiveCard", "version": "1.2", "body": body });
        let attachment =
            json!({ "contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": null, "content": card });
        let mut delivery = Delivery::new("teams", &self.clients);
        let url = delivery.address(&self.url)?;
        delivery.post(&url, &[], &json!({ "type": "message", "attachments": [attachment] })).await.map(drop)
    }
}
