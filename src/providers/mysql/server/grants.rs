//! Sums up what an account may do, by its own privileges and through its roles.
//! <https://dev.mysql.com/doc/refman/8.4/en/grant-tables.html>, <https://mariadb.com/kb/en/mysqlroles_mapping-table/>

use std::collections::{BTreeSet, HashMap};

use crate::mysql::client::Session;
use crate::sdk::failure::Failure;

/// A checksum of the privileges of each account and role. `information_schema` shows none of a MariaDB role.
const PRIVILEGES: &str = "SELECT grantee, BIT_XOR(CRC32(what)) AS checksum FROM ( \
    SELECT CAST(GRANTEE AS BINARY) AS grantee, CAST(PRIVILEGE_TYPE AS BINARY) AS what \
        FROM information_schema.USER_PRIVILEGES UNION ALL \
    SELECT CAST(CONCAT(QUOTE(User), '@', QUOTE(Host)) AS BINARY), CAST(CONCAT_WS(' ', Db, Select_priv, Insert_priv, \
        Update_priv, Delete_priv, Create_priv, Drop_priv, References_priv, Index_priv, Alter_priv, Create_tmp_table_priv, \
        Lock_tables_priv, Create_view_priv, Show_view_priv, Create_routine_priv, Alter_routine_priv, Execute_priv, \
        Event_priv, Trigger_priv) AS BINARY) FROM mysql.db UNION ALL \
    SELECT CAST(CONCAT(QUOTE(User), '@', QUOTE(Host)) AS BINARY), \
        CAST(CONCAT_WS(' ', Db, Table_name, Table_priv) AS BINARY) FROM mysql.tables_priv UNION ALL \
    SELECT CAST(CONCAT(QUOTE(User), '@', QUOTE(Host)) AS BINARY), \
        CAST(CONCAT_WS(' ', Db, Table_name, Column_name, Column_priv) AS BINARY) FROM mysql.columns_priv UNION ALL \
    SELECT CAST(CONCAT(QUOTE(User), '@', QUOTE(Host)) AS BINARY), \
        CAST(CONCAT_WS(' ', Db, Routine_name, Proc_priv) AS BINARY) FROM mysql.procs_priv \
    ) AS granted GROUP BY grantee";
/// The roles that each account or role was granted. A default role is listed once more, with `is_default`.
const MYSQL_ROLES: &str = "SELECT CONCAT(QUOTE(TO_USER), '@', QUOTE(TO_HOST)) AS grantee, \
    CONCAT(QUOTE(FROM_USER), '@', QUOTE(FROM_HOST)) AS role, 0 AS is_default FROM mysql.role_edges UNION ALL \
    SELECT CONCAT(QUOTE(USER), '@', QUOTE(HOST)), CONCAT(QUOTE(DEFAULT_ROLE_USER), '@', QUOTE(DEFAULT_ROLE_HOST)), 1 \
    FROM mysql.default_roles";
const MARIADB_ROLES: &str = "SELECT CONCAT(QUOTE(User), '@', QUOTE(Host)) AS grantee, CONCAT(QUOTE(Role), '@', QUOTE('')) AS role, \
    0 AS is_default FROM mysql.roles_mapping UNION ALL \
    SELECT CONCAT(QUOTE(User), '@', QUOTE(Host)), CONCAT(QUOTE(CAST(default_role AS BINARY)), '@', QUOTE('')), 1 \
    FROM mysql.user WHERE LENGTH(default_role) > 0";

struct GrantedRole {
    name: String,
    is_default: bool,
}

/// Each key is an account or a role, as `'name'@'host'`.
pub(super) struct Grants {
    checksums: HashMap<String, String>,
    roles: HashMap<String, Vec<GrantedRole>>,
}

impl Grants {
    pub(super) async fn fetch(session: &mut Session, is_mariadb: bool) -> Result<Self, Failure> {
        let privileges = session.query(PRIVILEGES).await?;
        let checksums =
            privileges.iter().map(|row| (row.first().to_owned(), row.text("checksum").to_owned())).collect();
        let mut roles = HashMap::<_, Vec<_>>::new();
        for row in session.query(if is_mariadb { MARIADB_ROLES } else { MYSQL_ROLES }).await? {
            let role = GrantedRole { name: row.text("role").to_owned(), is_default: row.is_on("is_default") };
            roles.entry(row.first().to_owned()).or_default().push(role);
        }
        Ok(Self { checksums, roles })
    }

    /// Returns a value that two accounts share if they may do the same. It leaves out their own names.
    pub(super) fn effective(&self, user: &str, host: &str) -> Vec<String> {
        let checksum = |grantee: &str| self.checksums.get(grantee).map_or("", String::as_str);
        let account = format!("'{user}'@'{host}'");
        let (mut parts, mut pending) = (BTreeSet::from([checksum(&account).to_owned()]), vec![account.as_str()]);
        while let Some(grantee) = pending.pop() {
            for GrantedRole { name, is_default } in self.roles.get(grantee).into_iter().flatten() {
                // Each role is followed once, since MySQL allows a cycle.
                if parts.insert(format!("{name} {is_default} {}", checksum(name))) {
                    pending.push(name);
                }
            }
        }
        parts.into_iter().collect()
    }
}
