//! The card of protection: the five claims on a service's page, and what is not proved on the overview.

use super::elements::{Line, Tone, merge_alike};
use super::fleet::Service;
use super::inputs::Inputs;
use kernel::model::time_format::format_whole_seconds;
use kernel::report::view::{ClaimState, ClaimView};

pub(super) fn lines(cx: &Inputs<'_>) -> Vec<Line> {
    let is_busy = |service: &&Service<'_>| service.is_down() || service.active_run().is_some();
    if cx.target.incident.is_some() || cx.target.is_wall() || cx.services.iter().any(is_busy) {
        return Vec::new();
    }
    let [service] = cx.services[..] else {
        let unproved = cx.services.iter().filter_map(|service| {
            Some((Tone::Plain, service.name, format!("not proved: {}", service.unproved()?.evidence)))
        });
        let backups = cx.services.iter().filter_map(|service| {
            let own = service.claims?;
            let backup = own.backup.as_ref().filter(|backup| backup.needs_attention(cx.now))?;
            Some((Tone::Warn, service.name, format!("backup: {}", backup.describe(&own.service, cx.now))))
        });
        return merge_alike(backups.chain(unproved).collect());
    };
    let line = |ClaimView { claim, state, evidence, at, .. }: &ClaimView| {
        let tone = match state {
            ClaimState::Proved => Tone::Good,
            ClaimState::NotProved => Tone::Plain,
            ClaimState::Broken => Tone::Warn,
        };
        Line::new(tone, format!("{claim}: {state}: {evidence} ({} ago).", format_whole_seconds(cx.now.since(*at))))
    };
    let backup = service.claims.and_then(|own| {
        let backup = own.backup.as_ref()?;
        let tone = if backup.needs_attention(cx.now) { Tone::Warn } else { Tone::Plain };
        Some(Line::new(tone, format!("Backup: {}.", backup.describe(&own.service, cx.now))))
    });
    service.claims.iter().flat_map(|own| &own.claims).map(line).chain(backup).collect()
}
