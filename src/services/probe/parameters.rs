//! What the parameters of every kind of probe tell of it, without looking at anything.

use crate::ports::AnyProbe;
use crate::probing::{ProbeBuildError, ProbeContext};
use crate::services::{CauseRow, Needs};
use crate::settings::SecretText;
use crate::settings::path::Path;
use crate::settings::report::Report;
use kernel::model::HumanDuration;

/// The parameters of a kind of probe.
pub trait ProbeParameters {
    /// What it does, in one line.
    const ABOUT: &'static str;
    /// What it can see besides Up; the first row of a cause holds.
    const CAUSES: &'static [&'static [CauseRow]];
    /// The key of `[limits]` under which a cloud's API is asked, and how many calls a second it lets through where
    /// nothing else is written; `None` where no cloud is asked.
    const CLOUD: Option<(&'static str, u32)> = None;

    /// The same as `CAUSES`, with these parameters.
    fn causes(&self) -> Vec<CauseRow> {
        Self::CAUSES.concat()
    }

    /// What it has to be permitted in order to look.
    fn needs(&self) -> Needs {
        Needs::default()
    }

    /// The URL of the server that it watches: by the region of the probe, readiness knows where that host is.
    fn url(&self) -> Option<&SecretText> {
        None
    }

    /// Tells what can be seen to be wrong before an outage; `at` is the path of the parameters, `timeout` that of
    /// the probe.
    fn check(&self, at: &Path, report: &mut Report<'_>, timeout: HumanDuration);

    /// What looks, with these parameters. Does not connect and reads no secret.
    ///
    /// # Errors
    /// [`ProbeBuildError`] names the parameter that cannot be used.
    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError>;
}
