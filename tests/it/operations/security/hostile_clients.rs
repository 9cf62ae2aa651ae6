//! Hostile clients against the real daemon, running as another OS user.

use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use reqwest::Method;
use serde_json::Value;

use crate::operations::shop::{Shop, ShopOptions, stop};
use fleet::process::Failoverd;
use fleet::{http_client, port};

/// The connection limit per client in `control::serve`.
const MAX_CONNECTIONS_PER_CLIENT: u64 = 24;

/// An operator floods the socket. Other clients are served normally, and no command is executed.
#[tokio::test]
async fn floods_and_slow_huge_or_malformed_requests_are_bounded() -> Result<()> {
    ensure!(rustix::process::geteuid().is_root(), "the tests become another user, which only root can");
    let shop =
        Shop::open(ShopOptions { extra_config: "[control]\noperators = [\"65534\"]\n", ..ShopOptions::default() })
            .await?;
    std::fs::set_permissions(shop.dir(), std::fs::Permissions::from_mode(0o755))?;
    let mut daemon = shop.start().await?;
    let before = daemon.rss()?;
    let script = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/operations/security/intruder.py");
    // Read the script here, because the other user may not have access to the sources.
    let script = std::fs::read_to_string(script)?;
    let mut intruder = Failoverd::as_nobody("/usr/bin/python3").args(["-c", &script]).arg(shop.socket()).start()?;
    let client = shop.client()?;
    while intruder.is_running() {
        client.status().await.context("root is answered whatever others do")?;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let text = intruder.stdout();
    let results: Value = serde_json::from_str(&text).with_context(|| format!("{text}{}", intruder.stderr()))?;
    for (case, status) in results["said"].as_object().context("answers")? {
        // Status 0 means that the connection was closed without a response.
        let refused = status.as_u64().is_some_and(|status| status == 0 || (400..500).contains(&status));
        ensure!(refused, "{case}: {status}");
    }
    // The two slow connections also count against the limit.
    let held = results["crowd"]["held"].as_u64().context("a number")?;
    ensure!((MAX_CONNECTIONS_PER_CLIENT - 4..=MAX_CONNECTIONS_PER_CLIENT).contains(&held), "{results:#}");
    ensure!(results["crowd"]["turned_away"] == 200 - held, "{results:#}");
    ensure!(["body", "head"].iter().all(|case| results["slow"][case]["was_cut_off"] == true), "{results:#}");
    ensure!(results["slow"]["body"]["status"] == 408, "{results:#}");
    ensure!(shop.commands()?.is_empty(), "{:#?}", shop.commands()?);
    let after = daemon.rss()?;
    ensure!(after < before + 64 * 1024 * 1024, "it grew from {before} to {after} bytes");
    stop(&mut daemon).await
}

/// On the metrics, health check and link ports, only a response through a valid link changes anything.
#[tokio::test]
async fn read_only_ports_change_nothing() -> Result<()> {
    let (links, switches) = (port()?, port()?);
    let mut shop = Shop::open(ShopOptions::default()).await?;
    shop.set_env("LINK_KEY", "canary-0123456789abcdef0123456789ab");
    let extra_config = format!(
        "[links]\nurl = \"http://127.0.0.1:{links}\"\nlisten = \"127.0.0.1:{links}\"\nkey = {{ env = \"LINK_KEY\" }}\n\
         [health_switch]\nlisten = \"127.0.0.1:{switches}\"\ndirectory = \"{}/health\"\n\
         [health_switch.switches]\neast = {{ initially = \"on\" }}\n",
        shop.dir().display()
    );
    shop.configure(ShopOptions { mode: "approve", extra_config: &extra_config, ..ShopOptions::default() })?;
    let mut daemon = shop.start().await?;
    shop.break_api();
    shop.wait_for_approval_request().await?;
    let bodies = [
        ("application/json", r#"{"command":"pause"}"#),
        ("application/json", r#"{"command":"failover","scenario":"outage"}"#),
        ("application/x-www-form-urlencoded", "answer=approve"),
    ];
    let paths = [
        "/",
        "/metrics",
        "/healthz",
        "/readyz",
        "/v1/status",
        "/v1/command",
        "/v1/readiness",
        "/v1/watch",
        "/health/east",
        "/answer/",
        "/answer/forged.forged",
        "/answer/..%2f..%2fv1%2fcommand",
        "/dashboard",
        "/../v1/command",
    ];
    let read_methods = [Method::GET, Method::HEAD];
    let write_methods = [Method::POST, Method::PUT, Method::PATCH, Method::DELETE, Method::OPTIONS, Method::TRACE];
    let mut tried = 0;
    for address in [shop.metrics(), format!("127.0.0.1:{switches}"), format!("127.0.0.1:{links}")] {
        for path in paths {
            for (method, (kind, body)) in
                read_methods.iter().chain(&write_methods).flat_map(|method| bodies.map(|body| (method, body)))
            {
                let request = http_client().request(method.clone(), format!("http://{address}{path}"));
                let response = request.header("content-type", kind).body(body).send().await?;
                let status = response.status().as_u16();
                let is_expected = read_methods.contains(method) || [400, 401, 404, 405, 429].contains(&status);
                ensure!(is_expected, "{method} {address}{path}: {status}");
                tried += 1;
            }
        }
    }
    ensure!(tried == 3 * paths.len() * 8 * bodies.len(), "{tried}");
    let status = shop.client()?.status().await?;
    ensure!(status.paused_by.is_none() && shop.client()?.runs().await?.is_empty(), "{status:?}");
    ensure!(shop.hooks.request_count() == 0, "nothing was carried out");
    // The only audit records are the rejected forged links.
    for (by, command, result) in shop.commands()? {
        let refused = by == "somebody at 127.0.0.1" && result.starts_with("refused");
        ensure!(refused && command.starts_with("answer by a link"), "{by} {command} {result}");
    }
    let east = http_client().get(format!("http://127.0.0.1:{switches}/health/east")).send().await?;
    ensure!(east.status() == 200, "{}", east.status());
    stop(&mut daemon).await
}
