//! `failoverd reprotect`: makes a region that has returned a standby again.

use std::time::{Duration, Instant};

use clap::Args;

use crate::api::ClientError;
use crate::cli::commands::operate::watch::{Until, watch};
use crate::cli::context::{Context, confirm};
use crate::cli::exit::{Exit, Failure, not_found, print_stderr};
use crate::cli::render::style::sanitize;
use crate::cli::service_names::is_run_of;
use kernel::OperatorCommand;
use kernel::model::{RegionName, ServiceName};
use kernel::report::request_text::{count_services, list_names};
use kernel::report::view::{PlacementView, StandbyState, StandbyView, StepStateView};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The time that probes get to see a new standby, after the last reprotect has ended.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

/// `failoverd reprotect`.
#[derive(Clone, Debug, Args)]
pub struct ReprotectArgs {
    /// Service to protect again [default with --region: all that need it]
    #[arg(required_unless_present = "region", default_value = "", hide_default_value = true)]
    pub service: String,
    /// Region to make a standby, even if it seems to be down or already a standby [default: each one that needs it]
    #[arg(long, value_name = "REGION")]
    pub region: Option<String>,
    /// Discard the writes that only this region has, if they cannot be saved
    #[arg(long)]
    pub discard: bool,
    /// Do not ask for confirmation of --discard; required for it if there is no terminal
    #[arg(long, short)]
    pub yes: bool,
    /// Follow the run until it ends
    #[arg(long)]
    pub watch: bool,
}

/// Runs `failoverd reprotect`.
pub(crate) async fn reprotect(context: &Context, args: &ReprotectArgs) -> Result<(), Failure> {
    if args.discard && !args.yes {
        let subject = if args.service.is_empty() { "all services" } else { &args.service };
        confirm(&format!("Reprotect {}, and discard the writes that cannot be saved?", sanitize(subject)))?;
    }
    if let ("", Some(region)) = (args.service.as_str(), &args.region) {
        return reprotect_region(context, args, &region.as_str().into()).await;
    }
    let (service, region) = (args.service.as_str().into(), args.region.as_deref().map(Into::into));
    let response = context.submit(OperatorCommand::Reprotect { service, region, discard: args.discard }).await?;
    let watched = if args.watch { response.run } else { None };
    match watched {
        Some(run) => watch(context, Until::Ends(run)).await,
        None => Ok(()),
    }
}

async fn reprotect_region(context: &Context, args: &ReprotectArgs, region: &RegionName) -> Result<(), Failure> {
    let view = context.client.status().await?;
    let placements: Vec<_> =
        view.placements.iter().filter(|placement| standby_in(placement, region).is_some()).collect();
    if placements.is_empty() {
        let standbys = view.placements.iter().flat_map(|placement| &placement.standbys);
        return Err(not_found("standby region", region.as_str(), standbys.map(|standby| standby.region.as_str())));
    }
    let started = start_reprotects(context, &placements, region, args.discard).await?;
    let text = format!("{region} becomes a standby of {}", count_services(started.len()));
    context.print_view(&serde_json::json!({ "text": text, "services": started }), || sanitize(&text) + "\n")?;
    if args.watch {
        wait_for_standbys(context, &started, region).await?;
    }
    require_returned(&placements, region)
}

pub(super) fn standby_in<'a>(placement: &'a PlacementView, region: &RegionName) -> Option<&'a StandbyView> {
    placement.standbys.iter().find(|standby| standby.region == *region)
}

pub(super) fn needs_reprotect(placement: &PlacementView, region: &RegionName) -> bool {
    standby_in(placement, region)
        .is_some_and(|standby| matches!(standby.state, StandbyState::NeedsReprotect | StandbyState::NotReplicating))
}

/// Fails if the region does not answer for one of these services.
pub(super) fn require_returned(placements: &[&PlacementView], region: &RegionName) -> Result<(), Failure> {
    let is_absent = |standby: &StandbyView| matches!(standby.state, StandbyState::Down | StandbyState::Unknown);
    let absent = placements.iter().filter(|placement| standby_in(placement, region).is_some_and(is_absent));
    match list_names(absent.map(|placement| placement.service.as_str())).as_str() {
        "" => Ok(()),
        names => {
            let message = format!("{region} is still down for {names}; repeat the command when it has returned");
            Err(Failure::new(Exit::Refused, "not_now", message))
        }
    }
}

/// Starts the reprotects that are needed, and returns their services. One that is refused does not hold up the others.
pub(super) async fn start_reprotects(
    context: &Context,
    placements: &[&PlacementView],
    region: &RegionName,
    discard: bool,
) -> Result<Vec<ServiceName>, Failure> {
    let (mut started, mut problems) = (Vec::new(), Vec::new());
    for PlacementView { service, .. } in placements.iter().filter(|placement| needs_reprotect(placement, region)) {
        let command = OperatorCommand::Reprotect { service: service.clone(), region: Some(region.clone()), discard };
        match context.client.submit(&command).await {
            Ok(answer) if answer.run.is_some() => started.push(service.clone()),
            // It waits for another approver.
            Ok(answer) => problems.push((service, answer.text)),
            Err(ClientError::Refused(refusal)) => problems.push((service, refusal.message)),
            Err(error) => return Err(error.into()),
        }
    }
    if problems.is_empty() {
        return Ok(started);
    }
    // A service that shares its database has started together with the first.
    tokio::time::sleep(POLL_INTERVAL).await;
    let view = context.client.status().await?;
    problems.retain(|(service, _)| view.placement(service).is_some_and(|placement| needs_reprotect(placement, region)));
    for (service, reason) in &problems {
        print_stderr(&(sanitize(&format!("{service}: {reason}")) + "\n"));
    }
    if problems.is_empty() {
        return Ok(started);
    }
    let message =
        format!("the reprotect has started for {}, and not for {}", count_services(started.len()), problems.len());
    Err(Failure::new(Exit::Refused, "guard", message))
}

/// Waits until the region is a standby of these services. Fails if one of them needs an operator.
pub(super) async fn wait_for_standbys(
    context: &Context,
    services: &[ServiceName],
    region: &RegionName,
) -> Result<(), Failure> {
    let (mut reported, mut last_progress) = (0, Instant::now());
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let view = context.client.status().await?;
        let state = |service: &ServiceName| Some(standby_in(view.placement(service)?, region)?.state);
        let waiting: Vec<&ServiceName> = services
            .iter()
            .filter(|service| state(service).is_some_and(|state| state != StandbyState::Ready))
            .collect();
        if waiting.is_empty() {
            return Ok(());
        }
        for run in view.active_runs() {
            let Some(step) = run.steps.iter().find(|step| step.state == StepStateView::Parked) else { continue };
            if let Some(service) = waiting.iter().find(|service| is_run_of(&view, service.as_str(), run)) {
                let message = format!(
                    "{service} is stopped at {}: {}. Remove the cause, then run `failoverd reprotect {service}`",
                    step.name, step.detail
                );
                return Err(Failure::new(Exit::Failed, "stopped", sanitize(&message)));
            }
        }
        let names = sanitize(&list_names(waiting.iter().map(|service| service.as_str())));
        if !view.active_runs().is_empty() {
            last_progress = Instant::now();
        } else if last_progress.elapsed() > SETTLE_TIMEOUT {
            let message = format!("{region} has not become a standby of {names}; see `failoverd status SERVICE`");
            return Err(Failure::new(Exit::Failed, "not_ready", message));
        }
        if std::mem::replace(&mut reported, waiting.len()) != waiting.len() {
            print_stderr(&format!("waiting for the standbys of {names}\n"));
        }
    }
}
