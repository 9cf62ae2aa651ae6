//! A local data directory and the server process that uses it.

use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::process::Pid;

use super::disks;
use crate::postgres::client::owner::Owner;
use crate::sdk::clients::Failure;
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::Permit;

/// A data directory, and the sibling paths used while a copy replaces it.
pub(crate) struct DataDir {
    path: PathBuf,
}

/// The state of the data directory on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DirState {
    /// The data directory exists.
    Present { owner: Owner },
    /// The old directory has been moved aside, and the finished copy has not yet replaced it.
    Swapping { owner: Owner },
}

impl DirState {
    /// Returns the directory's user and group. PostgreSQL refuses to run as any other.
    pub(crate) fn owner(self) -> Owner {
        match self {
            Self::Present { owner } | Self::Swapping { owner } => owner,
        }
    }
}

/// The state of the server process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerProcess {
    /// The server is not running.
    None,
    /// The server is running and was not started as a standby.
    Primary { pid: i32 },
    /// The server is running and was started as a standby.
    Standby { pid: i32 },
}

impl DataDir {
    pub(crate) fn new(path: &Path) -> Self {
        Self { path: path.to_owned() }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    fn sibling(&self, suffix: &str) -> PathBuf {
        let mut path = self.path.clone().into_os_string();
        path.push(suffix);
        path.into()
    }

    /// Returns the path of a copy in progress.
    pub(crate) fn new_path(&self) -> PathBuf {
        self.sibling(".failoverd-new")
    }

    /// Returns the path of a finished copy.
    fn ready_path(&self) -> PathBuf {
        self.sibling(".failoverd-ready")
    }

    /// Returns the path of the replaced directory.
    pub(crate) fn old_path(&self) -> PathBuf {
        self.sibling(".failoverd-old")
    }

    pub(crate) fn state(&self) -> Result<DirState, Failure> {
        let display_path = self.path.display();
        match fs::metadata(self.path.join("PG_VERSION")).and_then(|_| fs::metadata(&self.path)) {
            Ok(metadata) => Ok(DirState::Present { owner: Owner::of(&metadata) }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let is_missing = !self.path.exists();
                let ready = if is_missing { fs::metadata(self.ready_path()).ok() } else { None };
                match ready {
                    Some(ready) => Ok(DirState::Swapping { owner: Owner::of(&ready) }),
                    None => Err(Failure::refused(format!("{display_path} is not a data directory of PostgreSQL"))),
                }
            }
            Err(error) => Err(Failure::refused(format!("cannot read {display_path}: {error}"))),
        }
    }

    /// True if `standby.signal` exists.
    pub(crate) fn has_standby_signal(&self) -> bool {
        self.path.join("standby.signal").exists()
    }

    pub(crate) fn process(&self) -> ServerProcess {
        let pid = fs::read_to_string(self.path.join("postmaster.pid"))
            .ok()
            .and_then(|text| text.lines().next()?.trim().parse().ok())
            .filter(|pid| is_postgres(*pid));
        match pid {
            None => ServerProcess::None,
            Some(pid) if self.has_standby_signal() => ServerProcess::Standby { pid },
            Some(pid) => ServerProcess::Primary { pid },
        }
    }

    /// Extracts the system identifier from `pg_controldata` output.
    pub(crate) fn parse_system_identifier(&self, output: &str) -> Option<String> {
        let words: Vec<&str> = output.split_whitespace().collect();
        let index = words.windows(3).position(|window| window == ["Database", "system", "identifier:"])?;
        words.get(index + 3).map(|word| (*word).to_owned())
    }

    /// Extracts the last checkpoint's timeline from `pg_controldata` output.
    pub(crate) fn parse_timeline(&self, output: &str) -> Option<String> {
        let words: Vec<&str> = output.split_whitespace().collect();
        words
            .windows(3)
            .find(|window| window[..2] == ["checkpoint's", "TimeLineID:"])
            .map(|window| window[2].to_owned())
    }

    /// Creates an empty directory for a copy, removing any leftover copy.
    pub(crate) fn create_copy_dir(
        &self,
        permit: Permit,
        owner: Owner,
    ) -> impl Future<Output = Result<PathBuf, WriteFailure>> + Send {
        permit.send(async move {
            let (new, ready, old) = (self.new_path(), self.ready_path(), self.old_path());
            if old.exists() {
                return Err(Failure::refused(format!("{} is there from an earlier time: move it away", old.display())));
            }
            run_blocking(move || {
                for leftover in [&new, &ready] {
                    match fs::remove_dir_all(leftover) {
                        Err(error) if error.kind() != io::ErrorKind::NotFound => {
                            return Err(io_failure("remove", leftover, &error));
                        }
                        _ => {}
                    }
                }
                fs::DirBuilder::new().create(&new).map_err(|error| io_failure("make", &new, &error))?;
                owner.chown(&new).map_err(|error| io_failure("own", &new, &error))?;
                fs::set_permissions(&new, std::os::unix::fs::PermissionsExt::from_mode(0o700))
                    .map_err(|error| io_failure("close", &new, &error))?;
                Ok(new)
            })
            .await
        })
    }

    /// Marks the copy as finished.
    pub(crate) fn mark_copy_ready(&self, permit: Permit) -> impl Future<Output = Result<(), WriteFailure>> + Send {
        let (new, ready) = (self.new_path(), self.ready_path());
        permit.send(run_blocking(move || fs::rename(&new, &ready).map_err(|error| io_failure("rename", &new, &error))))
    }

    /// Moves the data directory aside and the copy into its place.
    pub(crate) fn swap(&self, permit: Permit) -> impl Future<Output = Result<PathBuf, WriteFailure>> + Send {
        permit.send(async move {
            let (path, ready, old) = (self.path.clone(), self.ready_path(), self.old_path());
            run_blocking(move || {
                if path.exists() {
                    fs::rename(&path, &old).map_err(|error| io_failure("put aside", &path, &error))?;
                }
                disks::swap(&ready, &old)
                    .map_err(|error| io_failure("move the WAL and tablespaces of", &ready, &error))?;
                fs::rename(&ready, &path).map_err(|error| io_failure("rename", &ready, &error))?;
                Ok(old)
            })
            .await
        })
    }
}

pub(crate) fn io_failure(operation: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::refused(format!("cannot {operation} {}: {error}", path.display()))
}

pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let result = tokio::task::spawn_blocking(work).await;
    result.unwrap_or_else(|error| Err(Failure::unknown(format!("the work on files was not finished: {error}"))))
}

/// True if the process is alive and is a PostgreSQL server. After a reboot, another program may have its PID. A process
/// that cannot be inspected counts as a server.
fn is_postgres(pid: i32) -> bool {
    let Some(process) = Pid::from_raw(pid.saturating_abs()) else { return false };
    if rustix::process::test_kill_process(process) == Err(rustix::io::Errno::SRCH) {
        return false;
    }
    match fs::read_to_string(format!("/proc/{pid}/stat")) {
        // The format is `pid (name) state …`. A zombie holds no resources.
        Ok(stat) => {
            let (name, rest) = stat.rsplit_once(')').unwrap_or((&stat, ""));
            let is_server = name.contains("(postgres") || name.contains("(postmaster");
            is_server && !rest.trim_start().starts_with('Z')
        }
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn reused_pid_is_not_a_server() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDir::new(&dir.path().join("data"));
        assert!(data.state().is_err());
        fs::create_dir(data.path()).unwrap();
        assert!(data.state().is_err(), "an empty folder is no data directory");
        fs::write(data.path().join("PG_VERSION"), "15\n").unwrap();
        assert_matches!(data.state(), Ok(DirState::Present { .. }));
        for pid in [std::process::id().to_string(), "999999999".into(), "x".into()] {
            fs::write(data.path().join("postmaster.pid"), format!("{pid}\n/x\n")).unwrap();
            assert_eq!(data.process(), ServerProcess::None, "{pid}");
        }
    }

    #[tokio::test]
    async fn interrupted_swap_is_resumed() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDir::new(&dir.path().join("data"));
        fs::create_dir(data.path()).unwrap();
        fs::write(data.path().join("PG_VERSION"), "old").unwrap();
        let Ok(DirState::Present { owner }) = data.state() else { panic!("whole") };
        let new = data.create_copy_dir(Permit::for_test(), owner).await.unwrap();
        fs::write(new.join("PG_VERSION"), "new").unwrap();
        data.mark_copy_ready(Permit::for_test()).await.unwrap();
        // Simulate a crash after the old directory was moved aside.
        fs::rename(data.path(), data.old_path()).unwrap();
        assert_eq!(data.state(), Ok(DirState::Swapping { owner }));
        data.swap(Permit::for_test()).await.unwrap();
        let version = |path: &Path| fs::read_to_string(path.join("PG_VERSION")).unwrap();
        assert_eq!((version(data.path()), version(&data.old_path())), ("new".into(), "old".into()));
        let WriteFailure(failure) = data.create_copy_dir(Permit::for_test(), owner).await.unwrap_err();
        assert!(failure.reason.contains("move it away"), "{failure}");
    }

    #[test]
    fn parses_system_identifier_from_single_line() {
        let data = DataDir::new(Path::new("/x"));
        let output =
            "pg_control version number: 1300 Database system identifier: 7123 Database cluster state: shut down";
        assert_eq!(data.parse_system_identifier(output).as_deref(), Some("7123"));
        assert_eq!(data.parse_system_identifier("nothing"), None);
    }
}
