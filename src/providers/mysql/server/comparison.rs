//! Compares a primary with the replica that would take over, for what a move would break.

use super::description::{describe, impact_of};
use super::{certificate, logins};
use crate::mysql::client::Session;
use crate::sdk::clients::Clients;
use crate::sdk::config::SecretText;
use crate::sdk::readiness::description::Comparison;
use crate::sdk::readiness::logins::{Sessions, remember};
use crate::sdk::readiness::server_certificate::{self, Certificates};
use model::{Aspect, Finding};

/// `url` is that of the primary, under which its clients are remembered.
pub(crate) async fn compare(
    subject: &str,
    clients: &Clients,
    url: &SecretText,
    (primary, replica): (&mut Session, &mut Session),
) -> Vec<Finding> {
    let comparison = Comparison { subject, aspect: Aspect::Matches, impact_of };
    let (own, other) = tokio::join!(describe(primary), describe(replica));
    let mut findings = comparison.findings(own, other);

    let present = Sessions {
        clients: logins::fetch_clients(primary).await.unwrap_or_default(),
        monitors: Vec::new(),
        servers: Some((primary.ip, replica.ip)),
    };
    let seen = remember(clients, url, present.clients.clone(), replica.deadline).await;
    let refusals = logins::objections(primary, replica, &seen).await;
    findings.extend(comparison.findings_of("the accounts, which take `GRANT SELECT ON mysql.*`,", refusals));
    let monitors = logins::fetch_monitors(primary).await.unwrap_or_default();
    findings.extend(present.with_remembered(&seen, &monitors).beside_standby(&comparison));

    let (own, other) = tokio::join!(certificate::fetch(primary), certificate::fetch(replica));
    let certificates = own.and_then(|primary| Ok(Certificates { primary, standby: other? }));
    findings.extend(server_certificate::findings(&comparison, "the certificates", certificates));
    findings
}
