//! `traffic.route53` of a declared service.

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::Verb;
use crate::dns::RouteRecordType;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::part::{Change, Part, PartStep, Site, Stage, route_probe};
use model::HumanDuration;

const DEFAULT_WEIGHT: u32 = 100;

/// Route 53 records that send clients to the active region.
///
/// With `load_balancer`, `target` or `values`, one record is pointed to the active region, as by `route53.upsert_alias`.
/// Without them, each region has a weighted or failover record of its own, named by `set_identifier`, and traffic moves
/// as by `route53.shift`. A service that is active in all regions needs weighted records.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Route53Part {
    /// ID of the hosted zone.
    zone: String,
    /// Name of the record.
    name: String,
    /// Name of the region's Application or Network Load Balancer, for an alias record. It must be in the account of the
    /// zone; otherwise use `target`.
    load_balancer: Option<String>,
    /// DNS name of the region's target, for an alias record.
    target: Option<String>,
    /// ID of the hosted zone of the target. Not needed for load balancers, CloudFront and Global Accelerator.
    target_zone: Option<String>,
    /// Whether Route 53 checks the health of the target (default: as the record has it).
    evaluate_target_health: Option<bool>,
    /// The region's values, for a plain record.
    values: Option<Vec<String>>,
    /// Type of the record: `A` (default), `AAAA` or `CNAME`.
    record: Option<RouteRecordType>,
    /// Whether to change the `A` and the `AAAA` record together (default: false).
    dual_stack: Option<bool>,
    /// TTL of a plain record (default: the TTL that it has).
    ttl: Option<HumanDuration>,
    /// ID of the health check that the record gets (default: the one that it has).
    health_check: Option<String>,
    /// Set identifier of the record.
    set_identifier: Option<String>,
    /// Weight of the region's weighted record while the region serves, from 1 to 255 (default: 100).
    weight: Option<u32>,
    /// Whether the records of the regions are failover records instead of weighted ones (default: false).
    #[serde(default)]
    failover: bool,
    /// Whether to wait until the zone's name servers give the new answer, as `dns.verify` does (default: false). For a
    /// public zone, with `target` or `values`.
    #[serde(default)]
    verify: bool,
    /// Name of the TXT record that stores the epoch (default: the name of the record with the prefix `_failoverd.`).
    sentinel: Option<String>,
    /// Region whose endpoint is used (default: that of the Route 53 control plane).
    region: Option<String>,
}

impl Route53Part {
    /// True if each region has a record of its own.
    fn shifts(&self) -> bool {
        self.load_balancer.is_none() && self.target.is_none() && self.values.is_none() && self.set_identifier.is_some()
    }

    /// Returns the steps that point the record to `region`.
    fn upsert(&self, region: &str) -> Vec<PartStep> {
        let target = self.load_balancer.as_ref().map(|name| format!("{region}:{name}")).or_else(|| self.target.clone());
        let upsert = json!({
            "zone": self.zone, "name": self.name, "record": self.record, "dual_stack": self.dual_stack,
            "set_identifier": self.set_identifier, "health_check": self.health_check,
            "target": target, "target_zone": self.target_zone, "evaluate_target_health": self.evaluate_target_health,
            "values": self.values, "ttl": self.ttl, "sentinel": self.sentinel, "region": self.region,
        });
        let mut steps = vec![PartStep::of("route", Verb::UpsertAlias, upsert)];
        if self.verify && self.load_balancer.is_none() {
            // The answer to one query has one address family.
            let is_queried = |value: &&String| self.dual_stack != Some(true) || !value.contains(':');
            let values = self.values.as_ref().map(|values| values.iter().filter(is_queried).collect::<Vec<_>>());
            let verify = json!({ "name": self.name, "record": self.record, "target": self.target, "values": values });
            steps.push(PartStep::of("resolve", crate::dns::Verb::Verify, verify));
        }
        steps
    }

    fn shift(&self, key: &str, value: Value) -> Vec<PartStep> {
        let shift = json!({ "zone": self.zone, "name": self.name, "sentinel": self.sentinel, "region": self.region, key: value });
        vec![PartStep::of("route", Verb::Shift, shift)]
    }

    /// Returns the set identifier with this percentage of the region's weight, rounded up.
    fn weight_at(&self, percent: u32) -> (String, Value) {
        let weight = self.weight.unwrap_or(DEFAULT_WEIGHT).saturating_mul(percent).div_ceil(100);
        (self.set_identifier.clone().unwrap_or_default(), weight.into())
    }
}

impl Part for Route53Part {
    fn probe(site: &Site<'_, Self>) -> Option<Value> {
        let part = site.settings;
        let mut step = match (part.shifts(), part.failover) {
            (false, _) => part.upsert(site.region),
            (true, true) => part.shift("primary", json!(part.set_identifier)),
            (true, false) => part.shift("weights", Map::from_iter([part.weight_at(100)]).into()),
        }
        .swap_remove(0)
        .table;
        // These do not decide where traffic goes.
        if let Some(Value::Object(upsert)) = step.pointer_mut("/route53/upsert_alias") {
            upsert.retain(|key, _| !["ttl", "health_check", "evaluate_target_health"].contains(&key.as_str()));
        }
        Some(route_probe(&step))
    }

    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        let (from, to) = (change.from.settings, change.to.settings);
        match stage {
            Stage::Route if !to.shifts() => to.upsert(change.to.region),
            Stage::Route if to.failover => to.shift("primary", json!(to.set_identifier)),
            Stage::Route => {
                let weight = |site: &Site<'_, Self>| {
                    site.settings.weight_at(if site.region == change.to.region { 100 } else { 0 })
                };
                to.shift("weights", change.sites.iter().map(weight).collect::<Map<_, _>>().into())
            }
            Stage::Share(percent) if from.shifts() && !from.failover => {
                from.shift("weights", Map::from_iter([from.weight_at(percent)]).into())
            }
            _ => Vec::new(),
        }
    }

    fn check(sites: &[Site<'_, Self>], at: &Path, report: &mut Report<'_>) {
        let any = |test: fn(&Self) -> bool| sites.iter().any(|site| test(site.settings));
        let any_pair = |test: fn(&Self, &Self) -> bool| {
            let mut firsts = sites.iter().enumerate();
            firsts.any(|(index, a)| sites[index + 1..].iter().any(|b| test(a.settings, b.settings)))
        };
        if any(|part| !part.shifts() && part.load_balancer.is_none() && part.target.is_none() && part.values.is_none())
        {
            let fix =
                "add `target = \"lb.{region}.elb.amazonaws.com\"`, or `load_balancer`, `values` or `set_identifier`";
            return report.error("missing_key", at, "`target` is missing: the record has nothing to point to", fix);
        }
        let mut reject = |is_wrong: bool, key: &str, problem: &str, fix: &str| {
            if is_wrong {
                report.error("bad_record", &at.key(key), problem, fix);
            }
        };
        reject(
            any_pair(|a, b| (&a.zone, &a.name) != (&b.zone, &b.name)),
            "name",
            "the regions have different zones or names, so no record would move between them",
            "write the one name that clients use",
        );
        reject(
            any_pair(|a, b| a.shifts() && a.set_identifier == b.set_identifier),
            "set_identifier",
            "two regions have the same record",
            "write the set identifier of each region's record, for example `\"{region}\"`",
        );
        reject(
            any(|part| part.weight.is_some_and(|weight| !(1..=255).contains(&weight))),
            "weight",
            "the weight of a region that serves is from 1 to 255",
            "write such a number, or leave `weight` out",
        );
        reject(
            any(|part| part.weight.is_some() && (!part.shifts() || part.failover)),
            "weight",
            "`weight` is for weighted records only",
            "write `set_identifier` without `target`, `values` and `failover`, or leave `weight` out",
        );
        reject(
            any(|part| part.failover && !part.shifts()),
            "failover",
            "`failover` swaps two existing records",
            "write `set_identifier` without `target` and `values`",
        );
        reject(
            any(|part| part.failover) && sites.len() > 2,
            "failover",
            "a name has only two failover records",
            "use weighted records for more than two regions",
        );
        reject(
            any(|part| {
                part.load_balancer.is_some()
                    && (part.target.is_some() || part.target_zone.is_some() || part.values.is_some())
            }),
            "load_balancer",
            "the record has two targets",
            "leave out `target`, `target_zone` and `values`, or `load_balancer`",
        );
        reject(
            any(|part| part.verify && (part.shifts() || part.load_balancer.is_some())),
            "verify",
            "the expected answer is not known without `target` or `values`",
            "leave `verify` out",
        );
    }
}
