//! A hundred services whose plans all change DNS records through a rate-limited API. Measures how close the recovery
//! time is to the minimum that the limit allows.
//!
//! The API is a test double with Route 53's limit of five requests per second per account
//! (<https://docs.aws.amazon.com/Route53/latest/DeveloperGuide/DNSLimitations.html#limits-api-requests>).

use std::fmt::Write;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use failoverd::api::client::Client;

use crate::fleet::aws::moto::{Fault, FaultKind, Moto};
use crate::fleet::process::Failoverd;
use crate::fleet::{eventually, scratch_dir};
use crate::services::tcp_server;
use crate::support::harness;
use crate::support::stats::{ResultsTable, format_goal, format_ratio};

const SERVICES: usize = 100;
const REQUESTS_PER_SECOND: u32 = 5;
/// The seconds not spent on requests: `fall` × `interval` + `timeout` + `confirm_for`, plus three sequential one-second
/// steps.
const FIXED_DELAY_SECS: f64 = 3.0 + 0.5 + 1.0 + 3.0;

/// Runs the benchmark and prints its results.
pub async fn bench() -> Result<()> {
    let moto = Moto::start().await?;
    moto.set_delay("route53_insync", Duration::from_secs(1)).await?;
    let zone = moto.create_zone("shop.example").await?;
    for service in 0..SERVICES {
        let record =
            crate::fleet::aws::api::record_xml(&format!("s{service}.shop.example"), "CNAME", 60, "main.shop.example");
        moto.change_records(&zone, &[("CREATE", &record)]).await?;
    }
    moto.inject_fault(Fault::new(FaultKind::Throttle).service("route53").above_rate(REQUESTS_PER_SECOND)).await?;
    let ((region, serving), (anchor_address, _anchor)) = (tcp_server().await?, tcp_server().await?);
    let dir = scratch_dir("limited")?;
    let mut text = harness::common_config(dir.path(), "auto", "");
    let _ = writeln!(text, "[limits]\nroute53 = {REQUESTS_PER_SECOND}\n[anchors]\ntcp = [\"{anchor_address}\"]");
    for service in 0..SERVICES {
        let _ = writeln!(
            text,
            "[probes.p{service}]\ninterval = \"1s\"\ntimeout = \"500ms\"\ntcp = {{ address = \"{region}\" }}\n\
             [scenarios.s{service}]\nservice = \"s{service}\"\nseverity = \"P0\"\nwhen = \"p{service} is down\"\n\
             confirm_for = \"1s\"\nrto = \"10m\"\nplan = \"s{service}\"\n\
             [plans.s{service}.steps]\na = {{ wait = \"1s\" }}\n\
             c = {{ wait = \"1s\", after = [\"b\"] }}\nd = {{ wait = \"1s\", after = [\"c\"] }}\n\
             [plans.s{service}.steps.b]\nafter = [\"a\"]\n\
             route53.upsert_alias = {{ zone = \"{zone}\", name = \"s{service}.shop.example\", record = \"CNAME\", \
             values = [\"backup.shop.example\"] }}"
        );
    }
    let config = dir.path().join("failoverd.toml");
    std::fs::write(&config, text)?;
    let daemon = Failoverd::new(harness::binary()).args(["run", "--config"]).arg(&config).envs(moto.env());
    let _running = daemon.start()?;
    let client = Client::new(&dir.path().join("failoverd.sock"))?;
    eventually(Duration::from_secs(30), "failoverd to answer", async || Ok(client.status().await.map(drop)?)).await?;
    tokio::time::sleep(Duration::from_secs(3)).await;
    moto.clear_calls().await?;
    serving.abort();
    let killed_at = Instant::now();
    eventually(Duration::from_secs(300), "the end of all runs", async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        // A run that its precheck aborted has moved nothing, so count only completed runs.
        let done = client.runs().await?.iter().filter(|run| run.result == Some(kernel::model::RunResult::Done)).count();
        ensure!(done == SERVICES, "{done} runs are done");
        Ok(())
    })
    .await?;
    let elapsed = killed_at.elapsed().as_secs_f64();
    let calls: Vec<_> =
        moto.calls().await?.into_iter().filter(|call| call.service.as_deref() == Some("route53")).collect();
    let accepted = calls.iter().filter(|call| call.fault.is_none()).count();
    let lower_bound = accepted as f64 / f64::from(REQUESTS_PER_SECOND) + FIXED_DELAY_SECS;
    let mut table = ResultsTable::new(
        &format!(
            "{SERVICES} services whose plans change a DNS record each, at {REQUESTS_PER_SECOND} requests a second"
        ),
        &["", "from the kill to the end of all runs", "requests", "refused by the limit"],
    );
    let refused = calls.len() - accepted;
    table.add_row(&["failoverd".into(), format!("{elapsed:.1} s"), accepted.to_string(), refused.to_string()]);
    table.add_row(&[
        "reference: what the limit and the longest chain allow".into(),
        format!("{lower_bound:.1} s"),
        accepted.to_string(),
        "-".into(),
    ]);
    table.print(&[format_goal(
        elapsed <= 1.1 * lower_bound,
        &format!("at most 1.1 times that: {}", format_ratio(elapsed, lower_bound)),
    )]);
    Ok(())
}
