//! How Global Accelerator moves traffic.

use std::sync::Arc;
use std::time::Duration;

use super::settings::GlobalacceleratorSetDial;
use crate::sdk::action::router::{Rewrite, Router};
use crate::sdk::clients::api_read::ApiRead;
use crate::sdk::clients::{Clients, LimitedApi};
use crate::sdk::probe::traffic::ReadTraffic;
use crate::sdk::prober::ProbeContext;
use crate::sdk::traits::{AnyProbe, ParameterError};

impl Router for GlobalacceleratorSetDial {
    fn record_ttl(&self) -> Option<Duration> {
        // Clients keep the accelerator's addresses.
        None
    }

    fn reads(&self) -> Vec<ApiRead> {
        vec![ApiRead::new(LimitedApi::global("globalaccelerator"), "groups", &self.endpoint_group, 1)]
    }

    fn is_local(&self) -> bool {
        false
    }

    #[cfg(feature = "globalaccelerator")]
    fn build_probe(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ParameterError> {
        Ok(super::set_dial::SetDial::new(self.clone(), Arc::clone(&context.clients.apis))?.into_probe(context))
    }

    #[cfg(not(feature = "globalaccelerator"))]
    fn build_probe(&self, _: &ProbeContext) -> Result<Box<dyn AnyProbe>, ParameterError> {
        Err(ParameterError::provider(crate::sdk::features::MissingFeature("globalaccelerator")))
    }

    fn build_rewrite(&self, _: &Arc<Clients>) -> Result<Option<Box<dyn Rewrite>>, ParameterError> {
        Ok(None)
    }
}
