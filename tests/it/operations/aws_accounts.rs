//! The daemon working across several AWS accounts.

use anyhow::{Result, ensure};
use serde_json::json;

use super::shop::{SOON, Shop, ShopOptions, assert_contains};
use fleet::aws::moto::Moto;
use fleet::eventually;

const EXTRA_CONFIG: &str = r#"
[probes.table]
dynamodb = { region = "us-east-1", table = "t", role_arn = "arn:aws:iam::222222222222:role/look" }
interval = "10s"
[notify.bus]
eventbridge = { region = "us-east-1" }
profile = "events"
[notify.reports]
s3 = { region = "us-east-1", bucket = "reports", prefix = "dr/" }
reports = true
[plans.grow.steps.grow]
ecs.update_service = { region = "us-west-2", cluster = "c", service = "s", desired_count = { like = "us-east-1" } }
"#;

#[tokio::test]
async fn probes_and_receivers_assume_roles_and_reports_are_uploaded() -> Result<()> {
    let moto = Moto::start().await?;
    moto.cli("us-east-1", &["s3api", "create-bucket", "--bucket", "reports"]).await?;
    let mut shop =
        Shop::open(ShopOptions { mode: "alert-only", extra_config: EXTRA_CONFIG, ..ShopOptions::default() }).await?;
    let profiles = shop.dir().join("aws");
    std::fs::write(
        &profiles,
        "[profile events]\nrole_arn = arn:aws:iam::333333333333:role/bus\ncredential_source = Environment\n",
    )?;
    moto.env().into_iter().for_each(|(name, value)| shop.set_env(&name, value));
    shop.set_env("AWS_CONFIG_FILE", profiles.display().to_string());
    assert_contains(
        &shop.run_json(&["iam"]).await?.to_string(),
        &["failoverd-as-222222222222-look", "failoverd-as-profile-events", "kms:GenerateDataKey"],
    );
    let _daemon = shop.start_unchecked().await?;
    let wait_for_call = async |action: &str, needle: &str| {
        eventually(SOON, &format!("{action} with {needle}"), async || {
            let calls = moto.calls_of(action).await?;
            ensure!(
                calls
                    .iter()
                    .any(|call| json!([call.status, call.region, call.path, call.params]).to_string().contains(needle)),
                "{calls:?}"
            );
            Ok(())
        })
        .await
    };
    wait_for_call("AssumeRole", "role/look").await?;
    wait_for_call("DescribeServices", "us-east-1").await?;
    shop.break_api();
    wait_for_call("AssumeRole", "role/bus").await?;
    wait_for_call("PutEvents", "[200,").await?;
    shop.heal_api();
    eventually(SOON, "the report", async || {
        let calls = moto.calls().await?;
        let uploaded: Vec<_> = calls
            .iter()
            .filter(|call| call.executed && call.path.starts_with("/reports/dr/"))
            .filter_map(|call| call.path.rsplit('-').next())
            .collect();
        ensure!(uploaded == ["001.md", "001.html", "001.json"], "{uploaded:?}");
        Ok(())
    })
    .await
}
