//! When each probe starts. Pure: time comes in as arguments, nothing waits here.
//!
//! Every probe has its own lattice of starts, `base + phase + k × interval`: nothing that an
//! attempt does moves the next start, so that intervals never drift. The phase is a hash of the
//! name: a thousand probes of the same interval do not start together, and start at the same
//! places after every restart.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::runner::{Pace, ProbeSpec};
use kernel::model::ProbeName;

/// Usual starts within the same slice of so long are made together: one wake-up for all of them, which
/// costs more than what it begins. Fast ones are on time: somebody waits for them.
pub(super) const SLICE: Duration = Duration::from_millis(10);

/// From so many starts a second on, they are gathered on a coarser grid,
const CROWDED: f64 = 1_000.0;
/// with so many on each of its points at most: they may all go to one server.
const TOGETHER: f64 = 320.0;

/// No interval is shorter, whatever is configured: a busy loop helps nobody.
const SHORTEST: Duration = Duration::from_millis(10);

/// Nor is one longer: what is looked at less than once a day is not watched, and the arithmetic
/// of the clock has an end.
const LONGEST: Duration = Duration::from_secs(24 * 60 * 60);

/// One probe on the schedule.
pub(super) struct Slot {
    /// What is run.
    pub spec: ProbeSpec,
    /// So many attempts are running.
    pub in_flight: usize,
    /// The last nudge that was followed.
    pub nudged: Option<Instant>,
    due: Instant,
    last_start: Option<Instant>,
    pace: Pace,
}

impl Slot {
    /// Does nobody wait for its next answer?
    pub(super) fn is_calm(&self) -> bool {
        self.pace == Pace::Normal
    }

    /// Notes that an attempt starts now.
    pub(super) fn started(&mut self, now: Instant) {
        self.last_start = Some(now);
        self.in_flight += 1;
    }
}

/// Where a probe stands in the schedule, until all are replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place(usize);

/// All of them.
pub(super) struct Schedule {
    base: Instant,
    slots: Vec<Slot>,
    places: HashMap<ProbeName, Place>,
    /// Phases are multiples of it, where there is a crowd.
    grid: Option<Duration>,
    normal: Heap,
    fast: Heap,
}

/// By nanoseconds since `base`, which compare faster than instants. Entries that do not match their slot's `due` are stale,
/// and skipped when they come up.
type Heap = BinaryHeap<Reverse<(u64, Place)>>;

fn nanos(base: Instant, at: Instant) -> u64 {
    u64::try_from(at.saturating_duration_since(base).as_nanos()).unwrap_or(u64::MAX)
}

impl Schedule {
    /// An empty one, whose lattices begin at `base`.
    pub(super) fn new(base: Instant) -> Self {
        Self {
            base,
            slots: Vec::new(),
            places: HashMap::new(),
            grid: None,
            normal: BinaryHeap::new(),
            fast: BinaryHeap::new(),
        }
    }

    /// The number of probes.
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Where the probe of this name is.
    pub(super) fn place(&self, name: &ProbeName) -> Option<Place> {
        self.places.get(name).copied()
    }

    /// A probe.
    pub(super) fn get_mut(&mut self, place: Place) -> Option<&mut Slot> {
        self.slots.get_mut(place.0)
    }

    /// Puts these probes in the place of all. One whose timing stays the same keeps its next start
    /// and its pace.
    pub(super) fn replace(&mut self, probes: Vec<ProbeSpec>, now: Instant) {
        let mut old: HashMap<ProbeName, Slot> =
            self.slots.drain(..).map(|slot| (slot.spec.name.clone(), slot)).collect();
        self.places.clear();
        self.normal.clear();
        self.fast.clear();
        self.grid = grid(&probes);
        for spec in probes {
            let kept = old
                .remove(&spec.name)
                .filter(|slot| slot.spec.interval == spec.interval && slot.spec.fast_interval == spec.fast_interval);
            let slot = match kept {
                Some(slot) => {
                    // Attempts of a probe that was built anew are no longer this one's.
                    let in_flight = if Arc::ptr_eq(&slot.spec.probe, &spec.probe) { slot.in_flight } else { 0 };
                    Slot { spec, in_flight, ..slot }
                }
                None => Slot {
                    due: self.on_lattice(&spec, now),
                    spec,
                    in_flight: 0,
                    nudged: None,
                    last_start: None,
                    pace: Pace::Normal,
                },
            };
            let place = Place(self.slots.len());
            self.enter(slot.pace, slot.due, place);
            self.places.insert(slot.spec.name.clone(), place);
            self.slots.push(slot);
        }
    }

    /// Changes the pace; the next start moves accordingly.
    pub(super) fn set_pace(&mut self, name: &ProbeName, pace: Pace, now: Instant) {
        let Some(place) = self.place(name) else { return };
        let Some(slot) = self.slots.get(place.0).filter(|slot| slot.pace != pace) else { return };
        let due = match pace {
            Pace::Normal => self.on_lattice(&slot.spec, now),
            Pace::Fast => {
                let fast = slot.spec.fast_interval.clamp(SHORTEST, LONGEST);
                let soonest = slot.last_start.map_or(now, |last| (last + fast).max(now));
                // Never later than it would have been.
                soonest.min(slot.due)
            }
        };
        if let Some(slot) = self.get_mut(place) {
            slot.pace = pace;
            slot.due = due;
            self.enter(pace, due, place);
        }
    }

    /// When to wake up for the next start: at the end of its slice, or at once where somebody waits.
    pub(super) fn next_wake(&mut self) -> Option<Instant> {
        self.drop_stale();
        let normal =
            self.normal.peek().map(|Reverse((due, _))| self.base + rounded_up(Duration::from_nanos(*due), SLICE));
        let fast = self.fast.peek().map(|Reverse((due, _))| self.base + Duration::from_nanos(*due));
        normal.into_iter().chain(fast).min()
    }

    /// The next probe that is due, with its following start already on the schedule. Starts that
    /// were missed (a stall) are not made up for.
    pub(super) fn pop_due(&mut self, now: Instant) -> Option<Place> {
        self.drop_stale();
        let until = nanos(self.base, now);
        let is_due = |heap: &Heap| heap.peek().is_some_and(|Reverse((due, _))| *due <= until);
        let heap = if is_due(&self.fast) { &mut self.fast } else { &mut self.normal };
        if !is_due(heap) {
            return None;
        }
        let Reverse((_, place)) = heap.pop()?;
        let slot = self.get_mut(place)?;
        let step = match slot.pace {
            Pace::Normal => slot.spec.interval,
            Pace::Fast => slot.spec.fast_interval,
        }
        .clamp(SHORTEST, LONGEST);
        slot.due = after(slot.due, step, now);
        let (pace, due) = (slot.pace, slot.due);
        self.enter(pace, due, place);
        Some(place)
    }

    fn enter(&mut self, pace: Pace, due: Instant, place: Place) {
        let heap = match pace {
            Pace::Normal => &mut self.normal,
            Pace::Fast => &mut self.fast,
        };
        heap.push(Reverse((nanos(self.base, due), place)));
    }

    fn drop_stale(&mut self) {
        for (pace, heap) in [(Pace::Normal, &mut self.normal), (Pace::Fast, &mut self.fast)] {
            while let Some(Reverse((due, place))) = heap.peek() {
                if self.slots.get(place.0).is_some_and(|slot| nanos(self.base, slot.due) == *due && slot.pace == pace) {
                    break;
                }
                heap.pop();
            }
        }
    }

    fn on_lattice(&self, spec: &ProbeSpec, now: Instant) -> Instant {
        let interval = spec.interval.clamp(SHORTEST, LONGEST);
        let phase = phase(&spec.name, interval);
        let grid = self.grid.filter(|grid| *grid * 10 <= interval);
        let first = self.base + grid.map_or(phase, |grid| rounded_up(phase, grid).min(interval));
        if first > now { first } else { after(first, interval, now) }
    }
}

/// Attempts that follow each other find the processor's caches warm. Only phases move, so no interval gets longer.
fn grid(probes: &[ProbeSpec]) -> Option<Duration> {
    let each_second: f64 = probes.iter().map(|spec| spec.interval.clamp(SHORTEST, LONGEST).as_secs_f64().recip()).sum();
    let fits = |grid: &Duration| each_second >= CROWDED && each_second * grid.as_secs_f64() <= TOGETHER;
    [100, 50, 20].map(Duration::from_millis).into_iter().find(fits)
}

fn rounded_up(time: Duration, unit: Duration) -> Duration {
    let nanos = time.as_nanos().div_ceil(unit.as_nanos()).saturating_mul(unit.as_nanos());
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

/// The first point `from + k × step` (k ≥ 1) that is after `now`.
fn after(from: Instant, step: Duration, now: Instant) -> Instant {
    let next = from + step;
    if next > now {
        return next;
    }
    let missed = now.saturating_duration_since(from).as_nanos() / step.as_nanos().max(1);
    let by = step.as_nanos().saturating_mul(missed + 1);
    from + Duration::from_nanos(u64::try_from(by).unwrap_or(u64::MAX))
}

/// Where in its interval a probe starts: FNV-1a of its name, mixed (the standard library's hash
/// may change between releases), as a fraction of the interval.
fn phase(name: &ProbeName, interval: Duration) -> Duration {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for byte in name.as_str().bytes() {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    }
    // The finalizer of MurmurHash3: names that differ in the last character only end up apart.
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    hash ^= hash >> 33;
    let nanos = (u128::from(hash) * interval.as_nanos()) >> 64;
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ports::Probe;
    use kernel::model::Observation;

    struct Never;

    impl Probe for Never {
        async fn attempt(&self) -> Observation {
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
            probe: Arc::new(Never),
        }
    }

    fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    #[test]
    fn starts_stay_on_the_lattice_however_late_we_are() {
        let base = Instant::now();
        let mut schedule = Schedule::new(base);
        schedule.replace(vec![spec("a", 1000, 200)], base);
        let first = base + phase(&"a".into(), ms(1000));
        assert_eq!(schedule.pop_due(first + ms(300)), Some(Place(0)));
        assert_eq!(schedule.pop_due(first + ms(999)), None);
        assert_eq!(schedule.pop_due(first + ms(1000)), Some(Place(0)));
        // Four are missed; one start is made, and then the lattice goes on.
        assert_eq!(schedule.pop_due(first + ms(5500)), Some(Place(0)));
        assert_eq!(schedule.pop_due(first + ms(5999)), None);
        assert_eq!(schedule.pop_due(first + ms(6000)), Some(Place(0)));
    }

    #[test]
    fn the_fast_pace_counts_from_the_last_start_and_ends_on_the_lattice() {
        let base = Instant::now();
        let mut schedule = Schedule::new(base);
        schedule.replace(vec![spec("a", 1000, 200)], base);
        let first = base + phase(&"a".into(), ms(1000));
        assert!(schedule.pop_due(first).is_some());
        schedule.slots[0].started(first);
        schedule.set_pace(&"a".into(), Pace::Fast, first + ms(3));
        assert_eq!(schedule.pop_due(first + ms(199)), None);
        assert!(schedule.pop_due(first + ms(200)).is_some());
        assert!(schedule.pop_due(first + ms(400)).is_some());
        schedule.set_pace(&"a".into(), Pace::Normal, first + ms(410));
        assert_eq!(schedule.pop_due(first + ms(999)), None);
        assert!(schedule.pop_due(first + ms(1000)).is_some());
    }

    #[test]
    fn a_reload_keeps_the_next_start_of_what_did_not_change() {
        let base = Instant::now();
        let mut schedule = Schedule::new(base);
        schedule.replace(vec![spec("a", 1000, 200), spec("b", 1000, 200)], base);
        let due = schedule.slots[0].due;
        schedule.replace(vec![spec("a", 1000, 200), spec("c", 500, 200)], base + ms(1));
        assert_eq!(schedule.slots[0].due, due);
        assert_eq!(schedule.len(), 2);
        let mut seen = Vec::new();
        while let Some(place) = schedule.pop_due(base + ms(1000)) {
            seen.push(schedule.slots[place.0].spec.name.clone());
        }
        seen.sort();
        seen.dedup();
        assert_eq!(seen, ["a".into(), "c".into()]);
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
        schedule.replace((0..900).map(|index| spec(&format!("p{index}"), 1000, 200)).collect(), base);
        let (mut now, mut wakes, mut starts) = (base, 0, 0);
        while let Some(wake) = schedule.next_wake().filter(|wake| *wake <= base + ms(1000)) {
            assert!(wake >= now && (wake - base).as_nanos().is_multiple_of(SLICE.as_nanos()));
            now = wake;
            wakes += 1;
            while schedule.pop_due(now).is_some() {
                starts += 1;
            }
        }
        assert!((895..=905).contains(&starts), "{starts}");
        assert!(wakes <= 101, "{wakes}");
    }

    #[test]
    fn a_crowd_starts_in_few_groups_and_no_interval_is_longer() {
        let base = Instant::now();
        let mut schedule = Schedule::new(base);
        schedule.replace((0..3000).map(|index| spec(&format!("p{index}"), 1000, 200)).collect(), base);
        let (mut last, mut wakes) = (vec![None; 3000], 0);
        while let Some(wake) = schedule.next_wake().filter(|wake| *wake <= base + ms(3000)) {
            wakes += 1;
            while let Some(place) = schedule.pop_due(wake) {
                assert!(
                    last[place.0].replace(wake).map_or(wake <= base + ms(1000), |before| wake - before == ms(1000))
                );
            }
        }
        assert!(wakes == 30 && last.iter().all(|last| *last > Some(base + ms(2000))), "{wakes}");
    }

    #[test]
    fn a_start_that_somebody_waits_for_is_no_slice_late() {
        let base = Instant::now();
        let mut schedule = Schedule::new(base);
        schedule.replace(vec![spec("a", 1000, 23), spec("b", 1000, 23)], base);
        schedule.slots[0].started(base + ms(1));
        schedule.set_pace(&"a".into(), Pace::Fast, base + ms(2));
        let due = schedule.slots[0].due;
        assert!(due <= base + ms(24), "{:?}", due - base);
        assert_eq!(
            schedule.next_wake().map(|wake| wake.min(due)),
            Some(due.min(base + phase(&"b".into(), ms(1000)) + SLICE))
        );
        assert_eq!(schedule.pop_due(due), Some(Place(0)));
    }
}
