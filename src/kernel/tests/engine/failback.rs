//! Measured data loss, and the protection of writes that only the old primary has.

use crate::commands::failover_with_loss;
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEvent};

use crate::harness::{Harness, Reply};
use crate::settings::*;

fn failback_settings() -> Settings {
    settings_with(|s| {
        s.scenarios[0].failback = Some("back".into());
        s.scenarios[0].requires.clear();
        s.plans.push(small_plan("back", "bring-back", EffectKind::Promote));
    })
}

fn primary(offset: u64, transaction: u64) -> ProbeFacts {
    ProbeFacts {
        role: Some(Role::Primary),
        offset: Some(offset),
        transaction: Some(transaction),
        last_commit: Some(WallTime(60_000)),
        cluster: Some("7".into()),
        ..ProbeFacts::default()
    }
}

/// Returns an observation of the promoted server, including the one transaction that verified it.
fn promoted(offset: u64) -> ProbeObservation {
    up_with(ProbeFacts { promoted_at: Some(offset), last_commit: Some(WallTime(57_000)), ..primary(offset + 500, 46) })
}

fn standby(offset: u64, transaction: u64) -> ProbeObservation {
    let ProbeObservation::Up { latency, facts: Some(mut facts), degraded } = standby_at(offset, transaction, 500)
    else {
        unreachable!()
    };
    facts.cluster = Some("7".into());
    ProbeObservation::Up { latency, facts: Some(facts), degraded }
}

/// Fails over, then brings the old primary back with the observation `old_primary`, if there is one.
fn failed_over(old_primary: Option<ProbeObservation>) -> Harness {
    let mut harness = Harness::settled(failback_settings());
    harness.set_observation("db", up_with(primary(8_000, 45)));
    harness.set_observation("standby", standby(8_000, 45));
    harness.run_for(5);
    harness.set_observation("db", up_with(primary(10_000, 50)));
    harness.run_for(5);
    harness.start_outage();
    harness.run_for(20);
    assert_eq!(harness.result(), Some(RunResult::Done));
    harness.set_observation("standby", promoted(8_000));
    harness.run_for(5);
    if let Some(old_primary) = old_primary {
        for probe in ["api", "cache"] {
            harness.set_observation(probe, up());
        }
        harness.set_observation("db", old_primary);
        harness.run_for(10);
    }
    harness
}

fn failback(discard: bool) -> Command {
    Command::Failback { scenario: REGIONAL.into(), discard }
}

#[test]
fn positions_in_transactions_are_not_reported_as_bytes() {
    let at = |role, offset, promoted_at| {
        let offset_unit = OffsetUnit::Transactions;
        up_with(ProbeFacts {
            role: Some(role),
            offset: Some(offset),
            offset_unit,
            promoted_at,
            ..ProbeFacts::default()
        })
    };
    let mut harness = Harness::settled(failback_settings());
    harness.set_observation("db", at(Role::Primary, 45, None));
    harness.set_observation("standby", at(Role::Replica, 45, None));
    harness.run_for(5);
    harness.start_outage();
    harness.run_for(20);
    assert_eq!(harness.latest_run().predicted_writes, Writes { bytes: None, transactions: Some(0) });
    harness.set_observation("standby", at(Role::Primary, 2, Some(45)));
    harness.run_for(5);
    harness.set_observation("db", at(Role::Primary, 51, None));
    harness.run_for(10);
    assert_eq!(harness.latest_run().measured[0].writes, Writes { bytes: None, transactions: Some(6) });
}

#[test]
fn loss_is_measured_when_old_primary_returns() {
    let harness = failed_over(Some(up_with(primary(12_000, 51))));
    let run = harness.latest_run();
    assert_eq!(run.predicted_writes.transactions.map(|count| count >= 5), Some(true), "{:?}", run.predicted_writes);
    let [loss] = run.measured.as_slice() else { panic!("{:?}", run.measured) };
    assert_eq!(loss.writes, Writes { bytes: Some(4_000), transactions: Some(6) });
    assert_eq!(loss.time, Some(HumanDuration::secs(3)));
    assert_eq!(harness.count_entries(|entry| matches!(entry, JournalEntry::LossMeasured { .. })), 1, "once");
}

#[test]
fn loss_is_not_measured_for_absent_or_foreign_primary() {
    assert!(failed_over(None).latest_run().measured.is_empty());
    let other_cluster = up_with(ProbeFacts { cluster: Some("8".into()), ..primary(12_000, 51) });
    let mut harness = failed_over(Some(other_cluster));
    assert!(harness.latest_run().measured.is_empty());
    let refusal = harness.command(failback(false)).unwrap_err();
    assert!(refusal.message.contains("belong to different clusters"), "{refusal}");
}

#[test]
fn failback_over_stranded_writes_requires_discard() {
    let mut harness = failed_over(Some(up_with(primary(12_000, 51))));
    let refusal = harness.command(failback(false)).unwrap_err();
    assert!(refusal.message.contains("db has 4.0 kB, 6 transactions that standby lacks, of 3 s"), "{refusal}");
    assert_eq!(harness.runs().len(), 1);
    harness.command(failback(true)).unwrap();
    harness.run_for(5);
    assert_eq!((harness.result(), harness.latest_run().plan.name.as_str()), (Some(RunResult::Done), "back"));
    let Purpose::Failback { discards, .. } = &harness.latest_run().purpose else {
        panic!("{:?}", harness.latest_run().purpose)
    };
    assert_eq!(discards[0].writes.transactions, Some(6), "what was given up is in the journal");
    let refusal = harness.command(failback(true)).unwrap_err();
    assert!(refusal.message.contains("has not failed over since"), "{refusal}");
}

#[test]
fn restart_writes_without_transactions_are_not_loss() {
    let mut harness = failed_over(Some(up_with(primary(12_000, 45))));
    let answer = harness.command(failback(false)).unwrap();
    assert!(answer.text.contains("db has no transaction that standby lacks"), "{}", answer.text);
}

#[test]
fn rejoined_primary_has_no_stranded_writes() {
    let mut harness = failed_over(Some(standby(8_500, 90)));
    let answer = harness.command(failback(false)).unwrap();
    assert!(answer.text.contains("db is already a replica of standby"), "{}", answer.text);
    assert_eq!(harness.count_entries(|entry| matches!(entry, JournalEntry::LossMeasured { .. })), 0);
}

#[test]
fn old_primary_in_standby_role_does_not_block_failback() {
    let ProbeObservation::Up { facts, .. } = standby(8_500, 90) else { unreachable!() };
    let cause = Cause { kind: CauseKind::WrongRole, detail: "it is a replica".into() };
    let mut harness = failed_over(None);
    harness.set_observation("db", ProbeObservation::Down { cause, facts });
    harness.run_for(10);
    assert_eq!(harness.decision(), "hold:already_run", "the condition is still met");
    let answer = harness.command(failback(false)).unwrap();
    assert!(answer.run.is_some(), "{}", answer.text);
}

#[test]
fn failback_requires_healthy_region_and_prior_failover() {
    let mut harness = failed_over(None);
    let refusal = harness.command(failback(true)).unwrap_err();
    assert!(refusal.message.contains("still met"), "{refusal}");
    let mut harness = Harness::settled(failback_settings());
    assert!(harness.command(failback(true)).unwrap_err().message.contains("has not failed over"));
    let mut harness = Harness::settled(settings());
    assert!(harness.command(failback(true)).unwrap_err().message.contains("names no `failback` plan"));
}

#[test]
fn failback_is_never_automatic() {
    let mut harness = failed_over(Some(up_with(primary(12_000, 45))));
    harness.run_for(900);
    assert_eq!(harness.runs().len(), 1);
}

fn loss_records(harness: &Harness) -> usize {
    harness.count_entries(|entry| matches!(entry, JournalEntry::LossMeasured { .. }))
}

/// During a failback the old primary is a primary again and has newer writes. These are not a loss.
#[test]
fn loss_is_not_measured_during_failback() {
    let mut harness = failed_over(Some(standby(8_500, 90)));
    harness.script_always("bring-back", Phase::Observe, &Reply::Hang);
    harness.command(failback(false)).unwrap();
    harness.set_observation("db", up_with(primary(20_000, 95)));
    harness.run_for(5);
    assert_eq!((harness.result(), loss_records(&harness)), (None, 0));
}

#[test]
fn zero_loss_is_recorded_once_and_updated_if_loss_appears() {
    let mut harness = failed_over(Some(up_with(primary(8_000, 45))));
    harness.run_for(10);
    assert_eq!(loss_records(&harness), 1, "{:?}", harness.latest_run().measured);
    // This growth is below the threshold for reporting an already known loss again.
    harness.set_observation("db", up_with(primary(8_400, 47)));
    harness.run_for(10);
    assert_eq!(loss_records(&harness), 2);
    harness.set_observation("db", up_with(primary(8_500, 48)));
    harness.run_for(10);
    assert_eq!(loss_records(&harness), 2);
    assert_eq!(harness.latest_run().measured[0].writes, Writes { bytes: Some(400), transactions: Some(2) });
}

#[test]
fn loss_is_attributed_to_the_failover_run() {
    let mut harness = Harness::settled(settings_with(|s| {
        *s = failback_settings();
        s.cool_down = HumanDuration::ZERO;
        s.scenarios.push(scenario("other", down("cache"), "other"));
        s.scenarios[1].requires.clear();
        s.scenarios[1].replication.clear();
        s.plans.push(small_plan("other", "restart", EffectKind::Call));
    }));
    harness.set_observation("db", up_with(primary(10_000, 50)));
    harness.set_observation("standby", standby(8_000, 45));
    harness.run_for(5);
    let manual_failover = |scenario: &str| failover_with_loss(scenario, Some(9));
    harness.command(manual_failover(REGIONAL)).unwrap();
    harness.set_observation("db", failing_probe());
    harness.set_observation("standby", promoted(8_000));
    harness.run_for(10);
    harness.command(manual_failover("other")).unwrap();
    harness.run_for(5);
    assert!(harness.runs().len() == 2 && harness.runs().iter().all(|run| run.ended.is_some()), "{:?}", harness.runs());
    harness.set_observation("db", up_with(primary(12_000, 51)));
    harness.run_for(5);
    let loss_counts: Vec<usize> = harness.runs().iter().map(|run| run.measured.len()).collect();
    assert_eq!(loss_counts, [1, 0]);
}

/// An earlier observation is not evidence of the old primary's current state.
#[test]
fn old_primary_without_fresh_facts_is_not_compared() {
    for probe_lacks_facts in [true, false] {
        let mut harness = failed_over(Some(up_with(primary(8_000, 45))));
        if probe_lacks_facts {
            harness.set_observation("db", up());
            harness.run_for(1);
        } else {
            harness.set_time(harness.now.mono + std::time::Duration::from_secs(8));
            for probe in ["api", "cache"] {
                let started = harness.now.mono;
                harness.send_event(EngineEvent::Probed { probe: probe.into(), started, observation: up() });
            }
        }
        let refusal = harness.command(failback(false)).unwrap_err();
        assert!(refusal.message.contains("db does not answer"), "{refusal}");
    }
}

#[test]
fn failback_to_foreign_cluster_is_refused_even_with_discard() {
    let other_cluster = up_with(ProbeFacts { cluster: Some("8".into()), ..primary(12_000, 51) });
    let mut harness = failed_over(Some(other_cluster));
    let refusal = harness.command(failback(true)).unwrap_err();
    assert!(refusal.message.contains("db is not a copy of standby"), "{refusal}");
}

#[test]
fn incomparable_data_can_be_discarded_explicitly() {
    let mut harness = failed_over(Some(up_with(ProbeFacts {
        streaming: Some(false),
        role: Some(Role::Replica),
        ..primary(8_500, 90)
    })));
    assert!(harness.command(failback(false)).unwrap_err().message.contains("does not stream"));
    let answer = harness.command(failback(true)).unwrap();
    assert!(answer.text.contains("discarded, amount unknown: db is a replica"), "{}", answer.text);
}

#[test]
fn pause_blocks_failback_but_missing_failover_plan_does_not() {
    let mut harness = failed_over(Some(up_with(primary(8_000, 45))));
    harness.command(Command::Pause).unwrap();
    let refusal = harness.command(failback(false)).unwrap_err();
    assert!(refusal.message.contains("pause"), "{refusal}");
    harness.command(Command::Resume).unwrap();
    let mut failback_only = failback_settings();
    failback_only.scenarios[0].plan = None;
    harness.reload(failback_only);
    harness.run_for(5);
    harness.command(failback(false)).unwrap();
}

/// Drains a region whose scenario fails back after 30 seconds, and lets that region recover.
fn drained_and_recovered() -> Harness {
    let mut harness = Harness::in_outage(
        settings_with(|s| {
            s.plans = vec![small_plan("out", "drain", EffectKind::Route), small_plan("in", "back", EffectKind::Route)];
            s.scenarios = vec![ScenarioSettings {
                failback: Some("in".into()),
                failback_after: Some(HumanDuration::secs(30)),
                rpo: None,
                replication: Vec::new(),
                ..scenario(REGIONAL, down("api"), "out")
            }];
        }),
        30,
    );
    assert_eq!(harness.result(), Some(RunResult::Done));
    harness.end_outage();
    harness
}

#[test]
fn automatic_failback_waits_for_its_check_and_heeds_it() {
    let mut harness = drained_and_recovered();
    harness.engine.check_planned_moves();
    for (obstacles, wait, runs) in [(vec!["route: it is denied".to_owned()], 60, 1), (Vec::new(), 610, 2)] {
        harness.effects.clear();
        harness.run_for(wait);
        let checks = harness.effects.iter().filter_map(|effect| match effect {
            failoverd_kernel::EngineEffect::CheckMove { service, .. } => Some(service.clone()),
            _ => None,
        });
        let [service] = Vec::from_iter(checks).try_into().expect("one check");
        assert_eq!(harness.runs().len(), 1);
        harness.send_event(failoverd_kernel::EngineEvent::MoveChecked { service, obstacles });
        assert_eq!(harness.runs().len(), runs);
    }
    assert!(harness.notices.iter().any(|notice| notice.subject.ends_with("it would fail at route: it is denied")));
}

#[test]
fn automatic_failback_waits_for_uninterrupted_health() {
    let mut harness = drained_and_recovered();
    harness.run_for(25);
    harness.start_outage();
    harness.run_for(8);
    harness.end_outage();
    harness.run_for(25);
    assert_eq!(harness.runs().len(), 1);
    harness.run_for(15);
    assert_eq!(harness.latest_run().purpose.to_string(), "automatic failback");
    harness.run_for(120);
    assert_eq!((harness.runs().len(), harness.result()), (2, Some(RunResult::Done)));
    for kind in [NoticeKind::RunStarted, NoticeKind::RunEnded] {
        let notice = *harness.notices_of(kind).last().unwrap();
        assert!(notice.importance == Importance::Info && !notice.subject.contains("RTO"), "{notice:?}");
    }
}

#[test]
fn automatic_failback_needs_mode_auto_and_is_not_repeated_after_an_abort() {
    let mut harness = drained_and_recovered();
    harness.command(Command::Mode { mode: Some(Mode::Approve) }).unwrap();
    harness.run_for(60);
    assert_eq!(harness.runs().len(), 1);
    harness.script_always("back", Phase::Apply, &Reply::Return(refused(false)));
    harness.command(Command::Mode { mode: None }).unwrap();
    harness.run_for(5);
    harness.command(Command::Abort { run: None, all: false }).unwrap();
    harness.run_for(120);
    assert_eq!((harness.runs().len(), harness.result()), (2, Some(RunResult::Aborted)));
}

#[test]
fn automatic_failback_waits_for_the_end_of_maintenance() {
    let mut harness = drained_and_recovered();
    let scope = MaintenanceScope { services: ["shop".into()].into(), ..MaintenanceScope::default() };
    harness.command(Command::StartMaintenance { scope, duration: HumanDuration::secs(120), reason: None }).unwrap();
    harness.run_for(110);
    assert_eq!(harness.runs().len(), 1);
    harness.run_for(50);
    assert_eq!(harness.latest_run().purpose.to_string(), "automatic failback");
}
