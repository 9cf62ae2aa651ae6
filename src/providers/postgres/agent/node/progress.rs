//! Measures the progress of a program by the files that it writes.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use super::state::StateFile;
use crate::postgres::agent::protocol::JobState;

const INTERVAL: Duration = Duration::from_secs(2);
/// The depth of a table's file in a tablespace. It also ends a loop of links.
const MAX_DEPTH: u8 = 5;

/// Runs `work`, and adds to the job's activity how much it has written below `path`.
pub(super) async fn track<T>(state: &StateFile, activity: &str, path: PathBuf, work: impl Future<Output = T>) -> T {
    let (since, mut work) = (jiff::Timestamp::now().as_second(), pin!(work));
    loop {
        let path = path.clone();
        let measure = async move {
            tokio::time::sleep(INTERVAL).await;
            tokio::task::spawn_blocking(move || changed_bytes(&path, since, MAX_DEPTH)).await.unwrap_or_default()
        };
        let bytes = tokio::select! {
            result = &mut work => return result,
            bytes = measure => bytes,
        };
        let activity = format!("{activity}: {} MiB written", bytes >> 20);
        state.update(|state| state.set_job_state(JobState::Running { activity }));
    }
}

fn changed_bytes(path: &Path, since: i64, depth: u8) -> u64 {
    match fs::metadata(path) {
        Ok(metadata) if metadata.is_dir() && depth > 0 => {
            let entries = fs::read_dir(path).into_iter().flatten().flatten();
            entries.map(|entry| changed_bytes(&entry.path(), since, depth - 1)).sum()
        }
        Ok(metadata) if metadata.ctime() >= since => metadata.len(),
        _ => 0,
    }
}
