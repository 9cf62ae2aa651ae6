//! S14: configures a secret of every kind, then exercises everything that the daemon and the CLI print, store and send.
//! `fleet::canary` scans each process, state directory and receiver when it ends; these tests make sure that there is
//! output to scan.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use reqwest::Method;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains, stop};
use fleet::servers::http_app::MockResponse;
use fleet::{canary, eventually, port};

/// Returns a canary unique to `source`, so that a leak reveals its origin.
fn secret(source: &str) -> String {
    format!("canary-{source}-0123456789abcdef0123456789")
}

/// Every setting that takes a secret: from the environment, from a file, or in a URL. `NOWHERE` refuses connections, so
/// that error messages are exercised too.
const ALL_SECRETS_CONFIG: &str = r#"
[links]
url = "http://127.0.0.1:LINKS"
listen = "127.0.0.1:LINKS"
key = { file = "DIR/secrets/link-key" }
[probes.db]
postgres = { url = { env = "C_PG_URL" } }
[probes.cache]
redis = { url = { env = "C_REDIS_URL" } }
[probes.told]
http = { url = { env = "C_HTTP_URL" }, headers = { authorization = { file = "DIR/secrets/bearer" } } }
[probes.plugin]
exec = { command = ["/bin/sh", "DIR/plugin"], environment = { TOKEN = { env = "C_EXEC" } } }
[probes.metric]
promql = { url = { env = "C_PROM_URL" }, query = "up", below = 1 }
[notify.hook]
webhook = { url = { env = "C_HOOK_URL" }, headers = { x-token = { env = "C_HOOK_TOKEN" } }, secret = { env = "C_HOOK_KEY" } }
[notify.lost]
webhook = { url = { env = "C_LOST_URL" } }
[notify.slack]
slack = { token = { env = "C_SLACK" }, channel = "C1", url = "HOOKS/slack" }
[notify.pager]
pagerduty = { routing_key = { env = "C_PAGER" }, url = "NOWHERE" }
[notify.genie]
opsgenie = { key = { env = "C_GENIE" }, url = "HOOKS/genie" }
[notify.alerts]
alertmanager = { url = "HOOKS/alerts", headers = { authorization = { env = "C_ALERTS" } } }
[notify.page]
statuspage = { key = { env = "C_PAGE" }, page = "p", title = "Down", url = "HOOKS/page" }
[notify.mail]
email = { host = "127.0.0.1", port = 1, security = "starttls", username = "u", password = { env = "C_MAIL" }, from = "a@shop.example", to = ["b@shop.example"] }
[notify.alice]
approver = "alice"
webhook = { url = "HOOKS/alice" }
[plans.failover.steps.tell]
after = ["verify"]
http.request = { url = "HOOKS/refuse", headers = { x-token = { env = "C_STEP" } }, idempotent = true }
retry = { attempts = 1 }
on_error = "continue"
estimate = "100ms"
[plans.failover.steps.program]
after = ["verify"]
exec.run = { argv = ["/bin/sh", "DIR/program"], env = { TOKEN = { env = "C_PROGRAM" } } }
on_error = "continue"
estimate = "100ms"
"#;

async fn setup() -> Result<Shop> {
    let mut shop = Shop::open(ShopOptions::default()).await?;
    let secrets = shop.dir().join("secrets");
    std::fs::create_dir(&secrets)?;
    std::fs::write(secrets.join("link-key"), secret("link"))?;
    std::fs::write(secrets.join("bearer"), format!("Bearer {}", secret("bearer")))?;
    for name in ["link-key", "bearer"] {
        std::fs::set_permissions(secrets.join(name), std::fs::Permissions::from_mode(0o600))?;
    }
    // Both scripts echo their secret, as real programs do.
    std::fs::write(shop.dir().join("plugin"), "echo \"WARNING: $TOKEN | $TOKEN=1\"; echo $TOKEN >&2; exit 1\n")?;
    std::fs::write(shop.dir().join("program"), "echo \"token is $TOKEN\"; echo password=$TOKEN >&2; exit 7\n")?;
    let nowhere = "127.0.0.1:1";
    let host = shop.hooks.url_for("").trim_start_matches("http://").to_owned();
    for (name, value) in [
        ("C_PG_URL", format!("postgresql://u:{}@{nowhere}/db", secret("postgres"))),
        ("C_REDIS_URL", format!("redis://u:{}@{nowhere}", secret("redis"))),
        ("C_HTTP_URL", format!("http://u:{}@{host}/told?token={}", secret("http"), secret("query"))),
        ("C_PROM_URL", format!("http://u:{}@{nowhere}", secret("prometheus"))),
        ("C_HOOK_URL", format!("http://{host}/hooks/{}", secret("hook"))),
        ("C_LOST_URL", format!("http://u:{}@{nowhere}/services/{}", secret("lost"), secret("lost-path"))),
    ] {
        shop.set_env(name, value);
    }
    for name in
        ["EXEC", "HOOK_TOKEN", "HOOK_KEY", "SLACK", "PAGER", "GENIE", "ALERTS", "PAGE", "MAIL", "STEP", "PROGRAM"]
    {
        shop.set_env(&format!("C_{name}"), secret(&name.to_lowercase()));
    }
    shop.set_env("AWS_SECRET_ACCESS_KEY", secret("aws"));
    shop.set_env("AWS_SESSION_TOKEN", secret("session"));
    let extra_config = ALL_SECRETS_CONFIG
        .replace("DIR", &shop.dir().display().to_string())
        .replace("LINKS", &port()?.to_string())
        .replace("NOWHERE", &format!("http://{nowhere}"));
    // Secrets that a server echoes back must not leak either.
    let echo = |source: &str| {
        Some(MockResponse { body: format!("{{\"error\":\"{}\"}}", secret(source)), ..MockResponse::status(403) })
    };
    for (path, source) in [("/refuse", "step"), ("/genie/v2/alerts", "genie"), ("/slack/chat.postMessage", "slack")] {
        shop.hooks.set_path(path, echo(source));
    }
    shop.configure(ShopOptions { mode: "approve", extra_config: &extra_config, ..ShopOptions::default() })?;
    Ok(shop)
}

#[tokio::test]
async fn no_secret_is_printed_stored_or_sent() -> Result<()> {
    let mut shop = setup().await?;
    // Enable the most verbose logging.
    shop.set_env("FAILOVERD_LOG", "failoverd=trace,info");
    let mut daemon = shop.start_unchecked().await?;
    shop.wait_for_status("every probe", |status| status.probes.iter().all(|probe| probe.last_seen.is_some())).await?;
    shop.break_api();
    let incident = shop.wait_for_approval_request().await?;
    let id = incident.id.as_str();
    for args in [
        vec!["check"],
        vec!["plan", "failover"],
        vec!["status"],
        vec!["explain"],
        vec!["incidents", id],
        vec!["notices"],
        vec!["readiness", "--verbose"],
        vec!["approve", id, "--yes"],
    ] {
        let _any_exit = shop.run(&args).await?;
        let _any_exit = shop.run(&[args.as_slice(), &["--json"]].concat()).await?;
    }
    let run = shop.wait_for_run_end().await?;
    let run_json = serde_json::to_string(&run)?;
    assert_contains(&run_json, &["status 403", "exit code 7"]);
    eventually(SOON, "what was not delivered", async || {
        let text = shop.run_ok(&["notices"]).await?;
        for route in ["lost", "pager", "genie", "slack", "mail"] {
            ensure!(text.contains(route), "{route} is not in\n{text}");
        }
        Ok(())
    })
    .await?;
    shop.heal_api();
    shop.wait_for_incident("the end of the incident", |incident| incident.closed.is_some()).await?;
    let run_id = run.id.to_string();
    for args in [
        vec!["runs"],
        vec!["runs", &run_id],
        vec!["report", id],
        vec!["report", id, "--html"],
        vec!["replay", id],
        vec!["audit", "verify"],
        vec!["scorecard"],
        vec!["matrix"],
        vec!["slo"],
        vec!["duty", "list"],
        vec!["pause"],
        vec!["resume"],
        vec!["failover", "outage", "--yes"],
        vec!["drill"],
        vec!["backtest", "--history", "--probe-interval", "1s"],
        vec!["abort"],
    ] {
        let _any_exit = shop.run(&args).await?;
    }
    scan_api_responses(&shop, id, &run_id).await?;
    ensure!(!shop.get("/metrics").await?.1.is_empty());
    daemon.reload(SOON, "configuration reloaded").await?;
    ensure!(
        shop.hooks.recorded_requests().iter().any(|request| request.path.contains("canary-hook")),
        "the hook was told"
    );
    // Make sure that the scan has something to inspect.
    ensure!(daemon.stderr().lines().count() > 50, "{}", daemon.stderr());
    ensure!(shop.state().exists() && !shop.journal()?.is_empty());
    stop(&mut daemon).await
}

/// Scans the raw responses of the control socket.
async fn scan_api_responses(shop: &Shop, incident: &str, run: &str) -> Result<()> {
    let paths = [
        "status",
        "explain",
        "incidents",
        "runs",
        "notices",
        "evidence",
        "scorecard",
        "readiness",
        &format!("incidents/{incident}/report"),
        &format!("runs/{run}"),
        "nothing",
    ]
    .map(str::to_owned);
    let client = reqwest::Client::builder().unix_socket(shop.socket()).build()?;
    for path in paths {
        let response = client.request(Method::GET, format!("http://failoverd/v1/{path}")).send().await?;
        let text = response.text().await.with_context(|| path.clone())?;
        ensure!(!text.is_empty(), "{path}");
        canary::assert_no_secret(&path, text.as_bytes());
    }
    Ok(())
}

/// Diagnostics quote the offending lines, and must redact any secret in them.
#[tokio::test]
async fn inline_secret_is_redacted_in_diagnostics() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    for invalid_config in [
        "[probes.x]\npostgres = { url = \"postgresql://u:SECRET@db.example/x\" }\n",
        "[probes.x]\nhttp = { url = \"https://x.example/\", headers = { authorization = \"Bearer SECRET\" } }\n",
        "[probes.x]\nhttp = { url = \"https://x.example/?token=SECRET\", metod = \"GET\" }\n",
        "[notify.x]\nslack = { webhook = \"https://hooks.slack.com/services/T0/B0/SECRET\" }\n",
        "[notify.x]\npagerduty = { routing_key = \"SECRET\" }\n",
        "[notify.x]\nemail = { host = \"h\", username = \"u\", password = \"SECRET\", from = \"a@b.c\", to = [] }\n",
        "[links]\nurl = \"https://x.example\"\nlisten = \"127.0.0.1:1\"\nkey = \"SECRET\"\n",
        "[plans.failover.steps.x]\nhttp.request = { url = \"https://u:SECRET@x.example/\" }\n",
        "[plans.failover.steps.x]\nexec.run = { argv = [\"/bin/true\"], env = { API_TOKEN = \"SECRET\" } }\n",
    ] {
        shop.configure(ShopOptions {
            extra_config: &invalid_config.replace("SECRET", &secret("written")),
            ..ShopOptions::default()
        })?;
        for args in [["check"].as_slice(), &["check", "--json"], &["run"], &["status"]] {
            let output = shop.run(args).await?;
            ensure!(!output.status.success(), "{args:?} takes {invalid_config}");
        }
    }
    Ok(())
}

#[test]
fn canary_is_detected_in_plain_text_and_base64() -> Result<()> {
    let encoded = |text: &str| base64::engine::general_purpose::STANDARD.encode(text);
    let secret = secret("x");
    for text in [
        format!("a line\nwith {secret} in it"),
        encoded(&secret),
        encoded(&format!("u:{secret}")),
        encoded(&format!("us:{secret}")),
        encoded(&format!("use:{secret}")),
    ] {
        ensure!(canary::find_secret(text.as_bytes()).is_some(), "{text}");
    }
    ensure!(canary::find_secret(b"nothing").is_none());
    let dir = tempfile::tempdir()?;
    std::fs::create_dir(dir.path().join("below"))?;
    std::fs::write(dir.path().join("below/state.db"), secret)?;
    let scan = std::panic::catch_unwind(|| canary::assert_no_secret_in_dir(Path::new(dir.path())));
    ensure!(scan.is_err(), "a file was passed over");
    Ok(())
}
