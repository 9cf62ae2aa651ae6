//! Clients for external services, with rate limits, TLS and error classification.
//!
//! [`Clients`] holds the clients that providers share, and limits the request rate of each API. The methods that build a
//! vendor's client are in that provider's `client/cache.rs`.
//!
//! No client retries on its own: the engine decides whether a call may be repeated (S8), and each call needs a permit
//! first (S3).

pub(crate) mod api_read;
pub(crate) mod budget;
pub(crate) mod demand;
mod rate_limiter;
pub(crate) mod reader;
pub(crate) mod verified_backups;

use std::any::Any;
use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use self::budget::Budget;
use self::reader::{Batching, Reader};
use crate::sdk::config::Limits;
use crate::sdk::host::jobs::Jobs;
use crate::sdk::sync::lock;
use model::AwsRole;

pub use super::failure::{Failure, FailureKind};
pub use super::net::CONNECT_TIMEOUT;
pub use super::sanitize::redactor::Redactor;
#[doc(hidden)]
pub use budget::{LimitedApi, PROBE_SHARE, ROUTINE_INTERVAL};
#[doc(hidden)]
pub use demand::in_background;
pub use demand::with_urgency;

/// The rate-limited APIs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Api {
    /// Amazon RDS.
    Rds,
    /// Amazon Route 53.
    Route53,
    /// Amazon SNS.
    Sns,
    /// Kubernetes.
    Kubernetes,
    /// Any other service of AWS.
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

/// What tells shared readers apart.
#[derive(PartialEq, Eq, Hash)]
struct ReaderKey {
    role: Option<AwsRole>,
    api: LimitedApi,
    operation: String,
    scope: String,
}

/// Lazily built, cached clients for external APIs, so that connections and credentials are shared.
pub struct Clients {
    pub(crate) shared: Arc<Shared>,
    home: Arc<Home>,
    local_files: Arc<LocalFiles>,
    jobs: Option<Arc<Jobs>>,
    /// The AWS identity to use. `None` means the daemon's own.
    role: Option<AwsRole>,
    /// The number of daemons that share the limits.
    members: u32,
    /// `daemon.failure_domain`.
    pub(crate) failure_domain: Option<Arc<str>>,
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
    limits: Limits,
    /// By account and API.
    budgets: std::sync::Mutex<HashMap<(String, LimitedApi), Arc<Budget>>>,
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
            limits: limits.clone(),
            budgets: std::sync::Mutex::default(),
            caches: std::sync::Mutex::default(),
            http_clients: std::sync::Mutex::default(),
            vantage_client: Default::default(),
            alert_only: std::sync::Mutex::default(),
            verified_backups: std::sync::Mutex::default(),
            changes: std::sync::Mutex::default(),
        };
        Self {
            shared: Arc::new(shared),
            home: Arc::default(),
            failure_domain: None,
            local_files: Arc::default(),
            jobs: None,
            role: None,
            members: 1,
        }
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

    /// Sets the name of the daemon's place.
    #[must_use]
    #[doc(hidden)]
    pub fn with_failure_domain(self, name: Option<&str>) -> Self {
        Self { failure_domain: name.map(Arc::from), ..self }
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
    pub fn set_verified_backups(&self, backups: Vec<(model::WallTime, Option<String>)>) {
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
            members: self.members,
            failure_domain: self.failure_domain.clone(),
        }
    }

    /// Sets the number of daemons that share the limits.
    #[must_use]
    #[doc(hidden)]
    pub fn with_members(self, members: usize) -> Self {
        Self { members: members.try_into().unwrap_or(u32::MAX), ..self }
    }

    /// Returns the rate limit of an API in the account of this identity. A profile does not show its account, and
    /// counts as the daemon's own.
    pub(crate) fn budget(&self, api: LimitedApi) -> Arc<Budget> {
        let account = self.role().map_or("", AwsRole::account).to_owned();
        let new = |(_, api): &(String, LimitedApi)| Arc::new(Budget::new(api, &self.shared.limits, self.members));
        Arc::clone(lock(&self.shared.budgets).entry((account, api)).or_insert_with_key(new))
    }

    /// Returns the shared reader of an operation. Only keys of the same `scope`, such as a zone, share a call.
    pub(crate) fn reader<V: Clone + Send + Sync + 'static>(
        &self,
        api: LimitedApi,
        operation: &str,
        scope: &str,
        batching: Batching,
    ) -> Arc<Reader<V>> {
        let readers = self.cache::<std::sync::Mutex<HashMap<ReaderKey, Arc<Reader<V>>>>>();
        let key = ReaderKey { role: self.role.clone(), api, operation: operation.to_owned(), scope: scope.to_owned() };
        let new = |key: &ReaderKey| Arc::new(Reader::new(operation, batching, self.budget(key.api.clone())));
        Arc::clone(lock(&readers).entry(key).or_insert_with_key(new))
    }

    /// Waits until the limit of an API that has no regions allows one call. The most urgent caller goes first.
    ///
    /// # Errors
    /// Returns [`FailureKind::Again`] if `deadline` passes first. No call was made.
    pub async fn pace(&self, api: Api, deadline: Instant) -> Result<(), Failure> {
        self.budget(LimitedApi::global(api.name())).wait(deadline).await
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
        let rate = |route53| LimitedApi::global("route53").rate(&Limits { route53, ..Limits::default() });
        assert_eq!([rate(Some(0)), rate(None)], [1, 4]);
    }

    #[test]
    fn limits_are_kept_by_account_service_and_region() {
        let own = Clients::new(&Limits::default());
        let budget = |role: &str, service, region| {
            let role = AwsRole { arn: Some(format!("arn:aws:iam::{role}")), profile: None, external_id: None };
            Arc::as_ptr(&own.acting_as(Some(&role)).budget(LimitedApi::aws(service, region)))
        };
        let first = budget("1:role/a", "ecs", "east");
        assert_eq!(first, budget("1:role/b", "ecs", "east"));
        assert_ne!(first, budget("2:role/a", "ecs", "east"));
        assert_ne!(first, budget("1:role/a", "cloudwatch", "east"));
        assert_ne!(first, budget("1:role/a", "ecs", "west"));
        assert_eq!(budget("1:role/a", "route53", "east"), budget("1:role/a", "route53", "west"));
    }
}
