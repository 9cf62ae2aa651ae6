//! Former paths below `services`.

pub use providers::registry::actions::ActionConfig;
pub use providers::registry::probes::ProbeKind;
pub use providers::sdk::action::family::{Family, Kind};
pub use providers::sdk::action::parameters::{NoOutputs as HandsOnNothing, Output, Parameters};
pub use providers::sdk::action::requirements::{
    AwsPermission as AwsNeed, Endpoint, KubernetesPermission as KubernetesNeed, Requirements as Needs,
};
pub use providers::sdk::probe::ProbeParameters;
pub use providers::sdk::probe::causes::CauseRow;
pub mod action {
    pub mod autoscaler {
        pub use providers::sdk::action::autoscaler::{
            Autoscaler, AutoscalerState as Found, Bounds, LIMITS_TAG as TAG, WithAutoscalerLimits as WithLimits,
            would_change_limits as would_change,
        };
    }
    pub mod count {
        pub use providers::sdk::action::count::{Count, Like};
    }
    pub mod family {
        pub use providers::sdk::action::family::{Family, Kind};
    }
    pub mod like {
        pub use providers::sdk::action::capacity_mirror::Scaling;
        #[deprecated = "use `build_scaling_action`"]
        pub fn scaled(
            count: super::count::Count,
            scaling: impl Scaling,
            clients: std::sync::Arc<providers::sdk::clients::Clients>,
        ) -> Result<Box<dyn providers::sdk::traits::AnyAction>, String> {
            providers::sdk::action::capacity_mirror::build_scaling_action(count, scaling, clients)
                .map_err(|error| error.to_string())
        }
    }
    pub mod needs {
        pub use providers::sdk::action::requirements::{
            AwsPermission as AwsNeed, Endpoint, KmsPermission as KeyNeed, KubernetesPermission as KubernetesNeed,
            RequiredPermissions as Needing, Requirement as Need, Requirements as Needs, Verb, calls_aws,
            describe_requirements as in_words,
        };
    }
    pub mod objects {
        pub use providers::sdk::action::objects::{ObjectSelection as Objects, ResourceType as Plural};
    }
    pub mod parameters {
        pub use providers::sdk::action::parameters::{
            NoOutputs as HandsOnNothing, Output, Parameters, display_url as shown, validate_service as service,
        };
    }
    pub mod phases {
        pub use providers::compat::halt::Halt;
        pub use providers::sdk::action::phases::{
            MAX_OUTPUT_CHARS as VALUE_CHARS, READ_TIMEOUT as LOOK, WRITE_TIMEOUT as CHANGE, as_verified,
            call_deadline as until, check_backup_age as young_enough, is_enough, refuse_read_only as only_looks,
            run_blocking as on_disk, sanitize_output as value, single_output as output,
        };
        pub use providers::sdk::traits::fenced_message as fenced;
    }
    pub mod touches {
        pub use providers::sdk::action::touches::{database, file, record, server, url};
    }
}
pub mod address {
    pub use providers::address::{AddressRead, AddressSet};
    providers::former_build!(Address, providers::address::AddressAction);
}
pub mod arc {
    pub use providers::aws::arc::{ArcEndpoint, ArcRoutingControl, ArcState, control_name};
    providers::former_build!(Arc, providers::aws::arc::ArcAction);
}
pub mod autoscaling {
    pub use providers::aws::autoscaling::AutoscalingSetDesired;
    providers::former_build!(Autoscaling, providers::aws::autoscaling::AutoscalingAction);
}
pub mod aws {
    pub use providers::aws::api_call::AwsCall;
    providers::former_build!(Aws, providers::aws::api_call::AwsAction);
}
pub mod aws_health {
    pub use providers::aws::health::AwsHealthProbe;
}
pub mod cloudflare {
    pub use providers::cloudflare::CloudflareDns;
    providers::former_build!(Cloudflare, providers::cloudflare::CloudflareAction);
}
pub mod cloudwatch {
    pub use providers::aws::cloudwatch::{CloudwatchMetric, CloudwatchProbe};
}
pub mod dns {
    pub use providers::dns::{DnsKeyAlgorithm, DnsProbe, DnsRecordType, DnsUpdate, DnsVerify, RouteRecordType};
    providers::former_build!(Dns, providers::dns::DnsAction);
}
pub mod dynamodb {
    pub use providers::aws::dynamodb::DynamodbProbe;
}
pub mod ecs {
    pub use providers::aws::ecs::EcsUpdateService;
    providers::former_build!(Ecs, providers::aws::ecs::EcsAction);
}
pub mod eks {
    pub use providers::aws::eks::EksWaitCluster;
    providers::former_build!(Eks, providers::aws::eks::EksAction);
}
pub mod elasticache {
    pub use providers::aws::elasticache::{
        ElasticacheFailover, ElasticacheFailoverGlobal, ElasticacheProbe, ElasticacheReboot,
    };
    providers::former_build!(Elasticache, providers::aws::elasticache::ElasticacheAction);
}
pub mod exec {
    pub use providers::exec::{ExecEffect, ExecProbe, ExecRun};
    providers::former_build!(Exec, providers::exec::ExecAction);
}
pub mod globalaccelerator {
    pub use providers::aws::globalaccelerator::GlobalacceleratorSetDial;
    providers::former_build!(Globalaccelerator, providers::aws::globalaccelerator::GlobalacceleratorAction);
}
pub mod grpc {
    pub use providers::grpc::GrpcProbe;
}
pub mod health_switch {
    pub use providers::health_switch::HealthSwitchSet;
    providers::former_build!(HealthSwitch, providers::health_switch::HealthSwitchAction);
}
pub mod http {
    pub use providers::http::{
        BodyField as SentText, HttpEffect, HttpExpect, HttpObserve, HttpProbe, HttpRequest, HttpSend,
        HttpSequenceProbe, HttpStep, StepText,
    };
    providers::former_build!(Http, providers::http::HttpAction);
}
pub mod iam {
    pub use providers::aws::iam::IamDeactivateAccessKey;
    providers::former_build!(Iam, providers::aws::iam::IamAction);
    pub mod simulate {
        pub use providers::aws::iam::simulate::check_permissions as permitted;
    }
}
pub mod icmp {
    pub use providers::icmp::IcmpProbe;
}
pub mod kubernetes {
    pub use providers::kubernetes::settings::{
        KubernetesApply, KubernetesCordon, KubernetesCreateJob, KubernetesDeletePods, KubernetesEndpointsReady,
        KubernetesPodsReady, KubernetesRolloutRestart, KubernetesRolloutStatus, KubernetesRolloutUndo, KubernetesScale,
        KubernetesSecret, KubernetesSetEnv, KubernetesSuspend, KubernetesWait,
    };
    pub use providers::kubernetes::{KubernetesProbe, NodesReady};
    providers::former_build!(Kubernetes, providers::kubernetes::KubernetesAction);
    pub mod access {
        pub use providers::kubernetes::access_review::check_permissions as permitted;
    }
    pub mod apply {
        pub use providers::kubernetes::actions::apply::Apply;
    }
    pub mod cluster {
        pub use providers::kubernetes::api::cluster::{
            AccessAttributes as Asked, Cluster, MAX_CHANGED_OBJECTS as MOST, MAX_LISTED_OBJECTS as MOST_SEEN,
        };
        pub use providers::kubernetes::api::object::{
            ObjectRef as Place, abbreviate_list as some, conditions, deployments, integer_at as number, resource,
            value_at as at,
        };
        pub type Changed<T> = Result<Result<T, providers::sdk::failure::Failure>, providers::sdk::traits::Denied>;
    }
    pub mod contended {
        pub use providers::kubernetes::api::conflict_retry::{RetryOnConflict as Contended, Versioned};
    }
    pub mod cordon {
        pub use providers::kubernetes::actions::cordon::Cordon;
    }
    pub mod create_job {
        pub use providers::kubernetes::actions::create_job::CreateJob;
    }
    pub mod delete_pods {
        pub use providers::kubernetes::actions::delete_pods::DeletePods;
    }
    pub mod manifests {
        pub use providers::kubernetes::actions::manifests::{Manifest, load};
    }
    pub mod marks {
        pub use providers::kubernetes::api::markers::{
            EPOCH, RUN, annotation, annotations, epoch, patch_metadata as metadata, short_token, token,
        };
    }
    pub mod ready {
        pub use providers::kubernetes::actions::ready::{EndpointsReady, PodsReady};
    }
    pub mod restart {
        pub use providers::kubernetes::actions::restart::{RolloutRestart, RolloutStatus};
    }
    pub mod rollout {
        pub use providers::kubernetes::rollout::{Rollout, rollout_status as rollout};
    }
    pub mod scale {
        pub use providers::kubernetes::scaling::scale::Scale;
    }
    pub mod secret {
        pub use providers::kubernetes::actions::secret::WriteSecret;
    }
    pub mod set_env {
        pub use providers::kubernetes::actions::set_env::SetEnv;
    }
    pub mod undo {
        pub use providers::kubernetes::actions::rollout_undo::RolloutUndo;
    }
    pub mod wait {
        pub use providers::kubernetes::actions::wait::Wait;
    }
}
pub mod postgres {
    pub use providers::postgres::{
        OnDiverged, PostgresCompareCounts, PostgresFence, PostgresFollow, PostgresProbe, PostgresPromote,
        PostgresRestore, PostgresSql, PostgresVerifyWrite, Promote,
    };
    providers::former_build!(Postgres, providers::postgres::PostgresAction);
}
pub mod probe {
    pub use providers::sdk::probe::ProbeParameters;
    pub mod causes {
        pub use providers::sdk::probe::causes::{
            CONNECTION, CONTROL_PLANE, CauseRow, LOCAL as OURS, degraded, down, unknown,
        };
    }
}
pub mod prometheus {
    pub use providers::prometheus::{PromqlProbe, Series, TargetsUp};
}
pub mod rds {
    pub use providers::aws::rds::{
        RdsCreateReadReplica, RdsFailover, RdsFailoverCluster, RdsFailoverGlobalCluster, RdsProbe, RdsPromoteCluster,
        RdsPromoteReadReplica, RdsRestoreCluster, RdsRestorePointInTime, RdsRestoreSnapshot, RdsRestored, RdsStop,
        RdsSwitchoverGlobalCluster,
    };
    providers::former_build!(Rds, providers::aws::rds::RdsAction);
}
pub mod ready {
    pub use providers::sdk::readiness::{check_targets as targets_serve, finding_from_failure as failed};
    pub mod reach {
        pub use providers::sdk::readiness::reachability::{
            Target, check_certificate_expiry as lasts, check_serving as serves,
        };
    }
}
pub mod redis {
    pub use providers::redis::{FlushScope, Promote, RedisCommand, RedisFlush, RedisFollow, RedisProbe, RedisPromote};
    providers::former_build!(Redis, providers::redis::RedisAction);
}
pub mod registry {
    pub use providers::registry::{
        BuildError, action_facts as facts, build, possible_actions as possible, touches, validate_spec as wrong,
    };
    pub mod actions {
        pub use providers::registry::actions::{AWS_FAMILIES as OF_AWS, find_kind as kind_of, is_regional};
    }
    pub mod probes {
        pub use providers::registry::probes::Row;
    }
}
pub mod route53 {
    pub use providers::aws::route53::Route53Shift;
    pub use providers::aws::route53::settings::{ROUTE53_REGION, Route53UpsertAlias};
    providers::former_build!(Route53, providers::aws::route53::Route53Action);
}
pub mod s3 {
    pub use providers::aws::s3::{Holds, S3AgeProbe, S3Fetch};
    providers::former_build!(S3, providers::aws::s3::S3Action);
}
pub mod secretsmanager {
    pub use providers::aws::secretsmanager::SecretsmanagerPut;
    providers::former_build!(Secretsmanager, providers::aws::secretsmanager::SecretsmanagerAction);
}
pub mod sns {
    pub use providers::aws::sns::SnsPublish;
    providers::former_build!(Sns, providers::aws::sns::SnsAction);
}
pub mod tcp {
    pub use providers::tcp::TcpProbe;
}
pub mod tls {
    pub use providers::tls::TlsProbe;
}
pub mod velero {
    pub use providers::velero::{Existing, VeleroAgeProbe, VeleroRestore};
    providers::former_build!(Velero, providers::velero::VeleroAction);
}
pub mod window {
    pub use providers::window::{WindowBurnRate, WindowProbe};
}
