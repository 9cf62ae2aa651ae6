//! Integrations with external systems. Each provider's folder has its parameters with their documentation and
//! validation, its actions with their required permissions and touches, and its probes. The AWS services are in [`aws`].
//!
//! | module | contents |
//! |---|---|
//! | [`sdk`] | the traits, clients, diagnostics and helpers that providers are written against |
//! | [`loader`] | parses and merges the files and variables of a configuration |
//! | [`scheduler`] | starts the attempts of all probes |
//! | [`registry`] | all actions, probes and receivers, by name |
//! | [`notify`] | notification receivers |
//! | [`discovery`] | discovery of existing resources, for a first configuration |
//! | all others | one provider each |
//!
//! To add an action, a probe or a key of one, add its code to the provider's folder and a row to `registry/added/mod.rs`.
//! The configuration schema, `failoverd actions`, `failoverd probes`, the permissions and the reference are derived
//! from the registry. The lists at the end of this file make released types, and never change.
//!
//! A provider may use another one, but cycles are forbidden (`tests/architecture`).

#![warn(missing_docs, unreachable_pub)]
// Helpers that only the providers which were left out use.
#![cfg_attr(not(feature = "all-providers"), allow(dead_code, unused_imports, unused_macros))]

pub mod address;
pub mod aws;
pub mod cloudflare;
pub mod cloudnativepg;
#[doc(hidden)]
pub mod copies;
pub mod discovery;
pub mod dns;
pub mod exec;
pub mod grpc;
pub mod health_switch;
pub mod http;
pub mod icmp;
pub mod kubernetes;
pub mod loader;
pub mod mysql;
pub mod notify;
pub mod patroni;
pub mod postgres;
pub mod prometheus;
pub mod redis;
pub mod registry;
pub mod scheduler;
pub mod sdk;
pub mod tcp;
pub mod tls;
pub mod velero;
pub mod window;

#[doc(hidden)]
#[cfg(any(test, feature = "test-support"))]
pub mod fuzz;

pub use registry::actions::ActionConfig;
pub use registry::probes::ProbeKind;
pub use sdk::action::family::{Family, Kind};
pub use sdk::action::parameters::{NoOutputs, Output, Parameters};
pub use sdk::action::requirements::{AwsPermission, Endpoint, KubernetesPermission, Requirements};
pub use sdk::probe::ProbeParameters;
pub use sdk::probe::causes::CauseRow;

#[doc(hidden)]
pub mod compat;

/// Invokes a macro with the given tokens, followed by the list of providers that have actions, each with its key in a
/// step.
#[doc(hidden)]
#[macro_export]
macro_rules! with_actions {
    ($then:ident! $($first:tt)*) => {
        $then! {
            { $($first)* }
            rds: Rds($crate::aws::rds::RdsAction),
            postgres: Postgres($crate::postgres::PostgresAction),
            mysql: Mysql($crate::mysql::MysqlAction),
            patroni: Patroni($crate::patroni::PatroniAction),
            redis: Redis($crate::redis::RedisAction),
            sentinel: Sentinel($crate::redis::sentinel::SentinelAction),
            cloudnativepg: Cloudnativepg($crate::cloudnativepg::CloudnativepgAction),
            route53: Route53($crate::aws::route53::Route53Action),
            kubernetes: Kubernetes($crate::kubernetes::KubernetesAction),
            sns: Sns($crate::aws::sns::SnsAction),
            http: Http($crate::http::HttpAction),
            velero: Velero($crate::velero::VeleroAction),
            exec: Exec($crate::exec::ExecAction),
            dns: Dns($crate::dns::DnsAction),
            cloudflare: Cloudflare($crate::cloudflare::CloudflareAction),
            health_switch: HealthSwitch($crate::health_switch::HealthSwitchAction),
            address: Address($crate::address::AddressAction),
            secretsmanager: Secretsmanager($crate::aws::secretsmanager::SecretsmanagerAction),
            iam: Iam($crate::aws::iam::IamAction),
            elasticache: Elasticache($crate::aws::elasticache::ElasticacheAction),
            autoscaling: Autoscaling($crate::aws::autoscaling::AutoscalingAction),
            ecs: Ecs($crate::aws::ecs::EcsAction),
            eks: Eks($crate::aws::eks::EksAction),
            s3: S3($crate::aws::s3::S3Action),
            arc: Arc($crate::aws::arc::ArcAction),
            globalaccelerator: Globalaccelerator($crate::aws::globalaccelerator::GlobalacceleratorAction),
            aws: Aws($crate::aws::api_call::AwsAction),
        }
    };
}

/// Invokes a macro with the given tokens, followed by the list of probe kinds, each with its configuration key.
#[doc(hidden)]
#[macro_export]
macro_rules! with_probes {
    ($then:ident! $($first:tt)*) => {
        $then! {
            { $($first)* }
            http: Http($crate::http::HttpProbe),
            tcp: Tcp($crate::tcp::TcpProbe),
            dns: Dns($crate::dns::DnsProbe),
            postgres: Postgres($crate::postgres::PostgresProbe),
            patroni: Patroni($crate::patroni::PatroniProbe),
            agent: Agent($crate::postgres::AgentProbe),
            mysql: Mysql($crate::mysql::MysqlProbe),
            redis: Redis($crate::redis::RedisProbe),
            sentinel: Sentinel($crate::redis::sentinel::SentinelProbe),
            cloudnativepg: Cloudnativepg($crate::cloudnativepg::CloudnativepgProbe),
            kubernetes: Kubernetes($crate::kubernetes::KubernetesProbe),
            rds: Rds($crate::aws::rds::RdsProbe),
            elasticache: Elasticache($crate::aws::elasticache::ElasticacheProbe),
            dynamodb: Dynamodb($crate::aws::dynamodb::DynamodbProbe),
            promql: Promql($crate::prometheus::PromqlProbe),
            cloudwatch: Cloudwatch($crate::aws::cloudwatch::CloudwatchProbe),
            cloudwatch_alarm: CloudwatchAlarm($crate::aws::cloudwatch::CloudwatchAlarmProbe),
            s3_age: S3Age($crate::aws::s3::S3AgeProbe),
            velero_age: VeleroAge($crate::velero::VeleroAgeProbe),
            aws_health: AwsHealth($crate::aws::health::AwsHealthProbe),
            tls: Tls($crate::tls::TlsProbe),
            grpc: Grpc($crate::grpc::GrpcProbe),
            icmp: Icmp($crate::icmp::IcmpProbe),
            exec: Exec($crate::exec::ExecProbe),
            http_sequence: HttpSequence($crate::http::HttpSequenceProbe),
            route: Route($crate::registry::route_probe::RouteProbe),
            window: Window($crate::window::WindowProbe),
        }
    };
}
