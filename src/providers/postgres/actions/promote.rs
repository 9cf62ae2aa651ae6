//! `postgres.promote`.

use std::time::Instant;

use serde_json::Value;

use crate::postgres::actions::verify_write;
use crate::postgres::client::{Session, early_session, resume};
use crate::postgres::configuration::{Configuration, alter_system, lines};
use crate::postgres::epoch::{EpochGuard, StoredEpochs};
use crate::postgres::manager::{RoleChange, check_unmanaged};
use crate::postgres::replication::held::{HELD_SETTING, HeldPrimary, OWN_TIMELINES, is_on_own_timeline};
use crate::postgres::replication::questions::ServerCheck;
use crate::postgres::replication::refused_wal;
use crate::postgres::replication::synchronous::StandbyNames;
use crate::postgres::{PostgresPromote, standby};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::failure::WriteFailure;
use crate::sdk::readiness::database::{Question, ask};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionResult, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// Makes a standby writable. Requires PostgreSQL 12 or later.
///
/// Without `system_identifier`, any server that is not in recovery counts as promoted, whichever cluster it belongs to.
/// <https://www.postgresql.org/docs/current/functions-admin.html#FUNCTIONS-RECOVERY-CONTROL>
pub struct Promote {
    params: PostgresPromote,
}

/// What a promotion needs to know of its server.
struct ServerState {
    in_recovery: bool,
    /// A description of the state, for the journal.
    evidence: String,
    /// True if a session or a command holds up its replay.
    is_replay_blocked: bool,
    is_read_only: bool,
    names: StandbyNames,
    /// `None` also for a step that lifts no fence.
    held: Option<HeldPrimary>,
    /// The value of [`HELD_SETTING`], if an agent has held the server without a recovery since its start. A server keeps
    /// the name of a custom setting whose line is gone.
    held_setting: Option<String>,
}

/// All that a promotion reads before its first change.
struct Inspection {
    state: ServerState,
    epochs: StoredEpochs,
    configuration: Configuration,
}

/// A new value of `synchronous_standby_names`.
enum NewNames<'a> {
    /// The one that the server would have without its fence.
    Unfenced,
    Given(&'a str),
}

/// It does not wait for the promotion: `verify` does that, and a prompt response keeps the outcome known.
const PROMOTE: &str = "pg_promote(false)";
const POSITIONS: &str = "SELECT format('received up to %s, replayed up to %s', \
    coalesce(pg_last_wal_receive_lsn()::text, 'nothing'), coalesce(pg_last_wal_replay_lsn()::text, 'nothing'))";

impl Promote {
    /// Creates the action.
    pub fn new(params: PostgresPromote) -> Self {
        Self { params }
    }

    async fn connect(&self, context: &ActionContext, deadline: Instant) -> Result<Session, Failure> {
        resume(context, &self.params.url, self.params.ca_file.as_deref(), deadline).await
    }

    fn has_fence_to_lift(&self, state: &ServerState) -> bool {
        self.params.lift_fence && (state.is_read_only || state.names.is_fenced())
    }

    /// Returns what becomes of `synchronous_standby_names`, unless it stays as it is.
    fn names_to_set(&self, state: &ServerState) -> Option<NewNames<'_>> {
        match self.params.synchronous_standby_names.as_deref() {
            Some("") if self.params.lift_fence && stays_synchronous(state) => {
                state.names.is_fenced().then_some(NewNames::Unfenced)
            }
            Some(names) => (state.names.current != names).then_some(NewNames::Given(names)),
            None => (self.params.lift_fence && state.names.is_fenced()).then_some(NewNames::Unfenced),
        }
    }

    /// Returns the answers for the standby of a declared service.
    async fn answer_questions(&self, session: &Session, deadline: Instant) -> Vec<Finding> {
        use Question::{CommitsAlone, Complete, Promotable, RestartKeepsRole, ServesOldPrimary};
        let mut server = ServerCheck { session, names: self.params.synchronous_standby_names.as_deref(), deadline };
        let mut findings = ask(
            &mut server,
            "PostgreSQL standby",
            &[Promotable, CommitsAlone, ServesOldPrimary, Complete, RestartKeepsRole],
        )
        .await;
        if let Ok(Some(_)) = HeldPrimary::fetch(session, deadline).await {
            findings.push(Finding::not_ready(
                "PostgreSQL standby",
                Aspect::Matches,
                "it is a former primary that follows no server",
            ));
        }
        findings
    }

    /// Fails if a manager would undo the promotion, or if a setting that it needs cannot be changed.
    async fn check_allowed(&self, session: &Session, deadline: Instant) -> Result<(), Failure> {
        const ALTERNATIVE: &str = "change it in the server's configuration";
        let ((), state) = tokio::try_join!(
            check_unmanaged(session, RoleChange::Promote, deadline),
            self.fetch_state(session, deadline)
        )?;
        if self.names_to_set(&state).is_some() {
            alter_system::check(session, lines::STANDBY_NAMES, ALTERNATIVE, deadline).await?;
        }
        if self.has_fence_to_lift(&state) {
            alter_system::check(session, lines::READ_ONLY, ALTERNATIVE, deadline).await?;
        }
        Ok(())
    }

    /// Reads the state in one round trip, and rejects a standby that has a manager or would not survive a promotion.
    async fn fetch_state(&self, session: &Session, deadline: Instant) -> Result<ServerState, Failure> {
        let held =
            async { if self.params.lift_fence { HeldPrimary::fetch(session, deadline).await } else { Ok(None) } };
        let held_setting = format!("SELECT current_setting('{HELD_SETTING}', true)");
        let (in_recovery, unmanaged, positions, blocker, read_only, names, held, held_setting, promotable) = tokio::join!(
            session.is_in_recovery(deadline),
            check_unmanaged(session, RoleChange::Promote, deadline),
            session.query_value(POSITIONS, deadline),
            standby::describe_blocker(session, deadline),
            session.query_value("SHOW default_transaction_read_only", deadline),
            StandbyNames::fetch(session, deadline),
            held,
            session.query_row(&held_setting, deadline),
            refused_wal::check_promotable(session, deadline),
        );
        let (in_recovery, blocker) = (in_recovery?, blocker.unwrap_or_default());
        let evidence = if in_recovery {
            unmanaged.and(promotable)?;
            format!("in recovery; {}{blocker}", positions?)
        } else {
            "not in recovery".into()
        };
        Ok(ServerState {
            in_recovery,
            evidence,
            is_replay_blocked: !blocker.is_empty(),
            is_read_only: read_only? == "on",
            names: names?,
            held: held?,
            held_setting: held_setting?.pop().flatten(),
        })
    }

    /// Reads the state and the epochs together, and rejects a server of another cluster.
    async fn inspect(&self, session: &Session, deadline: Instant) -> Result<(ServerState, StoredEpochs), Failure> {
        let (cluster, state, epochs) = tokio::join!(
            session.check_cluster(self.params.system_identifier.as_deref(), deadline),
            Box::pin(self.fetch_state(session, deadline)),
            StoredEpochs::fetch(session, deadline),
        );
        cluster?;
        Ok((state?, epochs?))
    }

    /// Like [`Self::inspect`], with the configuration files.
    async fn inspect_for_change(&self, session: &Session, deadline: Instant) -> Result<Inspection, Failure> {
        let ((state, epochs), configuration) =
            tokio::try_join!(self.inspect(session, deadline), alter_system::read(session, deadline))?;
        Ok(Inspection { state, epochs, configuration })
    }

    /// Uses the session of an early login if that answers at once.
    async fn connect_and_inspect(
        &self,
        context: &ActionContext,
        deadline: Instant,
    ) -> Result<(Session, Inspection), Failure> {
        if let Some(early) = early_session::take(context, &self.params.url, self.params.ca_file.as_deref()).await {
            let answer_by = deadline.min(Instant::now() + early.patience);
            if let Ok(inspection) = Box::pin(self.inspect_for_change(&early.session, answer_by)).await {
                return Ok((early.session, inspection));
            }
        }
        let session = self.connect(context, deadline).await?;
        let inspection = Box::pin(self.inspect_for_change(&session, deadline)).await?;
        Ok((session, inspection))
    }

    /// Records the epoch, and gives the server the settings of a primary that takes writes.
    async fn change_settings(
        &self,
        context: &ActionContext,
        session: &Session,
        Inspection { state, epochs, mut configuration }: Inspection,
        deadline: Instant,
    ) -> ActionResult<EpochGuard> {
        let guard = epochs.replace(context, session, deadline).await?;
        if let Some(held) = state.held {
            let sql = format!(
                "SELECT concat_ws(' ', nullif(ltrim(current_setting('{OWN_TIMELINES}', true)), ''), {} + 1)",
                held.timeline
            );
            configuration.set(lines::OWN_TIMELINES, &session.query_value(&sql, deadline).await?);
        }
        match self.names_to_set(&state) {
            Some(NewNames::Unfenced) => state.names.lift(&mut configuration),
            Some(NewNames::Given(names)) => state.names.change(&mut configuration, names),
            None => {}
        }
        alter_system::save(context, session, &configuration, deadline).await?;
        let permit = context.acquire_permit()?;
        if self.has_fence_to_lift(&state) {
            // Only now: if the names could not be written, the server must stay fenced.
            let reset = format!("ALTER SYSTEM RESET {}", lines::READ_ONLY.name());
            session.execute(permit, &reset, deadline).await.map_err(WriteFailure::preparatory)?;
            guard.call_guarded(context, session, "pg_reload_conf()", deadline).await?;
        } else {
            // The server accepts no writes yet, so the settings have had no effect.
            session.execute(permit, "SELECT pg_reload_conf()", deadline).await.map_err(WriteFailure::preparatory)?;
        }
        Ok(guard)
    }

    /// Reads the state, and whether the server has begun its timeline by leaving a hold.
    async fn inspect_result(
        &self,
        session: &Session,
        deadline: Instant,
    ) -> Result<(ServerState, StoredEpochs, bool), Failure> {
        // The timeline is read second, so that it is that of a server whose recovery has ended.
        let on_own_timeline =
            async { if self.params.lift_fence { is_on_own_timeline(session, deadline).await } else { Ok(false) } };
        let (inspected, is_on_own_timeline) = tokio::join!(self.inspect(session, deadline), on_own_timeline);
        let (state, epochs) = inspected?;
        let is_on_own_timeline = !state.in_recovery && is_on_own_timeline?;
        Ok((state, epochs, is_on_own_timeline))
    }
}

/// True for a primary whose standbys still stream, or that has only restarted: a restart must not override the owner's
/// choice that commits wait for a lost standby.
fn stays_synchronous(state: &ServerState) -> bool {
    let has_only_restarted = state.held.is_some_and(|held| !held.is_fenced)
        || (!state.in_recovery && state.held_setting.as_deref() == Some("on"));
    state.names.would_commit(state.names.unfenced()) || has_only_restarted
}

/// True if a hold without a recovery has ended with the owner's value in effect. A promotion would have suspended that.
fn has_stayed_synchronous(state: &ServerState) -> bool {
    state.held_setting.is_some() && state.names.suspended.is_empty() && !state.names.is_fenced()
}

impl TryAction for Promote {
    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        let session = self
            .connect(&context.context, deadline)
            .await
            .map_err(|failure| finding_from_failure("PostgreSQL standby", failure))?;
        let names = self.params.synchronous_standby_names.as_deref();
        let (mut findings, allowed) = tokio::join!(
            standby::check_readiness(&session, self.params.system_identifier.as_deref(), names, deadline),
            self.check_allowed(&session, deadline)
        );
        let refusal = allowed.err();
        findings.extend(refusal.map(|failure| finding_from_failure("PostgreSQL standby", failure)));
        if self.params.lift_fence {
            let mark = |finding: Finding| {
                if finding.aspect == Aspect::Permitted { Question::Promotable.mark(finding) } else { finding }
            };
            findings = findings.into_iter().map(mark).collect();
            findings.extend(self.answer_questions(&session, deadline).await);
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let (session, inspection) = self.connect_and_inspect(context, deadline).await?;
        context.keep(&self.params.url, session);
        let evidence = inspection.state.evidence.clone();
        if !inspection.state.in_recovery && !self.has_fence_to_lift(&inspection.state) {
            return Ok(Observed::Done { evidence });
        }
        inspection.epochs.check(context)?;
        context.keep_observation(&self.params.url, inspection);
        Ok(Observed::NotDone { evidence, before: Value::Null })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let session = self.connect(context, deadline).await?;
        let inspection = match context.take_observation(&self.params.url) {
            Some(inspection) => inspection,
            None => self.inspect_for_change(&session, deadline).await?,
        };
        let state = &inspection.state;
        let (is_fenced, is_replay_blocked) = (self.has_fence_to_lift(state), state.is_replay_blocked);
        if !state.in_recovery {
            if !is_fenced {
                return Err(Failure::retryable("not in recovery any more").into());
            }
            check_unmanaged(&session, RoleChange::Promote, deadline).await?;
            let guard = self.change_settings(context, &session, inspection, deadline).await?;
            return Ok(Applied::Accepted { evidence: format!("its fence was lifted{}", guard.evidence_suffix()) });
        }
        let (guard, answer) = if is_fenced || state.held.is_some() || self.names_to_set(state).is_some() {
            let guard = self.change_settings(context, &session, inspection, deadline).await?;
            let answer = guard.call_guarded(context, &session, PROMOTE, deadline).await?;
            (guard, answer)
        } else {
            inspection.epochs.replace_and_call(context, &session, PROMOTE, deadline).await?
        };
        if answer != "true" {
            return Ok(Applied::Unknown { reason: "pg_promote answered false".into() });
        }
        let mut evidence = "PostgreSQL accepted the promotion".to_owned();
        // Without a permit no session is terminated, but the promotion is already under way.
        if is_replay_blocked && let Ok(count @ 1..) = standby::terminate_blockers(context, &session, deadline).await {
            evidence += &format!("; {count} sessions that held up its replay were ended");
        }
        context.keep(&self.params.url, session);
        Ok(Applied::Accepted { evidence: evidence + &guard.evidence_suffix() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let session = self.connect(context, deadline).await?;
        let (mut state, epochs, mut is_on_own_timeline) = self.inspect_result(&session, deadline).await?;
        // A long backlog can meet a query at any time. This also waits for the end of the recovery.
        if state.in_recovery && epochs.check(context).is_ok() {
            let _needs_permit = standby::terminate_blockers(context, &session, deadline).await;
            (state, _, is_on_own_timeline) = self.inspect_result(&session, deadline).await?;
        }
        if state.in_recovery {
            context.keep(&self.params.url, session);
            return Ok(Verified::NotYet { evidence: state.evidence });
        }
        if is_on_own_timeline || (self.params.lift_fence && has_stayed_synchronous(&state)) {
            // Its commits may wait for a standby as they did before. The probe reports that.
            session.query("SET synchronous_commit = local", deadline).await?;
        }
        let endpoint = verify_write::ConnectParams { url: &self.params.url, ca_file: self.params.ca_file.as_deref() };
        Ok(verify_write::prove_writable(context, endpoint, &session, deadline).await?)
    }
}
