//! The precheck: probes the primary once more immediately before a run's first change.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::policy::time_to_decide;
use crate::decide::replication::replica_veto::replica_veto;
use crate::detect::detector::Detector;
use crate::detect::monitor::Monitor;
use crate::detect::voting::quorum;
use crate::detect::voting::quorum::QuorumParams;
use crate::event::EngineEffect;
use crate::journal::queries::is_paused;
use crate::journal::state::ledger::Ledger;
use crate::model::indexes::ScenarioIndex;
use crate::model::{
    AbortCause, CauseKind, Condition, ExpectedState, Gate, GuardStop, Health, Hold, Importance, MonoTime, NoticeKind,
    Now, ProbeName, Purpose, RunId, ScenarioName, StopReason, Subject, Truth, Verdict,
};
use crate::notify::context::Emitter;
use crate::run::abandon::abandon;
use crate::run::context::RunContext;
use crate::run::state::activity::ActivityState;
use crate::run::state::driver::Driver;
use crate::run::state::precheck::{Precheck, PrecheckAttempt};
use crate::wording::RunFact;
use crate::wording::endings::PrecheckFailure;

/// A precheck older than this when the first change is due is repeated. The primary may have recovered during a pause,
/// an approval or a wait.
const PRECHECK_TTL: Duration = Duration::from_secs(10);
/// Time that a precheck may take beyond its probes' timeout.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(1);
/// Time for which a precheck waits for attempts that this daemon was too busy to make.
const MAX_OWN_DELAY: Duration = Duration::from_secs(60);

/// Minimum delay after a failed precheck before the condition is confirmed again.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Maximum delay after repeated failed prechecks, unless `confirm_for` is longer.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Starts the precheck of a run that has made no change and was not started manually.
pub(crate) fn begin_precheck(cx: &mut RunContext<'_>, now: Now, scenario: &ScenarioName) -> Precheck {
    match cx.settings.scenario(scenario).map(|scenario| scenario.when.clone()) {
        Some(when) => request_precheck(cx, now, when),
        None => Precheck::Lost,
    }
}

/// Requests attempts of the probes that the condition requires to be down, and of the anchors, to detect isolation.
fn request_precheck(cx: &mut RunContext<'_>, now: Now, when: Condition) -> Precheck {
    let probes = when.down_probes();
    let timeouts = probes.iter().filter_map(|probe| cx.settings.probe(probe)).map(|probe| probe.timeout.get());
    let deadline = now.mono + timeouts.max().unwrap_or_default() + TIMEOUT_MARGIN;
    if probes.is_empty() {
        return Precheck::Passed { at: now.mono, when, down: Vec::new(), anchored_since: None, is_stale: false };
    }
    let targets = probes.iter().chain(&cx.settings.anchors).cloned();
    cx.effects.extend(targets.map(EngineEffect::ProbeNow));
    Precheck::Running(PrecheckAttempt { when, since: now.mono, deadline, requested: probes, results: BTreeMap::new() })
}

/// Pages that a run continues after earlier failed prechecks, because its start did not page.
fn notify_precheck_passed(cx: &mut RunContext<'_>, now: Now, run: &RunId) {
    let scenario = &cx.journal.run(run).scenario;
    let index = cx.settings.scenario_index(scenario).map(ScenarioIndex);
    let Some(notices) = index.map(|index| cx.notifier.scenario_mut(index)) else { return };
    if std::mem::take(&mut notices.failed_prechecks) > 0 {
        let subject = RunFact::PrecheckPassed.of(run);
        cx.notify_run(now, NoticeKind::RunStarted, Importance::Page, run, subject);
    }
}

/// Returns the earliest time for the next run after a failed precheck. The delay doubles with each failure, so that
/// a flapping primary does not start, abort and page a run every few seconds. A real outage may follow at any time,
/// so the delay stays short and ends at the decision deadline.
fn next_attempt_at(inputs: Inputs<'_>, now: Now, index: ScenarioIndex, run: &RunId) -> MonoTime {
    let scenario = &inputs.settings.scenarios[index];
    let wait = scenario.confirm_for.get().max(MIN_RETRY_DELAY);
    let doublings = inputs.notifier.scenario(index).failed_prechecks.saturating_sub(1).min(5);
    let at = now.mono + wait.saturating_mul(1 << doublings).min(MAX_RETRY_DELAY).max(wait);
    let incident = inputs.ledger.runs[run].incident.as_ref().and_then(|id| inputs.ledger.incidents.get(id));
    let decision_deadline = incident.map_or(at, |incident| now.mono + time_to_decide(inputs, now, scenario, incident));
    at.min(decision_deadline).max(now.mono + wait)
}

/// Applies the result of a probe attempt to the prechecks.
pub(crate) fn record_precheck_result(cx: &mut RunContext<'_>, index: usize, started: MonoTime, health: Health) {
    let probe = &cx.monitor.detector_at(index).settings.name;
    for position in cx.runs.index.update(cx.journal.ledger(), &cx.runs.drivers).of_probe(probe) {
        match &mut cx.runs.drivers[position].precheck {
            Precheck::Running(attempt)
                if started >= attempt.since && (attempt.requested.is_empty() || attempt.requested.contains(probe)) =>
            {
                attempt.results.insert(probe.clone(), health);
            }
            // The journal write between the precheck and the change takes as long as the store does. An attempt
            // that arrives now started after the one that saw the probe down, though perhaps before the precheck
            // was evaluated.
            Precheck::Passed { down, is_stale, .. } if health == Health::Up => *is_stale |= down.contains(probe),
            _ => {}
        }
    }
}

/// Advances the precheck. Returns true if it failed and the run is aborted.
pub(crate) fn drive_precheck(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver) -> bool {
    if matches!(driver.precheck, Precheck::Open) {
        return false;
    }
    let run = cx.journal.run(&driver.run);
    // A lead without a database may have changed nothing, long after its unit has begun to move. To end its run then would
    // leave some members in each region (right.toml: "a precheck is not repeated").
    let has_unit_begun = || cx.journal.ledger().has_follower_begun(run, cx.decider.units().group_of(&run.service));
    if run.has_changes() || run.accepted.iter().any(accepts_working_primary) || has_unit_begun() {
        driver.precheck = Precheck::Open;
        return false;
    }
    if let Some(until) = cx.monitor.tilt_until() {
        let is_recent = now.wall.since(run.started) < MAX_OWN_DELAY;
        let when = match &driver.precheck {
            Precheck::Passed { when, .. } | Precheck::Running(PrecheckAttempt { when, .. }) if is_recent => {
                when.clone()
            }
            _ => return fail_precheck(cx, now, driver, PrecheckFailure::Tilt),
        };
        // Only the attempts after the tilt count.
        let (requested, deadline) = (when.down_probes(), until + TIMEOUT_MARGIN);
        driver.precheck =
            Precheck::Running(PrecheckAttempt { when, since: until, deadline, requested, results: BTreeMap::new() });
        return false;
    }
    if let Precheck::Passed { anchored_since: Some(since), is_stale, .. } = &mut driver.precheck {
        // If this daemon was isolated since the precheck, it could have missed a recovery.
        *is_stale |= cx.monitor.is_isolated_since(*since);
    }
    match &driver.precheck {
        Precheck::Open => false,
        Precheck::Lost => fail_precheck(cx, now, driver, PrecheckFailure::ScenarioRemoved),
        Precheck::Passed { at, when, is_stale, .. } => {
            let is_ready = driver.steps.iter().any(|step| matches!(step.state, ActivityState::Ready { .. }));
            if is_ready
                && (*is_stale || now.mono.since(*at) > PRECHECK_TTL)
                && !is_paused(cx.journal.ledger(), &driver.run)
            {
                let when = when.clone();
                driver.precheck = request_precheck(cx, now, when);
            }
            false
        }
        Precheck::Running(attempt) => {
            match evaluate_precheck(cx.monitor, cx.journal.ledger(), attempt, &driver.run, now.mono) {
                Truth::True => {
                    if let Some(reason) = replica_veto_reason(cx.inputs(), now, &driver.run) {
                        return fail_precheck(cx, now, driver, PrecheckFailure::ReplicaVeto(reason));
                    }
                    let mut down = attempt.when.down_probes();
                    down.retain(|probe| attempt.results.get(probe) != Some(&Health::Up));
                    let anchored = (!cx.monitor.is_isolated_since(attempt.since)).then_some(attempt.since);
                    driver.precheck = Precheck::Passed {
                        at: now.mono,
                        when: attempt.when.clone(),
                        down,
                        anchored_since: anchored,
                        is_stale: false,
                    };
                    notify_precheck_passed(cx, now, &driver.run);
                    false
                }
                Truth::False => fail_precheck(cx, now, driver, PrecheckFailure::PrimaryAnswered),
                Truth::Unknown if now.mono < attempt.deadline => false,
                Truth::Unknown if is_delayed_here(cx.monitor, attempt, now.mono) => {
                    driver.precheck =
                        Precheck::Running(PrecheckAttempt { deadline: now.mono + TIMEOUT_MARGIN, ..attempt.clone() });
                    false
                }
                Truth::Unknown => fail_precheck(cx, now, driver, PrecheckFailure::Unconfirmed),
            }
        }
    }
}

/// True if a result is missing only because this daemon is busy, and lacks the time or the sockets. Every attempt ends
/// with a result of some kind.
fn is_delayed_here(monitor: &Monitor, attempt: &PrecheckAttempt, now: MonoTime) -> bool {
    let is_delayed = |probe: &Detector| {
        let cause = probe.latest.as_ref().and_then(|latest| latest.cause.as_ref()).map(|cause| cause.kind);
        probe.attempted_at() < Some(attempt.since)
            || matches!(cause, Some(CauseKind::Stalled | CauseKind::LocalResource))
    };
    let probes = attempt.requested.iter().chain(&monitor.settings().anchors);
    now.since(attempt.since) < MAX_OWN_DELAY && probes.filter_map(|probe| monitor.detector(probe)).any(is_delayed)
}

/// True if an operator who overrules this stop has chosen the promoted target over a primary that takes writes.
fn accepts_working_primary(stop: &GuardStop) -> bool {
    stop.reason == StopReason::StrandedWrites && matches!(stop.gate, Gate::AfterPromotion | Gate::BeforeTraffic)
}

/// A replica may have received a message from the primary since the run started.
fn replica_veto_reason(inputs: Inputs<'_>, now: Now, run: &RunId) -> Option<Hold> {
    let scenario = inputs.settings.scenario(&inputs.ledger.runs[run].scenario)?;
    replica_veto(inputs, now, scenario)
}

fn fail_precheck(cx: &mut RunContext<'_>, now: Now, driver: &Driver, reason: PrecheckFailure) -> bool {
    let scenario = cx.journal.run(&driver.run).scenario.clone();
    // The run may have found its promotion done by a person, and so be past its point of no return.
    if !abandon(cx, now, &driver.run, AbortCause::PrecheckFailed { reason: reason.to_string() }) {
        return false;
    }
    if let Some(index) = cx.settings.scenario_index(&scenario).map(ScenarioIndex) {
        let failed = &mut cx.notifier.scenario_mut(index).failed_prechecks;
        *failed = failed.saturating_add(1);
        cx.decider.state_mut(index).met_since = None;
        cx.decider.state_mut(index).not_before = Some(next_attempt_at(cx.inputs(), now, index, &driver.run));
    }
    true
}

fn evaluate_precheck(
    monitor: &Monitor,
    ledger: &Ledger,
    attempt: &PrecheckAttempt,
    run: &RunId,
    now: MonoTime,
) -> Truth {
    // If an approver substituted for the quorum, the evidence that was shown must still be true.
    let without_quorum = matches!(ledger.runs[run].purpose, Purpose::Approved { without_quorum: Some(_), .. });
    let is_down =
        |probe: &ProbeName| monitor.index_of(probe).is_some_and(|index| monitor.down_since(index, now).is_some());
    attempt.when.evaluate(&mut |subject: &Subject| {
        if subject.is != ExpectedState::Down {
            let condition = Condition::Probe(subject.clone());
            return if without_quorum {
                monitor.truth_without_quorum(&condition, now)
            } else {
                monitor.truth(&condition, now)
            };
        }
        match attempt.results.get(&subject.probe) {
            Some(Health::Up) => Truth::False,
            // Down from here. The anchors must respond too, or else this daemon is isolated.
            Some(Health::Down)
                if !monitor.is_isolated_since(attempt.since) && (!without_quorum || is_down(&subject.probe)) =>
            {
                Truth::True
            }
            // This daemon cannot observe the probe itself. A quorum of other vantages suffices (S4).
            Some(Health::Down | Health::Unknown) | None if now >= attempt.deadline => {
                if peers_confirm_down(monitor, attempt, &subject.probe, now) { Truth::True } else { Truth::Unknown }
            }
            Some(Health::Down | Health::Unknown) | None => Truth::Unknown,
        }
    })
}

/// True if a quorum of other vantages sees the probe down *now*. A verdict accepts votes that are several intervals
/// old, but this is the last check before a change. A vote counts only if it was observed since the precheck
/// started, or is as recent as a live witness can provide: one interval, one attempt and the transit time. A silent
/// witness does not count.
fn peers_confirm_down(monitor: &Monitor, attempt: &PrecheckAttempt, probe: &ProbeName, now: MonoTime) -> bool {
    let Some(index) = monitor.index_of(probe) else { return false };
    let empty_detector = Detector::new(monitor.detector_at(index).settings.clone());
    let query = QuorumParams {
        now,
        required: monitor.settings().quorum,
        domain: &monitor.settings().domain,
        isolated: None,
        tilt: false,
    };
    let settings = &empty_detector.settings;
    let max_age = settings.interval.get().saturating_add(settings.timeout.get()).saturating_add(TIMEOUT_MARGIN);
    let is_current = |observed_at: MonoTime| observed_at >= attempt.since || now.since(observed_at) <= max_age;
    // A witness in the same failure domain shares this daemon's view, so only other domains count.
    let elsewhere = monitor.peer_votes(index).iter().filter(|peer| peer.domain != monitor.settings().domain);
    let others: Vec<_> = elsewhere.filter(|peer| is_current(peer.seen)).cloned().collect();
    matches!(quorum::verdict(&query, &empty_detector, &others), Verdict::Down { .. })
}
