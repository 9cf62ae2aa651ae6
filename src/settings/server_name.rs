//! The name of a server that a restore may replace: written, or that of the one behind an address.

use std::fmt;
use std::path::{Path as FilePath, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de};
use url::Url;

use super::path::Path;
use super::report::Report;
use super::secret::Secret;
use crate::settings::text_file;

/// The longest address, in bytes.
const LONGEST: u64 = 64 * 1024;

/// Name of a server, or `{ address = "/var/lib/failoverd/db.url" }`: the name of the server that the URL in this file
/// leads to, which is the first part of its host name.
// So RDS builds its endpoints: <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/CHAP_CommonTasks.Connect.html>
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

/// Where a URL leads to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// The host.
    pub host: String,
    /// The port; that of the scheme where the URL has none.
    pub port: Option<u16>,
}

impl Server {
    /// Of a URL.
    ///
    /// # Errors
    /// One line without the URL, to be put behind what it is.
    pub fn of(url: &str) -> Result<Self, String> {
        let parsed = Url::parse(url).ok();
        let parsed = parsed.as_ref().and_then(|url| Some((url, url.host_str().filter(|host| !host.is_empty())?)));
        let (url, host) = parsed.ok_or("is not a URL with one host")?;
        let usual = match url.scheme() {
            "postgresql" | "postgres" => Some(5432),
            "redis" | "rediss" => Some(6379),
            _ => url.port_or_known_default(),
        };
        Ok(Self { host: host.to_owned(), port: url.port().or(usual) })
    }

    /// The first part of the host's name; nothing where it is an address in digits.
    pub fn name(&self) -> Option<&str> {
        let digits = self.host.starts_with('[') || self.host.parse::<std::net::IpAddr>().is_ok();
        self.host.split('.').next().filter(|name| !digits && !name.is_empty())
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.host)?;
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

/// The URL in a file, as people save it. Blocking; it may hold a password.
///
/// # Errors
/// One line that names the file, and nothing of what is in it.
pub fn url_in(file: &FilePath) -> Result<String, String> {
    let refused = |error: std::io::Error| format!("{} cannot be read: {error}", file.display());
    if std::fs::metadata(file).map_err(refused)?.len() > LONGEST {
        return Err(format!("{} is too long for an address", file.display()));
    }
    let text = text_file::read(file).map_err(refused)?;
    Ok(text.trim_start_matches('\u{feff}').trim().to_owned())
}

impl ServerName {
    /// The name as it is now.
    ///
    /// # Errors
    /// One line: why it is not known.
    pub fn read(&self) -> Result<String, String> {
        match self {
            Self::Written(name) => Ok(name.clone()),
            Self::Behind { address } => {
                let server = Server::of(&url_in(address)?).map_err(|why| format!("{} {why}", address.display()))?;
                let name = server.name().map(str::to_owned);
                name.ok_or_else(|| format!("{} leads to {server}, which is no name of a server", address.display()))
            }
        }
    }

    /// The name, where it is written.
    pub fn written(&self) -> Option<&str> {
        match self {
            Self::Written(name) => Some(name),
            Self::Behind { .. } => None,
        }
    }

    /// Can the file of the address be one, and is it there?
    pub fn check(&self, at: &Path, report: &mut Report<'_>) {
        if let Self::Behind { address } = self {
            let at = at.key("address");
            file_of_url(report, &at, address);
            crate::settings::secrets::reference(report, &at, &Secret::File(address.clone()));
        }
    }
}

/// Is this the path of a file, wherever the daemon was started?
pub fn file_of_url(report: &mut Report<'_>, at: &Path, file: &FilePath) {
    if !file.is_absolute() || file.file_name().is_none() {
        report.error("bad_file", at, "this is not an absolute path of a file", "write `/…/name`");
    }
}

impl<'de> Deserialize<'de> for ServerName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl<'de> de::Visitor<'de> for Visitor {
            type Value = ServerName;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a name in quotes, or { address = \"/path of a file with a URL\" }")
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<ServerName, E> {
                Ok(ServerName::Written(text.to_owned()))
            }
            fn visit_map<A: de::MapAccess<'de>>(self, map: A) -> Result<ServerName, A::Error> {
                #[derive(Deserialize)]
                #[serde(deny_unknown_fields)]
                struct Behind {
                    address: PathBuf,
                }
                let Behind { address } = Behind::deserialize(de::value::MapAccessDeserializer::new(map))?;
                Ok(ServerName::Behind { address })
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_called_as_its_address_begins() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("db.url");
        let name = ServerName::Behind { address: file.clone() };
        assert!(name.read().unwrap_err().contains("db.url cannot be read"));
        for (text, is) in [
            ("postgresql://u:canary@shop.c9aky.us-east-1.rds.amazonaws.com:5432/shop\n", Ok("shop")),
            ("\u{feff}postgres://u:canary@shop-2.c9aky.us-east-1.rds.amazonaws.com/shop?x=1\r\n", Ok("shop-2")),
            ("postgres://u:canary@10.0.0.7/shop", Err("leads to 10.0.0.7:5432, which is no name")),
            ("rediss://:canary@[::1]/0", Err("leads to [::1]:6379, which is no name")),
            ("host=shop password=canary", Err("is not a URL with one host")),
            ("", Err("is not a URL with one host")),
        ] {
            std::fs::write(&file, text).unwrap();
            match (name.read(), is) {
                (Ok(name), Ok(is)) => assert_eq!(name, is),
                (Err(why), Err(is)) => assert!(why.contains(is) && !why.contains("canary"), "{why}"),
                (read, _) => panic!("{text:?}: {read:?}"),
            }
        }
    }

    #[test]
    fn it_is_written_as_a_name_or_as_the_place_of_an_address() {
        let of = |json: &str| serde_json::from_str::<ServerName>(json);
        assert_eq!(of("\"shop\"").unwrap(), ServerName::Written("shop".into()));
        assert_eq!(of("{\"address\": \"/a\"}").unwrap(), ServerName::Behind { address: "/a".into() });
        for wrong in ["5", "{}", "{\"adress\": \"/a\"}", "{\"address\": \"/a\", \"more\": 1}"] {
            assert!(of(wrong).is_err(), "{wrong}");
        }
        assert_eq!(serde_json::to_string(&of("\"shop\"").unwrap()).unwrap(), "\"shop\"");
    }
}
