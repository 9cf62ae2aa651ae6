//! Keeps across restarts which services were announced as unprotected. Losing the file costs a repeated notice.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use kernel::model::ServiceName;
use kernel::report::protection::{Announcer, Reason};
use providers::sdk::host::private_file::replace;

pub(crate) struct AnnouncedFile(PathBuf);

impl AnnouncedFile {
    pub(crate) fn beside(state: &Path) -> Self {
        Self(state.with_added_extension("unprotected"))
    }

    pub(crate) fn load(&self) -> Announcer {
        let stored = std::fs::read(&self.0).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let stored: BTreeMap<ServiceName, Reason> = stored.unwrap_or_default();
        Announcer::resume(stored)
    }

    pub(crate) fn store(&self, announcer: &Announcer) {
        let bytes = serde_json::to_vec(&announcer.announced()).unwrap_or_default();
        if let Err(error) = tokio::task::block_in_place(|| replace(&self.0, &bytes)) {
            tracing::warn!(file = %self.0.display(), %error, "after a restart, unprotected services are announced again");
        }
    }
}
