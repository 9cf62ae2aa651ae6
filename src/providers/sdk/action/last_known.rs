//! Values that were read from a region while it answered, stored on disk for a run that needs them when it does not.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::phases::run_blocking;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::hex;
use crate::sdk::host::private_file;

const DISK_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the file of a value. The same name means another resource for another AWS identity.
fn file(clients: &Clients, name: &str) -> Option<PathBuf> {
    let identity = clients.role().map(|role| format!(" as {}", role.name())).unwrap_or_default();
    let hash = hex::sha256_prefix(format!("{name}{identity}"), 12);
    Some(clients.home().capacity.as_ref()?.join(format!("{hash}.last")))
}

/// Returns the value that was stored under `name`. An unreadable file counts as never stored.
pub(crate) async fn load<T: DeserializeOwned>(clients: &Clients, name: &str) -> Option<T> {
    let file = file(clients, name)?;
    let bytes = run_blocking(Instant::now() + DISK_TIMEOUT, move || std::fs::read(file)).await.ok()?.ok()?;
    serde_json::from_slice(&bytes).ok()
}

/// Stores a value under `name`. Does nothing if the daemon has no local state.
pub(crate) async fn store(
    clients: &Clients,
    name: &str,
    value: impl Serialize + Send + 'static,
) -> Result<(), Failure> {
    /// Several steps may store the same value.
    static WRITE_LOCK: std::sync::Mutex<()> = std::sync::Mutex::new(());
    let Some(file) = file(clients, name) else { return Ok(()) };
    let write = move || -> std::io::Result<()> {
        let _guard = crate::sdk::sync::lock(&WRITE_LOCK);
        let bytes = serde_json::to_vec(&value)?;
        if std::fs::read(&file).is_ok_and(|stored| stored == bytes) {
            return Ok(());
        }
        file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        private_file::replace(&file, &bytes)
    };
    run_blocking(Instant::now() + DISK_TIMEOUT * 10, write)
        .await?
        .map_err(|error| Failure::refused(format!("the {name} cannot be stored: {error}")))
}
