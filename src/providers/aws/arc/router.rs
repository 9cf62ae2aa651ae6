//! How routing controls move traffic.

use std::sync::Arc;
use std::time::Duration;

use super::settings::ArcRoutingControl;
use crate::sdk::action::router::{ASSUMED_TTL, Rewrite, Router};
use crate::sdk::clients::api_read::ApiRead;
use crate::sdk::clients::{Clients, LimitedApi};
use crate::sdk::probe::traffic::ReadTraffic;
use crate::sdk::prober::ProbeContext;
use crate::sdk::traits::{AnyProbe, ParameterError};

impl Router for ArcRoutingControl {
    fn record_ttl(&self) -> Option<Duration> {
        Some(ASSUMED_TTL)
    }

    fn reads(&self) -> Vec<ApiRead> {
        self.states.keys().map(|control| ApiRead::new(LimitedApi::global("arc"), "controls", control, 1)).collect()
    }

    fn is_local(&self) -> bool {
        false
    }

    #[cfg(feature = "arc")]
    fn build_probe(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ParameterError> {
        Ok(super::routing_control::SetRoutingControls::new(self.clone(), Arc::clone(&context.clients.apis))?
            .into_probe(context))
    }

    #[cfg(not(feature = "arc"))]
    fn build_probe(&self, _: &ProbeContext) -> Result<Box<dyn AnyProbe>, ParameterError> {
        Err(ParameterError::provider(crate::sdk::features::MissingFeature("arc")))
    }

    fn build_rewrite(&self, _: &Arc<Clients>) -> Result<Option<Box<dyn Rewrite>>, ParameterError> {
        Ok(None)
    }
}
