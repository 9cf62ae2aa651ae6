//! Replication slots across a rejoin. A rewind and a copy drop them all, and one that survives on a former primary
//! retains WAL for a consumer that has moved on.
//! <https://www.postgresql.org/docs/current/warm-standby.html#STREAMING-REPLICATION-SLOTS>

use std::fs;
use std::time::Instant;

use super::server::LocalServer;
use super::state::Slot;
use crate::postgres::client::connect;
use crate::postgres::configuration::lines;
use crate::postgres::quote::quote_literal;
use crate::sdk::action::phases::READ_TIMEOUT;
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;

/// The place of the database's OID in a slot's file, after the header and the name. It is zero for a physical slot.
const DATABASE_OID: std::ops::Range<usize> = 80..84;

/// Returns the slots of the stopped server.
pub(super) fn read(server: &LocalServer) -> Vec<Slot> {
    let slot = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().ok().filter(|name| !name.contains('.'))?;
        let is_physical = fs::read(entry.path().join("state")).ok()?.get(DATABASE_OID)? == [0; 4];
        Some(if is_physical { Slot::Physical(name) } else { Slot::Logical(name) })
    };
    fs::read_dir(server.file("pg_replslot")).into_iter().flatten().flatten().filter_map(slot).collect()
}

/// Returns the names of the logical slots that the server at `url` does not have.
pub(super) async fn missing_logical(slots: &[Slot], url: &SecretText) -> Result<Vec<String>, Failure> {
    let logical = |slot: &Slot| if let Slot::Logical(name) = slot { Some(name.clone()) } else { None };
    let mut names: Vec<String> = slots.iter().filter_map(logical).collect();
    if !names.is_empty() {
        let deadline = Instant::now() + READ_TIMEOUT;
        let sql = "SELECT coalesce(string_agg(slot_name, ' '), '') FROM pg_replication_slots \
                   WHERE NOT temporary AND wal_status IS DISTINCT FROM 'lost'";
        let present = connect(url, None, deadline).await?.query_value(sql, deadline).await?;
        names.retain(|name| !present.split(' ').any(|other| other == name));
    }
    Ok(names)
}

/// Drops what is left of the former slots, and creates the physical ones again. These retain no WAL before their
/// consumer connects.
pub(super) async fn renew(server: &LocalServer, slots: &[Slot]) -> Result<(), Failure> {
    for slot in slots {
        let (Slot::Physical(name) | Slot::Logical(name)) = slot;
        let name = quote_literal(name);
        let existing = format!("FROM pg_replication_slots s WHERE slot_name = {name}");
        let drop = format!(
            "SELECT pg_drop_replication_slot(slot_name) {existing} AND NOT active \
             AND to_jsonb(s) ->> 'synced' IS DISTINCT FROM 'true'"
        );
        server.query(&drop, READ_TIMEOUT).await?;
        if let Slot::Physical(_) = slot {
            let create =
                format!("SELECT pg_create_physical_replication_slot({name}) WHERE NOT EXISTS (SELECT {existing})");
            server.query(&create, READ_TIMEOUT).await?;
        }
    }
    Ok(())
}

/// Gives the standby a slot if the primary used one as a standby, and limits the WAL that a slot may retain. Returns
/// whether it did.
pub(super) async fn attach(server: &LocalServer, url: &SecretText) -> Result<bool, Failure> {
    let deadline = Instant::now() + READ_TIMEOUT;
    let primary = connect(url, None, deadline).await?;
    // The peers and the directory identify this server, so that a later rejoin finds the same slot.
    let identity = quote_literal(&format!(
        "{:?}{}",
        server.settings.peers.keys().collect::<Vec<_>>(),
        server.data_dir.path().display()
    ));
    let name = format!("'failoverd_' || left(encode(sha256(convert_to({identity}, 'UTF8')), 'hex'), 8)");
    let sql = format!(
        "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = {name} AND NOT active; \
         SELECT (pg_create_physical_replication_slot({name}, true)).slot_name \
         WHERE current_setting('primary_slot_name') <> '' AND current_setting('max_slot_wal_keep_size') <> '-1' \
         AND (SELECT count(*) FROM pg_replication_slots) < current_setting('max_replication_slots')::int"
    );
    let Some(name) = primary.query(&sql, deadline).await?.first.into_iter().flatten().flatten().next() else {
        return Ok(false);
    };
    server.edit(|configuration| configuration.ensure(lines::SLOT, &name))?;
    server.query("SELECT pg_reload_conf()", READ_TIMEOUT).await?;
    Ok(true)
}
