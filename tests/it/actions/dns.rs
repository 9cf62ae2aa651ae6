//! `dns.verify` and `dns.update` against BIND 9.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use kernel::model::Observed;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::net::{TcpListener, TcpStream, UdpSocket};

use super::{
    ActionUnderTest, clients, expect_accepted, expect_done, expect_impossible, expect_refused, expect_unknown,
    expect_unobservable, secret_file,
};
use crate::actions::{expect_not_done, expect_not_yet};
use fleet::merged;
use fleet::servers::dns::{Dns, TsigKey};

const RECORD_NAME: &str = "api.shop.example";
const SENTINEL_NAME: &str = "_failoverd.api.shop.example";

async fn start_zone(records: &[&str]) -> Result<Dns> {
    Dns::start("shop.example", records).await
}

fn build_action(kind: &str, params: Value) -> ActionUnderTest {
    ActionUnderTest::new(kind, params, &Arc::new(clients())).with_timeout(Duration::from_secs(8))
}

fn verify_action(mut params: Value) -> ActionUnderTest {
    params["name"] = json!(RECORD_NAME);
    build_action("dns.verify", params)
}

async fn point_to(dns: &Dns, address: &str) -> Result<()> {
    dns.update(&[&format!("update delete {RECORD_NAME} A"), &format!("update add {RECORD_NAME} 60 A {address}")]).await
}

#[tokio::test]
async fn verify_requires_every_server_to_agree() -> Result<()> {
    let primary = start_zone(&["api 60 IN A 10.0.0.1"]).await?;
    let mut secondary = primary.secondary(3600).await?;
    let servers = json!([primary.addr().to_string(), secondary.addr().to_string()]);
    let expecting = |address: &str| verify_action(json!({ "values": [address], "servers": servers }));
    expecting("10.0.0.1").verify().await?;
    point_to(&primary, "10.0.0.2").await?;
    let evidence = expect_not_yet(expecting("10.0.0.2").verify_once().await)?;
    ensure!(evidence.contains(&format!("{} answers 10.0.0.1", secondary.addr())), "{evidence}");
    ensure!(evidence.contains("1 of 2") && !evidence.contains(&primary.addr().to_string()), "{evidence}");
    let action = expecting("10.0.0.2");
    ensure!(matches!(action.observe().await, Observed::InProgress { .. }), "it is looked at until it is so");
    expect_refused(action.apply().await, false)?;
    assert_eq!(action.permits.request_count(), 0);

    // An unreachable server fails verification unless `allow_silent` is set.
    secondary.kill9();
    let evidence = expect_not_yet(expecting("10.0.0.2").verify_once().await)?;
    ensure!(evidence.contains(&secondary.addr().to_string()), "{evidence}");
    verify_action(json!({ "values": ["10.0.0.2"], "servers": servers, "allow_silent": true })).verify().await?;
    let secondary_only = json!([secondary.addr().to_string()]);
    expect_not_yet(
        verify_action(json!({ "values": ["10.0.0.2"], "servers": secondary_only, "allow_silent": true }))
            .verify_once()
            .await,
    )?;
    Ok(())
}

#[tokio::test]
async fn verify_sees_refreshed_secondary() -> Result<()> {
    let primary = start_zone(&["api 60 IN A 10.0.0.1"]).await?;
    let secondary = primary.secondary(1).await?;
    point_to(&primary, "10.0.0.2").await?;
    let servers = json!([primary.addr().to_string()]);
    let resolvers = json!([secondary.addr().to_string()]);
    verify_action(json!({ "values": ["10.0.0.2"], "servers": servers, "resolvers": resolvers })).verify().await?;
    assert_eq!(secondary.dig(RECORD_NAME, "A").await?, ["10.0.0.2"]);
    Ok(())
}

#[tokio::test]
async fn verify_requires_exact_value_set() -> Result<()> {
    let dns = start_zone(&["api 60 IN A 10.0.0.1", "api 60 IN A 10.0.0.2", "api 60 IN TXT \"Mixed Case\""]).await?;
    let server = json!([dns.addr().to_string()]);
    verify_action(json!({ "values": ["10.0.0.2", "10.0.0.1"], "servers": server })).verify().await?;
    for values in [json!(["10.0.0.1"]), json!(["10.0.0.1", "10.0.0.2", "10.0.0.3"])] {
        expect_not_yet(verify_action(json!({ "values": values, "servers": server })).verify_once().await)?;
    }
    verify_action(json!({ "record": "TXT", "values": ["Mixed Case"], "servers": server })).verify().await?;
    let missing = verify_action(json!({ "record": "AAAA", "values": ["2001:db8::1"], "servers": server }));
    ensure!(expect_not_yet(missing.verify_once().await)?.contains("has no such record"), "NODATA");
    let nonexistent =
        build_action("dns.verify", json!({ "name": "no.shop.example", "values": ["10.0.0.1"], "servers": server }));
    ensure!(expect_not_yet(nonexistent.verify_once().await)?.contains("knows no such name"), "NXDOMAIN");
    let foreign =
        build_action("dns.verify", json!({ "name": "api.else.example", "values": ["10.0.0.1"], "servers": server }));
    ensure!(expect_not_yet(foreign.verify_once().await)?.contains("answers"), "REFUSED");
    let mut dry_run = verify_action(json!({ "values": ["10.0.0.2", "10.0.0.1"], "servers": server }));
    dry_run.context.run = None;
    expect_done(dry_run.observe().await)?;
    Ok(())
}

#[tokio::test]
async fn verify_resolves_and_compares_target() -> Result<()> {
    let dns = start_zone(&[
        "api 60 IN A 10.0.0.8",
        "lb 60 IN A 10.0.0.8",
        "lb 60 IN A 10.0.0.9",
        "old 60 IN A 10.0.0.1",
        "by-name 60 IN CNAME lb",
    ])
    .await?;
    let verify_target = |name: &str, target: &str| {
        let (server, via) = (json!([dns.addr().to_string()]), dns.addr().to_string());
        build_action("dns.verify", json!({ "name": name, "target": target, "servers": server, "via": via }))
    };
    verify_target(RECORD_NAME, "lb.shop.example").verify().await?;
    verify_target("by-name.shop.example", "LB.shop.example.").verify().await?;
    ensure!(
        expect_not_yet(verify_target(RECORD_NAME, "old.shop.example").verify_once().await)?.contains("10.0.0.8"),
        "what it answers is told"
    );
    ensure!(
        expect_not_yet(verify_target(RECORD_NAME, "missing.shop.example").verify_once().await)?
            .contains("has no A record"),
        "no target"
    );
    Ok(())
}

/// Nothing listens on port 53 here, but the evidence shows that the servers were discovered and queried.
#[tokio::test]
async fn verify_discovers_name_servers() -> Result<()> {
    let dns = start_zone(&["api 60 IN A 10.0.0.1"]).await?;
    for overrides in [json!({}), json!({ "zone": "shop.example" })] {
        let params = merged(json!({ "values": ["10.0.0.77"], "via": dns.addr().to_string() }), overrides);
        let evidence = expect_not_yet(verify_action(params).verify_once().await)?;
        ensure!(evidence.contains("0 of 1") && evidence.contains("ns.shop.example (127.0.0.1)"), "{evidence}");
    }
    Ok(())
}

/// Builds `dns.update` actions that use the fixture's TSIG key.
struct UpdateBuilder {
    key: Value,
    _file: NamedTempFile,
}

impl UpdateBuilder {
    fn new(dns: &Dns) -> Result<Self> {
        let (file, key) = secret_file(&dns.key().secret)?;
        Ok(Self { key, _file: file })
    }

    fn action(&self, server: SocketAddr, overrides: Value) -> ActionUnderTest {
        let params = merged(
            json!({
                "server": server.to_string(), "zone": "shop.example", "name": RECORD_NAME, "values": ["10.0.0.2"],
                "key_name": "failoverd-key", "key": self.key,
            }),
            overrides,
        );
        build_action("dns.update", params)
    }
}

#[tokio::test]
async fn update_changes_record_and_writes_epoch() -> Result<()> {
    let dns = start_zone(&["api 300 IN A 10.0.0.1"]).await?;
    let updates = UpdateBuilder::new(&dns)?;
    let action = updates.action(dns.addr(), json!({ "ttl": "30s" }));
    let prior_state = action.run().await?;
    assert_eq!(prior_state, json!({ "record": { "ttl": 300, "values": ["10.0.0.1"] } }));
    assert_eq!(dns.dig(RECORD_NAME, "A").await?, ["10.0.0.2"]);
    assert_eq!(dns.dig(SENTINEL_NAME, "TXT").await?, ["\"epoch=5 run=RUN-20261101-001\""]);
    expect_done(action.observe().await)?;
    assert_eq!(action.permits.request_count(), 1);
    // An older epoch cannot revert the record, and a newer one marks it as its own.
    let older = updates.action(dns.addr(), json!({ "values": ["10.0.0.1"] })).at_epoch(4);
    ensure!(expect_impossible(older.observe().await)?.starts_with("fenced by epoch 5"), "observe");
    ensure!(expect_refused(older.apply().await, false)?.starts_with("fenced by epoch 5"), "apply");
    let newer = updates.action(dns.addr(), json!({})).at_epoch(6);
    newer.run().await?;
    assert_eq!(dns.dig(SENTINEL_NAME, "TXT").await?, ["\"epoch=6 run=RUN-20261101-001\""]);
    Ok(())
}

#[tokio::test]
async fn update_is_compensated() -> Result<()> {
    let dns = start_zone(&["api 300 IN A 10.0.0.1", "api 300 IN A 10.0.0.11"]).await?;
    let updates = UpdateBuilder::new(&dns)?;
    let action = updates.action(dns.addr(), json!({}));
    let prior_state = action.run().await?;
    expect_accepted(action.compensate(&prior_state).await)?;
    let mut restored = dns.dig(RECORD_NAME, "A").await?;
    restored.sort();
    assert_eq!(restored, ["10.0.0.1", "10.0.0.11"]);
    action.run().await?;
    point_to(&dns, "10.0.0.99").await?;
    ensure!(expect_refused(action.compensate(&prior_state).await, false)?.contains("left alone"), "somebody else's");
    expect_refused(action.compensate(&Value::Null).await, false)?;
    // Compensation deletes a record that did not exist before.
    let created = updates.action(dns.addr(), json!({ "name": "new.shop.example" }));
    let prior_state = created.run().await?;
    expect_accepted(created.compensate(&prior_state).await)?;
    ensure!(dns.dig("new.shop.example", "A").await?.is_empty(), "it was not there before");
    Ok(())
}

#[tokio::test]
async fn update_supports_other_record_types() -> Result<()> {
    let dns = start_zone(&["api 60 IN CNAME old"]).await?;
    let updates = UpdateBuilder::new(&dns)?;
    updates.action(dns.addr(), json!({ "record": "CNAME", "values": ["LB.example.net"] })).run().await?;
    assert_eq!(dns.dig(RECORD_NAME, "CNAME").await?, ["lb.example.net."]);
    let ipv6 = json!({ "name": "six.shop.example", "record": "AAAA", "values": ["2001:DB8::1", "2001:db8::2"], "sentinel": "" });
    updates.action(dns.addr(), ipv6).run().await?;
    assert_eq!(dns.dig("six.shop.example", "AAAA").await?.len(), 2);
    ensure!(dns.dig("_failoverd.six.shop.example", "TXT").await?.is_empty(), "without a sentinel");
    // The server would silently ignore such an update.
    let reason = expect_impossible(updates.action(dns.addr(), json!({})).observe().await)?;
    ensure!(reason.contains("a CNAME"), "{reason}");
    let cname = json!({ "name": "six.shop.example", "record": "CNAME", "values": ["a.example"] });
    expect_impossible(updates.action(dns.addr(), cname).observe().await)?;
    Ok(())
}

#[tokio::test]
async fn invalid_key_is_reported() -> Result<()> {
    let dns = start_zone(&["api 60 IN A 10.0.0.1", "_failoverd.other 60 IN TXT \"v=spf1\""]).await?;
    let updates = UpdateBuilder::new(&dns)?;
    let (_file, wrong_key) = secret_file("d3Jvbmc=")?;
    let (_other, malformed_key) = secret_file("not base64!")?;
    for (overrides, text) in [
        (json!({ "key_name": "nobody" }), "BADKEY"),
        (json!({ "algorithm": "hmac-sha512" }), "BADKEY"),
        (json!({ "key": wrong_key }), "BADSIG"),
        (json!({ "key": malformed_key }), "is not base64"),
        (json!({ "key": { "env": "FAILOVERD_TEST_NOT_SET" } }), "is not set"),
    ] {
        let action = updates.action(dns.addr(), overrides);
        let reason = expect_refused(action.apply().await, false)?;
        ensure!(reason.contains(text) && !reason.contains(&dns.key().secret), "{reason}");
    }
    let foreign = updates.action(dns.addr(), json!({ "name": "other.shop.example" }));
    ensure!(expect_impossible(foreign.observe().await)?.contains("not failoverd's"), "a foreign TXT record");
    let other_zone = updates.action(dns.addr(), json!({ "zone": "else.example", "name": "api.else.example" }));
    expect_impossible(other_zone.observe().await)?;
    let secondary = dns.secondary(3600).await?;
    let reason = expect_refused(updates.action(secondary.addr(), json!({})).apply().await, false)?;
    ensure!(reason.contains("REFUSED") || reason.contains("NOTAUTH") || reason.contains("NOTIMP"), "{reason}");
    let denied = updates.action(dns.addr(), json!({})).overtaken();
    denied.apply().await.expect_err("overtaken");
    assert_eq!(dns.dig(RECORD_NAME, "A").await?, ["10.0.0.1"]);
    Ok(())
}

/// The fault that a forwarding proxy injects into each update.
#[derive(Clone, Copy, PartialEq)]
enum UpdateFault {
    /// Another client writes between the read and the update.
    ConcurrentWrite,
    /// The response is lost.
    DropResponse,
}

fn write_concurrently(server: SocketAddr, key: &TsigKey) -> Result<()> {
    let script = NamedTempFile::new()?;
    let head = format!("server 127.0.0.1 {}\nzone shop.example\n", server.port());
    let change = format!("update delete {RECORD_NAME} A\nupdate add {RECORD_NAME} 60 A 10.0.0.50\nsend\n");
    std::fs::write(script.path(), format!("{head}{change}"))?;
    let mut nsupdate = fleet::child::command("nsupdate");
    nsupdate.args(["-y", &format!("{}:{}:{}", key.algorithm, key.name, key.secret)]).arg(script.path());
    ensure!(nsupdate.status()?.success(), "nsupdate failed");
    Ok(())
}

async fn start_fault_proxy(dns: &Dns, fault: UpdateFault) -> Result<(SocketAddr, Arc<AtomicBool>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let udp = UdpSocket::bind(address).await?;
    let server = dns.addr();
    tokio::spawn(async move {
        let mut buffer = vec![0; 65_535];
        while let Ok((length, client)) = udp.recv_from(&mut buffer).await {
            let Ok(upstream) = UdpSocket::bind("127.0.0.1:0").await else { return };
            let _ = upstream.send_to(&buffer[..length], server).await;
            let mut response = vec![0; 65_535];
            if let Ok(Ok(length)) = tokio::time::timeout(Duration::from_secs(2), upstream.recv(&mut response)).await {
                let _ = udp.send_to(&response[..length], client).await;
            }
        }
    });
    let fault_enabled = Arc::new(AtomicBool::new(true));
    let (enabled, key) = (fault_enabled.clone(), dns.key().clone());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let active = enabled.load(Ordering::SeqCst);
            if active && fault == UpdateFault::ConcurrentWrite {
                let key = key.clone();
                let written = tokio::task::spawn_blocking(move || write_concurrently(server, &key)).await;
                written.expect("not cancelled").expect("nsupdate");
            }
            let Ok(mut upstream) = TcpStream::connect(server).await else { return };
            if active && fault == UpdateFault::DropResponse {
                let (mut reader, mut writer) = client.split();
                let request = tokio::io::copy(&mut reader, &mut upstream);
                let _ = tokio::time::timeout(Duration::from_millis(500), request).await;
                drop(tokio::io::AsyncWriteExt::shutdown(&mut writer).await);
            } else {
                let _ = tokio::io::copy_bidirectional(&mut client, &mut upstream).await;
            }
        }
    });
    Ok((address, fault_enabled))
}

#[tokio::test]
async fn concurrent_write_rejects_update() -> Result<()> {
    for sentinel in [None, Some("")] {
        let dns = start_zone(&["api 60 IN A 10.0.0.1"]).await?;
        let updates = UpdateBuilder::new(&dns)?;
        let (address, fault_enabled) = start_fault_proxy(&dns, UpdateFault::ConcurrentWrite).await?;
        let action = updates.action(address, json!({ "sentinel": sentinel }));
        let reason = expect_refused(action.apply().await, true)?;
        ensure!(reason.contains("somebody else has changed"), "{reason}");
        assert_eq!(dns.dig(RECORD_NAME, "A").await?, ["10.0.0.50"]);
        fault_enabled.store(false, Ordering::SeqCst);
        action.run().await?;
        assert_eq!(dns.dig(RECORD_NAME, "A").await?, ["10.0.0.2"]);
    }
    Ok(())
}

#[tokio::test]
async fn router_check_needs_the_key_and_changes_nothing() -> Result<()> {
    let dns = start_zone(&["api 300 IN A 10.0.0.1"]).await?;
    let updates = UpdateBuilder::new(&dns)?;
    let check = |overrides| updates.action(dns.addr(), overrides).at_epoch(6).router_check();
    check(json!({})).run().await?;
    assert_eq!(dns.dig(RECORD_NAME, "A").await?, ["10.0.0.1"]);
    assert!(dns.dig(SENTINEL_NAME, "TXT").await?.is_empty());

    updates.action(dns.addr(), json!({})).run().await?;
    check(json!({ "values": ["10.0.0.1"] })).run().await?;
    assert_eq!(dns.dig(RECORD_NAME, "A").await?, ["10.0.0.2"]);
    assert_eq!(dns.dig(SENTINEL_NAME, "TXT").await?, ["\"epoch=5 run=RUN-20261101-001\""]);

    let without_key = check(json!({ "key_name": "nobody" }));
    expect_not_done(without_key.observe().await)?;
    ensure!(expect_refused(without_key.apply().await, false)?.contains("BADKEY"), "a read is no proof");
    Ok(())
}

#[tokio::test]
async fn router_check_does_not_undo_a_concurrent_write() -> Result<()> {
    let dns = start_zone(&["api 60 IN A 10.0.0.1"]).await?;
    let updates = UpdateBuilder::new(&dns)?;
    let (address, _) = start_fault_proxy(&dns, UpdateFault::ConcurrentWrite).await?;
    expect_refused(updates.action(address, json!({})).router_check().apply().await, true)?;
    assert_eq!(dns.dig(RECORD_NAME, "A").await?, ["10.0.0.50"]);
    Ok(())
}

#[tokio::test]
async fn lost_response_is_resolved_by_observation() -> Result<()> {
    let mut dns = start_zone(&["api 60 IN A 10.0.0.1"]).await?;
    let updates = UpdateBuilder::new(&dns)?;
    let (address, _) = start_fault_proxy(&dns, UpdateFault::DropResponse).await?;
    let action = updates.action(address, json!({}));
    expect_unknown(action.apply().await)?;
    expect_done(action.observe().await)?;
    assert_eq!(dns.dig(RECORD_NAME, "A").await?, ["10.0.0.2"]);
    dns.kill9();
    let action = updates.action(dns.addr(), json!({}));
    expect_unobservable(action.observe().await)?;
    expect_refused(action.apply().await, true)?;
    Ok(())
}

#[tokio::test]
async fn route_probe_reads_records_that_others_wrote() -> Result<()> {
    let dns = start_zone(&["api 7 IN A 10.0.0.1", "api 7 IN A 10.0.0.2", "www 60 IN CNAME localhost."]).await?;
    let updates = UpdateBuilder::new(&dns)?;
    let [east, west] = ["10.0.0.1", "10.0.0.2"].map(|value| updates.action(dns.addr(), json!({ "values": [value] })));
    assert_eq!([east.traffic().await, west.traffic().await], ["routed, epoch 0"; 2]);
    west.run().await?;
    assert_eq!([east.traffic().await, west.traffic().await], ["not routed, epoch 5", "routed, epoch 5"]);
    dns.update(&[&format!("update delete {SENTINEL_NAME} TXT"), &format!("update add {SENTINEL_NAME} 60 TXT other")])
        .await?;
    assert_eq!(west.traffic().await, "routed");

    for (overrides, expected) in [
        (json!({ "name": "www.shop.example", "values": ["127.0.0.1"] }), "routed, epoch 0"),
        (json!({ "name": "www.shop.example" }), "not routed, epoch 0"),
        (json!({ "record": "CNAME", "values": ["localhost"] }), "not routed"),
        (json!({ "name": "missing.shop.example" }), "unknown"),
    ] {
        assert_eq!(updates.action(dns.addr(), overrides.clone()).traffic().await, expected, "{overrides}");
    }
    Ok(())
}
