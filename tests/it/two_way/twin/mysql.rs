//! The comparison with a twin on MariaDB and MySQL.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use fleet::eventually;
use fleet::inject::line::Line;
use fleet::servers::mysql::{self, Mysql, PASSWORD, Product};
use fleet::two_way::TIMEOUT;
use fleet::two_way::agent::secret_reference;
use fleet::two_way::database::REGIONS;
use regex::Regex;

use super::{Answers, Move, Servers, Service, play};

/// The variables that say which server it is, where its files are and how far it has come, and those with which the
/// manual has the owner make it a replica.
const BY_NATURE: &str = "^(gtid_|report_|wsrep_|ssl_|admin_|mysqlx|bind_|skip_(networking|grant|slave|replica)|server_u?u?id|\
    log_bin$|log_(slave|replica)_updates|enforce_gtid|relay_log$|log_error$|hostname|timestamp|\
    (super_)?read_only$|innodb_buffer_pool_(load|dump)_(now|abort))|(dir|_file|_files|_path|_basename|_index|socket|port)$";
/// What owners often set. It is drawn as often as all of the catalogue, which has no values for strings.
const COMMON_SETTINGS: [(&str, &str); 20] = [
    ("autocommit", "0"),
    ("autocommit", "0"),
    ("time_zone", "+09:00"),
    ("time_zone", "-03:30"),
    ("transaction_isolation", "SERIALIZABLE"),
    ("transaction_isolation", "READ-COMMITTED"),
    ("sql_mode", "ANSI,TRADITIONAL"),
    ("sql_mode", "NO_BACKSLASH_ESCAPES,PAD_CHAR_TO_FULL_LENGTH"),
    ("completion_type", "CHAIN"),
    ("sql_safe_updates", "1"),
    ("sql_select_limit", "100000"),
    ("max_join_size", "100000"),
    ("wait_timeout", "5"),
    ("character_set_server", "latin2"),
    ("init_connect", "SET @visitor = 1"),
    ("explicit_defaults_for_timestamp", "0"),
    ("auto_increment_increment", "3"),
    ("div_precision_increment", "9"),
    ("binlog_format", "ROW"),
    ("event_scheduler", "ON"),
];
/// Each variable with another value that it can have.
const MARIADB_CATALOGUE: &str = "SELECT LOWER(VARIABLE_NAME), CASE \
    WHEN VARIABLE_TYPE = 'BOOLEAN' THEN IF(GLOBAL_VALUE = 'ON', '0', '1') \
    WHEN VARIABLE_TYPE IN ('ENUM', 'SET') THEN SUBSTRING_INDEX(ENUM_VALUE_LIST, ',', IF(ENUM_VALUE_LIST LIKE CONCAT(GLOBAL_VALUE, '%'), -1, 1)) \
    ELSE CONCAT(LEAST(CAST(GLOBAL_VALUE AS DECIMAL(30)) * 2 + 1, CAST(NUMERIC_MAX_VALUE AS DECIMAL(30)))) END \
    FROM information_schema.SYSTEM_VARIABLES WHERE COMMAND_LINE_ARGUMENT IS NOT NULL AND GLOBAL_VALUE IS NOT NULL \
    AND VARIABLE_TYPE NOT IN ('VARCHAR', 'FLAGSET') ORDER BY 1";
const MYSQL_CATALOGUE: &str = "SELECT VARIABLE_NAME, CASE VARIABLE_VALUE WHEN 'ON' THEN '0' WHEN 'OFF' THEN '1' \
    ELSE CONCAT(LEAST(CAST(VARIABLE_VALUE AS DECIMAL(30)) * 2 + 1, CAST(MAX_VALUE AS DECIMAL(30)))) END \
    FROM performance_schema.global_variables JOIN performance_schema.variables_info USING (VARIABLE_NAME) \
    WHERE VARIABLE_VALUE IN ('ON', 'OFF') OR (VARIABLE_VALUE REGEXP '^[0-9]+$' AND MAX_VALUE <> '0') ORDER BY 1";
const SCHEMA: &str = "CREATE TABLE visits (id INT PRIMARY KEY, total INT); INSERT INTO visits VALUES (1, 0); \
    CREATE TABLE prices (id INT PRIMARY KEY, price FLOAT); CREATE TABLE prices_next LIKE prices; \
    INSERT INTO prices VALUES (1, 10.5); INSERT INTO prices_next VALUES (1, 12345.67); \
    CREATE TABLE payments (id INT PRIMARY KEY, paid_at TIMESTAMP NULL, amount DECIMAL(9, 2), note VARCHAR(20), \
    hour_paid INT AS (HOUR(paid_at)) STORED, tax DECIMAL(12, 4) AS (amount * 0.19) STORED)";
const SEMI_SYNC: &str = "rpl_semi_sync_source_enabled";

#[derive(Debug)]
enum Operation {
    /// In the option file of each server, and at once or by a restart.
    Set {
        name: String,
        value: String,
    },
    /// By `SET PERSIST` on each server.
    Persist {
        name: String,
        value: String,
    },
    TurnSemiSyncOn,
    /// Statements of the application, on the primary.
    Sql(String),
    AddLogin(String),
    RotateLogin {
        user: String,
        password: String,
    },
    RotateOurPassword(String),
    RestartAll,
}

/// `IS_MARIADB` chooses between MariaDB and MySQL 8.4.
struct Trio<const IS_MARIADB: bool> {
    pair: [Mysql; 2],
    twin: Mysql,
    dir: PathBuf,
    catalogue: Vec<(String, String)>,
    /// The users and their passwords.
    logins: Vec<(String, String)>,
    subjects: Vec<String>,
    /// The variables that a mere restart has changed on the twin. They tell only when a server has last started.
    derived_at_start: Vec<String>,
    /// The region that is to get a copy, or is killed.
    lost: Option<usize>,
    /// The number of operations so far, which makes names unique.
    serial: u32,
}

async fn texts(url: &str, query: &str) -> Result<Vec<Vec<String>>> {
    Ok(mysql::sql(url, query).await?.into_iter().map(text_row).collect())
}

fn text_row(row: mysql_async::Row) -> Vec<String> {
    let text = |value| match value {
        mysql_async::Value::Bytes(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        _ => "NULL".to_owned(),
    };
    row.unwrap().into_iter().map(text).collect()
}

/// Returns the rows, or else the server's error.
async fn answer(url: &str, query: &str) -> String {
    match texts(url, query).await {
        Ok(rows) => format!("{rows:?}"),
        Err(error) => error.to_string(),
    }
}

fn add_options(server: &Mysql, lines: &str) -> Result<()> {
    let file = server.dir().join("my.cnf");
    Ok(std::fs::write(&file, format!("{}{lines}\n", std::fs::read_to_string(&file)?))?)
}

async fn restart(server: &mut Mysql) -> Result<()> {
    server.kill9();
    server.start().await
}

async fn write_as_application(server: &Mysql) -> Result<()> {
    mysql::sql(&server.app_url(true), "UPDATE visits SET total = 1 - total WHERE id = 1; COMMIT").await.map(drop)
}

async fn variables(server: &Mysql) -> Result<Answers> {
    let rows = texts(&server.app_url(true), "SHOW GLOBAL VARIABLES").await?;
    Ok(rows.into_iter().map(|row| (row[0].clone(), row[1].clone())).collect())
}

fn literal(value: &str) -> String {
    if value.parse::<u64>().is_ok() { value.to_owned() } else { format!("'{value}'") }
}

impl<const IS_MARIADB: bool> Trio<IS_MARIADB> {
    const PRODUCT: Product = if IS_MARIADB { Product::Mariadb } else { Product::Mysql84 };

    fn write_urls(&self, password: &str) -> Result<()> {
        for (server, region) in self.pair.iter().zip(REGIONS) {
            secret_reference(&self.dir.join(format!("{region}.url")), &server.url().replace(PASSWORD, password))?;
        }
        Ok(())
    }

    fn draw_setting(&self, random: &mut Rng) -> Result<(String, String)> {
        if random.bool() {
            return random.choice(&self.catalogue).cloned().context("the catalogue is empty");
        }
        let (name, value) = COMMON_SETTINGS[random.usize(..COMMON_SETTINGS.len())];
        Ok((name.to_owned(), value.to_owned()))
    }

    fn draw_migration(&mut self, random: &mut Rng) -> String {
        self.serial += 1;
        let serial = self.serial;
        match random.u8(..8) {
            0..=2 => "RENAME TABLE prices TO spare, prices_next TO prices, spare TO prices_next".to_owned(),
            3 => format!("ALTER TABLE prices ADD extra_{serial} INT DEFAULT {serial}"),
            4 => {
                format!("CREATE TABLE made_{serial} (id INT PRIMARY KEY); INSERT INTO made_{serial} VALUES ({serial})")
            }
            5 => format!("CREATE VIEW seen_{serial} AS SELECT id, amount FROM payments"),
            6 => format!("CREATE INDEX index_{serial} ON payments (hour_paid)"),
            _ => format!("TRUNCATE prices_next; INSERT INTO prices_next (id, price) VALUES (1, {serial})"),
        }
    }

    fn draw_payment(&mut self, random: &mut Rng) -> String {
        self.serial += 1;
        let zone = ["DEFAULT", "DEFAULT", "'+05:45'", "'-08:00'"][random.usize(..4)];
        format!(
            "SET time_zone = {zone}; INSERT INTO payments (id, paid_at, amount, note) \
             VALUES ({}, '2024-0{}-01 {}:30:00', {}.99, 'é ''x')",
            self.serial,
            random.u8(1..10),
            random.u8(..24),
            random.u16(..)
        )
    }

    /// Runs statements of the application on the twin and the primary. They may fail, but then on both.
    async fn run_sql(&self, active: usize, statements: &str) -> Result<()> {
        let statements = format!("{statements}; COMMIT");
        let twin = mysql::sql(&self.twin.app_url(true), &statements).await.map(drop);
        let ours = mysql::sql(&self.pair[active].app_url(true), &statements).await.map(drop);
        ensure!(twin.is_ok() == ours.is_ok(), "the twin says {twin:?}, and the service {ours:?}");
        Ok(())
    }

    async fn administer(&self, active: usize, statements: &str) -> Result<()> {
        self.twin.sql(statements).await?;
        self.pair[active].sql(statements).await.map(drop)
    }

    /// Restarts the standby, and then the primary.
    async fn restart_pair(&mut self, active: usize) -> Result<()> {
        restart(&mut self.pair[1 - active]).await?;
        restart(&mut self.pair[active]).await
    }

    /// Tries a setting on the twin first. One with which no application could work is taken back there, and left out.
    async fn set(&mut self, active: usize, name: &str, value: &str) -> Result<()> {
        let variable = if IS_MARIADB { name.replace("transaction_isolation", "tx_isolation") } else { name.to_owned() };
        let option = format!("{}=\"{value}\"", if name == "time_zone" { "default_time_zone" } else { name });
        let (file, statement) = (self.twin.dir().join("my.cnf"), format!("SET GLOBAL {variable} = {}", literal(value)));
        let (former_options, is_dynamic) = (std::fs::read(&file)?, self.twin.sql(&statement).await.is_ok());
        add_options(&self.twin, &option)?;
        let before = variables(&self.twin).await.unwrap_or_default();
        // Not every variable is an option.
        let is_usable = async |twin: &mut Mysql| {
            restart(twin).await?;
            write_as_application(twin).await?;
            write_as_application(twin).await?;
            variables(twin).await
        };
        let Ok(after) = is_usable(&mut self.twin).await else {
            println!("    left out");
            std::fs::write(file, former_options)?;
            return restart(&mut self.twin).await;
        };
        self.subjects.push(variable);
        let mut needs_restart = !is_dynamic;
        for server in &self.pair {
            add_options(server, &option)?;
            // Some cannot be changed while a server replicates.
            needs_restart = needs_restart || server.sql(&statement).await.is_err();
        }
        if needs_restart {
            return self.restart_pair(active).await;
        }
        let changed = before.into_iter().filter(|(name, value)| after.get(name) != Some(value));
        self.derived_at_start.extend(changed.map(|(name, _)| name));
        Ok(())
    }

    /// Waits until the copy has begun, and changes the schema a moment later.
    async fn migrate_during_copy(&self, target: usize, delay: Duration, sql: &str, is_over: &Cell<bool>) -> Result<()> {
        let has_begun = if IS_MARIADB {
            "SHOW DATABASES LIKE 'failoverd_incomplete_copy'"
        } else {
            "SELECT 1 FROM performance_schema.clone_status WHERE STATE = 'In Progress'"
        };
        eventually(TIMEOUT * 3, "the copy to begin", async || {
            ensure!(is_over.get() || !self.pair[target].sql(has_begun).await?.is_empty(), "it has not");
            Ok(())
        })
        .await?;
        tokio::time::sleep(delay).await;
        println!("    meanwhile: {sql}");
        self.run_sql(1 - target, sql).await
    }
}

impl<const IS_MARIADB: bool> Servers for Trio<IS_MARIADB> {
    type Operation = Operation;

    async fn start(_binary: &Path, dir: &Path, random: &mut Rng) -> Result<Self> {
        let [primary, empty, twin] = Mysql::with_replicas(Self::PRODUCT).await?;
        let (detach, forget) = if IS_MARIADB {
            ("", "RESET MASTER; SET GLOBAL gtid_slave_pos = ''")
        } else {
            ("RESET PERSIST;", "RESET BINARY LOGS AND GTIDS")
        };
        for server in [&empty, &twin] {
            server.sql(&format!("STOP REPLICA; RESET REPLICA ALL; {detach} SET GLOBAL read_only = 0")).await?;
        }
        empty.sql(&format!("DROP DATABASE shop; DROP USER app; {forget}")).await?;
        for server in [&primary, &empty, &twin] {
            add_options(server, "read_only=0")?;
        }
        let by_nature = Regex::new(BY_NATURE)?;
        let rows = twin.sql(if IS_MARIADB { MARIADB_CATALOGUE } else { MYSQL_CATALOGUE }).await?;
        let catalogue = rows.into_iter().map(text_row).filter(|row| !by_nature.is_match(&row[0]));
        let mut this = Self {
            catalogue: catalogue.map(|row| (row[0].clone(), row[1].clone())).collect(),
            pair: [primary, empty],
            twin,
            dir: dir.to_owned(),
            logins: Vec::new(),
            subjects: Vec::new(),
            derived_at_start: Vec::new(),
            lost: Some(1),
            serial: 0,
        };
        this.write_urls(PASSWORD)?;
        this.run_sql(0, SCHEMA).await?;
        // Without these, a former primary is always rebuilt.
        let mut settings = Vec::new();
        if random.bool() {
            settings.extend(
                ["sync_binlog", "innodb_flush_log_at_trx_commit"].map(|name| (name.to_owned(), "1".to_owned())),
            );
        }
        for _ in 0..4 {
            settings.push(this.draw_setting(random)?);
        }
        for (name, value) in settings {
            println!("  {name} = {value}");
            this.set(0, &name, &value).await?;
            let payment = this.draw_payment(random);
            this.run_sql(0, &payment).await?;
        }
        Ok(this)
    }

    fn declaration(&self) -> String {
        let url = format!("database.mysql.url = {{ file = \"{}/{{region}}.url\" }}", self.dir.display());
        format!("{url}\ndatabase.mysql.starts_read_only = {IS_MARIADB}")
    }

    async fn draw(&mut self, random: &mut Rng) -> Result<Operation> {
        self.serial += 1;
        let password = format!("pass-{}", random.u32(..));
        Ok(match random.u8(..16) {
            0..=3 => self.draw_setting(random).map(|(name, value)| Operation::Set { name, value })?,
            4 if !IS_MARIADB => {
                let name = ["max_connections", "long_query_time", "max_user_connections"][random.usize(..3)];
                Operation::Persist { name: name.to_owned(), value: random.u16(100..200).to_string() }
            }
            4..=6 => Operation::Sql(self.draw_payment(random)),
            7..=9 => Operation::Sql(self.draw_migration(random)),
            10 => Operation::TurnSemiSyncOn,
            11 | 12 => match random.choice(&self.logins).filter(|_| random.bool()) {
                Some((user, _)) => Operation::RotateLogin { user: user.clone(), password },
                None => Operation::AddLogin(format!("clerk_{}", self.serial)),
            },
            // Until it has the copy, the other server would not get the new password.
            13 if self.lost.is_none() => Operation::RotateOurPassword(password),
            _ => Operation::RestartAll,
        })
    }

    async fn apply(&mut self, operation: &Operation, service: &Service) -> Result<()> {
        let active = service.active;
        match operation {
            Operation::Set { name, value } => self.set(active, name, value).await,
            Operation::Persist { name, value } => {
                self.pair[1 - active].sql(&format!("SET PERSIST {name} = {value}")).await?;
                self.administer(active, &format!("SET PERSIST {name} = {value}")).await
            }
            Operation::TurnSemiSyncOn => {
                let lines = format!("{SEMI_SYNC}=1\nrpl_semi_sync_replica_enabled=1\nrpl_semi_sync_source_timeout=300");
                for server in self.pair.iter().chain([&self.twin]) {
                    add_options(server, &Self::PRODUCT.dialect(&lines))?;
                }
                restart(&mut self.twin).await?;
                self.restart_pair(active).await
            }
            Operation::Sql(statements) => self.run_sql(active, statements).await,
            Operation::AddLogin(user) => {
                self.logins.push((user.clone(), "first".to_owned()));
                let create =
                    format!("CREATE USER {user} IDENTIFIED BY 'first'; GRANT SELECT ON shop.payments TO {user}");
                self.administer(active, &create).await
            }
            Operation::RotateLogin { user, password } => {
                self.logins.retain(|(other, _)| other != user);
                self.logins.push((user.clone(), password.clone()));
                self.administer(active, &format!("ALTER USER {user} IDENTIFIED BY '{password}'")).await
            }
            Operation::RotateOurPassword(password) => {
                eventually(TIMEOUT, "the standby to stream", async || self.check_caught_up(active).await).await?;
                self.administer(active, &format!("ALTER USER dr IDENTIFIED BY '{password}'")).await?;
                self.write_urls(password)?;
                eventually(TIMEOUT, "the standby to follow", async || self.check_caught_up(active).await).await?;
                eventually(TIMEOUT, "the probes", async || service.check_quiet().await).await?;
                ensure!(service.remarks().await?.contains("another replication password"), "the old one is not named");
                let known = service.daemon.client.runs().await?;
                service.perform(Move::FirstStandby, &known).await?;
                self.pair[1 - active].sql("STOP REPLICA; START REPLICA").await?;
                eventually(TIMEOUT, "the standby to log in again", async || self.check_caught_up(active).await).await
            }
            Operation::RestartAll => {
                restart(&mut self.twin).await?;
                self.restart_pair(active).await
            }
        }
    }

    async fn during<T>(&mut self, next: Move, random: &mut Rng, perform: impl Future<Output = T>) -> Result<T> {
        let Some(target) = self.lost.filter(|_| next != Move::Failover) else { return Ok(perform.await) };
        let (migration, delay, is_over) = (self.draw_migration(random), random.u64(..3000), Cell::new(false));
        // At a distance, a copy of a few tables takes long enough for that.
        self.pair[1 - target].entry.set_line(Line { round_trip: Duration::from_millis(10), counter: None });
        let perform = async {
            let result = perform.await;
            is_over.set(true);
            result
        };
        let migrate = self.migrate_during_copy(target, Duration::from_millis(delay), &migration, &is_over);
        let (result, migrated) = tokio::join!(perform, migrate);
        migrated?;
        self.pair[1 - target].entry.set_line(Line { round_trip: Duration::ZERO, counter: None });
        if IS_MARIADB && next == Move::FirstStandby {
            // Step 8 of `docs/first-standby.md`.
            self.pair.iter().try_for_each(|server| add_options(server, "read_only=1"))?;
            self.pair[1 - target].sql("SET GLOBAL read_only = 0").await?;
        }
        self.lost = None;
        Ok(result)
    }

    async fn answers(&self, region: Option<usize>) -> Result<Answers> {
        let server = region.map_or(&self.twin, |region| &self.pair[region]);
        let (url, by_nature, mut answers) = (server.app_url(true), Regex::new(BY_NATURE)?, variables(server).await?);
        answers.retain(|name, _| {
            // The manual says that a promoted server does not wait for a replica until it has one, and that a copy of
            // MySQL installs a plugin.
            let is_in_manual =
                (self.lost.is_some() && *name == Self::PRODUCT.dialect(SEMI_SYNC)) || name.starts_with("clone_");
            !by_nature.is_match(name) && !is_in_manual && !self.derived_at_start.contains(name)
        });
        for table in texts(&url, "SHOW TABLES").await?.concat() {
            let columns = answer(&url, &format!("SHOW FULL COLUMNS FROM {table}")).await;
            answers.insert(table.clone(), columns + &answer(&url, &format!("SELECT * FROM {table} ORDER BY id")).await);
        }
        answers.insert("exact prices".to_owned(), answer(&url, "SELECT price + 0e0 FROM prices").await);
        for (user, password) in &self.logins {
            let url = url.replace(&format!("app:{PASSWORD}"), &format!("{user}:{password}"));
            answers.insert(user.clone(), answer(&url, "SELECT COUNT(*) FROM payments").await);
        }
        let write =
            answer(&url, "UPDATE visits SET total = 1 WHERE id = 1; UPDATE visits SET total = 0 WHERE id = 1; COMMIT");
        answers.insert("the application's write".to_owned(), write.await);
        if !IS_MARIADB {
            let persisted = server.sql("SELECT * FROM performance_schema.persisted_variables ORDER BY 1").await?;
            let lines: Vec<_> = persisted.into_iter().map(text_row).collect();
            answers.insert("the persisted lines".to_owned(), format!("{lines:?}"));
        }
        Ok(answers)
    }

    fn subjects(&self) -> Vec<String> {
        self.subjects.clone()
    }

    async fn check_caught_up(&self, active: usize) -> Result<()> {
        let standby = &self.pair[1 - active];
        ensure!(standby.is_replicating().await?, "the standby does not replicate");
        let query = if IS_MARIADB { "SELECT @@global.gtid_current_pos" } else { "SELECT @@global.gtid_executed" };
        let position = async |server: &Mysql| anyhow::Ok(server.sql(query).await?.pop().map(text_row));
        let (goal, reached) = (position(&self.pair[active]).await?, position(standby).await?);
        ensure!(goal == reached, "the standby is at {reached:?} of {goal:?}");
        Ok(())
    }

    async fn kill(&mut self, region: usize) -> Result<()> {
        self.pair[region].kill9();
        self.lost = Some(region);
        Ok(())
    }

    async fn boot(&mut self, region: usize) -> Result<()> {
        self.pair[region].start().await
    }

    fn log(&self) -> String {
        self.pair.iter().map(Mysql::log).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_gives_the_same_answers_as_its_twin() -> Result<()> {
    play::<Trio<true>>(1, 2).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_gives_the_same_answers_as_its_twin() -> Result<()> {
    play::<Trio<false>>(1, 5).await
}
