//! Renders the report as Markdown, or as a self-contained HTML page without scripts, other files or network access.

use std::collections::BTreeMap;

use minijinja::value::Serde;
use minijinja::{AutoEscape, Environment, UndefinedBehavior, context};

use super::sentences::{sentence, without_credentials};
use super::{chart, event_layout};
use kernel::model::HumanDuration;
use kernel::report::incident::Report;
use kernel::report::part_names::title_of;
use kernel::report::view::EventView;
use kernel::wording::names::{plan_phrase, scenario_title};
use providers::sdk::sanitize::escape;

const MARKDOWN: &str = include_str!("report.md.j2");
const HTML: &str = include_str!("report.html.j2");
const EVENT_HTML: &str = include_str!("event.html.j2");
/// The style sheet of all standalone pages.
pub(crate) const STYLE: &str = concat!(include_str!("../assets/theme.css"), include_str!("../assets/document.css"));

/// An error in a built-in template.
#[derive(Debug, thiserror::Error)]
#[error("the template: {0:#}")]
pub struct TemplateError(minijinja::Error);

/// Renders the report as Markdown.
///
/// # Errors
/// Returns [`TemplateError`] if the built-in template is invalid, which the tests would catch.
pub fn markdown(report: &Report) -> Result<String, TemplateError> {
    let rendered_chart = chart::render_text(&report.chart);
    render(
        "report.md",
        MARKDOWN,
        context! { report => Serde(report), titles => Serde(step_titles(report)), chart => rendered_chart },
    )
}

/// Renders the report as an HTML page.
pub fn html(report: &Report) -> Result<String, TemplateError> {
    let rendered_chart = chart::layout(&report.chart);
    render(
        "report.html",
        HTML,
        context! { report => Serde(report), titles => Serde(step_titles(report)), chart => Serde(rendered_chart), style => STYLE },
    )
}

/// Renders the report on a regional event as an HTML page, with a section for each of `reports`.
pub(crate) fn event_html(view: &EventView, reports: &[Report]) -> Result<String, TemplateError> {
    let now = reports.iter().map(|report| report.until).max().unwrap_or(view.since);
    let region = view.region.as_ref().map_or("Outage".to_owned(), |region| format!("Outage of {region}"));
    let (lanes, figures) = (Serde(event_layout::lanes(view, now)), Serde(event_layout::figures(view)));
    let values = context! { event => Serde(view), reports => Serde(reports), region, lanes, figures, style => STYLE };
    render("event.html", EVENT_HTML, values)
}

/// Returns the title for the ID of each step.
fn step_titles(report: &Report) -> BTreeMap<&str, String> {
    let steps = report
        .runs
        .iter()
        .flat_map(|run| run.steps.iter().map(move |step| (&run.plan, step.name.as_str(), &step.target)));
    steps.map(|(plan, id, target)| (id, title_of(&report.scenario, plan, id, target))).collect()
}

fn render(name: &str, template: &str, extra: minijinja::Value) -> Result<String, TemplateError> {
    let mut environment = Environment::new();
    environment.set_undefined_behavior(UndefinedBehavior::SemiStrict);
    environment.set_formatter(escape::format_value);
    // HTML escapes all values automatically. Markdown templates use the `cell` filter.
    environment.set_auto_escape_callback(|name| match name.rsplit('.').next() {
        Some("html") => AutoEscape::Html,
        _ => AutoEscape::None,
    });
    environment.add_filter("cell", |text: String| escape::markdown(&text));
    environment.add_filter("clock", |time: String| time.get(11..23).map_or_else(|| time.clone(), str::to_owned));
    environment.add_filter("span", |time: String| {
        time.parse::<HumanDuration>().map_or_else(|_| time.clone(), |time| time.to_string())
    });
    environment.add_filter("state", |state: String| match state.as_str() {
        "parked" => "stopped".to_owned(),
        "done before" => "already done".to_owned(),
        _ => state,
    });
    environment.add_filter("sentence", |line: String, titles: minijinja::Value| {
        sentence(&line, |id| Some(titles.get_attr(id).ok()?.as_str()?.to_owned())).1
    });
    environment.add_filter("of_service", |scenario: String, service: Option<String>| {
        scenario_title(&scenario.as_str().into(), service.as_deref().map(Into::into).as_ref())
    });
    environment.add_filter("of_scenario", |plan: String, scenario: String| {
        plan_phrase(&scenario.as_str().into(), &plan.as_str().into())
    });
    environment.add_filter("person", |text: String| without_credentials(&text));
    environment.add_filter("day", |time: String| time.get(..10).map_or_else(|| time.clone(), str::to_owned));
    environment.add_filter("short", |hash: String| hash.get(..12).map_or_else(|| hash.clone(), str::to_owned));
    let template = trim_block_lines(template);
    environment.add_template(name, &template).map_err(TemplateError)?;
    let made_by = env!("CARGO_PKG_VERSION");
    let values = context! { made_by => made_by, ..extra };
    environment.get_template(name).and_then(|template| template.render(values)).map_err(TemplateError)
}

/// Removes the line break after each line that holds only a block tag.
fn trim_block_lines(template: &str) -> String {
    let is_block = |line: &str| line.starts_with("{%") && line.ends_with("%}");
    template.lines().fold(String::with_capacity(template.len()), |mut text, line| {
        text.push_str(line);
        if !is_block(line) {
            text.push('\n');
        }
        text
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::sample::report;

    #[test]
    fn markdown_matches_snapshot() {
        insta::assert_snapshot!(markdown(&report("the listener answers 500")).expect("rendered"));
    }

    #[test]
    fn html_matches_snapshot() {
        insta::assert_snapshot!(html(&report("the listener answers 500")).expect("rendered").replace(STYLE, ""));
    }

    #[test]
    fn json_matches_snapshot() {
        insta::assert_snapshot!(serde_json::to_string_pretty(&report("the listener answers 500")).expect("written"));
    }

    #[test]
    fn external_input_is_escaped() {
        let report = report("<script src=\"http://evil.example\">|`x`\n# head");
        let page = html(&report).expect("rendered");
        assert!(!page.contains("<script") && page.contains("&lt;script"), "{page}");
        assert!(!page.contains("href=") && !page.contains("src=\""), "{page}");
        let text = markdown(&report).expect("rendered");
        assert!(!text.contains("<script") && !text.contains("\n# head") && text.contains("\\|\\`x\\`"), "{text}");
    }

    #[test]
    fn equal_journals_make_equal_reports() {
        assert_eq!(html(&report("x")).expect("rendered"), html(&report("x")).expect("rendered"));
    }
}
