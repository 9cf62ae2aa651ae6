//! The path of a restore: the dump goes into a new database, which is then swapped in, or copied from.

use std::collections::BTreeMap;

use super::loader::Loader;
use super::progress::{count_tables, mark_result, result_statement};
use super::properties::{DumpedProperties, fetch_default_rights, fetch_properties};
use super::rows::{Author, Request, Transfer};
use super::settings::RowMode;
use super::side::{MAINTENANCE_DATABASE, SideDatabase, kept_name};
use super::standby_readers::{STANDBYS_QUERY, end_readers};
use super::tools::{Tools, replaced_path};
use crate::postgres::client::dump::DumpFormat;
use crate::sdk::clients::FailureKind;
use crate::sdk::traits::{ActionError, ActionResult};

/// What becomes of the database that a copy replaces.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Replaced {
    /// It holds data, and stays under another name.
    Kept,
    /// It holds data that is not wanted.
    Discarded,
    /// It is empty, and is dropped.
    Empty,
    /// It is empty, and returns when the step is undone.
    SetAside,
}

/// Creates the database that can take the place of the live one, with the rights and settings of that. Returns a note
/// if the server lacks the dump's locale.
pub(super) async fn create_successor(
    loader: &Loader<'_>,
    side: &SideDatabase,
    locale: Option<&str>,
) -> ActionResult<Option<String>> {
    let (Tools { context, deadline, .. }, live) = (&loader.tools, loader.connect().await?);
    let mut note = None;
    if let Err(error) = side.create(context, &live, locale, *deadline).await {
        let Some(locale) = locale.filter(|_| is_refusal(&error)) else { return Err(error) };
        side.create(context, &live, None, *deadline).await?;
        note = Some(format!("its locale is NOT the original's ({locale}): {error}"));
    }
    let mut statements = fetch_properties(&live, &side.name, *deadline).await?;
    if loader.params.no_owner {
        statements.extend(fetch_default_rights(&live, *deadline).await?);
    }
    // A pooler or `pg_hba.conf` may not know the new name.
    let copy = live.open_database(&side.name, *deadline).await?;
    let permit = context.acquire_permit()?;
    copy.execute(permit, &statements.join(";\n"), *deadline).await?;
    Ok(note)
}

/// True if the server has answered no, and would do so again.
pub(super) fn is_refusal(error: &ActionError) -> bool {
    let kind = match error {
        ActionError::NotSent(failure) => failure.kind,
        ActionError::Write(failure) => failure.0.kind,
        ActionError::Fenced(_) | ActionError::Denied(_) => return false,
    };
    !matches!(kind, FailureKind::Again | FailureKind::Unknown)
}

/// Restores all of the dump into `side`, swaps that in, and records it. Returns the summary, which begins with `notes`.
pub(super) async fn replace_database(
    loader: &Loader<'_>,
    side: &SideDatabase,
    properties: &DumpedProperties,
    mut replaced: Replaced,
    mut notes: Vec<String>,
) -> ActionResult<String> {
    let (Tools { context, deadline, .. }, into_side) = (&loader.tools, loader.in_database(&side.name));
    match loader.archive.form {
        DumpFormat::Plain => into_side.psql("SELECT").await?,
        DumpFormat::Custom => into_side.pg_restore(loader.params.jobs, &[]).await?,
    }
    let copy = loader.connect().await?.open_database(&side.name, *deadline).await?;
    // Clients would otherwise meet tables without statistics.
    copy.query("SET statement_timeout = 0; ANALYZE", *deadline).await?;
    let set_aside = SideDatabase::emptied_by(&copy, *deadline).await?;
    drop(copy);

    let live = loader.connect().await?;
    notes.extend(properties.apply(&loader.tools, &live, &side.name).await?);
    // An application may have started on the empty database meanwhile.
    if replaced == Replaced::Empty && count_tables(context, &live).await? > 0 {
        replaced = Replaced::Kept;
    }
    let kept = kept_name(&live.query_value("SELECT current_database()", *deadline).await?);
    let (keep_as, fate) = match replaced {
        Replaced::Kept => (Some(&kept), format!("; what it replaced is kept as the database {kept}")),
        Replaced::Discarded => (None, "; what it replaced is discarded".to_owned()),
        Replaced::Empty => (None, String::new()),
        Replaced::SetAside => (Some(&set_aside.name), String::new()),
    };
    let summary = notes.join("; ") + &fate;
    // The drop of a database ends its sessions on standbys too.
    let mut standbys = live.query_column(STANDBYS_QUERY, *deadline).await?;
    standbys.retain(|_| replaced == Replaced::Kept);
    let warning = if standbys.is_empty() { "" } else { "; sessions on standbys may go on reading that, so end them" };
    let record = result_statement(context, &live, Ok(&format!("{summary}{warning}"))).await?;
    let server = live.open_database(MAINTENANCE_DATABASE, *deadline).await?;
    side.swap(context, live, keep_as.map(String::as_str), &record).await?;

    if standbys.is_empty() || !end_readers(context, &server, &standbys, &kept).await {
        return Ok(summary + warning);
    }
    let summary = format!("{summary}; its sessions on standbys are ended");
    mark_result(context, &loader.connect().await?, Ok(&summary)).await?;
    Ok(summary)
}

/// Restores all definitions into `side`, with the rows of the named tables only, and copies these rows.
pub(super) async fn replace_tables(loader: &Loader<'_>, side: &SideDatabase, source: String) -> ActionResult<String> {
    let (&Loader { params, archive, clients, .. }, into_side) = (loader, loader.in_database(&side.name));
    let Tools { context, deadline, .. } = loader.tools;
    side.create(context, &loader.connect().await?, None, deadline).await?;
    into_side.pg_restore(Some(1), &["--schema-only", "--no-subscriptions", "--no-publications"]).await?;
    let request = Request {
        author: Author::Plan,
        source,
        tables: &params.tables,
        condition: None,
        mode: if params.clean { RowMode::Replace } else { RowMode::Missing },
        save_to: (!params.discard).then(|| replaced_path(context, clients, "sql")).transpose()?,
    };
    let live = loader.connect().await?;
    let copy = live.open_database(&side.name, deadline).await?;
    let transfer = Transfer::prepare(&into_side.tools, &copy, &live, request).await?;
    transfer.prepare_for_loading(context, &copy, deadline).await?;
    drop((live, copy));

    // `pg_restore` takes every named table from every named schema, so it runs once for each schema.
    let mut by_schema: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (kind, schema, name) in transfer.data_entries() {
        if !archive.contents.has(&format!("{kind} {schema} {name} ")) && kind == "TABLE DATA" {
            return Err(ActionError::refused(format!("the dump was taken without the rows of {schema}.{name}")));
        }
        by_schema.entry(schema).or_insert_with(|| vec!["--data-only", "--schema", schema]).extend(["--table", name]);
    }
    for options in by_schema.values() {
        into_side.pg_restore(params.jobs, options).await?;
    }
    if transfer.may_have_large_objects() && archive.contents.has("BLOB") {
        into_side.pg_restore_list(&archive.contents.large_objects(), Some(1), &["--data-only"]).await?;
    }
    let live = loader.connect().await?;
    transfer.run(context, live.open_database(&side.name, deadline).await?, live, deadline).await
}
