//! The `route` probe, which reports whether traffic goes where a routing step would send it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::actions::ActionConfig;
use crate::aws::client::read_request::is_read_operation;
use crate::sdk::action::router::Router;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::probe::causes::unknown;
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::AnyProbe;
use crate::{CauseRow, ProbeParameters, Requirements};
use model::{CauseKind, HumanDuration};

/// Asks the provider whether traffic goes where a routing step would send it. It changes nothing.
///
/// Its role is `primary` if the step's destination gets any share of the traffic, whoever sent it there, and `replica`
/// if it gets none. It is unknown if that cannot be read, and never down. It also reports the epoch that is stored with
/// the record or the switch. Declared services use it to find the region that serves. Cloud providers limit the
/// request rate: use an `interval` of at least 10 s and a `timeout` of 5 s.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RouteProbe {
    /// Action of the step, for example `{ route53.upsert_alias = { … } }`.
    #[schemars(with = "serde_json::Map<String, serde_json::Value>")]
    pub step: Box<ActionConfig>,
}

impl RouteProbe {
    pub(crate) fn router(&self) -> Option<&dyn Router> {
        self.step.parameters().router()
    }
}

impl ProbeParameters for RouteProbe {
    const ABOUT: &'static str = "Checks whether traffic goes where a routing step would send it.";
    const CAUSES: &'static [&'static [CauseRow]] = &[&[
        unknown(CauseKind::ControlPlane, "the provider did not answer, or failed"),
        unknown(CauseKind::QueryFailed, "the provider rejected the request, or the record is missing"),
        unknown(CauseKind::LocalThrottled, "the rate limit of the API, or failoverd's own (`limits`), was reached"),
        unknown(CauseKind::Stalled, "failoverd itself stalled during the attempt"),
    ]];
    const CLOUD: Option<(&'static str, u32)> = Some(("aws", 10));

    fn cloud_limit(&self) -> Option<(&'static str, u32)> {
        if self.router().is_some_and(Router::is_local) { None } else { Self::CLOUD }
    }

    fn needs(&self) -> Requirements {
        let mut needs = self.step.needs();
        needs.aws.retain(|permission| permission.action.split(':').nth(1).is_some_and(is_read_operation));
        Requirements { aws: needs.aws, ..Requirements::default() }
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        let (at, kind) = (at.key("step"), self.step.kind());
        if self.router().is_some() {
            self.step.validate(&at, report);
        } else {
            report.error(
                "not_a_route",
                &at,
                format!("`{kind}` does not show where traffic goes"),
                "write the step that moves the traffic, such as `route53.upsert_alias`",
            );
        }
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        let router = self.router().ok_or_else(|| ProbeBuildError::new("route", "the step does not route traffic"))?;
        router.build_probe(context).map_err(|error| ProbeBuildError::new("route", error.to_string()))
    }
}
