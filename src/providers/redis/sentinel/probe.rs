//! Probes the servers of one region, among which Sentinel may move the master.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use futures::future::join_all;

use super::announcement;
use super::settings::{AnnouncedProbe, SentinelProbe, check_urls};
use crate::redis::RedisProbe;
use crate::redis::probe::Redis;
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::stage::StageTracker;
use crate::sdk::prober::{ProbeBuildError, ProbeContext, distance};
use crate::sdk::sync::lock;
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters};
use model::{CauseKind, HumanDuration, ProbeFacts, ProbeObservation, Role, Symptom};

/// See [`SentinelProbe`].
struct Servers {
    servers: Vec<Redis>,
    /// The time that each of several servers gets. It is shorter than the probe's, so that one cannot hide the others.
    timeout: Duration,
    last_master: Mutex<Option<LastMaster>>,
    /// The master's name and the region's sentinels.
    sentinels: Option<(String, Vec<SecretText>)>,
}

/// The server that was reported as the master.
struct LastMaster {
    index: usize,
    /// Its replication ID.
    history: Option<String>,
}

fn facts_if_up(observation: &ProbeObservation) -> Option<&ProbeFacts> {
    match observation {
        ProbeObservation::Up { facts, .. } => facts.as_deref(),
        _ => None,
    }
}

/// Returns the index of the observation that stands for the region.
fn select(observations: &[ProbeObservation], last_master: &mut Option<LastMaster>) -> usize {
    let up =
        observations.iter().enumerate().filter_map(|(index, observation)| Some((index, facts_if_up(observation)?)));
    let is_master = |facts: &ProbeFacts| facts.role == Some(Role::Primary);
    let best =
        up.max_by_key(|(_, facts)| (is_master(facts), is_master(facts) || facts.streaming == Some(true), facts.offset));
    if let Some((index, facts)) = best.filter(|(_, facts)| is_master(facts)) {
        *last_master = Some(LastMaster { index, history: facts.history.clone() });
        return index;
    }
    // Replicas that still have the history of a failed master do not make the region a standby.
    if let Some(last) = last_master.as_ref()
        && observations.get(last.index).and_then(facts_if_up).is_none()
        && best.is_none_or(|(_, facts)| facts.history == last.history)
    {
        return last.index;
    }
    *last_master = None;
    let unknown = observations.iter().position(|observation| matches!(observation, ProbeObservation::Unknown { .. }));
    best.map(|(index, _)| index).or(unknown).unwrap_or_default()
}

async fn attempt_within(server: &Redis, timeout: Duration) -> ProbeObservation {
    let stage = StageTracker::default();
    let observation = distance::timeout_at(Instant::now() + timeout, stage.scope(Prober::attempt(server))).await;
    observation.unwrap_or_else(|_| stage.timed_out(timeout).into())
}

impl Prober for Servers {
    async fn attempt(&self) -> ProbeObservation {
        // A silent sentinel must not make the server look slow or lost.
        let deadline = Instant::now() + self.timeout / 2;
        let mut observation = self.observe().await;
        if let ProbeObservation::Up { facts: Some(facts), .. } = &mut observation {
            facts.set(Symptom::PromotionIsFinal);
            if let (Some((master, sentinels)), Some(Role::Primary), Some(run_id)) =
                (&self.sentinels, facts.role, &facts.instance)
            {
                facts.announcement = announcement::fetch(sentinels, master, run_id, deadline).await;
            }
        }
        observation
    }
}

impl Servers {
    async fn observe(&self) -> ProbeObservation {
        if let [server] = self.servers.as_slice() {
            return Prober::attempt(server).await;
        }
        let mut attempts = Vec::new();
        for server in &self.servers {
            attempts.push(attempt_within(server, self.timeout));
        }
        let observations = join_all(attempts).await;
        let index = select(&observations, &mut lock(&self.last_master));
        let all = || observations.iter().filter_map(facts_if_up);
        let epoch = all().filter_map(|facts| facts.epoch).max();
        let has_writable_replica = all().any(|facts| facts.read_only == Some(false));
        let mut selected = observations.into_iter().nth(index);
        if let Some(ProbeObservation::Up { facts: Some(facts), .. }) = &mut selected {
            facts.epoch = epoch;
            if has_writable_replica && facts.role == Some(Role::Replica) {
                facts.read_only = Some(false);
            }
        }
        selected.unwrap_or_else(|| ProbeError::local(CauseKind::LocalSettings, "`servers` is empty").into())
    }
}

impl ProbeParameters for SentinelProbe {
    const ABOUT: &'static str = "Checks the Redis or Valkey servers of one region under Sentinel.";
    const CAUSES: &'static [&'static [CauseRow]] = RedisProbe::CAUSES;

    fn url(&self) -> Option<&SecretText> {
        self.servers.first()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        check_urls(report, at, &[("servers", &self.servers)]);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        AnnouncedProbe { servers: self.servers.clone(), master: None, sentinels: Vec::new() }.build(context)
    }
}

impl ProbeParameters for AnnouncedProbe {
    const ABOUT: &'static str = SentinelProbe::ABOUT;
    const CAUSES: &'static [&'static [CauseRow]] = RedisProbe::CAUSES;

    fn url(&self) -> Option<&SecretText> {
        self.servers.first()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        check_urls(report, at, &[("servers", &self.servers), ("sentinels", &self.sentinels)]);
        if self.master.is_none() {
            report.error("missing_key", &at.key("master"), "`sentinels` needs the name of the master", "add `master`");
        }
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        let sentinels = self.master.clone().map(|master| (master, self.sentinels.clone()));
        let server = |url: &SecretText| {
            Redis::new(&RedisProbe { url: url.clone(), expect: None, max_lag: None }, context)
                .map_err(|error| ProbeBuildError::new("servers", error.reason))
        };
        let servers = self.servers.iter().map(server).collect::<Result<_, _>>()?;
        Ok(Box::new(Servers {
            servers,
            timeout: context.timeout.mul_f32(0.8),
            last_master: Mutex::default(),
            sentinels,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn up(role: Role, history: &str, offset: u64) -> ProbeObservation {
        let facts = ProbeFacts {
            role: Some(role),
            history: Some(history.into()),
            offset: Some(offset),
            ..ProbeFacts::default()
        };
        ProbeObservation::Up { latency: Duration::ZERO, facts: Some(Box::new(facts)), degraded: None }
    }

    #[test]
    fn region_is_down_until_its_master_is_replaced() {
        let down = || ProbeObservation::from(ProbeError::target(CauseKind::ConnectionRefused, "refused"));
        let mut last = None;
        for (observations, expected, case) in [
            ([up(Role::Replica, "a", 5), up(Role::Replica, "a", 9)], 1, "the replica that is furthest ahead"),
            ([down(), up(Role::Replica, "a", 9)], 1, "a standby region with one server left"),
            ([up(Role::Primary, "a", 9), up(Role::Replica, "a", 10)], 0, "the master"),
            ([down(), up(Role::Replica, "a", 10)], 0, "the master has failed"),
            ([down(), up(Role::Primary, "b", 11)], 1, "a local failover"),
            ([up(Role::Primary, "c", 0), up(Role::Primary, "b", 12)], 1, "the old master returns empty"),
            ([up(Role::Replica, "d", 20), down()], 0, "the master is in another region now"),
        ] {
            assert_eq!(select(&observations, &mut last), expected, "{case}");
        }
    }
}
