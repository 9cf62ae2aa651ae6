//! `failoverd failover`: moves one service away from its region. Also the options of `failoverd failback`.

use std::time::Duration;

use clap::Args;

use super::watch::{Until, watch};
use crate::cli::context::{Context, confirm, now};
use crate::cli::exit::{Exit, Failure, not_found, print_stderr};
use crate::cli::options::{RegionArgs, region_as_destination, region_as_source};
use crate::cli::render::operate::impact::{choices_of, format_impact, format_question, format_undoing, format_voters};
use crate::cli::render::style::sanitize;
use crate::cli::service_names::failover_scenario;
use kernel::model::{HumanDuration, ScenarioName};
use kernel::report::view::{RunView, ScenarioView, StatusView, StepStateView, StepView};
use kernel::{Answer, OperatorCommand, Refusal};

/// The wait before a command is repeated because of a call in flight. Each attempt leaves a line in the audit log.
const CALL_WAIT: Duration = Duration::from_secs(2);
const MAX_CALL_WAITS: u32 = 30;

/// `failoverd failover`.
#[derive(Clone, Debug, Args)]
#[command(mut_arg("region", region_as_source))]
pub struct FailoverArgs {
    /// Service or scenario to fail over, or SERVICE@REGION to make that region the primary
    #[arg(required_unless_present = "region", conflicts_with = "region", value_name = "SERVICE")]
    pub scenario: Option<String>,
    /// Fail over a whole region
    #[command(flatten)]
    pub of: RegionArgs,
    /// For a region that still works: run the steps that are meant for a planned failover
    #[arg(long, requires = "region")]
    pub graceful: bool,
    /// With several daemons: if etcd cannot be used, let this member lead without it
    #[arg(long)]
    pub without_cluster: bool,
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

/// `failoverd failback`.
#[derive(Clone, Debug, Args)]
#[command(mut_arg("region", region_as_destination))]
pub struct FailbackArgs {
    /// Service to bring back, or a scenario with a `failback` plan
    #[arg(required_unless_present = "region", conflicts_with = "region", value_name = "SERVICE")]
    pub scenario: Option<String>,
    /// Fail back a whole region
    #[command(flatten)]
    pub of: RegionArgs,
    /// Discard the data that only the old primary has
    #[arg(long)]
    pub discard: bool,
    /// Do not ask for confirmation; required if there is no terminal
    #[arg(long, short)]
    pub yes: bool,
    /// Follow the run until it ends
    #[arg(long)]
    pub watch: bool,
}

/// Runs `failoverd failover`.
///
/// # Errors
/// Returns a [`Failure`] if the scenario is unknown, the user declines, or the request fails.
pub(crate) async fn failover(context: &Context, args: &FailoverArgs) -> Result<(), Failure> {
    let scenario_name = args.scenario.as_deref().unwrap_or_default();
    let mut name = ScenarioName::from(scenario_name);
    let mut view = context.client.status().await?;
    if args.without_cluster {
        view.scenarios.iter_mut().for_each(|scenario| scenario.guards.retain(|guard| guard.name != "leads"));
    }
    if let Some(reason) = view.describe_dormant(&name) {
        return Err(Failure::new(Exit::Refused, "guard", reason));
    }
    let choice =
        scenario_name.split_once('@').and_then(|(service, region)| Some((view.placement(&service.into())?, region)));
    let mut is_in_place = false;
    let question = if let Some((placement, region)) = choice {
        let scenario = view.scenarios.iter().find(|scenario| scenario.name == placement.scenario);
        is_in_place = placement.active.as_str() == region
            && placement.conflict.is_none()
            && scenario.is_some_and(|scenario| scenario.incident.is_none());
        scenario
            .into_iter()
            .flat_map(choices_of)
            .for_each(|choice| print_stderr(&format!("  choice       {choice}\n")));
        print_stderr(&format_undoing(placement, Some(region), now()));
        let cost = match args.allow_data_loss {
            Some(loss) => format!(
                "You give up the writes that only another region has: up to {loss}, or any amount if it is unknown."
            ),
            None => "It is refused if it could lose more than the RPO allows.".to_owned(),
        };
        format!("{} is active in {}. {cost} Make {region} its primary now?", placement.service, placement.active)
    } else {
        let scenario = failover_scenario(&view, scenario_name)?.ok_or_else(|| {
            not_found("service or scenario", scenario_name, view.scenarios.iter().map(ScenarioView::label))
        })?;
        if let Some((run, step)) = failed_step(&view, scenario)
            && scenario.name != name
        {
            return retry(context, args, run, step).await;
        }
        name = scenario.name.clone();
        print_stderr(&format_impact(scenario, args.allow_data_loss, now(), &context.style));
        if let Some(placement) = scenario.service.as_ref().and_then(|service| view.placement(service)) {
            print_stderr(&format_undoing(placement, None, now()));
        }
        format_question(scenario)
    };
    print_stderr(&format_voters(&view.vantages));
    if !args.yes {
        confirm(&sanitize(&question))?;
    }
    lead_without_cluster(context, args).await?;
    let command = OperatorCommand::Failover { scenario: name, allow_data_loss: args.allow_data_loss };
    let answer = submit_when_free(context, command).await?;
    // Without a run, the order may wait for a second approver or for its turn. But none follows if nothing is to move.
    if args.watch && (answer.run.is_some() || !is_in_place) {
        watch(context, Until::after(answer.run)).await
    } else {
        Ok(())
    }
}

/// Sends the command until the run that it replaces has learned the outcome of its last call.
async fn submit_when_free(context: &Context, command: OperatorCommand) -> Result<Answer, Failure> {
    for attempt in 0..MAX_CALL_WAITS {
        match context.submit(command.clone()).await {
            Err(failure) if failure.code == Refusal::CALL_IN_FLIGHT => {
                if attempt == 0 {
                    print_stderr("The run that this replaces has a call in flight. Waiting for its outcome.\n");
                }
                tokio::time::sleep(CALL_WAIT).await;
            }
            result => return result,
        }
    }
    context.submit(command).await
}

/// Returns the scenario's failover and its step, if that has failed and waits for a retry.
fn failed_step<'a>(view: &'a StatusView, scenario: &ScenarioView) -> Option<(&'a RunView, &'a StepView)> {
    let run = view.active_runs().iter().find(|run| run.scenario == scenario.name && !run.planned)?;
    let has_failed = |step: &&StepView| step.state == StepStateView::Parked && step.stopped_by.is_none();
    Some((run, run.steps.iter().find(has_failed)?))
}

async fn retry(context: &Context, args: &FailoverArgs, run: &RunView, step: &StepView) -> Result<(), Failure> {
    print_stderr(&format!("The failover is stopped at {}: {}\n", sanitize(step.name.as_str()), sanitize(&step.detail)));
    if !args.yes {
        confirm("Retry that step?")?;
    }
    context
        .submit(OperatorCommand::StepRetry { run: Some(run.id.clone()), all: false, step: step.name.clone() })
        .await?;
    if args.watch { watch(context, Until::Ends(run.id.clone())).await } else { Ok(()) }
}

/// Handles `--without-cluster`: makes the contacted member lead without the cluster, if necessary.
pub(super) async fn lead_without_cluster(context: &Context, args: &FailoverArgs) -> Result<(), Failure> {
    if !args.without_cluster {
        return Ok(());
    }
    let members = context.client.status().await?.members;
    if members.is_none_or(|members| members.leader.is_some() && members.trouble.is_none()) {
        return Ok(());
    }
    let response = context.client.submit(&OperatorCommand::LeadWithoutCluster).await?;
    response.text.lines().for_each(|line| eprintln!("{}", sanitize(line)));
    if !args.yes && response.text.lines().count() > 1 {
        confirm("Continue?")?;
    }
    Ok(())
}
