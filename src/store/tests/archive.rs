//! Tests that archived records leave the database but remain readable.

use std::assert_matches;

use super::*;
use kernel::journal::state::ledger::Ledger;
use kernel::model::{AbortCause, JournalRecord};

const DAY_MILLIS: i64 = 86_400_000;

/// Returns records for `count` days: each day an incident opens and closes, and the first day also has a run.
fn daily_records(count: i64) -> Vec<JournalRecord> {
    let mut entries = vec![(0, JournalEntry::DaemonStarted { version: "1".into() })];
    for day in 1..=count {
        let incident: IncidentId = format!("INC-{:08}-001", day).as_str().into();
        let opened = JournalEntry::IncidentOpened {
            incident: incident.clone(),
            scenario: "outage".into(),
            severity: Severity("P1".into()),
            outage_start: WallTime(day * DAY_MILLIS),
            votes: vec![],
            replication: vec![],
            extent: None,
            objectives: None,
            declared: None,
            replaces: None,
        };
        entries.push((day, opened));
        if day == 1 {
            let JournalEntry::RunStarted { run, .. } = run_started(1) else { unreachable!("it is one") };
            let started = match run_started(1) {
                JournalEntry::RunStarted {
                    service,
                    scenario,
                    epoch,
                    purpose,
                    votes,
                    outage_start,
                    rto,
                    predicted_loss,
                    predicted_writes,
                    replication,
                    plan_hash,
                    plan,
                    run_kind,
                    ..
                } => JournalEntry::RunStarted {
                    run: run.clone(),
                    incident: Some(incident.clone()),
                    service,
                    scenario,
                    epoch,
                    purpose,
                    votes,
                    outage_start,
                    rto,
                    predicted_loss,
                    predicted_writes,
                    replication,
                    plan_hash,
                    plan,
                    run_kind,
                },
                other => other,
            };
            let aborting = JournalEntry::RunAborting {
                run: run.clone(),
                cause: AbortCause::Operator { by: "ann".into() },
                compensate: true,
            };
            entries.extend([
                (day, started),
                (day, aborting),
                (day, JournalEntry::RunEnded { run, result: RunResult::Aborted }),
            ]);
        }
        entries.push((day, JournalEntry::IncidentClosed { incident, why: "it is up".into() }));
    }
    (1..).zip(entries).map(|(seq, (day, entry))| JournalRecord::new(seq, WallTime(day * DAY_MILLIS), entry)).collect()
}

impl TempStore {
    fn archive_dir(&self) -> PathBuf {
        archive_path(&self.path)
    }

    /// Archives the records before day `until`.
    fn archive(&self, until: i64) -> Option<u64> {
        let archiver = SqliteState::open(&self.path).unwrap().archiver();
        let sealed = archiver.seal(WallTime(until * DAY_MILLIS), &self.archive_dir()).unwrap()?;
        archiver.register(&sealed).unwrap();
        archiver.delete_archived_rows().unwrap();
        Some(sealed.last_seq())
    }

    fn row_count(&self) -> i64 {
        let sql = "SELECT count(*) FROM journal";
        Connection::open(&self.path).unwrap().query_row(sql, [], |row| row.get(0)).unwrap()
    }

    /// Replays the store as the daemon does at startup.
    fn replay_at_startup(&self) -> Result<Replayed, JournalError> {
        let locked = LockedStore::new(&self.path)?;
        let mut replay = Replay::start(locked.archived_ledger()?).unwrap();
        locked.verify(|record| replay.enqueue(record))?;
        Ok(replay.finish())
    }
}

#[test]
fn archived_records_remain_readable() {
    let (fixture, history) = (TempStore::new(), daily_records(400));
    fixture.open().0.append(&history).unwrap();
    let (checksums, head) = (read_checksums(&fixture.path).unwrap(), audit(&fixture.path).unwrap());

    assert_eq!(fixture.archive(0), None, "nothing is so old");
    assert_eq!((fixture.archive(300), fixture.archive(301)), (Some(602), Some(604)));
    assert_eq!(fixture.row_count(), 804 - 604, "the archived rows are gone");
    assert!(fs::read_dir(fixture.archive_dir()).unwrap().count() > 6, "several files");

    assert_eq!(read_journal(&fixture.path).unwrap(), history);
    assert_eq!((read_checksums(&fixture.path).unwrap(), audit(&fixture.path).unwrap()), (checksums, head));
    let ledger = Ledger::from_records(&history).unwrap();
    assert!(read_ledger(&fixture.path).unwrap() == ledger && fixture.replay_at_startup().unwrap().ledger == ledger);
    for (from, to) in [(1, 5), (95, 105), (590, 610), (605, 605), (700, 804)] {
        let part = read_span(&fixture.path, from..=to, |_| true).unwrap();
        let expected = &history[usize::try_from(from).unwrap() - 1..usize::try_from(to).unwrap()];
        assert!(part.iter().map(|(record, _)| record).eq(expected), "{from} to {to}");
    }
    // The journal continues and remembers its epochs.
    let (mut journal, _outbox, authority) = fixture.open();
    journal.append(&records(805, [JournalEntry::Paused { by: "ann".into(), after_standalone: false }])).unwrap();
    assert_eq!(authority.highest_epoch(), Epoch(1));
    assert_matches!(journal.append(&records(806, [run_started(1)])), Err(JournalError::Write { .. }), "granted before");
}

#[test]
fn newest_record_is_never_archived() {
    let fixture = TempStore::new();
    fixture.open().0.append(&daily_records(10)).unwrap();
    assert_eq!((fixture.archive(1_000), fixture.row_count()), (Some(23), 1));
    assert_eq!(fixture.archive(1_000), None);
    fixture
        .open()
        .0
        .append(&records(25, [JournalEntry::Paused { by: "ann".into(), after_standalone: false }]))
        .unwrap();
    assert_eq!(read_journal(&fixture.path).unwrap().len(), 25);
}

#[test]
fn damaged_archive_is_reported_but_does_not_block_startup() {
    let fixture = TempStore::new();
    fixture.open().0.append(&daily_records(10)).unwrap();
    fixture.archive(9);
    let file = fs::read_dir(fixture.archive_dir()).unwrap().next().unwrap().unwrap().path();
    let original = fs::read(&file).unwrap();
    let foreign = {
        let foreign_records = daily_records(11);
        foreign_archive(&foreign_records)
    };
    fs::write(&file, foreign).unwrap();
    assert_matches!(audit(&fixture.path), Err(JournalError::Corrupt { .. }), "a file of another journal");
    fs::write(&file, &original[..original.len() / 2]).unwrap();
    assert_matches!(audit(&fixture.path), Err(JournalError::Corrupt { .. }), "half of it");
    fs::remove_file(&file).unwrap();
    let message = read_journal(&fixture.path).unwrap_err().to_string();
    assert!(message.contains("records 1 to 20 were moved to") && message.contains("copy that file to"), "{message}");
    assert_eq!(fixture.replay_at_startup().unwrap().ledger.seq, 24);

    // The snapshot used at startup is verified too.
    fs::write(&file, original).unwrap();
    audit(&fixture.path).unwrap();
    fixture.execute_sql("UPDATE base SET ledger = x'00'");
    assert!(fixture.replay_at_startup().unwrap_err().to_string().contains("it was changed"));
}

/// Returns an archive file of a different journal, built from these records.
fn foreign_archive(records: &[JournalRecord]) -> Vec<u8> {
    let fixture = TempStore::new();
    let shifted: Vec<JournalRecord> = records
        .iter()
        .map(|record| JournalRecord::new(record.seq, WallTime(record.at.0 + 1), record.entry.clone()))
        .collect();
    fixture.open().0.append(&shifted).unwrap();
    fixture.archive(9);
    fs::read(fs::read_dir(fixture.archive_dir()).unwrap().next().unwrap().unwrap().path()).unwrap()
}

#[test]
fn interrupted_archiving_is_harmless() {
    let fixture = TempStore::new();
    fixture.open().0.append(&daily_records(10)).unwrap();
    let archiver = SqliteState::open(&fixture.path).unwrap().archiver();
    // Write files that are never registered.
    archiver.seal(WallTime(5 * DAY_MILLIS), &fixture.archive_dir()).unwrap();
    let sealed = archiver.seal(WallTime(5 * DAY_MILLIS), &fixture.archive_dir()).unwrap().unwrap();
    archiver.register(&sealed).unwrap();
    drop(archiver);
    assert_eq!(fixture.row_count(), 24, "the rows are still there");
    assert!(fixture.replay_at_startup().unwrap().ledger == Ledger::from_records(&daily_records(10)).unwrap());
    assert_eq!(read_journal(&fixture.path).unwrap(), daily_records(10));
    SqliteState::open(&fixture.path).unwrap().archiver().delete_archived_rows().unwrap();
    assert_eq!(fixture.row_count(), 24 - 12);
}

/// Every later release must read format 3 snapshots, so the fixture file never changes.
#[test]
#[allow(deprecated, reason = "the snapshot stands for records of an earlier format")]
fn format_3_snapshot_stays_readable() {
    let records: Vec<kernel::model::Record> = daily_records(10).into_iter().map(Into::into).collect();
    let json = include_str!("ledger-3.json");
    let (stored, replayed) = (serde_json::from_str::<Ledger>(json).unwrap(), Ledger::replay(&records).unwrap());
    assert_ne!(stored, replayed, "the timelines were worded differently");
    assert_eq!(crate::store::read::without_wording(stored), crate::store::read::without_wording(replayed));
}
