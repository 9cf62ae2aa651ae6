//! The parameters of the TCP probe.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_address;
use crate::sdk::probe::causes::{CONNECTION, LOCAL};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::AnyProbe;
use crate::{CauseRow, ProbeParameters};
use kernel::model::HumanDuration;

/// Opens a TCP connection. The target is up if it accepts the connection.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TcpProbe {
    /// Host name and port, `host:port`.
    pub address: String,
    /// Check every address of the host name, each over its own connection. Default: false, only the first address
    /// that answers. If only some of the addresses fail, the target is degraded, with the cause of the failure;
    /// `causes` can make that cause down.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub every_address: bool,
}

impl ProbeParameters for TcpProbe {
    const ABOUT: &'static str = "Opens a TCP connection.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CONNECTION, LOCAL];

    fn check(&self, path: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        validate_address(report, &path.key("address"), &self.address);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(super::probe::Tcp::new(self, context)?))
    }
}
