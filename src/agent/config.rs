//! The agent's configuration file. It is separate from the daemon's, so that no daemon decides what the agent may touch.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Deserializer};

use crate::config::raw::{Log, VantageTls};
use kernel::model::HumanDuration;
use providers::postgres::agent::node::AgentSettings;
use providers::sdk::config::text_file;

/// The default path of the agent's configuration file.
pub const DEFAULT_CONFIG: &str = "/etc/failoverd-agent/agent.toml";

const DEFAULT_PORT: u16 = 7947;
/// The daemon has paged for the waiting commits by then.
const MIN_ASYNCHRONOUS_AFTER: HumanDuration = HumanDuration::secs(20);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AgentConfig {
    /// The declared services that use the server.
    #[serde(rename = "service", deserialize_with = "one_or_more")]
    pub(super) services: Vec<String>,
    pub(super) region: String,
    /// The names in the certificates of the daemons that may request changes.
    pub(super) daemons: Vec<String>,
    #[serde(default = "default_listen")]
    pub(super) listen: SocketAddr,
    /// Time after which commits stop waiting for a synchronous standby that is gone (default: never).
    pub(super) asynchronous_after: Option<HumanDuration>,
    pub(super) vantage_tls: VantageTls,
    pub(super) postgres: AgentSettings,
    #[serde(default)]
    pub(super) log: Log,
}

fn one_or_more<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a name or a list of names")]
    enum Names {
        One(String),
        List(Vec<String>),
    }
    Ok(match Names::deserialize(deserializer)? {
        Names::One(name) => vec![name],
        Names::List(names) => names,
    })
}

fn default_listen() -> SocketAddr {
    (Ipv4Addr::UNSPECIFIED, DEFAULT_PORT).into()
}

/// An error in the agent's configuration. It never quotes a line of the file, which may hold a password.
#[derive(Debug, thiserror::Error)]
#[error("{}: {reason}", file.display())]
pub struct ConfigError {
    file: PathBuf,
    reason: String,
}

impl AgentConfig {
    /// Like [`Self::load`], and checks that the server is where the file says.
    pub(super) fn load_installed(file: &Path) -> Result<Self, ConfigError> {
        let config = Self::load(file)?;
        config
            .postgres
            .check_installation()
            .map_err(|error| ConfigError { file: file.to_owned(), reason: error.to_string() })?;
        Ok(config)
    }

    pub(super) fn load(file: &Path) -> Result<Self, ConfigError> {
        let invalid = |reason: String| ConfigError { file: file.to_owned(), reason };
        let text = text_file::read(file).map_err(|error| invalid(error.to_string()))?;
        let config: Self = toml::from_str(&text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            let message = providers::sdk::sanitize::redact::redact(error.message(), &[]);
            invalid(format!("line {}: {message}", before.matches('\n').count() + 1))
        })?;
        if config.services.is_empty() {
            return Err(invalid("service: name each service that uses the server".into()));
        }
        if config.daemons.is_empty() {
            return Err(invalid("daemons: list the name in each daemon's certificate".into()));
        }
        if config.postgres.peers.contains_key(&config.region) {
            return Err(invalid(format!("postgres.peers: {} is the agent's own region; remove it", config.region)));
        }
        if config.asynchronous_after.is_some_and(|limit| limit.get() < MIN_ASYNCHRONOUS_AFTER.get()) {
            return Err(invalid("asynchronous_after: write 20s or more".into()));
        }
        config.postgres.validate().map_err(|error| invalid(error.to_string()))?;
        Ok(config)
    }
}
