//! Former paths below `settings`.

pub use providers::sdk::config::diagnostics::diagnostic::{ConfigDiagnostic as Fault, Diagnostics as Faults, Level};
pub use providers::sdk::config::values::secret::{Secret, SecretText};
pub use providers::sdk::config::values::server_name::ServerName;
pub use providers::sdk::config::{KubernetesCluster, Limits};
pub mod arn {
    pub use providers::sdk::config::values::arn::{
        Arn, ControlPlane, Partition, region_from_arn as region_in, region_from_name as region_of_name,
    };
}
pub mod common {
    pub use providers::sdk::config::validators::{
        is_host, report_unknown_name as dangling, validate_address as address, validate_at_least_one as at_least_one,
        validate_aws_region as aws_region, validate_exactly_one as one_of, validate_file as file_is_there,
        validate_fraction as share, validate_json_pointer as json_pointer, validate_method as method,
        validate_name_key as plain_name, validate_name_value as plain_value, validate_nonzero as not_zero,
        validate_not_empty as not_empty, validate_regex as pattern, validate_statuses as statuses,
        validate_thresholds as threshold, warn_lag_on_primary as lag_of_primary,
    };
}
pub mod fault {
    pub use providers::sdk::config::diagnostics::diagnostic::{
        ConfigDiagnostic as Fault, Diagnostics as Faults, Level,
    };
}
pub mod identity {
    pub use providers::sdk::config::values::aws_identity::{from_keys as written, validate as check};
}
pub mod layers {
    pub use crate::config::load::EMBEDDED;
    pub use providers::sdk::config::layers::{
        EMBEDDED_NAME, Layer, Layers, Location, Node, PREFIX, SyntaxError as TextFault, Variable, is_root_key, parse,
    };
}
pub mod path {
    pub use providers::sdk::config::path::{Path, Segment};
}
pub mod report {
    pub use providers::sdk::config::diagnostics::report::{
        Report, file_diagnostic as file_fault, syntax_diagnostics as text_faults,
    };
}
pub mod secret {
    pub use providers::sdk::config::values::secret::{Secret, SecretError, SecretText};
}
pub mod secrets {
    pub use providers::sdk::config::secret_validators::{
        validate_header_name as header_name, validate_headers as headers, validate_reference as reference,
        validate_secret as secret, validate_secret_file as secret_file, validate_text as text, validate_url as address,
        validate_variable as variable,
    };
}
pub mod server_name {
    pub use providers::sdk::config::values::server_name::{
        HostPort as Server, ServerName, read_url_file as url_in, validate_url_file as file_of_url,
    };
}
pub mod suggest {
    pub use providers::sdk::config::diagnostics::suggest::{fix, format_alternatives as list, is_plain_name, nearest};
}
pub mod text_file {
    pub use providers::sdk::config::text_file::read;
}
pub mod trust {
    pub use providers::sdk::config::trust::{
        FilePurpose as Matter, Finding, inspect as look, inspect_config_file as of_the_configuration,
        inspect_environment_files as of_the_environment, validate as check,
    };
}
