//! What is there already, read into the draft of a first configuration. Nothing outside is changed.

pub(crate) mod aws;
pub(crate) mod draft;
pub(crate) mod kubernetes;
pub(crate) mod servers;

/// For each source.
pub(crate) const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);
/// So many things of one kind are read.
const MOST: usize = 500;
