//! Runs the queries of a probe.

use std::pin::pin;

use futures::TryStreamExt;
use tokio_postgres::{Client, SimpleQueryMessage, SimpleQueryRow};

use super::errors::{Phase, classify_error};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::distance;

/// Returns a query's first value, or `None` if the server rejects the query, as it does without the permission.
pub(super) async fn optional_value(client: &Client, sql: &str) -> Result<Option<String>, ProbeError> {
    match first_row(client, sql).await {
        Ok(row) => Ok(row.and_then(|row| row.get(0).map(str::to_owned))),
        Err(error) if error.as_db_error().is_some() => Ok(None),
        Err(error) => Err(classify_error(&error, Phase::Query)),
    }
}

/// Runs statements and returns only the first row.
pub(super) async fn first_row(client: &Client, sql: &str) -> Result<Option<SimpleQueryRow>, tokio_postgres::Error> {
    let mut messages = pin!(client.simple_query_raw(sql).await?);
    let mut first = None;
    while let Some(message) = messages.try_next().await? {
        if let (SimpleQueryMessage::Row(row), None) = (message, &first) {
            first = Some(row);
        }
    }
    distance::record_answer();
    Ok(first)
}
