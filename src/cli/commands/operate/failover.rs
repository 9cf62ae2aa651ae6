//! `failoverd failover` and `failoverd failback`: move one service away from its region, and back.

use clap::Args;

use super::watch::start_run;
use crate::cli::context::{Context, confirm, now};
use crate::cli::exit::{Exit, Failure, not_found, print_stderr};
use crate::cli::options::RegionArgs;
use crate::cli::render::operate::impact::{format_impact, format_voters};
use crate::cli::render::style::sanitize;
use kernel::Command;
use kernel::model::{HumanDuration, ScenarioName};

/// `failoverd failover`.
#[derive(Clone, Debug, Args)]
pub struct FailoverArgs {
    /// Scenario whose plan is run, or SERVICE@REGION to make that region the primary
    #[arg(required_unless_present = "region", conflicts_with = "region")]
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
pub struct FailbackArgs {
    /// Scenario whose service is moved back
    #[arg(required_unless_present = "region", conflicts_with = "region")]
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
    let name = ScenarioName::from(scenario_name);
    let mut view = context.client.status().await?;
    if args.without_cluster {
        view.scenarios.iter_mut().for_each(|scenario| scenario.guards.retain(|guard| guard.name != "leads"));
    }
    if let Some(reason) = view.describe_dormant(&name) {
        return Err(Failure::new(Exit::Refused, "guard", reason));
    }
    let choice =
        scenario_name.split_once('@').and_then(|(service, region)| Some((view.placement(&service.into())?, region)));
    let question = if let Some((placement, region)) = choice {
        let cost = match args.allow_data_loss {
            Some(loss) => format!(
                "You give up the writes that only another region has: up to {loss}, or any amount if it is unknown."
            ),
            None => "It is refused if it could lose more than the RPO allows.".to_owned(),
        };
        format!("{} is active in {}. {cost} Make {region} its primary now?", placement.service, placement.active)
    } else {
        let scenario = view.scenarios.iter().find(|scenario| scenario.name == name).ok_or_else(|| {
            not_found("scenario", scenario_name, view.scenarios.iter().map(|scenario| scenario.name.as_str()))
        })?;
        print_stderr(&format_impact(scenario, args.allow_data_loss, now(), &context.style));
        format!("Fail over {name} now?")
    };
    print_stderr(&format_voters(&view.vantages));
    if !args.yes {
        confirm(&sanitize(&question))?;
    }
    lead_without_cluster(context, args).await?;
    let command = Command::Failover { scenario: name, allow_data_loss: args.allow_data_loss };
    start_run(context, command, args.watch).await
}

/// Runs `failoverd failback`.
///
/// # Errors
/// Returns a [`Failure`] if the user declines or the request fails.
pub(crate) async fn failback(context: &Context, args: &FailbackArgs) -> Result<(), Failure> {
    let name = ScenarioName::from(args.scenario.as_deref().unwrap_or_default());
    if !args.yes {
        let discard = if args.discard { ", and discard the data that only the old primary has" } else { "" };
        confirm(&format!("Fail back {name} now{discard}?"))?;
    }
    start_run(context, Command::Failback { scenario: name, discard: args.discard }, args.watch).await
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
    let response = context.client.command(&Command::LeadWithoutCluster).await?;
    response.text.lines().for_each(|line| eprintln!("{}", sanitize(line)));
    if !args.yes && response.text.lines().count() > 1 {
        confirm("Continue?")?;
    }
    Ok(())
}
