//! A database beside the live one, into which a dump is restored before anything live is touched.

use std::time::{Duration, Instant};

use super::archive::Archive;
use super::progress::{USER_RELATIONS, result_statement, session_name};
use crate::postgres::client::Session;
use crate::postgres::quote::{quote_identifier, quote_literal};
use crate::sdk::action::phases::{WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::traits::{ActionContext, ActionResult};

/// A database cannot be renamed from a session in it.
const MAINTENANCE_DATABASE: &str = "postgres";

const MAY_CREATE_DATABASE: &str = "(SELECT rolsuper OR rolcreatedb FROM pg_roles WHERE rolname = current_user)";

/// Selects the options of `CREATE DATABASE` that the current database has. The locale's columns differ by version.
/// <https://www.postgresql.org/docs/current/catalog-pg-database.html>
const OPTIONS_QUERY: &str = "
    SELECT format('OWNER %s ENCODING %L LC_COLLATE %L LC_CTYPE %L CONNECTION LIMIT %s',
                  datdba::regrole, pg_encoding_to_char(encoding), datcollate, datctype, datconnlimit)
        || CASE WHEN spcname = 'pg_default' THEN '' ELSE format(' TABLESPACE %I', spcname) END
        || CASE j->>'datlocprovider'
            WHEN 'c' THEN ' LOCALE_PROVIDER libc'
            WHEN 'i' THEN format(' LOCALE_PROVIDER icu ICU_LOCALE %L', coalesce(j->>'datlocale', j->>'daticulocale'))
            WHEN 'b' THEN format(' LOCALE_PROVIDER builtin BUILTIN_LOCALE %L', j->>'datlocale')
            ELSE '' END
        || coalesce(' ICU_RULES ' || quote_literal(j->>'daticurules'), '')
    FROM pg_database d JOIN pg_tablespace t ON t.oid = dattablespace, to_jsonb(d) j
    WHERE datname = current_database()";

/// Selects the statements that give a new database of the same name the grants of the current one.
const GRANTS_QUERY: &str = "
    SELECT format('GRANT %s ON DATABASE %I TO %s%s', privilege_type, datname,
                  CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
                  CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END)
    FROM pg_database, aclexplode(coalesce(datacl, acldefault('d', datdba))) WHERE datname = current_database()";

/// Likewise for its settings. A list of names is stored quoted, and a literal would be taken for one name.
const SETTINGS_QUERY: &str = "
    SELECT CASE WHEN name ~ '^(search_path|temp_tablespaces|(session|local)_preload_libraries)$'
        THEN format('SELECT pg_catalog.set_config(%L, %L, true); %s SET %I FROM CURRENT', name, value, command, name)
        ELSE format('%s SET %I TO %L', command, name, value) END
    FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) setting,
        split_part(setting, '=', 1) name, substr(setting, length(name) + 2) value,
        format('ALTER %s DATABASE %I', CASE WHEN setrole <> 0 THEN format('ROLE %s IN', setrole::regrole) END, datname)
            command
    WHERE datname = current_database()";

/// Fails if the login may not create a database.
pub(super) async fn check_may_create(live: &Session, deadline: Instant) -> Result<(), Failure> {
    match live.query_value(&format!("SELECT {MAY_CREATE_DATABASE}::text"), deadline).await?.as_str() {
        "true" => Ok(()),
        _ => Err(Failure::refused("`tables` are first restored into a new database: give the user CREATEDB")),
    }
}

/// Returns the reason why a restored copy cannot take the place of the live database, if there is one. Fails if the
/// dump is of another database.
pub(super) async fn obstacle_to_swap(
    live: &Session,
    archive: &Archive,
    deadline: Instant,
) -> Result<Option<String>, Failure> {
    let contents = &archive.contents;
    let objects = live.query_column(&objects_query(), deadline).await?;
    let name = live.query_value("SELECT current_database()", deadline).await?;
    let shares_table = objects.iter().any(|object| object.starts_with("TABLE ") && contents.has(object));
    if let Some(other) = contents.database.as_ref().filter(|other| **other != name && !shares_table) {
        return Err(Failure::refused(format!("the dump is of the database {other}, and has no table of {name}")));
    }
    // What a whole dump lacks is newer than it. What another lacks may have been left out.
    if let Some(object) = objects.iter().find(|object| !archive.is_whole() && !contents.has(object)) {
        return Ok(Some(format!("the dump lacks {}", object.trim_end_matches([' ', '(']))));
    }
    let sql = format!(
        "SELECT CASE
            WHEN NOT {MAY_CREATE_DATABASE} THEN 'the user lacks CREATEDB'
            WHEN NOT pg_has_role('pg_signal_backend', 'USAGE') THEN 'the user may not end the sessions of others'
            WHEN datname = '{MAINTENANCE_DATABASE}' THEN 'it is the maintenance database'
            WHEN EXISTS (SELECT FROM pg_replication_slots WHERE datoid = d.oid) THEN 'it has a replication slot'
            WHEN EXISTS (SELECT FROM pg_subscription WHERE subdbid = d.oid) THEN 'it has a subscription'
         END FROM pg_database d WHERE datname = current_database()"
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
    /// Creates an empty database like the live one, in place of any that an interrupted attempt has left.
    pub(super) async fn create(context: &ActionContext, live: &Session, deadline: Instant) -> ActionResult<Self> {
        let sql = "SELECT 'failoverd_copy_' || oid FROM pg_database WHERE datname = current_database()";
        let name = live.query_value(sql, deadline).await?;
        let (quoted, options) = (quote_identifier(&name), live.query_value(OPTIONS_QUERY, deadline).await?);
        for statement in [
            "SET statement_timeout = 0".to_owned(),
            format!("DROP DATABASE IF EXISTS {quoted}"),
            format!("CREATE DATABASE {quoted} TEMPLATE template0 {options}"),
            format!("REVOKE ALL ON DATABASE {quoted} FROM PUBLIC"),
        ] {
            let permit = context.acquire_permit()?;
            live.execute(permit, &statement, deadline).await?;
        }
        Ok(Self { name })
    }

    /// Drops the database, unless it has been swapped in.
    pub(super) async fn remove(&self, context: &ActionContext, live: &Session) -> ActionResult<()> {
        let statement = format!("DROP DATABASE IF EXISTS {} (FORCE)", quote_identifier(&self.name));
        let permit = context.acquire_permit()?;
        live.execute(permit, &statement, call_deadline(context, WRITE_TIMEOUT)).await?;
        Ok(())
    }

    /// Gives this database the name, grants and settings of the live one, and records the result, in one transaction.
    /// The live one stays under another name, or with `discard` under that of this one, for [`Self::remove`].
    pub(super) async fn swap(
        &self,
        context: &ActionContext,
        live: Session,
        source: &str,
        discard: bool,
    ) -> ActionResult<String> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let name = live.query_value("SELECT current_database()", deadline).await?;
        // A name has at most 63 bytes.
        let start: String = name.char_indices().take_while(|(index, _)| *index < 36).map(|(_, c)| c).collect();
        let kept = format!("{start}_before_{}", jiff::Timestamp::now().strftime("%Y%m%d_%H%M%S"));
        let fate = if discard { "discarded".to_owned() } else { format!("kept as the database {kept}") };
        let mut summary = format!("restored {source}; what it replaced is {fate}");
        if !discard && live.query("SELECT FROM pg_stat_replication", deadline).await?.returned > 0 {
            summary.push_str("; sessions on standbys go on reading that, so end them");
        }
        let rename = |from, to| format!("ALTER DATABASE {} RENAME TO {}", quote_identifier(from), quote_identifier(to));
        let mut statements = vec![
            format!("SET application_name = {}", quote_literal(&session_name(context))),
            "SET lock_timeout = '5s'".to_owned(),
            rename(&name, &kept),
            rename(&self.name, &name),
            result_statement(context, &live, Ok(&summary)).await?,
        ];
        if discard {
            statements.push(rename(&kept, &self.name));
        }
        statements.extend(live.query_column(GRANTS_QUERY, deadline).await?);
        statements.extend(live.query_column(SETTINGS_QUERY, deadline).await?);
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
        Ok(summary)
    }
}
