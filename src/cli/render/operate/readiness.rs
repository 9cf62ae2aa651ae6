//! Output of `failoverd readiness`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::cli::render::style::{Style, Tone, render_table, sanitize};
use crate::cli::render::time::{format_span, format_whole_seconds, timestamp};
use kernel::model::{Drift, Finding, PlanReadiness, Readiness, RegionName, StepCheck, StepReadiness, WallTime};
use kernel::wording::names::PlanNames;

/// Renders each plan's verdict, steps, dependency proof and drift.
pub fn render_readiness(plans: &[&PlanReadiness], now: WallTime, style: &Style) -> String {
    if plans.is_empty() {
        return "the configuration has no plan\n".into();
    }
    let names: PlanNames<'_> = plans.iter().map(|plan| &plan.plan).collect();
    plans.iter().map(|plan| render_plan(plan, &names.title(&plan.plan), now, style)).collect::<Vec<_>>().join("\n")
}

/// Renders one line for each service whose plans are all ready, and each plan that is not in full.
pub(crate) fn render_summary(plans: &[&PlanReadiness], now: WallTime, style: &Style) -> String {
    if plans.is_empty() {
        return render_readiness(plans, now, style);
    }
    let names: PlanNames<'_> = plans.iter().map(|plan| &plan.plan).collect();
    let mut groups: BTreeMap<&str, Vec<&PlanReadiness>> = BTreeMap::new();
    for plan in plans {
        groups.entry(names.argument(&plan.plan)).or_default().push(plan);
    }
    groups.retain(|_, plans| plans.iter().all(|plan| plan.verdict == Readiness::Ready));
    let mut text = String::new();
    for (name, plans) in groups {
        let age = now.since(plans.iter().map(|plan| plan.at).min().unwrap_or(now));
        let (name, ready) = (style.paint(Tone::Head, &sanitize(name)), style.paint(Tone::Good, "ready"));
        let _ = writeln!(text, "{name}  {ready}  checked {} ago", format_whole_seconds(age));
    }
    let others = plans.iter().filter(|plan| plan.verdict != Readiness::Ready);
    let details = others.map(|plan| render_plan(plan, &names.title(&plan.plan), now, style));
    Some(text).filter(|text| !text.is_empty()).into_iter().chain(details).collect::<Vec<_>>().join("\n")
}

fn tone(verdict: &Readiness) -> Tone {
    match verdict {
        Readiness::Ready => Tone::Good,
        Readiness::NotReady { .. } => Tone::Bad,
        Readiness::Unknown { .. } => Tone::Warn,
    }
}

fn render_plan(plan: &PlanReadiness, title: &str, now: WallTime, style: &Style) -> String {
    let mut text = String::new();
    let unchecked_note = match plan.deferred_count() {
        0 => String::new(),
        1 => ", except for 1 step that cannot be checked before the run".to_owned(),
        steps => format!(", except for {steps} steps that cannot be checked before the run"),
    };
    let _ = writeln!(
        text,
        "{}  {}{unchecked_note}  checked {}, in {}",
        style.paint(Tone::Head, &sanitize(title)),
        style.paint(tone(&plan.verdict), verdict_label(&plan.verdict)),
        timestamp(now, plan.at),
        format_span(plan.took.get()),
    );
    if plan.verdict != Readiness::Ready {
        let _ = writeln!(text, "{}", style.paint(tone(&plan.verdict), &sanitize(plan.verdict.reason())));
    }
    let _ = write!(text, "\n{}", render_steps(plan, style));
    if !plan.lost.is_empty() {
        let _ = write!(text, "\n{}", render_dependency_proof(plan, style));
    }
    if let Some(last_good) = plan.last_good
        && !plan.drift.is_empty()
    {
        let _ = writeln!(
            text,
            "\n{}",
            style.paint(Tone::Head, &format!("Changes since {}, when it was last ready", timestamp(now, last_good)))
        );
        plan.drift.iter().for_each(|drift| text.push_str(&render_drift(drift, style)));
    }
    text
}

fn render_steps(plan: &PlanReadiness, style: &Style) -> String {
    let mut table = style.table(&["STEP", "VERDICT", "ASPECT", "OF", "DETAIL"]);
    for step in &plan.steps {
        match &step.looked {
            StepCheck::Found(findings) => findings.iter().for_each(|finding| {
                table.add_row(finding_cells(step.step.as_str(), finding, style));
            }),
            other => {
                table.add_row(unchecked_cells(step, other, style));
            }
        }
    }
    for finding in &plan.general {
        table.add_row(finding_cells("-", finding, style));
    }
    render_table(&table)
}

fn finding_cells(step: &str, finding: &Finding, style: &Style) -> Vec<comfy_table::Cell> {
    vec![
        style.cell(Tone::Head, step),
        style.cell(tone(&finding.verdict), verdict_label(&finding.verdict)),
        style.cell(Tone::Plain, finding.aspect.name()),
        style.cell(Tone::Plain, finding.subject.as_str()),
        style.cell(if finding.verdict == Readiness::Ready { Tone::Dim } else { Tone::Plain }, detail(finding)),
    ]
}

fn unchecked_cells(step: &StepReadiness, inspection: &StepCheck, style: &Style) -> Vec<comfy_table::Cell> {
    let (verdict, reason) = match inspection {
        StepCheck::Later { why: reason } => ("later", reason.as_str()),
        StepCheck::LeftOut { why: reason } => ("left out", reason.as_str()),
        StepCheck::Own | StepCheck::Found(_) => ("-", "failoverd does it itself"),
    };
    [step.step.as_str(), verdict, "-", step.kind.as_str(), reason].map(|text| style.cell(Tone::Dim, text)).into()
}

/// Returns the reason for a finding or, if there is none, the observed facts.
fn detail(finding: &Finding) -> String {
    match finding.verdict.reason() {
        "" => {
            let facts = finding.seen.iter().chain(&finding.measured);
            facts.map(|(fact, value)| format!("{fact}: {value}")).collect::<Vec<_>>().join("; ")
        }
        reason => reason.to_owned(),
    }
}

fn render_dependency_proof(plan: &PlanReadiness, style: &Style) -> String {
    let lost: Vec<&str> = plan.lost.iter().map(RegionName::as_str).collect();
    let heading = format!("Dependency proof: without {}", lost.join(", "));
    let mut table = style.table(&["DEPENDS ON", "VERDICT", "PLACE", "USED BY", "DETAIL"]);
    for finding in &plan.proof {
        let fact = |name: &str| finding.seen.get(name).map_or("-", String::as_str);
        let detail = if finding.verdict == Readiness::Ready { fact("may be lost") } else { finding.verdict.reason() };
        table.add_row([
            style.cell(Tone::Plain, finding.subject.as_str()),
            style.cell(tone(&finding.verdict), verdict_label(&finding.verdict)),
            style.cell(Tone::Plain, fact("place")),
            style.cell(Tone::Plain, fact("used by")),
            style.cell(Tone::Plain, detail),
        ]);
    }
    format!("{}\n{}", style.paint(Tone::Head, &heading), render_table(&table))
}

fn render_drift(drift: &Drift, style: &Style) -> String {
    let step = drift.step.as_ref().map(|step| format!("{step}: ")).unwrap_or_default();
    let about = format!("{step}{}: {}", drift.subject, drift.fact);
    let diff_line = |sign: &str, value: Option<&String>, tone: Tone| match value {
        Some(value) => format!("  {}\n", style.paint(tone, &sanitize(&format!("{sign} {about}: {value}")))),
        None => String::new(),
    };
    diff_line("-", drift.was.as_ref(), Tone::Bad) + &diff_line("+", drift.is.as_ref(), Tone::Good)
}

/// Returns the display label of a verdict.
fn verdict_label(verdict: &Readiness) -> &'static str {
    match verdict {
        Readiness::Ready => "ready",
        Readiness::NotReady { .. } => "NOT READY",
        Readiness::Unknown { .. } => "unknown",
    }
}
