//! The region's own failover goes first (S18).
//!
//! `local_failover_first` gives it a fixed time. Without that key, a service with several regions goes by what the
//! provider of its databases reports:
//!
//! | the provider's API | the failover waits |
//! |---|---|
//! | is silent, or calls the database failed, stopped or deleted | not at all |
//! | shows a standby in the region | for the time that the probe names, from the first failure |
//! | shows a reboot, a patch, a failover or a recovery | until that ends, and the application has reconnected |
//!
//! A restart that the database's operator reports is waited for beyond the fixed time too.
//!
//! A reported wait never costs the RTO. Nor does it cost the RPO, if the provider shows no repair after a minute.

use std::time::Duration;

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::deadline::time_within_rpo;
use crate::decide::guards::guard::GuardContext;
use crate::decide::placement::observe::fault::{has_given_up_switchover, outage_start};
use crate::decide::policy::{effective_mode, time_to_decide};
use crate::decide::regions::stored::Direction;
use crate::detect::detector::Detector;
use crate::event::EngineEffect;
use crate::journal::state::incident::Incident;
use crate::model::indexes::ScenarioIndex;
use crate::model::{CauseKind, Condition, Health, Mode, MonoTime, Now, ScenarioSettings};

/// The time that an application gets to reconnect after its database was repaired.
const RECONNECT_TIME: Duration = Duration::from_secs(60);
/// The wait for a provider that has throttled every call since the daemon started. It may be at work.
const UNREPORTED_GRACE: Duration = Duration::from_secs(180);
/// The time that a provider gets to show its own failover, even if the predicted loss passes the RPO meanwhile.
pub(crate) const MIN_GRACE: Duration = Duration::from_secs(60);
/// Minimum time between two requests for a report.
const REQUEST_INTERVAL: Duration = Duration::from_secs(5);

/// The time that a failover within the region gets.
pub(crate) struct LocalFailoverWait {
    /// The name of what may recover.
    pub(crate) layer: String,
    pub(crate) until: MonoTime,
}

/// Returns the wait of the scenario's incident. It may have passed.
pub(crate) fn local_failover_wait(cx: GuardContext<'_>, index: ScenarioIndex) -> Option<LocalFailoverWait> {
    let GuardContext { inputs, now, scenario, incident } = cx;
    let incident = incident?;
    let began = outage_start(inputs, now, incident);
    if let Some(configured) = &scenario.local_failover_first {
        let remaining = configured.grace.get().saturating_sub(now.mono.since(began));
        let until = (now.mono + remaining).max(restart_end(cx, incident).unwrap_or(MonoTime::ZERO));
        return Some(LocalFailoverWait { layer: configured.layer.clone(), until });
    }
    let direction = Direction::at(inputs.settings, index)?;
    let waits: Vec<_> = reporters(inputs, direction).map(|probe| (probe, reported_wait(probe, began))).collect();
    // One database that will not recover moves the service, so waiting for the others gains nothing.
    if waits.iter().any(|(_, wait)| *wait == Wait::Lost) || has_given_up_switchover(inputs.ledger, incident) {
        return None;
    }
    let (probe, wait) = waits.into_iter().max_by_key(|(_, wait)| *wait)?;
    let latest = latest_end(inputs, now, direction.scenario, incident);
    let until = match wait {
        Wait::Until(until) if shows_no_repair(probe, began) => {
            let within_rpo = time_within_rpo(inputs, now, scenario, incident);
            let limit = within_rpo.map_or(latest, |remaining| (now.mono + remaining).max(began + MIN_GRACE));
            until.min(limit).min(latest)
        }
        Wait::Until(until) => until.min(latest),
        _ => latest,
    };
    Some(LocalFailoverWait { layer: probe.settings.name.to_string(), until })
}

/// Returns the time at which the application has reconnected after a restart of its database.
///
/// CloudNativePG restarts each primary that it has promoted, and refuses logins for minutes. A move would not help: it
/// would clone over a good primary, and end with the same restart in the other region. The probe turns down once the
/// restart outlasts its timeout. From then on the wait does not cost the RTO.
fn restart_end(cx: GuardContext<'_>, incident: &Incident) -> Option<MonoTime> {
    let end_of = |probe: &Detector| {
        let reconnected = probe.restarting_at? + probe.settings.interval.get() + RECONNECT_TIME;
        Some(match probe.health() {
            Some(Health::Up) => reconnected,
            _ => reconnected.min(latest_end(cx.inputs, cx.now, cx.scenario, incident)),
        })
    };
    let primaries = cx.scenario.replication.iter().filter_map(|pair| pair.primary.as_ref());
    primaries.filter_map(|probe| cx.inputs.monitor.detector(probe)).filter_map(end_of).max()
}

/// True if the provider answers, and has not begun to repair the database in this outage.
fn shows_no_repair(probe: &Detector, outage_start: MonoTime) -> bool {
    let report = probe.local_failover.as_deref();
    report.is_some_and(|report| Some(report.at) == probe.attempted_at() && report.repairing_at < Some(outage_start))
}

/// The wait for one database, shortest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Wait {
    /// Nothing in the region will bring it back.
    Lost,
    Until(MonoTime),
    /// The provider is at work, and has named no end.
    WhileRepairing,
}

fn reported_wait(probe: &Detector, outage_start: MonoTime) -> Wait {
    let Some(report) = probe.local_failover.as_deref() else { return Wait::Until(outage_start + UNREPORTED_GRACE) };
    let is_current = Some(report.at) == probe.attempted_at();
    if is_current && report.is_repairing() {
        return Wait::WhileRepairing;
    }
    let has_failed = probe.last_bad == probe.attempted_at();
    // After an answer during the outage, one failed call does not show that the region is gone.
    let is_gone = probe.is_api_silent() && (report.at < outage_start || probe.health() == Some(Health::Unknown));
    if has_failed || is_gone {
        return Wait::Lost;
    }
    let reconnected = report.repairing_at.map(|at| at + probe.settings.interval.get() + RECONNECT_TIME);
    Wait::Until((outage_start + report.grace).max(reconnected.unwrap_or(MonoTime::ZERO)))
}

fn is_throttled(probe: &Detector) -> bool {
    probe.latest_cause() == Some(CauseKind::LocalThrottled)
}

/// Returns the last moment at which the failover still meets the RTO. Approvers get half of the time until then.
fn latest_end(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings, incident: &Incident) -> MonoTime {
    let decide_by = now.mono + time_to_decide(inputs, now, scenario, incident);
    if effective_mode(inputs.settings, inputs.ledger, scenario) != Mode::Approve {
        return decide_by;
    }
    let began = outage_start(inputs, now, incident);
    began + decide_by.since(began) / 2
}

/// Returns the probes through which a provider reports on the databases of the active region.
pub(crate) fn reporters<'a>(inputs: Inputs<'a>, direction: Direction<'a>) -> impl Iterator<Item = &'a Detector> {
    database_probes(inputs, direction).filter(|probe| probe.local_failover.is_some() || is_throttled(probe))
}

/// Returns the probes of the active region's databases. One with a login has a second, which would show its return.
fn database_probes<'a>(inputs: Inputs<'a>, direction: Direction<'a>) -> impl Iterator<Item = &'a Detector> {
    let primaries = direction.scenario.replication.iter().filter_map(|pair| pair.primary.as_ref());
    let returned = direction.reversed(inputs.settings, inputs).and_then(|back| back.pair.reprotect_when.as_ref());
    let of_return = returned.into_iter().flat_map(Condition::subjects).map(|subject| &subject.probe);
    primaries.chain(of_return).filter_map(move |probe| inputs.monitor.detector(probe))
}

/// Probes the databases at the start of an outage, because their probes may run only every few minutes. It does so
/// again while the calls are throttled.
pub(crate) fn request_reports(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    let inputs = cx.inputs();
    let Some(incident) = inputs.ledger.open_incident(&direction.scenario.name) else { return };
    let is_recent =
        inputs.decider.state(direction.index).reports_requested.is_some_and(|at| now.mono < at + REQUEST_INTERVAL);
    if incident.run.is_some() || is_recent {
        return;
    }
    let began = outage_start(inputs, now, incident);
    // A scheduled attempt may have repeated an older answer, to stay within the provider's rate limit.
    let is_first = inputs.decider.state(direction.index).reports_requested < Some(began);
    let is_missing = |probe: &&Detector| {
        let has_answered = probe.local_failover.as_ref().is_some_and(|report| report.at >= began);
        probe.attempted_at() < Some(began) || (is_first && has_answered) || (!has_answered && is_throttled(probe))
    };
    let mut missing: Vec<_> =
        database_probes(inputs, direction).filter(is_missing).map(|probe| probe.settings.name.clone()).collect();
    missing.sort_unstable();
    missing.dedup();
    if !missing.is_empty() {
        cx.decider.state_mut(direction.index).reports_requested = Some(now.mono);
        cx.effects.extend(missing.into_iter().map(EngineEffect::ProbeNow));
    }
}
