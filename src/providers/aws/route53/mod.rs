//! Amazon Route 53.

mod api;
mod batch_queue;
mod listing;
mod load_balancer;
mod part;
mod record_action;
pub(crate) mod records;
mod router;
pub mod settings;
mod shift;
mod shift_settings;
mod target_zones;
pub(crate) mod traffic;
mod upsert_alias;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use part::Route53Part;
pub use settings::{ROUTE53_REGION, Route53UpsertAlias};
pub use shift_settings::Route53Shift;
pub use target_zones::misspelled_region;

actions! {
    /// Amazon Route 53.
    Route53Action {
        /// Points a DNS record to another target.
        UpsertAlias(Route53UpsertAlias) = "route53.upsert_alias",
        /// Moves traffic between weighted records, or swaps failover records.
        Shift(Route53Shift) = "route53.shift",
    }
}

/// Builds a `route53.*` action.
pub(crate) fn build(action: Route53Action, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
    Ok(match action {
        Route53Action::UpsertAlias(params) => match params.load_balancer() {
            Some(balancer) => Box::new(load_balancer::LoadBalancerAlias { params, balancer, clients }),
            None => Box::new(record_action::RecordAction::new(
                &params.scope(),
                upsert_alias::Upsert::new(&params)?,
                clients,
            )),
        },
        Route53Action::Shift(params) => {
            Box::new(record_action::RecordAction::new(&params.scope(), params.clone(), clients))
        }
    })
}
