//! Output of the subcommands that validate a configuration or dry-run a plan.

pub(crate) mod aws_timing;
pub mod check;
pub mod evidence;
pub mod narrative;
pub mod plan;
