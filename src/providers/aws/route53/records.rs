//! The records of `route53.upsert_alias`: the one that routes traffic, and the TXT record that holds the epoch (the
//! sentinel). This module does no I/O.

use std::time::{Duration, SystemTime};

use aws_sdk_route53::error::BuildError;
use aws_sdk_route53::types::{AliasTarget, Change, ChangeAction, ResourceRecord, ResourceRecordSet, RrType};
use serde::{Deserialize, Serialize};

use super::{Route53UpsertAlias, target_zones};
use crate::dns::RouteRecordType;
use crate::sdk::failure::Failure;
use crate::sdk::traits::ParameterError;
use model::{Epoch, RunId};

/// The default TTL of a new plain record, in seconds.
const DEFAULT_TTL_SECS: i64 = 60;

/// The TTL of the sentinel, in seconds. No client resolves it.
const SENTINEL_TTL_SECS: i64 = 60;

/// A record without its routing policy. `compensate` restores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Route {
    /// The name, in lower case and without the trailing dot.
    pub name: String,
    /// The record type: `A`, `AAAA` or `CNAME`.
    pub record: String,
    /// The record's target.
    pub to: Target,
    /// The ID of the associated health check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health_check: Option<String>,
}

/// The target of a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Target {
    /// An alias to another Route 53 record or an AWS resource.
    Alias {
        /// The target's name, in lower case and without the trailing dot.
        name: String,
        /// The target's hosted zone.
        zone: String,
        /// True if Route 53 evaluates the target's health.
        evaluate_health: bool,
    },
    /// A list of literal values.
    Values {
        /// The TTL, in seconds.
        ttl: i64,
        /// The values, sorted.
        values: Vec<String>,
    },
}

/// Normalizes a name as Route 53 compares it: lower case, without the trailing dot, and with `*` unescaped.
/// <https://docs.aws.amazon.com/Route53/latest/DeveloperGuide/DomainNameFormat.html>
pub(crate) fn normalize_name(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase().replace("\\052", "*")
}

/// True if `name` is `parent` or one of its subdomains.
pub(super) fn is_in_domain(name: &str, parent: &str) -> bool {
    name.strip_suffix(parent).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// Strips the path prefix that the API adds to a zone ID.
pub(crate) fn bare_zone_id(zone: &str) -> &str {
    zone.rsplit('/').next().unwrap_or(zone)
}

impl Route {
    /// Builds the desired record from the parameters.
    ///
    /// # Errors
    /// Fails if they give no target, two targets, or a target that is invalid for the record type.
    pub(crate) fn from_params(params: &Route53UpsertAlias) -> Result<Self, ParameterError> {
        let record = params.record.as_str();
        let non_blank = |text: &Option<String>| text.clone().filter(|text| !text.trim().is_empty());
        let configured_zone = non_blank(&params.target_zone);
        let zone = target_zones::resolve(
            params.target.as_deref().unwrap_or_default(),
            configured_zone.as_deref().map(bare_zone_id),
        );
        let to = match (non_blank(&params.target), zone, params.values.is_empty()) {
            (Some(name), Some(zone), true) => Target::Alias {
                name: normalize_name(&name),
                zone: zone.to_owned(),
                evaluate_health: params.evaluate_target_health && zone != target_zones::CLOUDFRONT,
            },
            (None, None, false) => {
                Target::Values { ttl: ttl_secs(params)?, values: validate_values(params.record, &params.values)? }
            }
            (Some(_), None, true) => {
                return Err(ParameterError::Constraint(
                    "an alias needs `target_zone`, the hosted zone id of its target",
                ));
            }
            (None, Some(_), true) => return Err(ParameterError::Constraint("`target_zone` needs `target`")),
            (None, None, true) => {
                return Err(ParameterError::Constraint(
                    "the record has no target: give `target` and `target_zone`, or `values`",
                ));
            }
            (_, _, false) => return Err(ParameterError::Constraint("`target` and `values` exclude each other")),
        };
        let name = normalize_name(&params.name);
        if name.is_empty() {
            return Err(ParameterError::Constraint("`name` is empty"));
        }
        Ok(Self { name, record: record.into(), to, health_check: params.health_check.clone() })
    }

    /// Converts an existing record set, ignoring its routing policy.
    pub(crate) fn from_record_set(set: &ResourceRecordSet) -> Self {
        let (name, record) = (normalize_name(set.name()), set.r#type().as_str().to_owned());
        let to = match set.alias_target() {
            Some(alias) => Target::Alias {
                name: normalize_name(alias.dns_name()),
                zone: alias.hosted_zone_id().to_owned(),
                evaluate_health: alias.evaluate_target_health(),
            },
            None => {
                let mut values: Vec<String> =
                    set.resource_records().iter().map(|entry| entry.value().to_owned()).collect();
                values.sort();
                Target::Values { ttl: set.ttl().unwrap_or(DEFAULT_TTL_SECS), values }
            }
        };
        Self { name, record, to, health_check: set.health_check_id().map(str::to_owned) }
    }

    /// True if both records are equivalent. `CNAME` values are compared as DNS names.
    pub(crate) fn is_equivalent(&self, other: &Self) -> bool {
        let comparable = |route: &Self| {
            let mut route = route.clone();
            if let Target::Values { values, .. } = &mut route.to {
                values.iter_mut().for_each(|value| *value = normalize_name(value));
                values.sort();
            }
            // The console adds this prefix to the name of a load balancer. It changes nothing for IPv4.
            if let (Target::Alias { name, .. }, "A") = (&mut route.to, route.record.as_str()) {
                *name = name.trim_start_matches("dualstack.").to_owned();
            }
            route
        };
        comparable(self) == comparable(other)
    }

    /// Returns the names or addresses that the record points to.
    pub(crate) fn targets(&self) -> &[String] {
        match &self.to {
            Target::Alias { name, .. } => std::slice::from_ref(name),
            Target::Values { values, .. } => values,
        }
    }

    /// Converts the record to the API's record set.
    ///
    /// # Errors
    /// Fails if the SDK finds a required field missing, which cannot happen.
    pub(crate) fn to_record_set(&self) -> Result<ResourceRecordSet, BuildError> {
        let mut set = ResourceRecordSet::builder()
            .name(&self.name)
            .r#type(RrType::from(self.record.as_str()))
            .set_health_check_id(self.health_check.clone());
        match &self.to {
            Target::Alias { name, zone, evaluate_health } => {
                let alias = AliasTarget::builder()
                    .dns_name(name)
                    .hosted_zone_id(zone)
                    .evaluate_target_health(*evaluate_health)
                    .build()?;
                set = set.alias_target(alias);
            }
            Target::Values { ttl, values } => {
                set = set.ttl(*ttl);
                for value in values {
                    set = set.resource_records(ResourceRecord::builder().value(value).build()?);
                }
            }
        }
        set.build()
    }
}

impl std::fmt::Display for Route {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {} -> ", self.name, self.record)?;
        match &self.to {
            Target::Alias { name, .. } => write!(f, "alias {name}"),
            Target::Values { values, .. } => f.write_str(&values.join(", ")),
        }
    }
}

fn ttl_secs(params: &Route53UpsertAlias) -> Result<i64, ParameterError> {
    let Some(ttl) = params.ttl else { return Ok(DEFAULT_TTL_SECS) };
    let seconds = i64::try_from(ttl.0.as_secs()).unwrap_or(i64::MAX);
    // These are the API's limits.
    if (0..=2_147_483_647).contains(&seconds) {
        Ok(seconds)
    } else {
        Err(ParameterError::Constraint("`ttl` is too long"))
    }
}

/// A value that does not fit the type of its record.
#[derive(Debug, thiserror::Error)]
#[error("`{value}` cannot be the value of such a record")]
struct InvalidRecordValue {
    value: String,
}

fn validate_values(record: RouteRecordType, values: &[String]) -> Result<Vec<String>, ParameterError> {
    let is_valid = |value: &str| match record {
        RouteRecordType::A => value.parse::<std::net::Ipv4Addr>().is_ok(),
        RouteRecordType::Aaaa => value.parse::<std::net::Ipv6Addr>().is_ok(),
        RouteRecordType::Cname => !value.trim().is_empty(),
    };
    if let Some(value) = values.iter().find(|value| !is_valid(value)) {
        return Err(ParameterError::provider(InvalidRecordValue { value: value.clone() }));
    }
    if matches!(record, RouteRecordType::Cname) && values.len() > 1 {
        return Err(ParameterError::Constraint("a CNAME has exactly one value"));
    }
    let mut values = values.to_vec();
    values.sort();
    values.dedup();
    Ok(values)
}

/// An existing sentinel and its epoch. The whole record set is retained, because a DELETE must match it exactly.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Sentinel {
    /// The TXT record set.
    pub set: ResourceRecordSet,
    /// The epoch of the last writer.
    pub epoch: u64,
}

impl Sentinel {
    /// Parses the epoch from a TXT record.
    ///
    /// # Errors
    /// Fails if failoverd did not write the record.
    pub(crate) fn parse(set: &ResourceRecordSet) -> Result<Self, Failure> {
        let epoch = match set.resource_records() {
            [entry] => parse_epoch(entry.value()),
            _ => None,
        };
        let name = normalize_name(set.name());
        epoch.map(|epoch| Self { set: set.clone(), epoch }).ok_or_else(|| {
            Failure::refused(format!("the TXT record {name} is not failoverd's; choose another name with `sentinel`"))
        })
    }
}

/// Formats the value of a sentinel, with the quotes that TXT requires: `"epoch=7 run=RUN-20261101-001"`.
pub(crate) fn sentinel_value(epoch: Epoch, run: Option<&RunId>) -> String {
    // Generated run IDs contain no quotes, but any other ID must not be able to escape the quoting.
    let run: String = run
        .map(RunId::as_str)
        .unwrap_or("none")
        .chars()
        .filter(|c| c.is_ascii_graphic() && !matches!(c, '"' | '\\'))
        .take(100)
        .collect();
    format!("\"epoch={epoch} run={run}\"")
}

/// Returns the sentinel's epoch and run with the time of a check, which readers ignore. The value is new each time, so
/// the batch is a real change, and does not create the very record that it deletes.
pub(crate) fn checked_value(old: Option<&Sentinel>, now: SystemTime) -> String {
    let stored = old.and_then(|old| old.set.resource_records().first());
    let stored = stored.map_or_else(|| sentinel_value(Epoch(0), None), |entry| entry.value().to_owned());
    let words: Vec<&str> = stored.trim().trim_matches('"').split_ascii_whitespace().take(2).collect();
    let millis = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis();
    format!("\"{} checked={millis}\"", words.join(" "))
}

pub(crate) fn parse_epoch(value: &str) -> Option<u64> {
    let inner = value.trim().strip_prefix('"')?.strip_suffix('"')?;
    let mut words = inner.split_ascii_whitespace();
    let epoch = words.next()?.strip_prefix("epoch=")?.parse().ok()?;
    words.next()?.strip_prefix("run=")?;
    Some(epoch)
}

/// Returns the changes that replace the sentinel. Deleting the old one exactly as it was read makes the whole batch a
/// compare-and-swap, which fails after any concurrent write.
///
/// # Errors
/// Fails if the SDK finds a required field missing, which cannot happen.
pub(crate) fn swap_sentinel(name: &str, old: Option<&Sentinel>, value: &str) -> Result<Vec<Change>, BuildError> {
    let new = ResourceRecordSet::builder()
        .name(name)
        .r#type(RrType::Txt)
        .ttl(SENTINEL_TTL_SECS)
        .resource_records(ResourceRecord::builder().value(value).build()?)
        .build()?;
    let mut changes = Vec::new();
    if let Some(old) = old {
        changes.push(build_change(ChangeAction::Delete, old.set.clone())?);
    }
    changes.push(build_change(ChangeAction::Create, new)?);
    Ok(changes)
}

/// Builds one change of a batch.
///
/// # Errors
/// Fails if the SDK finds a required field missing, which cannot happen.
pub(crate) fn build_change(action: ChangeAction, set: ResourceRecordSet) -> Result<Change, BuildError> {
    Change::builder().action(action).resource_record_set(set).build()
}

/// Returns the longest TTL of the records that lead to an address. An alias shows none.
pub(super) fn longest_ttl(sets: &[ResourceRecordSet]) -> Option<Duration> {
    let addresses = sets.iter().filter(|set| ["A", "AAAA", "CNAME"].contains(&set.r#type().as_str()));
    addresses.filter_map(|set| set.ttl).max().map(|seconds| Duration::from_secs(seconds.unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn params(json: serde_json::Value) -> Route53UpsertAlias {
        let mut table = serde_json::json!({ "zone": "Z1", "name": "API.shop.example." });
        table.as_object_mut().expect("a table").extend(json.as_object().expect("a table").clone());
        serde_json::from_value(table).expect("parameters")
    }

    #[test]
    fn rejects_missing_or_conflicting_targets() {
        for json in [
            serde_json::json!({}),
            serde_json::json!({ "values": [] }),
            serde_json::json!({ "target": "", "target_zone": "" }),
            serde_json::json!({ "target": "lb.example" }),
            serde_json::json!({ "target_zone": "Z2" }),
            serde_json::json!({ "target": "lb.example", "target_zone": "Z2", "values": ["10.0.0.1"] }),
            serde_json::json!({ "values": ["lb.example"] }),
            serde_json::json!({ "values": ["::1"] }),
            serde_json::json!({ "record": "CNAME", "values": ["a.example", "b.example"] }),
            serde_json::json!({ "record": "CNAME", "values": [" "] }),
        ] {
            assert!(Route::from_params(&params(json.clone())).is_err(), "{json}");
        }
    }

    #[test]
    fn record_round_trips_through_api_and_json() {
        for json in [
            serde_json::json!({ "target": "LB.example.", "target_zone": "/hostedzone/Z2", "evaluate_target_health": true }),
            serde_json::json!({ "values": ["10.0.0.2", "10.0.0.1"], "ttl": "30s" }),
            serde_json::json!({ "record": "CNAME", "values": ["backup.example"] }),
        ] {
            let desired = Route::from_params(&params(json)).expect("wanted");
            let converted = Route::from_record_set(&desired.to_record_set().expect("complete"));
            assert!(converted.is_equivalent(&desired), "{converted} is not {desired}");
            let decoded: Route = serde_json::from_value(serde_json::to_value(&desired).expect("JSON")).expect("back");
            assert_eq!(decoded, desired);
        }
    }

    #[test]
    fn names_are_normalized_like_route_53() {
        assert_eq!(normalize_name("\\052.Shop.Example."), "*.shop.example");
        assert_eq!(bare_zone_id("/hostedzone/Z1"), "Z1");
        let cname = |value: &str| {
            Route::from_params(&params(serde_json::json!({ "record": "CNAME", "values": [value] }))).expect("wanted")
        };
        assert!(cname("Backup.example.").is_equivalent(&cname("backup.example")));
        assert!(!cname("backup.example").is_equivalent(&cname("primary.example")));
    }

    #[test]
    fn foreign_sentinel_is_rejected() {
        let value = sentinel_value(Epoch(7), Some(&"RUN-20261101-001".into()));
        assert_eq!(value, "\"epoch=7 run=RUN-20261101-001\"");
        assert_eq!(parse_epoch(&value), Some(7));
        assert_eq!(parse_epoch(&sentinel_value(Epoch(7), Some(&"a\" \"b\\".into()))), Some(7));
        for foreign in ["v=spf1 -all", "\"v=spf1 -all\"", "\"epoch=x run=y\"", "\"epoch=7\"", "epoch=7 run=y", "\"", ""]
        {
            assert_eq!(parse_epoch(foreign), None, "{foreign}");
        }
    }

    #[test]
    fn swap_deletes_old_sentinel_and_creates_new() {
        let first = swap_sentinel("_failoverd.a.example", None, &sentinel_value(Epoch(1), None)).expect("changes");
        assert_eq!(first.len(), 1);
        let set = first[0].resource_record_set().expect("a record").clone();
        let old = Sentinel::parse(&set).expect("ours");
        assert_eq!(old.epoch, 1);
        let second =
            swap_sentinel("_failoverd.a.example", Some(&old), &sentinel_value(Epoch(2), None)).expect("changes");
        assert_eq!(second[0].action(), &ChangeAction::Delete);
        assert_eq!(second[0].resource_record_set(), Some(&set));
        assert_eq!(second[1].action(), &ChangeAction::Create);
    }
}
