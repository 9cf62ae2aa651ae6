//! Gives our sessions the settings on which our statements depend, whatever the owner has set for clients (S21).
//!
//! The time zone is not among them: our statements exchange times as numbers, or with their offset.

use std::future::{Ready, ready};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{self, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf};
use tokio_postgres::Client;
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

/// Each setting with the expression of its value. One that a server's version lacks is left out.
const SETTINGS: [(&str, &str); 13] = [
    // A standby refuses every query of a serializable transaction, and a poll must see what has changed.
    ("default_transaction_isolation", "'read committed'"),
    // Unless it is listed, `pg_catalog` comes first, so that no function of the owner's takes the place of a built-in
    // one. The owner's schemas stay, for the names of tables in a plan.
    (
        "search_path",
        "pg_catalog.regexp_replace(pg_catalog.current_setting('search_path'), ', *\"?pg_catalog\"? *(,|$)', E'\\\\1', 'i')",
    ),
    // Each call has a deadline of its own, and a checkpoint or a promotion must not be cancelled earlier.
    ("statement_timeout", "'0'"),
    ("lock_timeout", "'0'"),
    ("transaction_timeout", "'0'"),
    ("idle_in_transaction_session_timeout", "'0'"),
    ("idle_session_timeout", "'0'"),
    // Some of our queries may be denied, and the proof of a fence is an error.
    ("exit_on_error", "'off'"),
    // How our statements are read, and their results written.
    ("standard_conforming_strings", "'on'"),
    ("array_nulls", "'on'"),
    ("quote_all_identifiers", "'off'"),
    ("extra_float_digits", "'1'"),
    ("bytea_output", "'hex'"),
];

/// Sends the settings ahead of the session's first query, without a round trip of their own.
///
/// Behind a pooler nothing is set: the next client of the server's connection would inherit it. A pooler announces a
/// process ID of its own at the login, by which the statement recognizes it.
/// <https://www.pgbouncer.org/features.html>
pub(crate) async fn apply(client: &Client) {
    let Some(process) = announced_process(client).await else { return };
    let values = SETTINGS.map(|(name, value)| format!("('{name}', {value})")).join(", ");
    let sql = format!(
        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; \
         SELECT pg_catalog.set_config(name, value, false) FROM (VALUES {values}) AS failoverd (name, value) \
         WHERE pg_catalog.pg_backend_pid() = {process} AND pg_catalog.current_setting(name, true) <> value"
    );
    // If this fails, so does the query that depends on it, with an error of its own.
    drop(client.simple_query_raw(&sql).await);
}

/// Returns a statement after which the rest of its transaction sees the settings of the owner's clients.
pub(super) fn as_client() -> String {
    let names = SETTINGS.map(|(name, _)| format!("'{name}'")).join(", ");
    format!(
        "SELECT count(set_config(name, NULL, true)) FROM pg_settings WHERE source = 'session' AND name IN ({names})"
    )
}

/// Returns the process ID that the server has announced. The client library reveals it only in a request to cancel a
/// query, so that is written to memory: a length, a code, the ID and a key, of four bytes each.
/// <https://www.postgresql.org/docs/current/protocol-message-formats.html#PROTOCOL-MESSAGE-FORMATS-CANCELREQUEST>
async fn announced_process(client: &Client) -> Option<i32> {
    let (stream, mut memory) = io::duplex(64);
    // The answer to a request for TLS, which may come first.
    memory.write_all(b"S").await.ok()?;
    client.cancel_token().cancel_query_raw(stream, InMemory(())).await.ok()?;
    let mut written = Vec::new();
    memory.read_to_end(&mut written).await.ok()?;
    Some(i32::from_be_bytes(*written.last_chunk::<8>()?.first_chunk()?))
}

/// Takes the place of TLS for that request.
struct InMemory<T>(T);

impl TlsConnect<DuplexStream> for InMemory<()> {
    type Stream = InMemory<DuplexStream>;
    type Error = !;
    type Future = Ready<Result<Self::Stream, !>>;

    fn connect(self, stream: DuplexStream) -> Self::Future {
        ready(Ok(InMemory(stream)))
    }
}

impl TlsStream for InMemory<DuplexStream> {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

impl AsyncRead for InMemory<DuplexStream> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for InMemory<DuplexStream> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
