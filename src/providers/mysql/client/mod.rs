//! Connects to one MySQL or MariaDB server, and runs statements with deadlines.

pub(crate) mod address;
pub(super) mod error;
pub(super) mod option_file;
pub(super) mod row;
pub(super) mod setup;

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use mysql_async::prelude::Queryable;
use mysql_async::{ClientIdentity, Conn, OptsBuilder, SslOpts};

use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::config::SecretText;
use crate::sdk::failure::Failure;
use crate::sdk::net::dial::KEEPALIVE_INTERVAL;
use crate::sdk::net::resolver::{LOOKUP_TIMEOUT, Resolver};
use crate::sdk::prober::distance;
use crate::sdk::traits::{ActionContext, ActionResult};
use address::{Address, SslMode};
use error::ClientError;
pub(crate) use row::Row;

/// Delay before the next address of a host is tried.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);
const QUIT_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_ADDRESSES: usize = 4;
/// Maximum number of rows that are kept of one result.
const MAX_ROWS: usize = 100_000;
const MAX_PACKET_BYTES: usize = 16 << 20;
/// The largest `max_allowed_packet` that a server can have.
const MAX_ROW_BYTES: usize = 1 << 30;

/// The driver ignores a name mismatch only if the text of the error contains this word. rustls no longer prints it,
/// except as the name that was expected. It checks the name after the chain, so the chain is still verified.
const ANY_SERVER_NAME: &str = "NotValidForName";

/// The two products, whose GTIDs and replication statements differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flavor {
    Mysql,
    Mariadb,
}

/// A connection. Dropping it closes it.
pub(crate) struct Session {
    /// `None` only while it is dropped.
    connection: Option<Conn>,
    pub(crate) flavor: Flavor,
    /// The settings in use: `ssl_mode` is `Disabled` if TLS was preferred and the server has none.
    pub(crate) address: Address,
    /// The address that accepted the connection.
    pub(crate) ip: IpAddr,
    /// The time by which every statement must end.
    pub(crate) deadline: Instant,
    /// The results of the queries that the last message has carried ahead of their use.
    prefetched: Vec<(String, Result<Tables, ClientError>)>,
}

/// The rows of each statement of a query.
type Tables = Vec<Vec<Row>>;

/// The column of the statement that separates the queries of one message.
const SEPARATOR: &str = "failoverd_next_query";

/// Connects for one phase of an action.
///
/// # Errors
/// Returns a [`Failure`] that is never `Unknown`, since no statement was sent.
pub(crate) async fn connect(
    context: &ActionContext,
    url: &SecretText,
    ca_file: Option<&Path>,
) -> Result<Session, Failure> {
    connect_by(call_deadline(context, Duration::MAX), url, ca_file).await
}

/// Returns the session that the run has kept with this server, or else a new one.
pub(crate) async fn resume(
    context: &ActionContext,
    url: &SecretText,
    ca_file: Option<&Path>,
) -> Result<Session, Failure> {
    let Some(mut session) = context.take_kept::<Session>(url) else { return connect(context, url, ca_file).await };
    session.deadline = call_deadline(context, Duration::MAX);
    session.prefetched.clear();
    Ok(session)
}

/// Like [`connect`], for statements that must end by `deadline`.
pub(crate) async fn connect_by(
    deadline: Instant,
    url: &SecretText,
    ca_file: Option<&Path>,
) -> Result<Session, Failure> {
    let open = async {
        let address = Address::load(url, ca_file).await.map_err(ClientError::from)?;
        let ips = Resolver::system().lookup(&address.host, LOOKUP_TIMEOUT).await;
        let ips = ips.map_err(|error| Failure::retryable(format!("mysql: cannot connect: {error}")))?;
        Ok::<_, Failure>(Session::open(&address, &ips, deadline).await?)
    };
    match tokio::time::timeout_at(deadline.min(Instant::now() + READ_TIMEOUT).into(), Box::pin(open)).await {
        Ok(result) => result.map_err(|failure| Failure { kind: failure.kind.before_sending(), ..failure }),
        Err(_) => Err(Failure::retryable("mysql: cannot connect in time")),
    }
}

/// Quotes a string literal for a [`Session`], in which a backslash is an ordinary character.
pub(crate) fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Quotes the name of a schema, a table or an event.
pub(crate) fn quote_identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

impl Session {
    /// Logs in at the first of `ips` that responds. The caller bounds the time.
    pub(crate) async fn open(address: &Address, ips: &[IpAddr], deadline: Instant) -> Result<Self, ClientError> {
        let (mut attempts, mut delay) = (FuturesUnordered::new(), Duration::ZERO);
        for ip in ips.iter().take(MAX_ADDRESSES) {
            attempts.push(Self::open_at(address.clone(), *ip, delay, deadline));
            delay += NEXT_ADDRESS_DELAY;
        }
        let mut best: Option<ClientError> = None;
        while let Some(result) = attempts.next().await {
            match result {
                Ok(session) => return Ok(session),
                // A refusal says more than a missing route for the other address family.
                Err(ClientError::Connect { address, source }) => {
                    if best.is_none() || source.kind() == std::io::ErrorKind::ConnectionRefused {
                        best = Some(ClientError::Connect { address, source });
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Err(best.unwrap_or(ClientError::Timeout))
    }

    async fn open_at(
        mut address: Address,
        ip: IpAddr,
        delay: Duration,
        deadline: Instant,
    ) -> Result<Self, ClientError> {
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        let mut result = distance::exchanges(Conn::new(driver_options(&address, ip))).await.map_err(ClientError::from);
        if address.ssl_mode == SslMode::Preferred && matches!(result, Err(ClientError::NoTls)) {
            address.ssl_mode = SslMode::Disabled;
            result = distance::exchanges(Conn::new(driver_options(&address, ip))).await.map_err(ClientError::from);
        }
        let connection = result.map_err(|error| match error {
            ClientError::Io(source) => ClientError::Connect { address: SocketAddr::new(ip, address.port), source },
            other => other,
        })?;
        let mut session =
            Self { connection: Some(connection), flavor: Flavor::Mysql, address, ip, deadline, prefetched: Vec::new() };
        let tables = session.query_all(&format!("{}; SELECT @@version AS version", setup::session())).await?;
        if tables.iter().flatten().any(|row| row.text("version").contains("MariaDB")) {
            session.flavor = Flavor::Mariadb;
        }
        Ok(session)
    }

    /// Opens another connection to the same server, which takes rows of any size. The caller bounds the time.
    pub(crate) async fn connect_for_large_rows(&self) -> mysql_async::Result<Conn> {
        Conn::new(driver_options(&self.address, self.ip).max_allowed_packet(Some(MAX_ROW_BYTES))).await
    }

    /// Returns the ID of the connection in the server's process list.
    pub(crate) fn id(&self) -> u32 {
        self.connection.as_ref().map_or(0, Conn::id)
    }

    /// Runs statements that make no lasting change, and returns the rows of the first.
    pub(crate) async fn query(&mut self, sql: &str) -> Result<Vec<Row>, ClientError> {
        Ok(self.query_all(sql).await?.into_iter().next().unwrap_or_default())
    }

    /// Like [`Self::query`], but returns the rows of each statement.
    pub(crate) async fn query_all(&mut self, sql: &str) -> Result<Vec<Vec<Row>>, ClientError> {
        match self.prefetched.iter().position(|(query, _)| query == sql) {
            Some(index) => self.prefetched.remove(index).1,
            None => self.run(sql, &[], self.read_deadline()).await,
        }
    }

    /// Sends queries in one message, since the protocol has no pipelining. Until another message is sent, the first use of
    /// each needs no round trip. The server stops at an error, so a query that may fail belongs at the end.
    pub(crate) async fn prefetch(&mut self, queries: &[&str]) -> Result<(), ClientError> {
        self.run("SELECT 1", queries, self.read_deadline()).await.map(drop)
    }

    /// Runs statements that change the server, for as long as the phase has time.
    pub(crate) async fn execute(&mut self, context: &ActionContext, sql: &str) -> ActionResult<()> {
        self.execute_and_prefetch(context, sql, &[]).await
    }

    /// Like [`Self::execute`] and then [`Self::prefetch`], in one round trip.
    pub(crate) async fn execute_and_prefetch(
        &mut self,
        context: &ActionContext,
        sql: &str,
        queries: &[&str],
    ) -> ActionResult<()> {
        let deadline = self.deadline;
        let write = async move { self.run(sql, queries, deadline).await.map(drop).map_err(Failure::from) };
        let write = context.acquire_permit()?.send(write);
        Ok(write.await?)
    }

    /// Runs one prepared statement, and returns the first column of its first row.
    pub(crate) async fn prepared(
        &mut self,
        sql: &str,
        parameters: Vec<mysql_async::Value>,
    ) -> Result<Option<String>, ClientError> {
        let deadline = self.deadline;
        let first = self.connection()?.exec_first::<mysql_async::Row, _, _>(sql, parameters);
        let first = tokio::time::timeout_at(deadline.into(), first).await.map_err(|_| ClientError::Timeout)??;
        Ok(first.map(|row| Row::from_driver(&row).first().to_owned()))
    }

    /// Gives up the session, for a command after which the connection takes no more statements.
    pub(crate) fn into_connection(mut self) -> Result<Conn, ClientError> {
        self.connection.take().ok_or_else(|| ClientError::Io(std::io::ErrorKind::NotConnected.into()))
    }

    fn connection(&mut self) -> Result<&mut Conn, ClientError> {
        self.connection.as_mut().ok_or_else(|| ClientError::Io(std::io::ErrorKind::NotConnected.into()))
    }

    fn read_deadline(&self) -> Instant {
        self.deadline.min(Instant::now() + READ_TIMEOUT)
    }

    /// Returns the result of `sql`, and keeps those of the `queries` that follow it.
    async fn run(&mut self, sql: &str, queries: &[&str], deadline: Instant) -> Result<Tables, ClientError> {
        self.prefetched.clear();
        let (message, mut tables) =
            ([&[sql], queries].concat().join(&format!("; SELECT 1 AS {SEPARATOR}; ")), Vec::new());
        let outcome = self.exchange(&message, &mut tables, deadline).await;
        distance::record_answer();
        let is_separator = |rows: &Vec<Row>| rows.first().is_some_and(|row| row.is_on(SEPARATOR));
        let mut results = Vec::new();
        let mut current = Vec::new();
        for rows in tables {
            if is_separator(&rows) {
                results.push(Ok(std::mem::take(&mut current)));
            } else {
                current.push(rows);
            }
        }
        match outcome {
            Ok(()) => results.push(Ok(current)),
            Err(error @ ClientError::Server { .. }) => results.push(Err(error)),
            Err(error) => return Err(error),
        }
        let first = results.remove(0);
        self.prefetched = queries.iter().map(ToString::to_string).zip(results).collect();
        first
    }

    /// Adds the rows of each statement to `tables`, up to the first error.
    async fn exchange(&mut self, sql: &str, tables: &mut Tables, deadline: Instant) -> Result<(), ClientError> {
        let connection = self.connection()?;
        let read = async {
            let mut result = connection.query_iter(sql).await?;
            loop {
                // The driver may report the error of the next statement in place of the end of these rows.
                let index = tables.len();
                tables.push(Vec::new());
                while let Some(row) = result.next().await? {
                    if tables[index].len() < MAX_ROWS {
                        tables[index].push(Row::from_driver(&row));
                    }
                }
                if result.is_empty() {
                    // This reports the error of a last statement.
                    result.drop_result().await?;
                    return Ok::<_, ClientError>(());
                }
            }
        };
        tokio::time::timeout_at(deadline.into(), read).await.map_err(|_| ClientError::Timeout)?
    }
}

impl Drop for Session {
    /// Sends `COM_QUIT`. The driver would only close the socket, and the server logs a warning for each such connection.
    fn drop(&mut self) {
        if let (Some(connection), Ok(runtime)) = (self.connection.take(), tokio::runtime::Handle::try_current()) {
            runtime.spawn(async move {
                let _best_effort = tokio::time::timeout(QUIT_TIMEOUT, connection.disconnect()).await;
            });
        }
    }
}

fn driver_options(address: &Address, ip: IpAddr) -> OptsBuilder {
    let identity =
        address.identity.clone().map(|(certificate, key)| ClientIdentity::new(certificate.into(), key.into()));
    let is_name_ignored = address.ssl_mode == SslMode::VerifyCa;
    let tls = SslOpts::default()
        .with_client_identity(identity)
        .with_root_certs(address.ca_file.iter().map(|file| file.clone().into()).collect())
        .with_disable_built_in_roots(address.ca_file.is_some())
        .with_danger_accept_invalid_certs(address.ssl_mode < SslMode::VerifyCa)
        .with_danger_skip_domain_validation(is_name_ignored)
        .with_danger_tls_hostname_override(is_name_ignored.then_some(ANY_SERVER_NAME));
    OptsBuilder::default()
        .ip_or_hostname(address.host.clone())
        .resolved_ips(Some(vec![ip]))
        .tcp_port(address.port)
        .tcp_keepalive(Some(KEEPALIVE_INTERVAL))
        .user(Some(address.user.clone()))
        .pass(address.password.clone())
        .db_name(address.database.clone())
        .ssl_opts((address.ssl_mode != SslMode::Disabled).then_some(tls))
        // The driver would otherwise reconnect to the socket file of a local server, which may be another one.
        .prefer_socket(false)
        // With these two, the driver does not spend a round trip to read them.
        .max_allowed_packet(Some(MAX_PACKET_BYTES))
        .wait_timeout(Some(28_800))
}
