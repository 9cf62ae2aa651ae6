//! Binds the control socket again when a clean-up has removed it. Without it, nobody could approve a failover.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::net::UnixListener;

use crate::api::socket::{self, SocketError, SocketPath};
use crate::sync::lock;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The bound socket. Dropping it removes the file, and ends the checks.
pub(crate) struct ControlSocket {
    _bound: Arc<Mutex<SocketPath>>,
}

/// The mode and the group of a file, which an operator may have narrowed.
#[derive(Clone, Copy)]
struct Access {
    mode: u32,
    group: u32,
}

impl Access {
    fn of(path: &Path) -> Option<Self> {
        fs::metadata(path).ok().map(|metadata| Self { mode: metadata.mode() & 0o7777, group: metadata.gid() })
    }

    fn restore(self, path: &Path) {
        // The mode comes first, so that it holds even if this user may not set the group.
        let restored = fs::set_permissions(path, fs::Permissions::from_mode(self.mode))
            .and_then(|()| chown(path, None, Some(self.group)));
        if let Err(error) = restored {
            tracing::warn!("{} has lost its mode or its group: {error}", path.display());
        }
    }
}

impl ControlSocket {
    /// Binds the socket. `serve` gets its listener, and each one that replaces it.
    pub(super) fn bind(path: &Path, mut serve: impl FnMut(UnixListener) + Send + 'static) -> Result<Self, SocketError> {
        let (listener, bound) = socket::bind(path)?;
        serve(listener);
        let bound = Arc::new(Mutex::new(bound));
        tokio::spawn(keep_bound(path.to_owned(), Arc::downgrade(&bound), serve));
        Ok(Self { _bound: bound })
    }
}

async fn keep_bound(path: PathBuf, bound: Weak<Mutex<SocketPath>>, mut serve: impl FnMut(UnixListener)) {
    let directory = path.parent().unwrap_or(Path::new("."));
    let (mut access, mut directory_access, mut last_error) = (Access::of(&path), Access::of(directory), None);
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(bound) = bound.upgrade() else { return };
        if lock(&bound).is_intact() {
            (access, directory_access) = (Access::of(&path).or(access), Access::of(directory).or(directory_access));
            continue;
        }
        if let Some(access) = directory_access
            && fs::create_dir(directory).is_ok()
        {
            access.restore(directory);
        }
        // This never takes a socket on which another process listens.
        match socket::bind(&path) {
            Ok((listener, new)) => {
                access.inspect(|access| access.restore(&path));
                (*lock(&bound), last_error) = (new, None);
                serve(listener);
                tracing::warn!("the socket {} had been removed, and is bound again", path.display());
            }
            Err(error) => {
                let error = error.to_string();
                if last_error.as_ref() != Some(&error) {
                    tracing::error!("this daemon has lost its socket, so no command reaches it: {error}");
                }
                last_error = Some(error);
            }
        }
    }
}
