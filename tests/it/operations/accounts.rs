//! The daemon in several accounts of AWS.

use anyhow::{Result, ensure};
use serde_json::json;

use super::shop::{SOON, Shop, Sketch, has};
use crate::fleet::eventually;
use crate::fleet::moto::Moto;

const MORE: &str = r#"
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
async fn probes_and_routes_have_identities_and_reports_are_filed() -> Result<()> {
    let moto = Moto::start().await?;
    moto.cli("us-east-1", &["s3api", "create-bucket", "--bucket", "reports"]).await?;
    let mut shop = Shop::open(Sketch { mode: "alert-only", more: MORE, ..Sketch::default() }).await?;
    let profiles = shop.dir().join("aws");
    std::fs::write(
        &profiles,
        "[profile events]\nrole_arn = arn:aws:iam::333333333333:role/bus\ncredential_source = Environment\n",
    )?;
    moto.env().into_iter().for_each(|(name, value)| shop.set_env(&name, value));
    shop.set_env("AWS_CONFIG_FILE", profiles.display().to_string());
    has(
        &shop.json(&["iam"]).await?.to_string(),
        &["failoverd-as-222222222222-look", "failoverd-as-profile-events", "kms:GenerateDataKey"],
    );
    let _daemon = shop.up_again().await?;
    let called = async |action: &str, with: &str| {
        eventually(SOON, &format!("{action} with {with}"), async || {
            let calls = moto.calls_of(action).await?;
            ensure!(
                calls
                    .iter()
                    .any(|call| json!([call.status, call.region, call.path, call.params]).to_string().contains(with)),
                "{calls:?}"
            );
            Ok(())
        })
        .await
    };
    called("AssumeRole", "role/look").await?;
    called("DescribeServices", "us-east-1").await?;
    shop.break_api();
    called("AssumeRole", "role/bus").await?;
    called("PutEvents", "[200,").await?;
    shop.heal_api();
    eventually(SOON, "the report", async || {
        let calls = moto.calls().await?;
        let kept: Vec<_> = calls
            .iter()
            .filter(|call| call.carried_out && call.path.starts_with("/reports/dr/"))
            .filter_map(|call| call.path.rsplit('-').next())
            .collect();
        ensure!(kept == ["001.md", "001.html", "001.json"], "{kept:?}");
        Ok(())
    })
    .await
}
