//! Keeps a copy of a file that `init --force` is about to replace.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use crate::cli::exit::{Exit, Failure};

/// Copies `path` to `PATH.old`, or to `PATH.old.2` and so on, and returns the path of the copy.
///
/// An earlier copy is never replaced: after two runs of `init --force`, the first holds what the owner wrote. Only the
/// caller can read the copy, since the file may contain a password.
pub(super) fn keep(path: &Path) -> Result<PathBuf, Failure> {
    copy_to_free_name(path).map_err(|error| {
        let text = format!("{} was not replaced, because no copy of it could be kept: {error}", path.display());
        Failure::new(Exit::Failed, "output", text)
    })
}

fn copy_to_free_name(path: &Path) -> io::Result<PathBuf> {
    let bytes = fs::read(path)?;
    let mut number = 1_u32;
    loop {
        let mut name = path.as_os_str().to_owned();
        name.push(if number == 1 { ".old".to_owned() } else { format!(".old.{number}") });
        match File::options().write(true).create_new(true).mode(0o600).open(&name) {
            Ok(mut file) => {
                file.write_all(&bytes)?;
                file.sync_all()?;
                return Ok(name.into());
            }
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            Err(error) => return Err(error),
        }
    }
}
