//! Tests a fence by SQL as a client that asks for `READ WRITE` would.

use std::time::Instant;

use crate::postgres::client::Session;
use crate::sdk::action::phases::READ_TIMEOUT;
use crate::sdk::failure::Failure;

/// A session that the fence does not end, so that it can log in beforehand.
pub(super) struct TestClient {
    session: Session,
    pid: u64,
}

impl TestClient {
    pub(super) async fn new(session: Session, deadline: Instant) -> Result<Self, Failure> {
        let sql = "SELECT pg_backend_pid(), set_config('application_name', 'failoverd fence test', false)";
        Ok(Self { pid: session.query_count(sql, deadline).await?, session })
    }

    pub(super) fn is_open(&self) -> bool {
        self.session.is_open()
    }

    /// True if its commit gets no acknowledgement. That commit leaves nothing in any schema.
    pub(super) async fn commit_is_held(self, primary: &Session, deadline: Instant) -> Result<bool, Failure> {
        let Self { session, pid } = self;
        let write = "BEGIN READ WRITE; SET LOCAL synchronous_commit = on; \
                     SELECT pg_logical_emit_message(true, 'failoverd', 'fence'); COMMIT";
        let waiting =
            format!("SELECT pg_sleep(0.01); SELECT FROM pg_stat_activity WHERE pid = {pid} AND wait_event = 'SyncRep'");
        let watch = async {
            while primary.query(&waiting, deadline).await?.returned == 0 {}
            Ok(true)
        };
        let is_held = tokio::select! {
            acknowledged = session.query(write, deadline) => acknowledged.map(|_| false),
            is_held = watch => is_held,
        };
        // The request needs a connection of its own, for which clients must not wait.
        tokio::spawn(async move { session.cancel(READ_TIMEOUT).await });
        is_held
    }
}
