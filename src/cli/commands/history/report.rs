//! `failoverd report`: generates an incident report for operators to read, complete and file.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::api::ClientError;
use crate::cli::context::{Context, DEFAULT_ROW_LIMIT, state_file};
use crate::cli::exit::{Exit, Failure, not_found, print_verbatim};
use crate::cli::options::Global;
use crate::report::page;
use crate::store;
use kernel::model::{EventName, IncidentId, JournalRecord};
use kernel::report::event::EventContext;
use kernel::report::event_summary::event_summary;
use kernel::report::incident::{ChainLink, Report};
use kernel::report::incident_context::IncidentContext;
use kernel::report::view::{EventView, Page};

/// `failoverd report`.
#[derive(Clone, Debug, Args)]
pub struct ReportArgs {
    /// Incident or regional event to report on, or a service for its newest incident
    pub incident: String,
    /// Report on all services of its regional event, with a section for each
    #[arg(long)]
    pub event: bool,
    /// Print an HTML page that needs no other files
    #[arg(long, conflicts_with = "markdown")]
    pub html: bool,
    /// Print Markdown (the default)
    #[arg(long)]
    pub markdown: bool,
    /// Write the report to this file
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Read the journal from a state file; the daemon need not run [default file: that of the configuration]
    #[arg(long, value_name = "FILE", require_equals = true)]
    pub state: Option<Option<PathBuf>>,
}

impl From<page::TemplateError> for Failure {
    fn from(error: page::TemplateError) -> Self {
        Self::new(Exit::Failed, "internal", error.to_string())
    }
}

/// Runs `failoverd report INCIDENT`.
///
/// # Errors
/// Returns a [`Failure`] if the daemon is unreachable, the incident does not exist, the journal has been altered, or
/// the file cannot be written.
pub(crate) async fn report(global: &Global, args: &ReportArgs) -> Result<(), Failure> {
    if args.event || EventName::parse(&args.incident).is_some() {
        return report_event(global, args).await;
    }
    let report = match &args.state {
        Some(path) => report_from_state(global, path.as_deref(), &args.incident)?,
        None => report_from_daemon(global, &args.incident).await?,
    };
    let text = if args.html {
        page::html(&report)?
    } else if global.json {
        to_json(&report)?
    } else {
        page::markdown(&report)?
    };
    write_output(args, &text)
}

fn write_output(args: &ReportArgs, text: &str) -> Result<(), Failure> {
    match &args.out {
        None => print_verbatim(text),
        Some(path) => std::fs::write(path, text).map_err(|error| {
            Failure::new(Exit::Failed, "output", format!("{}: the report cannot be written: {error}", path.display()))
        }),
    }
}

/// Reports on a regional event: a summary of each service, followed by each incident's report.
async fn report_event(global: &Global, args: &ReportArgs) -> Result<(), Failure> {
    // For the name of an event this is its first incident, and otherwise the given one.
    let incident = EventName::from(args.incident.as_str()).first_incident();
    let (event, mut reports) = match &args.state {
        Some(path) => event_from_state(global, path.as_deref(), &incident)?,
        None => event_from_daemon(global, &incident).await?,
    };
    reports.reverse();
    let text = if args.html {
        page::event_html(&event, &reports)?
    } else if global.json {
        to_json(&reports)?
    } else {
        crate::report::event::markdown(&event, &reports)
    };
    write_output(args, &text)
}

fn to_json(value: &impl serde::Serialize) -> Result<String, Failure> {
    let failed = |error| Failure::new(Exit::Failed, "output", format!("cannot write JSON: {error}"));
    Ok(serde_json::to_string_pretty(value).map_err(failed)? + "\n")
}

/// Returns an incident's event with its reports, newest first.
async fn event_from_daemon(global: &Global, incident: &IncidentId) -> Result<(EventView, Vec<Report>), Failure> {
    let client = Context::new(global)?.client;
    let event = client.regional_event(&client.incident(incident).await?.event_name()).await?;
    let reports = client.event_reports(&event.id).await?;
    Ok((event, reports))
}

fn event_from_state(
    global: &Global,
    path: Option<&Path>,
    incident: &IncidentId,
) -> Result<(EventView, Vec<Report>), Failure> {
    let path = state_file(global, path)?;
    let ledger = store::read_ledger(&path)?;
    let missing = || not_found("incident", incident.as_str(), std::iter::empty());
    let name = EventName::of(ledger.incidents.get(incident).ok_or_else(missing)?.event_id());
    let event = event_summary(&ledger, &name).ok_or_else(missing)?;
    let context = EventContext::from_ledger(&ledger, incident, &Page::default()).ok_or_else(missing)?;
    let records = store::read_span(&path, context.records().ok_or_else(missing)?, |entry| context.needs(entry))?;
    Ok((event, context.build_reports(to_linked(records))))
}

async fn report_from_daemon(global: &Global, incident: &str) -> Result<Report, Failure> {
    let client = Context::new(global)?.client;
    let response = client.report(&incident.into()).await;
    response.map_err(|error| match error {
        ClientError::NotRunning { .. } => {
            let mut failure = Failure::from(error);
            failure.message.push_str("\n  From its state?   failoverd report INCIDENT --state");
            failure
        }
        error => error.into(),
    })
}

fn report_from_state(global: &Global, path: Option<&Path>, incident: &str) -> Result<Report, Failure> {
    let path = state_file(global, path)?;
    let ledger = store::read_ledger(&path)?;
    let id = IncidentId::from(incident);
    let Some(summary) = IncidentContext::from_ledger(&ledger, &id) else {
        let newest: Vec<_> =
            ledger.incidents.newest(None).take(DEFAULT_ROW_LIMIT).map(|summary| summary.id.clone()).collect();
        return Err(not_found("incident", incident, newest.iter().map(|id| id.as_str())));
    };
    let records = store::read_span(&path, summary.records(), |entry| summary.needs(entry))?;
    let missing = || not_found("incident", incident, std::iter::empty());
    Report::from_context(&summary, &to_linked(records)).ok_or_else(missing)
}

fn to_linked(records: Vec<(JournalRecord, String)>) -> Vec<ChainLink> {
    records.into_iter().map(|(record, checksum)| ChainLink::new(record, checksum)).collect()
}

/// Reads the journal of a state file, with its checksums.
///
/// # Errors
/// Returns a [`Failure`] if the journal is unreadable or has been altered.
pub(crate) fn read_links(path: &Path) -> Result<Vec<ChainLink>, Failure> {
    Ok(to_linked(store::read_chain(path)?))
}
