//! The pages for all day: incidents and their reports, readiness, the recovery-time matrix, drills.

use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::Response;
use minijinja::context;
use minijinja::value::Serde;
use serde::Serialize;

use super::access::Visitor;
use super::live::Tone;
use super::{Shared, pages, render};
use kernel::model::said::{clock, span};
use kernel::model::{DrillVerdict, HumanDuration, Looked, Readiness};
use kernel::report::matrix::Standing;
use kernel::report::view::Page;

const INCIDENTS: usize = 50;

#[derive(Serialize)]
struct Table {
    title: String,
    columns: &'static [&'static str],
    rows: Vec<Row>,
}

/// The first cell has the link, the last one the tone.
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

fn page(
    visitor: &Visitor,
    (path, title, text): (&str, &str, &str),
    tables: &[Table],
    older: Option<String>,
) -> Response {
    let main = render::part("tables", context! { title, text, older, tables => Serde(tables) });
    render::page(StatusCode::OK, title, main, pages::frame(visitor, path))
}

fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "–".into())
}

fn length(time: Option<HumanDuration>) -> String {
    or_dash(time.map(|time| span(time.get())))
}

fn ending() -> Response {
    render::message(StatusCode::SERVICE_UNAVAILABLE, "The daemon is shutting down", "Try again in a moment.")
}

pub(super) async fn incidents(State(console): Shared, visitor: Visitor, Query(wanted): Query<Page>) -> Response {
    let all = console.parts.handle.incidents(Page { limit: Some(INCIDENTS), ..wanted }).await;
    let rows = all.iter().map(|one| {
        let ended = one.closed.map(|at| (Tone::Plain, format!("ended after {}", span(at.since(one.outage_start)))));
        let (tone, state) = ended.unwrap_or((Tone::Bad, "open".into()));
        let cells = [
            one.id.to_string(),
            format!("{} {}", one.severity, one.scenario),
            clock(console.now(), one.outage_start),
            state,
        ];
        Row { link: Some(format!("/incidents/{}", one.id)), ..row(tone, cells) }
    });
    let tables = [table("", &["Incident", "Scenario", "Began", "State"], rows)];
    let older = all.get(INCIDENTS - 1).map(|last| format!("/incidents?before={}", last.id));
    page(&visitor, ("/incidents", "Incidents", "The page of each incident links to its report."), &tables, older)
}

pub(super) async fn report(State(console): Shared, _signed_in: Visitor, Path(id): Path<String>) -> Response {
    let (status, why) =
        match console.parts.handle.report(&id.into()).await.map(|report| crate::reports::page::html(&report)) {
            Ok(Ok(html)) => return render::document(&html),
            Ok(Err(error)) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
            Err(refusal) if refusal.code == "not_found" => (StatusCode::NOT_FOUND, refusal.message),
            Err(refusal) => (StatusCode::SERVICE_UNAVAILABLE, refusal.message),
        };
    render::message(status, "There is no report", &why)
}

fn verdict(verdict: &Readiness) -> (Tone, &'static str) {
    match verdict {
        Readiness::Ready => (Tone::Good, "ready"),
        Readiness::NotReady { .. } => (Tone::Bad, "NOT READY"),
        Readiness::Unknown { .. } => (Tone::Warn, "unknown"),
    }
}

pub(super) async fn readiness(State(console): Shared, visitor: Visitor) -> Response {
    let mut view = console.parts.handle.readiness().await;
    view.plans.sort_by_key(|plan| verdict(&plan.verdict).0);
    let tables = view.plans.iter().map(|plan| {
        let found = plan.findings().map(|(step, finding)| {
            let (tone, word) = verdict(&finding.verdict);
            let result = format!("{word}: {}", finding.verdict.reason()).trim_end_matches(": ").to_owned();
            row(
                tone,
                [or_dash(step.map(ToString::to_string)), format!("{} ({})", finding.subject, finding.aspect), result],
            )
        });
        let later = plan.steps.iter().filter_map(|step| match &step.looked {
            Looked::Later { why } => {
                Some(row(Tone::Plain, [step.step.to_string(), step.kind.to_string(), format!("not checked: {why}")]))
            }
            _ => None,
        });
        let title = format!("Plan {}: {} at {}", plan.plan, verdict(&plan.verdict).1, clock(console.now(), plan.at));
        table(&title, &["Step", "Check", "Result"], found.chain(later))
    });
    let text = if view.rounds == 0 { "No plan has been checked yet." } else { "Could each plan be carried out now?" };
    page(&visitor, ("/readiness", "Readiness", text), &tables.collect::<Vec<_>>(), None)
}

pub(super) async fn matrix(State(console): Shared, visitor: Visitor) -> Response {
    let Some(view) = console.parts.handle.evidence().await else { return ending() };
    let rows = view.rows.iter().map(|one| {
        let tone = match one.verdict {
            Standing::Meets => Tone::Good,
            Standing::Misses { .. } => Tone::Bad,
            Standing::NoEvidence | Standing::Overdue { .. } => Tone::Warn,
            Standing::NoPlan => Tone::Plain,
        };
        let (p50, p95) = one.measured.map(|measured| (measured.times.p50, measured.times.p95)).unzip();
        let [rto, p50, p95, rpo, loss] = [Some(one.rto), p50, p95, one.rpo, one.loss].map(length);
        row(tone, [format!("{} {}", one.tier, one.scenario), rto, p50, p95, rpo, loss, one.verdict.to_string()])
    });
    let services = console.parts.handle.watch().borrow().services.clone();
    let budgets = services.iter().map(|level| {
        let [window, down, budget] = [level.window, level.down, level.budget].map(|time| span(time.get()));
        let tone = if level.left() > 0.0 { Tone::Good } else { Tone::Bad };
        row(
            tone,
            [
                level.service.to_string(),
                format!("{} in {window}", level.target),
                down,
                budget,
                format!("{:.0} %", level.left() * 100.0),
            ],
        )
    });
    let tables = [
        table("", &["Scenario", "RTO", "p50", "p95", "RPO", "Loss", "Verdict"], rows),
        table("Error budgets", &["Service", "Objective", "Down", "Budget", "Left"], budgets),
    ];
    page(
        &visitor,
        ("/matrix", "Recovery times", "The objectives, beside what runs and drills have measured."),
        &tables,
        None,
    )
}

pub(super) async fn drills(State(console): Shared, visitor: Visitor) -> Response {
    let Some(view) = console.parts.handle.evidence().await else { return ending() };
    let when = |at| clock(view.at, at);
    let rows = view.drills.iter().map(|drill| {
        let (tone, last) = drill.last.as_ref().map_or((Tone::Warn, "none yet".into()), |last| {
            let tone = if last.verdict == DrillVerdict::Passed && last.is_clean { Tone::Good } else { Tone::Bad };
            (
                tone,
                format!("{}: {}{}", when(last.at), last.verdict, if last.is_clean { "" } else { ", not cleaned up" }),
            )
        });
        let missed = drill.missed.as_ref().map(|(at, why)| format!("{}: {why}", when(*at)));
        row(
            tone,
            [drill.plan.to_string(), drill.target.to_string(), or_dash(drill.next.map(when)), or_dash(missed), last],
        )
    });
    let tables = [table("", &["Plan", "Target", "Next", "Missed", "Last"], rows)];
    page(&visitor, ("/drills", "Drills", "To start one now: failoverd drill PLAN."), &tables, None)
}
