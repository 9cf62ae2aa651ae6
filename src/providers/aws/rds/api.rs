//! RDS reads shared by all actions, and the outputs that they produce for later steps.

use std::sync::Arc;
use std::time::Instant;

use aws_sdk_rds::Client;
use aws_sdk_rds::types::{DbCluster, DbInstance, GlobalCluster};

use super::listing;
use super::status::{cluster_status, is_serving};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use model::{Outputs, Verified};

/// Returns a region's client once the RDS rate limit allows a call.
pub(crate) async fn paced_client(clients: &Clients, region: &str, deadline: Instant) -> Result<Client, Failure> {
    Ok(clients.paced("rds", region, deadline).await?.api(Client::new))
}

/// Fetches an instance. Fails with [`FailureKind::Missing`] if it does not exist.
pub(crate) async fn fetch_instance(
    clients: &Clients,
    region: &str,
    name: &str,
    deadline: Instant,
) -> Result<DbInstance, Failure> {
    listing::fetch(clients, region, name, deadline).await.map(Arc::unwrap_or_clone)
}

/// Fetches an instance, or returns `None` if it does not exist.
pub(crate) async fn find_instance(
    clients: &Clients,
    region: &str,
    name: &str,
    deadline: Instant,
) -> Result<Option<DbInstance>, Failure> {
    match fetch_instance(clients, region, name, deadline).await {
        Ok(db_instance) => Ok(Some(db_instance)),
        Err(failure) if failure.kind == FailureKind::Missing => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Fetches a cluster by identifier or ARN.
pub(crate) async fn fetch_cluster(
    clients: &Clients,
    region: &str,
    name: &str,
    deadline: Instant,
) -> Result<DbCluster, Failure> {
    listing::fetch(clients, region, name, deadline).await.map(Arc::unwrap_or_clone)
}

/// Fetches a global database through the API of `region`.
pub(crate) async fn fetch_global_cluster(
    clients: &Clients,
    region: &str,
    name: &str,
    deadline: Instant,
) -> Result<GlobalCluster, Failure> {
    listing::fetch(clients, region, name, deadline).await.map(Arc::unwrap_or_clone)
}

/// Returns the connection details for later steps, or `None` while RDS reports no endpoint.
pub(crate) fn instance_outputs(instance: &DbInstance) -> Option<Outputs> {
    let endpoint = instance.endpoint()?;
    let address = endpoint.address().filter(|address| !address.is_empty())?;
    let name = instance.db_instance_identifier().unwrap_or_default();
    Some(Outputs::from([
        ("endpoint".to_owned(), address.to_owned()),
        ("port".to_owned(), endpoint.port()?.to_string()),
        ("instance".to_owned(), name.to_owned()),
    ]))
}

fn cluster_outputs(db_cluster: &DbCluster) -> Option<Outputs> {
    let endpoint = db_cluster.endpoint().filter(|endpoint| !endpoint.is_empty())?;
    let port = db_cluster.port()?;
    Some(Outputs::from([("endpoint".to_owned(), endpoint.to_owned()), ("port".to_owned(), port.to_string())]))
}

/// Returns `Yes` once the cluster is serving and has an endpoint.
pub(crate) fn verify_serving(db_cluster: &DbCluster, evidence: String) -> Verified {
    match cluster_outputs(db_cluster) {
        Some(outputs) if is_serving(cluster_status(db_cluster)) => Verified::Yes { evidence, outputs },
        _ => Verified::NotYet { evidence: format!("{evidence}; the cluster is {}", cluster_status(db_cluster)) },
    }
}
