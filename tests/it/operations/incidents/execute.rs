//! Manually executed plans: parameters, dry run, tasks and crash recovery.

use anyhow::Result;
use kernel::model::RunResult;
use kernel::report::view::StepStateView;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains};
use fleet::eventually;

const PLANS: &str = r#"
[plans.announce]
[plans.announce.parameters.what]
[plans.announce.steps.say]
http.request = { url = "HOOKS/say", idempotent = true, body = "{{ run.id }}: {{ param.what }}" }

[plans.scale]
[plans.scale.parameters.deployment]
[plans.scale.steps.first]
http.request = { url = "HOOKS/first", idempotent = true }
[plans.scale.steps.more]
after = ["first"]
kubernetes.scale = { deployment = { param = "deployment" }, replicas = 3 }

[plans.restore]
description = "back to a moment"
[plans.restore.parameters.at]
type = "time"
description = "the moment"
[plans.restore.parameters.replicas]
type = "integer"
default = 2
[plans.restore.steps.drain]
only_in = "graceful"
http.request = { url = "HOOKS/drain", idempotent = true }
[plans.restore.steps.stop]
after = ["drain"]
for_each = ["api", "jobs"]
http.request = { url = { join = ["HOOKS/stop/", { item = "value" }] }, idempotent = true, json = { at = { param = "at" }, n = { param = "replicas" } } }
[plans.restore.steps.tell]
after = ["stop"]
run_plan = { plan = "announce", with = { what = "it is over" } }
[plans.restore.steps.officer]
post_recovery = true
task = { message = "call the officer about {{ run.id }}" }
timeout = "72h"
"#;

async fn setup() -> Result<Shop> {
    Shop::open(ShopOptions { extra_config: PLANS, ..ShopOptions::default() }).await
}

#[tokio::test]
async fn plan_is_previewed_and_executed_with_parameters() -> Result<()> {
    let shop = setup().await?;
    assert_contains(
        &shop.run_ok(&["plan", "restore"]).await?,
        &["stop.api", "tell.say", "known only during the run", "officer"],
    );
    assert_contains(&shop.run_failing(2, &["plan", "restore", "--set", "at=noon"]).await?, &["`noon` is not a moment"]);
    assert_contains(
        &shop.run_ok(&["plan", "restore", "--set", "at=2026-01-15T03:30:00Z"]).await?,
        &["nothing to check"],
    );
    let _daemon = shop.start().await?;
    let execute = ["execute", "restore", "--yes"];
    assert_contains(&shop.run_failing(2, &execute).await?, &["the parameter `at` (the moment) is missing"]);
    assert_contains(
        &shop.run_failing(1, &["execute", "restor", "--yes"]).await?,
        &["there is no plan restor", "restore"],
    );
    assert_contains(&shop.run_failing(2, &["execute", "restore", "--set", "at"]).await?, &["NAME=VALUE"]);
    let arguments = ["--set", "at=2026-01-15T03:30:00Z", "--set", "replicas=5"];
    assert_contains(&shop.run_ok(&[&execute[..], &arguments].concat()).await?, &["run RUN-", "started"]);
    let run = shop.wait_for_run_end().await?;
    assert_eq!(run.result, Some(RunResult::Done));
    assert_eq!(shop.hooks.request_count_for("/drain"), 0, "a step of graceful runs");
    let request = shop.hooks.recorded_requests();
    let body = |path: &str| request.iter().find(|request| request.path == path).map(|request| request.body.clone());
    assert_eq!(body("/stop/jobs").as_deref(), Some(r#"{"at":"2026-01-15T03:30:00Z","n":5}"#));
    assert_eq!(body("/say"), Some(format!("{}: it is over", run.id)));
    // The task stays open after the run has ended, and survives a restart.
    assert_contains(
        &shop.run_ok(&["status"]).await?,
        &[&format!("call the officer about {}", run.id), "step done officer"],
    );
    shop.run_ok(&[&execute[..], &arguments, &["--graceful"]].concat()).await?;
    eventually(SOON, "the graceful run to drain", async || {
        anyhow::ensure!(shop.hooks.request_count_for("/drain") == 1);
        Ok(())
    })
    .await?;
    shop.wait_for_run_end().await?;
    assert_contains(
        &shop.run_failing(1, &["step", "done", "officer"]).await?,
        &["several runs left a task officer open"],
    );
    assert_contains(
        &shop.run_ok(&["step", "done", "officer", "--run", run.id.as_str(), "--note", "told"]).await?,
        &["is done"],
    );
    assert_contains(&shop.run_ok(&["runs", run.id.as_str()]).await?, &["done by", "told"]);
    Ok(())
}

/// The value is rejected before the first step, not at the step that uses it.
#[tokio::test]
async fn invalid_parameter_is_rejected_before_the_run() -> Result<()> {
    let shop = setup().await?;
    let expected = ["step more", "parameter `deployment` = `Bad_Name`", "does not name a Deployment", "namespace/name"];
    assert_contains(&shop.run_failing(2, &["plan", "scale", "--set", "deployment=Bad_Name"]).await?, &expected);
    let _daemon = shop.start().await?;
    assert_contains(
        &shop.run_failing(2, &["execute", "scale", "--yes", "--set", "deployment=Bad_Name"]).await?,
        &expected,
    );
    assert!(shop.client()?.runs().await?.is_empty());
    assert_eq!(shop.hooks.request_count_for("/first"), 0);
    let commands = shop.commands()?;
    assert_contains(&commands[0].2, &["refused", "parameter `deployment`"]);
    Ok(())
}

#[tokio::test]
async fn manual_run_keeps_parameters_after_crash() -> Result<()> {
    let shop = setup().await?;
    shop.hooks.hold("/stop/api");
    let mut daemon = shop.start().await?;
    shop.run_ok(&["execute", "restore", "--yes", "--set", "at=2026-01-15T03:30:00Z"]).await?;
    shop.wait_for_step("stop.api", StepStateView::Applying).await?;
    daemon.kill9();
    shop.hooks.release("/stop/api");
    let _daemon = shop.wait_until_up(shop.command(&["run"]).start()?).await?;
    let run = shop.wait_for_run_end().await?;
    assert_eq!(run.result, Some(RunResult::Done));
    let bodies = shop.hooks.recorded_requests().into_iter().filter(|request| request.path.starts_with("/stop/"));
    assert!(bodies.into_iter().all(|request| request.body == r#"{"at":"2026-01-15T03:30:00Z","n":2}"#));
    Ok(())
}
