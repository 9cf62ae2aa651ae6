//! `failoverd step`: retries, skips, approves or completes a step that waits for an operator.

use clap::{Args, Subcommand};

use super::events::stopped::{Action, handle_steps};
use crate::cli::context::{Context, confirm, is_interactive};
use crate::cli::exit::{Failure, print_stderr};
use crate::cli::render::style::sanitize;
use kernel::OperatorCommand;
use kernel::model::{RunId, StepName};
use kernel::report::view::{RunView, StepView};
use kernel::wording::names::run_titles;

/// `failoverd step`.
#[derive(Clone, Debug, Subcommand)]
pub enum StepCommand {
    /// Retry a step that is stopped, or that waits for its target
    Retry {
        /// Which.
        #[command(flatten)]
        of: StepArgs,
        /// Retry the step in every run in which it is stopped
        #[arg(long, conflicts_with = "run")]
        all: bool,
        /// Retry every step that stopped for the same reason as this step of RUN
        #[arg(long, value_name = "RUN", conflicts_with_all = ["run", "all"])]
        like: Option<String>,
    },
    /// Continue the run without a step that is stopped, or that waits for its target
    Skip {
        /// Which.
        #[command(flatten)]
        of: StepArgs,
        /// Skip the step in every run in which it has failed
        #[arg(long, conflicts_with = "run")]
        all: bool,
        /// Skip every step that failed for the same reason as this step of RUN
        #[arg(long, value_name = "RUN", conflicts_with_all = ["run", "all"])]
        like: Option<String>,
        /// With --all or --like: do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Approve a step that waits for approval, or overrule the guard that stopped it
    Approve {
        /// Which.
        #[command(flatten)]
        of: StepArgs,
        /// Approve the step in every run in which it waits for approval
        #[arg(long, conflicts_with = "run")]
        all: bool,
        /// Approve every step with the same request as this step of RUN
        #[arg(long, value_name = "RUN", conflicts_with_all = ["run", "all"])]
        like: Option<String>,
        /// Do not ask
        #[arg(short, long)]
        yes: bool,
    },
    /// Mark a task as done, even if its run has already ended
    Done {
        /// Which.
        #[command(flatten)]
        of: StepArgs,
        /// Comment to record
        #[arg(long)]
        note: Option<String>,
    },
}

/// Which step.
#[derive(Clone, Debug, Args)]
pub struct StepArgs {
    /// Name of the step
    pub step: String,
    /// Service or run that the step belongs to [default: the active one]
    #[arg(long, value_name = "ID")]
    pub run: Option<String>,
}

/// Runs `failoverd step`.
pub(crate) async fn step(context: &Context, subcommand: &StepCommand) -> Result<(), Failure> {
    let (StepCommand::Retry { of: target, .. }
    | StepCommand::Skip { of: target, .. }
    | StepCommand::Approve { of: target, .. }
    | StepCommand::Done { of: target, .. }) = subcommand;
    let many = match subcommand {
        StepCommand::Retry { like: like @ Some(_), .. } => Some((Action::Retry, like)),
        StepCommand::Skip { all, like, yes, .. } if *all || like.is_some() => Some((Action::Skip { yes: *yes }, like)),
        StepCommand::Approve { all, like, yes, .. } if *all || like.is_some() => {
            Some((Action::Approve { yes: *yes }, like))
        }
        _ => None,
    };
    if let Some((action, like)) = many {
        return handle_steps(context, action, &target.step, like.as_deref()).await;
    }
    let (run, step) = (target.run.as_deref().map(Into::into), target.step.as_str().into());
    let command = match subcommand {
        StepCommand::Retry { all, .. } => OperatorCommand::StepRetry { run, all: *all, step },
        StepCommand::Skip { .. } => OperatorCommand::StepSkip { run, step },
        StepCommand::Approve { yes, .. } => return approve_step(context, run, step, *yes).await,
        StepCommand::Done { note, .. } => OperatorCommand::StepDone { run, step, note: note.clone() },
    };
    context.submit(command).await.map(drop)
}

/// Shows a step's approval request and asks for confirmation. Without a terminal, the command itself is the
/// confirmation.
pub(super) async fn approve_step(
    context: &Context,
    run: Option<RunId>,
    step: StepName,
    yes: bool,
) -> Result<(), Failure> {
    if !yes && is_interactive() {
        let runs = context.client.runs().await?;
        // If there is no such step, the daemon rejects the command with a reason.
        if let Some((run, step_view)) = find_step(&runs, run.as_ref(), &step) {
            print_stderr(&format!(
                "{} of {} ({}) asks:\n  {}\n",
                sanitize(step.as_str()),
                run.id,
                run_titles(&run.scenario, &run.plan).1,
                sanitize(if step_view.stopped_by.is_some() { &step_view.detail } else { &step_view.target })
            ));
            confirm("Approve it?")?;
        }
    }
    context.submit(OperatorCommand::StepApprove { run, step }).await.map(drop)
}

/// Finds the step in the given run, or in the newest active run that has it.
fn find_step<'a>(runs: &'a [RunView], run: Option<&RunId>, step: &StepName) -> Option<(&'a RunView, &'a StepView)> {
    let open = runs.iter().filter(|candidate| candidate.ended.is_none() && run.is_none_or(|id| candidate.id == *id));
    open.filter_map(|run| Some((run, run.steps.iter().find(|candidate| candidate.name == *step)?))).next()
}
