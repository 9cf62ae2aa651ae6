//! A bucket of S3: what is kept where whoever can change this host cannot.

use std::sync::Arc;
use std::time::Instant;

use aws_sdk_s3::primitives::ByteStream;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::DELIVERY;
use super::parameters::{Route, RouteParameters};
use crate::clients::{Clients, aws};
use crate::ports::{AnyNotifier, Notifier};
use crate::services::Needs;
use crate::services::action::needs::{Need, Needing};
use crate::services::s3::settings::object;
use crate::settings::common::{aws_region, not_empty};
use crate::settings::path::Path;
use crate::settings::report::Report;
use kernel::model::{Audience, Notice};

/// An S3 bucket that stores each notice as a JSON object. It is meant for `[audit]` and notifies nobody.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifyS3 {
    /// AWS region of the bucket.
    pub region: String,
    /// Name of the bucket. Enable Object Lock, so that nobody on this machine can change what is stored.
    pub bucket: String,
    /// Prefix of the object keys, for example `failoverd/`.
    #[serde(default)]
    pub prefix: Option<String>,
}

impl Needing for NotifyS3 {
    const NEEDS: &'static [Need<Self>] = &[
        Need::aws(&["s3:PutObject"], |bucket| {
            let below = format!("{}*", bucket.prefix.as_deref().unwrap_or_default());
            vec![object(&bucket.region, &bucket.bucket, &below)]
        }),
        Need::key(&["kms:GenerateDataKey"], "a bucket that has one", "s3", |bucket| Some(bucket.region.clone())),
    ];
}

impl RouteParameters for NotifyS3 {
    const ABOUT: &'static str = "An S3 bucket.";

    fn needs(&self) -> Needs {
        Needs::of(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _audience: Audience) -> Option<String> {
        aws_region(report, &at.key("region"), &self.region);
        not_empty(report, &at.key("bucket"), &self.bucket);
        // People are not told by it: it is none of the routes that have to be two.
        None
    }

    fn build(self, route: &Route<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        Ok(Box::new(Bucket::new(self, route.clients())))
    }
}

/// Puts each notice as an object of JSON. Its key begins with the time, so that a listing is in order, and
/// ends with what it holds: one that is delivered twice is one object. For anchors of the journal give the
/// bucket a lock, and this host no right but `s3:PutObject`.
/// <https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutObject.html>
pub struct Bucket {
    params: NotifyS3,
    clients: Arc<Clients>,
}

impl Bucket {
    /// The route for these parameters.
    pub fn new(params: NotifyS3, clients: Arc<Clients>) -> Self {
        Self { params, clients }
    }

    fn key(&self, notice: &Notice, body: &[u8]) -> String {
        let digest: String = Sha256::digest(body).iter().take(8).map(|byte| format!("{byte:02x}")).collect();
        format!("{}{}-{digest}.json", self.params.prefix.as_deref().unwrap_or_default(), notice.at)
    }
}

impl Notifier for Bucket {
    async fn warm(&self) {
        if let Ok(region) = self.clients.aws(&self.params.region, Instant::now() + DELIVERY).await {
            region.api(aws_sdk_s3::Client::new);
        }
    }

    async fn deliver(&self, notice: &Notice) -> Result<(), String> {
        let body = serde_json::to_vec(notice).map_err(|error| error.to_string())?;
        self.send(self.key(notice, &body), "application/json", body).await
    }
}

impl Bucket {
    /// Puts an object of this name below the prefix.
    ///
    /// # Errors
    /// One line that says why not.
    pub async fn put(&self, name: &str, content_type: &str, body: Vec<u8>) -> Result<(), String> {
        self.send(format!("{}{name}", self.params.prefix.as_deref().unwrap_or_default()), content_type, body).await
    }

    async fn send(&self, key: String, content_type: &str, body: Vec<u8>) -> Result<(), String> {
        let until = Instant::now() + DELIVERY;
        let sent = async {
            let client = self.clients.aws(&self.params.region, until).await?;
            let request = client.api(aws_sdk_s3::Client::new).put_object().bucket(&self.params.bucket).key(key);
            aws::call("s3 PutObject", until, request.content_type(content_type).body(ByteStream::from(body)).send())
                .await
        };
        sent.await.map(drop).map_err(|failure| failure.reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kernel::model::NoticeKind;

    #[test]
    fn keys_are_in_order_and_say_what_is_kept() {
        let params = NotifyS3 { region: "us-west-2".into(), bucket: "b".into(), prefix: Some("audit/".into()) };
        let bucket = Bucket::new(params, Arc::new(Clients::new(&crate::settings::Limits::default())));
        let notice = super::super::sample::page(NoticeKind::Anchor, "P0");
        let (one, other) = (bucket.key(&notice, b"one"), bucket.key(&notice, b"other"));
        assert!(one.starts_with("audit/2026-07-30T") && one.ends_with(".json"), "{one}");
        assert_ne!(one, other);
        assert_eq!(one, bucket.key(&notice, b"one"));
    }
}
