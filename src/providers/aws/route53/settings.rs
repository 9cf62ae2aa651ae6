//! Parameters of `route53.upsert_alias`, and the parts shared with `route53.shift`.

use std::net::{Ipv4Addr, Ipv6Addr};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::target_zones;
use crate::Parameters;
use crate::dns::RouteRecordType;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::action::router::moves_traffic;
use crate::sdk::action::touches::record;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_aws_region, validate_nonzero};
use crate::sdk::config::values::arn::{Arn, Partition};
use model::{HumanDuration, Touch, UNRESOLVED};

/// `route53.upsert_alias` creates or changes an alias record or a plain record. Done when the record has the new target
/// and Route 53 reports the change as `INSYNC`. An `A` and an `AAAA` alias that have the same target move together.
///
/// A TXT record next to it stores the epoch. It is deleted and created in the same all-or-nothing change batch, so that
/// a batch with an older epoch is refused. Steps that wait for the rate limit share one batch for each zone. A change
/// that Route 53 loses in an accelerated recovery is sent again.
///
/// `INSYNC` does not mean that clients have moved: resolvers keep the old answer for its TTL, and open connections stay.
/// AWS does not guarantee that records can be changed while us-east-1 is down.
/// <https://docs.aws.amazon.com/Route53/latest/APIReference/API_ChangeResourceRecordSets.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Route53UpsertAlias {
    /// ID of the hosted zone.
    pub zone: String,
    /// Name of the record.
    pub name: String,
    /// Type of the record: `A` (default), `AAAA` or `CNAME`.
    #[serde(default)]
    pub record: RouteRecordType,
    /// Whether to change the `A` and the `AAAA` record together (default: false). `values` then has addresses of both.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dual_stack: bool,
    /// Set identifier of an existing weighted, latency, failover or other non-simple record. It keeps its routing policy
    /// and its health check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub set_identifier: Option<String>,
    /// ID of the health check that the record gets (default: the one that it has).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health_check: Option<String>,
    /// Target of an alias record: a DNS name, or `REGION:NAME` for an Application or Network Load Balancer in the same
    /// account. For a plain record, use `values`.
    pub target: Option<String>,
    /// ID of the hosted zone of the target, for an alias record. Not needed for load balancers, CloudFront and Global
    /// Accelerator.
    pub target_zone: Option<String>,
    /// Whether Route 53 checks the health of the target, for an alias record (default: false, which keeps the
    /// setting of an existing alias).
    #[serde(default)]
    pub evaluate_target_health: bool,
    /// Values of the record, for a plain record. For an alias record, use `target`.
    #[serde(default)]
    pub values: Vec<String>,
    /// TTL of the record, for a plain record (default: the TTL that it has, or 60s for a new one).
    pub ttl: Option<HumanDuration>,
    /// Name of the TXT record that stores the epoch (default: the name of the record with the prefix `_failoverd.`).
    /// With `""`, no epoch is stored, and a daemon with an older epoch can change the record back.
    pub sentinel: Option<String>,
    /// Region whose endpoint and credentials are used. The default is the region of the Route 53 control plane:
    /// `us-east-1`, or, if all `[regions]` are in GovCloud or China, `us-gov-west-1` or `cn-northwest-1`.
    pub region: Option<String>,
}

/// The region of the Route 53 control plane.
pub const ROUTE53_REGION: &str = "us-east-1";

/// The records of one name that a step changes.
pub(super) struct RecordScope<'p> {
    pub zone: &'p str,
    pub name: &'p String,
    pub sentinel: &'p Option<String>,
    pub region: &'p Option<String>,
    pub types: Vec<&'static str>,
}

/// A load balancer by the name that its owner gave it.
#[derive(Clone, Debug, derive_more::Display)]
#[display("load balancer {} in {}", self.name, self.region)]
pub(super) struct LoadBalancer {
    pub region: String,
    pub name: String,
}

impl Route53UpsertAlias {
    /// Returns the load balancer if `target` is `REGION:NAME`.
    pub(super) fn load_balancer(&self) -> Option<LoadBalancer> {
        let (region, name) = self.target.as_deref()?.split_once(':')?;
        Some(LoadBalancer { region: region.to_owned(), name: name.to_owned() })
    }

    pub(super) fn scope(&self) -> RecordScope<'_> {
        let types = if self.dual_stack { vec!["A", "AAAA"] } else { vec![self.record.as_str()] };
        RecordScope { zone: &self.zone, name: &self.name, sentinel: &self.sentinel, region: &self.region, types }
    }

    /// Like [`Self::scope`], with the alias for the other IP version, which moves too if it has the same target.
    fn changed_records(&self) -> RecordScope<'_> {
        let may_have_twin = self.target.is_some() && self.record != RouteRecordType::Cname;
        if may_have_twin { RecordScope { types: vec!["A", "AAAA"], ..self.scope() } } else { self.scope() }
    }

    /// Splits a dual-stack step into one set of parameters per record.
    pub(super) fn per_record(&self) -> Vec<Self> {
        let for_record = |record, is_v6| {
            let values = self.values.iter().filter(|value| value.contains(':') == is_v6).cloned().collect();
            Self { record, values, dual_stack: false, ..self.clone() }
        };
        if self.dual_stack {
            vec![for_record(RouteRecordType::A, false), for_record(RouteRecordType::Aaaa, true)]
        } else {
            vec![self.clone()]
        }
    }
}

impl RecordScope<'_> {
    pub(super) fn change_arns(&self) -> Vec<Arn> {
        vec![Arn::unique("route53", &self.api_region(), "change/*")]
    }

    pub(super) fn touches(&self) -> Vec<Touch> {
        vec![record("route53", self.zone_id(), self.name)]
    }

    pub(super) fn api_region(&self) -> String {
        self.region.clone().unwrap_or_else(|| ROUTE53_REGION.into())
    }

    pub(super) fn zone_id(&self) -> &str {
        self.zone.rsplit('/').next().unwrap_or_default()
    }

    pub(super) fn zone_arns(&self) -> Vec<Arn> {
        vec![Arn::unique("route53", &self.api_region(), &format!("hostedzone/{}", self.zone_id()))]
    }

    /// Returns the IAM condition that limits changes to this name and its sentinel.
    /// <https://docs.aws.amazon.com/Route53/latest/DeveloperGuide/specifying-rrset-conditions.html>
    pub(super) fn iam_condition(&self) -> Value {
        let sentinel = self.sentinel.clone().unwrap_or_else(|| format!("_failoverd.{}", self.name));
        let names: Vec<String> = [self.name, &sentinel]
            .into_iter()
            .filter(|name| !name.is_empty())
            .map(|name| iam_record_name(name))
            .collect();
        let mut types = self.types.clone();
        if !sentinel.is_empty() {
            types.push("TXT");
        }
        types.sort_unstable();
        let operator =
            if self.name.contains(UNRESOLVED) || sentinel.contains(UNRESOLVED) { "StringLike" } else { "StringEquals" };
        let mut condition = json!({ "ForAllValues:StringEquals": {
            "route53:ChangeResourceRecordSetsRecordTypes": types,
            // The record is upserted, and deleted by an undo if it did not exist before. The sentinel is deleted as it
            // was read, and created again.
            "route53:ChangeResourceRecordSetsActions": ["CREATE", "DELETE", "UPSERT"],
        } });
        condition[format!("ForAllValues:{operator}")]["route53:ChangeResourceRecordSetsNormalizedRecordNames"] =
            json!(names);
        condition
    }
}

impl RequiredPermissions for Route53UpsertAlias {
    const REGIONAL: bool = false;
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["route53:ListResourceRecordSets"], |params| params.scope().zone_arns()),
        Requirement::aws_if(
            &["route53:ChangeResourceRecordSets"],
            |params| params.scope().zone_arns(),
            |params| Some(params.changed_records().iam_condition()),
        ),
        Requirement::aws(&["route53:GetChange"], |params| params.scope().change_arns()),
        Requirement::aws_everywhere_if(&["elasticloadbalancing:DescribeLoadBalancers"], |params: &Self| {
            params.load_balancer().is_some()
        })
        .optional("for a load balancer by name; a run can use the address that was last read"),
    ];
}

impl Parameters for Route53UpsertAlias {
    moves_traffic!();
    metadata!(measures = true);

    fn region(&self) -> Option<String> {
        Some(self.region.clone().unwrap_or_else(|| ROUTE53_REGION.into()))
    }

    fn use_partition(&mut self, partition: Partition) {
        if self.region.is_none() && partition.route53.region != ROUTE53_REGION {
            self.region = Some(partition.route53.region.to_owned());
        }
    }

    fn target(&self) -> String {
        let to = self.target.clone().unwrap_or_else(|| self.values.join(", "));
        let set = self.set_identifier.as_ref().map(|set| format!(" ({set})")).unwrap_or_default();
        format!("Route 53 record {}{set} in zone {} to {to}", self.name, self.zone)
    }

    fn touches(&self) -> Vec<Touch> {
        self.scope().touches()
    }

    fn estimate(&self) -> HumanDuration {
        // Route 53: changes "generally propagate within 60 seconds".
        HumanDuration::secs(60)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_upsert(report, at, self);
    }
}

fn validate_upsert(report: &mut Report<'_>, at: &Path, alias: &Route53UpsertAlias) {
    validate_name(report, at, &alias.scope());
    let lacks_address_family =
        !alias.values.is_empty() && alias.per_record().iter().any(|record| record.values.is_empty());
    if alias.dual_stack && (alias.record != RouteRecordType::A || lacks_address_family) {
        report.error(
            "bad_record",
            &at.key("dual_stack"),
            "this changes an A and an AAAA record",
            "leave `record` out; `values` needs an IPv4 and an IPv6 address",
        );
    }
    match (&alias.target, alias.values.is_empty()) {
        (Some(_), false) => report.error(
            "not_exactly_one",
            &at.key("values"),
            "`target` makes an alias and `values` a plain record, and both are set",
            "leave one of them out",
        ),
        (None, true) => report.error(
            "not_exactly_one",
            at,
            "the record has no target",
            "add `target` and `target_zone` for an alias, or `values` for a plain record",
        ),
        (Some(_), true) => validate_alias_record(report, at, alias),
        (None, false) => validate_plain_record(report, at, alias),
    }
}

pub(super) fn validate_name(report: &mut Report<'_>, at: &Path, alias: &RecordScope<'_>) {
    let zone = alias.zone.trim_start_matches("/hostedzone/");
    if zone.is_empty() || !zone.chars().all(|c| c.is_ascii_alphanumeric()) {
        report.error(
            "bad_zone",
            &at.key("zone"),
            format!("{:?} is not the id of a hosted zone", alias.zone),
            "write its id, for example `Z2FDTNDATAQYW2` (`aws route53 list-hosted-zones`)",
        );
    }
    if !alias.name.trim_end_matches('.').contains('.') || alias.name.contains(['/', ':', ' ']) {
        report.error(
            "bad_name",
            &at.key("name"),
            format!("{:?} is not a record's whole name", alias.name),
            "write it whole, for example `api.example.com`",
        );
    }
    if let Some(region) = &alias.region {
        validate_aws_region(report, &at.key("region"), region);
    }
    if alias.sentinel.as_deref() == Some("") {
        report.warn(
            "no_sentinel",
            &at.key("sentinel"),
            "without a sentinel, a daemon of an older epoch could still move this record back",
            "leave `sentinel` out",
        );
    }
}

fn validate_alias_record(report: &mut Report<'_>, at: &Path, alias: &Route53UpsertAlias) {
    let target = alias.target.as_deref().unwrap_or_default();
    let known_zone = target_zones::infer(target);
    if let Some((known_zone, configured)) =
        known_zone.zip(alias.target_zone.as_ref()).filter(|(known_zone, configured)| !configured.ends_with(known_zone))
    {
        let problem =
            format!("{target} is in the zone {known_zone}, and Route 53 refuses an alias to it in {configured}");
        report.warn("bad_zone", &at.key("target_zone"), problem, "leave `target_zone` out");
    }
    if let Some(balancer) = alias.load_balancer() {
        validate_load_balancer(report, &at.key("target"), &balancer);
    } else if alias.target_zone.is_none() && known_zone.is_none() {
        report.error(
            "missing_key",
            &at.key("target"),
            "an alias needs `target_zone`, the hosted zone id of its target",
            "add it; for a load balancer: `aws elbv2 describe-load-balancers` says `CanonicalHostedZoneId`",
        );
    }

    if alias.evaluate_target_health && known_zone == Some(target_zones::CLOUDFRONT) {
        // <https://docs.aws.amazon.com/Route53/latest/APIReference/API_AliasTarget.html>
        let problem = "Route 53 refuses it for an alias to a CloudFront distribution, so it is not sent";
        report.warn("bad_record", &at.key("evaluate_target_health"), problem, "leave it out");
    }
    if alias.record == RouteRecordType::Cname {
        report.error(
            "bad_record",
            &at.key("record"),
            "an alias has the type of its target",
            "write `A` or `AAAA`, or `values` in place of `target`",
        );
    }
    if alias.ttl.is_some() {
        report.error("bad_record", &at.key("ttl"), "an alias has the TTL of its target", "leave `ttl` out");
    }
}

fn validate_load_balancer(report: &mut Report<'_>, at: &Path, LoadBalancer { region, name }: &LoadBalancer) {
    validate_aws_region(report, at, region);
    if !(1..=32).contains(&name.len()) || !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
        report.error(
            "bad_name",
            at,
            format!("{name:?} is not the name of a load balancer"),
            "write the name that it was created with, not its ARN or DNS name: at most 32 letters, digits and `-`",
        );
    }
}

fn validate_plain_record(report: &mut Report<'_>, at: &Path, alias: &Route53UpsertAlias) {
    for (key, is_set) in
        [("target_zone", alias.target_zone.is_some()), ("evaluate_target_health", alias.evaluate_target_health)]
    {
        if is_set {
            report.error("bad_record", &at.key(key), format!("`{key}` is for an alias only"), "leave it out");
        }
    }
    let values = at.key("values");
    for (index, value) in alias.values.iter().enumerate() {
        let (is_valid, expected) = match alias.record {
            _ if alias.dual_stack => (value.parse::<std::net::IpAddr>().is_ok(), "an IP address"),
            RouteRecordType::A => (value.parse::<Ipv4Addr>().is_ok(), "an IPv4 address"),
            RouteRecordType::Aaaa => (value.parse::<Ipv6Addr>().is_ok(), "an IPv6 address"),
            RouteRecordType::Cname => (!value.is_empty() && !value.contains(['/', ':', ' ']), "a name"),
        };
        if !is_valid {
            let fix = if alias.record == RouteRecordType::Cname || value.parse::<std::net::IpAddr>().is_ok() {
                format!("write {expected}")
            } else {
                format!("write {expected}, or `record = \"CNAME\"`")
            };
            report.error("bad_record", &values.index(index), format!("`{value}` is not {expected}"), fix);
        }
    }
    if alias.record == RouteRecordType::Cname && alias.values.len() > 1 {
        report.error("bad_record", &values.index(1), "a CNAME points to exactly one name", "leave the others out");
    }
    validate_nonzero(report, &at.key("ttl"), alias.ttl);
    if alias.ttl.is_some_and(|ttl| ttl > HumanDuration::secs(300)) {
        report.warn(
            "long_ttl",
            &at.key("ttl"),
            "clients keep using the old address for this long after a failover",
            "write 60s or less",
        );
    }
}

/// Normalizes a record name for IAM condition keys: lower case, no trailing dot, and octal escapes for characters other
/// than `a-z`, `0-9`, `-`, `_` and `.`.
pub fn iam_record_name(name: &str) -> String {
    let encode = |part: &str| -> String {
        let escape = |byte| match byte {
            b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' => char::from(byte).to_string(),
            other => format!("\\{other:03o}"),
        };
        part.to_ascii_lowercase().bytes().map(escape).collect()
    };
    // Parts that are not known yet become wildcards.
    name.trim_end_matches('.').split(UNRESOLVED).map(encode).collect::<Vec<_>>().join("*")
}
