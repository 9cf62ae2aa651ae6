//! The journal's format changes what the records say, and nothing that the daemon does.

use std::collections::BTreeSet;

use failoverd_kernel::Command;
use failoverd_kernel::journal::state::ledger::Ledger;
use failoverd_kernel::model::{JournalEntry, JournalFormat, JournalRecord, StopReason, WallTime};

use super::cases::{A, B, SHOP};
use super::setup::Setup;
use super::simulation::Simulation;
use super::surprises::History;
use super::switchover;
use crate::{env_number, parallel, seed_count};

/// Within the faults of most histories.
const UPGRADE_MS: u64 = 60_000;

/// Returns each start, change and end of a run, and each notice, with its time.
fn deeds(sim: &Simulation) -> Vec<(WallTime, String)> {
    let records = sim.records.iter().filter_map(|record| {
        let deed = match &record.entry {
            JournalEntry::RunStarted { run, purpose, plan, .. } => format!("{run} {purpose:?} {}", plan.name),
            JournalEntry::StepIntent { run, step, epoch, .. } => format!("{run} applies {step} in {epoch}"),
            JournalEntry::CompensationIntent { run, step, .. } => format!("{run} undoes {step}"),
            JournalEntry::RunEnded { run, result } => format!("{run} {result}"),
            _ => return None,
        };
        Some((record.at, deed))
    });
    let notices = sim.notices.iter().map(|notice| (notice.at, format!("{:?} {:?}", notice.kind, notice.importance)));
    records.chain(notices).collect()
}

fn is_invented_stop(record: &JournalRecord) -> bool {
    matches!(
        &record.entry,
        JournalEntry::StepParked { reason, guard: Some(stop), .. }
            if stop.reason == StopReason::TargetDown && reason == "the move is given up"
    )
}

#[test]
fn same_faults_have_the_same_consequences_before_during_and_after_an_upgrade() {
    let seeds = env_number("SIM_SEEDS").unwrap_or(seed_count()).div_ceil(50);
    let has_both_formats = parallel(seeds, |seed| {
        let [old, upgraded, new] = [u64::MAX, UPGRADE_MS, 0].map(|at| History::play_upgraded_at(seed, at).sim);
        assert_eq!(deeds(&old), deeds(&new), "seed {seed}");
        assert_eq!(deeds(&old), deeds(&upgraded), "seed {seed}");
        assert!(!new.records.iter().any(is_invented_stop), "seed {seed}");

        let stored: Vec<JournalRecord> =
            serde_json::from_slice(&serde_json::to_vec(&upgraded.records).unwrap()).unwrap();
        let ledger = Ledger::from_records(&stored).unwrap();
        assert!(ledger == *upgraded.ledger(), "seed {seed}: the journal replays to another state");
        let snapshot: Ledger = serde_json::from_slice(&serde_json::to_vec(&ledger).unwrap()).unwrap();
        assert!(snapshot == ledger, "seed {seed}: the snapshot holds another state");

        let is_typed: Vec<bool> = stored.iter().map(|record| record.format() == JournalFormat::Typed).collect();
        assert!(is_typed.is_sorted(), "seed {seed}: an earlier format follows a typed record");
        BTreeSet::from_iter(is_typed).len() == 2
    });
    assert!(has_both_formats.contains(&true));
}

#[test]
fn move_that_is_given_up_gets_an_invented_stop_only_for_older_members() {
    let [old, new] = [u64::MAX, 0].map(|upgraded_at_ms| {
        let mut sim = Simulation::new(Setup { upgraded_at_ms, ..Setup::default() });
        sim.command(switchover(SHOP, B)).expect("started");
        sim.expect(10, |sim| !sim.world.is_writable(SHOP, A));
        sim.world.refused = Some("route");
        sim.expect(60, |sim| sim.records.iter().any(|record| matches!(record.entry, JournalEntry::StepParked { .. })));
        assert!(sim.world.is_writable(SHOP, B), "{}", sim.trace());
        sim.world.refused = None;
        sim.command(Command::Abort { run: None, all: false }).expect("given up");
        sim.expect_protected(A);
        sim
    });
    assert_eq!([&old, &new].map(|sim| sim.records.iter().any(is_invented_stop)), [true, false], "{}", old.trace());
    assert_eq!(deeds(&old), deeds(&new));
}
