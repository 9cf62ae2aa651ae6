//! Parses the sentences in `given`.

use std::collections::BTreeSet;
use std::time::Duration;

use super::names::{InvalidSentence, Names, Parsed, duration, require};
use super::{orders, parts, surroundings};
use crate::simulation::model::is_initial;
use crate::simulation::script::{
    Action, Replication, ScriptEvent, ServiceEvent, StepBehavior, StepStatement, TargetState, When,
};
use kernel::model::execution::drill::is_or_comes_from;
use kernel::model::{ProbeName, Role};

const FORMS: [&str; 29] = [
    "region REGION is down",
    "PROBE is down",
    "2m: PROBE is up",
    "2m: approve",
    "service SERVICE is down",
    "zone ZONE is down",
    "PROBE responds in 800ms",
    "PROBE fails 1 in 5",
    "PROBE lags 30s",
    "PROBE stops replicating",
    "PROBE is synchronous",
    "step STEP fails",
    "step STEP takes 5m",
    "after STEP: PROBE is up",
    "vantage VANTAGE is down",
    "daemon is isolated",
    "daemon restarts",
    "region REGION reboots",
    "region REGION is cut off",
    "link between REGION and REGION is down",
    "router is silent",
    "application of SERVICE is deployed in REGION",
    "health page of SERVICE is down in REGION",
    "traffic of SERVICE is set to REGION",
    "service SERVICE is moved by hand to REGION",
    "service SERVICE is tested in REGION",
    "PROBE is recreated empty",
    "on-call follows the pages",
    "everything is repaired",
];

/// Parses `[TIME: | after STEP: ]SENTENCE`.
pub(in crate::simulation) fn parse(sentence: &str, names: Names<'_>) -> Result<ScriptEvent, InvalidSentence> {
    let (time, text) = sentence.split_once(": ").unwrap_or(("", sentence));
    let (time, words): (Vec<&str>, Vec<&str>) = (time.split_whitespace().collect(), text.split_whitespace().collect());
    let when = match time.as_slice() {
        [] => When::At(Duration::ZERO),
        ["after", "step", step @ ..] | ["after", step @ ..] => match names.step(step)? {
            (step, []) => When::After(step),
            _ => {
                return Err(InvalidSentence::new("this is not a step", "write `after STEP:` or `after STEP of PLAN:`"));
            }
        },
        time => When::At(duration(time)?),
    };
    Ok(ScriptEvent { when, action: parse_action(&words, names)?, text: words.join(" ") })
}

fn parse_action(words: &[&str], names: Names<'_>) -> Parsed<Action> {
    let unknown = || InvalidSentence::unknown_form("an event", words, &FORMS);
    for parse in [surroundings::parse, parts::parse] {
        if let Some(action) = parse(words, names)? {
            return Ok(action);
        }
    }
    // A probe or a step may have the name of a command.
    let is_statement = |rest: &[&str]| {
        matches!(rest, ["is", state, ..] if *state != "refused")
            || matches!(
                rest,
                [
                    "of" | "fails"
                        | "lags"
                        | "responds"
                        | "stops"
                        | "takes"
                        | "hangs"
                        | "works"
                        | "stalls"
                        | "has"
                        | "falls"
                        | "resumes",
                    ..
                ]
            )
    };
    let after_subject = if words.first() == Some(&"step") { words.get(2..) } else { words.get(1..) };
    if orders::is_command(words) && !after_subject.is_some_and(is_statement) {
        return orders::parse(words, names);
    }
    let (words, seen_from) = match words {
        [rest @ .., "from", vantage] => (rest, Some(names.vantage(vantage)?)),
        _ => (words, None),
    };
    let (words, region) = match words {
        ["service", .., "in", region] if !region.starts_with(|c: char| c.is_ascii_digit()) => {
            (&words[..words.len() - 2], Some(*region))
        }
        _ => (words, None),
    };
    let is_global = seen_from.is_none();
    let (probes, predicate) = match words {
        ["daemon", "is", state @ ("isolated" | "connected")] if is_global => {
            return Ok(Action::Isolation { is_isolated: *state == "isolated" });
        }
        ["vantage", name, "is", state @ ("up" | "down")] if is_global => {
            return Ok(Action::Vantage { name: names.other_vantage(name)?, is_up: *state == "up" });
        }
        ["step", rest @ ..] if is_global => return parse_step(rest, names)?.ok_or_else(unknown),
        [noun @ ("region" | "zone"), name, predicate @ ..] => {
            require(noun, name, if *noun == "zone" { names.0.zones() } else { names.0.regions() })?;
            let probes = names.0.probes_in(name);
            if let (["is", state @ ("up" | "down")], true) = (predicate, is_global) {
                return Ok(Action::Place { name: (*name).to_owned(), probes, is_up: *state == "up" });
            }
            (probes, predicate)
        }
        ["service", name, predicate @ ..] => {
            let is_about_replication = parse_replication(predicate)?.is_some();
            let probes = service_probes(name, region, is_about_replication, names)?;
            if let (["is", state @ ("up" | "down")], true) = (predicate, is_global) {
                return Ok(Action::Service((*name).into(), ServiceEvent::Outage { probes, is_up: *state == "up" }));
            }
            (probes, predicate)
        }
        [name, predicate @ ..] if parse_state(predicate)?.is_some() || parse_replication(predicate)?.is_some() => {
            (vec![direct_probe(name, names)?], predicate)
        }
        _ => return Err(unknown()),
    };
    if let Some(state) = parse_replication(predicate)?
        && is_global
    {
        return Ok(Action::Replication { probes: standbys(probes, names)?, state });
    }
    Ok(Action::Probes { probes, state: parse_state(predicate)?.ok_or_else(unknown)?, seen_from })
}

fn count(text: &str) -> Parsed<u32> {
    let count = text.parse::<u32>().ok().filter(|count| *count > 0);
    count.ok_or_else(|| InvalidSentence::new(format!("`{text}` is not a count"), "write a whole number above 0"))
}

fn parse_state(predicate: &[&str]) -> Parsed<Option<TargetState>> {
    Ok(Some(match predicate {
        ["is", "up"] => TargetState::Up,
        ["is", "down"] => TargetState::Down,
        ["is", "degraded"] => TargetState::Degraded,
        ["is", "unknown"] => TargetState::Unknown,
        ["responds", "in", time @ ..] => TargetState::Slow(duration(time)?),
        ["fails", "1", "in", every] => TargetState::Flaky(count(every)?),
        _ => return Ok(None),
    }))
}

fn parse_replication(predicate: &[&str]) -> Parsed<Option<Replication>> {
    Ok(Some(match predicate {
        ["lags", time @ ..] => Replication::Lag(duration(time)?),
        ["falls", "too", "far", "behind"] => Replication::Broken,
        ["falls", time @ .., "behind"] => Replication::FallsBehind(duration(time)?),
        ["resumes", "replicating"] => Replication::FallsBehind(Duration::ZERO),
        ["stops", "replicating"] => Replication::Stopped,
        ["is", "synchronous"] => Replication::Synchronous,
        _ => return Ok(None),
    }))
}

fn parse_step(words: &[&str], names: Names<'_>) -> Parsed<Option<Action>> {
    let (step, predicate) = names.step(words)?;
    let (predicate, side) = match predicate {
        [predicate @ .., "in", region] => (predicate, Some(names.region(region)?)),
        _ => (predicate, None),
    };
    let behavior = match predicate {
        ["works"] => StepBehavior::Works,
        ["fails"] => StepBehavior::Fails,
        ["fails", "once"] => StepBehavior::FailsTimes(1),
        ["fails", times, "times"] => StepBehavior::FailsTimes(count(times)?),
        ["has", "no", "effect"] => StepBehavior::HasNoEffect,
        ["stalls"] => StepBehavior::Stalls,
        ["is", "not", "confirmed"] => StepBehavior::Unconfirmed,
        ["is", "repaired"] => StepBehavior::Usual,
        ["hangs"] => StepBehavior::Hangs,
        ["takes", time @ ..] => StepBehavior::Takes(duration(time)?),
        _ => return Ok(None),
    };
    let steps = names.steps(step.plan.as_ref().map(|plan| plan.as_str()))?;
    if !steps.iter().any(|own| is_or_comes_from(&own.name, step.step.as_str()) && own.work.action().is_some()) {
        return Err(InvalidSentence::new(
            format!("step `{}` calls nothing that could fail or be slow", step.step),
            "to make a `verify.probe` step fail, write `PROBE is down`",
        ));
    }
    Ok(Some(Action::Step(StepStatement { step, side, behavior })))
}

/// Resolves a probe that contacts a target itself.
fn direct_probe(name: &str, names: Names<'_>) -> Parsed<ProbeName> {
    let probe = names.probe(name)?;
    match names.0.sources(&probe).first().filter(|source| **source != probe) {
        Some(source) => Err(InvalidSentence::new(
            format!("`{probe}` is a window, which is computed from other probes"),
            format!("write `{source} fails 1 in 5` or `{source} responds in 800ms`"),
        )),
        None => Ok(probe),
    }
}

/// Returns the probes whose failure is an outage of a service, or those of its databases. Without a region, the former
/// are those of the region in which the service starts.
fn service_probes(name: &str, region: Option<&str>, databases: bool, names: Names<'_>) -> Parsed<Vec<ProbeName>> {
    let (service, region) = (names.service(name)?, region.map(|region| names.region(region)).transpose()?);
    let scenarios = names.settings().scenarios.iter().filter(|scenario| scenario.service == service);
    let mut probes = BTreeSet::new();
    for scenario in scenarios.filter(|scenario| databases || region.is_some() || is_initial(scenario)) {
        if databases {
            probes.extend(scenario.replication.iter().map(|pair| pair.standby.clone()));
        } else {
            probes.extend(names.0.failing_probes(scenario));
        }
    }
    probes.retain(|probe| region.is_none() || names.0.region_of(probe) == region.as_ref());
    if probes.is_empty() {
        let noun = if databases { "standby" } else { "probe that can be down" };
        let place = region.map(|region| format!(" in {region}")).unwrap_or_default();
        return Err(InvalidSentence::new(format!("service `{service}` has no {noun}{place}"), "name a probe instead"));
    }
    Ok(probes.into_iter().collect())
}

/// Keeps the probes that watch a database that is, or can become, a standby.
fn standbys(mut probes: Vec<ProbeName>, names: Names<'_>) -> Parsed<Vec<ProbeName>> {
    let pairs = names.settings().scenarios.iter().flat_map(|scenario| &scenario.replication);
    let paired: BTreeSet<&ProbeName> = pairs.map(|pair| &pair.standby).collect();
    let expects_replica =
        |probe: &ProbeName| names.0.traits.get(probe).is_some_and(|own| own.expect == Some(Role::Replica));
    probes.retain(|probe| paired.contains(probe) || expects_replica(probe) || names.is_declared_database(probe));
    if probes.is_empty() {
        return Err(InvalidSentence::new("this is not a standby", "name a probe that is a `standby` in `replication`"));
    }
    Ok(probes)
}
