//! The subcommands that on-call uses, from the page to the end of the incident.

use anyhow::Result;
use kernel::model::{Decision, HoldReason, RunResult};

use crate::operations::shop::{PLAN, SOON, Shop, ShopOptions, assert_contains};

#[tokio::test]
async fn every_subcommand_works_when_idle() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    assert_contains(
        &shop.run_failing(4, &["status"]).await?,
        &["no failoverd answers on", "systemctl status failoverd"],
    );
    let _daemon = shop.start().await?;
    assert_contains(&shop.run_ok(&["status"]).await?, &["shop", "mode auto", "outage", "api", "backup", "up"]);
    let status = shop.run_json(&["status"]).await?;
    assert_eq!((&status["name"], &status["mode"]), (&"shop".into(), &"auto".into()));
    assert_eq!(status["probes"].as_array().map(Vec::len), Some(2));
    let explain = shop.run_ok(&["explain", "outage"]).await?;
    assert_contains(&explain, &["outage  P0, mode auto", "api is down", "It would act once the condition is met"]);
    assert_eq!(shop.run_json(&["explain"]).await?[0]["name"], "outage");
    assert_contains(&shop.run_failing(1, &["explain", "outge"]).await?, &["no scenario", "outage"]);
    assert_contains(&shop.run_ok(&["runs"]).await?, &["no runs yet"]);
    assert_eq!(shop.run_json(&["runs"]).await?.as_array().map(Vec::len), Some(0));
    assert_eq!(shop.run_json(&["incidents"]).await?.as_array().map(Vec::len), Some(0));
    assert_contains(&shop.run_ok(&["incidents"]).await?, &["no incident"]);
    for subcommand in ["ack", "deny"] {
        assert_contains(&shop.run_failing(1, &[subcommand]).await?, &["no incident"]);
    }
    assert_contains(&shop.run_failing(1, &["approve"]).await?, &["no incident waits for approval"]);
    assert_contains(&shop.run_failing(3, &["abort"]).await?, &["no run is active"]);
    assert_contains(&shop.run_failing(3, &["step", "retry", "switch"]).await?, &["no run is active"]);
    assert_contains(&shop.run_failing(1, &["runs", "RUN-1"]).await?, &["there is no run `RUN-1`"]);
    let error = shop.run_failing(3, &["abort", "--json"]).await?;
    assert_eq!(serde_json::from_str::<serde_json::Value>(&error)?["code"], "not_now");
    Ok(())
}

/// In approve mode: request, acknowledge, deny, approve after all, and execute.
#[tokio::test]
async fn approval_flow_from_page_to_close() -> Result<()> {
    let shop = Shop::open(ShopOptions { mode: "approve", ..ShopOptions::default() }).await?;
    let _daemon = shop.start().await?;
    shop.break_api();
    let incident = shop.wait_for_approval_request().await?;
    let id = incident.id.as_str();
    shop.wait_for_notice(&format!("failoverd approve {id}")).await?;
    assert_contains(&shop.run_ok(&["status"]).await?, &[&format!("failoverd approve {id}"), "RTO ends in", "503"]);
    assert_contains(
        &shop.run_ok(&["explain"]).await?,
        &[&format!("`failoverd approve {id}`; the deadline is "), "(in ", "decide by"],
    );
    let decision = &shop.run_json(&["explain"]).await?[0]["decision"];
    assert!(
        decision["ask_approval"]["until"].is_number() || decision["ask_approval"]["until"].is_string(),
        "{decision}"
    );

    assert_contains(&shop.run_ok(&["ack"]).await?, &[&format!("{id} acknowledged")]);
    assert_contains(&shop.run_ok(&["ack", id]).await?, &["already acknowledged"]);
    assert_contains(&shop.run_ok(&["deny"]).await?, &["denied"]);
    shop.wait_for_incident("the denial", |incident| {
        matches!(incident.decision, Some(Decision::Hold(HoldReason::Denied { .. })))
    })
    .await?;
    assert_contains(&shop.run_ok(&["explain"]).await?, &["denied", "denied by root (uid 0)"]);
    assert_eq!(shop.hooks.request_count(), 0);

    // No request is pending, but an operator can still approve by naming the incident.
    assert_contains(&shop.run_failing(1, &["approve"]).await?, &["no incident waits"]);
    assert_contains(&shop.run_ok(&["approve", id]).await?, &["approved: run RUN-"]);
    let run = shop.wait_for_run_end().await?;
    assert_eq!(
        (run.result, shop.hooks.request_count_for("/prepare"), shop.hooks.request_count_for("/switch")),
        (Some(RunResult::Done), 1, 1)
    );
    assert_contains(&shop.run_failing(3, &["approve", id]).await?, &[run.id.as_str()]);

    assert_contains(&shop.run_ok(&["runs"]).await?, &[run.id.as_str(), "DONE", "met"]);
    assert_contains(
        &shop.run_ok(&["runs", run.id.as_str()]).await?,
        &["approved by root (uid 0)", "switch", "done", "time      detect"],
    );
    assert_eq!(shop.run_json(&["runs", run.id.as_str()]).await?["result"], "done");
    assert_contains(
        &shop.run_ok(&["incidents", id]).await?,
        &["acknowledged by root", "denied by root", "approved by root", "step switch: done", "ended: done"],
    );
    assert_eq!(shop.run_json(&["incidents", id]).await?["run"], run.id.as_str());
    shop.heal_api();
    shop.wait_for_incident("the end of the incident", |incident| incident.closed.is_some()).await?;
    assert_contains(&shop.run_failing(3, &["ack", id]).await?, &["is closed"]);
    shop.wait_for_notice("outage is over").await
}

/// An approval is bound to the plan that was shown, so a reload causes a new request.
#[tokio::test]
async fn approval_does_not_carry_over_to_changed_plan() -> Result<()> {
    let options = ShopOptions { mode: "approve", ..ShopOptions::default() };
    let shop = Shop::open(options).await?;
    let mut daemon = shop.start().await?;
    shop.break_api();
    let old = shop.wait_for_approval_request().await?;
    let hash = |incident: &kernel::report::view::IncidentView| {
        incident.approval.as_ref().map(|approval| approval.plan_hash.clone())
    };
    assert_contains(&shop.run_ok(&["pause"]).await?, &["paused"]);
    assert_contains(&shop.run_ok(&["approve", "--yes"]).await?, &["not started yet", "paused by root"]);
    shop.configure(ShopOptions { plan: &PLAN.replace("/switch", "/switch-over"), ..options })?;
    daemon.reload(crate::operations::shop::SOON, "configuration reloaded").await?;
    assert_contains(&shop.run_ok(&["resume"]).await?, &["resumed"]);
    let new = shop
        .wait_for_incident("the new question", |incident| hash(incident).is_some() && hash(incident) != hash(&old))
        .await?;
    assert_eq!(shop.hooks.request_count(), 0, "the old answer carried out the new plan");
    assert_contains(&shop.run_ok(&["approve", new.id.as_str()]).await?, &["approved: run RUN-"]);
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    assert_eq!((shop.hooks.request_count_for("/switch"), shop.hooks.request_count_for("/switch-over")), (0, 1));
    Ok(())
}

#[tokio::test]
async fn manual_failover_needs_confirmation_and_is_counted_once() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let _daemon = shop.start().await?;
    assert_contains(&shop.run_failing(2, &["failover", "outage"]).await?, &["plan         failover", "add --yes"]);
    assert_contains(&shop.run_failing(1, &["failover", "outge", "--yes"]).await?, &["did you mean `outage`?"]);
    assert_eq!(shop.hooks.request_count(), 0);
    let output = shop.run_ok(&["failover", "outage", "--yes", "--watch"]).await?;
    assert_contains(&output, &["run RUN-", "started", "by hand: root (uid 0)", "DONE", "switch"]);
    assert_eq!(shop.hooks.request_count_for("/switch"), 1);
    let answer = shop.run_json(&["failover", "outage", "--yes"]).await?;
    assert!(answer["run"].as_str().is_some_and(|run| run.starts_with("RUN-")), "{answer}");
    shop.wait_for_run_end().await?;
    let (_, metrics) = shop.get("/metrics").await?;
    assert_contains(&metrics, &["failoverd_commands_total{command=\"failover\",result=\"done\"} 2\n"]);
    let commands = shop.commands()?;
    assert_eq!(
        commands.iter().filter(|(by, command, _)| by == "root (uid 0)" && command.contains("failover")).count(),
        2
    );
    Ok(())
}

/// `explain` names the blocking guard and the time until it passes.
#[tokio::test]
async fn explain_counts_down() -> Result<()> {
    let extra_config = "[scenarios.slow]\nseverity = \"P1\"\nwhen = \"backup is down\"\nconfirm_for = \"40s\"\nrto = \"2m\"\nplan = \"failover\"\n";
    let shop = Shop::open(ShopOptions { extra_config, ..ShopOptions::default() }).await?;
    let _daemon = shop.start().await?;
    shop.backup.set(Some(fleet::servers::http_app::MockResponse::status(503)));
    shop.wait_for_incident("the incident", |incident| incident.decision.is_some()).await?;
    assert_contains(&shop.run_ok(&["explain", "slow"]).await?, &["✗ confirming", "passes ", "→ It will act in 3"]);
    let guards = shop.run_json(&["explain", "slow"]).await?[0]["guards"].clone();
    let confirming = guards.as_array().and_then(|guards| guards.iter().find(|guard| guard["name"] == "confirming"));
    assert!(confirming.is_some_and(|guard| guard["passes"] == false && !guard["until"].is_null()), "{guards}");
    // The failover target is down, which blocks the other scenario.
    shop.break_api();
    shop.wait_for_notice("outage: the failover is blocked: nothing healthy to fail over to").await?;
    assert_contains(
        &shop.run_ok(&["explain", "outage"]).await?,
        &["✗ standby", "→ It will act once these pass: standby."],
    );
    assert_contains(
        &shop.run_failing(3, &["failover", "outage", "--yes"]).await?,
        &["nothing healthy to fail over to"],
    );
    assert_contains(&shop.run_failing(2, &["ack"]).await?, &["more than one incident is open", "(slow)", "(outage)"]);
    assert_eq!(shop.hooks.request_count(), 0);
    Ok(())
}

#[tokio::test]
async fn approvers_are_told_apart_behind_sudo() -> Result<()> {
    let options = ShopOptions { mode: "approve", scenario: "approvals = 2", ..ShopOptions::default() };
    let shop = Shop::open(options).await?;
    let _daemon = shop.start().await?;
    shop.break_api();
    shop.wait_for_approval_request().await?;
    for (uid, runs) in [("4001", 0), ("4001", 0), ("4002", 1)] {
        let told = shop.command(&["approve", "--yes"]).env("SUDO_UID", uid).run(SOON).await?;
        assert_eq!(shop.client()?.runs().await?.len(), runs, "{told:?}");
    }
    Ok(())
}
