//! State and helpers shared by the subcommands that connect to the daemon.

use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};

use super::args::{DEFAULT_CONFIG, Global};
use super::exit::{Exit, Failure};
use super::render::Style;
use crate::api::Client;
use crate::config::{self, LoadOptions};
use kernel::model::WallTime;
use providers::sdk::config::text_file;

/// The default path of the control socket.
const DEFAULT_SOCKET: &str = "/run/failoverd/failoverd.sock";

/// The daemon client and output settings of one invocation.
pub struct Context {
    /// The client for the daemon.
    pub client: Client,
    /// True to print JSON.
    pub json: bool,
    /// The style of text output.
    pub style: Style,
}

impl Context {
    /// Locates the daemon and creates a client for it, without connecting.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the client cannot be created.
    pub fn new(global: &Global) -> Result<Self, Failure> {
        let client = match (global.remote.as_deref().filter(|url| !url.is_empty()), &global.socket) {
            (Some(_), Some(_)) => {
                return Err(Failure::usage(
                    "--remote (FAILOVERD_REMOTE) and --socket (FAILOVERD_SOCKET) name two daemons: give one",
                ));
            }
            (Some(url), None) => super::remote::client(url)?,
            (None, _) => Client::new(&socket_path(global))?,
        };
        Ok(Self { client, json: global.json, style: Style::detect() })
    }
}

/// Returns the path of the configuration file.
pub fn config_path(global: &Global) -> PathBuf {
    global.config.clone().unwrap_or_else(|| DEFAULT_CONFIG.into())
}

/// Returns the path of the journal according to the configuration. Referenced files are not inspected.
///
/// # Errors
/// Returns a [`Failure`] if the configuration is invalid.
pub fn state_path(options: &LoadOptions) -> Result<PathBuf, Failure> {
    let loaded =
        config::load(options).map_err(|faults| Failure::new(Exit::Usage, "configuration", faults.render(false)))?;
    Ok(loaded.file.local_state().unwrap_or_else(|| loaded.file.daemon.state.as_str().into()))
}

/// Returns the socket path from the command line, the configuration or the default. The configuration is not validated
/// and may be malformed: a typo in it must not prevent `abort`.
fn socket_path(global: &Global) -> PathBuf {
    let explicit = global.socket.clone();
    let from_env = || std::env::var_os("FAILOVERD__DAEMON__SOCKET").filter(|path| !path.is_empty()).map(PathBuf::from);
    explicit
        .or_else(from_env)
        .or_else(|| configured_socket(&config_path(global)))
        .unwrap_or_else(|| DEFAULT_SOCKET.into())
}

/// Returns the socket set by the main file or, with precedence, by a fragment in `conf.d`.
fn configured_socket(config: &Path) -> Option<PathBuf> {
    let entries = config.parent().and_then(|parent| std::fs::read_dir(parent.join("conf.d")).ok());
    let mut fragments: Vec<PathBuf> = entries
        .into_iter()
        .flatten()
        .filter_map(|entry| entry.ok().map(|entry| entry.path()))
        .filter(|path| path.extension().is_some_and(|extension| extension == "toml"))
        .collect();
    fragments.sort();
    fragments.iter().rev().map(PathBuf::as_path).chain([config]).find_map(read_socket_setting)
}

fn read_socket_setting(file: &Path) -> Option<PathBuf> {
    let text = text_file::read(file).ok()?;
    let (table, _errors) = toml::de::DeTable::parse_recoverable(&text);
    Some(table.get_ref().get("daemon")?.get_ref().get("socket")?.get_ref().as_str()?.into())
}

/// Returns the current wall-clock time.
pub fn now() -> WallTime {
    WallTime(jiff::Timestamp::now().as_millisecond())
}

/// Asks for confirmation on the terminal. The prompt goes to standard error to keep the output clean.
///
/// # Errors
/// Returns a [`Failure`] if the user declines, or if there is no terminal, in which case `--yes` is required.
pub fn confirm(prompt: &str) -> Result<(), Failure> {
    if !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
        return Err(Failure::usage("there is no terminal to ask on: say --yes if it is meant"));
    }
    let io_failure = |error: std::io::Error| Failure::new(Exit::Failed, "input", format!("cannot ask: {error}"));
    write!(std::io::stderr(), "{prompt} [y/N] ").map_err(io_failure)?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).map_err(io_failure)?;
    if matches!(answer.trim().to_lowercase().as_str(), "y" | "yes") {
        return Ok(());
    }
    Err(Failure::new(Exit::Failed, "declined", "nothing was done"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_socket_even_in_a_broken_configuration() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("failoverd.toml");
        for (text, expected) in [
            ("[daemon]\nsocket = \"/run/a.sock\"\n", Some("/run/a.sock")),
            ("[daemon]\nsocket = \"/run/a.sock\"\n[probes.x]\nhttp = {{{\n", Some("/run/a.sock")),
            ("[daemon]\nname = \"x\"\n", None),
            ("daemon = 5\n", None),
            ("", None),
        ] {
            std::fs::write(&path, text).expect("written");
            assert_eq!(configured_socket(&path), expected.map(PathBuf::from), "{text}");
        }
        assert_eq!(configured_socket(&dir.path().join("none")), None);
        assert_eq!(configured_socket(dir.path()), None, "a directory");
        std::fs::create_dir(dir.path().join("conf.d")).expect("made");
        std::fs::write(dir.path().join("conf.d/10.toml"), "daemon.socket = \"/run/b.sock\"").expect("written");
        std::fs::write(dir.path().join("conf.d/20.toml"), "daemon.name = \"x\"").expect("written");
        assert_eq!(configured_socket(&path), Some("/run/b.sock".into()), "a later layer wins");
    }

    #[test]
    fn explicit_socket_takes_precedence() {
        let global = Global { config: None, socket: Some("/x.sock".into()), remote: None, json: false };
        assert_eq!(socket_path(&global), PathBuf::from("/x.sock"));
        assert_eq!(config_path(&global), PathBuf::from(DEFAULT_CONFIG));
    }
}
