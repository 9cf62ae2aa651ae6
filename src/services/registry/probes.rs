//! Any probe: one of the kinds in the list.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::ports::AnyProbe;
use crate::probing::{ProbeBuildError, ProbeContext};
use crate::services::{CauseRow, Needs, ProbeParameters, with_probes};
use crate::settings::SecretText;
use crate::settings::path::Path;
use crate::settings::report::Report;
use kernel::model::{HumanDuration, TargetHash};

/// A kind of probe.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// As written in the file.
    pub name: &'static str,
    /// What it does, in one line.
    pub about: &'static str,
    /// What it can see besides Up; the first row of a cause holds.
    pub causes: &'static [&'static [CauseRow]],
}

/// Declares a probe as one of its kinds, and what follows from the list.
macro_rules! kind {
    ({} $( $key:ident: $kind:ident($service:ident::$parameters:ident), )+) => {
        /// What a probe asks. In the file: `http = { … }`, `tcp = { … }`, …; exactly one.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
        #[serde(rename_all = "snake_case")]
        #[allow(missing_docs, reason = "each kind says at its own place what it does")]
        pub enum ProbeKind {
            $( $kind(crate::services::$service::$parameters), )+
        }

        /// All kinds.
        pub const KINDS: &[Row] = &[$( Row {
            name: stringify!($key),
            about: crate::services::$service::$parameters::ABOUT,
            causes: crate::services::$service::$parameters::CAUSES,
        }, )+];

        impl ProbeKind {
            /// The kind as written in the file.
            pub fn name(&self) -> &'static str {
                match self {
                    $( Self::$kind(_) => stringify!($key), )+
                }
            }

            /// Everything that a probe of this kind can see besides Up; the first row of a cause holds.
            pub fn causes(&self) -> Vec<CauseRow> {
                match self {
                    $( Self::$kind(parameters) => parameters.causes(), )+
                }
            }

            /// The key of `[limits]` under which a cloud's API is asked, and how many calls a second it lets
            /// through where nothing else is written; `None` where no cloud is asked.
            pub fn cloud_limit(&self) -> Option<(&'static str, u32)> {
                match self {
                    $( Self::$kind(_) => crate::services::$service::$parameters::CLOUD, )+
                }
            }

            /// Tells what is wrong with its parameters; `probe` is the path of its probe.
            pub fn check(&self, probe: &Path, report: &mut Report<'_>, timeout: HumanDuration) {
                let at = probe.key(self.name());
                match self {
                    $( Self::$kind(parameters) => parameters.check(&at, report, timeout), )+
                }
            }

            /// The URL of the server that it watches.
            pub fn url(&self) -> Option<&SecretText> {
                match self {
                    $( Self::$kind(parameters) => ProbeParameters::url(parameters), )+
                }
            }

            /// What it has to be permitted in order to look.
            pub fn needs(&self) -> Needs {
                match self {
                    $( Self::$kind(parameters) => parameters.needs(), )+
                }
            }

            /// What looks, with these parameters. Does not connect and reads no secret.
            ///
            /// # Errors
            /// [`ProbeBuildError`] names the parameter that cannot be used.
            pub fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
                match self {
                    $( Self::$kind(parameters) => parameters.build(context), )+
                }
            }
        }
    };
}

with_probes!(kind!);

impl ProbeKind {
    /// Does it ask somebody? Else the brain computes it from what other probes saw.
    pub fn asks(&self) -> bool {
        !matches!(self, Self::Window(_))
    }

    /// SHA-256 of what is asked, in hexadecimal: another target has another one. A secret goes into
    /// it by its reference, never by its value.
    pub fn fingerprint(&self) -> TargetHash {
        self.fingerprint_in("")
    }

    /// The same in another account of AWS, where the same name is another target.
    pub fn fingerprint_in(&self, account: &str) -> TargetHash {
        let mut json = serde_json::to_vec(self).unwrap_or_default();
        json.extend_from_slice(account.as_bytes());
        TargetHash::new(Sha256::digest(&json).iter().map(|byte| format!("{byte:02x}")).collect::<String>())
    }
}
