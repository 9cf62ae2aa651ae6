//! Compares an instance with the one whose place it takes, and lists what it lacks.

use aws_sdk_rds::types::DbInstance;

use crate::aws::rds::placement::Placement;
use crate::sdk::readiness::{COMPARED, acceptable_finding};
use kernel::model::{Aspect, Finding};

/// A setting in which an instance is behind the one that it replaces.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Difference {
    /// The name of the setting, such as `storage autoscaling`.
    pub setting: &'static str,
    /// The value of the instance.
    pub actual: String,
    /// The value of the instance that it replaces.
    pub expected: String,
    pub impact: Impact,
}

impl Difference {
    /// Returns the finding of readiness. `replica` is the name of the instance or of its cluster.
    pub(super) fn into_finding(self, replica: &str) -> Finding {
        let Self { setting, actual, expected, impact } = self;
        let subject = format!("{setting} of {replica}");
        let aspect = match impact {
            Impact::Capacity => Aspect::Capacity,
            Impact::Function => Aspect::Matches,
            Impact::Operations => {
                let finding = Finding::ready(subject, Aspect::Matches);
                return finding.with_measurement("primary", expected).with_measurement("replica", actual);
            }
        };
        let name = format!("{replica}:{}", setting.to_ascii_lowercase().replace(' ', "-"));
        let problem = if setting == MANAGED_PASSWORD {
            "the secret stays with the primary and goes on rotating, so after a move it stops matching the database \
             that serves: give the clients a login of their own"
                .to_owned()
        } else {
            format!("{actual} on the replica, and {expected} on the primary: modify the replica")
        };
        acceptable_finding(subject, aspect, &name, problem).with_measurement(COMPARED, "with the primary")
    }
}

/// The consequence of a difference for the clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Impact {
    /// The instance may not carry the load.
    Capacity,
    /// Logins or queries may fail.
    Function,
    /// Clients do not notice it.
    Operations,
}

/// The setting by which RDS keeps the master password in Secrets Manager. The secret belongs to one instance.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/rds-secrets-manager.html>
pub(super) const MANAGED_PASSWORD: &str = "managed master password";

/// Reads one setting of an instance.
type Reader<T> = fn(&DbInstance) -> Option<T>;

/// Returns the limit of storage autoscaling in GiB, if it is on.
pub(super) fn autoscaling_limit(db_instance: &DbInstance) -> Option<i32> {
    db_instance.max_allocated_storage().filter(|limit| Some(*limit) > db_instance.allocated_storage())
}

/// Returns the option group, unless it is a default one.
pub(super) fn custom_option_group(db_instance: &DbInstance) -> Option<&str> {
    let mut names = db_instance.option_group_memberships().iter().filter_map(|group| group.option_group_name());
    names.find(|name| !name.starts_with("default:"))
}

/// Returns the features, such as `s3Import`, for which the instance has an IAM role.
pub(super) fn role_features(db_instance: &DbInstance) -> Vec<&str> {
    db_instance.associated_roles().iter().filter_map(|role| role.feature_name()).collect()
}

/// Returns the resource ID to which logins by IAM are granted, if they are on. Each new instance has another.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/UsingWithRDS.IAMDBAuth.IAMPolicy.html>
pub(super) fn iam_login_id(db_instance: &DbInstance) -> Option<&str> {
    db_instance.dbi_resource_id().filter(|_| db_instance.iam_database_authentication_enabled() == Some(true))
}

fn log_exports(db_instance: &DbInstance) -> Vec<&str> {
    db_instance.enabled_cloudwatch_logs_exports().iter().map(String::as_str).collect()
}

/// The size of an instance class, in units that only compare classes with each other.
struct ClassSize {
    processors: u32,
    memory: u32,
}

impl ClassSize {
    /// Reads a name such as `db.r6g.2xlarge`. Returns `None` for a family or size that follows another rule.
    fn parse(class: &str) -> Option<Self> {
        let mut words = class.split('.').skip(1);
        let (family, size) = (words.next()?, words.next()?);
        let processors = match size {
            "micro" => 1,
            "small" => 2,
            "medium" => 4,
            "large" => 8,
            "xlarge" => 16,
            size => size.strip_suffix("xlarge")?.parse::<u32>().ok()?.checked_mul(16)?,
        };
        let memory_per_processor = match family.chars().next()? {
            'c' => 2,
            't' | 'm' => 4,
            'r' | 'z' => 8,
            'x' => 16,
            _ => return None,
        };
        Some(Self { processors, memory: processors.checked_mul(memory_per_processor)? })
    }
}

/// Returns the Aurora capacity units that have the memory of a class. One has about 2 GiB.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora-serverless-v2.how-it-works.html>
pub(super) fn capacity_units(class: &str) -> Option<f64> {
    // `db.r6g.large` has 16 GiB, which `ClassSize` counts as 64.
    Some(f64::from(ClassSize::parse(class)?.memory) / 8.0)
}

/// Returns `None` if the class is the same, or larger in some respect and smaller in none.
fn class_impact(actual: &str, expected: &str) -> Option<Impact> {
    let is_burstable = |class: &str| class.starts_with("db.t");
    match (ClassSize::parse(actual), ClassSize::parse(expected)) {
        _ if actual == expected => None,
        _ if is_burstable(actual) && !is_burstable(expected) => Some(Impact::Capacity),
        (Some(has), Some(needs)) if has.processors < needs.processors || has.memory < needs.memory => {
            Some(Impact::Capacity)
        }
        (Some(has), Some(needs)) if has.memory > needs.memory => None,
        _ => Some(Impact::Operations),
    }
}

/// Orders the storage types by the performance that they guarantee.
fn storage_rank(storage_type: &str) -> u8 {
    match storage_type {
        "standard" => 0,
        "io1" | "io2" => 2,
        _ => 1,
    }
}

/// Lists the settings in which `instance` is behind `model`. The backup retention is left out, because a replica gets
/// it only with its promotion.
pub(super) fn differences(instance: &DbInstance, model: &DbInstance) -> Vec<Difference> {
    use Impact::{Capacity, Function, Operations};
    let mut found = Vec::new();
    let mut add = |setting, impact, actual: String, expected: String| {
        found.push(Difference { setting, actual, expected, impact });
    };

    if let (Some(actual), Some(expected)) = (instance.db_instance_class(), model.db_instance_class())
        && let Some(impact) = class_impact(actual, expected)
    {
        add("class", impact, actual.into(), expected.into());
    }
    if let (Some(actual), Some(expected)) = (instance.storage_type(), model.storage_type())
        && actual != expected
        && storage_rank(actual) <= storage_rank(expected)
    {
        let impact = if storage_rank(actual) < storage_rank(expected) { Capacity } else { Operations };
        add("storage type", impact, actual.into(), expected.into());
    }

    let amounts: [(_, _, Reader<i32>, _); 4] = [
        ("allocated storage", Capacity, DbInstance::allocated_storage, " GiB"),
        ("IOPS", Capacity, DbInstance::iops, ""),
        ("storage throughput", Capacity, DbInstance::storage_throughput, " MiB/s"),
        ("storage autoscaling", Operations, autoscaling_limit, " GiB at most"),
    ];
    for (setting, impact, read, unit) in amounts {
        let (actual, expected) = (read(instance).unwrap_or(0), read(model).unwrap_or(0));
        if actual < expected {
            // Some storage types report no IOPS or throughput, which does not make them slower.
            let (impact, actual) =
                if actual == 0 { (Operations, "not set".to_owned()) } else { (impact, format!("{actual}{unit}")) };
            add(setting, impact, actual, format!("{expected}{unit}"));
        }
    }

    let switches: [(_, _, Reader<bool>); 8] = [
        (MANAGED_PASSWORD, Function, |db_instance| Some(db_instance.master_user_secret().is_some())),
        ("Enhanced Monitoring", Operations, |db_instance| Some(db_instance.monitoring_interval() > Some(0))),
        ("IAM database authentication", Function, DbInstance::iam_database_authentication_enabled),
        ("Multi-AZ", Operations, DbInstance::multi_az),
        ("deletion protection", Operations, DbInstance::deletion_protection),
        ("Performance Insights", Operations, DbInstance::performance_insights_enabled),
        ("tags on snapshots", Operations, DbInstance::copy_tags_to_snapshot),
        ("dedicated log volume", Operations, DbInstance::dedicated_log_volume),
    ];
    for (setting, impact, read) in switches {
        if read(model) == Some(true) && read(instance) != Some(true) {
            add(setting, impact, "off".into(), "on".into());
        }
    }

    for (setting, impact, actual, expected) in [
        ("associated roles", Function, role_features(instance), role_features(model)),
        ("log exports", Operations, log_exports(instance), log_exports(model)),
    ] {
        if expected.iter().any(|entry| !actual.contains(entry)) {
            let actual = if actual.is_empty() { "none".to_owned() } else { actual.join(", ") };
            add(setting, impact, actual, expected.join(", "));
        }
    }

    // Groups belong to a region, so their names may differ. `parameters` compares their contents.
    let parameter_group = |db_instance| Placement::from_instance(db_instance, None).parameter_group;
    if let (None, Some(expected)) = (parameter_group(instance), parameter_group(model)) {
        add("parameter group", Operations, "the default".into(), expected);
    }
    if let (None, Some(expected)) = (custom_option_group(instance), custom_option_group(model)) {
        add("option group", Operations, "the default".into(), expected.into());
    }
    found
}

#[cfg(test)]
mod tests {
    use aws_sdk_rds::types::{DbInstanceRole, MasterUserSecret};

    use super::*;

    #[test]
    fn class_is_too_small_if_processors_or_memory_are() {
        for (actual, expected, impact) in [
            ("db.m6g.large", "db.m6g.large", None),
            ("db.r6g.2xlarge", "db.m6g.large", None),
            ("db.m7g.large", "db.m6g.large", Some(Impact::Operations)),
            ("db.m6i.metal", "db.m6i.large", Some(Impact::Operations)),
            ("db.t4g.micro", "db.t4g.small", Some(Impact::Capacity)),
            ("db.t4g.large", "db.m6g.large", Some(Impact::Capacity)),
            ("db.m6g.large", "db.r6g.large", Some(Impact::Capacity)),
            ("db.r6g.8xlarge", "db.r6g.12xlarge", Some(Impact::Capacity)),
        ] {
            assert_eq!(class_impact(actual, expected), impact, "{actual} for {expected}");
        }
    }

    #[test]
    fn only_what_the_instance_lacks_is_listed() {
        let plain = DbInstance::builder().allocated_storage(500).storage_type("gp3").iops(12_000);
        let rich = plain.clone().storage_type("io2").iops(20_000).max_allocated_storage(900).monitoring_interval(60);
        let rich = rich
            .multi_az(true)
            .master_user_secret(MasterUserSecret::builder().build())
            .iam_database_authentication_enabled(true)
            .associated_roles(DbInstanceRole::builder().feature_name("s3Import").build())
            .enabled_cloudwatch_logs_exports("postgresql");
        let (plain, rich) = (plain.build(), rich.build());
        let settings: Vec<_> = differences(&plain, &rich).iter().map(|difference| difference.setting).collect();
        let expected = "storage type, IOPS, storage autoscaling, managed master password, Enhanced Monitoring, \
                        IAM database authentication, Multi-AZ, associated roles, log exports";
        assert_eq!(settings.join(", "), expected);
        assert_eq!(differences(&rich, &plain), []);
    }
}
