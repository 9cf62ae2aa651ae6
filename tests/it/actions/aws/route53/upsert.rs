//! `route53.upsert_alias`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use kernel::model::{AwsRole, Observed, Verified};
use providers::sdk::clients::Clients;
use serde_json::{Value, json};

use crate::actions::{
    ActionUnderTest, aws_clients, expect_accepted, expect_done, expect_impossible, expect_not_done, expect_refused,
    expect_unknown, expect_unobservable,
};
use fleet::aws::api::record_xml;
use fleet::aws::moto::{Fault, FaultKind, HOLD, Moto};

const KIND: &str = "route53.upsert_alias";
const RECORD_NAME: &str = "api.shop.example";
const SENTINEL: &str = "_failoverd.api.shop.example";
const EAST_TARGET: &str = "east.elb.example";
const WEST_TARGET: &str = "West.elb.example";
const CHANGE_RECORDS: &str = "ChangeResourceRecordSets";

fn upsert_action(zone: &str, clients: &Arc<Clients>) -> ActionUnderTest {
    ActionUnderTest::new(
        KIND,
        json!({ "zone": zone, "name": RECORD_NAME, "target": WEST_TARGET, "target_zone": "Z2" }),
        clients,
    )
}

/// Creates a zone whose record points to the east target.
async fn setup_zone() -> Result<(Moto, String, ActionUnderTest)> {
    let moto = Moto::start().await?;
    moto.set_delay("route53_insync", Duration::ZERO).await?;
    let zone = moto.create_zone("shop.example").await?;
    moto.upsert_alias(&zone, RECORD_NAME, EAST_TARGET, "Z1").await?;
    moto.clear_calls().await?;
    let action = upsert_action(&zone, &aws_clients(moto.port()));
    Ok((moto, zone, action))
}

async fn alias_target(moto: &Moto, zone: &str) -> Result<Option<String>> {
    let record = moto.record(zone, RECORD_NAME, "A").await?;
    Ok(record.and_then(|record| Some(record["AliasTarget"]["DNSName"].as_str()?.to_owned())))
}

async fn sentinel_value(moto: &Moto, zone: &str) -> Result<String> {
    let record = moto.record(zone, SENTINEL, "TXT").await?.context("no sentinel")?;
    Ok(record["ResourceRecords"][0].as_str().context("a value")?.to_owned())
}

#[tokio::test]
async fn record_is_updated_with_sentinel() -> Result<()> {
    let (moto, zone, action) = setup_zone().await?;
    moto.set_delay("route53_insync", HOLD).await?;
    expect_not_done(action.observe().await)?;
    expect_accepted(action.apply().await)?;
    ensure!(matches!(action.observe().await, Observed::InProgress { .. }), "pending");
    let reads = moto.calls_of("ListResourceRecordSets").await?.len();
    assert_eq!(reads, 3, "record and mark are seen with one call");
    let calls_before = moto.calls().await?.len();
    ensure!(matches!(action.verify_once().await, Verified::NotYet { .. }), "pending");
    let new_calls: Vec<_> =
        moto.calls().await?.split_off(calls_before).into_iter().filter_map(|call| call.action).collect();
    assert_eq!(new_calls, ["GetChange"], "the account's five calls a second are not spent on more while it is pending");
    moto.set_delay("route53_insync", Duration::ZERO).await?;
    let evidence = action.verify().await?;
    ensure!(evidence.contains("INSYNC"), "{evidence}");
    expect_done(action.observe().await)?;
    assert_eq!(alias_target(&moto, &zone).await?.as_deref(), Some("west.elb.example."));
    assert_eq!(sentinel_value(&moto, &zone).await?, "\"epoch=5 run=RUN-20261101-001\"");
    assert_eq!(moto.calls_of(CHANGE_RECORDS).await?.len(), 1, "record and mark are one call");
    Ok(())
}

#[tokio::test]
async fn router_check_writes_the_sentinel_and_changes_nothing() -> Result<()> {
    let (moto, zone, action) = setup_zone().await?;
    let check = upsert_action(&zone, &aws_clients(moto.port())).at_epoch(6).router_check();
    let before = (action.traffic().await, alias_target(&moto, &zone).await?);
    check.run().await?;
    assert_eq!(moto.calls_of(CHANGE_RECORDS).await?.len(), 1);
    assert_eq!((action.traffic().await, alias_target(&moto, &zone).await?), before);

    action.run().await?;
    let mut values = BTreeSet::new();
    for _ in 0..2 {
        check.run().await?;
        values.insert(sentinel_value(&moto, &zone).await?);
    }
    let has_same_epoch = |value: &String| value.starts_with("\"epoch=5 run=RUN-20261101-001 checked=");
    assert!(values.len() == 2 && values.iter().all(has_same_epoch), "{values:?}");
    assert_eq!(action.traffic().await, "routed, epoch 5");
    Ok(())
}

/// The zone may belong to another account.
#[tokio::test]
async fn step_assumes_its_role() -> Result<()> {
    let (moto, zone, action) = setup_zone().await?;
    expect_not_done(action.observe().await)?;
    let role = AwsRole {
        arn: Some("arn:aws:iam::222222222222:role/dns".into()),
        profile: None,
        external_id: Some("x-1".into()),
    };
    let other_account = Arc::new(aws_clients(moto.port()).acting_as(Some(&role)));
    let reason = expect_impossible(upsert_action(&zone, &other_account).observe().await)?;
    ensure!(reason.contains("NoSuchHostedZone"), "it is asked as another account: {reason}");
    let calls = moto.calls_of("AssumeRole").await?;
    assert_eq!((calls.len(), &calls[0].params["RoleArn"]), (1, &json!(role.arn)));
    assert_eq!(calls[0].params["ExternalId"], "x-1");
    moto.inject_fault(Fault::error(403, "AccessDenied").action("AssumeRole")).await?;
    let denied_role = Arc::new(aws_clients(moto.port()).acting_as(Some(&role)));
    let reason = expect_impossible(upsert_action(&zone, &denied_role).observe().await)?;
    ensure!(reason.contains("222222222222:role/dns") && reason.contains("AccessDenied"), "{reason}");
    Ok(())
}

/// IPv6 clients would keep using the old target.
#[tokio::test]
async fn record_of_other_ip_version_is_reported() -> Result<()> {
    let (moto, zone, action) = setup_zone().await?;
    let change = record_xml(RECORD_NAME, "AAAA", 60, "2001:db8::1");
    moto.change_records(&zone, &[("CREATE", &change)]).await?;
    let warning = format!("this step leaves {RECORD_NAME} AAAA -> 2001:db8::1 as it is");
    let Observed::NotDone { evidence, .. } = action.observe().await else { bail!("it leads east") };
    ensure!(evidence.contains(&warning), "{evidence}");
    expect_accepted(action.apply().await)?;
    let evidence = action.verify().await?;
    ensure!(evidence.contains(&warning), "{evidence}");
    let params = json!({ "zone": zone, "name": RECORD_NAME, "record": "CNAME", "values": ["west.example.net"] });
    let reason = expect_impossible(ActionUnderTest::new(KIND, params, &aws_clients(moto.port())).observe().await)?;
    ensure!(reason.contains("has an A record, which cannot coexist with a CNAME"), "{reason}");
    Ok(())
}

/// The sentinel is then on a different result page than the record.
#[tokio::test]
async fn sentinel_on_later_page_is_found() -> Result<()> {
    let (moto, zone, action) = setup_zone().await?;
    let names: Vec<String> =
        (0..110).map(|number| record_xml(&format!("{number:03}.{RECORD_NAME}"), "A", 60, "192.0.2.1")).collect();
    let changes: Vec<(&str, &str)> = names.iter().map(|name| ("CREATE", name.as_str())).collect();
    moto.change_records(&zone, &changes).await?;
    expect_accepted(action.apply().await)?;
    expect_done(action.observe().await)?;
    let newer = upsert_action(&zone, &aws_clients(moto.port()));
    expect_accepted(newer.apply().await)?;
    assert_eq!(sentinel_value(&moto, &zone).await?, "\"epoch=5 run=RUN-20261101-001\"");
    Ok(())
}

#[tokio::test]
async fn verifies_after_restart_without_change_id() -> Result<()> {
    let (moto, zone, action) = setup_zone().await?;
    expect_accepted(action.apply().await)?;
    let after_a_crash = upsert_action(&zone, &aws_clients(moto.port()));
    expect_done(after_a_crash.observe().await)?;
    let evidence = after_a_crash.verify().await?;
    ensure!(evidence.contains("INSYNC was not checked"), "{evidence}");
    Ok(())
}

#[tokio::test]
async fn older_epoch_is_fenced_and_equal_epoch_is_not() -> Result<()> {
    let (moto, zone, action) = setup_zone().await?;
    action.at_epoch(7).run().await?;
    moto.upsert_alias(&zone, RECORD_NAME, EAST_TARGET, "Z1").await?;
    let old = upsert_action(&zone, &aws_clients(moto.port())).at_epoch(6);
    let reason = expect_refused(old.apply().await, false)?;
    ensure!(reason.contains("fenced by epoch 7"), "{reason}");
    expect_impossible(old.observe().await)?;
    assert_eq!(old.permits.request_count(), 0);
    assert_eq!(alias_target(&moto, &zone).await?.as_deref(), Some("east.elb.example."));
    // A dry run has no epoch of its own.
    let mut dry_run = upsert_action(&zone, &aws_clients(moto.port())).at_epoch(0);
    dry_run.context.run = None;
    expect_not_done(dry_run.observe().await)?;
    for epoch in [7, 8] {
        moto.upsert_alias(&zone, RECORD_NAME, EAST_TARGET, "Z1").await?;
        upsert_action(&zone, &aws_clients(moto.port())).at_epoch(epoch).run().await?;
    }
    ensure!(sentinel_value(&moto, &zone).await?.starts_with("\"epoch=8 "), "the mark follows");
    Ok(())
}

#[tokio::test]
async fn matching_record_still_gets_sentinel() -> Result<()> {
    let (moto, zone, action) = setup_zone().await?;
    moto.upsert_alias(&zone, RECORD_NAME, WEST_TARGET, "Z2").await?;
    let mut dry_run = upsert_action(&zone, &aws_clients(moto.port()));
    dry_run.context.run = None;
    expect_done(dry_run.observe().await)?;
    action.run().await?;
    assert_eq!(sentinel_value(&moto, &zone).await?, "\"epoch=5 run=RUN-20261101-001\"");
    expect_done(action.observe().await)?;
    // An older run that stalled between its permit and its call is fenced.
    let stale = ActionUnderTest::new(
        KIND,
        json!({ "zone": zone, "name": RECORD_NAME, "values": ["192.0.2.1"] }),
        &aws_clients(moto.port()),
    );
    expect_refused(stale.at_epoch(4).apply().await, false)?;
    assert_eq!(alias_target(&moto, &zone).await?.as_deref(), Some("west.elb.example."));
    Ok(())
}

#[tokio::test]
async fn concurrent_write_loser_gets_retryable_refusal() -> Result<()> {
    let (moto, zone, action) = setup_zone().await?;
    action.at_epoch(3).run().await?;
    // Delay two change batches until both callers have read the same sentinel.
    moto.inject_fault(Fault::new(FaultKind::Slow).action(CHANGE_RECORDS).duration(Duration::from_millis(700)).times(2))
        .await?;
    let (first, second) =
        (upsert_action(&zone, &aws_clients(moto.port())), upsert_action(&zone, &aws_clients(moto.port())).at_epoch(6));
    let (first, second) = tokio::join!(first.apply(), second.apply());
    let results = [expect_accepted(first.clone()).is_ok(), expect_accepted(second.clone()).is_ok()];
    assert_eq!(results.iter().filter(|ok| **ok).count(), 1, "{first:?} {second:?}");
    let loser = if results[0] { second } else { first };
    let reason = expect_refused(loser, true)?;
    ensure!(reason.contains("InvalidChangeBatch"), "{reason}");
    Ok(())
}

#[tokio::test]
async fn compensation_restores_prior_record() -> Result<()> {
    let (moto, zone, action) = setup_zone().await?;
    let stored = moto.record(&zone, RECORD_NAME, "A").await?;
    let prior_state = action.run().await?;
    expect_accepted(action.compensate(&prior_state).await)?;
    assert_eq!(moto.record(&zone, RECORD_NAME, "A").await?, stored);
    // A second compensation finds the prior state and makes no call.
    let calls = moto.calls_of(CHANGE_RECORDS).await?.len();
    expect_accepted(action.compensate(&prior_state).await)?;
    assert_eq!(moto.calls_of(CHANGE_RECORDS).await?.len(), calls);
    expect_refused(action.compensate(&Value::Null).await, false)?;

    // Compensation deletes a record that did not exist before.
    let params = json!({ "zone": zone, "name": "new.shop.example", "values": ["192.0.2.1"], "ttl": "30s" });
    let new = ActionUnderTest::new(KIND, params, &aws_clients(moto.port()));
    let prior_state = new.run().await?;
    assert_eq!(prior_state, json!({ "record": null }));
    expect_accepted(new.compensate(&prior_state).await)?;
    assert_eq!(moto.record(&zone, "new.shop.example", "A").await?, None);
    Ok(())
}

#[tokio::test]
async fn compensation_keeps_external_changes() -> Result<()> {
    let (moto, zone, action) = setup_zone().await?;
    let prior_state = action.run().await?;
    moto.upsert_alias(&zone, RECORD_NAME, "third.elb.example", "Z3").await?;
    let reason = expect_refused(action.compensate(&prior_state).await, false)?;
    ensure!(reason.contains("somebody else"), "{reason}");
    let newer = upsert_action(&zone, &aws_clients(moto.port())).at_epoch(9);
    newer.run().await?;
    let reason = expect_refused(action.compensate(&prior_state).await, false)?;
    ensure!(reason.contains("fenced by epoch 9"), "{reason}");
    Ok(())
}

#[tokio::test]
async fn denied_permit_makes_no_call() -> Result<()> {
    let (moto, zone, action) = setup_zone().await?;
    let prior_state = expect_not_done(action.observe().await)?;
    let action = action.overtaken();
    action.apply().await.expect_err("overtaken");
    upsert_action(&zone, &aws_clients(moto.port())).run().await?;
    let changes = moto.calls_of(CHANGE_RECORDS).await?.len();
    action.compensate(&prior_state).await.expect_err("overtaken");
    assert_eq!(moto.calls_of(CHANGE_RECORDS).await?.len(), changes);
    assert_eq!(action.permits.request_count(), 2);
    Ok(())
}

#[tokio::test]
async fn observation_detects_impossible_changes() -> Result<()> {
    let (moto, zone, _) = setup_zone().await?;
    let clients = aws_clients(moto.port());
    let reason = expect_impossible(upsert_action("Z000", &clients).observe().await)?;
    ensure!(reason.contains("NoSuchHostedZone"), "{reason}");
    let action_for = |name: &str, sentinel: &str| {
        let params = json!({ "zone": zone, "name": name, "values": ["192.0.2.9"], "sentinel": sentinel });
        ActionUnderTest::new(KIND, params, &clients)
    };
    let weighted = record_xml("w.shop.example", "A", 60, "192.0.2.1")
        .replace("<TTL>", "<SetIdentifier>one</SetIdentifier><Weight>1</Weight><TTL>");
    let cname = record_xml("c.shop.example", "CNAME", 60, "lb.example");
    let foreign = record_xml("t.shop.example", "TXT", 60, "\"v=spf1 -all\"");
    for set in [&weighted, &cname, &foreign] {
        moto.change_records(&zone, &[("CREATE", set)]).await?;
    }
    moto.clear_calls().await?;
    for (action, expected) in [
        (action_for("w.shop.example", ""), "routing policy"),
        (action_for("c.shop.example", ""), "CNAME"),
        (action_for("n.shop.example", "t.shop.example"), "not failoverd's"),
    ] {
        let reason = expect_impossible(action.observe().await)?;
        ensure!(reason.contains(expected), "{reason}");
        expect_refused(action.apply().await, false)?;
    }
    ensure!(moto.calls_of(CHANGE_RECORDS).await?.is_empty(), "a change was asked for");
    // With the sentinel disabled, the step succeeds and writes none.
    action_for("n.shop.example", "").run().await?;
    assert_eq!(moto.record(&zone, "_failoverd.n.shop.example", "TXT").await?, None);
    Ok(())
}

#[tokio::test]
async fn api_errors_map_to_outcomes() -> Result<()> {
    let (moto, zone, action) = setup_zone().await?;
    for (fault, retryable) in [
        (Fault::new(FaultKind::Throttle), true),
        (Fault::error(400, "PriorRequestNotComplete"), true),
        (Fault::new(FaultKind::AccessDenied), false),
        (Fault::error(400, "InvalidInput"), false),
    ] {
        moto.inject_fault(fault.action(CHANGE_RECORDS).times(1)).await?;
        expect_refused(action.apply().await, retryable)?;
    }
    for kind in [FaultKind::Error500, FaultKind::Html502, FaultKind::Reset] {
        moto.inject_fault(Fault::new(kind).action(CHANGE_RECORDS).times(1)).await?;
        expect_unknown(action.apply().await)?;
        expect_not_done(action.observe().await)?;
    }
    moto.inject_fault(Fault::new(FaultKind::Error503).action("ListResourceRecordSets").times(1)).await?;
    expect_unobservable(action.observe().await)?;
    moto.clear_calls().await?;
    moto.inject_fault(Fault::new(FaultKind::SuccessThenTimeout).action(CHANGE_RECORDS)).await?;
    let action = action.with_timeout(Duration::from_secs(5));
    expect_unknown(action.apply().await)?;
    expect_done(action.observe().await)?;
    let calls = moto.calls_of(CHANGE_RECORDS).await?;
    assert_eq!((calls.len(), calls[0].executed), (1, true));
    assert_eq!(alias_target(&moto, &zone).await?.as_deref(), Some("west.elb.example."));
    Ok(())
}
