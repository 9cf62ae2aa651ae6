//! `failoverd approve` and `failoverd deny`: respond to the approval request of an event or an incident.

use clap::Args;

use super::events::respond::{
    Approval, Selection, approve_requests, deny_events, only_shared_request, requests_to_approve,
};
use super::incidents::{fetch_incident, resolve_incident, select_incident};
use super::step::approve_step;
use super::watch::start_run;
use crate::cli::context::{Context, confirm, is_interactive, now};
use crate::cli::exit::{Exit, Failure, print_stderr};
use crate::cli::options::{RegionArgs, without_required_region};
use crate::cli::render::operate::event::render_unready;
use crate::cli::render::operate::impact::{format_impact, format_question};
use crate::cli::render::operate::incident::render_incident;
use crate::cli::render::style::Style;
use kernel::OperatorCommand;
use kernel::model::{Decision, EventName, HoldReason, HumanDuration};
use kernel::report::view::{IncidentView, RequestView, StatusView};

/// `failoverd approve`.
#[derive(Clone, Debug, Args)]
#[command(mut_arg("except", without_required_region))]
pub struct ApproveArgs {
    /// Service, regional event or incident to approve; optional if only one waits for approval
    #[arg(conflicts_with_all = ["step", "region"])]
    pub incident: Option<String>,
    /// Answer for a whole region
    #[command(flatten)]
    pub of: RegionArgs,
    /// Approve this step of a run instead
    #[arg(long, num_args = 2, value_names = ["RUN", "STEP"])]
    pub step: Option<Vec<String>>,
    /// Maximum data loss to accept, for example 30s
    #[arg(long, value_name = "TIME", conflicts_with = "step")]
    pub allow_data_loss: Option<HumanDuration>,
    /// For a regional event or a region: also accept a data loss of unknown size
    #[arg(long, conflicts_with = "step")]
    pub allow_unknown_loss: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
    /// Follow the run until it ends
    #[arg(long)]
    pub watch: bool,
}

impl ApproveArgs {
    pub(super) fn approval(&self) -> Approval {
        let Self { allow_data_loss, allow_unknown_loss, yes, watch, .. } = *self;
        Approval { allow_data_loss, allow_unknown_loss, yes, watch }
    }
}

/// Runs `failoverd approve`.
///
/// # Errors
/// Returns a [`Failure`] if no single incident matches, the user declines, or the request fails.
pub(crate) async fn approve(context: &Context, args: &ApproveArgs) -> Result<(), Failure> {
    if let Some([run, step]) = args.step.as_deref() {
        return approve_step(context, Some(run.as_str().into()), step.as_str().into(), args.yes).await;
    }
    let view = context.client.status().await?;
    if let Some(name) = args.incident.as_deref().and_then(EventName::parse) {
        let selection = Selection::Named(&name);
        let requests = requests_to_approve(&view, selection);
        if requests.is_empty() {
            // An unknown name gets the daemon's own error.
            context.client.regional_event(&name).await?;
        }
        return approve_requests(context, &requests, selection, &args.of.except, args.approval()).await;
    }
    if args.incident.is_none()
        && let Some(request) = only_shared_request(&requests_to_approve(&view, Selection::Any))?
    {
        return approve_requests(context, &[request], Selection::Any, &args.of.except, args.approval()).await;
    }
    if !args.of.except.is_empty() || args.allow_unknown_loss {
        return Err(Failure::usage("--except and --allow-unknown-loss apply to an event: name one, or add --region"));
    }
    let incidents = match args.incident.as_deref() {
        Some(id) => vec![fetch_incident(context, id).await?],
        None => context.client.open_incidents().await?,
    };
    // With `--allow-data-loss`, an incident that is blocked by the predicted loss is also a candidate.
    let waits_for_loss = |incident: &IncidentView| {
        args.allow_data_loss.is_some()
            && matches!(
                incident.decision,
                Some(Decision::Hold(HoldReason::LagAboveRpo { .. } | HoldReason::LagUnknown { .. }))
            )
    };
    let is_pending = |incident: &IncidentView| {
        incident.closed.is_none() && (incident.approval.is_some() || waits_for_loss(incident))
    };
    let incident = select_incident(&incidents, args.incident.as_deref(), "waits for approval", is_pending)?;
    let scenario = context.client.explain(Some(&incident.scenario)).await?.pop();
    let shown = super::incidents::with_deadline_shown(incident, scenario.as_ref());
    let text = format!(
        "{}{}",
        render_incident(&shown, now(), &context.style),
        scenario.as_ref().map_or(String::new(), |scenario| format_impact(
            scenario,
            args.allow_data_loss,
            now(),
            &context.style
        ))
    );
    print_stderr(&(text + &describe_context(&view, incident, &context.style)));
    // An incident that was denied or is blocked by data loss can also be approved by name; the daemon decides the
    // outcome. The approval is bound to the plan as shown now.
    let requested_hash = incident.approval.as_ref().map(|approval| approval.plan_hash.clone());
    let plan_hash = requested_hash.or_else(|| scenario.as_ref().and_then(|scenario| scenario.plan_hash.clone()));
    // Without a terminal, naming the incident counts as confirmation. The plan hash binds the approval.
    let is_interactive = is_interactive();
    if !args.yes && !is_interactive && args.incident.is_none() {
        return Err(Failure::usage("there is no terminal to ask on: name the incident, or add --yes"));
    }
    if !args.yes && is_interactive {
        confirm(&scenario.as_ref().map_or_else(|| "Fail over now?".to_owned(), format_question))?;
    }
    let epoch = incident.approval.as_ref().map(|approval| approval.epoch);
    let command = OperatorCommand::Approve {
        incident: incident.id.clone(),
        plan_hash,
        epoch,
        allow_data_loss: args.allow_data_loss,
    };
    start_run(context, command, args.watch).await
}

/// Runs `failoverd deny`.
pub(crate) async fn deny(context: &Context, incident: Option<&str>, except: &[String]) -> Result<(), Failure> {
    let event = match incident {
        Some(name) => EventName::parse(name),
        None => {
            let view = context.client.status().await?;
            let open: Vec<_> = view.requests.iter().filter(|request| request.denied_by.is_none()).collect();
            only_shared_request(&open)?.map(|request| request.event.clone())
        }
    };
    if let Some(event) = event {
        return deny_events(context, [event].into(), except, false).await;
    }
    if !except.is_empty() {
        return Err(Failure::usage("--except applies to an event: name one, or add --region"));
    }
    match resolve_incident(context, incident, "waits for approval", |candidate| candidate.approval.is_some()).await {
        Ok(incident) => context.submit(OperatorCommand::Deny { incident }).await.map(drop),
        // Without an outage, a command may wait for its second approver.
        Err(failure) if failure.exit != Exit::Usage => {
            context.submit(OperatorCommand::DenyOrders { service: None }).await.map(drop).map_err(|_| failure)
        }
        Err(failure) => Err(failure),
    }
}

/// Says if the incident's plan is not ready, and if other services of its event need an approval too.
fn describe_context(view: &StatusView, incident: &IncidentView, style: &Style) -> String {
    let lists_incident = |request: &&RequestView| request.services.iter().any(|entry| entry.incident == incident.id);
    let Some(mut request) = view.requests.iter().find(lists_incident).cloned() else { return String::new() };
    request.not_ready.retain(|plan| Some(&plan.service) == incident.service.as_ref());
    let others = (request.service_count() > 1).then(|| {
        format!(
            "This approves one service. For all {}: `failoverd approve {}`\n",
            request.service_count(),
            request.event
        )
    });
    render_unready(&request, style) + &others.unwrap_or_default()
}
