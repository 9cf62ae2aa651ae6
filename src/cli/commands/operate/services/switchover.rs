//! `failoverd switchover`: moves a service, or all services of a region, without losing a write.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;

use crate::cli::commands::operate::watch::{Until, watch};
use crate::cli::context::{Context, confirm};
use crate::cli::exit::{Exit, Failure, print_stderr};
use crate::cli::options::{RegionArgs, region_as_source};
use crate::cli::render::operate::impact::format_undoing;
use crate::cli::render::style::sanitize;
use kernel::OperatorCommand;
use kernel::model::{Readiness, RegionName, ServiceName};
use kernel::report::protection::Reason;
use kernel::report::request_text::describe_write_pause;
use kernel::report::view::{PlacementView, StatusView};
use providers::sdk::readiness::ACCEPT_AS;

/// The interval at which the progress of a region's switchover is read.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// `failoverd switchover`.
#[derive(Clone, Debug, Args)]
#[command(mut_arg("region", region_as_source))]
pub struct SwitchoverArgs {
    /// Service to move
    #[arg(required_unless_present = "region", conflicts_with = "region")]
    pub service: Option<String>,
    /// Move all services that run in a region
    #[command(flatten)]
    pub of: RegionArgs,
    /// Region to move to [default: the one that a failover would choose]
    #[arg(long, value_name = "REGION")]
    pub to: Option<String>,
    /// Do not ask for confirmation; required if there is no terminal
    #[arg(long, short)]
    pub yes: bool,
    /// Follow the switchover until it ends
    #[arg(long)]
    pub watch: bool,
}

impl SwitchoverArgs {
    fn moves(&self, placement: &PlacementView) -> bool {
        match &self.service {
            Some(service) => placement.service.as_str() == service,
            None => {
                self.of.region.as_deref() == Some(placement.active.as_str())
                    && !self.of.except.contains(&placement.service.to_string())
            }
        }
    }
}

/// Runs `failoverd switchover`.
///
/// # Errors
/// Returns a [`Failure`] if the user declines or the request fails, and with `--watch` if a service did not move.
pub(crate) async fn switchover(context: &Context, args: &SwitchoverArgs) -> Result<(), Failure> {
    let region: Option<RegionName> = args.of.region.as_deref().map(Into::into);
    let except: Vec<ServiceName> = args.of.except.iter().map(|service| service.as_str().into()).collect();
    if !args.yes {
        let status = context.client.status().await?;
        let moved: Vec<_> = status.placements.iter().filter(|placement| args.moves(placement)).collect();
        warn_of_costs(context, &status, &moved).await?;
        if let [placement] = moved[..] {
            print_stderr(&format_undoing(placement, args.to.as_deref(), status.at));
        }
        let targets = moved.iter().filter_map(|placement| {
            let to = args.to.as_deref().unwrap_or(placement.target.as_str());
            placement.standbys.iter().find(|standby| standby.region.as_str() == to)
        });
        let pause = describe_write_pause(targets);
        let subject = match &region {
            Some(region) => format!("all services of {region}"),
            None => args.service.clone().unwrap_or_default(),
        };
        let target = args.to.as_ref().map(|to| format!(" to {to}")).unwrap_or_default();
        confirm(&sanitize(&format!("Switch over {subject}{target} now? {pause}")))?;
    }
    let command = OperatorCommand::Switchover {
        service: args.service.as_deref().map(Into::into),
        region: region.clone(),
        except: except.clone(),
        to: args.to.as_deref().map(Into::into),
    };
    let response = context.submit(command).await?;
    match (response.run, region) {
        (Some(run), _) if args.watch => watch(context, Until::Ends(run)).await,
        (None, Some(region)) if args.watch => watch_region(context, &region, &except).await,
        _ => Ok(()),
    }
}

/// Prints the readiness findings that do not stop the switchover, such as a replication slot that it loses. They are
/// those of the failovers from the active region, because readiness defers the checks of a switchover plan.
pub(super) async fn warn_of_costs(
    context: &Context,
    status: &StatusView,
    moved: &[&PlacementView],
) -> Result<(), Failure> {
    let readiness = context.client.readiness().await?;
    let moved: BTreeSet<_> = moved.iter().map(|placement| &placement.service).collect();
    let plans: BTreeSet<_> = status
        .scenarios
        .iter()
        .filter(|scenario| scenario.service.as_ref().is_some_and(|service| moved.contains(service)))
        .filter_map(|scenario| scenario.plan.as_ref())
        .collect();
    let findings = readiness.plans.iter().filter(|plan| plans.contains(&plan.plan)).flat_map(|plan| plan.findings());
    let costs = findings.filter_map(|(_, finding)| match &finding.verdict {
        Readiness::NotReady { reason } if finding.seen.contains_key(ACCEPT_AS) => {
            Some(format!("{}: {reason}", finding.subject))
        }
        _ => None,
    });
    // Such as a record that leads to none of the regions, which the switchover overwrites.
    let unready = status.protection.iter().filter(|entry| moved.contains(&entry.service)).filter_map(|entry| {
        let unprotected =
            entry.unprotected.as_ref().filter(|unprotected| unprotected.reason == Reason::PlanNotReady)?;
        Some(format!("{} is unprotected: {}", entry.service, unprotected.detail))
    });
    let mut costs: BTreeSet<String> = costs.collect();
    if costs.is_empty() {
        costs.extend(unready);
    }
    for cost in costs {
        print_stderr(&format!("warning: {}\n", sanitize(&cost)));
    }
    Ok(())
}

/// Waits until no service of the region is moving or waits for its turn.
async fn watch_region(context: &Context, region: &RegionName, except: &[ServiceName]) -> Result<(), Failure> {
    let remaining = |view: StatusView| -> Vec<PlacementView> {
        let is_left = |placement: &PlacementView| placement.active == *region && !except.contains(&placement.service);
        view.placements.into_iter().filter(is_left).collect()
    };
    let mut reported = None;
    loop {
        // The status is published shortly after the reply to a command.
        tokio::time::sleep(POLL_INTERVAL).await;
        let left = remaining(context.client.status().await?);
        if left.is_empty() {
            return Ok(());
        }
        if left.iter().all(|placement| placement.switching_to.is_none()) {
            let names: Vec<&str> = left.iter().map(|placement| placement.service.as_str()).collect();
            let message = format!("still in {region}: {}; see `failoverd runs`", names.join(", "));
            return Err(Failure::new(Exit::Failed, "not_moved", message));
        }
        if reported.replace(left.len()) != Some(left.len()) {
            print_stderr(&format!("services still to move: {}\n", left.len()));
        }
    }
}
