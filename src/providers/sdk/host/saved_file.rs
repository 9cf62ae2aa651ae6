//! Writes stranded data to a file on the daemon's machine.

use std::io;
use std::path::Path;

use tokio::fs;
use tokio::io::{AsyncRead, AsyncWriteExt};

use crate::sdk::failure::{Failure, WriteFailure};
use crate::sdk::rejoin::room::RESERVE_BYTES;
use crate::sdk::traits::Permit;

/// Copies exactly `length` bytes to a new file that only its owner can read, and syncs it to disk.
pub(crate) fn save(
    permit: Permit,
    path: &Path,
    content: impl AsyncRead + Unpin + Send,
    length: u64,
) -> impl Future<Output = Result<(), WriteFailure>> + Send {
    permit.send(async move {
        let partial = path.with_added_extension("partial");
        let result = write_file(path, &partial, content, length).await;
        if result.is_err() {
            let _absent = fs::remove_file(&partial).await;
        }
        result.map_err(|error| Failure::refused(format!("cannot write {}: {error}", path.display())))
    })
}

async fn write_file(path: &Path, partial: &Path, mut content: impl AsyncRead + Unpin, length: u64) -> io::Result<()> {
    let directory = path.parent().unwrap_or(Path::new("/"));
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory).await?;
    let disk = rustix::fs::statvfs(directory)?;
    if disk.f_bavail.saturating_mul(disk.f_frsize) < length.saturating_add(RESERVE_BYTES) {
        return Err(io::Error::other(format!("{length} bytes would leave less than 256 MiB free")));
    }
    let mut file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(partial).await?;
    if tokio::io::copy(&mut content, &mut file).await? != length {
        return Err(io::Error::other("the server closed the connection early"));
    }
    file.flush().await?;
    file.sync_all().await?;
    fs::rename(partial, path).await?;
    fs::File::open(directory).await?.sync_all().await
}
