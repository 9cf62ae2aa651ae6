//! Reads what the configuration says of the cluster, by which the store tells its members from other daemons.

use std::collections::BTreeMap;
use std::path::PathBuf;

use sha2::{Digest, Sha256};

use crate::config::raw::File;
use crate::store::etcd::MemberList;
use kernel::model::VantageId;
use providers::sdk::config::text_file;

pub(super) struct MemberListSource {
    urls: BTreeMap<VantageId, String>,
    /// It is read again when the certificates are renewed.
    ca_file: Option<PathBuf>,
}

impl MemberListSource {
    pub(super) fn from_file(file: &File) -> Self {
        Self {
            urls: file.members.iter().map(|(name, member)| (name.as_str().into(), member.url.clone())).collect(),
            ca_file: file.vantage_tls.as_ref().map(|tls| tls.ca_file.clone()),
        }
    }

    /// True if the list has this member. The name and the state of a daemon change only with a restart, so a file that
    /// is reloaded may already be that of another cluster, or of none.
    pub(super) fn lists(&self, name: &VantageId) -> bool {
        self.urls.contains_key(name)
    }

    pub(super) fn read(&self) -> MemberList {
        // A file that cannot be read is reported by those who need the certificates.
        let pem = self.ca_file.as_deref().and_then(|path| text_file::read(path).ok()).unwrap_or_default();
        let fingerprint = |block: &str| {
            let base64: String = block.split('-').next().unwrap_or_default().split_whitespace().collect();
            Sha256::digest(base64).iter().take(16).map(|byte| format!("{byte:02x}")).collect()
        };
        let authorities = pem.split("-----BEGIN CERTIFICATE-----").skip(1).map(fingerprint).collect();
        MemberList { urls: self.urls.clone(), authorities }
    }
}
