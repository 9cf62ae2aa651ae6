//! Role-based access control by peer credentials, with real OS users.

use anyhow::{Context, Result, ensure};
use kernel::Command;
use kernel::event::permissions::RULES;
use kernel::model::access::Role;
use serde_json::{Value, json};

use crate::operations::shop::{BINARY, SOON, Shop, ShopOptions, assert_contains};
use fleet::eventually;
use fleet::process::{Failoverd, NOBODY, ProcessOutput};

/// Runs a subcommand as the unprivileged user.
async fn run_as_other_user(shop: &Shop, args: &[&str]) -> Result<ProcessOutput> {
    Failoverd::as_nobody(BINARY).args(args).arg("--socket").arg(shop.socket()).run(SOON).await
}

/// Waits for the audit record of a denial, which is journaled shortly after the response.
async fn wait_for_denial_audit(shop: &Shop, request: &str) -> Result<()> {
    eventually(SOON, &format!("the audit of {request}"), async || {
        let commands = shop.commands()?;
        let refused = commands.iter().any(|(by, command, result)| {
            by == "nobody (uid 65534)" && command.contains(request) && result.starts_with("refused")
        });
        ensure!(refused, "{commands:#?}");
        Ok(())
    })
    .await
}

async fn setup(control: &str) -> Result<Shop> {
    use std::os::unix::fs::PermissionsExt;
    let shop = Shop::open(ShopOptions { extra_config: control, ..ShopOptions::default() }).await?;
    // Let every user reach the socket.
    std::fs::set_permissions(shop.dir(), std::fs::Permissions::from_mode(0o755))?;
    Ok(shop)
}

#[tokio::test]
async fn unlisted_user_is_denied_and_audited() -> Result<()> {
    assert!(rustix::process::geteuid().is_root(), "the tests become another user, which only root can");
    let shop = setup("").await?;
    let _daemon = shop.start().await?;
    for args in [vec!["status"], vec!["failover", "outage", "--yes"], vec!["abort"], vec!["pause"]] {
        let output = run_as_other_user(&shop, &args).await?;
        assert_eq!(output.status.code(), Some(3), "{args:?}: {output:?}");
        assert_contains(&output.stderr, &["nobody (uid 65534) is in no list of [control]"]);
    }
    for request in ["GET /v1/status", "POST /v1/command"] {
        wait_for_denial_audit(&shop, request).await?;
    }
    assert_eq!((shop.client()?.runs().await?.len(), shop.hooks.request_count()), (0, 0));
    Ok(())
}

#[tokio::test]
async fn each_role_has_its_permissions() -> Result<()> {
    assert!(rustix::process::geteuid().is_root(), "the tests become another user, which only root can");
    let shop = setup("[control]\nviewers = [\"65534\"]\n").await?;
    let mut daemon = shop.start().await?;
    let exit = async |args: &[&str]| -> Result<Option<i32>> { Ok(run_as_other_user(&shop, args).await?.status.code()) };
    for read_args in [["status"].as_slice(), &["explain"], &["runs"], &["incidents"]] {
        assert_eq!(exit(read_args).await?, Some(0), "{read_args:?}");
    }
    let output = run_as_other_user(&shop, &["pause"]).await?;
    assert_eq!(output.status.code(), Some(3));
    assert_contains(
        &output.stderr,
        &["nobody (uid 65534) is viewer; this needs operator", "`operators` under [control]"],
    );
    wait_for_denial_audit(&shop, "pause").await?;
    let (_, metrics) = shop.get("/metrics").await?;
    assert_contains(&metrics, &["failoverd_commands_total{command=\"pause\",result=\"forbidden\"} 1"]);

    shop.configure(ShopOptions { extra_config: "[control]\noperators = [\"nobody\"]\n", ..ShopOptions::default() })?;
    daemon.reload(SOON, "configuration reloaded").await?;
    assert_eq!(exit(&["pause"]).await?, Some(0));
    assert_eq!(exit(&["resume"]).await?, Some(0));
    assert_eq!(exit(&["mode", "alert-only"]).await?, Some(0));
    let output = run_as_other_user(&shop, &["mode", "auto"]).await?;
    assert_contains(&output.stderr, &["is operator; this needs approver"]);
    assert_eq!(exit(&["failover", "outage", "--yes"]).await?, Some(3));

    shop.configure(ShopOptions { extra_config: "[control]\napprovers = [\"@nogroup\"]\n", ..ShopOptions::default() })?;
    daemon.signal(rustix::process::Signal::HUP)?;
    eventually(SOON, "the new role", async || {
        ensure!(exit(&["mode", "auto"]).await? == Some(0), "not yet");
        Ok(())
    })
    .await?;
    assert_eq!(exit(&["failover", "outage", "--yes"]).await?, Some(0));
    assert_eq!(shop.wait_for_run_end().await?.trigger, "by hand: nobody (uid 65534)");
    Ok(())
}

/// Returns a sample API request for a command in the table. It names objects that do not exist, so an authorized caller
/// is rejected for another reason than the role, or nothing changes.
fn sample_command(command: &str) -> Result<Value> {
    let mut payload = match command {
        "pause" | "resume" | "abort" | "hand_over" | "lead_without_cluster" => json!({}),
        "pause_run" | "resume_run" => json!({ "run": "RUN-0" }),
        "start_maintenance" => json!({ "services": ["none"], "duration": "1m" }),
        "end_maintenance" => json!({ "services": ["none"] }),
        "mode" => json!({ "mode": "alert-only" }),
        "ack" | "approve" | "deny" => json!({ "incident": "INC-0" }),
        "failover" | "failback" => json!({ "scenario": "none" }),
        "switchover" | "reprotect" => json!({ "service": "none" }),
        "execute" | "drill" => json!({ "plan": "none" }),
        "step_retry" | "step_skip" | "step_approve" | "step_done" => json!({ "step": "none" }),
        "duty_done" => json!({ "incident": "INC-0", "duty": "none" }),
        "declare" => json!({ "severity": "P0", "what": " " }),
        "close" => json!({ "incident": "INC-0" }),
        "grade" => json!({ "incident": "INC-0", "grade": "right" }),
        "ack_event" | "approve_event" | "deny_event" => json!({ "event": "EVT-0" }),
        "retry_steps" | "skip_steps" | "approve_steps" => json!({ "steps": [] }),
        "resume_runs" => json!({ "runs": [] }),
        "answer_many" => json!({ "approve": false, "questions": [] }),
        "token_create" => json!({ "name": "", "role": "viewer", "expires": "1h", "hash": "" }),
        "token_revoke" => json!({ "name": "none" }),
        other => anyhow::bail!("{other} is in the table of who may, and not tried here"),
    };
    payload["command"] = json!(command);
    let parsed: Command = serde_json::from_value(payload.clone()).context("it is a command")?;
    ensure!(parsed.name() == command, "{command}");
    Ok(payload)
}

/// Sends a command as the unprivileged user and returns the result code: `role` if the role is insufficient.
async fn send_as_other_user(shop: &Shop, payload: &Value) -> Result<String> {
    let body = payload.to_string();
    let output = Failoverd::as_nobody("curl")
        .args(["-s", "--unix-socket"])
        .arg(shop.socket())
        .args(["-d", body.as_str(), "http://failoverd/v1/command"])
        .run(SOON)
        .await?;
    let response: Value = serde_json::from_str(&output.stdout).with_context(|| format!("{payload}: {output:?}"))?;
    Ok(response["code"].as_str().unwrap_or("done").to_owned())
}

#[tokio::test]
async fn every_command_requires_its_role() -> Result<()> {
    assert!(rustix::process::geteuid().is_root(), "the tests become another user, which only root can");
    let shop = setup("").await?;
    let mut daemon = shop.start().await?;
    for (list, role) in [
        ("", None),
        ("viewers", Some(Role::Viewer)),
        ("operators", Some(Role::Operator)),
        ("approvers", Some(Role::Approver)),
    ] {
        if !list.is_empty() {
            shop.configure(ShopOptions {
                extra_config: &format!("[control]\n{list} = [\"{NOBODY}\"]\n"),
                ..ShopOptions::default()
            })?;
            daemon.signal(rustix::process::Signal::HUP)?;
            eventually(SOON, "the new role", async || {
                let probe_code = send_as_other_user(&shop, &sample_command("pause_run")?).await?;
                let status = run_as_other_user(&shop, &["status"]).await?;
                ensure!(status.status.success() && (role < Some(Role::Operator) || probe_code != "role"), "not yet");
                Ok(())
            })
            .await?;
        }
        for command in [
            json!({ "command": "sign_in" }),
            json!({ "command": "sign_out", "session": "", "until": "2030-01-01T00:00:00Z" }),
        ] {
            assert_eq!(send_as_other_user(&shop, &command).await?, "role", "only the console sends {command}");
        }
        for rule in RULES.iter().filter(|rule| !rule.command.starts_with("sign_")) {
            let code = send_as_other_user(&shop, &sample_command(rule.command)?).await?;
            assert_eq!(code == "role", role < Some(rule.least), "{} as {role:?}: {code}", rule.command);
        }
        // State-dependent rule: a more permissive mode than the current one requires an approver.
        let loosened = send_as_other_user(&shop, &json!({ "command": "mode", "mode": "auto" })).await?;
        assert_eq!(loosened == "role", role < Some(Role::Approver), "mode auto as {role:?}: {loosened}");
        shop.client()?.command(&Command::Mode { mode: None }).await?;
        shop.client()?.command(&Command::Pause).await?;
        let resumed = send_as_other_user(&shop, &json!({ "command": "resume" })).await?;
        assert_eq!(resumed == "role", role < Some(Role::Approver), "root's pause as {role:?}: {resumed}");
        shop.client()?.command(&Command::Resume).await?;
    }
    Ok(())
}
