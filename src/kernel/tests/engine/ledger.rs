//! Record validation in the ledger: an illegal record is rejected and changes nothing.

use std::time::Duration;

use failoverd_kernel::journal::state::ledger::Ledger;
use failoverd_kernel::model::*;

use crate::harness::{Harness, Reply};
use crate::settings::*;

/// A ledger to apply test records to.
struct LedgerFixture {
    ledger: Ledger,
    at: WallTime,
    run: RunId,
}

impl LedgerFixture {
    fn from_harness(harness: &Harness) -> Self {
        Self { ledger: harness.engine.ledger().clone(), at: harness.now.wall, run: harness.latest_run().id.clone() }
    }

    /// Returns a run before its point of no return: `fence` and `scale` are done, and `promote` is being observed.
    fn before_promotion() -> Self {
        let mut harness = Harness::settled(settings());
        harness.script_replies("promote", Phase::Observe, [Reply::Hang]);
        harness.start_outage();
        harness.run_for(15);
        assert_eq!(harness.changes(), "fence scale");
        Self::from_harness(&harness)
    }

    fn apply(&mut self, entry: JournalEntry) -> Result<(), String> {
        let record = JournalRecord::new(self.ledger.seq + 1, self.at, entry);
        self.ledger.apply_record(&record).map_err(|illegal| illegal.reason)
    }

    fn assert_accepts(&mut self, entry: JournalEntry) {
        self.apply(entry.clone()).unwrap_or_else(|reason| panic!("{entry:?}: {reason}"));
    }

    /// Asserts that the entry is rejected without changing the ledger, and returns the reason.
    #[track_caller]
    fn assert_rejects(&mut self, entry: JournalEntry) -> String {
        let before = self.ledger.clone();
        let reason = self.apply(entry.clone()).expect_err(&format!("{entry:?}"));
        assert_eq!(self.ledger, before);
        reason
    }

    fn run_aborting(&self) -> JournalEntry {
        JournalEntry::RunAborting {
            run: self.run.clone(),
            cause: AbortCause::Operator { by: "ann".into() },
            compensate: true,
        }
    }

    fn compensation_intent(&self, step: &str, epoch: u64) -> JournalEntry {
        JournalEntry::CompensationIntent { run: self.run.clone(), step: step.into(), epoch: Epoch(epoch) }
    }

    fn step_stopped(&self, step: &str) -> JournalEntry {
        JournalEntry::StepParked {
            run: self.run.clone(),
            step: step.into(),
            reason: "".into(),
            guard: None,
            recheck: None,
            newer_epoch: None,
        }
    }

    fn run_ended(&self, result: RunResult) -> JournalEntry {
        JournalEntry::RunEnded { run: self.run.clone(), result }
    }

    fn step_ended(&self, step: &str, took: Duration) -> JournalEntry {
        let end = StepEnd::Done { evidence: String::new(), already: false, outputs: Outputs::new() };
        JournalEntry::StepEnded { run: self.run.clone(), step: step.into(), end, took }
    }
}

#[test]
fn run_result_must_match_run_state() {
    let mut fixture = LedgerFixture::before_promotion();
    assert!(fixture.assert_rejects(fixture.run_ended(RunResult::Done)).contains("cannot end as"));
    assert!(fixture.assert_rejects(fixture.run_ended(RunResult::Aborted)).contains("cannot end as"));
    fixture.assert_accepts(fixture.run_aborting());
    assert!(fixture.assert_rejects(fixture.run_ended(RunResult::Done)).contains("cannot end as"));
    fixture.assert_accepts(fixture.run_ended(RunResult::Aborted));
}

#[test]
fn drill_cannot_end_before_verdict() {
    let mut harness = Harness::settled(with_drill(|_| {}));
    harness.script_replies("promote", Phase::Observe, [Reply::Hang]);
    let drill = failoverd_kernel::Command::Drill { plan: "regional".into(), target: None };
    harness.command(drill).unwrap();
    harness.run_for(5);
    let mut fixture = LedgerFixture::from_harness(&harness);
    assert!(harness.latest_run().is_drill());
    for result in [RunResult::Done, RunResult::Aborted] {
        assert!(fixture.assert_rejects(fixture.run_ended(result)).contains("cannot end as"));
    }
}

#[test]
fn compensation_requires_abort() {
    let mut fixture = LedgerFixture::before_promotion();
    fixture.assert_rejects(fixture.compensation_intent("fence", 1));
    fixture.assert_accepts(fixture.run_aborting());
    fixture.assert_rejects(fixture.compensation_intent("fence", 2));
    fixture.assert_rejects(fixture.compensation_intent("promote", 1));
    fixture.assert_accepts(fixture.compensation_intent("fence", 1));
    let outcome = Applied::Refused { reason: "locked".into(), again: false };
    fixture.assert_accepts(JournalEntry::CompensationEnded { run: fixture.run.clone(), step: "fence".into(), outcome });
    fixture.assert_rejects(fixture.step_stopped("fence"));
    fixture.assert_rejects(fixture.step_stopped("promote"));
}

#[test]
fn outcome_must_match_intended_attempt() {
    let mut fixture = LedgerFixture::before_promotion();
    let (run, step, before) = (fixture.run.clone(), StepName::from("promote"), serde_json::Value::Null);
    let intent = JournalEntry::StepIntent {
        run: run.clone(),
        step: step.clone(),
        attempt: 1,
        epoch: Epoch(1),
        promotes: None,
        before,
    };
    fixture.assert_accepts(intent);
    let applied = |attempt| {
        let outcome = Applied::Unknown { reason: "".into() };
        JournalEntry::StepApplied { run: run.clone(), step: step.clone(), attempt, outcome }
    };
    fixture.assert_rejects(applied(2));
    fixture.assert_accepts(applied(1));
}

#[test]
fn ended_run_rejects_step_records() {
    let mut fixture = LedgerFixture::from_harness(&Harness::in_outage(settings(), 40));
    let reason = fixture.assert_rejects(fixture.step_ended("route", Duration::ZERO));
    assert!(reason.contains("has ended"), "{reason}");
}

/// Only the latest measurement counts for each pair of old and new primary.
#[test]
fn new_loss_measurement_replaces_that_of_same_pair() {
    let mut fixture = LedgerFixture::from_harness(&Harness::in_outage(settings(), 40));
    let mut measure = |old: &str, bytes| {
        let writes = Writes { bytes: Some(bytes), ..Writes::default() };
        let divergence = Divergence { old: old.into(), new: "standby".into(), writes, time: None, seen: WallTime(0) };
        fixture.assert_accepts(JournalEntry::LossMeasured {
            run: fixture.run.clone(),
            divergence,
            underpredicted: false,
        });
        let measured = &fixture.ledger.runs[&fixture.run].measured;
        measured.iter().map(|loss| (loss.old.to_string(), loss.writes.bytes.unwrap())).collect::<Vec<_>>()
    };
    measure("db", 1);
    assert_eq!(measure("cache", 2), [("db".into(), 1), ("cache".into(), 2)]);
    assert_eq!(measure("db", 3), [("cache".into(), 2), ("db".into(), 3)]);
}

#[test]
fn new_leader_gets_next_epoch_only_with_active_run() {
    let mut fixture = LedgerFixture::before_promotion();
    let leader_changed = |term, epoch: Option<u64>| JournalEntry::LeaderChanged {
        member: "there".into(),
        term: Term(term),
        epoch: epoch.map(Epoch),
        more: 0,
    };
    for invalid_epoch in [None, Some(1), Some(3)] {
        assert!(fixture.assert_rejects(leader_changed(1, invalid_epoch)).contains("is active under epoch"));
    }
    fixture.assert_accepts(leader_changed(1, Some(2)));
    assert_eq!(fixture.ledger.runs[&fixture.run].epoch, Epoch(2));
    assert!(fixture.assert_rejects(leader_changed(1, Some(3))).contains("does not follow term"));
    let mut fixture = LedgerFixture::from_harness(&Harness::in_outage(settings(), 40));
    assert!(fixture.assert_rejects(leader_changed(1, Some(2))).contains("no run is active"));
}

/// The ledger retains 100 durations for each step and drops the oldest.
#[test]
fn latest_hundred_step_durations_are_retained() {
    let plan = small_plan("regional", "fence", EffectKind::Fence);
    let harness = Harness::in_outage(settings_with(|s| s.plans = vec![plan.clone()]), 40);
    assert_eq!(harness.result(), Some(RunResult::Done));
    let start = harness.durable.iter().find(|record| matches!(record.entry, JournalEntry::RunStarted { .. })).unwrap();
    let mut fixture = LedgerFixture::from_harness(&harness);
    for number in 2..=102 {
        let mut entry = start.entry.clone();
        let JournalEntry::RunStarted { run, epoch, incident, .. } = &mut entry else { unreachable!() };
        (*run, *epoch, *incident) = (RunId::new(format!("RUN-{number}")), Epoch(number), None);
        fixture.run = run.clone();
        fixture.assert_accepts(entry);
        fixture.assert_accepts(fixture.step_ended("fence", Duration::from_secs(number)));
        fixture.assert_accepts(fixture.run_ended(RunResult::Done));
        let times = &fixture.ledger.step_times.values().next().unwrap();
        assert_eq!(times.len() as u64, number.min(100));
    }
    let times = fixture.ledger.step_times.values().next().unwrap();
    assert_eq!(times[0], Duration::from_secs(3));
    let kind = plan.steps[0].work.kind();
    let measured = fixture.ledger.measured_p95(&plan.name, &"fence".into(), &kind);
    assert_eq!(measured, Some(Duration::from_secs(97)), "the 95th of 3 to 102");
}

#[test]
fn skipped_epochs_stay_foreign_in_a_snapshot() {
    let mut fixture = LedgerFixture::before_promotion();
    fixture.assert_accepts(JournalEntry::EpochsSkipped { through: Epoch(4) });
    fixture.assert_accepts(JournalEntry::EpochsSkipped { through: Epoch(3) });
    fixture.assert_accepts(JournalEntry::LeaderChanged {
        member: "b".into(),
        term: Term(1),
        epoch: Some(Epoch(5)),
        more: 0,
    });
    let ledger: Ledger = serde_json::from_str(&serde_json::to_string(&fixture.ledger).unwrap()).unwrap();
    assert_eq!((0..9).filter(|epoch| ledger.has_granted(Epoch(*epoch))).collect::<Vec<_>>(), [0, 1, 5]);
}
