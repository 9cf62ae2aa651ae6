//! `s3.fetch`.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use aws_sdk_s3::types::ChecksumMode;
use jiff::Timestamp;
use serde_json::Value;
use tokio::io::AsyncWriteExt;

use super::{Holds, S3Fetch};
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::STALE_READ;
use crate::aws::s3::client::{Object, list_objects, timestamp};
use crate::postgres::client::dump::{Dump, DumpFormat, HEAD_BYTES};
use crate::sdk::action::phases::{call_deadline, check_backup_age};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ParameterError, Permit, TryAction};
use model::{Applied, Observed, Outputs, Verified};

/// The default of `max_bytes`.
const DEFAULT_MAX_BYTES: u64 = 100 * 1024 * 1024 * 1024;

/// Maximum time without data during a download.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Downloads an object.
///
/// The file is matched to the object by its size and its modification time, which is set to the object's. It gets its
/// final name only once it is complete and synced, so after a crash it is either recognised or not there yet.
/// <https://docs.aws.amazon.com/AmazonS3/latest/API/API_GetObject.html>
pub(super) struct Fetch {
    params: S3Fetch,
    clients: Arc<Clients>,
}

impl Fetch {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails unless exactly one of `key` and `prefix` is set and `to` is an absolute file path.
    pub(super) fn new(params: S3Fetch, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        if params.key.is_some() == params.prefix.is_some() {
            return Err(ParameterError::Constraint("one of `key` and `prefix` says which object is meant"));
        }
        if !params.to.is_absolute() || params.to.file_name().is_none() {
            return Err(ParameterError::Constraint("`to` is not an absolute path of a file"));
        }
        Ok(Self { params, clients })
    }

    /// Lists the candidate objects, oldest first.
    async fn list_candidates(&self, deadline: Instant) -> Result<Vec<Object>, Failure> {
        let S3Fetch { bucket, key, prefix, .. } = &self.params;
        if let Some(key) = key {
            let client = self.clients.paced("s3", &self.params.region, deadline).await?;
            let response = aws::read(
                "s3 HeadObject",
                deadline,
                client.api(aws_sdk_s3::Client::new).head_object().bucket(bucket).key(key).send(),
            )
            .await;
            let response = response.map_err(|failure| self.classify(failure))?;
            let object = Object::new(Some(key), response.content_length(), response.last_modified());
            return object
                .map(|object| vec![object])
                .ok_or_else(|| Failure::unknown("s3 HeadObject: no size or no time"));
        }
        let objects =
            list_objects(&self.clients, &self.params.region, bucket, prefix.as_deref().unwrap_or_default(), deadline);
        objects.await.map_err(|failure| self.classify(failure))
    }

    /// Classifies an error that has only a status code, which is how S3 reports a missing key to a HEAD request.
    fn classify(&self, failure: Failure) -> Failure {
        let has_bare_status = |status: &str| failure.kind == FailureKind::Unknown && failure.reason.contains(status);
        if has_bare_status("status 404 without") || (failure.kind == FailureKind::Missing && self.params.key.is_some())
        {
            Failure::new(FailureKind::Missing, format!("there is no object {}", self.source_url()))
        } else if has_bare_status("status 403 without") {
            Failure::new(FailureKind::Denied, format!("S3 denies {}", self.source_url()))
        } else {
            failure
        }
    }

    fn source_url(&self) -> String {
        let path = self.params.key.as_deref().or(self.params.prefix.as_deref()).unwrap_or_default();
        format!("s3://{}/{path}", self.params.bucket)
    }

    /// Selects the newest object, and checks it against the configured size and age limits.
    async fn select_object(&self, deadline: Instant) -> Result<Object, Failure> {
        let Some(newest) = self.list_candidates(deadline).await?.pop() else {
            return Err(Failure::refused(format!("there is no object below {}", self.source_url())));
        };
        let limit = self.params.max_bytes.unwrap_or(DEFAULT_MAX_BYTES);
        if newest.size > limit {
            return Err(Failure::refused(format!(
                "s3://{}/{} has {} bytes, and may have {limit} at most",
                self.params.bucket, newest.key, newest.size
            )));
        }
        let url = format!("s3://{}/{}", self.params.bucket, newest.key);
        check_backup_age(&url, Some(newest.modified), self.params.max_age)?;
        Ok(newest)
    }

    /// True if the local file matches this object.
    async fn file_matches(&self, object: &Object) -> Result<bool, Failure> {
        match tokio::fs::metadata(&self.params.to).await {
            Ok(metadata) => Ok(metadata.is_file()
                && metadata.len() == object.size
                && modified_time(&metadata) == Some(object.modified)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(Failure::refused(format!("{}: {error}", self.params.to.display()))),
        }
    }

    /// Returns the temporary path. It is in the target's directory, so that a single rename completes the download.
    fn temp_path(&self) -> PathBuf {
        let mut name = self.params.to.file_name().unwrap_or_default().to_owned();
        name.push(".failoverd-part");
        self.params.to.with_file_name(name)
    }

    /// Checks the object's format by its first bytes.
    async fn check_format(&self, object: &Object, deadline: Instant) -> Result<(), Failure> {
        let Some(format) = self.params.holds else { return Ok(()) };
        let mut head = Vec::new();
        // S3 rejects a range request for an empty object.
        if object.size > 0 {
            let client = self.clients.paced("s3", &self.params.region, deadline).await?;
            let request = client.api(aws_sdk_s3::Client::new).get_object().bucket(&self.params.bucket).key(&object.key);
            let request = request.range(format!("bytes=0-{}", HEAD_BYTES - 1)).send();
            let mut body =
                aws::read("s3 GetObject", deadline, request).await.map_err(|failure| self.classify(failure))?.body;
            while head.len() < HEAD_BYTES {
                let next = tokio::time::timeout_at(deadline.into(), body.try_next()).await;
                match next {
                    Ok(Ok(Some(chunk))) => head.extend_from_slice(&chunk),
                    Ok(Ok(None)) => break,
                    Ok(Err(error)) => return Err(Failure::retryable(format!("the download from S3 failed: {error}"))),
                    Err(_) => return Err(Failure::retryable("S3 did not send the first bytes in time")),
                }
            }
        }
        let url = format!("s3://{}/{}", self.params.bucket, object.key);
        let dump = Dump::detect(&head).map_err(|reason| Failure::refused(format!("{url} {reason}")))?;
        if (format, dump.form) == (Holds::PostgresCustomDump, DumpFormat::Plain) {
            return Err(Failure::refused(format!(
                "{url} is a plain dump, of which no part can be restored or dropped first: make it with `pg_dump \
                 --format=custom`"
            )));
        }
        Ok(())
    }

    /// Downloads the object into the temporary file.
    async fn download(&self, object: &Object, temp_path: &Path, deadline: Instant) -> Result<(), Failure> {
        let client = self.clients.paced("s3", &self.params.region, deadline).await?;
        let request = client
            .api(aws_sdk_s3::Client::new)
            .get_object()
            .bucket(&self.params.bucket)
            .key(&object.key)
            .checksum_mode(ChecksumMode::Enabled);
        let response =
            aws::read("s3 GetObject", deadline, request.send()).await.map_err(|failure| self.classify(failure))?;
        let is_unchanged = response.content_length().and_then(|size| u64::try_from(size).ok()) == Some(object.size)
            && response.last_modified().and_then(timestamp) == Some(object.modified);
        if !is_unchanged {
            return Err(Failure::retryable(format!(
                "s3://{}/{} has just been replaced",
                self.params.bucket, object.key
            )));
        }
        let write_error =
            |error: std::io::Error| Failure::refused(format!("cannot write {}: {error}", temp_path.display()));
        let mut file = create_private_file(temp_path).await.map_err(write_error)?;
        let (mut body, mut written) = (response.body, 0_u64);
        loop {
            let idle_deadline = deadline.min(Instant::now() + IDLE_TIMEOUT);
            let next = tokio::time::timeout_at(idle_deadline.into(), body.try_next()).await;
            // A broken connection and a checksum mismatch both surface as stream errors. Neither has changed anything,
            // because the file has not been renamed yet.
            let chunk = match next {
                Err(_) => {
                    return Err(Failure::retryable(format!("S3 sent {written} of {} bytes in time", object.size)));
                }
                Ok(Err(error)) => {
                    return Err(Failure::retryable(format!(
                        "the download from S3 failed after {written} of {} bytes: {error}",
                        object.size
                    )));
                }
                Ok(Ok(None)) => break,
                Ok(Ok(Some(chunk))) => chunk,
            };
            written += chunk.len() as u64;
            if written > object.size {
                return Err(Failure::retryable(format!("S3 sent more than the {} bytes it announced", object.size)));
            }
            file.write_all(&chunk).await.map_err(write_error)?;
        }
        if written != object.size {
            return Err(Failure::retryable(format!("S3 sent {written} of {} bytes", object.size)));
        }
        file.flush().await.map_err(write_error)?;
        let file = file.into_std().await;
        let time = SystemTime::from(object.modified);
        let finish = move || file.set_modified(time).and_then(|()| file.sync_all());
        let finished = tokio::task::spawn_blocking(finish).await;
        finished.map_err(|error| Failure::retryable(error.to_string()))?.map_err(write_error)
    }
}

fn create_private_dir(permit: Permit, dir: &Path) -> impl Future<Output = Result<(), WriteFailure>> {
    permit.send(async move {
        let created = tokio::fs::DirBuilder::new().mode(0o700).create(dir).await;
        created.map_err(|error| Failure::refused(format!("cannot create {}: {error}", dir.display())))
    })
}

fn move_into_place(permit: Permit, from: &Path, to: &Path) -> impl Future<Output = Result<(), WriteFailure>> {
    permit.send(async move {
        let renamed = tokio::fs::rename(from, to).await;
        renamed.map_err(|error| Failure::refused(format!("cannot write {}: {error}", to.display())))
    })
}

async fn create_private_file(path: &Path) -> std::io::Result<tokio::fs::File> {
    // Remove a leftover from an earlier attempt instead of overwriting it, because it may have been replaced with a
    // link.
    match tokio::fs::remove_file(path).await {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    tokio::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).await
}

fn modified_time(metadata: &std::fs::Metadata) -> Option<Timestamp> {
    Timestamp::try_from(metadata.modified().ok()?).ok()
}

impl TryAction for Fetch {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.params.region, aws_sdk_s3::Client::new).await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let object = self.select_object(deadline).await?;
        self.check_format(&object, deadline).await?;
        let is_fetched = self.file_matches(&object).await?;

        let url = format!("s3://{}/{} of {}", self.params.bucket, object.key, object.modified);
        let file = self.params.to.display();
        if is_fetched {
            return Ok(Observed::Done { evidence: format!("{file} is {url}") });
        }
        // Only the last directory is created, so that an unmounted file system is noticed.
        let dir = self.params.to.parent();
        if !dir.is_some_and(|dir| dir.is_dir() || dir.parent().is_some_and(Path::is_dir)) {
            return Ok(Observed::Impossible { reason: format!("there is no folder for {file}") });
        }
        Ok(Observed::NotDone { evidence: format!("{file} is to be {url}, {} bytes", object.size), before: Value::Null })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        // A backup can be large, so allow all of the step's remaining time.
        let deadline = call_deadline(context, Duration::MAX);
        let temp_path = self.temp_path();
        if let Some(dir) = self.params.to.parent().filter(|dir| !dir.is_dir()) {
            let permit = context.acquire_permit()?;
            create_private_dir(permit, dir).await?;
        }
        let prepared = async {
            let object = self.select_object(deadline).await?;
            // A newer object may have appeared since the observation.
            self.check_format(&object, deadline).await?;
            self.download(&object, &temp_path, deadline).await?;
            Ok(object)
        };
        let object = match prepared.await {
            Ok(object) => object,
            Err(failure) => {
                let _ = tokio::fs::remove_file(&temp_path).await;
                return Err(ActionError::NotSent(failure));
            }
        };
        let permit = context.acquire_permit().inspect_err(|_| {
            let _ = std::fs::remove_file(&temp_path);
        })?;
        move_into_place(permit, &temp_path, &self.params.to).await?;
        Ok(Applied::Accepted {
            evidence: format!("{} is s3://{}/{}", self.params.to.display(), self.params.bucket, object.key),
        })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let file = self.params.to.display().to_string();
        let objects = self.list_candidates(deadline).await?;
        // A newer object may have appeared, so search from newest to oldest for the one that was fetched.
        for object in objects.iter().rev() {
            if self.file_matches(object).await? {
                let outputs = Outputs::from([
                    ("path".to_owned(), file.clone()),
                    ("key".to_owned(), object.key.clone()),
                    ("modified".to_owned(), object.modified.to_string()),
                ]);
                let url = format!("s3://{}/{}", self.params.bucket, object.key);
                return Ok(Verified::Yes { evidence: format!("{file} is {url} of {}", object.modified), outputs });
            }
        }
        Ok(context.not_under_way(format!("{file} is not an object of {}", self.source_url()), STALE_READ))
    }
}
