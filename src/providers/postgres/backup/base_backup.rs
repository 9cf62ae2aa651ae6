//! Chooses the base backup from which a point in time can be reached.
//! <https://www.postgresql.org/docs/current/backup-manifest-files.html>

use std::fs::File;
use std::io::{BufReader, Read as _};
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use serde::Deserialize;

use crate::sdk::clients::Failure;

pub(crate) const MANIFEST: &str = "backup_manifest";
/// Enough for about a million files.
const MAX_MANIFEST_BYTES: u64 = 256 << 20;

#[derive(Deserialize)]
struct Manifest {
    #[serde(rename = "Files")]
    files: Vec<ManifestEntry>,
}

#[derive(Deserialize)]
struct ManifestEntry {
    #[serde(rename = "Path", default)]
    path: String,
    #[serde(rename = "Last-Modified")]
    modified: String,
}

/// A directory that `pg_basebackup` has finished: it writes the manifest last.
pub(crate) struct BaseBackup {
    pub(crate) directory: PathBuf,
    /// The newest change of a file in it, in whole seconds.
    pub(crate) ended: Timestamp,
    /// The tar files of the data and of its WAL, if it is not a plain backup.
    pub(crate) data_tar: Option<PathBuf>,
    pub(crate) wal_tar: Option<PathBuf>,
    is_self_contained: bool,
}

impl BaseBackup {
    fn read(directory: &Path) -> Option<Self> {
        let file = File::open(directory.join(MANIFEST)).ok()?.take(MAX_MANIFEST_BYTES);
        let Manifest { files } = serde_json::from_reader(BufReader::new(file)).ok()?;
        let newest = DateTime::strptime("%F %T GMT", files.iter().map(|file| &file.modified).max()?).ok()?;
        let tar = |name| {
            ["tar", "tar.gz"].map(|end| directory.join(format!("{name}.{end}"))).into_iter().find(|tar| tar.is_file())
        };
        // A tablespace links to a directory that the live server may be using.
        let has_links = std::fs::read_dir(directory.join("pg_tblspc")).is_ok_and(|mut links| links.next().is_some());
        let is_external =
            |file: &ManifestEntry| file.path.starts_with("pg_tblspc/") || file.path.contains("/INCREMENTAL.");
        Some(Self {
            directory: directory.to_owned(),
            ended: Offset::UTC.to_timestamp(newest).ok()?,
            data_tar: tar("base"),
            wal_tar: tar("pg_wal"),
            is_self_contained: !has_links && !files.iter().any(is_external),
        })
    }

    /// Returns the newest backup at or directly below `directory` that ended before `time`. From a later one,
    /// PostgreSQL would stop at the first commit and report success.
    pub(crate) fn choose(directory: &Path, time: Timestamp) -> Result<Self, Failure> {
        let shown = directory.display();
        let entries =
            std::fs::read_dir(directory).map_err(|error| Failure::refused(format!("cannot read {shown}: {error}")))?;
        let candidates = entries.flatten().map(|entry| entry.path()).chain([directory.to_owned()]);
        let backups = candidates.filter_map(|candidate| Self::read(&candidate));
        match backups.filter(|backup| backup.ended.as_second() < time.as_second()).max_by_key(|backup| backup.ended) {
            None => Err(Failure::refused(format!("{shown} has no base backup with a {MANIFEST} from before {time}"))),
            Some(backup) if backup.is_self_contained => Ok(backup),
            Some(backup) => Err(Failure::refused(format!(
                "the base backup {} has tablespaces or is incremental: recover it by hand",
                backup.directory.display()
            ))),
        }
    }
}
