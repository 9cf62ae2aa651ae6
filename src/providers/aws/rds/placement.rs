//! The settings that a restored database inherits from its source. By default RDS would use the default VPC, its
//! default security group and the engine's default parameters.

use aws_sdk_rds::types::{DbCluster, DbInstance, VpcSecurityGroupMembership};

use crate::sdk::clients::{Failure, FailureKind};
use model::{Aspect, Finding};

/// The network and parameter settings of a database. RDS chooses those that are `None` or empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Placement {
    pub subnet_group: Option<String>,
    pub security_groups: Vec<String>,
    pub parameter_group: Option<String>,
    pub multi_az: Option<bool>,
    pub publicly_accessible: Option<bool>,
}

impl Placement {
    /// Returns the settings of the source instance of a backup with engine version `version`.
    pub(crate) fn from_instance(source: &DbInstance, version: Option<&str>) -> Self {
        let parameter_group = source.db_parameter_groups().first().and_then(|group| group.db_parameter_group_name());
        Self {
            subnet_group: source.db_subnet_group().and_then(|group| group.db_subnet_group_name.clone()),
            security_groups: attached_groups(source.vpc_security_groups()),
            parameter_group: if_same_family(parameter_group, source.engine_version(), version),
            multi_az: source.multi_az(),
            publicly_accessible: source.publicly_accessible(),
        }
    }

    /// Returns the settings of the source cluster of a backup with engine version `version`.
    pub(crate) fn from_cluster(source: &DbCluster, version: Option<&str>) -> Self {
        Self {
            subnet_group: source.db_subnet_group.clone(),
            security_groups: attached_groups(source.vpc_security_groups()),
            parameter_group: if_same_family(source.db_cluster_parameter_group(), source.engine_version(), version),
            ..Self::default()
        }
    }

    /// Fills in what the step leaves out. Security groups belong to a VPC, so they are inherited only with the subnets.
    pub(crate) fn with_defaults(mut self, source: Self) -> Self {
        if self.subnet_group.is_none() || self.subnet_group == source.subnet_group {
            self.subnet_group = source.subnet_group;
            self.publicly_accessible = source.publicly_accessible;
            if self.security_groups.is_empty() {
                self.security_groups = source.security_groups;
            }
        }
        self.parameter_group = self.parameter_group.or(source.parameter_group);
        self.multi_az = self.multi_az.or(source.multi_az);
        self
    }

    /// Returns the security groups for a request, or `None` if there are none.
    pub(crate) fn security_group_ids(&self) -> Option<Vec<String>> {
        Some(self.security_groups.clone()).filter(|groups| !groups.is_empty())
    }

    /// Describes the database's network for the evidence.
    pub(crate) fn describe_network(&self) -> String {
        self.subnet_group
            .as_ref()
            .map_or_else(|| "the default VPC".to_owned(), |name| format!("the subnet group {name}"))
    }

    /// Reports a backup from the VPC `vpc` for which no subnet group is known.
    pub(crate) fn check_network(&self, name: &str, vpc: Option<&str>) -> Option<Finding> {
        let vpc = vpc.filter(|vpc| !vpc.is_empty() && self.subnet_group.is_none())?;
        let reason = format!(
            "the backup is from {vpc}, and its source cannot be read in this region, so it would be restored into the \
             default VPC: name `subnet_group` and `security_groups`"
        );
        Some(Finding::not_ready(format!("network of {name}"), Aspect::Matches, reason))
    }
}

/// Returns the source, or `None` if it is gone or may not be read. A transient failure is returned, to be retried.
pub(crate) fn if_readable<T>(source: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match source {
        Err(failure) if failure.kind.before_sending() != FailureKind::Again => Ok(None),
        source => source.map(Some),
    }
}

/// Returns the IDs of the security groups that are not being removed.
pub(crate) fn attached_groups(groups: &[VpcSecurityGroupMembership]) -> Vec<String> {
    let remaining = groups.iter().filter(|group| group.status() != Some("removing"));
    remaining.filter_map(|group| group.vpc_security_group_id.clone()).collect()
}

/// Returns a custom parameter group only if it fits the backup. A group is tied to one major version, and the source
/// may have been upgraded since.
pub(crate) fn if_same_family(
    group: Option<&str>,
    source_version: Option<&str>,
    backup_version: Option<&str>,
) -> Option<String> {
    let family = |version: &str| {
        version.rsplit_once('.').map(|(major, _)| major.split('.').take(2).collect::<Vec<_>>().join("."))
    };
    let is_compatible = backup_version.is_none_or(|version| source_version.map(family) == Some(family(version)));
    group.filter(|group| is_compatible && !group.starts_with("default.")).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn security_groups_are_not_inherited_into_other_subnets() {
        let source =
            Placement { subnet_group: Some("a".into()), security_groups: vec!["sg-a".into()], ..Placement::default() };
        assert_eq!(Placement::default().with_defaults(source.clone()), source);
        let elsewhere = Placement { subnet_group: Some("b".into()), ..Placement::default() };
        assert_eq!(elsewhere.clone().with_defaults(source), elsewhere);
    }

    #[test]
    fn parameter_group_is_inherited_within_a_major_version() {
        for (source, backup, inherited) in [("16.6", "16.4", true), ("17.1", "16.4", false), ("8.4.3", "8.0.39", false)]
        {
            assert_eq!(if_same_family(Some("tuned"), Some(source), Some(backup)).is_some(), inherited);
        }
    }

    #[test]
    fn restore_into_the_default_vpc_is_not_ready() {
        assert!(Placement::default().check_network("new", Some("vpc-1")).is_some());
        let explicit = Placement { subnet_group: Some("a".into()), ..Placement::default() };
        assert!(explicit.check_network("new", Some("vpc-1")).is_none());
    }
}
