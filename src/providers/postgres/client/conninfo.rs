//! Parses PostgreSQL connection strings as libpq does, including the parts that `tokio-postgres` does not support.
//! Probes and actions share this parser, so the server that is promoted is the one that was probed.
//!
//! Both `postgresql://…` and `key=value …` are accepted. Notes:
//! - **TLS** follows libpq (<https://www.postgresql.org/docs/current/libpq-ssl.html>): `disable`;
//!   `allow` and `prefer` (TLS if offered); `require` (TLS, with the certificate verified only if a
//!   CA is named); `verify-ca`; `verify-full`. `sslrootcert` names the CA, or is `system` for the
//!   system's CAs (`verify-full` only). A `ca_file` in the configuration overrides both: its owner
//!   wrote it and `check` validates it, while the connection string may come from elsewhere.
//! - **One server.** A second host is rejected, since it would be undefined which one is probed and
//!   which is promoted. `hostaddr` is the address to connect to, `host` the name on the certificate.
//! - **Passwords** missing from the string are taken from the password file (`passfile.rs`).
//! - GSSAPI parameters and parameters without effect here are ignored. A client certificate is rejected explicitly.
//! - `target_session_attrs` is ignored: a promotion must reach the standby, and it is the probe's
//!   job to report a wrong role.

use std::path::{Path, PathBuf};

use tokio_postgres::Config;
use tokio_postgres::config::{Host, LoadBalanceHosts, SslMode};

use super::passfile::{Login, find_password};
use crate::sdk::net::database_url;
use crate::sdk::net::tls::VerifyMode;

/// A parsed connection string.
#[derive(Clone)]
pub struct Address {
    /// User, password, database, options, and exactly one host.
    pub config: Config,
    /// The server's endpoint.
    pub place: ServerEndpoint,
    /// The certificate verification mode, or `None` to connect without TLS.
    pub tls: Option<VerifyMode>,
    /// The CA certificates to trust, or `None` for the system's.
    pub ca_file: Option<PathBuf>,
}

/// The endpoint of one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerEndpoint {
    /// A TCP endpoint.
    Tcp {
        /// The name that the certificate must match.
        host: String,
        /// The IP address or host name to connect to.
        address: String,
        /// 5432, unless the URL names another.
        port: u16,
    },
    /// The path of a Unix socket.
    Unix(PathBuf),
}

impl Address {
    /// Parses a connection string.
    ///
    /// # Errors
    /// Returns the reason as a fragment that follows "the address". It never quotes the input, which holds a password.
    pub fn parse(text: &str, ca_file: Option<&Path>) -> Result<Self, &'static str> {
        const SYNTAX_ERROR: &str = "is not a PostgreSQL connection string; write postgresql://user@host:port/database and percent-encode what is special in the password";
        let (text, extra) = extract_params(&database_url::normalize(text.trim())?).ok_or(SYNTAX_ERROR)?;
        if let Some(reason) = extra.unsupported {
            return Err(reason);
        }
        let mut config: Config = text.parse().map_err(|_| SYNTAX_ERROR)?;
        if config.get_application_name().is_none() {
            config.application_name("failoverd");
        }
        config.load_balance_hosts(LoadBalanceHosts::Disable);
        let endpoint = single_endpoint(&mut config)?;
        let root = match ca_file {
            Some(path) => RootCerts::File(path.to_owned()),
            None => extra.ssl_root_cert.map_or(RootCerts::Unspecified, |root| match root.as_str() {
                "system" => RootCerts::System,
                _ => RootCerts::File(root.into()),
            }),
        };
        let (mode, tls) = match endpoint {
            ServerEndpoint::Unix(_) => (SslMode::Disable, None),
            ServerEndpoint::Tcp { .. } => tls_mode(extra.ssl_mode.as_deref(), &root)?,
        };
        config.ssl_mode(mode);
        if config.get_password().is_none()
            && let Some(password) = lookup_password(&config, &endpoint, extra.passfile.as_deref())
        {
            config.password(password);
        }
        let ca_file = match root {
            RootCerts::File(path) => Some(path),
            RootCerts::System | RootCerts::Unspecified => None,
        };
        Ok(Self { config, place: endpoint, tls, ca_file })
    }
}

fn lookup_password(config: &Config, endpoint: &ServerEndpoint, passfile: Option<&str>) -> Option<String> {
    let (host, port) = match endpoint {
        ServerEndpoint::Tcp { host, port, .. } => (host.as_str(), *port),
        ServerEndpoint::Unix(path) => ("localhost", path.extension()?.to_str()?.parse().ok()?),
    };
    let user = config.get_user()?;
    let login = Login { host, port, database: config.get_dbname().unwrap_or(user), user };
    find_password(passfile, login)
}

/// The configured source of CA certificates.
enum RootCerts {
    Unspecified,
    System,
    File(PathBuf),
}

fn tls_mode(mode: Option<&str>, root: &RootCerts) -> Result<(SslMode, Option<VerifyMode>), &'static str> {
    let default_mode = match root {
        // As in libpq, `require` verifies the chain if a CA is given.
        RootCerts::File(_) => VerifyMode::Chain,
        RootCerts::Unspecified => VerifyMode::Nothing,
        // As in libpq: the system's CAs sign certificates for anyone, so only the name check identifies the server.
        RootCerts::System => {
            return match mode {
                None | Some("verify-full") => Ok((SslMode::Require, Some(VerifyMode::Full))),
                Some(_) => Err("has sslrootcert=system, which goes with sslmode=verify-full only"),
            };
        }
    };
    Ok(match mode {
        Some("disable") => (SslMode::Disable, None),
        None | Some("allow" | "prefer") => (SslMode::Prefer, Some(default_mode)),
        Some("require") => (SslMode::Require, Some(default_mode)),
        Some("verify-ca") => (SslMode::Require, Some(VerifyMode::Chain)),
        Some("verify-full") => (SslMode::Require, Some(VerifyMode::Full)),
        Some(_) => {
            return Err("has an unknown sslmode; it is one of disable, allow, prefer, require, verify-ca, verify-full");
        }
    })
}

fn single_endpoint(config: &mut Config) -> Result<ServerEndpoint, &'static str> {
    if config.get_hosts().len() > 1 || config.get_hostaddrs().len() > 1 || config.get_ports().len() > 1 {
        return Err("names several hosts or ports; write the one server that is meant");
    }
    let port = config.get_ports().first().copied().unwrap_or(5432);
    let address = config.get_hostaddrs().first().map(ToString::to_string);
    match (config.get_hosts().first().cloned(), address) {
        (Some(Host::Tcp(host)), address) => {
            let address = address.unwrap_or_else(|| host.clone());
            Ok(ServerEndpoint::Tcp { host, address, port })
        }
        (Some(Host::Unix(dir)), _) => Ok(ServerEndpoint::Unix(dir.join(format!(".s.PGSQL.{port}")))),
        (None, Some(address)) => {
            // Use the address as the name for the certificate, as libpq does.
            config.host(&address);
            Ok(ServerEndpoint::Tcp { host: address.clone(), address, port })
        }
        (None, None) => Err("names no host"),
    }
}

/// The parameters that are handled here instead of by `tokio-postgres`.
#[derive(Default)]
struct ExtraParams {
    ssl_mode: Option<String>,
    ssl_root_cert: Option<String>,
    passfile: Option<String>,
    /// The reason that the connection string is unsupported.
    unsupported: Option<&'static str>,
}

/// Indicates whether a parameter was consumed or is passed on to `tokio-postgres`.
enum Disposition {
    Consumed,
    Forwarded,
}

impl ExtraParams {
    fn consume(&mut self, name: &str, value: &str) -> Disposition {
        match name {
            "sslmode" => self.ssl_mode = Some(value.to_owned()),
            "sslrootcert" => self.ssl_root_cert = Some(value.to_owned()),
            "passfile" => self.passfile = Some(value.to_owned()),
            "gssencmode" if value == "require" => {
                self.unsupported = Some("has gssencmode=require, and GSSAPI is not supported; use TLS and a password");
            }
            "sslcert" | "sslkey" => {
                self.unsupported = Some("has a client certificate (sslcert), which is not supported; use a password");
            }
            "target_session_attrs"
            | "gssencmode"
            | "gssdelegation"
            | "gsslib"
            | "krbsrvname"
            | "sslcompression"
            | "sslsni"
            | "client_encoding"
            | "fallback_application_name" => {}
            _ => return Disposition::Forwarded,
        }
        Disposition::Consumed
    }
}

/// Removes the extra parameters from either form of connection string. Returns `None` if it is neither.
fn extract_params(text: &str) -> Option<(String, ExtraParams)> {
    match ["postgres://", "postgresql://"].iter().find_map(|scheme| text.strip_prefix(scheme)) {
        Some(rest) => Some(extract_from_url(rest)),
        None => extract_from_key_values(text),
    }
}

fn extract_from_url(rest: &str) -> (String, ExtraParams) {
    let mut extra = ExtraParams::default();
    let Some(index) = rest.find('?') else {
        return (format!("postgresql://{rest}"), extra);
    };
    let mut forwarded = Vec::new();
    for pair in rest[index + 1..].split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        if let Disposition::Forwarded =
            extra.consume(name, &percent_encoding::percent_decode_str(value).decode_utf8_lossy())
        {
            forwarded.push(pair);
        }
    }
    let separator = if forwarded.is_empty() { "" } else { "?" };
    (format!("postgresql://{}{separator}{}", &rest[..index], forwarded.join("&")), extra)
}

/// Handles the form `key=value key = 'quoted \'value\''`.
fn extract_from_key_values(text: &str) -> Option<(String, ExtraParams)> {
    let mut extra = ExtraParams::default();
    let mut forwarded = String::new();
    for (name, value) in key_values(text)? {
        if let Disposition::Forwarded = extra.consume(name, &value) {
            let quoted = value.replace('\\', "\\\\").replace('\'', "\\'");
            forwarded.push_str(&format!("{name}='{quoted}' "));
        }
    }
    Some((forwarded, extra))
}

fn key_values(text: &str) -> Option<Vec<(&str, String)>> {
    let (mut pairs, mut rest) = (Vec::new(), text.trim_start());
    while !rest.is_empty() {
        let (name, after) = rest.split_once('=')?;
        let (value, after) = split_value(after.trim_start())?;
        pairs.push((name.trim_end(), value));
        rest = after.trim_start();
    }
    Some(pairs)
}

/// Returns the user and the password that a connection string itself holds, whatever other parameters it has.
pub(crate) fn stored_login(text: &str) -> Option<(String, String)> {
    let as_url = key_values_as_url(text);
    let url = url::Url::parse(&database_url::normalize(as_url.as_deref().unwrap_or(text)).ok()?).ok()?;
    let decode = |text: &str| percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned();
    let parameter = |name: &str| {
        let mut pairs = url.query()?.split('&').filter_map(|pair| pair.split_once('='));
        pairs.rfind(|(key, _)| *key == name).map(|(_, value)| decode(value))
    };
    Some((
        parameter("user").unwrap_or_else(|| decode(url.username())),
        parameter("password").or(url.password().map(decode)).filter(|password| !password.is_empty())?,
    ))
}

/// Returns the URL for a connection string of the form `key=value`, or `None` for any other text.
pub(super) fn key_values_as_url(text: &str) -> Option<String> {
    let encode =
        |value: &str| percent_encoding::utf8_percent_encode(value, percent_encoding::NON_ALPHANUMERIC).to_string();
    let (mut database, mut parameters) = (String::new(), Vec::new());
    for (name, value) in key_values(text)? {
        match name {
            "dbname" => database = encode(&value),
            _ if name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_') => {
                parameters.push(format!("{name}={}", encode(&value)));
            }
            _ => return None,
        }
    }
    Some(format!("postgresql:///{database}?{}", parameters.join("&")))
}

/// Splits the leading value from the rest of `text`. Returns `None` if a quote is unterminated.
fn split_value(text: &str) -> Option<(String, &str)> {
    let quoted = text.strip_prefix('\'');
    let text = quoted.unwrap_or(text);
    let mut value = String::new();
    let mut chars = text.char_indices();
    while let Some((index, c)) = chars.next() {
        match c {
            '\\' => value.extend(chars.next().map(|(_, c)| c)),
            '\'' if quoted.is_some() => return Some((value, &text[index + 1..])),
            c if quoted.is_none() && c.is_whitespace() => return Some((value, &text[index..])),
            c => value.push(c),
        }
    }
    quoted.is_none().then_some((value, ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, ca: Option<&str>) -> Address {
        Address::parse(text, ca.map(Path::new)).unwrap_or_else(|reason| panic!("{text} {reason}"))
    }

    #[test]
    fn sslmode_matches_libpq() {
        for (mode, ca, expected) in [
            ("disable", None, (SslMode::Disable, None)),
            ("disable", Some("/ca.pem"), (SslMode::Disable, None)),
            ("allow", None, (SslMode::Prefer, Some(VerifyMode::Nothing))),
            ("prefer", None, (SslMode::Prefer, Some(VerifyMode::Nothing))),
            ("prefer", Some("/ca.pem"), (SslMode::Prefer, Some(VerifyMode::Chain))),
            ("require", None, (SslMode::Require, Some(VerifyMode::Nothing))),
            ("require", Some("/ca.pem"), (SslMode::Require, Some(VerifyMode::Chain))),
            ("verify-ca", None, (SslMode::Require, Some(VerifyMode::Chain))),
            ("verify-full", None, (SslMode::Require, Some(VerifyMode::Full))),
        ] {
            for text in [
                format!("postgresql://u:p@h:5433/d?sslmode={mode}&application_name=x"),
                format!("postgresql://u:p@h:5433/d?target_session_attrs=standby&sslmode={mode}"),
                format!("host=h port=5433 user=u sslmode='{mode}' dbname=d"),
            ] {
                let address = parse(&text, ca);
                assert_eq!((address.config.get_ssl_mode(), address.tls), expected, "{text} {ca:?}");
                let endpoint = ServerEndpoint::Tcp { host: "h".into(), address: "h".into(), port: 5433 };
                assert_eq!((address.place, address.ca_file.as_deref()), (endpoint, ca.map(Path::new)));
            }
        }
        assert_eq!(parse("postgresql://u@h/d", None).tls, Some(VerifyMode::Nothing), "prefer, as with libpq");
        for text in ["postgresql://u@%2Ftmp/d?sslmode=require", "postgresql:///d?host=/tmp&sslmode=verify-full"] {
            let address = parse(text, None);
            assert_eq!(
                (address.config.get_ssl_mode(), address.tls),
                (SslMode::Disable, None),
                "not over a Unix socket"
            );
            assert_eq!(address.place, ServerEndpoint::Unix("/tmp/.s.PGSQL.5432".into()));
        }
    }

    #[test]
    fn ca_file_overrides_sslrootcert() {
        let file = |text: &str, ca| parse(text, ca).ca_file;
        let url = "postgres://u@h/d?sslrootcert=%2Fca+x.pem";
        assert_eq!(file(url, None), Some("/ca+x.pem".into()));
        assert_eq!(file(url, Some("/own.pem")), Some("/own.pem".into()));
        assert_eq!(parse(url, None).tls, Some(VerifyMode::Chain));
        assert_eq!(file("host=h sslrootcert='/a b.pem'", None), Some("/a b.pem".into()));
        let system = parse("postgres://u@h/d?sslrootcert=system", None);
        assert_eq!((system.tls, system.ca_file), (Some(VerifyMode::Full), None));
        assert!(Address::parse("postgres://u@h/d?sslrootcert=system&sslmode=require", None).is_err());
        assert_eq!(
            file("postgres://u@h/d?sslrootcert=system&sslmode=require", Some("/own.pem")),
            Some("/own.pem".into())
        );
    }

    #[test]
    fn hostaddr_is_dialled_and_host_is_verified() {
        for (text, host) in [
            ("postgresql://u@db.example:5433/d?hostaddr=192.0.2.1", "db.example"),
            ("host=db.example hostaddr=192.0.2.1 port=5433", "db.example"),
            ("hostaddr=192.0.2.1 port=5433", "192.0.2.1"),
        ] {
            let address = parse(text, None);
            let endpoint = ServerEndpoint::Tcp { host: host.into(), address: "192.0.2.1".into(), port: 5433 };
            assert_eq!(address.place, endpoint, "{text}");
            assert_eq!(address.config.get_hosts(), [Host::Tcp(host.into())], "{text}");
        }
    }

    #[test]
    fn password_may_contain_delimiters() {
        for (text, password) in [
            ("postgresql://u:a?b@h/d?sslmode=verify-full", "a?b"),
            ("postgresql://u:a?b/c@h/d?sslmode=verify-full", "a?b/c"),
            ("postgresql://u:a%40b@h?application_name=x@y&sslmode=verify-full", "a@b"),
            (r"host=h user=u password='a sslmode=disable \' \\' sslmode = verify-full", r"a sslmode=disable ' \"),
        ] {
            let address = parse(text, None);
            assert_eq!(address.config.get_password(), Some(password.as_bytes()), "{text}");
            assert_eq!((address.config.get_user(), address.tls), (Some("u"), Some(VerifyMode::Full)), "{text}");
        }
        let address = parse("postgresql://h/d?application_name=x@y&sslmode=require", None);
        assert_eq!((address.config.get_user(), address.config.get_application_name()), (None, Some("x@y")));
    }

    #[test]
    fn handles_libpq_only_parameters() {
        for text in ["postgres://u:p@h/d?gssencmode=disable&sslsni=1", "host=h user=u gssencmode=prefer krbsrvname=x"] {
            assert_eq!(parse(text, None).config.get_user(), Some("u"), "{text}");
        }
        for (text, expected) in
            [("postgres://u@h/d?sslcert=/c.pem", "sslcert"), ("host=h gssencmode=require", "GSSAPI")]
        {
            let reason = Address::parse(text, None).err().unwrap_or_else(|| panic!("{text} was taken"));
            assert!(reason.contains(expected), "{reason}");
        }
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "h:5433:d:u:from the file\n").unwrap();
        let text = format!("postgres://u@h:5433/d?passfile={}", file.path().display());
        assert_eq!(parse(&text, None).config.get_password(), Some(b"from the file".as_slice()));
        let with_password = text.replace("u@", "u:own@");
        assert_eq!(parse(&with_password, None).config.get_password(), Some(b"own".as_slice()));
    }

    #[test]
    fn errors_do_not_quote_the_input() {
        for text in [
            "postgres://u:hunter2@h:port/d",
            "postgres://u:hunter2@h/d?hunter2=1",
            "postgres://u:hunter2@a,b/d",
            "postgres://u:hunter2@a/d?host=b",
            "postgres://u:hunter2@a/d?hostaddr=192.0.2.1,192.0.2.2",
            "host=a,b password=hunter2",
            "host=a port=1,2 password=hunter2",
            "host=a password='hunter2",
            "password=hunter2",
            "postgres://u@a/d?sslmode=hunter2",
            "hunter2",
            "",
        ] {
            let reason = Address::parse(text, None).err().unwrap_or_else(|| panic!("{text} was taken"));
            assert!(!reason.contains("hunter2"));
        }
    }
}
