//! A cluster of daemons: the leader decides, followers observe, and any member can take over after any record.

use std::time::Duration;

use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEffect, EngineEvent, Membership, StepDownReason};

use crate::harness::{Harness, Reply, applied_steps};
use crate::settings::*;

fn elected(term: u64) -> EngineEvent {
    EngineEvent::Leads { term: Term(term) }
}

/// Returns a follower that observed the whole outage and has replicated `records` from the leader.
fn follower_in_outage(records: &[JournalRecord]) -> Harness {
    let mut harness = Harness::follower(settings());
    harness.run_for(20);
    harness.start_outage();
    harness.run_for(40);
    harness.replicate(records);
    harness
}

#[test]
fn takeover_at_any_record_reaches_same_result() {
    let undisturbed = Harness::in_outage(settings(), 40);
    assert_eq!(undisturbed.result(), Some(RunResult::Done));
    for happened in [true, false] {
        for record_count in 0..=undisturbed.durable.len() {
            let records = &undisturbed.durable[..record_count];
            let had_ended = records.iter().any(|record| matches!(record.entry, JournalEntry::RunEnded { .. }));
            let was_active =
                !had_ended && records.iter().any(|record| matches!(record.entry, JournalEntry::RunStarted { .. }));
            let mut harness = follower_in_outage(records);
            harness.applied_steps = applied_steps(records, happened);
            let promoted_before = harness.applied_steps.contains(&"promote".into());
            assert!(
                harness.calls.is_empty() && harness.durable.len() == record_count,
                "one that follows writes and calls nothing"
            );
            harness.send_event(elected(5));
            harness.run_for(60);
            assert_eq!(harness.runs().len(), 1, "record {record_count}, happened {happened}");
            assert_eq!(harness.result(), Some(RunResult::Done), "record {record_count}, happened {happened}");
            let promotions = harness.changes().matches("promote").count();
            assert!(promotions <= usize::from(!promoted_before), "record {record_count}: promoted twice");
            // Calls that the former leader still has in flight carry a lower epoch.
            let epoch = if was_active { Epoch(2) } else { Epoch(1) };
            assert!(harness.calls.iter().all(|call| call.epoch == epoch), "record {record_count}");
            assert_eq!(harness.latest_run().epoch, epoch, "record {record_count}");
        }
    }
}

#[test]
fn follower_acts_immediately_when_elected() {
    let mut harness = Harness::follower(settings());
    harness.run_for(20);
    harness.start_outage();
    harness.run_for(40);
    let changed =
        harness.effects.iter().any(|effect| matches!(effect, EngineEffect::Journal(_) | EngineEffect::Notify(_)));
    assert!(!changed, "it tells nobody and writes nothing");
    harness.send_event(elected(3));
    // The member confirmed the condition as a follower, so the run starts immediately.
    assert_eq!(harness.runs().len(), 1);
    assert_eq!(harness.engine.membership(), &Membership::Leads { term: Term(3) });
}

#[test]
fn follower_refuses_commands_and_names_leader() {
    let mut harness = Harness::follower(settings());
    let leader_guard_detail = |harness: &Harness| {
        let guards = harness.engine.status(harness.now).scenarios.remove(0).guards;
        guards.into_iter().find(|guard| guard.name == "leads").map(|guard| guard.detail)
    };
    assert!(
        leader_guard_detail(&harness).is_some_and(|reason| reason.contains("there is no leader")),
        "`explain` has to say why"
    );
    let refusal = harness.command(Command::Pause).unwrap_err();
    assert_eq!(refusal.code, "not_leading");
    assert!(refusal.message.contains("there is no leader"), "{refusal}");
    harness.send_event(EngineEvent::Follows { leader: Some("other".into()) });
    let refusal = harness.command(Command::Pause).unwrap_err();
    assert!(refusal.message.contains("other is the leader"), "{refusal}");
    assert!(harness.durable.is_empty());
    harness.send_event(elected(1));
    assert_eq!(leader_guard_detail(&harness), None);
    harness.command(Command::Pause).unwrap();
    assert!(harness.engine.ledger().paused.is_some());
}

#[test]
fn step_down_drops_uncommitted_records_and_allows_reelection() {
    let mut harness = Harness::follower(settings());
    harness.send_event(elected(1));
    harness.run_for(20);
    harness.script_always("promote", Phase::Apply, &Reply::Hang);
    harness.start_outage();
    harness.run_for(40);
    let is_promote_intent = |record: &JournalRecord| matches!(&record.entry, JournalEntry::StepIntent { step, .. } if step.as_str() == "promote");
    let intent_index = harness.durable.iter().position(is_promote_intent).expect("an intent to promote");
    // The intent was not written before the lease expired.
    harness.calls.clear();
    harness.notices.clear();
    harness.step_down(intent_index);
    assert_eq!(harness.notices.len(), 1, "{:?}", harness.notices);
    assert!(
        harness.notices[0].importance == Importance::Page
            && harness.notices[0].subject.contains("is no longer the leader: the lease was not renewed in time")
    );
    harness.run_for(30);
    assert!(harness.calls.is_empty() && harness.durable.len() == intent_index, "it starts nothing");
    assert_eq!(harness.notices.len(), 1, "it is said once");
    harness.clear_script("promote", Phase::Apply);
    harness.send_event(elected(2));
    harness.run_for(60);
    assert_eq!(harness.result(), Some(RunResult::Done));
    assert_eq!(harness.latest_run().epoch, Epoch(2));
    assert_eq!(harness.runs().len(), 1);
}

/// Observations made as leader are retained, so confirmation does not start again.
#[test]
fn reelected_leader_keeps_confirmation_progress() {
    let mut harness = Harness::follower(settings());
    harness.send_event(elected(1));
    harness.run_for(20);
    harness.start_outage();
    harness.run_for(9);
    assert_eq!(harness.decision(), "hold:confirming");
    harness.step_down(harness.durable.len());
    harness.send_event(elected(2));
    harness.run_for(5);
    assert_eq!(harness.result(), Some(RunResult::Done), "{}", harness.decision());
}

#[test]
fn new_leader_notifies_once_and_pages_only_during_incident() {
    for open in [false, true] {
        let mut former = Harness::follower(settings());
        former.send_event(elected(1));
        former.run_for(20);
        if open {
            former.start_outage();
            former.run_for(10);
        }
        let mut harness = Harness::follower(settings_with(|s| s.name = "other".into()));
        harness.run_for(20);
        harness.replicate(&former.durable);
        harness.send_event(elected(2));
        let notices: Vec<&Notice> =
            harness.notices.iter().filter(|notices| notices.subject.contains("leads now")).collect();
        assert_eq!(notices.len(), 1, "{:?}", harness.notices);
        assert!(notices[0].subject.contains("other leads now in place of"), "{}", notices[0].subject);
        assert_eq!(notices[0].importance == Importance::Page, open);
        assert_eq!(notices[0].subject.contains("open incidents"), open, "{}", notices[0].subject);
    }
}

#[test]
fn hand_over_is_refused_during_apply() {
    let with_peer =
        || settings_with(|s| s.witnesses = vec![WitnessSettings { name: "other".into(), domain: "there".into() }]);
    let mut harness = Harness::new(with_peer());
    let hand_over = |to: Option<&str>| Command::HandOver { to: to.map(Into::into) };
    assert_eq!(harness.command(hand_over(None)).unwrap_err().code, "not_now", "it is alone");
    let mut harness = Harness::follower(with_peer());
    harness.send_event(elected(1));
    harness.run_for(20);
    assert_eq!(harness.command(hand_over(Some("nobody"))).unwrap_err().code, "not_found");
    assert!(harness.command(hand_over(Some("here"))).unwrap().text.contains("leads already"));
    assert!(!harness.effects.iter().any(|effect| matches!(effect, EngineEffect::HandOver { .. })));
    harness.command(hand_over(Some("other"))).unwrap();
    assert!(
        harness
            .effects
            .iter()
            .any(|effect| matches!(effect, EngineEffect::HandOver { to: Some(_), why: StepDownReason::ByHand }))
    );
    let mut harness = Harness::follower(settings());
    harness.send_event(elected(1));
    harness.run_for(20);
    harness.script_always("promote", Phase::Apply, &Reply::Hang);
    harness.start_outage();
    harness.run_for(20);
    let refusal = harness.command(hand_over(None)).unwrap_err();
    assert!(refusal.message.contains("being applied"), "{refusal}");
}

/// Counts the hand-overs that the leader requested because it lost visibility.
fn blind_handovers(harness: &Harness) -> usize {
    let blind = EngineEffect::HandOver { to: None, why: StepDownReason::Blind };
    harness.effects.iter().filter(|effect| **effect == blind).count()
}

fn settled_leader(settings: Settings) -> Harness {
    let mut harness = Harness::follower(settings);
    harness.send_event(elected(1));
    harness.run_for(20);
    harness
}

const ALL_PROBES: [&str; 5] = ["api", "db", "cache", "standby", "dns"];

fn with_anchor() -> Settings {
    settings_with(|s| {
        s.probes.push(probe("dns"));
        (s.anchors, s.anchors_at_least) = (vec!["dns".into()], 1);
    })
}

/// A leader without file descriptors, without a resolver, or isolated from all but the store can neither evaluate nor
/// act.
#[test]
fn blind_leader_hands_over_once() {
    for (observation, down_before) in [(unknown_probe(), false), (failing_probe(), false), (failing_probe(), true)] {
        let mut harness = settled_leader(with_anchor());
        if down_before {
            harness.set_observation("cache", failing_probe());
            harness.run_for(20);
        }
        ALL_PROBES.iter().for_each(|probe| harness.set_observation(probe, observation.clone()));
        // The hand-over takes three failed attempts plus five seconds.
        harness.run_for(6);
        assert_eq!(blind_handovers(&harness), 0);
        harness.run_for(4);
        assert_eq!(blind_handovers(&harness), 1, "{observation:?}");
        harness.run_for(60);
        assert_eq!(blind_handovers(&harness), 1, "it was asked once");
        // Leadership returns to the blind member because no other member took it. It must not hand over again in a
        // loop.
        let record_count = harness.durable.len();
        harness.step_down(record_count);
        harness.send_event(elected(2));
        harness.run_for(60);
        assert_eq!(blind_handovers(&harness), 1);
        // The member regains visibility, then loses it again.
        ALL_PROBES.iter().for_each(|probe| harness.set_observation(probe, up()));
        harness.run_for(20);
        ALL_PROBES.iter().for_each(|probe| harness.set_observation(probe, observation.clone()));
        harness.run_for(10);
        assert_eq!(blind_handovers(&harness), 2);
    }
}

#[test]
fn partially_or_briefly_blind_leader_keeps_leadership() {
    for (visible_probe, observation) in [("standby", up()), ("db", failing_probe())] {
        let mut harness = settled_leader(settings());
        ALL_PROBES
            .iter()
            .filter(|probe| **probe != visible_probe)
            .for_each(|probe| harness.set_observation(probe, unknown_probe()));
        harness.set_observation(visible_probe, observation);
        harness.run_for(60);
        assert_eq!(blind_handovers(&harness), 0, "{visible_probe}");
    }
    let mut harness = settled_leader(settings());
    for _ in 0..5 {
        ALL_PROBES.iter().for_each(|probe| harness.set_observation(probe, unknown_probe()));
        harness.run_for(6);
        ALL_PROBES.iter().for_each(|probe| harness.set_observation(probe, up()));
        harness.run_for(10);
    }
    assert_eq!(blind_handovers(&harness), 0);
    // A single daemon has no successor, and a follower has no leadership to give up.
    for mut harness in [Harness::settled(settings()), Harness::follower(settings())] {
        harness.run_for(20);
        ALL_PROBES.iter().for_each(|probe| harness.set_observation(probe, unknown_probe()));
        harness.run_for(60);
        assert_eq!(blind_handovers(&harness), 0);
    }
}

#[test]
fn blind_leader_waits_for_apply_outcome() {
    let mut harness = settled_leader(settings());
    harness.script_always("promote", Phase::Apply, &Reply::Hang);
    harness.start_outage();
    harness.run_for(20);
    assert!(harness.phases("promote").ends_with("apply"), "{}", harness.phases("promote"));
    ALL_PROBES.iter().for_each(|probe| harness.set_observation(probe, unknown_probe()));
    let mut waited = 0;
    while blind_handovers(&harness) == 0 {
        harness.run_for(1);
        waited += 1;
        assert!(waited < 600, "it keeps the lead for ever");
    }
    assert!(waited > 10, "{waited} s");
}

#[test]
fn store_loss_and_recovery_are_notified_once() {
    let mut harness = Harness::follower(settings());
    for error in [Some("no answer"), Some("refused"), None, None] {
        harness.send_event(EngineEvent::StoreReached { trouble: error.map(str::to_owned) });
    }
    let notices: Vec<(Importance, &str)> =
        harness.notices.iter().map(|notices| (notices.importance, &*notices.subject)).collect();
    assert_eq!(notices.len(), 2, "{notices:?}");
    assert!(notices[0].0 == Importance::Page && notices[0].1.contains("no answer; it keeps probing"), "{notices:?}");
    assert!(notices[1].0 == Importance::Info && notices[1].1.contains("again"), "{notices:?}");
}

#[test]
fn non_increasing_term_puts_state_in_doubt() {
    let mut former = Harness::follower(settings());
    former.send_event(elected(7));
    for (term, is_accepted) in [(6, false), (7, false), (8, true)] {
        let mut harness = Harness::follower(settings());
        harness.replicate(&former.durable);
        harness.send_event(elected(term));
        assert_eq!(
            harness.engine.ledger().leader.as_ref().map(|(_, term)| *term),
            Some(Term(if is_accepted { 8 } else { 7 }))
        );
        assert_eq!(harness.engine.status(harness.now).in_doubt.is_none(), is_accepted, "term {term}");
    }
}

#[test]
fn takeover_of_active_run_advances_ledger_epoch() {
    let undisturbed = Harness::in_outage(settings(), 40);
    let started = undisturbed.durable.iter().position(|record| matches!(record.entry, JournalEntry::RunStarted { .. }));
    let mut harness = follower_in_outage(&undisturbed.durable[..=started.unwrap()]);
    harness.send_event(elected(5));
    harness.run_for(60);
    assert_eq!(harness.engine.ledger().epoch, Epoch(2));
    assert_eq!(harness.result(), Some(RunResult::Done));
}

/// A disconnected standby reports zero lag. A record from a member whose clock runs ahead must not reduce the loss that
/// this member predicted by its own clock.
#[test]
fn skewed_peer_clock_does_not_reduce_predicted_loss() {
    let run_outage_with_false_lag = |harness: &mut Harness| {
        harness.set_observation("standby", lagging(Duration::from_secs(20)));
        harness.run_for(20);
        harness.start_outage();
        harness.run_for(2);
        harness.set_observation("standby", lagging(Duration::ZERO));
        harness.run_for(28);
    };
    let strict = |name: &str| {
        settings_with(|s| {
            s.name = name.into();
            s.scenarios[0].rpo = Some(HumanDuration::secs(10));
        })
    };
    let mut former = Harness::follower(strict("here"));
    former.clock_offset_ms = 25_000;
    former.send_event(elected(1));
    run_outage_with_false_lag(&mut former);
    assert_eq!(former.decision(), "hold:lag_above_rpo");
    let mut harness = Harness::follower(strict("other"));
    run_outage_with_false_lag(&mut harness);
    harness.replicate(&former.durable);
    harness.send_event(elected(2));
    harness.run_for(5);
    assert_eq!((harness.decision().as_str(), harness.runs().len()), ("hold:lag_above_rpo", 0));
}
