//! `failoverd iam` and `failoverd rbac`: their output, and that the generated roles are sufficient and minimal on a
//! real Kubernetes API. IAM evaluation is tested with iam-simulate next to the code that generates the policies.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::authorization::v1::SubjectAccessReview;
use kube::api::{Api, PostParams};
use serde_json::{Value, json};

use crate::actions::kube::kubectl_with;
use crate::actions::{ActionUnderTest, WAIT_TIMEOUT, clients};
use fleet::eventually;
use fleet::kube::{BACKUP_CONTEXT, Kube};

const SERVICE_ACCOUNT: &str = "system:serviceaccount:failoverd:failoverd";

fn run_failoverd(args: &[&str]) -> Result<(i32, String, String)> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_failoverd"));
    let output = command.args(args).current_dir(env!("CARGO_MANIFEST_DIR")).env("NO_COLOR", "1").output()?;
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Ok((output.status.code().unwrap_or(-1), text(output.stdout), text(output.stderr)))
}

#[test]
fn tables_explain_permissions_and_json_is_available() -> Result<()> {
    let example = "config/examples/minimal.toml";
    let (code, table, err) = run_failoverd(&["iam", example])?;
    assert_eq!(code, 0, "{err}");
    for word in ["rds:PromoteReadReplica", "db:shop-replica", "plan regional-failover, step", "route critical", "6144"]
    {
        ensure!(table.contains(word), "{word} is not in\n{table}");
    }
    let (code, json, _) = run_failoverd(&["iam", "--json", "--config", example, "--account", "123456789012"])?;
    let parsed: Value = serde_json::from_str(&json)?;
    assert_eq!((code, &parsed["policies"][0]["document"]["Version"]), (0, &json!("2012-10-17")));
    let (code, table, _) = run_failoverd(&["rbac", example])?;
    ensure!(code == 0 && table.contains("backup-cluster") && table.contains("deployments.apps"), "{table}");
    let (code, _, err) = run_failoverd(&["rbac", example, "--document=elsewhere"])?;
    ensure!(code == 2 && err.contains("there is no cluster elsewhere; there are backup-cluster"), "{err}");
    assert_eq!(run_failoverd(&["iam", example, "--account", "12"])?.0, 2);
    assert_eq!(run_failoverd(&["iam", "/nonexistent.toml"])?.0, 2);
    let (code, stdout, _) = run_failoverd(&["rbac", "config/examples/first.toml"])?;
    ensure!(code == 0 && stdout.contains("needs no Kubernetes permissions"), "{stdout}");
    Ok(())
}

/// Returns a kubeconfig for the same cluster that impersonates failoverd's service account.
pub(crate) fn impersonating_kubeconfig(kube: &Kube) -> Result<tempfile::NamedTempFile> {
    let mut config: Value = serde_saphyr::from_str(&std::fs::read_to_string(kube.kubeconfig())?)?;
    let dir = kube.kubeconfig().parent().context("it is in a folder")?;
    for user in config["users"].as_array_mut().context("users")? {
        user["user"]["as"] = json!(SERVICE_ACCOUNT);
    }
    for cluster in config["clusters"].as_array_mut().context("clusters")? {
        if let Some(file) = cluster["cluster"]["certificate-authority"].as_str().map(Path::new) {
            cluster["cluster"]["certificate-authority"] = json!(dir.join(file));
        }
    }
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), config.to_string())?;
    Ok(file)
}

#[tokio::test]
async fn generated_roles_allow_the_plan_and_nothing_else() -> Result<()> {
    let kube = Kube::real().await?;
    for (namespace, name) in [("shop", "api"), ("shop", "web"), ("other", "api")] {
        kube.create_deployment(namespace, name, 1).await?;
    }
    let client = kube.client(BACKUP_CONTEXT).await?;
    let (_, yaml, _) = run_failoverd(&["rbac", "config/examples/minimal.toml", "--document"])?;
    kubectl_with(&kube, "apply -f -", &yaml).await?;
    let reviews: Api<SubjectAccessReview> = Api::all(client.clone());
    let is_allowed = async |verb: &str, group: &str, resource: &str, namespace: &str, name: &str| -> Result<bool> {
        let attributes =
            json!({ "verb": verb, "group": group, "resource": resource, "namespace": namespace, "name": name });
        let review = json!({ "metadata": {}, "spec": { "user": SERVICE_ACCOUNT, "resourceAttributes": attributes } });
        let response = reviews.create(&PostParams::default(), &serde_json::from_value(review)?).await?;
        Ok(response.status.is_some_and(|status| status.allowed))
    };
    eventually(WAIT_TIMEOUT, "the roles to hold", async || {
        ensure!(is_allowed("patch", "apps", "deployments", "shop", "api").await?, "not yet");
        Ok(())
    })
    .await?;
    ensure!(is_allowed("list", "", "resourcequotas", "shop", "").await?, "readiness looks at them");
    for (verb, group, resource, namespace, name) in [
        ("patch", "apps", "deployments", "shop", "web"),
        ("patch", "apps", "deployments", "other", "api"),
        ("delete", "apps", "deployments", "shop", "api"),
        ("list", "apps", "deployments", "shop", ""),
        ("get", "", "secrets", "shop", "api"),
        ("create", "", "pods/exec", "shop", "api"),
        ("list", "", "resourcequotas", "other", ""),
        ("patch", "argoproj.io", "applications", "argocd", "shop"),
    ] {
        ensure!(!is_allowed(verb, group, resource, namespace, name).await?, "{verb} {resource} {namespace}/{name}");
    }

    // Run the step itself with only these permissions.
    let config = impersonating_kubeconfig(&kube)?;
    let scale = |deployment: &str| {
        let params = json!({
            "kubeconfig": config.path(), "context": BACKUP_CONTEXT, "deployment": deployment, "replicas": 2,
        });
        ActionUnderTest::new("kubernetes.scale", params, &Arc::new(clients()))
    };
    scale("shop/api").run().await?;
    assert_eq!(kube.replicas("shop", "api").await?, 2);
    for other in ["shop/web", "other/api"] {
        let result = scale(other).apply().await;
        ensure!(format!("{result:?}").contains("Refused"), "{other}: {result:?}");
    }
    assert_eq!((kube.replicas("shop", "web").await?, kube.replicas("other", "api").await?), (1, 1));
    Ok(())
}
