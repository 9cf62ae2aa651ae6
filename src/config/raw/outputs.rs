//! The daemon's external interfaces: the control socket, metrics, health switches, history, recordings and logs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use kernel::model::HumanDuration;

/// Who may send commands to the daemon through its socket or the console. Root and the daemon's own user may do
/// everything. For the console, an entry can also be `"oidc:GROUP"` or `"certificate:COMMON-NAME"`.
///
/// One user may have 24 connections to the socket; root and the daemon's own user always get through. The head of a
/// request may take 10 s, and its body 5 s and 64 KiB. A command is answered within 15 s.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Control {
    /// Users or groups (`"@group"`) that may read, but not change anything.
    #[serde(default)]
    pub viewers: Vec<String>,
    /// Users or groups that may also pause, resume, acknowledge, abort, and retry a stopped step.
    #[serde(default)]
    pub operators: Vec<String>,
    /// Users or groups that may also approve, fail over, and skip a stopped step.
    #[serde(default)]
    pub approvers: Vec<String>,
}

/// Listener for `/metrics`, `/healthz` and `/readyz`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Metrics {
    /// `address:port` to listen on (default `127.0.0.1:9464`). `""` turns it off.
    pub listen: Option<String>,
}

/// HTTP endpoint for the health checkers of a DNS provider. `GET /health/NAME` answers 200 while the switch is on, and
/// 503 while it is off.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HealthSwitches {
    /// `address:port` to listen on. `""` (default) turns it off.
    pub listen: Option<String>,
    /// Directory in which the state of the switches is stored. It must be on a disk that outlives the daemon (default
    /// `/var/lib/failoverd/health`; with a declared `traffic.health_switch`, `health` beside the SQLite state).
    pub directory: Option<PathBuf>,
    /// The switches. A `health_switch.set` step turns one of them on or off. Those of declared services need no entry.
    #[serde(default)]
    pub switches: BTreeMap<String, HealthSwitch>,
}

impl HealthSwitches {
    /// Returns the address to listen on, or `None` if the endpoint is disabled.
    pub fn address(&self) -> Option<&str> {
        self.listen.as_deref().filter(|address| !address.is_empty())
    }

    /// Returns the directory in which the switch states are stored.
    pub fn directory(&self) -> &Path {
        self.directory.as_deref().unwrap_or(Path::new(providers::health_switch::client::DEFAULT_DIRECTORY))
    }
}

/// A health switch.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HealthSwitch {
    /// State until a run sets the switch for the first time: `on` answers 200, `off` answers 503.
    pub initially: SwitchState,
}

/// State of a health switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum SwitchState {
    /// Healthy: the answer is 200.
    On,
    /// Send the traffic elsewhere: the answer is 503.
    Off,
}

/// Recording of probe results, for `failoverd backtest --history`.
///
/// The results are in the SQLite file `STATE.history`, in the view `log`. Consecutive equal results are one row of at
/// most five minutes, in which only the first and the last have their exact time. A crash loses the last minute. If the
/// file cannot be written, or less than 64 MiB is left for the journal, recording stops until the next start. The
/// history does not know that a probe once had another target: leave that period out with `--from`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct History {
    /// How long results are kept (default 30d). `0s` records nothing.
    #[serde(default = "default_keep")]
    pub keep: HumanDuration,
    /// Size limit in MiB (default 64). When it is reached, the oldest results are deleted.
    #[serde(default = "default_history_size_mib")]
    pub max_size_mib: u32,
}

fn default_keep() -> HumanDuration {
    HumanDuration::secs(30 * 24 * 3600)
}

fn default_history_size_mib() -> u32 {
    64
}

impl Default for History {
    fn default() -> Self {
        Self { keep: default_keep(), max_size_mib: default_history_size_mib() }
    }
}

/// Recording of the inputs of each decision, for `failoverd replay`.
///
/// The recording is in `STATE.inputs/`, in segments of five minutes whose blocks are chained by SHA-256. It contains no
/// secrets, and can be deleted at any time.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Recording {
    /// How long the recording of an incident is kept (default 30d). `0s` records nothing. Parts without an incident are
    /// deleted after some minutes.
    #[serde(default = "default_keep")]
    pub keep: HumanDuration,
    /// Size limit in MiB (default 512). When it is reached, the oldest recordings are deleted.
    #[serde(default = "default_recording_size_mib")]
    pub max_size_mib: u32,
}

fn default_recording_size_mib() -> u32 {
    512
}

impl Default for Recording {
    fn default() -> Self {
        Self { keep: default_keep(), max_size_mib: default_recording_size_mib() }
    }
}

/// Logging.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Log {
    /// Filter in the syntax of `tracing`, for example `info` or `failoverd=debug,info` (default `info`).
    pub filter: Option<String>,
    /// Format of the log. `auto` (default) writes text for people on a terminal, journald priorities under systemd, and
    /// JSON everywhere else.
    pub format: Option<LogFormat>,
}

/// Format of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Depends on where the log goes.
    #[default]
    Auto,
    /// Text for people.
    Human,
    /// One JSON object per line.
    Json,
    /// Text with `<N>` priorities, which journald understands.
    Journald,
}
