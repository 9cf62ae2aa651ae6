//! Operator control of a run: abort, pause, retry, skip and approve.

use anyhow::Result;
use kernel::model::RunResult;
use kernel::report::view::StepStateView;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains, step_state};
use fleet::kube::{BACKUP_CONTEXT, Kube};
use fleet::servers::http_app::MockResponse;

/// Scales and requests approval before its point of no return. The later steps cannot be undone.
const SCALE_AND_ASK: &str = r#"
[plans.failover]
point_of_no_return = "switch"
[plans.failover.steps.scale]
kubernetes.scale = { context = "CONTEXT", deployment = "shop/api", replicas = 6 }
estimate = "1s"
[plans.failover.steps.ask]
after = ["scale"]
approval = { message = "Shall the traffic move?" }
estimate = "1s"
[plans.failover.steps.switch]
after = ["ask"]
http.request = { url = "HOOKS/switch", effect = "route", idempotent = true }
estimate = "1s"
[plans.failover.steps.pay]
after = ["switch"]
approval = { message = "Shall the payments move?" }
estimate = "1s"
"#;

#[tokio::test]
async fn abort_undoes_only_before_point_of_no_return() -> Result<()> {
    let kube = Kube::fake().await?;
    kube.create_deployment("shop", "api", 2).await?;
    kube.wait_ready("shop", "api", 2, SOON).await?;
    let plan = SCALE_AND_ASK.replace("CONTEXT", BACKUP_CONTEXT);
    let mut shop = Shop::open(ShopOptions { plan: &plan, ..ShopOptions::default() }).await?;
    shop.set_env("KUBECONFIG", kube.kubeconfig().display().to_string());
    let _daemon = shop.start().await?;

    shop.run_ok(&["failover", "outage", "--yes"]).await?;
    let run = shop.wait_for_step("ask", StepStateView::Waiting).await?;
    shop.wait_for_notice("Shall the traffic move?").await?;
    assert_eq!(kube.replicas("shop", "api").await?, 6);
    assert_contains(&shop.run_failing(3, &["failover", "outage", "--yes"]).await?, &[run.id.as_str(), "is active"]);
    assert_contains(&shop.run_failing(3, &["step", "skip", "switch"]).await?, &["is not stopped"]);
    assert_contains(&shop.run_failing(1, &["step", "approve", "sitch"]).await?, &["has no step sitch"]);
    assert_contains(&shop.run_ok(&["abort"]).await?, &["is undone, in the reverse order"]);
    let run = shop.wait_for_run_end().await?;
    assert_eq!(run.result, Some(RunResult::Aborted));
    assert_eq!(step_state(&run, "scale"), Some(StepStateView::Compensated));
    assert_eq!((kube.replicas("shop", "api").await?, shop.hooks.request_count()), (2, 0));
    assert_contains(&shop.run_ok(&["runs", run.id.as_str()]).await?, &["ABORTED", "undone"]);
    assert_contains(&shop.run_failing(3, &["abort", run.id.as_str()]).await?, &["has ended"]);

    shop.run_ok(&["failover", "outage", "--yes"]).await?;
    shop.wait_for_step("ask", StepStateView::Waiting).await?;
    assert_contains(&shop.run_ok(&["step", "approve", "ask"]).await?, &["step ask approved"]);
    let run = shop.wait_for_step("pay", StepStateView::Waiting).await?;
    assert_contains(
        &shop.run_failing(3, &["abort"]).await?,
        &["past its point of no return (step switch)", "failoverd pause"],
    );
    assert!(shop.run_failing(3, &["abort", "--json"]).await?.contains("\"code\":\"point_of_no_return\""));
    assert_contains(&shop.run_ok(&["approve", "--step", run.id.as_str(), "pay"]).await?, &["step pay approved"]);
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    assert_eq!(kube.replicas("shop", "api").await?, 6);
    Ok(())
}

/// The approver sees the step's rendered message and is asked to confirm.
#[tokio::test]
async fn terminal_approval_shows_message_and_confirms() -> Result<()> {
    const ASK: &str = r#"
[plans.failover]
point_of_no_return = "switch"
[plans.failover.steps.ask]
approval = { message = "Restore {{ run.scenario }}?" }
[plans.failover.steps.switch]
after = ["ask"]
http.request = { url = "HOOKS/switch", idempotent = true }
"#;
    let shop = Shop::open(ShopOptions { plan: ASK, ..ShopOptions::default() }).await?;
    let _daemon = shop.start().await?;
    shop.run_ok(&["failover", "outage", "--yes"]).await?;
    let run = shop.wait_for_step("ask", StepStateView::Waiting).await?;
    assert_contains(&shop.run_ok(&["status"]).await?, &["Restore outage?"]);
    for (answer, args, approved) in
        [("n", format!("approve --step {} ask", run.id), false), ("y", "step approve ask".to_owned(), true)]
    {
        let (binary, socket) = (crate::operations::shop::BINARY, shop.socket());
        let args = format!("{binary} {args} --socket {} --config {}", socket.display(), shop.config().display());
        // `script` gives the child a terminal.
        let line = format!("echo {answer} | script -qec '{args}' /dev/null");
        let mut process = fleet::process::Failoverd::new("sh").args(["-c", &line]).env("TERM", "xterm").start()?;
        let status = process.wait_exit(SOON).await?;
        assert_contains(&process.stdout(), &["Restore outage?", "Approve it? [y/N]"]);
        assert_eq!(status.success(), approved, "{}", process.stdout());
        if !approved {
            assert!(shop.wait_for_step("ask", StepStateView::Waiting).await?.result.is_none());
        }
    }
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    Ok(())
}

#[tokio::test]
async fn stopped_step_can_be_retried_or_skipped() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let _daemon = shop.start().await?;
    shop.hooks.set_path("/prepare", Some(MockResponse::status(400)));
    shop.hooks.set_path("/switch", Some(MockResponse::status(400)));
    shop.break_api();
    let run = shop.wait_for_step("prepare", StepStateView::Parked).await?;
    shop.wait_for_notice(&format!("run {} is stopped at step prepare", run.id)).await?;
    assert_contains(
        &shop.run_ok(&["status"]).await?,
        &["STOPPED", "failoverd step retry prepare", "failoverd step skip prepare"],
    );
    assert_contains(&shop.run_failing(3, &["step", "approve", "prepare"]).await?, &["does not wait for an approval"]);

    shop.hooks.set_path("/prepare", None);
    assert_contains(&shop.run_ok(&["step", "retry", "prepare"]).await?, &["retried: it checks the target first"]);
    shop.wait_for_step("switch", StepStateView::Parked).await?;
    assert_eq!(shop.hooks.request_count_for("/prepare"), 2);
    let answer = shop.run_json(&["step", "skip", "switch", "--run", run.id.as_str()]).await?;
    assert_eq!(answer["run"], run.id.as_str());
    let run = shop.wait_for_run_end().await?;
    assert_eq!(run.result, Some(RunResult::Done));
    assert_eq!(step_state(&run, "switch"), Some(StepStateView::Skipped));
    assert_eq!(shop.hooks.request_count_for("/switch"), 1, "it was skipped, not called again");
    assert_contains(
        &shop.run_ok(&["incidents", run.incident.as_ref().map_or("", |id| id.as_str())]).await?,
        &["skipped by root"],
    );
    Ok(())
}

/// A step in flight finishes, and no other starts until the pause ends.
#[tokio::test]
async fn pause_takes_effect_between_steps() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let _daemon = shop.start().await?;
    shop.hooks.hold("/prepare");
    shop.break_api();
    shop.wait_for_step("prepare", StepStateView::Applying).await?;
    assert_contains(&shop.run_ok(&["pause"]).await?, &["a step that is in progress finishes"]);
    assert_contains(&shop.run_ok(&["pause"]).await?, &["already paused by root"]);
    shop.hooks.release("/prepare");
    shop.wait_for_step("prepare", StepStateView::Done).await?;
    // Wait several event loop iterations, each of which would start the step if it could.
    let client = shop.client()?;
    let first = client.status().await?.at;
    let status = shop.wait_for_status("half a second more", |status| status.at.since(first).as_millis() > 500).await?;
    assert_eq!(status.run.as_ref().and_then(|run| step_state(run, "switch")), Some(StepStateView::Pending));
    assert_eq!(shop.hooks.request_count_for("/switch"), 0);
    assert_contains(&shop.run_ok(&["status"]).await?, &["PAUSED by root (uid 0)"]);
    assert_contains(&shop.run_ok(&["resume"]).await?, &["resumed"]);
    assert_contains(&shop.run_ok(&["resume"]).await?, &["not paused"]);
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    assert_eq!((shop.hooks.request_count_for("/prepare"), shop.hooks.request_count_for("/switch")), (1, 1));
    Ok(())
}
