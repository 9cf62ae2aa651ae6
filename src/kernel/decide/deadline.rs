//! The time by which people must answer. Pages, reminders, `on_no_answer` and the console all use it.

use std::time::Duration;

use crate::decide::approval::forecast::time_for_dependents;
use crate::decide::context::Inputs;
use crate::decide::placement::observe::delays::Delays;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::fault::outage_start;
use crate::decide::policy::{decide_by, time_to_decide};
use crate::decide::regions::stored::Direction;
use crate::journal::state::incident::Incident;
use crate::model::time_format::COMMAND_LIFETIME;
use crate::model::{HumanDuration, Now, OnNoAnswer, Purpose, ScenarioSettings, WallTime};
use crate::plan::{precheck_budget, time_to_promotion};

/// The least time that people get between a request and a deadline that is earlier than the service's own RTO calls for.
const MIN_NOTICE: Duration = Duration::from_secs(30);

/// Returns the time left until the last moment at which the failover meets the RPO, the service's RTO, and the RTOs of
/// the services that wait for it.
pub(crate) fn time_to_answer(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    incident: &Incident,
) -> Duration {
    if follows_unanswered_move(inputs, scenario, incident) {
        return Duration::ZERO;
    }
    let own = time_to_decide(inputs, now, scenario, incident);
    let within_rpo = || {
        let observed = evidence(inputs, now, Direction::named(inputs.settings, inputs, &scenario.name)?);
        // Otherwise the next measurement brings the prediction down again.
        let is_cut_off = observed.is_source_unanswered || !observed.target_follows;
        time_within_rpo(inputs, now, scenario, incident).filter(|_| is_cut_off)
    };
    let Some(early) = time_for_dependents(inputs, now, &scenario.service).into_iter().chain(within_rpo()).min() else {
        return own;
    };
    let notice = incident.asked.as_ref().map_or(MIN_NOTICE, |request| request.until.since(now.wall).min(MIN_NOTICE));
    own.min(early.max(notice))
}

/// Returns the time that people are given to answer: also the replay and the caches of resolvers count towards the RTO.
/// It changes no decision. Where the failover starts by itself, or that time has passed, it is [`time_to_answer`].
pub(crate) fn time_shown(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings, incident: &Incident) -> Duration {
    let last = time_to_answer(inputs, now, scenario, incident);
    let plan = scenario.plan.as_ref().and_then(|plan| inputs.settings.plan(plan));
    let delays = plan.map(|plan| Delays::of(inputs, scenario).expected(plan)).unwrap_or_default();
    let within_rto = time_to_decide(inputs, now, scenario, incident).saturating_sub(delays);
    if within_rto.is_zero() || scenario.on_no_answer == OnNoAnswer::Failover { last } else { last.min(within_rto) }
}

/// Returns the deadline of a request as people are told it.
pub(crate) fn deadline_shown(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    incident: &Incident,
    until: WallTime,
) -> WallTime {
    let shown = time_shown(inputs, now, scenario, incident);
    if shown < time_to_answer(inputs, now, scenario, incident) { until.min(now.wall + shown) } else { until }
}

/// True if a service that this one has waited for was moved for want of an answer. One request was for both.
fn follows_unanswered_move(inputs: Inputs<'_>, scenario: &ScenarioSettings, incident: &Incident) -> bool {
    let dependencies = inputs.decider.service(&scenario.service).into_iter().flat_map(|service| &service.after);
    let mut moves =
        dependencies.filter_map(|service| inputs.ledger.runs.get(inputs.ledger.roles.get(service)?.moved_by.as_ref()?));
    scenario.on_no_answer == OnNoAnswer::Failover
        && moves.any(|run| run.purpose == Purpose::NoAnswer && run.started >= incident.opened + MIN_NOTICE)
}

/// Returns that last moment for an outage that began at this time, and may have no incident yet.
pub(crate) fn answer_by(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings, outage_start: WallTime) -> WallTime {
    let own = decide_by(inputs.settings, inputs.ledger, scenario, outage_start);
    let Some(incident) = inputs.ledger.open_incident(&scenario.name) else { return own };
    let remaining = time_shown(inputs, now, scenario, incident);
    if remaining < time_to_decide(inputs, now, scenario, incident) { now.wall + remaining } else { own }
}

/// Returns the time left to start a failover that promotes within the RPO, if the predicted loss grows with the clock
/// and the standby is known to have nothing from after the start of the outage.
pub(crate) fn time_within_rpo(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    incident: &Incident,
) -> Option<Duration> {
    let (loss, _) = inputs.monitor.predicted_loss(scenario, now.mono).ok()??;
    let is_stale = loss.get() > now.mono.since(outage_start(inputs, now, incident));
    if !is_stale || !inputs.monitor.is_loss_growing(scenario, now.mono) {
        return None;
    }
    Some(scenario.rpo?.get().saturating_sub(loss.get()).saturating_sub(lead_time(inputs, scenario)?))
}

/// Returns the time from the decision to the start of the promotions, with the margin for safety.
pub(crate) fn lead_time(inputs: Inputs<'_>, scenario: &ScenarioSettings) -> Option<Duration> {
    let plan = inputs.settings.plan(scenario.plan.as_ref()?)?;
    let lead = precheck_budget(inputs.settings, scenario).saturating_add(time_to_promotion(plan));
    Some(lead.saturating_mul(inputs.settings.safety_percent) / 100)
}

/// Returns the predicted loss if it will pass the RPO while a printed command is still to work.
pub(crate) fn loss_near_rpo(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> Option<HumanDuration> {
    let remaining = time_within_rpo(inputs, now, scenario, inputs.ledger.open_incident(&scenario.name)?)?;
    let (loss, _) = inputs.monitor.predicted_loss(scenario, now.mono).ok()??;
    (remaining < COMMAND_LIFETIME).then_some(loss)
}

/// True if the predicted loss of the scenario, or of a service that moves with it, grows with the clock.
pub(crate) fn is_loss_growing(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> bool {
    let direction = Direction::named(inputs.settings, inputs, &scenario.name);
    let members = direction.into_iter().flat_map(|direction| direction.members_with_other_databases(inputs));
    let mut scenarios = std::iter::once(scenario).chain(members.map(|member| member.scenario));
    scenarios.any(|scenario| inputs.monitor.is_loss_growing(scenario, now.mono))
}
