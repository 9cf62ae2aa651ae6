//! The options that several subcommands share.

use std::path::PathBuf;

use clap::Args;

/// The default path of the configuration file.
pub const DEFAULT_CONFIG: &str = "/etc/failoverd/failoverd.toml";

/// What every verb takes.
#[derive(Clone, Debug, Args)]
pub struct Global {
    /// Configuration file [default: /etc/failoverd/failoverd.toml]
    #[arg(long, short, global = true, value_name = "FILE", env = "FAILOVERD_CONFIG", hide_env_values = true)]
    pub config: Option<PathBuf>,
    /// Socket of the daemon [default: that of the configuration, else /run/failoverd/failoverd.sock]
    #[arg(long, global = true, value_name = "PATH", env = "FAILOVERD_SOCKET", hide_env_values = true)]
    pub socket: Option<PathBuf>,
    /// URL of a daemon on another host, in place of the socket. The token is read from `FAILOVERD_TOKEN`
    #[arg(long, global = true, value_name = "URL", env = "FAILOVERD_REMOTE", hide_env_values = true)]
    pub remote: Option<String>,
    /// Print JSON
    #[arg(long, global = true)]
    pub json: bool,
}

/// The services of a region.
#[derive(Clone, Debug, Default, Args)]
pub struct RegionArgs {
    /// All services of this region, in the order of their dependencies
    #[arg(long, value_name = "REGION")]
    pub region: Option<String>,
    /// Leave this service out; can be repeated
    #[arg(long, value_name = "SERVICE", requires = "region")]
    pub except: Vec<String>,
}

/// Allows `--except` without `--region`, for a subcommand that also takes an event.
pub(crate) fn without_required_region(except: clap::Arg) -> clap::Arg {
    except.requires(clap::builder::Resettable::<clap::Id>::Reset)
}

/// Calls the option `--from`, for a subcommand that moves services out of the region.
pub(crate) fn region_as_source(region: clap::Arg) -> clap::Arg {
    region.long("from").visible_alias("region").help("All services that run in this region, dependencies first")
}

/// Calls the option `--to`, for a subcommand that brings services back to the region.
pub(crate) fn region_as_destination(region: clap::Arg) -> clap::Arg {
    region.long("to").visible_alias("region").help("All services that have left this region, dependencies first")
}

/// An argument that is not of the form `NAME=VALUE`.
#[derive(Debug, thiserror::Error)]
#[error("write NAME=VALUE")]
pub(crate) struct NotKeyValue;

/// Parses `NAME=VALUE`.
pub(crate) fn parse_key_value(text: &str) -> Result<(String, String), NotKeyValue> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err(NotKeyValue),
    }
}
