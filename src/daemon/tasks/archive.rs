//! Archives old journal records once a day, on a dedicated thread with the lowest CPU priority.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::config::raw::JournalTable;
use crate::daemon::clock::wall_now;
use crate::store::{Archiver, SealedArchive, archive_path};
use kernel::model::HumanDuration;
use providers::aws::s3::client as s3;
use providers::notify::receivers::s3::NotifyS3;
use providers::sdk::clients::Clients;
use providers::sdk::traits::JournalError;

/// Interval between archive runs.
const INTERVAL: Duration = Duration::from_secs(86_400);
/// Timeout for uploading one file. After a timeout the upload is retried the next day.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(300);
/// The lowest priority.
const NICE: i32 = 19;

#[derive(Debug, thiserror::Error)]
enum ArchiveError {
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error("{0}")]
    Upload(String),
}

struct ArchiveTask {
    archiver: Archiver,
    min_age: HumanDuration,
    dir: PathBuf,
    bucket: Option<NotifyS3>,
    clients: Arc<Clients>,
    runtime: Handle,
}

/// Starts the archive task if it is configured.
///
/// # Errors
/// Returns an error if the thread cannot be spawned.
pub(crate) fn start(
    config: &JournalTable,
    archiver: Archiver,
    clients: &Arc<Clients>,
    stop: &CancellationToken,
) -> std::io::Result<()> {
    let Some(min_age) = config.archive_after else { return Ok(()) };
    let task = ArchiveTask {
        min_age,
        dir: config.folder.clone().unwrap_or_else(|| archive_path(archiver.path())),
        archiver,
        bucket: config.s3.clone(),
        clients: Arc::clone(clients),
        runtime: Handle::current(),
    };
    let (shutdown_tx, shutdown_rx) = channel::<()>();
    let stop = stop.clone();
    tokio::spawn(async move {
        stop.cancelled().await;
        drop(shutdown_tx);
    });
    std::thread::Builder::new().name("archive".into()).spawn(move || task.run(&shutdown_rx)).map(drop)
}

impl ArchiveTask {
    fn run(&self, shutdown_rx: &Receiver<()>) {
        // On Linux this affects only the calling thread: <https://man7.org/linux/man-pages/man2/setpriority.2.html>
        // (BUGS).
        let _best_effort = rustix::process::nice(NICE);
        loop {
            match self.run_once() {
                Ok(Some(last)) => tracing::info!(last, "old records of the journal were archived"),
                Ok(None) => {}
                Err(reason) => tracing::warn!("old records stay in the journal: {reason}; it is tried again in a day"),
            }
            if shutdown_rx.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    }

    fn run_once(&self) -> Result<Option<u64>, ArchiveError> {
        self.archiver.delete_archived_rows()?;
        let cutoff = wall_now().minus(self.min_age.get());
        let Some(mut sealed) = self.archiver.seal(cutoff, &self.dir)? else { return Ok(None) };
        let files: Vec<PathBuf> = sealed.files().map(PathBuf::from).collect();
        if let Some(bucket) = &self.bucket {
            self.runtime.block_on(self.upload(bucket, &files))?;
            sealed = relocate_to_bucket(sealed, bucket);
        }
        self.archiver.register(&sealed)?;
        if self.bucket.is_some() {
            // The files are in the bucket and can be copied back from there.
            files.iter().for_each(|file| drop(std::fs::remove_file(file)));
        }
        self.archiver.delete_archived_rows()?;
        Ok(Some(sealed.last_seq()))
    }

    async fn upload(&self, bucket: &NotifyS3, files: &[PathBuf]) -> Result<(), ArchiveError> {
        for file in files {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            let key = format!("{}{name}", bucket.prefix.as_deref().unwrap_or_default());
            let destination = (bucket.region.as_str(), bucket.bucket.as_str());
            let upload = s3::put_file(&self.clients, destination, &key, file, Instant::now() + UPLOAD_TIMEOUT);
            upload.await.map_err(|error| ArchiveError::Upload(error.to_string()))?;
        }
        Ok(())
    }
}

fn relocate_to_bucket(sealed: SealedArchive, bucket: &NotifyS3) -> SealedArchive {
    sealed.relocate(&format!("s3://{}/{}", bucket.bucket, bucket.prefix.as_deref().unwrap_or_default()))
}
