//! The health state of all targets: local observations and other vantages' votes.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use crate::detect::detector::{Detector, Pace};
use crate::detect::extent::{ProbesByRegion, group_by_region};
use crate::detect::voting::quorum::PeerVote;
use crate::model::{MonoTime, Now, ProbeName, Reach, Settings, VantageId};

/// The probes with their votes, and the state that invalidates votes (isolation, tilt).
#[derive(Debug)]
pub(crate) struct Monitor {
    pub(crate) settings: Arc<Settings>,
    /// The index of each probe in the settings.
    pub(crate) index: HashMap<ProbeName, usize>,
    pub(crate) detectors: Vec<Detector>,
    pub(crate) peers: Vec<Vec<PeerVote>>,
    pub(crate) probes_by_region: ProbesByRegion,
    /// The indices of the anchors.
    anchors: Vec<usize>,
    /// Caches whether a region or zone is entirely down, until the next observation.
    pub(crate) outage_cache: RefCell<HashMap<Reach, bool>>,
    /// For each probe, the indices of the windows that count its observations.
    pub(crate) windows_by_source: Vec<Vec<usize>>,
    /// The indices of all window probes.
    pub(crate) windows: Vec<usize>,
    /// The time of each other vantage's last response.
    pub(crate) last_ballot_at: HashMap<VantageId, MonoTime>,
    pub(crate) started: Now,
    pub(crate) tilt_until: Option<MonoTime>,
    pub(crate) roles: StoredRoles,
}

/// The database roles according to the journal, by probe index.
#[derive(Debug, Default)]
pub(crate) struct StoredRoles {
    /// The sequence number up to which this is current.
    pub(crate) seq: Option<u64>,
    /// Probes whose roles a failover has swapped, so the opposite of `expect` is not a failure.
    pub(crate) swapped: HashSet<usize>,
    /// Probes whose targets were promoted during an ongoing outage.
    pub(crate) promoted: HashSet<usize>,
}

impl Monitor {
    /// Creates a monitor without observations.
    pub(crate) fn new(settings: Arc<Settings>, started: Now) -> Self {
        let mut monitor = Self {
            settings: Arc::clone(&settings),
            index: HashMap::new(),
            detectors: Vec::new(),
            peers: Vec::new(),
            probes_by_region: ProbesByRegion::new(),
            anchors: Vec::new(),
            outage_cache: RefCell::default(),
            windows_by_source: Vec::new(),
            windows: Vec::new(),
            last_ballot_at: HashMap::new(),
            started,
            tilt_until: None,
            roles: StoredRoles::default(),
        };
        monitor.reconfigure(settings);
        monitor
    }

    /// Applies new settings. A probe keeps its history if its target is unchanged, even if its interval changed.
    pub(crate) fn reconfigure(&mut self, settings: Arc<Settings>) {
        let votes = std::mem::take(&mut self.detectors).into_iter().zip(std::mem::take(&mut self.peers));
        let mut old: HashMap<ProbeName, (Detector, Vec<PeerVote>)> =
            votes.map(|(detector, peers)| (detector.settings.name.clone(), (detector, peers))).collect();
        let votes = settings.probes.iter().map(|probe| match old.remove(&probe.name) {
            Some((mut detector, peers)) if detector.settings.target == probe.target => {
                detector.reconfigure(probe.clone());
                (detector, peers)
            }
            previous => {
                let mut detector = Detector::new(probe.clone());
                // The runner identifies the probe by name, so it keeps the old pace.
                detector.pace = previous.map_or(Pace::Normal, |(previous, _)| previous.pace);
                (detector, Vec::new())
            }
        });
        (self.detectors, self.peers) = votes.unzip();
        self.index = settings.probes.iter().enumerate().map(|(index, probe)| (probe.name.clone(), index)).collect();
        self.probes_by_region = group_by_region(&settings);
        self.anchors = settings.anchors.iter().filter_map(|anchor| self.index.get(anchor).copied()).collect();
        self.outage_cache.borrow_mut().clear();
        self.settings = settings;
        self.roles = StoredRoles::default();
        self.rebuild_windows();
    }

    pub(crate) fn detector(&self, probe: &ProbeName) -> Option<&Detector> {
        self.index.get(probe).map(|index| &self.detectors[*index])
    }

    /// Returns the detectors of the anchors.
    pub(crate) fn anchors(&self) -> impl Iterator<Item = &Detector> {
        self.anchors.iter().map(|index| &self.detectors[*index])
    }

    pub(crate) fn is_anchor(&self, index: usize) -> bool {
        self.anchors.contains(&index)
    }

    /// Returns the times at which votes or the tilt expire, which may change verdicts.
    pub(crate) fn wake_times(&self, now: MonoTime) -> impl Iterator<Item = MonoTime> {
        let local = self.detectors.iter().filter(move |local| local.is_fresh(now)).filter_map(Detector::expires);
        // A peer vote that expires interrupts its verdict, even if it is renewed a moment later.
        let remote = self.detectors.iter().zip(&self.peers).flat_map(move |(probe, peers)| {
            let max_age = probe.settings.max_age;
            peers.iter().filter(move |peer| peer.is_fresh(now, max_age)).map(move |peer| peer.seen + max_age.get())
        });
        // A vote counts up to and including the instant at which it expires.
        local.chain(remote).map(|at| at + Duration::from_nanos(1)).chain(self.tilt_until)
    }
}
