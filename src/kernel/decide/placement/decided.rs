//! Keeps the situation of a unit with its decision for one evaluation, so that its members do not each read all others.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use rustc_hash::FxHashMap;

use crate::decide::placement::amount::Amount;
use crate::decide::placement::decision::{Decision, decide};
use crate::decide::placement::evidence::Evidence;
use crate::decide::placement::service_state::{ACTIVE, Data, Database, FenceOwner, ServiceState, UnitRegionId};
use crate::decide::placement::situation::{Losses, Phase, ServiceId, Situation, UnitMove};
use crate::model::indexes::ScenarioIndex;
use crate::model::{MonoTime, RegionName, ServiceName};

/// What was read about a member beside its parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reading {
    /// The amounts behind the fields that have the same names in each of its regions.
    pub(super) lacks: Vec<Amount>,
    pub(super) extra: Vec<Amount>,
    /// What its journal shows of the unit's move.
    pub(super) ongoing: Option<UnitMove>,
}

impl Reading {
    /// Returns the most that the choice of a region gives up of any other's writes.
    pub(super) fn loss(&self, region: usize) -> Amount {
        let elsewhere = self.extra.iter().enumerate().filter(|(holder, _)| *holder != region);
        elsewhere.map(|(_, amount)| *amount).fold(self.lacks[region], Ord::max)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct DecidedUnit {
    pub(crate) situation: Situation,
    pub(crate) decision: Decision,
    pub(crate) ids: BTreeMap<ServiceName, ServiceId>,
    /// The service and the region behind [`Situation::elsewhere`].
    pub(crate) elsewhere: Option<(ServiceName, RegionName)>,
    pub(super) readings: Vec<Reading>,
    /// The active region's writes that each region lacks.
    pub(super) lacks: BTreeMap<UnitRegionId, Losses<Amount>>,
    /// The writes of each region that the active region lacks.
    pub(super) extra: BTreeMap<UnitRegionId, Losses<Amount>>,
}

impl DecidedUnit {
    /// Returns the number that the next member gets.
    pub(super) fn next_id(&self) -> ServiceId {
        ServiceId(self.readings.len())
    }

    pub(super) fn add(&mut self, service: &ServiceName, (member, reading): (ServiceState, Reading)) {
        self.ids.insert(service.clone(), self.next_id());
        self.situation.members.push(member);
        self.readings.push(reading);
    }

    /// Completes the situation from its members, and decides.
    pub(crate) fn decide(&mut self) {
        self.situation.ongoing = self.readings.iter().filter_map(|reading| reading.ongoing).max();
        self.share_measurements();
        self.share_fence();
        let mut costs = BTreeMap::<UnitRegionId, (Amount, usize)>::new();
        for (member, reading) in self.situation.members.iter().zip(&self.readings) {
            for region in member.all() {
                let (loss, _) =
                    costs.entry(member.unit_regions[region.0]).or_insert((Amount::None, member[region].rank));
                *loss = reading.loss(region.0).max(*loss);
            }
        }
        self.situation.by_loss = costs.keys().copied().collect();
        self.situation.by_loss.sort_by_key(|unit_region| costs[unit_region]);
        let lacks = |unit_region| {
            (unit_region, self.situation.losses(unit_region, |id, region| self.readings[id.0].lacks[region.0]))
        };
        let extra = |unit_region| {
            (unit_region, self.situation.losses(unit_region, |id, region| self.readings[id.0].extra[region.0]))
        };
        self.extra = costs.keys().copied().map(extra).collect();
        self.lacks = costs.into_keys().map(lacks).collect();
        self.decision = decide(&self.situation);
    }

    /// Lets the members of a move know that the fence on their databases is that of its lead. Their own runs have only taken
    /// its result, so each by itself would take it for an operator's, and see no way back.
    fn share_fence(&mut self) {
        let Some(UnitMove { phase: Phase::Open(lead), .. }) = self.situation.ongoing else { return };
        let lead = self.situation.member(lead);
        let fenced = if lead.is_fenced_by_daemon() { lead.databases.clone() } else { return };
        for member in &mut self.situation.members {
            let is_covered = member.databases.iter().all(|own| fenced.contains(own));
            if is_covered && member.current_move().is_some() && member[ACTIVE].database == Database::Fenced {
                member.fence = FenceOwner::Daemon;
            }
        }
    }

    /// Gives the members that use the same servers one account of each region's data and of its own writes.
    ///
    /// Each member has probes and records of its own. If they disagreed about a server, one would wait for a person
    /// while the other waits for it (right.toml: "members agree"). The most cautious account counts,
    /// except for the target of a move. Only the lead has read that between its promotion and the next step, so only
    /// the lead can tell the promotion's own write from a client's.
    fn share_measurements(&mut self) {
        let lead = self.situation.ongoing.and_then(|ongoing| match ongoing.phase {
            Phase::Open(id) => Some((id.0, ongoing.to)),
            Phase::Final | Phase::Arrived => None,
        });
        let mut users = BTreeMap::<_, Vec<(usize, usize)>>::new();
        for (id, member) in self.situation.members.iter().enumerate().filter(|(_, own)| !own.databases.is_empty()) {
            for region in member.others() {
                users
                    .entry((member.databases.clone(), member.unit_regions[region.0]))
                    .or_default()
                    .push((id, region.0));
            }
        }
        for ((_, unit_region), users) in users {
            let account = |&(id, region): &(usize, usize)| {
                let own = self.situation.members[id].regions[region];
                (own.data, own.extra, self.readings[id].extra[region])
            };
            let of_lead = users.iter().find(|(id, _)| lead == Some((*id, unit_region))).map(account);
            let cautious =
                || users.iter().map(account).reduce(|a, b| (cautious_data(a.0, b.0), a.1.max(b.1), a.2.max(b.2)));
            let Some((data, class, amount)) = of_lead.or_else(cautious) else { continue };
            for (id, region) in users {
                let own = &mut self.situation.members[id].regions[region];
                (own.data, own.extra, self.readings[id].extra[region]) = (data, class, amount);
            }
        }
    }
}

/// Of two accounts of a server's data, returns the one that lets the daemon do less with it: what may be a last copy is
/// not overwritten, what may be another's is not promoted, and what may have clients is not taken for a test.
fn cautious_data(first: Data, second: Data) -> Data {
    let by_caution = [Data::AheadOfActive, Data::Foreign, Data::Empty, Data::Service];
    by_caution.into_iter().find(|data| [first, second].contains(data)).unwrap_or(Data::Tested)
}

/// How far a unit has moved from one region to another. The first member that needs a fact reads it for all.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The members that a run has moved there.
    pub(super) arrived: OnceLock<Vec<ServiceName>>,
    /// True once a router has accepted a change for any member.
    pub(super) is_routed: OnceLock<bool>,
    /// True if clients or workers of any member may have been sent there.
    pub(super) is_exposed: OnceLock<bool>,
    /// True while a reprotect of any member overwrites its databases there.
    pub(super) is_overwritten: OnceLock<bool>,
    /// The members whose clients are sent there again, after the unit has left it.
    pub(super) sent_back: OnceLock<Vec<ServiceName>>,
}

/// The first service of a unit, and the region in which its members run.
pub(crate) type UnitKey = (ServiceName, RegionName);

/// The units that were decided at one time, from the same observations.
#[derive(Debug, Default)]
pub(crate) struct DecidedUnits {
    at: MonoTime,
    units: FxHashMap<UnitKey, Arc<DecidedUnit>>,
    /// Each with the position of the journal from which it was read.
    members: FxHashMap<ServiceName, (u64, ServiceState, Reading)>,
    evidence: FxHashMap<ScenarioIndex, (u64, Evidence)>,
    /// By the unit and the target, with the position of the journal from which each was read.
    progress: FxHashMap<(UnitKey, RegionName), (u64, Arc<Progress>)>,
}

impl DecidedUnits {
    fn advance(&mut self, now: MonoTime) {
        if std::mem::replace(&mut self.at, now) != now {
            self.clear();
        }
    }

    pub(super) fn progress(&mut self, now: MonoTime, seq: u64, key: (UnitKey, RegionName)) -> Arc<Progress> {
        self.advance(now);
        let (read_at, progress) = self.progress.entry(key).or_default();
        if std::mem::replace(read_at, seq) != seq {
            *progress = Arc::default();
        }
        Arc::clone(progress)
    }

    /// Returns a member as it was read, unless the journal has changed since.
    pub(super) fn member(&mut self, now: MonoTime, seq: u64, service: &ServiceName) -> Option<(ServiceState, Reading)> {
        self.advance(now);
        let (_, member, reading) = self.members.get(service).filter(|(read_at, ..)| *read_at == seq)?;
        Some((member.clone(), reading.clone()))
    }

    pub(super) fn insert_member(
        &mut self,
        seq: u64,
        service: &ServiceName,
        (member, reading): (ServiceState, Reading),
    ) {
        self.members.insert(service.clone(), (seq, member, reading));
    }

    pub(super) fn evidence(&mut self, now: MonoTime, seq: u64, direction: ScenarioIndex) -> Option<Evidence> {
        self.advance(now);
        self.evidence.get(&direction).filter(|(read_at, _)| *read_at == seq).map(|(_, evidence)| evidence.clone())
    }

    pub(super) fn insert_evidence(&mut self, seq: u64, direction: ScenarioIndex, evidence: Evidence) {
        self.evidence.insert(direction, (seq, evidence));
    }

    /// Call this after a change of what the decider remembers about a service, such as the time of its outage.
    pub(crate) fn forget_member(&mut self, service: &ServiceName) {
        self.members.remove(service);
    }

    pub(super) fn take(&mut self, now: MonoTime, key: &UnitKey) -> Option<Arc<DecidedUnit>> {
        self.advance(now);
        self.units.remove(key)
    }

    pub(super) fn insert(&mut self, key: UnitKey, unit: Arc<DecidedUnit>) {
        self.units.insert(key, unit);
    }

    pub(crate) fn clear(&mut self) {
        self.units.clear();
        self.members.clear();
        self.evidence.clear();
        self.progress.clear();
    }
}
