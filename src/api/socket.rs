//! Binds and removes the Unix socket.
//!
//! The socket's mode is 0666, because each request is checked against the lists of `[control]` by its peer credentials.
//! A narrower mode would need one group that contains every listed user, and would turn a clear "you are in no list"
//! into a bare "permission denied". For file permissions as a second barrier, put the socket in a directory that only
//! one group may enter.

use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net as std_net;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{FlockOperation, Mode, OFlags};
use tokio::net::UnixListener;

/// An error binding the socket.
#[derive(Debug, thiserror::Error)]
pub enum SocketError {
    /// A live process is listening on the socket.
    #[error(
        "{path} is in use by {holder}: a failoverd runs there already; check with `failoverd status`, or give this \
         one another `daemon.socket`"
    )]
    InUse {
        /// Path of the socket.
        path: PathBuf,
        /// The listening process, as far as the kernel identifies it.
        holder: String,
    },
    /// The path exists and is not a socket.
    #[error("{path} is {what}, not a socket, and is left alone: move it away, or give `daemon.socket` another path")]
    NotASocket {
        /// The configured path.
        path: PathBuf,
        /// The kind of file found.
        what: &'static str,
    },
    /// The parent directory does not exist.
    #[error(
        "the directory {parent} of the socket does not exist: create it (`install -d -m 0755 {parent}`), or let \
         systemd do it with `RuntimeDirectory=failoverd`"
    )]
    NoParent {
        /// The missing directory.
        parent: PathBuf,
    },
    /// The path exceeds the kernel's limit of 107 bytes.
    #[error("{path} is {length} bytes long, and a socket's path may have 107: choose a shorter `daemon.socket`")]
    TooLong {
        /// The configured path.
        path: PathBuf,
        /// Length of the path in bytes.
        length: usize,
    },
    /// Any other I/O error.
    #[error("cannot {doing} the socket {path}: {source}")]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// Path of the socket.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

/// Guard for a bound socket path. Dropping it removes the socket, unless it has been replaced.
#[derive(Debug)]
pub struct SocketPath {
    path: PathBuf,
    identity: (u64, u64),
}

impl SocketPath {
    /// False once the socket has been removed or replaced.
    pub(crate) fn is_intact(&self) -> bool {
        file_identity(&self.path).is_ok_and(|current| current == self.identity)
    }
}

impl Drop for SocketPath {
    fn drop(&mut self) {
        // A successor may already have bound the path, and its socket must stay.
        if self.is_intact() {
            let _removed = fs::remove_file(&self.path);
        }
    }
}

/// Binds the socket.
///
/// A socket without a listener was left by a killed process and is replaced.
pub fn bind(path: &Path) -> Result<(UnixListener, SocketPath), SocketError> {
    let io_error = |operation: &'static str| {
        move |source: io::Error| SocketError::Io { doing: operation, path: path.into(), source }
    };
    let length = path.as_os_str().len();
    if length > 107 {
        return Err(SocketError::TooLong { path: path.into(), length });
    }
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    if !parent.is_dir() {
        return Err(SocketError::NoParent { parent: parent.into() });
    }
    let _lock = lock_directory(parent);
    remove_stale(path)?;
    let listener = std_net::UnixListener::bind(path).map_err(io_error("bind"))?;
    let identity = file_identity(path).map_err(io_error("inspect"))?;
    let guard = SocketPath { path: path.into(), identity };
    fs::set_permissions(path, fs::Permissions::from_mode(0o666)).map_err(io_error("set the permissions of"))?;
    listener.set_nonblocking(true).map_err(io_error("set up"))?;
    Ok((UnixListener::from_std(listener).map_err(io_error("listen on"))?, guard))
}

/// Removes a stale socket. Fails if the socket is live or the path is not a socket.
fn remove_stale(path: &Path) -> Result<(), SocketError> {
    let io_error = |operation: &'static str| {
        move |source: io::Error| SocketError::Io { doing: operation, path: path.into(), source }
    };
    let kind = match fs::symlink_metadata(path) {
        Ok(meta) => meta.file_type(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(io_error("inspect")(error)),
    };
    if !kind.is_socket() {
        let found_kind = if kind.is_dir() {
            "a directory"
        } else if kind.is_symlink() {
            "a symbolic link"
        } else {
            "a file"
        };
        return Err(SocketError::NotASocket { path: path.into(), what: found_kind });
    }
    match identify_listener(path) {
        Ok(holder) => Err(SocketError::InUse { path: path.into(), holder }),
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            tracing::info!(path = %path.display(), "removing the socket that an earlier process left");
            fs::remove_file(path).map_err(io_error("remove"))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        // The backlog is full, so a busy process is listening.
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(SocketError::InUse { path: path.into(), holder: "a busy process".into() })
        }
        Err(error) => Err(io_error("connect to")(error)),
    }
}

/// Connects without blocking and describes the listening process.
fn identify_listener(path: &Path) -> io::Result<String> {
    use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
    rustix::net::connect(&socket, &SocketAddrUnix::new(path)?)?;
    let pid = rustix::net::sockopt::socket_peercred(&socket)?.pid.as_raw_nonzero();
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    Ok(if name.trim().is_empty() { format!("process {pid}") } else { format!("process {pid} ({})", name.trim()) })
}

/// Locks the directory against another daemon starting at the same moment: both would find the socket stale, and the
/// slower one would remove the faster one's. Gives up after two seconds, because the journal's own lock already
/// excludes a second daemon.
fn lock_directory(parent: &Path) -> Option<impl Sized + use<>> {
    let directory =
        rustix::fs::open(parent, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty()).ok()?;
    for _ in 0..40 {
        if rustix::fs::flock(&directory, FlockOperation::NonBlockingLockExclusive).is_ok() {
            return Some(directory);
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    None
}

fn file_identity(path: &Path) -> io::Result<(u64, u64)> {
    let meta = fs::symlink_metadata(path)?;
    Ok((meta.dev(), meta.ino()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn temp_socket_path() -> (tempfile::TempDir, PathBuf) {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("control.sock");
        (dir, path)
    }

    #[tokio::test]
    async fn socket_is_world_writable_and_removed_on_drop() {
        let (_dir, path) = temp_socket_path();
        let (listener, guard) = bind(&path).expect("free");
        assert_eq!(fs::metadata(&path).expect("there").permissions().mode() & 0o777, 0o666);
        drop((listener, guard));
        assert!(!path.exists());
    }

    #[tokio::test]
    async fn live_socket_is_refused_and_names_holder() {
        let (_dir, path) = temp_socket_path();
        let _held = bind(&path).expect("free");
        let error = bind(&path).expect_err("held").to_string();
        assert!(error.contains(&format!("process {}", std::process::id())), "{error}");
        assert!(path.exists());
    }

    #[tokio::test]
    async fn stale_socket_is_replaced() {
        let (_dir, path) = temp_socket_path();
        drop(std_net::UnixListener::bind(&path).expect("free"));
        assert!(path.exists(), "the standard library leaves the file, as a killed process does");
        let _guard = bind(&path).expect("dead");
    }

    #[tokio::test]
    async fn non_socket_is_not_removed() {
        let (dir, path) = temp_socket_path();
        fs::write(&path, "precious").expect("written");
        let error = bind(&path).expect_err("a file").to_string();
        assert!(error.contains("is a file, not a socket"), "{error}");
        assert_eq!(fs::read_to_string(&path).expect("there"), "precious");
        let link = dir.path().join("link.sock");
        std::os::unix::fs::symlink(&path, &link).expect("linked");
        assert!(bind(&link).expect_err("a link").to_string().contains("symbolic link"));
    }

    #[tokio::test]
    async fn missing_directory_and_long_path_name_the_remedy() {
        let (dir, _) = temp_socket_path();
        let error = bind(&dir.path().join("no/such.sock")).expect_err("missing").to_string();
        assert!(error.contains("RuntimeDirectory=failoverd"), "{error}");
        let error = bind(&dir.path().join("x".repeat(120))).expect_err("long").to_string();
        assert!(error.contains("107"), "{error}");
    }

    #[tokio::test]
    async fn a_successors_socket_is_not_removed() {
        let (_dir, path) = temp_socket_path();
        let (_listener, guard) = bind(&path).expect("free");
        fs::remove_file(&path).expect("removed");
        // The listener keeps the old inode alive, so the successor's inode number differs.
        let _successor = std_net::UnixListener::bind(&path).expect("free");
        drop(guard);
        assert!(path.exists());
    }
}
