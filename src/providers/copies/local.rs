//! `postgres.restore_copy` and `postgres.remove_copy`.
//!
//! One job restores the backup and then becomes the copy's server, so that it has a unit of its own, and goes on through a
//! restart of the daemon. The job ends with its run, and before the disk is full.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use super::archive;
use super::settings::{DIRECTORY, LATEST, PostgresRemoveCopy, PostgresRestoreCopy, TABLESPACES_DIRECTORY, TIME};
use crate::postgres::backup::base_backup::BaseBackup;
use crate::postgres::backup::copy_check::find_problem;
use crate::postgres::backup::local_copies::{CopyServer, LocalCopies, LocalCopy, TABLESPACES, owner_below};
use crate::postgres::backup::point_in_time::{FETCH_FROM_DIRECTORY, isolated_settings, socket_url};
use crate::postgres::backup::target_timeline::LiveHistory;
use crate::postgres::backup::tools::server_programs;
use crate::postgres::client::owner::Owner;
use crate::postgres::client::{Session, connect};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline, run_blocking, single_output};
use crate::sdk::action::progress::report;
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::config::SecretText;
use crate::sdk::failure::one_line;
use crate::sdk::host::disk::{RESERVE_BYTES, free_bytes};
use crate::sdk::host::jobs::directory::{Ending, JobState};
use crate::sdk::host::jobs::supervisor::Request;
use crate::sdk::host::jobs::{JobId, Jobs, log};
use crate::sdk::host::process::DEFAULT_PATH;
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::rejoin::room::size_on_disk;
use crate::sdk::retention::TAKEN;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ReadyContext, TryAction};
use model::execution::step::{COPY, DISPOSABLE};
use model::text::with_output;
use model::{Applied, Aspect, Finding, Observed, StepName, Verified, parse_time};

const SCRIPT: &str = include_str!("recover.sh");
/// The time for which a copy may outlast its step if no daemon ever ends it.
const MAX_LIFETIME: Duration = Duration::from_hours(72);
/// The time for which a restore waits for the room that another copy has.
const MAX_REMOVAL: Duration = Duration::from_mins(2);
const MAX_LOG_BYTES: u64 = 4 << 20;

/// The copy is thrown away, so it needs no durability. Its log gets no errors of statements, which may quote rows. The
/// unit of a job forbids compiling at run time.
const THROWAWAY_SETTINGS: &str = "fsync = off
full_page_writes = off
jit = off
dynamic_shared_memory_type = mmap
max_parallel_workers = 0
work_mem = 32MB
log_min_messages = log
log_min_error_statement = panic
log_error_verbosity = terse
log_checkpoints = off
";

/// The login for the copy is the first superuser, who is in every backup.
const SURVEY: &str = "SELECT pg_is_in_recovery() AS is_standby, current_database() AS database,
    coalesce((SELECT rolname FROM pg_roles WHERE oid = 10 AND rolcanlogin), session_user) AS login,
    (extract(epoch FROM clock_timestamp()) * 1e6)::bigint AS now_micros,
    current_setting('server_version_num')::int / 10000 AS major,
    (SELECT sum(pg_database_size(oid))::bigint FROM pg_database) AS bytes,
    (SELECT count(*) FROM pg_tablespace WHERE spcname !~ '^pg_') AS tablespaces";

/// What the live server says about itself.
#[derive(Deserialize)]
struct Survey {
    is_standby: bool,
    database: String,
    login: String,
    now_micros: i64,
    major: u32,
    bytes: u64,
    tablespaces: u64,
}

/// A restore whose preconditions are met.
struct Prepared {
    survey: Survey,
    time: Timestamp,
    owner: Owner,
    bin_directory: PathBuf,
    base_backup: Option<BaseBackup>,
}

#[derive(Clone)]
pub(super) struct RestoreCopy {
    pub(super) params: PostgresRestoreCopy,
    pub(super) clients: Arc<Clients>,
}

impl RestoreCopy {
    fn jobs(&self) -> Result<Arc<Jobs>, Failure> {
        self.clients.jobs().cloned().ok_or_else(|| Failure::refused("a copy needs the state directory of a daemon"))
    }

    async fn prepare(&self, live: &Session, deadline: Instant) -> Result<Prepared, Failure> {
        let survey: Option<Survey> = live.query_all(SURVEY, deadline).await?.pop();
        let survey = survey.ok_or_else(|| Failure::unknown("postgres: an answer without a row"))?;
        let action = self.clone();
        run_blocking(deadline, move || action.check_this_machine(survey)).await?
    }

    /// Blocking.
    fn check_this_machine(&self, survey: Survey) -> Result<Prepared, Failure> {
        let PostgresRestoreCopy { restore, directory, .. } = &self.params;
        let refuse = |reason: String| Err(Failure::refused(reason));
        let invalid = |error: jiff::Error| Failure::refused(error.to_string());
        let now = Timestamp::from_microsecond(survey.now_micros).map_err(invalid)?;
        let time = if self.params.time == LATEST { now } else { parse_time(&self.params.time).map_err(invalid)? };
        if time > now {
            return refuse(format!("{time} is in the future: the server's clock shows {now:.0}"));
        }
        // The tool would write them to the paths that they have in production.
        if survey.tablespaces > 0 && !restore.iter().any(|word| word.contains(TABLESPACES_DIRECTORY)) {
            return refuse(format!(
                "the server has tablespaces: use a `restore` command that maps them below {TABLESPACES_DIRECTORY}"
            ));
        }
        let access = rustix::fs::access(directory, rustix::fs::Access::WRITE_OK).map_err(std::io::Error::from);
        let owner = access.and_then(|()| owner_below(directory)).map_err(|error| {
            let remedy = "create it, and name it in `BindPaths=` of failoverd.service and failoverd-job@.service";
            let remedy = if error.raw_os_error().is_some() { format!("; {remedy}") } else { String::new() };
            Failure::refused(format!("no copy can be made in {}: {error}{remedy}", directory.display()))
        })?;
        let bin_directory = self.params.bin_directory.clone().or_else(|| server_programs(survey.major));
        let Some(bin_directory) = bin_directory.filter(|directory| directory.join("postgres").exists()) else {
            let major = survey.major;
            return refuse(format!(
                "this machine lacks the server of PostgreSQL {major}: install it, or set `bin_directory`"
            ));
        };
        let tool = restore.first().map(Path::new);
        if let Some(missing) = tool.into_iter().chain(self.params.wal_archive.as_deref()).find(|path| !path.exists()) {
            return refuse(format!("{} is missing", missing.display()));
        }
        let base_backup = self.params.base_backup.as_ref().map(|base| BaseBackup::choose(base, time)).transpose()?;
        Ok(Prepared { survey, time, owner, bin_directory, base_backup })
    }

    /// Returns the reason that a copy would not fit. Blocking.
    fn lack_of_room(&self, bytes: u64) -> Option<String> {
        let directory = &self.params.directory;
        let (free, needed) = (free_bytes(directory)?, bytes.saturating_add(RESERVE_BYTES));
        (free < needed).then(|| {
            let (shown, free, needed) = (directory.display(), free >> 20, needed >> 20);
            format!(
                "{shown} has {free} MiB free, and a copy needs about {needed} MiB: make room, or change `directory`"
            )
        })
    }

    /// Like [`Self::lack_of_room`]. A test that has given way to this run may still be removing its copy.
    async fn wait_for_room(&self, bytes: u64, deadline: Instant) -> Result<Option<String>, Failure> {
        let patience = Instant::now() + MAX_REMOVAL;
        loop {
            let (action, has_other) = (self.clone(), LocalCopies::of(&self.clients).has_any_in(&self.params.directory));
            let problem = run_blocking(deadline, move || action.lack_of_room(bytes)).await?;
            if problem.is_none() || !has_other || Instant::now() >= patience {
                return Ok(problem);
            }
            report("waiting until another copy is removed");
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    fn settings(&self, copy: &LocalCopy, time: Timestamp) -> String {
        let fetch = match (&self.params.restore_command, &self.params.wal_archive) {
            (Some(command), _) => {
                format!(
                    "restore_command = '{}'\n",
                    command.replace('\\', r"\\").replace('\'', "''").replace('\n', r"\n")
                )
            }
            (None, Some(_)) => FETCH_FROM_DIRECTORY.to_owned(),
            (None, None) => String::new(),
        };
        format!("{}{THROWAWAY_SETTINGS}{fetch}", isolated_settings(&copy.directory, time))
    }

    fn request(
        &self,
        context: &ActionContext,
        (copy, job): (&LocalCopy, &JobId),
        prepared: &Prepared,
        timeline: String,
    ) -> Result<Request, Failure> {
        let text = |path: Option<&PathBuf>| path.map(|path| path.display().to_string()).unwrap_or_default();
        let fill = |word: &String| {
            word.replace(DIRECTORY, &text(Some(&copy.data_directory())))
                .replace(TABLESPACES_DIRECTORY, &text(Some(&copy.directory.join("tablespaces"))))
                .replace(TIME, &prepared.time.strftime("%F %T%.6f+00").to_string())
        };
        let shell = ["/bin/sh", "-c", SCRIPT, "failoverd-copy"].map(str::to_owned);
        let mut env = BTreeMap::from([("PATH".to_owned(), DEFAULT_PATH.to_owned())]);
        for (name, value) in &self.params.env {
            env.insert(name.clone(), value.read().map_err(|error| Failure::refused(error.to_string()))?);
        }
        let backup = prepared.base_backup.as_ref();
        let own = [
            ("COPY", text(Some(&copy.directory))),
            ("BIN", text(Some(&prepared.bin_directory))),
            ("TIME", prepared.time.as_second().to_string()),
            ("TIMELINE", timeline),
            ("BASE_BACKUP", text(backup.map(|backup| &backup.directory))),
            ("DATA_TAR", text(backup.and_then(|backup| backup.data_tar.as_ref()))),
            ("WAL_TAR", text(backup.and_then(|backup| backup.wal_tar.as_ref()))),
            ("WAL_ARCHIVE", text(self.params.wal_archive.as_ref())),
        ];
        env.extend(own.map(|(name, value)| (name.to_owned(), value)));
        let secrets = self.params.env.iter().filter(|(_, value)| matches!(value, SecretText::Reference(_)));
        Ok(Request {
            job: self.jobs()?.directory(job),
            argv: shell.into_iter().chain(self.params.restore.iter().map(fill)).collect(),
            env,
            secrets: secrets.map(|(name, _)| name.clone()).collect(),
            directory: copy.directory.clone(),
            ids: rustix::process::geteuid().is_root().then(|| prepared.owner.ids()),
            stdin: None,
            output_limit: MAX_LOG_BYTES,
            time_limit: context.remaining().saturating_add(MAX_LIFETIME),
            guarded_disk: Some(copy.directory.clone()),
        })
    }

    async fn read_progress(&self, context: &ActionContext) -> Result<Progress, Failure> {
        let Some(copy) = find_copy(&self.clients, context, &context.step) else { return Ok(Progress::Absent) };
        let jobs = self.jobs()?;
        let progress = run_blocking(call_deadline(context, READ_TIMEOUT), move || Progress::read(&jobs, copy)).await?;
        progress.map_err(|error| Failure::retryable(format!("the state of the copy's job cannot be read: {error}")))
    }

    /// Checks a copy whose recovery has ended.
    async fn verify_data(&self, context: &ActionContext, copy: &LocalCopy) -> Result<Verified, Failure> {
        let CopyServer::Job { url, time, system_identifier, .. } = &copy.server else {
            return Err(Failure::refused("the copy is no job"));
        };
        let deadline = call_deadline(context, Duration::MAX);
        let session = connect(&SecretText::Plain(url.clone()), None, call_deadline(context, READ_TIMEOUT)).await?;
        if session.system_identifier(deadline).await? != *system_identifier {
            return Err(Failure::refused(
                "the backup is of another cluster than the live database, or older than its upgrade",
            ));
        }
        if let Some(reason) = find_problem(&session, self.params.check.as_deref(), deadline).await? {
            return Ok(Verified::Failed { reason });
        }
        let mut outputs = single_output("url", url);
        outputs.insert(TAKEN.name.into(), time.to_string());
        Ok(Verified::Yes { evidence: format!("{} has the data as of {time:.3}", copy.directory.display()), outputs })
    }
}

/// How far the job of a copy is.
enum Progress {
    /// This machine has no copy of the step.
    Absent,
    Restoring(String),
    Serving(LocalCopy),
    Failed(String),
    /// The job has ended without a result, as in a reboot.
    Lost,
}

impl Progress {
    fn read(jobs: &Jobs, copy: LocalCopy) -> std::io::Result<Self> {
        let (Some(id), CopyServer::Job { expected_bytes, .. }) = (copy.job(), &copy.server) else {
            return Ok(Self::Absent);
        };
        let job = jobs.directory(&id);
        let (state, tail) = (job.state()?, log::tail(&job.log_path()));
        // The eighth line is the state of the server.
        let lock_file = fs::read_to_string(copy.data_directory().join("postmaster.pid")).ok();
        Ok(match (state, lock_file) {
            (JobState::Running, Some(text)) if text.lines().nth(7).is_some_and(|line| line.trim() == "ready") => {
                Self::Serving(copy)
            }
            (JobState::Running, Some(_)) => {
                let file =
                    tail.iter().rev().find_map(|line| line.split_once("restored log file ")?.1.split('"').nth(1));
                Self::Restoring(format!(
                    "replaying the WAL{}",
                    file.map(|name| format!(": {name}")).unwrap_or_default()
                ))
            }
            (JobState::Running, None) => {
                let (done, expected) = (size_on_disk(&copy.directory) >> 20, expected_bytes >> 20);
                Self::Restoring(format!("restoring the base backup: {done} of about {expected} MiB"))
            }
            (JobState::Ended(result), _) => {
                let reason = match result.ending {
                    Ending::DiskFull => format!("the disk of {} was nearly full", copy.directory.display()),
                    _ => explain_failure(&tail),
                };
                let reason = format!("the restore has stopped: {reason} (output: {})", job.log_path().display());
                Self::Failed(with_output(&reason, &tail))
            }
            (JobState::Lost | JobState::Missing, _) => Self::Lost,
        })
    }
}

/// Returns the lines of a job's output that say why it has ended.
fn explain_failure(tail: &[String]) -> String {
    let is_noise = |line: &&String| line.contains("the database system is");
    let is_fatal = |line: &&String| line.contains("FATAL:") || line.contains("PANIC:");
    if let Some(line) = tail.iter().filter(|line| !is_noise(line)).find(is_fatal) {
        if line.contains(TABLESPACES) {
            return "a tablespace was created or dropped since the base backup: take a new one".to_owned();
        }
        if line.contains("is not a child of this server's history") {
            return "the base backup is of a history that the server has left, as after a recovery to an earlier time: take a new one"
                .to_owned();
        }
        let message = line.split_once("FATAL:").map_or(line.as_str(), |(_, message)| message);
        let is_short = message.contains("before configured recovery target");
        return one_line(&format!("{}{message}", if is_short { "the WAL archive ends too early:" } else { "" }));
    }
    // A tool that does not call it an error has said it last.
    let first_error = tail.iter().position(|line| line.contains("ERROR")).unwrap_or(usize::MAX);
    one_line(&tail[first_error.min(tail.len().saturating_sub(2))..].join(" "))
}

fn find_copy(clients: &Clients, context: &ActionContext, step: &StepName) -> Option<LocalCopy> {
    LocalCopies::of(clients).find(context.run.as_ref()?, step)
}

/// Removes the copy that `step` of this run has made.
async fn remove(clients: &Clients, context: &ActionContext, step: &StepName) -> ActionResult<Applied> {
    let Some(copy) = find_copy(clients, context, step) else {
        return Ok(Applied::Accepted { evidence: NO_COPY.to_owned() });
    };
    let (copies, shown) = (LocalCopies::of(clients), copy.directory.display().to_string());
    let permit = context.acquire_permit()?;
    let removed =
        permit.send(run_blocking(call_deadline(context, Duration::MAX), move || copies.remove(&copy))).await?;
    removed.map_err(|error| Failure::refused(format!("{shown} is left: {error}")))?;
    Ok(Applied::Accepted { evidence: format!("{shown} is removed") })
}

const NO_COPY: &str = "no copy is left on this machine";

impl TryAction for RestoreCopy {
    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let deadline = call_deadline(&ready.context, Duration::MAX);
        let prepared =
            async { self.prepare(&self.params.live.connect(&self.clients, deadline).await?, deadline).await };
        let bytes = match prepared.await {
            Ok(prepared) => prepared.survey.bytes,
            Err(failure) if failure.kind == FailureKind::Refused => {
                return Err(Finding::not_ready(&ready.subject, Aspect::Exists, failure.reason));
            }
            Err(failure) => return Err(finding_from_failure(&ready.subject, failure)),
        };
        let mut findings = vec![Finding::ready(&ready.subject, Aspect::Exists)];
        // The room that another copy takes is free again when that run ends.
        if !LocalCopies::of(&self.clients).has_any_in(&self.params.directory) {
            let action = self.clone();
            let problem = run_blocking(deadline, move || action.lack_of_room(bytes)).await;
            let problem = problem.map_err(|failure| finding_from_failure(&ready.subject, failure))?;
            findings.push(Finding::from_problem("room for a copy", Aspect::Capacity, problem));
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        Ok(match self.read_progress(context).await? {
            Progress::Absent => Observed::NotDone { evidence: NO_COPY.to_owned(), before: COPY.into() },
            // With the same `before`, an undo would take it that nothing is left.
            Progress::Lost => Observed::NotDone { evidence: "the restore was interrupted".into(), before: Value::Null },
            Progress::Restoring(evidence) => Observed::InProgress { evidence },
            Progress::Serving(_) => Observed::InProgress { evidence: "the copy runs".into() },
            Progress::Failed(reason) => Observed::Unsuccessful { reason, in_doubt: false },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let (jobs, deadline) = (self.jobs()?, call_deadline(context, Duration::MAX));
        let run = context.run.clone().ok_or_else(|| Failure::refused("a copy can be made only in a run"))?;
        remove(&self.clients, context, &context.step).await?;
        let live = self.params.live.connect(&self.clients, call_deadline(context, READ_TIMEOUT)).await?;
        let prepared = self.prepare(&live, deadline).await?;
        let Prepared { survey, time, owner, .. } = &prepared;
        if survey.is_standby {
            return Err(ActionError::refused("the live server is a standby, and cannot complete the archive"));
        }
        if let Some(problem) = self.wait_for_room(survey.bytes, deadline).await? {
            return Err(ActionError::refused(problem));
        }
        // An earlier time may be in the archive all the same, which the recovery finds out.
        if let Some(problem) = archive::flush(context, &live, deadline).await?.filter(|_| self.params.time == LATEST) {
            return Err(ActionError::refused(problem));
        }
        let history = LiveHistory::read(&live, deadline).await?;
        let timeline = match self.params.wal_archive.clone() {
            Some(archive) => run_blocking(deadline, move || history.newest_in(&archive).setting()).await?,
            None => history.timeline.to_string(),
        };

        let job = JobId { run: run.clone(), step: context.step.clone(), attempt: context.attempt };
        let tag = crate::sdk::hex::sha256_prefix(format!("{}/{}/{}", jobs.root().display(), job.step, job.attempt), 2);
        let directory = self.params.directory.join(format!("{run}.{tag}"));
        let server = CopyServer::Job {
            attempt: job.attempt,
            url: socket_url(&survey.login, &directory, &survey.database),
            time: *time,
            system_identifier: live.system_identifier(deadline).await?,
            expected_bytes: survey.bytes,
        };
        // Another daemon that shares the directory has runs of the same names.
        let marker = format!("{run}/{} of {}", job.step, Timestamp::now());
        let copy = LocalCopy { run, step: job.step.clone(), directory, marker, server };
        let request = self.request(context, (&copy, &job), &prepared, timeline)?;
        let (settings, owner, shown) = (self.settings(&copy, *time), *owner, copy.directory.display().to_string());
        let (copies, registry) = (LocalCopies::of(&self.clients), Arc::clone(&jobs));
        let create = move || {
            copies.record(&copy)?;
            copy.create(&[("postgresql.conf", &settings), ("pg_hba.conf", "local all all trust\n")], owner)?;
            registry.create(&job)
        };
        let permit = context.acquire_permit()?;
        let created = permit.send(run_blocking(call_deadline(context, WRITE_TIMEOUT), create)).await?;
        created.map_err(|error| Failure::refused(format!("cannot create {shown}: {error}")))?;
        let permit = context.acquire_permit()?;
        jobs.start(permit, &request, call_deadline(context, WRITE_TIMEOUT)).await?;
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        Ok(Applied::Accepted { evidence: format!("restoring into {shown} on {host}") })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.read_progress(context).await? {
            Progress::Absent | Progress::Lost => Verified::Lost { reason: "the restore was interrupted".into() },
            Progress::Restoring(evidence) => Verified::NotYet { evidence },
            Progress::Failed(reason) => Verified::Failed { reason },
            Progress::Serving(copy) => match self.verify_data(context, &copy).await {
                Err(failure) if !matches!(failure.kind, FailureKind::Again | FailureKind::Unknown) => {
                    Verified::Failed { reason: failure.reason }
                }
                verified => verified?,
            },
        })
    }

    async fn try_compensate(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        remove(&self.clients, context, &context.step).await
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}

pub(super) struct RemoveCopy {
    pub(super) params: PostgresRemoveCopy,
    pub(super) clients: Arc<Clients>,
}

impl RemoveCopy {
    fn step(&self) -> StepName {
        self.params.of.as_str().into()
    }
}

impl TryAction for RemoveCopy {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        Ok(match find_copy(&self.clients, context, &self.step()) {
            Some(copy) => Observed::NotDone {
                evidence: format!("{} exists", copy.directory.display()),
                before: DISPOSABLE.into(),
            },
            None => Observed::Done { evidence: NO_COPY.to_owned() },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        remove(&self.clients, context, &self.step()).await
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(crate::sdk::action::phases::as_verified(self.try_observe(context).await?))
    }

    async fn try_compensate(&self, _context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        Ok(Applied::Accepted { evidence: "the copy stays removed".into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_is_explained_by_its_cause_and_not_by_the_last_line() {
        let explain =
            |lines: &[&str]| explain_failure(&lines.iter().map(|line| (*line).to_owned()).collect::<Vec<_>>());
        let short = ["[7] FATAL:  recovery ended before configured recovery target was reached", "LOG:  shut down"];
        assert!(explain(&short).starts_with("the WAL archive ends too early: recovery ended"));
        let tool = ["INFO: begin", "ERROR: [075]: no backup set found", "INFO: end", "ERROR: pgbackrest ended with 75"];
        assert!(explain(&tool).starts_with("ERROR: [075]: no backup set found"));
        assert!(
            explain(&["FATAL:  requested timeline 2 is not a child of this server's history"])
                .ends_with("take a new one")
        );
        assert_eq!(explain(&[]), "");
    }
}
