//! Checks the readiness of all receivers, and builds the notices of their test.

use std::collections::BTreeMap;

use futures::StreamExt;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};

use kernel::model::{Alert, AlertCause, AlertKey, Audience, Importance, Notice, NoticeKind, WallTime};
use kernel::report::view::ReceiverReadiness;
use providers::notify::NotifyRoute;
use providers::registry::Receiver;
use providers::sdk::clients::Clients;
use providers::sdk::config::SecretText;

/// Number of receivers that are checked concurrently.
const CONCURRENCY: usize = 8;

/// Checks each receiver without notifying anyone.
pub(crate) async fn check_receivers(
    receivers: &BTreeMap<String, Receiver>,
    clients: &Clients,
    simulate_iam: bool,
    at: WallTime,
) -> Vec<ReceiverReadiness> {
    let mut checks = Vec::new();
    for (name, receiver) in receivers {
        checks.push(async move {
            ReceiverReadiness {
                receiver: name.as_str().into(),
                at,
                reaches_operators: reaches_operators(&receiver.route),
                verdict: receiver.check_readiness(clients, simulate_iam).await,
            }
        });
    }
    futures::stream::iter(checks).buffered(CONCURRENCY).collect().await
}

/// True if the receiver is read by those who operate the services, and is not an archive.
pub(crate) fn reaches_operators(route: &NotifyRoute) -> bool {
    route.audience() == Audience::Internal && route.s3.is_none()
}

/// One of the two notices of a receiver's test.
#[doc(hidden)]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReceiverTest {
    /// The receiver's name.
    pub receiver: String,
    /// A number that both notices share, and no other test: a pager would take this for an update of that one.
    pub number: i64,
    /// True for the notice that resolves the test's alert.
    #[serde(default)]
    pub resolves: bool,
    /// A digest of the receiver's settings. The test is refused if the daemon has other ones.
    pub settings: Option<String>,
}

impl ReceiverTest {
    pub(crate) fn notice(&self, at: WallTime) -> Notice {
        let key = AlertKey::new(AlertCause::Event, format!("test-{}", self.number));
        let (importance, text, alert) = match self.resolves {
            false => (Importance::Page, "no action is needed", Alert::firing(key)),
            true => (Importance::Info, "resolved", Alert::resolved(key)),
        };
        let subject = format!("TEST of the receiver {}: {text}", self.receiver);
        Notice::for_daemon(at, NoticeKind::Daemon, importance, subject).with_alert(alert)
    }
}

/// Returns the settings that decide whether a receiver accepts a notice, without those that choose its notices.
fn delivery_settings(route: &NotifyRoute) -> Value {
    let own = NotifyRoute { from: None, approver: None, fallback: None, ..route.clone() };
    serde_json::to_value(own).unwrap_or_default()
}

/// Four bytes show a change, and are far too few to confirm a guess of a secret.
fn short_digest(value: &Value) -> String {
    Sha256::digest(value.to_string())[..4].iter().fold(String::new(), |text, byte| text + &format!("{byte:02x}"))
}

/// Returns a digest of a receiver's settings as they are written.
pub(crate) fn written_digest(route: &NotifyRoute) -> String {
    short_digest(&delivery_settings(route))
}

/// Returns a digest of a receiver's settings with the present values of their secrets.
pub(crate) fn present_digest(route: &NotifyRoute) -> String {
    fn read_secrets(value: &mut Value) {
        if let Ok(secret @ SecretText::Reference(_)) = SecretText::deserialize(&*value) {
            *value = secret.read().unwrap_or_default().into();
        } else if let Value::Object(fields) = value {
            fields.values_mut().for_each(read_secrets);
        }
    }
    let mut settings = delivery_settings(route);
    read_secrets(&mut settings);
    short_digest(&settings)
}
