//! `failoverd report`: the report on an incident, for people to read, complete and file.

use std::path::Path;

use super::args::{Global, ReportArgs};
use super::check::load_options;
use super::context::{Context, state_path};
use super::exit::{Exit, Failure, print, print_json};
use super::show::{TABLE, unknown};
use crate::control::ClientError;
use crate::outside::markup;
use crate::ports::JournalError;
use crate::reports::page;
use crate::state;
use kernel::model::{IncidentId, Record};
use kernel::report::incident::{Linked, Report};
use kernel::report::known::Known;
use kernel::report::view::IncidentView;

impl From<page::TemplateError> for Failure {
    fn from(error: page::TemplateError) -> Self {
        Self::new(Exit::Failed, "internal", error.to_string())
    }
}

/// `failoverd report INCIDENT`.
///
/// # Errors
/// [`Failure`]: nobody answers, there is no such incident, the journal is not what was written, or the
/// file cannot be written.
pub async fn report(global: &Global, args: &ReportArgs) -> Result<(), Failure> {
    if args.event {
        return event(global, args).await;
    }
    let report = match &args.state {
        Some(path) => of_state(global, path.as_deref(), &args.incident)?,
        None => of_daemon(global, &args.incident).await?,
    };
    let text = if args.html {
        page::html(&report)?
    } else if global.json {
        let failed = |error| Failure::new(Exit::Failed, "output", format!("no JSON: {error}"));
        serde_json::to_string_pretty(&report).map_err(failed)? + "\n"
    } else {
        page::markdown(&report)?
    };
    write(args, &text)
}

fn write(args: &ReportArgs, text: &str) -> Result<(), Failure> {
    match &args.out {
        None => print(text),
        Some(path) => std::fs::write(path, text).map_err(|error| {
            Failure::new(Exit::Failed, "output", format!("{}: the report cannot be written: {error}", path.display()))
        }),
    }
}

/// One report for all that fell together: how each service fared, and then the report of each.
async fn event(global: &Global, args: &ReportArgs) -> Result<(), Failure> {
    let client = Context::new(global)?.client;
    let all = client.incidents().await?;
    let named = all.iter().find(|incident| incident.id.as_str() == args.incident);
    let named =
        named.ok_or_else(|| unknown("incident", &args.incident, all.iter().take(TABLE).map(|one| one.id.as_str())))?;
    let first = named.event.as_ref().unwrap_or(&named.id);
    let mut parts: Vec<&IncidentView> =
        all.iter().filter(|one| one.id == *first || one.event.as_ref() == Some(first)).collect();
    parts.reverse();
    let mut reports = Vec::with_capacity(parts.len());
    for part in &parts {
        reports.push(client.report(&part.id).await?);
    }
    if global.json {
        return print_json(&reports);
    }
    let mut text = format!("# Regional event {first}: {} services\n\n", parts.len());
    text.push_str("| Service | Incident | Severity | Down since | Over | Run |\n|---|---|---|---|---|---|\n");
    for part in &parts {
        let service = part.service.as_ref().map_or_else(|| part.scenario.as_str(), |service| service.as_str());
        let run = part.run.as_ref().map_or("–".to_owned(), ToString::to_string);
        let over = part.closed.map_or("open".to_owned(), |at| at.to_string());
        let cells = [service, part.id.as_str(), &part.severity.0, &part.outage_start.to_string(), &over, &run];
        text.push_str(&format!("| {} |\n", cells.map(markup::markdown).join(" | ")));
    }
    for report in &reports {
        text.push_str(&format!("\n---\n\n{}", page::markdown(report)?));
    }
    write(args, &text)
}

async fn of_daemon(global: &Global, incident: &str) -> Result<Report, Failure> {
    let client = Context::new(global)?.client;
    let asked = client.report(&incident.into()).await;
    asked.map_err(|error| match error {
        ClientError::NotRunning { .. } => {
            let mut failure = Failure::from(error);
            failure.message.push_str("\n  From its state?   failoverd report INCIDENT --state");
            failure
        }
        error => error.into(),
    })
}

fn of_state(global: &Global, path: Option<&Path>, incident: &str) -> Result<Report, Failure> {
    let path = match path {
        Some(path) => path.to_owned(),
        None => state_path(&load_options(global, false))?,
    };
    let ledger = state::read_ledger(&path).map_err(unread)?;
    let id = IncidentId::from(incident);
    let Some(known) = Known::of(&ledger, &id) else {
        let newest: Vec<_> = ledger.incidents.newest(None).take(TABLE).map(|known| known.id.clone()).collect();
        return Err(unknown("incident", incident, newest.iter().map(|id| id.as_str())));
    };
    let records = state::read_part(&path, known.records(), |entry| known.wants(entry)).map_err(unread)?;
    let missing = || unknown("incident", incident, std::iter::empty());
    Report::new(&known, &linked(records)).ok_or_else(missing)
}

fn unread(error: JournalError) -> Failure {
    Failure::new(Exit::Failed, "journal", error.to_string())
}

fn linked(records: Vec<(Record, String)>) -> Vec<Linked> {
    records.into_iter().map(|(record, checksum)| Linked { record, checksum }).collect()
}

/// The journal of a state, with its checksums.
///
/// # Errors
/// [`Failure`] where it is not what was written.
pub fn journal(path: &Path) -> Result<Vec<Linked>, Failure> {
    state::read_linked(path).map(linked).map_err(unread)
}
