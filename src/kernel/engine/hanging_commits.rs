//! Pages for a primary that answers its probe, but cannot commit for want of a synchronous standby or of storage.
//!
//! That is an outage, but a failover may not end it: the standby is what is missing, or has as little room.

use std::time::Duration;

use crate::decide::condition::is_dormant;
use crate::decide::context::{DecideContext, Inputs};
use crate::decide::guards::admit::{Occasion, Request, admit};
use crate::decide::maintenance::blocking_window;
use crate::decide::placement::advice::advise;
use crate::decide::placement::alert_state::{reminder_interval, reminder_key};
use crate::decide::placement::observe::servers::awaits_any_result;
use crate::decide::regions::stored::{active_directions, open_incident};
use crate::journal::state::run::RunLedger;
use crate::model::{Alert, AlertKey, Importance, NoticeKind, Now, ProbeName, ScenarioSettings, Symptom};
use crate::notify::context::Emitter;
use crate::notify::notifier::HangingCommits;
use crate::wording::views::CommitHang;
use crate::wording::{About, DaemonFact, OutageFact};

/// A commit that has waited longer than this hangs.
const MAX_COMMIT_WAIT: Duration = Duration::from_secs(3);
/// The time for which commits must wait for a standby before the page, so that it may restart.
const PAGE_AFTER: Duration = Duration::from_secs(10);
/// The time without a hanging commit that ends the outage. Clients that give up and try again leave gaps.
const CLEAR_AFTER: Duration = Duration::from_secs(10);

/// Follows a probe's newest result, and reports the start and the end of such an outage.
pub(super) fn track_hanging_commits(cx: &mut DecideContext<'_>, now: Now, index: usize) {
    let (detector, probe) = (cx.monitor.detector_at(index), &cx.settings.probes[index].name);
    let facts = if detector.has_current_facts(now.mono) { detector.facts.as_ref() } else { None };
    let waited = facts.and_then(|facts| facts.commits_hang).filter(|waited| *waited > MAX_COMMIT_WAIT);
    let known = cx.notifier.hanging_commits.get(probe).copied();
    if waited.is_some() && !detector.is_fenced() {
        let mut hanging = known.unwrap_or(HangingCommits {
            since: now.mono,
            seen: now.mono,
            is_reported: false,
            lacks_choice: false,
            is_advice_outdated: false,
            reminded_at: None,
        });
        hanging.seen = now.mono;
        let run = active_run(cx.inputs(), probe);
        // A reprotect changes the choices only if it adds one, and one that fails is tried again and again.
        hanging.is_advice_outdated |= run.is_some_and(|run| !run.is_reprotect()) && lacks_storage(cx.inputs(), probe);
        let has_run = run.is_some();
        let needs_other_command =
            || !has_run && (hanging.is_advice_outdated || (hanging.lacks_choice && can_move(cx.inputs(), now, probe)));
        let is_due = now.mono.since(hanging.since) >= PAGE_AFTER || lacks_storage(cx.inputs(), probe);
        if is_due && (!hanging.is_reported || needs_other_command()) {
            if page(cx, now, probe, AlertKey::of_hanging_commits(probe)) {
                (hanging.is_reported, hanging.is_advice_outdated) = (true, false);
            }
            hanging.lacks_choice = lacks_storage(cx.inputs(), probe) && !can_move(cx.inputs(), now, probe);
        } else if is_reminder_due(cx.inputs(), now, probe, hanging)
            && page(cx, now, probe, reminder_key(probe, now.wall))
        {
            hanging.reminded_at = Some(now.wall);
        }
        cx.notifier.hanging_commits.insert(probe.clone(), hanging);
    } else if let Some(hanging) = known {
        // Waiting clients may use up the connections, so a probe without an answer does not show the end.
        let is_over = now.mono.since(hanging.seen) >= CLEAR_AFTER
            && (facts.is_some() || affected_scenario(cx.inputs(), probe).is_none());
        if is_over {
            cx.notifier.hanging_commits.remove(probe);
        }
        if is_over && hanging.is_reported && !cx.status.is_follower() {
            let subject = DaemonFact::CommitsFlow { probe }.subject();
            let notice = cx.notice(now, NoticeKind::ProbeDown, Importance::Info, None, subject);
            cx.effects.notify(notice.with_alert(Alert::resolved(AlertKey::of_hanging_commits(probe))));
        }
    }
}

/// Returns the most severe scenario whose service writes to the probe's database now.
fn affected_scenario<'a>(inputs: Inputs<'a>, probe: &ProbeName) -> Option<&'a ScenarioSettings> {
    inputs.settings.scenarios.iter().find(|scenario| {
        let is_watched = scenario.replication.iter().any(|pair| pair.primary.as_ref() == Some(probe))
            || scenario.when.down_probes().contains(probe);
        is_watched && !is_dormant(inputs.ledger, scenario) && blocking_window(inputs, scenario).is_none()
    })
}

/// Customers who cannot write are down, so a declared service is reminded of that like of any outage. One with an incident
/// has the reminders of that.
fn is_reminder_due(inputs: Inputs<'_>, now: Now, probe: &ProbeName, hanging: HangingCommits) -> bool {
    let since = hanging.reminded_at.map_or(hanging.since + PAGE_AFTER, |at| now.mono_of(at));
    let is_due = |scenario: &ScenarioSettings| {
        scenario.regions.is_some()
            && now.mono >= since + reminder_interval(scenario.rto.get())
            && open_incident(inputs, &active_directions(inputs.settings, inputs, &scenario.service)).is_none()
    };
    hanging.is_reported && affected_scenario(inputs, probe).is_some_and(is_due)
}

fn active_run<'a>(inputs: Inputs<'a>, probe: &ProbeName) -> Option<&'a RunLedger> {
    let scenario = affected_scenario(inputs, probe).filter(|scenario| scenario.regions.is_some())?;
    inputs.ledger.active_run_of(&scenario.service)
}

/// True if a plain `failover` would be offered and accepted.
fn can_move(inputs: Inputs<'_>, now: Now, probe: &ProbeName) -> bool {
    let Some(ScenarioSettings { service, .. }) = affected_scenario(inputs, probe) else { return false };
    let mut directions = active_directions(inputs.settings, inputs, service).into_iter();
    !awaits_any_result(inputs, now, service)
        && directions.any(|direction| admit(inputs, now, Request::new(Occasion::Command, direction.scenario)).is_ok())
        && !advise(inputs, now, service).is_empty()
}

fn lacks_storage(inputs: Inputs<'_>, probe: &ProbeName) -> bool {
    inputs.monitor.detector(probe).is_some_and(|primary| primary.has(Symptom::StorageFull))
}

/// Returns what the commits of a primary are missing.
pub(super) fn hang_cause<'a>(inputs: Inputs<'_>, probe: &'a ProbeName) -> CommitHang<'a> {
    if lacks_storage(inputs, probe) { CommitHang::Storage { probe } } else { CommitHang::SynchronousStandby { probe } }
}

/// Returns true if the page was sent.
fn page(cx: &mut DecideContext<'_>, now: Now, probe: &ProbeName, key: AlertKey) -> bool {
    if cx.status.is_follower() || cx.notifier.maintenance.of_probe(probe).is_some() {
        return false;
    }
    let Some(ScenarioSettings { name, severity, service, .. }) = affected_scenario(cx.inputs(), probe).cloned() else {
        return false;
    };
    // The page would lack its choices.
    if awaits_any_result(cx.inputs(), now, &service) {
        return false;
    }
    let reason = &hang_cause(cx.inputs(), probe).to_string();
    let moves = lacks_storage(cx.inputs(), probe).then(|| advise(cx.inputs(), now, &service));
    let fact = OutageFact::CannotWrite { reason, moves: moves.as_ref() };
    let subject = fact.of(About { severity: &severity, name: service.as_str() });
    let notice = cx.notice(now, NoticeKind::ProbeDown, Importance::Page, None, subject);
    cx.effects.notify(notice.with_alert(Alert::firing(key)).about_scenario(&name, &severity));
    true
}
