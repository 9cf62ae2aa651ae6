//! Split brain, where two servers of one database accept writes, and data loss above the prediction.

use std::assert_matches;
use std::time::Duration;

use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEvent};

use crate::harness::Harness;
use crate::settings::*;

fn primary(offset: u64, transaction: u64) -> ProbeFacts {
    ProbeFacts {
        role: Some(Role::Primary),
        offset: Some(offset),
        transaction: Some(transaction),
        ..ProbeFacts::default()
    }
}

fn split_engine_notices(harness: &Harness) -> Vec<(Importance, String)> {
    harness
        .notices_of(NoticeKind::TwoPrimaries)
        .iter()
        .map(|notice| (notice.importance, notice.subject.clone()))
        .collect()
}

/// Fails over and leaves the old primary down.
fn failed_over() -> Harness {
    let mut harness = Harness::settled(settings_with(|s| s.scenarios[0].requires.clear()));
    harness.set_observation("db", up_with(primary(8_000, 45)));
    harness.set_observation("standby", up_with(ProbeFacts { offset: Some(8_000), transaction: Some(45), ..replica() }));
    harness.run_for(5);
    harness.start_outage();
    harness.run_for(20);
    assert_eq!(harness.result(), Some(RunResult::Done));
    harness.set_observation("standby", up_with(ProbeFacts { promoted_at: Some(8_000), ..primary(9_000, 50) }));
    harness.run_for(5);
    harness
}

fn replica() -> ProbeFacts {
    ProbeFacts { role: Some(Role::Replica), streaming: Some(true), lag: Some(Lag::default()), ..ProbeFacts::default() }
}

#[test]
fn writable_old_primary_pages_once_and_resolves_on_rejoin() {
    let mut harness = failed_over();
    assert!(split_engine_notices(&harness).is_empty(), "{:?}", split_engine_notices(&harness));
    harness.set_observation("db", up_with(primary(8_000, 45)));
    harness.run_for(30);
    let pages = split_engine_notices(&harness);
    let [(Importance::Page, subject)] = pages.as_slice() else { panic!("{pages:?}") };
    assert!(subject.contains("db and standby both accept writes"), "{subject}");
    let view = harness.engine.status(harness.now).scenarios.remove(0);
    assert_eq!(view.two_primaries, Some(("db".into(), "standby".into())));

    harness.set_observation("db", up_with(replica()));
    harness.run_for(10);
    assert_eq!(split_engine_notices(&harness).last().map(|notice| notice.0), Some(Importance::Info));
    assert_eq!(
        (split_engine_notices(&harness).len(), harness.engine.status(harness.now).scenarios[0].two_primaries.clone()),
        (2, None)
    );
}

#[test]
fn second_primary_is_reported_until_it_is_known_to_be_down() {
    let mut harness = failed_over();
    for observation in [up_with(primary(8_000, 45)), unknown_probe(), up_with(primary(8_000, 45))] {
        harness.set_observation("db", observation);
        harness.run_for(30);
    }
    assert_eq!(split_engine_notices(&harness).len(), 1, "{:?}", split_engine_notices(&harness));
    harness.fail_probes(&["db"]);
    harness.run_for(10);
    assert_eq!(split_engine_notices(&harness).last().map(|notice| notice.0), Some(Importance::Info));
}

/// Promotes the standby outside of a run. Its probe sees that first, and that of the old primary then finds `old`.
fn notices_after_promotion(old: ProbeFacts) -> Vec<(Importance, String)> {
    let mut harness = Harness::settled(settings_with(|s| s.scenarios[0].requires.clear()));
    harness.set_observation("db", up_with(primary(8_000, 45)));
    harness.set_observation("standby", up_with(replica()));
    harness.run_for(5);
    harness.set_observation("db", up_with(old));
    harness.set_observation("standby", up_with(primary(8_000, 45)));
    let started = harness.now.mono + Duration::from_millis(100);
    harness.set_time(started);
    harness.send_event(EngineEvent::Probed {
        probe: "standby".into(),
        started,
        observation: up_with(primary(8_000, 45)),
    });
    harness.run_for(3);
    split_engine_notices(&harness)
}

#[test]
fn swapped_roles_are_not_two_primaries() {
    assert_eq!(notices_after_promotion(replica()), []);
}

#[test]
fn promotion_beside_a_writable_primary_pages_after_its_next_observation() {
    let notices = notices_after_promotion(primary(8_000, 45));
    assert_matches!(notices.as_slice(), [(Importance::Page, _)]);
}

#[test]
fn fenced_or_foreign_server_is_not_second_primary() {
    for facts in [
        ProbeFacts { read_only: Some(true), ..primary(8_000, 45) },
        ProbeFacts { cluster: Some("8".into()), ..primary(8_000, 45) },
    ] {
        let mut harness = failed_over();
        let promoted = ProbeFacts { cluster: Some("7".into()), promoted_at: Some(8_000), ..primary(9_000, 50) };
        harness.set_observation("standby", up_with(promoted));
        harness.run_for(5);
        harness.set_observation("db", up_with(facts));
        harness.run_for(30);
        assert!(split_engine_notices(&harness).is_empty(), "{:?}", split_engine_notices(&harness));
    }
}

/// The predicted loss is compared with the old primary's data, and an underestimate pages.
#[test]
fn underpredicted_loss_pages() {
    for (transactions, pages) in [(45, 0), (2_045, 1)] {
        let mut harness = failed_over();
        harness.set_observation("db", up_with(primary(8_000 + (transactions - 45) * 10, transactions)));
        harness.run_for(30);
        let notices = harness.notices_of(NoticeKind::LossUnderpredicted);
        assert_eq!(notices.len(), pages, "{notices:?}");
        assert!(
            notices
                .iter()
                .all(|notices| notices.importance == Importance::Page && notices.subject.contains("2000 trans"))
        );
        let measured =
            harness.count_entries(|entry| matches!(entry, JournalEntry::LossMeasured { underpredicted: true, .. }));
        assert_eq!(measured, pages);
    }
}

#[test]
fn returned_primary_is_fenced_if_plan_is_configured() {
    for (mode, runs) in [(Mode::Auto, 2), (Mode::Approve, 1)] {
        let mut harness = Harness::settled(settings_with(|s| {
            s.scenarios[0].requires.clear();
            s.scenarios[0].fence_returned = Some("fence".into());
            s.plans.push(small_plan("fence", "fence-db", EffectKind::Fence));
        }));
        let caught_up = |facts: ProbeFacts| ProbeFacts { offset: Some(8_000), ..facts };
        harness.set_observation("db", up_with(caught_up(primary(0, 45))));
        harness.set_observation("standby", up_with(caught_up(replica())));
        harness.run_for(5);
        harness.start_outage();
        harness.run_for(20);
        assert_eq!(harness.result(), Some(RunResult::Done));
        harness.set_observation("standby", up_with(ProbeFacts { promoted_at: Some(8_000), ..primary(9_000, 50) }));
        harness.run_for(5);
        harness.command(Command::Mode { mode: Some(mode) }).unwrap();
        harness.set_observation("db", up_with(primary(8_000, 45)));
        harness.run_for(20);
        assert_eq!(harness.runs().len(), runs, "{mode}");
        if let [_, fenced] = harness.runs().as_slice() {
            assert!(fenced.plan.name.as_str() == "fence" && !fenced.counts(), "{fenced:?}");
            assert_eq!(fenced.purpose, Purpose::TwoPrimaries { old: "db".into() });
        }
    }
}
