//! `mysql.promote`. Each of its statements can be repeated, so an attempt that was interrupted is simply made again.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::mysql::actions::readiness::Check;
use crate::mysql::client::{Session, connect_by, resume};
use crate::mysql::rebuild;
use crate::mysql::server::events::{Events, Schedule};
use crate::mysql::server::layout::{fetch_unmanaged_with, replica_problem, require_gtids};
use crate::mysql::server::state::{Channel, MysqlState, SEMI_SYNC_SOURCE};
use crate::mysql::server::{comparison, epoch, read_only, relay_log, semi_sync};
use crate::mysql::settings::MysqlPromote;
use crate::sdk::action::last_known;
use crate::sdk::action::parameters::display_url;
use crate::sdk::clients::Clients;
use crate::sdk::failure::{Failure, one_line};
use crate::sdk::prober::distance::{self, Allowance, MAX_ALLOWANCE};
use crate::sdk::readiness::database::{Question, ask};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// The time for which a lift waits for the other server, which may be gone.
const REPLICA_PATIENCE: Duration = Duration::from_secs(2);

/// Makes a replica a writable primary.
pub(crate) struct Promote {
    pub(crate) params: MysqlPromote,
    pub(crate) clients: Arc<Clients>,
}

impl Promote {
    async fn connect(&self, context: &ActionContext, next: &[&str]) -> Result<(Session, MysqlState), Failure> {
        let mut session = resume(context, &self.params.url, self.params.ca_file.as_deref()).await?;
        let state = fetch_unmanaged_with(&mut session, next).await?;
        Ok((session, state))
    }

    /// Reads the server `source`, if that responds within `patience`. A promotion does not need it to.
    async fn connect_source(&self, patience: Duration) -> Option<(Session, MysqlState)> {
        let (deadline, ca_file) = (Instant::now() + patience, self.params.ca_file.as_deref());
        let login = connect_by(deadline + MAX_ALLOWANCE, self.params.source.as_ref()?, ca_file);
        let mut session = Allowance::start().scope(distance::timeout_at(deadline, login)).await.ok()?.ok()?;
        session.deadline = Instant::now() + patience;
        let state = MysqlState::fetch(&mut session).await.ok()?;
        Some((session, state))
    }

    /// Returns the events that run on `source`, or that did when it last answered. `None` if it is not the primary.
    async fn schedule(&self) -> Option<Schedule> {
        let name = format!("events of {}", display_url(self.params.source.as_ref()?));
        let Some((mut session, state)) = self.connect_source(REPLICA_PATIENCE).await else {
            return last_known::load(&self.clients, &name).await;
        };
        let schedule = match Events::fetch(&mut session).await {
            _ if state.channel().is_some() => None,
            Ok(events) => Some(events.into_schedule(state.is_fenced())),
            Err(_) => return last_known::load(&self.clients, &name).await,
        };
        if let Err(failure) = last_known::store(&self.clients, &name, serde_json::json!(schedule)).await {
            tracing::warn!("{failure}");
        }
        schedule
    }

    /// True if an attempt has ended between the promotion and its events. A server that somebody else has promoted must
    /// count as done, because the guard against a copy that was detached long ago depends on that.
    async fn has_events_to_resume(&self, context: &ActionContext, session: &mut Session) -> bool {
        if epoch::read(session).await.ok().flatten() != Some(context.epoch.0) {
            return false;
        }
        let Ok(events) = Events::fetch(session).await else { return false };
        events.needs_schedule() && events.can_resume(self.schedule().await.as_ref())
    }

    /// Starts the events on the writable server.
    async fn resume_events(&self, context: &ActionContext, session: &mut Session) -> ActionResult<()> {
        let events = Events::fetch(session).await?;
        if events.needs_schedule() {
            events.resume(context, session, self.schedule().await.as_ref()).await?;
        }
        Ok(())
    }

    /// True for a primary whose replica is about to connect again, as it does after the primary's restart.
    async fn expects_replica(&self, state: &MysqlState) -> bool {
        if state.channel().is_some() {
            return false;
        }
        let other = self.connect_source(REPLICA_PATIENCE).await;
        // A MariaDB replica that has restarted too does not know the ID of its source until it has connected.
        let is_coming = |channel: &Channel| {
            channel.is_receiver_started() && channel.source_id.as_deref().is_none_or(|id| id == state.id())
        };
        other.is_some_and(|(_, other)| other.channel().is_some_and(is_coming))
    }
}

/// Compares a replica with its source.
fn source_problem(state: &MysqlState, source: &MysqlState) -> Option<String> {
    let channel = state.channel()?;
    if channel.source_id.is_some() && state.channel_from(source).is_none() {
        return Some(format!("it replicates from {}, which is not the primary", channel.source()));
    }
    let errant = state.errant(source);
    let lost = errant.clone().without_origin(state.id());
    if !lost.is_empty() {
        return Some(format!(
            "it has replicated transactions that the primary lacks ({lost}); the primary may have lost data, so \
                 keep this replica, which may have the only copy"
        ));
    }
    (!errant.is_empty()).then(|| {
        format!(
            "it has errant transactions ({errant}); rebuild it with `failoverd reprotect SERVICE` or `mysql.rejoin`"
        )
    })
}

/// Refuses a server whose data is not known to be what its GTIDs say.
async fn check_promotable(session: &mut Session, state: &MysqlState) -> Result<(), Failure> {
    if rebuild::is_incomplete(session, state).await? {
        return Err(Failure::refused("its rebuild has not finished, so it has only a part of the data"));
    }
    let Some(channel) = state.channel() else { return Ok(()) };
    // MariaDB keeps the received position while it applies the relay log without GTIDs.
    if channel.uses_gtids() || channel.retrieved.is_empty() {
        require_gtids(state)?;
    }
    if channel.source_id.is_none() && state.executed.is_empty() {
        return Err(Failure::refused("it is empty, and has never replicated from its source"));
    }
    Ok(())
}

impl TryAction for Promote {
    const MAKES_SEVERAL_CHANGES: bool = true;

    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let subject = ready.subject.as_str();
        let connected = self.connect(&ready.context, &[]).await;
        let (mut session, state) = connected.map_err(|failure| finding_from_failure(subject, failure))?;
        let mut primary = self.connect_source(ready.context.remaining() / 2).await;
        let problem = replica_problem(&state).or_else(|| source_problem(&state, &primary.as_ref()?.1));
        let source = state.channel().map_or_else(|| "nobody".to_owned(), |channel| channel.source());
        let mut findings = vec![
            Finding::from_problem(subject, Aspect::Matches, problem).with("replica of", source),
            Finding::from_problem(subject, Aspect::Fresh, state.channel().and_then(|channel| channel.problem()))
                .with_measurement("transactions to apply", state.backlog().count()),
        ];
        // This also runs after a change of roles, when the last measurement is of a replica.
        if primary.is_some() {
            self.schedule().await;
        }
        let mut check = Check::new(&mut session, &state);
        check.source = primary.as_mut().map(|(session, _)| session);
        findings.extend(
            ask(&mut check, subject, &[Question::Promotable, Question::CommitsAlone, Question::Complete]).await,
        );
        if let (Some((source, _)), Some(url)) = (&mut primary, &self.params.source) {
            findings.extend(comparison::compare(subject, &self.clients, url, (source, &mut session)).await);
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let (mut session, state) = self.connect(context, &[epoch::QUERY]).await?;
        if state.channel().is_none() && state.is_writable() && !self.has_events_to_resume(context, &mut session).await {
            return Ok(Observed::Done { evidence: state.describe() });
        }
        check_promotable(&mut session, &state).await?;
        epoch::check(context, &mut session).await?;
        context.keep(&self.params.url, session);
        Ok(Observed::NotDone { evidence: state.describe(), before: Value::Null })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let (mut session, state) = self.connect(context, &[epoch::QUERY]).await?;
        check_promotable(&mut session, &state).await?;
        epoch::check(context, &mut session).await?;
        let mut notes = String::new();
        // The applier's commits would wait too.
        let lacks_replicas = state.status.number("rpl_semi_sync_source_clients") < state.required_acknowledgements();
        let would_wait =
            state.variables.is_on(SEMI_SYNC_SOURCE) && lacks_replicas && !self.expects_replica(&state).await;
        if would_wait {
            semi_sync::suspend(context, &self.clients, &mut session, &state).await?;
            notes += "; semi-synchronous replication was turned off, because no replica is connected";
        }
        if state.channel().is_some() {
            relay_log::apply_and_stop(context, &mut session, state.clone()).await?;
            // The relay log may have held a newer promotion.
            epoch::check(context, &mut session).await?;
            read_only::detach_and_lift(context, &mut session, &state).await?;
        } else {
            read_only::lift(context, &mut session, &state).await?;
        }
        match epoch::record(context, &mut session).await {
            Err(denied @ ActionError::Denied(_)) => return Err(denied),
            Err(error) => notes += &format!("; the epoch was not stored: {error}"),
            Ok(()) => {}
        }
        match self.resume_events(context, &mut session).await {
            Err(denied @ ActionError::Denied(_)) => return Err(denied),
            Err(error) => notes += &format!("; its events were not enabled: {error}"),
            Ok(()) => context.keep(&self.params.url, session),
        }
        if state.channel().is_none() {
            return Ok(Applied::Accepted { evidence: format!("it was made writable{notes}") });
        }
        let backlog = state.backlog().count();
        Ok(Applied::Accepted {
            evidence: format!("it was promoted, after applying {backlog} transactions of its relay log{notes}"),
        })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let (mut session, state) = self.connect(context, &[]).await?;
        if state.channel().is_some() {
            return Ok(Verified::NotYet { evidence: state.describe() });
        }
        if state.is_fenced() {
            // It has restarted with `read_only` in its option file.
            return Ok(Verified::Lost { reason: state.describe() });
        }
        let mut verified = read_only::prove_writable(&mut session, &state).await?;
        if let Verified::Yes { evidence, .. } = &mut verified {
            match Events::fetch(&mut session).await {
                Ok(events) if events.waiting().is_empty() => {}
                Ok(events) => {
                    let names = one_line(&events.waiting().join(", "));
                    *evidence += &format!("; these events wait for ALTER EVENT … ENABLE: {names}");
                }
                Err(failure) => *evidence += &format!("; its events cannot be read: {failure}"),
            }
        }
        Ok(verified)
    }

    async fn try_measure(&self) -> ActionResult<()> {
        self.schedule().await;
        Ok(())
    }
}
