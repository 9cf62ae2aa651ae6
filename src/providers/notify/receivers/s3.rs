//! Stores notices in an S3 bucket, out of reach of anyone who can modify this host.

use std::sync::Arc;
use std::time::Instant;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Requirements;
use crate::aws::s3::client;
use crate::aws::s3::settings::object_arn;
use crate::notify::delivery::DELIVERY_TIMEOUT;
use crate::notify::error::DeliveryError;
use crate::notify::parameters::{NotifierContext, ReceiverParameters};
use crate::notify::try_notifier::TryNotifier;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::clients::Clients;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_aws_region, validate_not_empty};
use crate::sdk::features::MissingFeature;
use crate::sdk::hex;
use crate::sdk::traits::AnyNotifier;
use model::{Audience, Notice};

/// An S3 bucket that stores each notification as a JSON object. It is meant for `[audit]` and notifies nobody.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifyS3 {
    /// AWS region of the bucket.
    pub region: String,
    /// Name of the bucket. Enable Object Lock, so that nobody on this machine can change what is stored.
    pub bucket: String,
    /// Prefix of the object keys, for example `failoverd/`.
    pub prefix: Option<String>,
}

impl NotifyS3 {
    /// Reports an error at `path` if this build cannot upload to S3.
    pub fn require_feature(path: &Path, report: &mut Report<'_>) {
        if !cfg!(feature = "s3") {
            MissingFeature("s3").report(path, report);
        }
    }
}

impl RequiredPermissions for NotifyS3 {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["s3:PutObject"], |bucket| {
            let key_pattern = format!("{}*", bucket.prefix.as_deref().unwrap_or_default());
            vec![object_arn(&bucket.region, &bucket.bucket, &key_pattern)]
        }),
        Requirement::kms_key(&["kms:GenerateDataKey"], "a bucket that has one", "s3", |bucket| {
            Some(bucket.region.clone())
        }),
    ];
}

impl ReceiverParameters for NotifyS3 {
    const ABOUT: &'static str = "An S3 bucket.";

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, path: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        validate_aws_region(report, &path.key("region"), &self.region);
        validate_not_empty(report, &path.key("bucket"), &self.bucket);
        Self::require_feature(path, report);
        // A bucket notifies no one, so it does not count towards the two required receivers.
        None
    }

    fn build(self, context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Bucket::new(self, context.clients())))
    }
}

/// Stores each notice as a JSON object. The key starts with the time, so listings are ordered, and ends with a hash of
/// the content, so a repeated delivery yields one object. For journal anchors, enable Object Lock and grant this host
/// only `s3:PutObject`. <https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutObject.html>
pub struct Bucket {
    params: NotifyS3,
    clients: Arc<Clients>,
}

impl Bucket {
    /// Creates the notifier.
    pub fn new(params: NotifyS3, clients: Arc<Clients>) -> Self {
        Self { params, clients }
    }

    fn key(&self, notice: &Notice, body: &[u8]) -> String {
        let digest = hex::sha256_prefix(body, 8);
        format!("{}{}-{digest}.json", self.params.prefix.as_deref().unwrap_or_default(), notice.at)
    }
}

impl TryNotifier for Bucket {
    async fn warm(&self) {
        client::warm(&self.clients, &self.params.region).await;
    }

    async fn try_deliver(&self, notice: &Notice) -> Result<(), DeliveryError> {
        let body = serde_json::to_vec(notice)?;
        self.send(self.key(notice, &body), "application/json", body).await
    }
}

impl Bucket {
    /// Stores an object called `name` under the prefix.
    pub async fn put(&self, name: &str, content_type: &str, body: Vec<u8>) -> Result<(), String> {
        let key = format!("{}{name}", self.params.prefix.as_deref().unwrap_or_default());
        self.send(key, content_type, body).await.map_err(|error| error.to_string())
    }

    async fn send(&self, key: String, content_type: &str, body: Vec<u8>) -> Result<(), DeliveryError> {
        let deadline = Instant::now() + DELIVERY_TIMEOUT;
        let bucket = (self.params.region.as_str(), self.params.bucket.as_str());
        Ok(client::put_bytes(&self.clients, bucket, &key, (content_type, body), deadline).await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::NoticeKind;

    #[test]
    fn key_has_timestamp_and_content_hash() {
        let params = NotifyS3 { region: "us-west-2".into(), bucket: "b".into(), prefix: Some("audit/".into()) };
        let bucket = Bucket::new(params, Arc::new(Clients::new(&crate::sdk::config::Limits::default())));
        let notice = crate::notify::sample::page(NoticeKind::Anchor, "P0");
        let (first, second) = (bucket.key(&notice, b"one"), bucket.key(&notice, b"other"));
        assert!(first.starts_with("audit/2026-07-30T") && first.ends_with(".json"), "{first}");
        assert_ne!(first, second);
        assert_eq!(first, bucket.key(&notice, b"one"));
    }
}
