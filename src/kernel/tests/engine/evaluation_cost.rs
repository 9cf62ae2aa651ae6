//! An event evaluates only the scenarios that depend on it.

use failoverd_kernel::model::*;
use failoverd_kernel::plan::with_target_scenarios;
use failoverd_kernel::report::event::EventContext;
use failoverd_kernel::report::incident::{ChainLink, Report};
use failoverd_kernel::report::view::Page;
use failoverd_kernel::{Command, Engine, EngineEffect, EngineEvent};

use crate::harness::Harness;
use crate::settings::*;

/// Returns the default settings plus `count` services, each with its own probe, scenario and watcher.
fn with_other_services(count: usize) -> Settings {
    with_target_scenarios(settings_with(|settings| {
        for name in (0..count).map(|number| format!("other-{number}")) {
            settings.probes.push(probe(&name));
            let scenario = scenario(&name, down(&name), "regional");
            let (service, replication) = (name.as_str().into(), Vec::new());
            settings.scenarios.push(ScenarioSettings { service, replication, rpo: None, ..scenario });
        }
    }))
}

/// Returns the number of scenario evaluations while `probe` fails and recovers.
fn evaluations_for_failure(probe: &str, other_services: usize) -> u64 {
    let mut harness = Harness::settled(with_other_services(other_services));
    let before = harness.engine.scenario_evaluations();
    harness.set_observation(probe, failing_probe());
    harness.run_for(5);
    harness.set_observation(probe, up());
    harness.run_for(5);
    harness.engine.scenario_evaluations() - before
}

#[test]
fn evaluations_do_not_grow_with_unrelated_scenarios() {
    let evaluations = evaluations_for_failure("cache", 1);
    assert!(evaluations > 0);
    assert_eq!(evaluations_for_failure("cache", 100), evaluations);
}

#[test]
fn repeated_result_evaluates_only_the_service_that_waits_for_it() {
    let mut harness = region_of(&["a", "b", "c"], Mode::Approve);
    harness.fail_probes(&["a", "b"]);
    harness.run_for(20);
    let mut evaluations = |probe: &str, observation| {
        let (before, started) = (harness.engine.scenario_evaluations(), harness.now.mono);
        harness.send_event(EngineEvent::Probed { probe: probe.into(), started, observation });
        harness.engine.scenario_evaluations() - before
    };
    assert_eq!(evaluations("c", up()), 0);
    assert_eq!(evaluations("a", failing_probe()), 1);
    assert_eq!(evaluations("b", failing_probe()), 1);
}

#[test]
fn changed_verdict_evaluates_its_own_scenario() {
    let mut harness = Harness::settled(with_other_services(3));
    harness.set_observation("other-1", failing_probe());
    harness.run_for(3);
    let open: Vec<_> = harness.engine.ledger().open_incidents().map(|incident| incident.scenario.as_str()).collect();
    assert_eq!(open, ["other-1"]);
}

#[test]
fn expired_vote_evaluates_its_scenario() {
    let mut settings = with_other_services(1);
    let other = settings.scenarios.iter_mut().find(|scenario| scenario.name.as_str() == "other-0").unwrap();
    other.when = probe_is("other-0", Health::Unknown);
    settings.scenarios.retain(|scenario| scenario.watches_after.is_none());
    let mut harness = Harness::settled(settings);
    assert_eq!(harness.engine.ledger().open_incidents().count(), 0);
    harness.set_time(harness.now.mono + std::time::Duration::from_secs(6));
    harness.send_event(EngineEvent::Tick);
    assert!(harness.engine.ledger().open_incident(&"other-0".into()).is_some());
}

/// Returns a harness whose services are in one region, with the scenarios in an order that is not sorted.
fn region_of(names: &[&str], mode: Mode) -> Harness {
    Harness::settled(service_settings(names, |settings| {
        settings.mode = mode;
        let in_region = settings.probes.iter_mut().filter(|probe| probe.name.as_str() != "standby");
        in_region.for_each(|probe| probe.region = Some("east".into()));
    }))
}

fn send_queued(harness: &mut Harness, command: Command) {
    harness.effects.clear();
    harness.send_event(EngineEvent::QueuedCommand { by: "ann".into(), role: access::Role::Approver, command });
    assert!(harness.effects.iter().any(|effect| matches!(effect, EngineEffect::Reply(Ok(_)))), "{:?}", harness.effects);
}

#[test]
fn queued_failovers_are_recorded_at_once_and_share_one_evaluation() {
    let mut harness = region_of(&["c", "a", "b"], Mode::Approve);
    let before = harness.engine.scenario_evaluations();
    for name in ["a", "b", "c"] {
        send_queued(&mut harness, Command::Failover { scenario: name.into(), allow_data_loss: None });
    }
    assert_eq!(harness.count_entries(|entry| matches!(entry, JournalEntry::RunStarted { .. })), 3);
    assert_eq!(harness.engine.scenario_evaluations(), before);
    assert!(harness.engine.is_pending() && harness.calls.is_empty());
    harness.send_event(EngineEvent::Tick);
    assert_eq!(harness.runs().iter().filter(|run| matches!(run.ended, Some((RunResult::Done, _)))).count(), 3);
}

#[test]
fn queued_responses_take_effect_with_the_next_evaluation() {
    let mut harness = region_of(&["a", "b"], Mode::Approve);
    harness.fail_probes(&["a", "b"]);
    harness.run_for(20);
    let [a, b] = ["a", "b"].map(|name| harness.engine.ledger().open_incident(&name.into()).unwrap().id.clone());
    let before = harness.engine.scenario_evaluations();
    send_queued(&mut harness, Command::Approve { incident: a, plan_hash: None, epoch: None, allow_data_loss: None });
    send_queued(&mut harness, Command::Deny { incident: b });
    assert_eq!(harness.engine.scenario_evaluations(), before);
    harness.run_for(5);
    assert_eq!(harness.runs().iter().map(|run| run.scenario.as_str()).collect::<Vec<_>>(), ["a"]);
}

#[test]
fn incident_joins_the_event_of_a_deserialized_ledger() {
    let mut harness = region_of(&["a", "b"], Mode::AlertOnly);
    harness.fail_probes(&["a"]);
    harness.run_for(10);
    let stored = serde_json::to_string(harness.engine.ledger()).unwrap();
    let settings = harness.engine.settings().clone();
    harness.engine = Engine::from_ledger(settings, serde_json::from_str(&stored).unwrap(), None, harness.now);
    harness.fail_probes(&["a", "b"]);
    harness.run_for(10);
    let [a, b] = ["a", "b"].map(|name| harness.engine.ledger().open_incident(&name.into()).unwrap());
    assert_eq!((b.event_id(), b.outage_of.as_ref()), (&a.id, Some(&a.id)));
}

#[test]
fn every_scenario_is_found_by_name_whatever_the_order() {
    let mut settings = with_other_services(30);
    for (position, scenario) in settings.scenarios.iter_mut().enumerate() {
        scenario.severity = Severity(format!("P{}", position / 8 % 3));
    }
    for (position, scenario) in settings.scenarios.iter().enumerate() {
        assert_eq!(settings.scenario_index(&scenario.name), Some(position));
    }
    assert_eq!(settings.scenario_index(&"other".into()), None);
}

#[test]
fn event_reports_equal_single_ones_but_for_the_commands_of_other_services() {
    let mut harness = region_of(&["a", "b", "c"], Mode::Approve);
    harness.fail_probes(&["a", "b", "c"]);
    harness.run_for(20);
    for name in ["a", "b", "c"] {
        harness.command(Command::Failover { scenario: name.into(), allow_data_loss: None }).unwrap();
    }
    let chained = |record: &JournalRecord| ChainLink::new(record.clone(), String::new());
    let ledger = harness.engine.ledger();
    let [a, b, c] = ["a", "b", "c"].map(|name| ledger.open_incident(&name.into()).unwrap().id.clone());
    let page = Page { before: Some(c.to_string()), limit: Some(2), open: false };
    let event = EventContext::from_ledger(ledger, &b, &page).unwrap();
    let relevant = harness.durable.iter().filter(|record| event.needs(&record.entry));
    let reports = event.build_reports(relevant.map(chained).collect());
    assert_eq!(reports.iter().map(|report| &report.id).collect::<Vec<_>>(), [&b, &a]);

    let context = harness.engine.report_data(&b).unwrap();
    let names_other = |command: &str| command.contains("failover") && !command.contains("\"b\"");
    let is_foreign = |record: &&JournalRecord| matches!(&record.entry, JournalEntry::Command { command, .. } if names_other(command));
    let own = harness.durable.iter().filter(|record| context.records().contains(&record.seq) && !is_foreign(record));
    assert_eq!(reports[0], Report::from_context(&context, &own.map(chained).collect::<Vec<_>>()).unwrap());
}

#[test]
fn one_evaluation_starts_at_most_a_thousand_runs() {
    let names: Vec<String> = (0..1_010).map(|number| format!("s{number:04}")).collect();
    let settings = service_settings(&names.iter().map(String::as_str).collect::<Vec<_>>(), |settings| {
        settings.startup_grace = HumanDuration::ZERO;
        settings.scenarios.iter_mut().for_each(|scenario| scenario.confirm_for = HumanDuration::ZERO);
    });
    let at = |second: u64| Now { mono: MonoTime(second * 1_000_000_000), wall: WallTime(1_767_571_200_000) };
    let mut engine = Engine::from_records(settings, &[], at(0)).unwrap();
    for second in 1..=3 {
        let down = names.iter().map(|name| (name.as_str(), failing_probe()));
        for (probe, observation) in down.chain([("standby", up())]) {
            engine
                .defer(at(second), EngineEvent::Probed { probe: probe.into(), started: at(second).mono, observation });
        }
    }
    let _effects = engine.process(at(3), EngineEvent::Tick);
    assert_eq!(engine.ledger().active_runs().count(), 1_000);
    let next = Now { mono: engine.next_wake().unwrap(), ..at(3) };
    assert!(next.mono.since(at(3).mono) <= std::time::Duration::from_millis(1));
    let _effects = engine.process(next, EngineEvent::Tick);
    assert_eq!(engine.ledger().active_runs().count(), 1_010);
}
