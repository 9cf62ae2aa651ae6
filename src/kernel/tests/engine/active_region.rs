//! The active region of a service: after a failover, failures in the new region are outages and failures in the old one
//! are not.

use crate::commands::failover;
use failoverd_kernel::Command;
use failoverd_kernel::model::*;
use failoverd_kernel::plan::with_target_scenarios;

use crate::harness::Harness;
use crate::settings::*;

const BACKUP_SCENARIO: &str = "regional@west";

/// Returns settings with a probe of the backup region's API and, optionally, a failback plan.
fn two_region_settings(failback: bool) -> Settings {
    with_target_scenarios(settings_with(|s| {
        let east_probe = |name| ProbeSettings { region: Some("east".into()), ..probe(name) };
        let west_probe = |name| ProbeSettings { region: Some("west".into()), ..probe(name) };
        s.probes = vec![east_probe("api"), east_probe("db"), east_probe("cache"), west_probe("backup-api")];
        s.cool_down = HumanDuration::secs(1);
        let scenario = &mut s.scenarios[0];
        (scenario.requires, scenario.replication, scenario.rpo) =
            (vec![probe_is("backup-api", Health::Up)], vec![], None);
        scenario.failback = failback.then(|| "back".into());
        s.plans.push(small_plan("back", "return", EffectKind::Route));
    }))
}

fn set_health(harness: &mut Harness, probes: &[&str], health: Health) {
    for probe in probes {
        match health {
            Health::Up => harness.set_observation(probe, up()),
            _ => harness.set_observation(probe, failing_probe()),
        }
    }
}

const HOME_PROBES: &[&str] = &["api", "db", "cache"];

/// Fails over, then lets the old region recover.
fn failed_over(failback: bool) -> Harness {
    let mut harness = Harness::settled(two_region_settings(failback));
    set_health(&mut harness, HOME_PROBES, Health::Down);
    harness.run_for(40);
    assert_eq!(harness.result(), Some(RunResult::Done));
    set_health(&mut harness, HOME_PROBES, Health::Up);
    harness.run_for(10);
    assert!(harness.engine.status(harness.now).scenarios.iter().all(|scenario| scenario.incident.is_none()));
    harness.notices.clear();
    harness
}

/// Returns the subject of each incident-opened notice, and true if that notice is public.
fn opened_notices(harness: &Harness) -> Vec<(String, bool)> {
    let opened = harness.notices.iter().filter(|notice| notice.kind == NoticeKind::IncidentOpened);
    let is_public = |notice: &Notice| !notice.situation.as_ref().expect("of an incident").is_internal;
    opened.map(|notice| (notice.subject.clone(), is_public(notice))).collect()
}

#[test]
fn backup_region_is_monitored_while_active() {
    let mut harness = Harness::settled(two_region_settings(true));
    let names = |harness: &Harness| {
        harness.engine.status(harness.now).scenarios.iter().map(|s| s.name.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(names(&harness), [REGIONAL], "asleep");
    set_health(&mut harness, &["backup-api"], Health::Down);
    harness.run_for(20);
    assert!(opened_notices(&harness).is_empty(), "nobody uses it yet");

    let mut harness = failed_over(true);
    assert_eq!(names(&harness), [REGIONAL, BACKUP_SCENARIO]);
    let status = harness.engine.status(harness.now);
    let moved = &status.moved[0];
    assert_eq!((moved.service.as_str(), moved.region.as_ref().map(RegionName::as_str)), ("shop", Some("west")));
    set_health(&mut harness, &["backup-api"], Health::Down);
    harness.run_for(20);
    let subject = "P0 regional@west: backup-api is down; backup-api down; shop runs there since RUN-20260105-001; to \
                   move it back: `failoverd failback regional`";
    assert_eq!(opened_notices(&harness), [(subject.to_owned(), true)]);

    // The incident stays open across a restart.
    let (record_count, opened_before) = (harness.durable.len(), opened_notices(&harness).len());
    harness.restart(record_count);
    harness.run_for(20);
    let incident = harness.engine.incidents()[0].clone();
    assert_eq!(
        (incident.scenario.as_str(), incident.closed, opened_notices(&harness).len()),
        (BACKUP_SCENARIO, None, opened_before)
    );
    set_health(&mut harness, &["backup-api"], Health::Up);
    harness.run_for(10);
    assert!(harness.engine.incidents()[0].closed.is_some());

    harness.command(Command::Failback { scenario: REGIONAL.into(), discard: false }).unwrap();
    harness.run_for(10);
    assert_eq!(names(&harness), [REGIONAL], "it is at home again");
    assert!(harness.engine.status(harness.now).moved.is_empty());
}

#[test]
fn failure_in_inactive_region_is_not_public() {
    for failback in [true, false] {
        let mut harness = failed_over(failback);
        set_health(&mut harness, HOME_PROBES, Health::Down);
        harness.run_for(40);
        let opened = opened_notices(&harness);
        assert!(opened.len() == 1 && !opened[0].1 && opened[0].0.contains("was failed over by RUN-"), "{opened:?}");
        let public = harness.notices.iter().filter(|notice| notice.situation.as_ref().is_some_and(|s| !s.is_internal));
        assert_eq!(public.count(), 0);
        // Without a failback plan the service may have been moved back externally, so the plan runs again and observes
        // before each step.
        assert_eq!(harness.runs().len(), if failback { 1 } else { 2 });
        if failback {
            assert_eq!(harness.decision(), "hold:already_run");
            harness.command(failover(REGIONAL)).unwrap();
        }
    }
}

#[test]
fn in_place_repair_keeps_active_region() {
    let mut settings = two_region_settings(false);
    settings.plans = vec![small_plan("regional", "restart", EffectKind::Scale)];
    let mut harness = Harness::settled(settings);
    for runs in 1..=2 {
        harness.notices.clear();
        set_health(&mut harness, HOME_PROBES, Health::Down);
        harness.run_for(40);
        assert!(opened_notices(&harness).iter().any(|(_, public)| *public), "{:?}", opened_notices(&harness));
        assert_eq!((harness.runs().len(), harness.result()), (runs, Some(RunResult::Done)));
        set_health(&mut harness, HOME_PROBES, Health::Up);
        harness.run_for(60);
    }
    assert!(harness.engine.status(harness.now).moved.is_empty());
}

#[test]
fn other_scenario_in_inactive_region_is_not_public() {
    let mut settings = two_region_settings(true);
    settings.scenarios.push(ScenarioSettings { plan: None, ..scenario("db-only", down("db"), "regional") });
    let mut harness = Harness::settled(settings);
    set_health(&mut harness, HOME_PROBES, Health::Down);
    harness.run_for(40);
    set_health(&mut harness, HOME_PROBES, Health::Up);
    harness.run_for(10);
    harness.notices.clear();
    set_health(&mut harness, &["db"], Health::Down);
    harness.run_for(20);
    let opened = opened_notices(&harness);
    assert!(opened.len() == 1 && !opened[0].1 && opened[0].0.contains("was failed over by RUN-"), "{opened:?}");
}

/// The database fails first. The database-only condition is no longer met once the other probes fail too.
#[test]
fn outage_spreading_to_another_scenario_is_not_reported_as_resolved() {
    let mut settings = two_region_settings(true);
    let db_only = Condition::All(vec![down("db"), probe_is("api", Health::Up)]);
    settings.scenarios.insert(0, ScenarioSettings { plan: None, ..scenario("db-only", db_only, "regional") });
    let mut harness = Harness::settled(settings);
    set_health(&mut harness, &["db"], Health::Down);
    harness.run_for(10);
    set_health(&mut harness, &["api", "cache"], Health::Down);
    harness.run_for(10);
    assert_eq!(harness.engine.incidents().len(), 2);
    let notices = harness.notices.iter().filter(|notice| notice.is_for(Audience::Executives));
    let kinds: Vec<_> = notices.map(|notice| notice.kind).collect();
    assert!(kinds.starts_with(&[NoticeKind::IncidentOpened]), "{kinds:?}");
    assert!(!kinds[1..].contains(&NoticeKind::IncidentOpened), "{kinds:?}");
    assert!(!kinds.contains(&NoticeKind::IncidentClosed), "{kinds:?}");
}

#[test]
fn two_scenarios_for_one_outage_send_one_public_notice() {
    let mut harness = Harness::settled(settings_with(|s| {
        s.scenarios.push(scenario("api-only", down("api"), "regional"));
    }));
    harness.start_outage();
    harness.run_for(8);
    let opened = opened_notices(&harness);
    assert_eq!(opened.iter().filter(|(_, public)| *public).count(), 1, "{opened:?}");
}

/// Returns settings for three services in one region. The last has a lower severity.
fn region_settings() -> Settings {
    settings_with(|s| {
        let east_probe = |name| ProbeSettings { region: Some("east".into()), ..probe(name) };
        s.probes = vec![east_probe("api"), east_probe("db"), east_probe("cache"), probe("standby")];
        s.scenarios = [("auth", "api", "P0"), ("pay", "db", "P0"), ("shop", "cache", "P1")]
            .map(|(name, probe, severity)| ScenarioSettings {
                service: name.into(),
                severity: Severity(severity.into()),
                replication: vec![],
                rpo: None,
                ..scenario(name, down(probe), "regional")
            })
            .to_vec();
    })
}

#[test]
fn simultaneous_failures_form_one_event_unless_severity_rises() {
    let mut harness = Harness::settled(region_settings());
    set_health(&mut harness, &["db", "cache"], Health::Down);
    harness.run_for(6);
    let status = harness.engine.status(harness.now);
    let event = &status.events[0];
    assert_eq!((event.services.len(), event.incidents.len(), status.events.len()), (2, 2, 1), "{status:?}");
    assert_eq!(event.region.as_ref().map(RegionName::as_str), Some("east"));
    let situations = |harness: &Harness| -> Vec<Situation> {
        let opened = harness.notices.iter().filter(|notice| notice.kind == NoticeKind::IncidentOpened);
        opened.filter_map(|notice| notice.situation.as_deref().cloned()).collect()
    };
    assert!(situations(&harness).iter().all(|situation| situation.region.is_some()));

    // The P1 service fails alone, followed by a more severe one.
    let mut harness = Harness::settled(region_settings());
    set_health(&mut harness, &["cache"], Health::Down);
    harness.run_for(6);
    set_health(&mut harness, &["api"], Health::Down);
    harness.run_for(6);
    let reported = situations(&harness);
    assert_eq!(
        reported.iter().filter(|situation| situation.event.is_none()).count(),
        2,
        "whoever has seen the P1 is woken: {reported:?}"
    );
    assert_eq!(reported.iter().filter(|situation| !situation.is_internal).count(), 1, "outside it is one disruption");
}
