//! Readiness checks that all actions share.
//!
//! This module converts failed reads to findings and checks that a target serves ([`reachability`]). Each action's own `ready`
//! chooses what to check, and the engine evaluates the findings.
//!
//! Everything here is read-only: a connection opened to inspect a certificate sends no request.

pub mod database;
pub(crate) mod description;
pub(crate) mod logins;
pub mod reachability;
pub(crate) mod server_certificate;
pub(crate) mod workload;

use std::time::Duration;

use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::action::router::ASSUMED_TTL;
use crate::sdk::failure::{Failure, FailureKind};
use crate::sdk::traits::ReadyContext;
use model::{Aspect, Finding};

/// The fact of a finding that holds the name under which `readiness.accepts` accepts its problem.
#[doc(hidden)]
pub const ACCEPT_AS: &str = "accept as";

/// The fact of a finding that names the identity for which a permission was simulated. A simulation is a guess.
#[doc(hidden)]
pub const SIMULATED_FOR: &str = "principal";

/// The measurement of each finding that a comparison of a standby with its primary has made.
#[doc(hidden)]
pub const COMPARED: &str = "compared";
/// The measurement that says what a comparison could not read.
#[doc(hidden)]
pub const NOT_COMPARED: &str = "not compared with the primary";
/// The measurement of a check that passes for lack of evidence. It says what would prove it.
#[doc(hidden)]
pub const NOT_PROVED: &str = "not proved";
/// The measurement of a check that has tried the step's own request. It says what was accepted. A step without one
/// has no evidence, however many of its checks pass.
#[doc(hidden)]
pub const PROVED_BY: &str = "proved by";
/// The measurement that names one difference between the sides, for `readiness.accepts`.
#[doc(hidden)]
pub const DIFFERENCE: &str = "difference";
/// The measurement that lists the differences which cannot change an answer.
#[doc(hidden)]
pub const HARMLESS: &str = "on the primary";
/// The measurement of a host to which a database itself connects.
#[doc(hidden)]
pub const NEEDS_HOST: &str = "connects to";
/// The measurement that names a client of the primary which runs in the standby's network.
#[doc(hidden)]
pub const CLIENT_BESIDE_STANDBY: &str = "client in the standby's network";
/// The measurements that list the DNS names for which the certificates of two servers are valid, separated by spaces.
#[doc(hidden)]
pub const CERTIFIED_NAMES: [&str; 2] = ["names of the primary", "names of the standby"];
/// The name under which a disk that is too small for a copy of its database is accepted.
#[doc(hidden)]
pub const ROOM_FOR_COPY: &str = "room_for_copy";
/// The fact of a difference after which clients would fail. A rolling change may cause one for a while.
#[doc(hidden)]
pub const AFFECTS: &str = "affects";
/// The measurement of a difference that was found while a side reported a rollout.
#[doc(hidden)]
pub const IN_ROLLOUT: &str = "rollout";

/// The fact of a finding that counts only for a service with regions. A plan of the user's own may see to it in other
/// steps.
#[doc(hidden)]
pub const SERVICE_RULE: &str = "rule";
/// The value of [`SERVICE_RULE`] for a record that would stay behind.
#[doc(hidden)]
pub const ALL_RECORDS_MOVE: &str = "every address record of a name moves";
/// The value of [`SERVICE_RULE`] for records between which the provider chooses by itself.
#[doc(hidden)]
pub const ONLY_DAEMON_MOVES: &str = "only failoverd moves the name of a database's clients";

/// The value of [`SERVICE_RULE`] for a field that a deploy would set back.
#[doc(hidden)]
pub const OUTLASTS_DEPLOY: &str = "a move outlasts the next deploy";

/// The fact of a finding that names a customer-managed KMS key, on which the step needs its key permissions.
#[doc(hidden)]
pub const CUSTOMER_KEY: &str = "customer-managed key";

pub(crate) const ARCHIVING: &str = "archiving";
pub(crate) const HIDDEN_SETTINGS: &str = "hidden_settings";
pub(crate) const OTHER_STANDBYS: &str = "other_standbys";
pub(crate) const SYSTEMD_UNIT: &str = "systemd_unit";

/// True for a problem that a move would cause beside the service, which would be writable all the same.
#[doc(hidden)]
pub fn spares_service(finding: &Finding) -> bool {
    let names = [ARCHIVING, HIDDEN_SETTINGS, OTHER_STANDBYS, SYSTEMD_UNIT];
    finding
        .seen
        .get(ACCEPT_AS)
        .is_some_and(|name| name.ends_with("replication_slots") || names.contains(&name.as_str()))
}

/// True if a certificate with these names is valid for `host`. A wildcard stands for one label.
#[doc(hidden)]
pub fn is_certified<'a>(host: &str, mut names: impl Iterator<Item = &'a str>) -> bool {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let wildcard = host.split_once('.').map(|(_, domain)| format!("*.{domain}"));
    names.any(|name| name == host || Some(name) == wildcard.as_deref())
}

/// Creates the finding for a problem that does not stop the step, and that an operator may accept under `name`.
pub(crate) fn acceptable_finding(subject: String, aspect: Aspect, name: &str, problem: String) -> Finding {
    Finding::not_ready(subject, aspect, problem).with(ACCEPT_AS, name)
}

/// Creates the finding for an address record of `name` that a step leaves as it is.
pub(crate) fn left_behind(name: &str, record: &str, fix: &str) -> Finding {
    let (subject, accept_as) = (format!("records of {name}"), format!("{name}:other-record"));
    acceptable_finding(subject, Aspect::Matches, &accept_as, format!("{record} would not move: {fix}"))
        .with(SERVICE_RULE, ALL_RECORDS_MOVE)
}

/// Converts a failed read to a finding about `subject`.
pub fn finding_from_failure(subject: &str, failure: Failure) -> Finding {
    match failure.kind {
        FailureKind::Missing => Finding::not_ready(subject, Aspect::Exists, failure.reason),
        FailureKind::Denied => Finding::not_ready(subject, Aspect::Permitted, failure.reason),
        FailureKind::Refused => Finding::not_ready(subject, Aspect::Matches, failure.reason),
        FailureKind::Again | FailureKind::Unknown => Finding::unknown(subject, Aspect::Exists, failure.reason),
    }
}

/// Maximum number of a record's targets that are checked.
const MAX_TARGETS: usize = 8;

/// Checks that the targets to which `name` would be pointed are serving. On port 443 they need a certificate for that
/// name. Without ports, nothing is checked.
pub async fn check_targets(targets: &[String], name: &str, ready_context: &ReadyContext) -> Vec<Finding> {
    let limits = &ready_context.limits;
    if limits.ports.is_empty() {
        return Vec::new();
    }
    let mut findings = Vec::new();
    for host in targets.iter().take(MAX_TARGETS) {
        let target = reachability::Target {
            host,
            ports: &limits.ports,
            tls: |port| port == 443,
            name,
            ca_file: None,
            certificate_left: limits.certificate_left,
        };
        findings
            .extend(reachability::check_serving(&target, call_deadline(&ready_context.context, READ_TIMEOUT)).await);
    }
    findings
}

/// Adds to the finding about a record how to shorten its TTL, if that is long.
pub(crate) fn with_ttl_advice(finding: Finding, ttl: Option<Duration>) -> Finding {
    let Some(seconds) = ttl.filter(|ttl| *ttl > ASSUMED_TTL).map(|ttl| ttl.as_secs()) else { return finding };
    let advice =
        format!("{seconds} s after a move; lower the TTL in the zone, since `ttl` applies only to the new record");
    finding.with("cached for", advice)
}
