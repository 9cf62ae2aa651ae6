//! Persists the replication state from an incident's opening, or from a later failure of the primary, for a process
//! that starts during the incident.
//!
//! Such a process has never observed the primary and could not predict the data loss. A failover that a crash
//! interrupted would then wait for an operator indefinitely.

use std::time::Duration;

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::regions::stored::Direction;
use crate::detect::detector::Detector;
use crate::detect::monitor::Monitor;
use crate::detect::replication::known_gap::restore_gap;
use crate::journal::queries::has_active_run;
use crate::journal::state::incident::Incident;
use crate::journal::state::run::RunLedger;
use crate::journal::writer::nothing_depends_on;
use crate::model::response::service_roles::FirstFailure;
use crate::model::{
    Health, Hold, JournalEntry, Now, PolicyDecision, ReplicationEvidence, Role, ScenarioSettings, Verdict, WallTime,
};
use crate::notify::context::Emitter;
use crate::plan::application::application_probes;

/// Maximum age of usable evidence. Confirming an outage takes less time, and it is too short for a primary to be made
/// asynchronous unobserved and then fail again.
const MAX_EVIDENCE_AGE: Duration = Duration::from_secs(60);
/// Maximum number of updates per incident, so that a flapping primary cannot fill the journal. The last update records
/// that nothing is known.
const MAX_EVIDENCE_UPDATES: u32 = 20;

/// The number of times within the RPO that the evidence is renewed while a failover is about to start.
const RENEWALS_PER_RPO: u32 = 4;
const MIN_RENEWAL_INTERVAL: Duration = Duration::from_secs(2);

fn recorded_at(incident: &Incident) -> WallTime {
    incident.replication_seen.unwrap_or(incident.opened)
}

/// True if it is time to record that a primary is still down, because the next process counts the time since as loss.
/// While the incident waits for a person, which may take days, only a shutdown does that.
fn is_renewal_due(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings, incident: &Incident) -> bool {
    let Some(rpo) = scenario.rpo.filter(|_| scenario.regions.is_some()) else { return false };
    let is_down = |pair| inputs.monitor.last_writes(scenario, pair, now.mono).ended_at.is_some();
    let was_down = incident.replication.iter().filter(|evidence| evidence.down_since.is_some()).count();
    let interval = (rpo.get() / RENEWALS_PER_RPO).clamp(MIN_RENEWAL_INTERVAL, MAX_EVIDENCE_AGE / 2);
    let waits_for_time = matches!(
        incident.policy_decision,
        Some(PolicyDecision::Hold(
            Hold::Confirming { .. }
                | Hold::StartupGrace { .. }
                | Hold::LowerLayersFirst { .. }
                | Hold::StandbyUnhealthy { .. }
                | Hold::AfterService { .. }
                | Hold::CoolDown { .. }
                | Hold::FailoverLimit { .. }
                | Hold::Flapping { .. }
        ))
    );
    // An aborted run may try for minutes to undo a step in the lost region.
    let waits_for_run = inputs.ledger.active_run_of(&scenario.service).is_some_and(|run| run.abort.is_some());
    let is_about_to_start = now.wall.since(incident.opened) < scenario.rto.get() && (waits_for_time || waits_for_run);
    was_down > 0
        && (inputs.status.is_shutting_down()
            || (is_about_to_start && now.wall.since(recorded_at(incident)) >= interval))
        && scenario.replication.iter().filter(|pair| is_down(pair)).count() == was_down
}

/// True if a process that has only this evidence would predict more than the RPO.
fn exceeds_rpo(scenario: &ScenarioSettings, evidence: &ReplicationEvidence) -> bool {
    let loss = evidence.lag.zip(evidence.down_since).map(|((at, lag), down_since)| lag.time + down_since.since(at));
    loss.zip(scenario.rpo).is_some_and(|(loss, rpo)| loss > rpo.get())
}

/// True if a primary has failed or recovered since the evidence was recorded, or a standby has turned out to lack more than
/// the RPO.
fn replication_changed(monitor: &Monitor, now: Now, scenario: &ScenarioSettings, incident: &Incident) -> bool {
    scenario.replication.iter().any(|pair| {
        let evidence = incident.replication.iter().find(|evidence| evidence.standby == pair.standby);
        let was_down = evidence.is_some_and(|evidence| evidence.down_since.is_some());
        if monitor.last_writes(scenario, pair, now.mono).ended_at.is_some() {
            let exceeds_rpo = |own: &ReplicationEvidence| exceeds_rpo(scenario, own);
            return !was_down
                || (!evidence.is_some_and(exceeds_rpo)
                    && monitor.pair_evidence(scenario, pair, now).as_ref().is_some_and(exceeds_rpo));
        }
        // A primary in an unknown state has not recovered.
        let primary = pair.primary.as_ref().and_then(|primary| monitor.index_of(primary));
        was_down && primary.is_some_and(|index| monitor.verdict(index, now.mono) == Verdict::Up)
    })
}

/// Retains the replication state from a primary's failure, and records it in the journal if an incident is open.
pub(crate) fn record_replication(cx: &mut DecideContext<'_>, now: Now, scenario: &ScenarioSettings) {
    if scenario.replication.is_empty() {
        return;
    }
    cx.monitor.retain_lag(now, scenario);
    let Some(incident) = cx.journal.ledger().open_incident(&scenario.name) else { return };
    // This also matters during the run: a restart must not forget that the primary had recovered.
    let run = incident.run.as_ref().map(|run| cx.journal.run(run));
    let has_run = run.is_some_and(|run| run.counts() && (run.is_recovered() || run.ended.is_some()));
    if has_run || incident.replication_changes >= MAX_EVIDENCE_UPDATES {
        return;
    }
    let has_changed = replication_changed(cx.monitor, now, scenario, incident);
    if !has_changed && !is_renewal_due(cx.inputs(), now, scenario, incident) {
        return;
    }
    let is_last = has_changed && incident.replication_changes + 1 == MAX_EVIDENCE_UPDATES;
    let id = incident.id.clone();
    let replication = if is_last { Vec::new() } else { cx.monitor.replication_evidence(scenario, now) };
    nothing_depends_on(cx.commit(now, JournalEntry::ReplicationSeen { incident: id, replication }));
}

/// Records what every standby lacks at the first failed attempt on a primary, and when its application was healthy, for a
/// process that starts later. `directions` are the service's active directions.
pub(crate) fn record_first_failure(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let (Some(first), inputs) = (directions.first(), cx.inputs()) else { return };
    let has_begun_to_fail = |primary: &Detector| {
        let is_in_doubt = primary.health() == Some(Health::Up) && primary.in_doubt();
        // A provider's API is lost with its region, so no attempt ever says that the database has failed.
        let has_fallen_silent =
            primary.is_api_silent() && primary.last_up.is_some_and(|at| now.mono.since(at) <= MAX_EVIDENCE_AGE);
        (is_in_doubt || has_fallen_silent) && primary.role() == Some(Role::Primary)
    };
    let mut primaries =
        first.scenario.replication.iter().filter_map(|pair| inputs.monitor.primary_of(first.scenario, pair));
    let earlier = inputs.ledger.roles.get(first.service()).and_then(|roles| roles.first_failure.as_ref());
    // A flapping primary must not fill the journal.
    if primaries.any(has_begun_to_fail) && earlier.is_none_or(|earlier| !is_recent(now, earlier.at)) {
        let replication =
            directions.iter().flat_map(|own| inputs.monitor.replication_evidence(own.scenario, now)).collect();
        let checks = directions.iter().flat_map(|own| application_probes(inputs.settings, own.scenario));
        let healthy_at = checks
            .filter_map(|check| Some((check.clone(), now.wall_of(inputs.monitor.detector(check)?.last_up?))))
            .collect();
        let failure = FirstFailure { at: now.wall, replication, healthy_at };
        first.update_roles(cx, now, |roles| roles.first_failure = Some(failure));
    }
}

/// A future time means that the clock was set back, so the evidence may be of any age.
fn is_recent(now: Now, recorded_at: WallTime) -> bool {
    recorded_at <= now.wall && now.wall.since(recorded_at) <= MAX_EVIDENCE_AGE
}

/// Records before a shutdown which primaries are still down.
pub(crate) fn renew_replication(cx: &mut DecideContext<'_>, now: Now) {
    if !cx.status.is_follower() {
        for scenario in cx.settings.scenarios.iter().filter(|scenario| scenario.regions.is_some()) {
            record_replication(cx, now, scenario);
        }
    }
}

/// Restores the replication evidence of the open incidents, and then that of first failures, which only fills gaps.
///
/// The lag is counted from its measurement until this process first observes the primary, as if the primary had
/// accepted writes throughout. For a service with `regions`, the time for which it was seen to be down is left out.
/// Under synchronous commit, the standby has every acknowledged write.
pub(crate) fn restore_replication(cx: &mut DecideContext<'_>, now: Now) {
    let settings = cx.settings;
    let ledger = cx.journal.ledger();
    let of_incidents = ledger.open_incidents().flat_map(|incident| &incident.replication);
    for evidence in of_incidents.chain(ledger.roles.values().flat_map(|roles| &roles.lagging)) {
        restore_gap(cx.monitor, now, evidence);
    }
    for scenario in &settings.scenarios {
        let Some(incident) = ledger.open_incident(&scenario.name) else { continue };
        // The evidence follows the primaries only until the run has recovered the service.
        let is_moving =
            has_active_run(ledger, incident) && !ledger.newest_run_of(incident).is_some_and(RunLedger::is_recovered);
        for evidence in &incident.replication {
            if is_recent(now, recorded_at(incident)) {
                cx.monitor.restore_pair(now, scenario, evidence, recorded_at(incident));
            }
            if is_moving {
                cx.monitor.restore_failure(now, scenario, evidence);
            }
        }
    }
    for log in ledger.roles.values().flat_map(|roles| &roles.promoted_logs).filter(|log| ledger.is_active(&log.run)) {
        cx.monitor.restore_log(now, log);
    }
    for scenario in &settings.scenarios {
        let Some((pair, roles)) = scenario.regions.as_ref().zip(cx.journal.ledger().roles.get(&scenario.service))
        else {
            continue;
        };
        let Some(failure) = &roles.first_failure else { continue };
        if pair.from == roles.active && is_recent(now, failure.at) {
            for evidence in &failure.replication {
                cx.monitor.restore_pair(now, scenario, evidence, failure.at);
            }
        }
    }
}
