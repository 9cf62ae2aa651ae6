//! The result of a failover: where the service runs, how long it was down, what was lost, and what comes next.

use super::elements::{Line, Tone, common_value, format_services};
use super::fleet::{Service, State};
use super::inputs::{Inputs, names};
use crate::report::sentences::{Stranded, stranded};
use kernel::model::time_format::{format_span, format_whole_seconds};
use kernel::report::view::{RunView, StandbyState};

/// Is shown while a failover is recent, and until the region that was lost is a standby again.
pub(super) fn lines(cx: &Inputs<'_>) -> Vec<Line> {
    let is_news = |service: &&Service<'_>| {
        let mut standbys = service.placement.iter().flat_map(|placement| &placement.standbys);
        let is_open = standbys.any(|standby| standby.state != StandbyState::Ready);
        service.moved.is_some() && !service.is_down() && (is_open || service.state == State::Back)
    };
    let moved: Vec<&Service<'_>> = cx.services.iter().copied().filter(is_news).collect();
    let failover = |service: &&Service<'_>| {
        let id = service.placement?.moved_by.as_ref()?;
        cx.status.active_runs().iter().chain(&cx.snapshot.records.runs).find(|run| run.id == *id)
    };
    let runs: Vec<&RunView> = moved.iter().filter_map(failover).collect();
    let Some(longest) = runs.iter().filter_map(|run| Some(run.recovered.or(run.ended)?.since(run.outage_start))).max()
    else {
        return Vec::new();
    };
    let region =
        common_value(moved.iter().map(|service| service.region)).map_or("the backup", |region| region.as_str());
    let (subject, down) = (format_services(&names(&moved)), format_whole_seconds(longest));
    let place = match moved.len() {
        1 => format!("{subject} runs in {region}. It was down for {down}."),
        _ => format!("{subject} run in {region}. They were down for up to {down}."),
    };
    // The snapshot has only the newest runs.
    let is_partial = runs.len() < moved.len();
    let scope = format!("Time and loss are those of {} of them. The report has all.", runs.len());
    let scope = is_partial.then(|| Line::new(Tone::Warn, scope));
    [Line::new(Tone::Good, place), loss(cx, &runs)].into_iter().chain(scope).chain(next(&moved)).collect()
}

/// A loss is only known once the old primary has been compared with the new one.
fn loss(cx: &Inputs<'_>, runs: &[&RunView]) -> Line {
    // A reprotect says where it has saved the writes, so its line comes first.
    let found_by_reprotect = |run: &RunView| {
        let incident = run.incident.as_ref().and_then(|id| cx.snapshot.incident(id));
        incident.into_iter().flat_map(|incident| &incident.timeline).filter_map(|line| stranded(&line.text))
    };
    let mut found = runs.iter().flat_map(|run| found_by_reprotect(run));
    if let Some(Stranded::Writes(line)) = found.find(|found| *found != Stranded::Nothing) {
        let more = if runs.len() > 1 { " The report has the other services." } else { "" };
        return Line::new(Tone::Warn, format!("{line}.{more}"));
    }
    let mut lost = runs.iter().flat_map(|run| &run.measured_loss).filter(|divergence| !divergence.is_none());
    if let Some(first) = lost.next() {
        let more = match lost.count() {
            0 => String::new(),
            count => format!(", and more in {count} other databases"),
        };
        return Line::new(Tone::Bad, format!("Stranded: {} that only the old primary has{more}.", first.writes));
    }
    // Each database of a service is compared by itself. A reprotect says "none" even if it could count only one of them.
    let is_compared = |run: &&RunView| {
        run.measured_loss.len() >= run.replication.len().max(1)
            || (run.replication.len() <= 1 && found_by_reprotect(run).next().is_some())
    };
    if runs.iter().all(is_compared) {
        return Line::new(
            Tone::Good,
            "Nothing was lost: the old primary has been compared with the new one.".to_owned(),
        );
    }
    let text = match runs.iter().filter_map(|run| run.predicted_loss).max() {
        Some(loss) => {
            format!(
                "The new primary lacks about {} of writes, as predicted. It has not been measured.",
                format_span(loss.get())
            )
        }
        None if runs.iter().all(|run| run.replication.is_empty()) => "No loss was measured.".to_owned(),
        None => "What was lost is not known yet.".to_owned(),
    };
    Line::new(Tone::Plain, text)
}

fn next(moved: &[&Service<'_>]) -> Option<Line> {
    let placements = moved.iter().filter_map(|service| service.placement);
    let standbys = placements.flat_map(|placement| &placement.standbys);
    let standby = standbys.min_by_key(|standby| match standby.state {
        StandbyState::NeedsReprotect | StandbyState::NotReplicating => 0,
        StandbyState::Down | StandbyState::Unknown => 1,
        StandbyState::Reprotecting => 2,
        StandbyState::Ready => 3,
    })?;
    let region = &standby.region;
    Some(match standby.state {
        StandbyState::NeedsReprotect | StandbyState::NotReplicating => {
            Line::new(Tone::Warn, format!("Next: reprotect {region}. Until then there is no standby."))
        }
        StandbyState::Down | StandbyState::Unknown => Line::new(
            Tone::Warn,
            format!("Waiting for {region}: it is fenced when it returns. Until then there is no standby."),
        ),
        StandbyState::Reprotecting => {
            Line::new(Tone::Busy, format!("{region} is becoming a standby. There is nothing to do."))
        }
        StandbyState::Ready => Line::new(Tone::Plain, format!("Next: switch over to {region}, whenever you choose.")),
    })
}
