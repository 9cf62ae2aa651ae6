//! Has `synchronized_standby_slots` follow a move (PostgreSQL 17). The consumers of failover slots get nothing that the
//! slots in it have not confirmed, so after a promotion it names only standbys that have streamed since.
//! <https://www.postgresql.org/docs/current/runtime-config-replication.html#GUC-SYNCHRONIZED-STANDBY-SLOTS>

use std::time::Instant;

use super::overrides::Setting;
use super::server::QUERY_TIMEOUT;
use super::state::{AgentState, StateFile};
use crate::postgres::client::Session;
use crate::postgres::configuration::lines::{self, Line};
use crate::sdk::failure::Failure;

pub(super) const SETTING: Line = lines::SYNCHRONIZED_SLOTS;
const NAME: &str = SETTING.name();

const STREAMING_SLOTS: &str = "SELECT slot_name::text FROM pg_replication_slots JOIN pg_stat_replication ON pid = active_pid \
    WHERE slot_type = 'physical' AND NOT temporary AND state = 'streaming' AND replay_lsn IS NOT NULL ORDER BY 1";

/// Records whether the primary of the local standby uses the setting.
pub(super) async fn learn(state: &StateFile, primary: &Session) -> Result<(), Failure> {
    let sql =
        format!("SELECT concat(current_setting('{NAME}', true), current_setting('failoverd.overridden_{NAME}', true))");
    let is_used = !primary.query_value(&sql, Instant::now() + QUERY_TIMEOUT).await?.is_empty();
    state.update(|state| state.has_synchronized_slots = is_used);
    Ok(())
}

/// Empties the setting of a server that was just promoted, and adds the slot of each standby that comes to stream.
pub(super) async fn lead(state: &AgentState, session: &Session) -> Result<(), Failure> {
    let Some(setting) = Setting::fetch(session, SETTING).await? else { return Ok(()) };
    if state.was_standby && (state.has_synchronized_slots || !setting.owners_value().is_empty()) {
        tracing::warn!("{NAME} is empty until a standby streams through a slot");
        return setting.replace("").await;
    }
    if !setting.is_overridden {
        return Ok(());
    }
    let mut slots: Vec<&str> = setting.current.split_terminator(", ").collect();
    let streaming = session.query_column(STREAMING_SLOTS, Instant::now() + QUERY_TIMEOUT).await?;
    // Other standbys than those of the service are not promoted, so nothing should wait for them.
    let is_of_peer =
        |slot: &str| slot.starts_with("failoverd_") || setting.owners_value().split([',', ' ']).any(|own| own == slot);
    let Some(new) =
        streaming.iter().find(|slot| !slots.contains(&slot.as_str()) && (is_of_peer(slot) || streaming.len() == 1))
    else {
        return Ok(());
    };
    slots.push(new);
    tracing::info!("logical consumers wait for the standby of the slot {new}");
    setting.replace(&slots.join(", ")).await
}
