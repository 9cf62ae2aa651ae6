//! Once a day, moves the records that are old enough out of the state. On a thread of its own, after everything else
//! that needs the processor.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::clients::{Clients, s3};
use crate::config::shape::JournalTable;
use crate::notify::s3::NotifyS3;
use crate::state::{Archivist, Sealed, archive_path};
use kernel::model::{HumanDuration, WallTime};

/// How often it looks.
const EVERY: Duration = Duration::from_secs(86_400);
/// How long it may take to send a file; what takes longer is tried again the next day.
const UPLOAD: Duration = Duration::from_secs(300);
/// The lowest priority.
const NICE: i32 = 19;

struct Archive {
    archivist: Archivist,
    after: HumanDuration,
    folder: PathBuf,
    bucket: Option<NotifyS3>,
    clients: Arc<Clients>,
    runtime: Handle,
}

/// Starts it where the configuration wants it.
///
/// # Errors
/// Where the system gives no thread.
pub(super) fn start(
    table: &JournalTable,
    archivist: Archivist,
    clients: &Arc<Clients>,
    stop: &CancellationToken,
) -> std::io::Result<()> {
    let Some(after) = table.archive_after else { return Ok(()) };
    let archive = Archive {
        after,
        folder: table.folder.clone().unwrap_or_else(|| archive_path(archivist.path())),
        archivist,
        bucket: table.s3.clone(),
        clients: Arc::clone(clients),
        runtime: Handle::current(),
    };
    let (ends, ended) = channel::<()>();
    let stop = stop.clone();
    tokio::spawn(async move {
        stop.cancelled().await;
        drop(ends);
    });
    std::thread::Builder::new().name("archive".into()).spawn(move || archive.run(&ended)).map(drop)
}

impl Archive {
    fn run(&self, ended: &Receiver<()>) {
        // Of this thread alone: <https://man7.org/linux/man-pages/man2/setpriority.2.html> (BUGS).
        let _as_it_is = rustix::process::nice(NICE);
        loop {
            match self.once() {
                Ok(Some(last)) => tracing::info!(last, "old records of the journal were archived"),
                Ok(None) => {}
                Err(why) => tracing::warn!("old records stay in the journal: {why}; it is tried again in a day"),
            }
            if ended.recv_timeout(EVERY) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    }

    fn once(&self) -> Result<Option<u64>, String> {
        let told = |error: crate::ports::JournalError| error.to_string();
        self.archivist.clear().map_err(told)?;
        let now = jiff::Timestamp::now().as_millisecond();
        let until = WallTime(now).minus(self.after.get());
        let Some(mut sealed) = self.archivist.seal(until, &self.folder).map_err(told)? else { return Ok(None) };
        let files: Vec<PathBuf> = sealed.files().map(PathBuf::from).collect();
        if let Some(bucket) = &self.bucket {
            self.runtime.block_on(self.upload(bucket, &files))?;
            sealed = moved(sealed, bucket);
        }
        self.archivist.take_in(&sealed).map_err(told)?;
        if self.bucket.is_some() {
            // They are in the bucket, and can be copied back.
            files.iter().for_each(|file| drop(std::fs::remove_file(file)));
        }
        self.archivist.clear().map_err(told)?;
        Ok(Some(sealed.last()))
    }

    async fn upload(&self, bucket: &NotifyS3, files: &[PathBuf]) -> Result<(), String> {
        for file in files {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            let key = format!("{}{name}", bucket.prefix.as_deref().unwrap_or_default());
            let to = (bucket.region.as_str(), bucket.bucket.as_str());
            s3::put_file(&self.clients, to, &key, file, Instant::now() + UPLOAD).await?;
        }
        Ok(())
    }
}

fn moved(sealed: Sealed, bucket: &NotifyS3) -> Sealed {
    sealed.moved(&format!("s3://{}/{}", bucket.bucket, bucket.prefix.as_deref().unwrap_or_default()))
}
