//! `failoverd status` and `failoverd explain`: the state of the scenarios, and the reasons for their decisions.

use super::services::list::services;
use crate::api::ClientError;
use crate::cli::context::{Context, now};
use crate::cli::exit::{Failure, print};
use crate::cli::render::operate::explain::{render_explain, render_scenarios};
use crate::cli::render::operate::run::render_run;
use crate::cli::render::operate::status::{render_all, render_status_within};
use crate::cli::render::style::terminal_size;
use crate::cli::service_names::{is_run_of, scenarios_of};

/// Runs `failoverd status`.
pub(crate) async fn status(context: &Context, all: bool) -> Result<(), Failure> {
    let view = context.client.status().await?;
    let claims = if context.json { Vec::new() } else { context.client.claims().await };
    context.print_view(&view, || {
        let height = terminal_size(std::io::stdout()).map(|(_, lines)| lines);
        if all {
            render_all(&view, &claims, now(), &context.style)
        } else {
            render_status_within((&view, &claims), now(), &context.style, height)
        }
    })
}

/// Runs `failoverd status SERVICE`: where it runs, and in an outage its run or the reason that there is none.
pub(crate) async fn service_status(context: &Context, service: &str, all: bool) -> Result<(), Failure> {
    services(context, Some(service)).await?;
    if context.json {
        return Ok(());
    }
    let view = context.client.status().await?;
    if let Some(run) = view.active_runs().iter().find(|run| is_run_of(&view, service, run)) {
        return print(&format!("\n{}", render_run(run, now(), &context.style)));
    }
    if all || scenarios_of(&view, service).iter().any(|scenario| scenario.incident.is_some()) {
        print("\n")?;
        explain(context, Some(service), all).await?;
    }
    Ok(())
}

/// Runs `failoverd explain [SERVICE]`.
pub(crate) async fn explain(context: &Context, scenario: Option<&str>, all: bool) -> Result<(), Failure> {
    let scenarios = match context.client.explain(scenario.map(Into::into).as_ref()).await {
        Err(ClientError::Refused(refusal)) => {
            let mut of_service = context.client.explain(None).await?;
            of_service.retain(|view| view.service.as_ref().map(|service| service.as_str()) == scenario);
            if of_service.is_empty() {
                return Err(ClientError::Refused(refusal).into());
            }
            of_service
        }
        other => other?,
    };
    context.print_view(&scenarios, || {
        if all {
            render_scenarios(&scenarios, true, now(), &context.style)
        } else {
            render_explain(&scenarios, now(), &context.style)
        }
    })
}
