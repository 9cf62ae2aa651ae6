//! Amazon Route 53.

pub(crate) mod records;
pub(crate) mod settings;
mod upsert_alias;

use std::sync::Arc;

use crate::clients::Clients;
use crate::ports::AnyAction;
use crate::services::action::family::actions;

pub use settings::{ROUTE53_REGION, Route53UpsertAlias};

actions! {
    /// Amazon Route 53.
    Route53Action {
        /// Points a DNS record to another target.
        UpsertAlias(Route53UpsertAlias) = "route53.upsert_alias",
    }
}

/// Builds the action of these parameters.
///
/// # Errors
/// Where they contradict each other.
pub fn build(
    Route53Action::UpsertAlias(params): Route53Action,
    clients: Arc<Clients>,
) -> Result<Box<dyn AnyAction>, String> {
    upsert_alias::UpsertAlias::new(params, clients).map(|action| Box::new(action) as _)
}
