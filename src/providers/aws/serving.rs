//! Completion criteria for steps that add capacity: a percentage of the capacity, and healthy load balancer targets.

use std::time::Instant;

use crate::aws::client::read_request::ReadRequest;
use crate::aws::client::signed::items;
use crate::sdk::action::phases::percent_of;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;

/// Returns the number of instances out of `desired` that must serve for the step to be done, rounded up.
pub(crate) fn required_count(desired: i32, percent: Option<u8>) -> i32 {
    let share = percent_of(desired, percent.unwrap_or(100).clamp(1, 100));
    i32::try_from(share).unwrap_or(desired)
}

/// Validates `done_at_percent`.
pub(crate) fn validate_percent(report: &mut Report<'_>, path: &Path, percent: Option<u8>) {
    if percent.is_some_and(|percent| !(1..=100).contains(&percent)) {
        report.error(
            "bad_percent",
            &path.key("done_at_percent"),
            "this is not a share of the capacity",
            "write 1 to 100",
        );
    }
}

/// Returns the IDs of the healthy targets in a target group. An instance appears once for each of its ports.
/// <https://docs.aws.amazon.com/elasticloadbalancing/latest/APIReference/API_DescribeTargetHealth.html>
pub(crate) async fn healthy_targets(
    clients: &Clients,
    region: &str,
    group: &str,
    deadline: Instant,
) -> Result<Vec<String>, Failure> {
    let response = ReadRequest::describe_target_health(group).fetch(clients, region, deadline).await?.value;
    let targets = items(&response["DescribeTargetHealthResult"]["TargetHealthDescriptions"]["member"]).iter();
    let healthy = targets.filter(|target| target["TargetHealth"]["State"] == "healthy");
    Ok(healthy.filter_map(|target| target["Target"]["Id"].as_str().map(str::to_owned)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn share_is_rounded_up() {
        for (desired, percent, expected) in [(10, None, 10), (10, Some(75), 8), (3, Some(1), 1), (0, Some(50), 0)] {
            assert_eq!(required_count(desired, percent), expected);
        }
    }
}
