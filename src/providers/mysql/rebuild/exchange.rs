//! Bounds the requests of a copy, and opens the connections that read its rows.

use std::io;
use std::time::Duration;

use mysql_async::Conn;
use mysql_async::prelude::Queryable;

use crate::mysql::client::error::ClientError;
use crate::mysql::client::{Session, setup};

/// The step's own timeout usually comes first.
pub(super) const MAX_RUN_TIME: Duration = Duration::from_hours(7 * 24);
/// There are no keepalives for the programs of a copy, and the system's take two hours to find a broken line.
pub(super) const MAX_SILENCE: Duration = Duration::from_mins(5);

/// Fails if `transfer` does not end within five minutes.
pub(super) async fn unless_silent<T>(transfer: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let silent = |_| io::Error::new(io::ErrorKind::TimedOut, "no data has moved for five minutes");
    tokio::time::timeout(MAX_SILENCE, transfer).await.map_err(silent)?
}

pub(super) async fn answer<T>(request: impl Future<Output = mysql_async::Result<T>>) -> io::Result<T> {
    unless_silent(async { request.await.map_err(|error| io::Error::other(ClientError::from(error))) }).await
}

/// Opens a new connection to the server of `session`.
pub(super) async fn connect_reader(session: &Session) -> io::Result<Conn> {
    let mut reader = answer(session.connect_for_large_rows()).await?;
    answer(reader.query_drop(setup::reader())).await?;
    Ok(reader)
}
