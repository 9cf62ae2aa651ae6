//! What a promotion needs to know of the replica's primary: its backup retention, and what the replica lacks.

use std::time::{Duration, Instant};

use aws_sdk_rds::types::DbInstance;

use crate::aws::PHASE_TIMEOUT;
use crate::aws::rds::api::fetch_instance;
use crate::aws::rds::dependents::{ProxyTarget, fetch_proxy_targets, proxies_of};
use crate::aws::rds::differences::{iam_login_id, weaknesses};
use crate::aws::rds::parameters::{describe, impact_of};
use crate::aws::rds::settings::rejoin::{RETIRED, derived_name};
use crate::aws::rds::tags::backup_retention;
use crate::sdk::action::last_known;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::values::arn::region_from_arn;
use crate::sdk::readiness::description::Comparison;
use crate::sdk::readiness::{NOT_COMPARED, acceptable_finding};
use crate::sdk::traits::ActionContext;
use model::{Aspect, Finding};

/// The time that a promotion waits for a primary that was never read, and whose region may be lost.
const FALLBACK_READ_TIMEOUT: Duration = Duration::from_secs(2);
/// The time that a readiness check spends on the comparison, so that a silent region leaves time for the rest.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(4);

/// The primary of a read replica.
pub(super) struct Primary<'a> {
    clients: &'a Clients,
    region: &'a str,
    identifier: &'a str,
    replica: &'a DbInstance,
    replica_region: &'a str,
}

impl<'a> Primary<'a> {
    /// Returns `None` unless the instance is a replica of another instance.
    pub(super) fn of(clients: &'a Clients, replica: &'a DbInstance, replica_region: &'a str) -> Option<Self> {
        let source = replica.read_replica_source_db_instance_identifier().filter(|source| !source.is_empty())?;
        let region = region_from_arn(source, "rds", "db:").unwrap_or(replica_region);
        Some(Self { clients, region, identifier: source.rsplit(':').next()?, replica, replica_region })
    }

    async fn fetch(&self, deadline: Instant) -> Result<DbInstance, Failure> {
        fetch_instance(self.clients, self.region, self.identifier, deadline).await
    }

    fn replica_name(&self) -> &'a str {
        self.replica.db_instance_identifier().unwrap_or_default()
    }

    fn retention_name(&self) -> String {
        format!("backup retention of the RDS instance {} in {}", self.identifier, self.region)
    }

    /// Stores the backup retention for a promotion.
    pub(super) async fn record_retention(&self) -> Result<(), Failure> {
        let primary = self.fetch(Instant::now() + PHASE_TIMEOUT).await.map_err(|failure| {
            Failure::new(failure.kind, format!("the {} cannot be read: {failure}", self.retention_name()))
        })?;
        last_known::store(self.clients, &self.retention_name(), backup_retention(&primary)).await
    }

    /// Returns the days for which the primary keeps backups, if that was stored or can be read quickly.
    pub(super) async fn retention(&self, context: &ActionContext) -> Option<i32> {
        if let Some(stored) = last_known::load(self.clients, &self.retention_name()).await {
            return stored;
        }
        let deadline = call_deadline(context, FALLBACK_READ_TIMEOUT.min(context.remaining() / 4));
        backup_retention(&self.fetch(deadline).await.ok()?)
    }

    /// Lists what the replica would lack as a primary. What cannot be compared is noted, and does not make the step
    /// unknown: the promotion needs neither the primary nor the permission to read it. For that reason the results are
    /// measurements: facts would count as drift whenever the primary is silent.
    pub(super) async fn compare(&self, context: &ActionContext) -> Vec<Finding> {
        let deadline = call_deadline(context, COMPARISON_TIMEOUT.min(context.remaining() / 2));
        let primary = match self.fetch(deadline).await {
            Ok(primary) => primary,
            Err(failure) => return vec![self.not_compared("settings", &failure)],
        };
        let mut findings: Vec<_> = weaknesses(self.replica, &primary)
            .into_iter()
            .map(|weakness| weakness.into_finding(self.replica_name()))
            .collect();
        if let Some(days) = backup_retention(&primary).filter(|days| Some(*days) > backup_retention(self.replica)) {
            let finding = Finding::ready(self.subject("backup retention"), Aspect::Matches);
            findings.push(finding.with_measurement("set by the promotion", format!("{days} days, as on the primary")));
        }
        if let Some(id) = iam_login_id(self.replica) {
            let finding = Finding::ready(self.subject("logins by IAM"), Aspect::Matches);
            findings.push(finding.with_measurement("need `rds-db:connect` on the resource ID", id));
        }
        let (own, other) = tokio::join!(
            describe(self.clients, self.region, &primary, deadline),
            describe(self.clients, self.replica_region, self.replica, deadline)
        );
        let subject = &self.subject("settings");
        findings.extend(Comparison { subject, aspect: Aspect::Matches, impact_of }.findings(own, other));
        match self.compare_proxies(deadline).await {
            Ok(finding) => findings.extend(finding),
            Err(failure) => findings.push(self.not_compared("proxies", &failure)),
        }
        findings
    }

    /// A proxy follows neither a promotion nor a rejoin, and AWS lets it have only a writer as its target.
    /// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/rds-proxy.html>
    async fn compare_proxies(&self, deadline: Instant) -> Result<Option<Finding>, Failure> {
        let (here, there) = futures::try_join!(
            fetch_proxy_targets(self.clients, self.replica_region, deadline),
            fetch_proxy_targets(self.clients, self.region, deadline)
        )?;
        let (name, subject) = (self.replica_name(), self.subject("RDS Proxy"));
        let retired_prefix = derived_name(name, RETIRED, "");
        if let Some(ProxyTarget { proxy, instance }) =
            here.iter().find(|target| target.instance.starts_with(&retired_prefix))
        {
            let problem = format!(
                "the proxy {proxy} still sends clients to the retired instance {instance}: deregister that, and \
                 register {name} after its promotion"
            );
            return Ok(Some(acceptable_finding(subject, Aspect::Matches, &format!("{name}:rds-proxy"), problem)));
        }
        let proxies = proxies_of(&there, &[self.identifier]);
        if proxies.is_empty() || !proxies_of(&here, &[name]).is_empty() {
            return Ok(None);
        }
        let finding = Finding::ready(subject, Aspect::Matches).with_measurement("primary", proxies.join(", "));
        Ok(Some(finding.with_measurement("replica", "none, and a promotion registers it with none")))
    }

    fn subject(&self, setting: &str) -> String {
        format!("{setting} of {}", self.replica_name())
    }

    fn not_compared(&self, what: &str, failure: &Failure) -> Finding {
        Finding::ready(self.subject(what), Aspect::Matches).with_measurement(NOT_COMPARED, &failure.reason)
    }
}
