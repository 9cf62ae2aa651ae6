//! Tests of the SQLite outbox.

use super::samples::notice;
use super::*;
use std::sync::Mutex;

use crate::store::journal::JournalStore;
use providers::sdk::traits::{AddressedNotice, Delivery, Outbox};

#[test]
fn outbox_survives_restart_in_order() {
    let fixture = TempStore::new();
    let (journal, mut outbox, authority) = fixture.open();
    outbox.put(&["sms".into(), "mail".into()], &notice("one")).unwrap();
    outbox.put(&["sms".into()], &notice("two")).unwrap();
    outbox.put(&[], &notice("nobody")).unwrap();
    drop((journal, outbox, authority));
    let (_journal, mut outbox, _authority) = fixture.open();
    let mut waiting = outbox.waiting().unwrap();
    waiting.sort();
    assert_eq!(waiting, ["mail", "sms"]);
    let pending = outbox.pending("sms", 10).unwrap();
    let subjects: Vec<_> = pending.iter().map(|item| (item.route.as_str(), item.notice.subject.as_str())).collect();
    assert_eq!(subjects, [("sms", "one"), ("sms", "two")]);
    assert_eq!(pending[0].notice, notice("one"));
    assert_eq!(outbox.pending("sms", 1).unwrap().len(), 1);
    let mail = outbox.pending("mail", 10).unwrap();
    assert_eq!(mail.len(), 1);

    outbox.settle(pending[0].id, Delivery::Failed { reason: "timeout".into() }).unwrap();
    outbox.settle(mail[0].id, Delivery::Delivered).unwrap();
    outbox.settle(mail[0].id, Delivery::Delivered).unwrap();
    outbox.settle(pending[1].id, Delivery::GivenUp { reason: "no such topic".into() }).unwrap();
    let remaining = outbox.pending("sms", 10).unwrap();
    assert_eq!((remaining.len(), remaining[0].id, remaining[0].attempts), (1, pending[0].id, 1));
    assert_eq!(outbox.waiting().unwrap(), ["sms"]);
    assert_eq!(outbox.abandon("sms", "gone").unwrap(), 1);
    assert!(outbox.waiting().unwrap().is_empty());
    // The reasons are retained for operators.
    let connection = rusqlite::Connection::open(&fixture.path).unwrap();
    let reasons: Vec<String> = connection
        .prepare("SELECT reason FROM outbox WHERE given_up = 1 ORDER BY id DESC")
        .unwrap()
        .query_map([], |row| row.get(0))
        .unwrap()
        .map(Result::unwrap)
        .collect();
    assert_eq!(reasons, ["no such topic", "gone"]);
}

#[test]
fn queue_of_a_dead_receiver_is_bounded() {
    let fixture = TempStore::new();
    let (mut journal, outbox, _authority) = fixture.open();
    let addressed = |number: u32| AddressedNotice { routes: vec!["sms".into()], notice: notice(&number.to_string()) };
    let addressed: Vec<AddressedNotice> = (0..10_500)
        .map(addressed)
        .chain([AddressedNotice { routes: vec!["mail".into()], notice: notice("one") }])
        .collect();
    let outbox = Mutex::new(outbox);
    journal.append_and_tell(&[], &addressed, &outbox).unwrap();
    let mut outbox = outbox.into_inner().unwrap();
    let waiting = outbox.pending("sms", u32::MAX).unwrap();
    assert!((10_000..=10_256).contains(&waiting.len()), "{}", waiting.len());
    assert_eq!(waiting.last().unwrap().notice.subject, "10499", "the oldest are given up");
    let (route, given_up) = outbox.given_up().unwrap().remove(0);
    assert_eq!((route.as_str(), given_up + waiting.len() as u64), ("sms", 10_500));
    assert_eq!(outbox.pending("mail", 10).unwrap().len(), 1);
}

#[test]
fn repeatedly_failing_notice_moves_to_the_back() {
    let fixture = TempStore::new();
    let (_journal, mut outbox, _authority) = fixture.open();
    for subject in ["one", "two", "three"] {
        outbox.put(&["sms".into()], &notice(subject)).unwrap();
    }
    let order = |outbox: &mut crate::store::SqliteOutbox| -> Vec<String> {
        let pending = outbox.pending("sms", 10).unwrap();
        pending.into_iter().map(|item| item.notice.subject).collect()
    };
    for (failures, expected) in [(2, ["one", "two", "three"]), (1, ["two", "three", "one"])] {
        (0..failures).for_each(|_| outbox.settle(1, Delivery::Failed { reason: "400".into() }).unwrap());
        assert_eq!(order(&mut outbox), expected);
    }
    (0..4).for_each(|_| outbox.settle(2, Delivery::Failed { reason: "400".into() }).unwrap());
    assert_eq!(order(&mut outbox), ["three", "one", "two"]);
}

#[test]
fn unreadable_notice_does_not_block_the_queue() {
    let fixture = TempStore::new();
    let (_journal, mut outbox, _authority) = fixture.open();
    outbox.put(&["sms".into()], &notice("one")).unwrap();
    outbox.put(&["sms".into()], &notice("two")).unwrap();
    fixture.execute_sql("UPDATE outbox SET notice = '{}' WHERE id = 1");
    assert_eq!(outbox.pending("sms", 10).unwrap().len(), 1);
    assert_eq!(outbox.pending("sms", 10).unwrap()[0].notice.subject, "two");
}

#[test]
fn notice_falls_back_once_and_its_copy_never() {
    let fixture = TempStore::new();
    let (_journal, mut outbox, _authority) = fixture.open();
    outbox.put(&["pager".into()], &notice("one")).unwrap();
    let item = outbox.pending("pager", 1).unwrap().remove(0);
    assert!(outbox.hand_over(&item, "chat", &notice("for pager")).unwrap());
    assert!(!outbox.hand_over(&item, "chat", &notice("for pager")).unwrap());
    let copy = outbox.pending("chat", 10).unwrap();
    assert_eq!(copy.len(), 1);
    assert!(!outbox.hand_over(&copy[0], "pager", &notice("back")).unwrap());
    let undelivered: Vec<_> =
        outbox.undelivered(10).unwrap().into_iter().map(|entry| (entry.item.route, entry.handed_over)).collect();
    assert_eq!(undelivered, [("chat".to_owned(), false), ("pager".to_owned(), true)]);
    outbox.settle(copy[0].id, Delivery::GivenUp { reason: "gone".into() }).unwrap();
    assert_eq!(outbox.given_up().unwrap(), [("chat".to_owned(), 1)]);
    assert_eq!(outbox.undelivered(1).unwrap()[0].reason.as_deref(), Some("gone"));
}

#[test]
fn first_thread_id_wins_and_survives_restart() {
    let fixture = TempStore::new();
    let (journal, mut outbox, authority) = fixture.open();
    outbox.keep_thread("chat", &"INC-1".into(), "17.1").unwrap();
    outbox.keep_thread("chat", &"INC-1".into(), "17.2").unwrap();
    drop((journal, outbox, authority));
    let (_journal, mut outbox, _authority) = fixture.open();
    assert_eq!(outbox.thread("chat", &"INC-1".into()).unwrap().as_deref(), Some("17.1"));
    assert_eq!(outbox.thread("other", &"INC-1".into()).unwrap(), None);
}

/// A database from an earlier release has neither table. One from this release stays readable by that release.
#[test]
fn missing_tables_are_created_on_open() {
    let fixture = TempStore::new();
    drop(fixture.open());
    fixture.execute_sql("DROP TABLE outbox_threads; DROP TABLE outbox_handed_over");
    let (_journal, mut outbox, _authority) = fixture.open();
    outbox.keep_thread("chat", &"INC-1".into(), "17.1").unwrap();
}
