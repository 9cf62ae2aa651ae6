//! MySQL and MariaDB fixtures: a primary and a GTID replica, each behind a proxy.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row, Value};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::child::{Proc, command, run};
use crate::inject::proxy::Proxy;
use crate::{cache_dir, eventually, port, scratch_dir};

/// The password of the accounts `dr`, which may do everything, and `app`, which may use the schema `shop`.
pub const PASSWORD: &str = "canary-9fQx27";
/// MySQL initializes and recovers slowly on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(180);
/// Restarts the server when it asks for that after a clone, as the systemd unit of MySQL does.
const SUPERVISOR: &str = "export MYSQLD_PARENT_PID=$$; while setpriv --pdeathsig KILL \"$@\"; [ $? = 16 ]; do :; done";

/// A server program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Product {
    Mysql84,
    Mysql9,
    Mariadb,
}

impl Product {
    fn program(self) -> Result<PathBuf> {
        let path = match self {
            Self::Mysql84 => cache_dir()?.join("mysql-8.4/bin/mysqld"),
            Self::Mysql9 => cache_dir()?.join("mysql-9/bin/mysqld"),
            Self::Mariadb => PathBuf::from("/usr/sbin/mariadbd"),
        };
        ensure!(path.exists(), "{} is missing: run tests/fleet/install.sh", path.display());
        Ok(path)
    }

    /// Returns `sql` in this product's words.
    pub fn dialect(self, sql: &str) -> String {
        if self == Self::Mariadb {
            sql.replace("_source_", "_master_").replace("_replica_", "_slave_")
        } else {
            sql.into()
        }
    }
}

/// One server.
pub struct Mysql {
    pub product: Product,
    /// The proxy for failoverd, for clients in other regions, and for replication.
    pub entry: Proxy,
    port: u16,
    server: Option<Proc>,
    dir: TempDir,
}

impl Mysql {
    /// Starts a primary with the empty table `shop.writes`.
    pub async fn primary(product: Product) -> Result<Self> {
        let mut this = Self::configure(product, 1).await?;
        this.initialize().await?;
        this.start_as_primary().await?;
        Ok(this)
    }

    /// Starts a primary and its replica.
    pub async fn pair(product: Product) -> Result<[Self; 2]> {
        Self::with_replicas(product).await
    }

    /// Starts a primary, and replicas of it for the rest of the array.
    pub async fn with_replicas<const N: usize>(product: Product) -> Result<[Self; N]> {
        let (mut primary, mut replicas) = (Self::configure(product, 1).await?, Vec::new());
        primary.initialize().await?;
        for id in (2..).take(N - 1) {
            let replica = Self::configure(product, id).await?;
            let mut copy = command("cp");
            copy.arg("-a").arg(primary.data()).arg(replica.data());
            run(copy, TIMEOUT).await?;
            replicas.push(replica);
        }
        tokio::try_join!(
            primary.start_as_primary(),
            futures::future::try_join_all(replicas.iter_mut().map(Self::start))
        )?;
        let port = primary.entry.port();
        // Without TLS, the default from MariaDB 11.4 on, so that the proxy recognizes replication.
        let follow = match product {
            Product::Mariadb => format!(
                "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {port}, MASTER_USER = 'dr', \
                 MASTER_PASSWORD = '{PASSWORD}', MASTER_USE_GTID = slave_pos, MASTER_SSL = 0"
            ),
            _ => format!(
                "SET PERSIST super_read_only = 1; CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', \
                 SOURCE_PORT = {port}, SOURCE_USER = 'dr', SOURCE_PASSWORD = '{PASSWORD}', SOURCE_AUTO_POSITION = 1, \
                 GET_SOURCE_PUBLIC_KEY = 1"
            ),
        };
        for replica in &replicas {
            replica.sql(&format!("{follow}; START REPLICA")).await?;
            eventually(TIMEOUT, "the replica to have the table", async || replica.ids().await).await?;
        }
        replicas.insert(0, primary);
        replicas.try_into().map_err(|_| anyhow::anyhow!("there are not {N} servers"))
    }

    async fn configure(product: Product, server_id: u32) -> Result<Self> {
        let (dir, port) = (scratch_dir("mysql")?, port()?);
        let own = match product {
            Product::Mariadb => "read_only\ngtid_strict_mode\nlog_slave_updates\ninnodb_log_file_size=8M",
            _ => {
                "gtid_mode=ON\nenforce_gtid_consistency=ON\nmysqlx=OFF\ninnodb_log_writer_threads=OFF\ninnodb_redo_log_capacity=8M\n\
                 plugin_load_add=semisync_source.so;semisync_replica.so"
            }
        };
        let path = dir.path().display();
        // Only the process is killed, so nothing has to be synced to survive that.
        let config = format!(
            "[mysqld]\nuser=root\ndatadir={path}/data\nsocket={path}/socket\npid_file={path}/pid\ntmpdir={path}\n\
             bind_address=127.0.0.1\nport={port}\nserver_id={server_id}\nlog_bin=binlog\nrelay_log=relay\n\
             innodb_buffer_pool_size=16M\ninnodb_use_native_aio=OFF\nsync_binlog=0\ninnodb_flush_log_at_trx_commit=2\n\
             innodb_doublewrite=OFF\n{own}\n"
        );
        std::fs::write(dir.path().join("my.cnf"), config)?;
        Ok(Self { product, entry: Proxy::to_port(port).await?, port, server: None, dir })
    }

    async fn initialize(&self) -> Result<()> {
        let is_mariadb = self.product == Product::Mariadb;
        let mut init = if is_mariadb { command("mariadb-install-db") } else { command(self.product.program()?) };
        init.args(["--no-defaults", "--innodb-use-native-aio=OFF"]).arg(format!("--datadir={}", self.data().display()));
        // A starting server deletes the temporary tables in its `tmpdir`, also those of another server.
        init.arg(format!("--tmpdir={}", self.dir().display()));
        init.args(if is_mariadb {
            ["--auth-root-authentication-method=normal", "--skip-test-db", "--innodb-log-file-size=8M"]
        } else {
            ["--initialize-insecure", "--user=root", "--innodb-redo-log-capacity=8M"]
        });
        run(init, TIMEOUT).await?;
        // Each copy of the directory then gets a UUID of its own.
        let _absent = std::fs::remove_file(self.data().join("auto.cnf"));
        Ok(())
    }

    async fn start_as_primary(&mut self) -> Result<()> {
        self.start().await?;
        let setup = format!(
            "SET GLOBAL read_only = 0; CREATE USER dr IDENTIFIED BY '{PASSWORD}', app IDENTIFIED BY '{PASSWORD}'; \
             GRANT ALL ON *.* TO dr; GRANT ALL ON shop.* TO app; CREATE DATABASE shop; \
             CREATE TABLE shop.writes (id BIGINT PRIMARY KEY)"
        );
        self.sql(&setup).await.map(drop)
    }

    /// Replaces the server by one that has nothing but the account `dr`.
    pub async fn restart_empty(&mut self) -> Result<()> {
        self.kill9();
        std::fs::remove_dir_all(self.data())?;
        self.initialize().await?;
        self.start().await?;
        let setup = format!("SET sql_log_bin = 0; CREATE USER dr IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON *.* TO dr");
        self.sql(&setup).await.map(drop)
    }

    /// Copies the data directory, like a snapshot of the disk.
    pub async fn snapshot(&mut self) -> Result<()> {
        self.signal(Signal::STOP)?;
        let mut copy = command("cp");
        copy.arg("-a").arg(self.data()).arg(self.dir().join("snapshot"));
        run(copy, TIMEOUT).await?;
        self.signal(Signal::CONT)
    }

    /// Restarts the server with the data of [`Self::snapshot`].
    pub async fn restart_from_snapshot(&mut self) -> Result<()> {
        self.kill9();
        std::fs::rename(self.data(), self.dir().join("lost"))?;
        std::fs::rename(self.dir().join("snapshot"), self.data())?;
        self.start().await
    }

    /// Starts the server, also after [`Self::kill9`].
    pub async fn start(&mut self) -> Result<()> {
        let mut shell = command("sh");
        shell.args(["-c", SUPERVISOR, "sh"]).arg(self.product.program()?);
        shell.arg(format!("--defaults-file={}", self.dir.path().join("my.cnf").display()));
        // The killed server may be a zombie whose ID is still in this file.
        let _absent = std::fs::remove_file(self.dir.path().join("socket.lock"));
        let url = self.root_url();
        let server = self.server.insert(Proc::start("mysql", shell, &self.dir.path().join("server.log"))?);
        server.wait_ready(TIMEOUT, "the server to respond", async || sql(&url, "SELECT 1").await.map(drop)).await
    }

    /// Kills the server, like a power loss.
    pub fn kill9(&mut self) {
        self.server = None;
    }

    /// Signals the server and its supervisor.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        self.server.as_mut().context("it is not running")?.signal_tree(signal)
    }

    /// Returns the directory that holds the data directory.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the data directory.
    pub fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Returns the end of the server's log.
    pub fn log(&self) -> String {
        crate::child::last_lines(&self.server.as_ref().map(Proc::log).unwrap_or_default(), 15)
    }

    /// Returns the URL for failoverd. It has no TLS, so that the proxy recognizes replication.
    pub fn url(&self) -> String {
        format!("mysql://dr:{PASSWORD}@127.0.0.1:{}?ssl-mode=DISABLED", self.entry.port())
    }

    /// Returns the URL of the application, through the proxy or not.
    pub fn app_url(&self, is_direct: bool) -> String {
        let port = if is_direct { self.port } else { self.entry.port() };
        format!("mysql://app:{PASSWORD}@127.0.0.1:{port}/shop?prefer_socket=false")
    }

    fn root_url(&self) -> String {
        format!("mysql://root@127.0.0.1:{}?prefer_socket=false", self.port)
    }

    /// Runs statements as `root`, and returns the rows of the first.
    pub async fn sql(&self, statements: &str) -> Result<Vec<Row>> {
        sql(&self.root_url(), &self.product.dialect(statements)).await
    }

    /// Adds a row to `shop.writes`, as the application.
    pub async fn write(&self, id: i64) -> Result<()> {
        sql(&self.app_url(true), &format!("INSERT INTO writes VALUES ({id})")).await.map(drop)
    }

    /// Returns the rows of `shop.writes`.
    pub async fn ids(&self) -> Result<Vec<i64>> {
        let rows = self.sql("SELECT id FROM shop.writes ORDER BY id").await?;
        rows.iter().map(|row| row.get(0).context("a row has an ID")).collect()
    }

    /// True if both replication threads run.
    pub async fn is_replicating(&self) -> Result<bool> {
        let is_yes = |row: &Row, thread: &str| {
            let name =
                format!("{}_{thread}_Running", if self.product == Product::Mariadb { "Slave" } else { "Replica" });
            row.get::<Value, _>(name.as_str()) == Some(Value::Bytes(b"Yes".to_vec()))
        };
        Ok(self.sql("SHOW REPLICA STATUS").await?.iter().any(|row| is_yes(row, "IO") && is_yes(row, "SQL")))
    }
}

/// Runs statements on a new connection, and returns the rows of the first.
pub async fn sql(url: &str, statements: &str) -> Result<Vec<Row>> {
    let mut connection = Conn::from_url(url).await?;
    let rows: Vec<Row> = connection.query(statements).await?;
    connection.disconnect().await?;
    Ok(rows)
}
