//! Output of `failoverd scorecard` and `failoverd slo`.

use std::fmt::Write as _;

use super::matrix::plain;
use crate::cli::render::style::{Style, Tone, sanitize};
use crate::cli::render::time::{absolute, format_span, table_time};
use kernel::model::{Decision, Grade, HumanDuration, IncidentId, WallTime};
use kernel::report::protection::{Protection, Reason};
use kernel::report::scorecard::{Scorecard, ScorecardRow};
use kernel::report::slo::{ServiceLevel, format_percent, format_window};
use kernel::report::view::{ClaimState, ClaimView, ServiceClaims, StatusView};
use kernel::wording::names::titles_of;

const HEADINGS: [&str; 7] = ["INCIDENT", "SCENARIO", "PLAN", "WOULD ACT", "TOTAL / RTO", "LOSS / RPO", "GRADE"];

/// Formats the cells of a row.
fn cells(row: &ScorecardRow, format_time: impl Fn(WallTime) -> String) -> [String; 7] {
    let versus = |predicted: Option<HumanDuration>, objective: Option<HumanDuration>| match objective {
        None => "-".to_owned(),
        Some(objective) => {
            let predicted = predicted.map_or_else(|| "?".to_owned(), |predicted| format_span(predicted.get()));
            format!("{predicted} / {}", format_span(objective.get()))
        }
    };
    let grade = row.grade.as_ref().map_or_else(
        || if row.closed.is_some() { "-".to_owned() } else { "open".to_owned() },
        |entry| {
            let note = entry.note.as_ref().map(|note| format!(": {note}")).unwrap_or_default();
            format!("{} by {}{note}", entry.grade, entry.by)
        },
    );
    let (subject, plan) = titles_of(&row.scenario, row.plan.as_ref());
    [
        row.incident.to_string(),
        subject,
        plan,
        format_time(row.would_act),
        versus(row.total, row.rto),
        versus(row.loss, row.rpo),
        grade,
    ]
}

/// Formats the summary line below the table.
fn footer(card: &Scorecard) -> String {
    // An older daemon returns all rows and no total.
    let total = card.incidents.max(card.rows.len());
    let summary = format!("{} of {total} {} graded", card.graded, if total == 1 { "incident" } else { "incidents" });
    match card.precision {
        Some(precision) => format!("{summary}, {} right: precision {}", card.right, format_percent(precision)),
        None => format!("{summary} (`failoverd grade INCIDENT right|wrong|unsure`)"),
    }
}

/// Renders the scorecard for a terminal.
pub fn render_scorecard(card: &Scorecard, now: WallTime, style: &Style) -> String {
    if card.rows.is_empty() {
        return "Alert-only mode would not have acted in any incident.\n".into();
    }
    let mut table = style.table(&HEADINGS);
    for row in &card.rows {
        let graded = match row.grade.as_ref().map(|entry| entry.grade) {
            Some(Grade::Right) => Tone::Good,
            Some(Grade::Wrong) => Tone::Bad,
            Some(Grade::Unsure) => Tone::Warn,
            None => Tone::Dim,
        };
        let values = cells(row, |at| table_time(style, now, at));
        table.add_row(values.into_iter().enumerate().map(|(index, text)| {
            let tone = match index {
                0 => Tone::Head,
                6 => graded,
                _ => Tone::Plain,
            };
            style.cell(tone, sanitize(&text))
        }));
    }
    let is_truncated = card.rows.len() < card.incidents;
    let truncation_note = if is_truncated {
        format!("These are the newest {}. More: --limit N\n", card.rows.len())
    } else {
        String::new()
    };
    format!("{}\n{}\n{truncation_note}", style.fit(table, &[2, 4, 5]), footer(card))
}

/// Returns a line for each incident whose last decision was a hold that needs a person.
pub(crate) fn render_blocked<'a>(
    incidents: impl Iterator<Item = (&'a IncidentId, Option<&'a Decision>)>,
) -> Vec<String> {
    let lines = incidents.filter_map(|(id, decision)| match decision? {
        Decision::Hold(reason) if reason.pages() => {
            Some(sanitize(&format!("{id} was blocked, as it would be in mode auto: {reason}")))
        }
        _ => None,
    });
    lines.collect()
}

/// Returns a line for each claim that mode `auto` would not have proved today. Past grades say nothing about those.
pub(crate) fn render_open_claims(status: &StatusView, claims: &[ServiceClaims]) -> Vec<String> {
    let lines = status.protection.iter().flat_map(|Protection { service, unprotected }| {
        let lacks_only_mode = unprotected.as_ref().is_some_and(|why| why.reason == Reason::AlertOnly);
        let is_open = move |own: &&ClaimView| match own.state {
            ClaimState::Proved => false,
            ClaimState::NotProved => true,
            ClaimState::Broken => !lacks_only_mode,
        };
        let own = ServiceClaims::find(claims, service.as_str()).into_iter().flat_map(|own| &own.claims);
        own.filter(is_open)
            .map(move |own| sanitize(&format!("{service}: {}: {}: {}", own.claim, own.state, own.evidence)))
    });
    lines.collect()
}

/// Renders the scorecard as Markdown.
pub fn render_markdown(card: &Scorecard) -> String {
    let mut text = String::from("# Scorecard of alert-only mode\n\n");
    let _ = writeln!(text, "| {} |", HEADINGS.join(" | "));
    let _ = writeln!(text, "|{}", " --- |".repeat(HEADINGS.len()));
    for row in &card.rows {
        let _ = writeln!(text, "| {} |", cells(row, absolute).map(|cell| plain(&cell)).join(" | "));
    }
    let _ = writeln!(text, "\n{}", footer(card));
    text
}

fn tone(level: &ServiceLevel) -> Tone {
    if level.remaining() < 0.0 {
        Tone::Bad
    } else if level.remaining() < 0.25 {
        Tone::Warn
    } else {
        Tone::Plain
    }
}

/// Formats availability with more digits than objectives have.
fn format_availability(level: &ServiceLevel) -> String {
    // Round down, so that any downtime shows as less than 100 %. The addend keeps floating-point error from dropping a
    // digit.
    format!("{:.4}%", (level.availability * 1e6 + 1e-4).floor() / 1e4)
}

/// Renders the output of `failoverd slo`.
pub fn render_slo(services: &[ServiceLevel], style: &Style) -> String {
    if services.is_empty() {
        return "No service has an objective: write [services.NAME] slo = \"99.95%\".\n".into();
    }
    let mut table = style.table(&["SERVICE", "SLO", "WINDOW", "AVAILABLE", "DOWN", "ERROR BUDGET", "SPENT"]);
    for level in services {
        table.add_row([
            style.cell(Tone::Head, level.service.as_str()),
            style.cell(Tone::Plain, level.target.to_string()),
            style.cell(Tone::Plain, format_window(level.window)),
            style.cell(tone(level), format_availability(level)),
            style.cell(Tone::Plain, format_span(level.down.get())),
            style.cell(Tone::Plain, format_span(level.budget.get())),
            style.cell(tone(level), format_percent(level.spent)),
        ]);
    }
    style.fit(table, &[2, 5, 4])
}

/// Renders one short line per service, for `failoverd status`.
pub fn slo_lines(services: &[ServiceLevel], style: &Style) -> String {
    let line = |level: &ServiceLevel| {
        let text = format!(
            "slo {}: {} available of {} over {}, {} of the error budget is spent",
            sanitize(level.service.as_str()),
            format_availability(level),
            level.target,
            format_window(level.window),
            format_percent(level.spent)
        );
        style.paint(tone(level), &text) + "\n"
    };
    services.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::sample::{NOW, ago};
    use kernel::journal::state::grades::Graded;
    use kernel::model::Severity;

    fn row(id: &str, grade: Option<Grade>) -> ScorecardRow {
        ScorecardRow {
            incident: id.into(),
            scenario: "outage".into(),
            severity: Severity("P0".into()),
            plan: Some("failover".into()),
            outage_start: ago(7200),
            would_act: ago(7100),
            total: Some(HumanDuration::secs(340)),
            rto: Some(HumanDuration::secs(900)),
            loss: None,
            rpo: Some(HumanDuration::secs(60)),
            closed: grade.map(|_| ago(3600)),
            grade: grade.map(|grade| Graded {
                grade,
                by: "alice (uid 1000)".into(),
                at: NOW,
                note: (grade == Grade::Wrong).then(|| "a | deploy\u{1b}[2J\n<b>".into()),
            }),
        }
    }

    fn card() -> Scorecard {
        let rows = vec![row("INC-3", None), row("INC-2", Some(Grade::Wrong)), row("INC-1", Some(Grade::Right))];
        Scorecard { incidents: 3, rows, graded: 2, right: 1, precision: Some(0.5) }
    }

    #[test]
    fn scorecard_has_rows_and_precision_footer() {
        let text = render_scorecard(&card(), NOW, &Style::default());
        assert!(!text.contains('\u{1b}'), "{text}");
        insta::assert_snapshot!(text);
        let text = render_markdown(&card());
        assert!(!text.contains('\u{1b}') && !text.contains("<b>") && text.contains("a \\| deploy"), "{text}");
        insta::assert_snapshot!(text);
        let ungraded = Scorecard { rows: vec![row("INC-3", None)], ..Scorecard::default() };
        assert!(render_markdown(&ungraded).contains("0 of 1 incident graded (`failoverd grade"), "{ungraded:?}");
    }

    #[test]
    fn renders_slo_table_and_status_line() {
        let level = ServiceLevel {
            service: "shop".into(),
            target: "99.95%".parse().expect("an objective"),
            window: HumanDuration::secs(30 * 86_400),
            availability: 0.999_815,
            down: HumanDuration::secs(480),
            budget: HumanDuration::secs(1296),
            spent: 480.0 / 1296.0,
        };
        insta::assert_snapshot!(render_slo(std::slice::from_ref(&level), &Style::default()));
        assert_eq!(
            slo_lines(&[level], &Style::default()),
            "slo shop: 99.9815% available of 99.95% over 30 d, 37% of the error budget is spent\n"
        );
    }
}
