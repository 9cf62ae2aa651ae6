//! `kubernetes.set_env`, `rollout_restart`, `rollout_undo`, `rollout_status`.

use std::time::Duration;

use anyhow::{Result, ensure};
use kernel::model::Observed;
use serde_json::{Value, json};

use super::super::{expect_accepted, expect_done, expect_impossible, expect_not_done, expect_refused};
use super::{
    admin_action, deploy_and_wait, interrupt_after, jsonpath, kubectl, restricted_action, wait_for_rollout,
    wait_until_stable,
};
use crate::actions::{expect_in_progress, expect_not_yet};
use fleet::kube::Kube;
use fleet::merged;

const SET_ENV: &str = "kubernetes.set_env";
const ROLLOUT_RESTART: &str = "kubernetes.rollout_restart";
const ROLLOUT_UNDO: &str = "kubernetes.rollout_undo";
const ROLLOUT_STATUS: &str = "kubernetes.rollout_status";

pub async fn run_checks(kube: &Kube) -> Result<()> {
    sets_variables(kube).await?;
    refuses_invalid_env_changes(kube).await?;
    restarts_each_once(kube).await?;
    rolls_back_once(kube).await?;
    rolls_back_to_another_version(kube).await
}

async fn container_env(kube: &Kube, name: &str) -> Result<Value> {
    let text = kubectl(kube, &format!("-n env get deployment {name} -o json")).await?;
    Ok(serde_json::from_str::<Value>(&text)?["spec"]["template"]["spec"]["containers"][0]["env"].take())
}

async fn sets_variables(kube: &Kube) -> Result<()> {
    deploy_and_wait(kube, "env", "api", 2).await?;
    kubectl(kube, "-n env create configmap where --from-literal=DB_HOST=old").await?;
    kubectl(kube, "-n env set env deployment/api KEEP=1 GONE=1 SAME=s").await?;
    kubectl(kube, "-n env set env deployment/api --from=configmap/where").await?;
    wait_for_rollout(kube, "env", "api").await?;
    let params = json!({
        "deployment": "env/api", "env": { "DB_HOST": "new.db", "SAME": "s", "EMPTY": "" }, "unset": ["GONE", "NEVER"],
    });
    let env = admin_action(kube, SET_ENV, "step", params.clone());
    kube.set_ready_delay(Duration::MAX);
    let Observed::NotDone { evidence, .. } = env.observe().await else { panic!("it is not done") };
    ensure!(evidence.contains("still lacks: DB_HOST, EMPTY, GONE") && !evidence.contains("new.db"), "{evidence}");
    expect_accepted(env.apply().await)?;
    expect_in_progress(env.observe().await)?;
    expect_not_yet(env.verify_once().await)?;
    // With `wait = false` the step is already done, while `rollout_status` reports progress.
    let mut no_wait = params.clone();
    no_wait["wait"] = json!(false);
    expect_done(admin_action(kube, SET_ENV, "step", no_wait).observe().await)?;
    let status = admin_action(kube, ROLLOUT_STATUS, "status", json!({ "deployment": "env/api" }));
    expect_in_progress(status.observe().await)?;
    expect_refused(status.apply().await, false)?;
    kube.set_ready_delay(Duration::ZERO);
    env.verify().await?;
    expect_done(env.observe().await)?;
    status.verify().await?;
    expect_done(admin_action(kube, ROLLOUT_STATUS, "status", json!({ "namespace": "env" })).observe().await)?;

    let current_env = container_env(kube, "api").await?;
    let find = |name: &str| {
        current_env.as_array().and_then(|entries| entries.iter().find(|variable| variable["name"] == name)).cloned()
    };
    assert_eq!(find("DB_HOST"), Some(json!({ "name": "DB_HOST", "value": "new.db" })));
    assert_eq!(find("KEEP"), Some(json!({ "name": "KEEP", "value": "1" })));
    assert_eq!((find("GONE"), find("EMPTY").is_some()), (None, true));
    assert_eq!(jsonpath(kube, "-n env get deployment api", ".metadata.annotations.failoverd/epoch").await?, "5");
    // A repeated apply makes no call.
    expect_accepted(env.apply().await)?;
    assert_eq!(env.permits.request_count(), 1);
    Ok(())
}

async fn refuses_invalid_env_changes(kube: &Kube) -> Result<()> {
    let with_params = |extra: Value| merged(json!({ "deployment": "env/api", "env": { "A": "1" } }), extra);
    let missing = admin_action(kube, SET_ENV, "step", with_params(json!({ "deployment": "env/nothing" })));
    ensure!(expect_impossible(missing.observe().await)?.contains("404"));
    expect_refused(missing.apply().await, false)?;
    let container = admin_action(kube, SET_ENV, "step", with_params(json!({ "container": "side" })));
    ensure!(expect_impossible(container.observe().await)?.contains("no container side, it has main"));
    let restricted = restricted_action(kube, SET_ENV, with_params(json!({})));
    expect_not_done(restricted.observe().await)?;
    ensure!(expect_refused(restricted.apply().await, false)?.contains("`patch` on deployments.apps is needed"));
    let overtaken = admin_action(kube, SET_ENV, "step", with_params(json!({}))).overtaken();
    overtaken.apply().await.expect_err("overtaken");
    let stale = admin_action(kube, SET_ENV, "step", with_params(json!({}))).at_epoch(4);
    ensure!(expect_impossible(stale.observe().await)?.contains("fenced by epoch 5"));
    ensure!(expect_refused(stale.apply().await, false)?.contains("fenced by epoch 5"));

    let add_container = r#"[{"op":"add","path":"/spec/template/spec/containers/-","value":{"name":"side","image":"registry.invalid/side:1"}}]"#;
    kubectl(kube, &format!("-n env patch deployment api --type=json -p {add_container}")).await?;
    ensure!(
        expect_impossible(admin_action(kube, SET_ENV, "step", with_params(json!({}))).observe().await)?
            .contains("main, side")
    );
    let sidecar = admin_action(kube, SET_ENV, "step", with_params(json!({ "container": "side" })));
    wait_for_rollout(kube, "env", "api").await?;
    sidecar.run().await?;
    assert_eq!(
        jsonpath(kube, "-n env get deployment api", ".spec.template.spec.containers[1].env[0].name").await?,
        "A"
    );
    kubectl(kube, "-n env rollout pause deployment/api").await?;
    for kind in [SET_ENV, ROLLOUT_RESTART, ROLLOUT_UNDO] {
        let params = if kind == SET_ENV {
            with_params(json!({ "container": "main" }))
        } else {
            json!({ "deployment": "env/api" })
        };
        let reason = expect_impossible(admin_action(kube, kind, "other", params).observe().await)?;
        ensure!(reason.contains("kubectl rollout resume"), "{reason}");
    }
    Ok(())
}

async fn revision(kube: &Kube, name: &str) -> Result<String> {
    let path = r".metadata.annotations.deployment\.kubernetes\.io/revision";
    jsonpath(kube, &format!("-n restart get deployment {name}"), path).await
}

async fn restarts_each_once(kube: &Kube) -> Result<()> {
    for name in ["a", "b", "c"] {
        deploy_and_wait(kube, "restart", name, 1).await?;
    }
    let whole_namespace = json!({ "namespace": "restart" });
    let mut restart = admin_action(kube, ROLLOUT_RESTART, "step", whole_namespace.clone());
    // Interrupt after the first deployment, then resume as a new process.
    interrupt_after(&mut restart, 1).await?;
    let Observed::NotDone { evidence, .. } = restart.observe().await else { panic!("two are left") };
    ensure!(evidence.contains("2 of 3"), "{evidence}");
    expect_not_yet(restart.verify_once().await)?;
    for name in ["a", "b", "c"] {
        wait_until_stable(kube, "restart", name).await?;
    }
    let restart = admin_action(kube, ROLLOUT_RESTART, "step", whole_namespace.clone());
    restart.run().await?;
    assert_eq!(restart.permits.request_count(), 2, "the first one is not restarted again");
    expect_accepted(restart.apply().await)?;
    for name in ["a", "b", "c"] {
        assert_eq!(revision(kube, name).await?, "2", "{name} was restarted once");
    }
    for name in ["a", "b", "c"] {
        wait_until_stable(kube, "restart", name).await?;
    }
    // Another step restarts again, but only the deployments that it selects.
    let selected = json!({ "namespace": "restart", "selector": "app in (a,b)" });
    kube.set_ready_delay(Duration::MAX);
    let second_restart = admin_action(kube, ROLLOUT_RESTART, "again", selected.clone());
    expect_accepted(second_restart.apply().await)?;
    expect_in_progress(second_restart.observe().await)?;
    let mut no_wait = selected.clone();
    no_wait["wait"] = json!(false);
    expect_done(admin_action(kube, ROLLOUT_RESTART, "again", no_wait).observe().await)?;
    kube.set_ready_delay(Duration::ZERO);
    second_restart.verify().await?;
    assert_eq!((revision(kube, "b").await?, revision(kube, "c").await?), ("3".into(), "2".into()));
    wait_until_stable(kube, "restart", "c").await?;
    admin_action(kube, ROLLOUT_RESTART, "list", json!({ "deployments": ["restart/c"] })).run().await?;
    assert_eq!(revision(kube, "c").await?, "3");

    for no_match in [json!({ "namespace": "restart", "selector": "app=no" }), json!({ "namespace": "nowhere" })] {
        ensure!(
            expect_impossible(admin_action(kube, ROLLOUT_RESTART, "step", no_match.clone()).observe().await)?
                .contains("no Deployment")
        );
        expect_refused(admin_action(kube, ROLLOUT_RESTART, "step", no_match.clone()).apply().await, false)?;
        expect_impossible(admin_action(kube, ROLLOUT_STATUS, "step", no_match).observe().await)?;
    }
    let restricted = restricted_action(kube, ROLLOUT_RESTART, json!({ "deployment": "restart/a" }));
    ensure!(expect_refused(restricted.apply().await, false)?.contains("403"));
    Ok(())
}

async fn image(kube: &Kube) -> Result<String> {
    jsonpath(kube, "-n undo get deployment api", ".spec.template.spec.containers[0].image").await
}

async fn rolls_back_once(kube: &Kube) -> Result<()> {
    deploy_and_wait(kube, "undo", "api", 1).await?;
    let undo_to = |step: &str, to_revision: Option<u32>| {
        let params = json!({ "deployment": "undo/api", "to_revision": to_revision });
        admin_action(kube, ROLLOUT_UNDO, step, params)
    };
    ensure!(expect_impossible(undo_to("step", None).observe().await)?.contains("earlier ones that are kept: none"));
    for version in [2, 3] {
        kubectl(kube, &format!("-n undo set image deployment/api main=registry.invalid/main:{version}")).await?;
        kubectl(kube, &format!("-n undo set env deployment/api ONLY_{version}=x")).await?;
        wait_for_rollout(kube, "undo", "api").await?;
    }
    // Revisions: 1 is image :1, 2 is :2, 3 is :2 with its variable, 4 is :3, 5 is :3 with its variable.
    let reason = expect_impossible(undo_to("step", Some(99)).observe().await)?;
    ensure!(reason.contains("1, 2, 3, 4"), "{reason}");
    let undo = undo_to("step", Some(3));
    undo.run().await?;
    assert_eq!(image(kube).await?, "registry.invalid/main:2");
    let names = jsonpath(kube, "-n undo get deployment api", ".spec.template.spec.containers[0].env[*].name").await?;
    assert_eq!(names, "ONLY_2", "the whole template, and not a merge");
    let labels = jsonpath(kube, "-n undo get deployment api", ".spec.template.metadata.labels").await?;
    ensure!(!labels.contains("pod-template-hash"), "{labels}");
    // A second apply does not roll back again, although revision 3 has been renumbered to 6.
    expect_accepted(undo.apply().await)?;
    assert_eq!(undo.permits.request_count(), 1);
    expect_done(undo.observe().await)?;

    wait_until_stable(kube, "undo", "api").await?;
    kube.set_ready_delay(Duration::MAX);
    let undo_previous = undo_to("second", None);
    expect_accepted(undo_previous.apply().await)?;
    expect_in_progress(undo_previous.observe().await)?;
    kube.set_ready_delay(Duration::ZERO);
    undo_previous.verify().await?;
    assert_eq!(image(kube).await?, "registry.invalid/main:3");
    expect_accepted(undo_previous.apply().await)?;
    assert_eq!(image(kube).await?, "registry.invalid/main:3", "it went back once");
    expect_done(undo_to("third", Some(7)).observe().await)?;
    let stale = undo_to("old", None).at_epoch(3);
    ensure!(expect_impossible(stale.observe().await)?.contains("fenced by epoch 5"));
    Ok(())
}

/// Restarts and a new database address make revisions too. None of them is a version to go back to.
async fn rolls_back_to_another_version(kube: &Kube) -> Result<()> {
    let run_step = async |run: &str, kind: &str, params: Value| {
        wait_until_stable(kube, "versions", "api").await?;
        let mut action = admin_action(kube, kind, kind, merged(json!({ "deployment": "versions/api" }), params));
        action.context.run = Some(run.into());
        action.run().await.map(drop)
    };
    let container = async || {
        let path = ".spec.template.spec.containers[0]['image','env']";
        jsonpath(kube, "-n versions get deployment api", path).await
    };
    deploy_and_wait(kube, "versions", "api", 1).await?;
    run_step("RUN-1", ROLLOUT_RESTART, json!({})).await?;
    let undo = admin_action(kube, ROLLOUT_UNDO, "step", json!({ "deployment": "versions/api" }));
    ensure!(expect_impossible(undo.observe().await)?.contains("has the same version"));

    for change in
        ["set image deployment/api main=good", "set image deployment/api main=bad", "rollout restart deployment/api"]
    {
        kubectl(kube, &format!("-n versions {change}")).await?;
        wait_for_rollout(kube, "versions", "api").await?;
    }
    run_step("RUN-2", SET_ENV, json!({ "env": { "DB_HOST": "promoted" } })).await?;
    run_step("RUN-3", ROLLOUT_RESTART, json!({})).await?;
    run_step("RUN-4", ROLLOUT_UNDO, json!({})).await?;
    let now = container().await?;
    ensure!(now.starts_with("good") && now.contains("promoted"), "{now}");

    // In the run that has set a variable, the rollback reverts it.
    run_step("RUN-5", SET_ENV, json!({ "env": { "FLAG": "wrong" } })).await?;
    run_step("RUN-5", ROLLOUT_UNDO, json!({})).await?;
    let now = container().await?;
    ensure!(now.starts_with("good") && now.contains("promoted") && !now.contains("wrong"), "{now}");

    run_step("RUN-6", ROLLOUT_UNDO, json!({})).await?;
    let now = container().await?;
    ensure!(now.starts_with("registry.invalid/") && now.contains("promoted"), "not back to the bad image: {now}");
    Ok(())
}
