//! Reads what a transfer must know about tables. Names in fields called `sql` are quoted and qualified.

use std::time::Instant;

use serde::Deserialize;

use crate::postgres::backup::progress::USER_RELATIONS;
use crate::postgres::client::Session;
use crate::postgres::quote::quote_literal;
use crate::sdk::clients::Failure;

/// A table or a partition.
#[derive(Debug, Deserialize)]
pub(super) struct Relation {
    pub(super) sql: String,
    pub(super) schema: String,
    pub(super) name: String,
    pub(super) is_partitioned: bool,
    /// The statements that create a partition under its parent.
    pub(super) as_partition: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Column {
    pub(super) sql: String,
    pub(super) data_type: String,
    pub(super) is_key: bool,
    /// True for `GENERATED ALWAYS AS IDENTITY`, which cannot be updated.
    pub(super) is_fixed: bool,
    /// True for the type `oid` and its domains, by which rows refer to large objects.
    pub(super) is_oid: bool,
}

/// A sequence that numbers a column.
#[derive(Debug, Deserialize)]
pub(super) struct Sequence {
    pub(super) sql: String,
    pub(super) schema: String,
    pub(super) name: String,
    /// Queries for the highest number in use: in the column, and in those that refer to it.
    pub(super) maxima: Vec<String>,
}

/// Returns an array of the relations with these quoted names. One that does not exist is null.
pub(super) fn relation_array<'a>(names: impl Iterator<Item = &'a String>) -> String {
    let items: Vec<String> = names.map(|name| format!("to_regclass({})", quote_literal(name))).collect();
    format!("ARRAY[{}]::oid[]", items.join(", "))
}

/// Returns the quoted names of the tables that `table` or `schema.table` can mean.
pub(super) async fn find_tables(session: &Session, name: &str, deadline: Instant) -> Result<Vec<String>, Failure> {
    let sql = format!(
        "SELECT format('%I.%I', nspname, relname) FROM {USER_RELATIONS} \
         WHERE relkind IN ('r', 'p') AND {} IN (relname::text, nspname || '.' || relname) ORDER BY 1",
        quote_literal(name)
    );
    session.query_column(&sql, deadline).await
}

pub(super) async fn exists(session: &Session, table: &str, deadline: Instant) -> Result<bool, Failure> {
    let sql = format!("SELECT (to_regclass({}) IS NOT NULL)::text", quote_literal(table));
    Ok(session.query_value(&sql, deadline).await? == "true")
}

/// Returns a table and its partitions, parents first, or nothing if it does not exist.
pub(super) async fn fetch_tree(session: &Session, table: &str, deadline: Instant) -> Result<Vec<Relation>, Failure> {
    let table = quote_literal(table);
    let sql = format!(
        "SELECT sql, nspname AS schema, relname AS name, relkind = 'p' AS is_partitioned,
            (SELECT format('CREATE TABLE %1$s PARTITION OF %2$s %3$s %4$s; ALTER TABLE %1$s OWNER TO %5$s', sql,
                    inhparent::regclass, pg_get_expr(relpartbound, c.oid), 'PARTITION BY ' || pg_get_partkeydef(c.oid),
                    relowner::regrole)
             FROM pg_inherits WHERE inhrelid = c.oid AND relispartition) AS as_partition
         FROM {USER_RELATIONS} LEFT JOIN pg_partition_tree(to_regclass({table})) tree ON tree.relid = c.oid,
            format('%I.%I', nspname, relname) sql
         WHERE c.oid = to_regclass({table}) OR tree.relid IS NOT NULL ORDER BY tree.level"
    );
    session.query_all(&sql, deadline).await
}

/// Returns the columns that can be written.
pub(super) async fn fetch_columns(session: &Session, table: &str, deadline: Instant) -> Result<Vec<Column>, Failure> {
    let sql = format!(
        "SELECT quote_ident(attname) AS sql, format_type(atttypid, atttypmod) AS data_type, attidentity = 'a' AS is_fixed,
            EXISTS (SELECT FROM pg_constraint WHERE conrelid = attrelid AND contype = 'p' AND attnum = ANY (conkey))
                AS is_key,
            'oid'::regtype IN (atttypid, (SELECT typbasetype FROM pg_type WHERE oid = atttypid)) AS is_oid
         FROM pg_attribute WHERE attrelid = to_regclass({}) AND attnum > 0 AND NOT attisdropped AND attgenerated = ''
         ORDER BY attnum",
        quote_literal(table)
    );
    session.query_all(&sql, deadline).await
}

/// Returns the ascending sequences of the identity columns and the defaults of these relations.
pub(super) async fn fetch_sequences(
    session: &Session,
    relations: &str,
    deadline: Instant,
) -> Result<Vec<Sequence>, Failure> {
    let sql = format!(
        "WITH numbered (sequence, relation, number, is_plain) AS (
            SELECT objid, refobjid, refobjsubid, true FROM pg_depend
            WHERE classid = 'pg_class'::regclass AND refclassid = 'pg_class'::regclass AND deptype = 'i'
            UNION SELECT refobjid, adrelid, adnum, pg_get_expr(adbin, adrelid) ~ '^nextval[(][^()]*[)]$'
            FROM pg_attrdef a JOIN pg_depend ON classid = 'pg_attrdef'::regclass AND objid = a.oid
            WHERE refclassid = 'pg_class'::regclass AND adrelid = ANY ({relations})),
         own AS (SELECT * FROM numbered WHERE relation = ANY ({relations})),
         used AS (TABLE own UNION SELECT sequence, conrelid, conkey[array_position(confkey, number::int2)], is_plain
            FROM own JOIN pg_constraint ON confrelid = relation AND NOT convalidated)
         SELECT format('%I.%I', nspname, relname) AS sql, nspname AS schema, relname AS name,
            ARRAY(SELECT format('(SELECT max(%I) FROM %s)', attname, relation::regclass)
                FROM used JOIN pg_attribute ON attrelid = relation AND attnum = number
                WHERE sequence = c.oid AND is_plain AND atttypid = ANY ('{{int2,int4,int8}}'::regtype[])) AS maxima
         FROM {USER_RELATIONS} JOIN pg_sequence ON seqrelid = c.oid
         WHERE seqincrement > 0 AND NOT seqcycle AND c.oid IN (SELECT sequence FROM own)"
    );
    session.query_all(&sql, deadline).await
}

/// The statements that turn a trigger off, and back to what it was.
#[derive(Debug, Deserialize)]
pub(super) struct TriggerSwitch {
    pub(super) off: String,
    pub(super) on: String,
}

/// Returns the triggers of users that a write would fire. Those for rows fire on the partitions.
pub(super) async fn fetch_triggers(
    session: &Session,
    relations: &str,
    deadline: Instant,
) -> Result<Vec<TriggerSwitch>, Failure> {
    let sql = format!(
        "SELECT format('ALTER TABLE ONLY %s DISABLE TRIGGER %I', tgrelid::regclass, tgname) AS off,
            format('ALTER TABLE ONLY %s ENABLE %s TRIGGER %I', tgrelid::regclass,
                CASE tgenabled WHEN 'A' THEN 'ALWAYS' END, tgname) AS on
         FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid
         WHERE (tgrelid = ANY ({relations}) OR tgrelid IN (SELECT relid FROM unnest({relations}) r, pg_partition_tree(r)))
            AND tgenabled IN ('O', 'A') AND (tgconstraint = 0 OR NOT tgisinternal) AND (relkind = 'r' OR tgtype & 1 = 0)"
    );
    session.query_all(&sql, deadline).await
}
