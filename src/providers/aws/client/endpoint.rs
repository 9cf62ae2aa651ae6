//! Host names of the AWS APIs whose SDK is not linked, with their FIPS and dual-stack variants.
//! <https://docs.aws.amazon.com/sdkref/latest/guide/feature-endpoints.html>

use crate::sdk::config::values::arn::Partition;

/// The variant that `AWS_USE_FIPS_ENDPOINT` and `AWS_USE_DUALSTACK_ENDPOINT`, or the profile, select.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Variant {
    pub fips: bool,
    pub dual_stack: bool,
}

/// Services whose standard endpoint in GovCloud is their FIPS endpoint, by the SDK's endpoint rules.
const FIPS_BY_DEFAULT_IN_GOV_CLOUD: &str = "access-analyzer acm-pca appconfig application-autoscaling autoscaling \
    autoscaling-plans batch cassandra clouddirectory cloudformation cloudtrail config connect databrew dlm dms dynamodb \
    ec2 eks elasticache elasticbeanstalk elasticloadbalancing elasticmapreduce emr-containers events fis glacier \
    greengrass guardduty identitystore imagebuilder kafka kafkaconnect kinesis logs mediaconvert monitoring \
    networkmanager organizations outposts ram rds redshift resource-groups route53resolver serverlessrepo \
    servicequotas sns sqs ssm sso states sts swf";

/// Returns the host name of a service's endpoint in a region.
pub(crate) fn host(service: &str, region: &str, variant: Variant) -> String {
    let partition = Partition::for_region(region);
    let in_gov_cloud = partition.name == "aws-us-gov";
    let fips = if variant.fips { "-fips" } else { "" };
    let suffix = if variant.dual_stack { partition.dual_stack_suffix() } else { partition.suffix };
    let is_global = matches!(service, "iam" | "route53") || (service == "cloudfront" && partition.name == "aws");
    let is_fips_already = in_gov_cloud && FIPS_BY_DEFAULT_IN_GOV_CLOUD.split(' ').any(|name| name == service);
    match service {
        "iam" if variant == Variant::default() => partition.iam.host.to_owned(),
        "route53" if variant == Variant::default() => partition.route53.host.to_owned(),
        _ if is_global && in_gov_cloud => format!("{service}.us-gov.{suffix}"),
        _ if is_global && variant.dual_stack => format!("{service}{fips}.global.{suffix}"),
        _ if is_global => format!("{service}{fips}.{suffix}"),
        "s3" if variant.dual_stack => format!("s3{fips}.dualstack.{region}.{}", partition.suffix),
        _ if is_fips_already && !variant.dual_stack => format!("{service}.{region}.{suffix}"),
        _ => format!("{service}{fips}.{region}.{suffix}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected names are those of the SDK's endpoint rules.
    #[test]
    fn hosts_follow_the_variant_and_the_partition() {
        for (service, region, fips, dual_stack, expected) in [
            ("events", "us-west-2", false, false, "events.us-west-2.amazonaws.com"),
            ("events", "us-west-2", true, false, "events-fips.us-west-2.amazonaws.com"),
            ("events", "us-west-2", false, true, "events.us-west-2.api.aws"),
            ("events", "us-west-2", true, true, "events-fips.us-west-2.api.aws"),
            ("events", "us-gov-west-1", true, false, "events.us-gov-west-1.amazonaws.com"),
            ("lambda", "us-gov-west-1", true, false, "lambda-fips.us-gov-west-1.amazonaws.com"),
            ("events", "eusc-de-east-1", false, false, "events.eusc-de-east-1.amazonaws.eu"),
            ("events", "cn-north-1", false, true, "events.cn-north-1.api.amazonwebservices.com.cn"),
            ("iam", "us-west-2", true, false, "iam-fips.amazonaws.com"),
            ("iam", "us-gov-west-1", true, true, "iam.us-gov.api.aws"),
            ("route53", "eusc-de-east-1", false, false, "route53.amazonaws.eu"),
            ("cloudfront", "us-east-1", false, false, "cloudfront.amazonaws.com"),
            ("cloudfront", "us-east-1", false, true, "cloudfront.global.api.aws"),
            ("s3", "us-west-2", true, true, "s3-fips.dualstack.us-west-2.amazonaws.com"),
        ] {
            assert_eq!(host(service, region, Variant { fips, dual_stack }), expected);
        }
    }
}
