//! What the backup cluster has that a failover could use.

use std::time::Instant;

use kube::ResourceExt as _;
use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind, ListParams};

use super::MOST;
use super::draft::{Draft, Target, quoted};
use crate::clients::{Clients, Failure, kubernetes};
use crate::settings::KubernetesCluster;

pub(crate) async fn read(
    draft: &mut Draft,
    clients: &Clients,
    context: Option<String>,
    until: Instant,
) -> Result<String, Failure> {
    let named = context.as_ref().map(|context| format!("context = {}, ", quoted(context))).unwrap_or_default();
    let client = clients.kubernetes(&KubernetesCluster { kubeconfig: None, context }, until).await?;
    let list = async |group: &str, kind: &str| {
        let api = Api::<DynamicObject>::all_with(
            client.clone(),
            &ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", kind)),
        );
        let some = ListParams::default().limit(MOST as u32).fields("metadata.namespace!=kube-system");
        kubernetes::call(&format!("list each {kind}"), until, api.list(&some)).await.map(|list| list.items)
    };
    let deployments = list("apps", "Deployment").await?;
    let lines = format!("interval = \"10s\"\nkubernetes = {{ {named}readyz = true }}");
    draft.probe("backup-cluster", &Target { lines, region: None });
    for deployment in &deployments {
        let name = format!("{}/{}", deployment.namespace().unwrap_or_default(), deployment.name_any());
        let now = deployment.data["spec"]["replicas"].as_u64().unwrap_or(1);
        let step = format!("kubernetes.scale = {{ {named}deployment = {}, replicas = {} }}", quoted(&name), now.max(1));
        draft.step(&format!("scale-{name}"), &format!("It has {now} now. Write how many carry the full load."), &step);
    }
    if deployments.len() == MOST {
        draft.open.push(format!("Which Deployments there are beyond the first {MOST}."));
    }
    let groups = kubernetes::call("list the API groups", until, client.list_api_groups()).await?.groups;
    let databases = match groups.iter().find(|group| group.name == "postgresql.cnpg.io") {
        Some(group) => list(&group.name, "Cluster").await?,
        None => Vec::new(),
    };
    // <https://cloudnative-pg.io/documentation/current/service_management/>
    for database in &databases {
        let (name, namespace) = (database.name_any(), database.namespace().unwrap_or_default());
        let lines = format!(
            "tcp = {{ address = {} }}   # known inside the cluster only",
            quoted(&format!("{name}-rw.{namespace}.svc:5432"))
        );
        draft.probe(&name, &Target { lines, region: None });
        if database.data["spec"]["replica"]["enabled"] == true {
            let why = format!(
                "{namespace}/{name} is a replica cluster. The file is its manifest with spec.replica.enabled: false."
            );
            draft.step(
                &format!("promote-{name}"),
                &why,
                &format!("kubernetes.apply = {{ {named}path = {} }}", quoted(&format!("/etc/failoverd/{name}.yaml"))),
            );
        }
    }
    Ok(format!("Deployments: {}, CloudNativePG clusters: {}", deployments.len(), databases.len()))
}
