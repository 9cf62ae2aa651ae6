//! The evidence that the data of a server may be overwritten.

use std::fmt;
use std::path::PathBuf;
use std::time::Instant;

use serde::{Deserialize, Serialize};

use super::room::size_on_disk;
use crate::sdk::action::parameters::Output;
use crate::sdk::action::phases::{READ_TIMEOUT, run_blocking, sanitize_output};
use crate::sdk::action::stranded::StrandedWrites;
use crate::sdk::failure::Failure;
use model::Outputs;

/// What was found when a saved copy was checked.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Proof {
    pub(crate) bytes: Option<u64>,
    /// The daemon's host, for a copy on its disk. Another daemon may be the one that reports it.
    pub(crate) host: Option<String>,
}

impl Proof {
    /// Checks a file or a directory on this machine.
    pub(crate) async fn of_local(place: &str) -> Result<Self, Failure> {
        let path = PathBuf::from(place);
        let bytes = run_blocking(Instant::now() + READ_TIMEOUT, move || size_on_disk(&path)).await?;
        if bytes == 0 {
            return Err(Failure::refused(format!("{place} is missing or empty")));
        }
        Ok(Self { bytes: Some(bytes), host: Some(rustix::system::uname().nodename().to_string_lossy().into_owned()) })
    }
}

/// Shows that a server has nothing of its own, that a copy is saved, or that a person has given the data up. It comes
/// from `steps::preserve`, or from the record of an earlier attempt. A stored [`StrandedWrites`] is such a record too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Receipt {
    #[serde(flatten)]
    pub(super) stranded: StrandedWrites,
    #[serde(flatten)]
    pub(super) proof: Proof,
}

impl Receipt {
    /// The outputs of an action that makes a server a standby.
    pub(crate) const OUTPUTS: &'static [Output] = &[
        StrandedWrites::OUTPUTS[0],
        StrandedWrites::OUTPUTS[1],
        Output { name: "saved_bytes", meaning: "the size of the saved copy; may be empty", sample: "1048576" },
        Output { name: "saved_on", meaning: "the daemon's host, if the copy is on its disk", sample: "dr-1" },
        Output {
            name: "note",
            meaning: "what else to know about the former data, such as how to read the copy; may be empty",
            sample: "Lost replication slots: warehouse",
        },
    ];

    pub(crate) fn stranded(&self) -> &StrandedWrites {
        &self.stranded
    }

    #[cfg(feature = "cloudnativepg")]
    pub(crate) fn bytes(&self) -> Option<u64> {
        self.proof.bytes
    }

    /// See [`outputs`].
    pub(crate) fn outputs(&self, unit: &str, note: &str) -> Outputs {
        outputs(&self.stranded, &self.proof, unit, note)
    }
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.stranded.fmt(f)
    }
}

/// Returns the values of [`Receipt::OUTPUTS`]. `unit` is a plural, such as `transactions`.
pub(crate) fn outputs(stranded: &StrandedWrites, proof: &Proof, unit: &str, note: &str) -> Outputs {
    let bytes = proof.bytes.map(|bytes| bytes.to_string()).unwrap_or_default();
    let mut outputs = stranded.outputs(unit);
    for (name, value) in [("saved_bytes", &*bytes), ("saved_on", proof.host.as_deref().unwrap_or("")), ("note", note)] {
        outputs.insert(name.to_owned(), sanitize_output(value));
    }
    outputs
}
