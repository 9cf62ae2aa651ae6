//! Values that are built from credential or certificate files and rebuilt when one of the files changes.
//!
//! Changes are detected with `stat` when the value is used, so there is no background task. Symlinks are followed,
//! which covers how the kubelet replaces the files of a Secret.

use std::fmt::Display;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use crate::sdk::config::text_file;
use crate::sdk::sync::lock;

/// Two writes within this time may get the same timestamp.
const TIMESTAMP_RESOLUTION: Duration = Duration::from_secs(2);

/// The versions of a set of files. Take it before the files are read, so that a write in between counts as a change.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fingerprint(Vec<FileVersion>);

impl Fingerprint {
    /// Fingerprints `paths`. Missing files are included, so creating one counts as a change.
    pub(crate) fn new<P: AsRef<Path>>(paths: impl IntoIterator<Item = P>) -> Self {
        let mut fingerprint = Self::default();
        fingerprint.extend(paths);
        fingerprint
    }

    /// Adds files, such as those that the first ones refer to.
    pub(crate) fn extend<P: AsRef<Path>>(&mut self, paths: impl IntoIterator<Item = P>) {
        self.0.extend(paths.into_iter().map(|path| FileVersion::new(path.as_ref())));
    }

    /// True if no file was written, replaced, created or removed since.
    pub(crate) fn is_current(&self) -> bool {
        self.0.iter().all(FileVersion::is_current)
    }
}

#[derive(Clone, Debug)]
struct FileVersion {
    path: PathBuf,
    stat: Option<Stat>,
    /// Set only for a file that was so new that its timestamp may not show the next write.
    content_hash: Option<u64>,
}

impl FileVersion {
    fn new(path: &Path) -> Self {
        let metadata = std::fs::metadata(path).ok();
        let is_new = metadata.as_ref().filter(|metadata| metadata.is_file()).is_some_and(|metadata| {
            metadata.modified().is_ok_and(|modified| modified.elapsed().is_ok_and(|age| age < TIMESTAMP_RESOLUTION))
        });
        let content_hash = is_new.then(|| content_hash(path));
        Self { path: path.to_owned(), stat: metadata.as_ref().map(Stat::from_metadata), content_hash }
    }

    fn is_current(&self) -> bool {
        std::fs::metadata(&self.path).ok().as_ref().map(Stat::from_metadata) == self.stat
            && self.content_hash.is_none_or(|hash| hash == content_hash(&self.path))
    }
}

fn content_hash(path: &Path) -> u64 {
    let mut hasher = DefaultHasher::new();
    text_file::read(path).ok().hash(&mut hasher);
    hasher.finish()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stat {
    device: u64,
    inode: u64,
    size: u64,
    /// The `ctime`, which unlike `mtime` cannot be set back.
    changed: (i64, i64),
}

impl Stat {
    fn from_metadata(metadata: &std::fs::Metadata) -> Self {
        let changed = (metadata.ctime(), metadata.ctime_nsec());
        Self { device: metadata.dev(), inode: metadata.ino(), size: metadata.size(), changed }
    }
}

/// A cached value that is valid while the files it was built from are unchanged.
///
/// If changed files cannot be used (a certificate is written, its key not yet), the previous value stays in use and
/// each use tries again.
pub(crate) struct Watched<T>(Mutex<Option<LoadedFiles<T>>>);

struct LoadedFiles<T> {
    files: Fingerprint,
    value: T,
    /// True once a failed rebuild has been logged.
    warned: bool,
}

impl<T> Default for Watched<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone> Watched<T> {
    /// Returns the cached value, or builds it if there is none or one of `paths` has changed.
    pub(crate) fn get_or_build<P: AsRef<Path>, E: Display>(
        &self,
        paths: impl IntoIterator<Item = P>,
        build: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        if let Some(value) = self.current() {
            return Ok(value);
        }
        let files = Fingerprint::new(paths);
        self.update(build().map(|value| (files, value)))
    }

    /// The cached value, if its files are unchanged. With [`Self::update`], for values that are built asynchronously.
    pub(crate) fn current(&self) -> Option<T> {
        lock(&self.0).as_ref().filter(|entry| entry.files.is_current()).map(|entry| entry.value.clone())
    }

    /// Stores a newly built value and returns it. After a failed build, returns the previous value if there is one.
    /// The error is logged and must hold no secret.
    pub(crate) fn update<E: Display>(&self, built: Result<(Fingerprint, T), E>) -> Result<T, E> {
        let mut entry = lock(&self.0);
        match (built, entry.as_mut()) {
            (Ok((files, value)), _) => Ok(entry.insert(LoadedFiles { files, value, warned: false }).value.clone()),
            (Err(error), None) => Err(error),
            (Err(error), Some(previous)) => {
                if !std::mem::replace(&mut previous.warned, true) {
                    tracing::warn!("a changed file cannot be used, so its previous contents stay in use: {error}");
                }
                Ok(previous.value.clone())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn value_is_rebuilt_only_after_a_change() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        let watched = Watched::default();
        let get = || watched.get_or_build([&path], || fs::read_to_string(&path));
        assert!(get().is_err());
        for token in ["one", "two", "six"] {
            fs::write(&path, token).unwrap();
            assert_eq!(get().unwrap(), token);
            assert_eq!(watched.get_or_build([&path], || Err("built again")).unwrap(), token);
            assert!(watched.current().is_some());
        }
        fs::remove_file(&path).unwrap();
        assert_eq!(watched.current(), None);
        assert_eq!(get().unwrap(), "six", "the previous value outlasts an unusable file");
        fs::write(&path, "ten").unwrap();
        assert_eq!(get().unwrap(), "ten");
    }

    #[test]
    fn swapped_secret_volume_and_created_file_are_changes() {
        let dir = tempfile::tempdir().unwrap();
        let path_of = |name: &str| dir.path().join(name);
        for version in ["v1", "v2"] {
            fs::create_dir(path_of(version)).unwrap();
            fs::write(path_of(version).join("ca.crt"), "same").unwrap();
        }
        symlink("v1", path_of("..data")).unwrap();
        symlink("..data/ca.crt", path_of("ca.crt")).unwrap();
        let (mounted, absent) = (Fingerprint::new([path_of("ca.crt")]), Fingerprint::new([path_of("absent")]));
        assert!(mounted.is_current() && absent.is_current());
        symlink("v2", path_of("..data_tmp")).unwrap();
        fs::rename(path_of("..data_tmp"), path_of("..data")).unwrap();
        fs::write(path_of("absent"), "").unwrap();
        assert!(!mounted.is_current());
        assert!(!absent.is_current());
    }
}
