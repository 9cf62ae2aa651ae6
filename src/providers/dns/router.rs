//! How a dynamic update moves traffic.

use std::sync::Arc;
use std::time::Duration;

use super::settings::DnsUpdate;
use super::update::Update;
use crate::sdk::action::router::{Rewrite, Router, ttl_or_assumed};
use crate::sdk::clients::Clients;
use crate::sdk::clients::api_read::ApiRead;
use crate::sdk::probe::traffic::ReadTraffic;
use crate::sdk::prober::ProbeContext;
use crate::sdk::traits::{AnyProbe, ParameterError};

impl Router for DnsUpdate {
    fn record_ttl(&self) -> Option<Duration> {
        Some(ttl_or_assumed(self.ttl))
    }

    fn reads(&self) -> Vec<ApiRead> {
        Vec::new()
    }

    fn is_local(&self) -> bool {
        false
    }

    fn build_probe(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ParameterError> {
        Ok(Update::new(self.clone())?.into_probe(context))
    }

    fn build_rewrite(&self, _: &Arc<Clients>) -> Result<Option<Box<dyn Rewrite>>, ParameterError> {
        Ok(Some(Box::new(Update::new(self.clone())?)))
    }
}
