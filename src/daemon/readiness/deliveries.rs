//! Remembers how each receiver has answered its last notice, and judges from that whether a page would be heard.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::evidence::Evidence;
use crate::readiness::ReadinessConfig;
use crate::readiness::receivers::present_digest;
use crate::sync::lock;
use kernel::model::{DependencyLocation, Mode, Settings, WallTime};
use kernel::plan::layout::is_in;
use kernel::report::view::ScenarioView;
use kernel::wording::list_names;
use providers::notify::NotifyRoute;
use providers::sdk::host::private_file::replace;

/// A receiver that has failed this often in a row is known not to work.
const MAX_FAILURES: u32 = 8;
/// A further success is stored after this time.
const STORE_EVERY: Duration = Duration::from_hours(1);

/// The last notice that a receiver has accepted.
#[derive(Clone, Serialize, Deserialize)]
struct Accepted {
    /// The digest of the receiver's settings at that time.
    settings: String,
    at: WallTime,
}

#[derive(Default)]
struct Log {
    accepted: BTreeMap<String, Accepted>,
    /// The number of failures since, with the last reason.
    failures: BTreeMap<String, (u32, String)>,
}

pub(super) struct Deliveries {
    /// Keeps the successes across restarts. Losing it costs another test.
    file: PathBuf,
    log: Arc<Mutex<Log>>,
}

impl Deliveries {
    pub(super) fn beside(state: &Path) -> Self {
        let file = state.with_added_extension("heard");
        let accepted = std::fs::read(&file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Self { file, log: Arc::new(Mutex::new(Log { accepted: accepted.unwrap_or_default(), ..Log::default() })) }
    }

    /// Records one attempt to deliver to a receiver that has the settings `route`.
    pub(super) fn record(&self, name: &str, route: &NotifyRoute, result: Result<(), &str>, at: WallTime) {
        let result = result.map(|()| Accepted { settings: present_digest(route), at });
        let mut log = lock(&self.log);
        let has_changed = match result {
            Ok(new) => {
                log.failures.remove(name);
                let is_known = (log.accepted.get(name))
                    .is_some_and(|last| last.settings == new.settings && at.since(last.at) < STORE_EVERY);
                if !is_known {
                    log.accepted.insert(name.to_owned(), new);
                }
                !is_known
            }
            Err(reason) => {
                let failures = log.failures.entry(name.to_owned()).or_default();
                *failures = (failures.0.saturating_add(1), reason.to_owned());
                log.accepted.remove(name).is_some()
            }
        };
        if has_changed {
            let (file, log) = (self.file.clone(), Arc::clone(&self.log));
            tokio::task::spawn_blocking(move || {
                let bytes = serde_json::to_vec(&lock(&log).accepted).unwrap_or_default();
                if let Err(error) = replace(&file, &bytes) {
                    tracing::debug!(file = %file.display(), %error, "after a restart, the receivers need another test");
                }
            });
        }
    }

    /// New settings get a new chance.
    pub(super) fn forget_failures(&self) {
        lock(&self.log).failures.clear();
    }

    /// Returns what the last notice shows about a receiver with its present settings.
    pub(super) fn evidence(&self, name: &str, route: &NotifyRoute, now: WallTime) -> Evidence {
        let (settings, log) = (present_digest(route), lock(&self.log));
        let remedy = format!("`failoverd notify test {name}`");
        match (log.failures.get(name), log.accepted.get(name)) {
            (Some((_, reason)), _) => Evidence::missing(
                format!("{name} has not accepted its last notice: {reason}; correct it, then {remedy}"),
                now,
            ),
            (None, Some(last)) if last.settings == settings => {
                Evidence::seen(format!("{name} has accepted a notice"), last.at)
            }
            (None, Some(_)) => {
                Evidence::missing(format!("{name} has new settings, and no notice since: {remedy}"), now)
            }
            (None, None) => Evidence::missing(format!("{name} has not had a notice yet: {remedy}"), now),
        }
    }

    /// Returns the reason that no page about this failover would arrive, if that is certain.
    pub(super) fn obstacle(&self, config: &ReadinessConfig, audience: &Audience<'_>) -> Option<String> {
        let Audience { region, survivors, lost } = audience;
        if survivors.is_empty() {
            let names = list_names(lost.iter().copied());
            let problem =
                format!("its page goes only to {names}, which would be lost with {region}: add a receiver elsewhere");
            return (!lost.is_empty()).then_some(problem);
        }
        let log = lock(&self.log);
        let failure = |name: &&str| log.failures.get(*name).filter(|(count, _)| *count >= MAX_FAILURES);
        let failures: Vec<_> =
            survivors.iter().map(failure).collect::<Option<_>>().filter(|_| config.is_automatic())?;
        Some(format!("nobody would be paged: {} keeps failing: {}", survivors[0], failures[0].1))
    }
}

/// True if a failover waits until somebody has heard its page. Otherwise it would go on unheard.
pub(super) fn needs_approver(view: &ScenarioView) -> bool {
    view.mode != Mode::Auto && !view.acts_unanswered
}

/// The receivers for operators to which a scenario's page would go.
pub(super) struct Audience<'a> {
    pub(super) region: &'a str,
    /// Those that are not known to be in the region.
    pub(super) survivors: Vec<&'a str>,
    lost: Vec<&'a str>,
}

impl<'a> Audience<'a> {
    /// A page goes to the receivers of its severity, then up the levels of escalation, and to the fallback of each one
    /// that fails. If its severity names none for operators, it goes to all.
    pub(super) fn of(config: &'a ReadinessConfig, settings: &Settings, view: &'a ScenarioView) -> Self {
        let severity = settings.severities.iter().find(|own| own.name == view.severity);
        let is_for_operators = |name: &&str| config.receiver_places.contains_key(*name);
        let first = severity.and_then(|own| own.routes.as_ref()).into_iter().flatten();
        let mut named: Vec<&str> = first.map(|name| name.as_str()).filter(is_for_operators).collect();
        if !named.is_empty() {
            let levels = severity.into_iter().flat_map(|own| &own.escalate);
            named.extend(levels.flat_map(|level| &level.routes).map(|name| name.as_str()));
            let fallbacks = named.iter().filter_map(|name| config.receivers.get(*name)?.route.fallback.as_deref());
            named = named.iter().copied().chain(fallbacks).collect();
        }
        let region = view.region.as_ref().map_or("its region", |region| region.as_str());
        let is_lost = |name: &&str| match &config.receiver_places[*name] {
            DependencyLocation::Region(own) => is_in(&own.as_str().into(), region),
            DependencyLocation::Here | DependencyLocation::Anywhere | DependencyLocation::Unsaid => false,
        };
        let routed =
            config.receiver_places.keys().map(String::as_str).filter(|own| named.is_empty() || named.contains(own));
        let (lost, survivors) = routed.partition(is_lost);
        Self { region, survivors, lost }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use kernel::report::view::ClaimState::{NotProved, Proved};

    #[tokio::test]
    async fn receiver_is_proved_only_by_its_last_notice_with_its_present_secret() {
        let directory = tempfile::tempdir().unwrap();
        let (key, at) = (directory.path().join("key"), WallTime(0));
        replace(&key, b"k3y-of-the-first-pager").unwrap();
        let route = serde_json::from_value(json!({ "pagerduty": { "routing_key": { "file": key } } })).unwrap();
        let start = || Deliveries::beside(&directory.path().join("state.db"));
        let state = |deliveries: &Deliveries| deliveries.evidence("pager", &route, at).state();
        let deliveries = start();
        assert_eq!(state(&deliveries), NotProved);
        deliveries.record("pager", &route, Ok(()), at);
        assert_eq!(state(&deliveries), Proved);
        let stored = async {
            while state(&start()) != Proved {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), stored).await.expect("it outlasts a restart");
        replace(&key, b"k3y-of-the-second-pager").unwrap();
        assert_eq!(state(&deliveries), NotProved);
        deliveries.record("pager", &route, Ok(()), at);
        deliveries.record("pager", &route, Err("status 400"), at);
        assert_eq!(state(&deliveries), NotProved);
    }
}
