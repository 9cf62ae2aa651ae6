//! How Route 53 moves traffic.

use std::sync::Arc;
use std::time::Duration;

use super::listing::NAMES_PER_PAGE;
use super::settings::Route53UpsertAlias;
use super::shift_settings::Route53Shift;
use super::traffic::RecordReader;
use crate::sdk::action::router::{ASSUMED_TTL, Rewrite, Router, ttl_or_assumed};
use crate::sdk::clients::api_read::ApiRead;
use crate::sdk::clients::{Clients, LimitedApi};
use crate::sdk::probe::traffic::ReadTraffic;
use crate::sdk::prober::ProbeContext;
use crate::sdk::traits::{AnyProbe, ParameterError};

impl Router for Route53UpsertAlias {
    fn record_ttl(&self) -> Option<Duration> {
        Some(ttl_or_assumed(self.ttl))
    }

    fn reads(&self) -> Vec<ApiRead> {
        vec![ApiRead::new(LimitedApi::global("route53"), &self.zone, &self.name, NAMES_PER_PAGE)]
    }

    fn is_local(&self) -> bool {
        false
    }

    fn build_probe(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ParameterError> {
        Ok(RecordReader::for_upsert(self.clone(), Arc::clone(&context.clients.apis))?.into_probe(context))
    }

    fn build_rewrite(&self, clients: &Arc<Clients>) -> Result<Option<Box<dyn Rewrite>>, ParameterError> {
        Ok(RecordReader::for_upsert(self.clone(), Arc::clone(clients))?.into_rewrite())
    }
}

impl Router for Route53Shift {
    fn record_ttl(&self) -> Option<Duration> {
        Some(ASSUMED_TTL)
    }

    fn reads(&self) -> Vec<ApiRead> {
        vec![ApiRead::new(LimitedApi::global("route53"), &self.zone, &self.name, NAMES_PER_PAGE)]
    }

    fn is_local(&self) -> bool {
        false
    }

    fn build_probe(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ParameterError> {
        Ok(RecordReader::for_shift(self.clone(), Arc::clone(&context.clients.apis)).into_probe(context))
    }

    fn build_rewrite(&self, clients: &Arc<Clients>) -> Result<Option<Box<dyn Rewrite>>, ParameterError> {
        Ok(RecordReader::for_shift(self.clone(), Arc::clone(clients)).into_rewrite())
    }
}
