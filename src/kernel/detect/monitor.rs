//! The health state of all targets: local observations and other vantages' votes.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use rustc_hash::FxHashMap;

use crate::detect::detector::{Detector, Pace};
use crate::detect::replication::setback::SetbackKind;
use crate::detect::settings_ref::SettingsRef;
use crate::detect::tally::TallyCache;
use crate::detect::voting::quorum::PeerVote;
use crate::detect::window::Window;
use crate::model::{CauseKind, MonoTime, Now, ProbeName, RegionName, Settings, VantageId};

/// The indices of each region's probes, excluding anchors.
pub(super) type ProbesByRegion = HashMap<Option<RegionName>, Vec<usize>>;

/// Groups the probes by region.
fn group_by_region(settings: &Settings) -> ProbesByRegion {
    let mut groups = ProbesByRegion::new();
    for (index, probe) in settings.probes.iter().enumerate() {
        if !settings.anchors.contains(&probe.name) {
            groups.entry(probe.region.clone()).or_default().push(index);
        }
    }
    groups
}

/// Lists the standbys of each primary, by probe index.
fn group_standbys(settings: &Settings, index: &FxHashMap<ProbeName, usize>) -> HashMap<usize, BTreeSet<usize>> {
    let mut standbys: HashMap<usize, BTreeSet<usize>> = HashMap::new();
    for pair in settings.scenarios.iter().flat_map(|scenario| &scenario.replication) {
        let primary = pair.primary.as_ref().and_then(|primary| index.get(primary));
        if let (Some(primary), Some(standby)) = (primary, index.get(&pair.standby)) {
            standbys.entry(*primary).or_default().insert(*standby);
        }
    }
    standbys
}

/// The probes with their votes, and the state that invalidates votes (isolation, tilt).
#[derive(Debug)]
pub(crate) struct Monitor {
    pub(super) settings: Arc<Settings>,
    /// The index of each probe in the settings.
    pub(super) index: FxHashMap<ProbeName, usize>,
    pub(super) detectors: Vec<Detector>,
    pub(super) peers: Vec<Vec<PeerVote>>,
    pub(super) probes_by_region: ProbesByRegion,
    pub(super) standbys_by_primary: HashMap<usize, BTreeSet<usize>>,
    /// The indices of the anchors.
    anchors: Vec<usize>,
    /// Valid until the next event.
    pub(super) outage_cache: RefCell<TallyCache>,
    /// For each probe, the indices of the windows that count its observations.
    pub(super) windows_by_source: Vec<Vec<usize>>,
    /// The indices of all window probes.
    pub(super) windows: Vec<usize>,
    /// The time of each other vantage's last response.
    pub(super) last_ballot_at: HashMap<VantageId, MonoTime>,
    pub(super) started: Now,
    pub(super) tilt_until: Option<MonoTime>,
    pub(super) roles: StoredRoles,
}

/// The part of a [`Monitor`] that cannot be derived from the settings or the journal.
pub(crate) struct MonitorState {
    pub(crate) detectors: Vec<Detector>,
    pub(crate) peers: Vec<Vec<PeerVote>>,
    pub(crate) last_ballots: HashMap<VantageId, MonoTime>,
    pub(crate) started: Now,
    pub(crate) tilt_until: Option<MonoTime>,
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
    /// Probes whose targets have not followed the active region since they were primaries.
    pub(crate) stale: HashSet<usize>,
    /// Probes whose targets were standbys of a former active region, and have not been reprotected since.
    pub(crate) orphaned: HashSet<usize>,
    /// Probes whose targets have data that the active region has lost.
    pub(crate) fuller: HashSet<usize>,
}

impl Monitor {
    /// Creates a monitor without observations.
    pub(crate) fn new(settings: Arc<Settings>, started: Now) -> Self {
        let mut monitor = Self {
            settings: Arc::clone(&settings),
            index: FxHashMap::default(),
            detectors: Vec::new(),
            peers: Vec::new(),
            probes_by_region: ProbesByRegion::new(),
            standbys_by_primary: HashMap::new(),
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
        let shared = |index| SettingsRef::Shared(Arc::clone(&settings), index);
        let votes = settings.probes.iter().enumerate().map(|(index, probe)| match old.remove(&probe.name) {
            Some((mut detector, peers)) if detector.settings.target == probe.target => {
                detector.reconfigure(shared(index));
                (detector, peers)
            }
            previous => {
                let mut detector = Detector::new(shared(index));
                // The runner identifies the probe by name, so it keeps the old pace.
                detector.pace = previous.map_or(Pace::Normal, |(previous, _)| previous.pace);
                (detector, Vec::new())
            }
        });
        (self.detectors, self.peers) = votes.unzip();
        self.index = settings.probes.iter().enumerate().map(|(index, probe)| (probe.name.clone(), index)).collect();
        self.probes_by_region = group_by_region(&settings);
        self.standbys_by_primary = group_standbys(&settings, &self.index);
        self.anchors = settings.anchors.iter().filter_map(|anchor| self.index.get(anchor).copied()).collect();
        self.outage_cache.borrow_mut().clear();
        self.settings = settings;
        self.roles = StoredRoles::default();
        self.rebuild_windows();
    }

    /// Returns the state to store in a checkpoint.
    pub(crate) fn state(&self) -> MonitorState {
        MonitorState {
            detectors: self.detectors.clone(),
            peers: self.peers.clone(),
            last_ballots: self.last_ballot_at.clone(),
            started: self.started,
            tilt_until: self.tilt_until,
        }
    }

    /// Restores the state of a monitor that had the same settings.
    pub(crate) fn restore(&mut self, state: MonitorState) {
        self.detectors = state.detectors;
        self.peers = state.peers;
        self.last_ballot_at = state.last_ballots;
        self.started = state.started;
        self.tilt_until = state.tilt_until;
    }

    pub(crate) fn settings(&self) -> &Arc<Settings> {
        &self.settings
    }

    pub(crate) fn started(&self) -> Now {
        self.started
    }

    /// Returns the end of the tilt. It may have passed since the last [`Self::expire_tilt`].
    pub(crate) fn tilt_until(&self) -> Option<MonoTime> {
        self.tilt_until
    }

    /// Drops all votes and samples, and distrusts new ones for `tilt_for`.
    pub(crate) fn tilt(&mut self, now: MonoTime) {
        self.tilt_until = Some(now + self.settings.tilt_for.get());
        self.detectors.iter_mut().for_each(Detector::reset_vote);
        for &window_index in &self.windows {
            self.detectors[window_index].window.iter_mut().for_each(|window| window.reset(now));
        }
        self.peers.iter_mut().for_each(Vec::clear);
    }

    pub(crate) fn expire_tilt(&mut self, now: MonoTime) {
        self.tilt_until = self.tilt_until.filter(|until| now < *until);
    }

    /// Prepares an evaluation of the scenarios: drops cached results and updates the flap penalties.
    pub(crate) fn begin_evaluation(&mut self, now: MonoTime) {
        self.invalidate_extents();
        self.record_flaps(now);
    }

    /// Drops the cached verdicts of regions and zones, because a vote may change.
    pub(crate) fn invalidate_extents(&mut self) {
        self.outage_cache.get_mut().clear();
    }

    /// Returns the journal sequence number up to which the stored roles are current.
    pub(crate) fn roles_seq(&self) -> Option<u64> {
        self.roles.seq
    }

    pub(crate) fn set_roles(&mut self, roles: StoredRoles) {
        self.roles = roles;
    }

    /// Returns true once after the probe's primary was replaced.
    pub(crate) fn take_unreported_replacement(&mut self, probe: &ProbeName) -> bool {
        let setback = self.index_of(probe).and_then(|index| self.detectors[index].setback.as_mut());
        setback.is_some_and(|setback| {
            setback.kind == SetbackKind::Replaced && !std::mem::replace(&mut setback.is_reported, true)
        })
    }

    /// True if the probe's target has data that the active region has lost.
    pub(crate) fn is_fuller_copy(&self, probe: &ProbeName) -> bool {
        self.index_of(probe).is_some_and(|index| self.roles.fuller.contains(&index))
    }

    pub(crate) fn set_stale(&mut self, probe: &ProbeName, is_stale: bool) {
        match self.index_of(probe) {
            Some(index) if is_stale => self.roles.stale.insert(index),
            Some(index) => self.roles.stale.remove(&index),
            None => false,
        };
    }

    pub(crate) fn set_orphaned(&mut self, probe: &ProbeName, is_orphaned: bool) {
        match self.index_of(probe) {
            Some(index) if is_orphaned => self.roles.orphaned.insert(index),
            Some(index) => self.roles.orphaned.remove(&index),
            None => false,
        };
    }

    /// Marks the stored roles as out of date, because the journal was replaced.
    pub(crate) fn invalidate_roles(&mut self) {
        self.roles.seq = None;
    }

    /// Returns true if the probe had another pace.
    pub(crate) fn set_pace(&mut self, index: usize, pace: Pace) -> bool {
        std::mem::replace(&mut self.detectors[index].pace, pace) != pace
    }

    /// Returns the index of a probe in the settings.
    pub(crate) fn index_of(&self, probe: &ProbeName) -> Option<usize> {
        self.index.get(probe).copied()
    }

    /// Returns the detectors in the order of the settings.
    pub(crate) fn detectors(&self) -> &[Detector] {
        &self.detectors
    }

    pub(crate) fn detector_at(&self, index: usize) -> &Detector {
        &self.detectors[index]
    }

    /// Returns the other vantages' votes on a probe, including expired ones.
    pub(crate) fn peer_votes(&self, index: usize) -> &[PeerVote] {
        &self.peers[index]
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

    /// True if the probe fails in a way that a promotion explains: it measures replication, which has stopped.
    pub(crate) fn may_fail_by_promotion(&self, index: usize) -> bool {
        use CauseKind as Kind;
        let cause = self.detectors[index].latest.as_ref().and_then(|latest| latest.cause.as_ref());
        cause.is_some_and(|cause| {
            matches!(
                cause.kind,
                Kind::WrongRole
                    | Kind::LagTooHigh
                    | Kind::ThresholdCrossed
                    | Kind::NoData
                    | Kind::TooOld
                    | Kind::QueryFailed
                    | Kind::PluginWarning
                    | Kind::PluginCritical
            )
        })
    }

    /// Updates the windows from the settings. An existing window over the same probes keeps its samples.
    fn rebuild_windows(&mut self) {
        self.windows_by_source = vec![Vec::new(); self.detectors.len()];
        self.windows.clear();
        for index in 0..self.detectors.len() {
            let detector = &mut self.detectors[index];
            let Some(settings) = detector.settings.window.clone() else {
                detector.window = None;
                continue;
            };
            self.windows.push(index);
            for source in settings.of.iter().filter_map(|source| self.index.get(source)) {
                self.windows_by_source[*source].push(index);
            }
            detector.window.get_or_insert_with(|| Box::new(Window::new(*settings)));
        }
    }
}
