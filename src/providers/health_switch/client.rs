//! Health switches that a DNS provider's health checkers poll. Each is stored in a file, so it survives a restart.
//!
//! A switch is written atomically (write a new file, sync, rename, sync the directory) under a lock, and never under an
//! older epoch than its last write.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use serde::{Deserialize, Serialize};

use crate::sdk::action::phases::run_blocking;
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::Permit;

/// The default directory for switch files.
pub const DEFAULT_DIRECTORY: &str = "/var/lib/failoverd/health";

/// Maximum number of bytes read from a switch file. Valid files are below 300 bytes.
const MAX_FILE_BYTES: u64 = 4096;

/// The stored state of a switch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Setting {
    /// True if the switch reports healthy.
    pub on: bool,
    /// The epoch under which the switch was set.
    pub epoch: u64,
    /// The run that set the switch.
    pub run: Option<String>,
}

/// An error reading or setting a switch.
#[derive(Debug, thiserror::Error)]
pub enum SwitchError {
    /// The file cannot be read or written.
    #[error("the switch {path}: {reason}")]
    File {
        /// The path of the file.
        path: String,
        /// The I/O error.
        reason: String,
    },
    /// The file does not contain a valid setting.
    #[error("the switch {path} does not contain a valid setting: {reason}; correct it, or delete it")]
    Corrupt {
        /// The path of the file.
        path: String,
        /// The parse error.
        reason: String,
    },
    /// The switch was set under a higher epoch.
    #[error("fenced by epoch {theirs}: the switch was set under it, and this run has epoch {ours}")]
    Fenced {
        /// The stored epoch.
        theirs: u64,
        /// The caller's epoch.
        ours: u64,
    },
}

/// Returns true if `name` is a valid switch name. It is used in a file name and in a URL.
pub fn is_valid_name(name: &str) -> bool {
    let valid_chars = name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'));
    valid_chars && !name.is_empty() && name.len() <= 100 && !name.starts_with('.')
}

/// Returns the file that holds the state of a switch, once a run has set it.
#[doc(hidden)]
pub fn switch_path(directory: &Path, name: &str) -> PathBuf {
    directory.join(format!("{name}.json"))
}

fn file_error(path: &Path, error: &std::io::Error) -> SwitchError {
    SwitchError::File { path: path.display().to_string(), reason: error.to_string() }
}

/// Reads the state of a switch. Returns `None` if it was never set.
///
/// # Errors
/// Returns [`SwitchError`] if the file cannot be read or parsed.
pub fn read(directory: &Path, name: &str) -> Result<Option<Setting>, SwitchError> {
    use std::io::Read;
    let path = switch_path(directory, name);
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(file_error(&path, &error)),
    };
    let mut text = String::new();
    file.take(MAX_FILE_BYTES).read_to_string(&mut text).map_err(|error| file_error(&path, &error))?;
    serde_json::from_str(&text)
        .map(Some)
        .map_err(|error| SwitchError::Corrupt { path: path.display().to_string(), reason: error.to_string() })
}

/// Sets a switch on a blocking thread. The outer error means that the disk did not finish in time.
pub(super) fn store(
    permit: Permit,
    directory: PathBuf,
    name: String,
    setting: Setting,
    deadline: Instant,
) -> impl Future<Output = Result<Result<(), SwitchError>, WriteFailure>> + Send {
    permit.send(run_blocking(deadline, move || set(&directory, &name, &setting)))
}

/// Sets a switch and returns once the change is on disk.
///
/// # Errors
/// Returns [`SwitchError`]. The switch is unchanged, except after a failed sync, when [`read`] shows which state it
/// has.
pub(crate) fn set(directory: &Path, name: &str, setting: &Setting) -> Result<(), SwitchError> {
    let path = switch_path(directory, name);
    let failed = |error: std::io::Error| file_error(&path, &error);
    std::fs::create_dir_all(directory).map_err(failed)?;
    let switch_dir = File::open(directory).map_err(failed)?;
    // The lock excludes other processes too, and is held until the directory is closed.
    rustix::fs::flock(&switch_dir, rustix::fs::FlockOperation::LockExclusive).map_err(|error| failed(error.into()))?;
    if let Some(current) = read(directory, name)?.filter(|current| current.epoch > setting.epoch) {
        return Err(SwitchError::Fenced { theirs: current.epoch, ours: setting.epoch });
    }
    let temp_path = directory.join(format!(".{name}.new"));
    let text = serde_json::to_vec(setting).map_err(|error| failed(error.into()))?;
    let mut file = File::create(&temp_path).map_err(failed)?;
    file.write_all(&text).map_err(failed)?;
    file.sync_all().map_err(failed)?;
    std::fs::rename(&temp_path, &path).map_err(failed)?;
    switch_dir.sync_all().map_err(failed)
}

/// The switches that are served. They are served from memory, so that a hung disk cannot block a health checker;
/// [`Switches::refresh`] reloads them.
pub struct Switches {
    directory: PathBuf,
    cache: Mutex<BTreeMap<String, CachedSwitch>>,
}

/// The cached state of one switch.
#[derive(Default)]
struct CachedSwitch {
    initial_state: bool,
    /// The state that is served, or `None` while it is unknown.
    on: Option<bool>,
    /// True if a stored setting has been read since startup.
    was_set: bool,
    /// The error of the last read, so that it is logged only once.
    last_error: Option<String>,
}

impl CachedSwitch {
    /// Updates the cached state from the result of a read.
    ///
    /// If the file is unreadable the previous state is retained, because a failing disk must not move traffic. After a
    /// restart there is no previous state, so the state is unknown. The initial state would be a bad guess, since an
    /// existing file means that a run has set the switch. A wrong "on" sends traffic to an abandoned region, where
    /// writes may reach a stale database; a wrong "off" only sends it to the other targets that are on.
    fn update(&mut self, name: &str, result: Result<Option<Setting>, SwitchError>) {
        let read_error = match result {
            Ok(Some(setting)) => {
                (self.on, self.was_set) = (Some(setting.on), true);
                None
            }
            Ok(None) if !self.was_set => {
                self.on = Some(self.initial_state);
                None
            }
            Ok(None) => Some("its file is gone".to_owned()),
            Err(error) => Some(error.to_string()),
        };
        if let Some(read_error) = read_error.as_ref().filter(|read_error| Some(*read_error) != self.last_error.as_ref())
        {
            let consequence = match self.on {
                Some(_) => "it answers as before",
                None => "it answers 503 until that is corrected",
            };
            tracing::error!(switch = name, "a health switch cannot be read, {consequence}: {read_error}");
        } else if read_error.is_none() && self.last_error.is_some() {
            tracing::info!(switch = name, on = self.on, "a health switch can be read again");
        }
        self.last_error = read_error;
    }
}

impl Switches {
    /// Creates the switches, each with the state it has until it is first set. Their states are unknown until the first
    /// [`Switches::refresh`].
    pub fn new(directory: PathBuf, initial_states: BTreeMap<String, bool>) -> Self {
        let switches = Self { directory, cache: Mutex::default() };
        switches.replace(initial_states);
        switches
    }

    /// Replaces the set of switches. Those that remain keep their cached state.
    pub fn replace(&self, initially: BTreeMap<String, bool>) {
        let mut cache = self.lock_cache();
        let mut before = std::mem::take(&mut *cache);
        for (name, initially) in initially {
            let cached = before.remove(&name).unwrap_or_default();
            cache.insert(name, CachedSwitch { initial_state: initially, ..cached });
        }
    }

    /// Reloads all switches from disk. Blocking.
    pub fn refresh(&self) {
        let names: Vec<String> = self.lock_cache().keys().cloned().collect();
        for name in names {
            // Read without holding the lock, so that requests never wait for the disk.
            let result = read(&self.directory, &name);
            if let Some(cached) = self.lock_cache().get_mut(&name) {
                cached.update(&name, result);
            }
        }
    }

    /// Returns the state of a switch: `None` if it does not exist, `Some(None)` if its state is unknown.
    pub fn state(&self, name: &str) -> Option<Option<bool>> {
        self.lock_cache().get(name).map(|cached| cached.on)
    }

    /// Returns the state of every switch.
    pub fn states(&self) -> Vec<(String, Option<bool>)> {
        self.lock_cache().iter().map(|(name, cached)| (name.clone(), cached.on)).collect()
    }

    fn lock_cache(&self) -> MutexGuard<'_, BTreeMap<String, CachedSwitch>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn setting(on: bool, epoch: u64) -> Setting {
        Setting { on, epoch, run: Some("RUN-20261101-001".into()) }
    }

    fn initial_states() -> BTreeMap<String, bool> {
        BTreeMap::from([("east".into(), true), ("west".into(), false)])
    }

    /// Returns the switches as they are after startup.
    fn load_switches(directory: &Path) -> Switches {
        let switches = Switches::new(directory.to_owned(), initial_states());
        switches.refresh();
        switches
    }

    /// Refreshes and returns the state of the `east` switch.
    fn east_state(switches: &Switches) -> Option<bool> {
        switches.refresh();
        switches.state("east").expect("a switch")
    }

    #[test]
    fn state_survives_restart() {
        let dir = tempfile::tempdir().expect("a directory");
        let switch_dir = dir.path().join("new");
        let first = load_switches(&switch_dir);
        assert_eq!(first.states(), [("east".to_owned(), Some(true)), ("west".to_owned(), Some(false))]);
        assert_eq!(first.state("north"), None);
        set(&switch_dir, "east", &setting(false, 5)).expect("set");
        assert_eq!(east_state(&first), Some(false));
        let second = load_switches(&switch_dir);
        assert_eq!(second.states(), [("east".to_owned(), Some(false)), ("west".to_owned(), Some(false))]);
        set(&switch_dir, "east", &setting(true, 5)).expect("set back under the same epoch");
        assert_eq!(east_state(&second), Some(true));
        assert_eq!(read(&switch_dir, "east").expect("a setting"), Some(setting(true, 5)));
    }

    #[test]
    fn older_epoch_is_fenced() {
        let dir = tempfile::tempdir().expect("a directory");
        set(dir.path(), "east", &setting(false, 5)).expect("set");
        let error = set(dir.path(), "east", &setting(true, 4)).expect_err("fenced");
        assert!(error.to_string().starts_with("fenced by epoch 5"), "{error}");
        assert_eq!(east_state(&load_switches(dir.path())), Some(false));
    }

    #[test]
    fn unreadable_file_keeps_state_until_restart() {
        let dir = tempfile::tempdir().expect("a directory");
        set(dir.path(), "east", &setting(false, 5)).expect("set");
        let before = load_switches(dir.path());
        for text in ["", "{\"on\": tr", "{}"] {
            std::fs::write(switch_path(dir.path(), "east"), text).expect("written");
            assert_eq!(east_state(&before), Some(false), "{text:?}");
            assert_eq!(east_state(&load_switches(dir.path())), None, "{text:?}: not its initial state");
            let error = set(dir.path(), "east", &setting(true, 6)).expect_err("not over what is not ours");
            assert_matches!(error, SwitchError::Corrupt { .. }, "{error}");
        }
        std::fs::remove_file(switch_path(dir.path(), "east")).expect("removed");
        assert_eq!(east_state(&before), Some(false), "a setting does not go away by itself");
        assert_eq!(east_state(&load_switches(dir.path())), Some(true), "as a person wanted it who deleted it");
    }

    #[test]
    fn reload_retains_cached_state() {
        let dir = tempfile::tempdir().expect("a directory");
        set(dir.path(), "east", &setting(false, 5)).expect("set");
        let switches = load_switches(dir.path());
        std::fs::write(switch_path(dir.path(), "east"), "").expect("written");
        switches.replace(BTreeMap::from([("east".into(), true), ("north".into(), true)]));
        assert_eq!(switches.states(), [("east".to_owned(), Some(false)), ("north".to_owned(), None)]);
        assert_eq!(east_state(&switches), Some(false));
        assert_eq!((switches.state("north"), switches.state("west")), (Some(Some(true)), None));
    }

    #[test]
    fn interrupted_write_changes_nothing() {
        let dir = tempfile::tempdir().expect("a directory");
        set(dir.path(), "east", &setting(false, 5)).expect("set");
        std::fs::write(dir.path().join(".east.new"), "{\"on\": tr").expect("written");
        assert_eq!(east_state(&load_switches(dir.path())), Some(false));
        set(dir.path(), "east", &setting(true, 6)).expect("set");
        assert_eq!(east_state(&load_switches(dir.path())), Some(true));
    }

    #[test]
    fn name_cannot_escape_directory() {
        for name in ["", "..", "../x", "a/b", ".hidden", "a b"] {
            assert!(!is_valid_name(name), "{name}");
        }
        assert!(is_valid_name("us-east-1.api"));
    }
}
