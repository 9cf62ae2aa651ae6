//! Creates the tables and partitions that the live database has lost, as the copy defines them.

use std::collections::BTreeSet;
use std::time::Instant;

use serde::Deserialize;

use super::catalog::{Relation, exists, relation_array};
use crate::postgres::backup::archive::TRAILER;
use crate::postgres::backup::tools::Tools;
use crate::postgres::client::Session;
use crate::postgres::quote::{quote_identifier, quote_literal};
use crate::sdk::clients::Failure;

const FOREIGN_KEY_VIOLATION: &str = "23503";

/// The definitions that are missing in the live database.
#[derive(Default)]
pub(super) struct Dropped {
    /// The schemas and types, which the staged rows need too.
    pub(super) before_staging: String,
    pub(super) before_rows: String,
    /// Indexes, triggers and policies.
    after_rows: String,
    /// The keys from and to the tables. `DROP … CASCADE` removes both.
    keys: Vec<ForeignKey>,
    views: Vec<String>,
    /// The tables and partitions, as an array of SQL.
    relations: String,
    /// The rows of [`revocations`] in the copy.
    grants: Vec<String>,
    /// The statements that grant privileges on columns.
    column_grants: Vec<String>,
    publications: Vec<String>,
}

#[derive(Deserialize)]
struct ForeignKey {
    name: String,
    child: String,
    parent: String,
    definition: String,
}

impl Dropped {
    /// Reads the definitions of whole `tables`, and of `partitions` whose table still exists.
    pub(super) async fn read(
        tools: &Tools<'_>,
        copy: &Session,
        live: &Session,
        tables: &[&Relation],
        partitions: &[&Relation],
    ) -> Result<Self, Failure> {
        let all = [tables, partitions].concat();
        let before_staging = missing_schemas_and_types(copy, live, &all, tools.deadline).await?;
        let mut dropped = Self { before_staging, ..Self::default() };
        if !tables.is_empty() {
            dropped.before_rows.push_str(&dump_section(tools, tables, "pre-data").await?);
            dropped.after_rows = dump_section(tools, tables, "post-data").await?;
        }
        for statements in partitions.iter().filter_map(|partition| partition.as_partition.as_ref()) {
            dropped.before_rows.push_str(&format!("{statements};\n"));
        }
        let relations = relation_array(all.iter().map(|relation| &relation.sql));
        let sql = format!(
            "SELECT conname AS name, conrelid::regclass AS child, confrelid::regclass AS parent,
                pg_get_constraintdef(oid) AS definition
             FROM pg_constraint WHERE contype = 'f' AND conparentid = 0 AND (ARRAY[conrelid, confrelid] && {relations}
                OR confrelid IN (SELECT pg_partition_ancestors(r) FROM unnest({relations}) r))"
        );
        dropped.keys = copy.query_all(&sql, tools.deadline).await?;
        let sql = format!(
            "SELECT DISTINCT ev_class::regclass::text FROM pg_rewrite r JOIN pg_depend ON objid = r.oid
             WHERE classid = 'pg_rewrite'::regclass AND refobjid = ANY ({relations})"
        );
        dropped.views = copy.query_column(&sql, tools.deadline).await?;
        let sql = format!(
            "SELECT format('%s is no longer in the publication %I: add it again', prrelid::regclass, pubname)
             FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid WHERE prrelid = ANY ({relations})"
        );
        dropped.publications = copy.query_column(&sql, tools.deadline).await?;
        dropped.grants = copy.query_column(&revocations(&relations), tools.deadline).await?;
        let sql = format!(
            "SELECT format('GRANT %s (%I) ON %s TO %s%s', privilege_type, attname, attrelid::regclass,
                CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END)
             FROM pg_attribute, aclexplode(attacl) WHERE attrelid = ANY ({relations}) AND NOT attisdropped"
        );
        dropped.column_grants = copy.query_column(&sql, tools.deadline).await?;
        dropped.relations = relations;
        Ok(dropped)
    }

    /// Completes the tables after they have their rows, and returns what is left for a person.
    pub(super) async fn finish(&self, live: &Session, deadline: Instant) -> Result<Vec<String>, Failure> {
        live.query(&self.after_rows, deadline).await?;
        // `ALTER DEFAULT PRIVILEGES` applies to a table that is created now, even for a role that was barred from it.
        for revoke in live.query_column(&revocations(&self.relations), deadline).await? {
            if !self.grants.contains(&revoke) {
                live.query(&revoke, deadline).await?;
            }
        }
        // Revoking a privilege on a table revokes it on its columns too.
        live.query(&self.column_grants.join(";"), deadline).await?;
        let mut notes = self.publications.clone();
        for key in &self.keys {
            notes.extend(key.add(live, deadline).await?);
        }
        for view in &self.views {
            if !exists(live, view, deadline).await? {
                notes.push(format!("the view {view} is still missing"));
            }
        }
        Ok(notes)
    }
}

/// Returns a query for the statement that takes back each privilege on the relations, except for those of their owners.
fn revocations(relations: &str) -> String {
    format!(
        "SELECT format('REVOKE %s ON %I.%I FROM %s', privilege_type, nspname, relname,
            CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
         FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace, aclexplode(relacl)
         WHERE c.oid = ANY ({relations}) AND grantee <> relowner"
    )
}

impl ForeignKey {
    async fn add(&self, live: &Session, deadline: Instant) -> Result<Option<String>, Failure> {
        let Self { name, child, parent, definition } = self;
        let (child_text, name_text) = (quote_literal(child), quote_literal(name));
        let sql =
            format!("SELECT FROM pg_constraint WHERE conrelid = to_regclass({child_text}) AND conname = {name_text}");
        if !exists(live, child, deadline).await? || live.query(&sql, deadline).await?.returned > 0 {
            return Ok(None);
        }
        if !exists(live, parent, deadline).await? {
            return Ok(Some(format!("{child} lacks its foreign key {name}, because {parent} is missing")));
        }
        let add = format!("ALTER TABLE {child} ADD CONSTRAINT {} {definition}", quote_identifier(name));
        match live.query(&format!("SAVEPOINT add_key; {add}; RELEASE add_key"), deadline).await {
            // Rows that were written after the backup may refer to rows that it lacks.
            Err(failure) if failure.code.as_deref() == Some(FOREIGN_KEY_VIOLATION) => {
                let violation = format!("rows of {child} refer to rows that {parent} lacks");
                if live.query(&format!("ROLLBACK TO add_key; {add} NOT VALID"), deadline).await.is_ok() {
                    return Ok(Some(format!("{violation}, so {name} is NOT VALID")));
                }
                // Before PostgreSQL 18, a partitioned table cannot have such a key.
                live.query("ROLLBACK TO add_key", deadline).await?;
                Ok(Some(format!("{violation}, so {name} is still missing")))
            }
            result => result.map(|_| None),
        }
    }
}

#[derive(Deserialize)]
struct ColumnType {
    name: String,
    schema: String,
    /// Only an enum has one.
    definition: Option<String>,
}

/// Returns the statements that create the schemas and enums which the tables need, and which the live database has lost.
async fn missing_schemas_and_types(
    copy: &Session,
    live: &Session,
    tables: &[&Relation],
    deadline: Instant,
) -> Result<String, Failure> {
    let sql = format!(
        "SELECT t.oid::regtype::text AS name, nspname AS schema,
            CASE typtype WHEN 'e' THEN format('CREATE TYPE %1$s AS ENUM (%2$s); ALTER TYPE %1$s OWNER TO %3$s;', t.oid::regtype,
                (SELECT string_agg(quote_literal(enumlabel), ', ' ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = t.oid),
                typowner::regrole) END AS definition
         FROM pg_type t JOIN pg_namespace n ON n.oid = typnamespace WHERE nspname <> 'pg_catalog'
            AND ARRAY[t.oid, typarray] && ARRAY(SELECT atttypid FROM pg_attribute WHERE attrelid = ANY ({}) AND attnum > 0
                AND NOT attisdropped) AND NOT EXISTS (SELECT FROM pg_type element WHERE element.typarray = t.oid)",
        relation_array(tables.iter().map(|table| &table.sql))
    );
    let mut schemas: BTreeSet<String> = tables.iter().map(|table| table.schema.clone()).collect();
    let (mut statements, mut types) = (String::new(), String::new());
    for ColumnType { name, schema, definition } in copy.query_all(&sql, deadline).await? {
        if live.query(&format!("SELECT WHERE to_regtype({}) IS NULL", quote_literal(&name)), deadline).await?.returned
            > 0
        {
            let refusal = || Failure::refused(format!("the type {name} was dropped too: create it, and restore again"));
            types.push_str(&definition.ok_or_else(refusal)?);
            schemas.insert(schema);
        }
    }
    for schema in schemas {
        let own = format!("FROM pg_namespace WHERE nspname = {}", quote_literal(&schema));
        if live.query(&format!("SELECT {own}"), deadline).await?.returned == 0 {
            let sql = format!(
                "SELECT format('CREATE SCHEMA %I AUTHORIZATION %s; %s', nspname, nspowner::regrole,
                    (SELECT string_agg(format('GRANT %s ON SCHEMA %I TO %s;', privilege_type, nspname,
                        CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END), ' ') FROM aclexplode(nspacl))) {own}"
            );
            statements.push_str(&copy.query_value(&sql, deadline).await?);
        }
    }
    Ok(statements + &types)
}

/// Returns the statements of one section, without foreign keys, commands of `psql` and session settings.
async fn dump_section(tools: &Tools<'_>, tables: &[&Relation], section: &str) -> Result<String, Failure> {
    const ENTRY: &str = "\n--\n-- Name: ";
    let mut arguments =
        tools.connected(&["--encoding=UTF8", "--strict-names", "--no-publications", "--section", section]);
    for Relation { schema, name, .. } in tables {
        arguments.push(format!("--table={}.{}", quote_identifier(schema), quote_identifier(name)).into());
    }
    let script = tools.read("pg_dump", arguments).await?;
    let (script, _) =
        script.rsplit_once(TRAILER).ok_or_else(|| Failure::refused("the output of pg_dump is cut off"))?;
    let mut entries = script.split(ENTRY);
    let is_needed = |line: &&str| line.starts_with("SET default_") || line.starts_with("SET standard_conforming");
    let settings: String = entries.next().unwrap_or_default().lines().filter(is_needed).collect();
    let entries =
        entries.filter(|entry| !entry.lines().next().is_some_and(|line| line.contains("; Type: FK CONSTRAINT;")));
    Ok(entries.fold(settings, |statements, entry| statements + ENTRY + entry))
}
