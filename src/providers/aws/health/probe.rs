//! Probes AWS Health for open issues in a region.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use aws_sdk_health::types::{EventFilter, EventStatusCode, EventTypeCategory};

use super::AwsHealthProbe;
use crate::aws::probe_client::AwsProbeClient;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::failure::one_line;
use crate::sdk::probe::causes::{CONTROL_PLANE, LOCAL, degraded};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::{ProbeBuildError, ProbeContext, observation_of};
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters, Requirements};
use model::{Cause, CauseKind, HumanDuration, ProbeObservation};

/// The causes that this probe can report.
const CAUSES: &[CauseRow] =
    &[degraded(CauseKind::ProviderEvent, "AWS reports an open issue of one of the services in the region")];

impl ProbeParameters for AwsHealthProbe {
    const ABOUT: &'static str = "Checks AWS Health for open issues in a region.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, LOCAL, CONTROL_PLANE];
    const CLOUD: Option<(&'static str, u32)> = Some(("aws", 10));

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.validate(at, report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(AwsHealth::new(self, context)))
    }
}

/// See [`AwsHealthProbe`].
pub(crate) struct AwsHealth {
    context: ProbeContext,
    /// The regions that host the API, the usual one first.
    regions: &'static [&'static str],
    /// The number of failed attempts.
    failed_attempts: AtomicUsize,
    filter: EventFilter,
}

impl AwsHealth {
    /// Creates the probe without calling AWS.
    pub(crate) fn new(config: &AwsHealthProbe, context: &ProbeContext) -> Self {
        let services = (!config.services.is_empty()).then(|| config.services.clone());
        let filter = EventFilter::builder()
            .regions(&config.region)
            .set_services(services)
            .event_type_categories(EventTypeCategory::Issue)
            .event_status_codes(EventStatusCode::Open)
            .build();
        Self {
            context: context.clone(),
            regions: endpoint_regions(&config.region),
            failed_attempts: AtomicUsize::new(0),
            filter,
        }
    }

    /// Returns the API's active region according to DNS. Without a DNS answer, rotates through the regions until one
    /// responds. <https://docs.aws.amazon.com/health/latest/ug/health-api.html>
    async fn active_region(&self, attempt: usize, deadline: Instant) -> &str {
        let (clients, fallback) = (&self.context.clients, self.regions[attempt % self.regions.len()]);
        let fallback_clients = in_stage(Stage::Secret, clients.apis.aws(fallback, deadline)).await;
        if self.regions.len() == 1 || fallback_clients.is_ok_and(|region| region.endpoint_override("Health").is_some())
        {
            return fallback;
        }
        let lookup =
            tokio::time::timeout(self.context.timeout / 4, clients.names.lookup_cname("global.health.amazonaws.com."));
        let host = lookup.await.ok().flatten().unwrap_or_default();
        self.regions.iter().copied().find(|region| host.contains(region)).unwrap_or(fallback)
    }

    async fn check(&self) -> Result<Option<Cause>, ProbeError> {
        let deadline = Instant::now() + self.context.timeout;
        // Count the failure in advance, because an attempt that times out is dropped.
        let attempt = self.failed_attempts.fetch_add(1, Ordering::Relaxed);
        let account = AwsProbeClient::for_service(&self.context, self.active_region(attempt, deadline).await, "health");
        let clients = account.clients(deadline).await?;
        let request =
            clients.api(aws_sdk_health::Client::new).describe_events().filter(self.filter.clone()).max_results(10);
        let response = account.fetch("health DescribeEvents", deadline, request.send()).await?;
        self.failed_attempts.store(attempt, Ordering::Relaxed);
        let open_events: Vec<String> = response
            .events()
            .iter()
            .map(|event| {
                let code = one_line(event.event_type_code().unwrap_or("an event without a code"));
                let since = event.start_time().and_then(|time| jiff::Timestamp::from_second(time.secs()).ok());
                since.map(|since| format!("{code} since {since}")).unwrap_or(code)
            })
            .collect();
        Ok((!open_events.is_empty())
            .then(|| Cause::new(CauseKind::ProviderEvent, format!("AWS reports {}", open_events.join(", ")))))
    }
}

/// Returns the regions that host a partition's API, which has no regional endpoints.
/// <https://docs.aws.amazon.com/general/latest/gr/health.html>
fn endpoint_regions(region: &str) -> &'static [&'static str] {
    if region.starts_with("cn-") {
        &["cn-northwest-1"]
    } else if region.starts_with("us-gov-") {
        &["us-gov-west-1"]
    } else {
        &["us-east-1", "us-east-2"]
    }
}

impl Prober for AwsHealth {
    async fn attempt(&self) -> ProbeObservation {
        let started = Instant::now();
        observation_of(self.check().await, started.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::sdk::clients::Clients;
    use crate::sdk::probe::tests::LONG_TIMEOUT;
    use crate::sdk::probe::tests::dns_server::{context_with_resolver, start_dns_server};

    /// Queries only the test name server and calls no API.
    #[tokio::test]
    async fn active_region_comes_from_dns() {
        let (server, _serving) = start_dns_server().await;
        let mut context = context_with_resolver(server);
        let apis = Clients::new(&Default::default())
            .with_aws(Box::new(|loader| loader.empty_test_environment().no_credentials()));
        context.clients = context.clients.with_apis(Arc::new(apis));
        for (region, active) in [("eu-west-1", "us-east-2"), ("us-gov-east-1", "us-gov-west-1")] {
            let config = serde_json::from_value(serde_json::json!({ "region": region })).unwrap();
            assert_eq!(AwsHealth::new(&config, &context).active_region(0, Instant::now() + LONG_TIMEOUT).await, active);
        }
    }
}
