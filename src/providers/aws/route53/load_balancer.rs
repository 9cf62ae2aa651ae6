//! `route53.upsert_alias` to a load balancer that is given by its name, since AWS generates its DNS name.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_route53::types::ResourceRecordSet;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Route53UpsertAlias;
use super::record_action::{Changes, DesiredRecords, RecordAction, RecordDiff};
use super::records::{Route, normalize_name};
use super::settings::LoadBalancer;
use super::upsert_alias::Upsert;
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::client::read_request::ReadRequest;
use crate::aws::client::signed::items;
use crate::dns::RouteRecordType;
use crate::sdk::action::last_known;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::probe::traffic::{is_address, points_to};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionResult, ReadyContext, TryAction};
use model::{Applied, Finding, Observed, Verified};

/// The time that a run waits for Elastic Load Balancing before it uses the address that was last read.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

/// The target of an alias to a load balancer.
#[derive(Clone, Serialize, Deserialize)]
struct Address {
    dns_name: String,
    zone: String,
    is_application: bool,
}

/// Looks a load balancer up, and points a record to it.
pub(super) struct LoadBalancerAlias {
    pub params: Route53UpsertAlias,
    pub balancer: LoadBalancer,
    pub clients: Arc<Clients>,
}

impl LoadBalancerAlias {
    fn address_name(&self) -> String {
        format!("address of the {}", self.balancer)
    }

    /// <https://docs.aws.amazon.com/elasticloadbalancing/latest/APIReference/API_DescribeLoadBalancers.html>
    async fn fetch_address(&self, deadline: Instant) -> Result<Address, Failure> {
        let LoadBalancer { region, name } = &self.balancer;
        let in_context = |failure: Failure| Failure::new(failure.kind, format!("the {}: {failure}", self.balancer));
        let reply = ReadRequest::describe_load_balancer(name).fetch(&self.clients, region, deadline).await;
        let reply = reply.map_err(in_context)?.value;
        if let [listed] = items(&reply["DescribeLoadBalancersResult"]["LoadBalancers"]["member"])
            && let (Some(dns_name), Some(zone)) = (listed["DNSName"].as_str(), listed["CanonicalHostedZoneId"].as_str())
        {
            let is_application = listed["Type"] == "application";
            return Ok(Address { dns_name: dns_name.to_owned(), zone: zone.to_owned(), is_application });
        }
        Err(in_context(Failure::unknown("DescribeLoadBalancers: the answer does not have exactly one address")))
    }

    /// Returns the current address, or the last known one if it cannot be read. A load balancer that no longer exists
    /// is an error.
    async fn resolve(&self, context: &ActionContext) -> Result<Address, Failure> {
        let Some(stored) = last_known::load(&self.clients, &self.address_name()).await else {
            return self.fetch_address(call_deadline(context, PHASE_TIMEOUT)).await;
        };
        match self.fetch_address(call_deadline(context, REFRESH_TIMEOUT)).await {
            Err(failure) if failure.kind != FailureKind::Missing => Ok(stored),
            fetched => fetched,
        }
    }

    /// Returns an action that reads the records without looking the load balancer up.
    pub(super) fn read_only_action(&self) -> RecordAction {
        let scope = self.params.scope();
        let pattern = GeneratedName {
            balancer: self.balancer.clone(),
            types: scope.types.clone(),
            set_identifier: self.params.set_identifier.clone(),
        };
        RecordAction::new(&scope, pattern, Arc::clone(&self.clients))
    }

    /// True if one of the targets is the load balancer. Its region may be lost, so it is asked only if there are
    /// addresses to compare with.
    pub(super) async fn is_among(&self, targets: &[String], deadline: Instant) -> Result<bool, Failure> {
        let mut names: Vec<String> =
            targets.iter().filter(|target| is_generated_for(&self.balancer, target)).cloned().collect();
        if names.is_empty() && targets.iter().any(|target| is_address(target)) {
            let address: Address = match last_known::load(&self.clients, &self.address_name()).await {
                Some(stored) => stored,
                None => self.fetch_address(deadline).await?,
            };
            names.push(address.dns_name);
        }
        points_to(targets, &names, deadline).await
    }

    fn action_for(&self, address: Address) -> Result<RecordAction, Failure> {
        let has_ipv6 = self.params.dual_stack || self.params.record == RouteRecordType::Aaaa;
        let prefix = if has_ipv6 && address.is_application { "dualstack." } else { "" };
        let target = Some(format!("{prefix}{}", address.dns_name));
        let params = Route53UpsertAlias { target, target_zone: Some(address.zone), ..self.params.clone() };
        let upsert = Upsert::new(&params).map_err(|error| Failure::refused(error.to_string()))?;
        Ok(RecordAction::new(&params.scope(), upsert, Arc::clone(&self.clients)))
    }

    /// Returns the action of this step. It keeps its first address, so that all phases mean the same target.
    async fn action(&self, context: &ActionContext) -> Result<RecordAction, Failure> {
        let run = context.run.as_ref().map_or("", |run| run.as_str());
        let key = format!("{} in {run} {}", self.address_name(), context.step);
        if let Some(address) = self.clients.last_change(&key).and_then(|text| serde_json::from_str(&text).ok()) {
            return self.action_for(address);
        }
        let address = self.resolve(context).await?;
        self.clients.remember_change(&key, &serde_json::json!(address).to_string());
        self.action_for(address)
    }
}

impl TryAction for LoadBalancerAlias {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.params.scope().api_region(), aws_sdk_route53::Client::new).await;
    }

    async fn try_measure(&self) -> ActionResult<()> {
        let address = self.fetch_address(Instant::now() + PHASE_TIMEOUT).await?;
        Ok(last_known::store(&self.clients, &self.address_name(), address).await?)
    }

    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let address = self.fetch_address(call_deadline(&context.context, PHASE_TIMEOUT)).await;
        let action = address.and_then(|address| self.action_for(address));
        action.map_err(|failure| finding_from_failure(&self.balancer.to_string(), failure))?.try_ready(context).await
    }

    /// Outside a run it asks only Route 53, so that it has an answer for a lost region too.
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        if context.run.is_some() {
            return self.action(context).await?.try_observe(context).await;
        }
        self.read_only_action().try_observe(context).await
    }

    async fn try_apply(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        self.action(context).await?.try_apply(context, before).await
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        self.action(context).await?.try_verify(context).await
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        self.action(context).await?.try_compensate(context, before).await
    }

    fn is_paced(&self) -> bool {
        true
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}

/// Records that point to any DNS name that AWS generates for the load balancer. They can be observed, not written.
struct GeneratedName {
    balancer: LoadBalancer,
    types: Vec<&'static str>,
    set_identifier: Option<String>,
}

/// True for `[dualstack.][internal-]NAME-ID.REGION.elb.…` and `NAME-ID.elb.REGION.…`. An ID has no hyphen.
fn is_generated_for(balancer: &LoadBalancer, dns_name: &str) -> bool {
    let dns_name = normalize_name(dns_name);
    let labels: Vec<&str> = dns_name.trim_start_matches("dualstack.").split('.').collect();
    let ([host, region, "elb", "amazonaws", ..] | [host, "elb", region, "amazonaws", ..]) = labels[..] else {
        return false;
    };
    let name = host.trim_start_matches("internal-").rsplit_once('-').unwrap_or_default().0;
    region == balancer.region && name.eq_ignore_ascii_case(&balancer.name)
}

impl DesiredRecords for GeneratedName {
    fn label(&self) -> String {
        self.types.iter().copied().chain(self.set_identifier.as_deref()).collect::<Vec<_>>().join(" ")
    }

    fn compare(&self, existing: &[ResourceRecordSet]) -> Result<RecordDiff, Failure> {
        let (mut is_met, mut descriptions) = (true, Vec::new());
        for record in &self.types {
            let is_meant = |set: &&ResourceRecordSet| {
                set.r#type().as_str() == *record && set.set_identifier == self.set_identifier
            };
            let set = existing.iter().find(is_meant);
            let alias = set.and_then(ResourceRecordSet::alias_target);
            is_met &= alias.is_some_and(|alias| is_generated_for(&self.balancer, alias.dns_name()));
            let describe = |set| Route::from_record_set(set).to_string();
            descriptions.push(set.map_or_else(|| format!("there is no such {record} record"), describe));
        }
        Ok(RecordDiff { is_met, current: descriptions.join("; "), ..RecordDiff::default() })
    }

    fn undo_changes(&self, _existing: &[ResourceRecordSet], _before: &Value) -> Result<Changes, Failure> {
        Ok(Changes::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_name_belongs_to_one_load_balancer_of_one_region() {
        let balancer = LoadBalancer { region: "eu-west-1".into(), name: "Shop".into() };
        for (dns_name, is_match) in [
            ("shop-1234567890.eu-west-1.elb.amazonaws.com.", true),
            ("dualstack.internal-Shop-12.eu-west-1.elb.amazonaws.com", true),
            ("shop-0123abcd.elb.eu-west-1.amazonaws.com", true),
            ("shop-admin-12.eu-west-1.elb.amazonaws.com", false),
            ("shop-12.eu-west-2.elb.amazonaws.com", false),
            ("shop-12.eu-west-1.example.com", false),
        ] {
            assert_eq!(is_generated_for(&balancer, dns_name), is_match, "{dns_name}");
        }
    }
}
