//! Where the things are that a failover needs besides its targets, and what is left of them when a region is lost.

use std::collections::BTreeSet;

use crate::model::{
    ExpectedState, FailureDomain, Health, OnSilentWitnesses, ProbeName, ScenarioSettings, Settings, Truth, VantageId,
};

/// The locations that the engine's settings lack. No decision depends on them: they only judge protection.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
#[doc(hidden)]
pub struct Layout {
    /// The daemons that can lead. Empty without a cluster.
    pub members: BTreeSet<VantageId>,
    /// The servers of the cluster's etcd. One that runs beside a member has the name of that member.
    pub stores: Vec<Site>,
    /// The anchors, by the names of their probes.
    pub anchors: Vec<Site>,
    /// The receivers that reach operators.
    pub receivers: Vec<Site>,
    /// The probes that ask an API in their target's region. They are unknown, and not down, when that region is lost.
    pub api_probes: BTreeSet<ProbeName>,
    /// What is known of this daemon's place.
    pub daemon: DaemonPlace,
}

/// What a configuration shows of the place of its daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub enum DaemonPlace {
    /// It is [`Settings::domain`].
    #[default]
    Named,
    /// It is not named, but the daemon shares its machine with an application in this region.
    Beside(FailureDomain),
    Unknown,
}

/// A named thing and its location.
#[derive(Clone, Debug)]
pub struct Site {
    /// Its name.
    pub name: String,
    /// Its region or zone. With `None`, it is taken to outlive every region.
    pub domain: Option<FailureDomain>,
}

impl Site {
    /// True if it would be lost with this region or zone.
    pub fn is_in(&self, place: &str) -> bool {
        self.domain.as_ref().is_some_and(|domain| is_in(domain, place))
    }
}

/// True if a failure domain is this region or zone, or a part of it: `us-east-1a`, `us-east-1.node-2`. Capitals and
/// underscores make no other place, since a daemon that is wrongly taken to be elsewhere would count as a survivor.
#[doc(hidden)]
pub fn is_in(domain: &FailureDomain, place: &str) -> bool {
    let fold = |byte: u8| if byte == b'_' { b'-' } else { byte.to_ascii_lowercase() };
    let Some((start, rest)) = domain.as_str().split_at_checked(place.len()) else { return false };
    let suffix = rest.split('.').next().unwrap_or_default();
    start.bytes().map(fold).eq(place.bytes().map(fold))
        && suffix.len() < 2
        && suffix.bytes().all(|byte| byte.is_ascii_alphabetic())
}

/// What would be missing for a decision after the loss of a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[doc(hidden)]
pub enum Shortfall {
    /// No daemon is left.
    #[error("no daemon would be left to act")]
    Daemon,
    /// No member can lead.
    #[error("etcd would lose its majority, so no member could lead")]
    Store,
    /// The daemon cannot rule out that it is cut off.
    #[error("too few anchors or witnesses would answer, so the daemon would count as isolated")]
    Anchors,
    /// There is no quorum.
    #[error("too few vantages would be left for a quorum")]
    Votes,
    /// There is no quorum, but an approval can replace the missing vote.
    #[error("one vote of the quorum would be missing, so only an approver could decide")]
    OneVote,
    /// Nobody can be paged or asked.
    #[error("every receiver would be lost too, so nobody could be asked")]
    Receivers,
}

impl Layout {
    /// Returns the place with which this daemon would be lost.
    pub fn daemon_domain<'a>(&'a self, settings: &'a Settings) -> &'a FailureDomain {
        match &self.daemon {
            DaemonPlace::Beside(region) => region,
            DaemonPlace::Named | DaemonPlace::Unknown => &settings.domain,
        }
    }

    /// Returns a probe that keeps a service from noticing the loss of its region: the condition needs it to be down,
    /// and it would be unknown, because its API is lost too.
    pub fn blinding_probe<'a>(&self, settings: &Settings, scenario: &'a ScenarioSettings) -> Option<&'a ProbeName> {
        let lost = &scenario.regions.as_ref()?.from;
        // A probe without a region may be lost too, as one of the service's public name is.
        let is_lost = |probe: &ProbeName| {
            settings.probe(probe).is_some_and(|probe| probe.region.as_ref().is_none_or(|region| region == lost))
        };
        let is_silent = |probe: &ProbeName| self.api_probes.contains(probe) && is_lost(probe);
        let is_met = |of_silent: Health| {
            let truth = scenario.when.evaluate(&mut |subject| {
                let health = match &subject.probe {
                    probe if is_silent(probe) => of_silent,
                    probe if is_lost(probe) => Health::Down,
                    _ => Health::Up,
                };
                match ExpectedState::from(health) {
                    state if state == subject.is => Truth::True,
                    ExpectedState::Unknown => Truth::Unknown,
                    _ => Truth::False,
                }
            });
            truth == Truth::True
        };
        let mut probes = scenario.when.subjects().into_iter().map(|subject| &subject.probe);
        probes.find(|probe| is_silent(probe)).filter(|_| !is_met(Health::Unknown) && is_met(Health::Down))
    }

    /// Returns what would be missing without `region` and the `silent` vantages, the most serious first.
    pub fn shortfalls(&self, settings: &Settings, region: &str, silent: &[&VantageId]) -> Vec<Shortfall> {
        let others = settings.witnesses.iter().map(|witness| (&witness.name, &witness.domain));
        let (lost, left): (Vec<_>, Vec<_>) = others
            .chain([(&settings.name, self.daemon_domain(settings))])
            .partition(|(name, domain)| is_in(domain, region) || silent.contains(name));
        let mut shortfalls = Vec::new();
        if !left.iter().any(|(name, _)| **name == settings.name || self.members.contains(*name)) {
            shortfalls.push(Shortfall::Daemon);
        }

        let is_store_lost =
            |store: &&Site| store.is_in(region) || silent.iter().any(|name| name.as_str() == store.name);
        if !self.stores.is_empty() && self.stores.iter().filter(is_store_lost).count() * 2 >= self.stores.len() {
            shortfalls.push(Shortfall::Store);
        }

        let lost_anchors = self.anchors.iter().filter(|anchor| anchor.is_in(region)).count();
        let is_isolated = match settings.anchors.len() {
            0 => !settings.witnesses.is_empty() && left.len() < 2,
            anchors => anchors < settings.anchors_at_least as usize + lost_anchors,
        };
        if is_isolated {
            shortfalls.push(Shortfall::Anchors);
        }

        let voting: BTreeSet<&FailureDomain> = left.iter().map(|(_, domain)| *domain).collect();
        let may_ask = settings.on_silent_witnesses == OnSilentWitnesses::Approve
            && !settings.anchors.is_empty()
            && lost.iter().all(|(_, domain)| domain.as_str() == region);
        match (settings.quorum as usize).saturating_sub(voting.len()) {
            0 => {}
            1 if may_ask => shortfalls.push(Shortfall::OneVote),
            _ => shortfalls.push(Shortfall::Votes),
        }

        if !self.receivers.is_empty() && self.receivers.iter().all(|receiver| receiver.is_in(region)) {
            shortfalls.push(Shortfall::Receivers);
        }
        shortfalls
    }
}
