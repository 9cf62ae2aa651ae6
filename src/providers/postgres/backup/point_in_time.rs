//! `postgres.restore_point_in_time`.
//!
//! The data directory holds a marker with the run and step from its first moment. Only a directory with this step's
//! marker is ever deleted. An attempt that was interrupted starts again from the base backup.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::base_backup::{BaseBackup, MANIFEST};
use super::lineage::IS_RECOVERED;
use super::local_copies::{CopyServer, LocalCopies, LocalCopy, MARKER, TABLESPACES, owner_below, replace_file};
use super::progress::marker_key;
use super::settings::{PostgresRecovery, PostgresRestorePointInTime};
use super::target_timeline::{LiveServer, TargetTimeline};
use super::tools::{arguments, check_success};
use crate::postgres::client::connect;
use crate::postgres::client::owner::Owner;
use crate::postgres::client::programs::Program;
use crate::postgres::settings::URL_SCHEMES;
use crate::sdk::action::added::AddedAction;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline, run_blocking, single_output};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path as KeyPath;
use crate::sdk::failure::one_line;
use crate::sdk::retention::TAKEN;
use crate::sdk::traits::{ActionContext, ActionResult, AnyAction, ParameterError, ReadyContext, TryAction};
use crate::{Parameters, Requirements};
use model::execution::step::COPY;
use model::{Applied, Aspect, Finding, Observed, Syntax, Verified, parse_time};

const LOG: &str = "failoverd.recovery.log";
/// A socket's path has at most 107 bytes, and its name takes 14.
const MAX_DIRECTORY_BYTES: usize = 90;

/// Without `hot_standby`, the limits need not match those of the primary.
/// <https://www.postgresql.org/docs/current/runtime-config-wal.html#RUNTIME-CONFIG-WAL-RECOVERY-TARGET>
const SETTINGS: &str = "listen_addresses = ''
hot_standby = off
autovacuum = off
default_transaction_read_only = on
max_logical_replication_workers = 0
max_prepared_transactions = 1000
max_replication_slots = 200
recovery_target_action = promote
";

/// The archive is passed in the environment, so that the shell takes its name as text.
pub(crate) const FETCH_FROM_DIRECTORY: &str = r#"restore_command = 'if [ -f "$WAL_ARCHIVE/%f.gz" ]; then gzip -dc "$WAL_ARCHIVE/%f.gz" >"%p"; else cat "$WAL_ARCHIVE/%f" >"%p"; fi'
"#;

/// Returns the settings of a copy that recovers to `time`, and that only a socket in `directory` leads to.
pub(crate) fn isolated_settings(directory: &Path, time: Timestamp) -> String {
    let (directory, time) = (directory.display(), time.strftime("%F %T%.6f+00"));
    format!("{SETTINGS}{IS_RECOVERED} = on\nunix_socket_directories = '{directory}'\nrecovery_target_time = '{time}'\n")
}

pub(crate) fn socket_url(user: &str, directory: &Path, database: &str) -> String {
    let [user, host, database] = [user, &*directory.to_string_lossy(), database]
        .map(|part| utf8_percent_encode(part, NON_ALPHANUMERIC).to_string());
    format!("postgresql://{user}@{host}:5432/{database}")
}

/// Recovers a base backup in a server on the side.
#[derive(Clone)]
pub(crate) struct PointInTime {
    params: PostgresRestorePointInTime,
    time: Timestamp,
    live: Option<LiveServer>,
    copies: LocalCopies,
}

impl AddedAction for PostgresRecovery {
    fn parameters(&self) -> &dyn Parameters {
        &self.released
    }

    fn parameters_mut(&mut self) -> &mut dyn Parameters {
        &mut self.released
    }

    /// The live server is not among them: a recovery must work when it is lost.
    fn needs(&self) -> Requirements {
        Requirements::for_parameters(&self.released, None)
    }

    fn check_added_keys(&self, at: &KeyPath, report: &mut Report<'_>) {
        if let Some(live) = &self.live {
            Fields::new(report, at).url("live", live, URL_SCHEMES).file("ca_file", self.ca_file.as_deref());
        }
    }

    fn syntax_at(&self, pointer: &str) -> Option<Syntax> {
        if pointer == "/live" { Some(Syntax::Url) } else { self.released.syntax(pointer) }
    }

    fn build(&self, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
        let live = self.live.clone().map(|url| LiveServer { url, ca_file: self.ca_file.clone() });
        Ok(Box::new(PointInTime::new(self.released.clone(), live, &clients)?))
    }
}

#[derive(PartialEq, Eq)]
enum RestoredServer {
    Absent,
    Stopped,
    Running,
}

impl PointInTime {
    pub(crate) fn new(
        params: PostgresRestorePointInTime,
        live: Option<LiveServer>,
        clients: &Clients,
    ) -> Result<Self, ParameterError> {
        let time = parse_time(&params.time).map_err(|_| ParameterError::invalid(&params.time, "a point in time"))?;
        // `pg_ctl` passes it through a shell.
        let is_plain = |text: &str| text.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c));
        if !params.data_directory.to_str().is_some_and(|text| is_plain(text) && text.len() <= MAX_DIRECTORY_BYTES) {
            return Err(ParameterError::Constraint("`data_directory` has at most 90 letters, digits and `/._-`"));
        }
        Ok(Self { params, time, live, copies: LocalCopies::of(clients) })
    }

    fn directory(&self) -> &Path {
        &self.params.data_directory
    }

    fn url(&self) -> String {
        socket_url(&self.params.user, self.directory(), &self.params.database)
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        context: &ActionContext,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let action = self.clone();
        let result = run_blocking(call_deadline(context, Duration::MAX), move || work(&action)).await?;
        result.map_err(|error| Failure::refused(format!("{}: {error}", self.directory().display())))
    }

    fn owner(&self) -> io::Result<Owner> {
        owner_below(self.directory().parent().unwrap_or(Path::new("/")))
    }

    fn copy(&self, context: &ActionContext, owner: Owner) -> LocalCopy {
        LocalCopy {
            run: context.run.clone().unwrap_or_else(|| "dry-run".into()),
            step: context.step.clone(),
            directory: self.directory().to_owned(),
            marker: marker_key(context),
            server: CopyServer::Detached { pg_ctl: self.params.bin_directory.join("pg_ctl"), owner: owner.ids() },
        }
    }

    fn program(&self, path: PathBuf, arguments: Vec<OsString>, owner: Owner) -> Program {
        let environment = [("PGDATA", self.directory()), ("WAL_ARCHIVE", &self.params.wal_archive)];
        let environment = environment.map(|(name, path)| (name, path.display().to_string())).into();
        Program { path, arguments, environment, owner: Some(owner.ids()) }
    }

    fn pg_ctl(&self, words: &[&str], owner: Owner) -> Program {
        self.program(self.params.bin_directory.join("pg_ctl"), arguments(words), owner)
    }

    async fn observe_server(&self, context: &ActionContext) -> Result<(RestoredServer, Owner), Failure> {
        let (owner, key) = (self.on_disk(context, Self::owner).await?, marker_key(context));
        let exists = self.on_disk(context, move |action| match fs::read_to_string(action.directory().join(MARKER)) {
            Ok(marker) if marker == key => Ok(true),
            _ if !action.directory().try_exists()? => Ok(false),
            _ => Err(io::Error::other("it exists: stop its server and delete it, or name another directory")),
        });
        if !exists.await? {
            return Ok((RestoredServer::Absent, owner));
        }
        let status = self.pg_ctl(&["status"], owner).output(call_deadline(context, READ_TIMEOUT), None).await?;
        Ok((if status.well { RestoredServer::Running } else { RestoredServer::Stopped }, owner))
    }

    async fn choose_backup(&self, context: &ActionContext) -> Result<BaseBackup, Failure> {
        let choose = |action: &Self| {
            let PostgresRestorePointInTime { wal_archive, bin_directory, base_backup, .. } = &action.params;
            Ok(match [wal_archive, &bin_directory.join("pg_ctl")].into_iter().find(|path| !path.exists()) {
                Some(missing) => Err(Failure::refused(format!("{} is missing", missing.display()))),
                None => BaseBackup::choose(base_backup, action.time),
            })
        };
        self.on_disk(context, choose).await?
    }

    async fn remove(&self, context: &ActionContext, owner: Owner) -> Result<(), Failure> {
        let copy = self.copy(context, owner);
        self.on_disk(context, move |action| action.copies.remove(&copy)).await
    }

    /// Returns the programs that copy the backup and check the copy against the manifest.
    fn copy_programs(&self, backup: &BaseBackup, owner: Owner) -> Vec<Program> {
        let with_paths = |program: PathBuf, words: &[&str], paths: &[&Path]| {
            self.program(program, arguments(words).into_iter().chain(paths.iter().map(Into::into)).collect(), owner)
        };
        let extract = |tar: &Path, to: &Path| with_paths("/bin/tar".into(), &["-xf"], &[tar, Path::new("-C"), to]);
        let data = match &backup.data_tar {
            Some(tar) => extract(tar, self.directory()),
            // Links are followed, so that the server writes nothing outside its directory.
            None => with_paths("/bin/cp".into(), &["-RL"], &[&backup.directory.join("."), self.directory()]),
        };
        let wal = backup.wal_tar.as_ref().map(|tar| extract(tar, &self.directory().join("pg_wal")));
        let check = with_paths(
            self.params.bin_directory.join("pg_verifybackup"),
            &["--no-parse-wal", "--ignore", MARKER, "--manifest-path"],
            &[&backup.directory.join(MANIFEST), self.directory()],
        );
        [data].into_iter().chain(wal).chain([check]).collect()
    }

    async fn choose_timeline(&self, context: &ActionContext) -> Result<TargetTimeline, Failure> {
        let Some(live) = &self.live else { return Ok(TargetTimeline::Latest) };
        match live.read_history(call_deadline(context, READ_TIMEOUT)).await {
            Ok(history) => {
                self.on_disk(context, move |action| history.target(action.directory(), &action.params.wal_archive))
                    .await
            }
            Err(failure) => {
                tracing::warn!(reason = failure.reason, "cannot read the timeline of the live server");
                Ok(TargetTimeline::Latest)
            }
        }
    }

    fn configure(&self, timeline: TargetTimeline, owner: Owner) -> io::Result<()> {
        if fs::metadata(self.directory().join("tablespace_map")).is_ok_and(|map| map.len() > 0) {
            return Err(io::Error::other("the base backup has tablespaces: recover it by hand"));
        }
        // Whoever reaches the socket is trusted.
        fs::set_permissions(self.directory(), fs::Permissions::from_mode(0o700))?;
        let (isolated, timeline) = (isolated_settings(self.directory(), self.time), timeline.setting());
        let settings = format!("{isolated}{FETCH_FROM_DIRECTORY}recovery_target_timeline = '{timeline}'\n");
        // The replay of `CREATE TABLESPACE` would link to the directory of the live server, and overwrite its files.
        fs::set_permissions(self.directory().join(TABLESPACES), fs::Permissions::from_mode(0o500))?;
        let _absent = fs::remove_file(self.directory().join("standby.signal"));
        let empty = ["postgresql.auto.conf", "pg_ident.conf", "recovery.signal"].map(|name| (name, ""));
        let mut files =
            [("postgresql.conf", &*settings), ("pg_hba.conf", "local all all trust\n")].into_iter().chain(empty);
        files.try_for_each(|(name, text)| replace_file(&self.directory().join(name), text, owner))
    }

    /// Returns the lines of the log that say why the server stopped.
    fn last_words(&self) -> io::Result<String> {
        let (mut file, mut tail) = (File::open(self.directory().join(LOG))?, Vec::new());
        file.seek(io::SeekFrom::Start(file.metadata()?.len().saturating_sub(16 << 10)))?;
        file.read_to_end(&mut tail)?;
        let tail = String::from_utf8_lossy(&tail);
        let messages = tail.lines().filter_map(|line| {
            let start = ["FATAL:", "PANIC:", "last completed transaction"].iter().find_map(|word| line.find(word))?;
            Some(&line[start..]).filter(|message| !message.contains("the database system is"))
        });
        Ok(one_line(&messages.collect::<Vec<_>>().join("; ")))
    }

    async fn explain_stop(&self, context: &ActionContext) -> String {
        let mut words = self.on_disk(context, Self::last_words).await.unwrap_or_else(|failure| failure.reason);
        if words.contains(TABLESPACES) {
            words =
                "a tablespace was created before that time, and a copy must not write there; recover by hand".into();
        }
        format!("the recovery to {} stopped: {words}; see {}", self.time, self.directory().join(LOG).display())
    }
}

async fn run(context: &ActionContext, program: Program) -> ActionResult<()> {
    let permit = context.acquire_permit()?;
    check_success(program.execute(permit, call_deadline(context, Duration::MAX), None).await?)?;
    Ok(())
}

impl TryAction for PointInTime {
    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        // The directory is free again when the run that has it ends.
        if self.copies.has_any_in(self.directory()) {
            return Ok(vec![Finding::ready(&ready.subject, Aspect::Exists)]);
        }
        let observed = self.try_observe(&ready.context).await.unwrap_or_else(|error| error.into_observed());
        Ok(vec![Finding::from_observed(&ready.subject, observed)])
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let (server, _) = self.observe_server(context).await?;
        if server == RestoredServer::Running {
            return Ok(match self.try_verify(context).await? {
                Verified::Yes { evidence, .. } => Observed::Done { evidence },
                _ => Observed::InProgress { evidence: "the server is recovering".into() },
            });
        }
        let BaseBackup { directory, ended, .. } = self.choose_backup(context).await?;
        Ok(Observed::NotDone {
            evidence: format!("it starts from {} of {ended}", directory.display()),
            // An undo takes the state from before the step to mean that nothing is left.
            before: if server == RestoredServer::Absent { COPY.into() } else { Value::Null },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let (server, owner) = self.observe_server(context).await?;
        if server == RestoredServer::Running {
            return Ok(Applied::Accepted { evidence: "the server runs already".into() });
        }
        let (backup, copy) = (self.choose_backup(context).await?, self.copy(context, owner));
        let create = move |action: &Self| {
            if server == RestoredServer::Stopped {
                action.copies.remove(&copy)?;
            }
            action.copies.record(&copy)?;
            copy.create(&[], owner)
        };
        let permit = context.acquire_permit()?;
        permit.send(self.on_disk(context, create)).await?;
        let start = async {
            for program in self.copy_programs(&backup, owner) {
                run(context, program).await?;
            }
            let timeline = self.choose_timeline(context).await?;
            self.on_disk(context, move |action| action.configure(timeline, owner)).await?;
            let log = format!("--log={}", self.directory().join(LOG).display());
            let started = run(context, self.pg_ctl(&["start", "--timeout=86400", &log], owner)).await;
            // The verification reports from the log why a server has stopped.
            started.or_else(|error| error.into_failure().map(drop))?;
            Ok(timeline)
        };
        let result: ActionResult<TargetTimeline> = start.await;
        if result.is_err() {
            self.remove(context, owner).await?;
        }
        let timeline = result?;
        Ok(Applied::Accepted { evidence: format!("recovering {} along {timeline}", backup.directory.display()) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        if self.observe_server(context).await?.0 != RestoredServer::Running {
            return Ok(Verified::Failed { reason: self.explain_stop(context).await });
        }
        // The server refuses connections until it has reached the time.
        Ok(match connect(&SecretText::Plain(self.url()), None, call_deadline(context, READ_TIMEOUT)).await {
            Ok(_) => {
                let mut outputs = single_output("url", &self.url());
                outputs.insert(TAKEN.name.into(), self.time.to_string());
                Verified::Yes {
                    evidence: format!("{} has the data as of {}", self.directory().display(), self.time),
                    outputs,
                }
            }
            Err(failure) if failure.kind == FailureKind::Again => Verified::NotYet { evidence: failure.reason },
            Err(failure) => Verified::Failed { reason: failure.reason },
        })
    }

    async fn try_compensate(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let (server, owner) = self.observe_server(context).await?;
        if server == RestoredServer::Absent {
            return Ok(Applied::Accepted { evidence: format!("this machine has no {}", self.directory().display()) });
        }
        let permit = context.acquire_permit()?;
        permit.send(self.remove(context, owner)).await?;
        Ok(Applied::Accepted { evidence: format!("{} is deleted", self.directory().display()) })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
