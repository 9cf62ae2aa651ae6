//! Generates fault schedules from a seed alone.
//!
//! One case is never generated: two of the three vantages both cut off from the primary while it serves. Together they
//! are a quorum, whose verdict is the truth by definition, so no two-of-three setting can tell that from an outage. It
//! would require two regions to lose their paths to a third and to nothing else. One vantage at a time may be wrong in
//! any way, combined with any other faults.

use std::time::Duration;

use super::fault::{DropMode, Fault, FaultKind, LinkEnds};
use super::topology::{ANCHORS, CLIENTS, Node, Site, VANTAGES};

/// A set of faults, after which everything is healed and the daemon must return to normal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Episode {
    pub faults: Vec<Fault>,
}

impl Episode {
    /// Returns the time at which the last fault ends.
    pub fn length(&self) -> Duration {
        self.faults.iter().map(|fault| fault.until).max().unwrap_or_default()
    }
}

/// SplitMix64.
pub struct Rng(u64);

impl Rng {
    /// Creates a generator that is deterministic in `seed`.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound.max(1)
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }

    fn millis(&mut self, low: u64, high: u64) -> Duration {
        Duration::from_millis(low + self.below(high - low + 1))
    }
}

fn random_drop_mode(rng: &mut Rng) -> DropMode {
    match rng.below(5) {
        0 => DropMode::Forward,
        1 => DropMode::Reverse,
        2 | 3 => DropMode::Both,
        _ => DropMode::Loss(30 + rng.below(21) as u8),
    }
}

fn random_partition(rng: &mut Rng) -> FaultKind {
    let ends = match rng.below(12) {
        0 | 1 => LinkEnds::Sites(Site::A, rng.pick(&[Site::B, Site::C])),
        2 => LinkEnds::Sites(Site::B, rng.pick(&[Site::C, Site::Internet])),
        3 | 4 => LinkEnds::Target(rng.pick(&VANTAGES)),
        5 | 6 => LinkEnds::Vote(rng.pick(&[Node::East, Node::Eu])),
        7 | 8 => LinkEnds::Client(rng.below(u64::from(CLIENTS)) as u8),
        9 => LinkEnds::Anchors(rng.pick(&VANTAGES)),
        _ => {
            let anchor = Node::Anchor(rng.below(u64::from(ANCHORS)) as u8);
            return FaultKind::Isolated(rng.pick(&[Node::Daemon, Node::East, Node::Eu, Node::Backup, anchor]));
        }
    };
    FaultKind::Link(ends, random_drop_mode(rng))
}

fn random_outage(rng: &mut Rng) -> FaultKind {
    match rng.below(6) {
        0 | 1 => FaultKind::Killed,
        2 | 3 => FaultKind::Frozen,
        4 => FaultKind::CutOff(DropMode::Both),
        _ => FaultKind::CutOff(rng.pick(&[DropMode::Forward, DropMode::Reverse])),
    }
}

fn overlaps(first: &Fault, second: &Fault) -> bool {
    first.from < second.until && second.from < first.until
}

/// Returns false if the fault would blind a second vantage or duplicate an active fault.
fn is_compatible(fault: &Fault, scheduled: &[Fault]) -> bool {
    let mut blinded = fault.kind.blinded_vantages();
    for second in scheduled.iter().filter(|second| overlaps(fault, second)) {
        if second.kind == fault.kind {
            return false;
        }
        blinded.extend(second.kind.blinded_vantages());
    }
    blinded.sort_unstable();
    blinded.dedup();
    blinded.len() <= 1
}

/// Generates a random episode. A sustained outage lasts longer than `budget`, the time within which it must be
/// detected.
pub fn random_episode(rng: &mut Rng, budget: Duration) -> Episode {
    let mut faults = Vec::new();
    let mut length = rng.millis(12_000, 20_000);
    if rng.below(4) > 0 {
        let from = rng.millis(500, 7_000);
        // One outage in six ends before the daemon should act.
        let duration = match rng.below(6) {
            0 => rng.millis(300, budget.as_millis() as u64 / 2),
            _ => budget + rng.millis(3_000, 10_000),
        };
        faults.push(Fault { kind: random_outage(rng), from, until: from + duration });
        length = from + duration + rng.millis(0, 4_000);
    }
    let partition_count = 1 + rng.below(4) as usize;
    // Limit the attempts, and omit the faults that do not fit by then.
    for _ in 0..40 {
        if faults.iter().filter(|fault| !fault.kind.is_outage()).count() >= partition_count {
            break;
        }
        let from = rng.millis(0, length.as_millis() as u64 - 1_000);
        let until = (from + rng.millis(1_000, 15_000)).min(length);
        let fault = Fault { kind: random_partition(rng), from, until };
        if is_compatible(&fault, &faults) {
            faults.push(fault);
        }
    }
    Episode { faults }
}

/// Generates every kind of fault at least once, in little more than a minute. The seed chooses directions, endpoints
/// and loss rates.
pub fn coverage_episodes(rng: &mut Rng, budget: Duration) -> Vec<Episode> {
    let drop_modes = |rng: &mut Rng| {
        [rng.pick(&[DropMode::Forward, DropMode::Reverse]), DropMode::Both, DropMode::Loss(30 + rng.below(21) as u8)]
    };
    let site = rng.pick(&[Site::B, Site::C]);
    let (vantage, witness, isolated) = (rng.pick(&VANTAGES), rng.pick(&[Node::East, Node::Eu]), rng.pick(&VANTAGES));
    let client = rng.below(u64::from(CLIENTS)) as u8;
    let concurrent_links = |first: LinkEnds, second: LinkEnds, rng: &mut Rng| {
        let mut faults = Vec::new();
        for (number, (mode, second_mode)) in drop_modes(rng).into_iter().zip(drop_modes(rng)).enumerate() {
            let from = Duration::from_millis(3_500) * number as u32;
            let until = from + Duration::from_millis(3_500);
            faults.push(Fault { kind: FaultKind::Link(first, mode), from, until });
            faults.push(Fault { kind: FaultKind::Link(second, second_mode), from, until });
        }
        Episode { faults }
    };
    let outage_duration = budget + Duration::from_secs(3);
    let with_outage = |kind, concurrent: &[FaultKind]| {
        let start = Duration::from_millis(500);
        let outage = Fault { kind, from: start, until: start + outage_duration };
        let others =
            concurrent.iter().map(|kind| Fault { kind: *kind, from: Duration::ZERO, until: start + outage_duration });
        Episode { faults: std::iter::once(outage).chain(others).collect() }
    };
    let mut episodes = vec![
        concurrent_links(LinkEnds::Sites(Site::A, site), LinkEnds::Client(client), rng),
        concurrent_links(LinkEnds::Target(vantage), LinkEnds::Anchors(rng.pick(&VANTAGES)), rng),
    ];
    let [vote_one_way, vote_both, vote_loss] =
        drop_modes(rng).map(|mode| FaultKind::Link(LinkEnds::Vote(witness), mode));
    let isolated = Fault { kind: FaultKind::Isolated(isolated), from: Duration::ZERO, until: Duration::from_secs(4) };
    episodes.push(Episode { faults: vec![isolated] });
    episodes.push(with_outage(FaultKind::Killed, &[vote_one_way]));
    episodes.push(with_outage(FaultKind::Frozen, &[vote_both]));
    episodes.push(with_outage(FaultKind::CutOff(DropMode::Both), &[]));
    episodes.push(with_outage(FaultKind::CutOff(rng.pick(&[DropMode::Forward, DropMode::Reverse])), &[]));
    // No outage here: packet loss on the only remaining witness makes the detection time unpredictable.
    let loss = Fault { kind: vote_loss, from: Duration::ZERO, until: Duration::from_secs(4) };
    episodes.push(Episode { faults: vec![loss] });
    episodes
}
