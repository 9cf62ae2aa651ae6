//! Compares a primary with the standby that would take over, for what a move would break.

use std::time::Instant;

use super::description::{COLLATION, LIMITS, LOGIN, REFUSED, TIME_ZONE, describe, missing_extensions};
use crate::postgres::client::Session;
use crate::sdk::clients::Failure;
use crate::sdk::failure::one_line;
use crate::sdk::readiness::description::{Difference, Property, compare, list};
use crate::sdk::readiness::{ARCHIVING, OTHER_STANDBYS, acceptable_finding};
use kernel::model::{Aspect, Finding};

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
        Ok(warnings.chain(self.differences(subject).await?).collect())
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

    /// Returns a finding for each kind of difference after which clients or the next standby would fail, and one that
    /// only shows the others.
    async fn differences(&self, subject: &str) -> Result<Vec<Finding>, Failure> {
        let (own, other) =
            tokio::try_join!(describe(self.primary, self.deadline), describe(self.standby, self.deadline))?;
        let differences = compare(&own, &other);
        let of_kind = |kind| list(differences.iter().filter(|difference| Harm::of(difference) == kind));
        let harms = [Harm::Limits, Harm::Logins, Harm::Collation, Harm::TimeZone];
        let mut findings = Vec::new();
        for harm in harms {
            let (name, effect) = harm.name_and_effect();
            findings.extend(of_kind(Some(harm)).map(|listed| warning(subject, name, &format!("{effect}: {listed}"))));
        }
        let missing = missing_extensions(self.primary, self.standby, self.deadline).await.unwrap_or_default();
        if !missing.is_empty() {
            let names = Vec::from_iter(missing).join(", ");
            findings.push(warning(
                subject,
                "extensions",
                &format!("install these extensions on its standby's machine: {names}"),
            ));
        }
        if let Some(listed) = of_kind(None) {
            let finding = Finding::ready(format!("{subject} (differences)"), Aspect::Permitted);
            findings.push(finding.with_measurement("beside its standby", one_line(&listed)));
        }
        Ok(findings)
    }
}

/// A kind of difference that does harm after a move.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Harm {
    Limits,
    Logins,
    Collation,
    TimeZone,
}

impl Harm {
    fn of(Difference { primary, standby }: &Difference<'_>) -> Option<Self> {
        let number = |property: &Property| property.value.parse::<u64>().ok();
        match primary.name.as_str() {
            name if LIMITS.contains(&name) && number(primary) < number(standby) => Some(Self::Limits),
            name if name.starts_with(LOGIN) && standby.value == REFUSED => Some(Self::Logins),
            name if name.starts_with(COLLATION) => Some(Self::Collation),
            TIME_ZONE => Some(Self::TimeZone),
            _ => None,
        }
    }

    /// Returns the name under which it is accepted, and what a move would cause.
    fn name_and_effect(self) -> (&'static str, &'static str) {
        match self {
            Self::Limits => ("limits", "after a move it could not follow its standby, whose limits are higher"),
            Self::Logins => ("logins", "the pg_hba.conf of its standby lacks a rule"),
            Self::Collation => ("collation", "its standby may sort text in another order than the indexes have"),
            Self::TimeZone => ("time_zone", "its standby would read and show times differently"),
        }
    }
}

/// Returns a finding that counts whatever the roles are, and that the owner may accept under `name`.
pub(crate) fn warning(subject: &str, name: &str, problem: &str) -> Finding {
    acceptable_finding(format!("{subject} ({name})"), Aspect::Permitted, name, one_line(problem))
}
