//! Writes the report of each incident that is over into a bucket. It is a route, so that the outbox sees it through.

use std::sync::{Arc, OnceLock};

use super::handle::Handle;
use crate::control::api::Handle as _;
use crate::notify::s3::Bucket;
use crate::ports::Notifier;
use crate::reports::page;
use kernel::model::{Notice, NoticeKind};

/// Who makes reports; routes are built before it is there.
pub(super) type Reports = Arc<OnceLock<Handle>>;

pub(super) struct Filing {
    pub bucket: Bucket,
    pub reports: Reports,
}

impl Notifier for Filing {
    async fn deliver(&self, notice: &Notice) -> Result<(), String> {
        let (NoticeKind::IncidentClosed, Some(id)) = (notice.kind, &notice.incident) else {
            return Err("this route takes reports only".into());
        };
        let report = self
            .reports
            .get()
            .ok_or("the daemon is still starting")?
            .report(id)
            .await
            .map_err(|refusal| refusal.message)?;
        let pages = [
            ("md", "text/markdown; charset=utf-8", page::markdown(&report).map_err(|error| error.to_string())?),
            ("html", "text/html; charset=utf-8", page::html(&report).map_err(|error| error.to_string())?),
            ("json", "application/json", serde_json::to_string(&report).map_err(|error| error.to_string())?),
        ];
        for (ending, kind, text) in pages {
            self.bucket.put(&format!("{id}.{ending}"), kind, text.into_bytes()).await?;
        }
        Ok(())
    }
}
