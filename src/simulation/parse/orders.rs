//! Parses the commands of operators. They are written as on the command line.

use super::names::{InvalidSentence, Names, Parsed, duration, require};
use crate::simulation::script::{Action, Order, Refused, Response, Scope, StepVerb};
use kernel::OperatorCommand;
use kernel::model::{Arguments, HumanDuration, MaintenanceScope, Mode, RunKind};

/// The first words of the commands.
const VERBS: [&str; 13] = [
    "approve",
    "deny",
    "ack",
    "pause",
    "resume",
    "mode",
    "failover",
    "failback",
    "switchover",
    "reprotect",
    "execute",
    "drill",
    "abort",
];
/// The options that take no value.
const FLAGS: [&str; 3] = ["--discard", "--graceful", "--yes"];
const FORMS: [&str; 15] = [
    "approve [SERVICE]",
    "deny [SERVICE]",
    "ack [SERVICE]",
    "pause",
    "resume",
    "mode auto",
    "failover SCENARIO",
    "failback SCENARIO",
    "switchover SERVICE",
    "switchover --region REGION",
    "reprotect SERVICE",
    "execute PLAN",
    "drill PLAN",
    "abort",
    "step retry STEP",
];

/// The options of a command. Each is removed when it is read, so that one that does not apply can be rejected.
struct Options<'w>(Vec<(&'w str, &'w str)>);

impl<'w> Options<'w> {
    /// Splits the words into arguments and options.
    fn split(words: &[&'w str]) -> Parsed<(Vec<&'w str>, Self)> {
        let (mut arguments, mut options, mut words) = (Vec::new(), Vec::new(), words.iter().copied());
        while let Some(word) = words.next() {
            if FLAGS.contains(&word) {
                options.push((word, ""));
            } else if word.starts_with("--") {
                let missing = || InvalidSentence::new(format!("`{word}` has no value"), "write the value after it");
                options.push(word.split_once('=').or_else(|| Some((word, words.next()?))).ok_or_else(missing)?);
            } else {
                arguments.push(word);
            }
        }
        Ok((arguments, Self(options)))
    }

    fn take_all(&mut self, name: &str) -> Vec<&'w str> {
        self.0.extract_if(.., |(option, _)| *option == name).map(|(_, value)| value).collect()
    }

    fn take(&mut self, name: &str) -> Option<&'w str> {
        self.take_all(name).pop()
    }

    fn take_duration(&mut self, name: &str) -> Parsed<Option<HumanDuration>> {
        self.take(name).map(|text| duration(&[text]).map(HumanDuration)).transpose()
    }

    fn take_scope(&mut self, names: Names<'_>) -> Parsed<MaintenanceScope> {
        Ok(MaintenanceScope {
            services: self.take_all("--service").into_iter().map(|name| names.service(name)).collect::<Parsed<_>>()?,
            probes: self.take_all("--probe").into_iter().map(|name| names.probe(name)).collect::<Parsed<_>>()?,
        })
    }
}

fn step_verb(word: &str) -> Option<StepVerb> {
    match word {
        "retry" => Some(StepVerb::Retry),
        "skip" => Some(StepVerb::Skip),
        "approve" => Some(StepVerb::Approve),
        "done" => Some(StepVerb::Done),
        _ => None,
    }
}

/// True if the sentence starts like a command.
pub(super) fn is_command(words: &[&str]) -> bool {
    match words {
        ["step", verb, ..] => step_verb(verb).is_some(),
        [first, ..] => *first == "failoverd" || VERBS.contains(first),
        [] => false,
    }
}

/// Parses `[failoverd] COMMAND [as NAME] [is refused | may be refused]`.
pub(super) fn parse(words: &[&str], names: Names<'_>) -> Parsed<Action> {
    let words = words.strip_prefix(&["failoverd"]).unwrap_or(words);
    let (words, is_refused) = match words {
        [command @ .., "is", "refused"] => (command, Refused::Yes),
        [command @ .., "may", "be", "refused"] => (command, Refused::Maybe),
        command => (command, Refused::No),
    };
    let (arguments, mut options) = Options::split(words)?;
    let (arguments, by) = match arguments.as_slice() {
        [rest @ .., "as", name] => (rest, *name),
        all => (all, "operator"),
    };
    options.take("--yes");
    let order = parse_order(arguments, &mut options, names)?;
    if let Some((option, _)) = options.0.first() {
        return Err(InvalidSentence::new(format!("this command has no option `{option}` in a test"), "leave it out"));
    }
    Ok(Action::Command { by: by.to_owned(), order, is_refused })
}

fn parse_order(arguments: &[&str], options: &mut Options<'_>, names: Names<'_>) -> Parsed<Order> {
    let unknown = || InvalidSentence::unknown_form("a command that a test can give", arguments, &FORMS);
    let command = match arguments {
        [verb @ ("approve" | "deny" | "ack"), scope @ ..] if scope.len() < 2 => {
            let response = match *verb {
                "approve" => Response::Approve { allow_data_loss: options.take_duration("--allow-data-loss")? },
                "deny" => Response::Deny,
                _ => Response::Ack,
            };
            let scope = scope.first().map_or(Ok(Scope::All), |name| names.scope(name))?;
            return Ok(Order::Incidents { response, scope });
        }
        ["step", verb, step @ ..] => {
            let (step, rest) = names.step(step)?;
            return match step_verb(verb) {
                Some(verb) if rest.is_empty() => Ok(Order::Steps { verb, step }),
                _ => Err(unknown()),
            };
        }
        ["pause"] => match options.take_duration("--for")? {
            Some(duration) => {
                OperatorCommand::StartMaintenance { scope: options.take_scope(names)?, duration, reason: None }
            }
            None => OperatorCommand::Pause,
        },
        ["resume"] => match options.take_scope(names)? {
            scope if scope.is_everything() => OperatorCommand::Resume,
            scope => OperatorCommand::EndMaintenance { scope },
        },
        ["mode", name] => {
            require("mode", name, ["auto", "approve", "alert-only", "config"])?;
            let modes = [Mode::Auto, Mode::Approve, Mode::AlertOnly];
            OperatorCommand::Mode { mode: modes.into_iter().find(|mode| mode.to_string() == *name) }
        }
        ["failover", name] => {
            names.scope(name.split_once('@').map_or(*name, |(service, _)| service))?;
            OperatorCommand::Failover {
                scenario: (*name).into(),
                allow_data_loss: options.take_duration("--allow-data-loss")?,
            }
        }
        ["failback", scenario] => OperatorCommand::Failback {
            scenario: names.scenario(scenario)?,
            discard: options.take("--discard").is_some(),
        },
        ["switchover", service @ ..] if service.len() < 2 => {
            let region = if service.is_empty() { Some(options.take("--region").ok_or_else(unknown)?) } else { None };
            OperatorCommand::Switchover {
                service: service.first().map(|name| names.service(name)).transpose()?,
                region: region.map(|name| names.region(name)).transpose()?,
                except: options
                    .take_all("--except")
                    .into_iter()
                    .map(|name| names.service(name))
                    .collect::<Parsed<_>>()?,
                to: options.take("--to").map(|name| names.region(name)).transpose()?,
            }
        }
        ["reprotect", service] => OperatorCommand::Reprotect {
            service: names.service(service)?,
            region: options.take("--region").map(|name| names.region(name)).transpose()?,
            discard: options.take("--discard").is_some(),
        },
        ["execute", plan] => {
            let (plan, mut parameters) = (names.plan(plan)?, Arguments::new());
            for assignment in options.take_all("--set") {
                let (name, value) = assignment.split_once('=').unwrap_or((assignment, ""));
                require("parameter", name, plan.parameters.iter().map(|parameter| parameter.name.as_str()))?;
                parameters.insert(name.to_owned(), value.into());
            }
            OperatorCommand::Execute {
                plan: plan.name.clone(),
                parameters,
                kind: if options.take("--graceful").is_some() { RunKind::Graceful } else { RunKind::Ungraceful },
                allow_data_loss: options.take_duration("--allow-data-loss")?,
                incident: None,
                anyway: false,
            }
        }
        ["drill", plan] => {
            let (plan, target) = (names.plan(plan)?.name.clone(), options.take("--target"));
            let drills = names.settings().drills.for_plan(&plan).map(|drill| drill.terms.target.as_str());
            target.map(|target| require("drill", target, drills)).transpose()?;
            OperatorCommand::Drill { plan, target: target.map(Into::into) }
        }
        ["abort"] => OperatorCommand::Abort { run: None, all: true },
        _ => return Err(unknown()),
    };
    Ok(Order::Plain(Box::new(command)))
}
