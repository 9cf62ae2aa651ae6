//! The trait that the parameters of every probe kind implement.

use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::AnyProbe;
use crate::{CauseRow, Requirements};
use model::HumanDuration;

/// The parameters of a kind of probe. Implement it next to the probe, so that the file of the parameters does not import
/// the probe.
pub trait ProbeParameters {
    /// A one-line description of the kind.
    const ABOUT: &'static str;
    /// The causes that the kind can report. If a cause is listed twice, the first row applies.
    const CAUSES: &'static [&'static [CauseRow]];
    /// The `[limits]` key of the cloud API that the probe calls, and its default rate per second. `None` if it calls no
    /// cloud API.
    const CLOUD: Option<(&'static str, u32)> = None;

    /// Returns `CLOUD`, unless the probe calls no cloud API with these parameters.
    fn cloud_limit(&self) -> Option<(&'static str, u32)> {
        Self::CLOUD
    }

    /// Returns the subset of `CAUSES` that applies with these parameters.
    fn causes(&self) -> Vec<CauseRow> {
        Self::CAUSES.concat()
    }

    /// Returns the permissions that the probe requires.
    fn needs(&self) -> Requirements {
        Requirements::default()
    }

    /// Returns the URL of the probed server. Readiness locates that host by the probe's region.
    fn url(&self) -> Option<&SecretText> {
        None
    }

    /// Validates the parameters at `path` without making any call. `timeout` is the probe's timeout.
    fn check(&self, path: &Path, report: &mut Report<'_>, timeout: HumanDuration);

    /// Builds the probe without connecting or reading any secret.
    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError>;
}
