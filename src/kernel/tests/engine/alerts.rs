//! Alerts: each cause has its own key, which is open exactly while the cause lasts, and nothing pages without a cause.

use std::assert_matches;
use std::time::Duration;

use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEvent};

use crate::commands::approve;
use crate::harness::Harness;
use crate::settings::*;

fn is_open(harness: &Harness, key: &AlertKey) -> bool {
    harness.engine.open_alerts(harness.now).contains(key)
}

/// Returns the key of the newest notice of this kind, which must be open.
fn open_key(harness: &Harness, kind: NoticeKind) -> AlertKey {
    let key = harness.notices_of(kind).last().unwrap_or_else(|| panic!("no {kind:?}")).alert().key;
    assert!(is_open(harness, &key), "{key}");
    key
}

fn pages(harness: &Harness) -> Vec<&str> {
    let pages = harness.notices.iter().filter(|notice| notice.importance == Importance::Page);
    pages.map(|notice| notice.subject.as_str()).collect()
}

fn restart(harness: &mut Harness) {
    harness.notices.clear();
    harness.restart(harness.durable.len());
}

#[test]
fn incident_and_approval_request_have_separate_alerts() {
    let mut harness = Harness::in_outage(settings_with(|s| s.mode = Mode::Approve), 20);
    let (incident, question) =
        (open_key(&harness, NoticeKind::IncidentOpened), open_key(&harness, NoticeKind::ApprovalAsked));
    assert_eq!(question.to_string(), format!("{incident}/question"));
    restart(&mut harness);
    let restated: Vec<_> = harness.engine.restate_alerts(harness.now).iter().map(|notice| notice.alert().key).collect();
    assert_eq!(restated, [incident.clone(), question.clone()]);
    harness.run_for(20);
    harness.command(approve(&harness)).unwrap();
    harness.run_for(20);
    assert!(is_open(&harness, &incident) && !is_open(&harness, &question));
    harness.end_outage();
    harness.run_for(20);
    assert!(!is_open(&harness, &incident));
}

#[test]
fn each_approval_step_has_its_own_alert() {
    let ask = |name, after| step_with_work(name, after, Work::Approval { message: "Go on?".into() });
    let mut harness = Harness::in_outage(with_steps(vec![ask("first", &[]), ask("second", &["first"])]), 20);
    let first = open_key(&harness, NoticeKind::ApprovalAsked);
    harness.command(Command::StepApprove { run: None, step: "first".into() }).unwrap();
    assert_ne!(open_key(&harness, NoticeKind::ApprovalAsked), first);
    assert!(!is_open(&harness, &first));
}

#[test]
fn blind_alert_lasts_across_a_restart_and_ends_with_its_cause() {
    let mut harness = Harness::settled(settings());
    PRIMARY_PROBES.iter().for_each(|probe| harness.set_observation(probe, unknown_probe()));
    harness.run_for(30);
    let key = open_key(&harness, NoticeKind::Blind);
    assert_eq!(key.to_string(), "blind/regional");
    restart(&mut harness);
    assert!(is_open(&harness, &key));
    harness.end_outage();
    harness.run_for(5);
    assert!(!is_open(&harness, &key));
}

#[test]
fn down_probe_without_incident_is_reported_and_pages_once_the_backup_fails() {
    let mut harness = Harness::settled(settings());
    harness.fail_probes(&["api"]);
    harness.run_for(8);
    assert!(harness.notices_of(NoticeKind::ProbeDown).is_empty(), "it is not confirmed yet");
    harness.run_for(60);
    let key = open_key(&harness, NoticeKind::ProbeDown);
    assert!(pages(&harness).is_empty());
    harness.fail_probes(&["standby"]);
    harness.run_for(60);
    assert_matches!(pages(&harness)[..], [page] if page.contains("api is down, and so is the backup"));
    harness.end_outage();
    harness.run_for(5);
    let statuses: Vec<_> =
        harness.notices_of(NoticeKind::ProbeDown).iter().map(|notice| notice.alert().status).collect();
    assert_eq!(statuses, [AlertStatus::Firing, AlertStatus::Firing, AlertStatus::Resolved]);
    assert!(!is_open(&harness, &key));
}

#[test]
fn down_probe_is_reported_once_and_not_beside_an_incident() {
    let with_second = |when: Condition| {
        let mut harness = Harness::settled(settings_with(|s| {
            s.mode = Mode::AlertOnly;
            s.scenarios.push(ScenarioSettings { service: "other".into(), ..scenario("second", when, "regional") });
        }));
        harness.fail_probes(&["api"]);
        harness.run_for(60);
        harness.notices_of(NoticeKind::ProbeDown).len()
    };
    assert_eq!(with_second(at_least(2, &["api", "db"])), 1);
    assert_eq!(with_second(down("api")), 0);
}

#[test]
fn restart_during_an_incident_pages_nobody() {
    let slow_backup = |s: &mut Settings| {
        s.scenarios[0].confirm_for = HumanDuration::ZERO;
        s.probes.iter_mut().filter(|probe| probe.name.as_str() == "standby").for_each(|probe| probe.rise = 8);
    };
    for change in [|_: &mut Settings| (), slow_backup] {
        let settings = settings_with(|s| {
            s.mode = Mode::AlertOnly;
            change(s);
        });
        let mut harness = Harness::in_outage(settings, 30);
        assert_eq!(harness.decision(), "alert");
        restart(&mut harness);
        harness.run_for(30);
        assert_eq!(pages(&harness), [""; 0]);
    }
}

#[test]
fn slow_probes_get_time_for_their_first_vote() {
    let mut harness = Harness::new(settings_with(|s| s.probes.iter_mut().for_each(|probe| probe.rise = 25)));
    harness.run_for(40);
    assert_eq!(pages(&harness), [""; 0]);
}

#[test]
fn stall_or_pause_after_a_failover_pages_nobody() {
    let mut harness = Harness::in_outage(settings_with(|s| s.tilt_for = HumanDuration::secs(30)), 30);
    assert_eq!(harness.result(), Some(RunResult::Done));
    harness.notices.clear();
    harness.set_time(harness.now.mono + Duration::from_secs(20));
    harness.send_event(EngineEvent::Tick);
    harness.send_event(EngineEvent::Stalled { by: Duration::from_secs(20) });
    harness.run_for(60);
    harness.command(Command::Pause).unwrap();
    harness.run_for(5);
    assert_eq!(pages(&harness), [""; 0]);
}

#[test]
fn repeated_stalls_page() {
    let mut harness = Harness::settled(settings());
    for _ in 0..8 {
        harness.send_event(EngineEvent::Stalled { by: Duration::from_secs(5) });
        harness.run_for(5);
    }
    assert_eq!(harness.notices_of(NoticeKind::Blind).len(), 1);
}
