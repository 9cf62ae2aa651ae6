//! Checks an expectation against what has happened.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::history::History;
use super::model::Model;
use super::moves::{check_loss, moves};
use super::player::Player;
use super::script::{Claim, Expectation, MovePattern, Pattern, Scope, State};
use super::trace::{Kind, TraceEntry, describe_block, name_run, name_scenario};
use kernel::journal::state::incident::Incident;
use kernel::journal::state::run::{RunLedger, StepState};
use kernel::model::time_format::format_span;
use kernel::model::{
    EffectKind, Health, Hold, PlanName, PolicyDecision, Purpose, RunId, ServiceName, StepEnd, StepName, WallTime,
};
use kernel::plan::cache_time;
use kernel::report::protection::Protection;
use providers::registry::record_ttl;

/// The result of checking an expectation.
#[derive(Clone, Debug)]
pub(super) struct Verdict {
    pub(super) is_met: bool,
    /// The time at which it was decided.
    pub(super) at: Duration,
    pub(super) actual: String,
    /// The service that explains the result.
    pub(super) service: Option<ServiceName>,
}

/// Checks an expectation at the current time.
pub(super) fn check(expectation: &Expectation, history: &History<'_>) -> Verdict {
    let (player, model) = (&history.player, history.player.model);
    let deadline = expectation.until.unwrap_or(player.elapsed());
    let without_entry =
        |is_met: bool, actual: &str| Verdict { is_met, at: deadline, actual: actual.to_owned(), service: None };
    match &expectation.claim {
        Claim::Occurs(pattern) => {
            let matching = || player.trace().entries.iter().filter(|entry| is_match(pattern, entry));
            match (matching().find(|entry| expectation.covers(entry.at)), matching().next()) {
                (Some(entry), _) => from_entry(true, entry),
                (None, Some(entry)) => Verdict { at: deadline, ..from_entry(false, entry) },
                (None, None) => Verdict {
                    service: service_of(pattern, model),
                    ..without_entry(false, &format!("it does not happen in {}", format_span(player.elapsed())))
                },
            }
        }
        Claim::Absent(pattern) => {
            let mut entries = player.trace().entries.iter();
            let found = entries.find(|entry| expectation.covers(entry.at) && is_match(pattern, entry));
            found.map_or_else(|| without_entry(true, "it does not happen"), |entry| from_entry(false, entry))
        }
        Claim::InOrder { plan, steps } => check_order(expectation, plan.as_ref(), steps, player)
            .unwrap_or_else(|| without_entry(false, "none of these steps finishes")),
        Claim::Back { services, limit } => {
            let unhandled = unhandled_incidents(player);
            let verdicts = services.iter().map(|service| {
                let (is_met, at, actual) = match recovery(expectation, service, *limit, &unhandled, player) {
                    Recovery::InTime { at, text } => (true, at, text),
                    Recovery::Late { at, text } => (false, at, text),
                    Recovery::Missing(text) => (false, deadline, text),
                };
                Verdict { is_met, at, actual, service: Some(service.clone()) }
            });
            summarize(verdicts.collect()).unwrap_or_else(|| without_entry(false, "no service has an outage"))
        }
        Claim::Moves(pattern) | Claim::Stays(pattern) => {
            let verdicts = pattern.services.iter().map(|service| check_move(expectation, pattern, service, player));
            summarize(verdicts.collect()).unwrap_or_else(|| without_entry(false, "there is no service"))
        }
        Claim::Loses { services, allowed } => {
            let verdicts = services.iter().map(|service| {
                let result = check_loss(expectation, player, service, allowed);
                let (Ok(actual) | Err(actual)) = &result;
                Verdict { service: Some(service.clone()), ..without_entry(result.is_ok(), actual) }
            });
            summarize(verdicts.collect()).unwrap_or_else(|| without_entry(false, "there is no service"))
        }
        Claim::Holds(rule) => {
            let mut findings = history.findings().iter().map(|finding| (finding, finding.at.since(player.origin)));
            match findings
                .find(|(finding, at)| expectation.covers(*at) && rule.is_none_or(|rule| rule == finding.breach.rule()))
            {
                Some((finding, at)) => Verdict { is_met: false, at, actual: finding.to_string(), service: None },
                None => without_entry(true, "the referee finds nothing"),
            }
        }
        Claim::State(state) => check_state(state, player, model),
    }
}

/// An expected move must be complete. One that is not expected must not even begin.
fn check_move(expectation: &Expectation, pattern: &MovePattern, service: &ServiceName, player: &Player<'_>) -> Verdict {
    let verdict = |is_met, at, actual| Verdict { is_met, at, actual, service: Some(service.clone()) };
    let is_expected = matches!(expectation.claim, Claim::Moves(_));
    let mut actual = format!("{service} makes no such move");
    for run in moves(player, service, pattern.kind, pattern.to.as_ref()) {
        let at = match restored_at(run, player.model) {
            _ if !is_expected => run.started,
            Ok(at) => at,
            Err(reason) => {
                actual = reason;
                continue;
            }
        };
        let at = at.since(player.trace().origin);
        actual = format!("at {}, {} moves {service}", format_span(at), name_run(run));
        if expectation.covers(at) {
            return verdict(is_expected, at, actual);
        }
    }
    verdict(!is_expected, expectation.until.unwrap_or(player.elapsed()), actual)
}

/// Returns the time at which a run has restored its service, or the reason that it has not.
fn restored_at(run: &RunLedger, model: &Model) -> Result<WallTime, String> {
    let (Some(at), None) = (run.service_restored_at(), failed_move(run)) else {
        return Err(describe_unfinished(run));
    };
    match model.misrouted.get(&run.scenario).or(model.unrouted.get(&run.scenario)) {
        Some(problem) => Err(problem.clone()),
        None => Ok(at),
    }
}

fn from_entry(is_met: bool, entry: &TraceEntry) -> Verdict {
    let actual = format!("at {}, {}", format_span(entry.at), entry.text);
    Verdict { is_met, at: entry.at, actual, service: entry.service.clone() }
}

fn is_match(pattern: &Pattern, entry: &TraceEntry) -> bool {
    let is_notice = matches!(entry.kind, Kind::Paged | Kind::Notified);
    pattern.kinds.contains(&entry.kind)
        && !(is_notice && entry.labels.is_empty())
        && pattern.scope.contains(entry.service.as_ref(), entry.scenario.as_ref())
        && (pattern.plan.is_none() || pattern.plan == entry.plan)
        && (pattern.step.is_none() || pattern.step == entry.step)
        && pattern.label.as_ref().is_none_or(|label| entry.labels.contains(label))
        && pattern.about.as_ref().is_none_or(|about| {
            entry.text.split_once(": ").is_some_and(|(_, subject)| subject.to_lowercase().contains(about))
        })
}

fn service_of(pattern: &Pattern, model: &Model) -> Option<ServiceName> {
    let scenario = match &pattern.scope {
        Scope::Service(service) => return Some(service.clone()),
        Scope::Scenario(scenario) => model.settings.scenario(scenario),
        Scope::All => pattern.plan.as_ref().and_then(|plan| model.settings.scenario_of_plan(plan)),
    };
    scenario.map(|scenario| scenario.service.clone())
}

/// Returns the first verdict that is not met, with the number of others, or else the latest.
fn summarize(verdicts: Vec<Verdict>) -> Option<Verdict> {
    let (met, failed): (Vec<_>, Vec<_>) = verdicts.into_iter().partition(|verdict| verdict.is_met);
    let others = failed.len().saturating_sub(1);
    match failed.into_iter().next() {
        Some(first) if others > 0 => Some(Verdict { actual: format!("{} (and {others} more)", first.actual), ..first }),
        Some(only) => Some(only),
        None => met.into_iter().max_by_key(|verdict| verdict.at),
    }
}

/// One run must finish all steps, and no run may start one of them before the previous one has finished.
fn check_order(
    expectation: &Expectation,
    plan: Option<&PlanName>,
    steps: &[StepName],
    player: &Player<'_>,
) -> Option<Verdict> {
    let mut runs: BTreeMap<&RunId, Vec<Option<&TraceEntry>>> = BTreeMap::new();
    for entry in player.trace().entries.iter().filter(|entry| entry.kind == Kind::StepDone) {
        let position = steps.iter().position(|step| entry.step.as_ref() == Some(step));
        let is_selected = expectation.covers(entry.at) && plan.is_none_or(|plan| entry.plan.as_ref() == Some(plan));
        if let Some((run, position)) = entry.run.as_ref().zip(position)
            && is_selected
        {
            runs.entry(run).or_insert_with(|| vec![None; steps.len()])[position] = Some(entry);
        }
    }
    let (mut complete, mut partial) = (None, None);
    for ends in runs.values() {
        let done: Vec<(&StepName, &TraceEntry)> =
            steps.iter().zip(ends).filter_map(|(step, entry)| Some((step, (*entry)?))).collect();
        for ((earlier, end), (later, entry)) in done.iter().zip(done.iter().skip(1)) {
            // The journal's times are whole milliseconds.
            let start = entry.at.saturating_sub(entry.took);
            if start + Duration::from_millis(1) < end.at {
                let (start, end) = (format_span(start), format_span(end.at));
                let actual = format!("step {later} starts at {start}, and step {earlier} finishes at {end}");
                return Some(Verdict { actual, ..from_entry(false, entry) });
            }
        }
        let Some((_, last)) = done.last() else { continue };
        match steps.iter().zip(ends).find(|(_, entry)| entry.is_none()) {
            None => complete = Some(from_entry(true, last)),
            Some((step, _)) => {
                let (at, actual) =
                    (expectation.until.unwrap_or(player.elapsed()), format!("step {step} does not finish"));
                partial = Some(Verdict { at, actual, ..from_entry(false, last) });
            }
        }
    }
    complete.or(partial)
}

/// The end of a service's outages.
pub(super) enum Recovery {
    InTime {
        at: Duration,
        text: String,
    },
    Late {
        at: Duration,
        text: String,
    },
    /// The service is not back, for this reason.
    Missing(String),
}

/// Returns for each service the open incident that no run handles. One with a plan takes precedence.
pub(super) fn unhandled_incidents<'p>(player: &'p Player<'_>) -> BTreeMap<&'p ServiceName, &'p Incident> {
    let (engine, mut unhandled) = (player.engine(), BTreeMap::new());
    for incident in engine.ledger().open_incidents() {
        let has_run = incident.run.as_ref().is_some_and(|run| engine.ledger().runs[run].counts());
        let is_covered = matches!(
            incident.policy_decision,
            Some(PolicyDecision::Hold(Hold::ExplainedBy { .. } | Hold::AlreadyRun { .. }))
        );
        let Some(scenario) = engine.settings().scenario(&incident.scenario) else { continue };
        if has_run || is_covered {
            continue;
        }
        let known = unhandled.entry(&scenario.service).or_insert(incident);
        if known.policy_decision == Some(PolicyDecision::Hold(Hold::NoPlan)) {
            *known = incident;
        }
    }
    unhandled
}

/// Checks that a run ended each outage of a service in the expectation's period within the limit, or else its RTO.
pub(super) fn recovery(
    expectation: &Expectation,
    service: &ServiceName,
    limit: Option<Duration>,
    unhandled: &BTreeMap<&ServiceName, &Incident>,
    player: &Player<'_>,
) -> Recovery {
    let (ledger, trace) = (player.engine().ledger(), player.trace());
    let runs = trace.runs.get(service).into_iter().flatten().map(|id| &ledger.runs[id]);
    let is_recovery = |run: &&RunLedger| {
        let is_for_outage = run.incident.is_some() && !matches!(run.purpose, Purpose::Failback { .. });
        (is_for_outage
            || matches!(
                run.purpose,
                Purpose::Manual { .. }
                    | Purpose::Reinstate { .. }
                    | Purpose::LiftFence
                    | Purpose::RestoreTraffic
                    | Purpose::Scheduled
            ))
            && (run.counts() || run.ended.is_none())
            && expectation.covers(run.outage_start.since(trace.origin))
    };
    let mut latest = None;
    for run in runs.filter(is_recovery) {
        let back = match restored_at(run, player.model) {
            Ok(at) => at + cache_time(&run.plan, record_ttl),
            Err(reason) => return Recovery::Missing(format!("{service} is not back: {reason}")),
        };
        let (at, took) = (back.since(trace.origin), back.since(run.outage_start));
        let text = format!("{service} is back after {}, and its RTO is {}", format_span(took), run.rto);
        if took > limit.unwrap_or(run.rto.get()) {
            return Recovery::Late { at, text };
        }
        latest = Some(Recovery::InTime { at, text });
    }
    let open = unhandled.get(service).copied().filter(|open| expectation.covers(open.outage_start.since(trace.origin)));
    let reason = match (open, latest) {
        (None, Some(recovered)) => return recovered,
        (Some(open), Some(recovered)) if !is_later_outage(open, service, player) => return recovered,
        (None, None) => "no plan runs for it".to_owned(),
        (Some(Incident { scenario, policy_decision, .. }), _) => {
            let state = match policy_decision {
                Some(PolicyDecision::Hold(Hold::NoPlan)) => "only alerts: it has no plan".to_owned(),
                Some(PolicyDecision::Hold(reason)) => describe_block(reason),
                Some(PolicyDecision::Alert) => "is in mode alert-only".to_owned(),
                Some(PolicyDecision::AskApproval { .. }) => "waits for approval".to_owned(),
                _ => "has not started its plan".to_owned(),
            };
            format!("{} {state}", name_scenario(scenario, player.engine()))
        }
    };
    Recovery::Missing(format!("{service} is not back: {reason}"))
}

/// True if the incident needs a run of its own: it has a plan or watches a failover's target, and its outage began
/// after the service's last recovery.
fn is_later_outage(incident: &Incident, service: &ServiceName, player: &Player<'_>) -> bool {
    let engine = player.engine();
    let scenario = engine.settings().scenario(&incident.scenario);
    let runs = player.trace().runs.get(service).into_iter().flatten().map(|id| &engine.ledger().runs[id]);
    let recovered = runs.filter(|run| run.incident.is_some()).filter_map(RunLedger::service_restored_at).max();
    scenario.is_some_and(|scenario| scenario.plan.is_some() || scenario.watches_after.is_some())
        && Some(incident.outage_start) > recovered
}

/// Returns a promotion or a move of traffic that failed, although the run went on.
fn failed_move(run: &RunLedger) -> Option<&StepName> {
    let mut steps = run.plan.steps.iter().zip(&run.steps);
    let failed = steps.find(|(step, ledger)| {
        let effect = step.work.action().map(|spec| spec.effect);
        !step.terms.post_recovery
            && matches!(effect, Some(EffectKind::Promote | EffectKind::Route))
            && matches!(ledger.state, StepState::Ended(StepEnd::Failed { .. }))
    });
    failed.map(|(step, _)| &step.name)
}

fn describe_unfinished(run: &RunLedger) -> String {
    let (plan, steps) = (name_run(run), || run.plan.steps.iter().zip(&run.steps));
    if run.abort.is_some() {
        return format!("{plan} is aborted");
    }
    let stopped = steps().find_map(|(step, ledger)| match &ledger.state {
        StepState::Parked { reason } => Some(format!("{plan} stops at step {}: {reason}", step.name)),
        _ => None,
    });
    let failed = || failed_move(run).map(|step| format!("step {step} of {plan} fails"));
    let waiting = || {
        let index = (0..run.steps.len()).find(|index| !run.steps[*index].is_finished() && run.is_ready(*index))?;
        Some(format!("{plan} waits at step {}", run.plan.steps[index].name))
    };
    stopped.or_else(failed).or_else(waiting).unwrap_or_else(|| format!("{plan} is still running"))
}

fn check_state(state: &State, player: &Player<'_>, model: &Model) -> Verdict {
    let (engine, at) = (player.engine(), player.elapsed());
    let verdict = |is_met: bool, actual: String, service: Option<&ServiceName>| Verdict {
        is_met,
        at,
        actual,
        service: service.cloned(),
    };
    let verdicts: Vec<Verdict> = match state {
        State::Verdict { probe, health } => {
            let actual = engine.probe_status(player.now(), probe).map_or(Health::Unknown, |status| status.verdict);
            vec![verdict(actual == *health, format!("{probe} is {actual}"), None)]
        }
        State::Served { services, is_served } => {
            let selected = player.world.services.iter().filter(|service| services.contains(&service.name));
            let verdicts = selected.map(|service| {
                let actual = player.world.are_all_served(service);
                let text =
                    format!("{} customers of {} are served", if actual { "all" } else { "not all" }, service.name);
                verdict(actual == *is_served, text, Some(&service.name))
            });
            verdicts.collect()
        }
        State::RunsIn { services, region } => {
            let status = player.status();
            let check = |service: &ServiceName| {
                let moved = status.moved.iter().find(|moved| moved.service == *service);
                let actual = match (status.placement(service), moved) {
                    (Some(placement), _) => Some(placement.active.clone()),
                    (None, Some(moved)) => moved.region.clone(),
                    (None, None) => model.home_of_service(service),
                };
                let name = actual.as_ref().map_or("an unknown region", |region| region.as_str());
                verdict(actual.as_ref() == Some(region), format!("{service} runs in {name}"), Some(service))
            };
            services.iter().map(check).collect()
        }
        State::Protected { services, is_protected } => {
            let services: BTreeSet<&ServiceName> = services.iter().collect();
            let status = player.status();
            let selected = status.protection.iter().filter(|protection| services.contains(&protection.service));
            let check = |protection: &Protection| {
                let is_met = protection.unprotected.is_none() == *is_protected;
                verdict(is_met, protection.to_string(), Some(&protection.service))
            };
            selected.map(check).collect()
        }
    };
    summarize(verdicts).unwrap_or_else(|| verdict(false, "the daemon does not report on it".to_owned(), None))
}
