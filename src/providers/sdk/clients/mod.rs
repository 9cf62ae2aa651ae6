//! Clients for external services, with rate limits, TLS and error classification.
//!
//! [`Clients`] holds the clients that providers share, and limits the request rate of each API. The methods that build a
//! vendor's client are in that provider's `client/cache.rs`.
//!
//! No client retries on its own: the engine decides whether a call may be repeated (S8), and each call needs a permit
//! first (S3).

pub(crate) mod limited_api;
mod rate_limiter;
pub(crate) mod verified_backups;

use std::any::Any;
use std::collections::{BTreeMap, HashMap};
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use governor::Quota;

use crate::sdk::config::Limits;
use crate::sdk::host::jobs::Jobs;
use crate::sdk::sync::lock;
use kernel::model::AwsRole;

pub use super::failure::{Failure, FailureKind};
pub use super::net::CONNECT_TIMEOUT;
pub use super::sanitize::redactor::Redactor;
pub use rate_limiter::with_urgency;

/// The rate-limited APIs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Api {
    /// Amazon RDS.
    Rds,
    /// Amazon Route 53.
    Route53,
    /// Amazon SNS.
    Sns,
    /// Kubernetes, all clusters together.
    Kubernetes,
    /// All other AWS services together.
    Aws,
}

impl Api {
    /// Returns the API's key in `[limits]`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Rds => "rds",
            Self::Route53 => "route53",
            Self::Sns => "sns",
            Self::Kubernetes => "kubernetes",
            Self::Aws => "aws",
        }
    }
}

/// The rate limit of one API.
struct RateLimit {
    per_second: NonZeroU32,
    limiter: rate_limiter::PriorityLimiter,
}

impl RateLimit {
    /// Allows `configured` calls per second, or `default`. Zero would block every call and is treated as 1.
    fn new(configured: Option<u32>, default: u32) -> Self {
        let per_second = NonZeroU32::new(configured.unwrap_or(default)).unwrap_or(NonZeroU32::MIN);
        // Stay slightly under the limit: requests can arrive closer together than they were sent, and a throttled one
        // wastes a slot.
        let quota = Quota::with_period(std::time::Duration::from_millis(1040) / per_second.get());
        let quota = quota.unwrap_or(Quota::per_second(per_second)).allow_burst(per_second);
        Self { per_second, limiter: rate_limiter::PriorityLimiter::new(quota) }
    }
}

/// Lazily built, cached clients for external APIs, so that connections and credentials are shared.
pub struct Clients {
    pub(crate) shared: Arc<Shared>,
    home: Arc<Home>,
    local_files: Arc<LocalFiles>,
    jobs: Option<Arc<Jobs>>,
    /// The AWS identity to use. `None` means the daemon's own.
    role: Option<AwsRole>,
}

/// The daemon's own location.
#[derive(Debug, Default)]
pub struct Home {
    /// The AWS region that the daemon runs in.
    pub region: Option<String>,
    /// The directory that stores capacity measurements of other regions.
    pub capacity: Option<PathBuf>,
}

/// Files on the daemon's machine that actions and probes use.
#[derive(Debug, Default)]
pub struct LocalFiles {
    /// The default directory for stranded writes.
    pub stranded: Option<PathBuf>,
    /// The files of `[vantage_tls]`: the CA, the daemon's certificate and its key.
    pub vantage_tls: Option<[PathBuf; 3]>,
}

/// Clients that are rebuilt when their credential or certificate files change.
pub(crate) type ClientCache<K, C> = std::sync::Mutex<HashMap<K, Arc<super::host::watched_files::Watched<C>>>>;

/// The services that the daemon only watches.
#[derive(Debug, Default)]
#[doc(hidden)]
pub enum AlertOnly {
    /// All of them, as in any process that is not a daemon.
    #[default]
    All,
    /// Those with these names.
    Services(std::collections::BTreeSet<String>),
}

/// State shared by all identities.
pub(crate) struct Shared {
    rds: RateLimit,
    route53: RateLimit,
    sns: RateLimit,
    kubernetes: RateLimit,
    aws: RateLimit,
    /// One value of each type that a provider has asked for.
    caches: std::sync::Mutex<Vec<Arc<dyn Any + Send + Sync>>>,
    /// Keyed by `ca_file`.
    http_clients: ClientCache<Option<PathBuf>, reqwest::Client>,
    /// Authenticates with the vantage certificate.
    pub(crate) vantage_client: super::host::watched_files::Watched<reqwest::Client>,
    alert_only: std::sync::Mutex<AlertOnly>,
    verified_backups: std::sync::Mutex<verified_backups::VerifiedBackups>,
    changes: std::sync::Mutex<BTreeMap<String, String>>,
}

impl Clients {
    /// Creates an empty cache without performing any I/O.
    pub fn new(limits: &Limits) -> Self {
        let shared = Shared {
            rds: RateLimit::new(limits.rds, 10),
            route53: RateLimit::new(limits.route53, 4),
            sns: RateLimit::new(limits.sns, 10),
            kubernetes: RateLimit::new(limits.kubernetes, 20),
            aws: RateLimit::new(limits.aws, 10),
            caches: std::sync::Mutex::default(),
            http_clients: std::sync::Mutex::default(),
            vantage_client: Default::default(),
            alert_only: std::sync::Mutex::default(),
            verified_backups: std::sync::Mutex::default(),
            changes: std::sync::Mutex::default(),
        };
        Self { shared: Arc::new(shared), home: Arc::default(), local_files: Arc::default(), jobs: None, role: None }
    }

    /// Returns a provider's cache, which all identities share. It is created at its first use.
    pub(crate) fn cache<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut caches = lock(&self.shared.caches);
        if let Some(cache) = caches.iter().find_map(|cache| Arc::clone(cache).downcast().ok()) {
            return cache;
        }
        let cache = Arc::<T>::default();
        caches.push(cache.clone());
        cache
    }

    /// Sets the daemon's location.
    #[must_use]
    pub fn with_home(self, home: Home) -> Self {
        Self { home: Arc::new(home), ..self }
    }

    /// Sets the files on the daemon's machine.
    #[must_use]
    pub fn with_local_files(self, files: LocalFiles) -> Self {
        Self { local_files: Arc::new(files), ..self }
    }

    /// Sets the services whose agents must leave their servers as they are.
    pub fn set_alert_only(&self, services: AlertOnly) {
        *super::sync::lock(&self.shared.alert_only) = services;
    }

    pub(crate) fn is_alert_only(&self, service: &str) -> bool {
        match &*super::sync::lock(&self.shared.alert_only) {
            AlertOnly::All => true,
            AlertOnly::Services(names) => names.contains(service),
        }
    }

    /// Sets the backups that no step may delete, each by its time and the name of its file.
    #[doc(hidden)]
    pub fn set_verified_backups(&self, backups: Vec<(kernel::model::WallTime, Option<String>)>) {
        super::sync::lock(&self.shared.verified_backups).0 = backups;
    }

    pub(crate) fn verified_backups(&self) -> verified_backups::VerifiedBackups {
        super::sync::lock(&self.shared.verified_backups).clone()
    }

    /// Returns the files on the daemon's machine.
    pub fn local_files(&self) -> &LocalFiles {
        &self.local_files
    }

    /// Sets the registry of jobs. Without one, no job can be started.
    #[must_use]
    pub fn with_jobs(self, jobs: Option<Jobs>) -> Self {
        Self { jobs: jobs.map(Arc::new), ..self }
    }

    /// Returns the registry of jobs.
    pub fn jobs(&self) -> Option<&Arc<Jobs>> {
        self.jobs.as_ref()
    }

    /// Returns the AWS identity, or `None` for the daemon's own.
    pub fn role(&self) -> Option<&AwsRole> {
        self.role.as_ref()
    }

    /// Returns the daemon's location.
    pub fn home(&self) -> &Home {
        &self.home
    }

    /// Returns clients that call AWS as `role`, or as the daemon itself if it is `None`.
    #[must_use]
    pub fn acting_as(&self, role: Option<&AwsRole>) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            home: Arc::clone(&self.home),
            local_files: Arc::clone(&self.local_files),
            jobs: self.jobs.clone(),
            role: role.cloned(),
        }
    }

    /// Waits until the API's rate limit allows one call. The most urgent caller goes first.
    ///
    /// # Errors
    /// Returns [`FailureKind::Again`] if `deadline` passes first. No call was made.
    pub async fn pace(&self, api: Api, deadline: Instant) -> Result<(), Failure> {
        let limit = match api {
            Api::Rds => &self.shared.rds,
            Api::Route53 => &self.shared.route53,
            Api::Sns => &self.shared.sns,
            Api::Kubernetes => &self.shared.kubernetes,
            Api::Aws => &self.shared.aws,
        };
        // Without this check an expired request would still be started, and its outcome would be unknown.
        if Instant::now() >= deadline {
            return Err(Failure::retryable(format!("{} not called: no time is left", api.name())));
        }
        tokio::time::timeout_at(deadline.into(), limit.limiter.acquire()).await.map_err(|_| {
            Failure::retryable(format!(
                "not called: the limit of {} calls a second for {} left no room in time",
                limit.per_second,
                api.name()
            ))
        })
    }

    /// Returns an HTTP client that follows no redirects and, if `ca_file` is given, trusts it instead of the system's
    /// CAs. Call this for each request: the client is rebuilt when the CA files change.
    ///
    /// # Errors
    /// Returns [`FailureKind::Refused`] if the CA certificates cannot be read.
    pub fn http(&self, ca_file: Option<&std::path::Path>) -> Result<reqwest::Client, Failure> {
        let cache = Arc::clone(lock(&self.shared.http_clients).entry(ca_file.map(PathBuf::from)).or_default());
        cache.get_or_build(super::net::tls::authority_files(ca_file), || super::net::http::build_client(ca_file))
    }

    /// Stores the ID of the last change to `resource`, so that its status can be polled later. The ID is kept only in
    /// memory, so callers must cope without it.
    pub fn remember_change(&self, resource: &str, id: &str) {
        lock(&self.shared.changes).insert(resource.to_owned(), id.to_owned());
    }

    /// Forgets the ID of the last change, because a newer change with an unknown ID was requested.
    pub fn forget_change(&self, resource: &str) {
        lock(&self.shared.changes).remove(resource);
    }

    /// Returns the ID of the last change that this process made to `resource`.
    pub fn last_change(&self, resource: &str) -> Option<String> {
        lock(&self.shared.changes).get(resource).cloned()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn pace_fails_if_no_slot_before_deadline() {
        let clients = Clients::new(&Limits { route53: Some(1), ..Limits::default() });
        let deadline = Instant::now() + Duration::from_millis(50);
        clients.pace(Api::Route53, deadline).await.expect("the first call has room");
        let failure = clients.pace(Api::Route53, deadline).await.expect_err("the second has to wait a second");
        assert_eq!(failure.kind, FailureKind::Again);
        assert!(failure.reason.contains("1 calls a second for route53"), "{failure}");
    }

    #[test]
    fn zero_limit_is_treated_as_one() {
        assert_eq!(RateLimit::new(Some(0), 4).per_second.get(), 1);
        assert_eq!(RateLimit::new(None, 4).per_second.get(), 4);
    }
}
