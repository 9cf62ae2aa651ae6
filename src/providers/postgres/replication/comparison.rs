//! Compares a primary with the standby that would take over, for what a move would break.

use std::time::Instant;

use super::description::{describe_pair, impact_of};
use super::{logins, surroundings};
use crate::postgres::client::Session;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::SecretText;
use crate::sdk::failure::one_line;
use crate::sdk::readiness::description::Comparison;
use crate::sdk::readiness::logins::remember;
use crate::sdk::readiness::{ARCHIVING, OTHER_STANDBYS, acceptable_finding, server_certificate};
use model::{Aspect, Finding};

const ARCHIVES: &str = "SELECT (current_setting('archive_mode') <> 'off' AND EXISTS (SELECT FROM pg_settings \
    WHERE name IN ('archive_command', 'archive_library') AND setting !~ '^((/usr)?/bin/true|true|:|cd [.])?$'))::text";
const ARCHIVER_FAILS_AT: &str = "SELECT concat(max(last_failed_wal)) FROM pg_stat_archiver \
    WHERE last_failed_time > coalesce(last_archived_time, '-infinity') \
    AND EXISTS (SELECT FROM pg_ls_archive_statusdir() WHERE name = last_failed_wal || '.ready')";
/// Selects the servers that replay a primary's WAL. The consumers of slots have a check of their own.
const STANDBYS: &str = "SELECT application_name FROM pg_stat_replication WHERE replay_lsn IS NOT NULL \
    AND pid NOT IN (SELECT active_pid FROM pg_replication_slots WHERE slot_type = 'logical' AND active)";

/// Two servers in their present roles.
pub(crate) struct ServerPair<'a> {
    pub(crate) primary: &'a Session,
    pub(crate) standby: &'a Session,
    /// The primary's URL, under which its clients are remembered.
    pub(crate) url: &'a SecretText,
    pub(crate) clients: &'a Clients,
    /// The names of the standbys that follow a move; `None` if that is not known, or if all do.
    pub(crate) followers: Option<Vec<String>>,
    pub(crate) deadline: Instant,
}

impl ServerPair<'_> {
    /// Returns the findings about `subject`, the primary. There are none while the roles are the other way round.
    pub(crate) async fn findings(&self, subject: &str) -> Result<Vec<Finding>, Failure> {
        if self.primary.is_in_recovery(self.deadline).await? || !self.standby.is_in_recovery(self.deadline).await? {
            return Ok(Vec::new());
        }
        let problems = [(ARCHIVING, self.archiving().await?), (OTHER_STANDBYS, self.other_standbys().await?)];
        let warnings = problems.into_iter().filter_map(|(name, problem)| Some(warning(subject, name, &problem?)));
        let Self { primary, standby, deadline, .. } = *self;
        let present = logins::fetch_sessions(primary, standby, deadline).await?;
        let seen = remember(self.clients, self.url, present.clients.clone(), deadline).await;
        let ((own, other), refusals, certificates, hosts) = tokio::join!(
            describe_pair(primary, standby, deadline),
            logins::objections(primary, standby, &seen, deadline),
            surroundings::fetch_certificates(primary, standby, deadline),
            surroundings::named_hosts(subject, primary, &seen, deadline)
        );
        // Only findings about permissions count whatever the roles are.
        let comparison = Comparison { subject, aspect: Aspect::Permitted, impact_of };
        let mut findings: Vec<Finding> = warnings.collect();
        findings.extend(comparison.findings_of("pg_hba.conf, which takes a superuser,", refusals));
        findings.extend(server_certificate::findings(
            &comparison,
            "ssl_cert_file, which takes a superuser,",
            certificates,
        ));
        let monitors = logins::fetch_monitors(primary, deadline).await.unwrap_or_default();
        findings.extend(present.with_remembered(&seen, &monitors).beside_standby(&comparison));
        findings.extend(comparison.findings(own, other));
        findings.extend(hosts);
        Ok(findings)
    }

    async fn archiving(&self) -> Result<Option<String>, Failure> {
        if self.primary.query_value(ARCHIVES, self.deadline).await? != "true" {
            return Ok(None);
        }
        let file = self.primary.query_value(ARCHIVER_FAILS_AT, self.deadline).await?;
        Ok(if !file.is_empty() {
            Some(format!("its archiver fails at {file}, so no recovery gets past that: see the PostgreSQL log"))
        } else if self.standby.query_value(ARCHIVES, self.deadline).await? != "true" {
            Some(
                "its standby has no `archive_mode` or no `archive_command`, so a move would end the WAL archive".into(),
            )
        } else {
            None
        })
    }

    async fn other_standbys(&self) -> Result<Option<String>, Failure> {
        let Some(followers) = &self.followers else { return Ok(None) };
        let mut others = self.primary.query_column(STANDBYS, self.deadline).await?;
        // Several standbys may have one name.
        for name in followers {
            if let Some(index) = others.iter().position(|other| other == name) {
                others.remove(index);
            }
        }
        let names = others.join(", ");
        Ok((!others.is_empty())
            .then(|| format!("other standbys stream from it, and a move leaves them behind: {names}")))
    }
}

/// Returns a finding that counts whatever the roles are, and that the owner may accept under `name`.
pub(crate) fn warning(subject: &str, name: &str, problem: &str) -> Finding {
    acceptable_finding(format!("{subject} ({name})"), Aspect::Permitted, name, one_line(problem))
}
