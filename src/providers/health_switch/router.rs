//! How a health switch moves traffic.

use std::sync::Arc;
use std::time::Duration;

use super::probe::SwitchReader;
use super::settings::HealthSwitchSet;
use crate::sdk::action::router::{Rewrite, Router};
use crate::sdk::clients::Clients;
use crate::sdk::clients::api_read::ApiRead;
use crate::sdk::probe::traffic::ReadTraffic;
use crate::sdk::prober::ProbeContext;
use crate::sdk::traits::{AnyProbe, ParameterError};

impl Router for HealthSwitchSet {
    fn record_ttl(&self) -> Option<Duration> {
        // The records and their health checks are the user's, and the step names neither.
        None
    }

    fn reads(&self) -> Vec<ApiRead> {
        Vec::new()
    }

    fn is_local(&self) -> bool {
        true
    }

    fn build_probe(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ParameterError> {
        Ok(SwitchReader::new(self.clone())?.into_probe(context))
    }

    fn build_rewrite(&self, _: &Arc<Clients>) -> Result<Option<Box<dyn Rewrite>>, ParameterError> {
        Ok(None)
    }
}
