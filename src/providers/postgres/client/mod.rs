//! Connects to a single PostgreSQL server and classifies its errors.

pub mod conninfo;
mod copy;
pub mod dump;
pub(crate) mod early_session;
pub(crate) mod owner;
pub(crate) mod passfile;
pub mod programs;
pub(crate) mod settings;

use std::path::Path;
use std::time::{Duration, Instant};

use futures::TryStreamExt;
use futures::future::try_join_all;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::task::JoinHandle;
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{CancelToken, NoTls, SimpleQueryMessage};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::sdk::clients::CONNECT_TIMEOUT;
use crate::sdk::config::SecretText;
use crate::sdk::failure::{Failure, FailureKind, WriteFailure, find_cause, format_error_chain};
use crate::sdk::net::dial::dial;
use crate::sdk::net::resolver::{LOOKUP_TIMEOUT, Resolver};
use crate::sdk::net::tls::{TrustStore, VerifyMode};
use crate::sdk::prober::distance::{self, Allowance, MAX_ALLOWANCE};
use crate::sdk::traits::{ActionContext, Permit};
use conninfo::{Address, ServerEndpoint};

/// A connection. Dropping it closes it. Queries that are awaited together are sent together, and run in order.
pub struct Session {
    client: tokio_postgres::Client,
    cancel: CancelToken,
    address: Address,
    driver: JoinHandle<()>,
    is_superuser: bool,
}

/// A login that has succeeded.
struct Login {
    client: tokio_postgres::Client,
    driver: JoinHandle<()>,
    is_superuser: bool,
}

/// The first row and the row counts of a statement's result.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryResult {
    /// The first row, as strings.
    pub first: Option<Vec<Option<String>>>,
    /// The number of rows returned.
    pub returned: u64,
    /// The number of rows returned or changed, as reported by the server.
    pub counted: u64,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

/// Connects to the server that `url` names. See [`conninfo`] for the syntax.
///
/// # Errors
/// Returns a [`Failure`] that is never `Unknown`, since no statement was sent. It does not contain the URL.
pub async fn connect(url: &SecretText, ca_file: Option<&Path>, deadline: Instant) -> Result<Session, Failure> {
    connect_to(read_address(url, ca_file)?, deadline).await
}

/// Like [`connect`], into `database` if one is named.
pub(crate) async fn connect_in(
    url: &SecretText,
    ca_file: Option<&Path>,
    database: Option<&str>,
    deadline: Instant,
) -> Result<Session, Failure> {
    let mut address = read_address(url, ca_file)?;
    if let Some(name) = database {
        address.config.dbname(name);
    }
    connect_to(address, deadline).await
}

/// Like [`connect_in`], for a copy that an earlier step has started. One that has lost its socket will not return.
pub(crate) async fn connect_to_copy(
    url: &SecretText,
    ca_file: Option<&Path>,
    database: Option<&str>,
    deadline: Instant,
) -> Result<Session, Failure> {
    if let ServerEndpoint::Unix(socket) = read_address(url, None)?.place
        && UnixStream::connect(socket).await.is_err()
    {
        return Err(Failure::refused("the copy has stopped, or runs on another member: start the restore again"));
    }
    connect_in(url, ca_file, database, deadline).await
}

/// Like [`connect`], for the owner's own statements: the session has the settings of any other client of that login.
pub(crate) async fn connect_as_client(
    url: &SecretText,
    ca_file: Option<&Path>,
    deadline: Instant,
) -> Result<Session, Failure> {
    open_session(read_address(url, ca_file)?, deadline).await
}

fn read_address(url: &SecretText, ca_file: Option<&Path>) -> Result<Address, Failure> {
    let text = url.read().map_err(|error| Failure::new(FailureKind::Denied, error.to_string()))?;
    Address::parse(&text, ca_file).map_err(|reason| Failure::refused(format!("postgres: the address {reason}")))
}

/// Returns the session that the run has kept with this server, or else a new one.
pub(crate) async fn resume(
    context: &ActionContext,
    url: &SecretText,
    ca_file: Option<&Path>,
    deadline: Instant,
) -> Result<Session, Failure> {
    match context.take_kept(url).filter(Session::is_open) {
        Some(session) => Ok(session),
        None => connect(url, ca_file, deadline).await,
    }
}

/// Connects to a server at any distance, and gives up once it has been silent for `patience`.
pub(crate) async fn connect_unless_silent(url: &SecretText, patience: Duration) -> Result<Session, Failure> {
    let deadline = Instant::now() + patience;
    let login = distance::timeout_at(deadline, Box::pin(connect(url, None, deadline + MAX_ALLOWANCE)));
    Allowance::start().scope(login).await.map_err(|_| Failure::retryable("postgres: cannot connect in time"))?
}

async fn connect_to(address: Address, deadline: Instant) -> Result<Session, Failure> {
    let session = open_session(address, deadline).await?;
    settings::apply(&session.client).await;
    Ok(session)
}

async fn open_session(address: Address, deadline: Instant) -> Result<Session, Failure> {
    let timed_out = |_| Failure::retryable("postgres: cannot connect in time");
    let Login { client, driver, is_superuser } =
        tokio::time::timeout_at(deadline.into(), open(&address)).await.map_err(timed_out)??;
    Ok(Session { cancel: client.cancel_token(), client, address, driver, is_superuser })
}

/// Builds the TLS connector. If TLS is disabled, no CA certificates are loaded.
fn tls_connector(address: &Address) -> Result<MakeRustlsConnect, Failure> {
    let check = address.tls.unwrap_or(VerifyMode::Nothing);
    Ok(MakeRustlsConnect::new((*TrustStore::default().config(check, address.ca_file.as_deref())?).clone()))
}

async fn open(address: &Address) -> Result<Login, Failure> {
    let connect_failed = |error: std::io::Error| Failure::retryable(format!("postgres: cannot connect: {error}"));
    match &address.place {
        ServerEndpoint::Tcp { host, address: dial_address, port } => {
            let stream = dial(dial_address, *port, CONNECT_TIMEOUT).await.map_err(connect_failed)?;
            log_in(address, stream, tls_connector(address)?, host).await
        }
        ServerEndpoint::Unix(path) => {
            log_in(address, UnixStream::connect(path).await.map_err(connect_failed)?, NoTls, "").await
        }
    }
}

async fn log_in<S, T>(address: &Address, stream: S, mut tls: T, host: &str) -> Result<Login, Failure>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    T: MakeTlsConnect<S>,
    T::Stream: Send + 'static,
{
    let tls = tls
        .make_tls_connect(host)
        .map_err(|_| Failure::refused("postgres: the host is not a valid name for a certificate"))?;
    let (client, connection) = distance::exchanges(address.config.connect_raw(stream, tls))
        .await
        .map_err(|error| classify_connect_error(&error))?;
    let is_superuser = connection.parameter("is_superuser") == Some("on");
    let driver = tokio::spawn(async move {
        // The next query reports a closed connection.
        let _ = connection.await;
    });
    Ok(Login { client, driver, is_superuser })
}

impl Session {
    pub(crate) fn is_open(&self) -> bool {
        !self.client.is_closed()
    }

    pub(crate) fn is_superuser(&self) -> bool {
        self.is_superuser
    }

    /// Returns the host of the server's URL.
    pub(crate) fn host(&self) -> &str {
        match &self.address.place {
            ServerEndpoint::Tcp { host, .. } => host,
            ServerEndpoint::Unix(_) => "localhost",
        }
    }

    /// Opens a session with the same server and user, and another password.
    pub(crate) async fn open_with_password(&self, password: &[u8], deadline: Instant) -> Result<Self, Failure> {
        let mut address = self.address.clone();
        address.config.password(password);
        connect_to(address, deadline).await
    }

    /// Opens a session with the same server and database, and another login.
    pub(crate) async fn open_as(&self, user: &str, password: &[u8], deadline: Instant) -> Result<Self, Failure> {
        let mut address = self.address.clone();
        address.config.dbname(self.query_value("SELECT current_database()", deadline).await?);
        address.config.user(user).password(password);
        connect_to(address, deadline).await
    }

    /// The user and the password of this session's login.
    pub(crate) fn login(&self) -> (Option<&str>, Option<&[u8]>) {
        (self.address.config.get_user(), self.address.config.get_password())
    }

    /// True if a new connection to this session's port is refused, or gets no answer for `patience`.
    pub(crate) async fn is_port_closed(&self, patience: Duration) -> bool {
        use std::io::ErrorKind::{ConnectionRefused, TimedOut};
        let ServerEndpoint::Tcp { address, port, .. } = &self.address.place else { return false };
        // Any other error, such as one of the resolver, says nothing about the port.
        let Ok(addresses) = Resolver::system().lookup(address, LOOKUP_TIMEOUT).await else { return false };
        let is_closed = async |ip| match tokio::time::timeout(patience, TcpStream::connect((ip, *port))).await {
            Ok(connected) => connected.is_err_and(|error| matches!(error.kind(), ConnectionRefused | TimedOut)),
            Err(_) => true,
        };
        !futures::future::join_all(addresses.into_iter().map(is_closed)).await.contains(&false)
    }

    /// Opens a session with the same server and login in another database.
    pub(crate) async fn open_database(&self, name: &str, deadline: Instant) -> Result<Self, Failure> {
        let mut address = self.address.clone();
        address.config.dbname(name);
        connect_to(address, deadline).await
    }

    /// Opens a session with the same port, login and database on another machine.
    pub(crate) async fn open_host(&self, ip: &str, deadline: Instant) -> Result<Self, Failure> {
        let (ServerEndpoint::Tcp { port, .. }, Ok(_)) = (&self.address.place, ip.parse::<std::net::IpAddr>()) else {
            return Err(Failure::refused("postgres: the address of the other server is not known"));
        };
        let place = ServerEndpoint::Tcp { host: ip.to_owned(), address: ip.to_owned(), port: *port };
        connect_to(Address { place, ..self.address.clone() }, deadline).await
    }

    /// Returns all rows of a query, whose columns are named like the fields of `T`.
    pub(crate) async fn query_all<T: DeserializeOwned>(&self, sql: &str, deadline: Instant) -> Result<Vec<T>, Failure> {
        let sql = format!("SELECT coalesce(json_agg(found), '[]')::text FROM ({sql}) AS found");
        serde_json::from_str(&self.query_value(&sql, deadline).await?)
            .map_err(|error| Failure::refused(format!("postgres: an answer of an unexpected form: {error}")))
    }

    /// Like [`Self::query_all`], for a query that describes settings. It sees those of the owner's clients, and not ours.
    pub(crate) async fn query_all_as_client<T: DeserializeOwned>(
        &self,
        sql: &str,
        deadline: Instant,
    ) -> Result<Vec<T>, Failure> {
        let sql =
            format!("{}; SELECT coalesce(json_agg(found), '[]')::text FROM ({sql}) AS found", settings::as_client());
        let rows = self.query(&sql, deadline).await?.first.into_iter().flatten().flatten().next().unwrap_or_default();
        serde_json::from_str(&rows)
            .map_err(|error| Failure::refused(format!("postgres: an answer of an unexpected form: {error}")))
    }

    /// Returns all values of a query with one column of text.
    pub(crate) async fn query_column(&self, sql: &str, deadline: Instant) -> Result<Vec<String>, Failure> {
        let sql = format!("SELECT to_json(ARRAY({sql}))::text");
        serde_json::from_str(&self.query_value(&sql, deadline).await?)
            .map_err(|error| Failure::refused(format!("postgres: an answer of an unexpected form: {error}")))
    }

    /// Runs one statement and returns its first row as strings.
    ///
    /// # Errors
    /// Returns [`Failure`], which is `Unknown` after a timeout or a broken connection.
    pub async fn query_row(&self, sql: &str, deadline: Instant) -> Result<Vec<Option<String>>, Failure> {
        let messages = tokio::time::timeout_at(deadline.into(), self.client.simple_query(sql))
            .await
            .map_err(|_| Failure::unknown("postgres: no answer in time"))?
            .map_err(|error| classify(&error))?;
        messages
            .iter()
            .find_map(|message| match message {
                SimpleQueryMessage::Row(row) => {
                    Some((0..row.len()).map(|column| row.try_get(column).ok().flatten().map(str::to_owned)).collect())
                }
                _ => None,
            })
            .ok_or_else(|| Failure::unknown("postgres: an answer without a row"))
    }

    /// Returns the first column of the first row.
    ///
    /// # Errors
    /// See [`Session::query_row`]. A null value is `Unknown`.
    pub async fn query_value(&self, sql: &str, deadline: Instant) -> Result<String, Failure> {
        let row = self.query_row(sql, deadline).await?;
        row.into_iter().next().flatten().ok_or_else(|| Failure::unknown("postgres: null where a value was expected"))
    }

    /// Returns the number in the first column of the first row.
    pub(crate) async fn query_count(&self, sql: &str, deadline: Instant) -> Result<u64, Failure> {
        parse_count(&self.query_value(sql, deadline).await?)
    }

    /// Returns true if the server is a standby.
    pub(crate) async fn is_in_recovery(&self, deadline: Instant) -> Result<bool, Failure> {
        Ok(self.query_value("SELECT pg_is_in_recovery()::text", deadline).await? == "true")
    }

    /// Returns the identifier that all servers of a cluster share.
    pub(crate) async fn system_identifier(&self, deadline: Instant) -> Result<String, Failure> {
        self.query_value("SELECT system_identifier::text FROM pg_control_system()", deadline).await
    }

    /// Rejects a server of another cluster, since an address may have been repointed.
    pub(crate) async fn check_cluster(&self, expected: Option<&str>, deadline: Instant) -> Result<(), Failure> {
        let Some(expected) = expected else { return Ok(()) };
        match self.system_identifier(deadline).await? {
            actual if actual == expected => Ok(()),
            actual => {
                Err(Failure::refused(format!("another cluster: its system identifier is {actual}, not {expected}")))
            }
        }
    }

    /// Runs statements that change the server, and returns the result of the last.
    pub(crate) fn execute(
        &self,
        permit: Permit,
        sql: &str,
        deadline: Instant,
    ) -> impl Future<Output = Result<QueryResult, WriteFailure>> + Send {
        permit.send(self.query(sql, deadline))
    }

    /// Sends statements that change the server in one round trip, each in a transaction of its own. An error does not stop
    /// those that follow.
    pub(crate) fn execute_each(
        &self,
        permit: Permit,
        statements: &[String],
        deadline: Instant,
    ) -> impl Future<Output = Result<Vec<QueryResult>, WriteFailure>> + Send {
        let queries: Vec<_> = statements.iter().map(|sql| self.query(sql, deadline)).collect();
        permit.send(try_join_all(queries))
    }

    /// Runs a statement that changes the server, and returns the first column of its first row.
    pub(crate) fn execute_value(
        &self,
        permit: Permit,
        sql: &str,
        deadline: Instant,
    ) -> impl Future<Output = Result<String, WriteFailure>> + Send {
        permit.send(self.query_value(sql, deadline))
    }

    /// Runs statements that make no lasting change, and returns the result of the last. Rows after the first are
    /// counted but not retained.
    pub async fn query(&self, sql: &str, deadline: Instant) -> Result<QueryResult, Failure> {
        let query = async {
            let mut stream = std::pin::pin!(self.client.simple_query_raw(sql).await?);
            let (mut result, mut current) = (QueryResult::default(), QueryResult::default());
            while let Some(message) = stream.try_next().await? {
                match message {
                    SimpleQueryMessage::Row(row) => {
                        current.returned += 1;
                        if current.first.is_none() {
                            let text = |column| row.try_get(column).ok().flatten().map(str::to_owned);
                            current.first = Some((0..row.len()).map(text).collect());
                        }
                    }
                    SimpleQueryMessage::CommandComplete(count) => {
                        current.counted = count;
                        result = std::mem::take(&mut current);
                    }
                    _ => {}
                }
            }
            Ok(result)
        };
        tokio::time::timeout_at(deadline.into(), query)
            .await
            .map_err(|_| Failure::unknown("postgres: no answer in time"))?
            .map_err(|error| classify(&error))
    }

    /// Prepares a statement without running it and returns its number of parameters. The server rejects a string with
    /// several statements.
    ///
    /// # Errors
    /// See [`Session::query_row`]. Nothing was changed.
    pub async fn parse(&self, statement: &str, deadline: Instant) -> Result<usize, Failure> {
        let parsed = tokio::time::timeout_at(deadline.into(), self.client.prepare(statement)).await;
        parsed
            .map_err(|_| Failure::retryable("postgres: no answer in time"))?
            .map(|statement| statement.params().len())
            .map_err(|error| classify(&error))
    }

    /// Asks the server to cancel this connection's current statement. A commit that waits for a synchronous standby
    /// then returns, committed on this server.
    pub async fn cancel(&self, timeout: Duration) {
        // Best effort: if this fails, the server ends the wait when it notices the closed connection.
        let request = async {
            match &self.address.place {
                ServerEndpoint::Tcp { host, address, port } => {
                    let stream = dial(address, *port, timeout).await.ok()?;
                    let tls =
                        MakeTlsConnect::<TcpStream>::make_tls_connect(&mut tls_connector(&self.address).ok()?, host)
                            .ok()?;
                    self.cancel.cancel_query_raw(stream, tls).await.ok()
                }
                ServerEndpoint::Unix(path) => {
                    self.cancel.cancel_query_raw(UnixStream::connect(path).await.ok()?, NoTls).await.ok()
                }
            }
        };
        let _ = tokio::time::timeout(timeout, request).await;
    }
}

/// Parses the result of `count(*)`.
pub(crate) fn parse_count(text: &str) -> Result<u64, Failure> {
    text.parse().map_err(|_| Failure::unknown("postgres: a count that is not a number"))
}

/// Returns true if the client itself aborted the login because of its credentials (a missing or wrong password, or a
/// method that requires one). The error kinds are private, so only the message identifies them.
pub fn is_credentials_error(error: &tokio_postgres::Error) -> bool {
    let text = error.to_string();
    text.starts_with("invalid configuration") || text.starts_with("authentication error")
}

fn classify_connect_error(error: &tokio_postgres::Error) -> Failure {
    if error.code().is_none() && is_credentials_error(error) {
        return Failure::new(FailureKind::Denied, format!("postgres: cannot log in: {}", format_error_chain(error)));
    }
    if let Some(tls @ rustls::Error::InvalidCertificate(_)) = find_cause::<rustls::Error>(error) {
        return Failure::refused(format!("postgres: TLS: {tls}"));
    }
    let kind = match error.code() {
        None => FailureKind::Again,
        Some(code) if code.code().starts_with("28") => FailureKind::Denied,
        Some(code) if code.code().starts_with("53") || code.code().starts_with("57") => FailureKind::Again,
        Some(_) => FailureKind::Refused,
    };
    Failure::new(kind, format!("postgres: cannot connect: {}", format_error_chain(error)))
        .with_code(error.code().map(SqlState::code))
}

/// Classifies a statement error by its possible effect on the server.
/// <https://www.postgresql.org/docs/current/errcodes-appendix.html>
fn classify(error: &tokio_postgres::Error) -> Failure {
    let kind = match error.code() {
        // The connection broke, or the response was unreadable.
        None => FailureKind::Unknown,
        Some(code) if *code == SqlState::INSUFFICIENT_PRIVILEGE => FailureKind::Denied,
        Some(code) => match code.code().get(..2) {
            // Connection, operator intervention (shutdown, crash), system and internal errors.
            Some("08" | "57" | "58" | "XX") => FailureKind::Unknown,
            // Insufficient resources, or object not in prerequisite state.
            Some("53" | "55") => FailureKind::Again,
            _ => FailureKind::Refused,
        },
    };
    Failure::new(kind, format!("postgres: {}", format_error_chain(error))).with_code(error.code().map(SqlState::code))
}
