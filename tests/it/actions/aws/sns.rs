//! The readiness of an SNS topic.

use anyhow::{Result, ensure};
use kernel::model::Readiness;
use serde_json::json;

use crate::actions::aws_clients;
use fleet::aws::moto::Moto;

const WEST: &str = "us-west-2";

#[tokio::test]
async fn topic_needs_a_subscriber_unless_the_policy_hides_them() -> Result<()> {
    let moto = Moto::start().await?;
    let clients = aws_clients(moto.port());
    moto.control("/_sns", &json!({ "assume_subscriber": false })).await?;
    let route = json!({ "sns": { "topic": format!("arn:aws:sns:{WEST}:123456789012:pager") } });
    let route: providers::notify::NotifyRoute = serde_json::from_value(route)?;
    ensure!(route.check_readiness(&clients, false).await.reason().contains("does not exist"));
    moto.query("sns", WEST, "CreateTopic", &[("Name", "pager")]).await?;
    ensure!(route.check_readiness(&clients, false).await.reason().contains("has no subscriber"));
    moto.create_inbox(WEST, "pager").await?;
    assert_eq!(route.check_readiness(&clients, false).await, Readiness::Ready);
    moto.control("/_fault", &json!({ "kind": "access_denied", "action": "GetTopicAttributes" })).await?;
    ensure!(matches!(route.check_readiness(&clients, false).await, Readiness::Unknown { .. }));
    Ok(())
}
