//! `[postgres]` of the agent's configuration.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::Deserialize;

use crate::postgres::client::programs::Target;
use crate::postgres::manager::{RoleChange, check_directory_unmanaged};
use crate::sdk::config::SecretText;
use model::HumanDuration;

/// The daemon's heartbeats are half a second apart, and several must be missed before a self-fence.
const MIN_SELF_FENCE: Duration = Duration::from_secs(2);

/// The server that an agent controls.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AgentSettings {
    /// URL of the local server, as a superuser.
    pub url: SecretText,
    /// Data directory of the server.
    pub data_directory: PathBuf,
    /// Directory of `pg_ctl`, `pg_rewind` and the other programs.
    pub bin_directory: PathBuf,
    /// Directory of `postgresql.conf`, if it is not the data directory.
    pub config_directory: Option<PathBuf>,
    /// URL of the server in each other region, as a superuser. The local server replicates from these.
    pub peers: BTreeMap<String, SecretText>,
    /// Directory for copies that hold stranded writes (default: the data directory with `.failoverd-stranded` added).
    pub save_to: Option<PathBuf>,
    /// Program that starts the server, and its arguments (default: its systemd unit, or else `pg_ctl start`).
    #[serde(default)]
    pub start: Vec<String>,
    /// Maximum time that a primary takes writes after it has lost the daemon and a standby (default: unlimited).
    pub self_fence_after: Option<HumanDuration>,
    /// Value that `synchronous_standby_names` gets on a primary once a standby streams from it again.
    pub synchronous_standby_names: Option<String>,
}

/// An invalid key of [`AgentSettings`].
#[derive(Debug, thiserror::Error)]
#[error("postgres.{key}: {reason}")]
pub struct SettingsError {
    key: String,
    reason: String,
}

impl AgentSettings {
    /// Checks that the directories hold a server. The agent itself also runs without one, to copy a peer.
    ///
    /// # Errors
    /// Returns the first invalid key.
    pub fn check_installation(&self) -> Result<(), SettingsError> {
        let config_directory = self.config_directory.as_ref().unwrap_or(&self.data_directory);
        for (key, file) in [
            ("data_directory", self.data_directory.join("PG_VERSION")),
            ("config_directory", config_directory.join("postgresql.conf")),
        ] {
            if let Err(error) = std::fs::File::open(&file) {
                return Err(SettingsError {
                    key: key.to_owned(),
                    reason: format!("cannot read {}: {error}", file.display()),
                });
            }
        }
        Ok(())
    }

    /// Checks the values, the secrets and the programs.
    ///
    /// # Errors
    /// Returns the first invalid key.
    pub fn validate(&self) -> Result<(), SettingsError> {
        let invalid = |key: &str, reason: &str| Err(SettingsError { key: key.to_owned(), reason: reason.to_owned() });
        for (key, path) in [
            ("data_directory", Some(&self.data_directory)),
            ("bin_directory", Some(&self.bin_directory)),
            ("config_directory", self.config_directory.as_ref()),
            ("save_to", self.save_to.as_ref()),
        ] {
            if path.is_some_and(|path| path.is_relative() || path.file_name().is_none()) {
                return invalid(key, "write the absolute path of a directory");
            }
        }
        if self.data_directory.as_os_str().as_encoded_bytes().ends_with(b"/") {
            return invalid("data_directory", "remove the `/` at the end");
        }
        if self.data_directory.is_symlink() {
            return invalid("data_directory", "it is a symbolic link; write the directory that it points to");
        }
        if let Err(refusal) = check_directory_unmanaged(&self.data_directory, RoleChange::Rejoin) {
            return invalid("data_directory", &refusal.reason);
        }
        if self.save_to.as_ref().is_some_and(|path| path.starts_with(&self.data_directory)) {
            return invalid("save_to", "it is inside the data directory, which a rejoin replaces");
        }
        for program in ["pg_ctl", "pg_controldata", "pg_waldump", "pg_rewind", "pg_basebackup"] {
            if !self.bin_directory.join(program).is_file() {
                return invalid("bin_directory", &format!("it has no {program}"));
            }
        }
        if self.peers.is_empty() {
            return invalid("peers", "name the server of each other region");
        }
        let peers = self.peers.iter().map(|(region, url)| (format!("peers.{region}"), url));
        for (key, url) in peers.chain([("url".to_owned(), &self.url)]) {
            match Target::read(url) {
                Err(failure) => return invalid(&key, &failure.reason),
                Ok(target) if target.password.is_some() && matches!(url, SecretText::Plain(_)) => {
                    return invalid(&key, "it contains a password; use a reference such as { file = \"/path\" }");
                }
                Ok(_) => {}
            }
        }
        if self.self_fence_after.is_some_and(|limit| limit.get() < MIN_SELF_FENCE) {
            return invalid("self_fence_after", "write 2s or more");
        }
        Ok(())
    }
}
