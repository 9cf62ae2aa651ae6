//! Parameters of `route53.shift`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::settings::{RecordScope, validate_name};
use crate::Parameters;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::action::router::moves_traffic;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_exactly_one;
use crate::sdk::config::values::arn::Partition;
use model::{HumanDuration, Touch};

/// `route53.shift` moves traffic between the weighted records of a name, or swaps its failover records. All `A`, `AAAA`
/// and `CNAME` records change in one batch, with the epoch. Done when Route 53 reports the change as `INSYNC`.
///
/// For a gradual shift, use several steps with a `verify.probe` between them.
///
/// A weight is a share of DNS answers, not of requests. Route 53 still answers with a record of weight 0 if all others
/// are unhealthy, and with the secondary if the primary is. So this is not a fence.
/// <https://docs.aws.amazon.com/Route53/latest/DeveloperGuide/health-checks-how-route-53-chooses-records.html>
///
/// Not guaranteed: that clients move before the TTL has passed, or that records can be changed while us-east-1 is down.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Route53Shift {
    /// ID of the hosted zone.
    pub zone: String,
    /// Name of the records.
    pub name: String,
    /// New weights from 0 to 255, by set identifier. Other records keep theirs. Give either this or `primary`.
    #[serde(default)]
    pub weights: BTreeMap<String, u32>,
    /// Set identifier of the failover record that becomes the primary. The other one becomes the secondary.
    pub primary: Option<String>,
    /// Name of the TXT record that stores the epoch, as for `route53.upsert_alias`.
    pub sentinel: Option<String>,
    /// Region whose endpoint is used (default: that of the Route 53 control plane).
    pub region: Option<String>,
}

impl Route53Shift {
    pub(super) fn scope(&self) -> RecordScope<'_> {
        RecordScope {
            zone: &self.zone,
            name: &self.name,
            sentinel: &self.sentinel,
            region: &self.region,
            types: vec!["A", "AAAA", "CNAME"],
        }
    }
}

impl RequiredPermissions for Route53Shift {
    const REGIONAL: bool = false;
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::aws(&["route53:ListResourceRecordSets"], |params| params.scope().zone_arns()),
        Requirement::aws_if(
            &["route53:ChangeResourceRecordSets"],
            |params| params.scope().zone_arns(),
            |params| Some(params.scope().iam_condition()),
        ),
        Requirement::aws(&["route53:GetChange"], |params| params.scope().change_arns()),
    ];
}

impl Parameters for Route53Shift {
    moves_traffic!();
    metadata!(estimate = HumanDuration::secs(60));

    fn region(&self) -> Option<String> {
        Some(self.scope().api_region())
    }

    fn use_partition(&mut self, partition: Partition) {
        self.region.get_or_insert_with(|| partition.route53.region.to_owned());
    }

    fn target(&self) -> String {
        let to = self
            .weights
            .iter()
            .map(|(id, weight)| format!("{id} {weight}"))
            .chain(self.primary.clone())
            .collect::<Vec<_>>();
        format!("Route 53 records {} in zone {} to {}", self.name, self.zone, to.join(", "))
    }

    fn touches(&self) -> Vec<Touch> {
        self.scope().touches()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_name(report, at, &self.scope());
        validate_exactly_one(report, at, &[("weights", !self.weights.is_empty()), ("primary", self.primary.is_some())]);
        for (id, _) in self.weights.iter().filter(|(_, weight)| **weight > 255) {
            report.error("bad_record", &at.key("weights").key(id), "a weight is from 0 to 255", "write a smaller one");
        }
    }
}
