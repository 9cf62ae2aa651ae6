//! Incidents that operators declare, and public notices to customers.

use failoverd_kernel::model::access::Role;
use failoverd_kernel::model::*;
use failoverd_kernel::{Answer, Command, Refusal};

use crate::harness::Harness;
use crate::settings::*;

fn severity(name: &str) -> SeveritySettings {
    SeveritySettings {
        name: Severity(name.into()),
        respond_within: Some(HumanDuration::secs(300)),
        update_every: Some(HumanDuration::secs(900)),
        routes: None,
        escalate: vec![
            EscalationLevel { after: HumanDuration::ZERO, to: Some("L1".into()), routes: vec!["pager".into()] },
            EscalationLevel { after: HumanDuration::secs(1800), to: Some("L2".into()), routes: vec!["boss".into()] },
        ],
        escalate_until: EscalateUntil::Answered,
        duties: vec![Duty {
            name: "post-mortem".into(),
            after: HumanDuration::secs(3600),
            from: DutyFrom::Closed,
            message: "Write it.".into(),
            remind_before: HumanDuration::ZERO,
        }],
    }
}

fn public_settings(change: impl FnOnce(&mut Settings)) -> Settings {
    settings_with(|s| {
        s.severities = vec![severity("P0")];
        s.public_routes = vec!["clients".into()];
        change(s);
    })
}

fn declare(harness: &mut Harness, summary: &str, public: bool) -> Result<Answer, Refusal> {
    harness.command(Command::Declare { severity: Severity("P0".into()), what: summary.into(), since: None, public })
}

/// Returns the public notices as (seconds since the outage started, kind, stage).
fn public_notices(harness: &Harness) -> Vec<(u64, NoticeKind, &'static str)> {
    let public = harness.notices.iter().filter_map(|notice| {
        let situation = notice.situation.as_ref().filter(|situation| situation.is_for_public)?;
        Some((notice.at.since(situation.outage_start).as_secs(), notice.kind, situation.stage.name()))
    });
    public.collect()
}

#[test]
fn declared_incident_lifecycle() {
    let mut rotate = small_plan("rotate", "revoke", EffectKind::Route);
    rotate.steps.push(step_with_work("settle", &["revoke"], Work::Wait { duration: HumanDuration::secs(5) }));
    let mut harness = Harness::settled(public_settings(|s| s.plans.push(rotate)));
    let answer = declare(&mut harness, "A payment key is on GitHub", false).unwrap();
    let id = harness.incident();
    assert!(answer.text.starts_with(&format!("{id} is open")), "{}", answer.text);
    let status = harness.engine.status(harness.now);
    assert_eq!((status.declared[0].what.as_str(), status.escalations[0].told.len()), ("A payment key is on GitHub", 1));
    harness.run_for(40 * 60);
    let count = |harness: &Harness, kind| harness.notices_of(kind).len();
    assert_eq!(count(&harness, NoticeKind::Unanswered), 1);
    assert_eq!((count(&harness, NoticeKind::Escalated), count(&harness, NoticeKind::StatusUpdate)), (1, 2));

    let execute = |incident: &IncidentId| Command::Execute {
        plan: "rotate".into(),
        parameters: Arguments::new(),
        kind: RunKind::Ungraceful,
        allow_data_loss: None,
        incident: Some(incident.clone()),
        anyway: false,
    };
    harness.command(execute(&id)).unwrap();
    let early = harness.command(Command::Close { incident: id.clone(), note: None }).unwrap_err();
    assert!(early.message.contains("is active for it"), "{}", early.message);
    harness.run_for(10);
    assert_eq!(harness.latest_run().incident.as_ref(), Some(&id));

    // The incident stays open across a restart and a reload.
    harness.restart(harness.durable.len());
    harness.reload(public_settings(|_| {}));
    harness.run_for(10);
    assert!(harness.engine.incidents()[0].closed.is_none());

    harness.command(Command::Close { incident: id.clone(), note: Some("rotated".into()) }).unwrap();
    let closed = &harness.engine.incidents()[0];
    let line = "incident closed: by ann: rotated";
    assert!(closed.closed.is_some() && closed.timeline.iter().any(|event| event.text == line), "{closed:?}");
    assert_eq!(harness.engine.status(harness.now).follow_ups.len(), 1);
    assert!(public_notices(&harness).is_empty(), "nobody outside has to know");
}

#[test]
fn invalid_declaration_is_refused_with_reason() {
    let mut harness = Harness::settled(public_settings(|_| {}));
    let mut assert_refused = |command, fragment: &str| {
        let refusal = harness.command(command).unwrap_err();
        assert!(refusal.message.contains(fragment), "{}", refusal.message);
    };
    let declaration = |severity: &str, summary: &str, since| Command::Declare {
        severity: Severity(severity.into()),
        what: summary.into(),
        since,
        public: false,
    };
    assert_refused(declaration("P9", "x y", None), "there is no severity P9; there are: P0");
    assert_refused(declaration("P0", "  ", None), "describe in a few words");
    assert_refused(declaration("P0", &"x ".repeat(100), None), "the limit is 120");
    assert_refused(declaration("P0", "x y", Some(WallTime(i64::MAX))), "in the future");
    assert_refused(Command::Close { incident: "INC-0".into(), note: None }, "there is no incident");
    let viewer = harness.command_as("eve", Role::Viewer, declaration("P0", "x y", None));
    assert_eq!(viewer.unwrap_err().code, "role");
    harness.command(declaration("P0", REGIONAL, None)).unwrap();
    assert!(harness.command(declaration("P0", REGIONAL, None)).unwrap_err().message.contains("has the same"));
    // The declared incident has a scenario's name but is independent of that scenario.
    harness.start_outage();
    harness.run_for(40);
    assert_eq!(harness.engine.incidents().len(), 2);
    let scenario_incident = harness.engine.incidents()[0].id.clone();
    let refusal = harness.command(Command::Close { incident: scenario_incident, note: None }).unwrap_err();
    assert!(refusal.message.contains("closes automatically when the condition of"), "{}", refusal.message);
}

#[test]
fn public_notices_start_at_confirmation_and_end_after_recovery() {
    let slow = |s: &mut Settings| s.scenarios[0].confirm_for = HumanDuration::secs(60);
    let mut harness = Harness::settled(public_settings(slow));
    harness.start_outage();
    harness.run_for(30);
    harness.end_outage();
    harness.run_for(120);
    assert_eq!(harness.engine.incidents().len(), 1);
    assert!(public_notices(&harness).is_empty(), "it was over before it was one: {:?}", public_notices(&harness));

    harness.start_outage();
    harness.run_for(2000);
    assert_eq!(harness.result(), Some(RunResult::Done), "failed over; the old region stays down");
    let notices = public_notices(&harness);
    let stages: Vec<_> = notices.iter().map(|(_, kind, stage)| (*kind, *stage)).collect();
    let expected = [
        (NoticeKind::RunStarted, "identified"),
        (NoticeKind::RunRecovered, "monitoring"),
        (NoticeKind::StatusUpdate, "monitoring"),
        (NoticeKind::IncidentClosed, "resolved"),
    ];
    assert_eq!(stages, expected, "{notices:?}");
    assert!(notices[0].0 >= 60 && notices[1].0 < 120, "{notices:?}");
    harness.end_outage();
    harness.run_for(60);
    assert_eq!(public_notices(&harness).len(), expected.len(), "its end is no news to them");
}

/// Building a new replica takes hours, and customers do not wait for it.
#[test]
fn reported_downtime_excludes_post_recovery_steps() {
    let mut harness = Harness::settled(public_settings(|s| {
        let work = Work::Wait { duration: HumanDuration::secs(1500) };
        let mut last = Step { timeout: HumanDuration::secs(3000), ..step_with_work("new-replica", &["tell"], work) };
        last.terms.post_recovery = true;
        s.plans[0].steps.push(last);
    }));
    harness.start_outage();
    harness.run_for(1400);
    assert_eq!(harness.result(), None, "the run continues");
    let situations = harness
        .notices
        .iter()
        .filter_map(|notice| notice.situation.as_ref())
        .filter(|situation| situation.is_for_public);
    let downtimes: Vec<_> =
        situations.filter_map(|situation| Some(situation.back?.since(situation.outage_start).as_secs())).collect();
    assert!(
        downtimes.len() > 2 && downtimes[0] < 120 && downtimes.iter().all(|downtime| *downtime == downtimes[0]),
        "{downtimes:?}"
    );
}

/// The less severe incident is not public, and it does not affect the public notices of other incidents.
#[test]
fn incident_without_public_receiver_sends_no_public_notice() {
    let quiet = |s: &mut Settings| {
        s.severities.push(SeveritySettings { routes: Some(vec!["pager".into()]), ..severity("P2") });
        s.severities[0].routes = Some(vec!["pager".into(), "clients".into()]);
        let small = scenario("cache-only", down("cache"), "regional");
        s.scenarios.push(ScenarioSettings { plan: None, severity: Severity("P2".into()), ..small });
    };
    let mut harness = Harness::settled(public_settings(quiet));
    harness.set_observation("cache", failing_probe());
    harness.run_for(120);
    assert_eq!(harness.engine.incidents().len(), 1);
    assert!(public_notices(&harness).is_empty(), "{:?}", public_notices(&harness));
    harness.start_outage();
    harness.run_for(2000);
    let kinds: Vec<_> = public_notices(&harness).into_iter().map(|(_, kind, _)| kind).collect();
    assert_eq!(kinds.last(), Some(&NoticeKind::IncidentClosed), "{kinds:?}");
}

/// The scenario that detects the outage first is covered by the scenario that acts.
#[test]
fn public_resolution_is_sent_when_first_incident_is_covered() {
    let narrow = |s: &mut Settings| {
        s.scenarios.push(ScenarioSettings { plan: None, ..scenario("api-only", down("api"), "regional") });
    };
    let mut harness = Harness::settled(public_settings(narrow));
    harness.set_observation("api", failing_probe());
    harness.run_for(4);
    harness.start_outage();
    harness.run_for(2000);
    assert_eq!(harness.result(), Some(RunResult::Done));
    let notices = public_notices(&harness);
    let kinds: Vec<_> = notices.iter().map(|(_, kind, _)| *kind).collect();
    assert!(kinds.contains(&NoticeKind::RunRecovered), "{notices:?}");
    assert_eq!(kinds.last(), Some(&NoticeKind::IncidentClosed), "{notices:?}");
}

#[test]
fn public_declaration_sends_public_notices() {
    let mut harness = Harness::settled(public_settings(|_| {}));
    declare(&mut harness, "Payments are counted twice", true).unwrap();
    harness.run_for(1000);
    let id = harness.incident();
    harness.command(Command::Close { incident: id, note: None }).unwrap();
    let stages: Vec<_> = public_notices(&harness).into_iter().map(|(_, kind, _)| kind).collect();
    assert_eq!(stages, [NoticeKind::IncidentOpened, NoticeKind::StatusUpdate, NoticeKind::IncidentClosed]);
}

#[test]
fn escalation_can_continue_until_recovery() {
    for (until, expected_escalations) in [(EscalateUntil::Answered, 0), (EscalateUntil::Recovered, 1)] {
        let mut harness = Harness::settled(public_settings(|s| s.severities[0].escalate_until = until));
        declare(&mut harness, "Logins fail for some", false).unwrap();
        let incident = harness.incident();
        harness.command(Command::Ack { incident }).unwrap();
        harness.run_for(3000);
        let notices = harness.notices_of(NoticeKind::Escalated);
        assert_eq!(notices.len(), expected_escalations, "{until:?}");
        assert!(
            notices.iter().all(|notice| notice.subject.contains("not resolved after 30 min, escalated to L2")),
            "{notices:?}"
        );
        assert!(harness.notices_of(NoticeKind::Unanswered).is_empty());
    }
}
