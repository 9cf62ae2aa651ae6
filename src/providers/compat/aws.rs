//! Former AWS calls that take no permit, and former methods of AWS types.

use std::error::Error;
use std::sync::Arc;
use std::time::Instant;

use aws_sdk_rds::config::http::HttpResponse;
use aws_sdk_rds::error::{ProvideErrorMetadata, SdkError};

use crate::aws::client::classify;
use crate::aws::client::signed::{Reply, Request, SignedRequest};
use crate::aws::elasticache::ElasticacheFailover;
#[cfg(feature = "elasticache")]
use crate::aws::elasticache::failover::Failover;
use crate::aws::probe_client::{AwsProbeClient, to_probe_error};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::stage::{Stage, in_stage};

#[deprecated = "takes no permit"]
pub async fn call<T, E>(
    operation: &str,
    deadline: Instant,
    request: impl Future<Output = Result<T, SdkError<E, HttpResponse>>>,
) -> Result<T, Failure>
where
    E: ProvideErrorMetadata + Error + Send + Sync + 'static,
{
    match tokio::time::timeout_at(deadline.into(), request).await {
        Ok(response) => response.map_err(|error| classify(operation, &error)),
        Err(_) => Err(Failure::unknown(format!("{operation}: no answer in time"))),
    }
}

#[doc(hidden)]
impl SignedRequest {
    #[deprecated = "takes no permit"]
    pub async fn read(self, deadline: Instant) -> Result<Reply, Failure> {
        self.deliver_without_permit(deadline).await
    }
    #[deprecated = "takes no permit"]
    pub async fn write(self, deadline: Instant) -> Result<(), Failure> {
        self.deliver_without_permit(deadline).await.map(drop)
    }
}

#[doc(hidden)]
impl AwsProbeClient {
    #[deprecated = "takes no permit"]
    #[allow(deprecated)]
    pub async fn ask<T, E>(
        &self,
        operation: &str,
        deadline: Instant,
        request: impl Future<Output = Result<T, SdkError<E, HttpResponse>>>,
    ) -> Result<T, ProbeError>
    where
        E: ProvideErrorMetadata + Error + Send + Sync + 'static,
    {
        self.call(operation, deadline, request).await
    }
    #[deprecated = "takes no permit"]
    pub async fn read(&self, request: Request) -> Result<serde_json::Value, ProbeError> {
        let deadline = self.deadline();
        let region = self.clients(deadline).await?;
        let signed =
            in_stage(Stage::Secret, request.sign(&self.clients, &region, deadline)).await.map_err(to_probe_error)?;
        let reply = in_stage(Stage::ControlPlane, signed.deliver_without_permit(deadline)).await;
        reply.map(|reply| reply.value).map_err(to_probe_error)
    }
    #[deprecated = "takes no permit"]
    #[allow(deprecated)]
    pub async fn call<T, E>(
        &self,
        operation: &str,
        deadline: Instant,
        request: impl Future<Output = Result<T, SdkError<E, HttpResponse>>>,
    ) -> Result<T, ProbeError>
    where
        E: ProvideErrorMetadata + Error + Send + Sync + 'static,
    {
        in_stage(Stage::ControlPlane, call(operation, deadline, request)).await.map_err(to_probe_error)
    }
}

#[doc(hidden)]
#[cfg(feature = "elasticache")]
impl Failover {
    #[deprecated = "use `ActionConfig::build`"]
    pub fn new(params: ElasticacheFailover, clients: Arc<Clients>) -> Result<Self, String> {
        Self::try_new(params, clients).map_err(|error| error.to_string())
    }
}

#[doc(hidden)]
impl crate::aws::cloudwatch::CloudwatchProbe {
    #[deprecated = "use `window_size`"]
    pub fn of(&self) -> u32 {
        self.window_size()
    }
}

#[doc(hidden)]
impl crate::aws::secretsmanager::SecretsmanagerPut {
    #[deprecated = "use `ActionConfig::errors`"]
    pub fn one_way(&self) -> Result<(), String> {
        self.validate().map_err(|error| error.to_string())
    }
}
