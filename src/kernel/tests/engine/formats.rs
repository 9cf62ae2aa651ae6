//! The stored form of records: what the earlier formats meant, and what the current one says.

use std::assert_matches;

use failoverd_kernel::journal::state::ledger::Ledger;
use failoverd_kernel::model::encoding::{parse_record, stored_json};
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEvent};
use serde_json::{Value, json};

use crate::harness::{Harness, Reply};
use crate::settings::*;

fn parse(entry: &Value) -> Result<JournalRecord, serde_json::Error> {
    parse_record(1, WallTime(0), &entry.to_string())
}

fn stored(record: &JournalRecord) -> Value {
    serde_json::from_str(&stored_json(record).unwrap()).unwrap()
}

/// Reads an entry of an earlier format, and returns it as the current format would store it.
fn upgrade(old: &Value) -> Value {
    let record = parse(old).unwrap();
    assert_eq!(stored_json(&record).unwrap(), old.to_string(), "a copy must keep the bytes");
    let new = stored(&JournalRecord::new(1, WallTime(0), record.entry.clone()));
    assert_eq!(parse(&new).unwrap().entry, record.entry);
    new
}

/// Returns a daemon whose journal is read by members that know only this format.
fn in_format(format: u32) -> Harness {
    let mut harness = Harness::follower(settings());
    harness.send_event(EngineEvent::JournalReadable { format });
    harness.send_event(EngineEvent::Leads { term: Term(1) });
    harness.run_for(20);
    harness
}

/// Returns a run that has promoted, and whose next step the target has refused for a newer epoch.
fn refused_after_promotion(mut harness: Harness) -> Harness {
    let reason = "fenced by epoch 9: the record was written under it, and this run has epoch 1".to_owned();
    let refusal = Reply::Return(CallOutcome::Applied(Applied::Refused { reason, again: false }));
    harness.script_always("route", Phase::Apply, &refusal);
    harness.start_outage();
    harness.run_for(30);
    assert!(harness.is_stopped("route"), "{}", harness.changes());
    harness
}

fn first_of_kind(harness: &Harness, kind: &str) -> Value {
    harness.durable.iter().map(stored).find(|entry| entry["kind"] == kind).expect(kind)
}

#[test]
fn purposes_of_earlier_runs_are_recognized() {
    let mut old = first_of_kind(&refused_after_promotion(in_format(3)), "run_started");
    let cases = [
        (json!({ "by": "failoverd, to resize", "purpose": "reprotect" }), "shop@shrink-a", json!("resize")),
        (json!({ "by": "failoverd, to lift its fence" }), "shop@reinstate", json!("lift_fence")),
        (json!({ "by": "failoverd, on schedule" }), "backup", json!("scheduled")),
        (json!({ "by": "ann" }), "shop@reinstate", json!({ "reinstate": { "by": "ann" } })),
        (json!({ "by": "ann" }), "shop", json!({ "manual": { "requester": "operator", "by": "ann" } })),
        (
            json!({ "by": "ann", "purpose": "switchover" }),
            "shop",
            json!({ "switchover": { "requester": "operator", "by": "ann" } }),
        ),
        (
            json!({ "by": "failoverd", "purpose": "reprotect" }),
            "shop",
            json!({ "reprotect": { "requester": "daemon", "by": "failoverd" } }),
        ),
    ];
    for (manual, plan, purpose) in cases {
        (old["trigger"], old["plan"]["name"]) = (json!({ "manual": manual }), plan.into());
        assert_eq!(upgrade(&old)["trigger"], purpose);
    }
}

#[test]
fn facts_within_earlier_texts_are_recognized() {
    let abort = |by: &str| json!({ "kind": "run_aborting", "run": "run-1", "by": by, "compensate": false });
    let change = |kind: &str, change: Value| json!({ "kind": "command", "by": "ann", "command": change.to_string(), "result": kind });
    let parked = json!({ "kind": "step_parked", "run": "run-1", "step": "route", "reason": "fenced by epoch 9: shop" });
    let cases = [
        (abort("superseded, because east serves"), "cause", json!("superseded")),
        (abort("step dns failed: refused"), "cause", json!("step_failed")),
        (abort("ann"), "cause", json!("unclassified")),
        (parked, "newer_epoch", json!(9)),
        (json!({ "kind": "paused", "by": "the cluster (a member led without it)" }), "after_standalone", json!(true)),
        (change("roles recorded", json!({ "epochs_skipped": { "through": 4 } })), "kind", json!("epochs_skipped")),
        (change("sizes recorded", json!({ "service": "shop", "pending": [] })), "kind", json!("resizes_changed")),
        (change("token recorded", json!({ "revoked": "ci" })), "kind", json!("token_revoked")),
    ];
    for (old, key, value) in cases {
        assert_eq!(upgrade(&old)[key], value, "{old}");
    }
}

#[test]
fn texts_of_the_current_format_mean_nothing() {
    let command = json!({ "kind": "command", "by": "ann", "command": "{}", "result": "roles recorded", "format": 4 });
    assert_matches!(parse(&command).unwrap().entry, JournalEntry::Command { .. });

    let mut harness = Harness::settled(settings());
    let failover = Command::Failover { scenario: REGIONAL.into(), allow_data_loss: None };
    harness.command_by("failoverd, on schedule", failover).unwrap();
    harness.restart(usize::MAX);
    let by = Requester::Operator { by: "failoverd, on schedule".into() };
    assert_eq!(harness.latest_run().purpose, Purpose::Manual { by, allow_data_loss: None });

    let harness = refused_after_promotion(in_format(4));
    assert_eq!(first_of_kind(&harness, "step_parked").get("newer_epoch"), None, "the action named no blocker");
}

#[test]
fn change_or_format_that_cannot_be_read_is_an_error() {
    for kind in ["roles", "sizes", "maintenance", "event", "token"] {
        let result = format!("{kind} recorded");
        let old = json!({ "kind": "command", "by": "ann", "command": r#"{"unknown":1}"#, "result": result });
        assert!(parse(&old).is_err(), "{kind}");
    }
    let error = parse(&json!({ "kind": "resumed", "by": "ann", "format": 5 })).unwrap_err();
    assert_eq!(error.to_string(), "it is in journal format 5");
}

#[test]
fn new_format_starts_once_all_read_it_and_then_stays() {
    let mut harness = in_format(3);
    let format_of_next_record = |harness: &mut Harness, readable| {
        harness.send_event(EngineEvent::JournalReadable { format: readable });
        harness.command(Command::Pause).unwrap();
        harness.command(Command::Resume).unwrap();
        stored(harness.durable.last().unwrap()).get("format").cloned()
    };
    assert_eq!(format_of_next_record(&mut harness, 3), None);
    assert_eq!(format_of_next_record(&mut harness, 4), Some(json!(4)));
    assert_eq!(format_of_next_record(&mut harness, 3), Some(json!(4)));
}

#[test]
fn snapshot_of_an_earlier_release_equals_the_replay_of_its_records() {
    let mut harness = refused_after_promotion(in_format(3));
    for is_aborted in [false, true] {
        if is_aborted {
            harness = in_format(3);
            harness.script_always("promote", Phase::Observe, &Reply::Hang);
            harness.start_outage();
            harness.run_for(15);
            harness.command(Command::Abort { run: None, all: false }).unwrap();
            assert!(harness.latest_run().abort.is_some());
        }
        let mut snapshot = serde_json::to_value(harness.engine.ledger()).unwrap();
        let mut remove = |table: &str, keys: &[&str]| {
            for entry in snapshot[table][0].as_array_mut().unwrap() {
                entry.as_object_mut().unwrap().retain(|key, _| !keys.contains(&key.as_str()));
            }
        };
        remove("runs", &["purpose", "abort", "newer_epochs", "has_working_fields"]);
        remove("incidents", &["policy_decision"]);
        let restored: Ledger = serde_json::from_str(&snapshot.to_string()).unwrap();
        assert_eq!(restored, Ledger::from_records(&harness.durable).unwrap());
    }
}

#[test]
#[allow(deprecated, reason = "it is a program written against an earlier release")]
fn released_engine_returns_records_that_it_can_replay() {
    use failoverd_kernel::{Effect, Engine, Event};

    let now = crate::support::now_at(0);
    let mut engine = Engine::new(settings(), &[], now).unwrap();
    let mut effects = engine.begin(now, "test");
    let pause = Event::Command { by: "ann".into(), role: access::Role::Approver, command: Command::Pause };
    effects.extend(engine.handle(now, pause));
    let records = effects.into_iter().flat_map(|effect| match effect {
        Effect::Journal(records) => records,
        _ => Vec::new(),
    });
    let records: Vec<Record> = records.collect();
    assert!(records.iter().any(|record| record.entry == Entry::Paused { by: "ann".into() }));
    assert_eq!(Ledger::replay(&records).unwrap(), *engine.ledger());
}
