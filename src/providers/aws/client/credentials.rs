//! AWS credential providers for the daemon's own identity, a profile or a role, with STS fallback across regions.

use std::path::PathBuf;
use std::time::Duration;

use aws_config::SdkConfig;
use aws_config::profile::ProfileFileCredentialsProvider;
use aws_config::provider_config::ProviderConfig;
use aws_config::sts::AssumeRoleProvider;
use aws_credential_types::provider::error::CredentialsError;
use aws_credential_types::provider::{ProvideCredentials, SharedCredentialsProvider, future};
use aws_sdk_sts::error::ProvideErrorMetadata;
use aws_sdk_sts::operation::assume_role::AssumeRoleError;

use crate::sdk::failure::find_cause;
use model::AwsRole;

/// Delay after which STS in the second region is tried as well. The SDK allows 5 s for both.
const HEDGE_DELAY: Duration = Duration::from_millis(1500);

/// Returns the paths of the SDK's shared credentials and configuration files. The SDK reads them only once.
/// <https://docs.aws.amazon.com/sdkref/latest/guide/file-location.html>
pub(crate) fn shared_files() -> [PathBuf; 2] {
    let home = PathBuf::from(std::env::var_os("HOME").unwrap_or_default());
    [("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials"), ("AWS_CONFIG_FILE", "~/.aws/config")].map(
        |(name, default)| {
            let path = std::env::var_os(name).map_or_else(|| PathBuf::from(default), PathBuf::from);
            path.strip_prefix("~").map_or_else(|_| path.clone(), |relative| home.join(relative))
        },
    )
}

/// Returns the credentials provider for an identity, using STS in the region of `sdk_config`.
pub(crate) async fn provider_for(
    role: Option<&AwsRole>,
    mut sdk_config: SdkConfig,
) -> Option<SharedCredentialsProvider> {
    let Some(role) = role else { return sdk_config.credentials_provider() };
    if let Some(profile) = &role.profile {
        // Do not use the default chain with this profile: keys in the environment would take precedence.
        let config = ProviderConfig::without_region().with_region(sdk_config.region().cloned());
        let config = config.with_http_client(super::http_client::build());
        let provider = ProfileFileCredentialsProvider::builder().configure(&config).profile_name(profile).build();
        let named = NamedProvider::shared(
            format!("the profile {profile}"),
            "is it in the AWS files of failoverd's user?",
            provider,
        );
        sdk_config = sdk_config.into_builder().credentials_provider(named).build();
    }
    let Some(arn) = &role.arn else { return sdk_config.credentials_provider() };
    let mut builder = AssumeRoleProvider::builder(arn).session_name("failoverd").configure(&sdk_config);
    if let Some(id) = &role.external_id {
        builder = builder.external_id(id);
    }
    let hint = "cannot call STS for it: check failoverd's own credentials, and that STS is reachable";
    Some(NamedProvider::shared(format!("the role {arn}"), hint, builder.build().await))
}

/// A provider whose errors name the identity.
#[derive(Debug)]
struct NamedProvider {
    name: String,
    hint: &'static str,
    provider: SharedCredentialsProvider,
}

impl NamedProvider {
    fn shared(
        name: String,
        hint: &'static str,
        provider: impl ProvideCredentials + 'static,
    ) -> SharedCredentialsProvider {
        SharedCredentialsProvider::new(Self { name, hint, provider: SharedCredentialsProvider::new(provider) })
    }
}

impl ProvideCredentials for NamedProvider {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        future::ProvideCredentials::new(async {
            self.provider.provide_credentials().await.map_err(|error| {
                let error_code = find_cause::<AssumeRoleError>(&error).and_then(|error_code| error_code.code());
                let identity_error = IdentityError(format!("{}: {}", self.name, error_code.unwrap_or(self.hint)));
                if is_permanent(&error) || error_code.is_some_and(is_denial) {
                    CredentialsError::invalid_configuration(identity_error)
                } else {
                    CredentialsError::provider_error(identity_error)
                }
            })
        })
    }
}

fn is_permanent(error: &CredentialsError) -> bool {
    matches!(error, CredentialsError::InvalidConfiguration(_))
}

/// Names the identity whose credentials could not be obtained, and the reason.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct IdentityError(String);

/// Fetches the same credentials through two providers. Credentials from a regional STS endpoint are valid in all
/// regions. <https://docs.aws.amazon.com/IAM/latest/UserGuide/id_credentials_temp_enable-regions.html>
#[derive(Debug)]
pub(crate) struct HedgedProvider(pub SharedCredentialsProvider, pub SharedCredentialsProvider);

impl ProvideCredentials for HedgedProvider {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        future::ProvideCredentials::new(async {
            let mut first = Box::pin(self.0.provide_credentials());
            match tokio::time::timeout(HEDGE_DELAY, &mut first).await {
                Ok(Err(error)) if !is_permanent(&error) => self.1.provide_credentials().await,
                Ok(result) => result,
                Err(_) => {
                    let race = futures::future::select_ok([first, Box::pin(self.1.provide_credentials())]);
                    race.await.map(|(credentials, _)| credentials)
                }
            }
        })
    }
}

/// Returns true if `code` indicates an authentication or authorization failure.
pub(crate) fn is_denial(code: &str) -> bool {
    matches!(
        code,
        "AccessDenied"
            | "AccessDeniedException"
            | "AuthorizationError"
            | "AuthFailure"
            | "ExpiredToken"
            | "ExpiredTokenException"
            | "RequestExpired"
            | "InvalidClientTokenId"
            | "InvalidAccessKeyId"
            | "KMSAccessDenied"
            | "MissingAuthenticationToken"
            | "NotAuthorized"
            | "OptInRequired"
            | "SubscriptionRequiredException"
            | "SignatureDoesNotMatch"
            | "IncompleteSignature"
            | "UnauthorizedOperation"
            | "UnrecognizedClientException"
    )
}
