//! Former functions of `clients` whose signatures name a vendor's crate.

use crate::kubernetes::client;
use crate::sdk::config::KubernetesCluster;
use crate::sdk::failure::Failure;

#[deprecated = "use `parse_name`"]
pub fn name(text: &str) -> Result<hickory_resolver::proto::rr::Name, String> {
    crate::sdk::net::dns::parse_name(text).map_err(|error| error.to_string())
}

#[deprecated = "use `Clients::kubernetes`"]
pub async fn connect(cluster: &KubernetesCluster) -> Result<kube::Client, Failure> {
    client::build(client::load_config(cluster).await?).await
}
