//! The log format, and the absence of secrets from all output.

use anyhow::Result;
use kernel::model::RunResult;

use super::shop::{SOON, Shop, ShopOptions, assert_contains, stop};
use fleet::port;
use fleet::servers::http_app::MockResponse;

/// Every secret in these tests contains this string.
const CANARY: &str = "canary7Zq";

const SECRETS: &str = r#"
[plans.failover]
point_of_no_return = "switch"
[plans.failover.steps.echo]
http.request = { url = { env = "HOOK_URL" }, headers = { x-token = { env = "HOOK_TOKEN" } }, idempotent = true }
on_error = "continue"
estimate = "1s"
[plans.failover.steps.switch]
after = ["echo"]
http.request = { url = "HOOKS/switch", headers = { authorization = { file = "TOKEN_FILE" } }, effect = "route", idempotent = true }
estimate = "1s"
"#;

const PROBES: &str = r#"
[probes.db]
postgres = { url = { env = "DB_URL" } }
[probes.cache]
redis = { url = { env = "CACHE_URL" } }
[probes.private]
http = { url = { env = "PRIVATE_URL" }, headers = { authorization = { env = "PRIVATE_TOKEN" } } }
[notify.lost]
from = "info"
webhook = { url = { env = "LOST_URL" } }
"#;

/// Creates a shop in which every secret is a canary. Most targets are unreachable, so that error messages are
/// exercised.
async fn setup() -> Result<Shop> {
    let mut shop = Shop::open(ShopOptions::default()).await?;
    let token = shop.dir().join("token");
    std::fs::write(&token, format!("Bearer {CANARY}-file\n"))?;
    let plan = SECRETS.replace("TOKEN_FILE", &token.display().to_string());
    shop.configure(ShopOptions { plan: &plan, extra_config: PROBES, daemon: "", ..ShopOptions::default() })?;
    let (closed_port, hooks) = (port()?, shop.hooks.url_for(""));
    for (name, value) in [
        ("HOOK_URL", format!("{hooks}/echo?key={CANARY}-query")),
        ("HOOK_TOKEN", format!("{CANARY}-header")),
        ("DB_URL", format!("postgres://shop:{CANARY}-pg@127.0.0.1:{closed_port}/shop")),
        ("CACHE_URL", format!("redis://:{CANARY}-redis@127.0.0.1:{closed_port}")),
        ("PRIVATE_URL", format!("{hooks}/private/{CANARY}-path")),
        ("PRIVATE_TOKEN", format!("{CANARY}-probe")),
        ("LOST_URL", format!("http://127.0.0.1:{closed_port}/hook/{CANARY}-webhook")),
        ("FAILOVERD_LOG", "trace".into()),
    ] {
        shop.set_env(name, value);
    }
    // A server that echoes the secrets it receives.
    let echo = |text: &str| MockResponse { body: format!("{{\"you\":\"{text}\"}}"), ..MockResponse::status(400) };
    shop.hooks.set_path("/echo", Some(echo(&format!("{CANARY}-query {CANARY}-header"))));
    shop.hooks.set_path(&format!("/private/{CANARY}-path"), Some(echo(&format!("{CANARY}-probe"))));
    Ok(shop)
}

/// S14.
#[tokio::test]
async fn no_secret_appears_in_any_output() -> Result<()> {
    let shop = setup().await?;
    let mut daemon = shop.start_unchecked().await?;
    shop.wait_for_status("the probes down or unknown", |status| {
        let has_error =
            |name: &str| status.probes.iter().any(|probe| probe.name.as_str() == name && !probe.why.is_empty());
        has_error("db") && has_error("cache") && has_error("private")
    })
    .await?;
    shop.break_api();
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    assert!(
        shop.hooks.recorded_requests().iter().any(|request| request
            .headers
            .values()
            .any(|value| { value.to_str().is_ok_and(|value| value.contains(&format!("{CANARY}-file"))) })),
        "the secret did not reach the one who is to have it"
    );
    daemon.wait_log(SOON, "not delivered yet").await?;

    let mut outputs = vec![("metrics", shop.get("/metrics").await?.1)];
    for args in [["status"].as_slice(), &["explain"], &["incidents"], &["runs"], &["check"], &["plan"]] {
        let (text, json) = (shop.run(args).await?, shop.run(&[args, &["--json"]].concat()).await?);
        outputs.push((args[0], text.stdout + &text.stderr + &json.stdout + &json.stderr));
    }
    daemon.reload(SOON, "configuration reloaded").await?;
    stop(&mut daemon).await?;
    outputs.push(("stdout", daemon.stdout()));
    outputs.push(("the log", daemon.stderr()));
    let mut dirs = vec![shop.dir().join("state")];
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir)? {
            let path = entry?.path();
            if path.is_dir() {
                // The recording of the engine's inputs.
                dirs.push(path);
            } else {
                outputs.push(("the state", String::from_utf8_lossy(&std::fs::read(path)?).into_owned()));
            }
        }
    }
    outputs.extend(shop.chat.recorded_requests().into_iter().map(|request| ("a notice", request.body)));
    for (source, text) in outputs {
        let at = text.find(CANARY).map(|at| text[..at].chars().rev().take(200).collect::<Vec<_>>());
        let before: String = at.iter().flatten().rev().collect();
        assert!(at.is_none(), "a secret is in {source}, after: {before}");
    }
    Ok(())
}

#[tokio::test]
async fn logs_json_without_a_terminal() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let mut daemon = shop.start().await?;
    shop.break_api();
    shop.wait_for_run_end().await?;
    stop(&mut daemon).await?;
    let log = daemon.stderr();
    let lines: Vec<serde_json::Value> = log.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    for line in &lines {
        assert!(line["timestamp"].is_string() && line["level"].is_string() && line["message"].is_string(), "{line}");
    }
    assert_contains(&log, &["watching 2 probes", "\"message\":\"ended\""]);
    assert!(daemon.stdout().is_empty(), "{}", daemon.stdout());
    Ok(())
}
