//! Tests of the store's guarantees, on real files.

use std::assert_matches;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use proptest::prelude::*;
use rusqlite::Connection;
use serde_json::{Value, json};

mod archive;
mod journal;
mod outbox;
mod samples;

use super::*;
use crate::store::journal::JournalStore;
use kernel::model::*;
use providers::sdk::traits::{Authority, Denied, JournalError, Outbox};
use samples::*;

struct TempStore {
    _directory: tempfile::TempDir,
    path: PathBuf,
}

impl TempStore {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state.db");
        Self { _directory: directory, path }
    }

    fn open(&self) -> (SqliteJournal, SqliteOutbox, SqliteAuthority) {
        SqliteState::open(&self.path).unwrap().split()
    }

    /// Creates a closed store with `count` records.
    fn with_records(count: usize) -> Self {
        let fixture = Self::new();
        fixture.open().0.append(&paused_records(1, count)).unwrap();
        fixture
    }

    fn execute_sql(&self, sql: &str) {
        Connection::open(&self.path).unwrap().execute_batch(sql).unwrap();
    }

    fn open_error(&self) -> String {
        match SqliteState::open(&self.path) {
            Ok(_) => panic!("it was opened"),
            Err(error) => error.to_string(),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn replay_returns_appended_records(
        text in any::<String>(), key in any::<String>(), number in any::<i64>(), batches in prop::collection::vec(1usize..9, 1..6),
    ) {
        let fixture = TempStore::new();
        let value = json!({ key: [number, null, true, {"deep": text.clone()}] });
        let expected = records(1, [samples(&text, &value, 1), samples(&text, &Value::Null, 2)].concat());
        expected.iter().for_each(|record| assert_kind_covered(&record.entry));
        let (mut journal, _outbox, authority) = fixture.open();
        let (mut remaining, mut sizes) = (expected.as_slice(), batches.iter().cycle());
        while !remaining.is_empty() {
            let (batch, unwritten) = remaining.split_at((*sizes.next().unwrap()).min(remaining.len()));
            journal.append(batch).unwrap();
            remaining = unwritten;
        }
        prop_assert_eq!(&journal.replay().unwrap(), &expected);
        prop_assert_eq!(authority.highest_epoch(), Epoch(2));
        prop_assert_eq!(&read_journal(&fixture.path).unwrap(), &expected);
        drop((journal, _outbox, authority));
        let (mut journal, _outbox, authority) = fixture.open();
        prop_assert_eq!(&journal.replay().unwrap(), &expected);
        prop_assert_eq!(authority.highest_epoch(), Epoch(2));
        prop_assert_eq!(audit(&fixture.path).unwrap().records, expected.len() as u64);
    }
}

#[test]
fn chain_is_verifiable_with_plain_sha256() {
    let fixture = TempStore::with_records(2);
    let rows: Vec<(i64, i64, String, String)> = {
        let connection = Connection::open(&fixture.path).unwrap();
        let mut statement = connection.prepare("SELECT seq, at, entry, checksum FROM journal").unwrap();
        let rows = statement.query_map([], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?, row.get(3)?))).unwrap();
        rows.map(Result::unwrap).collect()
    };
    let mut previous = "0".repeat(64);
    for (seq, at, entry, checksum) in rows {
        use sha2::Digest;
        let digest = sha2::Sha256::digest(format!("{previous}\n{seq}\n{at}\n{entry}"));
        previous = digest.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(previous, checksum);
    }
    assert_eq!(audit(&fixture.path).unwrap(), Audit { records: 2, head: previous });
}

#[test]
fn sequence_gap_is_rejected_and_stops_writes() {
    let fixture = TempStore::with_records(2);
    let (mut journal, _outbox, authority) = fixture.open();
    let error = journal.append(&paused_records(4, 1)).unwrap_err();
    assert_matches!(error, JournalError::Write { .. }, "{error}");
    assert!(error.to_string().contains("record 3 comes next"), "{error}");
    let error = journal.append(&paused_records(3, 1)).unwrap_err();
    assert!(error.to_string().contains("nothing is written any more"), "{error}");
    assert_matches!(authority.permit(Epoch(1)), Err(Denied::StoreInDoubt(_)));
    assert_eq!(journal.replay().unwrap().len(), 2);
}

#[test]
fn batch_is_atomic() {
    let fixture = TempStore::with_records(1);
    let mut batch = paused_records(2, 2);
    batch[1].seq = 9;
    fixture.open().0.append(&batch).unwrap_err();
    assert_eq!(read_journal(&fixture.path).unwrap(), paused_records(1, 1));
}

#[test]
fn corruption_is_reported_at_its_record() {
    for (sql, seq, expected_text) in [
        ("UPDATE journal SET entry = replace(entry, 'person 2', 'person 7') WHERE seq = 3", 3, "checksum"),
        ("UPDATE journal SET at = at + 1 WHERE seq = 2", 2, "checksum"),
        ("UPDATE journal SET checksum = (SELECT checksum FROM journal WHERE seq = 1) WHERE seq = 4", 4, "checksum"),
        ("DELETE FROM journal WHERE seq = 3", 3, "missing"),
        ("DELETE FROM journal WHERE seq = 1", 1, "missing"),
        ("UPDATE journal SET entry = CAST(x'ff' AS TEXT) WHERE seq = 5", 5, ""),
    ] {
        let fixture = TempStore::with_records(5);
        fixture.execute_sql(sql);
        for error in [SqliteState::open(&fixture.path).err().unwrap(), read_journal(&fixture.path).unwrap_err()] {
            assert_matches!(error, JournalError::Corrupt { seq: found, .. } if found == seq, "{sql}: {error}");
            assert!(error.to_string().contains(expected_text), "{sql}: {error}");
        }
    }
}

#[test]
fn unknown_record_kind_suggests_newer_version() {
    let fixture = TempStore::with_records(1);
    let entry = r#"{"kind":"teleported"}"#;
    let head = audit(&fixture.path).unwrap().head;
    let checksum: String = {
        use sha2::Digest;
        let digest = sha2::Sha256::digest(format!("{head}\n2\n5\n{entry}"));
        digest.iter().map(|byte| format!("{byte:02x}")).collect()
    };
    fixture.execute_sql(&format!("INSERT INTO journal VALUES (2, 5, '{entry}', '{checksum}')"));
    let error = fixture.open_error();
    assert!(error.contains("record 2") && error.contains("teleported") && error.contains("newer version"), "{error}");
}

#[test]
fn truncated_journal_continues_at_new_tail() {
    let fixture = TempStore::with_records(5);
    fixture.execute_sql("DELETE FROM journal WHERE seq > 3");
    let (mut journal, ..) = fixture.open();
    assert_eq!(journal.replay().unwrap(), paused_records(1, 3));
    journal.append(&paused_records(4, 1)).unwrap();
}

#[test]
fn concurrent_writer_is_detected() {
    for sql in [
        "DELETE FROM journal WHERE seq = 3",
        "UPDATE journal SET checksum = 'of another record' WHERE seq = 3",
        "UPDATE journal SET seq = 4 WHERE seq = 3",
    ] {
        let fixture = TempStore::with_records(3);
        let (mut journal, ..) = fixture.open();
        fixture.execute_sql(sql);
        let error = journal.append(&paused_records(4, 1)).unwrap_err();
        assert!(error.to_string().contains("another process"), "{sql}: {error}");
    }
}

#[test]
fn second_open_fails_and_names_lock_holder() {
    let fixture = TempStore::with_records(1);
    let state = SqliteState::open(&fixture.path).unwrap();
    let error = SqliteState::open(&fixture.path).err().unwrap();
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let text = error.to_string();
    assert_matches!(error, JournalError::Held { .. }, "{text}");
    for part in [format!("pid {}", std::process::id()), host, format!("failoverd {}", env!("CARGO_PKG_VERSION"))] {
        assert!(text.contains(&part), "{part:?} is not in {text:?}");
    }
    // The lock also applies through a symlink.
    let link = fixture.path.with_file_name("link.db");
    std::os::unix::fs::symlink(&fixture.path, &link).unwrap();
    assert_matches!(SqliteState::open(&link).map(drop), Err(JournalError::Held { .. }));
    // Reading does not need the lock.
    assert_eq!(read_journal(&fixture.path).unwrap().len(), 1);
    drop(state);
    assert_eq!(SqliteState::open(&fixture.path).unwrap().unclean_holder(), None);
}

#[test]
fn stale_lock_file_does_not_block_open() {
    let fixture = TempStore::with_records(1);
    fs::write(schema::with_suffix(&fixture.path, ".lock"), "pid 999999 on host elsewhere since long ago\u{1b}[31m\n")
        .unwrap();
    let state = SqliteState::open(&fixture.path).unwrap();
    assert_eq!(state.unclean_holder(), Some("pid 999999 on host elsewhere since long ago[31m"));
}

#[test]
fn files_have_mode_0600() {
    let fixture = TempStore::new();
    let (mut journal, ..) = fixture.open();
    journal.append(&paused_records(1, 1)).unwrap();
    for suffix in ["", "-wal", "-shm", ".lock"] {
        let mode = fs::metadata(schema::with_suffix(&fixture.path, suffix)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "state.db{suffix}");
    }
    drop(journal);
    let fixture = TempStore::with_records(1);
    fs::set_permissions(&fixture.path, fs::Permissions::from_mode(0o644)).unwrap();
    let _open = fixture.open();
    assert_eq!(fs::metadata(&fixture.path).unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn open_errors_name_the_remedy() {
    let fixture = TempStore::new();
    let open = |path: &Path| SqliteState::open(path).err().unwrap().to_string();
    assert!(open(&fixture.path.join("below/state.db")).contains("does not exist; create it"));
    assert!(open(fixture.path.parent().unwrap()).contains("name a file in it"));
    assert!(read_journal(&fixture.path).unwrap_err().to_string().contains("no such file"));

    fs::write(&fixture.path, "").unwrap();
    assert!(fixture.open_error().contains("is empty"), "{}", fixture.open_error());
    fs::write(&fixture.path, "not a database at all, but long enough to be looked at as one".repeat(20)).unwrap();
    assert!(fixture.open_error().contains("not a SQLite database"), "{}", fixture.open_error());
    fs::remove_file(&fixture.path).unwrap();
    fixture.execute_sql("CREATE TABLE theirs (x)");
    assert!(fixture.open_error().contains("not failoverd's"), "{}", fixture.open_error());
    fs::remove_file(&fixture.path).unwrap();
    fs::write(schema::with_suffix(&fixture.path, "-wal"), "left").unwrap();
    assert!(fixture.open_error().contains("the database is gone"), "{}", fixture.open_error());
}

#[test]
fn newer_schema_is_rejected() {
    let fixture = TempStore::with_records(1);
    fixture.execute_sql("UPDATE meta SET value = '99' WHERE key = 'schema'");
    assert!(fixture.open_error().contains("written by a newer failoverd (schema 99"), "{}", fixture.open_error());
    assert!(read_journal(&fixture.path).is_err());
}

#[test]
fn file_corruption_is_detected_on_open() {
    let fixture = TempStore::with_records(400);
    let mut bytes = fs::read(&fixture.path).unwrap();
    let middle = bytes.len() / 2 / 4096 * 4096;
    bytes[middle..middle + 64].fill(0xee);
    fs::write(&fixture.path, bytes).unwrap();
    let error = fixture.open_error();
    assert!(error.contains("damaged") && error.contains("restore it from a backup"), "{error}");
}

#[test]
fn full_disk_stops_all_writes() {
    let fixture = TempStore::new();
    let (mut journal, mut outbox, authority) = fixture.open();
    journal.append(&records(1, [run_started(1)])).unwrap();
    authority.permit(Epoch(1)).unwrap();
    outbox.put(&["sms".into()], &notice("before")).unwrap();
    let shared = std::sync::Arc::clone(&journal.shared);
    let limit = |pages: u32| {
        shared.read(|store| store.connection.pragma_update(None, "max_page_count", pages).map_err(|_| unreachable!()))
    };
    limit(12).unwrap();
    let large = records(2, [JournalEntry::Paused { by: "x".repeat(200_000), after_standalone: false }]);
    let error = journal.append(&large).unwrap_err();
    assert!(error.to_string().contains("no space is left"), "{error}");
    limit(100_000).unwrap();
    let error = journal.append(&paused_records(2, 1)).unwrap_err();
    assert_matches!(&error, JournalError::Write { reason, .. } if reason.contains("any more"), "{error}");
    assert_matches!(authority.permit(Epoch(1)), Err(Denied::StoreInDoubt(reason)) if reason.contains("no space"));
    assert!(outbox.put(&["sms".into()], &notice("after")).is_err());
    // Reads still work, because pending notices must still be delivered.
    assert_eq!(outbox.pending("sms", 9).unwrap().len(), 1);
    drop((journal, outbox, authority, shared));
    let (mut journal, _outbox, authority) = fixture.open();
    assert_eq!(journal.replay().unwrap().len(), 1);
    authority.permit(Epoch(1)).unwrap();
}

#[test]
fn epoch_is_granted_once_and_only_highest_is_permitted() {
    let fixture = TempStore::new();
    let (mut journal, _outbox, authority) = fixture.open();
    assert_matches!(authority.permit(Epoch(0)), Err(Denied::StoreInDoubt(_)));
    assert_matches!(authority.permit(Epoch(1)), Err(Denied::StoreInDoubt(_)));
    journal.append(&records(1, [run_started(1), run_started(3)])).unwrap();
    assert_eq!(authority.permit(Epoch(1)), Err(Denied::Overtaken { ours: Epoch(1), highest: Epoch(3) }));
    assert_eq!(authority.permit(Epoch(3)), Ok(()));
    assert_matches!(authority.permit(Epoch(4)), Err(Denied::StoreInDoubt(_)));
    let error = journal.append(&records(3, [run_started(3)])).unwrap_err();
    assert!(error.to_string().contains("granted before"), "{error}");
}

#[test]
fn replaced_file_revokes_permits() {
    for suffix in [".lock", "", "-wal"] {
        for replaced in [false, true] {
            let fixture = TempStore::new();
            let (mut journal, _outbox, authority) = fixture.open();
            journal.append(&records(1, [run_started(1)])).unwrap();
            authority.permit(Epoch(1)).unwrap();
            let file = schema::with_suffix(&fixture.path, suffix);
            let backup = schema::with_suffix(&file, ".kept");
            fs::rename(&file, &backup).unwrap();
            if replaced {
                fs::write(&file, fs::read(&backup).unwrap()).unwrap();
            }
            assert_matches!(authority.permit(Epoch(1)), Err(Denied::StoreInDoubt(_)), "state.db{suffix} {replaced}");
            // Restoring the file does not help, because writes made meanwhile are unknown.
            fs::rename(&backup, &file).unwrap();
            assert_matches!(authority.permit(Epoch(1)), Err(Denied::StoreInDoubt(_)));
            assert!(journal.append(&paused_records(2, 1)).is_err());
        }
    }
}

#[test]
fn wal_is_checkpointed_in_batches_and_bounded() {
    let fixture = TempStore::new();
    let (mut journal, ..) = fixture.open();
    let mut written = 0;
    let mut size_after = |count: usize| {
        while written < count {
            written += 1;
            journal.append(&paused_records(written as u64, 1)).unwrap();
        }
        fs::metadata(schema::with_suffix(&fixture.path, "-wal")).unwrap().len()
    };
    // Each commit adds at least one page. With a checkpoint per commit, the WAL would restart each time.
    let initial_size = size_after(190);
    assert!(initial_size > 190 * 4096, "{initial_size} bytes");
    let final_size = size_after(900);
    assert!(final_size < 2 * initial_size, "{initial_size} bytes after 190 commits, {final_size} after 900");
}

#[test]
fn concurrent_checkpoint_is_not_a_disk_failure() {
    let sqlite_error = |code| rusqlite::Error::SqliteFailure(rusqlite::ffi::Error::new(code), None);
    assert!(shared::is_concurrent_checkpoint(&sqlite_error(rusqlite::ffi::SQLITE_BUSY)));
    assert!(!shared::is_concurrent_checkpoint(&sqlite_error(rusqlite::ffi::SQLITE_IOERR_FSYNC)));
    assert!(!shared::is_concurrent_checkpoint(&rusqlite::Error::InvalidQuery));
}
