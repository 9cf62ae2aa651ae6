//! The environment of a subcommand: the configuration, the connection to the daemon, the clock and the terminal.

use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde_json::json;

use super::build_check;
use super::exit::{Exit, Failure, print, print_json};
use super::options::{DEFAULT_CONFIG, Global};
use super::render::Style;
use crate::api::Client;
use crate::config::{LoadOptions, Loaded, load};
use kernel::model::WallTime;
use kernel::{Answer, OperatorCommand};
use providers::sdk::config::{Diagnostics, text_file};

/// The default path of the control socket.
const DEFAULT_SOCKET: &str = "/run/failoverd/failoverd.sock";

/// Timeout for asking the daemon for the roles of the targets.
const ROLES_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);

/// The default number of table rows at a terminal.
pub(crate) const DEFAULT_ROW_LIMIT: usize = 100;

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

    /// Sends a command to the daemon and prints the response.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the daemon is unreachable or rejects the command.
    pub(crate) async fn submit(&self, command: OperatorCommand) -> Result<Answer, Failure> {
        let response = self.client.submit(&command).await?;
        if self.json {
            print_json(&response)?;
        } else {
            print(&format!("{}\n", kernel::model::text::escape_lines(&response.text)))?;
        }
        Ok(response)
    }

    /// Prints `value` as JSON, or else the text that `render` returns.
    pub(crate) fn print_view(&self, value: &impl Serialize, render: impl FnOnce() -> String) -> Result<(), Failure> {
        if self.json { print_json(value) } else { print(&render()) }
    }

    /// Returns the length of a list: `limit`, or else the newest rows at a terminal and all rows elsewhere.
    pub(crate) fn row_limit(&self, limit: Option<usize>) -> usize {
        limit.unwrap_or_else(
            || if self.json || !std::io::stdout().is_terminal() { usize::MAX } else { DEFAULT_ROW_LIMIT },
        )
    }
}

/// Returns the path of the configuration file.
pub fn config_path(global: &Global) -> PathBuf {
    global.config.clone().unwrap_or_else(|| DEFAULT_CONFIG.into())
}

/// Returns the load options for the given command line.
pub fn load_options(global: &Global, inspect: bool) -> LoadOptions {
    LoadOptions { inspect, further: Some(build_check::validate), ..LoadOptions::new(config_path(global)) }
}

/// Loads the configuration, printing any diagnostics with their locations and fixes.
///
/// # Errors
/// Returns a [`Failure`] with exit code 2 after the diagnostics have been printed.
pub fn load_or_report(global: &Global, options: &LoadOptions) -> Result<Loaded, Failure> {
    match load(options) {
        Ok(loaded) => Ok(loaded),
        Err(diagnostics) => {
            print_diagnostics(global, &diagnostics)?;
            Err(Failure::silent(Exit::Usage))
        }
    }
}

/// Loads the configuration with the roles of its targets as the daemon has them, if it responds.
pub(crate) async fn load_with_roles(global: &Global) -> Result<Loaded, Failure> {
    let loaded = load_or_report(global, &load_options(global, true))?;
    let Some(source) = &loaded.role_source else { return Ok(loaded) };
    let context = Context::new(global)?;
    let Ok(Ok(status)) = tokio::time::timeout(ROLES_TIMEOUT, context.client.status()).await else {
        eprintln!("note: the daemon does not respond, so the roles of the targets are taken from the file");
        return Ok(loaded);
    };
    let servers = status.targets.iter().map(|view| (view.role.clone(), view.server.clone())).collect();
    let roles = source.roles.with_regions(servers, |service| Some(&status.placement(service)?.active));
    match loaded.with_roles(&roles) {
        Ok(loaded) => Ok(loaded),
        Err(diagnostics) => print_diagnostics(global, &diagnostics).and(Err(Failure::silent(Exit::Usage))),
    }
}

/// Prints the diagnostics of a configuration that is rejected.
pub(crate) fn print_diagnostics(global: &Global, diagnostics: &Diagnostics) -> Result<(), Failure> {
    if global.json {
        return print_json(&json!({ "ok": false, "faults": diagnostics.to_json() }));
    }
    print(&diagnostics.render(Style::detect().colour))
}

/// Returns the path of the journal according to the configuration. Referenced files are not inspected.
pub fn state_path(options: &LoadOptions) -> Result<PathBuf, Failure> {
    let loaded = load(options).map_err(|faults| Failure::new(Exit::Usage, "configuration", faults.render(false)))?;
    Ok(loaded.file.local_state().unwrap_or_else(|| loaded.file.daemon.state.as_str().into()))
}

/// Returns the state file that `--state` names, or else the configured one.
pub(crate) fn state_file(global: &Global, file: Option<&Path>) -> Result<PathBuf, Failure> {
    file.map_or_else(|| state_path(&load_options(global, false)), |file| Ok(file.to_owned()))
}

/// Returns the socket path from the command line, the configuration or the default. The configuration is not validated
/// and may be malformed: a typo in it must not prevent `abort`.
fn socket_path(global: &Global) -> PathBuf {
    named_socket(global).or_else(|| configured_socket(&config_path(global))).unwrap_or_else(|| DEFAULT_SOCKET.into())
}

fn named_socket(global: &Global) -> Option<PathBuf> {
    let from_env = || std::env::var_os("FAILOVERD__DAEMON__SOCKET").filter(|path| !path.is_empty()).map(PathBuf::from);
    global.socket.clone().or_else(from_env)
}

/// Fails if only `--config` says which daemon is meant, and that file cannot be read.
///
/// The default socket would be used otherwise, so a command for `stagign.toml` would move production. The default file
/// does mean that socket to the operators who may not read it.
pub(crate) fn check_daemon_is_known(global: &Global) -> Result<(), Failure> {
    let is_named = named_socket(global).is_some() || global.remote.as_ref().is_some_and(|url| !url.is_empty());
    let Some(file) = global.config.as_deref().filter(|_| !is_named) else { return Ok(()) };
    let error = match std::fs::File::open(file) {
        Ok(_) if file.is_dir() => std::io::ErrorKind::IsADirectory.into(),
        Ok(_) => return Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied && file == Path::new(DEFAULT_CONFIG) => {
            return Ok(());
        }
        Err(error) => error,
    };
    Err(Failure::usage(format!(
        "nothing was done, because {} cannot be read ({error}), and it says which daemon is meant: correct --config \
         (FAILOVERD_CONFIG), or name the daemon with --socket or --remote",
        file.display()
    )))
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

/// Returns true if there is a terminal to prompt on.
pub(crate) fn is_interactive() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Asks for confirmation on the terminal. The prompt goes to standard error to keep the output clean.
///
/// # Errors
/// Returns a [`Failure`] if the user declines, or if there is no terminal, in which case `--yes` is required.
pub fn confirm(prompt: &str) -> Result<(), Failure> {
    if !is_interactive() {
        return Err(Failure::usage("there is no terminal to ask on: add --yes to confirm"));
    }
    let io_failure = |error: std::io::Error| Failure::new(Exit::Failed, "input", format!("cannot ask: {error}"));
    write!(std::io::stderr(), "{} ", Style::for_stream(std::io::stderr()).wrap(&format!("{prompt} [y/N]")))
        .map_err(io_failure)?;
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
