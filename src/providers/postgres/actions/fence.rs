//! `postgres.fence`.
//!
//! Makes three changes in order: it writes the setting, reloads the configuration, and terminates the older sessions.
//! Each is idempotent, and after a crash at any point an observation shows what remains.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::postgres::client::{Session, parse_count, resume};
use crate::postgres::configuration::{alter_system, lines};
use crate::postgres::manager::{RoleChange, check_unmanaged};
use crate::postgres::replication::questions::{ServerCheck, check_slots, check_synchronized_slots};
use crate::postgres::replication::synchronous::{FENCE_NAME, StandbyNames};
use crate::postgres::{PostgresFence, epoch};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::config::SecretText;
use crate::sdk::readiness::database::{Question, ask};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{Action, ActionContext, ActionError, ActionResult, ReadyContext, TryAction};
use model::{Applied, Finding, Observed, Verified};

/// The SQLSTATE of a write in a read-only transaction.
const READ_ONLY_SQL_TRANSACTION: &str = "25006";

/// Selects the client sessions that may still write. A session whose details are hidden counts as one. Patroni's own
/// sessions write nothing, and neither does the one that tests the fence.
const OLDER_SESSIONS: &str = "FROM pg_stat_activity WHERE pid <> pg_backend_pid() \
     AND coalesce(application_name, '') !~ '^(Patroni( heartbeat| restapi)?|failoverd fence test)$' \
    AND (backend_type IS NULL OR \
     (backend_type = 'client backend' AND (backend_start IS NULL OR backend_start < pg_conf_load_time())))";

/// Selects whether the server has loaded the fence's setting. It does so before it has its sessions load it.
const IS_READ_ONLY: &str = "SELECT setting = 'on' AND source IN ('configuration file', 'command line') \
    FROM pg_settings WHERE name = 'default_transaction_read_only'";

/// The writes that the strongest fence by SQL does not stop.
const REMAINING_RISK: &str = "a client that asks for READ WRITE, and also turns synchronous_commit off or cancels its \
    commit, still gets an acknowledgement; an agent prevents that";

const STANDBY_EVIDENCE: &str = "it is a standby, and accepts no writes";

/// Makes a primary refuse writes.
pub(crate) struct Fence {
    params: PostgresFence,
}

/// The progress of the fence.
pub(crate) struct FenceState {
    /// True if the server-wide read-only setting is loaded.
    pub(crate) read_only: bool,
    /// The number of sessions that predate the setting and may still write.
    older_sessions: u64,
    /// The number of prepared transactions, which any session may still commit.
    prepared: u64,
}

impl FenceState {
    /// Reads the state of a primary. It takes one round trip.
    pub(crate) async fn fetch(session: &Session, deadline: Instant) -> Result<Self, Failure> {
        let count_sessions = format!("SELECT count(*)::text {OLDER_SESSIONS}");
        let (in_recovery, no_overrides, read_only, sessions, prepared) = tokio::join!(
            session.is_in_recovery(deadline),
            check_no_overrides(session, deadline),
            session.query_value(IS_READ_ONLY, deadline),
            session.query_count(&count_sessions, deadline),
            session.query_count("SELECT count(*)::text FROM pg_prepared_xacts", deadline),
        );
        if in_recovery? {
            return Err(Failure::refused(
                "in recovery: it is a standby and not the old primary, and fenced it would refuse writes after its promotion",
            ));
        }
        no_overrides?;
        Ok(Self { read_only: read_only? == "t", older_sessions: sessions?, prepared: prepared? })
    }

    pub(crate) fn is_fenced(&self) -> bool {
        self.read_only && self.older_sessions == 0
    }

    pub(crate) fn describe(&self) -> String {
        let setting = if self.read_only { "on" } else { "off" };
        let mut text = format!(
            "default_transaction_read_only is {setting} for the server; {} older sessions of clients",
            self.older_sessions
        );
        if self.prepared > 0 {
            text.push_str(&format!("; {} prepared transactions can still be committed", self.prepared));
        }
        text
    }
}

/// Fails if a role or database turns the setting off, since the fence would not apply to it.
async fn check_no_overrides(session: &Session, deadline: Instant) -> Result<(), Failure> {
    let sql = "SELECT coalesce(string_agg(coalesce('role ' || r.rolname, '') || \
                   coalesce(' database ' || d.datname, ''), ', '), '') \
                   FROM pg_db_role_setting s LEFT JOIN pg_roles r ON r.oid = s.setrole \
                   LEFT JOIN pg_database d ON d.oid = s.setdatabase \
                   WHERE EXISTS (SELECT 1 FROM unnest(s.setconfig) c \
                   WHERE c ~* '^(default_transaction_read_only|transaction_read_only)=(of|f|n|0)')";
    match session.query_value(sql, deadline).await?.trim() {
        "" => Ok(()),
        overrides => Err(Failure::refused(format!(
            "default_transaction_read_only is set separately for {overrides}, which would bypass the fence; \
                 reset it there (ALTER ROLE/DATABASE … RESET default_transaction_read_only)"
        ))),
    }
}

/// Attempts a write and returns the server's rejection message.
pub(crate) async fn prove_write_rejected(session: &Session, deadline: Instant) -> Result<String, Failure> {
    let write = session.query("BEGIN; CREATE TABLE failoverd_fence_proof ()", deadline);
    let (written, rolled_back) = tokio::join!(write, session.query("ROLLBACK", deadline));
    match rolled_back.and(written) {
        Err(failure) if failure.code.as_deref() == Some(READ_ONLY_SQL_TRANSACTION) => Ok(failure.reason),
        Err(failure) => Err(failure),

        Ok(_) => Err(Failure::retryable("a write was still accepted (and rolled back)")),
    }
}

/// Returns a query that terminates the sessions that may still write, and counts them.
pub(crate) fn termination_query() -> String {
    format!(
        "SELECT count(*) FILTER (WHERE ended) FROM (SELECT pg_terminate_backend(pid) AS ended {OLDER_SESSIONS}) AS sessions"
    )
}

async fn end_older_sessions(context: &ActionContext, session: &Session, deadline: Instant) -> ActionResult<()> {
    let guard = epoch::check(context, session, deadline).await?;
    guard.call_guarded(context, session, &termination_query(), deadline).await.map(drop)
}

impl Fence {
    pub(crate) fn new(params: PostgresFence) -> Self {
        Self { params }
    }

    /// Returns the run's session with the server, and refuses a server of another cluster.
    async fn connect(&self, context: &ActionContext, deadline: Instant) -> Result<Session, Failure> {
        let session = resume(context, self.url(), self.params.ca_file.as_deref(), deadline).await?;
        session.check_cluster(self.params.system_identifier.as_deref(), deadline).await?;
        Ok(session)
    }

    /// Like [`Self::connect`], and refuses a server whose manager can replace it.
    async fn connect_unmanaged(&self, context: &ActionContext, deadline: Instant) -> Result<Session, Failure> {
        let session = self.connect(context, deadline).await?;
        check_unmanaged(&session, RoleChange::Fence, deadline).await?;
        Ok(session)
    }

    pub(crate) fn url(&self) -> &SecretText {
        &self.params.url
    }

    /// Fails if the server answers and has a manager.
    pub(crate) async fn check_no_manager(&self, context: &ActionContext, deadline: Instant) -> Result<(), Failure> {
        let Ok(session) = self.connect(context, deadline).await else { return Ok(()) };
        match check_unmanaged(&session, RoleChange::Fence, deadline).await {
            Ok(()) => context.keep(self.url(), session),
            Err(failure) if failure.kind == FailureKind::Denied => return Err(failure),
            Err(_) => {}
        }
        Ok(())
    }

    pub(crate) fn allows_standby(&self) -> bool {
        self.params.allow_standby
    }

    /// True if the server is a standby and that counts as fenced.
    async fn is_allowed_standby(&self, session: &Session, deadline: Instant) -> Result<bool, Failure> {
        Ok(self.params.allow_standby && session.is_in_recovery(deadline).await?)
    }

    /// True for the fence of a declared service, which its promotion lifts. Other plans may lift theirs with SQL of
    /// their own, after which every commit would hang.
    fn holds_commits(&self) -> bool {
        self.params.allow_standby || self.params.agent.is_some()
    }

    /// Returns the standby names if the fence still has to replace them.
    async fn names_to_fence(&self, session: &Session, deadline: Instant) -> Result<Option<StandbyNames>, Failure> {
        if !self.holds_commits() {
            return Ok(None);
        }
        let names = StandbyNames::fetch(session, deadline).await?;
        Ok((session.is_superuser() && !names.is_fenced()).then_some(names))
    }

    /// Returns the findings about the server that hold with and without an agent.
    pub(crate) async fn check_server(&self, ready: &ReadyContext, questions: &[Question]) -> Vec<Finding> {
        let ReadyContext { context, subject, .. } = ready;
        let deadline = call_deadline(context, READ_TIMEOUT);
        let session = match self.connect(context, deadline).await {
            Ok(session) => session,
            Err(failure) => return vec![finding_from_failure(subject, failure)],
        };
        let mut findings = ask(&mut ServerCheck { session: &session, names: None, deadline }, subject, questions).await;
        findings.extend(check_slots(&session, subject, deadline).await);
        findings.extend(check_synchronized_slots(&session, subject, deadline).await);
        findings
    }

    /// Writes the dirty pages while the server still takes writes, to shorten its restart.
    pub(crate) async fn checkpoint(&self, context: &ActionContext) -> ActionResult<()> {
        let deadline = call_deadline(context, READ_TIMEOUT.min(context.remaining() / 4));
        let Ok(session) = self.connect(context, deadline).await else { return Ok(()) };
        let permit = context.acquire_permit()?;
        let _best_effort = session.execute(permit, "CHECKPOINT", deadline).await;
        Ok(())
    }

    /// Applies the remaining changes. Returns the number of terminated sessions and the epoch guard's note. Sets
    /// `changed` once anything may have been modified.
    async fn apply_fence(&self, context: &ActionContext, changed: &mut bool) -> ActionResult<(u64, String)> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let session = self.connect_unmanaged(context, deadline).await?;
        let state = FenceState::fetch(&session, deadline).await?;
        let guard = epoch::record(context, &session, deadline).await?;
        let (names, mut configuration) =
            tokio::try_join!(self.names_to_fence(&session, deadline), alter_system::read(&session, deadline))?;
        let mut is_loaded = format!("({IS_READ_ONLY})");
        if !state.read_only || names.is_some() {
            let permit = context.acquire_permit()?;
            let statement = format!("ALTER SYSTEM SET {} = on", lines::READ_ONLY.name());
            let set = session.execute(permit, &statement, deadline).await;
            *changed = !set.as_ref().is_err_and(|failure| failure.0.kind != FailureKind::Unknown);
            set?;
            if let Some(names) = names {
                names.change(&mut configuration, FENCE_NAME);
                alter_system::save(context, &session, &configuration, deadline).await?;
                is_loaded += &format!(" AND current_setting('synchronous_standby_names') = '{FENCE_NAME}'");
            }
            guard.call_guarded(context, &session, "pg_reload_conf()", deadline).await?;
        }
        *changed = true;
        // If sessions were terminated before the reload took effect, clients would reconnect and write.
        let terminate = format!("CASE WHEN {is_loaded} THEN ({})::text ELSE '' END", termination_query());
        loop {
            let terminated = guard.call_guarded(context, &session, &terminate, deadline).await?;
            if !terminated.is_empty() {
                context.keep(self.url(), session);
                return Ok((parse_count(&terminated)?, guard.evidence_suffix()));
            }
            if Instant::now() + Duration::from_millis(100) >= deadline {
                return Err(Failure::unknown("the server has not read its new setting in time").into());
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Removes the fence, however much of it was applied.
    async fn remove_fence(&self, context: &ActionContext) -> ActionResult<()> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let session = self.connect(context, deadline).await?;
        let guard = epoch::record(context, &session, deadline).await?;
        let (names, mut configuration) =
            tokio::try_join!(StandbyNames::fetch(&session, deadline), alter_system::read(&session, deadline))?;
        if self.holds_commits() {
            names.lift(&mut configuration);
        }
        configuration.lift_read_only();
        alter_system::save(context, &session, &configuration, deadline).await?;
        guard.call_guarded(context, &session, "pg_reload_conf()", deadline).await?;
        Ok(())
    }
}

impl TryAction for Fence {
    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        let to_finding = |failure| finding_from_failure(&context.subject, failure);
        let session = self.connect_unmanaged(&context.context, deadline).await.map_err(to_finding)?;
        let alternative = "fence the server in another way; on Amazon RDS use rds.fence";
        alter_system::check(&session, lines::READ_ONLY, alternative, deadline).await.map_err(to_finding)?;
        drop(session);
        let observed = async { Finding::from_observed(&context.subject, self.observe(&context.context).await) };
        if !self.holds_commits() {
            return Ok(vec![observed.await]);
        }
        let (finding, mut findings) =
            tokio::join!(observed, self.check_server(context, &[Question::FenceHolds, Question::RestartKeepsRole]));
        findings.insert(0, Question::FenceHolds.mark(finding).with("not stopped", REMAINING_RISK));
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let session = self.connect_unmanaged(context, deadline).await?;
        if self.is_allowed_standby(&session, deadline).await? {
            return Ok(Observed::Done { evidence: STANDBY_EVIDENCE.into() });
        }
        let state = FenceState::fetch(&session, deadline).await?;
        if state.is_fenced() && self.names_to_fence(&session, deadline).await?.is_none() {
            return Ok(Observed::Done { evidence: state.describe() });
        }
        epoch::check(context, &session, deadline).await?;
        context.keep(self.url(), session);
        Ok(Observed::NotDone { evidence: state.describe(), before: json!({ "read_only": state.read_only }) })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let mut changed = false;
        match self.apply_fence(context, &mut changed).await {
            Ok((terminated, guard_note)) => {
                Ok(Applied::Accepted { evidence: format!("it was set; {terminated} sessions were ended{guard_note}") })
            }
            Err(error) if !changed => Err(error),
            // The fence may be partly applied. An unknown outcome lets it be observed and undone.
            Err(error) => Ok(Applied::Unknown { reason: error.to_string() }),
        }
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let session = self.connect(context, deadline).await?;
        let (is_standby, state, rejection) = tokio::join!(
            self.is_allowed_standby(&session, deadline),
            FenceState::fetch(&session, deadline),
            prove_write_rejected(&session, deadline)
        );
        if is_standby? {
            return Ok(Verified::yes(STANDBY_EVIDENCE));
        }
        let state = state?;
        if !state.is_fenced() {
            if state.read_only {
                // A session that was still logging in when the others were ended was not listed yet, and any later reload
                // makes all sessions older. Neither would end by itself.
                let _needs_permit = end_older_sessions(context, &session, deadline).await;
            }
            return Ok(Verified::NotYet { evidence: state.describe() });
        }
        let evidence = format!("a write was refused: {}; {}", rejection?, state.describe());
        context.keep(self.url(), session);
        Ok(Verified::yes(evidence))
    }

    async fn try_compensate(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        self.remove_fence(context).await.map_err(ActionError::after_write)?;
        Ok(Applied::Accepted { evidence: "the fence was lifted: new sessions may write".into() })
    }
}
