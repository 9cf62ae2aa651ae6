//! Parameters of the CloudWatch alarm probe.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_aws_region, validate_not_empty};
use crate::sdk::probe::causes::{CONTROL_PLANE, LOCAL, down, unknown};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::AnyProbe;
use crate::{CauseRow, ProbeParameters, Requirements};
use kernel::model::{CauseKind, HumanDuration};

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

const CAUSES: &[CauseRow] = &[
    down(CauseKind::ThresholdCrossed, "the alarm is in the state `ALARM`"),
    unknown(CauseKind::NoData, "the alarm is in the state `INSUFFICIENT_DATA`"),
    unknown(CauseKind::QueryFailed, "there is no such alarm, or CloudWatch refused the request"),
];

impl RequiredPermissions for CloudwatchAlarmProbe {
    // Composite alarms are returned only with a permission on all resources.
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::aws_everywhere(&["cloudwatch:DescribeAlarms"])];
}

impl ProbeParameters for CloudwatchAlarmProbe {
    const ABOUT: &'static str = "Checks the state of an existing Amazon CloudWatch alarm.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, LOCAL, CONTROL_PLANE];
    const CLOUD: Option<(&'static str, u32)> = Some(("aws", 10));

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_not_empty(report, &at.key("alarm"), &self.alarm);
        if self.alarm.starts_with("arn:") {
            report.error("bad_name", &at.key("alarm"), "this is an ARN", "write the name: the part after `:alarm:`");
        }
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(super::alarm::Alarm::new(&self.region, &self.alarm, context)))
    }
}
