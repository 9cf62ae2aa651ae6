//! Tests of the journal's status, of notices written with records, and of audits.

use std::assert_matches;
use std::sync::Mutex;

use super::samples::{notice, paused_records};
use super::*;
use providers::sdk::traits::AddressedNotice;

fn sms_notice(subject: &str) -> Vec<AddressedNotice> {
    vec![AddressedNotice { routes: vec!["sms".into()], notice: notice(subject) }]
}

#[test]
fn newest_returns_sequence_number_and_checksum() {
    let fixture = TempStore::new();
    let (mut journal, ..) = fixture.open();
    assert_eq!(journal.newest(), None);
    for count in 1..=2 {
        journal.append(&paused_records(count, 1)).unwrap();
        let head = audit(&fixture.path).unwrap().head;
        assert_eq!(journal.newest(), Some((count, head.clone())));
        assert_eq!((journal.tail().seq, journal.tail().checksum), (count, head));
    }
}

#[test]
fn missing_file_is_detected_before_a_write() {
    let fixture = TempStore::with_records(1);
    let (journal, _outbox, authority) = fixture.open();
    journal.sound().unwrap();
    assert_eq!(authority.in_doubt(), None);
    fs::rename(&fixture.path, fixture.path.with_file_name("elsewhere.db")).unwrap();
    let reason = journal.sound().unwrap_err().to_string();
    assert!(reason.contains("is gone") && authority.in_doubt().is_some(), "{reason}");
}

#[test]
fn records_and_notices_commit_atomically() {
    let fixture = TempStore::new();
    let (mut journal, outbox, _authority) = fixture.open();
    let outbox = Mutex::new(outbox);
    let counts =
        || (read_journal(&fixture.path).unwrap().len(), outbox.lock().unwrap().pending("sms", 9).unwrap().len());
    journal.append_and_tell(&[], &[], &outbox).unwrap();
    assert_eq!(counts(), (0, 0));
    journal.append_and_tell(&paused_records(1, 1), &sms_notice("both"), &outbox).unwrap();
    assert_eq!(counts(), (1, 1));
    journal.append_and_tell(&[], &sms_notice("a notice alone"), &outbox).unwrap();
    assert_eq!(counts(), (1, 2));
    journal.append_and_tell(&paused_records(2, 1), &[], &outbox).unwrap();
    assert_eq!(counts(), (2, 2));
    // The write is atomic: the record is rejected, so its notice is not queued.
    journal.append_and_tell(&paused_records(9, 1), &sms_notice("refused"), &outbox).unwrap_err();
    assert_eq!(counts(), (2, 2));
}

#[test]
fn empty_append_is_a_no_op() {
    let fixture = TempStore::with_records(1);
    let (mut journal, outbox, authority) = fixture.open();
    fs::remove_file(&fixture.path).unwrap();
    journal.append(&[]).unwrap();
    journal.append_and_tell(&[], &[], &Mutex::new(outbox)).unwrap();
    assert!(authority.in_doubt().is_some());
}

#[test]
fn external_checksum_detects_rewrite_and_truncation() {
    let fixture = TempStore::with_records(3);
    let chained = read_chain(&fixture.path).unwrap();
    assert_eq!(chained.iter().map(|(record, _)| record.clone()).collect::<Vec<_>>(), paused_records(1, 3));
    let full_audit = audit(&fixture.path).unwrap();
    assert_eq!(chained[2].1, full_audit.head);
    for (record, checksum) in &chained {
        assert_eq!(audit_against(&fixture.path, record.seq, checksum).unwrap(), full_audit);
    }
    for (seq, checksum, expected_text) in [(2, &chained[2].1, "rewritten"), (4, &chained[2].1, "the end was cut off")] {
        let error = audit_against(&fixture.path, seq, checksum).unwrap_err();
        assert_matches!(error, JournalError::Corrupt { seq: of, .. } if of == seq, "{error}");
        assert!(error.to_string().contains(expected_text), "{error}");
    }
}

#[test]
fn first_record_of_a_newer_format_raises_the_schema() {
    let fixture = TempStore::new();
    let (mut journal, ..) = fixture.open();
    let version = || -> String {
        let connection = schema::open_read_only(&fixture.path).unwrap();
        connection.query_row("SELECT value FROM meta WHERE key = 'schema'", [], |row| row.get(0)).unwrap()
    };
    let steps = [
        (r#"{"kind":"paused","by":"ana"}"#, "1"),
        (
            r#"{"kind":"command","by":"failoverd","command":"{\"epochs_skipped\":{\"through\":7}}","result":"roles recorded"}"#,
            "4",
        ),
        (r#"{"kind":"resumed","by":"ana","format":4}"#, "5"),
        (r#"{"kind":"paused","by":"ana"}"#, "5"),
    ];
    for (seq, (json, expected)) in (1..).zip(steps) {
        let record = kernel::model::encoding::parse_record(seq, kernel::model::WallTime::default(), json).unwrap();
        journal.append(&[record]).unwrap();
        assert_eq!(version(), expected, "{json}");
    }
    assert_eq!(audit(&fixture.path).unwrap().head, journal.tail().checksum);
}
