//! Each hold reason, with the conditions that set and clear it.

use crate::commands::{approve_incident, failover};
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEvent};

use crate::harness::{Harness, Reply};
use crate::settings::*;

#[test]
fn outage_is_confirmed_before_failover() {
    let mut harness = Harness::settled(settings());
    assert_eq!(harness.decision(), "none");
    harness.start_outage();
    harness.run_for(2);
    assert_eq!(harness.decision(), "none", "two bad observations are not a fall of three");
    harness.run_for(1);
    assert_eq!(harness.decision(), "hold:confirming");
    harness.run_for(9);
    assert!(harness.runs().is_empty(), "not before confirm_for");
    harness.run_for(2);
    assert_eq!(harness.result(), Some(RunResult::Done));
    assert_eq!(harness.changes(), "fence scale promote route tell");
    assert_eq!(harness.latest_run().purpose, Purpose::Automatic);
    assert_eq!(harness.decision(), "hold:already_run");
    harness.end_outage();
    harness.run_for(5);
    assert_eq!(harness.decision(), "none");
    assert_eq!(harness.changes(), "fence scale promote route tell", "no automatic failback");
}

#[test]
fn recovery_during_confirmation_changes_nothing() {
    let mut harness = Harness::in_outage(settings(), 10);
    assert_eq!(harness.decision(), "hold:confirming");
    harness.end_outage();
    harness.run_for(60);
    assert!(harness.runs().is_empty() && harness.calls.is_empty());
}

#[test]
fn inconclusive() {
    let mut harness = Harness::in_outage(settings(), 8);
    for probe in PRIMARY_PROBES {
        harness.set_observation(probe, unknown_probe());
    }
    harness.run_for(5);
    assert_eq!(harness.decision(), "hold:inconclusive");
    harness.start_outage();
    harness.run_for(3);
    assert_eq!(harness.decision(), "hold:confirming", "the confirmation begins afresh");
    harness.run_for(9);
    assert!(harness.runs().is_empty());
    harness.run_for(2);
    assert_eq!(harness.runs().len(), 1);
}

#[test]
fn vetoed() {
    let mut harness = Harness::settled(settings_with(|s| {
        s.probes.push(probe("maintenance"));
        s.scenarios[0].unless = vec![down("maintenance")];
    }));
    harness.set_observation("maintenance", failing_probe());
    harness.start_outage();
    harness.run_for(30);
    assert_eq!(harness.decision(), "hold:vetoed");
    harness.set_observation("maintenance", unknown_probe());
    harness.run_for(30);
    assert_eq!(harness.decision(), "hold:vetoed", "a veto that cannot be told is a veto");
    harness.set_observation("maintenance", up());
    harness.run_for(3);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn standby_unhealthy() {
    for (name, observation) in [("down", failing_probe()), ("unknown", unknown_probe())] {
        let mut harness = Harness::settled(settings());
        harness.start_outage();
        harness.set_observation("standby", observation);
        harness.run_for(30);
        assert_eq!(harness.decision(), "hold:standby_unhealthy", "{name}");
        assert_eq!(harness.notices_of(NoticeKind::Holding).len(), 1, "{name}: people are told once");
        harness.set_observation("standby", disconnected_standby());
        harness.run_for(10);
        assert_eq!(harness.result(), Some(RunResult::Done), "{name}");
    }
}

#[test]
fn startup_grace() {
    let mut harness = Harness::new(settings_with(|s| s.startup_grace = HumanDuration::secs(120)));
    harness.run_for(5);
    harness.start_outage();
    harness.run_for(60);
    assert_eq!(harness.decision(), "hold:startup_grace");
    assert!(harness.notices_of(NoticeKind::Holding).is_empty(), "time alone ends it: nobody is paged");
    harness.run_for(60);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

/// A daemon that still has no verdicts reports that when the startup grace period ends.
#[test]
fn missing_verdicts_are_notified_after_startup_grace() {
    let mut harness = Harness::new(settings_with(|s| s.startup_grace = HumanDuration::secs(30)));
    harness.run_for(5);
    harness.start_outage();
    harness.run_for(10);
    ["api", "db", "cache", "standby", "dns"].iter().for_each(|probe| harness.set_observation(probe, unknown_probe()));
    harness.restart(harness.durable.len());
    harness.notices.clear();
    harness.run_for(25);
    assert!(harness.notices_of(NoticeKind::Holding).is_empty(), "{:?}", harness.notices);
    harness.run_for(10);
    assert_eq!(harness.notices_of(NoticeKind::Holding).len(), 1, "{:?}", harness.notices);
}

#[test]
fn missing_verdicts_are_not_notified_during_startup_grace() {
    let mut harness = Harness::new(settings_with(|s| s.startup_grace = HumanDuration::secs(30)));
    harness.run_for(5);
    harness.start_outage();
    harness.run_for(10);
    harness.restart(harness.durable.len());
    assert_eq!(harness.decision(), "hold:inconclusive");
    assert!(harness.notices_of(NoticeKind::Holding).is_empty(), "{:?}", harness.notices);
    harness.run_for(60);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn paused() {
    let mut harness = Harness::settled(settings());
    harness.command(Command::Pause).unwrap();
    harness.start_outage();
    harness.run_for(60);
    assert_eq!(harness.decision(), "hold:paused");
    harness.command(Command::Resume).unwrap();
    harness.run_for(1);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn no_plan() {
    let mut harness = Harness::in_outage(settings_with(|s| s.scenarios[0].plan = None), 30);
    assert_eq!(harness.decision(), "hold:no_plan");
    harness.reload(settings());
    harness.run_for(1);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn state_in_doubt_starts_nothing_and_pages_once() {
    let mut harness = Harness::settled(settings());
    for _ in 0..3 {
        harness.send_event(EngineEvent::StateInDoubt { what: "fsync failed".into() });
    }
    harness.start_outage();
    harness.run_for(60);
    assert_eq!(harness.decision(), "hold:state_in_doubt");
    assert!(harness.runs().is_empty());
    let pages = harness.notices_of(NoticeKind::Daemon);
    assert_eq!((pages.len(), pages[0].importance), (1, Importance::Page));
}

#[test]
fn state_in_doubt_stops_further_changes_of_run() {
    let mut harness = Harness::settled(settings());
    harness.script_replies("fence", Phase::Verify, [Reply::Hang]);
    harness.start_outage();
    harness.run_for(20);
    assert_eq!(harness.changes(), "fence scale");
    harness.send_event(EngineEvent::StateInDoubt { what: "fsync failed".into() });
    let verify = harness.calls.iter().rfind(|call| call.step.as_str() == "fence").unwrap().call;
    let outcome = CallOutcome::Verified(Verified::yes("stopped"));
    harness.send_event(EngineEvent::Outcome { call: verify, outcome, blocker: None });
    harness.run_for(60);
    assert_eq!(harness.changes(), "fence scale", "promote is not begun");
    assert!(harness.command(failover(REGIONAL)).is_err());
}

#[test]
fn tilt_drops_the_votes_and_waits() {
    let mut harness = Harness::in_outage(settings(), 8);
    harness.send_event(EngineEvent::Stalled { by: std::time::Duration::from_secs(7) });
    assert_eq!(harness.decision(), "hold:tilt");
    harness.run_for(9);
    assert_eq!(harness.decision(), "hold:tilt");
    harness.run_for(2);
    assert_eq!(harness.decision(), "hold:confirming", "after the tilt it is confirmed from the start");
    assert!(harness.runs().is_empty());
    harness.run_for(11);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn bursts_below_the_threshold_do_not_confirm() {
    let mut harness = Harness::settled(settings());
    for _ in 0..20 {
        harness.start_outage();
        harness.run_for(8);
        harness.end_outage();
        harness.run_for(4);
    }
    assert!(harness.runs().is_empty());
    assert_eq!(harness.notices_of(NoticeKind::IncidentOpened).len(), 2);
}

#[test]
fn alert_only_notifies_once_and_never_acts() {
    let mut harness = Harness::in_outage(settings_with(|s| s.scenarios[0].mode = Mode::AlertOnly), 120);
    assert_eq!(harness.decision(), "alert");
    assert_eq!(harness.notices_of(NoticeKind::WouldAct).len(), 1);
    assert!(harness.runs().is_empty() && harness.calls.is_empty());
    let incident = harness.incident();
    harness.command(approve_incident(incident)).unwrap();
    harness.run_for(5);
    assert!(harness.runs().is_empty(), "an approval does not make it act");
}

#[test]
fn mode_command_overrides_global_but_not_scenario_mode() {
    let mut harness = Harness::in_outage(settings(), 5);
    harness.command(Command::Mode { mode: Some(Mode::AlertOnly) }).unwrap();
    harness.run_for(20);
    assert_eq!(harness.decision(), "alert");
    harness.command(Command::Mode { mode: None }).unwrap();
    harness.run_for(1);
    assert_eq!(harness.result(), Some(RunResult::Done));

    let mut harness = Harness::in_outage(settings_with(|s| s.scenarios[0].mode = Mode::AlertOnly), 5);
    harness.command(Command::Mode { mode: Some(Mode::Auto) }).unwrap();
    harness.run_for(20);
    assert_eq!(harness.decision(), "alert");
}

#[test]
fn mode_command_can_relax_configured_mode() {
    let mut harness = Harness::in_outage(settings_with(|s| s.mode = Mode::AlertOnly), 20);
    assert_eq!(harness.decision(), "alert");
    harness.command(Command::Mode { mode: Some(Mode::Auto) }).unwrap();
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn alternating_hold_reasons_are_notified_once_each() {
    let mut harness = Harness::settled(settings_with(|s| {
        s.probes.push(probe("maintenance"));
        s.scenarios[0].unless = vec![down("maintenance")];
    }));
    harness.start_outage();
    harness.set_observation("standby", failing_probe());
    for expected_notices in [2, 4] {
        harness.set_observation("maintenance", failing_probe());
        harness.run_for(15);
        for _ in 0..10 {
            harness.set_observation("maintenance", failing_probe());
            harness.run_for(8);
            assert_eq!(harness.decision(), "hold:vetoed");
            harness.set_observation("maintenance", up());
            harness.run_for(8);
            assert_eq!(harness.decision(), "hold:standby_unhealthy");
        }
        assert_eq!(
            harness.notices_of(NoticeKind::Holding).len(),
            expected_notices,
            "vetoed, and nothing healthy to fail over to"
        );
        // A new incident notifies each reason again.
        harness.end_outage();
        harness.run_for(5);
        harness.start_outage();
        harness.set_observation("standby", failing_probe());
    }
}

#[test]
fn only_one_of_two_simultaneous_scenarios_acts() {
    let mut harness = Harness::settled(settings_with(|s| {
        s.scenarios.push(scenario("database", down("db"), "database"));
        s.plans.push(small_plan("database", "promote", EffectKind::Promote));
    }));
    harness.script_replies("tell", Phase::Apply, [Reply::Hang]);
    harness.start_outage();
    harness.run_for(20);
    assert_eq!(harness.latest_run().scenario.as_str(), REGIONAL);
    assert_eq!(harness.decision_of("database"), "hold:run_active");
    harness.run_for(60);
    assert_eq!(harness.result(), Some(RunResult::Done));
    assert_eq!(harness.decision_of("database"), "hold:explained_by");
    assert_eq!(harness.runs().len(), 1);
}
