//! Lists the objects of a MariaDB server, to find changes of its schema. A snapshot covers only rows.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use mysql_async::Conn;
use mysql_async::prelude::Queryable;

use super::exchange::answer;

/// `mysql` is copied with the definitions.
pub(super) const SYSTEM_SCHEMAS: &str = "('mysql', 'sys', 'information_schema', 'performance_schema')";
/// The resolution of `CREATE_TIME`, and a margin for the coarser clock of the file system.
const TICK: Duration = Duration::from_millis(1100);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Object {
    kind: String,
    name: String,
}

/// Each object, with a version that changes with its definition.
///
/// That of a table is its `CREATE_TIME`. InnoDB reports there when the file with its definition was last written or
/// renamed, so it also tells two tables apart that have swapped their names (`mariadb_copy_notices_swapped_tables`).
#[derive(Default)]
pub(super) struct Catalog(BTreeMap<Object, String>);

impl Catalog {
    pub(super) async fn read(server: &mut Conn) -> io::Result<Self> {
        let lists = [
            (
                "'schema'",
                "SCHEMA_NAME",
                "''",
                "information_schema.SCHEMATA WHERE SCHEMA_NAME NOT LIKE '#mysql50#%' AND SCHEMA_NAME",
            ),
            (
                "IF(TABLE_TYPE = 'VIEW', 'view', 'table')",
                "TABLE_SCHEMA, TABLE_NAME",
                "CREATE_TIME",
                "information_schema.TABLES WHERE TABLE_TYPE NOT LIKE 'TEMPORARY%' AND TABLE_SCHEMA",
            ),
            (
                "'view'",
                "TABLE_SCHEMA, TABLE_NAME",
                "MD5(VIEW_DEFINITION)",
                "information_schema.VIEWS WHERE TABLE_SCHEMA",
            ),
            (
                "'trigger'",
                "TRIGGER_SCHEMA, TRIGGER_NAME",
                "CREATED",
                "information_schema.TRIGGERS WHERE TRIGGER_SCHEMA",
            ),
            ("LOWER(type)", "db, name", "MD5(body)", "mysql.proc WHERE db"),
            ("'event'", "db, name", "MD5(body)", "mysql.event WHERE db"),
            ("'account'", "CONCAT(User, '@', Host)", "MD5(Priv)", "mysql.global_priv WHERE ''"),
        ];
        let select = |(kind, name, version, source): (&str, &str, &str, &str)| {
            let columns = [kind, &format!("CONCAT_WS('.', {name})"), &format!("IFNULL({version}, '')")]
                .map(|column| format!("CAST({column} AS BINARY)"));
            format!("SELECT {} FROM {source} NOT IN {SYSTEM_SCHEMAS}", columns.join(", "))
        };
        let mut objects = BTreeMap::<Object, String>::new();
        let rows = answer(server.query::<(String, String, String), _>(lists.map(select).join(" UNION ALL "))).await?;
        for (kind, name, version) in rows {
            objects.entry(Object { kind, name }).or_default().push_str(&version);
        }
        Ok(Self(objects))
    }

    /// Like [`Self::read`], and returns only when every later change of a table gives it another version.
    pub(super) async fn read_settled(server: &mut Conn) -> io::Result<Self> {
        let settled: Option<String> = answer(server.query_first("SELECT CONCAT(NOW() - INTERVAL 1 SECOND)")).await?;
        let (settled, catalog) = (settled.unwrap_or_default(), Self::read(server).await?);
        if catalog.0.iter().any(|(object, version)| object.kind == "table" && *version >= settled) {
            tokio::time::sleep(TICK).await;
        }
        Ok(catalog)
    }

    /// Removes the views that a dump leaves out.
    pub(super) fn remove_views(&mut self, names: &[String]) {
        self.0.retain(|object, _| object.kind != "view" || !names.contains(&object.name));
    }

    /// Returns the version of a table.
    pub(super) fn version_of(&self, table: &str) -> Option<&str> {
        self.0.get(&Object { kind: "table".to_owned(), name: table.to_owned() }).map(String::as_str)
    }

    /// Names an object that was created, changed or dropped between the two.
    pub(super) fn change_until(&self, later: &Self) -> Option<String> {
        let changed = self.0.keys().chain(later.0.keys()).find(|object| self.0.get(object) != later.0.get(object))?;
        Some(format!("the {} {}", changed.kind, changed.name))
    }

    /// Names an object that `copy` lacks. A server may store all names in lower case.
    pub(super) fn missing_from(&self, copy: &Self) -> Option<String> {
        let is_copied = |object: &Object| {
            copy.0.contains_key(object)
                || copy.0.contains_key(&Object { kind: object.kind.clone(), name: object.name.to_lowercase() })
        };
        let missing = self.0.keys().find(|object| !is_copied(object))?;
        Some(format!("the {} {}", missing.kind, missing.name))
    }
}

/// The InnoDB ID of each partition, by a name such as `shop/prices#P#p0`.
///
/// `EXCHANGE PARTITION` swaps the rows of a partition and a table, and changes the definition of neither. A snapshot then
/// reads each under its new name, and the replica swaps them again (`mariadb_copy_notices_swapped_tables`).
pub(super) struct Partitions(BTreeMap<String, u64>);

impl Partitions {
    pub(super) async fn read(server: &mut Conn) -> io::Result<Self> {
        let sql = "SELECT NAME, TABLE_ID FROM information_schema.INNODB_SYS_TABLES WHERE NAME LIKE '%#P#%'";
        Ok(Self(answer(server.query::<(String, u64), _>(sql)).await?.into_iter().collect()))
    }

    /// Names a table of which a partition has other rows under the same name.
    pub(super) fn exchange_until(&self, later: &Self) -> Option<String> {
        let (name, _) = self.0.iter().find(|(name, id)| later.0.get(*name).is_some_and(|later| later != *id))?;
        Some(format!("the table {}", name.split('#').next()?.replace('/', ".")))
    }
}
