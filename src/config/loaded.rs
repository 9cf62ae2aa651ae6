//! The result of loading a configuration.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use super::expand::Roles;
use super::raw::File;
use kernel::model::{ProbeName, ProbeSettings, Settings};
use providers::ProbeKind;
use providers::registry::{ProbeConfig, Receiver};
use providers::sdk::config::additions::Additions;
use providers::sdk::config::diagnostics::diagnostic::Diagnostics;

/// The path and the text of each file of a configuration, in order.
pub(crate) type SourceTexts = Vec<(PathBuf, String)>;

/// Everything that is needed to load a configuration again when the roles of its targets change.
#[derive(Debug)]
pub(crate) struct RoleSource {
    pub(crate) roles: Roles,
    pub(super) texts: Arc<SourceTexts>,
    pub(super) environment: BTreeMap<String, String>,
}

/// A probe, ready to be built.
#[derive(Clone, Debug, PartialEq)]
pub struct LoadedProbe {
    /// The probe's name. Anchors are named `anchor:HOST:PORT`.
    pub name: ProbeName,
    /// The probe's kind and parameters. A kind that [`ProbeKind`] lacks appears as `tcp` without an address.
    pub kind: ProbeKind,
    /// The AWS identity that the probe uses. `None` means the daemon's own.
    pub role: Option<kernel::model::AwsRole>,
    /// The resolved timing settings.
    pub settings: ProbeSettings,
}

impl LoadedProbe {
    /// Returns what the probe asks, with its added kind or keys.
    pub(crate) fn config(&self, additions: &Additions) -> ProbeConfig<'_> {
        ProbeConfig::new(&self.kind, &additions.tree()["probes"][self.name.as_str()])
    }
}

/// Returns the receivers by name, with their added kinds and keys.
pub(crate) fn receivers(file: &File, additions: &Additions) -> BTreeMap<String, Receiver> {
    let added = &additions.tree()["notify"];
    file.notify.iter().map(|(name, route)| (name.clone(), Receiver::new(route, &added[name]))).collect()
}

/// A configuration without errors.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The settings that the engine decides by.
    pub settings: Settings,
    /// The probes, followed by the anchors. Has the same length as `settings.probes`.
    pub probes: Vec<LoadedProbe>,
    /// The raw configuration with layers merged and defaults applied. Adapters are built from it.
    pub file: File,
    /// The values that `file` and `probes` have no place for.
    pub(crate) additions: Additions,
    /// True if `defaults.probe.timeout` of `file` is the user's.
    pub(crate) is_probe_timeout_set: bool,
    /// The files that were read, in order.
    pub sources: Vec<PathBuf>,
    /// The same files with the texts that were parsed.
    pub(crate) texts: Arc<SourceTexts>,
    /// `None` unless a target has servers.
    pub(crate) role_source: Option<Arc<RoleSource>>,
    pub(crate) outlines: Arc<super::expand::Outlines>,
    /// Diagnostics that do not prevent loading.
    pub warnings: Diagnostics,
    /// SHA-256 of the raw configuration, in hexadecimal. Equal configurations have equal hashes.
    pub hash: String,
}

impl Loaded {
    pub(crate) fn receivers(&self) -> BTreeMap<String, Receiver> {
        receivers(&self.file, &self.additions)
    }
}
