//! The AWS clients of each identity and region, which are built at their first use.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use super::region::{ConfigHook, Region};
use crate::sdk::clients::{Clients, Failure, LimitedApi};
use crate::sdk::config::values::arn::Partition;
use crate::sdk::sync::lock;
use model::AwsRole;

/// The clients by identity and region.
type Regions = HashMap<(Option<AwsRole>, String), Arc<Region>>;

#[derive(Default)]
struct Cache {
    regions: tokio::sync::Mutex<Regions>,
    adjust: Mutex<Option<Arc<ConfigHook>>>,
}

impl Clients {
    /// Overrides the AWS configuration from the environment and the shared files. For tests that run concurrently in
    /// one process.
    #[must_use]
    pub fn with_aws(self, adjust: Box<ConfigHook>) -> Self {
        *lock(&self.cache::<Cache>().adjust) = Some(Arc::from(adjust));
        self
    }

    /// Returns the regions whose STS endpoints are tried, in order, for credentials to call `target_region`. A region
    /// that hosts global control planes comes last, since it is also called by users who run nothing there.
    pub fn sts_regions<'a>(&'a self, target_region: &'a str) -> Vec<&'a str> {
        let partition = Partition::for_region(target_region);
        match self
            .home()
            .region
            .as_deref()
            .filter(|home| *home != target_region && Partition::for_region(home) == partition)
        {
            None => vec![target_region],
            Some(home) if [partition.route53.region, partition.iam.region].contains(&target_region) => {
                vec![home, target_region]
            }
            Some(home) => vec![target_region, home],
        }
    }

    /// Returns the clients of an AWS region. `AWS_ENDPOINT_URL` and its per-service variants are honoured.
    ///
    /// # Errors
    /// Returns a retryable [`Failure`] if the shared configuration is not loaded before `deadline`.
    pub async fn aws(&self, region: &str, deadline: Instant) -> Result<Arc<Region>, Failure> {
        let build = async {
            let cache = self.cache::<Cache>();
            let mut regions = cache.regions.lock().await;
            let key = (self.role().cloned(), region.to_owned());
            if let Some(cached) = regions.get(&key).filter(|cached| cached.is_current()) {
                return cached.clone();
            }
            let adjust = lock(&cache.adjust).clone();
            let sts = self.sts_regions(region);
            let built = Arc::new(Box::pin(Region::load(region, &sts, adjust.as_deref(), self.role())).await);
            regions.insert(key, built.clone());
            built
        };
        tokio::time::timeout_at(deadline.into(), build)
            .await
            .map_err(|_| Failure::retryable("not called: the AWS configuration could not be read in time"))
    }

    /// Returns the clients of an AWS region once the AWS rate limit allows one call.
    ///
    /// # Errors
    /// See [`Self::aws`] and [`Self::pace`]. No call was made.
    pub async fn paced_aws(&self, region: &str, deadline: Instant) -> Result<Arc<Region>, Failure> {
        self.paced("aws", region, deadline).await
    }

    /// Returns the clients of an AWS region once the limit of `service` there allows one call.
    pub(crate) async fn paced(&self, service: &str, region: &str, deadline: Instant) -> Result<Arc<Region>, Failure> {
        let client = self.aws(region, deadline).await?;
        self.budget(LimitedApi::aws(service, region)).wait(deadline).await?;
        Ok(client)
    }
}
