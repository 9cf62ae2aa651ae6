//! `postgres.follow`.
//!
//! Rewinds the data directory, starts the server, and corrects its settings, in that order, so that an observation
//! shows what remains after a crash at any point. The rewind writes `standby.signal` last, and is skipped if that file
//! exists. A server is never started without `standby.signal`, because it would be a second primary.

pub(super) mod config_backup;
pub(super) mod data_dir;
pub(super) mod disks;
mod divergence;
mod primary;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::Value;

use self::config_backup::ConfigBackup;
use self::data_dir::{DataDir, DirState, ServerProcess, io_failure, run_blocking};
use self::divergence::detect_divergence;
use self::primary::PrimaryState;
use super::{OnDiverged, PostgresFollow};
use crate::postgres::client::owner::Owner;
use crate::postgres::client::programs::{ProcessOutput, Program, Target};
use crate::postgres::client::{Session, connect};
use crate::postgres::configuration::files::Files;
use crate::postgres::configuration::{alter_system, lines, recovery};
use crate::postgres::manager::{RoleChange, check_directory_unmanaged, check_if_reachable};
use crate::postgres::quote::quote_literal;
use crate::postgres::replication::synchronous::StandbyNames;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

/// Maximum time that an observation waits for the standby to reach the position that the new primary had at its start.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Time allowed for a newly started server to begin streaming, or to show that it cannot.
const FIRST_STREAM_TIMEOUT: Duration = Duration::from_secs(6);

/// Timeout for starting the server, which replays the WAL left by the rewind.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Rejoins an old primary as a standby.
pub(crate) struct Follow {
    params: PostgresFollow,
    data_dir: DataDir,
}

/// The state of the running standby.
struct StandbyState {
    /// True if it streams from the new primary, on its timeline, and has reached its recent position.
    is_streaming: bool,
    /// True if it uses the configured slot and would accept writes after a promotion.
    is_configured: bool,
    evidence: String,
}

impl Follow {
    pub(crate) fn new(params: PostgresFollow) -> Self {
        Self { data_dir: DataDir::new(&params.data_directory), params }
    }

    async fn standby_state(
        &self,
        target: &Target,
        primary: &PrimaryState,
        session: &Session,
        deadline: Instant,
    ) -> Result<StandbyState, Failure> {
        let slot = quote_literal(self.params.slot.as_deref().unwrap_or_default());
        let sql = format!(
            "SELECT (current_setting('primary_slot_name') = {slot} AND NOT EXISTS (SELECT 1 FROM pg_settings WHERE \
             name = 'default_transaction_read_only' AND setting = 'on' AND source = 'configuration file') \
             AND NOT EXISTS (SELECT 1 FROM pg_replication_slots WHERE {}))::text",
            stale_slot_condition(primary)
        );
        let is_configured = session.query_value(&sql, deadline).await? == "true"
            && blocking_standby_names(session, deadline).await?.is_none();
        let sql = "SELECT coalesce(status, ''), coalesce(sender_host, ''), coalesce(sender_port::text, ''), \
                   coalesce(slot_name, ''), coalesce(received_tli::text, '') FROM pg_stat_wal_receiver";
        let Some(row) = session.query(sql, deadline).await?.first else {
            let evidence = "in recovery; receives nothing yet".into();
            return Ok(StandbyState { is_streaming: false, is_configured, evidence });
        };
        let row: Vec<String> = row.into_iter().flatten().collect();
        let [status, host, port, slot, timeline] = row.as_slice() else {
            return Err(Failure::unknown("postgres: the status of the WAL receiver is incomplete"));
        };
        let slot = if slot.is_empty() { String::new() } else { format!(" through the slot {slot}") };
        let mut evidence = format!("in recovery; {status} from {host}:{port}{slot} on timeline {timeline}");
        let mut is_streaming = status == "streaming" && target.is_at(host, port);
        if is_streaming && *timeline != primary.timeline {
            (is_streaming, evidence) = (false, format!("{evidence}; the source is on {}", primary.timeline));
        }
        if is_streaming && !self.wait_for_catch_up(primary, session, deadline).await? {
            (is_streaming, evidence) = (false, format!("{evidence}; it has not received yet what the source had"));
        }
        let inactive =
            session.query(INACTIVE_SLOTS_QUERY, deadline).await?.first.into_iter().flatten().flatten().next();
        if let Some(slots) = inactive.filter(|slots| !slots.is_empty()) {
            evidence =
                format!("{evidence}; its slots {slots} are unused and retain WAL: drop those that are not needed");
        }
        Ok(StandbyState { is_streaming, is_configured, evidence })
    }

    /// True if the standby reaches the source's recorded position in time.
    async fn wait_for_catch_up(
        &self,
        primary: &PrimaryState,
        session: &Session,
        deadline: Instant,
    ) -> Result<bool, Failure> {
        let sql = "SELECT (greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) - '0/0'::pg_lsn)::text";
        let wait_until = deadline.min(Instant::now() + CATCH_UP_TIMEOUT);
        loop {
            let position: u64 = session.query_value(sql, deadline).await?.parse().unwrap_or_default();
            if position >= primary.position || Instant::now() >= wait_until {
                return Ok(position >= primary.position);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    async fn fetch_state(&self, context: &ActionContext) -> Result<StandbyState, Failure> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let target = Target::read(&self.params.source)?;
        let session = connect(&self.params.url, self.params.ca_file.as_deref(), deadline).await?;
        if !session.is_in_recovery(deadline).await? {
            return Err(Failure::refused("it accepts writes: it runs as a primary; stop it first"));
        }
        let primary = PrimaryState::fetch(&self.params, deadline).await?;
        self.standby_state(&target, &primary, &session, deadline).await
    }

    /// Checks that the new primary accepts writes, belongs to the same cluster, and has the slot.
    async fn check_source(&self, context: &ActionContext, owner: Owner) -> Result<(), Failure> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let session = connect(&self.params.source, self.params.ca_file.as_deref(), deadline).await?;
        if session.is_in_recovery(deadline).await? {
            return Err(Failure::refused("the source is in recovery: it is not a primary"));
        }
        let source_id = session.system_identifier(deadline).await?;
        let control = self.control_data(owner, deadline).await?;
        let local_id = self.data_dir.parse_system_identifier(&control.output).ok_or_else(|| {
            Failure::refused(format!(
                "the system identifier of the data directory is not known: {}",
                control.describe()
            ))
        })?;
        if local_id != source_id {
            return Err(Failure::refused(format!(
                "another cluster: the system identifier of the source is {source_id}, that of the data directory {local_id}"
            )));
        }
        let Some(slot) = &self.params.slot else { return Ok(()) };
        let sql = format!(
            "SELECT count(*)::text FROM pg_replication_slots WHERE slot_type = 'physical' AND slot_name = {}",
            quote_literal(slot)
        );
        match session.query_value(&sql, deadline).await?.as_str() {
            "1" => Ok(()),
            _ => Err(Failure::refused(format!(
                "the source has no slot {slot}; make it with SELECT pg_create_physical_replication_slot('{slot}', true)"
            ))),
        }
    }

    fn program(&self, name: &str, owner: Owner) -> Program {
        Program {
            path: self.params.bin_directory.join(name),
            arguments: Vec::new(),
            environment: Vec::new(),
            owner: Some(owner.ids()),
        }
    }

    /// Checks that the rejoin is possible, and returns the state of the data directory. For a stopped server, also
    /// checks the source.
    async fn precheck(&self, context: &ActionContext) -> Result<DirState, Failure> {
        let layout = self.data_dir.state()?;
        check_directory_unmanaged(self.data_dir.path(), RoleChange::Rejoin)?;
        match self.data_dir.process() {
            ServerProcess::Primary { pid } => Err(Failure::refused(format!(
                "the old server runs (process {pid} of {}), and is not a standby: stop it first",
                self.data_dir.path().display()
            ))),
            ServerProcess::Standby { .. } => {
                let (ca_file, deadline) = (self.params.ca_file.as_deref(), call_deadline(context, READ_TIMEOUT));
                check_if_reachable(&self.params.url, ca_file, RoleChange::Rejoin, deadline).await?;
                Ok(layout)
            }
            ServerProcess::None => {
                if let DirState::Present { owner } = layout {
                    self.check_source(context, owner).await?;
                }
                Ok(layout)
            }
        }
    }

    /// Performs all remaining work.
    async fn rejoin(&self, context: &ActionContext) -> ActionResult<String> {
        let target = Target::read(&self.params.source)?;
        let layout = self.precheck(context).await?;
        let mut evidence = String::from("it runs");
        if let ServerProcess::None = self.data_dir.process() {
            evidence = match layout {
                // The rewind writes the signal file last. A second rewind would refuse a directory that is already a
                // standby.
                DirState::Present { .. } if self.data_dir.has_standby_signal() => "it was rewound already".into(),
                DirState::Present { owner } if self.has_twin_timeline(context, owner).await? => {
                    let reason = "it and the source are primaries on timelines of the same number";
                    format!("{reason}: {}", self.replace_data(context, &target, owner).await?)
                }
                DirState::Present { owner } => self.rewind(context, &target, owner).await?,
                DirState::Swapping { .. } => self.swap(context).await?,
            };
            ConfigBackup::new(self.data_dir.path()).restore(context, layout.owner()).await?;
            self.start(context, layout.owner()).await?;
        }
        if let Some(reason) = self.wait_for_streaming(context).await? {
            self.stop(context, layout.owner()).await?;
            evidence = format!("{reason}: {}", self.replace_data(context, &target, layout.owner()).await?);
            ConfigBackup::new(self.data_dir.path()).restore(context, layout.owner()).await?;
            self.start(context, layout.owner()).await?;
        }
        if let Some(names) = self.fix_settings(context, &target).await? {
            evidence = format!(
                "{evidence}; synchronous_standby_names was '{names}' and is cleared: no such standby replicates from it"
            );
        }
        Ok(evidence)
    }

    /// Waits until the running standby streams. Returns the reason if it turns out that it never will.
    async fn wait_for_streaming(&self, context: &ActionContext) -> Result<Option<String>, Failure> {
        let deadline = call_deadline(context, FIRST_STREAM_TIMEOUT);
        loop {
            let reason = detect_divergence(&self.params, call_deadline(context, READ_TIMEOUT)).await?;
            if reason.is_some() || Instant::now() >= deadline || self.fetch_state(context).await?.is_streaming {
                return Ok(reason);
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    /// Stops a standby that has to be replaced.
    async fn stop(&self, context: &ActionContext, owner: Owner) -> ActionResult<()> {
        let mut program = self.program("pg_ctl", owner);
        program.arguments = ["stop", "-w", "-m", "fast", "-D"].map(Into::into).into();
        program.arguments.push(self.data_dir.path().into());
        let permit = context.acquire_permit()?;
        let process = program.execute(permit, call_deadline(context, START_TIMEOUT), None).await?;
        if process.well { Ok(()) } else { Err(Failure::unknown(process.describe()).into()) }
    }

    /// Replaces the stopped server's data with a new copy of the source. The old data is retained.
    pub(super) async fn replace_data(
        &self,
        context: &ActionContext,
        target: &Target,
        owner: Owner,
    ) -> ActionResult<String> {
        ConfigBackup::new(self.data_dir.path()).save(context).await?;
        self.base_backup(context, target, owner).await?;
        self.swap(context).await
    }

    /// Runs `pg_controldata` on the data directory.
    async fn control_data(&self, owner: Owner, deadline: Instant) -> Result<ProcessOutput, Failure> {
        let mut control = self.program("pg_controldata", owner);
        control.arguments = vec!["-D".into(), self.data_dir.path().into()];
        control.output(deadline, None).await
    }

    /// True if the stopped primary's timeline has the same number as the source's. `pg_rewind` would wrongly conclude
    /// that no rewind is needed.
    pub(super) async fn has_twin_timeline(&self, context: &ActionContext, owner: Owner) -> Result<bool, Failure> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let control = self.control_data(owner, deadline).await?;
        Ok(self.data_dir.parse_timeline(&control.output)
            == Some(PrimaryState::fetch(&self.params, deadline).await?.timeline))
    }

    async fn rewind(&self, context: &ActionContext, target: &Target, owner: Owner) -> ActionResult<String> {
        let Some(reason) = self.try_rewind(context, target, owner).await? else { return Ok("it was rewound".into()) };
        match self.params.on_diverged {
            OnDiverged::Refuse => Err(ActionError::refused(format!(
                "it cannot be rewound; `on_diverged = \"base_backup\"` would make a new copy in its place: {reason}"
            ))),
            OnDiverged::BaseBackup => self.replace_data(context, target, owner).await,
        }
    }

    /// Completes the crash recovery that `pg_rewind` needs. Its own attempt finds no `config_directory` before
    /// PostgreSQL 15, and may recycle the WAL that it is about to read.
    async fn recover(&self, context: &ActionContext, owner: Owner) -> ActionResult<()> {
        if self.control_data(owner, call_deadline(context, READ_TIMEOUT)).await?.output.contains(" shut down") {
            return Ok(());
        }
        let mut program = self.program("postgres", owner);
        let directory = self.params.config_directory.as_deref().unwrap_or(self.data_dir.path());
        program.arguments = vec!["--single".into(), "-D".into(), directory.into()];
        program.arguments.extend(["-c", "wal_keep_size=1TB", "template1"].map(Into::into));
        let permit = context.acquire_permit()?;
        // If this fails, `pg_rewind` refuses the directory.
        program.execute(permit, call_deadline(context, context.remaining()), None).await?;
        Ok(())
    }

    /// Runs `pg_rewind` on the stopped server. Returns the reason if it fails.
    pub(super) async fn try_rewind(
        &self,
        context: &ActionContext,
        target: &Target,
        owner: Owner,
    ) -> ActionResult<Option<String>> {
        let mut program = self.program("pg_rewind", owner);
        program.arguments = vec!["--target-pgdata".into(), self.data_dir.path().into(), "--source-server".into()];
        program.arguments.extend([
            target.url.clone().into(),
            "--write-recovery-conf".into(),
            "--no-ensure-shutdown".into(),
        ]);
        program.environment = target.environment();
        // Stop early without authority. Each change below takes its own permit.
        let _ = context.acquire_permit()?;
        let deadline = call_deadline(context, context.remaining());
        let source = connect(&self.params.source, self.params.ca_file.as_deref(), deadline).await?;
        let not_sent = |failure: Failure| Failure { kind: failure.kind.before_sending(), ..failure };
        primary::ensure_checkpoint(context, &source, deadline).await.map_err(|error| error.map_failure(not_sent))?;
        self.recover(context, owner).await?;
        let backup = ConfigBackup::new(self.data_dir.path());
        backup.save(context).await?;
        backup.clear(context).await?;
        let permit = context.acquire_permit()?;
        let process = program.execute(permit, call_deadline(context, context.remaining()), Some(target)).await?;
        if process.well && self.data_dir.has_standby_signal() {
            return Ok(None);
        }
        backup.restore(context, owner).await?;
        Ok(Some(process.describe()))
    }

    /// Prepares the disks of the WAL and the tablespaces for a copy, and returns the options of `pg_basebackup`.
    async fn stage_disks(&self, context: &ActionContext, owner: Owner) -> ActionResult<Vec<std::ffi::OsString>> {
        let tablespaces = primary::tablespaces(&self.params, call_deadline(context, READ_TIMEOUT)).await?;
        let path = self.data_dir.path().to_owned();
        let stage = move || {
            disks::stage(&path, &tablespaces, owner).map_err(|error| io_failure("prepare the disks of", &path, &error))
        };
        let permit = context.acquire_permit()?;
        Ok(permit.send(run_blocking(stage)).await?)
    }

    /// Makes a base backup of the new primary next to the data directory.
    async fn base_backup(&self, context: &ActionContext, target: &Target, owner: Owner) -> ActionResult<()> {
        let permit = context.acquire_permit()?;
        let dir = self.data_dir.create_copy_dir(permit, owner).await?;
        let mut program = self.program("pg_basebackup", owner);
        program.arguments = ["--write-recovery-conf", "--wal-method=stream", "--checkpoint=fast", "--no-password"]
            .map(Into::into)
            .into();
        program.arguments.extend(["--pgdata".into(), dir.into(), "--dbname".into(), target.url.clone().into()]);
        program.arguments.extend(self.stage_disks(context, owner).await?);
        if let Some(slot) = &self.params.slot {
            program.arguments.extend(["--slot".into(), slot.into()]);
        }
        program.environment = target.environment();
        let permit = context.acquire_permit()?;
        let process = program.execute(permit, call_deadline(context, context.remaining()), Some(target)).await?;
        // A broken link may work again, unlike a full disk or a missing permission.
        if !process.well
            && ["could not read COPY data", "could not receive data"].iter().any(|text| process.said.contains(text))
        {
            return Err(Failure::retryable(process.describe()).into());
        }
        if !process.well {
            return Err(ActionError::refused(process.describe()));
        }
        let permit = context.acquire_permit()?;
        Ok(self.data_dir.mark_copy_ready(permit).await?)
    }

    /// Replaces the data directory with the copy. The old directory is retained.
    pub(super) async fn swap(&self, context: &ActionContext) -> ActionResult<String> {
        let permit = context.acquire_permit()?;
        let old_dir = self.data_dir.swap(permit).await?;
        Ok(format!("a new copy of the source is in its place; what was there is in {}", old_dir.display()))
    }

    async fn start(&self, context: &ActionContext, owner: Owner) -> ActionResult<()> {
        if !self.data_dir.has_standby_signal() {
            return Err(ActionError::refused("it has no standby.signal, and would start as a primary"));
        }
        let pg_ctl = self.params.bin_directory.join("pg_ctl");
        let config_directory = self.params.config_directory.as_deref();
        let files = Files { data_directory: self.data_dir.path(), config_directory };
        let permit = context.acquire_permit()?;
        let edit = async {
            files.edit(recovery::ignore_targets).map_err(|error| io_failure("write", &files.auto_conf(), &error))
        };
        permit.send(edit).await?;
        let timeout = START_TIMEOUT.min(context.remaining() / 2);
        let program = start_program(&self.params.start, pg_ctl, self.data_dir.path(), config_directory, owner, timeout);
        let permit = context.acquire_permit()?;
        let process = program.execute(permit, call_deadline(context, START_TIMEOUT), None).await?;
        if process.well {
            return Ok(());
        }
        // The server may still be starting.
        Err(Failure::unknown(process.describe()).into())
    }

    /// Corrects the standby's settings, and returns the `synchronous_standby_names` that it cleared. The rewind copies
    /// the new primary's settings, including the slot from its time as a standby. Also, after a future promotion, an
    /// old fence would still apply, and commits would wait for the standby that is now the primary.
    pub(super) async fn fix_settings(&self, context: &ActionContext, target: &Target) -> ActionResult<Option<String>> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let session = connect(&self.params.url, self.params.ca_file.as_deref(), deadline).await?;
        let primary = PrimaryState::fetch(&self.params, deadline).await?;
        if self.standby_state(target, &primary, &session, deadline).await?.is_configured {
            return Ok(None);
        }
        // This slot served the standby that is now the primary, and would retain WAL forever.
        let sql = format!(
            "SELECT count(pg_drop_replication_slot(slot_name)) FROM pg_replication_slots WHERE {}",
            stale_slot_condition(&primary)
        );
        let permit = context.acquire_permit()?;
        session.execute(permit, &sql, deadline).await?;
        let names = blocking_standby_names(&session, deadline).await?;
        let (own, mut configuration) =
            tokio::try_join!(StandbyNames::fetch(&session, deadline), alter_system::read(&session, deadline))?;
        if names.is_some() {
            own.change(&mut configuration, "");
        }
        configuration.ensure(lines::SLOT, self.params.slot.as_deref().unwrap_or_default());
        configuration.delete(lines::READ_ONLY);
        alter_system::save(context, &session, &configuration, deadline).await?;
        let permit = context.acquire_permit()?;
        session.execute(permit, "SELECT pg_reload_conf()", deadline).await?;
        Ok(names)
    }
}

/// Returns the program that starts a server: `command`, or else `pg_ctl`, which waits for up to `timeout`.
pub(super) fn start_program(
    command: &[String],
    pg_ctl: PathBuf,
    data_directory: &Path,
    config_directory: Option<&Path>,
    owner: Owner,
    timeout: Duration,
) -> Program {
    if let Some((path, arguments)) = command.split_first() {
        let arguments = arguments.iter().map(Into::into).collect();
        return Program { path: path.into(), arguments, environment: Vec::new(), owner: None };
    }
    let seconds = timeout.as_secs().max(1).to_string();
    let mut arguments: Vec<std::ffi::OsString> = ["start", "-w", "-t", &seconds, "-D"].map(Into::into).into();
    let log = data_directory.join(START_LOG);
    arguments.extend([config_directory.unwrap_or(data_directory).into(), "-l".into(), log.into()]);
    Program { path: pg_ctl, arguments, environment: Vec::new(), owner: Some(owner.ids()) }
}

/// Returns the standby's `synchronous_standby_names` if every commit would hang after its promotion.
async fn blocking_standby_names(session: &Session, deadline: Instant) -> Result<Option<String>, Failure> {
    let sql = "SELECT current_setting('synchronous_standby_names'), \
               (SELECT coalesce(string_agg(application_name, ','), '') FROM pg_stat_replication)";
    let mut row = session.query_row(sql, deadline).await?.into_iter().map(Option::unwrap_or_default);
    let (names, followers) = (row.next().unwrap_or_default(), row.next().unwrap_or_default());
    Ok(super::standby::commit_hang_reason(&names, &followers).map(|_| names))
}

/// The file in the data directory to which a server logs that we have started with `pg_ctl`.
pub(super) const START_LOG: &str = "failoverd-start.log";

/// Selects the inactive slots that retain WAL.
const INACTIVE_SLOTS_QUERY: &str = "SELECT coalesce(string_agg(slot_name, ', '), '') FROM pg_replication_slots \
                            WHERE NOT active AND restart_lsn IS NOT NULL";

/// Returns the SQL condition for the local slot that the new primary used while it was this server's standby.
fn stale_slot_condition(primary: &PrimaryState) -> String {
    format!("NOT active AND slot_type = 'physical' AND slot_name = {}", quote_literal(&primary.former_slot))
}

impl TryAction for Follow {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let not_done = |evidence: String| Observed::NotDone { evidence, before: Value::Null };
        self.precheck(context).await?;
        let ServerProcess::Standby { pid } = self.data_dir.process() else {
            return Ok(not_done("the server is stopped".into()));
        };
        Ok(match self.fetch_state(context).await {
            Ok(StandbyState { is_streaming: true, is_configured: true, evidence }) => Observed::Done { evidence },
            Ok(StandbyState { is_configured: false, evidence, .. }) => {
                not_done(format!("{evidence}; its settings are not as they should be"))
            }
            Ok(StandbyState { evidence, .. }) => {
                match detect_divergence(&self.params, call_deadline(context, READ_TIMEOUT)).await? {
                    Some(reason) => not_done(format!("{evidence}; {reason}")),
                    None => Observed::InProgress { evidence },
                }
            }
            Err(Failure { kind: FailureKind::Refused, reason, .. }) => Observed::Impossible { reason },
            // The server may still be starting.
            Err(failure) => {
                Observed::Unknown { reason: format!("the server runs (process {pid}): {}", failure.reason) }
            }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        // Reads and changes alternate, so a failed read may follow a change.
        let evidence = self.rejoin(context).await.map_err(ActionError::after_write)?;
        Ok(Applied::Accepted { evidence })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.fetch_state(context).await? {
            StandbyState { is_streaming: true, is_configured: true, evidence } => Verified::yes(evidence),
            StandbyState { evidence, .. } => Verified::NotYet { evidence },
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
