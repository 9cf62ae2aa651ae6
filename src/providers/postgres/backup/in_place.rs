//! Restores a dump into its destination itself, where no copy can take that one's place.

use std::path::PathBuf;
use std::time::Instant;

use super::loader::Loader;
use super::progress::{USER_RELATIONS, marker_key};
use super::restore_marker::RestoreMarker;
use super::tools::{PendingFile, replaced_path};
use crate::postgres::client::Session;
use crate::postgres::client::dump::DumpFormat;
use crate::sdk::clients::Failure;
use crate::sdk::traits::{ActionContext, ActionResult};

/// Selects the keys and indexes that partitions inherit, deepest first, as a dump lists them.
const PARTITION_INDEXES_QUERY: &str = "
    SELECT coalesce('CONSTRAINT ' || nspname || ' ' || t.relname || ' ' || conname, 'INDEX ' || nspname || ' ' || i.relname)
    FROM pg_class i JOIN pg_namespace n ON n.oid = i.relnamespace
        LEFT JOIN pg_constraint ON conindid = i.oid AND contype <> 'f' LEFT JOIN pg_class t ON t.oid = conrelid
    WHERE i.relispartition AND i.relkind IN ('i', 'I')
    ORDER BY (SELECT count(*) FROM pg_partition_ancestors(i.oid)) DESC";

/// Fills a database that holds nothing of the dump.
pub(super) async fn fill(loader: &Loader<'_>) -> ActionResult<()> {
    let context = loader.tools.context;
    match loader.archive.form {
        // Its objects cannot be dropped for another attempt, so the marker is finished in its transaction.
        DumpFormat::Plain => loader.psql(&RestoreMarker::finish_statement(&marker_key(context), context.epoch.0)).await,
        DumpFormat::Custom => loader.pg_restore(loader.params.jobs, &[]).await,
    }
}

/// Drops what the dump holds, and restores it. `pg_restore` drops in the reverse order of its list, and fails at the
/// key of a partition unless that of its table has gone before.
pub(super) async fn replace(loader: &Loader<'_>, jobs: Option<u32>) -> ActionResult<()> {
    let inherited = loader.connect().await?.query_column(PARTITION_INDEXES_QUERY, loader.tools.deadline).await?;
    let options = ["--clean", "--if-exists"];
    if inherited.is_empty() {
        return loader.pg_restore(jobs, &options).await;
    }
    loader.pg_restore_list(&loader.archive.contents.with_indexes_first(&inherited), jobs, &options).await
}

/// Dumps the live database beside the daemon's state.
pub(super) async fn save_live(loader: &Loader<'_>) -> ActionResult<PathBuf> {
    let tools = &loader.tools;
    let (file, _) = PendingFile::create(replaced_path(tools.context, loader.clients, "dump")?, tools.deadline).await?;
    let explain = |failure: Failure| Failure {
        reason: format!("the live database cannot be saved, which `discard = true` would skip: {}", failure.reason),
        ..failure
    };
    tools.dump_to(&file).await.map_err(|error| error.map_failure(explain))?;
    Ok(file.finish(tools.deadline).await?)
}

/// Drops the tables and large objects. The next restore replaces the definitions that stay.
pub(super) async fn delete_data(context: &ActionContext, session: &Session, deadline: Instant) -> ActionResult<()> {
    let tables = format!("SELECT c.oid::regclass::text FROM {USER_RELATIONS} WHERE relkind IN ('r', 'p')");
    let tables = session.query_column(&tables, deadline).await?.join(", ");
    let sql = format!("DROP TABLE IF EXISTS {tables} CASCADE; SELECT lo_unlink(oid) FROM pg_largeobject_metadata");
    let permit = context.acquire_permit()?;
    session.execute(permit, &sql, deadline).await?;
    Ok(())
}
