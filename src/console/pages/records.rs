//! The console's other pages: incidents and their reports, readiness, the recovery-time matrix, drills and the
//! backtest.

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::Response;
use minijinja::context;
use minijinja::value::Serde;
use serde::Serialize;

use super::live::frame_context;
use crate::console::auth::Visitor;
use crate::console::live::Tone;
use crate::console::proxy::base_path;
use crate::console::render;
use crate::console::state::Shared;
use crate::report::page::{TemplateError, event_html, html};
use kernel::Refusal;
use kernel::model::time_format::{format_clock, format_span};
use kernel::model::{DrillVerdict, EventName, HumanDuration, Readiness, StepCheck, WallTime};
use kernel::report::matrix::Compliance;
use kernel::report::view::Page;
use kernel::wording::names::{Generated, PlanNames, scenario_title};

const INCIDENTS_PER_PAGE: usize = 50;
const EVENTS_LISTED: usize = 10;
/// Maximum number of plans on the readiness page, and of services with a section in the report on an event.
const MAX_SECTIONS: usize = 100;

#[derive(Serialize)]
struct Table {
    title: String,
    columns: &'static [&'static str],
    rows: Vec<Row>,
}

/// A table row. The link applies to the first cell and the tone to the last.
#[derive(Serialize)]
struct Row {
    link: Option<String>,
    cells: Vec<String>,
    tone: Tone,
}

fn row<const N: usize>(tone: Tone, cells: [String; N]) -> Row {
    Row { link: None, cells: cells.into(), tone }
}

fn table(title: &str, columns: &'static [&'static str], rows: impl Iterator<Item = Row>) -> Table {
    Table { title: title.to_owned(), columns, rows: rows.collect() }
}

fn render_tables(
    visitor: &Visitor,
    path: &str,
    title: &str,
    text: &str,
    tables: &[Table],
    older: Option<String>,
) -> Response {
    let main =
        render::fragment("tables", context! { base => base_path(), title, text, older, tables => Serde(tables) });
    render::page(StatusCode::OK, title, main, frame_context(visitor, path))
}

fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "–".into())
}

fn format_duration(time: Option<HumanDuration>) -> String {
    or_dash(time.map(|time| format_span(time.get())))
}

fn shutting_down() -> Response {
    render::message(StatusCode::SERVICE_UNAVAILABLE, "The daemon is shutting down", "Try again in a moment.")
}

pub(in crate::console) async fn incidents(
    State(console): Shared,
    visitor: Visitor,
    Query(query): Query<Page>,
) -> Response {
    let events = match query.before {
        None => console.parts.handle.regional_events(Page { limit: Some(EVENTS_LISTED), ..Page::default() }).await,
        Some(_) => Vec::new(),
    };
    let state = |since: WallTime, ended: Option<WallTime>| match ended {
        Some(at) => (Tone::Plain, format!("ended after {}", format_span(at.since(since)))),
        None => (Tone::Bad, "open".to_owned()),
    };
    let event_rows = events.iter().filter(|event| event.services.len() > 1).map(|event| {
        let (tone, state) = state(event.since, event.ended);
        let region = or_dash(event.region.as_ref().map(ToString::to_string));
        let cells = [
            event.name.to_string(),
            region,
            event.services.len().to_string(),
            format_clock(console.now(), event.since),
            state,
        ];
        Row { link: Some(format!("/events/{}", event.name)), ..row(tone, cells) }
    });
    let events = table("Regional events", &["Event", "Region", "Services", "Began", "State"], event_rows);
    let incidents = console.parts.handle.incidents(Page { limit: Some(INCIDENTS_PER_PAGE), ..query }).await;
    let rows = incidents.iter().map(|entry| {
        let (tone, state) = state(entry.outage_start, entry.closed);
        let cells = [
            entry.id.to_string(),
            format!("{} {}", entry.severity, scenario_title(&entry.scenario, entry.service.as_ref())),
            format_clock(console.now(), entry.outage_start),
            state,
        ];
        Row { link: Some(format!("/incidents/{}", entry.id)), ..row(tone, cells) }
    });
    let mut tables = Vec::from_iter(Some(events).filter(|events| !events.rows.is_empty()));
    tables.push(table("", &["Incident", "Of", "Began", "State"], rows));
    let older = incidents.get(INCIDENTS_PER_PAGE - 1).map(|last| format!("/incidents?before={}", last.id));
    render_tables(&visitor, "/incidents", "Incidents", "The page of each incident links to its report.", &tables, older)
}

pub(in crate::console) async fn report(
    State(console): Shared,
    _signed_in: Visitor,
    Path(id): Path<String>,
) -> Response {
    serve_report(console.parts.handle.report(&id.into()).await.map(|report| html(&report)))
}

pub(in crate::console) async fn event_report(
    State(console): Shared,
    _signed_in: Visitor,
    Path(name): Path<String>,
) -> Response {
    let (handle, name) = (&console.parts.handle, EventName::from(name));
    let Some(event) = handle.regional_event(&name).await else {
        return render::message(StatusCode::NOT_FOUND, "There is no report", &format!("There is no event {name}."));
    };
    let reports = handle.event_reports(&event.id, Page { limit: Some(MAX_SECTIONS), ..Page::default() }).await;
    serve_report(reports.map(|mut reports| {
        reports.reverse();
        event_html(&event, &reports)
    }))
}

fn serve_report(page: Result<Result<String, TemplateError>, Refusal>) -> Response {
    let (status, reason) = match page {
        Ok(Ok(page)) => return render::document(&page),
        Ok(Err(error)) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
        Err(refusal) if refusal.code == "not_found" => (StatusCode::NOT_FOUND, refusal.message),
        Err(refusal) => (StatusCode::SERVICE_UNAVAILABLE, refusal.message),
    };
    render::message(status, "There is no report", &reason)
}

fn readiness_label(verdict: &Readiness) -> (Tone, &'static str) {
    match verdict {
        Readiness::Ready => (Tone::Good, "ready"),
        Readiness::NotReady { .. } => (Tone::Bad, "NOT READY"),
        Readiness::Unknown { .. } => (Tone::Warn, "unknown"),
    }
}

pub(in crate::console) async fn readiness(State(console): Shared, visitor: Visitor) -> Response {
    let mut view = console.parts.handle.readiness().await;
    view.plans.sort_by_key(|plan| readiness_label(&plan.verdict).0);
    let names: PlanNames<'_> = view.plans.iter().map(|plan| &plan.plan).collect();
    let tables = view.plans.iter().take(MAX_SECTIONS).map(|plan| {
        let findings = plan.findings().map(|(step, finding)| {
            let (tone, label) = readiness_label(&finding.verdict);
            let result = format!("{label}: {}", finding.verdict.reason()).trim_end_matches(": ").to_owned();
            row(
                tone,
                [or_dash(step.map(ToString::to_string)), format!("{} ({})", finding.subject, finding.aspect), result],
            )
        });
        let unchecked = plan.steps.iter().filter_map(|step| match &step.looked {
            StepCheck::Later { why: reason } => {
                Some(row(Tone::Plain, [step.step.to_string(), step.kind.to_string(), format!("not checked: {reason}")]))
            }
            _ => None,
        });
        let title = format!(
            "{}: {} at {}",
            names.generated(&plan.plan).map_or_else(|| format!("Plan {}", plan.plan), |own| own.to_string()),
            readiness_label(&plan.verdict).1,
            format_clock(console.now(), plan.at)
        );
        table(&title, &["Step", "Check", "Result"], findings.chain(unchecked))
    });
    let text = match view.plans.len() {
        _ if view.rounds == 0 => "No plan has been checked yet.".to_owned(),
        ..=MAX_SECTIONS => "Could each plan be carried out now?".to_owned(),
        all => format!("The worst {MAX_SECTIONS} of {all} plans. failoverd readiness lists all of them."),
    };
    render_tables(&visitor, "/readiness", "Readiness", &text, &tables.collect::<Vec<_>>(), None)
}

pub(in crate::console) async fn matrix(State(console): Shared, visitor: Visitor) -> Response {
    let Some(view) = console.parts.handle.evidence().await else { return shutting_down() };
    let rows = view.rows.iter().map(|entry| {
        let tone = match entry.verdict {
            Compliance::Meets => Tone::Good,
            Compliance::Misses { .. } => Tone::Bad,
            Compliance::NoEvidence | Compliance::Overdue { .. } => Tone::Warn,
            Compliance::NoPlan => Tone::Plain,
        };
        let (p50, p95) = entry.measured.map(|measured| (measured.times.p50, measured.times.p95)).unzip();
        let [rto, p50, p95, rpo, loss] = [Some(entry.rto), p50, p95, entry.rpo, entry.loss].map(format_duration);
        let generated = entry.plan.as_ref().and_then(|plan| Generated::of_run(&entry.scenario, plan));
        let name = generated.map_or_else(|| entry.scenario.to_string(), |generated| generated.to_string());
        row(tone, [format!("{} {name}", entry.tier), rto, p50, p95, rpo, loss, entry.verdict.to_string()])
    });
    let services = console.parts.handle.watch().borrow().services.clone();
    let budgets = services.iter().map(|level| {
        let [window, down, budget] = [level.window, level.down, level.budget].map(|time| format_span(time.get()));
        let tone = if level.remaining() > 0.0 { Tone::Good } else { Tone::Bad };
        row(
            tone,
            [
                level.service.to_string(),
                format!("{} in {window}", level.target),
                down,
                budget,
                format!("{:.0} %", level.remaining() * 100.0),
            ],
        )
    });
    let tables = [
        table("", &["Recovery", "RTO", "p50", "p95", "RPO", "Loss", "Verdict"], rows),
        table("Error budgets", &["Service", "Objective", "Down", "Budget", "Left"], budgets),
    ];
    render_tables(
        &visitor,
        "/matrix",
        "Recovery times",
        "The objectives, beside what runs and drills have measured.",
        &tables,
        None,
    )
}

pub(in crate::console) async fn drills(State(console): Shared, visitor: Visitor) -> Response {
    let Some(view) = console.parts.handle.evidence().await else { return shutting_down() };
    let format_time = |at| format_clock(view.at, at);
    let names: PlanNames<'_> = view.drills.iter().map(|drill| &drill.plan).collect();
    let rows = view.drills.iter().map(|drill| {
        let (tone, last) = drill.last.as_ref().map_or((Tone::Warn, "none yet".into()), |last| {
            let tone = if last.verdict == DrillVerdict::Passed && last.is_clean { Tone::Good } else { Tone::Bad };
            (
                tone,
                format!(
                    "{}: {}{}",
                    format_time(last.at),
                    last.verdict,
                    if last.is_clean { "" } else { ", not cleaned up" }
                ),
            )
        });
        let missed = drill.missed.as_ref().map(|(at, reason)| format!("{}: {reason}", format_time(*at)));
        row(
            tone,
            [
                names.title(&drill.plan),
                drill.target.to_string(),
                or_dash(drill.next.map(format_time)),
                or_dash(missed),
                last,
            ],
        )
    });
    let tables = [table("", &["Plan", "Target", "Next", "Missed", "Last"], rows)];
    render_tables(&visitor, "/drills", "Drills", "To start one now: failoverd drill PLAN.", &tables, None)
}

pub(in crate::console) async fn backtest(State(console): Shared, _signed_in: Visitor) -> Response {
    let unavailable = |reason: &str| {
        render::message(StatusCode::CONFLICT, "No backtest now", &format!("{reason}. See failoverd backtest --help."))
    };
    let status = Arc::clone(&console.parts.handle.watch().borrow());
    let is_busy = status.run.is_some() || status.scenarios.iter().any(|scenario| scenario.incident.is_some());
    let options = match console.parts.configuration.clone() {
        Some(options) if !is_busy => options,
        _ => return unavailable("The daemon runs no backtest during an incident or a run"),
    };
    match console.backtests.page(options, || console.now()).await {
        Ok(page) => render::document(&page),
        Err(error) => unavailable(&error.to_string()),
    }
}
