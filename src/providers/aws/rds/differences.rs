//! Describes the settings of an instance, and lists the few in which a standby must not be behind its primary.

use aws_sdk_rds::types::DbInstance;

use crate::aws::rds::placement::Placement;
use crate::sdk::readiness::description::Property;
use crate::sdk::readiness::{COMPARED, acceptable_finding};
use model::{Aspect, Finding};

/// The value of a feature that an instance does not use.
pub(super) const OFF: &str = "off";

/// A setting with which an instance may not carry the load, or may fail logins or queries.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Weakness {
    /// The name of the setting, such as `storage type`.
    pub setting: &'static str,
    /// The value of the instance.
    pub actual: String,
    /// The value of the instance that it replaces.
    pub expected: String,
    pub aspect: Aspect,
}

impl Weakness {
    /// Returns the finding of readiness. `replica` is the name of the instance or of its cluster.
    pub(super) fn into_finding(self, replica: &str) -> Finding {
        let Self { setting, actual, expected, aspect } = self;
        let name = format!("{replica}:{}", setting.to_ascii_lowercase().replace(' ', "-"));
        let problem = if setting == MANAGED_PASSWORD {
            "the secret stays with the primary and goes on rotating, so after a move it stops matching the database \
             that serves: give the clients a login of their own"
                .to_owned()
        } else {
            format!("{actual} on the replica, and {expected} on the primary: modify the replica")
        };
        acceptable_finding(format!("{setting} of {replica}"), aspect, &name, problem)
            .with_measurement(COMPARED, "with the primary")
    }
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

/// True if a class has fewer processors or less memory than another, or is the only burstable one.
fn is_smaller(actual: &str, expected: &str) -> bool {
    let is_burstable = |class: &str| class.starts_with("db.t");
    let lacks_size = ClassSize::parse(actual)
        .zip(ClassSize::parse(expected))
        .is_some_and(|(has, needs)| has.processors < needs.processors || has.memory < needs.memory);
    lacks_size || (is_burstable(actual) && !is_burstable(expected))
}

/// Orders the storage types by the performance that they guarantee.
fn storage_rank(storage_type: &str) -> u8 {
    match storage_type {
        "standard" => 0,
        "io1" | "io2" => 2,
        _ => 1,
    }
}

/// Lists the settings in which `instance` is too weak to take the place of `model`.
pub(super) fn weaknesses(instance: &DbInstance, model: &DbInstance) -> Vec<Weakness> {
    let mut found = Vec::new();
    let mut add = |setting, aspect, actual: String, expected: String| {
        found.push(Weakness { setting, actual, expected, aspect });
    };
    if let (Some(actual), Some(expected)) = (instance.db_instance_class(), model.db_instance_class())
        && is_smaller(actual, expected)
    {
        add("class", Aspect::Capacity, actual.into(), expected.into());
    }
    if let (Some(actual), Some(expected)) = (instance.storage_type(), model.storage_type())
        && storage_rank(actual) < storage_rank(expected)
    {
        add("storage type", Aspect::Capacity, actual.into(), expected.into());
    }
    for (setting, read, unit) in AMOUNTS {
        // Some storage types report no IOPS or throughput, which does not make them slower.
        if let (Some(actual @ 1..), Some(expected)) = (read(instance), read(model))
            && actual < expected
        {
            add(setting, Aspect::Capacity, format!("{actual}{unit}"), format!("{expected}{unit}"));
        }
    }
    for (setting, read) in LOGINS {
        if read(model) == Some(true) && read(instance) != Some(true) {
            add(setting, Aspect::Matches, OFF.into(), "on".into());
        }
    }
    let (actual, expected) = (role_features(instance), role_features(model));
    if expected.iter().any(|feature| !actual.contains(feature)) {
        let actual = if actual.is_empty() { "none".to_owned() } else { actual.join(", ") };
        add("associated roles", Aspect::Matches, actual, expected.join(", "));
    }
    found
}

const AMOUNTS: [(&str, Reader<i32>, &str); 3] = [
    ("allocated storage", DbInstance::allocated_storage, " GiB"),
    ("IOPS", DbInstance::iops, ""),
    ("storage throughput", DbInstance::storage_throughput, " MiB/s"),
];
const LOGINS: [(&str, Reader<bool>); 2] = [
    (MANAGED_PASSWORD, |db_instance| Some(db_instance.master_user_secret().is_some())),
    ("IAM database authentication", DbInstance::iam_database_authentication_enabled),
];

/// Describes the settings of an instance. Left out is what differs by nature: names, IDs, zones, keys and groups, which
/// belong to a region, the windows, and the backup retention, which a replica gets only with its promotion.
pub(super) fn settings(own: &DbInstance) -> Vec<Property> {
    let custom = |group: Option<&str>| group.map(|_| "a custom one".to_owned());
    let sorted = |mut names: Vec<&str>| {
        names.sort_unstable();
        Some(names.join(", ")).filter(|names| !names.is_empty())
    };
    let domains = own.domain_memberships().iter().map(|_| "a directory");
    let texts = [
        ("class", own.db_instance_class.clone()),
        ("storage type", own.storage_type.clone()),
        ("storage autoscaling", autoscaling_limit(own).map(|gib| format!("{gib} GiB at most"))),
        ("port", own.endpoint().and_then(|endpoint| endpoint.port()).map(|port| port.to_string())),
        ("network type", own.network_type.clone()),
        ("certificate authority", own.ca_certificate_identifier.clone()),
        ("license model", own.license_model.clone()),
        ("character set", own.character_set_name.clone()),
        ("time zone of the instance", own.timezone.clone()),
        ("Kerberos", sorted(domains.collect())),
        ("associated roles", sorted(role_features(own))),
        ("log exports", sorted(own.enabled_cloudwatch_logs_exports().iter().map(String::as_str).collect())),
        ("parameter group", custom(Placement::from_instance(own, None).parameter_group.as_deref())),
        ("option group", custom(custom_option_group(own))),
    ];
    let switches = [
        ("Multi-AZ", own.multi_az),
        ("encryption", own.storage_encrypted),
        ("public access", own.publicly_accessible),
        ("deletion protection", own.deletion_protection),
        ("minor upgrades", own.auto_minor_version_upgrade),
        ("Enhanced Monitoring", Some(own.monitoring_interval() > Some(0))),
        ("Performance Insights", own.performance_insights_enabled),
        ("tags on snapshots", own.copy_tags_to_snapshot),
        ("dedicated log volume", own.dedicated_log_volume),
    ];
    let switches = switches.into_iter().chain(LOGINS.map(|(name, read)| (name, read(own))));
    let switches = switches.map(|(name, is_on)| (name, (is_on == Some(true)).then(|| "on".to_owned())));
    let amounts = AMOUNTS.map(|(name, read, unit)| (name, read(own).map(|amount| format!("{amount}{unit}"))));
    let all = texts.into_iter().chain(amounts).chain(switches);
    all.map(|(name, value)| Property::new(name, value.unwrap_or_else(|| OFF.to_owned()))).collect()
}

#[cfg(test)]
mod tests {
    use aws_sdk_rds::types::{DbInstanceRole, MasterUserSecret};

    use super::*;
    use crate::sdk::readiness::description::differences;

    #[test]
    fn class_is_too_small_if_processors_or_memory_are() {
        for (actual, expected, is_too_small) in [
            ("db.m6g.large", "db.m6g.large", false),
            ("db.r6g.2xlarge", "db.m6g.large", false),
            ("db.m7g.large", "db.m6g.large", false),
            ("db.m6i.metal", "db.m6i.large", false),
            ("db.t4g.micro", "db.t4g.small", true),
            ("db.t4g.large", "db.m6g.large", true),
            ("db.m6g.large", "db.r6g.large", true),
            ("db.r6g.8xlarge", "db.r6g.12xlarge", true),
        ] {
            assert_eq!(is_smaller(actual, expected), is_too_small, "{actual} for {expected}");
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
        let weak: Vec<_> = weaknesses(&plain, &rich).iter().map(|weakness| weakness.setting).collect();
        let expected = "storage type, IOPS, managed master password, IAM database authentication, associated roles";
        assert_eq!(weak.join(", "), expected);
        assert_eq!(weaknesses(&rich, &plain), []);

        let sides = [&rich, &plain].map(|side| settings(side).into());
        let shown: Vec<_> = differences(&sides[0], &sides[1]).iter().map(ToString::to_string).collect();
        assert_eq!(shown.len(), 9, "{shown:?}");
        assert!(shown.contains(&"Multi-AZ is on, and off there".to_owned()), "{shown:?}");
    }
}
