//! Providers that a build can leave out. Their parameters are always compiled, so that `check` can name the missing
//! cargo feature instead of an unknown key.

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;

/// A provider that this build does not have. Holds the name of its cargo feature.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("this failoverd was built without the cargo feature `{0}`; use `make build` or a released binary")]
pub(crate) struct MissingFeature(pub(crate) &'static str);

impl MissingFeature {
    /// Reports the feature as an error at the key that needs it.
    pub(crate) fn report(self, path: &Path, report: &mut Report<'_>) {
        let message = format!("this failoverd was built without the cargo feature `{}`", self.0);
        report.error("missing_feature", path, message, "use `make build` or a released binary");
    }
}

/// Defines the `build` function of an action family for a build without its feature.
macro_rules! actions_without_feature {
    ($feature:literal, $family:ty) => {
        #[cfg(not(feature = $feature))]
        pub(crate) fn build(
            _: $family,
            _: std::sync::Arc<$crate::sdk::clients::Clients>,
        ) -> Result<Box<dyn $crate::sdk::traits::AnyAction>, $crate::sdk::traits::ParameterError> {
            Err($crate::sdk::traits::ParameterError::provider($crate::sdk::features::MissingFeature($feature)))
        }
    };
}
pub(crate) use actions_without_feature;

/// Implements a probe kind for a build without its feature.
macro_rules! probe_without_feature {
    ($feature:literal, $parameters:ty) => {
        #[cfg(not(feature = $feature))]
        impl $crate::ProbeParameters for $parameters {
            const ABOUT: &'static str = concat!("Not in this build: needs the cargo feature `", $feature, "`.");
            const CAUSES: &'static [&'static [$crate::CauseRow]] = &[];

            fn check(
                &self,
                path: &$crate::sdk::config::path::Path,
                report: &mut $crate::sdk::config::diagnostics::report::Report<'_>,
                _: model::HumanDuration,
            ) {
                $crate::sdk::features::MissingFeature($feature).report(path, report);
            }

            fn build(
                &self,
                _: &$crate::sdk::prober::ProbeContext,
            ) -> Result<Box<dyn $crate::sdk::traits::AnyProbe>, $crate::sdk::prober::ProbeBuildError> {
                Err($crate::sdk::prober::ProbeBuildError::new(
                    "kind",
                    $crate::sdk::features::MissingFeature($feature).to_string(),
                ))
            }
        }
    };
}
pub(crate) use probe_without_feature;
