//! Computes the start times of probes. Pure: time is passed in and nothing waits here.
//!
//! Each probe starts at `base + phase + k × interval`. Attempts never move the next start, so intervals do not drift.
//! The phase is a hash of the name, so a thousand probes with the same interval are spread out, and keep their offsets
//! across restarts.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::spec::{Pace, ProbeSpec};
use model::ProbeName;

/// Normal-pace starts within one slice share a wake-up, which costs more than the start itself. Fast-pace starts are
/// urgent and are not delayed.
pub(super) const SLICE: Duration = Duration::from_millis(10);

/// Starts per second from which phases are aligned to a coarser grid.
const GRID_THRESHOLD: f64 = 200.0;
/// The number of probes that get the whole fast pace. More of them share as many starts, down to their normal pace:
/// attempts at a silent region hold their sockets, and would use up the ports and stall this thread.
const MAX_FAST_PROBES: u32 = 2_500;
/// Maximum number of starts per grid point, since they may all hit one server.
const MAX_STARTS_PER_POINT: f64 = 320.0;

/// Lower bound of every interval, to prevent a busy loop.
const MIN_INTERVAL: Duration = Duration::from_millis(10);

/// Upper bound of every interval. Less than daily is not monitoring, and clock arithmetic must not overflow.
const MAX_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// The phase of all probes that share their reads, so that one call answers many.
const SHARED_PHASE: Duration = Duration::from_millis(500);

/// One probe on the schedule.
pub(super) struct Slot {
    /// The probe and its timing.
    pub spec: ProbeSpec,
    /// The number of running attempts.
    pub in_flight: usize,
    /// The time of the last recheck that was honoured.
    pub last_recheck: Option<Instant>,
    /// The point of its schedule that was last taken.
    pub last_due: Option<Instant>,
    due: Instant,
    last_start: Option<Instant>,
    pace: Pace,
}

impl Slot {
    /// Returns true if the probe's next result is not urgently needed.
    pub(super) fn is_normal_pace(&self) -> bool {
        self.pace == Pace::Normal
    }

    /// Returns the time between two starts while so many probes have the fast pace.
    fn step_among(&self, fast_probes: u32) -> Duration {
        let [normal, fast] =
            [self.spec.interval, self.spec.fast_interval].map(|step| step.clamp(MIN_INTERVAL, MAX_INTERVAL));
        match self.pace {
            Pace::Normal => normal,
            Pace::Fast => (fast * fast_probes / MAX_FAST_PROBES).min(normal).max(fast),
        }
    }

    /// Records that an attempt starts now.
    pub(super) fn record_start(&mut self, now: Instant) {
        self.last_start = Some(now);
        self.in_flight += 1;
    }
}

/// The index of a probe in the schedule, valid until the probes are replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SlotId(usize);

/// The next start times of all probes.
pub(super) struct Schedule {
    base: Instant,
    slots: Vec<Slot>,
    ids: HashMap<ProbeName, SlotId>,
    /// Under high load, phases are rounded up to a multiple of this.
    grid: Option<Duration>,
    normal: Heap,
    fast: Heap,
    /// The number of probes with the fast pace.
    fast_probes: u32,
}

/// Keyed by nanoseconds since `base`, which compare faster than instants. Entries that do not match their slot's `due`
/// are stale and are skipped.
type Heap = BinaryHeap<Reverse<(u64, SlotId)>>;

fn nanos_since(base: Instant, instant: Instant) -> u64 {
    u64::try_from(instant.saturating_duration_since(base).as_nanos()).unwrap_or(u64::MAX)
}

impl Schedule {
    /// Creates an empty schedule whose phases are relative to `base`.
    pub(super) fn new(base: Instant) -> Self {
        Self {
            base,
            slots: Vec::new(),
            ids: HashMap::new(),
            grid: None,
            normal: BinaryHeap::new(),
            fast: BinaryHeap::new(),
            fast_probes: 0,
        }
    }

    /// Returns the number of probes.
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Returns the slot of the probe with this name.
    pub(super) fn slot_id(&self, name: &ProbeName) -> Option<SlotId> {
        self.ids.get(name).copied()
    }

    pub(super) fn get_mut(&mut self, id: SlotId) -> Option<&mut Slot> {
        self.slots.get_mut(id.0)
    }

    /// Replaces all probes. A probe with unchanged timing keeps its next start and its pace.
    pub(super) fn replace(&mut self, probes: Vec<ProbeSpec>, now: Instant) {
        let mut old: HashMap<ProbeName, Slot> =
            self.slots.drain(..).map(|slot| (slot.spec.name.clone(), slot)).collect();
        self.ids.clear();
        self.normal.clear();
        self.fast.clear();
        self.fast_probes = 0;
        self.grid = choose_grid(&probes);
        self.slots.reserve_exact(probes.len());
        self.ids.reserve(probes.len());
        for spec in probes {
            let unchanged = old
                .remove(&spec.name)
                .filter(|slot| slot.spec.interval == spec.interval && slot.spec.fast_interval == spec.fast_interval);
            let slot = match unchanged {
                Some(slot) => {
                    // Attempts of the previous instance do not count against a rebuilt probe.
                    let in_flight = if Arc::ptr_eq(&slot.spec.probe, &spec.probe) { slot.in_flight } else { 0 };
                    Slot { spec, in_flight, ..slot }
                }
                None => Slot {
                    due: self.next_regular_start(&spec, now),
                    spec,
                    in_flight: 0,
                    last_recheck: None,
                    last_due: None,
                    last_start: None,
                    pace: Pace::Normal,
                },
            };
            let id = SlotId(self.slots.len());
            self.enqueue(slot.pace, slot.due, id);
            self.fast_probes += u32::from(slot.pace == Pace::Fast);
            self.ids.insert(slot.spec.name.clone(), id);
            self.slots.push(slot);
        }
    }

    /// Changes the pace and reschedules the next start.
    pub(super) fn set_pace(&mut self, name: &ProbeName, pace: Pace, now: Instant) {
        let Some(id) = self.slot_id(name).filter(|id| self.slots[id.0].pace != pace) else { return };
        self.slots[id.0].pace = pace;
        let slot = &self.slots[id.0];
        let due = match pace {
            Pace::Normal => {
                self.fast_probes -= 1;
                self.next_regular_start(&slot.spec, now)
            }
            Pace::Fast => {
                self.fast_probes += 1;
                let soonest = slot.last_start.map_or(now, |last| (last + slot.step_among(self.fast_probes)).max(now));
                // Switching to the fast pace never postpones a start.
                soonest.min(slot.due)
            }
        };
        self.slots[id.0].due = due;
        self.enqueue(pace, due, id);
    }

    /// Returns the time of the next wake-up: the end of the slice for a normal start, the exact time for a fast one.
    pub(super) fn next_wake(&mut self) -> Option<Instant> {
        self.drop_stale();
        let normal =
            self.normal.peek().map(|Reverse((due, _))| self.base + round_up(Duration::from_nanos(*due), SLICE));
        let fast = self.fast.peek().map(|Reverse((due, _))| self.base + Duration::from_nanos(*due));
        normal.into_iter().chain(fast).min()
    }

    /// Returns the next probe that is due and schedules its following start. Starts missed during a stall are skipped.
    pub(super) fn pop_due(&mut self, now: Instant) -> Option<SlotId> {
        self.drop_stale();
        let now_nanos = nanos_since(self.base, now);
        let is_due = |heap: &Heap| heap.peek().is_some_and(|Reverse((due, _))| *due <= now_nanos);
        let heap = if is_due(&self.fast) { &mut self.fast } else { &mut self.normal };
        if !is_due(heap) {
            return None;
        }
        let Reverse((_, id)) = heap.pop()?;
        let slot = self.slots.get_mut(id.0)?;
        let step = slot.step_among(self.fast_probes);
        slot.due = next_after(slot.due, step, now);
        slot.last_due = slot.due.checked_sub(step);
        let (pace, due) = (slot.pace, slot.due);
        self.enqueue(pace, due, id);
        Some(id)
    }

    fn enqueue(&mut self, pace: Pace, due: Instant, id: SlotId) {
        let heap = match pace {
            Pace::Normal => &mut self.normal,
            Pace::Fast => &mut self.fast,
        };
        heap.push(Reverse((nanos_since(self.base, due), id)));
    }

    fn drop_stale(&mut self) {
        for (pace, heap) in [(Pace::Normal, &mut self.normal), (Pace::Fast, &mut self.fast)] {
            while let Some(Reverse((due, id))) = heap.peek() {
                if self
                    .slots
                    .get(id.0)
                    .is_some_and(|slot| nanos_since(self.base, slot.due) == *due && slot.pace == pace)
                {
                    break;
                }
                heap.pop();
            }
        }
    }

    fn next_regular_start(&self, spec: &ProbeSpec, now: Instant) -> Instant {
        let interval = spec.interval.clamp(MIN_INTERVAL, MAX_INTERVAL);
        let phase = if spec.probe.shares_reads() { SHARED_PHASE.min(interval) } else { phase(&spec.name, interval) };
        let grid = self.grid.filter(|grid| *grid * 10 <= interval);
        let first = self.base + grid.map_or(phase, |grid| round_up(phase, grid).min(interval));
        if first > now { first } else { next_after(first, interval, now) }
    }
}

/// Chooses a grid that groups starts under high load, since consecutive attempts benefit from warm CPU caches. Only
/// phases move, so no interval gets longer.
fn choose_grid(probes: &[ProbeSpec]) -> Option<Duration> {
    let starts_per_second: f64 =
        probes.iter().map(|spec| spec.interval.clamp(MIN_INTERVAL, MAX_INTERVAL).as_secs_f64().recip()).sum();
    let fits = |grid: &Duration| {
        starts_per_second >= GRID_THRESHOLD && starts_per_second * grid.as_secs_f64() <= MAX_STARTS_PER_POINT
    };
    [100, 50, 20].map(Duration::from_millis).into_iter().find(fits)
}

fn round_up(time: Duration, unit: Duration) -> Duration {
    let nanos = time.as_nanos().div_ceil(unit.as_nanos()).saturating_mul(unit.as_nanos());
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

/// Returns the first point `from + k × step` (k ≥ 1) after `now`.
fn next_after(from: Instant, step: Duration, now: Instant) -> Instant {
    let next = from + step;
    if next > now {
        return next;
    }
    let missed = now.saturating_duration_since(from).as_nanos() / step.as_nanos().max(1);
    let offset = step.as_nanos().saturating_mul(missed + 1);
    from + Duration::from_nanos(u64::try_from(offset).unwrap_or(u64::MAX))
}

/// Returns a probe's offset within its interval, from the mixed FNV-1a hash of its name. The standard library's hash
/// may change between releases.
fn phase(name: &ProbeName, interval: Duration) -> Duration {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for byte in name.as_str().bytes() {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    }
    // The MurmurHash3 finalizer spreads names that differ only in the last character.
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    hash ^= hash >> 33;
    let nanos = (u128::from(hash) * interval.as_nanos()) >> 64;
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sdk::traits::Prober;
    use model::ProbeObservation;

    struct PendingProbe;

    impl Prober for PendingProbe {
        async fn attempt(&self) -> ProbeObservation {
            std::future::pending().await
        }
    }

    fn spec(name: &str, interval: u64, fast: u64) -> ProbeSpec {
        ProbeSpec {
            name: name.into(),
            index: 0,
            interval: Duration::from_millis(interval),
            fast_interval: Duration::from_millis(fast),
            timeout: Duration::from_secs(1),
            probe: Arc::new(PendingProbe),
        }
    }

    fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    #[test]
    fn late_starts_do_not_shift_the_schedule() {
        let base = Instant::now();
        let mut schedule = Schedule::new(base);
        schedule.replace(vec![spec("a", 1000, 200)], base);
        let first = base + phase(&"a".into(), ms(1000));
        assert_eq!(schedule.pop_due(first + ms(300)), Some(SlotId(0)));
        assert_eq!(schedule.pop_due(first + ms(999)), None);
        assert_eq!(schedule.pop_due(first + ms(1000)), Some(SlotId(0)));
        // Four starts are missed. One is made, and then the regular schedule resumes.
        assert_eq!(schedule.pop_due(first + ms(5500)), Some(SlotId(0)));
        assert_eq!(schedule.pop_due(first + ms(5999)), None);
        assert_eq!(schedule.pop_due(first + ms(6000)), Some(SlotId(0)));
    }

    #[test]
    fn fast_pace_starts_from_last_attempt_and_returns_to_schedule() {
        let base = Instant::now();
        let mut schedule = Schedule::new(base);
        schedule.replace(vec![spec("a", 1000, 200)], base);
        let first = base + phase(&"a".into(), ms(1000));
        assert!(schedule.pop_due(first).is_some());
        schedule.slots[0].record_start(first);
        schedule.set_pace(&"a".into(), Pace::Fast, first + ms(3));
        assert_eq!(schedule.pop_due(first + ms(199)), None);
        assert!(schedule.pop_due(first + ms(200)).is_some());
        assert!(schedule.pop_due(first + ms(400)).is_some());
        schedule.set_pace(&"a".into(), Pace::Normal, first + ms(410));
        assert_eq!(schedule.pop_due(first + ms(999)), None);
        assert!(schedule.pop_due(first + ms(1000)).is_some());
    }

    #[test]
    fn thousands_of_failing_probes_share_the_fast_pace() {
        for (probes, starts_a_second) in [(2_000, 4_000), (5_000, 5_000), (20_000, 10_000)] {
            let base = Instant::now();
            let mut schedule = Schedule::new(base);
            let specs = || (0..probes).map(|index| spec(&format!("p{index}"), 2000, 500));
            schedule.replace(specs().collect(), base);
            for pace in [Pace::Fast, Pace::Normal, Pace::Fast] {
                specs().for_each(|spec| schedule.set_pace(&spec.name, pace, base));
            }
            let mut starts = 0;
            for at in (0..4000).step_by(100) {
                if at == 2000 {
                    schedule.replace(specs().collect(), base + ms(at));
                }
                starts += std::iter::from_fn(|| schedule.pop_due(base + ms(at))).count();
            }
            assert_eq!(starts, 4 * starts_a_second, "{probes} probes");
        }
    }

    #[test]
    fn reload_keeps_next_start_of_unchanged_probes() {
        let base = Instant::now();
        let mut schedule = Schedule::new(base);
        schedule.replace(vec![spec("a", 1000, 200), spec("b", 1000, 200)], base);
        let due = schedule.slots[0].due;
        schedule.replace(vec![spec("a", 1000, 200), spec("c", 500, 200)], base + ms(1));
        assert_eq!(schedule.slots[0].due, due);
        assert_eq!(schedule.len(), 2);
        let mut started = Vec::new();
        while let Some(id) = schedule.pop_due(base + ms(1000)) {
            started.push(schedule.slots[id.0].spec.name.clone());
        }
        started.sort();
        started.dedup();
        assert_eq!(started, ["a".into(), "c".into()]);
    }

    #[test]
    fn phases_spread_over_the_interval() {
        let mut tenths = [0_u32; 10];
        for index in 0..1000 {
            let phase = phase(&format!("probe-{index}").into(), ms(1000));
            tenths[usize::try_from(phase.as_millis() / 100).unwrap_or(9)] += 1;
        }
        assert!(tenths.iter().all(|count| (60..=140).contains(count)), "{tenths:?}");
    }

    #[test]
    fn wake_ups_fall_on_slices() {
        let base = Instant::now();
        let mut schedule = Schedule::new(base);
        assert_eq!(schedule.next_wake(), None);
        schedule.replace((0..190).map(|index| spec(&format!("p{index}"), 1000, 200)).collect(), base);
        let (mut now, mut wakes, mut starts) = (base, 0, 0);
        while let Some(wake) = schedule.next_wake().filter(|wake| *wake <= base + ms(1000)) {
            assert!(wake >= now && (wake - base).as_nanos().is_multiple_of(SLICE.as_nanos()));
            now = wake;
            wakes += 1;
            while schedule.pop_due(now).is_some() {
                starts += 1;
            }
        }
        assert!((185..=195).contains(&starts), "{starts}");
        assert!(wakes <= 101, "{wakes}");
    }

    #[test]
    fn high_load_groups_starts_without_stretching_intervals() {
        let base = Instant::now();
        let mut schedule = Schedule::new(base);
        schedule.replace((0..3000).map(|index| spec(&format!("p{index}"), 1000, 200)).collect(), base);
        let (mut last, mut wakes) = (vec![None; 3000], 0);
        while let Some(wake) = schedule.next_wake().filter(|wake| *wake <= base + ms(3000)) {
            wakes += 1;
            while let Some(id) = schedule.pop_due(wake) {
                assert!(
                    last[id.0].replace(wake).map_or(wake <= base + ms(1000), |previous| wake - previous == ms(1000))
                );
            }
        }
        assert!(wakes == 30 && last.iter().all(|last| *last > Some(base + ms(2000))), "{wakes}");
    }

    #[test]
    fn fast_start_is_not_rounded_to_slice() {
        let base = Instant::now();
        let mut schedule = Schedule::new(base);
        schedule.replace(vec![spec("a", 1000, 23), spec("b", 1000, 23)], base);
        schedule.slots[0].record_start(base + ms(1));
        schedule.set_pace(&"a".into(), Pace::Fast, base + ms(2));
        let due = schedule.slots[0].due;
        assert!(due <= base + ms(24), "{:?}", due - base);
        assert_eq!(
            schedule.next_wake().map(|wake| wake.min(due)),
            Some(due.min(base + phase(&"b".into(), ms(1000)) + SLICE))
        );
        assert_eq!(schedule.pop_due(due), Some(SlotId(0)));
    }
}
