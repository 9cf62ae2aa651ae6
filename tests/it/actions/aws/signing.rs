//! AWS role credentials and presigned URLs.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use kernel::model::AwsRole;
use providers::sdk::clients::Home;
use serde_json::json;

use crate::actions::{ActionUnderTest, aws_clients, expect_not_done};
use fleet::aws::moto::{Fault, FaultKind, Moto};

#[tokio::test]
async fn sts_uses_home_region_then_falls_back() -> Result<()> {
    let moto = Moto::start().await?;
    let params =
        json!({ "zone": moto.create_zone("shop.example").await?, "name": "a.shop.example", "values": ["192.0.2.1"] });
    let role = AwsRole { arn: Some("arn:aws:iam::123456789012:role/dns".into()), profile: None, external_id: None };
    for (fault, expected_regions) in [
        (None, "eu-west-1"),
        (Some(FaultKind::Error503), "eu-west-1 us-east-1"),
        (Some(FaultKind::Hang), "eu-west-1 us-east-1"),
    ] {
        moto.clear_calls().await?;
        if let Some(kind) = fault {
            moto.inject_fault(Fault::new(kind).region("eu-west-1").times(1)).await?;
        }
        let clients = aws_clients(moto.port())
            .acting_as(Some(&role))
            .with_home(Home { region: Some("eu-west-1".into()), capacity: None });
        expect_not_done(
            ActionUnderTest::new("route53.upsert_alias", params.clone(), &Arc::new(clients)).observe().await,
        )?;
        let regions: Vec<String> =
            moto.calls_of("AssumeRole").await?.into_iter().filter_map(|call| call.region).collect();
        ensure!(regions.join(" ").starts_with(expected_regions), "{regions:?}");
    }
    Ok(())
}

#[tokio::test]
async fn eks_token_is_generated_without_exec_plugin() -> Result<()> {
    let moto = Moto::start().await?;
    let mut config = kube::Config::new("https://a1.gr7.us-west-2.eks.amazonaws.com".parse()?);
    let plugin = json!({ "command": "/nowhere/aws", "args": ["eks", "get-token", "--cluster-name=shop"] });
    config.auth_info.exec = serde_json::from_value(plugin)?;
    aws_clients(moto.port()).sign_in_to_eks(&mut config).await?.context("the token has an end")?;
    let user = serde_json::to_value(&config.auth_info)?;
    let token = user["token"].as_str().and_then(|token| token.strip_prefix("k8s-aws-v1.")).context("a token")?;
    let url = String::from_utf8(base64::engine::general_purpose::URL_SAFE_NO_PAD.decode(token)?)?;
    ensure!(
        url.starts_with("https://sts.us-west-2.amazonaws.com/?Action=GetCallerIdentity&") && user["exec"].is_null()
    );
    for cluster in ["shop", "other"] {
        assert_eq!(moto.is_presigned(&url, json!({ "x-k8s-aws-id": cluster })).await?, cluster == "shop");
    }
    Ok(())
}

/// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_CreateDBInstanceReadReplica.html>
#[tokio::test]
async fn encrypted_govcloud_replica_uses_presigned_source_url() -> Result<()> {
    let moto = Moto::start().await?;
    let source = "arn:aws-us-gov:rds:us-gov-east-1:123456789012:db:shop";
    let params = json!({ "region": "us-gov-west-1", "instance": "copy", "source": source, "kms_key": "k" });
    ActionUnderTest::new("rds.create_read_replica", params, &aws_clients(moto.port())).apply().await?;
    let calls = moto.calls_of("CreateDBInstanceReadReplica").await?;
    let url = calls[0].params["PreSignedUrl"].as_str().context("an address")?;
    ensure!(
        url.starts_with("https://rds.us-gov-east-1.amazonaws.com/") && url.contains("DestinationRegion=us-gov-west-1")
    );
    ensure!(moto.is_presigned(url, json!({})).await?);
    Ok(())
}
