//! Records with a routing policy, and both IP versions at once.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::actions::{ActionUnderTest, aws_clients, expect_accepted, expect_done, expect_impossible, expect_refused};
use fleet::aws::api::record_xml;
use fleet::aws::moto::{Fault, FaultKind, Moto};

const RECORD_NAME: &str = "api.shop.example";

struct Zone {
    moto: Moto,
    id: String,
}

impl Zone {
    /// Creates a zone with an A and an AAAA record for each set identifier and its policy.
    async fn with_policies(policies: &[(&str, &str)]) -> Result<Self> {
        let moto = Moto::start().await?;
        moto.set_delay("route53_insync", Duration::ZERO).await?;
        let id = moto.create_zone("shop.example").await?;
        for (set, policy) in policies {
            for (kind, value) in [("A", "192.0.2.1"), ("AAAA", "2001:db8::1")] {
                let xml = record_xml(RECORD_NAME, kind, 60, value)
                    .replace("<TTL>", &format!("<SetIdentifier>{set}</SetIdentifier>{policy}<TTL>"));
                moto.change_records(&id, &[("CREATE", &xml)]).await?;
            }
        }
        Ok(Self { moto, id })
    }

    fn action(&self, operation: &str, mut params: Value) -> ActionUnderTest {
        (params["zone"], params["name"]) = (json!(self.id), json!(RECORD_NAME));
        ActionUnderTest::new(&format!("route53.{operation}"), params, &aws_clients(self.moto.port()))
    }

    /// Returns the value at the JSON `pointer` of each record with this set identifier.
    async fn values_at(&self, set: Option<&str>, pointer: &str) -> Result<Value> {
        let state = self.moto.state().await?;
        let records = state["route53"][&self.id]["records"].as_array().context("records")?.iter();
        Ok(records
            .filter(|entry| entry["SetIdentifier"].as_str() == set)
            .filter_map(|entry| entry.pointer(pointer).cloned())
            .collect())
    }
}

#[tokio::test]
async fn weights_shift_in_stages_and_compensate() -> Result<()> {
    let zone = Zone::with_policies(&[("east", "<Weight>100</Weight>"), ("west", "<Weight>0</Weight>")]).await?;
    let [partial, full] =
        [10, 100].map(|west| zone.action("shift", json!({ "weights": { "east": 100 - west, "west": west } })));
    let first = partial.run().await?;
    assert_eq!(zone.values_at(Some("west"), "/Weight").await?, json!([10, 10]));
    let second = full.run().await?;
    expect_done(full.observe().await)?;
    assert_eq!(zone.moto.calls_of("ChangeResourceRecordSets").await?.len(), 2);
    expect_refused(partial.compensate(&first).await, false)?;
    expect_accepted(full.compensate(&second).await)?;
    expect_accepted(partial.compensate(&first).await)?;
    assert_eq!(zone.values_at(Some("east"), "/Weight").await?, json!([100, 100]));
    for (params, expected) in [
        (json!({ "weights": { "east": 0 } }), "would be 0"),
        (json!({ "weights": { "north": 1 } }), "no weighted record"),
        (json!({ "primary": "west" }), "no failover record"),
    ] {
        ensure!(expect_impossible(zone.action("shift", params).observe().await)?.contains(expected), "{expected}");
    }
    ensure!(expect_refused(full.at_epoch(4).apply().await, false)?.contains("fenced"));
    Ok(())
}

#[tokio::test]
async fn failover_records_swap_their_roles() -> Result<()> {
    let zone =
        Zone::with_policies(&[("east", "<Failover>PRIMARY</Failover>"), ("west", "<Failover>SECONDARY</Failover>")])
            .await?;
    zone.action("shift", json!({ "primary": "west" })).run().await?;
    assert_eq!(zone.values_at(Some("west"), "/Failover").await?, json!(["PRIMARY", "PRIMARY"]));
    assert_eq!(zone.values_at(Some("east"), "/Failover").await?, json!(["SECONDARY", "SECONDARY"]));
    Ok(())
}

#[tokio::test]
async fn latency_record_keeps_policy_and_moves_both_ip_versions() -> Result<()> {
    let zone =
        Zone::with_policies(&[("east", "<Region>us-east-1</Region>"), ("west", "<Region>us-west-2</Region>")]).await?;
    let step = zone.action(
        "upsert_alias",
        json!({ "set_identifier": "east", "dual_stack": true, "target": "a-1.us-west-2.elb.amazonaws.com" }),
    );
    let prior_state = step.run().await?;
    assert_eq!(
        zone.values_at(Some("east"), "/AliasTarget/HostedZoneId").await?,
        json!(["Z1H1FL5HABSF5", "Z1H1FL5HABSF5"])
    );
    assert_eq!(zone.values_at(Some("east"), "/Region").await?, json!(["us-east-1", "us-east-1"]));
    assert_eq!(zone.values_at(Some("west"), "/AliasTarget").await?, json!([]));
    expect_accepted(step.compensate(&prior_state).await)?;
    assert_eq!(zone.values_at(Some("east"), "/ResourceRecords/0").await?, json!(["192.0.2.1", "2001:db8::1"]));
    Ok(())
}

/// <https://docs.aws.amazon.com/Route53/latest/APIReference/API_AliasTarget.html>
#[tokio::test]
async fn cloudfront_alias_settings_are_corrected() -> Result<()> {
    let zone = Zone::with_policies(&[]).await?;
    zone.action(
        "upsert_alias",
        json!({ "target": "d1.cloudfront.net", "target_zone": "Z35SXDOTRQ7X7K", "evaluate_target_health": true }),
    )
    .run()
    .await?;
    let alias =
        json!([{ "HostedZoneId": "Z2FDTNDATAQYW2", "DNSName": "d1.cloudfront.net.", "EvaluateTargetHealth": false }]);
    assert_eq!(zone.values_at(None, "/AliasTarget").await?, alias);
    Ok(())
}

#[tokio::test]
async fn unspecified_fields_are_preserved() -> Result<()> {
    let zone = Zone::with_policies(&[]).await?;
    for set in ["canary", "main"] {
        let xml = record_xml(RECORD_NAME, "A", 30, "192.0.2.1")
            .replace("<TTL>", &format!("<SetIdentifier>{set}</SetIdentifier><Weight>5</Weight><TTL>"));
        zone.moto.change_records(&zone.id, &[("CREATE", &xml)]).await?;
    }
    let other_ttl =
        zone.action("upsert_alias", json!({ "set_identifier": "main", "values": ["192.0.2.2"], "ttl": "60s" }));
    ensure!(other_ttl.not_ready_reasons().await.contains("a TTL of 30 s"));
    zone.action("upsert_alias", json!({ "set_identifier": "main", "values": ["192.0.2.2"] })).run().await?;
    assert_eq!(zone.values_at(Some("main"), "/TTL").await?, json!([30]));

    let zone = Zone::with_policies(&[]).await?;
    zone.action("upsert_alias", json!({ "values": ["192.0.2.1"], "ttl": "10s", "sentinel": "" })).run().await?;
    zone.action("upsert_alias", json!({ "values": ["192.0.2.2"], "sentinel": "" })).run().await?;
    ensure!(zone.values_at(None, "/TTL").await?.as_array().is_some_and(|ttls| ttls.contains(&json!(10))));
    zone.action("upsert_alias", json!({ "target": "a.example", "target_zone": "Z2", "evaluate_target_health": true }))
        .run()
        .await?;
    zone.action("upsert_alias", json!({ "target": "b.example", "target_zone": "Z2" })).run().await?;
    assert_eq!(zone.values_at(None, "/AliasTarget/EvaluateTargetHealth").await?, json!([true]));
    Ok(())
}

#[tokio::test]
async fn route_probe_reads_any_share_as_traffic() -> Result<()> {
    let mut zone = Zone::with_policies(&[]).await?;
    for (policy, shares, expected) in [
        ("Weight", ["0", "1"], ["not routed", "routed"]),
        ("Weight", ["10", "255"], ["routed", "routed"]),
        ("Weight", ["0", "0"], ["routed", "routed"]),
        ("Failover", ["SECONDARY", "PRIMARY"], ["not routed", "routed"]),
    ] {
        zone.id = zone.moto.create_zone("shop.example").await?;
        let regions = [("east", "192.0.2.1"), ("west", "192.0.2.2")];
        for ((set, address), share) in regions.into_iter().zip(shares) {
            let policy = format!("<SetIdentifier>{set}</SetIdentifier><{policy}>{share}</{policy}><TTL>");
            let xml = record_xml(RECORD_NAME, "A", 7, address).replace("<TTL>", &policy);
            zone.moto.change_records(&zone.id, &[("CREATE", &xml)]).await?;
        }
        for ((set, address), expected) in regions.into_iter().zip(expected) {
            for action in [
                zone.action("shift", json!({ "weights": { set: 100 } })),
                zone.action("shift", json!({ "primary": set })),
                zone.action("upsert_alias", json!({ "values": [address], "ttl": "60s" })),
            ] {
                assert_eq!(action.traffic().await, format!("{expected}, epoch 0"), "{set} of {shares:?}");
            }
        }
    }
    assert_eq!(zone.action("shift", json!({ "primary": "north" })).traffic().await, "unknown");
    Ok(())
}

#[tokio::test]
async fn route_probe_reads_each_value_and_the_epoch() -> Result<()> {
    let zone = Zone::with_policies(&[]).await?;
    let to = |values: Value| zone.action("upsert_alias", json!({ "values": values }));
    assert_eq!(to(json!(["192.0.2.1"])).traffic().await, "unknown");
    to(json!(["192.0.2.1", "192.0.2.2"])).at_epoch(9).run().await?;
    assert_eq!(to(json!(["192.0.2.1"])).traffic().await, "routed, epoch 9");
    assert_eq!(to(json!(["192.0.2.3"])).traffic().await, "not routed, epoch 9");

    let balancer = |target: &str| zone.action("upsert_alias", json!({ "target": target }));
    assert_eq!(balancer("us-west-2:shop").traffic().await, "unknown", "the addresses may be its own");
    zone.moto.upsert_alias(&zone.id, RECORD_NAME, "shop-1.us-west-2.elb.amazonaws.com", "Z1H1FL5HABSF5").await?;
    assert_eq!(balancer("us-west-2:shop").traffic().await, "routed, epoch 9");
    assert_eq!(balancer("us-east-1:shop").traffic().await, "not routed, epoch 9");
    Ok(())
}

#[tokio::test]
async fn aliases_of_both_ip_versions_move_together() -> Result<()> {
    let (east, west) = ("dualstack.a-1.us-east-1.elb.amazonaws.com", "a-2.us-west-2.elb.amazonaws.com");
    let zone = Zone::with_policies(&[]).await?;
    zone.action("upsert_alias", json!({ "target": east, "dual_stack": true })).run().await?;
    let targets = || zone.values_at(None, "/AliasTarget/DNSName");
    let step = zone.action("upsert_alias", json!({ "target": west }));
    let before = step.run().await?;
    assert_eq!(targets().await?, json!([format!("{west}."), format!("dualstack.{west}.")]));
    expect_accepted(step.compensate(&before).await)?;
    assert_eq!(targets().await?, json!([format!("{east}."), format!("{east}.")]));

    // A policy of an earlier release allows only the `A` record.
    zone.moto.inject_fault(Fault::new(FaultKind::AccessDenied).action("ChangeResourceRecordSets").times(1)).await?;
    step.run().await?;
    assert_eq!(targets().await?, json!([format!("{west}."), format!("{east}.")]));
    let reasons = step.not_ready_reasons().await;
    ensure!(reasons.contains("AAAA") && reasons.contains("would not move"), "{reasons}");
    Ok(())
}
