//! An etcd cluster with TLS, and a user who may access only the members' prefix.

use anyhow::{Result, ensure};

use super::daemons::DaemonCluster;
use super::{start_regions, wait_for_notice, wait_for_single_failover};
use fleet::servers::etcd::{Etcd, USER};

/// Prepares a cluster whose members have a client certificate and the given password. No daemon is started.
async fn prepare_secured_cluster(password: &str) -> Result<DaemonCluster> {
    let (regions, etcd) = tokio::try_join!(start_regions(), Etcd::start_secured(3, "/shop/"))?;
    let mut cluster = DaemonCluster::prepare(regions, etcd, None).await?;
    let files = cluster.etcd.tls_files().into_iter().flatten();
    for (key, file) in ["CA_FILE", "CERTIFICATE_FILE", "KEY_FILE"].iter().zip(files) {
        cluster.set_env(&format!("FAILOVERD__ETCD__TLS__{key}"), &file.display().to_string());
    }
    cluster.set_env("FAILOVERD__ETCD__USER__NAME", USER.0);
    let file = cluster.dir().join("etcd-password");
    std::fs::write(&file, password)?;
    cluster.set_env("FAILOVERD__ETCD__USER__PASSWORD__FILE", &file.display().to_string());
    Ok(cluster)
}

/// A restart of etcd invalidates its authentication tokens.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_works_over_tls_with_password_after_etcd_restart() -> Result<()> {
    let mut cluster = prepare_secured_cluster(USER.1).await?;
    cluster.start().await?;
    for member in 0..3 {
        cluster.etcd.kill9(member);
        cluster.etcd.restart(member).await?;
    }
    let leader = cluster.wait_for_leader().await?;
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, leader).await?;
    cluster.check_journals_agree().await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn authentication_failure_is_reported_without_password() -> Result<()> {
    let mut cluster = prepare_secured_cluster("canary-wrong-password").await?;
    (0..3).try_for_each(|member| cluster.start_member(member, None))?;
    wait_for_notice(&cluster, "authentication failed").await?;
    let log = cluster.member(0).process.stderr();
    ensure!(!log.contains("canary-"), "{log}");
    std::fs::write(cluster.dir().join("etcd-password"), USER.1)?;
    cluster.wait_for_leader().await.map(drop)
}

/// The password file is written first, as a secrets manager would do, and the members are not signalled.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn rotated_password_is_picked_up_by_all_members() -> Result<()> {
    let mut cluster = prepare_secured_cluster(USER.1).await?;
    cluster.start().await?;
    let new_password = "canary-next-password";
    std::fs::write(cluster.dir().join("etcd-password"), new_password)?;
    cluster.etcd.change_password(new_password).await?;
    let leader = cluster.wait_for_leader().await?;
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, leader).await?;
    cluster.check_journals_agree().await.map(drop)
}
