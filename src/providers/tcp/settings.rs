//! The parameters of the TCP probe.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_address;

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

impl TcpProbe {
    /// Validates the parameters at `path`.
    pub(super) fn validate(&self, path: &Path, report: &mut Report<'_>) {
        validate_address(report, &path.key("address"), &self.address);
    }
}
