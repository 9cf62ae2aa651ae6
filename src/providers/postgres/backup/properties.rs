//! What belongs to a database and is not in it: its locale, owner, settings and rights.

use std::time::Instant;

use super::archive::Archive;
use super::statements::{settings_query, try_statement};
use super::tools::{Tools, arguments};
use crate::postgres::client::Session;
use crate::postgres::client::dump::DumpFormat;
use crate::postgres::quote::{quote_identifier, quote_literal};
use crate::sdk::clients::Failure;
use crate::sdk::traits::ActionResult;

/// Selects the options of `CREATE DATABASE` for the encoding and locale of the current database. The columns differ by
/// version. <https://www.postgresql.org/docs/current/catalog-pg-database.html>
pub(super) const LOCALE_QUERY: &str = "
    SELECT format('ENCODING %L LC_COLLATE %L LC_CTYPE %L', pg_encoding_to_char(encoding), datcollate, datctype)
        || CASE j->>'datlocprovider'
            WHEN 'c' THEN ' LOCALE_PROVIDER libc'
            WHEN 'i' THEN format(' LOCALE_PROVIDER icu ICU_LOCALE %L', coalesce(j->>'datlocale', j->>'daticulocale'))
            WHEN 'b' THEN format(' LOCALE_PROVIDER builtin BUILTIN_LOCALE %L', j->>'datlocale')
            ELSE '' END
        || coalesce(' ICU_RULES ' || quote_literal(j->>'daticurules'), '')
    FROM pg_database d, to_jsonb(d) j WHERE datname = current_database()";

/// Selects its other options.
pub(super) const OPTIONS_QUERY: &str = "
    SELECT format('OWNER %s CONNECTION LIMIT %s', datdba::regrole, datconnlimit)
        || CASE WHEN spcname = 'pg_default' THEN '' ELSE format(' TABLESPACE %I', spcname) END
    FROM pg_database JOIN pg_tablespace t ON t.oid = dattablespace WHERE datname = current_database()";

/// The end of a `GRANT`, for a row of `aclexplode`.
pub(super) const TO_GRANTEE: &str = "' TO ' || CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END \
    || CASE WHEN is_grantable THEN ' WITH GRANT OPTION' ELSE '' END";

/// Returns the statements that give the database `to` the rights and settings of the session's.
pub(super) async fn fetch_properties(from: &Session, to: &str, deadline: Instant) -> Result<Vec<String>, Failure> {
    let database = quote_literal(&format!(" DATABASE {}", quote_identifier(to)));
    let grants = format!(
        "SELECT 'GRANT ' || privilege_type || ' ON' || {database} || {TO_GRANTEE}
         FROM pg_database, aclexplode(coalesce(datacl, acldefault('d', datdba))) WHERE datname = current_database()"
    );
    let settings = settings_query(
        &format!("'ALTER', CASE WHEN setrole <> 0 THEN format(' ROLE %s IN', setrole::regrole) END, {database}"),
        "setdatabase = (SELECT oid FROM pg_database WHERE datname = current_database())",
    );
    Ok([from.query_column(&grants, deadline).await?, from.query_column(&settings, deadline).await?].concat())
}

/// Returns the statements that repeat, in a new database, the rights in the schema `public` and the default privileges.
/// Clients depend on these where a restore leaves out the dump's grants.
pub(super) async fn fetch_default_rights(from: &Session, deadline: Instant) -> Result<Vec<String>, Failure> {
    let sql = format!(
        "SELECT format('GRANT %s ON SCHEMA public', privilege_type) || {TO_GRANTEE}
            FROM pg_namespace, aclexplode(nspacl) WHERE nspname = 'public' AND grantee <> nspowner
         UNION ALL SELECT format('ALTER DEFAULT PRIVILEGES FOR ROLE %s %s GRANT %s ON %s', defaclrole::regrole,
                CASE WHEN defaclnamespace <> 0 THEN 'IN SCHEMA public' END, privilege_type, kind) || {TO_GRANTEE}
            FROM pg_default_acl JOIN (VALUES ('r', 'TABLES'), ('S', 'SEQUENCES'), ('f', 'FUNCTIONS'), ('T', 'TYPES'),
                ('n', 'SCHEMAS')) kinds (code, kind) ON code = defaclobjtype::text, aclexplode(defaclacl)
            WHERE defaclnamespace IN (0, to_regnamespace('public'))"
    );
    from.query_column(&sql, deadline).await
}

/// The properties of the database that was dumped.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct DumpedProperties {
    /// The options of `CREATE DATABASE` for its encoding and locale.
    pub(super) locale: Option<String>,
    /// Each statement, as the text before and after the name of the database.
    statements: Vec<(String, String)>,
}

impl DumpedProperties {
    /// A plain dump has none.
    pub(super) async fn read(tools: &Tools<'_>, archive: &Archive, no_owner: bool) -> Result<Self, Failure> {
        if archive.form == DumpFormat::Plain {
            return Ok(Self::default());
        }
        // `--create` writes what belongs to the database, whatever is selected. No schema of a user has this name.
        let mut words = vec!["--create", "--schema=pg_none", "--file=-"];
        if no_owner {
            words.extend(["--no-owner", "--no-privileges"]);
        }
        let options = [arguments(&words), vec!["--".into(), archive.file().into()]].concat();
        Ok(Self::parse(&tools.read("pg_restore", options).await?))
    }

    fn parse(script: &str) -> Self {
        let statements = split_statements(script);
        let creation = statements.iter().find_map(|statement| statement.strip_prefix("CREATE DATABASE "));
        let Some((name, options)) = creation.and_then(|rest| rest.rsplit_once(" WITH TEMPLATE = template0")) else {
            return Self::default();
        };
        let locale = options.split_once(" TABLESPACE = ").map_or(options, |(locale, _)| locale).trim();
        let database = format!(" DATABASE {name} ");
        let statements = (statements.iter())
            .filter(|statement| ["ALTER ", "GRANT ", "REVOKE "].iter().any(|verb| statement.starts_with(verb)))
            .filter_map(|statement| statement.split_once(&database))
            .map(|(before, after)| (before.to_owned(), after.to_owned()));
        Self { locale: (!locale.is_empty()).then(|| locale.to_owned()), statements: statements.collect() }
    }

    /// Gives them to a database of any name. The data is there by then, so a refusal only leaves a note.
    pub(super) async fn apply(
        &self,
        tools: &Tools<'_>,
        server: &Session,
        database: &str,
    ) -> ActionResult<Option<String>> {
        let mut refusals = Vec::new();
        for (before, after) in &self.statements {
            let statement = format!("{before} DATABASE {} {after}", quote_identifier(database));
            refusals.extend(try_statement(tools.context, server, &statement, tools.deadline).await?);
        }
        let count = refusals.len();
        Ok(refusals.first().map(|reason| format!("{count} of its settings and rights are NOT restored: {reason}")))
    }
}

/// Splits a script of `pg_restore` into statements, without its comments and its commands for `psql`.
fn split_statements(script: &str) -> Vec<String> {
    let (mut statements, mut current, mut open_quote) = (Vec::new(), String::new(), None);
    for line in script.split_inclusive('\n') {
        if current.is_empty() && (line.trim().is_empty() || line.starts_with(['-', '\\'])) {
            continue;
        }
        for quote in line.chars().filter(|character| matches!(character, '\'' | '"')) {
            open_quote = match open_quote {
                None => Some(quote),
                Some(open) if open == quote => None,
                other => other,
            };
        }
        current.push_str(line);
        if let Some(statement) = current.trim_end().strip_suffix(';').filter(|_| open_quote.is_none()) {
            statements.push(statement.to_owned());
            current.clear();
        }
    }
    statements
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_statements_about_the_database_are_taken() {
        let script = "SET row_security = off;\n-- Name: it's; Type: DATABASE\n\
            CREATE DATABASE \"it's\" WITH TEMPLATE = template0 ENCODING = 'UTF8' LOCALE = 'C' TABLESPACE = fast;\n\
            \\connect -reuse-previous=on \"dbname='it\\'s'\"\n\
            ALTER DATABASE \"it's\" SET app.motto TO 'one;\n-- two';\nALTER TABLE orders OWNER TO clerk;\n";
        let expected = DumpedProperties {
            locale: Some("ENCODING = 'UTF8' LOCALE = 'C'".into()),
            statements: vec![("ALTER".into(), "SET app.motto TO 'one;\n-- two'".into())],
        };
        assert_eq!(DumpedProperties::parse(script), expected);
    }

    proptest! {
        #[test]
        fn any_value_stays_in_its_statement(value in "[a-c;'\"\\\\\n -]{0,30}") {
            let statement = format!("ALTER DATABASE shop SET a.b TO '{}'", value.replace('\'', "''"));
            prop_assert_eq!(split_statements(&format!("{statement};\nSELECT 1;\n")), [&statement, "SELECT 1"]);
        }
    }
}
