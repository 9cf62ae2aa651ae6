//! The job that makes the local server a standby: stop it, save what only it has, rewind or copy it, and start it.
//!
//! Until the copy of the stranded writes is on disk, no data is changed. A job that follows an interrupted one makes a
//! new copy, since a partly rewound directory cannot be trusted.

use std::fs;
use std::time::{Duration, Instant};

use super::peers::Role;
use super::server::{Server, action_context, to_failure};
use super::state::StateFile;
use super::stranded::{self, Surplus, remove_tree};
use super::wal::{self, ControlData, Span};
use crate::postgres::agent::protocol::{FenceState, JobState, ServerState};
use crate::postgres::client::connect;
use crate::postgres::data_settings::{OnDiverged, PostgresFollow};
use crate::postgres::follow::Follow;
use crate::postgres::follow::config_backup::ConfigBackup;
use crate::postgres::follow::data_dir::{DirState, io_failure};
use crate::postgres::quote::quote_literal;
use crate::postgres::replication::timeline::history_query;
use crate::sdk::action::phases::READ_TIMEOUT;
use crate::sdk::action::stranded::StrandedWrites;
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::config::SecretText;
use crate::sdk::traits::ActionContext;

const JOB_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3600);
/// Time allowed for a clean shutdown.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
/// Time after which a standby that neither streams nor replays is given up.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
const AUTO_CONF: &str = "postgresql.auto.conf";

/// Settings for the duration of the job. The shutdown checkpoint must not recycle the WAL that is counted and rewound,
/// and a start by someone else must not take writes.
const JOB_SETTINGS: &str = "\nwal_keep_size = '1TB'\ndefault_transaction_read_only = on\n";

/// The primary to follow.
struct Source {
    system_identifier: String,
    spans: Vec<Span>,
    timeline: u32,
    /// The name of its oldest WAL file, without the timeline.
    oldest_segment: String,
    /// The slot that the local server is set to use, if the primary has it. Left unused, it would retain WAL for ever.
    slot: Option<String>,
}

impl Source {
    async fn fetch(url: &SecretText, server: &Server) -> Result<Self, Failure> {
        let slot = quote_literal(&server.setting("primary_slot_name").await.unwrap_or_default());
        let deadline = Instant::now() + READ_TIMEOUT;
        let session = connect(url, None, deadline).await?;
        if session.is_in_recovery(deadline).await? {
            return Err(Failure::retryable("the server to follow is not a primary"));
        }
        let Role { is_writable, timeline } = Role::fetch(&session, deadline).await?;
        if !is_writable {
            return Err(Failure::retryable("the server to follow is a primary that is fenced"));
        }
        let oldest = "SELECT min(substr(name, 9)) FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'";
        let slot = format!(
            "SELECT slot_name FROM pg_replication_slots WHERE slot_name = {slot} AND wal_status IS DISTINCT FROM 'lost'"
        );
        Ok(Self {
            slot: session.query(&slot, deadline).await?.first.into_iter().flatten().flatten().next(),
            system_identifier: session.system_identifier(deadline).await?,
            spans: wal::spans(timeline, &session.query_value(&history_query(timeline), deadline).await?),
            timeline,
            oldest_segment: session.query_value(oldest, deadline).await?,
        })
    }
}

/// The way in which the data directory is brought in line with the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    /// It is a standby that has not diverged, and only needs the new address.
    Repoint,
    Rewind,
    Copy,
}

struct Rejoin<'a> {
    server: &'a Server,
    state: &'a StateFile,
    url: &'a SecretText,
    discard: bool,
    context: ActionContext,
}

/// Runs the job that `state` has begun, and stores its result there.
pub(super) async fn run(server: &Server, state: &StateFile, url: &SecretText, discard: bool) {
    let context = action_context(state.get().epoch, JOB_TIMEOUT);
    let result = Rejoin { server, state, url, discard, context }.run().await;
    let ended = match result {
        Ok(evidence) => {
            tracing::info!("the server is a standby: {evidence}");
            state.update(|state| (state.fence, state.is_dirty) = (None, false));
            JobState::Done { evidence }
        }
        Err(failure) => {
            tracing::error!("the rejoin failed: {failure}");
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

    async fn run(&self) -> Result<String, Failure> {
        let source = Source::fetch(self.url, self.server).await?;
        let method = match self.server.data_dir.state() {
            Ok(DirState::Present { .. }) => None,
            // `Follow` completes the swap.
            Ok(DirState::Swapping { .. }) => Some(Method::Rewind),
            Err(_) if self.is_empty() => Some(Method::Copy),
            Err(failure) => return Err(failure),
        };
        let result = match method {
            Some(method) => self.follow(method, &source).await,
            None => {
                self.check_identity(&source).await?;
                async { self.follow(self.stop_and_save(&source).await?, &source).await }.await
            }
        };
        if result.is_err() && self.server.file(AUTO_CONF).exists() {
            // Leave a server that starts read-only, with its own settings.
            self.server.guard()?;
            let (backup, owner) = (ConfigBackup::new(self.server.data_dir.path()), self.server.owner()?);
            backup.restore(&self.context, owner).await.map_err(to_failure)?;
        }
        result
    }

    fn is_empty(&self) -> bool {
        let path = self.server.data_dir.path();
        !path.exists() || fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none())
    }

    async fn control_data(&self) -> Result<Option<ControlData>, Failure> {
        Ok(ControlData::parse(&self.server.run_tool("pg_controldata", &["-D"], READ_TIMEOUT).await?.output))
    }

    /// Refuses to replace another cluster, or the primary itself, since a wrong address is the likely cause.
    async fn check_identity(&self, source: &Source) -> Result<(), Failure> {
        let other = self.control_data().await?.filter(|control| control.system_identifier != source.system_identifier);
        if let Some(control) = other.filter(|_| !self.discard) {
            return Err(Failure::refused(format!(
                "the data directory belongs to cluster {}, and the primary to {}; check `postgres.peers`, or replace \
                 it with `failoverd reprotect SERVICE --discard`",
                control.system_identifier, source.system_identifier
            )));
        }
        let deadline = Instant::now() + READ_TIMEOUT;
        let start_time = |url| async move {
            let sql = "SELECT extract(epoch FROM pg_postmaster_start_time())::text";
            connect(url, None, deadline).await.ok()?.query_value(sql, deadline).await.ok()
        };
        let own = if self.server.is_running() { start_time(&self.server.settings.url).await } else { None };
        if own.is_some() && own == start_time(self.url).await {
            return Err(Failure::refused("the peer's URL in `postgres.peers` leads to the agent's own server"));
        }
        Ok(())
    }

    /// Stops the server and saves its stranded writes. Returns the method that its state calls for.
    async fn stop_and_save(&self, source: &Source) -> Result<Method, Failure> {
        let server = self.server;
        self.report("stopping the server");
        self.state.update(|state| state.fence = Some(FenceState::Superseded));
        server.guard()?;
        if source.slot.is_none() {
            server.append(AUTO_CONF, "\nprimary_slot_name = ''\n")?;
        }
        ConfigBackup::new(server.data_dir.path()).save(&self.context).await.map_err(to_failure)?;
        server.append(AUTO_CONF, JOB_SETTINGS)?;
        if server.is_running() {
            server.run_tool("pg_ctl", &["reload", "-D"], READ_TIMEOUT).await?;
        }
        server.stop(STOP_TIMEOUT).await?;
        self.state.update(|state| state.fence = Some(FenceState::Confirmed));

        let control =
            self.control_data().await?.filter(|control| control.system_identifier == source.system_identifier);
        let (surplus, method) = match &control {
            Some(control) => self.compare(control, source).await,
            None => (Surplus::Unknown, Method::Copy),
        };
        self.save(surplus, format!("{control:?} {surplus:?}")).await?;
        Ok(if self.state.get().is_dirty { Method::Copy } else { method })
    }

    async fn compare(&self, control: &ControlData, source: &Source) -> (Surplus, Method) {
        let history = fs::read_to_string(self.server.file(&format!("pg_wal/{:08X}.history", control.timeline)));
        let own = wal::spans(control.timeline, &history.unwrap_or_default());
        let is_standby = !self.server.is_guarded();
        // Two primaries on one timeline cannot be compared.
        let Some(spans) = wal::diverged_spans(&own, &source.spans).filter(|spans| is_standby || !spans.is_empty())
        else {
            return (Surplus::Unknown, Method::Copy);
        };
        let surplus = stranded::measure(self.server, control, &spans).await;
        let resumes_at = spans.first().map(|span| span.start);
        let method = match surplus {
            _ if resumes_at.is_some_and(|position| control.segment_name(position) < source.oldest_segment) => {
                Method::Copy
            }
            Surplus::Nothing if is_standby => Method::Repoint,
            _ => Method::Rewind,
        };
        (surplus, method)
    }

    /// Saves a copy of the data directory if it may hold commits of its own, unless this `version` of it is saved.
    async fn save(&self, surplus: Surplus, version: String) -> Result<(), Failure> {
        let state = self.state.get();
        if state.saved_version.as_ref() == Some(&version) {
            return Ok(());
        }
        let count = match surplus {
            Surplus::Nothing => Some(0),
            Surplus::Commits(count) => Some(count),
            Surplus::Unknown => None,
        };
        let mut saved_to = None;
        if count != Some(0) {
            self.report("saving a copy of the data directory");
            match stranded::save(self.server).await {
                Ok(path) => saved_to = Some(path.display().to_string()),
                Err(failure) if self.discard => tracing::warn!("discarding the stranded writes: {failure}"),
                Err(failure) => {
                    let count = count.map_or_else(|| "some".to_owned(), |count| count.to_string());
                    return Err(Failure::refused(format!(
                        "{count} stranded transactions cannot be saved; retry, or discard them with `failoverd \
                         reprotect SERVICE --discard`: {failure}"
                    )));
                }
            }
        }
        self.state.update(|state| {
            state.saved_version = Some(version);
            if let Some(job) = &mut state.job {
                job.stranded = Some(StrandedWrites { count, saved_to }.after(job.stranded.take()));
            }
        });
        Ok(())
    }

    /// Reads both servers again, since saving may have taken hours. Returns the primary as it is now.
    async fn check_before_overwrite(&self, compared: &Source) -> Result<Source, Failure> {
        let source = Source::fetch(self.url, self.server).await?;
        if source.system_identifier != compared.system_identifier || source.spans != compared.spans {
            return Err(Failure::retryable("the history of the primary has changed during the rejoin"));
        }
        if self.server.observe(&mut None).await == (ServerState::Primary { read_only: false }) {
            return Err(Failure::refused("the server takes writes again, so it is not overwritten"));
        }
        Ok(source)
    }

    /// Turns the stopped server into a standby that streams. If `method` does not get there, makes a new copy.
    async fn follow(&self, method: Method, source: &Source) -> Result<String, Failure> {
        self.check_before_overwrite(source).await?;
        self.state.update(|state| state.is_dirty = true);
        let failure = match self.apply(method, source).await {
            Err(failure) if method != Method::Copy => failure,
            result => return result,
        };
        // Do not replace the data because the primary is away.
        let source = self.check_before_overwrite(source).await?;
        tracing::warn!("falling back to a new copy: {failure}");
        self.server.stop(STOP_TIMEOUT).await?;
        self.apply(Method::Copy, &source).await
    }

    async fn apply(&self, method: Method, source: &Source) -> Result<String, Failure> {
        let (server, follow) = (self.server, Follow::new(self.follow_params(source)));
        let replaced = server.data_dir.old_path();
        // One that exists already may be the last copy that `postgres.follow` left.
        let is_ours = !replaced.exists() || matches!(server.data_dir.state(), Ok(DirState::Swapping { .. }));
        let work = async {
            match method {
                Method::Repoint => {
                    self.report("pointing the standby to the primary");
                    let url = self.url.read().map_err(|error| Failure::refused(error.to_string()))?;
                    let quoted = url.trim().replace('\\', "\\\\").replace('\'', "''");
                    server.append(AUTO_CONF, &format!("primary_conninfo = '{quoted}'\n"))?;
                }
                Method::Rewind if server.data_dir.has_standby_signal() => {
                    self.report("rewinding the data directory");
                    let signal = server.file("standby.signal");
                    fs::remove_file(&signal).map_err(|error| io_failure("remove", &signal, &error))?;
                }
                Method::Rewind => {}
                Method::Copy => {
                    self.report("copying the primary");
                    follow.copy_source(&self.context, server.owner()?).await.map_err(to_failure)?;
                }
            }
            follow.rejoin(&self.context).await.map_err(to_failure)
        };
        let result = work.await;
        let was_replaced = is_ours && replaced.exists() && server.file("PG_VERSION").exists();
        if was_replaced {
            remove_tree(replaced).await?;
        }
        result?;
        self.wait_for_streaming(source).await?;
        Ok(describe(if was_replaced { Method::Copy } else { method }))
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
    async fn wait_for_streaming(&self, source: &Source) -> Result<(), Failure> {
        self.report("waiting for the standby to stream");
        let sql = format!(
            "SELECT CASE WHEN EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming' AND received_tli >= {}) \
             THEN 'streaming' ELSE pg_last_wal_replay_lsn()::text END",
            source.timeline
        );
        let (mut position, mut advanced_at) = (String::new(), Instant::now());
        while advanced_at.elapsed() < STALL_TIMEOUT {
            let deadline = Instant::now() + READ_TIMEOUT;
            match async { connect(&self.server.settings.url, None, deadline).await?.query_value(&sql, deadline).await }
                .await
            {
                Ok(progress) if progress == "streaming" => return Ok(()),
                Ok(progress) if progress != position => (position, advanced_at) = (progress, Instant::now()),
                _ => {}
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Err(Failure::retryable("the standby does not stream from the primary; see the PostgreSQL log"))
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
