//! The regional event as the unit of acknowledgement and approval: what one response covers, and what it does not.

use std::assert_matches;
use std::time::Duration;

use failoverd_kernel::journal::state::ledger::Ledger;
use failoverd_kernel::model::*;
use failoverd_kernel::report::view::{MemberState, PlanReadinessView, RequestView, RequestedLoss, StopKind};
use failoverd_kernel::{Command, Engine, EngineEvent};

use crate::commands::approve_incident;
use crate::harness::{Harness, Reply};
use crate::settings::*;

/// Each comes after the one before it.
const CHAIN: [&str; 3] = ["auth", "orders", "ship"];
/// A fourth service of the region, which depends on none.
const MAIL: &str = "mail";

fn region_settings(change: impl FnOnce(&mut Settings)) -> Settings {
    service_settings(&[CHAIN[0], CHAIN[1], CHAIN[2], MAIL], |s| {
        s.mode = Mode::Approve;
        let in_region = s.probes.iter_mut().filter(|probe| probe.name.as_str() != "standby");
        in_region.for_each(|probe| probe.region = Some("east".into()));
        (s.services[1].after, s.services[2].after) = (vec!["auth".into()], vec!["orders".into()]);
        change(s);
    })
}

/// Returns a daemon that asks about the chain of services.
fn asking(change: impl FnOnce(&mut Settings)) -> Harness {
    let mut harness = Harness::settled(region_settings(change));
    harness.fail_probes(&CHAIN);
    harness.run_for(15);
    harness
}

/// Makes every plan take this long.
fn slow_plans(seconds: u64) -> impl Fn(&mut Settings) {
    move |s| {
        let wait = step_with_work("wait", &[], Work::Wait { duration: HumanDuration::secs(seconds) });
        let wait = Step { estimate: HumanDuration::secs(seconds), timeout: HumanDuration::secs(seconds * 2), ..wait };
        s.plans.iter_mut().for_each(|plan| plan.steps.push(wait.clone()));
    }
}

fn end_outage(harness: &mut Harness) {
    CHAIN.iter().for_each(|probe| harness.set_observation(probe, up()));
    harness.run_for(10);
}

fn requests(harness: &Harness) -> Vec<RequestView> {
    harness.engine.status(harness.now).requests
}

fn request(harness: &Harness) -> RequestView {
    requests(harness).remove(0)
}

fn asked(request: &RequestView) -> Vec<&str> {
    request.services.iter().map(|entry| entry.service.as_str()).collect()
}

/// Returns the services with a run, in the order of their starts.
fn started(harness: &Harness) -> Vec<&str> {
    harness.runs().into_iter().map(|run| run.service.as_str()).collect()
}

fn incident_of(harness: &Harness, service: &str) -> IncidentId {
    harness.engine.ledger().open_incident(&service.into()).unwrap().id.clone()
}

fn approve_request(harness: &mut Harness, by: &str) -> String {
    let command = request(harness).approve();
    harness.command_by(by, command).unwrap().text
}

fn deny(harness: &mut Harness) {
    let event = harness.engine.status(harness.now).events.remove(0).name;
    harness.command_by("bob", Command::DenyEvent { event, except: Vec::new() }).unwrap();
}

fn pages(harness: &Harness) -> Vec<&str> {
    harness.notices_of(NoticeKind::ApprovalAsked).into_iter().map(|notice| notice.subject.as_str()).collect()
}

#[test]
fn one_request_and_one_approval_cover_all_waves() {
    let mut harness = asking(slow_plans(30));
    let shown = request(&harness);
    assert_eq!((asked(&shown), shown.waves, shown.duration), (CHAIN.to_vec(), 3, HumanDuration::secs(90)));
    let subject = "P0 east is down. Fail over 3 services? The loss of writes is unknown. Answer by";
    assert!(pages(&harness)[0].starts_with(subject) && pages(&harness)[0].contains(shown.event.as_str()));
    let reply = approve_request(&mut harness, "ann");
    assert_eq!(reply, format!("approved 3 services of {}: 1 started, 2 to follow", shown.event));
    let event = harness.engine.regional_event(harness.now, &shown.event).unwrap();
    let states: Vec<_> = event.members.iter().map(|member| member.state).collect();
    assert_eq!(states, [MemberState::Moving, MemberState::Approved, MemberState::Approved]);
    assert_eq!((event.acknowledged_by.as_deref(), event.responses.len()), (Some("ann"), 1));
    assert_eq!(harness.notices_of(NoticeKind::IncidentAcknowledged).len(), 1);
    harness.run_for(120);
    assert_eq!((started(&harness), pages(&harness).len()), (CHAIN.to_vec(), 1));
    end_outage(&mut harness);
    let ended = harness.engine.regional_event(harness.now, &shown.event).unwrap();
    assert!(ended.ended.is_some() && ended.all_back.is_some() && ended.members.len() == 3, "{ended:?}");
    assert_eq!(harness.engine.page_of_events(harness.now, &Default::default()).len(), 1);
}

#[test]
fn service_that_becomes_due_later_is_not_announced_again() {
    let mut harness = Harness::settled(region_settings(|s| s.scenarios[3].confirm_for = HumanDuration::secs(40)));
    harness.fail_probes(&["auth", MAIL]);
    harness.run_for(60);
    assert_eq!((harness.decision_of(MAIL).as_str(), pages(&harness).len()), ("ask_approval", 1));
}

#[test]
fn approval_of_one_incident_covers_no_other() {
    let mut harness = asking(|_| {});
    let auth = incident_of(&harness, "auth");
    harness.command(approve_incident(auth.clone())).unwrap();
    harness.run_for(20);
    assert_eq!((started(&harness), pages(&harness).len()), (vec!["auth"], 2));
    assert_eq!(harness.engine.incident(&auth).unwrap().acknowledged_by.as_deref(), Some("ann"));
}

#[test]
fn approval_outlasts_slow_waves_a_restart_and_a_snapshot() {
    let mut harness = asking(slow_plans(420));
    approve_request(&mut harness, "ann");
    harness.run_for(500);
    harness.restart(usize::MAX);
    let stored: Ledger = serde_json::from_str(&serde_json::to_string(harness.engine.ledger()).unwrap()).unwrap();
    assert_eq!(&stored, harness.engine.ledger());
    harness.engine = Engine::from_ledger(harness.engine.settings().clone(), stored, None, harness.now);
    let effects = harness.engine.start(harness.now, "test");
    harness.dispatch(effects);
    harness.run_for(500);
    assert_eq!((started(&harness), pages(&harness).len()), (CHAIN.to_vec(), 1));
}

#[test]
fn approval_survives_a_change_of_leader() {
    let mut harness = asking(slow_plans(30));
    approve_request(&mut harness, "ann");
    let mut successor = Harness::follower(region_settings(slow_plans(30)));
    successor.run_for(20);
    successor.fail_probes(&CHAIN);
    successor.run_for(15);
    successor.replicate(&harness.durable);
    successor.send_event(EngineEvent::Leads { term: Term(7) });
    successor.run_for(200);
    assert_eq!(started(&successor).last(), Some(&"ship"));
}

#[test]
fn approval_expires_when_no_run_is_in_progress_and_is_not_revived() {
    let mut harness = asking(|s| s.scenarios.iter_mut().for_each(|scenario| scenario.rto = HumanDuration::secs(7200)));
    let shown = request(&harness);
    harness.command(Command::Pause).unwrap();
    harness.command(shown.approve()).unwrap();
    harness.run_for(610);
    harness.command(Command::Resume).unwrap();
    harness.run_for(5);
    assert_eq!((started(&harness).len(), asked(&request(&harness))), (0, CHAIN.to_vec()));
    harness.command(approve_incident(incident_of(&harness, "auth"))).unwrap();
    harness.run_for(20);
    assert_eq!(started(&harness), ["auth"]);
}

#[test]
fn approval_expires_after_an_hour_even_while_a_run_is_active() {
    let mut harness = asking(slow_plans(3700));
    approve_request(&mut harness, "ann");
    harness.run_for(3720);
    assert_eq!((started(&harness), asked(&request(&harness))), (vec!["auth"], vec!["orders", "ship"]));
}

#[test]
fn approval_leaves_out_a_service_that_was_not_shown() {
    let mut harness = asking(|_| {});
    let shown = request(&harness);
    harness.fail_probes(&[MAIL]);
    harness.run_for(15);
    assert!(harness.command(shown.approve()).unwrap().text.contains("Not covered by this approval: mail"));
    harness.run_for(20);
    let next = request(&harness);
    assert_eq!((started(&harness), asked(&next), &next.event), (CHAIN.to_vec(), vec![MAIL], &shown.event));
    assert_eq!(harness.engine.incident(&incident_of(&harness, MAIL)).unwrap().acknowledged_by, None);
    assert_eq!(harness.command(shown.approve()).unwrap_err().code, "not_now");
}

#[test]
fn approval_does_not_cover_a_later_event() {
    let mut harness = asking(|_| {});
    let shown = request(&harness);
    harness.command(Command::Pause).unwrap();
    harness.command(shown.approve()).unwrap();
    end_outage(&mut harness);
    harness.command(Command::Resume).unwrap();
    harness.fail_probes(&CHAIN);
    harness.run_for(20);
    assert!(harness.command(shown.approve()).unwrap_err().message.contains("has ended"));
    assert!(started(&harness).is_empty() && request(&harness).event != shown.event);
}

#[test]
fn changed_plan_is_not_covered() {
    let changed = || {
        region_settings(|s| {
            slow_plans(30)(s);
            s.plans[2].steps.push(step("more", &[], EffectKind::Route));
        })
    };
    let mut before = asking(slow_plans(30));
    let shown = request(&before);
    before.reload(changed());
    assert!(before.command(shown.approve()).unwrap_err().message.contains("has changed"));

    let mut after = asking(slow_plans(30));
    approve_request(&mut after, "ann");
    after.reload(changed());
    after.run_for(120);
    assert_eq!((started(&after), asked(&request(&after))), (vec!["auth", "orders"], vec!["ship"]));
}

#[test]
fn each_service_passes_its_own_guards_at_its_turn() {
    let mut harness = asking(slow_plans(30));
    approve_request(&mut harness, "ann");
    harness.run_for(5);
    harness.fail_probes(&["standby"]);
    harness.run_for(60);
    assert_eq!((started(&harness), harness.decision_of("orders").as_str()), (vec!["auth"], "hold:standby_unhealthy"));
}

#[test]
fn excepted_service_stays_asked_and_a_misspelled_one_is_refused() {
    let mut harness = asking(|_| {});
    let without = |harness: &Harness, service: &str| {
        let mut command = request(harness).approve();
        if let Command::ApproveEvent { except, .. } = &mut command {
            except.push(service.into());
        }
        command
    };
    assert_eq!(harness.command(without(&harness, "shpi")).unwrap_err().code, "not_found");
    harness.command(without(&harness, "ship")).unwrap();
    harness.run_for(20);
    assert_eq!((started(&harness), asked(&request(&harness))), (vec!["auth", "orders"], vec!["ship"]));
}

#[test]
fn loss_is_accepted_only_where_it_is_above_the_rpo_and_up_to_the_allowance() {
    let mut harness = Harness::settled(region_settings(|s| {
        s.probes.extend([probe("behind"), probe("silent")]);
        for (index, standby) in [(0, "standby"), (1, "behind"), (3, "silent")] {
            let scenario = &mut s.scenarios[index];
            scenario.rpo = Some(HumanDuration::secs(60));
            scenario.replication =
                vec![ReplicationPair { standby: standby.into(), primary: Some(scenario.name.as_str().into()) }];
        }
    }));
    harness.set_observation("behind", lagging(Duration::from_secs(300)));
    harness.run_for(5);
    harness.fail_probes(&["auth", "orders", MAIL]);
    ["standby", "behind"].iter().for_each(|probe| harness.set_observation(probe, disconnected_standby()));
    harness.run_for(20);
    let shown = request(&harness);
    assert!(shown.largest_loss() >= Some(HumanDuration::secs(300)) && shown.has_unknown_loss(), "{shown:?}");
    let allow = |harness: &mut Harness, seconds, unknown| {
        let mut command = request(harness).approve();
        if let Command::ApproveEvent { allow_data_loss, allow_unknown_loss, .. } = &mut command {
            (*allow_data_loss, *allow_unknown_loss) = (Some(HumanDuration::secs(seconds)), unknown);
        }
        harness.command(command).unwrap();
        harness.run_for(10);
    };
    allow(&mut harness, 120, false);
    assert_eq!(started(&harness), ["auth"]);
    assert_matches!(harness.runs()[0].purpose, Purpose::Approved { allow_data_loss: None, .. });
    allow(&mut harness, 400, false);
    assert_eq!(
        (started(&harness), request(&harness).services[0].loss),
        (vec!["auth", "orders"], RequestedLoss::Unknown)
    );
    allow(&mut harness, 400, true);
    assert_eq!(started(&harness), ["auth", "orders", MAIL]);
}

#[test]
fn second_approver_is_asked_at_once_and_the_first_approval_is_kept() {
    let mut harness = asking(|s| s.scenarios[2].approvals = 2);
    assert!(approve_request(&mut harness, "ann").contains("Another approver has to approve ship"));
    assert!(pages(&harness)[1].starts_with("P0 east is down. Another approval is needed"), "{:?}", pages(&harness));
    harness.run_for(20);
    let open = request(&harness);
    assert_eq!((started(&harness), open.awaits("ann"), open.awaits("bob")), (vec!["auth", "orders"], false, true));
    assert!(harness.command_by("ann (signed link)", open.approve()).unwrap_err().message.contains("already approved"));
    approve_request(&mut harness, "bob");
    assert_eq!(started(&harness), CHAIN);
}

#[test]
fn denial_withdraws_an_approval_and_is_undone_only_knowingly() {
    let mut harness = asking(slow_plans(30));
    let shown = request(&harness);
    deny(&mut harness);
    assert!(harness.command(shown.approve()).unwrap_err().message.contains("denied by bob"));
    assert_eq!((requests(&harness).len(), request(&harness).denied_by.as_deref()), (1, Some("bob")));
    approve_request(&mut harness, "ann");
    deny(&mut harness);
    harness.run_for(60);
    assert_eq!(started(&harness), ["auth"]);
    approve_request(&mut harness, "ann");
    harness.run_for(90);
    assert_eq!(started(&harness), CHAIN);
}

#[test]
fn denial_of_one_service_is_an_exception_to_the_approval_of_its_event() {
    let mut harness = asking(|_| {});
    harness.command(Command::Deny { incident: incident_of(&harness, "ship") }).unwrap();
    approve_request(&mut harness, "ann");
    harness.run_for(20);
    assert_eq!(started(&harness), ["auth", "orders"]);
}

#[test]
fn more_severe_service_joins_the_event_and_pages_again() {
    let mut harness = Harness::settled(region_settings(|s| {
        s.scenarios[1..].iter_mut().for_each(|scenario| scenario.severity = Severity("P1".into()));
        s.services.iter_mut().for_each(|service| service.after.clear());
    }));
    harness.fail_probes(&[MAIL]);
    harness.run_for(5);
    let event = EventName::of(&incident_of(&harness, MAIL));
    harness.command(Command::AckEvent { event: event.clone() }).unwrap();
    harness.fail_probes(&["auth", "ship"]);
    harness.run_for(20);
    let acknowledged = |service| harness.engine.incident(&incident_of(&harness, service)).unwrap().acknowledged_by;
    assert_eq!((acknowledged("ship").as_deref(), acknowledged("auth")), (Some("ann"), None));
    let alerts: Vec<_> =
        harness.notices_of(NoticeKind::IncidentOpened).iter().map(|notice| notice.alert().key).collect();
    assert!(alerts[1] != alerts[0] && alerts[2] == alerts[0], "{alerts:?}");
    assert!(harness.engine.open_alerts(harness.now).is_superset(&alerts.into_iter().collect()));
    assert_eq!((request(&harness).event, request(&harness).services.len()), (event, 3));
}

#[test]
fn service_that_still_worked_after_the_page_pages_again() {
    let mut harness = Harness::settled(region_settings(|s| {
        s.services.iter_mut().for_each(|service| service.after.clear());
    }));
    harness.fail_probes(&[MAIL]);
    harness.run_for(60);
    harness.fail_probes(&["auth"]);
    // That is beyond `confirm_for` too, but within the time that the second alert covers.
    harness.run_for(40);
    harness.fail_probes(&["ship"]);
    harness.run_for(15);
    let alerts: Vec<_> =
        harness.notices_of(NoticeKind::IncidentOpened).iter().map(|notice| notice.alert().key).collect();
    assert!(alerts[1] != alerts[0] && alerts[2] == alerts[1], "{alerts:?}");
    assert_eq!(requests(&harness).len(), 1, "it is still one event");
}

#[test]
fn request_names_the_plans_that_are_not_ready() {
    let harness = asking(|_| {});
    let verdict = Readiness::NotReady { reason: "no quota".into() };
    let (plan, at) = ("ship".into(), harness.now.wall);
    let checked = PlanReadinessView { plan, at, verdict, findings: [0, 1, 0], later: 0, drift: 0, unchecked: 0 };
    let status = harness.engine.status(harness.now).with_readiness(vec![checked]);
    let unready = &status.requests[0].not_ready;
    assert_eq!((unready.len(), unready[0].service.as_str(), unready[0].reason.as_str()), (1, "ship", "no quota"));
}

#[test]
fn runs_that_stopped_alike_are_retried_skipped_and_resumed_together() {
    let services = ["auth", "orders", "ship", MAIL];
    let mut harness = Harness::settled(region_settings(|s| {
        s.mode = Mode::Auto;
        s.services.iter_mut().for_each(|service| service.after.clear());
    }));
    for service in services {
        let reason = if service == MAIL { "access denied".to_owned() } else { format!("{service}: quota exceeded") };
        let refusal = Reply::Return(CallOutcome::Applied(Applied::Refused { reason, again: false }));
        harness.script_replies(&format!("route-{service}"), Phase::Apply, [refusal]);
    }
    harness.fail_probes(&services);
    harness.run_for(20);
    let groups = harness.engine.status(harness.now).stopped_groups();
    let sizes: Vec<_> = groups.iter().map(|group| (group.kind, group.steps.len())).collect();
    assert_eq!(sizes, [(StopKind::Failed, 3), (StopKind::Failed, 1)]);
    let runs: Vec<RunId> = groups[0].steps.iter().map(|step| step.run.clone()).collect();
    runs.iter().for_each(|run| drop(harness.command(Command::PauseRun { run: run.clone() }).unwrap()));
    let retry = Command::RetrySteps { steps: groups[0].steps.clone() };
    assert_eq!(harness.command(retry.clone()).unwrap().text, "3 steps retried");
    assert_eq!(harness.command(retry).unwrap_err().code, "not_now", "they are not stopped any more");
    let resume = Command::ResumeRuns { runs };
    assert_eq!(harness.command_as("bob", access::Role::Operator, resume.clone()).unwrap_err().code, "role");
    assert_eq!(harness.command(resume).unwrap().text, "3 runs resumed");
    assert_eq!(harness.command(Command::SkipSteps { steps: groups[1].steps.clone() }).unwrap().text, "1 step skipped");
    harness.run_for(10);
    assert!(harness.runs().iter().all(|run| matches!(run.ended, Some((RunResult::Done, _)))));
}
