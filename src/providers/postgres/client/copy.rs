//! Streams rows with `COPY`, in constant memory.
//! <https://www.postgresql.org/docs/current/sql-copy.html>

use std::pin::pin;
use std::time::Instant;

use futures::{SinkExt, TryStreamExt};
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::{Session, classify};
use crate::sdk::failure::Failure;

impl Session {
    /// Copies the rows of a query into a temporary table of another session, and returns their number.
    pub(crate) async fn copy_to_table(
        &self,
        query: &str,
        other: &Self,
        table: &str,
        deadline: Instant,
    ) -> Result<u64, Failure> {
        let copy = async {
            let mut rows = pin!(self.client.copy_out(&format!("COPY ({query}) TO STDOUT")).await?);
            let mut sink = pin!(other.client.copy_in(&format!("COPY {table} FROM STDIN")).await?);
            sink.send_all(&mut rows).await?;
            sink.finish().await
        };
        tokio::time::timeout_at(deadline.into(), copy).await.map_err(|_| timed_out())?.map_err(|error| classify(&error))
    }

    /// Writes the rows of a query in the text format.
    pub(crate) async fn copy_to_writer(
        &self,
        query: &str,
        writer: &mut (impl AsyncWrite + Unpin),
        deadline: Instant,
    ) -> Result<(), Failure> {
        let copy = async {
            let rows = self.client.copy_out(&format!("COPY ({query}) TO STDOUT")).await;
            let mut rows = pin!(rows.map_err(|error| classify(&error))?);
            while let Some(row) = rows.try_next().await.map_err(|error| classify(&error))? {
                writer.write_all(&row).await.map_err(|error| Failure::refused(format!("cannot save rows: {error}")))?;
            }
            Ok(())
        };
        tokio::time::timeout_at(deadline.into(), copy).await.map_err(|_| timed_out())?
    }
}

fn timed_out() -> Failure {
    Failure::retryable("postgres: the rows were not copied in time")
}
