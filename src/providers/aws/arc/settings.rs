//! Parameters of `arc.routing_control`.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Parameters;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{Endpoint, RequiredPermissions, Requirement};
use crate::sdk::action::router::moves_traffic;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_aws_region;
use crate::sdk::config::values::arn::Arn;
use model::{HumanDuration, Touch};

/// `arc.routing_control` sets the states of routing controls, either all of them or none. Done when each has the given
/// state.
///
/// The cluster has endpoints in five regions. One that fails to read or to write is left for the next.
/// Safety rules apply, except those in `overrides`. An undo restores the previous states under the same rules.
/// <https://docs.aws.amazon.com/routing-control/latest/APIReference/API_UpdateRoutingControlStates.html>
/// <https://docs.aws.amazon.com/r53recovery/latest/dg/routing-control.update.api.html>
///
/// Not guaranteed: that clients move. Resolvers keep the old answer for its TTL, and open connections stay. If all
/// records are unhealthy, Route 53 still answers with one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ArcRoutingControl {
    /// Endpoints of the cluster, each as `{ region = "…", url = "…" }`. Get them in advance with
    /// `aws route53-recovery-control-config describe-cluster`, because the region that lists them may be the one that
    /// fails.
    pub endpoints: Vec<ArcEndpoint>,
    /// State by ARN of the routing control: `On` or `Off`.
    pub states: BTreeMap<String, ArcState>,
    /// ARNs of the safety rules that this change ignores (default: none).
    #[serde(default)]
    pub overrides: Vec<String>,
}

/// One endpoint of a cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ArcEndpoint {
    /// Its region, which its calls are signed for.
    pub region: String,
    /// Its address: `https://….route53-recovery-cluster.us-west-2.amazonaws.com/v1`.
    pub url: String,
}

/// What a routing control is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ArcState {
    /// Traffic goes there.
    On,
    /// No traffic goes there.
    Off,
}

impl ArcRoutingControl {
    fn arns(&self) -> Vec<Arn> {
        self.states.keys().filter_map(|control| Arn::parse(control)).collect()
    }

    /// Returns the ARNs of the control panels. A control's ARN begins with that of its panel.
    pub(super) fn panels(&self) -> BTreeSet<&str> {
        self.states.keys().filter_map(|control| Some(control.split_once("/routingcontrol/")?.0)).collect()
    }

    fn panel_arns(&self) -> Vec<Arn> {
        self.panels().into_iter().filter_map(Arn::parse).collect()
    }

    fn all_controls(&self) -> Vec<Arn> {
        self.panels().into_iter().filter_map(|panel| Arn::parse(&format!("{panel}/routingcontrol/*"))).collect()
    }
}

impl RequiredPermissions for ArcRoutingControl {
    const REGIONAL: bool = false;
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(
            &[
                "route53-recovery-cluster:GetRoutingControlState",
                "route53-recovery-cluster:UpdateRoutingControlState",
                "route53-recovery-cluster:UpdateRoutingControlStates",
            ],
            Self::arns,
        ),
        Requirement::aws(&["route53-recovery-control-config:ListSafetyRules"], Self::panel_arns)
            .optional("to see the safety rules"),
        Requirement::aws(&["route53-recovery-cluster:GetRoutingControlState"], Self::all_controls)
            .optional("to see the other controls that a rule names"),
        Requirement::call(|_| Endpoint::Anywhere("route53-recovery-cluster")),
    ];
}

impl Parameters for ArcRoutingControl {
    moves_traffic!();
    metadata!(estimate = HumanDuration::secs(10));

    fn target(&self) -> String {
        let states = self.states.iter().map(|(arn, state)| format!("{} {state:?}", control_name(arn)));
        format!("routing controls {}", states.collect::<Vec<_>>().join(", "))
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        if self.endpoints.is_empty() {
            report.error("no_endpoint", &at.key("endpoints"), "no endpoint is named", "name all five of the cluster");
        } else if self.endpoints.len() < 5 {
            report.warn(
                "few_endpoints",
                &at.key("endpoints"),
                format!("only {} of the cluster's five endpoints would be tried", self.endpoints.len()),
                "name all five: any of them may be in the region that fails",
            );
        }
        for (index, endpoint) in self.endpoints.iter().enumerate() {
            let at = at.key("endpoints").index(index);
            validate_aws_region(report, &at.key("region"), &endpoint.region);
            let is_valid = url::Url::parse(&endpoint.url).is_ok_and(|url| {
                matches!(url.scheme(), "https" | "http") && url.has_host() && url.password().is_none()
            });
            if !is_valid {
                report.error(
                    "bad_endpoint",
                    &at.key("url"),
                    "this is not the address of an endpoint",
                    "write `https://…`",
                );
            }
        }
        // The API accepts at most ten controls per call.
        if self.states.is_empty() || self.states.len() > 10 {
            report.error(
                "how_many_controls",
                &at.key("states"),
                format!("{} routing controls are named", self.states.len()),
                "one to ten can be set at once",
            );
        }
        for arn in self.states.keys().chain(&self.overrides) {
            if !arn.starts_with("arn:aws") {
                let fix = "write `arn:aws:route53-recovery-control::ACCOUNT:controlpanel/…`";
                report.error("bad_arn", &at.key("states"), format!("{arn:?} is not an ARN"), fix);
            }
        }
    }
}

/// Returns the last segment of a routing control's ARN, for display.
pub fn control_name(arn: &str) -> &str {
    arn.rsplit('/').next().unwrap_or(arn)
}
