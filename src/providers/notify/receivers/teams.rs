//! Microsoft Teams, through the webhook of a workflow.
//! <https://learn.microsoft.com/en-us/connectors/teams/#microsoft-teams-webhook>

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::notify::delivery::{Delivery, truncate};
use crate::notify::error::DeliveryError;
use crate::notify::parameters::{NotifierContext, ReceiverParameters, validate_endpoint};
use crate::notify::try_notifier::TryNotifier;
use crate::sdk::clients::Clients;
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::traits::AnyNotifier;
use model::{Audience, Importance, Notice};

/// Teams accepts but then drops messages above 28 KB, measured in UTF-16.
const MAX_CARD_BYTES: usize = 12_000;
const MAX_LINE_CHARS: usize = 1500;

/// A channel or chat of Microsoft Teams.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifyTeams {
    /// URL of a workflow with the trigger "When a Teams webhook request is received". It is a secret.
    pub url: SecretText,
}

impl ReceiverParameters for NotifyTeams {
    const ABOUT: &'static str = "Microsoft Teams.";

    fn check(&self, path: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        validate_endpoint(report, &path.key("url"), &self.url);
        Some("Microsoft Teams".to_owned())
    }

    fn build(self, context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Teams { url: self.url, clients: context.clients() }))
    }
}

struct Teams {
    url: SecretText,
    clients: Arc<Clients>,
}

/// Builds one line of the card. A `TextRun` is never parsed as Markdown, so a link cannot hide its destination.
fn text_block(text: &str) -> Value {
    let mut run = json!({ "type": "TextRun", "text": truncate(text, MAX_LINE_CHARS) });
    if let Some(url) = text.split_whitespace().find(|word| word.starts_with("https://"))
        && text.len() <= MAX_LINE_CHARS
    {
        run["selectAction"] = json!({ "type": "Action.OpenUrl", "url": url });
    }
    json!({ "type": "RichTextBlock", "spacing": "None", "inlines": [run] })
}

impl TryNotifier for Teams {
    async fn warm(&self) {
        let _warmed = self.clients.http(None);
    }

    async fn try_deliver(&self, notice: &Notice) -> Result<(), DeliveryError> {
        let mut title = text_block(&notice.subject);
        title["inlines"][0]["weight"] = json!("Bolder");
        title["inlines"][0]["color"] =
            json!(if notice.importance == Importance::Page { "Attention" } else { "Default" });
        let (mut bytes, mut body) = (title.to_string().len(), vec![title]);
        for block in notice.body.lines().filter(|text| !text.trim().is_empty()).map(text_block) {
            bytes += block.to_string().len();
            if bytes > MAX_CARD_BYTES {
                body.push(text_block("…"));
                break;
            }
            body.push(block);
        }
        let card = json!({ "type": "AdaptiveCard", "version": "1.2", "body": body });
        let attachment =
            json!({ "contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": null, "content": card });
        let mut delivery = Delivery::new("teams", &self.clients);
        let url = delivery.read_url(&self.url)?;
        delivery.post(&url, &[], &json!({ "type": "message", "attachments": [attachment] })).await.map(drop)
    }
}
