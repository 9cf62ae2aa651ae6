//! `failoverd cluster`: sets up several daemons, and checks them.

mod check;
mod init;

use clap::Subcommand;

use super::args::Global;
use super::exit::Failure;

/// `failoverd cluster VERB`.
#[derive(Clone, Debug, Subcommand)]
pub enum ClusterVerb {
    /// Write certificates, configuration and an etcd unit for each member
    Init(init::InitArgs),
    /// Check etcd and every member: reach, clocks, latency, certificates, configuration and room
    Check,
}

pub(super) async fn cluster(global: &Global, verb: &ClusterVerb) -> Result<(), Failure> {
    match verb {
        ClusterVerb::Init(args) => init::init(args, global.json),
        ClusterVerb::Check => check::check(global).await,
    }
}
