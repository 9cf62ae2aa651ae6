//! Reloading settings affects only the next run (S9) and does not delay detection.

use std::time::Duration;

use crate::commands::failover;
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEffect, EngineEvent};

use crate::harness::{Harness, Reply};
use crate::settings::*;

#[test]
fn a_running_plan_does_not_change() {
    let mut harness = Harness::settled(settings());
    harness.script_replies("fence", Phase::Verify, [Reply::Hang]);
    harness.start_outage();
    harness.run_for(15);
    let (hash, plan) = (harness.latest_run().plan_hash.clone(), harness.latest_run().plan.clone());
    harness.reload(settings_with(|s| {
        s.plans[0] = small_plan("regional", "other", EffectKind::Call);
        s.scenarios[0].plan = None;
    }));
    let verify = harness.calls.iter().rfind(|call| call.step.as_str() == "fence").unwrap().call;
    let outcome = CallOutcome::Verified(Verified::yes("stopped"));
    harness.send_event(EngineEvent::Outcome { call: verify, outcome, blocker: None });
    harness.run_for(5);
    assert_eq!(harness.changes(), "fence scale promote route tell");
    assert_eq!((&harness.latest_run().plan_hash, &harness.latest_run().plan), (&hash, &plan));
    assert_eq!(harness.latest_run().plan.hash(), hash);
}

#[test]
fn unchanged_condition_keeps_confirmation_progress() {
    let mut harness = Harness::in_outage(settings(), 10);
    harness.reload(settings_with(|s| s.cool_down = HumanDuration::secs(60)));
    assert_eq!(harness.decision(), "hold:confirming");
    harness.run_for(4);
    assert_eq!(harness.result(), Some(RunResult::Done), "the reload cost no time");
    assert_eq!(harness.notices_of(NoticeKind::IncidentOpened).len(), 1);
}

#[test]
fn changed_condition_restarts_confirmation() {
    let mut harness = Harness::in_outage(settings(), 10);
    harness.reload(settings_with(|s| s.scenarios[0].when = at_least(1, &["api", "db"])));
    harness.run_for(8);
    assert_eq!(harness.decision(), "hold:confirming");
    harness.run_for(5);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn reload_keeps_witness_votes() {
    let mut harness = Harness::settled(settings_with(|s| s.quorum = 2));
    harness.start_outage();
    harness.run_for(3);
    for probe in PRIMARY_PROBES {
        harness.vote("w", "b", probe, Health::Down);
    }
    assert_eq!(harness.decision(), "hold:confirming");
    harness.reload(settings_with(|s| s.quorum = 2));
    assert_eq!(harness.decision(), "hold:confirming");
}

#[test]
fn changed_probe_resets_its_state() {
    let mut harness = Harness::in_outage(settings(), 10);
    harness.reload(settings_with(|s| s.probes[..3].iter_mut().for_each(|probe| probe.fall = 5)));
    assert_eq!(harness.decision(), "hold:inconclusive");
    harness.run_for(5);
    assert_eq!(harness.decision(), "hold:confirming");
}

#[test]
fn changed_interval_keeps_probe_state() {
    let mut harness = Harness::in_outage(settings(), 10);
    harness.reload(settings_with(|s| {
        for probe in &mut s.probes {
            probe.interval = HumanDuration::secs(2);
            probe.timeout = HumanDuration::millis(700);
            probe.max_age = HumanDuration::secs(9);
        }
    }));
    assert_eq!(harness.decision(), "hold:confirming");
    harness.run_for(4);
    assert_eq!(harness.result(), Some(RunResult::Done), "neither the votes nor the lag were forgotten");
}

#[test]
fn changed_target_resets_lag_and_votes() {
    // The old standby's lag does not apply to the new one.
    let mut harness = Harness::in_outage(settings(), 10);
    harness.reload(settings_with(|s| s.probes[3].target = "another standby".into()));
    harness.run_for(10);
    assert_eq!((harness.decision().as_str(), harness.runs().len()), ("hold:lag_unknown", 0));

    // Votes on the old primary do not apply to the new one either.
    let mut harness = Harness::in_outage(settings_with(|s| s.quorum = 2), 5);
    for probe in PRIMARY_PROBES {
        harness.vote("w", "b", probe, Health::Down);
    }
    assert_eq!(harness.decision(), "hold:confirming");
    harness.reload(settings_with(|s| {
        s.quorum = 2;
        s.probes[..3].iter_mut().for_each(|probe| probe.target = "elsewhere".into());
    }));
    harness.run_for(4);
    assert_eq!(harness.decision(), "hold:inconclusive", "the witness has not looked at the new one yet");
}

#[test]
fn fast_interval_ends_with_its_cause() {
    let raise_doubt = |harness: &mut Harness| {
        harness.set_observation("api", failing_probe());
        harness.run_for(1);
        assert!(harness.effects.contains(&EngineEffect::Pace { probe: "api".into(), fast: true }));
        harness.effects.clear();
    };
    let normal_pace = EngineEffect::Pace { probe: "api".into(), fast: false };

    let mut harness = Harness::settled(settings());
    raise_doubt(&mut harness);
    harness.send_event(EngineEvent::Stalled { by: Duration::from_secs(3) });
    assert!(harness.effects.contains(&normal_pace), "the tilt dropped the doubt");

    let mut harness = Harness::settled(settings());
    raise_doubt(&mut harness);
    harness.reload(settings_with(|s| s.probes[0].target = "elsewhere".into()));
    assert!(harness.effects.contains(&normal_pace), "nothing is in doubt of the new target");

    let hold = step_with_work("seen", &[], Work::VerifyProbe { probe: "api".into(), hold: HumanDuration::secs(30) });
    let mut harness = Harness::settled(with_steps(vec![hold]));
    harness.command(failover(REGIONAL)).unwrap();
    raise_doubt(&mut harness);
    harness.set_observation("api", up());
    harness.run_for(3);
    assert!(!harness.effects.contains(&normal_pace), "the step looks at it still");
    harness.command(Command::Abort { run: None, all: false }).unwrap();
    harness.run_for(1);
    assert!(harness.effects.contains(&normal_pace), "the run is over");
}

#[test]
fn removed_scenario_stops_acting_and_closes_incident() {
    let mut harness = Harness::in_outage(settings(), 10);
    let incident = harness.incident();
    harness.reload(settings_with(|s| s.scenarios.clear()));
    let closed = &harness.engine.ledger().incidents[&incident];
    let (_, reason) = closed.timeline.last().unwrap();
    assert!(closed.closed.is_some() && reason.contains("no longer in the configuration"), "{reason}");
    harness.run_for(60);
    assert!(harness.runs().is_empty());
    let closings = harness.count_entries(|entry| matches!(entry, JournalEntry::IncidentClosed { .. }));
    assert_eq!((closings, harness.notices_of(NoticeKind::IncidentClosed).len()), (1, 1));
    assert_eq!(harness.engine.next_wake().map(|wake| wake > harness.now.mono), Some(true));
}

#[test]
fn incident_of_removed_scenario_stays_open_until_run_ends() {
    let mut harness = Harness::settled(settings());
    harness.script_replies("fence", Phase::Verify, [Reply::Hang]);
    harness.start_outage();
    harness.run_for(15);
    let incident = harness.incident();
    harness.reload(settings_with(|s| s.scenarios.clear()));
    harness.run_for(5);
    assert!(harness.result().is_none() && harness.engine.ledger().incidents[&incident].closed.is_none());
    let verify = harness.calls.iter().rfind(|call| call.step.as_str() == "fence").unwrap().call;
    let outcome = CallOutcome::Verified(Verified::yes("stopped"));
    harness.send_event(EngineEvent::Outcome { call: verify, outcome, blocker: None });
    harness.run_for(5);
    assert_eq!(harness.result(), Some(RunResult::Done));
    assert!(harness.engine.ledger().incidents[&incident].closed.is_some());
}

#[test]
fn restart_without_scenario_closes_incident() {
    let mut harness = Harness::in_outage(settings(), 10);
    let incident = harness.incident();
    harness.clear_scenarios();
    harness.restart(harness.durable.len());
    assert!(harness.engine.ledger().incidents[&incident].closed.is_some());
}
