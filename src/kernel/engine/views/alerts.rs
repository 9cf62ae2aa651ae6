//! The alerts whose cause lasts. It reads observations and the journal, not what was sent, so that a restarted daemon
//! and every member of a cluster come to the same result.

use std::collections::BTreeSet;

use crate::decide::condition::is_dormant;
use crate::decide::confirm::MIN_UNKNOWN_DURATION;
use crate::decide::context::Inputs;
use crate::decide::placement::alert_state::reminder_key;
use crate::decide::replication::two_primaries::split_pairs;
use crate::engine::probe_down::may_have_down_probe;
use crate::journal::state::incident::Incident;
use crate::model::indexes::ScenarioIndex;
use crate::model::{AlertCause, AlertKey, Membership, Notice, Now, PolicyDecision, ScenarioSettings, Truth};
use crate::notify::alerts::{add_journal_alerts, restate_budgets, restate_incidents};

/// Returns the keys whose cause lasts or cannot be ruled out.
pub(crate) fn open_alerts(inputs: Inputs<'_>, now: Now) -> BTreeSet<AlertKey> {
    let mut open = BTreeSet::new();
    add_journal_alerts(inputs.for_notices(), now, &mut open);
    for (index, scenario) in ScenarioIndex::enumerate(&inputs.settings.scenarios) {
        if !is_dormant(inputs.ledger, scenario) {
            open.extend(
                scenario_causes(inputs, now, index, scenario).map(|cause| AlertKey::new(cause, &scenario.name)),
            );
        }
    }
    open.extend(inputs.notifier.hanging_commits.keys().map(AlertKey::of_hanging_commits));
    let of_services = inputs
        .decider
        .notified
        .iter()
        .filter_map(|(service, notified)| Some(reminder_key(service, notified.reminded_at?)));
    let of_commits =
        inputs.notifier.hanging_commits.iter().filter_map(|(probe, own)| Some(reminder_key(probe, own.reminded_at?)));
    open.extend(of_services.chain(of_commits));
    let storms: BTreeSet<AlertCause> = open.iter().map(|key| key.cause).filter(|cause| cause.can_storm()).collect();
    open.extend(storms.into_iter().map(AlertKey::many));
    open.extend(daemon_causes(inputs, now).map(AlertKey::from));
    open
}

fn scenario_causes(
    inputs: Inputs<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
) -> impl Iterator<Item = AlertCause> + use<> {
    let is_unknown = inputs.decider.state(index).truth == Truth::Unknown;
    let is_flapping = inputs.monitor.flapping_probe(now.mono, scenario).is_some()
        && !inputs.decider.state(index).downtime.is_confirmed();
    let has_no_incident = inputs.ledger.open_incident(&scenario.name).is_none();
    let causes = [
        (AlertCause::Blind, is_unknown),
        (AlertCause::Flapping, is_flapping),
        (AlertCause::ProbeDown, has_no_incident && may_have_down_probe(inputs, now, scenario)),
        (AlertCause::TwoPrimaries, split_pairs(inputs, now, scenario).is_none_or(|pairs| !pairs.is_empty())),
    ];
    causes.into_iter().filter_map(|(cause, lasts)| lasts.then_some(cause))
}

fn daemon_causes(inputs: Inputs<'_>, now: Now) -> impl Iterator<Item = AlertCause> + use<> {
    let Inputs { settings, status, ledger, monitor, .. } = inputs;
    // A process that has just started does not know yet whether it can use the store.
    let is_starting = now.mono < monitor.started().mono + MIN_UNKNOWN_DURATION;
    let has_no_leader = match status.membership() {
        Membership::Follows { leader } => leader.as_ref().is_none_or(|leader| *leader == settings.name),
        _ => false,
    };
    let causes = [
        (AlertCause::Store, status.store_error().is_some() || is_starting),
        (AlertCause::NoLeader, has_no_leader),
        (AlertCause::Standalone, status.is_standalone()),
        (AlertCause::StateInDoubt, status.doubt().is_some()),
        (AlertCause::Takeover, ledger.open_incidents().next().is_some()),
    ];
    causes.into_iter().filter_map(|(cause, lasts)| lasts.then_some(cause))
}

/// Returns notices for the alerts that the journal proves to be open.
pub(crate) fn restate_alerts(inputs: Inputs<'_>, now: Now) -> Vec<Notice> {
    let is_quiet = |incident: &Incident| {
        let index = inputs.decider.scenario_index(&incident.scenario);
        let is_flapping = index.is_some_and(|index| inputs.notifier.scenario(index).is_flapping);
        // The first incident of the outage has paged, and nothing is done about this one.
        let first = incident.outage_of.as_ref().and_then(|first| inputs.ledger.incidents.get(first));
        let is_covered = first.is_some_and(|first| first.closed.is_none_or(|closed| closed > incident.opened))
            && incident.run.is_none()
            && matches!(incident.policy_decision, Some(PolicyDecision::Hold(_)));
        is_flapping || is_covered
    };
    let mut notices = restate_incidents(inputs.for_notices(), now, is_quiet);
    notices.extend(restate_budgets(inputs.for_notices(), now));
    notices
}
