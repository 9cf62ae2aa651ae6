//! Parses the sentences in `expect`.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::names::{InvalidSentence, Names, Parsed, duration, require};
use crate::simulation::rules::Rule;
use crate::simulation::script::{Claim, Expectation, MoveKind, MovePattern, Pattern, Scope, State};
use crate::simulation::trace::Kind;
use kernel::model::{Health, ServiceName};

const FORMS: [&str; 22] = [
    "plan PLAN runs",
    "RECEIVER is paged by 2m",
    "service SERVICE is back within its RTO",
    "no plan runs",
    "plan PLAN finishes",
    "plan PLAN does not run",
    "step STEP runs",
    "step STEP does not run",
    "steps A, B, C run in order",
    "scenario SCENARIO triggers",
    "scenario SCENARIO is blocked by REASON",
    "approval is requested",
    "RECEIVER is not paged",
    "nobody is paged",
    "all services are back within their RTO",
    "service SERVICE runs in REGION at 10m",
    "service SERVICE is protected",
    "PROBE is down at 1m",
    "service SERVICE fails over to REGION",
    "service SERVICE loses at most 10s",
    "service SERVICE is served at 5m",
    "no rule is broken",
];

/// The codes of the reasons for which a scenario whose condition is met does not act.
const REASONS: [&str; 22] = [
    "after",
    "cool_down",
    "correlating",
    "covered_by",
    "denied",
    "failover_limit",
    "failovers_at_once",
    "flapping",
    "inconclusive",
    "lag_above_rpo",
    "lag_unknown",
    "local_failover_first",
    "no_answer",
    "no_plan",
    "no_quorum",
    "other_cluster",
    "paused",
    "precheck_failed",
    "replica_still_connected",
    "service_stuck",
    "standby_unhealthy",
    "vetoed",
];

const STEP_RUNS: &[Kind] = &[Kind::StepStarted, Kind::StepDone, Kind::StepFailed];
const PAGED: &[Kind] = &[Kind::Paged];
const NOTIFIED: &[Kind] = &[Kind::Paged, Kind::Notified];

/// The time clause at the end of a sentence.
enum Period {
    Whole,
    At(Duration),
    Between(Duration, Option<Duration>),
}

/// Parses `SENTENCE [by TIME | before TIME | after TIME | between TIME and TIME | at TIME]`. `affected` are the services
/// that the test's events take down.
pub(in crate::simulation) fn parse(
    sentence: &str,
    names: Names<'_>,
    affected: &[ServiceName],
) -> Result<Expectation, InvalidSentence> {
    let words: Vec<&str> = sentence.split([' ', ',', '\t', '\n']).filter(|word| !word.is_empty()).collect();
    let (words, period) = split_period(&words)?;
    let claim = parse_claim(words, names, affected)?;
    let claim = claim.ok_or_else(|| InvalidSentence::unknown_form("an expectation", words, &FORMS))?;
    let (from, until) = match (period, matches!(claim, Claim::State(_))) {
        (Period::Whole, _) => (Duration::ZERO, None),
        (Period::At(at), true) => (at, Some(at)),
        (Period::Between(from, until), false) if until.is_none_or(|until| from < until) => (from, until),
        (Period::Between(..), false) => return Err(InvalidSentence::new("this period is empty", "write a later end")),
        (Period::Between(..), true) => {
            return Err(InvalidSentence::new("a state is checked at one time", "write `at TIME`"));
        }
        (Period::At(_), false) => {
            let fix = "write `by TIME`, `after TIME` or `between TIME and TIME`";
            return Err(InvalidSentence::new("an event is expected in a period, not at one time", fix));
        }
    };
    Ok(Expectation { claim, from, until })
}

fn split_period<'w>(words: &'w [&'w str]) -> Parsed<(&'w [&'w str], Period)> {
    let starts_clause = |pair: &[&str]| {
        ["by", "before", "after", "between", "at"].contains(&pair[0])
            && pair[1].starts_with(|c: char| c.is_ascii_digit())
    };
    let Some(start) = words.windows(2).rposition(starts_clause) else { return Ok((words, Period::Whole)) };
    let (sentence, time) = (&words[..start], &words[start + 1..]);
    let period = match words[start] {
        "at" => Period::At(duration(time)?),
        "after" => Period::Between(duration(time)?, None),
        "between" => {
            let and = time.iter().position(|word| *word == "and");
            let and = and.ok_or_else(|| InvalidSentence::new("the end is missing", "write `between 1m and 2m`"))?;
            Period::Between(duration(&time[..and])?, Some(duration(&time[and + 1..])?))
        }
        _ => Period::Between(Duration::ZERO, Some(duration(time)?)),
    };
    Ok((sentence, period))
}

fn of_kinds(kinds: &'static [Kind]) -> Pattern {
    Pattern { kinds, ..Pattern::default() }
}

/// Returns the claim that a pattern occurs, or that it does not.
fn claim(occurs: bool, pattern: Pattern) -> Option<Claim> {
    Some(if occurs { Claim::Occurs(pattern) } else { Claim::Absent(pattern) })
}

fn parse_claim(words: &[&str], names: Names<'_>, affected: &[ServiceName]) -> Parsed<Option<Claim>> {
    Ok(match words {
        ["no", "rule", "is", "broken"] | ["rule", _, "holds"] if names.0.outlines.is_empty() => {
            return Err(InvalidSentence::new(
                "the rules are about declared services, and there is none",
                "expect something else",
            ));
        }
        ["no", "rule", "is", "broken"] => Some(Claim::Holds(None)),
        ["rule", name, "holds"] => {
            require("rule", name, Rule::ALL.map(Rule::name))?;
            Some(Claim::Holds(Rule::ALL.into_iter().find(|rule| rule.name() == *name)))
        }
        ["no", "plan", "runs"] => claim(false, of_kinds(&[Kind::RunStarted])),
        ["no", "plan", "stops"] => claim(false, of_kinds(&[Kind::StepStopped])),
        ["no", "scenario", "triggers"] => claim(false, of_kinds(&[Kind::Triggered])),
        ["nothing", "fails", "over"] | ["no", "service", "fails", "over"] => {
            let services = names.services().into_iter().cloned().collect();
            Some(Claim::Stays(MovePattern { services, kind: MoveKind::Failover, to: None }))
        }
        ["somebody" | "someone", "is", "paged"] => claim(true, of_kinds(PAGED)),
        ["nobody", "is", "paged"] => claim(false, of_kinds(PAGED)),
        ["approval", "is", "requested", rest @ ..] | ["no", "approval", "is", "requested", rest @ ..] => {
            let scope = match rest {
                [] => Scope::All,
                ["for", name] => names.scope(name)?,
                _ => return Ok(None),
            };
            claim(words[0] != "no", Pattern { scope, ..of_kinds(&[Kind::ApprovalRequested]) })
        }
        ["plan", name, predicate @ ..] => parse_plan(name, predicate, names)?,
        ["step", rest @ ..] => parse_step(rest, names)?,
        ["steps", steps @ .., "run", "in", "order"] => Some(parse_order(steps, names)?),
        ["scenario", name, predicate @ ..] => parse_incident(Scope::Scenario(names.scenario(name)?), predicate)?,
        ["service", name, predicate @ ..] => {
            let service = names.service(name)?;
            match parse_incident(Scope::Service(service.clone()), predicate)? {
                None => parse_services(vec![service], predicate, names)?,
                found => found,
            }
        }
        ["all", "services", predicate @ ..] => {
            let is_recovery =
                ["back", "fail", "lose"].iter().any(|word| predicate.contains(word)) && !predicate.contains(&"not");
            let services =
                if is_recovery { affected.to_vec() } else { names.services().into_iter().cloned().collect() };
            if services.is_empty() {
                let message = "this test takes down no service that has a plan";
                return Err(InvalidSentence::new(message, "add an event such as `region REGION is down`"));
            }
            parse_services(services, predicate, names)?
        }
        [probe, "is", state @ ("up" | "down" | "unknown")] => {
            let health = [Health::Up, Health::Down].into_iter().find(|health| health.to_string() == *state);
            Some(Claim::State(State::Verdict { probe: names.probe(probe)?, health: health.unwrap_or(Health::Unknown) }))
        }
        [receiver, "is", "not", verb @ ("paged" | "notified")] => claim(false, notice(receiver, verb, names)?),
        [receiver, "is", verb @ ("paged" | "notified")] => claim(true, notice(receiver, verb, names)?),
        [receiver, "is", verb @ ("paged" | "notified"), "about", text @ ..] if !text.is_empty() => {
            let about = Some(text.join(" ").trim_matches(['\'', '"']).to_lowercase());
            claim(true, Pattern { about, ..notice(receiver, verb, names)? })
        }
        _ => None,
    })
}

fn notice(receiver: &str, verb: &str, names: Names<'_>) -> Parsed<Pattern> {
    Ok(Pattern { label: Some(names.receiver(receiver)?), ..of_kinds(if verb == "paged" { PAGED } else { NOTIFIED }) })
}

fn parse_plan(name: &str, predicate: &[&str], names: Names<'_>) -> Parsed<Option<Claim>> {
    let plan = Some(names.plan(name)?.name.clone());
    let kinds: &'static [Kind] = match predicate {
        ["runs"] | ["does", "not", "run"] => &[Kind::RunStarted],
        ["finishes"] | ["does", "not", "finish"] => &[Kind::RunFinished],
        ["stops"] | ["does", "not", "stop"] => &[Kind::StepStopped],
        ["is", "aborted"] | ["is", "not", "aborted"] => &[Kind::RunAborted],
        _ => return Ok(None),
    };
    Ok(claim(!predicate.contains(&"not"), Pattern { plan, ..of_kinds(kinds) }))
}

fn parse_step(words: &[&str], names: Names<'_>) -> Parsed<Option<Claim>> {
    let (step, predicate) = names.step(words)?;
    let kinds: &'static [Kind] = match predicate {
        ["runs"] | ["does", "not", "run"] => STEP_RUNS,
        ["finishes"] | ["does", "not", "finish"] => &[Kind::StepDone],
        ["fails"] | ["does", "not", "fail"] => &[Kind::StepFailed],
        ["stops"] | ["does", "not", "stop"] => &[Kind::StepStopped],
        ["is", "skipped"] | ["is", "not", "skipped"] => &[Kind::StepSkipped],
        _ => return Ok(None),
    };
    Ok(claim(!predicate.contains(&"not"), Pattern { plan: step.plan, step: Some(step.step), ..of_kinds(kinds) }))
}

fn parse_order(words: &[&str], names: Names<'_>) -> Parsed<Claim> {
    let (steps, plan) = match words {
        [steps @ .., "of", plan] => (steps, Some(*plan)),
        steps => (steps, None),
    };
    let known = names.steps(plan)?;
    let steps: Vec<&str> = steps.iter().copied().filter(|word| *word != "and").collect();
    for (index, step) in steps.iter().enumerate() {
        require("step", step, known.iter().map(|step| step.name.as_str()))?;
        if steps[..index].contains(step) {
            return Err(InvalidSentence::new(format!("step `{step}` is listed twice"), "leave one out"));
        }
    }
    if steps.len() < 2 {
        return Err(InvalidSentence::new("an order needs two steps", "write `steps A, B run in order`"));
    }
    Ok(Claim::InOrder { plan: plan.map(Into::into), steps: steps.into_iter().map(Into::into).collect() })
}

fn parse_incident(scope: Scope, predicate: &[&str]) -> Parsed<Option<Claim>> {
    let mut label = None;
    let kinds: &'static [Kind] = match predicate {
        ["triggers"] | ["does", "not", "trigger"] => &[Kind::Triggered],
        ["is", "over"] => &[Kind::Cleared],
        ["would", "act"] | ["would", "not", "act"] => &[Kind::WouldAct],
        ["is", "blocked", "by", reason] | ["is", "not", "blocked", "by", reason] => {
            require("reason", reason, REASONS)?;
            label = Some((*reason).to_owned());
            &[Kind::Blocked]
        }
        _ => return Ok(None),
    };
    Ok(claim(!predicate.contains(&"not"), Pattern { scope, label, ..of_kinds(kinds) }))
}

fn parse_services(services: Vec<ServiceName>, predicate: &[&str], names: Names<'_>) -> Parsed<Option<Claim>> {
    Ok(Some(match predicate {
        ["is" | "are", "back", "within", "its" | "their" | "the", "RTO" | "rto" | "RTOs"] => {
            Claim::Back { services, limit: None }
        }
        ["is" | "are", "back", "within", time @ ..] => Claim::Back { services, limit: Some(duration(time)?) },
        ["is" | "are", "back"] | ["recovers"] => Claim::Back { services, limit: Some(Duration::MAX) },
        ["loses" | "lose", amount @ ..] => {
            return Ok(parse_loss(amount)?.map(|allowed| Claim::Loses { services, allowed }));
        }
        ["does" | "do", "not", "lose", "data" | "writes"] => {
            Claim::Loses { services, allowed: Duration::ZERO..=Duration::ZERO }
        }
        ["does" | "do", "not", words @ ..] => return Ok(parse_move(services, words, names)?.map(Claim::Stays)),
        [_, "over", ..] => return Ok(parse_move(services, predicate, names)?.map(Claim::Moves)),
        ["runs" | "run" | "stays" | "stay", "in", region] => {
            Claim::State(State::RunsIn { services, region: names.region(region)? })
        }
        ["is" | "are", "served"] | ["is" | "are", "not", "served"] => {
            services.iter().try_for_each(|service| names.declared_service(service.as_str()).map(drop))?;
            Claim::State(State::Served { services, is_served: !predicate.contains(&"not") })
        }
        ["is" | "are", "protected"] => Claim::State(State::Protected { services, is_protected: true }),
        ["is" | "are", "unprotected"] | ["is" | "are", "not", "protected"] => {
            Claim::State(State::Protected { services, is_protected: false })
        }
        _ => return Ok(None),
    }))
}

fn parse_move(services: Vec<ServiceName>, words: &[&str], names: Names<'_>) -> Parsed<Option<MovePattern>> {
    let (kind, rest) = match words {
        ["fails" | "fail", "over", rest @ ..] => (MoveKind::Failover, rest),
        ["switches" | "switch", "over", rest @ ..] => (MoveKind::Switchover, rest),
        _ => return Ok(None),
    };
    let to = match rest {
        [] => None,
        ["to", region] => Some(names.region(region)?),
        _ => return Ok(None),
    };
    Ok(Some(MovePattern { services, kind, to }))
}

fn parse_loss(words: &[&str]) -> Parsed<Option<RangeInclusive<Duration>>> {
    const LEAST: Duration = Duration::from_millis(1);
    Ok(Some(match words {
        [amount @ .., "of", "data" | "writes"] => return parse_loss(amount),
        ["no", "data" | "writes"] | ["nothing"] => Duration::ZERO..=Duration::ZERO,
        ["data" | "writes"] => LEAST..=Duration::MAX,
        ["at", "most", time @ ..] => Duration::ZERO..=duration(time)?,
        ["less", "than", time @ ..] => Duration::ZERO..=duration(time)?.saturating_sub(LEAST),
        ["at", "least", time @ ..] => duration(time)?..=Duration::MAX,
        ["more", "than", time @ ..] => duration(time)?.saturating_add(LEAST)..=Duration::MAX,
        _ => return Ok(None),
    }))
}
