//! Parameters of the monitoring plugin probe.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::values::secret::SecretText;

/// Runs a monitoring plugin (Nagios, Icinga, Monitoring Plugins) on the host of failoverd. The exit code is the
/// result: 0 (OK) is up, 1 (WARNING) is degraded (`plugin_warning`), 2 (CRITICAL) is down (`plugin_critical`), and
/// 3 (UNKNOWN) or any other code is unknown (`plugin_unknown`). The first line of the output is shown as the
/// detail. The first 32 values of the performance data after `|` are kept.
///
/// A plugin that exceeds the `timeout` of the probe is killed, and the result is unknown, because the plugin may
/// hang for a local reason. To detect a target that hangs, give the plugin a shorter timeout of its own, after
/// which it reports CRITICAL, or set `causes = { plugin_unknown = "down" }`. A plugin that cannot be started is
/// always unknown (`local_resource`), whatever `causes` says.
///
/// The plugin runs without a shell, as the user of failoverd, in the directory `/` and with empty input. Its
/// environment contains only `environment`, `PATH` and `FAILOVERD_EXEC`. When it ends or is killed, all processes that
/// it started and that can be found are killed too. Up to 64 KiB of output are kept. Each attempt starts a process and
/// searches the process list of the host, so use an `interval` of several seconds.
///
/// Example: `exec = { command = ["/usr/lib/nagios/plugins/check_ntp_time", "-H", "ntp.example", "-w", "0.5"] }`
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExecProbe {
    /// Absolute path of the plugin, then its arguments. Do not write secrets here: every user of the host can read
    /// them in the process list. After a first word `running`, it is the `status` of a `compute.process`: the probe is
    /// then up whether or not the process runs, and reports which.
    pub command: Vec<String>,
    /// Environment variables. Use references for secret values. Default: none.
    #[serde(default)]
    pub environment: BTreeMap<String, SecretText>,
}
