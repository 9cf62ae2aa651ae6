//! `kubernetes.create_job` and `delete_pods`.

use anyhow::{Result, ensure};
use kernel::model::Observed;
use serde_json::json;

use super::super::{WAIT_TIMEOUT, expect_accepted, expect_done, expect_impossible, expect_not_done, expect_refused};
use super::{
    admin_action, deploy_and_wait, expect_failed, expect_outputs, interrupt_after, jsonpath, kubectl, kubectl_with,
    restricted_action, set_pod_status,
};
use crate::actions::{expect_in_progress, expect_not_yet};
use fleet::kube::Kube;

const CREATE_JOB: &str = "kubernetes.create_job";
const DELETE_PODS: &str = "kubernetes.delete_pods";

pub async fn run_checks(kube: &Kube) -> Result<()> {
    runs_job_once(kube).await?;
    deletes_only_original_pods(kube).await
}

/// Sets the phase of the Job's pod, as if its container had exited.
async fn finish_job_pod(kube: &Kube, job: &str, phase: &str) -> Result<()> {
    let deadline = std::time::Instant::now() + WAIT_TIMEOUT;
    loop {
        let pod = jsonpath(kube, &format!("-n jobs get pods -l job-name={job}"), ".items[*].metadata.name").await?;
        if !pod.is_empty() {
            kubectl(kube, &format!("-n jobs wait pod/{pod} --for=condition=Ready --timeout=30s")).await?;
            return set_pod_status(kube, "jobs", &pod, json!({ "phase": phase })).await;
        }
        ensure!(std::time::Instant::now() < deadline, "the Job {job} made no pod");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
}

async fn runs_job_once(kube: &Kube) -> Result<()> {
    kubectl(kube, "create namespace jobs").await?;
    // 1.20 serves CronJobs only as a beta API. The step discovers the version itself.
    let api_version = kube.api_version("batch", "cronjobs").await?;
    let cron_job = json!({
        "apiVersion": api_version, "kind": "CronJob",
        "metadata": { "name": "data-replay", "namespace": "jobs" },
        "spec": { "schedule": "0 0 1 1 *", "suspend": true, "jobTemplate": {
            "metadata": { "labels": { "of": "replay" } },
            "spec": { "backoffLimit": 0, "ttlSecondsAfterFinished": 1, "template": { "spec": {
                "restartPolicy": "Never", "containers": [{ "name": "main", "image": "registry.invalid/x:1" }],
            } } },
        } },
    });
    kubectl_with(kube, "create -f -", &cron_job.to_string()).await?;
    let params = json!({ "cron_job": "jobs/data-replay" });
    let run = admin_action(kube, CREATE_JOB, "replay", params.clone());
    expect_not_done(run.observe().await)?;
    expect_not_yet(run.verify_once().await)?;
    expect_accepted(run.apply().await)?;
    expect_in_progress(run.observe().await)?;
    // After a crash, the existing Job is found and not created again.
    expect_accepted(admin_action(kube, CREATE_JOB, "replay", params.clone()).apply().await)?;
    let names = || jsonpath(kube, "-n jobs get jobs -l of=replay", ".items[*].metadata.name");
    let name = names().await?;
    ensure!(name.starts_with("data-replay-") && !name.contains(' '), "{name}");
    finish_job_pod(kube, &name, "Succeeded").await?;
    run.verify().await?;
    assert_eq!(expect_outputs(run.verify_once().await)?.get("job"), Some(&name));
    expect_done(run.observe().await)?;
    let ttl = jsonpath(kube, &format!("-n jobs get job {name}"), ".spec.ttlSecondsAfterFinished").await?;
    assert_eq!(ttl, "", "a Job that deletes itself would be made again");

    // Another step creates its own Job, which fails.
    let failing = admin_action(kube, CREATE_JOB, "fails", params.clone());
    expect_accepted(failing.apply().await)?;
    let both = names().await?;
    let second = both.split(' ').find(|candidate| *candidate != name).unwrap_or_default().to_owned();
    finish_job_pod(kube, &second, "Failed").await?;
    let reason = failing.verify().await.expect_err("it has failed").to_string();
    ensure!(reason.contains("BackoffLimitExceeded"), "{reason}");
    expect_failed(failing.verify_once().await)?;
    let observed = failing.observe().await;
    ensure!(matches!(&observed, Observed::Unsuccessful { reason, .. } if reason.contains(&second)), "{observed:?}");
    // A retry creates one more.
    ensure!(!expect_accepted(failing.apply().await)?.contains(&second));
    expect_accepted(failing.apply().await)?;
    assert_eq!(names().await?.split(' ').count(), 3);

    let mut other = admin_action(kube, CREATE_JOB, "replay", params.clone());
    other.context.run = Some("RUN-20991231-001".into());
    expect_not_done(other.observe().await)?;
    expect_impossible(admin_action(kube, CREATE_JOB, "x", json!({ "cron_job": "jobs/none" })).observe().await)?;
    expect_refused(admin_action(kube, CREATE_JOB, "x", json!({ "cron_job": "jobs/none" })).apply().await, false)?;
    ensure!(
        expect_impossible(restricted_action(kube, CREATE_JOB, params).observe().await)?
            .contains("`get` on jobs.batch is needed")
    );
    Ok(())
}

async fn deletes_only_original_pods(kube: &Kube) -> Result<()> {
    deploy_and_wait(kube, "replaced", "api", 3).await?;
    deploy_and_wait(kube, "replaced", "other", 1).await?;
    let uids = || async {
        let text = jsonpath(kube, "-n replaced get pods -l app=api", ".items[*].metadata.uid").await?;
        anyhow::Ok(text.split(' ').map(str::to_owned).collect::<std::collections::BTreeSet<_>>())
    };
    let old = uids().await?;
    let params = json!({ "namespace": "replaced", "selector": "app=api" });
    let mut delete = admin_action(kube, DELETE_PODS, "step", params.clone());
    let Observed::NotDone { evidence, .. } = delete.observe().await else { panic!("they stand") };
    ensure!(evidence.contains("3 of 3"), "{evidence}");
    // Interrupt after storing the list and deleting one pod. Its replacement starts in the meantime.
    interrupt_after(&mut delete, 2).await?;
    kubectl(kube, "-n replaced rollout status deployment/api --timeout=30s").await?;
    let Observed::NotDone { evidence, .. } = delete.observe().await else { panic!("two stand") };
    ensure!(evidence.contains("2 of 3"), "{evidence}");
    let replaced: Vec<String> = uids().await?.difference(&old).cloned().collect();
    assert_eq!(replaced.len(), 1);

    let delete = admin_action(kube, DELETE_PODS, "step", params.clone());
    delete.run().await?;
    assert_eq!(delete.permits.request_count(), 2, "not the list again, and not what was replaced");
    expect_done(delete.observe().await)?;
    let current = uids().await?;
    ensure!(current.is_disjoint(&old) && current.contains(&replaced[0]), "{current:?}");
    // A repeated apply does not delete the replacement pods.
    expect_accepted(delete.apply().await)?;
    assert_eq!(delete.permits.request_count(), 2);
    let others = jsonpath(kube, "-n replaced get pods -l app=other", ".items[*].metadata.name").await?;
    ensure!(!others.is_empty() && !others.contains(' '));

    let no_match = json!({ "namespace": "replaced", "selector": "app=none" });
    ensure!(
        expect_impossible(admin_action(kube, DELETE_PODS, "step2", no_match.clone()).observe().await)?
            .contains("no pod")
    );
    expect_refused(admin_action(kube, DELETE_PODS, "step2", no_match).apply().await, false)?;
    ensure!(
        expect_impossible(restricted_action(kube, DELETE_PODS, params).observe().await)?
            .contains("`get` on configmaps is needed")
    );
    Ok(())
}
