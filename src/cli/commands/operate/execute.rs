//! `failoverd execute`: runs a plan with parameters.

use clap::Args;

use super::watch::start_run;
use crate::cli::context::{Context, confirm};
use crate::cli::exit::Failure;
use crate::cli::options::parse_key_value;
use kernel::OperatorCommand;
use kernel::model::{HumanDuration, PlanName, RunKind};
use kernel::report::view::StatusView;

/// `failoverd execute`.
#[derive(Clone, Debug, Args)]
pub struct ExecuteArgs {
    /// Plan to run
    pub plan: String,
    /// Value for a parameter of the plan; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_key_value)]
    pub set: Vec<(String, String)>,
    /// Graceful run: the primary still answers, so also run the steps that drain and demote it
    #[arg(long)]
    pub graceful: bool,
    /// Run it even if a step is expected to fail
    #[arg(long)]
    pub anyway: bool,
    /// Open incident that the run belongs to, for example one that was declared
    #[arg(long, value_name = "INCIDENT")]
    pub incident: Option<String>,
    /// Maximum data loss to accept, for example 30s
    #[arg(long, value_name = "TIME")]
    pub allow_data_loss: Option<HumanDuration>,
    /// Do not ask for confirmation; required if there is no terminal
    #[arg(long, short)]
    pub yes: bool,
    /// Follow the run until it ends
    #[arg(long)]
    pub watch: bool,
}

/// Runs `failoverd execute`.
pub(crate) async fn execute(context: &Context, args: &ExecuteArgs) -> Result<(), Failure> {
    let kind = if args.graceful { RunKind::Graceful } else { RunKind::Ungraceful };
    if !args.yes {
        let arguments: Vec<String> = args.set.iter().map(|(name, value)| format!("{name} = {value}")).collect();
        let arguments = if arguments.is_empty() { String::new() } else { format!(" with {}", arguments.join(", ")) };
        confirm(&format!("Run plan {}{arguments} now ({kind})?", args.plan))?;
    }
    let command = |plan: PlanName| OperatorCommand::Execute {
        plan,
        parameters: args.set.iter().map(|(name, value)| (name.clone(), value.as_str().into())).collect(),
        kind,
        allow_data_loss: args.allow_data_loss,
        incident: args.incident.as_deref().map(Into::into),
        anyway: args.anyway,
    };
    match start_run(context, command(args.plan.as_str().into()), args.watch).await {
        Err(failure) if failure.code == "not_found" && args.anyway => {
            let plan = move_of_service(&context.client.status().await?, args).ok_or(failure)?;
            start_run(context, command(plan), args.watch).await
        }
        result => result,
    }
}

/// Returns the failover of the service that is named in place of a plan, or with `--graceful` its switchover.
fn move_of_service(view: &StatusView, args: &ExecuteArgs) -> Option<PlanName> {
    let placement = view.placement(&args.plan.as_str().into())?;
    if args.graceful {
        return placement.standbys.iter().find(|standby| standby.region == placement.target)?.switchover.clone();
    }
    view.scenarios.iter().find(|scenario| scenario.name == placement.scenario)?.plan.clone()
}
