//! The released kinds of probe. A new kind is a row of `added`.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::redis::probe::marks::RedisServer;
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::hex;
use crate::sdk::prober::marks::{MarkTarget, MarkingProbe};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::AnyProbe;
use crate::{CauseRow, ProbeParameters, Requirements, with_probes};
use model::{HumanDuration, TargetHash};

/// Static metadata of one probe kind.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The name as spelled in the configuration.
    pub name: &'static str,
    /// A one-line description.
    pub about: &'static str,
    /// The causes that the kind can report. If a cause is listed twice, the first row applies.
    pub causes: &'static [&'static [CauseRow]],
}

/// Declares the probe enum and its dispatch methods from the list of kinds.
macro_rules! kind {
    ({} $( $key:ident: $kind:ident($parameters:ty), )+) => {
        /// What a probe asks. In the file: `http = { … }`, `tcp = { … }`, …; exactly one.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
        #[serde(rename_all = "snake_case")]
        #[allow(missing_docs, reason = "each kind is documented at its own type")]
        pub enum ProbeKind {
            $( $kind($parameters), )+
        }

        /// All probe kinds.
        pub const KINDS: &[Row] = &[$( Row {
            name: stringify!($key),
            about: <$parameters>::ABOUT,
            causes: <$parameters>::CAUSES,
        }, )+];

        impl ProbeKind {
            /// Returns the kind as spelled in the configuration.
            pub fn name(&self) -> &'static str {
                match self {
                    $( Self::$kind(_) => stringify!($key), )+
                }
            }

            /// Returns the causes that this probe can report. If a cause is listed twice, the first row applies.
            pub fn causes(&self) -> Vec<CauseRow> {
                match self {
                    $( Self::$kind(parameters) => parameters.causes(), )+
                }
            }

            /// Returns the `[limits]` key of the cloud API that the probe calls and its default rate per second, or
            /// `None` if it calls no cloud API.
            pub fn cloud_limit(&self) -> Option<(&'static str, u32)> {
                match self {
                    $( Self::$kind(parameters) => parameters.cloud_limit(), )+
                }
            }

            /// Validates the parameters of the probe at the path `probe`.
            pub fn check(&self, probe: &Path, report: &mut Report<'_>, timeout: HumanDuration) {
                let at = probe.key(self.name());
                match self {
                    $( Self::$kind(parameters) => parameters.check(&at, report, timeout), )+
                }
            }

            /// Returns the URL of the probed server.
            pub fn url(&self) -> Option<&SecretText> {
                match self {
                    $( Self::$kind(parameters) => ProbeParameters::url(parameters), )+
                }
            }

            /// Returns the permissions that the probe requires.
            pub fn needs(&self) -> Requirements {
                match self {
                    $( Self::$kind(parameters) => parameters.needs(), )+
                }
            }

            /// Builds the probe without connecting or reading any secret.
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
    /// Returns true if the probe contacts a target. Otherwise the engine derives it from other probes.
    pub fn is_active(&self) -> bool {
        !matches!(self, Self::Window(_))
    }

    /// Returns the hexadecimal SHA-256 of the parameters, which identifies the target. Secrets contribute their
    /// reference, never their value.
    pub fn fingerprint(&self) -> TargetHash {
        self.fingerprint_in("")
    }

    /// Like `fingerprint`, but for another AWS account, where the same name is a different target.
    pub fn fingerprint_in(&self, account: &str) -> TargetHash {
        fingerprint(self, account)
    }
}

pub(super) fn fingerprint(parameters: &impl Serialize, account: &str) -> TargetHash {
    let mut json = serde_json::to_vec(parameters).unwrap_or_default();
    json.extend_from_slice(account.as_bytes());
    TargetHash::new(hex::encode(Sha256::digest(&json)))
}

impl ProbeKind {
    /// Wraps `probe`, which was built from these parameters, if its servers can hold the marks of daemons.
    pub fn with_marks(&self, probe: &Arc<dyn AnyProbe>) -> Option<Arc<MarkingProbe>> {
        let redis = |url| Box::new(RedisServer(url)) as Box<dyn MarkTarget>;
        let targets: Vec<Box<dyn MarkTarget>> = match self {
            Self::Postgres(params) => vec![Box::new(crate::postgres::PostgresProbe::clone(params))],
            #[cfg(feature = "mysql")]
            Self::Mysql(params) => vec![Box::new(crate::mysql::probe::marks::MysqlServer::new(params))],
            Self::Patroni(params) => vec![Box::new(crate::patroni::marks::Leader::of(&params.cluster))],
            #[cfg(feature = "cloudnativepg")]
            Self::Cloudnativepg(params) => vec![Box::new(params.sql_probe())],
            Self::Redis(params) => vec![redis(params.url.clone())],
            Self::Sentinel(params) => params.servers.iter().cloned().map(redis).collect(),
            _ => return None,
        };
        Some(Arc::new(MarkingProbe::new(Arc::clone(probe), targets)))
    }
}
