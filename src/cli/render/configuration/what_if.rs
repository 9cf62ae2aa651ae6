//! Output of `failoverd check --what-if`.

use super::page::{Page, count};
use crate::cli::render::style::{Style, Tone};
use crate::simulation::what_if::{Case, Finding, Judgement, Loss};
use kernel::model::Mode;

/// Maximum number of findings under one heading.
const MAX_FINDINGS: usize = 30;

fn describe(case: &Case, finding: &Finding) -> String {
    let (name, text) = (&case.name, &finding.text);
    match case.loss {
        Loss::Region => format!("  - Region {name} is lost: {text}."),
        Loss::Zone => format!("  - Zone {name} is lost: {text}."),
        Loss::Probe => format!("  - Only probe {name} fails: {text}."),
        Loss::Dependency => format!("  - Dependency {name} is lost: {text}."),
        Loss::SecondRegion => format!("  - After a failover to {name}, that is lost too: {text}."),
        Loss::Daemon => format!("  - Daemon {name} is lost: {text}."),
        Loss::Vantage => format!("  - Vantage {name} is lost: {text}."),
    }
}

/// Renders the covered losses of more than one probe, the gaps, the needless moves and the further losses.
pub(crate) fn render_what_if(cases: &[Case], further: &[Case], mode: Mode, style: &Style) -> String {
    let mut page = Page::new(style);
    let nouns = [
        (Loss::Region, "region"),
        (Loss::Zone, "zone"),
        (Loss::Dependency, "shared service"),
        (Loss::Vantage, "vantage"),
        (Loss::Probe, "probe"),
    ];
    let played = nouns.into_iter().filter_map(|(loss, noun)| {
        Some(cases.iter().filter(|case| case.loss == loss).count()).filter(|own| *own > 0).map(|own| count(own, noun))
    });
    page.line(Tone::Plain, &format!("Losses played, one at a time: {}.", played.collect::<Vec<_>>().join(", ")));
    page.line(Tone::Dim, "Steps take their estimates, and people approve at once.");
    if mode == Mode::AlertOnly {
        page.line(Tone::Warn, "The mode is alert-only: this is what the daemon would do in the other modes.");
    }
    for (judgement, heading, tone) in [
        (Judgement::Covered, "Covered", Tone::Plain),
        (Judgement::NotCovered, "Not covered", Tone::Bad),
        (Judgement::Needless, "Would move needlessly", Tone::Warn),
    ] {
        let findings = cases.iter().flat_map(|case| case.findings.iter().map(move |finding| (case, finding)));
        let (probes, listed): (Vec<_>, Vec<_>) = findings
            .filter(|(_, finding)| finding.judgement == judgement)
            .partition(|(case, _)| case.loss == Loss::Probe && judgement == Judgement::Covered);
        page.heading(heading);
        listed.iter().take(MAX_FINDINGS).for_each(|(case, finding)| page.line(tone, &describe(case, finding)));
        if let more @ 1.. = listed.len().saturating_sub(MAX_FINDINGS) {
            page.line(Tone::Dim, &format!("  and {more} more: `--json` lists all"));
        }
        if !probes.is_empty() {
            page.line(
                tone,
                &format!("  - The failure of {}: `--json` lists the results.", count(probes.len(), "single probe")),
            );
        } else if listed.is_empty() {
            page.line(Tone::Dim, "  Nothing.");
        }
    }
    page.heading("A second loss, and the loss of the daemon");
    if further.iter().any(|case| case.loss == Loss::SecondRegion) {
        page.line(Tone::Dim, "  The first region is a standby again by then, and the cool-down is over.");
    }
    for case in further {
        case.findings.iter().take(MAX_FINDINGS).for_each(|finding| page.line(Tone::Plain, &describe(case, finding)));
        if let more @ 1.. = case.findings.len().saturating_sub(MAX_FINDINGS) {
            page.line(Tone::Dim, &format!("  and {more} more: `--json` lists all"));
        }
    }
    page.finish()
}
