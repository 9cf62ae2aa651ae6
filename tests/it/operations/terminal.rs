//! The output of the commands on a terminal of 80 by 24, with long names and twenty services.

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

use crate::operations::shop::{BINARY, SOON, Shop, ShopOptions, assert_contains};
use fleet::eventually;

const SERVICE: &str = "payments-ledger-reconciliation";
/// The parts of names that no line may begin or end within.
const NAMES: [&str; 4] = ["payments-ledger-reconciliation-", "move-the-traffic-to-the-backup", "INC-20", "RUN-20"];

fn twenty_services(api: &str) -> String {
    let names: Vec<String> = (1..=20).map(|number| format!("\"{SERVICE}-{number:02}\"")).collect();
    format!(
        r#"
[regions.us-east-1]
role = "primary"
[each.service]
of = [{}]
[each.service.services.SERVICE]
slo = "99.9%"
[each.service.probes.SERVICE-api]
region = "us-east-1"
interval = "1s"
http = {{ url = "{api}" }}
[each.service.scenarios.SERVICE-outage]
service = "SERVICE"
severity = "P1"
when = "SERVICE-api is down"
requires = ["backup"]
confirm_for = "100ms"
rto = "15m"
plan = "SERVICE-failover"
[each.service.plans.SERVICE-failover.steps.move-the-traffic-to-the-backup]
http.request = {{ url = "HOOKS/SERVICE", effect = "route", idempotent = true }}
"#,
        names.join(", ")
    )
}

/// Runs a command under script(1), and checks that no line is too long and no name is cut in two.
async fn on_terminal(shop: &Shop, args: &str) -> Result<String> {
    let line = format!("stty cols 80 rows 24; '{BINARY}' {args} --config '{}'", shop.config().display());
    let mut script = Command::new("script");
    script.args(["-qec", &line, "/dev/null"]).stdin(std::process::Stdio::null());
    // No colors and no spinner.
    script.env("NO_COLOR", "1").env("TERM", "dumb");
    let text = String::from_utf8(script.output().await.context("running script(1)")?.stdout)?.replace('\r', "");
    ensure!(!text.is_empty() && !text.contains("unrecognized subcommand"), "{args}: {text}");
    for line in text.lines() {
        // A quoted line of the configuration, and a word that is longer than the terminal, stay whole.
        let is_verbatim = line.contains(['│', '─']) || !line.trim().contains(' ');
        ensure!(line.chars().count() <= 80 || is_verbatim, "{args}: {line:?} is too long:\n{text}");
    }
    for word in text.split_whitespace() {
        let is_cut =
            |name: &&str| word.len() > 3 && word.contains('-') && name.len() > word.len() && name.starts_with(word);
        ensure!(!NAMES.iter().any(is_cut) && !word.ends_with("-…"), "{args}: {word:?} is cut:\n{text}");
    }
    println!("$ failoverd {args}\n{text}");
    Ok(text)
}

async fn fits_one_screen(shop: &Shop, args: &str, names: &[&str]) -> Result<()> {
    let text = on_terminal(shop, args).await?;
    ensure!(text.lines().count() < 24, "{args} is taller than the screen:\n{text}");
    assert_contains(&text, names);
    Ok(())
}

#[tokio::test]
async fn every_command_fits_80_columns() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let services = twenty_services(&shop.api.url());
    shop.configure(ShopOptions { mode: "approve", extra_config: &services, ..ShopOptions::default() })?;
    let _daemon = shop.start().await?;
    let (last, scenario, plan) =
        (format!("{SERVICE}-20"), format!("{SERVICE}-20-outage"), format!("{SERVICE}-20-failover"));
    fits_one_screen(&shop, "status", &[]).await?;
    fits_one_screen(&shop, "services", &[&last]).await?;
    assert_contains(&on_terminal(&shop, "check --explain").await?, &[&scenario]);
    for args in
        ["--help", "actions", "actions rds.fence", "probes", "probes http", "iam", "rbac", "notify test --dry-run"]
    {
        on_terminal(&shop, args).await?;
    }
    for args in [format!("plan {plan}"), format!("readiness {plan} --now"), format!("explain {scenario} --all")] {
        assert_contains(&on_terminal(&shop, &args).await?, &[&last]);
    }

    shop.break_api();
    let incident = eventually(SOON, "21 approval requests", async || {
        let incidents = shop.client()?.incidents().await?;
        ensure!(incidents.iter().filter(|incident| incident.approval.is_some()).count() == 21);
        incidents.into_iter().find(|incident| incident.scenario.as_str() == scenario).context("no incident")
    })
    .await?
    .id;
    fits_one_screen(&shop, "status", &["failoverd approve"]).await?;
    fits_one_screen(&shop, "explain", &[&scenario]).await?;
    assert_contains(&on_terminal(&shop, "incidents").await?, &[&scenario, incident.as_str()]);
    for args in [format!("incidents {incident}"), format!("ack {incident}"), "approve --region us-east-1 --yes".into()]
    {
        on_terminal(&shop, &args).await?;
    }

    let run = eventually(SOON, "20 runs to end", async || {
        let runs = shop.client()?.runs().await?;
        ensure!(runs.iter().filter(|run| run.result.is_some()).count() == 20);
        runs.into_iter().next().context("no run")
    })
    .await?
    .id;
    fits_one_screen(&shop, "runs", &[&scenario, run.as_str()]).await?;
    fits_one_screen(&shop, "status", &[]).await?;
    for args in [format!("runs {run}"), format!("replay {incident}"), format!("failback {scenario} --yes")] {
        on_terminal(&shop, &args).await?;
    }
    for args in [
        "status --all",
        "events",
        "reload",
        "check --what-if",
        "services",
        "matrix",
        "slo",
        "scorecard",
        "drill --list",
        "notices",
        "follow-up list",
        "token list",
        "members",
        "audit verify",
        "audit list",
        "backtest --history",
        "pause --for 1h",
        "resume",
        "mode approve",
    ] {
        on_terminal(&shop, args).await?;
    }
    Ok(())
}

#[tokio::test]
async fn check_does_not_call_an_empty_file_good() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    std::fs::write(shop.config(), "# nothing\n")?;
    assert_contains(&shop.run(&["check"]).await?.stdout, &["the configuration is empty", "1 error"]);
    std::fs::write(shop.config(), "[daemon]\nname = \"shop\"\n")?;
    assert_contains(&shop.run_ok(&["check", "--no-inspect"]).await?, &["nothing is watched"]);
    Ok(())
}

#[tokio::test]
async fn clash_that_leaves_a_service_unwatched_pages() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let _daemon = shop.start().await?;
    std::fs::create_dir(shop.dir().join("conf.d"))?;
    let team = format!(
        "[probes.api]\nhttp = {{ url = \"{}\" }}\n[scenarios.pay]\nseverity = \"P1\"\nwhen = \"api is down\"\n\
         confirm_for = \"30s\"\nrto = \"15m\"\n",
        shop.backup.url()
    );
    std::fs::write(shop.dir().join("conf.d/pay.toml"), team)?;
    shop.run_ok(&["reload"]).await?;
    shop.wait_for_notice("configuration files clash: `probes.api` is defined in").await
}
