//! The certificates that authenticate the members to each other expire while in use.

use anyhow::{Result, ensure};
use fleet::certificates::DAY;
use kernel::model::{Finding, PlanReadiness};
use rustix::process::Signal;

use super::daemons::{DaemonCluster, MEMBER_NAMES};
use super::{WAIT_TIMEOUT, leaders, other_members, start_cluster, wait_for_notice, wait_for_single_failover};

/// A validity that is long enough for all members to load their certificates and exchange votes.
const SHORT_VALIDITY_SECS: i64 = 10;
const LONG_VALIDITY_SECS: i64 = DAY;
/// A validity that has already ended.
const EXPIRED_VALIDITY_SECS: i64 = -60;

/// Replaces a member's certificate with one that is valid until `validity_secs` from now.
fn issue(cluster: &DaemonCluster, name: &str, validity_secs: i64) -> Result<()> {
    cluster.certificates.issue_for(name, &format!("zone-{name}"), validity_secs)
}

/// Issues new certificates for all members and makes them reload.
fn renew(cluster: &mut DaemonCluster, validity_secs: i64) -> Result<()> {
    MEMBER_NAMES.iter().try_for_each(|name| issue(cluster, name, validity_secs))?;
    (0..3).try_for_each(|member| cluster.member(member).process.signal(Signal::HUP))
}

/// Waits until a member receives votes from exactly `expected` other members.
async fn wait_for_peer_count(cluster: &mut DaemonCluster, member: usize, expected: usize) -> Result<()> {
    let description = format!("{expected} others to be heard");
    let connected = cluster.wait_for_status(member, &description, |status| {
        let connected = status.vantages.iter().filter(|vantage| !vantage.own && !vantage.silent).count();
        ensure!(connected == expected, "{:?}", status.vantages);
        Ok(())
    });
    connected.await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn expired_certificates_block_failover_until_renewed() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    renew(&mut cluster, SHORT_VALIDITY_SECS)?;
    for member in 0..3 {
        cluster.member(member).process.wait_log(WAIT_TIMEOUT, "configuration reloaded").await?;
        wait_for_peer_count(&mut cluster, member, 2).await?;
    }
    // The connections stay open, but the certificates that they were established with expire.
    for member in 0..3 {
        wait_for_peer_count(&mut cluster, member, 0).await?;
        cluster.member(member).process.wait_log(WAIT_TIMEOUT, "the witness does not answer: refused: expired").await?;
    }
    cluster.lose_region().await?;
    wait_for_notice(&cluster, "cannot evaluate the condition").await?;
    ensure!(cluster.member(leader).client.runs().await?.is_empty(), "without a quorum nothing is begun");
    // Renew the certificates without signalling the members.
    MEMBER_NAMES.iter().try_for_each(|name| issue(&cluster, name, LONG_VALIDITY_SECS))?;
    wait_for_single_failover(&mut cluster, leader).await?;
    for member in 0..3 {
        wait_for_peer_count(&mut cluster, member, 2).await?;
    }
    ensure!(
        leaders(&cluster.check_journals_agree().await?) == [MEMBER_NAMES[leader]],
        "the lease has nothing to do with it"
    );
    Ok(())
}

/// A member whose certificate was not renewed is ignored by the others, which still form a quorum.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn member_with_expired_certificate_is_ignored() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    let expired = other_members(leader)[0];
    issue(&cluster, MEMBER_NAMES[expired], SHORT_VALIDITY_SECS)?;
    cluster.member(expired).process.signal(Signal::HUP)?;
    cluster.member(leader).process.wait_log(WAIT_TIMEOUT, "the witness does not answer: refused: expired").await?;
    wait_for_peer_count(&mut cluster, leader, 1).await?;
    // The file is on that member's host. The others know the certificate only from the handshake.
    let output = cluster.command(leader, &["readiness", "--now", "--json"]).run(WAIT_TIMEOUT).await?;
    let plans: Vec<PlanReadiness> = serde_json::from_str(&output.stdout)?;
    let is_vantage_certificate = |finding: &&Finding| finding.subject.starts_with("certificate of vantage ");
    let findings: Vec<&Finding> = plans.iter().flat_map(|plan| &plan.general).filter(is_vantage_certificate).collect();
    ensure!(!findings.is_empty(), "{}", output.stdout);
    for finding in findings {
        ensure!(
            finding.subject == format!("certificate of vantage {}", MEMBER_NAMES[expired]),
            "the other one is well"
        );
        ensure!(finding.verdict.reason().starts_with("it expired on "), "{finding:?}");
    }
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, leader).await?;
    ensure!(leaders(&cluster.check_journals_agree().await?) == [MEMBER_NAMES[leader]]);
    Ok(())
}

/// A reload must not replace a working certificate with one that no peer would accept.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reload_rejects_expired_certificate() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    renew(&mut cluster, EXPIRED_VALIDITY_SECS)?;
    for member in 0..3 {
        let running = &mut cluster.member(member).process;
        running.wait_log(WAIT_TIMEOUT, "the witnesses are polled as before").await?;
        running.wait_log(WAIT_TIMEOUT, "still served with the previous certificate").await?;
        running.wait_log(WAIT_TIMEOUT, "configuration reloaded, except for the certificates").await?;
        wait_for_peer_count(&mut cluster, member, 2).await?;
    }
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, leader).await
}
