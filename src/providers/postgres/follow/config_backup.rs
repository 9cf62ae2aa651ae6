//! Preserves what belongs to the machine while a server's data is replaced. `pg_rewind` and `pg_basebackup` copy all
//! that is in the source's data directory, including its settings, keys and logs.
//!
//! The data is what PostgreSQL's storage layout names. Everything else is saved next to the data directory and restored
//! afterwards. Only the address of the new primary is taken from the copy.
//! <https://www.postgresql.org/docs/current/storage-file-layout.html>

use std::ffi::OsString;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::data_dir::{io_failure, run_blocking};
use super::disks::{links, names, remove_tree};
use crate::postgres::client::owner::Owner;
use crate::sdk::host::private_file;
use crate::sdk::traits::{ActionContext, ActionResult};

/// The entries that PostgreSQL, its storage extensions and the file system maintain.
const DATA: &str = "PG_VERSION base global pg_commit_ts pg_dynshmem pg_logical pg_multixact pg_notify pg_replslot \
    pg_serial pg_snapshots pg_stat pg_stat_tmp pg_subtrans pg_tblspc pg_twophase pg_wal pg_xact backup_label \
    backup_label.old backup_manifest tablespace_map tablespace_map.old standby.signal recovery.signal promote \
    postmaster.pid pg_tde orioledb_data orioledb_undo lost+found";

/// The file and the setting in which `--write-recovery-conf` stores the primary's address.
const AUTO_CONF: &str = "postgresql.auto.conf";
const PRIMARY_CONNINFO: &str = "primary_conninfo";

/// A backup of the machine's files in a data directory.
pub(crate) struct ConfigBackup {
    data_dir: PathBuf,
    backup_dir: PathBuf,
}

impl ConfigBackup {
    pub(crate) fn new(data_dir: &Path) -> Self {
        let sibling = |suffix: &str| {
            let mut path = data_dir.as_os_str().to_owned();
            path.push(suffix);
            PathBuf::from(path)
        };
        Self { data_dir: data_dir.to_owned(), backup_dir: sibling(".failoverd-settings") }
    }

    /// Saves the files. An existing backup is retained, because it predates an interrupted attempt.
    pub(crate) async fn save(&self, context: &ActionContext) -> ActionResult<()> {
        self.run(context, "save the settings of", |data_dir, backup_dir| {
            if backup_dir.exists() || !data_dir.join("PG_VERSION").exists() {
                return Ok(());
            }
            let staging = empty_staging(backup_dir)?;
            fs::DirBuilder::new().mode(0o700).create(&staging)?;
            for name in machine_entries(data_dir)? {
                copy_tree(&data_dir.join(&name), &staging.join(&name))?;
            }
            fs::File::open(&staging)?.sync_all()?;
            fs::rename(&staging, backup_dir)
        })
        .await
    }

    /// Removes the saved files from the data directory. `pg_rewind` fails on one that is read-only or a link.
    pub(crate) async fn clear(&self, context: &ActionContext) -> ActionResult<()> {
        self.run(context, "clear the settings of", |data_dir, backup_dir| {
            names(backup_dir)?
                .iter()
                .filter(|name| *name != AUTO_CONF)
                .try_for_each(|name| remove_tree(&data_dir.join(name)))
        })
        .await
    }

    /// Restores the saved files, if there are any, and removes those of the source.
    pub(crate) async fn restore(&self, context: &ActionContext, owner: Owner) -> ActionResult<()> {
        self.run(context, "restore the settings of", move |data_dir, backup_dir| {
            if !backup_dir.exists() {
                return Ok(());
            }
            for name in machine_entries(data_dir)?.iter().filter(|name| *name != AUTO_CONF) {
                remove_tree(&data_dir.join(name))?;
            }
            for name in names(backup_dir)?.iter().filter(|name| *name != AUTO_CONF) {
                copy_tree(&backup_dir.join(name), &data_dir.join(name))?;
            }
            let (saved, target) = (backup_dir.join(AUTO_CONF), data_dir.join(AUTO_CONF));
            if saved.exists() {
                let text = with_primary_conninfo(&fs::read_to_string(saved)?, &fs::read_to_string(&target)?);
                private_file::replace(&target, text.as_bytes())?;
                owner.chown(&target)?;
            }
            fs::File::open(data_dir)?.sync_all()?;
            // A partly removed backup must never be restored.
            let staging = empty_staging(backup_dir)?;
            fs::rename(backup_dir, &staging)?;
            remove_tree(&staging)
        })
        .await
    }

    async fn run(
        &self,
        context: &ActionContext,
        operation: &'static str,
        work: impl FnOnce(&Path, &Path) -> io::Result<()> + Send + 'static,
    ) -> ActionResult<()> {
        let (data_dir, backup_dir) = (self.data_dir.clone(), self.backup_dir.clone());
        let work = run_blocking(move || {
            work(&data_dir, &backup_dir).map_err(|error| io_failure(operation, &data_dir, &error))
        });
        let permit = context.acquire_permit()?;
        Ok(permit.send(work).await?)
    }
}

/// Returns the path of a backup that is incomplete, with nothing at it.
fn empty_staging(backup_dir: &Path) -> io::Result<PathBuf> {
    let staging = backup_dir.with_extension("failoverd-settings-new");
    remove_tree(&staging).map(|()| staging)
}

/// Returns the names in a data directory that are not data. A tablespace may be in there too.
fn machine_entries(data_dir: &Path) -> io::Result<Vec<OsString>> {
    let locations: Vec<PathBuf> =
        links(data_dir).into_iter().filter_map(|(_, target)| fs::canonicalize(target).ok()).collect();
    let (mut entries, data_dir) = (names(data_dir)?, fs::canonicalize(data_dir)?);
    entries.retain(|name| {
        !DATA.split(' ').any(|data| name == data)
            && !locations.iter().any(|location| location.starts_with(data_dir.join(name)))
    });
    Ok(entries)
}

/// Copies a file, a link or a directory with its owner and mode, and syncs it to disk.
fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(from)?;
    if metadata.is_symlink() {
        return symlink(fs::read_link(from)?, to);
    }
    if metadata.is_dir() {
        fs::create_dir(to)?;
        for name in names(from)? {
            copy_tree(&from.join(&name), &to.join(&name))?;
        }
    } else if metadata.is_file() {
        fs::copy(from, to)?;
    } else {
        return Ok(());
    }
    // PostgreSQL accepts a key that its group can read only if root owns it.
    let mask = if chown(to, Some(metadata.uid()), Some(metadata.gid())).is_ok() { 0o7777 } else { 0o700 };
    fs::set_permissions(to, fs::Permissions::from_mode(metadata.mode() & mask))?;
    fs::File::open(to)?.sync_all()
}

/// Returns the server's own settings with `primary_conninfo` taken from the copied ones.
fn with_primary_conninfo(saved: &str, copied: &str) -> String {
    let is_conninfo = |line: &&str| line.trim_start().starts_with(PRIMARY_CONNINFO);
    let mut text: String = saved.lines().filter(|line| !is_conninfo(line)).flat_map(|line| [line, "\n"]).collect();
    // The last occurrence wins.
    if let Some(line) = copied.lines().rfind(is_conninfo) {
        text.push_str(line);
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Instant;

    use super::*;
    use crate::sdk::traits::{Authority, Denied};
    use model::Epoch;

    struct Fixed(Result<(), Denied>);

    impl Authority for Fixed {
        fn permit(&self, _epoch: Epoch) -> Result<(), Denied> {
            self.0.clone()
        }
    }

    fn context(answer: Result<(), Denied>) -> ActionContext {
        let (deadline, authority) = (Instant::now(), Arc::new(Fixed(answer)));
        ActionContext { run: None, step: "follow".into(), epoch: Epoch(1), attempt: 1, deadline, authority }
    }

    #[tokio::test]
    async fn own_config_survives_interrupted_copy() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = dir.path().join("data");
        fs::create_dir(&data_dir).unwrap();
        let write = |name: &str, text: &str| fs::write(data_dir.join(name), text).unwrap();
        write("PG_VERSION", "15");
        write("postgresql.conf", "port = 1");
        write(AUTO_CONF, "work_mem = '1MB'\nprimary_conninfo = 'host=old'\n");
        let backup = ConfigBackup::new(&data_dir);
        let (permitted, denied) = (context(Ok(())), context(Err(Denied::LeaseOver)));
        backup.save(&denied).await.unwrap_err();
        assert!(!backup.backup_dir.exists(), "nothing is written without a permit");
        backup.save(&permitted).await.unwrap();
        // Simulate a retry after the copy arrived and the daemon crashed.
        write("postgresql.conf", "port = 2");
        write(AUTO_CONF, "work_mem = '9MB'\nprimary_conninfo = 'host=older'\nprimary_conninfo = 'host=new'\n");
        backup.save(&permitted).await.unwrap();
        let owner = Owner { user: rustix::process::getuid().as_raw(), group: rustix::process::getgid().as_raw() };
        let read = |name: &str| fs::read_to_string(data_dir.join(name)).unwrap();
        backup.restore(&denied, owner).await.unwrap_err();
        assert_eq!(read("postgresql.conf"), "port = 2");
        backup.restore(&permitted, owner).await.unwrap();
        assert_eq!(
            (read("postgresql.conf").as_str(), read(AUTO_CONF).as_str()),
            ("port = 1", "work_mem = '1MB'\nprimary_conninfo = 'host=new'\n")
        );
        write("postgresql.conf", "port = 3");
        backup.restore(&permitted, owner).await.unwrap();
        assert_eq!(read("postgresql.conf"), "port = 3", "nothing is kept any more");
    }
}
