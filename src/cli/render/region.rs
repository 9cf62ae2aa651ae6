//! The outlook for a regional outage: the waves in which services recover, and when.

use std::fmt::Write as _;

use super::style::{Style, Tone, sanitize};
use super::time::format_span;
use kernel::plan::RegionOutlook;
use kernel::wording::names::Procedure;

/// Maximum number of services listed by name in a wave.
const MAX_NAMED_SERVICES: usize = 6;

/// Renders one paragraph for each region.
pub fn render_regions(regions: &[RegionOutlook], style: &Style) -> String {
    let mut text = String::new();
    for RegionOutlook { region, waves, back, tightest } in regions {
        let count: usize = waves.iter().map(|wave| wave.services.len()).sum();
        let line = format!("If {region} is lost, its {count} services are back within {}:", format_span(back.get()));
        let _ = writeln!(text, "\n{}", style.paint(Tone::Head, &sanitize(&line)));
        for (number, wave) in (1..).zip(waves) {
            let names: Vec<&str> =
                wave.services.iter().take(MAX_NAMED_SERVICES).map(|service| service.as_str()).collect();
            let more = wave.services.len().saturating_sub(MAX_NAMED_SERVICES);
            let more = if more == 0 { String::new() } else { format!(" and {more} more") };
            let _ =
                writeln!(text, "  {number}. {}{more}: {}", sanitize(&names.join(", ")), format_span(wave.back.get()));
        }
        let after = tightest.after.as_ref().map(|after| format!(", because it waits for {after}")).unwrap_or_default();
        let (tone, label) = match tightest.back <= tightest.rto {
            true => (Tone::Plain, "closest to its RTO"),
            false => (Tone::Bad, "MISSES its RTO"),
        };
        let (back, rto) = (format_span(tightest.back.get()), format_span(tightest.rto.get()));
        let mut services = waves.iter().flat_map(|wave| &wave.services).map(|service| service.as_str());
        let scenario = tightest.scenario.as_str();
        let name = services.rfind(|service| Procedure::of_scenario(scenario, service).is_some()).unwrap_or(scenario);
        let line = format!("  {label}: {name}, {back} of {rto}{after}");
        let _ = writeln!(text, "{}", style.paint(tone, &sanitize(&line)));
    }
    text
}
