//! Waits for the local prerequisites of an attempt. Their failure is never attributed to the target.

use std::time::Instant;

use super::classify::ProbeError;
use super::stage::{Stage, in_stage};
use crate::sdk::clients::{Api, Clients, LimitedApi};
use crate::sdk::config::{SecretText, ServerName};
use model::CauseKind;

/// Waits for the rate limit that plans and probes share. A timeout is never attributed to the target.
pub async fn wait_for_rate_limit(clients: &Clients, api: Api, deadline: Instant) -> Result<(), ProbeError> {
    wait_for_budget(clients, LimitedApi::global(api.name()), deadline).await
}

/// Like [`wait_for_rate_limit`], for the API of one region or cluster.
pub(crate) async fn wait_for_budget(clients: &Clients, api: LimitedApi, deadline: Instant) -> Result<(), ProbeError> {
    let paced = in_stage(Stage::Limit, clients.budget(api).wait(deadline)).await;
    paced.map_err(|failure| ProbeError::local(CauseKind::LocalThrottled, failure.reason))
}

/// Reads a string that may be a secret reference, using a blocking thread for references.
pub async fn read_secret(text: &SecretText) -> Result<String, ProbeError> {
    match text {
        SecretText::Plain(text) => Ok(text.clone()),
        SecretText::Reference(secret) => {
            let secret = secret.clone();
            let result = in_stage(Stage::Secret, tokio::task::spawn_blocking(move || secret.read())).await;
            match result {
                Ok(Ok(text)) => Ok(text),
                Ok(Err(error)) => Err(ProbeError::local(CauseKind::LocalCredentials, error.to_string())),
                Err(_) => Err(ProbeError::local(CauseKind::LocalCredentials, "the secret could not be read")),
            }
        }
    }
}

/// Reads a server name, using a blocking thread if it comes from a URL file.
pub async fn read_server_name(name: &ServerName) -> Result<String, ProbeError> {
    if let ServerName::Written(name) = name {
        return Ok(name.clone());
    }
    let name = name.clone();
    match in_stage(Stage::Secret, tokio::task::spawn_blocking(move || name.read())).await {
        Ok(Ok(name)) => Ok(name),
        Ok(Err(reason)) => Err(ProbeError::local(CauseKind::LocalCredentials, reason)),
        Err(_) => Err(ProbeError::local(CauseKind::LocalCredentials, "the file of the address could not be read")),
    }
}
