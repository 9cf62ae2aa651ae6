//! Writes the stranded transactions of a server as text, from its binary log, before a rebuild erases that.

use std::fmt::Write as _;
use std::io;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::time::Duration;

use futures::{FutureExt, TryStreamExt};
use mysql_async::binlog::events::{Event, EventData};
use mysql_async::binlog::row::BinlogRow;
use mysql_async::{BinlogStream, Value};

use super::pair::Pair;
use crate::mysql::client::error::ClientError;
use crate::mysql::server::log_events::{self, Start, parse_transaction};
use crate::sdk::failure::Failure;
use crate::sdk::host::saved_file;
use crate::sdk::traits::{ActionContext, ActionResult};

/// The listing ends at this size. The saved copy of the server has all of its data.
const MAX_BYTES: usize = 32 << 20;
const TIMEOUT: Duration = Duration::from_mins(2);

/// Saves the listing, and returns a sentence about it.
pub(super) async fn save(context: &ActionContext, pair: &Pair, path: &Path) -> ActionResult<String> {
    // The driver panics at an event that is shorter than its header says.
    let reading = AssertUnwindSafe(Box::pin(read(pair))).catch_unwind();
    let Ok(Ok(result)) = tokio::time::timeout(TIMEOUT.min(context.remaining() / 4), reading).await else {
        return Err(Failure::refused("the binary log could not be read to its end").into());
    };
    let (text, count) = result?;
    if count == 0 {
        return Err(Failure::refused("they were not found in the binary log").into());
    }
    let permit = context.acquire_permit()?;
    saved_file::save(permit, path, text.as_bytes(), text.len() as u64).await?;
    let is_whole = text.len() < MAX_BYTES && count >= pair.own.errant(&pair.primary).count();
    Ok(format!("{} are listed in {}", if is_whole { "They" } else { "Some of them" }, path.display()))
}

/// Returns the text, and the number of transactions in it.
async fn read(pair: &Pair) -> Result<(String, u64), ClientError> {
    let shared = pair.own.executed.shared_with(&pair.primary.executed);
    let mut events = log_events::open(&pair.server, Start::After(&shared)).await?;
    let (mut text, mut count, mut is_stranded) = (String::new(), 0, false);
    while text.len() < MAX_BYTES
        && let Some(event) = events.try_next().await?
    {
        if let Some(transaction) = parse_transaction(&event) {
            is_stranded = !transaction.gtid.is_within(&pair.primary.executed);
            if is_stranded {
                count += 1;
                let time = jiff::Timestamp::from_second(transaction.committed_at.cast_signed()).unwrap_or_default();
                let _ = writeln!(text, "\n-- Transaction {count}, at {time}");
            }
        } else if is_stranded && let Err(error) = describe(&event, &events, &mut text) {
            let _ = writeln!(text, "-- An event cannot be shown: {error}");
        }
    }
    Ok((text, count))
}

/// Adds a statement, or each row before (`-`) and after (`+`) its change.
fn describe(event: &Event, events: &BinlogStream, text: &mut String) -> io::Result<()> {
    match event.read_data()? {
        Some(EventData::QueryEvent(query)) if query.query() != "BEGIN" => {
            if !query.schema().is_empty() {
                let _ = writeln!(text, "-- In {}", query.schema());
            }
            let _ = writeln!(text, "{};", query.query());
        }
        Some(EventData::RowsEvent(rows)) => {
            let table = events.get_tme(rows.table_id()).ok_or(io::ErrorKind::NotFound)?;
            for change in rows.rows(table) {
                let (before, after) = change?;
                for (sign, row) in [('-', before), ('+', after)] {
                    let Some(row) = row else { continue };
                    let _ =
                        writeln!(text, "{sign} {}.{} ({})", table.database_name(), table.table_name(), values(&row));
                }
            }
        }
        _ => {}
    }
    Ok(())
}

fn values(row: &BinlogRow) -> String {
    let literal = |index| Some(Value::try_from(row.as_ref(index)?.clone()).ok()?.as_sql(false));
    (0..row.len()).map(|index| literal(index).unwrap_or_else(|| "?".to_owned())).collect::<Vec<_>>().join(", ")
}
