//! The copies that a reprotect saves before it overwrites a database.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::loss::format_bytes;
use crate::{RegionName, RunId, ServiceName, WallTime};

/// Data that a reprotect has saved. failoverd never deletes it, and does not notice if somebody else does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct SavedCopy {
    pub service: ServiceName,
    /// The region whose data it is.
    pub region: RegionName,
    /// A path, or the name of a snapshot or a volume.
    pub place: String,
    /// The host name of the daemon that has it on its disk; `None` if the copy is in the region.
    pub host: Option<String>,
    /// Its size, if the database reports one.
    pub bytes: Option<u64>,
    /// The end of the step that saved it.
    pub saved_at: WallTime,
    /// The run of that step.
    pub run: RunId,
}

impl SavedCopy {
    /// Returns a copy in the region, of unknown size.
    #[doc(hidden)]
    pub fn new(service: ServiceName, region: RegionName, place: String, saved_at: WallTime, run: RunId) -> Self {
        Self { service, region, place, host: None, bytes: None, saved_at, run }
    }
}

impl fmt::Display for SavedCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.place)?;
        if let Some(host) = &self.host {
            write!(f, " on {host}")?;
        }
        match self.bytes {
            Some(bytes) => write!(f, " ({}, {})", format_bytes(bytes), self.saved_at),
            None => write!(f, " ({})", self.saved_at),
        }
    }
}
