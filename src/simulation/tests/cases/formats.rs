//! The journal's format changes what the records say, and nothing that the daemon does.

use super::*;
use crate::cli::advice::read_command;
use crate::simulation::daemons;
use crate::simulation::history::History;
use crate::simulation::player::{DEFAULT_START, Player};
use crate::simulation::random::Search;
use crate::simulation::script::{Action, DaemonEvent};
use crate::simulation::tests::sample_step;
use kernel::journal::state::ledger::Ledger;

const SEEDS: u64 = 48;
const MAX_LENGTH: Duration = Duration::from_secs(240);
/// Within the faults of most histories.
const UPGRADE: Duration = Duration::from_secs(30);

/// Returns each start, change and end of a run, and each notice, with its time.
fn deeds(history: &History<'_>) -> Vec<(WallTime, String)> {
    let records = history.player.daemons.records().iter().filter_map(|record| {
        let deed = match &record.entry {
            JournalEntry::RunStarted { run, purpose, plan, .. } => format!("{run} {purpose:?} {}", plan.name),
            JournalEntry::StepIntent { run, step, epoch, .. } => format!("{run} applies {step} in {epoch}"),
            JournalEntry::CompensationIntent { run, step, .. } => format!("{run} undoes {step}"),
            JournalEntry::RunEnded { run, result } => format!("{run} {result}"),
            _ => return None,
        };
        Some((record.at, deed))
    });
    let notices = history.referee.iter().flat_map(|referee| &referee.pager.notices);
    records.chain(notices.map(|notice| (notice.at, format!("{:?} {:?}", notice.kind, notice.importance)))).collect()
}

fn is_invented_stop(record: &JournalRecord) -> bool {
    matches!(
        &record.entry,
        JournalEntry::StepParked { reason, guard: Some(stop), .. }
            if stop.reason == StopReason::TargetDown && reason == "the move is given up"
    )
}

#[test]
fn random_faults_have_the_same_consequences_before_during_and_after_an_upgrade() {
    use JournalFormat::{SkippedEpochs, Typed};
    let mut has_both_formats = false;
    for seed in 0..SEEDS / sample_step() {
        let (regions, services) = (if seed % 4 == 1 { 3 } else { 2 }, if seed % 4 == 2 { 2 } else { 1 });
        let model = Setup { regions, services, shares_database: true, ..Setup::default() }.model();
        let (mut script, drawn) = Search::new(model, read_command).unwrap().draw(seed).unwrap();
        // A simulated rename edits the names in the journal, and misses those inside the sentences of earlier formats.
        script.events.retain(|event| !matches!(event.action, Action::Daemon(DaemonEvent::Renames(_))));
        let [old, upgraded, new] =
            [(SkippedEpochs, SkippedEpochs), (SkippedEpochs, Typed), (Typed, Typed)].map(|(first, later)| {
                let player = Player::new(
                    model,
                    model.settings.clone(),
                    &script.events,
                    DEFAULT_START,
                    daemons::Setup::Cluster(first),
                );
                let mut history = History::judged(player, read_command);
                history.run_until(UPGRADE);
                history.player.daemons.upgrade(later);
                history.run_until(drawn.player.elapsed().min(MAX_LENGTH));
                history
            });
        assert_eq!(deeds(&old), deeds(&new), "seed {seed}");
        assert_eq!(deeds(&old), deeds(&upgraded), "seed {seed}");
        assert!(!new.player.daemons.records().iter().any(is_invented_stop), "seed {seed}");

        let stored: Vec<JournalRecord> =
            serde_json::from_str(&serde_json::to_string(upgraded.player.daemons.records()).unwrap()).unwrap();
        let ledger = Ledger::from_records(&stored).unwrap();
        assert!(ledger == *upgraded.player.engine().ledger(), "seed {seed}: the journal replays to another state");
        let snapshot: Ledger = serde_json::from_slice(&serde_json::to_vec(&ledger).unwrap()).unwrap();
        assert!(snapshot == ledger, "seed {seed}: the snapshot holds another state");

        let is_typed: Vec<bool> = stored.iter().map(|record| record.format() == Typed).collect();
        assert!(is_typed.is_sorted(), "seed {seed}: an earlier format follows a typed record");
        has_both_formats |= is_typed.first() != is_typed.last();
    }
    assert!(has_both_formats);
}

#[test]
fn move_that_is_given_up_gets_an_invented_stop_only_for_older_members() {
    let [old, new] = [JournalFormat::SkippedEpochs, JournalFormat::Typed].map(|format| {
        let mut case = Case::new(Setup { is_cluster: true, format, ..Setup::default() });
        case.command(switchover(SHOP, B)).expect("started");
        case.expect(10, |case| !case.is_writable(SHOP, A));
        case.given("router refuses changes");
        case.expect(60, |case| {
            case.records().iter().any(|record| matches!(record.entry, JournalEntry::StepParked { .. }))
        });
        assert!(case.is_writable(SHOP, B), "{}", case.trace());
        case.repair_calls();
        case.given("abort may be refused");
        case.expect_protected(A);
        case
    });
    assert_eq!([&old, &new].map(|case| case.records().iter().any(is_invented_stop)), [true, false], "{}", old.trace());
    assert_eq!(deeds(&old.history), deeds(&new.history));
}
