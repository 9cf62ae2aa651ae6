//! `failoverd cluster`: sets up and checks a cluster of daemons.

mod check;
mod init;

use clap::Subcommand;

use super::args::Global;
use super::exit::Failure;

#[doc(hidden)]
pub use crate::compat::cli::cluster::*;

/// `failoverd cluster VERB`.
#[derive(Clone, Debug, Subcommand)]
pub enum ClusterCommand {
    /// Write certificates, configuration and an etcd unit for each member
    Init(init::InitArgs),
    /// Check etcd and every member: reach, clocks, latency, certificates, configuration and room
    Check,
}

pub(crate) async fn run(global: &Global, subcommand: &ClusterCommand) -> Result<(), Failure> {
    match subcommand {
        ClusterCommand::Init(args) => init::run(args, global.json),
        ClusterCommand::Check => check::run(global).await,
    }
}
