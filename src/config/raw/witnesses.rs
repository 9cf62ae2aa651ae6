//! `[witnesses]`, `[members]` and `[vantage_tls]`: the other vantages and their mutual authentication.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A vantage: a witness (`failoverd witness NAME`), or one of several daemons. It runs the same probes from its own
/// failure domain, and is asked for its votes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Witness {
    /// Failure domain: what fails together with this vantage. If it is in one of `[regions]`, write the name of the
    /// region, so that an outage of this region explains its silence. Its certificate must name the same domain.
    pub domain: String,
    /// URL at which the vantage is asked for its votes: `https://host:port`.
    pub url: String,
    /// `address:port` on which the vantage listens (default: the port of `url` on every address).
    pub listen: Option<String>,
}

/// Mutual TLS between vantages, with a certificate authority of their own (`failoverd certs`). Each machine has its own
/// certificate and key at these paths.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VantageTls {
    /// Certificate of the authority, PEM.
    pub ca_file: PathBuf,
    /// Certificate of this vantage, PEM.
    pub certificate_file: PathBuf,
    /// Private key of this vantage, PEM. It also signs the votes.
    pub key_file: PathBuf,
}

/// The vantage-related sections of the file. The running daemon keeps only these, because a file with thousands of
/// plans is large.
#[derive(Clone, Debug)]
pub struct Vantages {
    /// The mutual TLS settings.
    pub vantage_tls: Option<VantageTls>,
    /// The entries of `[witnesses]`.
    pub witnesses: BTreeMap<String, Witness>,
    /// The entries of `[members]`.
    pub members: BTreeMap<String, Witness>,
}

impl Vantages {
    /// Copies the vantage-related sections out of `file`.
    pub fn from_file(file: &super::File) -> Self {
        let (witnesses, members) = (file.witnesses.clone(), file.members.clone());
        Self { vantage_tls: file.vantage_tls.clone(), witnesses, members }
    }
}
