//! Regional events: one page, one approval and one command for all services of a region, and their failback.

use anyhow::{Context, Result, ensure};
use kernel::model::RunResult;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains};
use fleet::eventually;

/// Returns the configuration of services in addition to the shop's own.
fn region_config(api: &str, names: &[&str]) -> String {
    let service = |name: &str| {
        format!(
            r#"
[probes.{name}]
region = "us-east-1"
http = {{ url = "{api}" }}
[scenarios.{name}-outage]
service = "{name}"
severity = "P0"
when = "{name} is down"
requires = ["backup"]
confirm_for = "100ms"
rto = "5m"
plan = "{name}"
failback = "{name}-back"
[plans.{name}.steps.switch]
http.request = {{ url = "HOOKS/{name}", effect = "route", idempotent = true }}
estimate = "100ms"
[plans.{name}-back.steps.switch]
http.request = {{ url = "HOOKS/{name}-back", effect = "route", idempotent = true }}
estimate = "100ms"
"#
        )
    };
    let services: String = names.iter().map(|name| service(name)).collect();
    format!("[regions.us-east-1]\nrole = \"primary\"\n{services}")
}

/// Returns a region in which `web` depends on `auth`.
fn two_service_config(api: &str) -> String {
    region_config(api, &["auth", "web"]) + "[services.web]\nafter = [\"auth\"]\n"
}

async fn setup(mode: &'static str) -> Result<Shop> {
    let shop = Shop::open(ShopOptions { mode, ..ShopOptions::default() }).await?;
    shop.configure(ShopOptions { mode, extra_config: &two_service_config(&shop.api.url()), ..ShopOptions::default() })?;
    Ok(shop)
}

async fn wait_for_plans(shop: &Shop, plans: &[&str]) -> Result<()> {
    eventually(SOON, &format!("{plans:?} to be done"), async || {
        let runs = shop.client()?.runs().await?;
        for plan in plans {
            let run = runs.iter().find(|run| run.plan.as_str() == *plan);
            ensure!(run.is_some_and(|run| run.result == Some(RunResult::Done)), "{plan}: {run:?}");
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn region_outage_is_one_page_and_one_approval() -> Result<()> {
    let shop = setup("approve").await?;
    let _daemon = shop.start().await?;
    assert_contains(
        &shop.run_ok(&["check"]).await?,
        &["If us-east-1 is lost, its 2 services are back within", "1. auth", "2. web"],
    );
    assert_contains(&shop.get("/metrics").await?.1, &["failoverd_region_recovery_seconds{region=\"us-east-1\"}"]);
    shop.break_api();
    shop.wait_for_status("auth to be asked about", |status| {
        status.events.len() == 1
            && status.scenarios.iter().any(|scenario| format!("{:?}", scenario.decision).contains("AskApproval"))
    })
    .await?;
    assert_contains(&shop.run_ok(&["status"]).await?, &["us-east-1 is DOWN since", "2 services: auth, web"]);
    let bodies = eventually(SOON, "the page", async || {
        let bodies: Vec<String> = shop.chat.recorded_requests().into_iter().map(|request| request.body).collect();
        ensure!(bodies.iter().any(|scenario| scenario.contains("us-east-1 is DOWN for 2 scenarios")), "{bodies:#?}");
        Ok(bodies)
    })
    .await?;
    let opened = bodies.iter().filter(|body| body.contains("incident_opened") && body.contains("auth-outage"));
    ensure!(opened.count() == 1, "{bodies:#?}");

    assert_contains(
        &shop.run_failing(1, &["approve", "--region", "us-west-9", "--yes"]).await?,
        &["us-west-9", "us-east-1"],
    );
    let event = shop.client()?.status().await?.events[0].name.to_string();
    assert_contains(&shop.run_ok(&["status"]).await?, &["Fail over 2 services", &format!("failoverd approve {event}")]);
    assert_contains(&shop.run_failing(1, &["approve", &event, "--except", "wbe"]).await?, &["no service wbe"]);
    assert_contains(&shop.run_ok(&["deny", &event]).await?, &["denied: 2 services"]);
    assert_contains(&shop.run_ok(&["events", &event]).await?, &["2 services denied by", "acknowledged by"]);
    // `web` depends on `auth`, and is covered by the same approval.
    let approval = shop.run_ok(&["approve", "--region", "us-east-1", "--yes", "--watch"]).await?;
    assert_contains(&approval, &["approved 2 services"]);
    wait_for_plans(&shop, &["auth", "web"]).await?;
    assert_contains(&shop.run_ok(&["events"]).await?, &[&event, "us-east-1"]);
    assert_contains(
        &shop.run_ok(&["report", &event, "--state"]).await?,
        &["- Denied: 2 services", "- Approved: 2 services"],
    );
    let grouped = shop.client()?.incidents().await?.iter().filter(|incident| incident.event.is_some()).count();
    ensure!(grouped == 1, "one is of the other's event");
    let incidents = shop.client()?.incidents().await?;
    let auth = incidents.iter().find(|incident| incident.scenario.as_str() == "auth-outage").context("it has one")?;
    let report = shop.run_ok(&["report", auth.id.as_str(), "--event"]).await;
    assert_contains(&report?, &["# Regional event EVT-", "| auth |", "| web |"]);
    Ok(())
}

/// Three services fail. The approver submits one form and excludes one service.
#[tokio::test]
async fn one_link_approves_the_region() -> Result<()> {
    let listen = fleet::port()?;
    let shop = Shop::open(ShopOptions::default()).await?;
    let key = shop.dir().join("link.key");
    std::fs::write(&key, "canary-5c1b0f8e7d6a49382716ffeeddccbbaa")?;
    let links = format!(
        "[links]\nurl = \"http://127.0.0.1:{listen}\"\nlisten = \"127.0.0.1:{listen}\"\nkey = {{ file = \"{}\" }}\n\
         [notify.alice]\napprover = \"alice\"\nwebhook = {{ url = \"HOOKS/alice\" }}\n",
        key.display()
    );
    let extra_config = region_config(&shop.api.url(), &["auth", "pay", "web"]) + &links;
    shop.configure(ShopOptions { mode: "approve", extra_config: &extra_config, ..ShopOptions::default() })?;
    let _daemon = shop.start().await?;
    shop.break_api();
    let link = eventually(SOON, "the link for three questions", async || {
        let requests = shop
            .hooks
            .recorded_requests()
            .into_iter()
            .filter(|request| request.path == "/alice")
            .map(|request| request.body);
        let requests = requests.filter(|body| body.contains("us-east-1 is down. Fail over 3 services"));
        let links = requests.filter_map(|body| {
            let notice: serde_json::Value = serde_json::from_str(&body).ok()?;
            Some(notice["body"].as_str()?.lines().next()?.split_once(": ")?.1.to_owned())
        });
        links.last().context("none yet")
    })
    .await?;
    let page = fleet::http_client().get(&link).send().await?.text().await?;
    ensure!(page.matches("name=\"except\"").count() == 3, "{page}");
    let about = page.split("name=\"about\" value=\"").nth(1).and_then(|rest| rest.split('"').next());
    let about = about.context("the request")?.replace("&#x2f;", "/");
    let form = format!("answer=approve&about={about}&except=web");
    let request = fleet::http_client().post(&link).header("content-type", "application/x-www-form-urlencoded");
    let response = request.body(form).send().await?.text().await?;
    ensure!(response.contains("approved 2 services"), "{response}");
    let waiting = shop.client()?.open_incidents().await?.iter().filter(|incident| incident.approval.is_some()).count();
    ensure!(waiting >= 1, "the one that was left out is still asked about");
    Ok(())
}

#[tokio::test]
async fn evacuation_and_failback_follow_dependency_order() -> Result<()> {
    let shop = setup("auto").await?;
    let _daemon = shop.start().await?;
    let output = shop.run_ok(&["failover", "--region", "us-east-1", "--graceful", "--yes"]).await?;
    let position = |text: &str, word: &str| text.find(word).unwrap_or(usize::MAX);
    ensure!(position(&output, "auth-outage: run") < position(&output, "web-outage: run"), "{output}");
    wait_for_plans(&shop, &["auth", "web"]).await?;
    assert_contains(
        &shop.run_ok(&["status"]).await?,
        &["auth runs in its backup since", "`failoverd failback auth-outage`"],
    );
    eventually(SOON, "the metric of the move", async || {
        let moved = "failoverd_service_moved{region=\"\",service=\"web\"} 1";
        shop.get("/metrics").await?.1.contains(moved).then_some(()).context("not yet")
    })
    .await?;
    assert_contains(
        &shop.run_ok(&["failback", "--region", "us-east-1", "--except", "web", "--yes"]).await?,
        &["auth-outage: run"],
    );
    wait_for_plans(&shop, &["auth-back"]).await?;
    assert_contains(&shop.run_ok(&["failback", "--region", "us-east-1", "--yes"]).await?, &["web-outage: run"]);
    wait_for_plans(&shop, &["web-back"]).await?;
    shop.wait_for_status("everything to be at home", |status| status.moved.is_empty()).await?;
    assert_contains(
        &shop.run_failing(1, &["failback", "--region", "us-east-1", "--yes"]).await?,
        &["no service of this region has failed over"],
    );
    Ok(())
}
