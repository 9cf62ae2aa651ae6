//! `velero.restore`, with Velero's custom resources. The test acts as Velero's controller.

use anyhow::{Result, ensure};
use kernel::model::{Observed, Verified};
use serde_json::{Value, json};

use super::super::{expect_accepted, expect_done, expect_impossible, expect_not_done, expect_refused};
use super::{admin_action, expect_failed, expect_outputs, jsonpath, kubectl, kubectl_with, restricted_action};
use crate::actions::{expect_in_progress, expect_not_yet};
use fleet::kube::Kube;

const RESTORE: &str = "velero.restore";

/// Returns a Velero CustomResourceDefinition that accepts any fields.
pub fn crd(kind: &str, plural: &str) -> Value {
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("{plural}.velero.io") },
        "spec": {
            "group": "velero.io", "scope": "Namespaced", "names": { "kind": kind, "plural": plural },
            "versions": [{ "name": "v1", "served": true, "storage": true, "schema": {
                "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true },
            } }],
        },
    })
}

/// Creates a Backup object with the status that Velero would write.
pub async fn create_backup(kube: &Kube, name: &str, schedule: &str, phase: &str, started_at: &str) -> Result<()> {
    let backup = json!({
        "apiVersion": "velero.io/v1", "kind": "Backup",
        "metadata": { "name": name, "namespace": "velero", "labels": { "velero.io/schedule-name": schedule } },
        "spec": {}, "status": { "phase": phase, "startTimestamp": started_at },
    });
    kubectl_with(kube, "create -f -", &backup.to_string()).await.map(drop)
}

async fn set_restore_status(kube: &Kube, restore: &str, status: Value) -> Result<()> {
    let patch = json!({ "status": status }).to_string();
    kubectl(kube, &format!("-n velero patch restores.velero.io {restore} --type=merge -p {patch}")).await.map(drop)
}

pub async fn run_checks(kube: &Kube) -> Result<()> {
    let daily = json!({ "schedule": "daily" });
    let restore = |step: &str, params: &Value| admin_action(kube, RESTORE, step, params.clone());
    ensure!(expect_impossible(restore("step", &daily).observe().await)?.contains("not installed"));
    for (kind, plural) in
        [("Backup", "backups"), ("Restore", "restores"), ("BackupStorageLocation", "backupstoragelocations")]
    {
        kubectl_with(kube, "create -f -", &crd(kind, plural).to_string()).await?;
        kube.wait_until_listable("velero.io/v1", plural).await?;
    }
    kubectl(kube, "create namespace velero").await?;
    ensure!(expect_impossible(restore("step", &daily).observe().await)?.contains("has 0 Backups"));
    create_backup(kube, "daily-3", "daily", "PartiallyFailed", "2026-11-03T03:00:00Z").await?;
    ensure!(expect_impossible(restore("step", &daily).observe().await)?.contains("none of them is Completed"));
    expect_refused(restore("step", &daily).apply().await, false)?;
    create_backup(kube, "daily-2", "daily", "Completed", "2026-11-02T03:00:00Z").await?;
    create_backup(kube, "daily-1", "daily", "Completed", "2026-11-01T03:00:00Z").await?;
    create_backup(kube, "weekly-9", "weekly", "Completed", "2026-11-09T03:00:00Z").await?;

    let too_old = expect_impossible(restore("step", &json!({ "schedule": "daily", "max_age": "1h" })).observe().await)?;
    ensure!(too_old.contains("Backup daily-2 is") && too_old.contains("may be 1 h at most"), "{too_old}");
    expect_impossible(restore("step", &json!({ "backup": "daily-2", "max_age": "1h" })).observe().await)?;

    // The newest completed backup is restored, once.
    let first = restore("step", &daily);
    let Observed::NotDone { evidence, .. } = first.observe().await else { panic!("it is not there") };
    ensure!(evidence.contains("daily-2"), "{evidence}");
    expect_not_yet(first.verify_once().await)?;
    expect_accepted(first.apply().await)?;
    ensure!(expect_in_progress(first.observe().await)?.contains("daily-2 is New"));
    create_backup(kube, "daily-4", "daily", "Completed", "2026-11-04T03:00:00Z").await?;
    expect_accepted(restore("step", &daily).apply().await)?;
    let name = jsonpath(kube, "-n velero get restores.velero.io", ".items[*].metadata.name").await?;
    ensure!(!name.contains(' '), "made once: {name}");
    let backup_name = jsonpath(kube, &format!("-n velero get restores.velero.io {name}"), ".spec.backupName").await?;
    assert_eq!(backup_name, "daily-2");
    let progress = json!({ "itemsRestored": 3, "totalItems": 7 });
    set_restore_status(kube, &name, json!({ "phase": "InProgress", "progress": progress })).await?;
    ensure!(expect_not_yet(first.verify_once().await)?.contains("3 of 7"));
    set_restore_status(kube, &name, json!({ "phase": "Completed" })).await?;
    first.verify().await?;
    let step_outputs = expect_outputs(first.verify_once().await)?;
    assert_eq!((step_outputs["backup"].as_str(), step_outputs["restore"].as_str()), ("daily-2", name.as_str()));
    expect_done(first.observe().await)?;
    // Velero skips existing objects and still reports the restore as completed.
    set_restore_status(kube, &name, json!({ "phase": "Completed", "warnings": 7 })).await?;
    let Verified::Yes { evidence, .. } = first.verify_once().await else { panic!("it is completed") };
    ensure!(evidence.contains("with 7 warnings: what exists already stays"), "{evidence}");
    // It does so too if the backup has nothing of the namespaces.
    let nothing = json!({ "phase": "Completed", "progress": { "totalItems": null, "itemsRestored": null } });
    set_restore_status(kube, &name, nothing).await?;
    ensure!(expect_impossible(first.observe().await)?.contains("restored nothing"));

    // Restore some namespaces from a named backup. This restore partially fails.
    let by_name = json!({ "backup": "weekly-9", "include_namespaces": ["shop"], "existing": "update" });
    let second = restore("second", &by_name);
    expect_accepted(second.apply().await)?;
    let items = format!("-n velero get restores.velero.io --field-selector metadata.name!={name}");
    let name = jsonpath(kube, &items, ".items[0].metadata.name").await?;
    assert_eq!(jsonpath(kube, &items, ".items[0].spec.includedNamespaces[0]").await?, "shop");
    assert_eq!(jsonpath(kube, &items, ".items[0].spec.existingResourcePolicy").await?, "update");
    set_restore_status(kube, &name, json!({ "phase": "PartiallyFailed", "errors": 2, "warnings": 5 })).await?;
    let reason = expect_failed(second.verify_once().await)?;
    ensure!(reason.contains("PartiallyFailed with 2 errors and 5 warnings"), "{reason}");
    ensure!(expect_impossible(second.observe().await)?.contains("2 errors"));
    set_restore_status(kube, &name, json!({ "phase": "FailedValidation", "validationErrors": ["no-such-storage"] }))
        .await?;
    ensure!(expect_failed(second.verify_once().await)?.contains("no-such-storage"));

    // Nothing was restored, so a retry gets a Restore of its own, and only one.
    let mut retry = restore("second", &by_name);
    ensure!(matches!(retry.observe().await, Observed::Unsuccessful { in_doubt: false, .. }));
    retry.context.attempt = 2;
    ensure!(!expect_accepted(retry.apply().await)?.contains(&name));
    expect_accepted(retry.apply().await)?;
    kubectl(kube, &format!("-n velero delete restores.velero.io {name}")).await?;
    expect_in_progress(retry.observe().await)?;
    assert_eq!(jsonpath(kube, "-n velero get restores.velero.io", ".items[*].kind").await?, "Restore Restore");

    // Velero keeps the Backups of a location that it cannot reach.
    kubectl(kube, r#"-n velero patch backups.velero.io weekly-9 --type=merge -p {"spec":{"storageLocation":"s3"}}"#)
        .await?;
    ensure!(restore("fifth", &by_name).not_ready_reasons().await.contains("velero/s3 does not exist"));
    for (phase, is_ready) in [("Unavailable", false), ("Available", true)] {
        let location = json!({
            "apiVersion": "velero.io/v1", "kind": "BackupStorageLocation",
            "metadata": { "name": "s3", "namespace": "velero" }, "status": { "phase": phase },
        });
        kubectl_with(kube, "apply -f -", &location.to_string()).await?;
        let reasons = restore("fifth", &by_name).not_ready_reasons().await;
        ensure!(if is_ready { reasons.is_empty() } else { reasons.contains("is Unavailable") }, "{phase}: {reasons}");
    }

    expect_impossible(restore("third", &json!({ "backup": "none" })).observe().await)?;
    ensure!(
        expect_impossible(restore("third", &json!({ "backup": "daily-3" })).observe().await)?
            .contains("PartiallyFailed")
    );
    ensure!(
        expect_impossible(restricted_action(kube, RESTORE, daily).observe().await)?
            .contains("restores.velero.io is needed")
    );
    expect_not_done(restore("fourth", &by_name).observe().await)?;
    Ok(())
}
