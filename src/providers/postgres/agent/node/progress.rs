//! Measures the progress of a program by the files that it writes.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use super::state::StateFile;
use crate::postgres::agent::protocol::JobState;
use crate::sdk::action::progress::CopyMeter;
use crate::sdk::rejoin::room::size_of_files;

const INTERVAL: Duration = Duration::from_secs(2);

/// Runs `work`, and adds to the job's activity how much it has written below `path`.
pub(super) async fn track<T>(
    state: &StateFile,
    activity: &str,
    path: PathBuf,
    expected_bytes: u64,
    work: impl Future<Output = T>,
) -> T {
    let (since, mut work) = (jiff::Timestamp::now().as_second(), pin!(work));
    let mut meter = CopyMeter::start();
    loop {
        let path = path.clone();
        let measure = async move {
            tokio::time::sleep(INTERVAL).await;
            tokio::task::spawn_blocking(move || size_of_files(&path, &|file| file.ctime() >= since))
                .await
                .unwrap_or_default()
        };
        let bytes = tokio::select! {
            result = &mut work => return result,
            bytes = measure => bytes,
        };
        let activity = format!("{activity}: {}", meter.describe(bytes, expected_bytes));
        state.update(|state| state.set_job_state(JobState::Running { activity }));
    }
}
