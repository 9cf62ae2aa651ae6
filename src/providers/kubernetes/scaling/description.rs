//! Describes the release that a workload runs.

use std::sync::Arc;
use std::time::Instant;

use super::target::ScaleTarget;
use crate::kubernetes::KubernetesScale;
use crate::kubernetes::api::object::{integer_at, is_status_current, value_at};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::readiness::description::{Description, container_image};

pub(crate) async fn describe(
    params: &KubernetesScale,
    clients: &Arc<Clients>,
    deadline: Instant,
) -> Result<Description, Failure> {
    let target = ScaleTarget::new(params, 0, clients).map_err(|error| Failure::refused(error.to_string()))?;
    let object = target.cluster.get(&target.kind, &target.object_ref, deadline).await?;
    let containers = value_at(&object, "/spec/template/spec/containers").as_array().into_iter().flatten();
    let images = containers.filter_map(|own| Some(container_image(own["name"].as_str()?, own["image"].as_str()?)));
    let mut description = Description::from(images.collect::<Vec<_>>());
    description.is_in_rollout = !is_status_current(&object)
        || integer_at(&object, "/status/updatedReplicas") < integer_at(&object, "/status/replicas");
    Ok(description)
}
