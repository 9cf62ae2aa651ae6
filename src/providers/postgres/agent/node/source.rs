//! Reads what a rejoin needs to know about the primary.

use std::collections::BTreeSet;
use std::time::Instant;

use super::peers::Role;
use super::server::LocalServer;
use super::wal::{self, Span};
use crate::postgres::client::connect;
use crate::postgres::configuration::recovery::{Limits, fetch_limits};
use crate::postgres::quote::quote_literal;
use crate::postgres::replication::held::OWN_TIMELINES;
use crate::postgres::replication::timeline::history_query;
use crate::sdk::action::phases::READ_TIMEOUT;
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;

/// The primary to follow.
pub(super) struct Source {
    pub(super) system_identifier: String,
    pub(super) spans: Vec<Span>,
    pub(super) timeline: u32,
    pub(super) position: u64,
    /// See [`OWN_TIMELINES`].
    pub(super) own_timelines: Vec<u32>,
    /// The names of its WAL files.
    pub(super) segments: BTreeSet<String>,
    /// The slot that the local server is set to use, if the primary has it. Left unused, it would retain WAL for ever.
    pub(super) slot: Option<String>,
    pub(super) limits: Limits,
}

impl Source {
    pub(super) async fn fetch(url: &SecretText, server: &LocalServer) -> Result<Self, Failure> {
        let slot = quote_literal(&server.setting("primary_slot_name").await.unwrap_or_default());
        let deadline = Instant::now() + READ_TIMEOUT;
        let session = connect(url, None, deadline).await?;
        if session.is_in_recovery(deadline).await? {
            return Err(Failure::retryable("the server to follow is not a primary"));
        }
        let Role { is_writable, timeline } = Role::fetch(&session, deadline).await?;
        if !is_writable {
            return Err(Failure::retryable("the server to follow is a primary that is fenced"));
        }
        let segments = "SELECT name FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'";
        let slot = format!(
            "SELECT slot_name FROM pg_replication_slots WHERE slot_name = {slot} AND wal_status IS DISTINCT FROM 'lost'"
        );
        let own_timelines =
            session.query_value(&format!("SELECT concat(current_setting('{OWN_TIMELINES}', true))"), deadline).await?;
        Ok(Self {
            limits: fetch_limits(&session, deadline).await?,
            own_timelines: own_timelines.split(' ').filter_map(|number| number.parse().ok()).collect(),
            position: session.query_count("SELECT (pg_current_wal_lsn() - '0/0')::text", deadline).await?,
            slot: session.query(&slot, deadline).await?.first.into_iter().flatten().flatten().next(),
            system_identifier: session.system_identifier(deadline).await?,
            spans: wal::spans(timeline, &session.query_value(&history_query(timeline), deadline).await?),
            timeline,
            segments: session.query_column(segments, deadline).await?.into_iter().collect(),
        })
    }

    /// True if all of its WAL is later than `segment`, a name without the timeline.
    pub(super) fn begins_after(&self, segment: &str) -> bool {
        self.segments.iter().all(|name| name.get(8..) > Some(segment))
    }
}
