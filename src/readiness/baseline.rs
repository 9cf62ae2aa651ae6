//! Readiness state persisted across restarts: each plan's last good evaluation, and whether operators were notified
//! that it is not ready. It is a file next to the state database. Losing it costs a drift report and a duplicate
//! notice.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::packed::Packed;
use kernel::model::{PlanName, PlanReadiness};
use providers::sdk::host::private_file::replace;

/// Maximum number of bytes read. failoverd never writes a larger file.
const MAX_FILE_BYTES: u64 = 64 * 1024 * 1024;

/// An error reading or writing the baseline file.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {reason}")]
pub struct BaselineError {
    path: String,
    reason: String,
}

/// The persisted readiness state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Baseline {
    /// Each plan's newest evaluation in which it was ready.
    #[serde(default)]
    pub good: BTreeMap<PlanName, PlanReadiness>,
    /// The plans that were reported as not ready.
    #[serde(default)]
    pub told: Vec<PlanName>,
}

/// Returns the path of the baseline file next to a state database.
pub fn baseline_path(state: &Path) -> PathBuf {
    let mut name = state.as_os_str().to_owned();
    name.push(".readiness");
    name.into()
}

impl Baseline {
    /// Reads the file. A missing file yields an empty baseline.
    ///
    /// # Errors
    /// Returns [`BaselineError`] if the file cannot be read or parsed.
    pub fn read(path: &Path) -> Result<Self, BaselineError> {
        read_json(path)
    }

    /// Writes the file atomically.
    ///
    /// # Errors
    /// Returns [`BaselineError`] on failure, in which case the old file remains.
    pub fn write(&self, path: &Path) -> Result<(), BaselineError> {
        write_json(self, path)
    }
}

/// The daemon's form of a [`Baseline`], in the same file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PackedBaseline {
    pub(crate) good: BTreeMap<PlanName, Packed>,
    pub(crate) told: Vec<PlanName>,
}

impl PackedBaseline {
    pub(crate) fn read(path: &Path) -> Result<Self, BaselineError> {
        read_json(path)
    }

    pub(crate) fn write(&self, path: &Path) -> Result<(), BaselineError> {
        write_json(self, path)
    }
}

fn read_json<T: DeserializeOwned + Default>(path: &Path) -> Result<T, BaselineError> {
    let to_error = |reason: String| BaselineError { path: path.display().to_string(), reason };
    let mut text = String::new();
    match File::open(path) {
        Ok(file) => {
            file.take(MAX_FILE_BYTES).read_to_string(&mut text).map_err(|reason| to_error(reason.to_string()))?
        }
        Err(reason) if reason.kind() == std::io::ErrorKind::NotFound => return Ok(T::default()),
        Err(reason) => return Err(to_error(reason.to_string())),
    };
    serde_json::from_str(&text).map_err(|reason| to_error(reason.to_string()))
}

fn write_json(baseline: &impl Serialize, path: &Path) -> Result<(), BaselineError> {
    let result = serde_json::to_vec(baseline).map_err(Into::into).and_then(|text| replace(path, &text));
    result.map_err(|reason| BaselineError { path: path.display().to_string(), reason: reason.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn baseline_round_trips_and_rejects_foreign_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = baseline_path(&dir.path().join("state.db"));
        assert_eq!(Baseline::read(&path).expect("there is none"), Baseline::default());
        let baseline = Baseline { told: vec!["failover".into()], ..Baseline::default() };
        baseline.write(&path).expect("written");
        assert_eq!(Baseline::read(&path).expect("it is ours"), baseline);
        std::fs::write(&path, "{\"good\": 5}").expect("written");
        let error = Baseline::read(&path).expect_err("somebody else's");
        assert!(error.to_string().contains("state.db.readiness"), "{error}");
    }
}
