//! Archiving old journal records does not change the daemon's behavior.

use anyhow::{Context, Result, ensure};
use kernel::model::RunResult;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains, stop};
use fleet::aws::moto::Moto;
use fleet::eventually;

const ARCHIVED_LOG_LINE: &str = "old records of the journal were archived";

#[tokio::test]
async fn archived_incident_has_the_same_report() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let mut daemon = shop.start().await?;
    shop.break_api();
    let run = shop.wait_for_run_end().await?;
    assert_eq!(run.result, Some(RunResult::Done));
    shop.heal_api();
    let incident = shop.wait_for_incident("its end", |incident| incident.closed.is_some()).await?.id.to_string();
    let report = shop.run_ok(&["report", &incident]).await?;
    stop(&mut daemon).await?;
    let verified = shop.run_ok(&["audit", "verify"]).await?;

    shop.configure(ShopOptions { extra_config: "[journal]\narchive_after = \"0s\"\n", ..ShopOptions::default() })?;
    let mut daemon = shop.start().await?;
    daemon.wait_log(SOON, ARCHIVED_LOG_LINE).await?;
    assert!(shop.dir().join("state/state.db.archive").is_dir());
    let (before, after) = (verified.lines().next().context("a line")?, shop.run_ok(&["audit", "verify"]).await?);
    assert_contains(before, &["is intact"]);
    assert_contains(&after, &["is intact"]);
    assert_eq!(shop.run_ok(&["report", &incident]).await?, report, "the daemon reads the archive");
    assert_eq!(shop.run_ok(&["report", &incident, "--state"]).await?, report);

    // After a restart the daemon resumes from the archive point and still knows the history.
    daemon.kill9();
    let _daemon = shop.start().await?;
    assert_eq!(shop.client()?.incidents().await?[0].id.to_string(), incident);
    shop.break_api();
    let next = shop.wait_for_run("the next run", |next| next.id != run.id && next.ended.is_some()).await?;
    assert_eq!((next.result, next.epoch), (Some(RunResult::Done), run.epoch.next()));
    Ok(())
}

#[tokio::test]
async fn archives_to_s3_bucket() -> Result<()> {
    let moto = Moto::start().await?;
    let mut shop = Shop::open(ShopOptions::default()).await?;
    for (name, value) in moto.env() {
        shop.set_env(&name, value);
    }
    moto.cli("us-east-1", &["s3api", "create-bucket", "--bucket", "archives"]).await?;
    let journal = "[journal]\narchive_after = \"0s\"\ns3 = { region = \"us-east-1\", bucket = \"archives\", prefix = \"shop/\" }\n";
    shop.configure(ShopOptions { extra_config: journal, ..ShopOptions::default() })?;
    let mut daemon = shop.start().await?;
    shop.run_ok(&["pause"]).await?;
    shop.run_ok(&["resume"]).await?;
    stop(&mut daemon).await?;
    let mut daemon = shop.start().await?;
    daemon.wait_log(SOON, ARCHIVED_LOG_LINE).await?;
    let output = eventually(SOON, "the record of it to be gone", async || {
        let output = shop.run(&["audit", "verify"]).await?;
        ensure!(!output.status.success(), "{output:?}");
        Ok(output)
    })
    .await?;
    assert_contains(&output.stderr, &["were moved to s3://archives/shop/journal-000000000001-", "copy that file to"]);
    let name = output.stderr.split("shop/").nth(1).and_then(|rest| rest.split(',').next()).context("its name")?;
    let (key, copy) = (format!("shop/{name}"), shop.dir().join("state/state.db.archive").join(name));
    let copy = copy.to_str().context("a path")?;
    moto.cli("us-east-1", &["s3api", "get-object", "--bucket", "archives", "--key", &key, copy]).await?;
    assert_contains(&shop.run_ok(&["audit", "verify"]).await?, &["is intact"]);
    let policy = shop.run_ok(&["iam"]).await?;
    assert_contains(&policy, &["s3:PutObject", "the archive of the journal"]);
    Ok(())
}
