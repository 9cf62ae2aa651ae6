//! A database beside the live one, into which a dump is restored before anything live is touched.

use std::time::{Duration, Instant};

use super::archive::Archive;
use super::progress::{USER_RELATIONS, session_name};
use super::properties::{LOCALE_QUERY, OPTIONS_QUERY};
use crate::postgres::client::Session;
use crate::postgres::quote::{quote_identifier, quote_literal};
use crate::sdk::action::phases::{WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::traits::{ActionContext, ActionResult};

/// A database cannot be renamed from a session in it.
pub(super) const MAINTENANCE_DATABASE: &str = "postgres";

const MAY_CREATE_DATABASE: &str = "(SELECT rolsuper OR rolcreatedb FROM pg_roles WHERE rolname = current_user)";

/// Fails if the login may not create a database.
pub(super) async fn check_may_create(live: &Session, deadline: Instant) -> Result<(), Failure> {
    match live.query_value(&format!("SELECT {MAY_CREATE_DATABASE}::text"), deadline).await?.as_str() {
        "true" => Ok(()),
        _ => Err(Failure::refused("`tables` are first restored into a new database: give the user CREATEDB")),
    }
}

/// Returns the reason why a restored copy cannot take the place of the live database, if there is one. Fails if the
/// live database has tables, and the dump is of another.
pub(super) async fn obstacle_to_swap(
    live: &Session,
    archive: &Archive,
    deadline: Instant,
) -> Result<Option<String>, Failure> {
    let contents = &archive.contents;
    let objects = live.query_column(&objects_query(), deadline).await?;
    let name = live.query_value("SELECT current_database()", deadline).await?;
    let tables: Vec<&String> = objects.iter().filter(|object| object.starts_with("TABLE ")).collect();
    let is_unrelated = !tables.is_empty() && !tables.iter().any(|table| contents.has(table));
    if let Some(other) = contents.database.as_ref().filter(|other| **other != name && is_unrelated) {
        return Err(Failure::refused(format!("the dump is of the database {other}, and has no table of {name}")));
    }
    // What a whole dump lacks is newer than it. What another lacks may have been left out, and what a database without
    // tables has was put there for the restore.
    let may_drop_others = archive.is_whole() && !tables.is_empty();
    if let Some(object) = objects.iter().find(|object| !may_drop_others && !contents.has(object)) {
        return Ok(Some(format!("the dump lacks {}", object.trim_end_matches([' ', '(']))));
    }
    let sql = format!(
        "SELECT CASE
            WHEN NOT {MAY_CREATE_DATABASE} THEN 'the user lacks CREATEDB'
            WHEN NOT pg_has_role('pg_signal_backend', 'USAGE') AND ({} > 0 OR EXISTS
                (SELECT FROM pg_stat_activity WHERE datid = d.oid AND usename <> current_user))
                THEN 'the user may not end the sessions of others'
            WHEN datname = '{MAINTENANCE_DATABASE}' THEN 'it is the maintenance database'
            WHEN EXISTS (SELECT FROM pg_replication_slots WHERE datoid = d.oid) THEN 'it has a replication slot'
            WHEN EXISTS (SELECT FROM pg_subscription WHERE subdbid = d.oid) THEN 'it has a subscription'
         END FROM pg_database d WHERE datname = current_database()",
        tables.len()
    );
    if let Some(Some(obstacle)) = live.query_row(&sql, deadline).await?.pop() {
        return Ok(Some(obstacle));
    }
    Ok(live.open_database(MAINTENANCE_DATABASE, deadline).await.err().map(|failure| failure.reason))
}

/// Selects the objects of the database, each as the start of its line in a dump's table of contents.
fn objects_query() -> String {
    format!(
        "SELECT format('%s %s %s ', kind, nspname, relname) FROM {USER_RELATIONS}
            JOIN (VALUES ('r', 'TABLE'), ('p', 'TABLE'), ('v', 'VIEW'), ('m', 'MATERIALIZED VIEW'), ('S', 'SEQUENCE'),
                         ('f', 'FOREIGN TABLE')) kinds (code, kind) ON code = relkind::text
         UNION ALL SELECT format('EXTENSION - %s ', extname) FROM pg_extension WHERE extname <> 'plpgsql'
         UNION ALL SELECT 'DEFAULT ACL ' FROM pg_default_acl
         UNION ALL SELECT format('%s %s %s(', CASE prokind WHEN 'f' THEN 'FUNCTION' ELSE 'PROCEDURE' END, nspname, proname)
            FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
            WHERE prokind IN ('f', 'p') AND nspname <> 'information_schema' AND nspname !~ '^pg_' AND NOT EXISTS
                (SELECT FROM pg_depend WHERE classid = 'pg_proc'::regclass AND objid = p.oid AND deptype IN ('e', 'i'))"
    )
}

pub(super) struct SideDatabase {
    pub(super) name: String,
}

impl SideDatabase {
    /// Names the one for a restore into the session's database.
    pub(super) async fn beside(live: &Session, deadline: Instant) -> Result<Self, Failure> {
        let sql = "SELECT 'failoverd_copy_' || oid FROM pg_database WHERE datname = current_database()";
        Ok(Self { name: live.query_value(sql, deadline).await? })
    }

    /// Names the empty database that `restored` replaces in a drill, and which returns afterwards.
    pub(super) async fn emptied_by(restored: &Session, deadline: Instant) -> Result<Self, Failure> {
        let sql = "SELECT 'failoverd_empty_' || oid FROM pg_database WHERE datname = current_database()";
        Ok(Self { name: restored.query_value(sql, deadline).await? })
    }

    pub(super) async fn exists(&self, server: &Session, deadline: Instant) -> Result<bool, Failure> {
        let sql = format!("SELECT FROM pg_database WHERE datname = {}", quote_literal(&self.name));
        Ok(server.query(&sql, deadline).await?.returned > 0)
    }

    /// Creates it empty, in place of any that an interrupted attempt has left. It is like the live one, unless another
    /// `locale` is given.
    pub(super) async fn create(
        &self,
        context: &ActionContext,
        live: &Session,
        locale: Option<&str>,
        deadline: Instant,
    ) -> ActionResult<()> {
        let (quoted, options) = (quote_identifier(&self.name), live.query_value(OPTIONS_QUERY, deadline).await?);
        let own_locale = live.query_value(LOCALE_QUERY, deadline).await?;
        for statement in [
            "SET statement_timeout = 0".to_owned(),
            format!("DROP DATABASE IF EXISTS {quoted}"),
            format!("CREATE DATABASE {quoted} TEMPLATE template0 {options} {}", locale.unwrap_or(&own_locale)),
            format!("REVOKE ALL ON DATABASE {quoted} FROM PUBLIC"),
        ] {
            let permit = context.acquire_permit()?;
            live.execute(permit, &statement, deadline).await?;
        }
        Ok(())
    }

    /// Drops the database that has this name, if there is one.
    pub(super) async fn remove(&self, context: &ActionContext, server: &Session) -> ActionResult<()> {
        let statement = format!("DROP DATABASE IF EXISTS {} (FORCE)", quote_identifier(&self.name));
        let permit = context.acquire_permit()?;
        server.execute(permit, &statement, call_deadline(context, WRITE_TIMEOUT)).await?;
        Ok(())
    }

    /// Gives this database the name of the live one, and runs `statement`, in one transaction. The live one stays as
    /// `keep_as`, or else under the name of this one, for [`Self::remove`].
    pub(super) async fn swap(
        &self,
        context: &ActionContext,
        live: Session,
        keep_as: Option<&str>,
        statement: &str,
    ) -> ActionResult<()> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let name = live.query_value("SELECT current_database()", deadline).await?;
        let aside = keep_as.map_or_else(|| format!("{}_old", self.name), str::to_owned);
        let rename = |from, to| format!("ALTER DATABASE {} RENAME TO {}", quote_identifier(from), quote_identifier(to));
        let mut statements = vec![
            format!("SET application_name = {}", quote_literal(&session_name(context))),
            "SET lock_timeout = '5s'".to_owned(),
            rename(&name, &aside),
            rename(&self.name, &name),
            statement.to_owned(),
        ];
        if keep_as.is_none() {
            statements.push(rename(&aside, &self.name));
        }
        let (renamer, terminator) = (
            live.open_database(MAINTENANCE_DATABASE, deadline).await?,
            live.open_database(MAINTENANCE_DATABASE, deadline).await?,
        );
        let names = format!("{}, {}", quote_literal(&name), quote_literal(&self.name));
        drop(live);

        // A rename keeps new sessions out while it waits up to 5 s for the others to end. Unlike
        // `ALLOW_CONNECTIONS false`, that cannot outlast a crash.
        let pid = renamer.query_count("SELECT pg_backend_pid()::text", deadline).await?;
        let terminate = format!(
            "SELECT pg_terminate_backend(a.pid) FROM pg_stat_activity a JOIN pg_locks l ON l.objid = a.datid \
             WHERE l.pid = {pid} AND l.classid = 'pg_database'::regclass AND l.granted \
             AND a.datname IN ({names}) AND a.usesysid IS NOT NULL"
        );
        let end_sessions = async {
            // If it fails, the rename reports the sessions that are left.
            while terminator.query(&terminate, deadline).await.is_ok() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            std::future::pending::<()>().await;
        };
        let sql = statements.join(";\n");
        let transaction = {
            let permit = context.acquire_permit()?;
            renamer.execute(permit, &sql, deadline)
        };
        tokio::select! {
            committed = transaction => drop(committed?),
            () = end_sessions => {}
        }
        Ok(())
    }
}

/// Returns the name under which the database `name` is kept when it is replaced now.
pub(super) fn kept_name(name: &str) -> String {
    // A name has at most 63 bytes.
    let start: String = name.char_indices().take_while(|(index, _)| *index < 36).map(|(_, c)| c).collect();
    format!("{start}_before_{}", jiff::Timestamp::now().strftime("%Y%m%d_%H%M%S"))
}
