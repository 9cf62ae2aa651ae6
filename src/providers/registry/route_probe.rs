//! The `route` probe, which reports whether traffic goes where a routing step would send it.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::actions::ActionConfig;
use crate::aws::client::read_request::is_read_operation;
use crate::aws::route53::Route53Action;
use crate::aws::route53::traffic::RecordReader;
use crate::cloudflare::CloudflareAction;
use crate::cloudflare::dns::SetRecord;
use crate::dns::DnsAction;
use crate::dns::update::Update;
use crate::health_switch::HealthSwitchAction;
use crate::health_switch::probe::SwitchReader;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::probe::causes::unknown;
use crate::sdk::probe::traffic::ReadTraffic;
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::{AnyProbe, ParameterError};
use crate::{CauseRow, ProbeParameters, Requirements};
use kernel::model::{CauseKind, EffectKind, HumanDuration};

/// Asks the provider whether traffic goes where a routing step would send it. It changes nothing.
///
/// Its role is `primary` if the step's destination gets any share of the traffic, whoever sent it there, and `replica`
/// if it gets none. It is unknown if that cannot be read, and never down. It also reports the epoch that is stored with
/// the record or the switch. Declared services use it to find the region that serves. Cloud providers limit the
/// request rate: use an `interval` of at least 10 s and a `timeout` of 5 s.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RouteProbe {
    /// Action of the step, for example `{ route53.upsert_alias = { … } }`.
    #[schemars(with = "serde_json::Map<String, serde_json::Value>")]
    pub step: Box<ActionConfig>,
}

impl ProbeParameters for RouteProbe {
    const ABOUT: &'static str = "Checks whether traffic goes where a routing step would send it.";
    const CAUSES: &'static [&'static [CauseRow]] = &[&[
        unknown(CauseKind::ControlPlane, "the provider did not answer, or failed"),
        unknown(CauseKind::QueryFailed, "the provider rejected the request, or the record is missing"),
        unknown(CauseKind::Stalled, "failoverd itself stalled during the attempt"),
    ]];
    const CLOUD: Option<(&'static str, u32)> = Some(("aws", 10));

    fn cloud_limit(&self) -> Option<(&'static str, u32)> {
        match *self.step {
            ActionConfig::HealthSwitch(_) => None,
            _ => Self::CLOUD,
        }
    }

    fn needs(&self) -> Requirements {
        let mut needs = self.step.needs();
        needs.aws.retain(|permission| permission.action.split(':').nth(1).is_some_and(is_read_operation));
        Requirements { aws: needs.aws, ..Requirements::default() }
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        let (at, kind) = (at.key("step"), self.step.kind());
        let is_observable = ["route53.", "arc.", "globalaccelerator.", "cloudflare.", "dns.", "health_switch."]
            .iter()
            .any(|family| kind.as_str().starts_with(family));
        if is_observable && self.step.parameters().effect() == EffectKind::Route {
            self.step.validate(&at, report);
        } else {
            report.error(
                "not_a_route",
                &at,
                format!("`{kind}` does not show where traffic goes"),
                "write a step of `route53`, `arc`, `globalaccelerator`, `cloudflare` or `health_switch`, or `dns.update`",
            );
        }
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        build_probe(ActionConfig::clone(&self.step), context)
            .map_err(|error| ProbeBuildError::new("route", error.to_string()))
    }
}

fn build_probe(step: ActionConfig, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ParameterError> {
    let clients = Arc::clone(&context.clients.apis);
    Ok(match step {
        ActionConfig::Route53(Route53Action::UpsertAlias(params)) => {
            RecordReader::for_upsert(params, clients)?.into_probe(context)
        }
        ActionConfig::Route53(Route53Action::Shift(params)) => {
            RecordReader::for_shift(params, clients).into_probe(context)
        }
        ActionConfig::Cloudflare(CloudflareAction::Dns(params)) => SetRecord::new(params, clients)?.into_probe(context),
        ActionConfig::Dns(DnsAction::Update(params)) => Update::new(params)?.into_probe(context),
        ActionConfig::HealthSwitch(HealthSwitchAction::Set(params)) => SwitchReader::new(params)?.into_probe(context),
        #[cfg(feature = "arc")]
        ActionConfig::Arc(crate::aws::arc::ArcAction::RoutingControl(params)) => {
            crate::aws::arc::routing_control::SetRoutingControls::new(params, clients)?.into_probe(context)
        }
        #[cfg(feature = "globalaccelerator")]
        ActionConfig::Globalaccelerator(crate::aws::globalaccelerator::GlobalacceleratorAction::SetDial(params)) => {
            crate::aws::globalaccelerator::set_dial::SetDial::new(params, clients)?.into_probe(context)
        }
        // The error of the action names a cargo feature that this build lacks.
        other => {
            let reason = other.build(clients).err().unwrap_or_else(|| "the step does not route traffic".to_owned());
            return Err(ParameterError::Provider(reason.into()));
        }
    })
}
