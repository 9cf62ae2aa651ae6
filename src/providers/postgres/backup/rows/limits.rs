//! Finds what a restore of rows cannot repair in a table, or may get wrong.

use std::time::Instant;

use super::catalog::{fetch_sequences, relation_array};
use crate::postgres::client::Session;
use crate::postgres::quote::quote_literal;
use crate::sdk::clients::Failure;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    /// Only the copy has these columns. A restore changes no table that exists.
    LostColumns(Vec<String>),
    /// A recovery empties the table.
    Unlogged,
    /// A table that inherits from it, and that is not restored with it.
    Child(String),
    /// An updated row cannot be told from a deleted one.
    NoKey,
    /// The same, for a row whose partition column was updated. PostgreSQL makes that column part of the key.
    PartitionInKey,
    /// The sequence of this table, or of one that it refers to, has gone back. So equal keys mean different rows.
    ReusedKeys(String),
    /// Such a sequence has another file, as after `RESTART IDENTITY`, but also after a harmless `ALTER SEQUENCE`.
    AlteredSequence(String),
}

impl Limit {
    pub(super) fn describe(&self, table: &str) -> String {
        match self {
            Self::LostColumns(columns) => format!(
                "{table} lacks the column {}: add it again or rename it back, and then restore with --overwrite",
                columns.join(", ")
            ),
            Self::Unlogged => format!("{table} is unlogged, so the backup has none of its rows"),
            Self::Child(child) => format!("{child} inherits from {table}, and is left out unless you name it too"),
            Self::NoKey => {
                "WARNING: without a primary key, an updated row counts as missing, and would be there twice".into()
            }
            Self::PartitionInKey => {
                "WARNING: a row whose partition column was updated counts as missing, and would be there twice".into()
            }
            Self::ReusedKeys(owner) => format!(
                "the sequence of {owner} was set back, so its new rows have the keys of old ones: give them unused keys, \
                 and advance the sequence"
            ),
            Self::AlteredSequence(owner) => format!(
                "WARNING: the sequence of {owner} was altered. If it was restarted, new rows have the keys of old ones, and \
                 old rows would refer to them"
            ),
        }
    }
}

/// Returns the limits that follow from the table's definition in the copy. `named` are all tables of the restore.
pub(super) async fn of_definition(
    copy: &Session,
    table: &str,
    named: &[String],
    deadline: Instant,
) -> Result<Vec<Limit>, Failure> {
    let own = format!("to_regclass({})", quote_literal(table));
    let sql = format!(
        "SELECT inhrelid::regclass::text FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid
         WHERE inhparent = {own} AND NOT relispartition AND inhrelid <> ALL ({}) ORDER BY 1 LIMIT 3",
        relation_array(named.iter())
    );
    let mut limits: Vec<Limit> = copy.query_column(&sql, deadline).await?.into_iter().map(Limit::Child).collect();
    let sql = format!("SELECT FROM pg_class WHERE oid = {own} AND relpersistence = 'u'");
    if copy.query(&sql, deadline).await?.returned > 0 {
        limits.push(Limit::Unlogged);
    }
    Ok(limits)
}

/// Checks the sequences of the tables that this one refers to, and that are not `named` themselves.
pub(super) async fn of_parents(
    (copy, live): (&Session, &Session),
    table: &str,
    named: &[String],
    deadline: Instant,
) -> Result<Vec<Limit>, Failure> {
    let sql = format!(
        "SELECT DISTINCT format('%I.%I', nspname, relname) FROM pg_constraint JOIN pg_class c ON c.oid = confrelid
            JOIN pg_namespace n ON n.oid = relnamespace
         WHERE contype = 'f' AND conparentid = 0 AND conrelid = to_regclass({}) AND confrelid <> ALL ({})",
        quote_literal(table),
        relation_array(named.iter())
    );
    let mut limits = Vec::new();
    for parent in copy.query_column(&sql, deadline).await? {
        limits.extend(of_sequences((copy, live), parent, deadline).await?);
    }
    Ok(limits)
}

/// Checks whether the table may have given out its keys a second time.
pub(super) async fn of_sequences(
    (copy, live): (&Session, &Session),
    table: String,
    deadline: Instant,
) -> Result<Option<Limit>, Failure> {
    let mut is_altered = false;
    for sequence in fetch_sequences(copy, &relation_array([&table].into_iter()), deadline).await? {
        let name = quote_literal(&sequence.sql);
        let file = format!("SELECT concat(pg_relation_filenode(to_regclass({name})))");
        let live_file = live.query_value(&file, deadline).await?;
        if live_file.is_empty() || sequence.maxima.is_empty() {
            continue;
        }
        is_altered |= live_file != copy.query_value(&file, deadline).await?;
        // After a recovery, a sequence is some numbers ahead. So the copy's highest key counts, if it is from the sequence.
        let now = live.query_value(&format!("SELECT last_value::text FROM {}", sequence.sql), deadline).await?;
        let sql = format!(
            "SELECT FROM {} WHERE greatest({}) BETWEEN {}::numeric + 1 AND last_value",
            sequence.sql,
            sequence.maxima.join(", "),
            quote_literal(&now)
        );
        if copy.query(&sql, deadline).await?.returned > 0 {
            return Ok(Some(Limit::ReusedKeys(table)));
        }
    }
    Ok(is_altered.then_some(Limit::AlteredSequence(table)))
}
