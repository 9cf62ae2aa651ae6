//! Keeps a daemon's mark in `application_name`, which every role can read in `pg_stat_activity`.

use std::time::Instant;

use futures::future::BoxFuture;

use crate::postgres::client::conninfo::{Address, ServerEndpoint};
use crate::postgres::client::{Session, connect};
use crate::postgres::probe_settings::PostgresProbe;
use crate::sdk::failure::Failure;
use crate::sdk::prober::marks::{MARK_PREFIX, Mark, MarkSession, MarkTarget};
use crate::sdk::prober::read_secret;

impl MarkTarget for PostgresProbe {
    fn endpoint(&self) -> BoxFuture<'_, Option<String>> {
        Box::pin(async {
            let url = read_secret(&self.url).await.ok()?;
            Some(match Address::parse(&url, self.ca_file.as_deref()).ok()?.place {
                ServerEndpoint::Tcp { address, port, .. } => format!("{address}:{port}"),
                ServerEndpoint::Unix(path) => path.display().to_string(),
            })
        })
    }

    fn connect(&self, deadline: Instant) -> BoxFuture<'_, Result<Box<dyn MarkSession>, Failure>> {
        Box::pin(async move {
            let session = connect(&self.url, self.ca_file.as_deref(), deadline).await?;
            Ok(Box::new(session) as Box<dyn MarkSession>)
        })
    }
}

impl MarkSession for Session {
    fn exchange<'a>(&'a mut self, own: &'a Mark, deadline: Instant) -> BoxFuture<'a, Result<Vec<Mark>, Failure>> {
        Box::pin(async move {
            // Each `SET` with a new value would take an entry of its own in `pg_stat_statements`.
            let sql = format!(
                "SELECT array_to_string(ARRAY(SELECT application_name FROM pg_stat_get_activity(NULL) \
                 WHERE application_name LIKE '{MARK_PREFIX}%' LIMIT 1000), ' '), \
                 set_config('application_name', '{own}', false)"
            );
            Ok(self.query_value(&sql, deadline).await?.split(' ').filter_map(Mark::parse).collect())
        })
    }
}
