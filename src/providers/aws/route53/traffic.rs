//! The `route` probe of Route 53 records.

use std::sync::Arc;
use std::time::Instant;

use aws_sdk_route53::types::{ResourceRecordSet, ResourceRecordSetFailover};

use super::load_balancer::LoadBalancerAlias;
use super::record_action::RecordAction;
use super::records::{Route, longest_ttl};
use super::upsert_alias::Upsert;
use super::{Route53Shift, Route53UpsertAlias};
use crate::sdk::action::router::Rewrite;
use crate::sdk::clients::Clients;
use crate::sdk::failure::Failure;
use crate::sdk::probe::traffic::{ReadTraffic, Traffic, points_to};
use crate::sdk::traits::ParameterError;

/// Reads whether the records of a name send traffic to one destination.
pub(crate) struct RecordReader {
    records: RecordAction,
    destination: Destination,
}

/// The way in which a step names its destination.
enum Destination {
    Targets(Route53UpsertAlias),
    LoadBalancer(LoadBalancerAlias),
    SetIdentifiers(Route53Shift),
}

impl RecordReader {
    pub(crate) fn for_upsert(params: Route53UpsertAlias, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        if let Some(balancer) = params.load_balancer() {
            let alias = LoadBalancerAlias { params, balancer, clients };
            return Ok(Self { records: alias.read_only_action(), destination: Destination::LoadBalancer(alias) });
        }
        let records = RecordAction::new(&params.scope(), Upsert::new(&params)?, clients);
        Ok(Self { records, destination: Destination::Targets(params) })
    }

    pub(crate) fn for_shift(params: Route53Shift, clients: Arc<Clients>) -> Self {
        let records = RecordAction::new(&params.scope(), params.clone(), clients);
        Self { records, destination: Destination::SetIdentifiers(params) }
    }

    /// Returns `None` without a sentinel, because failoverd owns no other record that it could write for nothing.
    pub(super) fn into_rewrite(self) -> Option<Box<dyn Rewrite>> {
        Some(Box::new(self.records.into_sentinel_rewrite()?))
    }
}

impl ReadTraffic for RecordReader {
    const SHARES_READS: bool = true;

    async fn read_traffic(&self, deadline: Instant) -> Result<Traffic, Failure> {
        let (mut sets, epoch) = self.records.fetch_with_epoch(deadline).await?;
        sets.retain(|set| ["A", "AAAA", "CNAME"].contains(&set.r#type().as_str()));
        let (is_routed, targets) = match &self.destination {
            Destination::Targets(params) => {
                let own: Vec<String> = params.values.iter().chain(&params.target).cloned().collect();
                let current = current_targets(params, &sets);
                (points_to(&current, &own, deadline).await?, current)
            }
            Destination::LoadBalancer(alias) => {
                let current = current_targets(&alias.params, &sets);
                (alias.is_among(&current, deadline).await?, current)
            }
            Destination::SetIdentifiers(params) => (has_share(params, &sets)?, Vec::new()),
        };
        Ok(Traffic { is_routed, epoch, targets, ttl: longest_ttl(&sets) })
    }
}

/// True if Route 53 answers with `set` while all records are healthy. If all weights are 0, it answers with each.
fn is_served(set: &ResourceRecordSet, all: &[ResourceRecordSet]) -> bool {
    let is_reserve =
        |set: &ResourceRecordSet| set.weight == Some(0) || set.failover == Some(ResourceRecordSetFailover::Secondary);
    !is_reserve(set) || all.iter().filter(|other| other.r#type() == set.r#type()).all(is_reserve)
}

/// Returns the targets of the step's records, or of those that have taken their place.
fn current_targets(params: &Route53UpsertAlias, sets: &[ResourceRecordSet]) -> Vec<String> {
    let types = params.scope().types;
    let mut targets = Vec::new();
    for set in sets {
        let kind = set.r#type().as_str();
        let has_type = types.contains(&kind) || kind == "CNAME" || types == ["CNAME"];
        let is_selected = match (&params.set_identifier, &set.set_identifier) {
            (Some(own), Some(listed)) => own == listed,
            _ => is_served(set, sets),
        };
        if has_type && is_selected {
            targets.extend_from_slice(Route::from_record_set(set).targets());
        }
    }
    targets
}

/// True if the target of a record to which the step gives traffic is served, under any set identifier.
fn has_share(params: &Route53Shift, sets: &[ResourceRecordSet]) -> Result<bool, Failure> {
    let served: Vec<Route> = sets.iter().filter(|set| is_served(set, sets)).map(Route::from_record_set).collect();
    let gets_traffic = |id: &String| {
        let own = sets.iter().filter(|set| set.set_identifier.as_ref() == Some(id));
        let targets: Vec<String> = own.flat_map(|set| Route::from_record_set(set).targets().to_vec()).collect();
        if targets.is_empty() {
            return Err(Failure::refused(format!("{} has no record with the set identifier {id}", params.name)));
        }
        Ok(served.iter().flat_map(Route::targets).any(|target| targets.contains(target)))
    };
    let opened = params.weights.iter().filter(|(_, weight)| **weight > 0).map(|(id, _)| id).chain(&params.primary);
    let opened: Vec<bool> = opened.map(gets_traffic).collect::<Result<_, _>>()?;
    if !opened.is_empty() {
        return Ok(opened.contains(&true));
    }
    // A step that only drains records has no destination but "elsewhere".
    let drained: Vec<bool> = params.weights.keys().map(gets_traffic).collect::<Result<_, _>>()?;
    Ok(!drained.contains(&true))
}
