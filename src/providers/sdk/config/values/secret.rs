//! Secret references. The configuration names the location of a secret, never its value.

use std::fmt;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de};
use serde_untagged::UntaggedEnumVisitor;

use crate::sdk::config::text_file;
use crate::sdk::net::url_host::with_host;
use crate::sdk::sanitize::secrets;

/// Where a secret is. Exactly one of the fields is set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema, derive_more::Display)]
#[serde(rename_all = "lowercase")]
pub enum Secret {
    /// In an environment variable of the daemon; a trailing line break is cut.
    #[display("env {_0}")]
    Env(String),
    /// In a file; a trailing line break is cut.
    #[display("file {}", _0.display())]
    File(PathBuf),
    /// In a systemd credential (`LoadCredential=`), found below `$CREDENTIALS_DIRECTORY`.
    #[display("credential {_0}")]
    Credential(String),
    /// The URL of a target, for one of its servers. It is generated from `[targets]`.
    #[schemars(skip)]
    #[display("{} at {}", _0.url, _0.host)]
    At(Box<ServerUrl>),
}

/// A URL whose host is replaced when it is read, so that one login serves all servers of a database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServerUrl {
    /// The login and the options, with a host that is ignored.
    pub url: SecretText,
    /// `host` or `host:port`.
    pub host: String,
}

/// An error reading a secret. It never contains the secret.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// The environment variable is not set.
    #[error("the environment variable {0} is not set")]
    NoEnv(String),
    /// The file cannot be read.
    #[error("cannot read the secret file {path}: {reason}")]
    File {
        /// The path of the file.
        path: String,
        /// The I/O error.
        reason: String,
    },
    /// The daemon was not started by systemd with credentials.
    #[error(
        "the systemd credential {0} is not there: $CREDENTIALS_DIRECTORY is not set; add LoadCredential={0}:/path to the unit"
    )]
    NoCredentials(String),
    /// The URL of a target has no host that could be replaced.
    #[error("the `url` of the target ({place}) {reason}")]
    Url {
        /// The location of the URL.
        place: String,
        /// The fault of the URL.
        reason: String,
    },
}

impl Secret {
    /// Reads the secret and registers it for redaction.
    ///
    /// # Errors
    /// Returns [`SecretError`], which names the location but never the content.
    pub fn read(&self) -> Result<String, SecretError> {
        let secret = self.read_unregistered()?;
        secrets::register(&self.to_string(), &secret);
        Ok(secret)
    }

    fn read_unregistered(&self) -> Result<String, SecretError> {
        // Editors may add a byte order mark and a trailing line break.
        let trim = |text: String| text.trim_start_matches('\u{feff}').trim_end_matches(['\n', '\r']).to_owned();
        let from_file = |path: PathBuf| {
            text_file::read(&path)
                .map(trim)
                .map_err(|error| SecretError::File { path: path.display().to_string(), reason: error.to_string() })
        };
        match (self, self.path()) {
            (Self::At(server), _) => with_host(server.url.read()?.trim(), &server.host)
                .map_err(|error| SecretError::Url { place: server.url.to_string(), reason: error.to_string() }),
            (Self::Env(name), _) => std::env::var(name).map(trim).map_err(|_| SecretError::NoEnv(name.clone())),
            (_, Some(path)) => from_file(path),
            (secret, None) => Err(SecretError::NoCredentials(secret.name())),
        }
    }

    /// Returns the file that holds the secret, or `None` for an environment variable or if systemd passed no
    /// credentials.
    pub fn path(&self) -> Option<PathBuf> {
        match self {
            Self::Env(_) => None,
            Self::At(server) => match &server.url {
                SecretText::Reference(secret) => secret.path(),
                SecretText::Plain(_) => None,
            },
            Self::File(path) => Some(path.clone()),
            Self::Credential(name) => {
                std::env::var_os("CREDENTIALS_DIRECTORY").map(|dir| PathBuf::from(dir).join(name))
            }
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Env(name) | Self::Credential(name) => name.clone(),
            Self::File(path) => path.display().to_string(),
            Self::At(server) => server.host.clone(),
        }
    }
}

impl Secret {
    fn from_table<'de, A: de::MapAccess<'de>>(mut table: A) -> Result<Self, A::Error> {
        let key: Option<String> = table.next_key()?;
        let secret = match key.as_deref() {
            Some("env") => Self::Env(table.next_value()?),
            Some("file") => Self::File(table.next_value()?),
            Some("credential") => Self::Credential(table.next_value()?),
            Some("at") => Self::At(table.next_value()?),
            Some(other) => return Err(de::Error::unknown_field(other, &["env", "file", "credential"])),
            None => return Err(de::Error::custom("expected one of env, file, credential")),
        };
        if let Some(extra_key) = table.next_key::<String>()? {
            return Err(de::Error::custom(format!("`{extra_key}` is one too many: a secret is in one place")));
        }
        Ok(secret)
    }
}

impl<'de> Deserialize<'de> for Secret {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        const EXPECTED: &str = "where the secret is: { env = \"NAME\" }, { file = \"/path\" } or \
            { credential = \"name\" }; secrets are never written into the configuration";
        UntaggedEnumVisitor::new()
            .expecting(EXPECTED)
            .string(|text| {
                // Register the value so that no diagnostic repeats it.
                secrets::register(&format!("written plainly: {text}"), text);
                Err(de::Error::invalid_type(de::Unexpected::Other("a secret that is written plainly"), &EXPECTED))
            })
            .map(|table| Self::from_table(table))
            .deserialize(deserializer)
    }
}

/// A text that may hold a secret (an address with a password): written plainly while it holds
/// none, else by reference.
#[derive(Clone, PartialEq, Eq, Serialize, JsonSchema, derive_more::Display)]
#[serde(untagged)]
pub enum SecretText {
    /// In the file as it is. `check` refuses one with a password in it.
    #[display("{_0}")]
    Plain(String),
    /// Somewhere else.
    #[display("{_0}")]
    Reference(Secret),
}

impl SecretText {
    /// Returns the string, reading it now if it is a reference.
    ///
    /// # Errors
    /// Returns [`SecretError`] if the reference cannot be read.
    pub fn read(&self) -> Result<String, SecretError> {
        match self {
            Self::Plain(text) => Ok(text.clone()),
            Self::Reference(secret) => secret.read(),
        }
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl<'de> Deserialize<'de> for SecretText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        UntaggedEnumVisitor::new()
            .expecting(
                "a text without a secret, or where it is: { env = \"NAME\" }, { file = \"/path\" } or \
                 { credential = \"name\" }",
            )
            .string(|text| Ok(Self::Plain(text.to_owned())))
            .map(|table| Secret::from_table(table).map(Self::Reference))
            .deserialize(deserializer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_of_a_server_keeps_the_login() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("url");
        let url = SecretText::Reference(Secret::File(file.clone()));
        let secret = Secret::At(Box::new(ServerUrl { url, host: "standby:5433".into() }));
        assert_eq!(serde_json::from_value::<Secret>(serde_json::json!(secret)).unwrap(), secret);
        std::fs::write(&file, "postgres://app:canary-login@any/shop\n").unwrap();
        assert_eq!(secret.read().unwrap(), "postgres://app:canary-login@standby:5433/shop");
        std::fs::write(&file, "password=canary-login").unwrap();
        let error = secret.read().unwrap_err().to_string();
        assert!(error.ends_with("is not a URL with one host") && !error.contains("canary"), "{error}");
    }

    #[test]
    fn strips_bom_and_trailing_newline() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("password");
        for text in ["ab cd", "ab cd\n", "\u{feff}ab cd\r\n"] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(Secret::File(file.clone()).read_unregistered().unwrap(), "ab cd", "{text:?}");
        }
    }
}
