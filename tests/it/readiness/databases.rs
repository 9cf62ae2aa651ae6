//! Readiness checks that query the database servers directly.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use kernel::model::Aspect;

use super::{check_finding, evaluate_readiness, evaluate_with_baseline, get_finding};
use crate::actions::{clients, secret_file};
use fleet::certificates::Certificates;
use fleet::eventually;
use fleet::servers::mysql::{Mysql, Product};
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};

#[tokio::test]
async fn standby_must_match_cluster_and_be_streaming() -> Result<()> {
    let mut primary = Postgres::primary(PgOptions::default()).await?;
    let standby = primary.standby(StandbyOptions::default()).await?;
    let clients = Arc::new(clients());
    let step = |url: &serde_json::Value, system: &str| {
        let file = url["file"].as_str().unwrap_or_default().to_owned();
        format!(r#"promote.postgres.promote = {{ url = {{ file = "{file}" }}, system_identifier = "{system}" }}"#)
    };
    let (_file, url) = secret_file(&standby.url())?;
    let system_id = standby.system_identifier().await?;
    let baseline = evaluate_readiness(&step(&url, &system_id), "", &clients).await?;
    ensure!(baseline.verdict.name() == "ready", "{baseline:#?}");
    ensure!(get_finding(&baseline, Aspect::Fresh, "standby")?.seen["by"] == "streaming", "{baseline:#?}");

    let readiness = evaluate_readiness(&step(&url, "7000000000000000001"), "", &clients).await?;
    check_finding(&readiness, Aspect::Matches, "standby", "not_ready", "another cluster")?;
    let (_primary_file, primary_url) = secret_file(&primary.url())?;
    let readiness = evaluate_readiness(&step(&primary_url, &system_id), "", &clients).await?;
    check_finding(&readiness, Aspect::Matches, "standby", "not_ready", "not in recovery")?;

    standby.value("SELECT pg_wal_replay_pause()::text").await?;
    let readiness = evaluate_with_baseline(&step(&url, &system_id), "", &clients, Some(&baseline)).await?;
    check_finding(&readiness, Aspect::Fresh, "standby", "not_ready", "paused")?;
    standby.value("SELECT pg_wal_replay_resume()::text").await?;
    primary.kill9();
    eventually(crate::actions::WAIT_TIMEOUT, "the standby to receive nothing", async || {
        let readiness = evaluate_readiness(&step(&url, &system_id), "", &clients).await?;
        check_finding(&readiness, Aspect::Fresh, "standby", "not_ready", "primary")
    })
    .await?;
    ensure!(standby.is_in_recovery().await?, "it was only looked at");
    Ok(())
}

#[tokio::test]
async fn mysql_replica_is_compared_with_its_primary() -> Result<()> {
    for product in [Product::Mariadb, Product::Mysql84] {
        let [primary, replica] = Mysql::pair(product).await?;
        let ((_own, url), (_other, source)) = (secret_file(&replica.url())?, secret_file(&primary.url())?);
        let step =
            format!("promote.mysql.promote = {{ url.file = {}, source.file = {} }}", url["file"], source["file"]);
        let clients = Arc::new(clients());
        let alike = evaluate_readiness(&step, "", &clients).await?;
        let summary = get_finding(&alike, Aspect::Matches, "(differences)")?;
        ensure!(summary.measured.keys().eq(["compared"]), "{summary:?}");

        primary.sql("SET GLOBAL time_zone = '+02:00', max_connections = 321").await?;
        let unlike = evaluate_readiness(&step, "", &clients).await?;
        check_finding(&unlike, Aspect::Matches, "(time_zone)", "not_ready", "the time zone is 14:00")?;
        let limit = get_finding(&unlike, Aspect::Matches, "(max_connections)")?;
        ensure!(limit.measured["not proved"].contains("max_connections is 321"), "{limit:?}");
        ensure!(alike.findings().all(|(_, own)| own.measured.keys().all(|key| !key.starts_with("not "))), "{alike:?}");

        primary.sql("SET sql_log_bin = 0; CREATE USER invoicer IDENTIFIED BY 'n0t-replicated'").await?;
        let unlike = evaluate_readiness(&step, "", &clients).await?;
        let login = get_finding(&unlike, Aspect::Matches, "(login invoicer)")?;
        ensure!(login.measured["not proved"].contains("lacks the account invoicer@%"), "{login:?}");

        let roles = "CREATE ROLE billing; GRANT SELECT ON shop.* TO billing; GRANT billing TO app";
        primary.sql(&format!("{roles}; INSERT INTO shop.writes VALUES (7)")).await?;
        eventually(crate::actions::WAIT_TIMEOUT, "the role to be replicated", async || {
            ensure!(replica.ids().await?.contains(&7));
            Ok(())
        })
        .await?;
        let replicated = evaluate_readiness(&step, "", &clients).await?;
        ensure!(get_finding(&replicated, Aspect::Matches, "(rights of app)").is_err(), "{replicated:?}");
        primary.sql("SET sql_log_bin = 0; GRANT INSERT ON shop.* TO billing").await?;
        get_finding(&evaluate_readiness(&step, "", &clients).await?, Aspect::Matches, "(rights of app)")?;

        // MariaDB takes a certificate only at its start.
        if product == Product::Mysql84 {
            let before = count_aborted_connects(&primary).await?;
            let authority = Certificates::create(primary.dir())?;
            let [ca, certificate, key] = authority.files("dr");
            let set =
                format!("SET GLOBAL ssl_ca = {ca:?}, GLOBAL ssl_cert = {certificate:?}, GLOBAL ssl_key = {key:?}");
            primary.sql(&format!("{set}; ALTER INSTANCE RELOAD TLS")).await?;
            let unlike = evaluate_readiness(&step, "", &clients).await?;
            let issuer = get_finding(&unlike, Aspect::Matches, "(certificate)")?;
            ensure!(issuer.measured["not proved"].contains("the issuer is CN=failoverd vantages"), "{issuer:?}");
            // The server counts a handshake once it has noticed that the socket is closed, which may be after our result.
            eventually(crate::actions::WAIT_TIMEOUT, "the server to count the handshake", async || {
                ensure!(count_aborted_connects(&primary).await? == before + 1);
                Ok(())
            })
            .await?;
            evaluate_readiness(&step, "", &clients).await?;

            // Its name ends like that of a setting that differs by nature.
            replica.sql("SET GLOBAL transaction_read_only = ON").await?;
            get_finding(&evaluate_readiness(&step, "", &clients).await?, Aspect::Matches, "(transaction_read_only)")?;
            assert_eq!(count_aborted_connects(&primary).await?, before + 1, "a known certificate takes no handshake");
        }
    }
    Ok(())
}

async fn count_aborted_connects(server: &Mysql) -> Result<u64> {
    let rows = server.sql("SHOW STATUS LIKE 'Aborted_connects'").await?;
    let count: String = rows.first().and_then(|row| row.get("Value")).context("the server shows no such status")?;
    Ok(count.parse()?)
}
