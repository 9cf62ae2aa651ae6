//! The grace period that lets the database's own failover act first.

use std::time::Duration;

use crate::commands::failover;
use failoverd_kernel::model::*;

use crate::harness::Harness;
use crate::settings::*;

fn with_grace_period() -> Settings {
    settings_with(|s| {
        let layer = "RDS Multi-AZ".to_owned();
        s.scenarios[0].local_failover_first = Some(LocalFailover { grace: HumanDuration::secs(60), layer });
    })
}

fn time_until_run(harness: &mut Harness) -> Duration {
    let start = harness.now.mono;
    while harness.runs().is_empty() {
        harness.advance();
        assert!(harness.now.mono.since(start) < Duration::from_secs(300));
    }
    harness.now.mono.since(start)
}

#[test]
fn grace_period_delays_run_and_overlaps_confirmation() {
    let mut harness = Harness::settled(with_grace_period());
    harness.start_outage();
    harness.run_for(20);
    assert_eq!(harness.decision(), "hold:lower_layers_first");
    let view = harness.engine.status(harness.now).scenarios.remove(0);
    let guard = view.guards.iter().find(|guard| guard.name == "lower_layers_first").unwrap();
    assert!(guard.detail.contains("RDS Multi-AZ") && guard.until.is_some(), "{guard:?}");
    assert!(harness.notices_of(NoticeKind::Holding).is_empty(), "time alone ends it: nobody is paged");
    let elapsed = time_until_run(&mut harness) + Duration::from_secs(20);
    assert!((59..=61).contains(&elapsed.as_secs()), "{elapsed:?}");
    harness.run_for(5);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn grace_period_does_not_extend_longer_confirmation() {
    let mut settings = with_grace_period();
    settings.scenarios[0].confirm_for = HumanDuration::secs(90);
    let mut harness = Harness::settled(settings.clone());
    harness.start_outage();
    let with_grace = time_until_run(&mut harness);
    settings.scenarios[0].local_failover_first = None;
    let mut harness = Harness::settled(settings);
    harness.start_outage();
    assert_eq!(with_grace, time_until_run(&mut harness));
}

#[test]
fn recovery_during_grace_period_starts_no_run() {
    let mut harness = Harness::settled(with_grace_period());
    harness.start_outage();
    harness.run_for(50);
    harness.end_outage();
    harness.run_for(60);
    assert!(harness.runs().is_empty() && harness.calls.is_empty());
    assert_eq!(harness.decision(), "none");
}

#[test]
fn grace_period_is_unaffected_by_clock_jump_or_restart() {
    let mut harness = Harness::settled(with_grace_period());
    harness.start_outage();
    harness.run_for(20);
    harness.clock_offset_ms = 3_600_000;
    harness.run_for(20);
    assert_eq!(harness.decision(), "hold:lower_layers_first");
    let elapsed = time_until_run(&mut harness) + Duration::from_secs(40);
    assert!((59..=61).contains(&elapsed.as_secs()), "{elapsed:?}");

    let mut harness = Harness::settled(with_grace_period());
    harness.start_outage();
    harness.run_for(30);
    harness.restart(harness.durable.len());
    let elapsed = time_until_run(&mut harness) + Duration::from_secs(30);
    assert!((59..=61).contains(&elapsed.as_secs()), "counted from the outage, not from the restart: {elapsed:?}");
}

#[test]
fn manual_failover_skips_grace_period() {
    let mut harness = Harness::settled(with_grace_period());
    harness.start_outage();
    harness.run_for(20);
    harness.command(failover(REGIONAL)).unwrap();
    harness.run_for(2);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

/// Returns what the probe of a primary reports while its operator restarts it.
fn restarting(has_timed_out: bool) -> ProbeObservation {
    let mut facts = ProbeFacts { role: Some(Role::Primary), ..ProbeFacts::default() };
    facts.set(Symptom::Restarting);
    let (facts, cause) = (Some(Box::new(facts)), Cause::new(CauseKind::NotServing, "restart".to_owned()));
    if has_timed_out {
        ProbeObservation::Down { cause, facts }
    } else {
        ProbeObservation::Up { latency: Duration::from_millis(1), facts, degraded: Some(cause) }
    }
}

#[test]
fn reported_restart_holds_the_run_until_the_application_has_reconnected() {
    let mut harness = Harness::settled(with_grace_period());
    harness.fail_probes(&["api", "cache"]);
    harness.set_observation("db", restarting(false));
    harness.run_for(1000);
    assert_eq!(harness.decision(), "hold:lower_layers_first");
    harness.end_outage();
    harness.fail_probes(&["api", "cache"]);
    harness.run_for(50);
    assert_eq!(harness.decision(), "hold:lower_layers_first");
    harness.run_for(20);
    assert_ne!(harness.decision(), "hold:lower_layers_first");
}

#[test]
fn restart_that_has_outlasted_its_timeout_does_not_cost_the_rto() {
    let mut harness = Harness::settled(with_grace_period());
    harness.fail_probes(&["api", "cache"]);
    harness.set_observation("db", restarting(true));
    harness.run_for(300);
    assert_eq!(harness.decision(), "hold:lower_layers_first");
    harness.run_for(600);
    assert_ne!(harness.decision(), "hold:lower_layers_first");
}
