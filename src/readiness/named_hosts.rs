//! Locates the hosts to which a database itself connects, such as foreign servers. Its standby would need them too.

use super::inputs::ReadinessConfig;
use kernel::model::{DependencyLocation, Finding, PlanName, Readiness};
use kernel::plan::layout::is_in;
use providers::sdk::readiness::{AFFECTS, DIFFERENCE, NEEDS_HOST, NOT_PROVED};

/// Judges a finding that names such a host. The sides are compared by the `reprotect` that would follow a failover, so
/// the region that it rejoins is the one that would be lost.
pub(super) fn locate(config: &ReadinessConfig, reprotect: &PlanName, finding: Finding) -> Finding {
    let Some(host) = finding.measured.get(NEEDS_HOST).cloned() else { return finding };
    let mut pairs = config.scenarios_naming(reprotect).filter_map(|scenario| scenario.regions.as_deref());
    let Some(lost) = pairs.find(|pair| pair.reprotect.as_ref() == Some(reprotect)).map(|pair| &pair.to) else {
        return finding;
    };
    let finding = finding.with_measurement(DIFFERENCE, format!("host {host}"));
    match config.place_of(&host) {
        DependencyLocation::Region(region) if is_in(&region.as_str().into(), lost.as_str()) => {
            let reason = format!("the database connects to {host}, which would be lost with {lost}");
            Finding { verdict: Readiness::NotReady { reason }, ..finding }.with(AFFECTS, "the clients")
        }
        DependencyLocation::Unsaid => finding.with_measurement(
            NOT_PROVED,
            format!("the database connects to {host}, whose region is unknown: add it to [readiness.places]"),
        ),
        DependencyLocation::Region(_) | DependencyLocation::Here | DependencyLocation::Anywhere => finding,
    }
}
