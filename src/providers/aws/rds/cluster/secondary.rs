//! Compares a secondary cluster with its primary, and lets a Serverless one grow as large as that.

use std::time::{Duration, Instant};

use aws_sdk_rds::types::{DbCluster, DbInstance, DbInstanceRole, ServerlessV2ScalingConfiguration};

use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::rds::api::{fetch_cluster, fetch_instance, paced_client};
use crate::aws::rds::differences::{Weakness, capacity_units, settings, weaknesses};
use crate::aws::rds::parameters::impact_of;
use crate::sdk::action::autoscaler::PLANNED_LIMITS_KEY;
use crate::sdk::action::last_known;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::values::arn::region_from_arn;
use crate::sdk::readiness::description::Comparison;
use crate::sdk::traits::{ActionContext, ActionResult};
use model::{Aspect, Finding};

/// The time that is spent on the primary, so that a silent region leaves time for the rest.
const TIMEOUT: Duration = Duration::from_secs(4);
/// The highest maximum that every engine version accepts. Newer ones accept twice as much.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora-serverless-v2.how-it-works.html>
const COMMON_MAX_UNITS: f64 = 128.0;

/// A cluster, with the instance that takes its writes, or would.
struct Writer {
    cluster: DbCluster,
    instance: DbInstance,
}

/// Fetches a member of a global database through the API of its own region.
pub(super) async fn fetch_member(clients: &Clients, arn: &str, deadline: Instant) -> Result<DbCluster, Failure> {
    fetch_cluster(clients, region_of(arn)?, name_of(arn), deadline).await
}

fn region_of(arn: &str) -> Result<&str, Failure> {
    region_from_arn(arn, "rds", "cluster:").ok_or_else(|| Failure::refused("the global database names no such cluster"))
}

fn name_of(arn: &str) -> &str {
    arn.rsplit(':').next().unwrap_or(arn)
}

impl Writer {
    async fn fetch(clients: &Clients, arn: &str, deadline: Instant) -> Result<Self, Failure> {
        let cluster = fetch_member(clients, arn, deadline).await?;
        let members = cluster.db_cluster_members().iter();
        let first = members.min_by_key(|member| (member.is_cluster_writer() != Some(true), member.promotion_tier()));
        let name = first.and_then(|member| member.db_instance_identifier());
        let name = name.ok_or_else(|| Failure::refused(format!("{} is headless", name_of(arn))))?;
        let instance = fetch_instance(clients, region_of(arn)?, name, deadline).await?;
        Ok(Self { cluster, instance })
    }

    fn class(&self) -> &str {
        self.instance.db_instance_class().unwrap_or_default()
    }

    fn is_serverless(&self) -> bool {
        self.class() == "db.serverless"
    }

    /// Returns the most capacity units that it can have.
    fn units(&self) -> Option<f64> {
        match self.is_serverless() {
            true => self.cluster.serverless_v2_scaling_configuration()?.max_capacity(),
            false => capacity_units(self.class()),
        }
    }

    /// Returns the maximum that a Serverless cluster gets when it takes this one's place.
    fn units_of_successor(&self) -> Option<f64> {
        self.units().map(|units| if self.is_serverless() { units } else { units.min(COMMON_MAX_UNITS) })
    }

    /// Returns the settings as those of one instance. Aurora keeps most of them on the cluster, and sizes its storage.
    fn settings(&self) -> DbInstance {
        let roles = self.cluster.associated_roles().iter();
        let roles = roles.map(|role| DbInstanceRole::builder().set_feature_name(role.feature_name.clone()).build());
        DbInstance::builder()
            .set_db_instance_class((!self.is_serverless()).then(|| self.class().to_owned()))
            .set_monitoring_interval(self.instance.monitoring_interval)
            .set_performance_insights_enabled(self.instance.performance_insights_enabled)
            .set_iam_database_authentication_enabled(self.cluster.iam_database_authentication_enabled)
            .set_multi_az(self.cluster.multi_az)
            .set_deletion_protection(self.cluster.deletion_protection)
            .set_enabled_cloudwatch_logs_exports(self.cluster.enabled_cloudwatch_logs_exports.clone())
            .set_associated_roles(Some(roles.collect()))
            .build()
    }

    /// Lists what it would lack in the place of `primary`.
    fn compare(&self, primary: &Self) -> Vec<Finding> {
        let name = self.cluster.db_cluster_identifier().unwrap_or_default();
        let found = weaknesses(&self.settings(), &primary.settings());
        let mut findings: Vec<_> = found.into_iter().map(|weakness| weakness.into_finding(name)).collect();
        let (Some(units), Some(needed)) = (self.units(), primary.units()) else { return findings };
        if units >= needed || !(self.is_serverless() || primary.is_serverless()) {
            return findings;
        }
        let (actual, expected) =
            (format!("{} ({units} ACU)", self.class()), format!("{} ({needed} ACU)", primary.class()));
        findings.push(if self.is_serverless() && primary.units_of_successor() >= Some(needed) {
            Finding::ready(format!("class of {name}"), Aspect::Capacity)
                .with_measurement("primary", expected)
                .with_measurement("replica", actual)
                .with_measurement(PLANNED_LIMITS_KEY, format!("up to {needed} ACU"))
        } else {
            Weakness { setting: "class", actual, expected, aspect: Aspect::Capacity }.into_finding(name)
        });
        findings
    }
}

/// A secondary cluster and its primary, by their ARNs.
pub(super) struct Secondary<'a> {
    pub clients: &'a Clients,
    pub arn: &'a str,
    pub primary: &'a str,
}

impl Secondary<'_> {
    /// What cannot be compared is only noted: a promotion needs neither the primary nor the permission to read it.
    pub(super) async fn compare(&self, context: &ActionContext) -> Vec<Finding> {
        let deadline = call_deadline(context, TIMEOUT.min(context.remaining() / 2));
        let fetch = |arn| Writer::fetch(self.clients, arn, deadline);
        let subject = &format!("settings of {}", name_of(self.arn));
        let (secondary, primary) = tokio::join!(fetch(self.arn), fetch(self.primary));
        let mut findings = match (&secondary, &primary) {
            (Ok(secondary), Ok(primary)) => secondary.compare(primary),
            _ => Vec::new(),
        };
        let describe = |side: Result<Writer, Failure>| side.map(|side| settings(&side.settings()).into());
        let comparison = Comparison { subject, aspect: Aspect::Matches, impact_of };
        findings.extend(comparison.findings(describe(primary), describe(secondary)));
        findings
    }

    fn capacity_name(&self) -> String {
        format!("capacity of the cluster {}", self.primary)
    }

    async fn has_capacity_range(&self, deadline: Instant) -> Result<bool, Failure> {
        Ok(fetch_member(self.clients, self.arn, deadline).await?.serverless_v2_scaling_configuration.is_some())
    }

    /// Stores the primary's size for a time at which its region is lost.
    pub(super) async fn record_capacity(&self) -> Result<(), Failure> {
        let deadline = Instant::now() + PHASE_TIMEOUT;
        if !self.has_capacity_range(deadline).await? {
            return Ok(());
        }
        let primary = Writer::fetch(self.clients, self.primary, deadline).await?;
        last_known::store(self.clients, &self.capacity_name(), primary.units_of_successor()).await
    }

    /// Raises the maximum of a Serverless secondary to the primary's size, and returns it. Only capacity in use is
    /// billed, so nothing lowers it again. The range changes at once without `ApplyImmediately`, which would also apply
    /// whatever waits for the maintenance window.
    /// <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora-serverless-v2-administration.html>
    pub(super) async fn grow(&self, context: &ActionContext) -> ActionResult<Option<f64>> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let needed = match last_known::load(self.clients, &self.capacity_name()).await {
            Some(stored) => stored,
            None => {
                Writer::fetch(self.clients, self.primary, call_deadline(context, TIMEOUT)).await?.units_of_successor()
            }
        };
        let secondary = Writer::fetch(self.clients, self.arn, deadline).await?;
        if !secondary.is_serverless() || secondary.units() >= needed {
            return Ok(None);
        }
        let min = secondary.cluster.serverless_v2_scaling_configuration().and_then(|range| range.min_capacity());
        let range = ServerlessV2ScalingConfiguration::builder().set_min_capacity(min).set_max_capacity(needed).build();
        let request = paced_client(self.clients, region_of(self.arn)?, deadline).await?.modify_db_cluster();
        let request = request.db_cluster_identifier(name_of(self.arn)).serverless_v2_scaling_configuration(range);
        let permit = context.acquire_permit()?;
        aws::write(permit, "rds ModifyDBCluster", deadline, request.send()).await?;
        Ok(needed)
    }
}

#[cfg(test)]
mod tests {
    use aws_sdk_rds::types::ServerlessV2ScalingConfigurationInfo;

    use super::*;
    use crate::sdk::action::autoscaler::would_change_limits;

    fn writer(class: &str, max_units: f64) -> Writer {
        let range = ServerlessV2ScalingConfigurationInfo::builder().max_capacity(max_units).build();
        Writer {
            cluster: DbCluster::builder()
                .db_cluster_identifier("shop")
                .serverless_v2_scaling_configuration(range)
                .build(),
            instance: DbInstance::builder().db_instance_class(class).build(),
        }
    }

    #[test]
    fn serverless_secondary_grows_as_far_as_aurora_allows() {
        let findings = writer("db.serverless", 2.0).compare(&writer("db.r6g.4xlarge", 0.0));
        assert!(would_change_limits(&findings[0]));
        assert_eq!(findings[0].measured[PLANNED_LIMITS_KEY], "up to 64 ACU");
        let findings = writer("db.serverless", 2.0).compare(&writer("db.r6g.16xlarge", 0.0));
        assert!(findings[0].verdict.reason().contains("db.r6g.16xlarge (256 ACU) on the primary"));
        assert_eq!(writer("db.serverless", 64.0).compare(&writer("db.r6g.4xlarge", 0.0)), []);
    }

    #[test]
    fn smaller_class_and_missing_logins_are_not_ready() {
        for mut primary in [writer("db.r6g.4xlarge", 0.0), writer("db.serverless", 32.0)] {
            primary.cluster.iam_database_authentication_enabled = Some(true);
            let findings = writer("db.r6g.large", 0.0).compare(&primary);
            assert_eq!(findings.len(), 2, "{findings:?}");
            assert!(findings.iter().all(|finding| finding.verdict.reason().contains("modify the replica")));
        }
    }
}
