//! Keeps replication synchronous across a change of roles. A promoted server commits alone, and waits for a standby
//! again as soon as it has one.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use futures::future::join_all;

use super::peers;
use super::server::{LocalServer, QUERY_TIMEOUT, action_context, to_failure};
use super::state::StateFile;
use crate::postgres::agent::protocol::PROBE_MARK;
use crate::postgres::client::Session;
use crate::postgres::configuration::{Configuration, alter_system, lines};
use crate::postgres::quote::quote_literal;
use crate::postgres::replication::facts::standby::NAME_QUERY;
use crate::postgres::replication::synchronous::{FENCE_NAME, StandbyNames, mirrored};
use crate::sdk::clients::Failure;
use crate::sdk::sync::lock;

/// Records the name of the local standby, and whether the commits of its primary wait for it.
pub(super) async fn learn(state: &StateFile, session: &Session, primary: &Session) -> Result<(), Failure> {
    let deadline = Instant::now() + QUERY_TIMEOUT;
    let name = session.query_value(NAME_QUERY, deadline).await?;
    // A primary that has only just got its standby back may not wait for it yet.
    let sql = format!(
        "SELECT CASE WHEN sync_priority > 0 THEN current_setting('synchronous_standby_names') ELSE '' END \
         FROM pg_stat_replication WHERE application_name = {} AND state = 'streaming' AND NOT pg_is_in_recovery() \
         AND (sync_priority > 0 OR backend_start < now() - interval '10s') \
         AND current_setting('synchronous_standby_names') <> '{FENCE_NAME}'",
        quote_literal(&name)
    );
    state.update(|state| state.standby_name = Some(name));
    let names = primary.query_value(&sql, deadline).await?;
    state.update(|state| state.inherited_names = Some(names));
    Ok(())
}

/// Makes the commits of the local primary wait again, if they did before and enough standbys stream.
pub(super) async fn restore(
    server: &LocalServer,
    state: &StateFile,
    session: &Session,
    own: &StandbyNames,
) -> Result<(), Failure> {
    if !own.current.is_empty() {
        state.update(|state| state.inherited_names = None);
        return Ok(());
    }
    let stored = state.get();
    let candidates = match (&server.settings.synchronous_standby_names, stored.inherited_names) {
        (Some(names), _) => vec![names.clone()],
        (None, None) => vec![own.suspended.clone()],
        // The former primary did not wait for this server.
        (None, Some(names)) if names.is_empty() => Vec::new(),
        (None, Some(names)) => {
            let name = stored.standby_name.unwrap_or_default();
            vec![mirrored(&names, &name, &peer_names(server).await), own.suspended.clone()]
        }
    };
    let Some(names) = candidates.iter().find(|names| !names.is_empty() && own.would_commit(names)) else {
        return Ok(());
    };
    let context = action_context(stored.epoch, QUERY_TIMEOUT);
    let mut configuration = alter_system::read(session, context.deadline).await?;
    // What was remembered is older than the owner's change. Our line is about to give way to that.
    if configuration.hides_change(lines::STANDBY_NAMES) {
        return Ok(());
    }
    own.change(&mut configuration, names);
    alter_system::save(&context, session, &configuration, context.deadline).await.map_err(to_failure)?;
    session.query("SELECT pg_reload_conf()", context.deadline).await?;
    tracing::info!(names, "commits wait for a standby again");
    Ok(())
}

/// Returns the names under which the peers stream.
pub(super) async fn peer_names(server: &LocalServer) -> Vec<String> {
    join_all(server.settings.peers.values().map(|url| peers::ask(url, NAME_QUERY)))
        .await
        .into_iter()
        .flatten()
        .collect()
}

/// The first of these probes may predate the announcement, and the last may be unanswered.
const PROBES_TO_SEE: usize = 4;
const FRESH_CONTACT: Duration = Duration::from_secs(1);

/// Lets commits go on without a synchronous standby that is gone. A daemon that still took that standby for complete
/// would promote it and lose them, so the change is first announced to its probe, and never made out of its reach.
pub(super) struct Release<'a> {
    after: Option<Duration>,
    last_contact: &'a Mutex<Instant>,
    waiting_since: Option<Instant>,
    /// The probes since the announcement.
    probes: BTreeSet<String>,
}

impl<'a> Release<'a> {
    pub(super) fn new(after: Option<Duration>, last_contact: &'a Mutex<Instant>) -> Self {
        Self { after, last_contact, waiting_since: None, probes: BTreeSet::new() }
    }

    pub(super) async fn check(&mut self, session: &Session, own: &StandbyNames) -> Result<(), Failure> {
        let is_waiting = !own.is_fenced() && !own.would_commit(&own.current);
        self.waiting_since = if is_waiting { self.waiting_since.or(Some(Instant::now())) } else { None };
        let is_due = self.waiting_since.zip(self.after).is_some_and(|(since, after)| since.elapsed() >= after)
            && lock(self.last_contact).elapsed() < FRESH_CONTACT;
        let context = action_context(0, QUERY_TIMEOUT);
        let deadline = context.deadline;
        if is_due != own.is_leaving {
            self.probes.clear();
            let announce = |configuration: &mut Configuration| {
                if is_due { configuration.set(lines::LEAVING, "on") } else { configuration.delete(lines::LEAVING) }
            };
            alter_system::edit(&context, session, deadline, announce).await.map_err(to_failure)?;
            session.query("SELECT pg_reload_conf()", deadline).await?;
        } else if is_due {
            self.probes.insert(session.query_value(&last_probe_query(), deadline).await?);
            if self.probes.len() >= PROBES_TO_SEE {
                tracing::warn!("commits no longer wait for the standby that is gone");
                own.set(&context, session, "", deadline).await.map_err(to_failure)?;
                session.query("SELECT pg_reload_conf()", deadline).await?;
            }
        }
        Ok(())
    }
}

/// Selects the start of the newest query of a `postgres` probe.
fn last_probe_query() -> String {
    format!("SELECT concat(max(query_start)) FROM pg_stat_activity WHERE query ~ '^\\s*{PROBE_MARK}'")
}
