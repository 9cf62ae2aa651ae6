//! Resolves names through the system's DNS servers and distinguishes the kinds of failure.
//!
//! `getaddrinfo` reports everything as "temporary failure", blocks a thread and cannot be cancelled: during a resolver
//! outage a thousand probes would hold a thousand threads. This module uses hickory instead. It honours `/etc/hosts`
//! and `/etc/resolv.conf`, and reloads them when they change, but ignores `nsswitch.conf`.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use futures::future::{Either, select};
use hickory_resolver::TokioResolver;
use hickory_resolver::config::{ResolveHosts, ResolverConfig};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::net::{DnsError, NetError};
use hickory_resolver::proto::op::ResponseCode;
use hickory_resolver::proto::rr::{Name, RData, RecordType};

use super::classify::ProbeError;
use super::stage::{Stage, in_stage};
use kernel::model::CauseKind;

/// Maximum time that a response is cached, whatever its TTL, so that a name moved by a failover resolves to its new
/// address promptly.
const MAX_CACHE_TTL: Duration = Duration::from_secs(5);

/// Interval at which the system's files are checked for changes.
const RELOAD_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Time to wait for the other address family once one has resolved (RFC 8305, section 3).
const RESOLUTION_DELAY: Duration = Duration::from_millis(50);

/// Interval after which an unanswered query is sent again.
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(700);

/// Maximum number of addresses that are tried per name.
const MAX_ADDRESSES: usize = 8;

/// Resolves names for all probes. Cheap to share.
pub struct NameResolver {
    state: Mutex<Option<State>>,
    fixed_config: Option<ResolverConfig>,
}

struct State {
    mtimes: [Option<SystemTime>; 2],
    checked_at: Instant,
    resolver: Result<Arc<LoadedResolver>, String>,
}

struct LoadedResolver {
    resolver: TokioResolver,
    search: Vec<Name>,
    ndots: usize,
}

impl NameResolver {
    /// Uses `/etc/hosts` and the servers in `/etc/resolv.conf`.
    pub fn system() -> Self {
        Self { state: Mutex::new(None), fixed_config: None }
    }

    /// Uses only the given servers and reads no files.
    pub fn with_config(config: ResolverConfig) -> Self {
        Self { state: Mutex::new(None), fixed_config: Some(config) }
    }

    /// Resolves a host name or IP address to at most eight addresses, alternating between IPv4 and IPv6.
    ///
    /// # Errors
    /// Returns Down (`name_not_found`) if the name has no address, and Unknown (`local_resolver`) if the resolver
    /// failed.
    pub async fn lookup(&self, host: &str) -> Result<Vec<IpAddr>, ProbeError> {
        let literal = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
        if let Ok(address) = literal.parse::<IpAddr>() {
            return Ok(vec![address]);
        }
        let loaded = self.current().map_err(|reason| ProbeError::local(CauseKind::LocalResolver, reason))?;
        in_stage(Stage::Resolver, Box::pin(loaded.lookup(host))).await
    }

    /// Like [`NameResolver::lookup`], with a port.
    ///
    /// # Errors
    /// See `lookup`.
    pub async fn lookup_port(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, ProbeError> {
        Ok(self.lookup(host).await?.into_iter().map(|address| SocketAddr::new(address, port)).collect())
    }

    /// Returns the CNAME target of a fully qualified name, if it can be resolved.
    pub async fn lookup_cname(&self, name: &str) -> Option<String> {
        let loaded = self.current().ok()?;
        let lookup = in_stage(Stage::Resolver, loaded.resolver.lookup(name, RecordType::CNAME)).await.ok()?;
        lookup.answers().iter().find_map(|record| match &record.data {
            RData::CNAME(target) => Some(target.0.to_string()),
            _ => None,
        })
    }

    fn current(&self) -> Result<Arc<LoadedResolver>, String> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        if let Some(state) = state.as_mut() {
            if now.duration_since(state.checked_at) < RELOAD_CHECK_INTERVAL || self.fixed_config.is_some() {
                return state.resolver.clone();
            }
            state.checked_at = now;
            if state.mtimes == config_mtimes() {
                return state.resolver.clone();
            }
        }
        let resolver = LoadedResolver::new(self.fixed_config.as_ref()).map(Arc::new).map_err(|e| e.to_string());
        *state = Some(State { mtimes: config_mtimes(), checked_at: now, resolver: resolver.clone() });
        resolver
    }
}

fn config_mtimes() -> [Option<SystemTime>; 2] {
    ["/etc/resolv.conf", "/etc/hosts"]
        .map(|path| std::fs::metadata(Path::new(path)).and_then(|metadata| metadata.modified()).ok())
}

impl LoadedResolver {
    fn new(fixed_config: Option<&ResolverConfig>) -> Result<Self, NetError> {
        let mut builder = match fixed_config {
            Some(config) => TokioResolver::builder_with_config(config.clone(), TokioRuntimeProvider::default()),
            None => TokioResolver::builder_tokio().unwrap_or_else(|_| {
                // As in resolv.conf(5), use the local server if the file is missing or lists none.
                let local = hickory_resolver::config::NameServerConfig::udp_and_tcp([127, 0, 0, 1].into());
                let config = ResolverConfig::from_name_servers(vec![local]);
                TokioResolver::builder_with_config(config, TokioRuntimeProvider::default())
            }),
        };
        let search = match fixed_config {
            Some(config) => config.search().to_vec(),
            None => hickory_resolver::system_conf::read_system_conf()
                .map(|(config, _)| config.search().to_vec())
                .unwrap_or_default(),
        };
        let options = builder.options_mut();
        options.use_hosts_file = if fixed_config.is_some() { ResolveHosts::Never } else { ResolveHosts::Always };
        options.positive_max_ttl = Some(MAX_CACHE_TTL);
        // Do not cache negative responses, so that a new name is seen immediately.
        options.negative_max_ttl = Some(Duration::ZERO);
        // The system's 5 s timeout for one lost datagram would use up the whole timeout of five probes.
        options.timeout = options.timeout.min(RETRANSMIT_INTERVAL);
        options.attempts = options.attempts.max(4);
        let ndots = options.ndots;
        Ok(Self { resolver: builder.build()?, search, ndots })
    }

    /// Returns the names to try, applying `search` and `ndots` as in resolv.conf(5).
    fn candidates(&self, host: &str) -> Result<Vec<Name>, ProbeError> {
        let not_a_name = |_| ProbeError::local(CauseKind::LocalResolver, format!("`{host}` is not a name"));
        let mut name = Name::from_str_relaxed(host).map_err(not_a_name)?;
        if name.is_fqdn() {
            return Ok(vec![name]);
        }
        let mut names: Vec<Name> =
            self.search.iter().take(6).filter_map(|domain| name.clone().append_domain(domain).ok()).collect();
        let try_absolute_first = usize::from(name.num_labels()) > self.ndots || name.is_localhost();
        name.set_fqdn(true);
        if try_absolute_first {
            names.insert(0, name);
        } else {
            names.push(name);
        }
        Ok(names)
    }

    async fn lookup(&self, host: &str) -> Result<Vec<IpAddr>, ProbeError> {
        let mut last_error = None;
        for name in self.candidates(host)? {
            match self.lookup_one(&name).await {
                Ok(addresses) if addresses.is_empty() => {}
                Ok(addresses) => return Ok(addresses),
                Err(error) => last_error = Some(error),
            }
        }
        // Report "not found" only if every candidate was not found.
        Err(last_error.unwrap_or_else(|| ProbeError::target(CauseKind::NameNotFound, format!("{host} has no address"))))
    }

    /// Resolves both address families concurrently. The result is empty if the name has no address.
    async fn lookup_one(&self, name: &Name) -> Result<Vec<IpAddr>, ProbeError> {
        let v4 = Box::pin(self.lookup_family(name, RecordType::A));
        let v6 = Box::pin(self.lookup_family(name, RecordType::AAAA));
        let (first, other) = match select(v4, v6).await {
            Either::Left((first, other)) => (first, other),
            Either::Right((first, other)) => (first, other),
        };
        let has_addresses = first.as_ref().is_ok_and(|addresses| !addresses.is_empty());
        let second = if has_addresses {
            tokio::time::timeout(RESOLUTION_DELAY, other).await.unwrap_or_else(|_| Ok(Vec::new()))
        } else {
            other.await
        };
        match (first, second) {
            (Ok(first), Ok(second)) => Ok(interleave(first, second)),
            (Ok(addresses), Err(error)) | (Err(error), Ok(addresses)) => {
                if addresses.is_empty() {
                    Err(error)
                } else {
                    Ok(interleave(addresses, Vec::new()))
                }
            }
            (Err(error), Err(_)) => Err(error),
        }
    }

    async fn lookup_family(&self, name: &Name, family: RecordType) -> Result<Vec<IpAddr>, ProbeError> {
        match self.resolver.lookup(name.clone(), family).await {
            Ok(lookup) => Ok(lookup
                .answers()
                .iter()
                .filter_map(|record| match &record.data {
                    RData::A(address) => Some(IpAddr::V4(address.0)),
                    RData::AAAA(address) => Some(IpAddr::V6(address.0)),
                    _ => None,
                })
                .collect()),
            Err(NetError::Dns(DnsError::NoRecordsFound(no_records)))
                if matches!(no_records.response_code, ResponseCode::NXDomain | ResponseCode::NoError) =>
            {
                Ok(Vec::new())
            }
            Err(error) => {
                Err(ProbeError::local(CauseKind::LocalResolver, format!("our resolver, asked for {name}: {error}")))
            }
        }
    }
}

/// Alternates between the address families. IPv4 comes first, since broken IPv6 is more common.
fn interleave(first: Vec<IpAddr>, second: Vec<IpAddr>) -> Vec<IpAddr> {
    let (v4, v6): (Vec<_>, Vec<_>) = first.into_iter().chain(second).partition(IpAddr::is_ipv4);
    let mut v6 = v6.into_iter();
    let mut interleaved = Vec::with_capacity(MAX_ADDRESSES);
    for address in v4 {
        interleaved.push(address);
        interleaved.extend(v6.next());
    }
    interleaved.extend(v6);
    interleaved.truncate(MAX_ADDRESSES);
    interleaved
}
