//! Suspends the owner's semi-synchronous replication while commits would wait for nobody, and turns it on again.
//!
//! The suspension is never persisted, so after a restart the server has what its owner has configured by then. Until
//! then, the daemon remembers that it was the one who turned the variable off (`semi_sync_returns_unless_the_owner_has_changed_it`).

use super::state::{MysqlState, SEMI_SYNC_SOURCE};
use super::variables::Variable;
use crate::mysql::client::error::ClientError;
use crate::mysql::client::{Flavor, Session, quote};
use crate::sdk::action::last_known;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{ActionContext, ActionResult};

fn record_name(session: &Session) -> String {
    format!("suspension of semi-synchronous replication on {}:{}", session.address.host, session.address.port)
}

/// Returns a text that changes when the server restarts, and on MySQL when anybody sets the variable. The end of a
/// `UUID()` holds a number that the server draws at its start.
async fn stamp(session: &mut Session, state: &MysqlState) -> Result<String, ClientError> {
    let mut stamp = session.query("SELECT RIGHT(UUID(), 17)").await?.pop().unwrap_or_default().first().to_owned();
    if state.flavor == Flavor::Mysql {
        let name = quote(state.variables.name(SEMI_SYNC_SOURCE).unwrap_or_default());
        let query = format!("SELECT SET_TIME FROM performance_schema.variables_info WHERE VARIABLE_NAME = {name}");
        match session.query(&query).await {
            Err(ClientError::Server { code: 1142, .. }) => {}
            rows => stamp += rows?.pop().unwrap_or_default().first(),
        }
    }
    Ok(stamp)
}

/// Turns it off, if it is on.
pub(crate) async fn suspend(
    context: &ActionContext,
    clients: &Clients,
    session: &mut Session,
    state: &MysqlState,
) -> ActionResult<()> {
    let statement = Variable::SemiSyncSource.switch(state, false);
    let Some(statement) = statement.filter(|_| state.variables.is_on(SEMI_SYNC_SOURCE)) else { return Ok(()) };
    session.execute(context, &statement).await?;
    let stamp = stamp(session, state).await?;
    if let Err(failure) = last_known::store(clients, &record_name(session), Some(stamp)).await {
        tracing::warn!("{failure}");
    }
    Ok(())
}

/// Ends the suspension on a primary, if nobody has changed the variable since. Returns a note for the evidence.
pub(crate) async fn resume(context: &ActionContext, clients: &Clients, primary: &mut Session) -> ActionResult<String> {
    let name = record_name(primary);
    let Some(Some(suspended)) = last_known::load::<Option<String>>(clients, &name).await else {
        return Ok(String::new());
    };
    let (state, mut note) = (MysqlState::fetch(primary).await?, String::new());
    if let Some(statement) = Variable::SemiSyncSource.switch(&state, true)
        && !state.variables.is_on(SEMI_SYNC_SOURCE)
        && stamp(primary, &state).await? == suspended
    {
        if state.status.number("rpl_semi_sync_source_clients") < state.required_acknowledgements() {
            return Ok(format!("; {SEMI_SYNC_SOURCE} stays off on the source, because too few replicas acknowledge"));
        }
        primary.execute(context, &statement).await?;
        note += "; semi-synchronous replication is on again";
    }
    last_known::store(clients, &name, None::<String>).await?;
    Ok(note)
}
