//! The SQLite outbox: undelivered notices, stored next to the journal.

use std::sync::Arc;

use rusqlite::{Connection, Transaction, TransactionBehavior, params};

use super::schema;
use super::shared::{Shared, Store};
use kernel::model::{AlertKey, IncidentId, Notice};
use providers::sdk::traits::{AddressedNotice, Delivery, JournalError, Outbox, OutboxItem, Undelivered};

/// After this many attempts a notice is queued behind those with fewer attempts. The receiver may be rejecting only
/// this notice, and the next one may be a page.
const MAX_IN_ORDER_ATTEMPTS: u32 = 3;
/// Number of abandoned notices retained, so that operators can see what was not delivered.
const MAX_ABANDONED: u32 = 1000;
/// Maximum number of pending notices per receiver, so that one that is down for months cannot fill the disk.
const MAX_PENDING_PER_ROUTE: i64 = 10_000;
/// The queue length is checked once per this many inserts, because counting is slower than inserting.
const LIMIT_CHECK_PERIOD: i64 = 256;
/// Maximum number of incident threads retained.
const MAX_THREADS: u32 = 1000;

/// The outbox of an embedded store.
pub struct SqliteOutbox {
    pub(super) shared: Arc<Shared>,
}

/// An outbox row whose notice is not yet parsed.
struct OutboxRow {
    id: i64,
    route: String,
    notice: String,
    attempts: u32,
}

impl OutboxRow {
    fn into_item(self) -> Result<OutboxItem, serde_json::Error> {
        let notice: Notice = serde_json::from_slice(self.notice.as_bytes())?;
        Ok(OutboxItem { id: self.id, route: self.route, notice, attempts: self.attempts })
    }
}

impl SqliteOutbox {
    fn pending_rows(&self, route: &str, limit: u32) -> Result<Vec<OutboxRow>, JournalError> {
        self.shared.read(|store| {
            let query = || -> rusqlite::Result<Vec<OutboxRow>> {
                let mut statement = store.connection.prepare_cached(
                    "SELECT * FROM (SELECT id, route, notice, attempts FROM outbox WHERE given_up = 0 AND route = ?1
                                    ORDER BY id LIMIT ?3)
                     ORDER BY CASE WHEN attempts < ?2 THEN 0 ELSE attempts END, id",
                )?;
                let rows = statement.query_map(params![route, MAX_IN_ORDER_ATTEMPTS, limit], |row| {
                    Ok(OutboxRow { id: row.get(0)?, route: row.get(1)?, notice: row.get(2)?, attempts: row.get(3)? })
                })?;
                rows.collect()
            };
            query().map_err(|error| self.shared.outbox_unreadable(&schema::describe(&error)))
        })
    }

    fn read<T>(&self, query: impl FnOnce(&Store) -> rusqlite::Result<T>) -> Result<T, JournalError> {
        self.shared.read(|store| query(store).map_err(|error| self.shared.outbox_unreadable(&schema::describe(&error))))
    }

    fn write(&self, operation: impl FnOnce(&mut Store) -> rusqlite::Result<()>) -> Result<(), JournalError> {
        self.shared.write(|store| operation(store).map_err(|error| self.shared.write_error(schema::describe(&error))))
    }
}

impl Shared {
    /// Serializes notices to their stored form: receivers and JSON.
    pub(super) fn serialize_notices<'a>(
        &self,
        notices: &'a [AddressedNotice],
    ) -> Result<Vec<(&'a [String], String)>, JournalError> {
        let text = |addressed: &'a AddressedNotice| {
            let text = serde_json::to_string(&addressed.notice)
                .map_err(|error| self.write_error(format!("a notice cannot be serialized: {error}")))?;
            Ok((addressed.routes.as_slice(), text))
        };
        notices.iter().map(text).collect()
    }
}

/// Inserts notices into the outbox within a transaction.
pub(super) fn insert(transaction: &Transaction<'_>, notices: &[(&[String], String)]) -> rusqlite::Result<()> {
    for (routes, json) in notices {
        for route in *routes {
            transaction
                .prepare_cached("INSERT INTO outbox (route, notice) VALUES (?1, ?2)")?
                .execute(params![route, json])?;
            if transaction.last_insert_rowid() % LIMIT_CHECK_PERIOD == 0 {
                enforce_queue_limit(transaction, route)?;
            }
        }
    }
    Ok(())
}

/// Abandons the oldest notices of a receiver whose queue is too long.
fn enforce_queue_limit(transaction: &Transaction<'_>, route: &str) -> rusqlite::Result<()> {
    let count_sql = "SELECT count(*) FROM outbox WHERE given_up = 0 AND route = ?1";
    let waiting: i64 = transaction.prepare_cached(count_sql)?.query_row([route], |row| row.get(0))?;
    if waiting <= MAX_PENDING_PER_ROUTE {
        return Ok(());
    }
    let abandon_sql = "UPDATE outbox SET given_up = 1, reason = ?3 WHERE id IN
                  (SELECT id FROM outbox WHERE given_up = 0 AND route = ?1 ORDER BY id LIMIT ?2)";
    let reason = format!("more than {MAX_PENDING_PER_ROUTE} notices were waiting for this receiver");
    transaction.prepare_cached(abandon_sql)?.execute(params![route, waiting - MAX_PENDING_PER_ROUTE, reason])?;
    prune_abandoned(transaction)
}

impl Outbox for SqliteOutbox {
    fn put(&mut self, routes: &[String], notice: &Notice) -> Result<(), JournalError> {
        if routes.is_empty() {
            return Ok(());
        }
        let addressed = [AddressedNotice { routes: routes.to_vec(), notice: notice.clone() }];
        let serialized = self.shared.serialize_notices(&addressed)?;
        self.write(|store| {
            let transaction = store.connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
            insert(&transaction, &serialized)?;
            transaction.commit()
        })
    }

    fn waiting(&mut self) -> Result<Vec<String>, JournalError> {
        self.shared.read(|store| {
            let query = || -> rusqlite::Result<Vec<String>> {
                let sql = "SELECT DISTINCT route FROM outbox WHERE given_up = 0";
                store.connection.prepare_cached(sql)?.query_map([], |row| row.get(0))?.collect()
            };
            query().map_err(|error| self.shared.outbox_unreadable(&schema::describe(&error)))
        })
    }

    fn pending(&mut self, route: &str, limit: u32) -> Result<Vec<OutboxItem>, JournalError> {
        let mut items = Vec::new();
        for row in self.pending_rows(route, limit)? {
            let id = row.id;
            match row.into_item() {
                Ok(item) => items.push(item),
                // An unreadable notice must not block those behind it.
                Err(error) => {
                    tracing::error!(id, %error, "a notice in the outbox cannot be read, and is given up");
                    // If the store is no longer writable the row stays, and the other notices are still delivered.
                    let _ = self.settle(id, Delivery::GivenUp { reason: format!("it cannot be read: {error}") });
                }
            }
        }
        Ok(items)
    }

    fn settle(&mut self, id: i64, result: Delivery) -> Result<(), JournalError> {
        self.write(|store| {
            let connection = &store.connection;
            match result {
                Delivery::Delivered => {
                    connection.prepare_cached("DELETE FROM outbox_handed_over WHERE id = ?1")?.execute([id])?;
                    connection.prepare_cached("DELETE FROM outbox WHERE id = ?1")?.execute([id])
                }
                Delivery::Failed { reason } => connection
                    .prepare_cached("UPDATE outbox SET attempts = attempts + 1, reason = ?2 WHERE id = ?1")?
                    .execute(params![id, reason]),
                Delivery::GivenUp { reason } => abandon_where(store, "id", &id, &reason),
            }
            .map(|_| ())
        })
    }

    fn hand_over(&mut self, item: &OutboxItem, to: &str, notice: &Notice) -> Result<bool, JournalError> {
        let addressed = [AddressedNotice { routes: vec![to.to_owned()], notice: notice.clone() }];
        let serialized = self.shared.serialize_notices(&addressed)?;
        let mut is_new = false;
        self.write(|store| {
            let transaction = store.connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
            let mark_sql = "INSERT OR IGNORE INTO outbox_handed_over (id, copy) VALUES (?1, ?2)";
            is_new = transaction.prepare_cached(mark_sql)?.execute([item.id, 0])? == 1;
            if is_new {
                insert(&transaction, &serialized)?;
                // A fallback copy is never forwarded again, because two receivers may be each other's fallback.
                transaction.prepare_cached(mark_sql)?.execute([transaction.last_insert_rowid(), 1])?;
            }
            transaction.commit()
        })?;
        Ok(is_new)
    }

    fn undelivered(&mut self, limit: u32) -> Result<Vec<Undelivered>, JournalError> {
        self.read(|store| {
            let mut statement = store.connection.prepare_cached(
                "SELECT id, route, notice, attempts, given_up, reason,
                        EXISTS (SELECT 1 FROM outbox_handed_over AS over WHERE over.id = outbox.id AND over.copy = 0)
                 FROM outbox ORDER BY id DESC LIMIT ?1",
            )?;
            let rows = statement.query_map([limit], |row| {
                let raw = OutboxRow { id: row.get(0)?, route: row.get(1)?, notice: row.get(2)?, attempts: row.get(3)? };
                Ok((raw, row.get(4)?, row.get(5)?, row.get(6)?))
            })?;
            let rows: Vec<(OutboxRow, bool, Option<String>, bool)> = rows.collect::<rusqlite::Result<_>>()?;
            let to_undelivered = |(raw, given_up, reason, handed_over): (OutboxRow, bool, Option<String>, bool)| {
                Some(Undelivered { item: raw.into_item().ok()?, given_up, handed_over, reason })
            };
            Ok(rows.into_iter().filter_map(to_undelivered).collect())
        })
    }

    fn given_up(&mut self) -> Result<Vec<(String, u64)>, JournalError> {
        self.read(|store| {
            let sql = "SELECT route, count(*) FROM outbox WHERE given_up = 1 GROUP BY route";
            let mut statement = store.connection.prepare_cached(sql)?;
            let to_count = |row: &rusqlite::Row<'_>| Ok((row.get(0)?, row.get::<_, i64>(1)?.unsigned_abs()));
            statement.query_map([], to_count)?.collect()
        })
    }

    fn thread(&mut self, route: &str, incident: &IncidentId) -> Result<Option<String>, JournalError> {
        self.read(|store| {
            let sql = "SELECT thread FROM outbox_threads WHERE route = ?1 AND incident = ?2";
            let mut statement = store.connection.prepare_cached(sql)?;
            let mut rows = statement.query_map(params![route, incident.as_str()], |row| row.get(0))?;
            rows.next().transpose()
        })
    }

    fn keep_thread(&mut self, route: &str, incident: &IncidentId, thread: &str) -> Result<(), JournalError> {
        self.write(|store| {
            let insert_sql = "INSERT OR IGNORE INTO outbox_threads (route, incident, thread) VALUES (?1, ?2, ?3)";
            store.connection.prepare_cached(insert_sql)?.execute(params![route, incident.as_str(), thread])?;
            let prune_sql = "DELETE FROM outbox_threads WHERE rowid NOT IN
                       (SELECT rowid FROM outbox_threads ORDER BY rowid DESC LIMIT ?1)";
            store.connection.prepare_cached(prune_sql)?.execute([MAX_THREADS]).map(drop)
        })
    }

    fn alerts(&mut self, route: &str) -> Result<Vec<Notice>, JournalError> {
        let rows: Vec<String> = self.read(|store| {
            let mut statement = store.connection.prepare_cached("SELECT notice FROM outbox_alerts WHERE route = ?1")?;
            statement.query_map([route], |row| row.get(0))?.collect()
        })?;
        // A later release may have written an alert that this one does not know.
        Ok(rows.iter().filter_map(|json| serde_json::from_slice(json.as_bytes()).ok()).collect())
    }

    fn set_alert(&mut self, route: &str, key: &AlertKey, notice: Option<&Notice>) -> Result<(), JournalError> {
        let json = notice.map(serde_json::to_string).transpose();
        let json = json.map_err(|error| self.shared.write_error(format!("a notice cannot be serialized: {error}")))?;
        let key = key.to_string();
        self.write(|store| {
            let upsert_sql = "INSERT OR REPLACE INTO outbox_alerts (route, key, notice) VALUES (?1, ?2, ?3)";
            let delete_sql = "DELETE FROM outbox_alerts WHERE route = ?1 AND key = ?2";
            match json {
                Some(json) => store.connection.prepare_cached(upsert_sql)?.execute(params![route, key, json]),
                None => store.connection.prepare_cached(delete_sql)?.execute(params![route, key]),
            }
            .map(drop)
        })
    }

    fn abandon(&mut self, route: &str, reason: &str) -> Result<usize, JournalError> {
        let mut abandoned = 0;
        self.write(|store| {
            abandoned = abandon_where(store, "route", &route, reason)?;
            Ok(())
        })?;
        Ok(abandoned)
    }
}

fn abandon_where(store: &Store, column: &str, value: &dyn rusqlite::ToSql, reason: &str) -> rusqlite::Result<usize> {
    let sql = format!("UPDATE outbox SET given_up = 1, reason = ?2 WHERE {column} = ?1 AND given_up = 0");
    let count = store.connection.prepare_cached(&sql)?.execute(params![value, reason])?;
    prune_abandoned(&store.connection)?;
    Ok(count)
}

/// Deletes all but the newest abandoned notices.
fn prune_abandoned(connection: &Connection) -> rusqlite::Result<()> {
    let newest_sql = "SELECT id FROM outbox WHERE given_up = 1 ORDER BY id DESC LIMIT ?1";
    let delete_sql = format!("DELETE FROM outbox WHERE given_up = 1 AND id NOT IN ({newest_sql})");
    connection.prepare_cached(&delete_sql)?.execute([MAX_ABANDONED])?;
    let delete_marks_sql = "DELETE FROM outbox_handed_over WHERE id NOT IN (SELECT id FROM outbox)";
    connection.prepare_cached(delete_marks_sql)?.execute([]).map(drop)
}
