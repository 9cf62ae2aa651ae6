//! Parameters of `globalaccelerator.set_dial`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Parameters;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::action::router::moves_traffic;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::values::arn::Arn;
use model::{HumanDuration, Touch, UNRESOLVED};

/// The region that hosts the API, regardless of the endpoint groups' regions.
/// <https://docs.aws.amazon.com/global-accelerator/latest/api/Welcome.html>
pub(super) const API_REGION: &str = "us-west-2";

/// `globalaccelerator.set_dial` sets the traffic dial of an endpoint group: the share of its traffic that the group
/// keeps. The rest goes to the other groups of the listener. Done when the group has the new dial and Global Accelerator
/// reports the accelerator as `DEPLOYED`.
///
/// Nothing can be stored beside the dial, so a daemon with an older epoch is not recognized by it. An undo restores the
/// previous dial, unless somebody else has changed it since. The API of Global Accelerator is in `us-west-2` only: if
/// that region fails, the dial cannot be changed.
/// <https://docs.aws.amazon.com/global-accelerator/latest/dg/about-endpoint-groups-traffic-dial.html>
///
/// Not guaranteed: that open connections move, or that another group is healthy. The dial applies to new connections
/// only. This is not a fence: while no other group is healthy, Global Accelerator ignores a dial of 0.
/// <https://docs.aws.amazon.com/global-accelerator/latest/dg/about-endpoints-endpoint-weights.unhealthy-endpoints.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GlobalacceleratorSetDial {
    /// ARN of the endpoint group: `arn:aws:globalaccelerator::ACCOUNT:accelerator/…/listener/…/endpoint-group/…`.
    pub endpoint_group: String,
    /// Percentage of its traffic that the group keeps: 0 sends all of it to other groups, 100 keeps all of it.
    #[schemars(range(max = 100))]
    pub percent: u8,
}

impl GlobalacceleratorSetDial {
    fn arns(&self) -> Vec<Arn> {
        Arn::parse(&self.endpoint_group).into_iter().collect()
    }

    /// The ARN of the accelerator that the group belongs to.
    pub(super) fn accelerator(&self) -> Option<&str> {
        let (accelerator, rest) = self.endpoint_group.split_once("/listener/")?;
        let is_accelerator = accelerator
            .split_once(":accelerator/")
            .is_some_and(|(arn, id)| arn.starts_with("arn:") && arn.contains(":globalaccelerator:") && !id.is_empty());
        (is_accelerator && rest.contains("/endpoint-group/")).then_some(accelerator)
    }
}

impl RequiredPermissions for GlobalacceleratorSetDial {
    const REGIONAL: bool = false;
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(
            &["globalaccelerator:DescribeEndpointGroup", "globalaccelerator:UpdateEndpointGroup"],
            Self::arns,
        ),
        Requirement::aws(&["globalaccelerator:DescribeAccelerator"], |dial| {
            dial.accelerator().and_then(Arn::parse).into_iter().collect()
        }),
    ];
}

impl Parameters for GlobalacceleratorSetDial {
    moves_traffic!();
    metadata!(estimate = HumanDuration::secs(30));

    fn region(&self) -> Option<String> {
        Some(API_REGION.into())
    }

    fn target(&self) -> String {
        format!("traffic dial of {} to {} %", self.endpoint_group, self.percent)
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        if self.accelerator().is_none() && !self.endpoint_group.contains(UNRESOLVED) {
            report.error(
                "bad_endpoint_group",
                &at.key("endpoint_group"),
                format!("{:?} is not the ARN of an endpoint group", self.endpoint_group),
                "write the whole ARN (`aws globalaccelerator list-endpoint-groups --region us-west-2`)",
            );
        }
        if self.percent > 100 {
            let problem = format!("{} is more than 100 %", self.percent);
            report.error("bad_percent", &at.key("percent"), problem, "write a number from 0 to 100");
        }
    }
}
