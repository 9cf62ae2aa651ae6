//! Redis URLs, connections, authentication and error classification.
//!
//! Probes and actions share the URL parser, the login and the classification; each dials in its own way.

use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Cmd, ConnectionAddr, ErrorKind, FromRedisValue, IntoConnectionInfo, RedisConnectionInfo,
    RedisError, ServerErrorKind,
};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;
use tokio_rustls::TlsConnector;

use crate::sdk::clients::CONNECT_TIMEOUT;
use crate::sdk::config::{ClientCertificate, SecretText};
use crate::sdk::failure::{Failure, FailureKind, WriteFailure, find_cause, one_line};
use crate::sdk::net::database_url;
use crate::sdk::net::dial::dial;
use crate::sdk::net::tls::{ClientSettings, TrustStore, VerifyMode};
use crate::sdk::survey::password_from;
use crate::sdk::traits::{ActionContext, Permit};

/// Timeout for logging in, which takes one or two round trips.
const LOGIN_TIMEOUT: Duration = CONNECT_TIMEOUT;

/// Connection settings without credentials, so that the client does not log in by itself. See [`Address::wrap_stream`].
static ANONYMOUS: LazyLock<RedisConnectionInfo> =
    LazyLock::new(|| RedisConnectionInfo::default().set_skip_set_lib_name());

/// The variables from which `redis-cli` and `valkey-cli` read a password.
pub(crate) const PASSWORD_VARIABLES: [&str; 2] = ["REDISCLI_AUTH", "VALKEYCLI_AUTH"];

/// A parsed Redis URL: the endpoint and the credentials.
pub struct Address {
    /// The server's endpoint.
    pub place: ServerEndpoint,
    pub(crate) login: RedisConnectionInfo,
    /// The password from the environment, for a URL that has none.
    default_password: Option<String>,
    ca_file: Option<PathBuf>,
    certificate: Option<ClientCertificate>,
}

/// The endpoint of one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerEndpoint {
    /// A TCP endpoint.
    Tcp {
        /// The host name or IP address, which the certificate must match.
        host: String,
        /// 6379, unless the URL names another.
        port: u16,
        /// The certificate verification mode for `rediss://`, or `None` without TLS.
        tls: Option<VerifyMode>,
    },
    /// The path of a Unix socket.
    Unix(PathBuf),
}

impl Address {
    /// Parses `redis://user:password@host:port/database`, `rediss://…` or `unix:…`. The query parameters `cacert`,
    /// `cert` and `key` name files, like the options of `redis-cli`.
    ///
    /// # Errors
    /// Returns the reason as a fragment that follows "the address". It never quotes the input, which may hold a
    /// password.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        const SYNTAX_ERROR: &str = "is not a Redis URL; write redis://host:port or rediss://host:port";
        let text = database_url::normalize(text)?;
        let info = text.trim().into_connection_info().map_err(|_| SYNTAX_ERROR)?;
        let endpoint = match info.addr() {
            ConnectionAddr::Tcp(host, port) => ServerEndpoint::Tcp { host: host.clone(), port: *port, tls: None },
            ConnectionAddr::TcpTls { host, port, insecure, .. } => {
                let verify_mode = if *insecure { VerifyMode::Nothing } else { VerifyMode::Full };
                ServerEndpoint::Tcp { host: host.clone(), port: *port, tls: Some(verify_mode) }
            }
            ConnectionAddr::Unix(path) => ServerEndpoint::Unix(path.clone()),
            _ => return Err(SYNTAX_ERROR),
        };
        let url = url::Url::parse(text.trim()).map_err(|_| SYNTAX_ERROR)?;
        let file = |name: &str| url.query_pairs().find(|(key, _)| key == name).map(|(_, path)| PathBuf::from(&*path));
        let certificate = match (file("cert"), file("key")) {
            (Some(certificate_file), Some(key_file)) => Some(ClientCertificate { certificate_file, key_file }),
            (None, None) => None,
            _ => return Err("has only one of `cert` and `key`; write both"),
        };
        let default_password = password_from(&PASSWORD_VARIABLES);
        let login = info.redis_settings().clone();
        Ok(Self { place: endpoint, login, default_password, ca_file: file("cacert"), certificate })
    }

    /// Returns the settings for a TLS connection.
    pub(super) fn tls_settings(&self, mode: VerifyMode) -> ClientSettings {
        ClientSettings { mode, ca_file: self.ca_file.clone(), certificate: self.certificate.clone(), protocols: &[] }
    }

    /// True if `AUTH` failed only because the server needs no password, and the URL has none either.
    pub(super) fn needs_no_password(&self, error: &str) -> bool {
        self.login.password().is_none()
            && (error.contains("without any password configured") || error.contains("no password is set"))
    }

    /// Wraps an established stream in a connection and returns it with its driver future. Nothing is sent yet: the
    /// client would report every AUTH error as "wrong password", even "max number of clients reached", so
    /// [`Address::log_in`] authenticates instead.
    pub async fn wrap_stream<S>(
        &self,
        stream: S,
    ) -> Result<(MultiplexedConnection, impl Future<Output = ()> + use<S>), RedisError>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        // The caller has a deadline. The client's own timeouts would add a second, shorter one.
        let config = AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
        MultiplexedConnection::new_with_config(&ANONYMOUS, stream, config).await
    }

    /// Returns the `AUTH` command, if the URL or the environment has a password.
    pub(super) fn auth_command(&self) -> Option<Cmd> {
        let password = self.login.password().or(self.default_password.as_deref())?;
        Some(redis::cmd("AUTH").arg(self.login.username()).arg(password).to_owned())
    }

    /// Authenticates and selects the database, if the URL specifies them.
    ///
    /// # Errors
    /// Returns the server's error, which [`classify_refusal`] classifies.
    pub async fn log_in(&self, connection: &mut MultiplexedConnection) -> Result<(), RedisError> {
        if let Some(auth) = self.auth_command()
            && let Err(error) = auth.query_async::<()>(connection).await
            && !server_error(&error).is_some_and(|(_, details)| self.needs_no_password(&details))
        {
            return Err(error);
        }
        if self.login.db() != 0 {
            redis::cmd("SELECT").arg(self.login.db()).query_async::<()>(connection).await?;
        }
        Ok(())
    }
}

/// The reason that a server rejected a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The user, the password or the user's permissions.
    Credentials,
    /// The server has reached its client limit.
    Full,
    /// Any other error.
    Other,
}

/// Classifies a server error as returned by [`server_error`].
/// <https://redis.io/docs/latest/develop/reference/protocol-spec/#simple-errors>
pub fn classify_refusal(code: &str, details: &str) -> Refusal {
    match code {
        "NOAUTH" | "WRONGPASS" | "NOPERM" => Refusal::Credentials,
        "ERR" if details.contains("max number of clients") => Refusal::Full,
        // Sent before Redis 6, or if no password is configured.
        "ERR" if details.contains("invalid password") || details.contains("without any password configured") => {
            Refusal::Credentials
        }
        _ => Refusal::Other,
    }
}

/// Returns the code and details of an error sent by the server. Client errors, which could quote an argument, yield
/// `None`.
pub fn server_error(error: &RedisError) -> Option<(String, String)> {
    let errors = error.clone().into_server_errors()?;
    let (_, first) = errors.first()?;
    Some((first.code().to_owned(), first.details().unwrap_or_default().to_owned()))
}

/// Sums the keys of all databases in an `INFO keyspace` reply: `db0:keys=3,expires=0,…`.
pub fn count_keys(info: &str) -> u64 {
    info.lines()
        .filter_map(|line| {
            line.trim().strip_prefix("db")?.split_once(":keys=")?.1.split(',').next()?.parse::<u64>().ok()
        })
        .fold(0, u64::saturating_add)
}

/// Connects to the server that `url` names.
///
/// # Errors
/// Returns a [`Failure`] that is never `Unknown`, since no command was sent. It does not contain the URL.
pub async fn connect(url: &SecretText, deadline: Instant) -> Result<MultiplexedConnection, Failure> {
    let address = read_address(url)?;
    let open = async { start_session(&address, open_stream(&address).await?).await };
    tokio::time::timeout_at(deadline.into(), open)
        .await
        .unwrap_or_else(|_| Err(Failure::retryable("redis: cannot connect in time")))
}

/// Returns the connection that the run has kept with this server, or else a new one. Commands on its clones that are
/// awaited together are sent together, and run in order.
pub(crate) async fn resume(
    context: &ActionContext,
    url: &SecretText,
    deadline: Instant,
) -> Result<MultiplexedConnection, Failure> {
    match context.take_kept(url) {
        Some(connection) => Ok(connection),
        None => connect(url, deadline).await,
    }
}

/// Reads and parses a URL.
pub(super) fn read_address(url: &SecretText) -> Result<Address, Failure> {
    let text = url.read().map_err(|error| Failure::new(FailureKind::Denied, error.to_string()))?;
    Address::parse(&text).map_err(|reason| Failure::refused(format!("redis: the address {reason}")))
}

/// A connection over TCP, TLS or a Unix socket.
pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// Connects without sending anything.
pub(super) async fn open_stream(address: &Address) -> Result<Box<dyn Stream>, Failure> {
    let failed = |error| classify_connect_error(&error);
    Ok(match &address.place {
        ServerEndpoint::Tcp { host, port, tls: None } => {
            Box::new(dial(host, *port, CONNECT_TIMEOUT).await.map_err(failed)?)
        }
        ServerEndpoint::Tcp { host, port, tls: Some(verify_mode) } => {
            let tls = TrustStore::default().client_config(address.tls_settings(*verify_mode))?;
            let name = ServerName::try_from(host.clone()).map_err(|_| {
                Failure::refused("redis: the host of the address is not a valid name for a certificate")
            })?;
            let stream = dial(host, *port, CONNECT_TIMEOUT).await.map_err(failed)?;
            Box::new(TlsConnector::from(tls).connect(name, stream).await.map_err(failed)?)
        }
        ServerEndpoint::Unix(path) => Box::new(UnixStream::connect(path).await.map_err(failed)?),
    })
}

async fn start_session<S>(address: &Address, stream: S) -> Result<MultiplexedConnection, Failure>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (mut connection, driver) = address.wrap_stream(stream).await.map_err(|error| classify_login_error(&error))?;
    // The driver ends when the last clone of the connection is dropped.
    tokio::spawn(driver);
    let login = tokio::time::timeout(LOGIN_TIMEOUT, address.log_in(&mut connection));
    login
        .await
        .map_err(|_| Failure::retryable("redis: connected, but the login is not answered"))?
        .map_err(|error| classify_login_error(&error))?;
    Ok(connection)
}

fn classify_connect_error(error: &io::Error) -> Failure {
    match find_cause::<rustls::Error>(error) {
        Some(tls @ rustls::Error::InvalidCertificate(_)) => Failure::refused(format!("redis: TLS: {tls}")),
        _ => Failure::retryable(format!("redis: cannot connect: {error}")),
    }
}

/// Only credential errors are permanent. A server that is full, loading or shutting down may accept a later attempt.
fn classify_login_error(error: &RedisError) -> Failure {
    let Some((code, details)) = server_error(error) else {
        return Failure::retryable(format!("redis: cannot log in: {}", one_line(error.category())));
    };
    let kind = match classify_refusal(&code, &details) {
        Refusal::Credentials => FailureKind::Denied,
        Refusal::Full | Refusal::Other => FailureKind::Again,
    };
    Failure::new(kind, format!("redis: cannot log in: {code} {details}")).with_code(Some(&code))
}

/// Sends one command that changes nothing, and waits for the reply until `deadline`.
///
/// # Errors
/// Returns [`Failure`], which is `Unknown` after a timeout or a broken connection.
pub async fn query<T: FromRedisValue>(
    connection: &mut MultiplexedConnection,
    command: &Cmd,
    deadline: Instant,
) -> Result<T, Failure> {
    within(deadline, command.query_async(connection)).await
}

/// Sends commands in one round trip, with no other command between them, and returns the result of each.
pub(crate) async fn query_each(
    connection: &mut MultiplexedConnection,
    commands: &[Cmd],
    deadline: Instant,
) -> Result<Vec<Result<redis::Value, Failure>>, Failure> {
    let mut pipeline = redis::pipe();
    for command in commands {
        pipeline.add_command(command.clone());
    }
    let replies: Vec<redis::Value> = within(deadline, pipeline.ignore_errors().query_async(connection)).await?;
    Ok(replies.into_iter().map(|reply| reply.extract_error().map_err(|error| classify(&error))).collect())
}

async fn within<T>(deadline: Instant, request: impl Future<Output = Result<T, RedisError>>) -> Result<T, Failure> {
    match tokio::time::timeout_at(deadline.into(), request).await {
        Ok(reply) => reply.map_err(|error| classify(&error)),
        Err(_) => Err(Failure::unknown("redis: no answer in time")),
    }
}

/// Sends one command that changes the server. See [`query`].
pub(crate) fn execute(
    permit: Permit,
    connection: &mut MultiplexedConnection,
    command: &Cmd,
    deadline: Instant,
) -> impl Future<Output = Result<redis::Value, WriteFailure>> + Send {
    permit.send(query(connection, command, deadline))
}

/// Classifies a command error by its possible effect on the server.
fn classify(error: &RedisError) -> Failure {
    let refusal = server_error(error).map(|(code, details)| classify_refusal(&code, &details));
    let kind = match (refusal, error.kind()) {
        // An error reply means that the command was not executed.
        (Some(Refusal::Credentials), _) => FailureKind::Denied,
        (Some(Refusal::Full), _) => FailureKind::Again,
        (
            _,
            ErrorKind::Server(
                ServerErrorKind::BusyLoading
                | ServerErrorKind::TryAgain
                | ServerErrorKind::ClusterDown
                | ServerErrorKind::MasterDown,
            ),
        ) => FailureKind::Again,
        (_, ErrorKind::Server(_) | ErrorKind::Extension) if error.code() == Some("BUSY") => FailureKind::Again,
        (_, ErrorKind::Server(_) | ErrorKind::Extension) => FailureKind::Refused,
        _ => FailureKind::Unknown,
    };
    Failure::new(kind, format!("redis: {}", one_line(&error.to_string()))).with_code(error.code())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn classifies_refusals() {
        for (code, details, expected) in [
            ("NOAUTH", "Authentication required.", Refusal::Credentials),
            ("WRONGPASS", "invalid username-password pair or user is disabled.", Refusal::Credentials),
            ("NOPERM", "User x has no permissions to run the 'role' command", Refusal::Credentials),
            ("ERR", "invalid password", Refusal::Credentials),
            (
                "ERR",
                "AUTH <password> called without any password configured for the default user.",
                Refusal::Credentials,
            ),
            ("ERR", "max number of clients reached", Refusal::Full),
            ("ERR", "max number of clients + cluster connections reached", Refusal::Full),
            ("LOADING", "Redis is loading the dataset in memory", Refusal::Other),
            ("ERR", "something new", Refusal::Other),
        ] {
            assert_eq!(classify_refusal(code, details), expected, "{code} {details}");
        }
    }

    #[test]
    fn parses_urls_without_leaking_them() {
        let endpoint = |text: &str| Address::parse(text).map(|address| address.place);
        let tcp = |tls| Ok(ServerEndpoint::Tcp { host: "h".into(), port: 6380, tls });
        assert_eq!(endpoint("redis://u:p@h:6380/1\n"), tcp(None));
        assert_eq!(endpoint("rediss://h:6380"), tcp(Some(VerifyMode::Full)));
        assert_eq!(endpoint("rediss://h:6380/#insecure"), tcp(Some(VerifyMode::Nothing)));
        assert_eq!(endpoint("unix:///run/redis.sock"), Ok(ServerEndpoint::Unix("/run/redis.sock".into())));
        for text in ["redis//:hunter2@h", "http://hunter2@h", "hunter2 hunter2"] {
            assert!(endpoint(text).is_err_and(|reason| !reason.contains("hunter2")), "{text}");
        }
    }

    #[test]
    fn url_names_tls_files_like_redis_cli() {
        let address = Address::parse("rediss://h?cacert=/ca.pem&cert=/c.pem&key=/c.key").expect("a valid URL");
        let settings = address.tls_settings(VerifyMode::Full);
        assert_eq!(settings.ca_file, Some("/ca.pem".into()));
        assert_eq!(settings.certificate.map(|certificate| certificate.key_file), Some("/c.key".into()));
        assert!(Address::parse("rediss://h?cert=/c.pem").is_err());
    }

    #[test]
    fn counts_keys_of_all_databases() {
        assert_eq!(count_keys("# Keyspace\r\ndb0:keys=3,expires=0,avg_ttl=0\r\ndb12:keys=40,expires=1\r\n"), 43);
        assert_eq!(count_keys("# Keyspace\r\n"), 0);
        assert_eq!(count_keys("db0:keys=18446744073709551615\r\ndb1:keys=1\r\n"), u64::MAX);
    }

    /// Starts a server that replies to everything with the same error.
    async fn mock_server(error_reply: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address").to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut buffer = [0; 1024];
                while stream.read(&mut buffer).await.is_ok_and(|length| length > 0) {
                    let _ = stream.write_all(format!("-{error_reply}\r\n").as_bytes()).await;
                }
            }
        });
        address
    }

    #[tokio::test]
    async fn only_credential_errors_are_permanent() {
        use FailureKind::{Again, Denied};
        for (error_reply, kind) in [
            ("ERR max number of clients reached", Again),
            ("LOADING Redis is loading the dataset in memory", Again),
            ("BUSY Redis is busy running a script", Again),
            ("WRONGPASS invalid username-password pair or user is disabled.", Denied),
            ("NOAUTH Authentication required.", Denied),
            ("NOPERM this user has no permissions", Denied),
        ] {
            let address = mock_server(error_reply).await;
            let deadline = Instant::now() + Duration::from_secs(10);
            let login = SecretText::Plain(format!("redis://:canary-pw@{address}"));
            let failure = connect(&login, deadline).await.expect_err(error_reply);
            assert_eq!((failure.kind, failure.reason.contains("canary")), (kind, false), "{failure}");
            let anonymous = SecretText::Plain(format!("redis://{address}"));
            let mut connection = connect(&anonymous, deadline).await.expect("nothing is sent yet");
            let failure = query::<i64>(&mut connection, &redis::cmd("DBSIZE"), deadline).await.expect_err(error_reply);
            assert_eq!(failure.kind, kind, "{failure}");
        }
        let database = SecretText::Plain(format!("redis://{}/3", mock_server("NOPERM no SELECT").await));
        let failure = connect(&database, Instant::now() + Duration::from_secs(10)).await.err();
        assert_eq!(failure.map(|failure| failure.kind), Some(Denied), "the database is asked for");
    }
}
