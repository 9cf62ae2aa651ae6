//! Validates the shipped deployment files with the tools that consume them.

use std::path::{Path, PathBuf};
use std::process::Command;

use failoverd::metrics::Metrics;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).to_owned()
}

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap()
}

#[test]
fn alert_rules_are_valid_and_pass_their_tests() {
    for arguments in [
        ["check", "rules", "alerts.yml", "recording.yml"],
        ["test", "rules", "alerts.test.yml", "daily-alerts.test.yml"],
    ] {
        let command = Command::new("promtool").args(arguments).current_dir(root().join("deploy/prometheus")).output();
        let output = command.expect("promtool (tests/fleet/install.sh installs the package `prometheus`)");
        let combined = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{combined}");
    }
}

/// An alert on a metric that is not exported would silently never fire.
#[test]
fn alerted_metrics_are_exported() {
    let metrics = Metrics::new().unwrap();
    let alerts = read("deploy/prometheus/alerts.yml") + &read("deploy/prometheus/recording.yml");
    let exprs = alerts.lines().filter_map(|line| line.trim().strip_prefix("expr: "));
    let tokens = exprs.flat_map(|expr| expr.split(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != ':'));
    let mut checked = 0;
    for metric in tokens.filter(|word| word.starts_with("failoverd_")) {
        let full = metric.strip_suffix("_bucket").unwrap_or(metric);
        let exported = metrics.descriptions().iter().any(|declared| declared.name == full);
        assert!(exported, "{metric} is alerted on and not exported");
        checked += 1;
    }
    assert!(checked >= 15, "only {checked} metrics were found in the alerts");
}

/// True if only readiness checks use this IAM action.
pub fn is_for_readiness(action: &str) -> bool {
    action.starts_with("iam:")
        || action.starts_with("rds:DescribeDBProx")
        || ["rds:DescribeDBParameters", "sns:GetTopicAttributes"].contains(&action)
}

/// Returns the sorted actions that the shipped IAM policy allows, except those used only by readiness checks. Asserts
/// that only actions which read have wildcards in their resources.
pub fn shipped_policy_actions() -> Vec<String> {
    let policy: serde_json::Value = serde_json::from_str(&read("deploy/iam-policy.json")).unwrap();
    let mut allowed = std::collections::BTreeSet::new();
    for statement in policy["Statement"].as_array().unwrap() {
        assert_eq!(statement["Effect"], "Allow");
        let strings =
            |key: &str| statement[key].as_array().unwrap().iter().map(|text| text.as_str().unwrap().to_owned());
        let only_reads = strings("Action").all(|action| action.contains(":Describe") || action.contains(":Get"));
        for resource in strings("Resource") {
            assert!(only_reads || !resource.contains('*'), "{resource}");
        }
        allowed.extend(strings("Action").filter(|action| !is_for_readiness(action)));
    }
    allowed.into_iter().collect()
}

/// The shipped files must match what failoverd generates for the example. `UPDATE_DEPLOY=1` regenerates them.
#[test]
fn shipped_iam_policy_and_rbac_match_the_example() {
    for (subcommand, path) in [("iam", "deploy/iam-policy.json"), ("rbac", "deploy/kubernetes/rbac.yaml")] {
        let example = root().join("config/examples/minimal.toml");
        let mut command = Command::new(env!("CARGO_BIN_EXE_failoverd"));
        let output = command.arg(subcommand).arg(example).arg("--document").output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let generated = String::from_utf8(output.stdout).unwrap();
        if std::env::var_os("UPDATE_DEPLOY").is_some() {
            std::fs::write(root().join(path), &generated).unwrap();
        }
        assert_eq!(read(path), generated, "{path} is another one; make it anew with UPDATE_DEPLOY=1");
    }
}
