//! Maintenance windows: within one nothing pages or fails over, and it ends by itself.

use std::time::Duration;

use failoverd_kernel::Command;
use failoverd_kernel::model::access::Role;
use failoverd_kernel::model::*;
use failoverd_kernel::report::protection::Reason;

use crate::commands::failover;
use crate::harness::Harness;
use crate::settings::*;

fn scope(services: &[&str], probes: &[&str]) -> MaintenanceScope {
    MaintenanceScope {
        services: services.iter().map(|name| (*name).into()).collect(),
        probes: probes.iter().map(|name| (*name).into()).collect(),
    }
}

fn start(scope: MaintenanceScope, seconds: u64) -> Command {
    Command::StartMaintenance { scope, duration: HumanDuration::secs(seconds), reason: Some("upgrade".into()) }
}

fn page_count(harness: &Harness) -> usize {
    harness.notices.iter().filter(|notice| notice.importance == Importance::Page).count()
}

fn unprotected(harness: &Harness) -> Vec<Option<Reason>> {
    let services = harness.engine.status(harness.now).protection;
    services.into_iter().map(|service| service.unprotected.map(|unprotected| unprotected.reason)).collect()
}

#[test]
fn window_holds_pages_and_failover_until_it_ends_also_across_a_restart() {
    let mut harness = Harness::settled(service_settings(&["shop"], |_| ()));
    harness.command(start(scope(&[], &[]), 300)).unwrap();
    let end = harness.now.wall + Duration::from_secs(300);
    harness.fail_probes(&["shop"]);
    harness.run_for(100);
    harness.restart(usize::MAX);
    harness.run_for(195);
    assert!(harness.engine.incidents().is_empty());
    assert_eq!(page_count(&harness), 0);
    assert_eq!(unprotected(&harness), [Some(Reason::Maintenance)]);

    harness.run_for(10);
    assert!(harness.runs().is_empty(), "`confirm_for` starts when the window ends");
    assert!(harness.engine.ledger().open_incidents().all(|incident| incident.outage_start >= end));
    assert_eq!(harness.notices_of(NoticeKind::IncidentOpened)[0].importance, Importance::Page);
    harness.run_for(10);
    assert_eq!(harness.runs().len(), 1);
    assert!(harness.engine.status(harness.now).maintenance.is_empty());
}

#[test]
fn other_services_stay_protected() {
    let mut harness = Harness::settled(service_settings(&["auth", "shop"], |_| ()));
    harness.command(start(scope(&["shop"], &[]), 600)).unwrap();
    assert_eq!(unprotected(&harness), [None, Some(Reason::Maintenance)]);
    harness.fail_probes(&["auth", "shop"]);
    harness.run_for(60);
    assert_eq!(harness.runs().iter().map(|run| run.service.as_str()).collect::<Vec<_>>(), ["auth"]);
}

#[test]
fn probe_window_explains_only_that_probe() {
    let mut harness = Harness::settled(settings());
    harness.command(start(scope(&[], &["cache"]), 600)).unwrap();
    assert_eq!(unprotected(&harness), [Some(Reason::Maintenance)]);
    harness.fail_probes(&["api", "cache"]);
    harness.run_for(60);
    assert!(harness.engine.incidents().is_empty());
    harness.start_outage();
    harness.run_for(30);
    assert_eq!(harness.runs().len(), 1);
}

#[test]
fn outage_pages_but_does_not_fail_over_to_a_standby_under_maintenance() {
    let mut harness = Harness::settled(settings());
    harness.command(start(scope(&[], &["standby"]), 600)).unwrap();
    harness.start_outage();
    harness.run_for(60);
    assert_eq!(harness.decision(), "hold:paused");
    let holding = harness.notices_of(NoticeKind::Holding)[0];
    assert!(holding.importance == Importance::Page && holding.subject.contains("maintenance of probe standby"));
}

#[test]
fn open_incident_is_silenced_and_not_reported_as_over() {
    let mut harness = Harness::in_outage(settings(), 6);
    harness.command(start(scope(&["shop"], &[]), 600)).unwrap();
    harness.notices.clear();
    harness.run_for(60);
    assert_eq!((harness.decision().as_str(), page_count(&harness)), ("hold:paused", 0));
    assert!(harness.notices_of(NoticeKind::IncidentClosed).is_empty());
    harness.command(failover(REGIONAL)).expect("an operator may still fail over");
}

#[test]
fn planned_window_starts_and_can_be_ended_early() {
    let planned = |schedule: &str| PlannedMaintenance {
        name: "often".into(),
        scope: scope(&["shop"], &[]),
        start: MaintenanceStart::Repeating(Box::new(Schedule::parse(schedule).unwrap())),
        duration: HumanDuration::secs(120),
        reason: None,
    };
    let mut harness = Harness::settled(settings_with(|s| s.maintenance = vec![planned("*/5 * * * *")]));
    let mut observed = Vec::new();
    for _ in 0..600 {
        harness.run_for(1);
        observed.push(unprotected(&harness) == [Some(Reason::Maintenance)]);
    }
    assert_eq!(observed.iter().filter(|is_open| **is_open).count(), 240);

    while unprotected(&harness) == [None] {
        harness.run_for(1);
    }
    let end = || Command::EndMaintenance { scope: scope(&["shop"], &[]) };
    assert!(harness.command_as("bob", Role::Operator, end()).is_err(), "the configuration set it");
    harness.command(end()).unwrap();
    assert_eq!(unprotected(&harness), [None]);
    let mut reopened = 0;
    for _ in 0..300 {
        harness.run_for(1);
        reopened += usize::from(unprotected(&harness) != [None]);
    }
    assert!(reopened > 0, "the next occurrence is not affected");
}

#[test]
fn resume_ends_only_the_daemon_wide_window() {
    let mut harness = Harness::settled(settings());
    harness.command(start(scope(&[], &[]), 600)).unwrap();
    harness.command(start(scope(&["shop"], &[]), 600)).unwrap();
    let answer = harness.command(Command::Resume).unwrap().text;
    assert!(answer.contains("`failoverd resume --service shop`"), "{answer}");
    let open = harness.engine.status(harness.now).maintenance;
    assert_eq!(open.into_iter().map(|window| window.scope).collect::<Vec<_>>(), [scope(&["shop"], &[])]);
}

#[test]
fn invalid_windows_are_refused() {
    let mut harness = Harness::settled(settings());
    for (command, expected) in [
        (start(scope(&["shpo"], &[]), 60), "no service `shpo`"),
        (start(scope(&[], &["apl"]), 60), "no probe `apl`"),
        (start(scope(&[], &[]), 0), "at most 30d"),
        (start(scope(&[], &[]), 31 * 86_400), "at most 30d"),
        (Command::EndMaintenance { scope: scope(&["shop"], &[]) }, "no maintenance window"),
    ] {
        let message = harness.command(command).unwrap_err().message;
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn operator_replaces_and_ends_only_their_own_window() {
    let mut harness = Harness::settled(settings());
    let owners = |harness: &Harness| {
        Vec::from_iter(harness.engine.status(harness.now).maintenance.into_iter().map(|window| window.by))
    };
    let end = || Command::EndMaintenance { scope: scope(&["shop"], &[]) };
    harness.command_by("ann", start(scope(&["shop"], &[]), 600)).unwrap();
    for seconds in [900, 1200] {
        harness.command_as("bob", Role::Operator, start(scope(&["shop"], &[]), seconds)).unwrap();
    }
    assert_eq!(owners(&harness), ["ann", "bob"]);
    harness.command_as("bob", Role::Operator, end()).unwrap();
    assert_eq!(owners(&harness), ["ann"]);
    assert_eq!(harness.command_as("bob", Role::Operator, end()).unwrap_err().code, "role");
}
