//! Notifications for an open incident: escalation levels, the response deadline and status updates.

use std::time::Duration;

use crate::commands::approve_incident;
use failoverd_kernel::Command;
use failoverd_kernel::model::*;

use crate::harness::Harness;
use crate::settings::*;

fn minutes(minutes: u64) -> HumanDuration {
    HumanDuration::secs(minutes * 60)
}

fn level(after: u64, to: &str, route: &str) -> EscalationLevel {
    EscalationLevel { after: minutes(after), to: Some(to.into()), routes: vec![route.into()] }
}

fn p0_severity() -> SeveritySettings {
    SeveritySettings {
        name: Severity("P0".into()),
        respond_within: Some(minutes(5)),
        update_every: None,
        routes: Some(vec!["chat".into()]),
        escalate: vec![level(0, "L1", "pager"), level(15, "L2", "boss"), level(30, "L3", "board")],
        escalate_until: EscalateUntil::Answered,
        duties: Vec::new(),
    }
}

fn with_severity(change: impl FnOnce(&mut SeveritySettings)) -> Settings {
    settings_with(|s| {
        s.scenarios[0].mode = Mode::AlertOnly;
        let mut severity = p0_severity();
        change(&mut severity);
        s.severities = vec![severity];
    })
}

/// Returns the escalation notices as (minutes since the incident opened, receivers).
fn escalations(harness: &Harness) -> Vec<(u64, String)> {
    let incident = harness.engine.ledger().incidents.values().next_back().unwrap();
    let summarize = |notice: &&Notice| (notice.at.since(incident.opened).as_secs() / 60, receivers(notice));
    harness.notices_of(NoticeKind::Escalated).iter().map(summarize).collect()
}

fn receivers(notice: &Notice) -> String {
    let routes = notice.routes.as_deref().unwrap_or_default();
    routes.iter().map(RouteName::as_str).collect::<Vec<_>>().join(" ")
}

#[test]
fn levels_are_notified_in_order_until_response() {
    let mut harness = Harness::in_outage(with_severity(|_| {}), 40 * 60);
    assert_eq!(escalations(&harness), [(15, "boss".to_owned()), (30, "board".to_owned())]);
    let opened = harness.notices_of(NoticeKind::IncidentOpened);
    assert_eq!(receivers(opened[0]), "chat pager", "the first rung is told by the opening, and no other");
    harness.run_for(600);
    assert_eq!(escalations(&harness).len(), 2, "each rung once");
    harness.end_outage();
    harness.run_for(10);
    let closed = harness.notices_of(NoticeKind::IncidentClosed);
    assert_eq!(receivers(closed[0]), "chat pager boss board", "whoever was told hears of the end");
}

#[test]
fn response_stops_escalation() {
    for response in ["ack", "approve", "deny"] {
        let mut settings = with_severity(|_| {});
        settings.scenarios[0].mode = Mode::Approve;
        settings.scenarios[0].rto = HumanDuration::secs(7200);
        let mut harness = Harness::in_outage(settings, 16 * 60);
        assert_eq!(escalations(&harness).len(), 1, "{response}");
        let incident = harness.incident();
        harness
            .command(match response {
                "ack" => Command::Ack { incident },
                "approve" => approve_incident(incident),
                _ => Command::Deny { incident },
            })
            .unwrap();
        harness.run_for(20 * 60);
        assert_eq!(escalations(&harness).len(), 1, "{response}");
    }
}

#[test]
fn closing_incident_stops_escalation_but_run_does_not() {
    let mut harness = Harness::in_outage(with_severity(|_| {}), 10 * 60);
    harness.end_outage();
    harness.run_for(30 * 60);
    assert!(escalations(&harness).is_empty());
    let mut auto_mode = with_severity(|_| {});
    auto_mode.scenarios[0].mode = Mode::Auto;
    let harness = Harness::in_outage(auto_mode, 20 * 60);
    assert_eq!((harness.result(), escalations(&harness).len()), (Some(RunResult::Done), 1));
}

#[test]
fn restart_neither_repeats_nor_skips_levels() {
    let mut harness = Harness::in_outage(with_severity(|_| {}), 16 * 60);
    let records = harness.durable.len();
    harness.restart(records);
    harness.run_for(60);
    assert_eq!(escalations(&harness).len(), 1, "the rung of 15 minutes was told by the former life");
    assert_eq!(harness.notices_of(NoticeKind::Unanswered).len(), 1);
    harness.run_for(15 * 60);
    assert_eq!(escalations(&harness)[1], (30, "board".to_owned()));
    // The incident's opening was journaled but its first escalation level was not, so the restarted daemon notifies
    // that level.
    let mut harness = Harness::in_outage(with_severity(|_| {}), 10);
    let opened =
        harness.durable.iter().position(|record| matches!(record.entry, JournalEntry::IncidentOpened { .. })).unwrap()
            + 1;
    harness.restart(opened);
    harness.run_for(5);
    assert_eq!(escalations(&harness), [(0, "pager".to_owned())]);
}

#[test]
fn reload_changes_only_future_levels() {
    let mut harness = Harness::in_outage(with_severity(|_| {}), 16 * 60);
    harness.reload(with_severity(|severity| {
        severity.escalate = vec![level(0, "L1", "pager"), level(15, "L2", "boss"), level(20, "L2b", "deputy")];
    }));
    harness.run_for(30 * 60);
    assert_eq!(escalations(&harness), [(15, "boss".to_owned()), (20, "deputy".to_owned())]);
}

#[test]
fn clock_jump_does_not_shift_escalation() {
    for jump in [-7_200_000, 7_200_000] {
        let mut harness = Harness::in_outage(with_severity(|_| {}), 60);
        harness.clock_offset_ms += jump;
        harness.run_for(13 * 60);
        assert!(escalations(&harness).is_empty(), "{jump}");
        harness.run_for(60 + 10);
        assert_eq!(harness.notices_of(NoticeKind::Escalated).len(), 1, "{jump}");
    }
}

#[test]
fn missed_response_deadline_pages() {
    let mut harness = Harness::in_outage(with_severity(|_| {}), 4 * 60);
    assert!(harness.notices_of(NoticeKind::Unanswered).is_empty());
    harness.run_for(70);
    let pages = harness.notices_of(NoticeKind::Unanswered);
    assert_eq!((pages.len(), pages[0].importance, receivers(pages[0])), (1, Importance::Page, "chat pager".into()));
    assert!(harness.engine.status(harness.now).escalations[0].unanswered);
    let mut answered = Harness::in_outage(with_severity(|_| {}), 60);
    answered.command(Command::Ack { incident: answered.incident() }).unwrap();
    answered.run_for(600);
    assert!(answered.notices_of(NoticeKind::Unanswered).is_empty());
}

#[test]
fn status_updates_repeat_until_incident_closes() {
    let mut harness = Harness::in_outage(with_severity(|severity| severity.update_every = Some(minutes(10))), 35 * 60);
    let updates = harness.notices_of(NoticeKind::StatusUpdate);
    assert_eq!(updates.len(), 3);
    let situation = updates[0].situation.clone().unwrap();
    assert_eq!(situation.stage, Stage::Investigating);
    let next = situation.next_update.unwrap().since(updates[0].at);
    assert!(next.abs_diff(Duration::from_secs(600)) < Duration::from_secs(2), "{next:?}");
    assert!(
        updates[0].body.contains("Known: since ") && updates[0].body.contains("Next update: "),
        "{}",
        updates[0].body
    );
    harness.command(Command::Ack { incident: harness.incident() }).unwrap();
    harness.run_for(600);
    assert_eq!(harness.notices_of(NoticeKind::StatusUpdate).len(), 4, "an answer does not end them");
    harness.end_outage();
    harness.run_for(3600);
    assert_eq!(harness.notices_of(NoticeKind::StatusUpdate).len(), 4);
}

#[test]
fn updates_missed_during_downtime_are_sent_once_and_counted() {
    let mut harness = Harness::in_outage(with_severity(|severity| severity.update_every = Some(minutes(10))), 60);
    harness.set_time(harness.now.mono + Duration::from_secs(900));
    harness.set_time(harness.now.mono + Duration::from_secs(900));
    let records = harness.durable.len();
    harness.restart(records);
    let entry = harness.durable.iter().find_map(|record| match &record.entry {
        JournalEntry::StatusUpdated { late, missed, .. } => Some((late.get().as_secs() / 60, *missed)),
        _ => None,
    });
    assert_eq!(entry, Some((20, 2)));
    harness.run_for(5);
    assert_eq!(harness.notices_of(NoticeKind::StatusUpdate).len(), 1);
}

#[test]
fn incident_stage_follows_run() {
    let mut settings = with_severity(|_| {});
    settings.scenarios[0].mode = Mode::Auto;
    let mut harness = Harness::in_outage(settings, 40);
    harness.end_outage();
    harness.run_for(10);
    let stage = |kind| harness.notices_of(kind)[0].situation.as_ref().unwrap().stage;
    assert_eq!(stage(NoticeKind::IncidentOpened), Stage::Investigating);
    assert_eq!(stage(NoticeKind::RunStarted), Stage::Identified);
    assert_eq!(stage(NoticeKind::RunEnded), Stage::Monitoring);
    assert_eq!(stage(NoticeKind::IncidentClosed), Stage::Resolved);
}

#[test]
fn no_escalation_without_configured_severities() {
    let harness = Harness::in_outage(settings(), 3600);
    assert!(harness.notices.iter().all(|notice| notice.routes.is_none()));
    assert!(harness.engine.status(harness.now).escalations.is_empty());
    assert_eq!(harness.notices_of(NoticeKind::StatusUpdate).len(), 0);
}

#[test]
fn escalation_includes_open_approval_request() {
    let mut settings = with_severity(|_| {});
    settings.scenarios[0].mode = Mode::Approve;
    settings.scenarios[0].rto = HumanDuration::secs(7200);
    let mut harness = Harness::in_outage(settings, 20 * 60);
    harness.run_for(1);
    let escalation = harness.notices.iter().rfind(|notice| notice.kind == NoticeKind::Escalated).expect("somebody was");
    assert!(escalation.approval.is_some(), "with the question");
    assert!(escalation.body.starts_with("Fail over? Answer by 0"), "{}", escalation.body);
}
