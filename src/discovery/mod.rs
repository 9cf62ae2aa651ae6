//! Discovers existing infrastructure and drafts a first configuration from it. Read-only.

pub(crate) mod aws;
pub(crate) mod draft;
pub(crate) mod kubernetes;
pub(crate) mod servers;

/// The timeout for each source.
pub(crate) const SOURCE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);
/// Maximum number of resources read per kind.
const MAX_RESOURCES: usize = 500;
