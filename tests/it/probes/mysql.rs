//! The MySQL probe on real servers.

use anyhow::{Result, ensure};
use kernel::model::{CauseKind, Health, Role};
use rustix::process::Signal;
use serde_json::json;

use super::{LONG_TIMEOUT, assert_observed, assert_times_out, build_probe, expect_facts, observe};
use fleet::eventually;
use fleet::inject::proxy::Mode;
use fleet::servers::mysql::{Mysql, PASSWORD, Product};

#[tokio::test(flavor = "multi_thread")]
async fn login_and_tls_follow_the_settings_of_the_mysql_client() -> Result<()> {
    let mut server = Mysql::primary(Product::Mysql84).await?;
    let (port, file) = (server.entry.port(), server.dir().join("client.cnf"));
    let probe = build_probe(
        json!({ "mysql": { "url": format!("mysql://127.0.0.1:{port}?defaults-file={}", file.display()) } }),
    );
    let configure =
        |options: &str| std::fs::write(&file, format!("[client]\nuser=dr\npassword=\"{PASSWORD}\"\n{options}\n"));
    let other_ca = server.dir().join("other-ca.pem");
    std::fs::write(&other_ca, rcgen::generate_simple_self_signed(["other".to_owned()])?.cert.pem())?;
    // The certificate that MySQL generates names no host.
    let ca = format!("ssl-ca={}", server.data().join("ca.pem").display());
    server.sql("ALTER USER dr REQUIRE SSL").await?;
    for (options, health, cause) in [
        ("password=wrong-password".to_owned(), Health::Unknown, CauseKind::AuthenticationFailed),
        ("ssl-mode=DISABLED".to_owned(), Health::Unknown, CauseKind::AuthenticationFailed),
        ("ssl-ca=/nonexistent".to_owned(), Health::Unknown, CauseKind::LocalCredentials),
        (format!("ssl-ca={}", other_ca.display()), Health::Down, CauseKind::Tls),
        (format!("{ca}\nssl-mode=VERIFY_IDENTITY"), Health::Down, CauseKind::Tls),
    ] {
        configure(&options)?;
        assert_observed(&observe(&probe).await, health, cause);
    }
    configure(&ca)?;
    assert_eq!(expect_facts(&probe).await.role, Some(Role::Primary));

    let url = format!("mysql://dr:{PASSWORD}@127.0.0.1:{port}");
    let with = |key: &str, value: &str| build_probe(json!({ "mysql": { "url": url, key: value } }));
    assert_observed(&observe(&with("expect", "replica")).await, Health::Down, CauseKind::WrongRole);
    assert_observed(&observe(&with("query", "SELECT * FROM shop.gone")).await, Health::Down, CauseKind::QueryFailed);
    assert_observed(&observe(&with("query", "SELEKT")).await, Health::Unknown, CauseKind::LocalSettings);
    expect_facts(&with("query", "SELECT \"text\"")).await;
    server.signal(Signal::STOP)?;
    assert_times_out(&probe).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_link_shows_in_the_positions_and_ends_semi_synchronous_replication() -> Result<()> {
    let [primary, replica] = Mysql::pair(Product::Mariadb).await?;
    replica.sql("SET GLOBAL rpl_semi_sync_replica_enabled = 1; STOP REPLICA; START REPLICA").await?;
    primary
        .sql("SET GLOBAL rpl_semi_sync_source_timeout = 3600000; SET GLOBAL rpl_semi_sync_source_enabled = 1")
        .await?;
    primary.write(1).await?;
    // Without `ssl-mode`, TLS is preferred, and this server has none.
    let probe =
        |server: &Mysql| build_probe(json!({ "mysql": { "url": server.url().replace("?ssl-mode=DISABLED", "") } }));
    let (source, standby) = (probe(&primary), probe(&replica));
    eventually(LONG_TIMEOUT, "commits to wait for the replica", async || {
        let (source, standby) = (expect_facts(&source).await, expect_facts(&standby).await);
        ensure!(source.synchronous == Some(true) && source.offset == standby.offset, "{source:?} {standby:?}");
        ensure!(
            source.waits_for.first() == standby.follower.as_ref() && standby.follower.is_some(),
            "{source:?} {standby:?}"
        );
        Ok(())
    })
    .await?;
    primary.entry.set(Mode::SilentReplication).await?;
    primary.sql("SET GLOBAL rpl_semi_sync_source_timeout = 200").await?;
    for id in 2..=4 {
        primary.write(id).await?;
    }
    primary.sql("SET GLOBAL rpl_semi_sync_source_timeout = 3600000").await?;
    expect_facts(&source).await;
    let (source, standby) = (expect_facts(&source).await, expect_facts(&standby).await);
    assert_eq!((standby.streaming, standby.lag, standby.missing), (Some(true), None, None));
    assert_eq!((source.synchronous, source.offset), (Some(false), standby.offset.map(|offset| offset + 3)));
    assert_eq!(source.history, standby.history);
    // A connection that is closed without COM_QUIT adds a warning to the server's log.
    for _ in 0..3 {
        expect_facts(&probe(&replica)).await;
    }
    assert!(!replica.log().contains("user: 'dr'"), "{}", replica.log());
    Ok(())
}
