//! Crash recovery: the daemon may stop after any record and still reaches the same result.

use std::time::Duration;

use crate::harness::{Harness, Reply, applied_steps};
use failoverd_kernel::Engine;
use failoverd_kernel::journal::state::ledger::Ledger;
use failoverd_kernel::journal::state::run::StepState;
use failoverd_kernel::model::*;

use crate::settings::*;

fn step_results(harness: &Harness) -> Vec<String> {
    let run = harness.latest_run();
    run.plan
        .steps
        .iter()
        .zip(&run.steps)
        .map(|(step, ledger)| match &ledger.state {
            StepState::Ended(StepEnd::Done { .. }) => format!("{} done", step.name),
            other => format!("{} {other:?}", step.name),
        })
        .collect()
}

/// Restarts from each prefix of the journal of an undisturbed failover. A change whose intent is in the prefix may or
/// may not have happened.
#[test]
fn restart_at_any_record_reaches_same_result() {
    let undisturbed = Harness::in_outage(settings(), 40);
    assert_eq!(undisturbed.result(), Some(RunResult::Done));
    let records = undisturbed.durable.len();
    assert!(records > 20, "{records}");
    for happened in [true, false] {
        for record_count in 0..=records {
            let mut harness = Harness::in_outage(settings(), 40);
            harness.durable.truncate(record_count);
            harness.applied_steps = applied_steps(&harness.durable, happened);
            let promoted_before = harness.applied_steps.contains(&"promote".into());
            harness.calls.clear();
            harness.restart(record_count);
            harness.run_for(60);
            let opened = harness.durable[..record_count]
                .iter()
                .any(|record| matches!(record.entry, JournalEntry::IncidentOpened { .. }));
            if !opened {
                // The lag from before the outage was not journaled, so the daemon holds and reports that reason.
                assert!(harness.runs().is_empty(), "record {record_count}");
                assert_eq!(harness.decision(), "hold:lag_unknown", "record {record_count}");
                continue;
            }
            assert_eq!(harness.runs().len(), 1, "record {record_count}, happened {happened}");
            assert_eq!(
                harness.result(),
                Some(RunResult::Done),
                "record {record_count}, happened {happened}: {:?}",
                step_results(&harness)
            );
            assert_eq!(step_results(&harness), step_results(&undisturbed), "record {record_count}");
            let promotions = harness.changes().matches("promote").count();
            assert!(promotions <= usize::from(!promoted_before), "record {record_count}: promoted twice");
        }
    }
}

/// Replication state recorded when the incident opened stays valid for one minute.
#[test]
fn recorded_replication_state_expires() {
    for (downtime_secs, decision) in [(40, "act"), (70, "hold:lag_unknown")] {
        let mut harness = Harness::in_outage(settings(), 40);
        let opened =
            harness.durable.iter().position(|record| matches!(record.entry, JournalEntry::IncidentOpened { .. }));
        harness.durable.truncate(opened.unwrap() + 1);
        harness.now.mono = harness.now.mono + Duration::from_secs(downtime_secs - 40);
        harness.now.wall = harness.now.wall + Duration::from_secs(downtime_secs - 40);
        harness.restart(opened.unwrap() + 1);
        harness.run_for(30);
        assert_eq!(
            if harness.runs().is_empty() { harness.decision() } else { "act".to_owned() },
            decision,
            "after {downtime_secs} s"
        );
    }
}

/// Starts an incident with a synchronous primary, an RPO of zero, and a standby that lags by 30 s.
fn zero_rpo_incident() -> Harness {
    let mut harness = Harness::settled(settings_with(|s| s.scenarios[0].rpo = Some(HumanDuration::ZERO)));
    harness.set_observation("db", synchronous_primary());
    harness.set_observation("standby", lagging(Duration::from_secs(30)));
    harness.run_for(5);
    // The database stays up for now.
    harness.fail_probes(&["api", "cache"]);
    harness.run_for(4);
    assert_eq!(harness.decision(), "hold:confirming");
    harness
}

fn replication_updates(harness: &Harness) -> usize {
    harness.count_entries(|entry| matches!(entry, JournalEntry::ReplicationSeen { .. }))
}

#[test]
fn primary_up_at_incident_open_may_have_lost_writes() {
    // Records of a version that did not store `down_since` do not prove that the primary was down.
    for is_old_record in [false, true] {
        let mut harness = zero_rpo_incident();
        assert_eq!(replication_updates(&harness), 0);
        for record in &mut harness.durable {
            let JournalEntry::IncidentOpened { replication, .. } = &mut record.entry else { continue };
            assert!(!replication[0].synchronous && replication[0].down_since.is_none());
            replication[0].synchronous = is_old_record;
        }
        harness.start_outage();
        harness.restart(harness.durable.len());
        harness.run_for(40);
        assert_eq!(
            (harness.decision().as_str(), harness.runs().len()),
            ("hold:lag_above_rpo", 0),
            "an old record: {is_old_record}"
        );
    }
}

#[test]
fn synchronous_primary_seen_failing_loses_nothing() {
    let mut harness = zero_rpo_incident();
    harness.start_outage();
    harness.run_for(4);
    assert_eq!((replication_updates(&harness), harness.runs().len()), (1, 0));
    harness.restart(harness.durable.len());
    harness.run_for(40);
    assert_eq!(harness.result(), Some(RunResult::Done), "{}", harness.decision());
    assert_eq!(harness.latest_run().predicted_loss, Some(HumanDuration::ZERO));
}

#[test]
fn recovered_primary_may_accept_writes_again() {
    let mut harness = zero_rpo_incident();
    harness.start_outage();
    harness.run_for(4);
    harness.set_observation("db", synchronous_primary());
    harness.run_for(3);
    assert_eq!((replication_updates(&harness), harness.runs().len()), (2, 0));
    harness.set_observation("db", failing_probe());
    harness.restart(harness.durable.len());
    harness.run_for(40);
    assert_eq!((harness.decision().as_str(), harness.runs().len()), ("hold:lag_above_rpo", 0));
}

#[test]
fn unknown_primary_is_not_treated_as_recovered() {
    let mut harness = zero_rpo_incident();
    harness.start_outage();
    harness.run_for(4);
    assert_eq!(replication_updates(&harness), 1);
    harness.set_observation("db", unknown_probe());
    harness.run_for(8);
    assert_eq!((replication_updates(&harness), harness.runs().len()), (1, 0));
}

/// If the replication pair names no primary, the primary is whichever probes the condition requires to be down. Its
/// other probes do not count.
#[test]
fn replication_state_is_restored_for_unnamed_primary() {
    let mut harness = Harness::in_outage(
        settings_with(|s| {
            s.scenarios[0].replication[0].primary = None;
            let when = s.scenarios[0].when.clone();
            s.scenarios[0].when = Condition::All(vec![when, probe_is("standby", Health::Up)]);
        }),
        5,
    );
    harness.restart(harness.durable.len());
    harness.run_for(30);
    assert_eq!(harness.result(), Some(RunResult::Done), "{}", harness.decision());
}

#[test]
fn a_primary_that_flaps_does_not_fill_the_journal() {
    let mut harness = zero_rpo_incident();
    harness.command(failoverd_kernel::Command::Pause).unwrap();
    for _ in 0..40 {
        harness.set_observation("db", failing_probe());
        harness.run_for(4);
        harness.set_observation("db", synchronous_primary());
        harness.run_for(3);
    }
    assert_eq!(replication_updates(&harness), 20);
    let incident = &harness.engine.ledger().incidents[&harness.incident()];
    assert!(incident.replication.is_empty(), "from then on nothing is known: {:?}", incident.replication);
}

/// After the clock is set back, a record dated in the future may be of any age.
#[test]
fn future_dated_replication_state_is_ignored() {
    for (set_back, decision) in [(0, "act"), (3600, "hold:lag_unknown")] {
        let mut harness = Harness::in_outage(settings(), 5);
        harness.clock_offset_ms -= set_back * 1000;
        harness.now.wall = harness.now.wall.minus(Duration::from_secs(set_back as u64));
        harness.restart(harness.durable.len());
        harness.run_for(30);
        let acted = if harness.runs().is_empty() { harness.decision() } else { "act".to_owned() };
        assert_eq!(acted, decision, "set back by {set_back} s");
    }
}

#[test]
fn the_ledger_replays_to_the_same_bytes() {
    let harness = Harness::in_outage(settings(), 40);
    let replayed = Ledger::from_records(&harness.durable).unwrap();
    let bytes = serde_json::to_string(harness.engine.ledger()).unwrap();
    assert_eq!(serde_json::to_string(&replayed).unwrap(), bytes);
    let parsed: Ledger = serde_json::from_str(&bytes).unwrap();
    assert_eq!(serde_json::to_string(&parsed).unwrap(), bytes);
    for record in &harness.durable {
        let text = serde_json::to_string(record).unwrap();
        assert_eq!(serde_json::from_str::<JournalRecord>(&text).unwrap(), *record);
    }
}

#[test]
fn journal_with_gap_or_reordering_is_rejected() {
    let harness = Harness::in_outage(settings(), 40);
    let open_engine = |records: &[JournalRecord]| Engine::from_records(settings(), records, harness.now).map(|_| ());
    assert!(open_engine(&harness.durable).is_ok());
    for index in 1..harness.durable.len() - 1 {
        let mut with_gap = harness.durable.clone();
        with_gap.remove(index);
        assert!(open_engine(&with_gap).is_err(), "without record {index}");
        let mut reordered = harness.durable.clone();
        reordered.swap(index, index + 1);
        assert!(open_engine(&reordered).is_err(), "records {index} and {} the other way round", index + 1);
    }
}

#[test]
fn pause_and_mode_survive_restart() {
    let mut harness = Harness::settled(settings());
    harness.command(failoverd_kernel::Command::Pause).unwrap();
    harness.command(failoverd_kernel::Command::Mode { mode: Some(Mode::Approve) }).unwrap();
    harness.restart(harness.durable.len());
    let status = harness.engine.status(harness.now);
    assert_eq!((status.paused_by.as_deref(), status.mode), (Some("ann"), Mode::Approve));
}

/// A crash-looping daemon must not page on every start, but a run that needs an operator does page.
#[test]
fn resumed_run_notifies_and_stopped_run_pages() {
    for (reply, importance) in [(Reply::Hang, Importance::Info), (Reply::Return(refused(false)), Importance::Page)] {
        let mut harness = Harness::settled(settings());
        harness.script_replies("promote", Phase::Apply, [reply]);
        harness.start_outage();
        harness.run_for(15);
        harness.notices.clear();
        harness.restart(harness.durable.len());
        let notices: Vec<_> =
            harness.notices.iter().filter(|notice| notice.subject.contains("after a restart")).collect();
        assert_eq!(notices.len(), 1, "{:?}", harness.notices);
        assert_eq!(notices[0].importance, importance, "{}", notices[0].subject);
    }
}

#[test]
fn run_of_removed_scenario_aborts_after_restart() {
    let mut harness = Harness::settled(settings());
    harness.serves_probe_now = false;
    harness.start_outage();
    while harness.runs().is_empty() {
        harness.advance();
    }
    harness.reload(settings_with(|s| s.scenarios.clear()));
    harness.restart(harness.durable.len());
    harness.run_for(5);
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Aborted), ""));
}
