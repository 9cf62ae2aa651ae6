//! Run-length encodes the daemon's own probe results, for `failoverd backtest --history`.

use std::collections::HashMap;
use std::time::Duration;

use crate::model::detection::histogram::Bucket;
use crate::model::{CauseKind, Health, ProbeName, ProbeObservation, SampleRun, WallTime};

/// Maximum length of a sample run, which bounds the error in an observation's time.
const MAX_RUN_LENGTH: Duration = Duration::from_secs(300);
/// A gap of more than this many intervals ends a sample run, so that it does not cover unobserved time.
const MAX_GAP_INTERVALS: u32 = 3;

/// The open sample run of each probe.
#[derive(Debug, Default)]
pub struct Recorder {
    /// Boxed, because up to half of a hash table is empty.
    open: HashMap<ProbeName, Box<SampleRun>>,
    last_number: u64,
}

impl Recorder {
    /// Records an attempt that started at `at` and lasted `took`. `interval` is the usual time between attempts.
    /// Returns the sample run that this ends, if any.
    #[doc(hidden)]
    pub fn record_attempt(
        &mut self,
        probe: &ProbeName,
        at: WallTime,
        interval: Duration,
        observation: &ProbeObservation,
        took: Duration,
    ) -> Option<SampleRun> {
        let (health, cause) = (observation.health(), observation.cause().map(|cause| cause.kind));
        let bucket = Bucket::from_duration(took);
        if let Some(open) = self.open.get_mut(probe)
            && (open.health, open.cause) == (health, cause)
            // An attempt that a faster one overtook still belongs to this run, unless the clock was set back.
            && at >= open.from
            && at.since(open.to) <= interval.saturating_mul(MAX_GAP_INTERVALS)
            && at.since(open.from) <= MAX_RUN_LENGTH
        {
            open.to = open.to.max(at);
            open.looks = open.looks.saturating_add(1);
            match open.took.binary_search_by_key(&bucket, |(existing, _)| *existing) {
                Ok(index) => open.took[index].1 = open.took[index].1.saturating_add(1),
                Err(index) => open.took.insert(index, (bucket, 1)),
            }
            return None;
        }
        let started = self.start_run(probe, at, health, cause, bucket);
        self.open.insert(probe.clone(), Box::new(started)).map(|ended| *ended)
    }

    fn start_run(
        &mut self,
        probe: &ProbeName,
        at: WallTime,
        health: Health,
        cause: Option<CauseKind>,
        bucket: Bucket,
    ) -> SampleRun {
        self.last_number += 1;
        let (number, probe) = (self.last_number, probe.clone());
        SampleRun { number, probe, from: at, to: at, health, cause, looks: 1, took: vec![(bucket, 1)] }
    }

    /// Returns the open sample runs.
    pub fn open_runs(&self) -> impl Iterator<Item = &SampleRun> {
        self.open.values().map(|run| &**run)
    }

    /// Ends and returns all open sample runs.
    pub fn finish(&mut self) -> Vec<SampleRun> {
        self.open.drain().map(|(_, run)| *run).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(2);

    fn up() -> ProbeObservation {
        ProbeObservation::up(Duration::from_millis(10))
    }

    fn down() -> ProbeObservation {
        ProbeObservation::down(CauseKind::Timeout, "")
    }

    /// Records observations at the given seconds. Returns each sample run's start, end, health and count.
    fn encode(observations: &[(i64, ProbeObservation)]) -> Vec<(i64, i64, Health, u32)> {
        let mut recorder = Recorder::default();
        let mut ended = Vec::new();
        for (second, observation) in observations {
            ended.extend(recorder.record_attempt(
                &"api".into(),
                WallTime(second * 1000),
                INTERVAL,
                observation,
                INTERVAL,
            ));
        }
        ended.extend(recorder.finish());
        ended.iter().map(|run| (run.from.0 / 1000, run.to.0 / 1000, run.health, run.looks)).collect()
    }

    #[test]
    fn equal_observations_form_one_run_with_exact_bounds() {
        let observations = [(0, up()), (2, up()), (4, up()), (6, down()), (8, down()), (10, up())];
        assert_eq!(encode(&observations), [(0, 4, Health::Up, 3), (6, 8, Health::Down, 2), (10, 10, Health::Up, 1)]);
        let degraded = ProbeObservation::degraded(Duration::from_millis(10), CauseKind::Slow, "");
        assert_eq!(encode(&[(0, up()), (2, degraded), (4, up())]).len(), 3, "another cause is another stretch");
    }

    #[test]
    fn gap_in_observations_splits_run() {
        assert_eq!(encode(&[(0, up()), (6, up())]).len(), 1);
        assert_eq!(encode(&[(0, up()), (7, up())]), [(0, 0, Health::Up, 1), (7, 7, Health::Up, 1)]);
        assert_eq!(encode(&[(100, up()), (90, up())]).len(), 2, "the clock was set back");
        assert_eq!(encode(&[(0, up()), (4, up()), (3, up())]), [(0, 4, Health::Up, 3)], "overtaken");
    }

    #[test]
    fn run_ends_after_five_minutes() {
        let observations: Vec<_> = (0..200).map(|attempt| (attempt * 2, up())).collect();
        assert_eq!(encode(&observations), [(0, 300, Health::Up, 151), (302, 398, Health::Up, 49)]);
    }

    #[test]
    fn latencies_are_bucketed() {
        let mut recorder = Recorder::default();
        for (second, took) in [(0, 100), (2, 10), (4, 100)] {
            let ended = recorder.record_attempt(
                &"api".into(),
                WallTime(second * 1000),
                INTERVAL,
                &up(),
                Duration::from_millis(took),
            );
            assert_eq!(ended, None);
        }
        let open = recorder.open_runs().next().expect("one");
        let bucket = |milliseconds| Bucket::from_duration(Duration::from_millis(milliseconds));
        assert_eq!(open.took, [(bucket(10), 1), (bucket(100), 2)]);
    }
}
