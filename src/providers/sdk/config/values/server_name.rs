//! The name of a server that a restore may replace, given literally or derived from a URL in a file.

use std::fmt;
use std::path::{Path as FilePath, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use serde_untagged::UntaggedEnumVisitor;
use url::Url;

use super::secret::Secret;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::text_file;
use crate::sdk::net::database_url;

/// Maximum size of a URL file, in bytes.
const MAX_URL_FILE_BYTES: u64 = 64 * 1024;

/// Name of a server, or `{ address = "/var/lib/failoverd/db.url" }`: the name of the server that the URL in this file
/// leads to, which is the first part of its host name.
// This matches the format of RDS endpoints:
// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/CHAP_CommonTasks.Connect.html>
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum ServerName {
    /// Written in the configuration.
    Written(String),
    /// That of the server behind the URL in a file, as it is when it is needed.
    Behind {
        /// Absolute path of the file. It contains one URL.
        address: PathBuf,
    },
}

/// The host and port of a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPort {
    /// A name or an IP address.
    pub host: String,
    /// The port, or the scheme's default if the URL has none.
    pub port: Option<u16>,
}

impl HostPort {
    /// Parses the host and port from a URL.
    ///
    /// # Errors
    /// Returns a sentence fragment to append to a description of the URL. It does not contain the URL.
    pub fn from_url(url: &str) -> Result<Self, String> {
        let parsed = Url::parse(&database_url::normalize(url)?).ok();
        let parsed = parsed.as_ref().and_then(|url| Some((url, url.host_str().filter(|host| !host.is_empty())?)));
        let (url, host) = parsed.ok_or("is not a URL with one host")?;
        let default_port = match url.scheme() {
            "postgresql" | "postgres" => Some(5432),
            "mysql" | "mariadb" => Some(3306),
            "redis" | "rediss" => Some(6379),
            _ => url.port_or_known_default(),
        };
        Ok(Self { host: host.to_owned(), port: url.port().or(default_port) })
    }

    /// Returns the first label of the host name, or `None` if the host is an IP address.
    pub fn name(&self) -> Option<&str> {
        let is_ip = self.host.starts_with('[') || self.host.parse::<std::net::IpAddr>().is_ok();
        self.host.split('.').next().filter(|name| !is_ip && !name.is_empty())
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.host)?;
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

/// Reads the URL in a file, ignoring a byte order mark and surrounding whitespace. Blocking. The URL may contain a
/// password.
///
/// # Errors
/// Returns a one-line reason that names the file but none of its content.
pub fn read_url_file(file: &FilePath) -> Result<String, String> {
    let read_error = |error: std::io::Error| format!("{} cannot be read: {error}", file.display());
    if std::fs::metadata(file).map_err(read_error)?.len() > MAX_URL_FILE_BYTES {
        return Err(format!("{} is too long for an address", file.display()));
    }
    let text = text_file::read(file).map_err(read_error)?;
    Ok(text.trim_start_matches('\u{feff}').trim().to_owned())
}

impl ServerName {
    /// Returns the current name.
    ///
    /// # Errors
    /// Returns a one-line reason if the name cannot be determined.
    pub fn read(&self) -> Result<String, String> {
        match self {
            Self::Written(name) => Ok(name.clone()),
            Self::Behind { address } => {
                let server = HostPort::from_url(&read_url_file(address)?)
                    .map_err(|reason| format!("{} {reason}", address.display()))?;
                let name = server.name().map(str::to_owned);
                name.ok_or_else(|| {
                    format!("{} points to {server}, which is not the name of a server", address.display())
                })
            }
        }
    }

    /// Returns the name if it is given literally.
    pub fn as_literal(&self) -> Option<&str> {
        match self {
            Self::Written(name) => Some(name),
            Self::Behind { .. } => None,
        }
    }

    /// Validates the path of the URL file and checks that the file exists.
    pub fn validate(&self, path: &Path, report: &mut Report<'_>) {
        if let Self::Behind { address } = self {
            let path = path.key("address");
            validate_url_file(report, &path, address);
            crate::sdk::config::secret_validators::validate_reference(report, &path, &Secret::File(address.clone()));
        }
    }
}

/// Validates that `file` is an absolute file path, so that it does not depend on the daemon's working directory.
pub fn validate_url_file(report: &mut Report<'_>, path: &Path, file: &FilePath) {
    if !file.is_absolute() || file.file_name().is_none() {
        report.error("bad_file", path, "this is not an absolute path of a file", "write `/…/name`");
    }
}

impl<'de> Deserialize<'de> for ServerName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct UrlFile {
            address: PathBuf,
        }
        UntaggedEnumVisitor::new()
            .expecting("a name in quotes, or { address = \"/path of a file with a URL\" }")
            .string(|text| Ok(Self::Written(text.to_owned())))
            .map(|table| table.deserialize().map(|UrlFile { address }| Self::Behind { address }))
            .deserialize(deserializer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_first_label_of_url_host() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("db.url");
        let name = ServerName::Behind { address: file.clone() };
        assert!(name.read().unwrap_err().contains("db.url cannot be read"));
        for (text, expected) in [
            ("postgresql://u:canary@shop.c9aky.us-east-1.rds.amazonaws.com:5432/shop\n", Ok("shop")),
            ("\u{feff}postgres://u:canary@shop-2.c9aky.us-east-1.rds.amazonaws.com/shop?x=1\r\n", Ok("shop-2")),
            ("postgres://u:canary@10.0.0.7/shop", Err("points to 10.0.0.7:5432, which is not the name")),
            ("rediss://:canary@[::1]/0", Err("points to [::1]:6379, which is not the name")),
            ("host=shop password=canary", Err("is not a URL with one host")),
            ("", Err("is not a URL with one host")),
        ] {
            std::fs::write(&file, text).unwrap();
            match (name.read(), expected) {
                (Ok(name), Ok(expected)) => assert_eq!(name, expected),
                (Err(reason), Err(expected)) => {
                    assert!(reason.contains(expected) && !reason.contains("canary"), "{reason}")
                }
                (result, _) => panic!("{text:?}: {result:?}"),
            }
        }
    }

    #[test]
    fn deserializes_from_name_or_url_file() {
        let parse = |json: &str| serde_json::from_str::<ServerName>(json);
        assert_eq!(parse("\"shop\"").unwrap(), ServerName::Written("shop".into()));
        assert_eq!(parse("{\"address\": \"/a\"}").unwrap(), ServerName::Behind { address: "/a".into() });
        for invalid in ["5", "{}", "{\"adress\": \"/a\"}", "{\"address\": \"/a\", \"more\": 1}"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
        assert_eq!(serde_json::to_string(&parse("\"shop\"").unwrap()).unwrap(), "\"shop\"");
    }
}
