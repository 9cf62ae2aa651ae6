//! Runs `pg_dump`, `pg_restore` and `psql` against one database, and creates the files that a step saves.

use std::ffi::OsString;
use std::fs::{DirBuilder, File, OpenOptions};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::progress::{marker_key, session_name};
use crate::postgres::client::programs::{ProcessOutput, Program, Target};
use crate::sdk::action::phases::{call_deadline, run_blocking};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::SecretText;
use crate::sdk::rejoin::room::RESERVE_BYTES;
use crate::sdk::traits::{ActionContext, ActionResult};

/// The most that is read from a program: a table of contents with about a million entries.
const MAX_OUTPUT_BYTES: usize = 64 << 20;

/// The programs of one attempt.
#[derive(Clone)]
pub(super) struct Tools<'a> {
    pub(super) context: &'a ActionContext,
    /// The end of the work, which leaves time to record its result.
    pub(super) deadline: Instant,
    bin_directory: &'a Path,
    target: Target,
}

pub(super) fn arguments(words: &[&str]) -> Vec<OsString> {
    words.iter().map(Into::into).collect()
}

/// Fails with the program's last words unless it succeeded.
pub(super) fn check_success(process: ProcessOutput) -> Result<String, Failure> {
    if process.well { Ok(process.output) } else { Err(Failure::refused(process.describe())) }
}

impl<'a> Tools<'a> {
    pub(super) fn new(context: &'a ActionContext, url: &SecretText, bin_directory: &'a Path) -> Result<Self, Failure> {
        let remaining = context.remaining();
        let deadline = call_deadline(context, remaining.saturating_sub((remaining / 10).min(Duration::from_secs(5))));
        Ok(Self { context, deadline, bin_directory, target: Target::read(url)? })
    }

    /// Uses another database of the same server. In a URL, the last `dbname` counts.
    pub(super) fn in_database(mut self, name: &str) -> Self {
        self.target.url.push_str(&format!("&dbname={}", utf8_percent_encode(name, NON_ALPHANUMERIC)));
        self
    }

    /// Returns the arguments that connect to the database, followed by `words`.
    pub(super) fn connected(&self, words: &[&str]) -> Vec<OsString> {
        arguments(&[&["--no-password", "--dbname", &self.target.url], words].concat())
    }

    fn program(&self, name: &str, arguments: Vec<OsString>) -> Program {
        let mut environment = self.target.environment();
        environment.push(("PGAPPNAME", session_name(self.context)));
        Program { path: self.bin_directory.join(name), arguments, environment, owner: None }
    }

    /// Runs a program that changes nothing, and returns its output.
    pub(super) async fn read(&self, name: &str, arguments: Vec<OsString>) -> Result<String, Failure> {
        let process = self.program(name, arguments).output_up_to(MAX_OUTPUT_BYTES, self.deadline, Some(&self.target));
        let output = check_success(process.await?)?;
        if output.len() >= MAX_OUTPUT_BYTES {
            return Err(Failure::refused(format!("the output of {name} is longer than 64 MiB")));
        }
        Ok(output)
    }

    pub(super) async fn run(&self, name: &str, arguments: Vec<OsString>) -> ActionResult<()> {
        let permit = self.context.acquire_permit()?;
        let process = self.program(name, arguments).execute(permit, self.deadline, Some(&self.target)).await?;
        check_success(process)?;
        Ok(())
    }

    /// Writes a dump in the custom format, which `pg_dump` flushes to disk.
    pub(super) async fn dump_to(&self, file: &PendingFile) -> ActionResult<()> {
        let mut arguments = self.connected(&["--format=custom", "--lock-wait-timeout=60s", "--file"]);
        arguments.push(file.partial.clone().into());
        file.while_there_is_room(self.run("pg_dump", arguments)).await?
    }
}

/// Returns the directory in which the packages of Debian or Red Hat have the programs of a major version.
pub(crate) fn server_programs(major: u32) -> Option<PathBuf> {
    let candidates = [format!("/usr/lib/postgresql/{major}/bin"), format!("/usr/pgsql-{major}/bin")];
    candidates.into_iter().map(PathBuf::from).find(|directory| directory.is_dir())
}

/// Returns a file name without an extension that is unique to this run and step.
pub(super) fn file_stem(context: &ActionContext) -> String {
    marker_key(context).replace('/', ".")
}

/// Returns the path at which a restore saves what it replaces. A later attempt does not overwrite it.
pub(super) fn replaced_path(context: &ActionContext, clients: &Clients, extension: &str) -> Result<PathBuf, Failure> {
    let directory = clients.local_files().stranded.as_ref();
    let directory =
        directory.ok_or_else(|| Failure::refused("there is no `daemon.state` to save replaced data beside"))?;
    let time = jiff::Timestamp::now().strftime("%H%M%S");
    Ok(directory.join("replaced").join(format!("{}.{time}.{extension}", file_stem(context))))
}

/// A private file that gets its name only when it is complete. Dropped earlier, it is deleted.
pub(super) struct PendingFile {
    pub(super) partial: PathBuf,
    path: PathBuf,
}

impl PendingFile {
    pub(super) async fn create(path: PathBuf, deadline: Instant) -> Result<(Self, File), Failure> {
        let pending = Self { partial: path.with_added_extension("partial"), path };
        run_blocking(deadline, move || {
            let failed = |error| pending.failure(&error);
            DirBuilder::new().recursive(true).mode(0o700).create(pending.directory()).map_err(failed)?;
            let _leftover = std::fs::remove_file(&pending.partial);
            let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&pending.partial);
            let file = file.map_err(failed)?;
            Ok((pending, file))
        })
        .await?
    }

    /// Ends `write` before the disk is full, on which the daemon may keep its journal.
    pub(super) async fn while_there_is_room<T>(&self, write: impl Future<Output = T>) -> Result<T, Failure> {
        let low_on_space = async {
            loop {
                tokio::time::sleep(Duration::from_millis(100)).await;
                let path = self.partial.clone();
                if let Ok(Ok(disk)) = tokio::task::spawn_blocking(move || rustix::fs::statvfs(path)).await
                    && disk.f_bavail.saturating_mul(disk.f_frsize) < RESERVE_BYTES
                {
                    return self.failure(&std::io::Error::other("less than 256 MiB would be free"));
                }
            }
        };
        tokio::select! {
            written = write => Ok(written),
            failure = low_on_space => Err(failure),
        }
    }

    /// Flushes the file to disk and gives it its name.
    pub(super) async fn finish(self, deadline: Instant) -> Result<PathBuf, Failure> {
        run_blocking(deadline, move || {
            File::open(&self.partial)
                .and_then(|file| file.sync_all())
                .and_then(|()| std::fs::rename(&self.partial, &self.path))
                .and_then(|()| File::open(self.directory())?.sync_all())
                .map_err(|error| self.failure(&error))?;
            Ok(self.path.clone())
        })
        .await?
    }

    pub(super) fn failure(&self, error: &std::io::Error) -> Failure {
        Failure::refused(format!("cannot write {}: {error}", self.path.display()))
    }

    fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(Path::new("/"))
    }
}

impl Drop for PendingFile {
    fn drop(&mut self) {
        let _removed = std::fs::remove_file(&self.partial);
    }
}
