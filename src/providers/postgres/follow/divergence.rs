//! Detects a standby that can never follow its source because it has WAL of its own.
//!
//! `pg_rewind` distinguishes timelines only by number, and does nothing for two servers that were promoted separately
//! to the same number. Such a server needs a new copy.

use std::time::Instant;

use super::primary::PrimaryState;
use crate::postgres::PostgresFollow;
use crate::postgres::client::{Session, connect};
use crate::postgres::replication::timeline;
use crate::sdk::clients::Failure;

/// Selects the replayed and received positions, and whether replay is waiting to retry an unreadable record.
const PROGRESS_QUERY: &str = "SELECT (pg_last_wal_replay_lsn() - '0/0'::pg_lsn)::text, \
    (coalesce(pg_last_wal_receive_lsn(), '0/0') - '0/0'::pg_lsn)::text, \
    EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'RecoveryRetrieveRetryInterval')::text";

/// Returns the reason why the running standby cannot follow the source, if one is detectable.
pub(super) async fn detect_divergence(params: &PostgresFollow, deadline: Instant) -> Result<Option<String>, Failure> {
    let standby = connect(&params.url, params.ca_file.as_deref(), deadline).await?;
    let row: Vec<String> = standby.query_row(PROGRESS_QUERY, deadline).await?.into_iter().flatten().collect();
    let [replayed, received, is_retrying] = row.as_slice() else { return Ok(None) };
    let (Ok(replayed), Ok(received)) = (replayed.parse::<u64>(), received.parse::<u64>()) else { return Ok(None) };
    // Read after the standby, so that a standby that follows cannot be ahead.
    let primary = PrimaryState::fetch(params, deadline).await?;
    let source = connect(&params.source, params.ca_file.as_deref(), deadline).await?;

    if standby.system_identifier(deadline).await? != source.system_identifier(deadline).await? {
        return Err(Failure::refused("another cluster: the source and the standby have different system identifiers"));
    }
    if replayed > primary.position {
        return Ok(Some("it has replayed more than the source has written".to_owned()));
    }
    if is_retrying == "true" && timeline::is_shortfall(received, replayed) {
        return Ok(Some("it cannot replay the log that it receives from the source".to_owned()));
    }
    let standby_timeline =
        u32::from_str_radix(&standby.query_value(timeline::CONTROL_FILE_TIMELINE_QUERY, deadline).await?, 16).ok();
    let Some(standby_timeline) =
        standby_timeline.filter(|standby_timeline| standby_timeline.to_string() == primary.timeline)
    else {
        return Ok(None);
    };
    let (standby_fork, source_fork) = (
        fork_offset(&standby, standby_timeline, deadline).await?,
        fork_offset(&source, standby_timeline, deadline).await?,
    );
    let are_twins =
        standby_fork.zip(source_fork).is_some_and(|(standby_fork, source_fork)| standby_fork != source_fork);
    Ok(are_twins.then(|| format!("it and the source each have a timeline {standby_timeline} of their own")))
}

async fn fork_offset(server: &Session, number: u32, deadline: Instant) -> Result<Option<u64>, Failure> {
    if server.query_value(timeline::CAN_READ_HISTORY_QUERY, deadline).await? != "true" {
        return Ok(None);
    }
    let history = server.query_value(&timeline::history_query(number), deadline).await?;
    Ok(timeline::parse_fork(number, &history).map(|fork| fork.offset))
}
