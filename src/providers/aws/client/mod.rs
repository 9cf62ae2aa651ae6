//! Per-region AWS clients and classification of SDK errors.

pub(crate) mod credentials;
pub(crate) mod endpoint;
pub mod signed;

use std::any::{Any, TypeId};
use std::collections::{BTreeMap, HashMap};
use std::error::Error;
use std::future::Future;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use aws_config::retry::RetryConfig;
use aws_config::timeout::TimeoutConfig;
use aws_config::{AppName, BehaviorVersion, ConfigLoader, SdkConfig};
use aws_credential_types::Credentials;
use aws_credential_types::provider::error::CredentialsError;
use aws_credential_types::provider::{ProvideCredentials, SharedCredentialsProvider};
use aws_sdk_rds::config::http::HttpResponse;
use aws_sdk_rds::error::{ProvideErrorMetadata, SdkError};
use aws_types::service_config::ServiceConfigKey;

use crate::sdk::clients::CONNECT_TIMEOUT;
use crate::sdk::failure::{Failure, FailureKind, find_cause, format_error_chain, is_connect_error, one_line};
use crate::sdk::host::watched_files::Fingerprint;
use credentials::{HedgedProvider, IdentityError, is_denial};
use endpoint::Variant;
use kernel::model::AwsRole;

/// A hook that customizes the AWS configuration loader, for example to use another endpoint.
pub type ConfigHook = dyn Fn(ConfigLoader) -> ConfigLoader + Send + Sync;

/// The clients of one region; they share connections and credentials.
pub struct Region {
    config: SdkConfig,
    /// The fingerprint of the shared files when `config` was loaded.
    files: Fingerprint,
    /// Cached credentials for requests signed without an SDK client, and the time at which to refresh them.
    signing_credentials: tokio::sync::Mutex<Option<(Credentials, SystemTime)>>,
    service_clients: Mutex<HashMap<TypeId, Box<dyn Any + Send + Sync>>>,
    routing_controls: Mutex<BTreeMap<String, aws_sdk_route53recoverycluster::Client>>,
}

impl Region {
    fn new(config: SdkConfig, files: Fingerprint) -> Self {
        Self {
            config,
            files,
            signing_credentials: tokio::sync::Mutex::default(),
            service_clients: Mutex::default(),
            routing_controls: Mutex::default(),
        }
    }

    /// Returns the client of one service, building it on first use: `region.api(aws_sdk_rds::Client::new)`.
    pub fn api<C: Clone + Send + Sync + 'static>(&self, new: fn(&SdkConfig) -> C) -> C {
        let mut service_clients = self.service_clients.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(cached) = service_clients.get(&TypeId::of::<C>()).and_then(|cached| cached.downcast_ref::<C>()) {
            return cached.clone();
        }
        let client = new(&self.config);
        service_clients.insert(TypeId::of::<C>(), Box::new(client.clone()));
        client
    }

    /// Loads the environment and the shared configuration files without calling AWS. Credentials are resolved on the
    /// first call, through STS in `sts_regions`.
    ///
    /// The SDK's retries are disabled, because it would repeat a mutating call whose outcome is unknown.
    /// <https://docs.aws.amazon.com/sdk-for-rust/latest/dg/retries.html>
    pub async fn load(region: &str, sts_regions: &[&str], adjust: Option<&ConfigHook>, role: Option<&AwsRole>) -> Self {
        let files = Fingerprint::new(credentials::shared_files());
        let loader = |region: &str| {
            let mut loader = aws_config::defaults(BehaviorVersion::latest())
                .region(aws_config::Region::new(region.to_owned()))
                .retry_config(RetryConfig::disabled())
                .timeout_config(TimeoutConfig::builder().connect_timeout(CONNECT_TIMEOUT).build());
            if let Ok(name) = AppName::new("failoverd") {
                loader = loader.app_name(name);
            }
            match adjust {
                Some(adjust) => adjust(loader),
                None => loader,
            }
        };
        let base_config = loader(region).load().await;
        let mut providers = Vec::new();
        for sts_region in sts_regions {
            let sts_config = if *sts_region == region { base_config.clone() } else { loader(sts_region).load().await };
            providers.extend(credentials::provider_for(role, sts_config).await);
        }
        let mut config = base_config.into_builder();
        config.set_credentials_provider(
            providers.into_iter().reduce(|first, second| SharedCredentialsProvider::new(HedgedProvider(first, second))),
        );
        Self::new(config.build(), files)
    }

    /// False once a shared credentials or configuration file has changed: the region must be loaded again.
    pub(crate) fn is_current(&self) -> bool {
        self.files.is_current()
    }

    pub(crate) fn endpoint_variant(&self) -> Variant {
        Variant { fips: self.config.use_fips() == Some(true), dual_stack: self.config.use_dual_stack() == Some(true) }
    }

    /// Returns the name of the region.
    pub fn name(&self) -> &str {
        self.config.region().map_or("", AsRef::as_ref)
    }

    /// Returns the endpoint that the environment or a profile configures for the service with this SDK ID.
    /// <https://docs.aws.amazon.com/sdkref/latest/guide/feature-ss-endpoints.html>
    pub fn endpoint_override(&self, sdk_id: &str) -> Option<String> {
        let key = ServiceConfigKey::builder()
            .service_id(sdk_id)
            .env("AWS_ENDPOINT_URL")
            .profile("endpoint_url")
            .build()
            .ok()?;
        let service_endpoint = self.config.service_config().and_then(|service_config| service_config.load_config(key));
        service_endpoint.or_else(|| self.config.endpoint_url().map(str::to_owned))
    }

    /// Returns credentials for signing. They are refreshed 15 minutes before they expire, which is the lifetime of an
    /// EKS token.
    pub(crate) async fn credentials(&self, operation: &str, deadline: Instant) -> Result<Credentials, Failure> {
        const REFRESH_MARGIN: Duration = Duration::from_secs(15 * 60);
        let fetch = async {
            let (mut cache, now) = (self.signing_credentials.lock().await, SystemTime::now());
            if let Some((cached, _)) = cache.as_ref().filter(|(_, refresh_at)| now < *refresh_at) {
                return Ok(cached.clone());
            }
            let provider = self.config.credentials_provider().ok_or_else(CredentialsError::not_loaded_no_source)?;
            let fresh = provider.provide_credentials().await?;
            *cache = Some((
                fresh.clone(),
                fresh.expiry().and_then(|expiry| expiry.checked_sub(REFRESH_MARGIN)).unwrap_or(now + REFRESH_MARGIN),
            ));
            Ok(fresh)
        };
        let result = tokio::time::timeout_at(deadline.into(), fetch)
            .await
            .unwrap_or_else(|_| Err(CredentialsError::not_loaded_no_source()));
        result.map_err(|error| classify_credentials_error(operation, &error))
    }

    /// Returns a client for one endpoint of a routing control cluster, signing for this region.
    pub fn routing_control(&self, endpoint: &str) -> aws_sdk_route53recoverycluster::Client {
        let mut cached = self.routing_controls.lock().unwrap_or_else(PoisonError::into_inner);
        let build = || {
            let config =
                aws_sdk_route53recoverycluster::config::Builder::from(&self.config).endpoint_url(endpoint).build();
            aws_sdk_route53recoverycluster::Client::from_conf(config)
        };
        cached.entry(endpoint.to_owned()).or_insert_with(build).clone()
    }
}

/// Sends a request and waits for the response until `deadline`.
///
/// # Errors
/// Returns [`Failure`]. A timeout is [`FailureKind::Unknown`], since the request may have arrived.
pub async fn call<T, E>(
    operation: &str,
    deadline: Instant,
    request: impl Future<Output = Result<T, SdkError<E, HttpResponse>>>,
) -> Result<T, Failure>
where
    E: ProvideErrorMetadata + Error + Send + Sync + 'static,
{
    match tokio::time::timeout_at(deadline.into(), request).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error)) => Err(classify(operation, &error)),
        Err(_) => Err(Failure::unknown(format!("{operation}: no answer in time"))),
    }
}

/// Classifies an SDK error by its possible effect on the target.
pub fn classify<E>(operation: &str, error: &SdkError<E, HttpResponse>) -> Failure
where
    E: ProvideErrorMetadata + Error + Send + Sync + 'static,
{
    match error {
        SdkError::ConstructionFailure(_) => {
            Failure::refused(format!("{operation}: not sent: {}", format_error_chain(error)))
        }
        SdkError::TimeoutError(_) if is_connect_error(error) => {
            Failure::retryable(format!("{operation}: cannot connect in time"))
        }
        SdkError::TimeoutError(_) => Failure::unknown(format!("{operation}: no answer in time")),
        SdkError::DispatchFailure(_) => match find_cause::<CredentialsError>(error) {
            Some(credentials_error) => classify_credentials_error(operation, credentials_error),
            None if is_connect_error(error) => {
                Failure::retryable(format!("{operation}: cannot connect: {}", format_error_chain(error)))
            }
            None => Failure::unknown(format!("{operation}: the connection broke: {}", format_error_chain(error))),
        },
        SdkError::ServiceError(service) => classify_response(
            operation,
            service.raw().status().as_u16(),
            service.err().code(),
            service.err().message().unwrap_or_default(),
        ),
        // The response is not a valid API response, for example a proxy's HTML page or a truncated body.
        _ => Failure::unknown(format!("{operation}: the answer cannot be read: {}", format_error_chain(error))),
    }
}

/// The error code for missing credentials. AWS defines none.
pub const NO_CREDENTIALS: &str = "NoCredentials";

/// Classifies a credentials error, which occurs before the request is sent. The SDK also reports "not loaded" if the
/// instance metadata service or STS did not respond, which is transient; an invalid profile is not.
fn classify_credentials_error(operation: &str, error: &CredentialsError) -> Failure {
    let kind = match error {
        CredentialsError::InvalidConfiguration(_) => FailureKind::Denied,
        _ => FailureKind::Again,
    };
    // The error's own message may quote the output of a credential process.
    let source = match find_cause::<IdentityError>(error) {
        Some(role) => role.to_string(),
        None if format_error_chain(error).contains("SSO") => "IAM Identity Center: run `aws sso login`".to_owned(),
        None => "the environment, profile or role".to_owned(),
    };
    Failure::new(kind, format!("{operation}: not sent: no AWS credentials could be had from {source}"))
        .with_code(Some(NO_CREDENTIALS))
}

/// Classifies an error response by its possible effect on the target.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/CommonErrors.html>
pub fn classify_response(operation: &str, status: u16, code: Option<&str>, message: &str) -> Failure {
    let Some(code) = code.or((status == 429).then_some("TooManyRequests")) else {
        return Failure::unknown(format!("{operation}: status {status} without an error code of AWS"));
    };
    let base_code = code.strip_suffix("Fault").unwrap_or(code);
    let kind = if is_throttling(base_code) || status == 429 {
        FailureKind::Again
    } else if !(400..500).contains(&status) || is_server_error(base_code) {
        FailureKind::Unknown
    } else if is_denial(base_code) {
        FailureKind::Denied
    } else if base_code.starts_with("NoSuch")
        || base_code.ends_with("NotFound")
        || base_code.ends_with("NotFoundException")
    {
        FailureKind::Missing
    } else if is_transient_state(base_code) {
        // The state is transient, such as a running backup or an earlier change in progress.
        FailureKind::Again
    } else {
        FailureKind::Refused
    };
    // A signature error quotes the signed headers, which include the session token.
    let detail = match base_code {
        "SignatureDoesNotMatch"
        | "IncompleteSignature"
        | "InvalidSignatureException"
        | "IncompleteSignatureException" => "the signature was refused".to_owned(),
        _ => one_line(message),
    };
    Failure::new(kind, format!("{operation}: {base_code} (status {status}): {detail}")).with_code(Some(base_code))
}

/// Returns true for server errors that some APIs send with a 4xx status. The request may have been executed.
fn is_server_error(code: &str) -> bool {
    matches!(
        code.strip_suffix("Exception").unwrap_or(code),
        "InternalError"
            | "InternalFailure"
            | "InternalServer"
            | "InternalServerError"
            | "InternalServiceError"
            | "RequestTimeout"
            | "Server"
            | "ServiceUnavailable"
    )
}

/// Returns true if the target is in a usually transient state in which it rejects the request.
fn is_transient_state(code: &str) -> bool {
    matches!(
        code,
        "InvalidDBInstanceState"
            | "InvalidDBClusterState"
            | "InvalidDBSnapshotState"
            | "InvalidGlobalClusterState"
            | "InvalidCacheClusterState"
            | "InvalidReplicationGroupState"
            | "InvalidGlobalReplicationGroupState"
            | "PriorRequestNotComplete"
            | "ConflictException"
            | "ConcurrentModificationException"
            | "ConcurrentUpdateException"
            | "PreconditionFailed"
            | "ResourceContention"
            | "ScalingActivityInProgress"
            | "ConcurrentModification"
            | "EntityTemporarilyUnmodifiable"
            | "InvalidDBClusterSnapshotState"
            | "OperationAborted"
            | "ResourceConflictException"
            | "TransactionInProgressException"
            | "UpdateInProgressException"
            // Capacity fluctuates while a whole region fails over.
            | "InsufficientDBInstanceCapacity"
            | "InsufficientDBClusterCapacity"
            | "InsufficientStorageClusterCapacity"
            | "InsufficientCacheClusterCapacity"
            | "InsufficientInstanceCapacity"
            // An earlier attempt may have created it, and a stale read missed it. The next observation shows who owns
            // it.
            | "DBInstanceAlreadyExists"
            | "DBClusterAlreadyExists"
    )
}

/// Returns true if `code` indicates throttling.
pub fn is_throttling(code: &str) -> bool {
    matches!(
        code,
        "Throttling"
            | "ThrottlingException"
            | "ThrottledException"
            | "Throttled"
            | "RequestThrottled"
            | "RequestThrottledException"
            | "RequestLimitExceeded"
            | "TooManyRequests"
            | "TooManyRequestsException"
            | "SlowDown"
            | "BandwidthLimitExceeded"
            | "EC2ThrottledException"
            | "KMSThrottling"
            | "KMSThrottlingException"
            | "ProvisionedThroughputExceededException"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classifies_error_responses() {
        use FailureKind::{Again, Denied, Missing, Refused, Unknown};
        let cases = [
            (400, Some("Throttling"), Again),
            (503, Some("SlowDown"), Again),
            (400, Some("InvalidDBInstanceState"), Again),
            (400, Some("InvalidDBInstanceStateFault"), Again),
            (400, Some("InvalidGlobalClusterStateFault"), Again),
            (400, Some("ScalingActivityInProgress"), Again),
            // From ARC: "There was a conflict with this request. Try again."
            (409, Some("ConflictException"), Again),
            (400, Some("KMSThrottling"), Again),
            (429, None, Again),
            (429, Some("LimitExceeded"), Again),
            (400, Some("InsufficientDBInstanceCapacity"), Again),
            (400, Some("DBClusterAlreadyExistsFault"), Again),
            (400, Some("InternalServiceErrorException"), Unknown),
            (408, Some("RequestTimeoutException"), Unknown),
            (400, Some("KMSAccessDenied"), Denied),
            (404, Some("DBInstanceNotFound"), Missing),
            (404, Some("DBInstanceNotFoundFault"), Missing),
            (404, Some("NoSuchHostedZone"), Missing),
            (404, Some("NotFound"), Missing),
            (403, Some("AccessDenied"), Denied),
            (403, Some("ExpiredToken"), Denied),
            (400, Some("ValidationError"), Refused),
            (400, Some("InvalidParameterCombination"), Refused),
            (500, Some("InternalFailure"), Unknown),
            (503, Some("ServiceUnavailable"), Unknown),
            (200, Some("Odd"), Unknown),
            (403, None, Unknown),
            (502, None, Unknown),
        ];
        for (status, code, kind) in cases {
            assert_eq!(classify_response("rds", status, code, "why").kind, kind, "{status} {code:?}");
        }
    }

    #[test]
    fn unavailable_credentials_are_retryable() {
        use aws_sdk_rds::config::http::HttpResponse;
        use aws_sdk_rds::error::{ConnectorError, SdkError};
        use aws_sdk_rds::operation::describe_db_instances::DescribeDBInstancesError;
        for (error, kind) in [
            (CredentialsError::not_loaded("the metadata service cannot be reached"), FailureKind::Again),
            (CredentialsError::provider_timed_out(std::time::Duration::from_secs(5)), FailureKind::Again),
            (CredentialsError::provider_error("STS: 503"), FailureKind::Again),
            (CredentialsError::invalid_configuration("no such profile"), FailureKind::Denied),
        ] {
            let error: SdkError<DescribeDBInstancesError, HttpResponse> =
                SdkError::dispatch_failure(ConnectorError::other(Box::new(error), None));
            assert_eq!(classify("rds", &error).kind, kind, "{error:?}");
        }
    }

    #[test]
    fn signature_error_does_not_leak_session_token() {
        let message = "The canonical string should have been x-amz-security-token:CANARY";
        let failure = classify_response("rds", 403, Some("SignatureDoesNotMatch"), message);
        assert!(!failure.reason.contains("CANARY"), "{failure}");
    }
}
