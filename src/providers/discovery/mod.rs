//! Discovers existing infrastructure and drafts a first configuration from it. Read-only.

pub mod aws;
mod aws_entry;
mod aws_listing;
pub mod aws_parts;
mod aws_topology;
#[doc(hidden)]
pub mod database_pair;
pub mod draft;
pub mod import;
pub mod kubernetes;
pub mod monitoring;
pub mod redis_pair;
mod services;

/// The timeout for each source.
pub const SOURCE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);
/// Maximum number of resources read per kind.
const MAX_RESOURCES: usize = 500;
