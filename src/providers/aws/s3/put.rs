//! `s3.put`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::{ByteStream, Length};
use aws_sdk_s3::types::{ChecksumAlgorithm, CompletedMultipartUpload, CompletedPart};
use serde_json::Value;

use super::S3Put;
use super::client::list_objects;
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::client::call::write_large;
use crate::aws::consistency::STALE_READ;
use crate::sdk::action::phases::{call_deadline, single_output};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::retention::{Backups, KEPT, backup_not_taken, keep_backup};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

/// An upload has at most 10,000 parts, of at least 5 MiB.
/// <https://docs.aws.amazon.com/AmazonS3/latest/userguide/qfacts.html>
const MAX_PARTS: u64 = 10_000;
const MIN_PART_BYTES: u64 = 16 << 20;
/// Among thousands of parts one fails, which must not start the upload again.
const PART_ATTEMPTS: u32 = 4;
const PART_TIMEOUT: Duration = Duration::from_mins(5);

/// Uploads a backup.
pub(super) struct Put {
    pub(super) params: S3Put,
    pub(super) clients: Arc<Clients>,
}

struct Listing {
    is_uploaded: bool,
    backups: Backups,
}

impl Put {
    fn key(&self, context: &ActionContext) -> String {
        let run = context.run.as_ref().map_or("dry-run", |run| run.as_str());
        format!("{}{run}/{}", self.params.prefix, self.params.file.file_name().unwrap_or_default().display())
    }

    async fn client(&self, deadline: Instant) -> Result<Client, Failure> {
        Ok(self.clients.paced("s3", &self.params.region, deadline).await?.api(Client::new))
    }

    fn unreadable(&self, reason: impl std::fmt::Display) -> Failure {
        Failure::refused(format!("cannot upload {}: {reason}", self.params.file.display()))
    }

    async fn file_size(&self) -> Result<u64, Failure> {
        match tokio::fs::metadata(&self.params.file).await {
            Ok(metadata) if metadata.is_file() && metadata.len() > 0 => Ok(metadata.len()),
            Ok(_) => Err(self.unreadable("it is empty, or not a file")),
            Err(error) => Err(self.unreadable(error)),
        }
    }

    async fn list(&self, context: &ActionContext) -> Result<Listing, Failure> {
        let (S3Put { region, bucket, .. }, deadline) = (&self.params, call_deadline(context, PHASE_TIMEOUT));
        let objects = list_objects(&self.clients, region, bucket, &self.params.own_prefix(), deadline).await?;
        let (key, size) = (self.key(context), self.file_size().await?);
        let is_uploaded = match objects.iter().find(|object| object.key == key) {
            Some(other) if other.size != size => {
                return Err(Failure::refused(format!(
                    "s3://{bucket}/{key} is another backup: use a prefix of its own"
                )));
            }
            own => own.is_some(),
        };
        Ok(Listing { is_uploaded, backups: objects.into_iter().map(|object| (object.modified, object.key)).collect() })
    }

    async fn upload(&self, context: &ActionContext) -> ActionResult<()> {
        let (bucket, key, deadline) = (&self.params.bucket, self.key(context), call_deadline(context, PHASE_TIMEOUT));
        let client = self.client(deadline).await?;
        let request =
            client.create_multipart_upload().bucket(bucket).key(&key).checksum_algorithm(ChecksumAlgorithm::Crc32);
        let permit = context.acquire_permit()?;
        let created = aws::write(permit, "s3 CreateMultipartUpload", deadline, request.send()).await?;
        let upload = created.upload_id.unwrap_or_default();
        let result = self.send_parts(context, &upload).await;
        if result.is_err() {
            let request = client.abort_multipart_upload().bucket(bucket).key(&key).upload_id(upload);
            let permit = context.acquire_permit()?;
            let _aborted =
                aws::write(permit, "s3 AbortMultipartUpload", call_deadline(context, PHASE_TIMEOUT), request.send())
                    .await;
        }
        result
    }

    async fn send_parts(&self, context: &ActionContext, upload: &str) -> ActionResult<()> {
        let size = self.file_size().await?;
        let part_bytes = size.div_ceil(MAX_PARTS).max(MIN_PART_BYTES);
        let mut parts = CompletedMultipartUpload::builder();
        for (number, index) in (1..).zip(0..size.div_ceil(part_bytes)) {
            let offset = index * part_bytes;
            parts = parts.parts(self.send_part(context, upload, number, offset, part_bytes.min(size - offset)).await?);
        }
        let deadline = call_deadline(context, PART_TIMEOUT);
        let request = self.client(deadline).await?.complete_multipart_upload().upload_id(upload);
        let request = request.bucket(&self.params.bucket).key(self.key(context)).multipart_upload(parts.build());
        let permit = context.acquire_permit()?;
        write_large(permit, "s3 CompleteMultipartUpload", deadline, request.send()).await?;
        Ok(())
    }

    async fn send_part(
        &self,
        context: &ActionContext,
        upload: &str,
        number: i32,
        offset: u64,
        length: u64,
    ) -> ActionResult<CompletedPart> {
        let mut attempt = 1;
        loop {
            let deadline = call_deadline(context, PART_TIMEOUT);
            let body = ByteStream::read_from().path(&self.params.file).buffer_size(1 << 20);
            let body = body
                .offset(offset)
                .length(Length::Exact(length))
                .build()
                .await
                .map_err(|error| self.unreadable(error))?;
            let request = self.client(deadline).await?.upload_part().bucket(&self.params.bucket).key(self.key(context));
            let request = request.upload_id(upload).part_number(number).checksum_algorithm(ChecksumAlgorithm::Crc32);
            let permit = context.acquire_permit()?;
            let failure = match write_large(permit, "s3 UploadPart", deadline, request.body(body).send()).await {
                Ok(sent) => {
                    let part = CompletedPart::builder().part_number(number).set_e_tag(sent.e_tag);
                    return Ok(part.set_checksum_crc32(sent.checksum_crc32).build());
                }
                Err(failure) => failure.preparatory(),
            };
            if attempt == PART_ATTEMPTS || failure.kind.before_sending() != FailureKind::Again {
                return Err(ActionError::NotSent(failure));
            }
            tokio::time::sleep(Duration::from_millis(200) * attempt).await;
            attempt += 1;
        }
    }
}

impl TryAction for Put {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.params.region, Client::new).await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let Listing { is_uploaded, backups } = self.list(context).await?;
        Ok(if is_uploaded && backups.expired(self.params.keep, &self.clients.verified_backups()).is_empty() {
            Observed::Done { evidence: backups.describe() }
        } else {
            backup_not_taken(backups.describe())
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        if !self.list(context).await?.is_uploaded {
            self.upload(context).await?;
        }
        let backups = self.list(context).await?.backups;
        let expired = backups.expired(self.params.keep, &self.clients.verified_backups());
        for key in &expired {
            let deadline = call_deadline(context, PHASE_TIMEOUT);
            let request = self.client(deadline).await?.delete_object().bucket(&self.params.bucket).key(*key);
            let permit = context.acquire_permit()?;
            aws::write(permit, "s3 DeleteObject", deadline, request.send()).await?;
        }
        Ok(Applied::Accepted { evidence: format!("it is uploaded; {} expired backups were deleted", expired.len()) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let (Listing { is_uploaded, backups }, key) = (self.list(context).await?, self.key(context));
        let url = format!("s3://{}/{key}", self.params.bucket);
        if !is_uploaded {
            return Ok(context.not_under_way(format!("{url} is not listed"), STALE_READ));
        }
        let mut outputs = single_output("key", &key);
        outputs.insert(KEPT.name.into(), backups.describe());
        Ok(Verified::Yes { evidence: format!("{url}; {}", backups.describe()), outputs })
    }

    async fn try_compensate(&self, _context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        Ok(keep_backup())
    }
}
