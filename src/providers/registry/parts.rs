//! The kinds of part that a service can be declared with.

use crate::sdk::part::{PartKind, Tier};

/// All kinds of part, in the order of the reference.
pub static PARTS: &[PartKind] = &[
    // Databases.
    PartKind::of::<crate::postgres::PostgresPart>(Tier::Database, "postgres"),
    PartKind::of::<crate::patroni::PatroniCluster>(Tier::Database, "patroni"),
    PartKind::of::<crate::mysql::MysqlPart>(Tier::Database, "mysql"),
    PartKind::of::<crate::redis::RedisPart>(Tier::Database, "redis"),
    PartKind::of::<crate::redis::sentinel::SentinelPart>(Tier::Database, "sentinel"),
    PartKind::of::<crate::cloudnativepg::CloudnativepgPart>(Tier::Database, "cloudnativepg"),
    PartKind::of::<crate::aws::rds::RdsPart>(Tier::Database, "rds"),
    PartKind::of::<crate::aws::rds::AuroraPart>(Tier::Database, "aurora"),
    PartKind::of::<crate::aws::elasticache::ElasticachePart>(Tier::Database, "elasticache"),
    // Compute.
    PartKind::of::<crate::kubernetes::KubernetesPart>(Tier::Compute, "kubernetes"),
    PartKind::of::<crate::aws::autoscaling::AutoscalingPart>(Tier::Compute, "autoscaling"),
    PartKind::of::<crate::aws::ecs::EcsPart>(Tier::Compute, "ecs"),
    PartKind::of::<crate::exec::ProcessPart>(Tier::Compute, "process"),
    // Traffic.
    PartKind::of::<crate::aws::route53::Route53Part>(Tier::Traffic, "route53"),
    PartKind::of::<crate::health_switch::HealthSwitchPart>(Tier::Traffic, "health_switch"),
    PartKind::of::<crate::aws::arc::ArcPart>(Tier::Traffic, "arc"),
    PartKind::of::<crate::cloudflare::CloudflarePart>(Tier::Traffic, "cloudflare"),
    PartKind::of::<crate::dns::DnsPart>(Tier::Traffic, "dns"),
    PartKind::of::<crate::aws::globalaccelerator::GlobalacceleratorPart>(Tier::Traffic, "globalaccelerator"),
];
