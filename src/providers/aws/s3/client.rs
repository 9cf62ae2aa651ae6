//! S3 uploads, object listings and selection of the newest object, shared by probes and actions.

use std::path::Path;
use std::time::Instant;

use aws_sdk_s3::operation::list_objects_v2::ListObjectsV2Output;
use aws_sdk_s3::primitives::{ByteStream, DateTime};
use jiff::Timestamp;

use crate::aws;
use crate::sdk::clients::{Clients, Failure};

/// An object in an S3 listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// The object key.
    pub key: String,
    /// The size in bytes.
    pub size: u64,
    /// The modification time, in whole seconds.
    pub modified: Timestamp,
}

impl Object {
    /// Returns `None` if S3 omitted a required attribute.
    pub fn new(key: Option<&str>, size: Option<i64>, modified: Option<&DateTime>) -> Option<Self> {
        let (key, size) = (key?.to_owned(), u64::try_from(size?).ok()?);
        Some(Self { key, size, modified: modified.and_then(timestamp)? })
    }

    /// Returns the key that orders objects by recency. Within one second, the greatest object key counts as the newest.
    pub fn recency_key(&self) -> (Timestamp, &str) {
        (self.modified, &self.key)
    }
}

/// Uploads a file to a bucket under `key`. S3 stores the object atomically and verifies its checksum.
/// <https://docs.aws.amazon.com/AmazonS3/latest/userguide/checking-object-integrity.html>
///
/// # Errors
/// Returns a message if the file cannot be read or the upload fails.
pub async fn put_file(
    clients: &Clients,
    (region, bucket): (&str, &str),
    key: &str,
    file: &Path,
    deadline: Instant,
) -> Result<(), String> {
    let body = ByteStream::from_path(file).await.map_err(|error| format!("{}: {error}", file.display()))?;
    let upload = async {
        let client = clients.aws(region, deadline).await?;
        let request = client.api(aws_sdk_s3::Client::new).put_object().bucket(bucket).key(key).body(body);
        aws::deliver_without_permit("s3 PutObject", deadline, request.send()).await
    };
    upload.await.map(drop).map_err(|failure| failure.reason)
}

/// Stores `body` with its content type under `key`.
pub(crate) async fn put_bytes(
    clients: &Clients,
    (region, bucket): (&str, &str),
    key: &str,
    (content_type, body): (&str, Vec<u8>),
    deadline: Instant,
) -> Result<(), Failure> {
    let request =
        clients.aws(region, deadline).await?.api(aws_sdk_s3::Client::new).put_object().bucket(bucket).key(key);
    let request = request.content_type(content_type).body(ByteStream::from(body));
    aws::deliver_without_permit("s3 PutObject", deadline, request.send()).await.map(drop)
}

/// Builds the client ahead of its first call.
pub(crate) async fn warm(clients: &Clients, region: &str) {
    aws::warm(clients, region, aws_sdk_s3::Client::new).await;
}

/// Lists the objects below a prefix, oldest first.
pub(super) async fn list_objects(
    clients: &Clients,
    region: &str,
    bucket: &str,
    prefix: &str,
    deadline: Instant,
) -> Result<Vec<Object>, Failure> {
    /// A page has 1000 keys.
    const MAX_PAGES: usize = 200;
    let (mut objects, mut token) = (Vec::new(), None);
    for _ in 0..MAX_PAGES {
        let request = clients.paced("s3", region, deadline).await?.api(aws_sdk_s3::Client::new).list_objects_v2();
        let request = request.bucket(bucket).prefix(prefix).set_continuation_token(token);
        let response = aws::read("s3 ListObjectsV2", deadline, request.send()).await?;
        objects.extend(page_objects(&response));
        token = response.next_continuation_token;
        if token.is_none() {
            objects.sort_by(|candidate: &Object, other| candidate.recency_key().cmp(&other.recency_key()));
            return Ok(objects);
        }
    }
    Err(Failure::refused(format!("there are too many objects below s3://{bucket}/{prefix}: write a longer prefix")))
}

/// Returns the objects of a listing page. Keys that end with a slash are folder placeholders and are skipped.
pub fn page_objects(page: &ListObjectsV2Output) -> impl Iterator<Item = Object> {
    let objects =
        page.contents().iter().filter_map(|entry| Object::new(entry.key(), entry.size(), entry.last_modified()));
    objects.filter(|object| !object.key.ends_with('/'))
}

/// Converts a time to whole seconds, because listings are more precise than an object's own header.
pub fn timestamp(time: &DateTime) -> Option<Timestamp> {
    Timestamp::from_second(time.secs()).ok()
}

/// Tracks the newest object of a listing.
#[derive(Debug, Default)]
pub struct NewestObject {
    min_size: u64,
    too_small: usize,
    newest: Option<Object>,
}

impl NewestObject {
    /// Considers only objects of at least `bytes` bytes.
    pub fn with_min_size(bytes: u64) -> Self {
        Self { min_size: bytes, ..Self::default() }
    }

    /// Adds an object of the listing.
    pub fn add(&mut self, object: Object) {
        if object.size < self.min_size {
            self.too_small += 1;
        } else if self.newest.as_ref().is_none_or(|newest| newest.recency_key() < object.recency_key()) {
            self.newest = Some(object);
        }
    }

    /// Returns the newest object, if there is one.
    pub fn into_object(self) -> Option<Object> {
        self.newest
    }

    /// Returns the number of objects that were skipped as too small.
    pub fn too_small_count(&self) -> usize {
        self.too_small
    }
}
