//! The arguments that select the services of a region.

use clap::Args;

#[doc(hidden)]
pub use crate::compat::cli::args_region::*;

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
