//! The copies of databases that runs have made on this machine.
//!
//! Each is recorded beside the jobs before its directory is created. So the member that made a copy removes it once the
//! journal shows that its run is over, also after a crash, and if another member has ended the run.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, fchown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::postgres::client::owner::Owner;
use crate::sdk::clients::Clients;
use crate::sdk::hex::sha256_prefix;
use crate::sdk::host::jobs::{JobId, Jobs};
use crate::sdk::sync::lock;
use model::execution::step::CopyFate;
use model::{RunId, StepName};

/// The file that shows whose copy a directory is.
pub(crate) const MARKER: &str = "failoverd.recovery";
pub(crate) const TABLESPACES: &str = "pg_tblspc";
/// The time after which a removal that has failed is repeated.
const RETRY_INTERVAL: Duration = Duration::from_mins(1);

/// One copy. A later release may read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LocalCopy {
    pub(crate) run: RunId,
    pub(crate) step: StepName,
    pub(crate) directory: PathBuf,
    /// The content of its marker. A directory with another one is never deleted.
    pub(crate) marker: String,
    pub(crate) server: CopyServer,
}

/// How the server of a copy runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CopyServer {
    /// `pg_ctl` has started it in `directory`. It outlives a run that succeeds.
    Detached { pg_ctl: PathBuf, owner: (u32, u32) },
    /// It is the job of this attempt, with its data in `data` below `directory`. It never outlives its run.
    Job { attempt: u32, url: String, time: jiff::Timestamp, system_identifier: String, expected_bytes: u64 },
}

impl LocalCopy {
    pub(crate) fn job(&self) -> Option<JobId> {
        let CopyServer::Job { attempt, .. } = self.server else { return None };
        Some(JobId { run: self.run.clone(), step: self.step.clone(), attempt })
    }

    pub(crate) fn data_directory(&self) -> PathBuf {
        if self.job().is_some() { self.directory.join("data") } else { self.directory.clone() }
    }

    /// Creates the directory with its marker and these files, and then gives it to `owner`.
    pub(crate) fn create(&self, files: &[(&str, &str)], owner: Owner) -> io::Result<()> {
        DirBuilder::new().mode(0o700).create(&self.directory)?;
        for (name, text) in [(MARKER, self.marker.as_str())].iter().chain(files) {
            replace_file(&self.directory.join(name), text, owner)?;
        }
        hand_over(&File::open(&self.directory)?, owner)
    }

    fn stop(&self, jobs: Option<&Jobs>) -> io::Result<()> {
        let CopyServer::Detached { pg_ctl, owner } = &self.server else {
            return jobs.zip(self.job()).map_or(Ok(()), |(jobs, id)| jobs.stop_and_wait(&id));
        };
        let succeeds = |arguments: &[&str]| {
            let mut command = Command::new(pg_ctl);
            command.args(arguments).env_clear().env("PGDATA", &self.directory).current_dir("/");
            if owner.0 != rustix::process::geteuid().as_raw() {
                command.uid(owner.0).gid(owner.1);
            }
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status().map(|end| end.success())
        };
        if succeeds(&["status"])? && !succeeds(&["stop", "--mode=immediate", "--timeout=20"])? {
            return Err(io::Error::other("its server does not stop"));
        }
        Ok(())
    }

    /// Stops the server, and deletes the data and then the marker.
    fn delete(&self, jobs: Option<&Jobs>) -> io::Result<()> {
        match fs::read_to_string(self.directory.join(MARKER)) {
            Ok(marker) if marker == self.marker => {}
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {
                // A crash may have left it without its marker. This fails for one that holds anything.
                let _kept = fs::remove_dir(&self.directory);
                return Ok(());
            }
        }
        self.stop(jobs)?;
        let _absent = fs::set_permissions(self.data_directory().join(TABLESPACES), fs::Permissions::from_mode(0o700));
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            } else if entry.file_name() != MARKER {
                fs::remove_file(entry.path())?;
            }
        }
        fs::remove_dir_all(&self.directory)
    }
}

/// Returns the user that a copy below `parent` belongs to: the daemon's, or the owner of `parent` if that is root.
pub(crate) fn owner_below(parent: &Path) -> io::Result<Owner> {
    let (parent, own) = (fs::metadata(parent)?, rustix::process::geteuid());
    match parent.uid() {
        _ if !own.is_root() => Ok(Owner { user: own.as_raw(), group: rustix::process::getegid().as_raw() }),
        0 => Err(io::Error::other("PostgreSQL does not run as root: give the directory around it to another user")),
        _ => Ok(Owner::of(&parent)),
    }
}

/// Replaces a file without following a link, which may lead to the live server's configuration.
pub(crate) fn replace_file(path: &Path, text: &str, owner: Owner) -> io::Result<()> {
    let _absent = fs::remove_file(path);
    let mut file = File::create_new(path)?;
    hand_over(&file, owner)?;
    file.write_all(text.as_bytes())
}

/// The systemd unit forbids the call, even if it would change nothing.
fn hand_over(file: &File, Owner { user, group }: Owner) -> io::Result<()> {
    if file.metadata()?.uid() == user { Ok(()) } else { fchown(file, Some(user), Some(group)) }
}

#[derive(Default)]
struct Shared {
    /// By the path of their record, each with the time before which no removal begins.
    copies: Mutex<BTreeMap<PathBuf, (LocalCopy, Instant)>>,
    /// Held during a removal, because a step and the daemon may both begin one.
    removal: Mutex<()>,
}

/// The records of this daemon's copies. Outside a daemon, nothing is recorded.
#[doc(hidden)]
#[derive(Clone)]
pub struct LocalCopies {
    jobs: Option<Arc<Jobs>>,
    shared: Arc<Shared>,
}

#[doc(hidden)]
impl LocalCopies {
    pub fn of(clients: &Clients) -> Self {
        Self { jobs: clients.jobs().cloned(), shared: clients.cache() }
    }

    fn directory(&self) -> Option<PathBuf> {
        Some(self.jobs.as_ref()?.root().join("copies"))
    }

    fn record_path(&self, run: &RunId, step: &StepName) -> Option<PathBuf> {
        Some(self.directory()?.join(format!("{}.json", sha256_prefix(format!("{run}/{step}"), 8))))
    }

    /// Reads the records that an earlier process has left.
    pub fn adopt(&self) {
        for entry in self.directory().and_then(|directory| fs::read_dir(directory).ok()).into_iter().flatten().flatten()
        {
            if let Some(copy) = fs::read(entry.path()).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()) {
                lock(&self.shared.copies).insert(entry.path(), (copy, Instant::now()));
            }
        }
    }

    pub(crate) fn find(&self, run: &RunId, step: &StepName) -> Option<LocalCopy> {
        lock(&self.shared.copies).get(&self.record_path(run, step)?).map(|(copy, _)| copy.clone())
    }

    /// True if a run has a copy at or below `path`.
    pub(crate) fn has_any_in(&self, path: &Path) -> bool {
        lock(&self.shared.copies).values().any(|(copy, _)| copy.directory.starts_with(path))
    }

    /// Records a copy that is about to be created. Blocking.
    pub(crate) fn record(&self, copy: &LocalCopy) -> io::Result<()> {
        let Some((directory, path)) = self.directory().zip(self.record_path(&copy.run, &copy.step)) else {
            return Ok(());
        };
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        let mut file = File::create(&path)?;
        file.write_all(&serde_json::to_vec(copy)?)?;
        file.sync_all()?;
        File::open(directory)?.sync_all()?;
        lock(&self.shared.copies).insert(path, (copy.clone(), Instant::now()));
        Ok(())
    }

    /// Removes a copy, and then its record. Blocking.
    pub(crate) fn remove(&self, copy: &LocalCopy) -> io::Result<()> {
        let _alone = lock(&self.shared.removal);
        copy.delete(self.jobs.as_deref())?;
        self.forget(copy);
        Ok(())
    }

    fn forget(&self, copy: &LocalCopy) {
        if let Some(path) = self.record_path(&copy.run, &copy.step) {
            lock(&self.shared.copies).remove(&path);
            let _absent = fs::remove_file(path);
        }
    }

    /// Removes in the background the copies whose runs are over. `fate` is `None` for a run that the journal lacks.
    pub fn reconcile(&self, fate: impl Fn(&RunId, &StepName) -> Option<CopyFate>) {
        let now = Instant::now();
        for (copy, not_before) in lock(&self.shared.copies).values_mut().filter(|(_, not_before)| *not_before <= now) {
            let is_removed = match fate(&copy.run, &copy.step) {
                Some(CopyFate::InUse) => continue,
                Some(CopyFate::Discarded) => true,
                Some(CopyFate::Kept) | None => copy.job().is_some(),
            };
            *not_before = now + RETRY_INTERVAL;
            let (copies, copy) = (self.clone(), copy.clone());
            tokio::task::spawn_blocking(move || {
                if !is_removed {
                    copies.forget(&copy);
                } else if let Err(error) = copies.remove(&copy) {
                    tracing::warn!("cannot remove {}, the copy of {}: {error}", copy.directory.display(), copy.run);
                }
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copies_of(state: &Path) -> LocalCopies {
        LocalCopies::of(&Clients::new(&Default::default()).with_jobs(Some(Jobs::new(state))))
    }

    #[tokio::test]
    async fn next_process_removes_only_discarded_copies_that_have_their_marker() {
        let dir = tempfile::tempdir().unwrap();
        let owner = Owner::of(&fs::metadata(dir.path()).unwrap());
        let names = ["discarded", "in-use", "kept", "replaced"];
        for name in names {
            let server = CopyServer::Detached { pg_ctl: "/bin/false".into(), owner: owner.ids() };
            let directory = dir.path().join(name);
            let copy = LocalCopy { run: name.into(), step: "copy".into(), directory, marker: name.into(), server };
            copies_of(dir.path()).record(&copy).unwrap();
            copy.create(&[("PG_VERSION", "15")], owner).unwrap();
        }
        fs::write(dir.path().join("replaced").join(MARKER), "another run").unwrap();

        let copies = copies_of(dir.path());
        copies.adopt();
        copies.reconcile(|run, _| match run.as_str() {
            "in-use" => Some(CopyFate::InUse),
            "kept" => Some(CopyFate::Kept),
            _ => Some(CopyFate::Discarded),
        });
        while lock(&copies.shared.copies).len() > 1 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(names.map(|name| dir.path().join(name).exists()), [false, true, true, true]);
        assert!(copies.find(&"in-use".into(), &"copy".into()).is_some());
    }
}
