//! Asks a server for its role and replication state, with the query that fitted it last time.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, SimpleQueryRow};

use super::errors::{Phase, classify_error};
use super::queries::{first_row, optional_value};
use super::transit::TransitMeter;
use crate::postgres::replication::facts::primary::Extras;
use crate::postgres::replication::facts::standby::Previously;
use crate::postgres::replication::facts::{ROLE_QUERY, parse_role, primary, standby};
use crate::postgres::replication::wal_senders::WalSenderCache;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::replay_meter::ReplayMeter;
use crate::sdk::sync::lock;
use model::{CauseKind, Lag, ProbeFacts, Role, Symptom};

/// Two queries find any role. The others are for a server that changes meanwhile.
const MAX_QUERIES: usize = 4;

#[derive(Clone, Copy)]
enum Expected {
    Primary(Extras),
    Standby,
}

pub(super) struct ReplicationReader {
    expected: Mutex<Expected>,
    senders: WalSenderCache,
    /// The WAL receiver that was last seen, and the name under which it streams.
    name: Mutex<Option<(String, String)>>,
    previously: Mutex<Previously>,
    replay: Mutex<ReplayMeter>,
    transit: Mutex<TransitMeter>,
}

impl ReplicationReader {
    pub(super) fn new() -> Self {
        let expected = Mutex::new(Expected::Primary(Extras::ALL));
        Self {
            expected,
            senders: WalSenderCache::default(),
            name: Mutex::default(),
            previously: Mutex::default(),
            replay: Mutex::default(),
            transit: Mutex::default(),
        }
    }

    pub(super) async fn read(&self, client: &Client) -> Result<ProbeFacts, ProbeError> {
        let mut expected = *lock(&self.expected);
        for _ in 0..MAX_QUERIES {
            let query = match expected {
                Expected::Primary(extras) => primary::query(extras),
                Expected::Standby => standby::query(),
            };
            let row = match first_row(client, &query).await {
                Ok(row) => row,
                Err(error) if lacks_positions(&error) => return read_aurora(client).await,
                Err(error) => return Err(explain(&error)),
            };
            expected = match (expected, row) {
                (Expected::Primary(_), None) => Expected::Standby,
                (Expected::Standby, None) => Expected::Primary(Extras::ALL),
                (Expected::Standby, Some(row)) => {
                    *lock(&self.expected) = expected;
                    return self.complete_standby(client, &row).await;
                }
                (Expected::Primary(extras), Some(row)) => {
                    let value = |name: &str| column(&row, name);
                    let needed = Extras::needed_for(&value);
                    if extras.includes(needed) {
                        *lock(&self.expected) = Expected::Primary(needed);
                        return Ok(primary::facts(&value, &self.senders));
                    }
                    Expected::Primary(Extras::ALL)
                }
            };
        }
        let problem = "the role changes from one query to the next; use an address that leads to one server";
        Err(ProbeError::local(CauseKind::LocalSettings, problem))
    }

    async fn complete_standby(&self, client: &Client, row: &SimpleQueryRow) -> Result<ProbeFacts, ProbeError> {
        let name = match column(row, "status").and(column(row, "receiver")) {
            Some(receiver) => self.name_of(client, receiver).await?,
            None => None,
        };
        let mut facts = standby::facts(&|name| column(row, name), name, *lock(&self.previously));
        if facts.streaming == Some(false)
            && optional_value(client, standby::SHOULD_STREAM_QUERY).await?.as_deref() == Some("t")
        {
            facts.set(Symptom::ReplicationBroken);
        }
        *lock(&self.previously) =
            if facts.has(Symptom::ReplicationBroken) { Previously::Broken } else { Previously::NothingWrong };
        // Until its first message, a receiver reports the time of its own start for both ends.
        let transit = column(row, "transit").and_then(|text| text.parse().ok()).filter(|transit| *transit != 0.0);
        if let Some((source, transit)) = facts.source.as_deref().zip(transit) {
            facts.message_delay = lock(&self.transit).record(Instant::now(), source, transit);
        }
        // A promotion ignores a delay that is intended.
        if column(row, "apply_delay").is_none_or(|delay| delay == "0") {
            facts.replay_time = self.replay_time(client, &facts).await?;
        }
        Ok(facts)
    }

    async fn replay_time(&self, client: &Client, facts: &ProbeFacts) -> Result<Option<Duration>, ProbeError> {
        let backlog = facts.to_replay.and_then(|lag| lag.bytes).unwrap_or_default();
        let replayed = facts.offset.unwrap_or_default().saturating_sub(backlog);
        let time = lock(&self.replay).record(Instant::now(), replayed, backlog);
        if time.is_some() && optional_value(client, standby::IS_REPLAY_IDLE_QUERY).await?.as_deref() != Some("f") {
            lock(&self.replay).reset();
            return Ok(None);
        }
        Ok(time)
    }

    async fn name_of(&self, client: &Client, receiver: &str) -> Result<Option<String>, ProbeError> {
        let cached = lock(&self.name).clone();
        if let Some((_, name)) = cached.filter(|(known, _)| known == receiver) {
            return Ok(Some(name));
        }
        let name = optional_value(client, standby::NAME_QUERY).await?;
        *lock(&self.name) = name.clone().map(|name| (receiver.to_owned(), name));
        Ok(name)
    }
}

fn column<'a>(row: &'a SimpleQueryRow, name: &str) -> Option<&'a str> {
    row.try_get(name).ok().flatten()
}

/// Aurora has no WAL positions: a reader fails with 0A000, a writer with 55000.
fn lacks_positions(error: &tokio_postgres::Error) -> bool {
    let codes = [SqlState::FEATURE_NOT_SUPPORTED, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE];
    error.code().is_some_and(|code| codes.contains(code))
}

/// Selects the RPO lag of the secondary cluster that is furthest behind, plus the age of that measurement, in
/// milliseconds. The primary's row has -1. The result is null if there is no secondary, or if one has no measurement.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora_global_db_status.html>
const AURORA_LAG_QUERY: &str = "
SELECT CASE WHEN count(*) FILTER (WHERE lag IS NULL) <= 1 THEN ceil(max(lag))::bigint END
FROM (SELECT CASE WHEN rpo_lag_in_msec >= 0 AND last_lag_calculation_time IS NOT NULL THEN rpo_lag_in_msec
        + greatest(0, extract(epoch FROM clock_timestamp() - last_lag_calculation_time) * 1000) END AS lag
      FROM aurora_global_db_status()) AS clusters";

async fn read_aurora(client: &Client) -> Result<ProbeFacts, ProbeError> {
    let row = first_row(client, ROLE_QUERY).await.map_err(|error| classify_error(&error, Phase::Query))?;
    let mut facts = parse_role(row.as_ref().and_then(|row| row.get(0)))?;
    if facts.role == Some(Role::Replica) {
        // Outside a global database, or without the permission, the lag stays unknown.
        let row = first_row(client, AURORA_LAG_QUERY).await.ok().flatten();
        let milliseconds = row.and_then(|row| row.get(0)?.parse().ok());
        facts.lag = milliseconds.map(|count| Lag { time: Duration::from_millis(count), bytes: None });
    }
    Ok(facts)
}

fn explain(error: &tokio_postgres::Error) -> ProbeError {
    match error.as_db_error().filter(|error| *error.code() == SqlState::INSUFFICIENT_PRIVILEGE) {
        Some(denial) => {
            let text = format!("{}; grant pg_monitor to failoverd's role", denial.message());
            ProbeError::local(CauseKind::AuthenticationFailed, text)
        }
        None => classify_error(error, Phase::Query),
    }
}
