//! Completion criteria for steps that add capacity: a percentage of the capacity, and healthy load balancer targets.

use std::time::Instant;

use serde_json::Value;

use crate::aws::client::read_request::ReadRequest;
use crate::aws::client::signed::items;
use crate::sdk::action::phases::percent_of;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use model::Verified;

/// The share of the targets that is enough by default. One target that never starts must not hold the traffic of ten.
const HEALTHY_PERCENT: u8 = 80;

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

/// Returns the targets of a target group. An instance appears once for each of its ports.
/// <https://docs.aws.amazon.com/elasticloadbalancing/latest/APIReference/API_DescribeTargetHealth.html>
async fn fetch_targets(clients: &Clients, region: &str, group: &str, deadline: Instant) -> Result<Vec<Value>, Failure> {
    let response = ReadRequest::describe_target_health(group).fetch(clients, region, deadline).await?.value;
    Ok(items(&response["DescribeTargetHealthResult"]["TargetHealthDescriptions"]["member"]).to_vec())
}

/// Returns the IDs of the healthy targets in a target group.
pub(crate) async fn healthy_targets(
    clients: &Clients,
    region: &str,
    group: &str,
    deadline: Instant,
) -> Result<Vec<String>, Failure> {
    let targets = fetch_targets(clients, region, group, deadline).await?;
    let healthy = targets.iter().filter(|target| target["TargetHealth"]["State"] == "healthy");
    Ok(healthy.filter_map(|target| target["Target"]["Id"].as_str().map(str::to_owned)).collect())
}

/// Ends a growth whose `running` instances or tasks are up, once enough of them are healthy targets.
///
/// A group in which every check fails is not waited for, because its check may need the promotion that follows. Nor is
/// one that cannot be read: the permission is optional.
pub(crate) async fn verify_targets(
    clients: &Clients,
    region: &str,
    groups: Vec<&str>,
    running: i32,
    evidence: String,
    deadline: Instant,
) -> Verified {
    let needed = required_count(running, Some(HEALTHY_PERCENT));
    for group in groups {
        let targets = match fetch_targets(clients, region, group, deadline).await {
            Ok(targets) => targets,
            Err(failure) if failure.is_throttled() => return failure.into_verified(),
            Err(_) => continue,
        };
        let count = |state: &str| targets.iter().filter(|target| target["TargetHealth"]["State"] == state).count();
        let (healthy, starting) = (count("healthy"), count("initial"));
        if !are_enough(healthy, starting, running) {
            return Verified::NotYet {
                evidence: format!("{evidence}; {healthy} of the {needed} targets needed are healthy"),
            };
        }
    }
    Verified::yes(evidence)
}

/// True if a growth need not wait for more healthy targets. In a small group the share leaves no room for a bad target,
/// so one that has failed its check is not waited for: replacing it takes minutes.
fn are_enough(healthy: usize, starting: usize, running: i32) -> bool {
    let needed = usize::try_from(required_count(running, Some(HEALTHY_PERCENT))).unwrap_or_default();
    let all_but_one = usize::try_from(running).unwrap_or_default().saturating_sub(1);
    healthy >= needed || (starting == 0 && (healthy == 0 || healthy >= all_but_one))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_bad_target_holds_no_group() {
        for (healthy, starting, running, expected) in
            [(3, 0, 4, true), (3, 1, 4, false), (2, 0, 4, false), (8, 2, 10, true), (7, 0, 10, false), (0, 0, 4, true)]
        {
            assert_eq!(are_enough(healthy, starting, running), expected, "{healthy} and {starting} of {running}");
        }
    }

    #[test]
    fn share_is_rounded_up() {
        for (desired, percent, expected) in [(10, None, 10), (10, Some(75), 8), (3, Some(1), 1), (0, Some(50), 0)] {
            assert_eq!(required_count(desired, percent), expected);
        }
    }
}
