//! Does AWS tell of an open issue in a region?

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use aws_sdk_health::types::{EventFilter, EventStatusCode, EventTypeCategory};

use super::AwsHealthProbe;
use crate::clients::Api;
use crate::clients::failure::one_line;
use crate::ports::Probe;
use crate::probing::account::Account;
use crate::probing::classify::Fault;
use crate::probing::stage::{Stage, waiting_for};
use crate::probing::{ProbeContext, judged};
use kernel::model::{Cause, CauseKind, Observation};

/// See [`AwsHealthProbe`].
pub struct AwsHealth {
    context: ProbeContext,
    /// Where the API is; the usual one first.
    regions: &'static [&'static str],
    /// How many attempts have failed.
    failed: AtomicUsize,
    filter: EventFilter,
}

impl AwsHealth {
    /// Calls nothing.
    pub fn new(config: &AwsHealthProbe, context: &ProbeContext) -> Self {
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
            failed: AtomicUsize::new(0),
            filter,
        }
    }

    /// The active region, as DNS tells it. Where it does not, each in turn until one answers.
    /// <https://docs.aws.amazon.com/health/latest/ug/health-api.html>
    async fn active(&self, turn: usize, until: Instant) -> &str {
        let (clients, guess) = (&self.context.clients, self.regions[turn % self.regions.len()]);
        let of_guess = waiting_for(Stage::Secret, clients.apis.aws(guess, until)).await;
        if self.regions.len() == 1 || of_guess.is_ok_and(|region| region.given_endpoint("Health").is_some()) {
            return guess;
        }
        let asked =
            tokio::time::timeout(self.context.timeout / 4, clients.names.alias_of("global.health.amazonaws.com."));
        let host = asked.await.ok().flatten().unwrap_or_default();
        self.regions.iter().copied().find(|region| host.contains(region)).unwrap_or(guess)
    }

    async fn look(&self) -> Result<Option<Cause>, Fault> {
        let until = Instant::now() + self.context.timeout;
        // Counted first: an attempt that runs out of time is dropped.
        let turn = self.failed.fetch_add(1, Ordering::Relaxed);
        let account = Account::new(&self.context, self.active(turn, until).await, Api::Aws);
        let clients = account.clients(until).await?;
        let request =
            clients.api(aws_sdk_health::Client::new).describe_events().filter(self.filter.clone()).max_results(10);
        let answer = account.ask("health DescribeEvents", until, request.send()).await?;
        self.failed.store(turn, Ordering::Relaxed);
        let open: Vec<String> = answer
            .events()
            .iter()
            .map(|event| {
                let code = one_line(event.event_type_code().unwrap_or("an event without a code"));
                let since = event.start_time().and_then(|time| jiff::Timestamp::from_second(time.secs()).ok());
                since.map(|since| format!("{code} since {since}")).unwrap_or(code)
            })
            .collect();
        Ok((!open.is_empty())
            .then(|| Cause::new(CauseKind::ProviderEvent, format!("AWS tells of {}", open.join(", ")))))
    }
}

/// Where the API of a partition is; it has no regional ones.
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

impl Probe for AwsHealth {
    async fn attempt(&self) -> Observation {
        let started = Instant::now();
        judged(self.look().await, started.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::clients::Clients;
    use crate::services::probe::tests::LONG;
    use crate::services::probe::tests::names::{clients_through, name_server};

    /// Only the name server of the tests is asked; no API is called.
    #[tokio::test]
    async fn the_active_region_is_the_one_that_dns_names() {
        let (server, _serving) = name_server().await;
        let mut context = clients_through(server);
        let apis = Clients::new(&Default::default())
            .with_aws(Box::new(|loader| loader.empty_test_environment().no_credentials()));
        context.clients = context.clients.through(Arc::new(apis));
        for (region, active) in [("eu-west-1", "us-east-2"), ("us-gov-east-1", "us-gov-west-1")] {
            let config = serde_json::from_value(serde_json::json!({ "region": region })).unwrap();
            assert_eq!(AwsHealth::new(&config, &context).active(0, Instant::now() + LONG).await, active);
        }
    }
}
