//! Copies rows from a restored copy into the live database, in one transaction.
//!
//! The rows are staged in temporary tables first, so writers wait only for the merge. Only the commit needs a permit:
//! without it, the session ends and everything is rolled back.

mod catalog;
pub(crate) mod differences;
mod dropped;
mod large_objects;
mod limits;
mod locks;
mod merge;
mod reader;

use std::path::PathBuf;
use std::time::Instant;

use tokio::io::{AsyncWriteExt, BufWriter};

use super::progress::{result_statement, session_name};
use super::settings::RowMode;
use super::tools::{PendingFile, Tools};
use crate::postgres::client::{Session, parse_count};
use crate::postgres::quote::{quote_identifier, quote_literal};
use crate::sdk::action::progress::report;
use crate::sdk::clients::Failure;
use crate::sdk::traits::{ActionContext, ActionResult};
use catalog::{
    Relation, Sequence, exists, fetch_columns, fetch_sequences, fetch_tree, fetch_triggers, find_tables, relation_array,
};
use dropped::Dropped;
use merge::Merge;

/// Makes values survive the way through text, and makes row security fail instead of hiding rows.
const SESSION_SETTINGS: &str = "SET DateStyle = ISO; SET IntervalStyle = postgres; SET extra_float_digits = 3; \
    SET row_security = off; SET idle_in_transaction_session_timeout = 0";

/// Counts the rows of users that the transaction has changed or deleted, also through foreign keys.
const CHANGED_ROWS_QUERY: &str = "SELECT coalesce(sum(n_tup_upd + n_tup_del), 0)::text FROM pg_stat_xact_user_tables";

/// `unique_violation` in the merge, and its remedy.
const VALUE_IS_TAKEN: (&str, &str) =
    ("23505", "a newer row has the unique value of an old one: change it, or leave the old one out with `where`");
/// `check_violation` when a partition is created, and its remedy.
const ROWS_IN_DEFAULT_PARTITION: (&str, &str) = (
    "23514",
    "newer rows of the dropped partition are in the default one: move them aside, and insert them again afterwards",
);

/// Who has selected the rows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Author {
    /// The configuration.
    Plan,
    /// A person, with `failoverd restore`. Only an unprivileged session of the copy evaluates the condition.
    Operator,
}

/// What to copy.
pub(super) struct Request<'a> {
    /// A description of the copy.
    pub(super) source: String,
    pub(super) author: Author,
    pub(super) tables: &'a [String],
    pub(super) condition: Option<&'a str>,
    pub(super) mode: RowMode,
    /// The file for the rows that are changed or deleted, unless they are discarded.
    pub(super) save_to: Option<PathBuf>,
}

/// A transfer whose tables were found on both sides.
pub(super) struct Transfer<'a> {
    request: Request<'a>,
    tables: Vec<Table>,
    /// The sequences in the copy.
    sequences: Vec<Sequence>,
    dropped: Dropped,
}

struct Table {
    /// The table and its partitions, in the copy.
    tree: Vec<Relation>,
    is_dropped: bool,
    /// The columns of the copy that the live table lacks.
    lost_columns: Vec<String>,
    merge: Merge,
}

/// Returns a table for `FROM`: with its partitions, and without the tables that inherit from it.
fn own_rows(table: &str, tree: &[Relation]) -> String {
    if tree.first().is_some_and(|root| root.is_partitioned) { table.to_owned() } else { format!("ONLY {table}") }
}

/// Returns the quoted name of the one table that `name` can mean in `source`.
async fn find_table(copy: &Session, name: &str, source: &str, deadline: Instant) -> Result<String, Failure> {
    match find_tables(copy, name, deadline).await?.as_slice() {
        [table] => Ok(table.clone()),
        [] => Err(Failure::refused(format!("there is no table {name} in {source}"))),
        several => Err(Failure::refused(format!("{name} can be {}: add its schema", several.join(" or ")))),
    }
}

impl Table {
    async fn read(
        copy: &Session,
        live: &Session,
        request: &Request<'_>,
        index: usize,
        deadline: Instant,
    ) -> Result<Self, Failure> {
        let name = &request.tables[index];
        let table = find_table(copy, name, &request.source, deadline).await?;
        let (tree, live_tree) = (fetch_tree(copy, &table, deadline).await?, fetch_tree(live, &table, deadline).await?);
        let is_dropped = live_tree.is_empty();
        let mut columns = fetch_columns(copy, &table, deadline).await?;
        let mut lost_columns = Vec::new();
        if !is_dropped {
            lost_columns = columns.drain(..).map(|column| column.sql).collect();
            for column in fetch_columns(live, &table, deadline).await? {
                if lost_columns.contains(&column.sql) {
                    lost_columns.retain(|name| *name != column.sql);
                    columns.push(column);
                } else if column.is_key {
                    return Err(Failure::refused(format!(
                        "the copy lacks {} of the primary key of {table}",
                        column.sql
                    )));
                }
            }
        }
        let merge = Merge {
            own_rows: own_rows(&table, if is_dropped { &tree } else { &live_tree }),
            table,
            staged: format!("pg_temp.failoverd_staged_{index}"),
            columns,
            // The line break ends a comment.
            condition: format!(
                "({}\n)",
                request.condition.filter(|_| request.author == Author::Plan).unwrap_or("true")
            ),
            mode: if is_dropped { RowMode::Replace } else { request.mode },
        };
        if merge.mode == RowMode::Overwrite && !merge.has_key() {
            return Err(Failure::refused(format!("{name} has no primary key to match rows by: use another `mode`")));
        }
        Ok(Self { tree, is_dropped, lost_columns, merge })
    }
}

/// Adds what to do if a newer row is in the way. Only its owner can say which of the two rows counts.
fn with_remedy(mut failure: Failure, (code, remedy): (&str, &str)) -> Failure {
    if failure.code.as_deref() == Some(code) {
        failure.reason = format!("nothing was changed, because {remedy}; {}", failure.reason);
    }
    failure
}

fn all_relations(tables: &[Table]) -> String {
    relation_array(tables.iter().flat_map(|table| &table.tree).map(|relation| &relation.sql))
}

impl<'a> Transfer<'a> {
    /// Reads the definitions on both sides. `tools` connect to the copy.
    pub(super) async fn prepare(
        tools: &Tools<'_>,
        copy: &Session,
        live: &Session,
        request: Request<'a>,
    ) -> Result<Self, Failure> {
        let deadline = tools.deadline;
        // The server then qualifies every name.
        copy.query("SET search_path = pg_catalog", deadline).await?;
        let mut tables = Vec::new();
        for index in 0..request.tables.len() {
            tables.push(Table::read(copy, live, &request, index, deadline).await?);
        }
        let (mut seen, mut whole, mut partitions) = (std::collections::BTreeSet::new(), Vec::new(), Vec::new());
        for table in &tables {
            let is_whole = table.is_dropped && table.tree.first().is_some_and(|root| root.as_partition.is_none());
            for relation in &table.tree {
                if !seen.insert(&relation.sql) {
                    return Err(Failure::refused(format!("`tables` covers {} twice: name it once", relation.sql)));
                }
                if is_whole {
                    whole.push(relation);
                } else if !exists(live, &relation.sql, deadline).await? {
                    partitions.push(relation);
                }
            }
        }
        let dropped = Dropped::read(tools, copy, live, &whole, &partitions).await?;
        let sequences = fetch_sequences(copy, &all_relations(&tables), deadline).await?;
        copy.query("RESET search_path", deadline).await?;
        Ok(Self { request, tables, sequences, dropped })
    }

    /// Returns the kind, schema and name of the entries of a dump that hold the data.
    pub(super) fn data_entries(&self) -> Vec<(&'static str, &str, &str)> {
        let leaves = self.tables.iter().flat_map(|table| &table.tree).filter(|relation| !relation.is_partitioned);
        let sequences = self.sequences.iter().map(|sequence| ("SEQUENCE SET", &*sequence.schema, &*sequence.name));
        leaves.map(|leaf| ("TABLE DATA", &*leaf.schema, &*leaf.name)).chain(sequences).collect()
    }

    pub(super) fn may_have_large_objects(&self) -> bool {
        self.tables.iter().flat_map(|table| &table.merge.columns).any(|column| column.is_oid)
    }

    /// Lets a temporary copy that has only definitions take the rows of these tables, without those of others.
    pub(super) async fn prepare_for_loading(
        &self,
        context: &ActionContext,
        copy: &Session,
        deadline: Instant,
    ) -> ActionResult<()> {
        let relations = all_relations(&self.tables);
        let sql = format!(
            "SELECT format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname) FROM pg_constraint
             WHERE (contype = 'f' AND conparentid = 0 OR contype = 'c' AND NOT convalidated AND coninhcount = 0)
                AND conrelid IN (SELECT unnest({relations}) UNION SELECT pg_partition_ancestors(unnest({relations})))
             UNION ALL SELECT format('ALTER TABLE %s DISABLE ROW LEVEL SECURITY', r::regclass) FROM unnest({relations}) r"
        );
        let mut statements = copy.query_column(&sql, deadline).await?;
        statements.extend(fetch_triggers(copy, &relations, deadline).await?.into_iter().map(|trigger| trigger.off));
        let sql = statements.join(";\n");
        let permit = context.acquire_permit()?;
        copy.execute(permit, &sql, deadline).await?;
        Ok(())
    }

    /// Copies the rows and finishes the step's marker. Returns the summary.
    pub(super) async fn run(
        &self,
        context: &ActionContext,
        copy: Session,
        live: Session,
        deadline: Instant,
    ) -> ActionResult<String> {
        let timeout_ms = deadline.saturating_duration_since(Instant::now()).as_millis().clamp(1, i32::MAX as u128);
        let name = quote_literal(&session_name(context));
        let zone = quote_literal(&live.query_value("SHOW TimeZone", deadline).await?);
        let settings = format!(
            "{SESSION_SETTINGS}; SET statement_timeout = {timeout_ms}; SET application_name = {name}; SET TimeZone = {zone}"
        );
        let confined = match self.request.condition.filter(|_| self.request.author == Author::Operator) {
            Some(condition) => Some((reader::open(&copy, deadline).await?, condition)),
            None => None,
        };
        let begin = format!("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; {settings}");
        copy.query(&begin, deadline).await?;
        if let Some((reader, _)) = &confined {
            reader.query(&begin, deadline).await?;
        }
        live.query(&format!("BEGIN ISOLATION LEVEL READ COMMITTED; {settings}"), deadline).await?;
        live.query(&self.dropped.before_staging, deadline).await?;
        match &confined {
            Some((reader, condition)) => self.stage(reader, &live, Some(condition), deadline).await?,
            None => self.stage(&copy, &live, None, deadline).await?,
        }
        let differing = self.describe_differing(&live, deadline).await?;
        report("merging the rows; writes to their tables wait");

        // Clients queue behind a lock that is waited for, or that a lost daemon holds.
        live.query("SET lock_timeout = '5s'; SET idle_in_transaction_session_timeout = '60s'", deadline).await?;
        let created = live.query(&self.dropped.before_rows, deadline).await;
        created.map_err(|failure| with_remedy(failure, ROWS_IN_DEFAULT_PARTITION))?;
        let names: Vec<&str> = self.tables.iter().map(|table| table.merge.table.as_str()).collect();
        locks::stop_writes(&live, names, deadline).await?;
        let saved = self.save_replaced(&live, deadline).await?;
        let counts = self.merge(&live, deadline).await.map_err(|failure| with_remedy(failure, VALUE_IS_TAKEN))?;
        // A summary is cut off, and these matter most.
        let mut notes = differing;
        notes.extend(self.describe_referring(&live, &counts, deadline).await?);
        notes.extend(self.dropped.finish(&live, deadline).await?);
        for Table { merge, .. } in &self.tables {
            let count = large_objects::copy_missing(&copy, &live, merge, deadline).await?;
            notes.extend((count > 0).then(|| format!("{count} large objects of {} returned", merge.table)));
        }
        self.advance_sequences(&copy, &live, deadline).await?;
        if let Some(saved) = saved
            && counts.iter().any(|[deleted, changed, _]| deleted + changed > 0)
        {
            notes.push(format!("the replaced rows are kept in {}", saved.finish(deadline).await?.display()));
        }
        for (table, [deleted, changed, inserted]) in self.tables.iter().zip(counts) {
            let (name, created) = (&table.merge.table, if table.is_dropped { "created, " } else { "" });
            notes.push(format!("{name}: {created}{inserted} inserted, {changed} changed, {deleted} deleted"));
            if inserted > 0 && !table.merge.has_key() && table.merge.mode == RowMode::Missing {
                notes.push(format!("{name} has no primary key, so a row that was updated since is there twice now"));
            }
            notes.extend(table.lost_columns.iter().map(|column| format!("{name} still lacks the column {column}")));
        }
        let summary = format!("{}; from {}", notes.join("; "), self.request.source);
        let commit = format!("{}; COMMIT", result_statement(context, &live, Ok(&summary)).await?);
        let permit = context.acquire_permit()?;
        live.execute(permit, &commit, deadline).await?;
        Ok(summary)
    }

    /// Returns the option with which changed rows get the values of the copy.
    fn overwrite_option(&self) -> &'static str {
        match self.request.author {
            Author::Plan => "`mode = \"overwrite\"`",
            Author::Operator => "`--overwrite`",
        }
    }

    /// Names the tables with rows that the merge leaves different from the copy. A deletion with `ON DELETE SET NULL`
    /// changes rows as well, and bringing back only the missing ones would look like a full repair.
    async fn describe_differing(&self, live: &Session, deadline: Instant) -> Result<Vec<String>, Failure> {
        let mut counts = Vec::new();
        for Table { merge, .. } in &self.tables {
            let Some(query) = merge.count_left_different() else { continue };
            match live.query_count(&query, deadline).await? {
                0 => {}
                count => counts.push(format!("{count} rows of {}", merge.table)),
            }
        }
        if counts.is_empty() {
            return Ok(counts);
        }
        Ok(vec![format!(
            "{} still differ from the copy: {} brings their values back, and also reverts later updates",
            counts.join(" and "),
            self.overwrite_option()
        )])
    }

    /// Names the other tables that the deletion of the returned rows has changed through a foreign key.
    async fn describe_referring(
        &self,
        live: &Session,
        counts: &[[u64; 3]],
        deadline: Instant,
    ) -> Result<Vec<String>, Failure> {
        let refilled = self.tables.iter().zip(counts).filter(|(_, [.., inserted])| *inserted > 0);
        let refilled = relation_array(refilled.map(|(table, _)| &table.merge.table));
        let (named, option) = (all_relations(&self.tables), quote_literal(self.overwrite_option()));
        let sql = format!(
            "SELECT DISTINCT format('%s refers to %s and was not restored: the deletion may have %s', conrelid::regclass,
                confrelid::regclass, CASE confdeltype WHEN 'c' THEN 'deleted rows there, so name it too'
                    ELSE 'cleared those references, so name it too, with ' || {option} END)
             FROM pg_constraint WHERE contype = 'f' AND conparentid = 0 AND confdeltype IN ('c', 'n', 'd')
                AND confrelid = ANY ({refilled}) AND conrelid <> ALL ({named})"
        );
        live.query_column(&sql, deadline).await
    }

    /// `own_condition` takes the place of that of each table.
    async fn stage(
        &self,
        copy: &Session,
        live: &Session,
        own_condition: Option<&str>,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let mut total = 0;
        for Table { merge, tree, .. } in &self.tables {
            let Merge { table, staged, condition, .. } = merge;
            let condition = match own_condition {
                Some(text) => reader::enclose(copy, table, text, deadline).await?,
                None => condition.clone(),
            };
            report(&format!("copying the rows of {table}"));
            live.query(&merge.create_staged(), deadline).await?;
            let query = format!("SELECT {} FROM {} l WHERE {condition}", merge.column_list(), own_rows(table, tree));
            total += copy.copy_to_table(&query, live, staged, deadline).await?;
            live.query(&format!("ANALYZE {staged}"), deadline).await?;
        }
        if total == 0 && !self.tables.iter().all(|table| table.is_dropped) {
            let source = &self.request.source;
            return Err(Failure::refused(format!("no such rows are in {source}: is it from before the damage?")));
        }
        Ok(())
    }

    /// Writes the rows that the merge changes or deletes, as a script that loads them into temporary tables.
    async fn save_replaced(&self, live: &Session, deadline: Instant) -> Result<Option<PendingFile>, Failure> {
        let Some(path) = self.request.save_to.clone() else { return Ok(None) };
        if self.request.mode == RowMode::Missing {
            return Ok(None);
        }
        let (pending, file) = PendingFile::create(path, deadline).await?;
        let (mut writer, failed) = (BufWriter::new(tokio::fs::File::from_std(file)), |error| pending.failure(&error));
        for (Table { merge, .. }, name) in self.tables.iter().zip(self.request.tables) {
            let saved = quote_identifier(&format!("replaced_{}", name.replace('.', "_")));
            let head = format!("CREATE TEMPORARY TABLE {saved} (LIKE {});\nCOPY {saved} FROM stdin;\n", merge.table);
            writer.write_all(head.as_bytes()).await.map_err(failed)?;
            for query in merge.replaced_rows() {
                pending.while_there_is_room(live.copy_to_writer(&query, &mut writer, deadline)).await??;
            }
            writer.write_all(b"\\.\n").await.map_err(failed)?;
        }
        writer.flush().await.map_err(failed)?;
        Ok(Some(pending))
    }

    /// Changes all tables in one statement, at whose end the foreign keys are checked, so that their order does not
    /// matter. Returns the deleted, changed and inserted rows of each table.
    async fn merge(&self, live: &Session, deadline: Instant) -> Result<Vec<[u64; 3]>, Failure> {
        // The rows have passed the triggers once. A second time would alter them, or repeat side effects.
        let triggers = fetch_triggers(live, &all_relations(&self.tables), deadline).await?;
        for trigger in &triggers {
            live.query(&trigger.off, deadline).await?;
        }
        let (changes, counts): (Vec<_>, Vec<_>) =
            (self.tables.iter().flat_map(|table| table.merge.statements()).enumerate())
                .map(|(index, change)| {
                    (format!("change_{index} AS ({change})"), format!("(SELECT count(*) FROM change_{index})"))
                })
                .unzip();
        let before = live.query_count(CHANGED_ROWS_QUERY, deadline).await?;
        let row =
            live.query_row(&format!("WITH {} SELECT {}", changes.join(",\n"), counts.join(", ")), deadline).await?;
        let numbers = row.iter().flatten().map(|text| parse_count(text)).collect::<Result<Vec<_>, _>>()?;
        let counts = numbers.as_chunks::<3>().0.to_vec();
        live.query("SET CONSTRAINTS ALL IMMEDIATE", deadline).await?;
        let expected = before + counts.iter().map(|[deleted, changed, _]| deleted + changed).sum::<u64>();
        match live.query_count(CHANGED_ROWS_QUERY, deadline).await?.checked_sub(expected) {
            Some(0) => {}
            Some(others) => {
                return Err(Failure::refused(format!(
                    "foreign keys would change or delete {others} other rows, so nothing was changed: name their tables \
                     too, or keep newer rows with `postgres.restore_rows` and `mode = \"overwrite\"`"
                )));
            }
            None => return Err(Failure::refused("turn `track_counts` on: it proves that no other rows change")),
        }
        for trigger in &triggers {
            live.query(&trigger.on, deadline).await?;
        }
        Ok(counts)
    }

    /// Moves each sequence past the numbers in use, and never back.
    async fn advance_sequences(&self, copy: &Session, live: &Session, deadline: Instant) -> Result<(), Failure> {
        for Sequence { sql, mut maxima, .. } in fetch_sequences(live, &all_relations(&self.tables), deadline).await? {
            if self.sequences.iter().any(|sequence| sequence.sql == sql) {
                let used =
                    copy.query_column(&format!("SELECT last_value::text FROM {sql} WHERE is_called"), deadline).await?;
                maxima.extend(used.iter().map(|value| format!("{}::bigint", quote_literal(value))));
            }
            if maxima.is_empty() {
                continue;
            }
            let statement = format!(
                "SELECT setval({}, highest) FROM {sql}, (SELECT greatest({}) AS highest) used \
                 WHERE highest > last_value OR (highest = last_value AND NOT is_called)",
                quote_literal(&sql),
                maxima.join(", ")
            );
            live.query(&statement, deadline).await?;
        }
        Ok(())
    }
}
