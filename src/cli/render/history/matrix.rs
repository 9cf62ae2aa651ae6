//! Output of `failoverd matrix` as a table, as Markdown, or as a self-contained HTML page.

use std::fmt::Write as _;

use crate::cli::render::region::render_regions;
use crate::cli::render::style::{Style, Tone};
use crate::cli::render::time::{absolute, format_span};
use crate::report::page::STYLE;
use kernel::journal::evidence::Source;
use kernel::report::matrix::{Compliance, EvidenceView, MatrixRow};
use kernel::wording::names::{heading, titles_of};
use providers::sdk::sanitize::escape::html as escape;
pub(crate) use providers::sdk::sanitize::escape::markdown as plain;

/// The column headings of all formats.
const HEADINGS: [&str; 11] =
    ["SCENARIO", "PLAN", "TIER", "RTO", "P50", "P95", "FROM", "RPO", "LOSS", "LAST DRILL", "VERDICT"];

/// Formats the cells of a row.
fn cells(row: &MatrixRow) -> [String; 11] {
    let none = || "-".to_owned();
    let from = row.measured.map_or_else(none, |measured| {
        let count =
            |noun: &str| format!("{} {noun}{}", measured.times.count, if measured.times.count == 1 { "" } else { "s" });
        match measured.source {
            Source::Drills => format!("{}, {} before", count("drill"), format_span(row.before.get())),
            Source::Runs | Source::Estimate => count("run"),
        }
    });
    let drill = row.last_drill.as_ref().map_or_else(none, |last| {
        let clean = if last.is_clean { "" } else { " (not cleaned up)" };
        format!("{} on {}: {}{clean}", last.at.day(), last.target, last.verdict.name())
    });
    let (subject, plan) = titles_of(&row.scenario, row.plan.as_ref());
    [
        subject,
        plan,
        row.tier.to_string(),
        format_span(row.rto.get()),
        row.measured.map_or_else(none, |measured| format_span(measured.times.p50.get())),
        row.measured.map_or_else(none, |measured| format_span(measured.times.p95.get())),
        from,
        row.rpo.map_or_else(none, |rpo| format_span(rpo.get())),
        row.loss.map_or_else(none, |loss| format_span(loss.get())),
        drill,
        row.verdict.to_string(),
    ]
}

fn tone(verdict: &Compliance) -> Tone {
    match verdict {
        Compliance::Meets => Tone::Good,
        Compliance::Misses { .. } => Tone::Bad,
        Compliance::NoEvidence | Compliance::Overdue { .. } => Tone::Warn,
        Compliance::NoPlan => Tone::Dim,
    }
}

/// Renders the matrix for a terminal.
pub fn render_matrix(view: &EvidenceView, style: &Style) -> String {
    let mut headings = HEADINGS;
    headings[0] = heading(view.rows.iter().map(|row| (&row.scenario, row.plan.as_ref())));
    let mut table = style.table(&headings);
    for row in &view.rows {
        let last = HEADINGS.len() - 1;
        table.add_row(cells(row).into_iter().enumerate().map(|(index, text)| {
            let tone = match index {
                0 => Tone::Head,
                index if index == last => tone(&row.verdict),
                _ => Tone::Plain,
            };
            style.cell(tone, text)
        }));
    }
    style.fit(table, &[1, 6, 2, 4, 9, 8, 7]) + &render_regions(&view.regions, style)
}

/// Renders the matrix as Markdown.
pub fn render_markdown(view: &EvidenceView) -> String {
    let mut text = format!("# Recovery-time matrix of {}\n\nAs of {}.\n\n", plain(&view.name), absolute(view.at));
    let _ = writeln!(text, "| {} |", HEADINGS.map(capitalize_heading).join(" | "));
    let _ = writeln!(text, "|{}", " --- |".repeat(HEADINGS.len()));
    for row in &view.rows {
        let _ = writeln!(text, "| {} |", cells(row).map(|cell| plain(&cell)).join(" | "));
    }
    let _ = writeln!(text, "\n{NOTE}");
    for line in render_regions(&view.regions, &Style::default()).lines() {
        let _ = writeln!(text, "{}", if line.is_empty() { String::new() } else { plain(line.trim_start()) + "  " });
    }
    text
}

const NOTE: &str = "P50 and P95 are of whole recoveries. A run counts from the first failed check. A drill counts \
                    from its start; for the verdict, the time to detect, confirm and precheck is added. Loss is the \
                    largest that was predicted when a run was decided.";

fn capitalize_heading(text: &str) -> String {
    if text.len() <= 3 {
        return text.to_owned();
    }
    let mut chars = text.chars();
    chars.next().map(|first| first.to_string() + &chars.as_str().to_lowercase()).unwrap_or_default()
}

/// Renders the matrix as an HTML page for browsers, phones and printing.
pub fn render_html(view: &EvidenceView) -> String {
    let mut page = String::from("<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n");
    page.push_str("<meta name=\"viewport\" content=\"width=device-width\">\n<title>Recovery-time matrix</title>\n");
    let _ = writeln!(page, "<style>\n{STYLE}</style>\n<h1>Recovery-time matrix of {}</h1>", escape(&view.name));
    let _ = writeln!(page, "<p class=\"dim\">As of {}.</p>\n<table>\n<thead><tr>", escape(&absolute(view.at)));
    HEADINGS.map(capitalize_heading).iter().for_each(|name| {
        let _ = writeln!(page, "<th>{name}</th>");
    });
    page.push_str("</tr></thead>\n<tbody>\n");
    for row in &view.rows {
        page.push_str("<tr>\n");
        let last = HEADINGS.len() - 1;
        for (index, (name, cell)) in HEADINGS.iter().zip(cells(row)).enumerate() {
            let class = match tone(&row.verdict) {
                Tone::Good if index == last => " class=\"good\"",
                Tone::Bad if index == last => " class=\"bad\"",
                Tone::Warn if index == last => " class=\"warn\"",
                _ => "",
            };
            let _ = writeln!(
                page,
                "<td data-name=\"{}\"{class}><span>{}</span></td>",
                capitalize_heading(name),
                escape(&cell)
            );
        }
        page.push_str("</tr>\n");
    }
    let _ = writeln!(page, "</tbody>\n</table>\n<p class=\"dim\">{NOTE}</p>");
    page
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::sample::{NOW, ago};
    use kernel::journal::evidence::Quantiles;
    use kernel::model::{DrillVerdict, HumanDuration, Severity};
    use kernel::report::matrix::{LastDrill, RecoveryTimes};

    fn row(name: &str, verdict: Compliance) -> MatrixRow {
        MatrixRow {
            scenario: name.into(),
            tier: Severity("P0".into()),
            plan: Some("failover".into()),
            rto: HumanDuration::secs(900),
            measured: None,
            before: HumanDuration::secs(43),
            rpo: None,
            loss: None,
            last_drill: None,
            drill_every: None,
            verdict,
        }
    }

    fn measured(source: Source, count: usize, p50: u64, p95: u64) -> Option<RecoveryTimes> {
        let times = Quantiles {
            count,
            p50: HumanDuration::secs(p50),
            p95: HumanDuration::secs(p95),
            max: HumanDuration::secs(p95),
        };
        Some(RecoveryTimes { source, times })
    }

    fn view() -> EvidenceView {
        let mut meets = row("regional-outage", Compliance::Meets);
        meets.measured = measured(Source::Drills, 4, 212, 260);
        (meets.rpo, meets.loss) = (Some(HumanDuration::secs(60)), Some(HumanDuration::millis(1200)));
        meets.drill_every = Some(HumanDuration::secs(30 * 86_400));
        meets.last_drill = Some(LastDrill {
            run: "RUN-20260728-001".into(),
            target: "staging".into(),
            at: ago(2 * 86_400),
            verdict: DrillVerdict::Passed,
            took: Some(HumanDuration::secs(260)),
            is_clean: true,
        });
        let mut misses = row("database", Compliance::Misses { why: "p95 is 20m, the RTO is 15m".into() });
        misses.measured = measured(Source::Runs, 2, 800, 1200);
        let mut overdue = row("cache", Compliance::Overdue { since: Some(ago(86_400 * 10)) });
        overdue.measured = measured(Source::Drills, 1, 20, 20);
        let mut odd = row("odd", Compliance::NoPlan);
        (odd.plan, odd.tier) = (None, Severity("<b>|`x`\u{1b}[2J".into()));
        EvidenceView {
            name: "shop".into(),
            at: NOW,
            rows: vec![meets, misses, overdue, row("new", Compliance::NoEvidence), odd],
            budgets: Vec::new(),
            regions: Vec::new(),
            drills: Vec::new(),
        }
    }

    #[test]
    fn renders_table() {
        insta::assert_snapshot!(render_matrix(&view(), &Style::default()));
    }

    #[test]
    fn renders_markdown() {
        insta::assert_snapshot!(render_markdown(&view()));
    }

    #[test]
    fn serializes_to_json() {
        insta::assert_snapshot!(serde_json::to_string_pretty(&view()).expect("JSON"));
    }

    #[test]
    fn html_is_self_contained_and_escapes_input() {
        let page = render_html(&view());
        for forbidden in ["http://", "https://", "<script", "<b>", "\u{1b}", "src=", "url("] {
            assert!(!page.contains(forbidden), "{forbidden}");
        }
        assert!(page.contains("&lt;b&gt;|`x`"), "{page}");
        insta::assert_snapshot!(page.replace(STYLE, ""));
    }
}
