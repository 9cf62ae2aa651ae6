//! The address, login and TLS settings of a server, from its URL and the client's option files.
//! <https://dev.mysql.com/doc/refman/8.4/en/connection-options.html>

use std::io;
use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;
use url::Url;

use super::option_file::{self, Options};
use crate::mysql::settings::{DEFAULT_PORT, URL_SCHEMES};
use crate::sdk::config::SecretText;
use crate::sdk::net::database_url;
use crate::sdk::net::tls::authority_files;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::sanitize::secrets;

const URL_OPTIONS: [&str; 6] = ["ssl-mode", "ssl-ca", "ssl-cert", "ssl-key", "defaults-file", "login-path"];

/// The `ssl-mode` of the `mysql` client, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SslMode {
    Disabled,
    Preferred,
    Required,
    VerifyCa,
    VerifyIdentity,
}

/// The reason that a server's settings are unusable. It never contains the URL.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AddressError {
    #[error("{0}")]
    Secret(String),
    #[error("the URL is not of the form mysql://user@host:port/database")]
    Syntax,
    #[error("the URL has an unknown option; write one of {}", URL_OPTIONS.join(", "))]
    UnknownOption,
    #[error("ssl-mode must be DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY")]
    SslMode,
    #[error("the defaults-file cannot be used: {0}")]
    DefaultsFile(#[source] io::Error),
    #[error("no user is named; add one to the URL, or to [client] in an option file")]
    NoUser,
    #[error("cannot read {}: {source}", .path.display())]
    TlsFile { path: PathBuf, source: io::Error },
}

/// The settings of a connection. It does not implement `Debug`, because it holds a password.
#[derive(Clone)]
pub(crate) struct Address {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) user: String,
    pub(crate) password: Option<String>,
    pub(crate) database: Option<String>,
    pub(crate) ssl_mode: SslMode,
    /// The authorities to verify the server with; `None` unless `ssl_mode` verifies it.
    pub(crate) ca_file: Option<PathBuf>,
    /// The files of the client's certificate and its key.
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
}

impl Address {
    /// Reads the URL and the option files, on a blocking thread.
    pub(crate) async fn load(url: &SecretText, ca_file: Option<&Path>) -> Result<Self, AddressError> {
        let (url, ca_file) = (url.clone(), ca_file.map(Path::to_owned));
        let read = move || -> Result<Self, AddressError> {
            let text = url.read().map_err(|error| AddressError::Secret(error.to_string()))?;
            let address = Self::parse(&text, ca_file.as_deref(), &option_file::read)?;
            // The driver would report a missing file like a failure of the server.
            let identity = address.identity.iter().flat_map(|(certificate, key)| [certificate, key]);
            for path in address.ca_file.iter().chain(identity) {
                std::fs::File::open(path).map_err(|source| AddressError::TlsFile { path: path.clone(), source })?;
            }
            Ok(address)
        };
        let result = in_stage(Stage::Secret, tokio::task::spawn_blocking(read)).await;
        result.unwrap_or_else(|_| Err(AddressError::Secret("the URL could not be read".into())))
    }

    /// Parses a URL. `read_files` returns the defaults for the options that the URL has.
    pub(crate) fn parse(
        text: &str,
        ca_file: Option<&Path>,
        read_files: &dyn Fn(&Options) -> io::Result<Options>,
    ) -> Result<Self, AddressError> {
        let text = database_url::normalize(text).map_err(|_| AddressError::Syntax)?;
        let url =
            Url::parse(&text).ok().filter(|url| URL_SCHEMES.contains(&url.scheme())).ok_or(AddressError::Syntax)?;
        let host = url.host_str().filter(|host| !host.is_empty()).ok_or(AddressError::Syntax)?;
        let host = host.trim_matches(['[', ']']).to_owned();
        let own: Options =
            url.query_pairs().map(|(name, value)| (name.replace('_', "-"), value.into_owned())).collect();
        if own.keys().any(|name| !URL_OPTIONS.contains(&name.as_str())) {
            return Err(AddressError::UnknownOption);
        }
        let mut options = read_files(&own).map_err(AddressError::DefaultsFile)?;
        options.extend(own);
        let decode = |text: &str| {
            Some(percent_decode_str(text).decode_utf8_lossy().into_owned()).filter(|text| !text.is_empty())
        };
        let option = |name: &str| options.get(name).filter(|value| !value.is_empty()).cloned();
        let user = decode(url.username()).or_else(|| option("user")).ok_or(AddressError::NoUser)?;
        let port = url.port().unwrap_or(DEFAULT_PORT);
        let password = url.password().and_then(decode).or_else(|| {
            option("password").inspect(|password| secrets::register(&format!("mysql {user}@{host}:{port}"), password))
        });
        let ca_file = ca_file.map(Path::to_owned).or_else(|| option("ssl-ca").map(PathBuf::from));
        let ssl_mode = ssl_mode(&options, ca_file.is_some())?;
        let system_authorities = || authority_files(None).into_iter().find(|file| file.is_file());
        let certificate = if ssl_mode == SslMode::Disabled { None } else { option("ssl-cert") };
        Ok(Self {
            host,
            port,
            user,
            password,
            database: decode(url.path().trim_start_matches('/')),
            ssl_mode,
            ca_file: if ssl_mode >= SslMode::VerifyCa { ca_file.or_else(system_authorities) } else { None },
            identity: certificate.map(|file| (PathBuf::from(&file), PathBuf::from(option("ssl-key").unwrap_or(file)))),
        })
    }
}

/// Returns `ssl-mode`, or else the mode that a CA file or the switches of MariaDB's client imply.
fn ssl_mode(options: &Options, has_ca_file: bool) -> Result<SslMode, AddressError> {
    let switch = |name: &str| {
        options.get(name).map(|value| !["0", "off", "false"].contains(&value.to_ascii_lowercase().as_str()))
    };
    Ok(match options.get("ssl-mode").map(|mode| mode.to_ascii_uppercase()).as_deref() {
        Some("DISABLED") => SslMode::Disabled,
        Some("PREFERRED") => SslMode::Preferred,
        Some("REQUIRED") => SslMode::Required,
        Some("VERIFY_CA") => SslMode::VerifyCa,
        Some("VERIFY_IDENTITY") => SslMode::VerifyIdentity,
        Some(_) => return Err(AddressError::SslMode),
        None if switch("ssl-verify-server-cert") == Some(true) => SslMode::VerifyIdentity,
        None if has_ca_file => SslMode::VerifyCa,
        None if switch("ssl") == Some(true) => SslMode::Required,
        None if switch("ssl") == Some(false) || switch("skip-ssl").or(switch("disable-ssl")) == Some(true) => {
            SslMode::Disabled
        }
        None => SslMode::Preferred,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(url: &str, file: &[(&str, &str)]) -> Result<Address, AddressError> {
        let options: Options = file.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Address::parse(url, None, &|_| Ok(options.clone()))
    }

    #[test]
    fn url_takes_precedence_over_option_files() {
        let file = [("user", "from-file"), ("password", "password-in-file"), ("ssl-mode", "required")];
        let address = parse("mysql://[::1]", &file).unwrap();
        assert_eq!((address.host.as_str(), address.port, address.user.as_str()), ("::1", 3306, "from-file"));
        assert_eq!((address.password.as_deref(), address.ssl_mode), (Some("password-in-file"), SslMode::Required));
        let address = parse("mariadb://dr:p%40w@db:3307/shop?ssl-mode=DISABLED", &file).unwrap();
        assert_eq!((address.password.as_deref(), address.database.as_deref()), (Some("p@w"), Some("shop")));
        assert_eq!(address.ssl_mode, SslMode::Disabled);
    }

    #[test]
    fn other_options_imply_an_ssl_mode() {
        for (option, mode) in [
            (("ssl-ca", "/ca.pem"), SslMode::VerifyCa),
            (("ssl-verify-server-cert", ""), SslMode::VerifyIdentity),
            (("ssl-verify-server-cert", "off"), SslMode::Preferred),
            (("ssl", ""), SslMode::Required),
            (("skip-ssl", ""), SslMode::Disabled),
        ] {
            assert_eq!(parse("mysql://dr@db", &[option]).unwrap().ssl_mode, mode, "{option:?}");
        }
    }

    #[test]
    fn misspelled_option_is_rejected_without_quoting_the_url() {
        for url in
            ["mysql://dr@db?sslmode=canary", "mysql://dr@db?ssl-mode=canary", "redis://dr:canary@db", "mysql://db"]
        {
            assert!(!parse(url, &[]).err().expect(url).to_string().contains("canary"));
        }
    }
}
