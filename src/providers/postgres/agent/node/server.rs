//! Observes, starts, stops and fences the local server.
//!
//! The start guard is a `standby.signal` in the data directory of a running primary. PostgreSQL reads that file only
//! at startup, so the server comes back read-only, whoever starts it and whether or not the agent runs. The file's
//! content distinguishes it from that of a real standby.
//! <https://www.postgresql.org/docs/current/warm-standby.html#STANDBY-SERVER-OPERATION>

use std::ffi::OsString;
use std::fs;
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::settings::AgentSettings;
use super::supervisor::Supervisor;
use crate::postgres::actions::fence::Fence;
use crate::postgres::agent::protocol::ServerState;
use crate::postgres::client::owner::Owner;
use crate::postgres::client::programs::{ProcessOutput, Program, Target};
use crate::postgres::client::{Session, connect};
use crate::postgres::configuration::files::{Files, format_line};
use crate::postgres::configuration::recovery::{self, Limits};
use crate::postgres::configuration::{AUTO_CONF, Configuration, lines};
use crate::postgres::follow::data_dir::{DataDir, ServerProcess, io_failure};
use crate::postgres::follow::disks::remove_tree;
use crate::postgres::follow::{START_LOG, start_program};
use crate::postgres::replication::held::GUARD_TEXT;
use crate::postgres::settings::PostgresFence;
use crate::sdk::clients::Failure;
use crate::sdk::host::private_file;
use crate::sdk::sync::lock;
use crate::sdk::traits::{ActionContext, ActionError, Authority, Denied, TryAction};
use model::{Applied, Epoch, Verified};

/// The part of the log in which the reason for a failed start is looked for.
const MAX_LOG_BYTES: u64 = 1 << 20;
/// Keeps a checkpoint from recycling the WAL that a rejoin counts and rewinds. The odd value identifies the line.
const ALL_WAL: &str = "1048575MB";

/// Timeout of a query, and of each answer in a login to a peer.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// Time allowed for a fence by SQL, after which the server is stopped.
const FENCE_TIMEOUT: Duration = Duration::from_secs(3);
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// `pg_ctl` looks only every 100 ms whether the server has stopped or started, and writes pause meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Permits every change. The agent checks the epoch once, when it accepts a request.
struct Admitted;

impl Authority for Admitted {
    fn permit(&self, _epoch: Epoch) -> Result<(), Denied> {
        Ok(())
    }
}

/// Returns the context in which the agent runs an action on its own server.
pub(super) fn action_context(epoch: u64, timeout: Duration) -> ActionContext {
    let (deadline, authority) = (Instant::now() + timeout, Arc::new(Admitted));
    ActionContext { run: None, step: "agent".into(), epoch: Epoch(epoch), attempt: 1, deadline, authority }
}

pub(super) fn to_failure(error: ActionError) -> Failure {
    error.into_failure().unwrap_or_else(|denied| Failure::refused(denied.to_string()))
}

/// How a server was made to refuse writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fenced {
    /// It was stopped or in recovery already.
    Fully,
    /// It still runs as a primary.
    BySql,
    /// It was running, and is stopped.
    ByStop,
}

/// The local server.
pub(super) struct LocalServer {
    pub(super) settings: AgentSettings,
    pub(super) data_dir: DataDir,
    supervisor: Supervisor,
    /// The limits that the start guard needs.
    limits: Mutex<Limits>,
    /// Held while `postgresql.auto.conf` is read and written again.
    editing: Mutex<()>,
}

impl LocalServer {
    pub(super) fn new(settings: AgentSettings, limits: Limits) -> Self {
        let supervisor = Supervisor::new(settings.config_directory.as_deref());
        let data_dir = DataDir::new(&settings.data_directory);
        Self { data_dir, supervisor, settings, limits: Mutex::new(limits), editing: Mutex::default() }
    }

    pub(super) fn limits(&self) -> Limits {
        lock(&self.limits).clone()
    }

    pub(super) fn set_limits(&self, limits: Limits) {
        *lock(&self.limits) = limits;
    }

    pub(super) fn files(&self) -> Files<'_> {
        Files { data_directory: self.data_dir.path(), config_directory: self.settings.config_directory.as_deref() }
    }

    /// True if the owner has asked for a recovery from a backup.
    pub(super) fn is_being_restored(&self) -> bool {
        self.file("recovery.signal").exists()
    }

    /// Returns the postmaster's status, such as `ready` or `stopping`, from the eighth line of its PID file.
    /// <https://www.postgresql.org/docs/current/storage-file-layout.html>
    pub(super) fn status(&self) -> Option<String> {
        Some(fs::read_to_string(self.file("postmaster.pid")).ok()?.lines().nth(7)?.trim().to_owned())
    }

    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.data_dir.path().join(name)
    }

    /// Returns the user and group of the data directory, or of its parent if it is missing.
    pub(super) fn owner(&self) -> Result<Owner, Failure> {
        let path = self.data_dir.path();
        let metadata = fs::metadata(path).or_else(|_| fs::metadata(path.parent().unwrap_or(path)));
        metadata.map(|metadata| Owner::of(&metadata)).map_err(|error| io_failure("read", path, &error))
    }

    pub(super) fn is_running(&self) -> bool {
        self.postmaster().is_some()
    }

    pub(super) fn postmaster(&self) -> Option<i32> {
        match self.data_dir.process() {
            ServerProcess::Primary { pid } | ServerProcess::Standby { pid } => Some(pid),
            ServerProcess::None => None,
        }
    }

    /// Returns the systemd unit through which the server is started and stopped.
    fn unit(&self) -> Option<String> {
        self.supervisor.unit().filter(|_| self.settings.start.is_empty())
    }

    /// Returns that unit if the server runs outside of it.
    pub(super) fn bypassed_unit(&self) -> Option<String> {
        self.unit().and(self.supervisor.bypassed_unit(self.postmaster()?))
    }

    /// Returns the state of the server. `session` is used if it still works, and is replaced otherwise.
    pub(super) async fn observe(&self, session: &mut Option<Session>) -> ServerState {
        let Some(postmaster) = self.postmaster() else {
            *session = None;
            return ServerState::Stopped;
        };
        let deadline = Instant::now() + QUERY_TIMEOUT;
        if let Some(open) = session.take()
            && let Ok(state) = self.query_state(&open, deadline).await
        {
            *session = Some(open);
            return state;
        }
        self.supervisor.learn(postmaster);
        let query = async {
            let open = connect(&self.settings.url, None, deadline).await?;
            self.query_state(session.insert(open), deadline).await
        };
        query.await.unwrap_or_else(|failure| ServerState::Unresponsive { reason: failure.reason })
    }

    async fn query_state(&self, session: &Session, deadline: Instant) -> Result<ServerState, Failure> {
        let sql = "SELECT pg_is_in_recovery()::text, current_setting('default_transaction_read_only'), \
                   coalesce(sender_host, ''), coalesce(sender_port::text, ''), \
                   (current_setting('primary_conninfo') = '')::text \
                   FROM (SELECT) always LEFT JOIN pg_stat_wal_receiver ON status = 'streaming'";
        let row: Vec<String> = session.query_row(sql, deadline).await?.into_iter().flatten().collect();
        let [in_recovery, read_only, host, port, has_no_source] = row.as_slice() else {
            return Err(Failure::unknown("postgres: the server's state is incomplete"));
        };
        Ok(if in_recovery != "true" {
            ServerState::Primary { read_only: read_only == "on" }
        } else if self.is_guarded() && has_no_source == "true" {
            ServerState::Held
        } else {
            let is_source = |url| Target::read(url).is_ok_and(|target| target.is_at(host, port));
            let source = self.settings.peers.iter().find(|(_, url)| is_source(url));
            ServerState::Standby { source: source.map(|(region, _)| region.clone()) }
        })
    }

    /// True if `standby.signal` is the start guard.
    pub(super) fn is_guarded(&self) -> bool {
        fs::read(self.file("standby.signal")).is_ok_and(|content| content == GUARD_TEXT.as_bytes())
    }

    /// Writes the start guard, unless the directory holds no cluster or has a `standby.signal`.
    pub(super) fn guard(&self) -> Result<(), Failure> {
        if !self.file("PG_VERSION").exists() || self.data_dir.has_standby_signal() {
            return Ok(());
        }
        let is_being_restored = self.is_being_restored();
        self.edit(|configuration| {
            if is_being_restored {
                recovery::follow_nobody(configuration);
            } else {
                recovery::prepare_hold(configuration, &self.limits());
            }
        })?;
        self.append("standby.signal", GUARD_TEXT)
    }

    pub(super) fn remove_signal(&self) -> Result<(), Failure> {
        let signal = self.file("standby.signal");
        remove_tree(&signal).map_err(|error| io_failure("remove", &signal, &error))
    }

    /// Edits our lines as `ALTER SYSTEM` does, whether or not the server runs.
    pub(super) fn edit(&self, change: impl FnOnce(&mut Configuration)) -> Result<Configuration, Failure> {
        let _editing = lock(&self.editing);
        self.files().edit(change).map_err(|error| io_failure("write", &self.file(AUTO_CONF), &error))
    }

    /// Adds or removes the line that keeps all WAL. It follows any other line of that setting, and displaces none.
    fn set_keeping_wal(&self, is_keeping: bool) -> Result<(), Failure> {
        let (_editing, own) = (lock(&self.editing), format_line(lines::WAL_KEEP_SIZE.name(), ALL_WAL).into_bytes());
        let rewritten = self.files().rewrite(|lines| {
            lines.retain(|line| *line != own);
            if is_keeping {
                lines.push(own);
            }
        });
        rewritten.map_err(|error| io_failure("write", &self.file(AUTO_CONF), &error))
    }

    async fn reload(&self) -> Result<(), Failure> {
        if self.is_running() {
            self.run_tool("pg_ctl", &["reload", "-D"], FENCE_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Turns the hold of a server that is stopped or in recovery into a fence, which the daemon can tell apart.
    pub(super) async fn mark_fenced(&self) -> Result<(), Failure> {
        if self.file("PG_VERSION").exists() {
            self.edit(|configuration| configuration.set(lines::READ_ONLY, "on"))?;
        }
        self.reload().await
    }

    /// Keeps all WAL until [`Self::release_wal`].
    pub(super) async fn keep_wal(&self) -> Result<(), Failure> {
        self.set_keeping_wal(true)?;
        self.reload().await
    }

    pub(super) fn release_wal(&self) {
        if let Err(failure) = self.set_keeping_wal(false) {
            tracing::error!("wal_keep_size stays raised: {failure}");
        }
    }

    pub(super) async fn query(&self, sql: &str, timeout: Duration) -> Result<Option<String>, Failure> {
        let deadline = Instant::now() + timeout;
        let result = connect(&self.settings.url, None, deadline).await?.query(sql, deadline).await?;
        Ok(result.first.into_iter().flatten().flatten().next())
    }

    /// Returns the WAL file that a standby replays, from a process title. It refuses connections until it is consistent.
    pub(super) fn replayed_segment(&self) -> Option<String> {
        let ServerProcess::Standby { pid } = self.data_dir.process() else { return None };
        children(pid).into_iter().find_map(|child| {
            let title = fs::read_to_string(format!("/proc/{child}/cmdline")).ok()?;
            Some(title.split_once("startup recovering ")?.1.get(..24)?.to_owned())
        })
    }

    /// Ends the programs of a job whose agent was killed. They would write into the files of the next job.
    pub(super) async fn end_orphans(&self, partial_save: &Path) -> Result<(), Failure> {
        let bin = &self.settings.bin_directory;
        let programs = [
            (bin.join("pg_basebackup"), self.data_dir.new_path()),
            (bin.join("pg_rewind"), self.data_dir.path().to_owned()),
            (PathBuf::from("/bin/cp"), partial_save.to_owned()),
        ];
        let orphan = |entry: fs::DirEntry| {
            let command = fs::read_to_string(entry.path().join("cmdline")).ok()?;
            let words: Vec<&Path> = command.split('\0').map(Path::new).collect();
            let (_, target) = programs.iter().find(|(program, _)| words.first() == Some(&program.as_path()))?;
            if !words.iter().any(|word| word.starts_with(target)) {
                return None;
            }
            Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)
        };
        let deadline = Instant::now() + FENCE_TIMEOUT;
        loop {
            let Some(pid) = fs::read_dir("/proc").into_iter().flatten().flatten().find_map(orphan) else {
                return Ok(());
            };
            if Instant::now() >= deadline {
                return Err(Failure::retryable("a program of an earlier rejoin cannot be ended"));
            }
            let _gone = kill_process(pid, Signal::KILL);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn stop_keeping_wal(&self) -> Result<(), Failure> {
        // A full disk must not keep the server running.
        let _best_effort = self.keep_wal().await;
        let stopped = self.stop(FENCE_TIMEOUT).await;
        self.release_wal();
        stopped
    }

    /// Restarts a primary in recovery, where no client can write. It still serves reads and its WAL.
    pub(super) async fn restart_held(&self) -> Result<(), Failure> {
        self.stop_keeping_wal().await.and(self.guard())?;
        self.start_held().await
    }

    /// Restarts a held primary as what it was. A promotion would begin a new timeline, and a peer that was promoted
    /// unnoticed has one with the same number.
    pub(super) async fn restart_as_primary(&self) -> Result<(), Failure> {
        self.stop_keeping_wal().await?;
        let removed = self.remove_signal();
        let started = self.start_held().await;
        removed.and(started).and(self.guard())
    }

    /// Starts a former primary. Its fence can be lifted only if it runs, so a `start` command that fails is not the end.
    pub(super) async fn start_held(&self) -> Result<(), Failure> {
        match self.start().await {
            Err(failure) if !self.settings.start.is_empty() && !self.is_running() => {
                tracing::warn!("starting the server with pg_ctl, because `postgres.start` has failed: {failure}");
                self.start_with(&[]).await
            }
            result => result,
        }
    }

    /// Completes a fence by SQL with a restart in recovery.
    pub(super) async fn complete_fence(&self) -> Result<(), Failure> {
        // The shutdown gets little time, because it also waits for standbys that may be gone.
        if self.keep_wal().await.is_ok() {
            let _best_effort = self.query("CHECKPOINT", START_TIMEOUT / 2).await;
        }
        if self.observe(&mut None).await == (ServerState::Primary { read_only: false }) {
            // A promotion has lifted the fence meanwhile.
            self.release_wal();
            return self.reload().await;
        }
        self.restart_held().await
    }

    /// Appends to a file in the data directory, and syncs it to disk.
    pub(super) fn append(&self, name: &str, text: &str) -> Result<(), Failure> {
        let (path, Owner { user, group }) = (self.file(name), self.owner()?);
        let write = || -> io::Result<()> {
            let mut file = fs::OpenOptions::new().append(true).create(true).open(&path)?;
            std::os::unix::fs::fchown(&file, Some(user), Some(group))?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::File::open(self.data_dir.path())?.sync_all()
        };
        write().map_err(|error| io_failure("write", &path, &error))
    }

    /// Returns the highest epoch that an action has stored on the server.
    pub(super) fn stored_epoch(&self) -> u64 {
        let settings = fs::read(self.file(AUTO_CONF)).unwrap_or_default();
        let epoch = |line: &str| line.strip_prefix(lines::EPOCH.name())?.split([' ', '=']).next()?.parse().ok();
        String::from_utf8_lossy(&settings).lines().filter_map(epoch).max().unwrap_or_default()
    }

    /// Runs a program as the owner of the data directory.
    pub(super) async fn run(
        &self,
        path: PathBuf,
        arguments: Vec<OsString>,
        timeout: Duration,
    ) -> Result<ProcessOutput, Failure> {
        let program = Program { path, arguments, environment: Vec::new(), owner: Some(self.owner()?.ids()) };
        program.output(Instant::now() + timeout, None).await
    }

    /// Runs one of PostgreSQL's programs, with the data directory as its last argument.
    pub(super) async fn run_tool(
        &self,
        name: &str,
        options: &[&str],
        timeout: Duration,
    ) -> Result<ProcessOutput, Failure> {
        let arguments = options.iter().map(OsString::from).chain([self.data_dir.path().into()]).collect();
        self.run(self.settings.bin_directory.join(name), arguments, timeout).await
    }

    /// Returns the value of a setting in the configuration files, whether or not the server runs.
    pub(super) async fn setting(&self, name: &str) -> Option<String> {
        let directory = self.settings.config_directory.as_deref().unwrap_or(self.data_dir.path());
        let arguments = vec!["-C".into(), name.into(), "-D".into(), directory.into()];
        let process = self.run(self.settings.bin_directory.join("postgres"), arguments, START_TIMEOUT).await.ok()?;
        process.well.then(|| process.output.trim().to_owned())
    }

    /// True if this installation knows the setting and takes the value. A locale may be missing, for example.
    ///
    /// The value may be a secret, and every user of the machine can read a command line. So it goes into a private file.
    pub(super) async fn accepts_setting(&self, name: &str, value: &str) -> Result<bool, Failure> {
        let (path, owner) = (self.data_dir.path().with_added_extension("failoverd-setting"), self.owner()?);
        let written =
            private_file::replace(&path, format_line(name, value).as_bytes()).and_then(|()| owner.chown(&path));
        written.map_err(|error| io_failure("write", &path, &error))?;
        let mut option = OsString::from("config_file=");
        option.push(&path);
        let arguments = vec!["-C".into(), "port".into(), "-c".into(), option, "-D".into(), self.data_dir.path().into()];
        let process = self.run(self.settings.bin_directory.join("postgres"), arguments, START_TIMEOUT).await;
        fs::remove_file(&path).map_err(|error| io_failure("remove", &path, &error))?;
        Ok(process?.well)
    }

    /// Returns a program that runs one of the owner's commands in the data directory, as the server does. The command may
    /// hold a secret, so it is passed in the environment.
    pub(super) fn owners_command(&self, command: String) -> Result<Program, Failure> {
        let script = r#"cd "$0" || exit; command=$FAILOVERD_COMMAND; unset FAILOVERD_COMMAND; eval "$command""#;
        Ok(Program {
            path: "/bin/sh".into(),
            arguments: vec!["-c".into(), script.into(), self.data_dir.path().into()],
            environment: vec![("FAILOVERD_COMMAND", command)],
            owner: Some(self.owner()?.ids()),
        })
    }

    pub(super) async fn start(&self) -> Result<(), Failure> {
        // PostgreSQL takes a killed server for running until its parent has reaped it.
        let (pid_file, deadline) =
            (fs::read_to_string(self.file("postmaster.pid")).unwrap_or_default(), Instant::now() + FENCE_TIMEOUT * 2);
        let is_zombie = |pid| fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| stat.contains(") Z "));
        while pid_file.lines().next().is_some_and(is_zombie) && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        if let Some(unit) = self.unit() {
            match self.start_unit(&unit).await {
                Err(failure) if !self.is_running() => tracing::warn!("starting the server with pg_ctl: {failure}"),
                result => return result,
            }
        }
        self.start_with(&self.settings.start).await
    }

    async fn start_unit(&self, unit: &str) -> Result<(), Failure> {
        // Debian's unit watches a server that answers for two more seconds, which would lengthen a pause in writes.
        tokio::select! {
            biased;
            started = self.supervisor.request("start", unit) => started?,
            () = self.wait_until_ready() => {}
        }
        if self.is_running() { Ok(()) } else { Err(Failure::unknown(format!("{unit} has started no server"))) }
    }

    async fn start_with(&self, command: &[String]) -> Result<(), Failure> {
        let settings = &self.settings;
        let pg_ctl = settings.bin_directory.join("pg_ctl");
        let config_directory = settings.config_directory.as_deref();
        let program =
            start_program(command, pg_ctl, self.data_dir.path(), config_directory, self.owner()?, START_TIMEOUT);
        let log_length = fs::metadata(self.file(START_LOG)).map_or(0, |log| log.len());
        // It runs to its end, also if the server is ready earlier.
        let output = tokio::spawn(program.output(Instant::now() + START_TIMEOUT * 2, None));
        let process = tokio::select! {
            process = output => process.map_err(|error| Failure::unknown(error.to_string()))??,
            () = self.wait_until_ready(), if command.is_empty() => return Ok(()),
        };
        if process.well {
            return Ok(());
        }
        Err(Failure::unknown(match self.logged_failure(log_length) {
            Some(line) => format!("the server's log says: {line}"),
            None => process.describe(),
        }))
    }

    /// Returns why the server has not started, from what it has logged beyond `start`. `pg_ctl` only points to the log.
    fn logged_failure(&self, start: u64) -> Option<String> {
        let (mut log, mut bytes) = (fs::File::open(self.file(START_LOG)).ok()?, Vec::new());
        log.seek(io::SeekFrom::Start(start)).ok()?;
        log.take(MAX_LOG_BYTES).read_to_end(&mut bytes).ok()?;
        let text = String::from_utf8_lossy(&bytes);
        let is_client = |line: &str| line.contains("the database system is");
        let mut lines =
            text.lines().skip_while(|line| !(line.contains("FATAL:") || line.contains("PANIC:")) || is_client(line));
        let failure = lines.next()?;
        let detail = lines.next().and_then(|line| Some(&line[line.find("DETAIL:")?..])).unwrap_or_default();
        Some(format!("{} {detail}", &failure[failure.find("FATAL:").unwrap_or(0)..]))
    }

    /// Waits until the server accepts connections.
    async fn wait_until_ready(&self) {
        while !(self.is_running() && self.status().as_deref() == Some("ready")) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Stops the server: cleanly if that is done within `patience`, else without a checkpoint, else by SIGKILL.
    pub(super) async fn stop(&self, patience: Duration) -> Result<(), Failure> {
        // systemd must know that the stop is intended, or it may restart the server. It sets no time limit of ours.
        if let Some(unit) = self.unit()
            && let Ok(Err(failure)) =
                tokio::time::timeout(patience.max(QUERY_TIMEOUT), self.supervisor.request("stop", &unit)).await
        {
            tracing::warn!("{failure}");
        }
        for (mode, timeout) in [("fast", patience), ("immediate", QUERY_TIMEOUT)] {
            if self.is_running() && !timeout.is_zero() {
                let deadline = Instant::now() + timeout;
                let signalled = self.run_tool("pg_ctl", &["stop", "-W", "-m", mode, "-D"], timeout).await;
                while signalled.as_ref().is_ok_and(|process| process.well)
                    && self.is_running()
                    && Instant::now() < deadline
                {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            }
        }
        let deadline = Instant::now() + FENCE_TIMEOUT;
        while let Some(pid) = self.postmaster() {
            if Instant::now() >= deadline {
                return Err(Failure::unknown(format!("the server (process {pid}) cannot be stopped")));
            }
            kill_server(pid, self.data_dir.path());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    fn sql_fence(&self) -> Fence {
        let url = self.settings.url.clone();
        Fence::new(PostgresFence { url, system_identifier: None, ca_file: None, allow_standby: true, agent: None })
    }

    /// Makes the server refuse writes, now and after a restart. One that cannot be fenced by SQL is stopped.
    pub(super) async fn fence(&self, epoch: u64) -> Result<Fenced, Failure> {
        let state = self.observe(&mut None).await;
        // A full disk must not keep the running server from being fenced.
        let guarded = if matches!(state, ServerState::Standby { .. }) { Ok(()) } else { self.guard() };
        let fenced = match state {
            ServerState::Primary { .. } => {
                let Err(failure) = self.fence_by_sql(epoch).await else { return guarded.map(|()| Fenced::BySql) };
                tracing::warn!("stopping the server, because it cannot be made read-only: {failure}");
                self.stop_keeping_wal().await?;
                Fenced::ByStop
            }
            ServerState::Unresponsive { reason } => {
                tracing::warn!("stopping the server, because it does not answer: {reason}");
                // It may only be busy, and have commits that are not flushed yet.
                self.stop_keeping_wal().await?;
                Fenced::ByStop
            }
            ServerState::Stopped | ServerState::Held | ServerState::Standby { .. } => Fenced::Fully,
        };
        guarded?;
        if self.is_guarded() {
            self.edit(|configuration| configuration.set_epoch(epoch, "agent"))?;
            self.mark_fenced().await?;
        }
        Ok(fenced)
    }

    /// Undoes a fence.
    pub(super) async fn unfence(&self, epoch: u64) -> Result<(), Failure> {
        if !self.is_running() {
            self.start_held().await?;
        }
        self.lift_read_only(epoch).await
    }

    async fn fence_by_sql(&self, epoch: u64) -> Result<(), Failure> {
        let (fence, context) = (self.sql_fence(), action_context(epoch, FENCE_TIMEOUT));
        if let Applied::Unknown { reason } = fence.try_apply(&context, &Value::Null).await.map_err(to_failure)? {
            return Err(Failure::unknown(reason));
        }
        // The loop ends with an error at the context's deadline.
        while !matches!(fence.try_verify(&context).await.map_err(to_failure)?, Verified::Yes { .. }) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Removes the setting of a fence by SQL.
    pub(super) async fn lift_read_only(&self, epoch: u64) -> Result<(), Failure> {
        let context = action_context(epoch, FENCE_TIMEOUT);
        self.sql_fence().try_compensate(&context, &Value::Null).await.map(drop).map_err(to_failure)
    }
}

/// Kills a postmaster and its children, unless it works in another directory: a stale PID file may name the server of
/// another cluster.
fn kill_server(postmaster: i32, data_directory: &Path) {
    let directory = fs::canonicalize(format!("/proc/{postmaster}/cwd")).ok();
    if directory.is_none() || directory != fs::canonicalize(data_directory).ok() {
        return;
    }
    for pid in std::iter::once(postmaster).chain(children(postmaster)).filter(|pid| *pid > 1).filter_map(Pid::from_raw)
    {
        let _gone = kill_process(pid, Signal::KILL);
    }
}

fn children(postmaster: i32) -> Vec<i32> {
    let child = |entry: fs::DirEntry| {
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        let parent: i32 = stat.rsplit_once(") ")?.1.split(' ').nth(1)?.parse().ok()?;
        if parent == postmaster { entry.file_name().to_str()?.parse().ok() } else { None }
    };
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(child).collect()
}
