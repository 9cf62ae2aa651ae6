//! Generates the configuration of a region with many services.

use std::fmt::Write as _;

/// Returns the configuration of `count` services that fail over when the probe `api` is down. Each has its own plan,
/// which waits and then sends the request that moves its traffic.
pub fn services_config(count: usize, severity: &str, wait: &str, request: impl Fn(usize) -> String) -> String {
    let mut config = String::new();
    for service in 0..count {
        let request = request(service);
        let _ = write!(
            config,
            r#"
[scenarios.s{service}]
service = "s{service}"
severity = "{severity}"
when = "api is down"
confirm_for = "100ms"
rto = "5m"
plan = "s{service}"
[plans.s{service}.steps.wait]
wait = "{wait}"
[plans.s{service}.steps.switch]
after = ["wait"]
http.request = {{ {request}, effect = "route" }}
estimate = "100ms"
"#
        );
    }
    config
}
