//! `failoverd services`: where each service runs, whether it is protected, and what a failover would cost.

use crate::cli::context::{Context, now};
use crate::cli::exit::{Failure, not_found};
use crate::cli::render::operate::services::{render_claims, render_services, summarize_services};

/// Runs `failoverd services [SERVICE]`.
pub(crate) async fn services(context: &Context, name: Option<&str>) -> Result<(), Failure> {
    let view = context.client.status().await?;
    // The table has no use for them, and must also work while the event loop is stuck.
    let copies = if context.json { context.client.saved_copies().await? } else { Vec::new() };
    let claims = context.client.claims().await;
    let mut services = summarize_services(&view, &claims, &copies);
    if let Some(name) = name {
        services.retain(|summary| summary.service.as_str() == name);
        if services.is_empty() {
            return Err(not_found("service", name, view.protection.iter().map(|entry| entry.service.as_str())));
        }
    }
    context.print_view(&services, || {
        let table = render_services(&services, now(), &context.style);
        match name {
            Some(_) => table + &render_claims(&services[0], now(), &context.style),
            None => table,
        }
    })
}
