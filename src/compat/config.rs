//! Former paths below `config`.

pub use providers::registry::actions::ActionConfig;
pub use providers::registry::probes::ProbeKind;
pub use providers::sdk::config::diagnostics::diagnostic::{ConfigDiagnostic as Fault, Diagnostics as Faults, Level};
pub use providers::sdk::config::values::secret::{Secret, SecretText};
pub mod action {
    pub use providers::aws::arc::{ArcEndpoint, ArcRoutingControl, ArcState, control_name};
    pub use providers::aws::autoscaling::AutoscalingSetDesired;
    pub use providers::aws::ecs::EcsUpdateService;
    pub use providers::aws::eks::EksWaitCluster;
    pub use providers::aws::elasticache::{ElasticacheFailover, ElasticacheFailoverGlobal, ElasticacheReboot};
    pub use providers::aws::iam::IamDeactivateAccessKey;
    pub use providers::aws::rds::{
        RdsCreateReadReplica, RdsFailover, RdsFailoverCluster, RdsFailoverGlobalCluster, RdsPromoteReadReplica,
        RdsRestorePointInTime, RdsRestoreSnapshot, RdsRestored, RdsStop, RdsSwitchoverGlobalCluster,
    };
    pub use providers::aws::route53::settings::{ROUTE53_REGION, Route53UpsertAlias};
    pub use providers::aws::s3::S3Fetch;
    pub use providers::aws::secretsmanager::SecretsmanagerPut;
    pub use providers::aws::sns::SnsPublish;
    pub use providers::aws::sns::client::topic_region;
    pub use providers::cloudflare::CloudflareDns;
    pub use providers::dns::{DnsKeyAlgorithm, DnsUpdate, DnsVerify, RouteRecordType};
    pub use providers::exec::{ExecEffect, ExecRun};
    pub use providers::health_switch::HealthSwitchSet;
    pub use providers::http::{HttpEffect, HttpExpect, HttpObserve, HttpRequest};
    pub use providers::kubernetes::settings::{
        KubernetesApply, KubernetesCordon, KubernetesCreateJob, KubernetesDeletePods, KubernetesEndpointsReady,
        KubernetesPodsReady, KubernetesRolloutRestart, KubernetesRolloutStatus, KubernetesRolloutUndo, KubernetesScale,
        KubernetesSecret, KubernetesSetEnv, KubernetesWait,
    };
    pub use providers::postgres::{
        OnDiverged, PostgresCompareCounts, PostgresFence, PostgresFollow, PostgresPromote, PostgresRestore,
        PostgresSql, PostgresVerifyWrite,
    };
    pub use providers::redis::{FlushScope, RedisCommand, RedisFlush, RedisFollow, RedisPromote};
    pub use providers::sdk::action::parameters::{Output, Parameters};
    pub use providers::sdk::config::KubernetesCluster;
    pub use providers::velero::VeleroRestore;
    pub mod arc {
        pub use providers::aws::arc::{ArcEndpoint, ArcRoutingControl, ArcState, control_name};
    }
    pub mod aurora {
        pub use providers::aws::rds::{RdsFailoverCluster, RdsFailoverGlobalCluster, RdsSwitchoverGlobalCluster};
    }
    pub mod cloudflare {
        pub use providers::cloudflare::CloudflareDns;
    }
    pub mod compute {
        pub use providers::aws::autoscaling::AutoscalingSetDesired;
        pub use providers::aws::ecs::EcsUpdateService;
        pub use providers::aws::eks::EksWaitCluster;
    }
    pub mod dns {
        pub use providers::dns::{DnsKeyAlgorithm, DnsUpdate, DnsVerify};
    }
    pub mod elasticache {
        pub use providers::aws::elasticache::{ElasticacheFailover, ElasticacheFailoverGlobal, ElasticacheReboot};
    }
    pub mod exec {
        pub use providers::exec::{ExecEffect, ExecRun};
    }
    pub mod health_switch {
        pub use providers::health_switch::HealthSwitchSet;
    }
    pub mod http {
        pub use providers::http::{HttpEffect, HttpExpect, HttpObserve, HttpRequest};
    }
    pub mod iam {
        pub use providers::aws::iam::IamDeactivateAccessKey;
    }
    pub mod kubernetes {
        pub use providers::kubernetes::settings::{
            KubernetesApply, KubernetesCordon, KubernetesCreateJob, KubernetesDeletePods, KubernetesEndpointsReady,
            KubernetesPodsReady, KubernetesRolloutRestart, KubernetesRolloutStatus, KubernetesRolloutUndo,
            KubernetesScale, KubernetesSecret, KubernetesSetEnv, KubernetesWait,
        };
        pub use providers::sdk::config::KubernetesCluster;
    }
    pub mod permissions {
        pub use crate::permissions::KubernetesGrant as KubernetesRight;
    }
    pub mod postgres {
        pub use providers::postgres::{PostgresFence, PostgresPromote, PostgresSql, PostgresVerifyWrite};
    }
    pub mod postgres_data {
        pub use providers::postgres::{OnDiverged, PostgresCompareCounts, PostgresFollow, PostgresRestore};
    }
    pub mod rds {
        pub use providers::aws::rds::RdsPromoteReadReplica;
    }
    pub mod rds_instance {
        pub use providers::aws::rds::{RdsCreateReadReplica, RdsFailover, RdsStop};
    }
    pub mod rds_restore {
        pub use providers::aws::rds::{RdsRestorePointInTime, RdsRestoreSnapshot, RdsRestored};
    }
    pub mod redis {
        pub use providers::redis::{FlushScope, RedisFlush, RedisFollow, RedisPromote};
    }
    pub mod redis_command {
        pub use providers::redis::RedisCommand;
    }
    pub mod route53 {
        pub use providers::aws::route53::settings::{ROUTE53_REGION, Route53UpsertAlias};
        pub use providers::dns::RouteRecordType;
    }
    pub mod s3 {
        pub use providers::aws::s3::S3Fetch;
    }
    pub mod secretsmanager {
        pub use providers::aws::secretsmanager::SecretsmanagerPut;
    }
    pub mod sns {
        pub use providers::aws::sns::SnsPublish;
        pub use providers::aws::sns::client::topic_region;
    }
}
pub mod check {
    pub use crate::config::validate::{Names, validate as all};
    pub use providers::sdk::config::validators::{
        report_unknown_name as dangling, validate_name_key as plain_name, validate_name_value as plain_value,
    };
    pub mod common {
        pub use providers::sdk::config::validators::{
            validate_address as address, validate_at_least_one as at_least_one, validate_aws_region as aws_region,
            validate_file as file_is_there, validate_method as method, validate_nonzero as not_zero,
            validate_not_empty as not_empty, validate_statuses as statuses,
        };
    }
    pub mod conditions {
        pub use crate::config::validate::detection::conditions::Resolver;
    }
    pub mod console {
        pub use crate::config::validate::console::validate as check;
    }
    pub mod counts {
        pub use crate::config::validate::counts::validate as check;
    }
    pub mod daemon {
        pub use crate::config::validate::daemon::policy::{flap_damping, safety_percent};
        pub use crate::config::validate::daemon::{defaults::validate_retry as retry, validate as check};
    }
    pub mod drills {
        pub use crate::config::validate::recovery::drills::{partition_plans as take_out, validate as drills};
    }
    pub mod handed {
        pub use crate::config::validate::recovery::step_outputs::{Outputs, validate as check};
    }
    pub mod health_switch {
        pub use crate::config::validate::health_switch::{validate as check, validate_step as set};
    }
    pub mod links {
        pub use crate::config::validate::console::validate as check;
    }
    pub mod members {
        pub use crate::config::validate::members::validate as members;
    }
    pub mod notify {
        pub use crate::config::validate::notify::validate as check;
        pub use providers::aws::sns::client::validate_topic as topic;
    }
    pub mod objectives {
        pub use crate::config::validate::recovery::objectives::validate as check;
    }
    pub mod people {
        pub use crate::config::validate::escalation::{
            Objectives, resolve_objectives as objectives, validate_receiver as route,
            validate_severities as severities, validate_templates as templates,
        };
    }
    pub mod plans {
        pub use crate::config::validate::recovery::plans::validate as plans;
    }
    pub mod probes {
        pub use crate::config::validate::detection::probes::{validate as probes, validate_anchors as anchors};
    }
    pub mod readiness {
        pub use crate::config::validate::readiness::validate as check;
    }
    pub mod scenarios {
        pub use crate::config::validate::recovery::scenarios::validate as scenarios;
    }
    pub mod secrets {
        pub use providers::sdk::config::secret_validators::{
            validate_header_name as header_name, validate_headers as headers, validate_reference as reference,
            validate_secret as secret, validate_secret_file as secret_file, validate_text as text,
            validate_url as address, validate_variable as variable,
        };
    }
    pub mod services {
        pub use crate::config::validate::{audit::validate as audit, services::validate as services};
    }
    pub mod steps {
        pub use crate::config::validate::recovery::steps::StepBuilder as Maker;
    }
    pub mod windows {
        pub use crate::config::validate::detection::windows::validate as fit;
    }
    pub mod witnesses {
        pub use crate::config::validate::witnesses::{
            validate as witnesses, validate_quorum as quorum, validate_vantage as check_vantage,
        };
    }
}
pub mod drills {
    pub use crate::config::expand::drills::{CLEANUP, expand as write_out, split_plan_name as parts};
}
pub mod each {
    pub use crate::config::expand::templates::expand as write_out;
}
pub mod fault {
    pub use providers::sdk::config::diagnostics::diagnostic::{
        ConfigDiagnostic as Fault, Diagnostics as Faults, Level,
    };
}
pub mod layers {
    pub use crate::config::load::EMBEDDED;
    pub use providers::sdk::config::layers::{
        EMBEDDED_NAME, Layer, Layers, Location, Node, PREFIX, SyntaxError as TextFault, Variable, is_root_key, parse,
    };
}
pub(crate) mod lists {
    pub use crate::config::lists::find_misplaced as in_place_of_tables;
}
pub mod path {
    pub use providers::sdk::config::path::{Path, Segment};
}
pub mod probe {
    pub use providers::aws::cloudwatch::{CloudwatchMetric, CloudwatchProbe};
    pub use providers::aws::elasticache::ElasticacheProbe;
    pub use providers::aws::health::AwsHealthProbe;
    pub use providers::aws::rds::RdsProbe;
    pub use providers::aws::s3::S3AgeProbe;
    pub use providers::dns::{DnsProbe, DnsRecordType};
    pub use providers::exec::ExecProbe;
    pub use providers::grpc::GrpcProbe;
    pub use providers::http::{BodyField as SentText, HttpProbe, HttpSend, HttpSequenceProbe, HttpStep, StepText};
    pub use providers::icmp::IcmpProbe;
    pub use providers::kubernetes::{KubernetesProbe, NodesReady};
    pub use providers::postgres::PostgresProbe;
    pub use providers::prometheus::{PromqlProbe, Series, TargetsUp};
    pub use providers::redis::RedisProbe;
    pub use providers::registry::probes::ProbeKind;
    pub use providers::sdk::probe::causes::CauseRow;
    pub use providers::tcp::TcpProbe;
    pub use providers::tls::TlsProbe;
    pub use providers::velero::VeleroAgeProbe;
    pub use providers::window::{WindowBurnRate, WindowProbe};
    pub mod cloudwatch {
        pub use providers::aws::cloudwatch::{CloudwatchMetric, CloudwatchProbe};
    }
}
pub mod read {
    pub use crate::config::deserialize::read;
}
pub mod redact {
    pub use providers::sdk::sanitize::redact::{is_secret_key, redact};
}
pub mod references {
    pub use crate::config::expand::references::{
        ExtractedReference as Taken, References, extract as take, restore as put_back,
    };
}
pub(crate) mod renamed {
    pub use crate::config::renamed::{DeprecatedKeyUse as Found, report_uses as tell};
}
pub mod report {
    pub use providers::sdk::config::diagnostics::report::{
        Report, file_diagnostic as file_fault, syntax_diagnostics as text_faults,
    };
}
pub mod role {
    pub use crate::config::expand::aws_role::{KEYS, for_step as of, hoist_keys as lift};
}
pub mod secret {
    pub use providers::sdk::config::values::secret::{Secret, SecretError, SecretText};
}
pub mod shape {
    pub use crate::config::raw::plans::Step;
    pub use crate::config::raw::{
        ANYWHERE, Anchors, Approval, AuditTable, ConditionConfig, ConditionTable, Console, ConsoleTls, Control,
        CountsTable, Daemon, Defaults, DrillBlocked, DrillCleanup, DrillTable, DutyTable, Each, Etcd, EtcdTls,
        EtcdUser, FenceNeed, File, FlapDampingTable, Gather, HealthSwitch, HealthSwitches, History, JournalTable, Log,
        LogFormat, LowerLayersFirst, Metrics, Oidc, ParameterTable, PlanTable, Policy, Probe, ProbeTiming, Quorum,
        Readiness, Recording, Region, RegionRole, Replication, RunPlan, RungTable, Scenario, Scope, Service,
        SeverityTable, StateAddress, StepDefaults, SwitchState, Task, VantageTls, Vantages, VerifyAction, VerifyProbe,
        WhenConfig, WhenParameter, WhenStep, Witness,
    };
    pub use providers::notify::receivers::alertmanager::NotifyAlertmanager;
    pub use providers::notify::receivers::email::{EmailSecurity, NotifyEmail};
    pub use providers::notify::receivers::opsgenie::NotifyOpsgenie;
    pub use providers::notify::receivers::pagerduty::NotifyPagerduty;
    pub use providers::notify::receivers::s3::NotifyS3;
    pub use providers::notify::receivers::slack::NotifySlack;
    pub use providers::notify::receivers::sns::NotifySns;
    pub use providers::notify::receivers::statuspage::NotifyStatuspage;
    pub use providers::notify::receivers::webhook::NotifyWebhook;
    pub use providers::notify::{AudienceTemplates, NotifyFrom, NotifyRoute, Template, Templates};
    pub use providers::sdk::config::Limits;
}
pub mod suggest {
    pub use providers::sdk::config::diagnostics::suggest::{fix, format_alternatives as list, is_plain_name, nearest};
}
pub mod templates {
    pub use providers::notify::templating::renderer::{
        RenderedMessage as Said, Renderer as Words, stage, validate_template as wrong, variable_names as names,
    };
}
pub mod trust {
    pub use providers::sdk::config::trust::{
        FilePurpose as Matter, Finding, inspect as look, inspect_config_file as of_the_configuration,
        inspect_environment_files as of_the_environment, validate as check,
    };
}
