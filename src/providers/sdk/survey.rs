//! What `failoverd init` learns about a database server.

use std::path::PathBuf;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

/// A server as it was found. It does not implement `Debug`, because it holds a password.
#[derive(Default)]
#[doc(hidden)]
pub struct Survey {
    /// The URL with the password that was needed, if there was one.
    pub secret_url: Option<String>,
    pub is_primary: bool,
    /// True if it is proved to hold no data.
    pub is_empty: bool,
    /// The lines that its configuration lacks.
    pub missing_settings: Vec<String>,
    /// MySQL's `server_id`.
    pub server_id: Option<u64>,
    /// True for MariaDB, which keeps a fence only if its option file says so.
    pub forgets_fence: bool,
    /// `None` unless it is PostgreSQL, and the account may read that.
    pub installation: Option<Installation>,
}

/// What the agent of a PostgreSQL server must know.
#[derive(serde::Deserialize)]
#[doc(hidden)]
pub struct Installation {
    pub data_directory: PathBuf,
    pub config_file: PathBuf,
    pub bin_directory: PathBuf,
    pub socket_directory: String,
    pub port: u16,
}

/// Returns `url` with a login, or `None` if it cannot have one.
pub(crate) fn with_login(url: &str, user: &str, password: &str) -> Option<String> {
    let encode = |text| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let mut url = url::Url::parse(url).ok()?;
    if url.username().is_empty() {
        url.set_username(&encode(user)).ok()?;
    }
    url.set_password(Some(&encode(password))).ok()?;
    Some(url.into())
}

/// Returns the first password that one of these variables holds.
pub(crate) fn password_from(variables: &[&str]) -> Option<String> {
    variables.iter().find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
}
