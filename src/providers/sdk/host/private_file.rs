//! Replaces files that hold secrets atomically and without widening their permissions.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::time::Instant;

use crate::sdk::action::phases::run_blocking;
use crate::sdk::failure::{Failure, WriteFailure};
use crate::sdk::traits::Permit;

/// Replaces a file that is the target of a step. See [`replace`].
pub fn replace_target(
    permit: Permit,
    path: PathBuf,
    bytes: Vec<u8>,
    deadline: Instant,
) -> impl Future<Output = Result<(), WriteFailure>> + Send {
    let write = move || {
        replace(&path, &bytes).map_err(|error| Failure::refused(format!("cannot write {}: {error}", path.display())))
    };
    permit.send(async move { run_blocking(deadline, write).await? })
}

/// Replaces the content of one of failoverd's own files, preserving its owner and mode. A symlink is followed, not
/// replaced. A new file is readable only by its owner.
///
/// # Errors
/// Returns the I/O error. The file is then unchanged.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let old_metadata = ignore_not_found(fs::metadata(path))?;
    let path = if old_metadata.is_some() { fs::canonicalize(path)? } else { path.to_owned() };
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".failoverd-part");
    let temp_path = path.with_file_name(name);
    ignore_not_found(fs::remove_file(&temp_path))?;
    let result = (|| {
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temp_path)?;
        file.write_all(bytes)?;
        if let Some(old_metadata) = old_metadata {
            let new_metadata = file.metadata()?;
            if (new_metadata.uid(), new_metadata.gid()) != (old_metadata.uid(), old_metadata.gid()) {
                chown(&temp_path, Some(old_metadata.uid()), Some(old_metadata.gid()))?;
            }
            file.set_permissions(fs::Permissions::from_mode(old_metadata.mode() & 0o7777))?;
        }
        file.sync_all()?;
        fs::rename(&temp_path, &path)
    })();
    result.inspect_err(|_| {
        // Best effort: a leftover temporary file is harmless.
        let _removed = fs::remove_file(&temp_path);
    })
}

/// Maps a `NotFound` error to `None`.
fn ignore_not_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replace_preserves_mode_and_symlinks() {
        let dir = tempfile::tempdir().unwrap();
        let (file, link) = (dir.path().join("url"), dir.path().join("link"));
        fs::write(&file, "old").unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        replace(&link, b"new").unwrap();
        assert_eq!(
            (fs::read_to_string(&file).unwrap().as_str(), fs::metadata(&file).unwrap().mode() & 0o777),
            ("new", 0o640)
        );
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2, "nothing is left beside");
        let missing = dir.path().join("none");
        replace(&missing, b"x").unwrap();
        assert_eq!(fs::metadata(&missing).unwrap().mode() & 0o777, 0o600);
        assert!(replace(&missing.join("below"), b"x").is_err());
    }
}
