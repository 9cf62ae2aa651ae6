//! Amazon Resource Names (ARNs), built from a short name or parsed from a full ARN.
//! <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference-arns.html>

use std::sync::LazyLock;

use regex::Regex;

use model::{ResourceKind, Touch, UNRESOLVED};

/// An AWS partition: a group of regions that is isolated from all others.
/// <https://docs.aws.amazon.com/whitepapers/latest/aws-fault-isolation-boundaries/partitions.html>
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The name used in ARNs, such as `aws`.
    pub name: &'static str,
    /// The DNS suffix of the partition's API endpoints.
    pub suffix: &'static str,
    /// The control plane of IAM.
    pub iam: ControlPlane,
    /// The control plane of Route 53.
    pub route53: ControlPlane,
}

/// The location of a global service's control plane. <https://docs.aws.amazon.com/general/latest/gr/rande.html>
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ControlPlane {
    /// The host name of the endpoint.
    pub host: &'static str,
    /// The region that hosts the control plane.
    pub region: &'static str,
}

const AWS: Partition = Partition {
    name: "aws",
    suffix: "amazonaws.com",
    iam: ControlPlane { host: "iam.amazonaws.com", region: "us-east-1" },
    route53: ControlPlane { host: "route53.amazonaws.com", region: "us-east-1" },
};
const CHINA: Partition = Partition {
    name: "aws-cn",
    suffix: "amazonaws.com.cn",
    iam: ControlPlane { host: "iam.cn-north-1.amazonaws.com.cn", region: "cn-north-1" },
    route53: ControlPlane { host: "route53.amazonaws.com.cn", region: "cn-northwest-1" },
};
const GOV_CLOUD: Partition = Partition {
    name: "aws-us-gov",
    suffix: "amazonaws.com",
    iam: ControlPlane { host: "iam.us-gov.amazonaws.com", region: "us-gov-west-1" },
    route53: ControlPlane { host: "route53.us-gov.amazonaws.com", region: "us-gov-west-1" },
};

/// The partitions other than `aws`, by the prefix of their regions.
const OTHER_PARTITIONS: [(&str, Partition); 7] = [
    ("cn-", CHINA),
    ("us-gov-", GOV_CLOUD),
    (
        "eusc-",
        partition(
            "aws-eusc",
            "amazonaws.eu",
            "eusc-de-east-1",
            "iam.eusc-de-east-1.amazonaws.eu",
            "route53.amazonaws.eu",
        ),
    ),
    (
        "us-iso-",
        partition("aws-iso", "c2s.ic.gov", "us-iso-east-1", "iam.us-iso-east-1.c2s.ic.gov", "route53.c2s.ic.gov"),
    ),
    (
        "us-isob-",
        partition(
            "aws-iso-b",
            "sc2s.sgov.gov",
            "us-isob-east-1",
            "iam.us-isob-east-1.sc2s.sgov.gov",
            "route53.sc2s.sgov.gov",
        ),
    ),
    (
        "eu-isoe-",
        partition(
            "aws-iso-e",
            "cloud.adc-e.uk",
            "eu-isoe-west-1",
            "iam.eu-isoe-west-1.cloud.adc-e.uk",
            "route53.cloud.adc-e.uk",
        ),
    ),
    (
        "us-isof-",
        partition(
            "aws-iso-f",
            "csp.hci.ic.gov",
            "us-isof-south-1",
            "iam.us-isof-south-1.csp.hci.ic.gov",
            "route53.csp.hci.ic.gov",
        ),
    ),
];

/// A partition whose IAM and Route 53 control planes are both in `region`.
const fn partition(
    name: &'static str,
    suffix: &'static str,
    region: &'static str,
    iam: &'static str,
    route53: &'static str,
) -> Partition {
    Partition { name, suffix, iam: ControlPlane { host: iam, region }, route53: ControlPlane { host: route53, region } }
}

impl Partition {
    /// Returns the partition that `region` belongs to.
    pub fn for_region(region: &str) -> Self {
        OTHER_PARTITIONS.iter().find(|(prefix, _)| region.starts_with(prefix)).map_or(AWS, |(_, partition)| *partition)
    }

    /// Returns the DNS suffix of the partition's dual-stack (IPv4 and IPv6) endpoints.
    pub(crate) fn dual_stack_suffix(self) -> &'static str {
        match self.name {
            "aws-cn" => "api.amazonwebservices.com.cn",
            "aws-eusc" => "api.amazonwebservices.eu",
            "aws-iso" => "api.aws.ic.gov",
            "aws-iso-b" => "api.aws.scloud",
            "aws-iso-e" => "api.cloud-aws.adc-e.uk",
            "aws-iso-f" => "api.aws.hci.ic.gov",
            _ => "api.aws",
        }
    }
}

/// An ARN or ARN pattern. Parts that are known only during a run are [`UNRESOLVED`]; `*` and `?` are wildcards as in an
/// IAM policy.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Arn {
    partition: String,
    service: String,
    region: String,
    /// `None` means the account of failoverd's own credentials.
    account: Option<String>,
    resource: String,
}

impl Arn {
    /// Parses a full ARN.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(6, ':').map(str::to_owned);
        let mut next = || parts.next();
        let (arn, partition, service, region, account, resource) =
            (next()?, next()?, next()?, next()?, next()?, next()?);
        let is_valid = arn == "arn" && partition.starts_with("aws") && !service.is_empty() && !resource.is_empty();
        is_valid.then_some(Self { partition, service, region, account: Some(account), resource }.normalize())
    }

    /// Creates the ARN of a regional resource from its name or full ARN. `kind` includes the separator: `db:`.
    pub fn new(service: &str, region: &str, kind: &str, name: &str) -> Self {
        Self::parse(name).unwrap_or_else(|| {
            let partition = Partition::for_region(region).name.to_owned();
            let (service, region, resource) = (service.to_owned(), region.to_owned(), format!("{kind}{name}"));
            Self { partition, service, region, account: None, resource }.normalize()
        })
    }

    /// Like `new`, for a global resource. `region` is the region whose endpoint is called.
    pub fn global(service: &str, region: &str, kind: &str, name: &str) -> Self {
        Self::parse(name).unwrap_or_else(|| Self { region: String::new(), ..Self::new(service, region, kind, name) })
    }

    /// Like `global`, for a resource whose ARN has no account because its name is unique in the partition.
    pub fn unique(service: &str, region: &str, resource: &str) -> Self {
        let from_name = || Self { account: Some(String::new()), ..Self::global(service, region, "", resource) };
        Self::parse(resource).unwrap_or_else(from_name)
    }

    /// Returns the ARN of another resource in the same service, region and account.
    pub fn with_resource(&self, resource: String) -> Self {
        Self { resource, ..self.clone() }
    }

    /// Returns the pattern for a resource of this name in every region of the partition.
    pub(crate) fn in_any_region(self) -> Self {
        Self { region: UNRESOLVED.to_string(), ..self }
    }

    /// Lowercases RDS and ElastiCache resource names: those services store them in lower case, and IAM compares
    /// case-sensitively.
    fn normalize(mut self) -> Self {
        if matches!(self.service.as_str(), "rds" | "elasticache") {
            self.resource.make_ascii_lowercase();
        }
        self
    }

    /// Returns the region, which is empty for a global resource.
    pub fn region(&self) -> &str {
        &self.region
    }

    /// Returns the account ID, if the ARN contains one.
    pub fn account(&self) -> Option<&str> {
        self.account.as_deref().filter(|account| !account.is_empty() && account.bytes().all(|c| c.is_ascii_digit()))
    }

    /// Returns the part after the account, such as `db:shop`.
    pub fn resource(&self) -> &str {
        &self.resource
    }

    /// Returns true if this names one resource, which can be checked against IAM, and false if it is a pattern.
    pub fn is_exact(&self) -> bool {
        !self.resource.contains(UNRESOLVED) && !self.resource.contains('?')
    }

    /// Formats the ARN for an IAM policy. `default_account` is the account of failoverd's own credentials.
    pub fn to_policy_string(&self, default_account: &str) -> String {
        let Self { partition, service, region, account, resource } = self;
        let account = account.as_deref().unwrap_or(default_account);
        format!("arn:{partition}:{service}:{region}:{account}:{resource}").replace(UNRESOLVED, "*")
    }

    /// Returns the resource as a step's touch. An unspecified account overlaps any account that another ARN names.
    pub fn touch(&self) -> Touch {
        let account = self.account.clone().unwrap_or_else(|| UNRESOLVED.to_string());
        Touch::new(ResourceKind::Aws, [self.service.clone(), self.region.clone(), account, self.resource.clone()])
    }
}

/// Returns the region of `text` if it is a full ARN of this service and kind, with a region and an account.
pub fn region_from_arn<'t>(text: &'t str, service: &str, kind: &str) -> Option<&'t str> {
    let arn = Arn::parse(text).filter(|arn| arn.service == service && !arn.region.is_empty())?;
    let name = arn.resource.strip_prefix(kind)?;
    let is_valid = arn.account().is_some_and(|account| account.len() == 12) && !name.is_empty() && !name.contains(':');
    if is_valid { text.split(':').nth(3) } else { None }
}

/// Matches an AWS region within a host name: `us-west-2`, `ap-southeast-1`, `us-gov-east-1`.
static REGION_PATTERN: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(r"(?:^|[.\-])((?:us|eusc|eu|ap|sa|ca|me|af|il|mx|cn)(?:-[a-z]+)+-\d)[a-f]?(?:[.\-]|$)").ok()
});

/// Returns the region contained in the name of a host or zone.
pub fn region_from_name(name: &str) -> Option<&str> {
    Some(REGION_PATTERN.as_ref()?.captures(name)?.get(1)?.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_name_and_full_arn_are_equivalent() {
        let db_arn = |region: &str, name: &str| Arn::new("rds", region, "db:", name);
        let full_arn = "arn:aws-us-gov:rds:us-gov-west-1:123456789012:db:shop";
        assert_eq!(db_arn("us-gov-west-1", "Shop").to_policy_string("123456789012"), full_arn);
        assert_eq!(db_arn("us-gov-west-1", full_arn).to_policy_string("1"), full_arn, "no name in another one");
        let overlaps = |a: &Arn, b: &Arn| a.touch().overlaps(&b.touch());
        assert!(overlaps(&db_arn("us-gov-west-1", "shop"), &db_arn("us-gov-west-1", full_arn)));
        let other_account = db_arn("us-gov-west-1", &full_arn.replace("123456789012", "999999999999"));
        assert!(!overlaps(&other_account, &db_arn("us-gov-west-1", full_arn)), "another account's");
        assert!(!overlaps(&db_arn("us-gov-east-1", "shop"), &db_arn("us-gov-west-1", full_arn)));
    }

    #[test]
    fn region_prefix_selects_the_partition() {
        for (region, name) in [("eusc-de-east-1", "aws-eusc"), ("eu-west-1", "aws"), ("us-isob-east-1", "aws-iso-b")] {
            assert_eq!(
                Arn::new("rds", region, "db:", "x").to_policy_string("1"),
                format!("arn:{name}:rds:{region}:1:db:x")
            );
        }
        assert_eq!(region_from_name("rds.eusc-de-east-1.amazonaws.eu"), Some("eusc-de-east-1"));
    }

    #[test]
    fn global_resource_uses_partition_of_called_region() {
        assert_eq!(Arn::global("iam", "cn-north-1", "user/", "x").to_policy_string("1"), "arn:aws-cn:iam::1:user/x");
        assert_eq!(Arn::unique("s3", "us-gov-west-1", "b/k").to_policy_string("1"), "arn:aws-us-gov:s3:::b/k");
        assert_eq!(Arn::unique("s3", "eu-west-1", "b/k").to_policy_string("1"), "arn:aws:s3:::b/k");
    }
}
