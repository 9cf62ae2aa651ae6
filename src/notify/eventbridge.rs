//! An event bus of Amazon EventBridge.
//! <https://docs.aws.amazon.com/eventbridge/latest/APIReference/API_PutEvents.html>

use std::sync::Arc;
use std::time::Instant;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::DELIVERY;
use super::lifecycle::kind;
use super::parameters::{Route, RouteParameters};
use super::post::cut;
use crate::clients::aws_signed::Request;
use crate::clients::{Clients, Failure};
use crate::ports::{AnyNotifier, Notifier};
use crate::services::Needs;
use crate::services::action::needs::{Need, Needing};
use crate::settings::arn::Arn;
use crate::settings::common::{aws_region, not_empty};
use crate::settings::path::Path;
use crate::settings::report::Report;
use kernel::model::{Audience, Notice};

/// Keeps an entry below 256 KB.
const BODY_CHARS: usize = 30_000;

/// An EventBridge bus. Events have the source `failoverd`, the kind of the notice as their detail type, and the notice
/// as their detail.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifyEventbridge {
    /// AWS region of the bus.
    pub region: String,
    /// Name or ARN of the bus (default `default`). AWS accepts and drops events for a bus that does not exist.
    #[serde(default)]
    pub bus: Option<String>,
}

impl NotifyEventbridge {
    fn bus(&self) -> &str {
        self.bus.as_deref().unwrap_or("default")
    }
}

impl Needing for NotifyEventbridge {
    const NEEDS: &'static [Need<Self>] =
        &[Need::aws(&["events:PutEvents"], |route| vec![Arn::new("events", &route.region, "event-bus/", route.bus())])];
}

impl RouteParameters for NotifyEventbridge {
    const ABOUT: &'static str = "An Amazon EventBridge bus.";

    fn needs(&self) -> Needs {
        Needs::of(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        aws_region(report, &at.key("region"), &self.region);
        not_empty(report, &at.key("bus"), self.bus());
        Some(format!("EventBridge in {}", self.region))
    }

    fn build(self, route: &Route<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Bus { params: self, daemon: route.shown().to_owned(), clients: route.clients() }))
    }
}

struct Bus {
    params: NotifyEventbridge,
    daemon: String,
    clients: Arc<Clients>,
}

impl Bus {
    async fn put(&self, notice: &Notice) -> Result<(), Failure> {
        let until = Instant::now() + DELIVERY;
        let mut detail = json!(Notice { body: cut(&notice.body, BODY_CHARS), routes: None, ..notice.clone() });
        detail["daemon"] = json!(self.daemon);
        let entry = json!({
            "EventBusName": self.params.bus(),
            "Source": "failoverd",
            "DetailType": kind(notice),
            "Time": notice.at.0 / 1000,
            "Detail": detail.to_string(),
        });
        let request = Request::json("events", "1.1", "AWSEvents.PutEvents", &json!({ "Entries": [entry] }));
        let region = self.clients.aws(&self.params.region, until).await?;
        let answer = request.sign(&self.clients, &region, until).await?.read(until).await?.value;
        // The status is 200 also where the entry failed.
        let entry = &answer["Entries"][0];
        if entry["EventId"].is_string() {
            return Ok(());
        }
        Err(Failure::again(format!("events PutEvents: not taken: {}: {}", entry["ErrorCode"], entry["ErrorMessage"])))
    }
}

impl Notifier for Bus {
    async fn deliver(&self, notice: &Notice) -> Result<(), String> {
        self.put(notice).await.map_err(|failure| failure.reason)
    }
}
