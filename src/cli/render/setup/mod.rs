//! Output of the subcommands that validate a configuration or dry-run a plan.

pub mod check;
pub mod evidence;
pub mod narrative;
pub mod plan;
