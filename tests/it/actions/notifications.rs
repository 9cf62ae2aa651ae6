//! `sns.publish`, and the SNS, S3 and webhook receivers.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use providers::notify;
use providers::notify::{NotifyRoute, Templates};
use providers::sdk::clients::Clients;
use providers::sdk::traits::AnyNotifier;
use serde_json::{Value, json};

use super::http::EchoServer;
use super::{
    ActionUnderTest, CANARY, WAIT_TIMEOUT, assert_no_secret, aws_clients, clients, expect_accepted, expect_refused,
    expect_unknown, secret_file,
};
use fleet::aws::moto::{Fault, FaultKind, Moto};
use kernel::model::{Importance, Notice, NoticeKind, Observed, WallTime};

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";

fn notice() -> Notice {
    Notice {
        kind: NoticeKind::RunParked,
        importance: Importance::Page,
        at: WallTime(1_793_500_000_000),
        scenario: Some("regional-outage".into()),
        severity: None,
        incident: Some("INC-20261101-001".into()),
        run: Some("RUN-20261101-001".into()),
        subject: "shop: the run needs you → step promote\nis parked".into(),
        body: "RDS is throttling us.".into(),
        approval: None,
        routes: None,
        situation: None,
        alert: None,
    }
}

fn build_notifier(route: Value, clients: &Arc<Clients>) -> Result<Box<dyn AnyNotifier>> {
    let route: NotifyRoute = serde_json::from_value(route)?;
    Ok(notify::build(&route, "shop", &Templates::default(), clients)?)
}

#[tokio::test]
async fn message_is_published() -> Result<()> {
    let moto = Moto::start().await?;
    let inbox = moto.create_inbox(WEST, "critical").await?;
    let params = json!({ "topic": inbox.topic_arn, "subject": "failed over", "message": "to us-west-2" });
    let action = ActionUnderTest::new("sns.publish", params.clone(), &aws_clients(moto.port()));
    assert_eq!(action.observe().await, Observed::Unobservable);
    let evidence = expect_accepted(action.apply().await)?;
    ensure!(evidence.contains("as message "), "{evidence}");
    action.verify().await?;
    let message = inbox.wait_for(WAIT_TIMEOUT, "to us-west-2").await?;
    assert_eq!(message["Subject"], "failed over");

    let action = ActionUnderTest::new("sns.publish", params, &aws_clients(moto.port())).overtaken();
    moto.clear_calls().await?;
    action.apply().await.expect_err("overtaken");
    ensure!(moto.calls_of("Publish").await?.is_empty(), "published without a permit");
    Ok(())
}

/// A FIFO topic requires a message group, and deduplicates identical text within five minutes.
#[tokio::test]
async fn fifo_topic_receives_every_message() -> Result<()> {
    let moto = Moto::start().await?;
    let create =
        [("Name", "pages.fifo"), ("Attributes.entry.1.key", "FifoTopic"), ("Attributes.entry.1.value", "true")];
    moto.query("sns", WEST, "CreateTopic", &create).await?;
    let topic = format!("arn:aws:sns:{WEST}:123456789012:pages.fifo");
    let params = json!({ "topic": topic, "message": "to us-west-2" });
    let action = ActionUnderTest::new("sns.publish", params, &aws_clients(moto.port()));
    let first = expect_accepted(action.apply().await)?;
    let second = expect_accepted(action.apply().await)?;
    ensure!(first != second, "{first}");
    Ok(())
}

#[tokio::test]
async fn notice_is_stored_in_s3_once() -> Result<()> {
    let moto = Moto::start().await?;
    moto.cli(EAST, &["s3api", "create-bucket", "--bucket", "anchors"]).await?;
    let clients = aws_clients(moto.port());
    let table = json!({ "s3": { "region": EAST, "bucket": "anchors", "prefix": "shop/" } });
    let bucket = build_notifier(table, &clients)?;
    for _ in 0..2 {
        bucket.deliver(&notice()).await.map_err(anyhow::Error::msg)?;
    }
    let listed = moto.cli(EAST, &["s3api", "list-objects-v2", "--bucket", "anchors", "--prefix", "shop/"]).await?;
    assert_eq!(listed["Contents"].as_array().map(Vec::len), Some(1), "delivered twice is one object: {listed}");
    let missing_bucket = build_notifier(json!({ "s3": { "region": EAST, "bucket": "nowhere" } }), &clients)?;
    let reason = missing_bucket.deliver(&notice()).await.expect_err("no such bucket");
    ensure!(reason.contains("NoSuchBucket"), "{reason}");
    Ok(())
}

#[tokio::test]
async fn publish_errors_map_to_outcomes() -> Result<()> {
    let moto = Moto::start().await?;
    let topic = "arn:aws:sns:us-west-2:123456789012:nobody";
    let params = json!({ "topic": topic, "message": "m" });
    let action =
        ActionUnderTest::new("sns.publish", params, &aws_clients(moto.port())).with_timeout(Duration::from_secs(5));
    expect_refused(action.apply().await, false)?;
    moto.inject_fault(Fault::new(FaultKind::Throttle).service("sns").times(1)).await?;
    expect_refused(action.apply().await, true)?;
    moto.inject_fault(Fault::new(FaultKind::Hang).service("sns").times(1)).await?;
    expect_unknown(action.apply().await)?;
    Ok(())
}

#[tokio::test]
async fn notice_is_delivered_to_sns() -> Result<()> {
    let moto = Moto::start().await?;
    let inbox = moto.create_inbox(WEST, "critical").await?;
    let clients = aws_clients(moto.port());
    let topic = build_notifier(json!({ "sns": { "topic": inbox.topic_arn } }), &clients)?;
    topic.deliver(&notice()).await.map_err(anyhow::Error::msg)?;
    let message = inbox.wait_for(WAIT_TIMEOUT, "throttling").await?;
    assert_eq!(message["Subject"], "shop: the run needs you > step promote is parked");
    let text = message["Message"].as_str().context("a text")?;
    ensure!(text.contains("→ step promote"), "the text keeps what the subject cannot hold: {text}");
    moto.inject_fault(Fault::new(FaultKind::AccessDenied).service("sns").times(1)).await?;
    let reason = topic.deliver(&notice()).await.expect_err("refused");
    ensure!(reason.contains("AccessDenied"), "{reason}");
    assert_no_secret(&reason);
    Ok(())
}

#[tokio::test]
async fn webhook_delivers_notice_and_redacts_errors() -> Result<()> {
    let echo = EchoServer::start(200).await?;
    let (_url_file, url) = secret_file(&format!("{}/hooks/{CANARY}", echo.url()))?;
    let (_token_file, token) = secret_file(&format!("Bearer {CANARY}"))?;
    let clients = Arc::new(clients());
    let params = json!({ "webhook": { "url": url, "headers": { "authorization": token } } });
    let webhook = build_notifier(params, &clients)?;
    webhook.deliver(&notice()).await.map_err(anyhow::Error::msg)?;
    let request = echo.last_request().context("a request")?;
    ensure!(request.head.contains(&format!("authorization: Bearer {CANARY}")), "{}", request.head);
    let sent: Value = serde_json::from_str(&request.body)?;
    assert_eq!(sent["kind"], "run_parked");
    assert_eq!(sent["run"], "RUN-20261101-001");

    echo.set_status(500);
    let reason = webhook.deliver(&notice()).await.expect_err("500 is not taken");
    ensure!(reason.contains("status 500"), "{reason}");
    ensure!(reason.contains("[redacted]"), "the answer quotes the request: {reason}");
    assert_no_secret(&reason);

    drop(echo);
    let reason = webhook.deliver(&notice()).await.expect_err("nobody listens");
    ensure!(reason.contains("cannot connect"), "{reason}");
    assert_no_secret(&reason);
    Ok(())
}

#[test]
fn receiver_requires_exactly_one_valid_destination() {
    let clients = Arc::new(clients());
    for (json, expected) in [
        (json!({}), "exactly one"),
        (
            json!({ "sns": { "topic": "arn:aws:sns:us-west-2:1:t" }, "webhook": { "url": "http://a.example" } }),
            "exactly one",
        ),
        (json!({ "sns": { "topic": "t" } }), "not an ARN"),
        (json!({ "webhook": { "url": "http://a.example", "headers": { "a b": "c" } } }), "not the name of a header"),
    ] {
        let error = build_notifier(json.clone(), &clients).err().map(|error| error.to_string()).unwrap_or_default();
        assert!(error.contains(expected), "{json}: {error}");
    }
}
