//! An event bus of Amazon EventBridge.
//! <https://docs.aws.amazon.com/eventbridge/latest/APIReference/API_PutEvents.html>

use std::sync::Arc;
use std::time::Instant;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::Requirements;
use crate::aws::client::signed::Request;
use crate::notify::delivery::{DELIVERY_TIMEOUT, truncate};
use crate::notify::error::DeliveryError;
use crate::notify::parameters::{NotifierContext, ReceiverParameters};
use crate::notify::try_notifier::TryNotifier;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_aws_region, validate_not_empty};
use crate::sdk::config::values::arn::Arn;
use crate::sdk::traits::AnyNotifier;
use model::{Audience, Notice};

/// Keeps an entry below 256 KB.
const MAX_BODY_CHARS: usize = 30_000;

/// An EventBridge bus. Events have the source `failoverd`, the kind of the notification as their detail type, and the
/// notification as their detail.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifyEventbridge {
    /// AWS region of the bus.
    pub region: String,
    /// Name or ARN of the bus (default `default`). AWS accepts and drops events for a bus that does not exist.
    pub bus: Option<String>,
}

impl NotifyEventbridge {
    fn bus(&self) -> &str {
        self.bus.as_deref().unwrap_or("default")
    }
}

impl RequiredPermissions for NotifyEventbridge {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::aws(&["events:PutEvents"], |params| {
        vec![Arn::new("events", &params.region, "event-bus/", params.bus())]
    })];
}

impl ReceiverParameters for NotifyEventbridge {
    const ABOUT: &'static str = "An Amazon EventBridge bus.";

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, path: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        validate_aws_region(report, &path.key("region"), &self.region);
        validate_not_empty(report, &path.key("bus"), self.bus());
        Some(format!("EventBridge in {}", self.region))
    }

    fn build(self, context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Bus { params: self, daemon: context.display_name().to_owned(), clients: context.clients() }))
    }
}

struct Bus {
    params: NotifyEventbridge,
    daemon: String,
    clients: Arc<Clients>,
}

impl TryNotifier for Bus {
    async fn try_deliver(&self, notice: &Notice) -> Result<(), DeliveryError> {
        let deadline = Instant::now() + DELIVERY_TIMEOUT;
        let mut detail = json!(Notice { body: truncate(&notice.body, MAX_BODY_CHARS), routes: None, ..notice.clone() });
        detail["daemon"] = json!(self.daemon);
        let entry = json!({
            "EventBusName": self.params.bus(),
            "Source": "failoverd",
            "DetailType": notice.kind.name(),
            "Time": notice.at.0 / 1000,
            "Detail": detail.to_string(),
        });
        let request = Request::json("events", "1.1", "AWSEvents.PutEvents", &json!({ "Entries": [entry] }));
        let region = self.clients.aws(&self.params.region, deadline).await?;
        let response =
            request.sign(&self.clients, &region, deadline).await?.deliver_without_permit(deadline).await?.value;
        // The status is 200 even if the entry failed.
        let entry = &response["Entries"][0];
        if entry["EventId"].is_string() {
            return Ok(());
        }
        let reason = format!("events PutEvents: rejected: {}: {}", entry["ErrorCode"], entry["ErrorMessage"]);
        Err(Failure::retryable(reason).into())
    }
}
