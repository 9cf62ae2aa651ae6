//! Reads the command in a simulated page with the real definition of the command line.

use std::cell::RefCell;

use clap::FromArgMatches;

use super::args::{Cli, CliCommand, CommandLine};
use super::commands::operate::approve::ApproveArgs;
use super::commands::operate::step::{StepArgs, StepCommand};
use kernel::OperatorCommand;
use kernel::model::{EventName, ServiceName, Settings};

thread_local! {
    /// To build it takes longer than to play a history.
    static DEFINITION: RefCell<clap::Command> = RefCell::new(CommandLine::command());
}

/// Returns the commands that `failoverd LINE --yes` sends, or the mistake in the line.
pub(crate) fn read_command(line: &str, settings: &Settings) -> Result<Vec<OperatorCommand>, String> {
    let words = std::iter::once("failoverd").chain(line.split_whitespace());
    let parsed =
        DEFINITION.with_borrow_mut(|definition| Cli::from_arg_matches(&definition.try_get_matches_from_mut(words)?));
    let verb = parsed.map_err(|error| error.to_string().lines().next().unwrap_or_default().to_owned())?.verb;
    if let CliCommand::Reprotect(args) = verb {
        let services: Vec<ServiceName> = match args.service.as_str() {
            "" => settings.services.iter().map(|service| service.name.clone()).collect(),
            name => vec![name.into()],
        };
        let reprotect = |service| OperatorCommand::Reprotect {
            service,
            region: args.region.as_deref().map(Into::into),
            discard: args.discard,
        };
        return Ok(services.into_iter().map(reprotect).collect());
    }
    single_command(verb).map(|command| vec![command]).ok_or_else(|| "it does not name what it acts on".to_owned())
}

fn single_command(verb: CliCommand) -> Option<OperatorCommand> {
    Some(match verb {
        CliCommand::Approve(args) => approval(&args)?,
        CliCommand::Deny { incident: Some(name), .. } => match EventName::parse(&name) {
            Some(event) => OperatorCommand::DenyEvent { event, except: Vec::new() },
            None => OperatorCommand::Deny { incident: name.as_str().into() },
        },
        CliCommand::Failover(args) => OperatorCommand::Failover {
            scenario: args.scenario?.as_str().into(),
            allow_data_loss: args.allow_data_loss,
        },
        CliCommand::Switchover(args) => OperatorCommand::Switchover {
            service: args.service.as_deref().map(Into::into),
            region: args.of.region.as_deref().map(Into::into),
            except: Vec::new(),
            to: args.to.as_deref().map(Into::into),
        },
        CliCommand::Abort { run, all, .. } => OperatorCommand::Abort { run: run.as_deref().map(Into::into), all },
        CliCommand::Step(command) => step_command(&command),
        _ => return None,
    })
}

fn approval(args: &ApproveArgs) -> Option<OperatorCommand> {
    let (name, ApproveArgs { allow_data_loss, allow_unknown_loss, .. }) = (args.incident.as_deref()?, args.clone());
    Some(match EventName::parse(name) {
        Some(event) => OperatorCommand::ApproveEvent {
            event,
            version: None,
            except: Vec::new(),
            allow_data_loss,
            allow_unknown_loss,
            overrule_denial: true,
        },
        None => OperatorCommand::Approve { incident: name.into(), plan_hash: None, epoch: None, allow_data_loss },
    })
}

fn step_command(command: &StepCommand) -> OperatorCommand {
    let (run, step) = (|of: &StepArgs| of.run.as_deref().map(Into::into), |of: &StepArgs| of.step.as_str().into());
    match command {
        StepCommand::Retry { of, all, .. } => OperatorCommand::StepRetry { run: run(of), all: *all, step: step(of) },
        StepCommand::Skip { of, .. } => OperatorCommand::StepSkip { run: run(of), step: step(of) },
        StepCommand::Approve { of, .. } => OperatorCommand::StepApprove { run: run(of), step: step(of) },
        StepCommand::Done { of, note } => {
            OperatorCommand::StepDone { run: run(of), step: step(of), note: note.clone() }
        }
    }
}
