//! Parameters of the CloudWatch alarm probe.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;

/// Checks the state of a CloudWatch metric alarm or composite alarm. Up: `OK`. Down: `ALARM`. Unknown:
/// `INSUFFICIENT_DATA`, or there is no such alarm.
///
/// An alarm cannot be read while its region is lost, and the probe is then unknown. To detect the loss of a region, use
/// an alarm in another one. Use an `interval` of at least 10 s and a `timeout` of 5 s. The probe needs the permission
/// `cloudwatch:DescribeAlarms`.
/// <https://docs.aws.amazon.com/AmazonCloudWatch/latest/APIReference/API_DescribeAlarms.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CloudwatchAlarmProbe {
    /// AWS region of the alarm.
    pub region: String,
    /// Name of the alarm.
    pub alarm: String,
}

impl CloudwatchAlarmProbe {
    pub(super) fn validate(&self, at: &Path, report: &mut Report<'_>) {
        Fields::new(report, at).aws_region("region", &self.region).not_empty("alarm", &self.alarm);
        if self.alarm.starts_with("arn:") {
            report.error("bad_name", &at.key("alarm"), "this is an ARN", "write the name: the part after `:alarm:`");
        }
    }
}

impl RequiredPermissions for CloudwatchAlarmProbe {
    // Composite alarms are returned only with a permission on all resources.
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::aws_everywhere(&["cloudwatch:DescribeAlarms"])];
}
