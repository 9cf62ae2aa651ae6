//! `failoverd drill`: starts a drill, or lists the drills.

use clap::Args;

use super::watch::start_run;
use crate::cli::context::{Context, confirm, now};
use crate::cli::exit::{Failure, not_found, print_stderr};
use crate::cli::options::RegionArgs;
use crate::cli::render::operate::drill::{render_confirmation, render_drills};
use crate::cli::service_names::failover_scenario;
use kernel::OperatorCommand;
use kernel::model::PlanName;
use kernel::plan::backup::{BackupUse, TEST_TARGET};
use kernel::wording::names::PlanNames;

/// `failoverd drill`.
#[derive(Clone, Debug, Args)]
pub struct DrillArgs {
    /// Service or plan to rehearse
    #[arg(required_unless_present_any = ["list", "region"], conflicts_with_all = ["list", "region"])]
    pub plan: Option<String>,
    /// Rehearse a whole region
    #[command(flatten)]
    pub of: RegionArgs,
    /// Drill of the plan to run; optional if the plan has only one. `backup` tests the backup of a service
    #[arg(long, value_name = "NAME", conflicts_with = "list")]
    pub target: Option<String>,
    /// List the drills, with the next date and the last result of each
    #[arg(long)]
    pub list: bool,
    /// Do not ask for confirmation; required if there is no terminal
    #[arg(long, short)]
    pub yes: bool,
    /// Follow the drill until it ends
    #[arg(long)]
    pub watch: bool,
}

/// Runs `failoverd drill`.
///
/// # Errors
/// Returns a [`Failure`] if the plan has no drill, the user declines, or the request fails.
pub(crate) async fn drill(context: &Context, args: &DrillArgs) -> Result<(), Failure> {
    let view = context.client.evidence().await?;
    let Some(plan) = &args.plan else {
        return context.print_view(&view.drills, || render_drills(&view, now(), &context.style));
    };
    let mut plan = plan.clone();
    if view.drills.iter().all(|drill| drill.plan.as_str() != plan) {
        let status = context.client.status().await?;
        let failover = failover_scenario(&status, &plan)?.and_then(|scenario| scenario.plan.as_ref());
        let has_drill = |name: &PlanName| view.drills.iter().any(|drill| drill.plan == *name);
        let is_backup = args.target.as_ref().map_or(!failover.is_some_and(has_drill), |target| target == TEST_TARGET);
        let test =
            status.placement(&plan.as_str().into()).map(|own| BackupUse::Test.plan_name(&plan, own.active.as_str()));
        if let Some(test) = test.filter(|test| is_backup && has_drill(test)) {
            return test_backup(context, args, (&plan, test)).await;
        }
        if let Some(failover) = failover {
            plan = failover.to_string();
        }
    }
    let plan = &plan;
    let plan_drills: Vec<_> = view.drills.iter().filter(|drill| drill.plan.as_str() == plan).collect();
    if plan_drills.is_empty() {
        return Err(not_found(
            "plan with a drill",
            plan,
            view.drills.iter().map(|drill| &drill.plan).collect::<PlanNames<'_>>().arguments(),
        ));
    }
    if !args.yes {
        confirm(&render_confirmation(plan, args.target.as_deref(), &plan_drills))?;
    }
    let command = OperatorCommand::Drill { plan: plan.as_str().into(), target: args.target.as_deref().map(Into::into) };
    start_run(context, command, args.watch).await
}

/// Starts the test of a service's backup, once no other drill runs.
async fn test_backup(context: &Context, args: &DrillArgs, (service, plan): (&str, PlanName)) -> Result<(), Failure> {
    if !args.yes {
        confirm(&format!("Restore a copy of {service} from its backup now? The copy is removed afterwards."))?;
    }
    let (command, mut awaited) = (OperatorCommand::Drill { plan, target: Some(TEST_TARGET.into()) }, None);
    loop {
        let status = context.client.status().await?;
        match status.active_runs().iter().find(|run| run.drill_on.is_some()) {
            None => return start_run(context, command, args.watch).await,
            Some(run) if awaited.as_ref() != Some(&run.id) => {
                print_stderr(&format!("waiting for the drill {} to end\n", run.id));
                awaited = Some(run.id.clone());
            }
            Some(_) => tokio::time::sleep(std::time::Duration::from_millis(500)).await,
        }
    }
}
