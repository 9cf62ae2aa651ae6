//! The roles of a server, which `pg_dump` leaves out and an empty server needs.
//!
//! They are appended to the dump as JSON, so that one file is the whole backup wherever it is copied. `pg_restore` reads
//! only what its table of contents points to, and ignores them.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Instant;

use serde::{Deserialize, Serialize};

use super::statements::{settings_query, try_statement};
use crate::postgres::client::Session;
use crate::postgres::quote::quote_identifier;
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::traits::{ActionContext, ActionResult};

/// The last line of the file is this, and the length of the JSON in 12 digits.
const FOOTER: &str = "\nfailoverd roles 1 ";
const FOOTER_BYTES: usize = FOOTER.len() + 13;
/// Room for about 200,000 roles.
const MAX_BYTES: usize = 64 << 20;
const NAMES_SHOWN: usize = 5;

/// The roles at the time of a dump. Not `Debug`, since it holds the hashes of passwords.
#[derive(Serialize, Deserialize)]
pub(super) struct Roles {
    /// The system identifier of the server, if the login could read it.
    cluster: Option<String>,
    roles: Vec<Role>,
}

#[derive(Serialize, Deserialize)]
struct Role {
    name: String,
    /// True if the dump can name it, as an owner, a grantee or in a policy.
    is_used: bool,
    /// What gives the bare role its attributes, password, settings and memberships.
    statements: Vec<String>,
}

/// Returns a query for the roles in `pg_authid`, or in `pg_roles`, which hides the passwords.
/// <https://www.postgresql.org/docs/current/catalog-pg-authid.html>
fn roles_query(catalog: &str) -> String {
    let settings = settings_query("format('ALTER ROLE %I', rolname)", "setrole = r.oid AND setdatabase = 0");
    format!(
        "SELECT rolname AS name,
            r.oid = 10 OR EXISTS (SELECT FROM pg_shdepend WHERE refclassid = 'pg_authid'::regclass AND refobjid = r.oid
                AND (dbid = d.oid OR classid = 'pg_database'::regclass AND objid = d.oid)) AS is_used,
            ARRAY(SELECT format('ALTER ROLE %I %s', rolname, attribute) FROM (VALUES
                    (rolcanlogin, 'LOGIN'), (NOT rolinherit, 'NOINHERIT'), (rolsuper, 'SUPERUSER'),
                    (rolcreatedb, 'CREATEDB'), (rolcreaterole, 'CREATEROLE'), (rolreplication, 'REPLICATION'),
                    (rolbypassrls, 'BYPASSRLS'), (rolconnlimit >= 0, 'CONNECTION LIMIT ' || rolconnlimit),
                    (rolvaliduntil IS NOT NULL, format('VALID UNTIL %L', to_json(rolvaliduntil) #>> '{{}}')),
                    (rolpassword <> '********', format('PASSWORD %L', rolpassword))
                ) attributes (has, attribute) WHERE has)
            || ARRAY({settings})
            || ARRAY(SELECT format('GRANT %s TO %s', roleid::regrole, member::regrole) || coalesce(' WITH ' || nullif(
                    concat_ws(', ', CASE WHEN admin_option THEN 'ADMIN OPTION' END,
                        CASE j->>'inherit_option' WHEN 'false' THEN 'INHERIT FALSE' END,
                        CASE j->>'set_option' WHEN 'false' THEN 'SET FALSE' END), ''), '')
                FROM pg_auth_members m, to_jsonb(m) j WHERE r.oid IN (roleid, member)) AS statements
         FROM {catalog} r, pg_database d WHERE rolname !~ '^pg_' AND datname = current_database()"
    )
}

/// False for most logins, and for all on a managed service.
pub(super) async fn may_read_passwords(server: &Session, deadline: Instant) -> Result<bool, Failure> {
    match server.query("SELECT rolpassword FROM pg_authid WHERE false", deadline).await {
        Err(failure) if matches!(failure.kind, FailureKind::Again | FailureKind::Unknown) => Err(failure),
        answer => Ok(answer.is_ok()),
    }
}

impl Roles {
    pub(super) async fn fetch(server: &Session, deadline: Instant) -> Result<Self, Failure> {
        let catalog = if may_read_passwords(server, deadline).await? { "pg_authid" } else { "pg_roles" };
        let roles = server.query_all(&roles_query(catalog), deadline).await?;
        Ok(Self { cluster: server.system_identifier(deadline).await.ok(), roles })
    }

    pub(super) fn append_to(&self, dump: &Path) -> io::Result<()> {
        let json = serde_json::to_string(self)?;
        if json.len() > MAX_BYTES {
            return Err(io::Error::other("the roles take more than 64 MiB"));
        }
        writeln!(OpenOptions::new().append(true).open(dump)?, "{json}{FOOTER}{:012}", json.len())
    }

    /// Returns `None` for a dump of another program, or of an earlier release.
    pub(super) fn read_from(dump: &Path) -> io::Result<Option<Self>> {
        let file = File::open(dump)?;
        let Some(end) = file.metadata()?.len().checked_sub(FOOTER_BYTES as u64) else { return Ok(None) };
        let mut footer = [0; FOOTER_BYTES];
        file.read_exact_at(&mut footer, end)?;
        let Some(digits) = footer.strip_prefix(FOOTER.as_bytes()) else { return Ok(None) };
        let length = String::from_utf8_lossy(digits).trim().parse::<usize>().ok().filter(|length| *length <= MAX_BYTES);
        // The parser's message could quote a password's hash.
        let damaged = || io::Error::other("the roles at its end are damaged");
        let (length, start) = length.and_then(|n| Some((n, end.checked_sub(n as u64)?))).ok_or_else(damaged)?;
        let mut json = vec![0; length];
        file.read_exact_at(&mut json, start)?;
        serde_json::from_slice(&json).map(Some).map_err(|_| damaged())
    }

    /// Creates the roles that the server lacks, and returns notes about them. An existing role is not altered.
    ///
    /// Only a new server that is to take the original's place gets the logins (`is_replacement`). On the original, a
    /// role that is missing was dropped on purpose, so it returns only if the dump needs it, and cannot log in.
    pub(super) async fn create_missing(
        &self,
        context: &ActionContext,
        server: &Session,
        is_replacement: bool,
        deadline: Instant,
    ) -> ActionResult<Vec<String>> {
        let existing: std::collections::BTreeSet<String> =
            server.query_column("SELECT rolname::text FROM pg_roles", deadline).await?.into_iter().collect();
        let is_original = self.cluster.is_some() && server.system_identifier(deadline).await.ok() == self.cluster;
        let with_logins = is_replacement && !is_original;
        let missing = self.roles.iter().filter(|role| !existing.contains(&role.name) && (with_logins || role.is_used));
        let missing: Vec<&Role> = missing.collect();
        if missing.is_empty() {
            return Ok(Vec::new());
        }
        let is_superuser = server.query_value("SHOW is_superuser", deadline).await? == "on";
        // One transaction, so that the next attempt does not take a bare role for a complete one.
        server.query("BEGIN", deadline).await?;
        let creations = missing.iter().map(|role| (role, format!("CREATE ROLE {}", quote_identifier(&role.name))));
        let mut statements: Vec<_> = creations.collect();
        for role in &missing {
            if role.is_used && !is_superuser {
                // Only a member can make a role the owner of something.
                statements.push((role, format!("GRANT {} TO CURRENT_USER", quote_identifier(&role.name))));
            }
            statements.extend(role.statements.iter().filter(|_| with_logins).map(|sql| (role, sql.clone())));
        }
        let mut refusals = Vec::new();
        for (role, sql) in statements {
            let guarded = format!("SAVEPOINT role; {sql}; RELEASE role");
            if let Some(reason) = try_statement(context, server, &guarded, deadline).await? {
                server.query("ROLLBACK TO role; RELEASE role", deadline).await?;
                refusals.push(format!("{}: {reason}", role.name));
            }
        }
        let permit = context.acquire_permit()?;
        server.execute(permit, "COMMIT", deadline).await?;

        let mut notes = vec![format!(
            "the missing roles are created{}: {}",
            if with_logins { "" } else { ", and cannot log in" },
            list(&missing)
        )];
        let has = |role: &Role, attribute: &str| role.statements.iter().any(|sql| sql.contains(attribute));
        let mut open = missing;
        open.retain(|role| with_logins && has(role, " LOGIN") && !has(role, " PASSWORD '"));
        notes.extend((!open.is_empty()).then(|| format!("the dump has no password for {}", list(&open))));
        notes
            .extend(refusals.first().map(|first| format!("{} of these changes FAILED, as of {first}", refusals.len())));
        Ok(notes)
    }
}

fn list(roles: &[&Role]) -> String {
    let names: Vec<&str> = roles.iter().take(NAMES_SHOWN).map(|role| role.name.as_str()).collect();
    let more = roles.len().checked_sub(NAMES_SHOWN + 1).map(|more| format!(" and {} more", more + 1));
    format!("{}{}", names.join(", "), more.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn roles_are_found_only_where_they_were_appended(dump: Vec<u8>, name in "\\PC{1,20}", digits in "[0-9x]{12}") {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, &dump).unwrap();
            prop_assert!(Roles::read_from(file.path()).unwrap().is_none());
            let role = Role { name: name.clone(), is_used: true, statements: Vec::new() };
            Roles { cluster: None, roles: vec![role] }.append_to(file.path()).unwrap();
            prop_assert_eq!(&Roles::read_from(file.path()).unwrap().unwrap().roles[0].name, &name);
            std::fs::write(&file, [&dump, format!("{FOOTER}{digits}\n").as_bytes()].concat()).unwrap();
            prop_assert!(Roles::read_from(file.path()).is_err());
        }
    }
}
