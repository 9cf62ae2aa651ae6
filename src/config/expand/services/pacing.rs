//! Lengthens the default interval of generated probes, so that many services stay within the limits of cloud APIs.

use serde_json::Value;

/// The interval that a probe of a cloud API has unless the user sets another, and its value in seconds.
const DEFAULT_INTERVAL: (&str, u64) = ("10s", 10);
/// The APIs by their keys in `[limits]`, with their defaults in calls per second. Cloudflare has no key: it allows 1,200
/// calls in five minutes.
const LIMITS: [(&str, u64); 4] = [("route53", 4), ("rds", 10), ("aws", 10), ("cloudflare", 4)];

/// Returns the most calls that one check makes against each of [`LIMITS`].
fn calls(probe: &Value) -> [u64; 4] {
    let step = &probe["route"]["step"];
    if step.get("route53").is_some() {
        [2, 0, 0, 0]
    } else if step.get("arc").or(step.get("globalaccelerator")).is_some() {
        [0, 0, 2, 0]
    } else if step.get("cloudflare").is_some() {
        [0, 0, 0, 1]
    } else if let Some(rds) = probe.get("rds") {
        [0, 1 + u64::from(rds.get("global_cluster").is_some()), 1, 0]
    } else {
        [0, 0, if probe.get("elasticache").is_some() { 3 } else { 0 }, 0]
    }
}

/// Gives the probes at most half of each limit. The rest is for runs and readiness.
pub(super) fn spread(mut probes: Vec<&mut Value>, limits: &Value) {
    probes.retain(|probe| probe["interval"] == DEFAULT_INTERVAL.0);
    let seconds: [u64; 4] = std::array::from_fn(|api| {
        let (key, default) = LIMITS[api];
        let total: u64 = probes.iter().map(|probe| calls(probe)[api]).sum();
        (2 * total).div_ceil(limits[key].as_u64().unwrap_or(default).max(1))
    });
    for probe in probes {
        let needed = calls(probe).into_iter().zip(seconds).filter(|(calls, _)| *calls > 0).map(|(_, seconds)| seconds);
        // In steps, so that one more service does not change the probes of all others.
        if let Some(needed) = needed.max().filter(|needed| *needed > DEFAULT_INTERVAL.1) {
            let factor = needed.div_ceil(DEFAULT_INTERVAL.1).next_power_of_two();
            probe["interval"] = format!("{}s", factor * DEFAULT_INTERVAL.1).into();
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn probes_of_300_services_stay_within_the_limit_of_cloudflare() {
        let mut probes = vec![json!({ "route": { "step": { "cloudflare": {} } }, "interval": "10s" }); 600];
        spread(probes.iter_mut().collect(), &Value::Null);
        assert_eq!(probes[0]["interval"], "320s");
    }

    #[test]
    fn intervals_grow_with_the_number_of_probes_of_one_api() {
        for (count, limits, expected) in
            [(50, json!({}), "10s"), (600, json!({}), "160s"), (600, json!({ "rds": 60, "aws": 60 }), "20s")]
        {
            let mut probes = vec![json!({ "rds": {}, "interval": "10s" }); count];
            probes.push(json!({ "rds": {}, "interval": "1s" }));
            probes.push(json!({ "route": { "step": { "route53": {} } }, "interval": "10s" }));
            spread(probes.iter_mut().collect(), &limits);
            assert_eq!([0, count, count + 1].map(|index| &probes[index]["interval"]), [expected, "1s", "10s"]);
        }
    }
}
