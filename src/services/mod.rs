//! Integrations with external services. Each folder has one service's parameters with their documentation and
//! validation, its actions with their required permissions and touches, and its probes.
//!
//! To add an action or probe, add its code to the service's folder. To add a service, add its folder, declare it here,
//! and add a line to the list of actions or of probes. The configuration schema, `failoverd actions`,
//! `failoverd probes`, the permissions and the reference are derived from these lists.
//!
//! Services depend on the shared code in [`action`], [`probe`] and [`check_readiness`], and [`registry`] depends on all
//! services. A service may use another one, but cycles are forbidden (`tests/architecture.rs`).

pub mod address;
pub mod arc;
pub mod autoscaling;
pub mod aws;
pub mod aws_health;
pub mod cloudflare;
pub mod cloudwatch;
pub mod dns;
pub mod dynamodb;
pub mod ecs;
pub mod eks;
pub mod elasticache;
pub mod exec;
pub mod globalaccelerator;
pub mod grpc;
pub mod health_switch;
pub mod http;
pub mod iam;
pub mod icmp;
pub mod kubernetes;
pub mod postgres;
pub mod prometheus;
pub mod rds;
pub mod redis;
pub mod route53;
pub mod s3;
pub mod secretsmanager;
pub mod sns;
pub mod tcp;
pub mod tls;
pub mod velero;
pub mod window;

pub mod action;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzz;
pub mod probe;
pub mod ready;
pub mod registry;

pub use action::family::{Family, Kind};
pub use action::needs::{AwsPermission, Endpoint, KubernetesPermission, Requirements};
pub use action::parameters::{NoOutputs, Output, Parameters};
pub use probe::ProbeParameters;
pub use probe::causes::CauseRow;
pub use registry::actions::ActionConfig;
pub use registry::probes::ProbeKind;

/// Invokes a macro with the given tokens, followed by the list of services that have actions, each with its key in a
/// step.
macro_rules! with_actions {
    ($then:ident! $($first:tt)*) => {
        $then! {
            { $($first)* }
            rds: Rds(RdsAction),
            postgres: Postgres(PostgresAction),
            redis: Redis(RedisAction),
            route53: Route53(Route53Action),
            kubernetes: Kubernetes(KubernetesAction),
            sns: Sns(SnsAction),
            http: Http(HttpAction),
            velero: Velero(VeleroAction),
            exec: Exec(ExecAction),
            dns: Dns(DnsAction),
            cloudflare: Cloudflare(CloudflareAction),
            health_switch: HealthSwitch(HealthSwitchAction),
            address: Address(AddressAction),
            secretsmanager: Secretsmanager(SecretsmanagerAction),
            iam: Iam(IamAction),
            elasticache: Elasticache(ElasticacheAction),
            autoscaling: Autoscaling(AutoscalingAction),
            ecs: Ecs(EcsAction),
            eks: Eks(EksAction),
            s3: S3(S3Action),
            arc: Arc(ArcAction),
            globalaccelerator: Globalaccelerator(GlobalacceleratorAction),
            aws: Aws(AwsAction),
        }
    };
}
pub(crate) use with_actions;

/// Invokes a macro with the given tokens, followed by the list of probe kinds, each with its configuration key.
macro_rules! with_probes {
    ($then:ident! $($first:tt)*) => {
        $then! {
            { $($first)* }
            http: Http(http::HttpProbe),
            tcp: Tcp(tcp::TcpProbe),
            dns: Dns(dns::DnsProbe),
            postgres: Postgres(postgres::PostgresProbe),
            redis: Redis(redis::RedisProbe),
            kubernetes: Kubernetes(kubernetes::KubernetesProbe),
            rds: Rds(rds::RdsProbe),
            elasticache: Elasticache(elasticache::ElasticacheProbe),
            dynamodb: Dynamodb(dynamodb::DynamodbProbe),
            promql: Promql(prometheus::PromqlProbe),
            cloudwatch: Cloudwatch(cloudwatch::CloudwatchProbe),
            cloudwatch_alarm: CloudwatchAlarm(cloudwatch::CloudwatchAlarmProbe),
            s3_age: S3Age(s3::S3AgeProbe),
            velero_age: VeleroAge(velero::VeleroAgeProbe),
            aws_health: AwsHealth(aws_health::AwsHealthProbe),
            tls: Tls(tls::TlsProbe),
            grpc: Grpc(grpc::GrpcProbe),
            icmp: Icmp(icmp::IcmpProbe),
            exec: Exec(exec::ExecProbe),
            http_sequence: HttpSequence(http::HttpSequenceProbe),
            window: Window(window::WindowProbe),
        }
    };
}
pub(crate) use with_probes;
