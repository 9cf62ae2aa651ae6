//! Builds the views of probes and vantages.

use crate::decide::context::Inputs;
use crate::decide::placement::observe::parts::is_standby_idle;
use crate::decide::regions::stored::Direction;
use crate::detect::monitor::Monitor;
use crate::model::indexes::ScenarioIndex;
use crate::model::{Health, Now, Verdict};
use crate::report::view::{ProbeView, VantageView};

pub(crate) fn vantage_views(monitor: &Monitor, now: Now) -> Vec<VantageView> {
    let mut views = vec![own_vantage(monitor, now)];
    // Witnesses do not vote on this daemon's anchors.
    let voted = monitor.settings().probes.iter().filter(|probe| !monitor.settings().anchors.contains(&probe.name));
    let shortest = voted.map(|probe| probe.max_age.get()).min().unwrap_or_default();
    let silent = monitor.silent_witnesses(shortest, now.mono);
    views.extend(monitor.settings().witnesses.iter().map(|witness| {
        let healths = monitor.detectors().iter().enumerate().flat_map(|(index, detector)| {
            let fresh =
                monitor.peer_votes(index).iter().filter(|vote| vote.is_fresh(now.mono, detector.settings.max_age));
            fresh.filter(|vote| vote.vantage == witness.name).map(|vote| vote.health)
        });
        let (up, down, unknown) = tally(healths);
        VantageView {
            name: witness.name.clone(),
            domain: witness.domain.clone(),
            own: false,
            heard: monitor.last_contact(&witness.name).map(|at| now.wall_of(at)),
            silent: silent.iter().any(|entry| entry.name == witness.name),
            up,
            down,
            unknown,
        }
    }));
    views
}

fn own_vantage(monitor: &Monitor, now: Now) -> VantageView {
    let (up, down, unknown) = tally(monitor.each_local_vote(now).map(|vote| vote.health));
    let newest_age = monitor.each_local_vote(now).map(|vote| vote.age_ms).min().map(std::time::Duration::from_millis);
    VantageView {
        name: monitor.settings().name.clone(),
        domain: monitor.settings().domain.clone(),
        own: true,
        heard: newest_age.map(|age| now.wall.minus(age)),
        silent: newest_age.is_none(),
        up,
        down,
        unknown,
    }
}

/// Returns the view of each probe, in the order of the settings.
pub(crate) fn probe_views(inputs: Inputs<'_>, now: Now) -> Vec<ProbeView> {
    let (monitor, parts) = (inputs.monitor, inputs.decider.parts());
    let mut views: Vec<ProbeView> =
        (0..monitor.detectors().len()).map(|index| probe_view(monitor, now, index)).collect();
    // No witness votes on these.
    for index in parts.process_probes().filter_map(|probe| monitor.index_of(probe)) {
        if monitor.detector_at(index).has_current_facts(now.mono) {
            (views[index].health, views[index].why) = (Health::Up, String::new());
        }
    }
    let directions = ScenarioIndex::enumerate(&inputs.settings.scenarios)
        .filter_map(|(index, _)| Direction::at(inputs.settings, index));
    for direction in directions.filter(|own| own.is_active(inputs.ledger) && is_standby_idle(inputs, now, *own)) {
        let probes =
            parts.of(direction.service()).applications.get(&direction.pair.to).into_iter().flat_map(|own| &own.probes);
        for index in probes.filter_map(|probe| monitor.index_of(probe)) {
            if views[index].health == Health::Down {
                views[index].why = format!("{}{}", ProbeView::EXPECTED, views[index].why);
            }
        }
    }
    views
}

fn probe_view(monitor: &Monitor, now: Now, index: usize) -> ProbeView {
    let detector = monitor.detector_at(index);
    let verdict = monitor.verdict(index, now.mono);
    let cause = detector.latest.as_ref().and_then(|latest| latest.cause.as_ref()).map(ToString::to_string);
    let reason = match &verdict {
        // Show the cause even if the probe has not fallen yet.
        Verdict::Up | Verdict::Down { .. } => cause.unwrap_or_default(),
        Verdict::Inconclusive(reason) => monitor.describe_inconclusive(index, *reason, now.mono),
    };
    ProbeView {
        name: detector.settings.name.clone(),
        region: detector.settings.region.clone(),
        zone: detector.settings.zone.clone(),
        anchor: monitor.settings().anchors.contains(&detector.settings.name),
        health: verdict.health(),
        degraded: verdict == Verdict::Up && monitor.is_degraded(index, now.mono),
        why: reason,
        since: detector.health().map(|_| now.wall_of(detector.since())),
        last_seen: detector.latest.as_ref().map(|latest| now.wall_of(latest.started)),
        latency_ms: detector.latency.map(|latency| latency.as_secs_f64() * 1000.0),
        facts: detector.facts.clone().map(|facts| Box::new((*facts).into())),
        fast: detector.in_doubt() && detector.window.is_none(),
        flapping_until: monitor.flapping_until(index, now.mono).map(|until| now.wall_of(until)),
    }
}

/// Counts the up, down and unknown votes.
fn tally(votes: impl Iterator<Item = Health>) -> (usize, usize, usize) {
    votes.fold((0, 0, 0), |(up, down, unknown), health| match health {
        Health::Up => (up + 1, down, unknown),
        Health::Down => (up, down + 1, unknown),
        Health::Unknown => (up, down, unknown + 1),
    })
}
