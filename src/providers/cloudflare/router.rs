//! How Cloudflare moves traffic.

use std::sync::Arc;
use std::time::Duration;

use super::dns::SetRecord;
use super::settings::CloudflareDns;
use crate::sdk::action::router::{Rewrite, Router, ttl_or_assumed};
use crate::sdk::clients::api_read::ApiRead;
use crate::sdk::clients::{Clients, LimitedApi};
use crate::sdk::probe::traffic::ReadTraffic;
use crate::sdk::prober::ProbeContext;
use crate::sdk::traits::{AnyProbe, ParameterError};

impl Router for CloudflareDns {
    fn record_ttl(&self) -> Option<Duration> {
        // The address of a proxied record does not change.
        if self.proxied == Some(true) { None } else { Some(ttl_or_assumed(self.ttl)) }
    }

    fn reads(&self) -> Vec<ApiRead> {
        vec![ApiRead::new(LimitedApi::global("cloudflare"), &self.zone, &self.name, 1)]
    }

    fn is_local(&self) -> bool {
        false
    }

    fn build_probe(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ParameterError> {
        Ok(SetRecord::new(self.clone(), Arc::clone(&context.clients.apis))?.into_probe(context))
    }

    fn build_rewrite(&self, clients: &Arc<Clients>) -> Result<Option<Box<dyn Rewrite>>, ParameterError> {
        Ok(Some(Box::new(SetRecord::new(self.clone(), Arc::clone(clients))?)))
    }
}
