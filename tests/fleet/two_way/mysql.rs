//! One MySQL or MariaDB server in each region, declared as in `config/examples/mysql.toml`.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;
use async_trait::async_trait;
use futures::future::BoxFuture;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use rustix::process::Signal;

use super::agent::secret_reference;
use super::database::{Database, Location, REGIONS};
use super::writers::{Connect, Connection};
use crate::inject::proxy::Proxy;
use crate::servers::mysql::{Mysql, Product};

const EXAMPLE: &str = include_str!("../../../config/examples/mysql.toml");

/// Two servers with asynchronous replication.
pub struct MysqlPair([Mysql; 2]);

impl MysqlPair {
    /// Starts both servers.
    pub async fn start(product: Product) -> Result<Self> {
        Ok(Self(Mysql::pair(product).await?))
    }
}

struct MysqlConnection(Conn);

#[async_trait]
impl Connection for MysqlConnection {
    async fn write(&mut self, id: i64) -> Result<()> {
        // Clients keep writing during a rebuild. On a loaded machine, the replica needs a lower rate to catch up.
        tokio::time::sleep(std::time::Duration::from_millis(40)).await;
        Ok(self.0.query_drop(format!("INSERT INTO writes VALUES ({id})")).await?)
    }
}

fn connect(url: String) -> BoxFuture<'static, Result<Box<dyn Connection>>> {
    Box::pin(async move {
        let connection = Conn::new(mysql_async::Opts::from_url(&url)?).await?;
        Ok(Box::new(MysqlConnection(connection)) as Box<dyn Connection>)
    })
}

#[async_trait(?Send)]
impl Database for MysqlPair {
    fn declaration(&self, dir: &Path) -> Result<String> {
        for (server, region) in self.0.iter().zip(REGIONS) {
            secret_reference(&dir.join(format!("mysql-{region}.url")), &server.url())?;
        }
        // The example has MariaDB's line as a comment.
        let is_mariadb = self.0[0].product == Product::Mariadb;
        let example = if is_mariadb { EXAMPLE.replace("# database.", "database.") } else { EXAMPLE.to_owned() };
        let lines: Vec<&str> = example.lines().filter(|line| line.starts_with("database.")).collect();
        Ok(lines.join("\n").replace("/etc/failoverd", &dir.display().to_string()))
    }

    fn connect(&self) -> Connect {
        connect
    }

    fn urls(&self, region: usize, client: Location) -> Vec<String> {
        vec![self.0[region].app_url(client == Location::Inside)]
    }

    fn proxies(&self, region: usize) -> Vec<&Proxy> {
        vec![&self.0[region].entry]
    }

    async fn kill(&mut self, region: usize) -> Result<()> {
        self.0[region].kill9();
        Ok(())
    }

    async fn restart(&mut self, region: usize) -> Result<()> {
        self.0[region].start().await
    }

    async fn signal(&mut self, region: usize, signal: Signal) -> Result<()> {
        self.0[region].signal(signal)
    }

    async fn is_standby(&self, region: usize) -> Result<bool> {
        self.0[region].is_replicating().await
    }

    async fn stored_ids(&self, region: usize) -> Result<BTreeSet<i64>> {
        Ok(self.0[region].ids().await?.into_iter().collect())
    }

    fn log(&self) -> String {
        self.0.iter().map(Mysql::log).collect()
    }
}
