//! Counts the rows in which the live database differs from a throwaway copy.
//!
//! The live server only reads each table once, and sends two hashes for each row. The copy does the join, so neither the
//! daemon nor the live server needs memory or disk for it.

use std::fmt;
use std::time::Instant;

use super::catalog::{Column, fetch_columns, fetch_tree};
use super::limits::{self, Limit};
use super::{SESSION_SETTINGS, find_table, own_rows, reader};
use crate::postgres::backup::progress::USER_RELATIONS;
use crate::postgres::client::{Session, parse_count};
use crate::postgres::quote::quote_literal;
use crate::sdk::action::progress::report;
use crate::sdk::clients::Failure;

const LIVE_HASHES: &str = "pg_temp.failoverd_live";

/// How one table differs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Difference {
    table: String,
    is_dropped: bool,
    /// The rows that only the copy has.
    pub(crate) missing: u64,
    pub(crate) changed: u64,
    /// The rows that only the live table has. They are not counted under a condition, which only the copy evaluates.
    new: Option<u64>,
    limits: Vec<Limit>,
}

impl Difference {
    pub(crate) fn is_none(&self) -> bool {
        !self.has_loss() && self.limits.is_empty() && self.new.unwrap_or_default() == 0
    }

    /// True if the copy has rows or values that a restore would bring back.
    pub(crate) fn has_loss(&self) -> bool {
        self.is_dropped || self.missing > 0 || self.changed > 0
    }

    /// Returns the reason if a restore would mix up old and new rows.
    pub(crate) fn describe_danger(&self) -> Option<String> {
        self.limits.iter().find(|limit| matches!(limit, Limit::ReusedKeys(_))).map(|limit| limit.describe(&self.table))
    }

    /// Says what a restore cannot repair, and what to do.
    pub(crate) fn describe_limit(&self) -> Option<String> {
        self.limits.first().map(|limit| limit.describe(&self.table))
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { table, missing, changed, .. } = self;
        if self.is_dropped {
            write!(f, "{table}: dropped, {missing} missing")?;
        } else {
            write!(f, "{table}: {missing} missing, {changed} changed")?;
        }
        if let Some(new) = self.new {
            write!(f, ", {new} new")?;
        }
        self.limits.iter().try_for_each(|limit| write!(f, " ({})", limit.describe(table)))
    }
}

/// Compares the named tables, or else all that the copy has.
pub(crate) async fn compare(
    copy: &Session,
    live: &Session,
    (names, condition): (&[String], Option<&str>),
    deadline: Instant,
) -> Result<Vec<Difference>, Failure> {
    let mut tables = Vec::new();
    for name in names {
        tables.push(find_table(copy, name, "the copy", deadline).await?);
    }
    if names.is_empty() {
        let sql = format!(
            "SELECT format('%I.%I', nspname, relname) FROM {USER_RELATIONS} \
             WHERE relkind IN ('r', 'p') AND NOT relispartition ORDER BY 1"
        );
        tables = copy.query_column(&sql, deadline).await?;
    }
    let confined = match condition {
        Some(_) => Some(reader::open(copy, deadline).await?),
        None => None,
    };
    let reader = confined.as_ref().unwrap_or(copy);
    let timeout_ms = deadline.saturating_duration_since(Instant::now()).as_millis().clamp(1, i32::MAX as u128);
    let zone = quote_literal(&live.query_value("SHOW TimeZone", deadline).await?);
    let settings = format!("{SESSION_SETTINGS}; SET TimeZone = {zone}; SET statement_timeout = {timeout_ms}");
    live.query(&settings, deadline).await?;
    reader.query(&format!("{settings}; SET default_transaction_read_only = off"), deadline).await?;
    reader.query(&format!("CREATE TABLE {LIVE_HASHES} (key bigint, content bigint)"), deadline).await?;

    let mut differences = Vec::new();
    for (index, table) in tables.iter().enumerate() {
        report(&format!("comparing {table}, {} of {}", index + 1, tables.len()));
        let mut difference = compare_table(reader, live, table, condition, deadline).await?;
        difference.limits.extend(limits::of_definition(copy, table, &tables, deadline).await?);
        if difference.changed > 0 {
            difference.limits.extend(limits::of_sequences((copy, live), table.clone(), deadline).await?);
        }
        if difference.missing > 0 {
            difference.limits.extend(limits::of_parents((copy, live), table, &tables, deadline).await?);
        }
        differences.push(difference);
    }
    Ok(differences)
}

async fn compare_table(
    copy: &Session,
    live: &Session,
    table: &str,
    condition: Option<&str>,
    deadline: Instant,
) -> Result<Difference, Failure> {
    let filter = match condition {
        Some(condition) => reader::enclose(copy, table, condition, deadline).await?,
        None => "true".to_owned(),
    };
    let old_rows = format!("{} l WHERE {filter}", own_rows(table, &fetch_tree(copy, table, deadline).await?));
    let live_tree = fetch_tree(live, table, deadline).await?;
    if live_tree.is_empty() {
        let missing = copy.query_count(&format!("SELECT count(*) FROM {old_rows}"), deadline).await?;
        return Ok(Difference { table: table.to_owned(), is_dropped: true, missing, ..Difference::default() });
    }
    let (mut columns, old) = (fetch_columns(live, table, deadline).await?, fetch_columns(copy, table, deadline).await?);
    let is_in_copy = |column: &Column| old.iter().any(|own| own.sql == column.sql);
    let has_key =
        columns.iter().any(|column| column.is_key) && columns.iter().all(|column| !column.is_key || is_in_copy(column));
    let is_lost = |name: &&String| columns.iter().all(|column| column.sql != **name);
    let lost_columns: Vec<String> = old.iter().map(|column| &column.sql).filter(is_lost).cloned().collect();
    columns.retain(is_in_copy);
    let hash = |only_key: bool| {
        let names = columns.iter().filter(|column| column.is_key || !only_key).map(|column| column.sql.as_str());
        format!("hashtextextended(ROW({})::text, 0)", names.collect::<Vec<_>>().join(", "))
    };
    let hashes = format!("{} AS key, {} AS content", hash(has_key), hash(false));

    copy.query(&format!("TRUNCATE {LIVE_HASHES}"), deadline).await?;
    let live_rows = format!("SELECT {hashes} FROM {}", own_rows(table, &live_tree));
    live.copy_to_table(&live_rows, copy, LIVE_HASHES, deadline).await?;
    copy.query(&format!("ANALYZE {LIVE_HASHES}"), deadline).await?;
    let sql = if has_key {
        format!(
            "SELECT count(*) FILTER (WHERE now.key IS NULL), count(*) FILTER (WHERE now.content <> past.content),
                count(*) FILTER (WHERE past.key IS NULL)
             FROM (SELECT {hashes} FROM {old_rows}) past FULL JOIN {LIVE_HASHES} now ON now.key = past.key"
        )
    } else {
        // Rows without a key can only be counted. One that has changed is missing, and new.
        format!(
            "SELECT coalesce(sum(greatest(surplus, 0)), 0), 0, coalesce(sum(greatest(-surplus, 0)), 0)
             FROM (SELECT sum(side) AS surplus FROM (SELECT {hashes}, 1 AS side FROM {old_rows}
                UNION ALL SELECT key, content, -1 FROM {LIVE_HASHES}) sides GROUP BY key) counted"
        )
    };
    let row = copy.query_row(&sql, deadline).await?;
    let counts = row.iter().flatten().map(|text| parse_count(text)).collect::<Result<Vec<_>, _>>()?;
    let [missing, changed, new] = counts[..] else {
        return Err(Failure::refused("postgres: an answer of an unexpected form"));
    };
    let new = if condition.is_none() { Some(new) } else { None };
    let mut limits = Vec::from_iter((!lost_columns.is_empty()).then_some(Limit::LostColumns(lost_columns)));
    if missing > 0 && new != Some(0) {
        let has_long_key = columns.iter().filter(|column| column.is_key).count() > 1;
        limits.extend((!has_key).then_some(Limit::NoKey));
        limits.extend((has_long_key && live_tree[0].is_partitioned).then_some(Limit::PartitionInKey));
    }
    Ok(Difference { table: table.to_owned(), is_dropped: false, missing, changed, new, limits })
}
