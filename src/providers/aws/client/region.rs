//! The configuration, credentials and SDK clients of one region.

use std::any::{Any, TypeId};
use std::collections::{BTreeMap, HashMap};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use aws_config::retry::RetryConfig;
use aws_config::timeout::TimeoutConfig;
use aws_config::{AppName, BehaviorVersion, ConfigLoader, SdkConfig};
use aws_credential_types::Credentials;
use aws_credential_types::provider::error::CredentialsError;
use aws_credential_types::provider::{ProvideCredentials, SharedCredentialsProvider};
use aws_types::service_config::ServiceConfigKey;

use super::classify::classify_credentials_error;
use super::credentials::{self, HedgedProvider};
use super::endpoint::Variant;
use crate::sdk::clients::CONNECT_TIMEOUT;
use crate::sdk::failure::Failure;
use crate::sdk::host::watched_files::Fingerprint;
use model::AwsRole;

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
    #[cfg(feature = "arc")]
    routing_controls: Mutex<BTreeMap<String, aws_sdk_route53recoverycluster::Client>>,
}

impl Region {
    fn new(config: SdkConfig, files: Fingerprint) -> Self {
        Self {
            config,
            files,
            signing_credentials: tokio::sync::Mutex::default(),
            service_clients: Mutex::default(),
            #[cfg(feature = "arc")]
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
        let http_client = super::http_client::build();
        let loader = |region: &str| {
            let mut loader = aws_config::defaults(BehaviorVersion::latest())
                .region(aws_config::Region::new(region.to_owned()))
                .http_client(http_client.clone())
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
    #[cfg(feature = "arc")]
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
