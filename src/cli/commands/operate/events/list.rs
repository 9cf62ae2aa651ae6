//! `failoverd events`: lists the regional events, or shows one.

use crate::cli::context::{Context, now};
use crate::cli::exit::Failure;
use crate::cli::render::operate::event::{render_event, render_events};
use kernel::model::EventName;

/// Runs `failoverd events [NAME]`. An incident's ID stands for its event.
pub(crate) async fn events(context: &Context, name: Option<&str>, limit: Option<usize>) -> Result<(), Failure> {
    let Some(name) = name else {
        let events = context.client.regional_events(limit).await?;
        return context.print_view(&events, || render_events(&events, now(), &context.style));
    };
    let name = match EventName::parse(name) {
        Some(name) => name,
        None => context.client.incident(&name.into()).await?.event_name(),
    };
    let event = context.client.regional_event(&name).await?;
    let status = context.client.status().await?;
    context.print_view(&event, || render_event(&event, &status, now(), &context.style))
}
