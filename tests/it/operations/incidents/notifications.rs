//! Notifications, escalation and follow-up duties, with the real daemon.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains, stop};
use fleet::eventually;
use fleet::servers::http_app::MockResponse;

const SEVERITY_CONFIG: &str = r#"
[severities.P0]
respond_within = "300ms"
update_every = "500ms"
escalate = [{ after = "0s", routes = ["pager"], to = "L1" }, { after = "600ms", routes = ["boss"], to = "L2" }]
follow_ups = [{ name = "post-mortem", after = "48h", from = "closed", message = "Write the post-mortem." }]
[severities.P1]
[notify.pager]
webhook = { url = "HOOKS/pager" }
[notify.boss]
webhook = { url = "HOOKS/boss" }
[notify.clients]
audience = "customers"
webhook = { url = "HOOKS/clients" }
[templates.customers]
body = "Stage: {{ stage }}.{% if next_update %} More at {{ next_update }}.{% endif %}"
"#;

/// Returns the JSON bodies that the hooks server received at `path`.
fn received_at(shop: &Shop, path: &str) -> Vec<Value> {
    let requests = shop.hooks.recorded_requests().into_iter().filter(|request| request.path == path);
    requests.filter_map(|request| serde_json::from_str(&request.body).ok()).collect()
}

async fn wait_for_notice(shop: &Shop, path: &str, kind: &str) -> Result<Value> {
    eventually(SOON, &format!("{kind} at {path}"), async || {
        let messages = received_at(shop, path);
        let matching = messages.iter().find(|notice| notice["kind"] == *kind).cloned();
        matching.with_context(|| format!("{messages:#?}"))
    })
    .await
}

#[tokio::test]
async fn escalates_until_acknowledged_and_opens_duty() -> Result<()> {
    let shop =
        Shop::open(ShopOptions { mode: "approve", extra_config: SEVERITY_CONFIG, ..ShopOptions::default() }).await?;
    let mut daemon = shop.start().await?;
    shop.break_api();
    wait_for_notice(&shop, "/pager", "incident_opened").await?;
    assert!(received_at(&shop, "/boss").is_empty(), "it is not their turn");
    wait_for_notice(&shop, "/pager", "unanswered").await?;
    let escalation = wait_for_notice(&shop, "/boss", "escalated").await?;
    assert_contains(
        escalation["subject"].as_str().context("a subject")?,
        &["not acknowledged", "escalated to L2", "failoverd ack INC-"],
    );
    assert_contains(
        &shop.run_ok(&["status"]).await?,
        &["not acknowledged, LATE, notified: L1, L2", "failoverd ack INC-"],
    );
    wait_for_notice(&shop, "/clients", "status_update").await?;
    let metrics =
        ["failoverd_response_overdue{scenario=\"outage\"} 1", "failoverd_escalations_total{severity=\"P0\"} 2"];
    eventually(SOON, "the metrics", async || {
        let text = shop.get("/metrics").await?.1;
        ensure!(metrics.iter().all(|line| text.contains(line)), "{text}");
        Ok(())
    })
    .await?;
    shop.run_ok(&["ack"]).await?;
    assert_contains(&shop.run_ok(&["status"]).await?, &["acknowledged by"]);
    // After a crash the daemon still knows who responded, and notifies nobody again.
    daemon.kill9();
    let mut daemon = shop.start_unchecked().await?;
    shop.heal_api();
    wait_for_notice(&shop, "/clients", "incident_closed").await?;
    assert_eq!(
        received_at(&shop, "/boss").iter().filter(|notice| notice["kind"] == "escalated").count(),
        1,
        "told once, by two lives"
    );
    let customers = serde_json::to_string(&received_at(&shop, "/clients"))?;
    assert_contains(&customers, &["Stage: investigating. More at 2", "Stage: resolved.", "Service disruption"]);
    for internal_name in ["outage", "api is down", "P0"] {
        assert!(!customers.contains(internal_name), "{internal_name}: {customers}");
    }
    let duty = shop.run_ok(&["duty", "list"]).await?;
    assert_contains(&duty, &["post-mortem", "Write the post-mortem.", "due in"]);
    let incident = shop.run_json(&["duty", "list"]).await?[0]["incident"].as_str().context("an incident")?.to_owned();
    assert_contains(
        &shop.run_failing(1, &["duty", "done", &incident, "postmortem"]).await?,
        &["no follow-up postmortem", "post-mortem"],
    );
    assert_contains(
        &shop.run_ok(&["duty", "done", &incident, "post-mortem", "--note", "in the wiki"]).await?,
        &["is done"],
    );
    assert_contains(&shop.run_ok(&["duty", "list"]).await?, &["No follow-up is open"]);
    assert_contains(&shop.run_ok(&["incidents", &incident]).await?, &["escalated to L2", "in the wiki"]);
    stop(&mut daemon).await
}

/// A hanging, an unreachable and a rejecting receiver do not delay the run.
#[tokio::test]
async fn failing_receivers_do_not_delay_run_and_are_listed() -> Result<()> {
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let extra_config = format!(
        "[notify.silent]\nfallback = \"chat\"\nwebhook = {{ url = \"http://{}/\" }}\n\
         [notify.nobody]\nwebhook = {{ url = \"http://127.0.0.1:1/\" }}\n\
         [notify.refuses]\nfallback = \"chat\"\nwebhook = {{ url = \"HOOKS/refuses\" }}\n",
        silent.local_addr()?
    );
    let shop = Shop::open(ShopOptions { extra_config: &extra_config, ..ShopOptions::default() }).await?;
    shop.hooks.set_path("/refuses", Some(MockResponse::status(503)));
    let mut daemon = shop.start().await?;
    shop.break_api();
    // None of the three ever takes a notice, so the run ends before its first one is delivered.
    assert_eq!(shop.wait_for_run_end().await?.result, Some(kernel::model::RunResult::Done));
    eventually(SOON, "the list of what was not delivered", async || {
        let text = shop.run_ok(&["notices"]).await?;
        for part in ["nobody", "refuses", "silent", "waiting", "status 503"] {
            ensure!(text.contains(part), "{part} is not in\n{text}");
        }
        Ok(())
    })
    .await?;
    shop.wait_for_notice("[for refuses, which does not accept it]").await?;
    let listed = shop.run_json(&["notices"]).await?;
    let handed_over = listed.as_array().context("a list")?.iter().filter(|notice| notice["state"] == "handed_over");
    assert!(handed_over.count() > 0, "{listed:#}");
    stop(&mut daemon).await
}

/// An incident's Slack thread survives a crash. The receiver is a test double that responds as `chat.postMessage` is
/// documented to.
#[tokio::test]
async fn slack_thread_survives_crash() -> Result<()> {
    let extra_config = "[notify.slack]\nfrom = \"info\"\n\
        slack = { token = { env = \"SLACK_TOKEN\" }, channel = \"C1\", url = \"HOOKS\" }\n";
    let mut shop = Shop::open(ShopOptions { mode: "approve", extra_config, ..ShopOptions::default() }).await?;
    shop.set_env("SLACK_TOKEN", "canary-xoxb-1");
    shop.hooks.set_path(
        "/chat.postMessage",
        Some(MockResponse { body: r#"{"ok":true,"ts":"17.1"}"#.into(), ..MockResponse::status(200) }),
    );
    let mut daemon = shop.start().await?;
    shop.break_api();
    shop.wait_for_approval_request().await?;
    let wait_for_messages = async |count: usize| {
        eventually(SOON, "messages", async || {
            let messages = received_at(&shop, "/chat.postMessage");
            ensure!(messages.len() >= count, "{messages:#?}");
            Ok(messages)
        })
        .await
    };
    let first = wait_for_messages(2).await?;
    assert_eq!((&first[0]["thread_ts"], &first[1]["thread_ts"]), (&Value::Null, &"17.1".into()));
    daemon.kill9();
    let mut daemon = shop.start_unchecked().await?;
    shop.run_ok(&["ack"]).await?;
    let messages = wait_for_messages(first.len() + 1).await?;
    assert!(messages[1..].iter().all(|message| message["thread_ts"] == "17.1"), "{messages:#?}");
    stop(&mut daemon).await
}

#[tokio::test]
async fn each_pending_action_has_its_own_alert() -> Result<()> {
    let extra_config = "[severities.P0]\nrespond_within = '300ms'\n\
                [notify.pager]\npagerduty = { routing_key = { env = 'KEY' }, url = 'HOOKS' }";
    let plan = "[plans.failover.steps.stuck]\nexec.run = { argv = ['/bin/false'] }\nestimate = '1s'";
    let mut shop = Shop::open(ShopOptions { mode: "approve", extra_config, plan, ..ShopOptions::default() }).await?;
    shop.set_env("KEY", "0123456789abcdef0123456789abcdef");
    let mut daemon = shop.start().await?;
    let wait_for_alert = async |alert: &str, action: &str| {
        eventually(SOON, &format!("{action} of {alert}"), async || {
            let messages = received_at(&shop, "/v2/enqueue");
            let last =
                messages.iter().rfind(|event| event["dedup_key"].as_str().is_some_and(|key| key.ends_with(alert)));
            ensure!(last.is_some_and(|event| event["event_action"] == action), "{last:?}");
            Ok(())
        })
        .await
    };
    shop.break_api();
    wait_for_alert("/escalation", "trigger").await?;
    let is_unique = |event: &Value| event["dedup_key"].as_str().is_some_and(|key| key.contains('~'));
    assert!(received_at(&shop, "/v2/enqueue").iter().any(is_unique), "a lost state would repeat the key");
    shop.run_ok(&["ack"]).await?;
    wait_for_alert("/escalation", "resolve").await?;
    wait_for_alert("/question", "trigger").await?;
    daemon.kill9();
    let _daemon = shop.start_unchecked().await?;
    eventually(SOON, "the approval", async || shop.run_ok(&["approve", "--yes"]).await).await?;
    wait_for_alert("/question", "resolve").await?;
    wait_for_alert("/stopped", "trigger").await?;
    shop.run_ok(&["step", "skip", "stuck"]).await?;
    wait_for_alert("/stopped", "resolve").await
}
