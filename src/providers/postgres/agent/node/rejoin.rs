//! The job that makes the local server a standby: stop it, save what only it has, rewind or copy it, and start it.
//!
//! Until the copy of the stranded writes is on disk, no data is changed. A job that follows an interrupted rewind makes
//! a new copy, since a partly rewound directory cannot be trusted. A finished rewind or copy is not repeated.
//!
//! The job outlives its run, and a failover may promote the server for as long as that is up. So the job reads both servers
//! again after each wait, and gives up if their roles have changed.

use std::fs;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::server::{LocalServer, QUERY_TIMEOUT, action_context, to_failure};
use super::source::Source;
use super::state::StateFile;
use super::stranded::{self, Surplus};
use super::twins::Sample;
use super::wal::{self, ControlData, Span};
use super::{archive, checks, first_standby, own_lines, progress, slots, stored_address};
use crate::postgres::agent::protocol::{FenceState, JobState, NOTE_SEPARATOR, ServerState};
use crate::postgres::client::connect;
use crate::postgres::client::programs::Target;
use crate::postgres::configuration::{AUTO_CONF, lines, recovery};
use crate::postgres::data_settings::{OnDiverged, PostgresFollow};
use crate::postgres::follow::config_backup::ConfigBackup;
use crate::postgres::follow::data_dir::{DirState, io_failure, run_blocking};
use crate::postgres::follow::{Follow, disks};
use crate::postgres::replication::receiver::{HAS_RECEIVED_MESSAGE, may_be_refused};
use crate::postgres::survey;
use crate::sdk::action::phases::READ_TIMEOUT;
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::config::SecretText;
use crate::sdk::rejoin::receipt::{Proof, Receipt};
use crate::sdk::rejoin::steps::{Comparison, OldData, Replacement, replace};
use crate::sdk::sync::lock;
use crate::sdk::traits::{ActionContext, ActionResult};

const JOB_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3600);
/// Time allowed for a clean shutdown.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
/// Time after which a standby that neither streams nor replays is given up.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Time that a running standby gets to resume by itself. It retries every 5 s by default.
const RESUME_TIMEOUT: Duration = Duration::from_secs(6);

/// The way in which the data directory is brought in line with the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    /// It is a standby that has not diverged, and only needs the new address.
    Repoint,
    Rewind,
    Copy,
}

/// The result of one [`Method`].
enum Attempt {
    Streams,
    /// The data cannot follow the primary.
    Unusable(Failure),
}

/// What a data directory is that may be replaced.
#[derive(PartialEq, Eq)]
enum Identity {
    /// Another cluster than the primary's, which is proved to be empty.
    NewCluster,
    MayHaveData,
}

struct Rejoin<'a> {
    server: &'a LocalServer,
    state: &'a StateFile,
    url: &'a SecretText,
    discard: bool,
    context: ActionContext,
    /// What the owner must know once the job is done.
    notes: Mutex<Vec<String>>,
}

/// Runs the job that `state` has begun, and stores its result there.
pub(super) async fn run(server: &LocalServer, state: &StateFile, url: &SecretText, discard: bool) {
    let context = action_context(state.get().epoch, JOB_TIMEOUT);
    let result = Rejoin { server, state, url, discard, context, notes: Mutex::default() }.run().await;
    let ended = match result {
        Ok(evidence) => {
            tracing::info!("the server is a standby: {evidence}");
            state.update(|state| {
                (state.fence, state.is_dirty, state.is_new_copy) = (None, false, false);
                state.slots.clear();
            });
            JobState::Done { evidence }
        }
        Err(failure) => {
            tracing::error!("the rejoin failed: {failure}");
            // The daemon decides whether to try again, and when.
            let is_transient = matches!(failure.kind, FailureKind::Again | FailureKind::Unknown);
            JobState::Failed { reason: failure.reason, is_transient }
        }
    };
    state.update(|state| state.set_job_state(ended));
}

impl Rejoin<'_> {
    fn report(&self, activity: &str) {
        tracing::info!("{activity}");
        self.state.update(|state| state.set_job_state(JobState::Running { activity: activity.to_owned() }));
    }

    /// Reports `activity` with the bytes that `work` has written below `path`.
    async fn with_progress<T>(&self, activity: &str, path: PathBuf, work: impl Future<Output = T>) -> T {
        self.report(activity);
        progress::track(self.state, activity, path, 0, work).await
    }

    async fn run(&self) -> Result<String, Failure> {
        let was_standby = matches!(self.server.observe(&mut None).await, ServerState::Standby { .. });
        self.server.end_orphans(&stranded::partial_path(self.server)).await?;
        // An interrupted job may have left the settings of the source, or none.
        self.restore_settings().await?;
        let result = self.rejoin(was_standby).await;
        if result.is_err() && !self.server.is_running() {
            // Leave a server that starts read-only, with its own settings.
            self.restore_settings().await?;
            self.server.guard()?;
            if was_standby
                && !self.state.get().is_dirty
                && let Err(failure) = self.server.start_held().await
            {
                tracing::error!("the standby stays stopped: {failure}");
            }
        }
        result
    }

    async fn restore_settings(&self) -> Result<(), Failure> {
        if !self.server.file(AUTO_CONF).exists() {
            return Ok(());
        }
        ConfigBackup::new(self.server.data_dir.path())
            .restore(&self.context, self.server.owner()?)
            .await
            .map_err(to_failure)
    }

    async fn rejoin(&self, is_standby: bool) -> Result<String, Failure> {
        let position = if is_standby { self.standby_position().await } else { self.held_position().await };
        // Read after the standby, so that one that follows cannot be ahead.
        let source = Source::fetch(self.url, self.server).await?;
        checks::try_replication(self.server, self.url, READ_TIMEOUT).await?;
        let mut is_new = false;
        let has_data = match self.server.data_dir.state() {
            Ok(DirState::Present { .. }) => {
                is_new = self.check_identity(&source).await? == Identity::NewCluster;
                if is_new {
                    let notes = first_standby::inherit(self.server, self.url).await;
                    lock(&self.notes).extend(notes);
                }
                if is_standby {
                    if self.resumes_by_itself(&source).await? {
                        return Ok("it has resumed by itself".to_owned());
                    }
                    // If the primary was lost during that wait, this is the server that a failover needs.
                    self.check_roles(&source).await?;
                }
                true
            }
            Ok(DirState::Swapping { .. }) => false,
            Err(_) if self.is_empty() => false,
            Err(failure) => return Err(failure),
        };
        let mut data = DataDirectory {
            job: self,
            source: &source,
            has_data,
            is_new,
            position,
            survey: None,
            method: Method::Copy,
        };
        replace(&mut data, self.discard).await.map_err(to_failure)?;
        self.finish(data.method, &source).await
    }

    /// Returns the end of the WAL that a running standby has.
    async fn standby_position(&self) -> Option<u64> {
        let sql = "SELECT greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) - '0/0'";
        self.server.query(sql, READ_TIMEOUT).await.ok()??.parse().ok()
    }

    /// Returns the end of the WAL of a fenced former primary, once it has replayed all of that and waits for more.
    async fn held_position(&self) -> Option<u64> {
        let sql = "SELECT pg_last_wal_replay_lsn() - '0/0' FROM pg_stat_activity WHERE backend_type = 'startup' \
            AND wait_event IN ('RecoveryRetrieveRetryInterval', 'RecoveryWalAll', 'RecoveryWalStream') \
            AND current_setting('default_transaction_read_only') = 'on'";
        self.server.query(sql, QUERY_TIMEOUT).await.ok()??.parse().ok()
    }

    /// True if a standby that has lost its stream finds it again, which may be by way of the archive.
    async fn resumes_by_itself(&self, source: &Source) -> Result<bool, Failure> {
        let sql = "SELECT max(left(name, 8)) FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'";
        let is_on_timeline = self.server.query(sql, READ_TIMEOUT).await? == Some(format!("{:08X}", source.timeline));
        if !is_on_timeline || self.wait_for_streaming(source, RESUME_TIMEOUT).await.is_err() {
            return Ok(false);
        }
        let ServerState::Standby { source: Some(peer) } = self.server.observe(&mut None).await else {
            return Ok(false);
        };
        Ok(self.server.settings.peers.get(&peer) == Some(self.url))
    }

    /// Tidies up once the standby streams, and returns the evidence.
    async fn finish(&self, method: Method, source: &Source) -> Result<String, Failure> {
        let follow = Follow::new(self.follow_params(source));
        follow.fix_settings(&self.context, &Target::read(self.url)?).await.map_err(to_failure)?;
        self.remove_replaced().await?;
        let state = self.state.get();
        slots::renew(self.server, &state.slots).await?;
        if source.slot.is_none() && slots::attach(self.server, self.url).await? {
            self.wait_for_streaming(source, STALL_TIMEOUT).await?;
        }
        let mut sentences = vec![describe(method)];
        if let Some(copies) = state.job.and_then(|job| job.stranded?.saved_to) {
            let pg_ctl = self.server.settings.bin_directory.join("pg_ctl");
            let copy = copies.split(", ").next().unwrap_or_default();
            sentences.push(format!(
                "To read the copy on port 5433, run as its owner: `{} start -D {copy}`",
                pg_ctl.display()
            ));
        }
        let lost = slots::missing_logical(&state.slots, self.url).await?;
        if !lost.is_empty() {
            sentences.push(format!("Lost replication slots: {}", lost.join(", ")));
        }
        sentences.append(&mut lock(&self.notes));
        Ok(sentences.join(NOTE_SEPARATOR))
    }

    /// Removes the data directory that a job has put aside. What only it had is saved.
    async fn remove_replaced(&self) -> Result<(), Failure> {
        if self.state.get().owns_replaced {
            let path = self.server.data_dir.old_path();
            run_blocking(move || disks::remove_replaced(&path).map_err(|error| io_failure("remove", &path, &error)))
                .await?;
            self.state.update(|state| state.owns_replaced = false);
        }
        Ok(())
    }

    fn is_empty(&self) -> bool {
        let path = self.server.data_dir.path();
        !path.exists() || fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none())
    }

    async fn control_data(&self) -> Result<Option<ControlData>, Failure> {
        Ok(ControlData::parse(&self.server.run_tool("pg_controldata", &["-D"], READ_TIMEOUT).await?.output))
    }

    /// True if the server is empty, and no client can change that.
    async fn stays_empty(&self, deadline: Instant) -> bool {
        let is_empty =
            async { survey::is_empty(&connect(&self.server.settings.url, None, deadline).await?, deadline).await };
        self.server.observe(&mut None).await != (ServerState::Primary { read_only: false })
            && is_empty.await.unwrap_or(false)
    }

    /// Refuses to replace the data of another cluster, or the primary itself, since a wrong address is the likely cause.
    async fn check_identity(&self, source: &Source) -> Result<Identity, Failure> {
        let is_other = self.control_data().await?.is_some_and(|own| own.system_identifier != source.system_identifier);
        let deadline = Instant::now() + READ_TIMEOUT;
        if is_other && self.stays_empty(deadline).await {
            return Ok(Identity::NewCluster);
        }
        if is_other && !self.discard {
            let (own, other) = tokio::join!(
                survey::describe(&self.server.settings.url, deadline),
                survey::describe(self.url, deadline)
            );
            return Err(Failure::refused(format!(
                "it is another cluster than the primary; check `postgres.peers`, or have it saved and replaced with \
                 `failoverd reprotect SERVICE --discard`. It has {own}, and the primary {other}"
            )));
        }
        let start_time = |url| async move {
            let sql = "SELECT extract(epoch FROM pg_postmaster_start_time())::text";
            connect(url, None, deadline).await.ok()?.query_value(sql, deadline).await.ok()
        };
        let own = if self.server.is_running() { start_time(&self.server.settings.url).await } else { None };
        if own.is_some() && own == start_time(self.url).await {
            return Err(Failure::refused("the peer's URL in `postgres.peers` leads to the agent's own server"));
        }
        Ok(Identity::MayHaveData)
    }

    /// Stops the server, and returns what it has and the method that its state calls for.
    async fn stop_and_compare(&self, source: &Source, position: Option<u64>) -> Result<(Survey, Method), Failure> {
        let server = self.server;
        self.report("stopping the server");
        self.state.update(|state| state.fence = Some(FenceState::Superseded));
        server.guard()?;
        if server.is_guarded() {
            server.mark_fenced().await?;
        }
        server.keep_wal().await?;
        let stopped = server.stop(STOP_TIMEOUT).await;
        server.release_wal();
        stopped?;
        self.state.update(|state| state.fence = Some(FenceState::Confirmed));

        let control =
            self.control_data().await?.filter(|control| control.system_identifier == source.system_identifier);
        let (surplus, method) = match &control {
            Some(control) if !self.is_twin(control, source, position).await? => {
                self.compare(control, source, position).await
            }
            _ => (Surplus::Unknown, Method::Copy),
        };
        if self.state.get().slots.is_empty() && method != Method::Repoint {
            self.state.update(|state| state.slots = slots::read(server));
        }
        let survey = Survey { surplus, version: format!("{control:?} {surplus:?}") };
        Ok((survey, if self.state.get().is_dirty { Method::Copy } else { method }))
    }

    fn own_spans(&self, control: &ControlData) -> Vec<Span> {
        let history = fs::read_to_string(self.server.file(&format!("pg_wal/{:08X}.history", control.timeline)));
        wal::spans(control.timeline, &history.unwrap_or_default())
    }

    /// True if the source has had a timeline with the number and start of this server's, but with other WAL.
    async fn is_twin(&self, control: &ControlData, source: &Source, position: Option<u64>) -> Result<bool, Failure> {
        if self.server.is_guarded() && source.own_timelines.contains(&control.timeline) {
            return Ok(true);
        }
        let (own, end) = (self.own_spans(control), position.unwrap_or(control.redo));
        let sample = Sample::new((&own, end), (&source.spans, source.position), control.segment_bytes);
        let Some(sample) = sample else { return Ok(false) };
        let deadline = Instant::now() + READ_TIMEOUT;
        let theirs = sample.fetch(&connect(self.url, None, deadline).await?, &source.spans, deadline).await?;
        Ok(sample.read(self.server.data_dir.path(), &own).zip(theirs).is_some_and(|(own, theirs)| own != theirs))
    }

    async fn compare(&self, control: &ControlData, source: &Source, position: Option<u64>) -> (Surplus, Method) {
        let own = self.own_spans(control);
        let is_standby = !self.server.is_guarded();
        // Two primaries on one timeline cannot be compared.
        let Some(spans) = wal::diverged_spans(&own, &source.spans).filter(|spans| is_standby || !spans.is_empty())
        else {
            return (Surplus::Unknown, Method::Copy);
        };
        if spans.is_empty() && position.unwrap_or(control.redo) > source.position {
            return (Surplus::Unknown, Method::Copy);
        }
        let surplus = match spans[..] {
            [only] if !is_standby && position.is_some_and(|end| end <= only.start) => Surplus::Nothing,
            _ => stranded::measure(self.server, control, &spans).await.unwrap_or_else(|failure| {
                tracing::warn!("cannot count the stranded transactions: {failure}");
                lock(&self.notes).push(format!("There may be none: the count has failed ({failure})"));
                Surplus::Unknown
            }),
        };
        let resumes_at = spans.first().map(|span| span.start).or(position);
        if let Some(fork) = resumes_at {
            let note = archive::upload_rest(self.server, &control.segment_name(fork), source).await;
            lock(&self.notes).extend(note);
        }
        let method = match surplus {
            _ if resumes_at.is_some_and(|position| source.begins_after(&control.segment_name(position))) => {
                Method::Copy
            }
            Surplus::Nothing if is_standby => Method::Repoint,
            _ => Method::Rewind,
        };
        (surplus, method)
    }

    /// Reads both servers again, since waiting or saving may have taken hours. Returns the primary as it is now.
    async fn check_roles(&self, compared: &Source) -> Result<Source, Failure> {
        let source = Source::fetch(self.url, self.server).await?;
        if source.system_identifier != compared.system_identifier || source.spans != compared.spans {
            return Err(Failure::retryable("the history of the primary has changed during the rejoin"));
        }
        if self.server.observe(&mut None).await == (ServerState::Primary { read_only: false }) {
            return Err(Failure::refused("the server takes writes again, so it is not overwritten"));
        }
        // A promotion stores its epoch first, and may then replay for minutes before the server takes writes. After a
        // rewind that has failed, the stored epoch may be the primary's.
        let (stored, own) = (self.server.stored_epoch(), self.context.epoch.0);
        if stored > own && !self.state.get().is_dirty {
            return Err(Failure::refused(format!(
                "a later run has changed the server under epoch {stored}, so this rejoin of epoch {own} leaves it alone"
            )));
        }
        Ok(source)
    }

    /// Turns the stopped server into a standby that streams. If `method` does not get there, makes a new copy.
    async fn follow(&self, method: Method, source: &Source) -> Result<Method, Failure> {
        let failure = match self.attempt(method, source).await? {
            Attempt::Streams => return Ok(method),
            Attempt::Unusable(failure) if self.state.get().is_new_copy => return Err(failure),
            Attempt::Unusable(failure) => failure,
        };
        // Do not replace the data because the primary is away.
        let source = self.check_roles(source).await?;
        checks::try_replication(self.server, self.url, READ_TIMEOUT).await?;
        tracing::warn!("falling back to a new copy: {failure}");
        self.server.stop(STOP_TIMEOUT).await?;
        match self.attempt(Method::Copy, &source).await? {
            Attempt::Streams => Ok(Method::Copy),
            Attempt::Unusable(failure) => Err(failure),
        }
    }

    /// Changes the data and starts the server. An error is one that a new copy would not cure.
    async fn attempt(&self, method: Method, source: &Source) -> Result<Attempt, Failure> {
        let (server, follow) = (self.server, Follow::new(self.follow_params(source)));
        let (target, owner) = (Target::read(self.url)?, server.owner()?);
        match method {
            Method::Repoint => self.report("pointing the standby to the primary"),
            Method::Rewind if follow.has_twin_timeline(&self.context, owner).await? => {
                return Ok(Attempt::Unusable(Failure::refused("both servers have a timeline of the same number")));
            }
            Method::Rewind => {
                self.state.update(|state| state.is_dirty = true);
                server.mark_fenced().await?;
                server.remove_signal()?;
                let (path, rewind) =
                    (server.data_dir.path().to_owned(), follow.try_rewind(&self.context, &target, owner));
                if let Some(reason) =
                    self.with_progress("rewinding the data directory", path, rewind).await.map_err(to_failure)?
                {
                    server.guard()?;
                    return Ok(Attempt::Unusable(Failure::refused(reason)));
                }
            }
            Method::Copy if matches!(server.data_dir.state(), Ok(DirState::Swapping { .. })) => {
                follow.swap(&self.context).await.map_err(to_failure)?;
            }
            Method::Copy => {
                self.remove_replaced().await?;
                // One that still exists may be the last copy that `postgres.follow` left.
                self.state.update(|state| state.owns_replaced = !server.data_dir.old_path().exists());
                let copy = follow.replace_data(&self.context, &target, owner);
                let activity = "copying the primary";
                self.report(activity);
                progress::track(
                    self.state,
                    activity,
                    server.data_dir.new_path(),
                    self.size_of_primary().await.unwrap_or(0),
                    copy,
                )
                .await
                .map_err(to_failure)?;
            }
        }
        self.state.update(|state| {
            state.is_dirty = false;
            state.is_new_copy |= method == Method::Copy;
        });
        self.restore_settings().await?;
        stored_address::write(server, self.state, self.url)?;
        server.edit(|configuration| {
            configuration.ensure(lines::SLOT, source.slot.as_deref().unwrap_or_default());
            configuration.delete(lines::OWN_TIMELINES);
            recovery::ignore_targets(configuration);
        })?;
        self.raise_limits(source).await?;
        self.start(source).await
    }

    /// Raises the limits with which the server would not start as a standby of `source`.
    async fn raise_limits(&self, source: &Source) -> Result<(), Failure> {
        own_lines::record_limits(self.server, self.state, source.limits.clone());
        for (line, _) in recovery::LIMITS {
            let name = line.name();
            let Some(needed) = source.limits.get(name) else { continue };
            let own = self.server.setting(name).await.and_then(|value| value.parse::<u64>().ok());
            if let Some(own) = own.filter(|own| own < needed) {
                self.server.edit(|configuration| configuration.replace(line, &recovery::spell_limit(*needed)))?;
                lock(&self.notes)
                    .push(format!("Its {name} was raised from {own} to the primary's {needed}, in {AUTO_CONF}"));
            }
        }
        Ok(())
    }

    async fn size_of_primary(&self) -> Result<u64, Failure> {
        let (sql, deadline) =
            ("SELECT sum(pg_database_size(oid))::text FROM pg_database", Instant::now() + READ_TIMEOUT);
        connect(self.url, None, deadline).await?.query_count(sql, deadline).await
    }

    async fn start(&self, source: &Source) -> Result<Attempt, Failure> {
        if !self.server.data_dir.has_standby_signal() {
            return Err(Failure::refused("it has no standby.signal, and would start as a primary"));
        }
        // The server writes this file when it has accepted its settings, and before it reads its data.
        let launched_at = || fs::metadata(self.server.file("postmaster.opts")).and_then(|file| file.modified()).ok();
        let before = launched_at();
        let path = self.server.data_dir.path().to_owned();
        Ok(match self.with_progress("starting the server", path, self.server.start()).await {
            Err(failure) if launched_at() == before => {
                return Err(Failure::refused(format!(
                    "the server cannot be started; check `postgres.start` of the agent and the server's settings: {failure}"
                )));
            }
            Err(failure) if !self.server.is_running() => Attempt::Unusable(failure),
            _ => self
                .wait_for_streaming(source, STALL_TIMEOUT)
                .await
                .map_or_else(Attempt::Unusable, |()| Attempt::Streams),
        })
    }

    fn follow_params(&self, source: &Source) -> PostgresFollow {
        let settings = self.server.settings.clone();
        PostgresFollow {
            url: settings.url,
            source: self.url.clone(),
            data_directory: settings.data_directory,
            bin_directory: settings.bin_directory,
            config_directory: settings.config_directory,
            slot: source.slot.clone(),
            on_diverged: OnDiverged::BaseBackup,
            start: settings.start,
            ca_file: None,
        }
    }

    /// Waits until the standby streams the primary's timeline, for as long as its replay advances.
    async fn wait_for_streaming(&self, source: &Source, patience: Duration) -> Result<(), Failure> {
        self.report("waiting for the standby to stream");
        let sql = format!(
            "SELECT CASE WHEN EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming' AND received_tli >= {} \
             AND ({HAS_RECEIVED_MESSAGE} OR NOT {} AND pg_last_wal_replay_lsn() - '0/0' >= {})) \
             THEN 'streaming' ELSE pg_last_wal_replay_lsn()::text END",
            source.timeline,
            may_be_refused(),
            source.position
        );
        let (mut position, mut advanced_at, mut was_streaming) = (String::new(), Instant::now(), false);
        let mut last_error = None;
        while advanced_at.elapsed() < patience {
            let answer = self.server.query(&sql, READ_TIMEOUT).await;
            last_error = answer.as_ref().err().map(|failure| failure.reason.clone());
            let progress = answer.unwrap_or_else(|_| self.server.replayed_segment());
            let is_streaming = progress.as_deref() == Some("streaming");
            // Twice, because a standby that cannot replay what it receives streams for a moment.
            if is_streaming && was_streaming {
                return Ok(());
            }
            was_streaming = is_streaming;
            if let Some(progress) = progress.filter(|progress| !is_streaming && *progress != position) {
                let activity = format!("waiting for the standby to stream; it has replayed up to {progress}");
                self.state.update(|state| state.set_job_state(JobState::Running { activity }));
                (position, advanced_at) = (progress, Instant::now());
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Err(Failure::retryable(match last_error {
            Some(error) => format!("the standby cannot be asked whether it streams: {error}"),
            None => "the standby does not stream from the primary; see the PostgreSQL log".to_owned(),
        }))
    }
}

/// What a stopped server has.
struct Survey {
    surplus: Surplus,
    /// Changes whenever the data does.
    version: String,
}

/// The data directory on its way through the steps of a rejoin.
struct DataDirectory<'a> {
    job: &'a Rejoin<'a>,
    source: &'a Source,
    has_data: bool,
    /// See [`Identity::NewCluster`].
    is_new: bool,
    /// The end of the WAL, if the server ran in recovery.
    position: Option<u64>,
    survey: Option<Survey>,
    method: Method,
}

impl OldData for DataDirectory<'_> {
    async fn fence_and_compare(&mut self) -> ActionResult<Comparison> {
        if !self.has_data {
            return Ok(Comparison::NothingToSave);
        }
        let (survey, method) = self.job.stop_and_compare(self.source, self.position).await?;
        if self.is_new {
            return Ok(Comparison::NothingToSave);
        }
        let state = self.job.state.get();
        let is_saved = state.saved_version.as_ref() == Some(&survey.version);
        (self.survey, self.method) = (Some(survey), method);
        if is_saved && let Some(receipt) = state.receipt {
            return Ok(Comparison::AlreadySaved(receipt));
        }
        // The changes that a logical slot has not delivered can be decoded only from this data.
        let has_lost_slots =
            state.saved_version.is_none() && !slots::missing_logical(&state.slots, self.job.url).await?.is_empty();
        Ok(if self.count() != Some(0) || has_lost_slots { Comparison::MayDiffer } else { Comparison::NothingToSave })
    }

    async fn save(&mut self) -> ActionResult<Option<String>> {
        let (path, copy) = (stranded::partial_path(self.job.server), stranded::save(self.job.server));
        match self.job.with_progress("saving a copy of the data directory", path, copy).await {
            Ok(path) => Ok(Some(path.display().to_string())),
            Err(failure) if self.count() == Some(0) => {
                tracing::warn!("the logical slots are not saved: {failure}");
                Ok(None)
            }
            Err(failure) => Err(Failure::refused(failure.reason).into()),
        }
    }

    fn count(&self) -> Option<u64> {
        match self.survey.as_ref()?.surplus {
            Surplus::Nothing => Some(0),
            Surplus::Commits(count) => Some(count),
            Surplus::Unknown => None,
        }
    }

    async fn prove(&mut self, place: &str) -> Result<Proof, Failure> {
        stranded::prove(self.job.server, place).await
    }

    async fn record(&mut self, receipt: &Receipt) -> ActionResult<()> {
        let Some(survey) = &self.survey else { return Ok(()) };
        self.job.state.update(|state| {
            (state.saved_version, state.receipt) = (Some(survey.version.clone()), Some(receipt.clone()));
            if let Some(job) = &mut state.job {
                job.stranded = Some(receipt.stranded().clone().after(job.stranded.take()));
            }
        });
        Ok(())
    }
}

impl Replacement for DataDirectory<'_> {
    async fn prepare(&mut self) -> ActionResult<()> {
        self.job.check_roles(self.source).await?;
        Ok(())
    }

    async fn swap(&mut self, _receipt: &Receipt) -> ActionResult<()> {
        self.method = self.job.follow(self.method, self.source).await?;
        Ok(())
    }
}

fn describe(method: Method) -> String {
    match method {
        Method::Repoint => "it was pointed to the primary",
        Method::Rewind => "it was rewound",
        Method::Copy => "it was replaced by a new copy of the primary",
    }
    .to_owned()
}
