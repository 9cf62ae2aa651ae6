//! Grading of alert-only incidents, service-level objectives, and externally stored journal anchors.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use kernel::model::Decision;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains, stop};
use fleet::eventually;

const EXTRA_CONFIG: &str = r#"
[services.shop]
slo = "99.95%"
[audit]
checkpoint_every = "1s"
routes = ["vault"]
[notify.vault]
webhook = { url = "HOOKS/vault" }
"#;

#[tokio::test]
async fn alert_only_incident_is_graded_and_counts_against_slo() -> Result<()> {
    let shop =
        Shop::open(ShopOptions { mode: "alert-only", extra_config: EXTRA_CONFIG, ..ShopOptions::default() }).await?;
    let mut daemon = shop.start().await?;
    shop.break_api();
    let incident = shop.wait_for_incident("the alert", |incident| incident.decision == Some(Decision::Alert)).await?;
    let id = incident.id.as_str();
    assert_contains(&shop.run_failing(3, &["grade", id, "right"]).await?, &["is open: grade it when it is over"]);
    shop.heal_api();
    shop.wait_for_incident("the end", |incident| incident.closed.is_some()).await?;
    assert_contains(
        &shop.run_ok(&["scorecard"]).await?,
        &[id, "outage", "failover", "/ 2 min", "0 of 1 incident graded"],
    );
    assert_contains(&shop.run_ok(&["grade", id, "right", "--note", "it was down"]).await?, &["is graded right"]);
    assert_contains(&shop.run_ok(&["scorecard"]).await?, &["right by root", "it was down", "1 right: precision 100%"]);
    assert_contains(&shop.run_ok(&["report", id]).await?, &["graded that right", "Of the error budget of 21 min 36 s"]);
    assert_contains(&shop.run_ok(&["slo"]).await?, &["shop", "99.95%", "30 d", "21 min"]);
    assert_contains(&shop.run_ok(&["status"]).await?, &["slo shop: 99.99", "over 30 d"]);
    eventually(SOON, "the metrics", async || {
        let text = shop.get("/metrics").await?.1;
        let expected = [
            "failoverd_scorecard{grade=\"right\",scenario=\"outage\"} 1",
            "failoverd_slo_target_ratio{service=\"shop\"} 0.9995",
        ];
        ensure!(expected.iter().all(|line| text.contains(line)), "{text}");
        ensure!(text.contains("failoverd_slo_budget_left_ratio{service=\"shop\"} 0.9"), "{text}");
        Ok(())
    })
    .await?;
    // The grade survives a crash and can be read from a stopped daemon's state.
    daemon.kill9();
    let card = shop.run_json(&["scorecard", "--state"]).await?;
    assert_eq!((&card["precision"], &card["rows"][0]["grade"]["grade"]), (&1.0.into(), &"right".into()), "{card}");
    assert_contains(&shop.run_ok(&["scorecard", "--state", "--markdown"]).await?, &["# Scorecard", "precision 100%"]);
    Ok(())
}

#[tokio::test]
async fn external_anchors_detect_truncation() -> Result<()> {
    let shop = Shop::open(ShopOptions { extra_config: EXTRA_CONFIG, ..ShopOptions::default() }).await?;
    let mut daemon = shop.start().await?;
    let sent = || {
        let request = shop.hooks.recorded_requests().into_iter().filter(|request| request.path == "/vault");
        request.map(|request| request.body).collect::<Vec<_>>()
    };
    let wait_for_anchors = async |expected: usize| {
        eventually(SOON, "anchors", async || {
            let sent = sent();
            ensure!(sent.len() >= expected, "{sent:#?}");
            Ok(())
        })
        .await
    };
    wait_for_anchors(1).await?;
    shop.run_ok(&["pause"]).await?;
    wait_for_anchors(2).await?;
    shop.run_ok(&["resume"]).await?;
    stop(&mut daemon).await?;
    // The last anchor is sent at clean shutdown and covers the whole journal.
    let records = shop.journal()?.len();
    wait_for_anchors(3).await?;
    let sent = sent();
    ensure!(sent.iter().all(|body| body.contains("\"kind\":\"anchor\"")), "a page went to it: {sent:#?}");
    ensure!(sent.last().context("none")?.contains(&format!("\"body\":\"{records}:")), "{records}: {sent:#?}");
    let others = shop.notices();
    ensure!(!others.iter().any(|subject| subject.contains("anchor of the journal")), "{others:#?}");

    let file = shop.dir().join("anchors.jsonl");
    std::fs::write(&file, sent.join("\n"))?;
    let file = file.display().to_string();
    assert_contains(&shop.run_ok(&["audit", "verify", "--anchors-from", &file]).await?, &["fits"]);
    let sql = format!("DELETE FROM journal WHERE seq > {}", records - 1);
    let script =
        format!("import sqlite3; c=sqlite3.connect('{}'); c.execute(\"{sql}\"); c.commit()", shop.state().display());
    ensure!(Command::new("python3").args(["-c", &script]).status()?.success(), "python3");
    assert_contains(&shop.run_ok(&["audit", "verify"]).await?, &["is intact"]);
    let output = shop.run(&["audit", "verify", "--anchors-from", &file]).await?;
    assert_eq!(output.status.code(), Some(1), "{}{}", output.stdout, output.stderr);
    assert_contains(&output.stdout, &["fits", "CUT OFF"]);
    assert_contains(
        &output.stderr,
        &[&format!("the checkpoint of record {records} does not match"), "were cut off", "nothing was changed"],
    );
    std::fs::write(&file, "5:beef\n")?;
    assert_contains(&shop.run_failing(2, &["audit", "verify", "--anchors-from", &file]).await?, &["line 1 is neither"]);
    Ok(())
}
