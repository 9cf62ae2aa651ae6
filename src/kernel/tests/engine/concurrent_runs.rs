//! Concurrent failovers of several services: dependency order, limits and isolation between runs.

use crate::commands::failover;
use failoverd_kernel::Command;
use failoverd_kernel::journal::state::run::StepState;
use failoverd_kernel::model::*;

use crate::harness::{Harness, Reply};
use crate::settings::*;

/// Makes the promotion of each named service hang.
fn hang_promotions(harness: &mut Harness, names: &[&str]) {
    names.iter().for_each(|name| harness.script_always(&format!("promote-{name}"), Phase::Apply, &Reply::Hang));
}

fn active_services(harness: &Harness) -> Vec<String> {
    harness.engine.ledger().active_runs().map(|run| run.service.to_string()).collect()
}

fn completed_runs(harness: &Harness) -> usize {
    harness.runs().iter().filter(|run| run.ended.is_some_and(|(result, _)| result == RunResult::Done)).count()
}

const SERVICE_NAMES: [&str; 3] = ["auth", "shop", "mail"];

#[test]
fn simultaneous_failures_run_concurrently_and_count_once() {
    let mut harness = Harness::settled(service_settings(&SERVICE_NAMES, long_timeouts));
    hang_promotions(&mut harness, &SERVICE_NAMES);
    harness.fail_probes(&SERVICE_NAMES);
    harness.run_for(15);
    assert_eq!(active_services(&harness), SERVICE_NAMES);
    let epochs: Vec<u64> = harness.runs().iter().map(|run| run.epoch.0).collect();
    assert_eq!(epochs, [1, 2, 3]);
    let status = harness.engine.status(harness.now);
    assert_eq!((status.runs.len(), status.run.as_ref()), (3, status.runs.first()));
    SERVICE_NAMES.iter().for_each(|name| harness.clear_script(&format!("promote-{name}"), Phase::Apply));
    harness.run_for(150);
    assert_eq!(completed_runs(&harness), 3, "a limit of one leaves room for one event");
}

#[test]
fn second_failure_of_service_counts_as_new_event() {
    let mut harness = Harness::settled(service_settings(&SERVICE_NAMES, |_| {}));
    harness.fail_probes(&["auth"]);
    harness.run_for(20);
    harness.set_observation("auth", up());
    harness.applied_steps.clear();
    harness.run_for(80);
    harness.fail_probes(&["auth", "shop"]);
    harness.run_for(20);
    assert_eq!(harness.decision_of("auth"), "hold:failover_limit");
    assert_eq!(harness.decision_of("shop"), "hold:already_run", "it fell within ten minutes of the first outage");
    assert_eq!(harness.runs().len(), 2);
}

#[test]
fn restart_resumes_all_runs_and_new_leader_assigns_new_epochs() {
    let mut harness = Harness::settled(service_settings(&SERVICE_NAMES, |_| {}));
    hang_promotions(&mut harness, &SERVICE_NAMES);
    harness.fail_probes(&SERVICE_NAMES);
    harness.run_for(15);
    let before = harness.durable.clone();
    SERVICE_NAMES.iter().for_each(|name| harness.clear_script(&format!("promote-{name}"), Phase::Apply));
    harness.restart(usize::MAX);
    harness.run_for(10);
    assert_eq!(completed_runs(&harness), 3);

    let mut successor = Harness::follower(service_settings(&SERVICE_NAMES, |_| {}));
    successor.replicate(&before);
    successor.fail_probes(&SERVICE_NAMES);
    successor.send_event(failoverd_kernel::EngineEvent::Leads { term: Term(7) });
    let epochs: Vec<u64> = successor.runs().iter().map(|run| run.epoch.0).collect();
    assert_eq!(epochs, [4, 5, 6]);
    successor.run_for(10);
    assert_eq!(completed_runs(&successor), 3);
    let lowest_epoch = successor.calls.iter().filter(|call| call.phase == Phase::Apply).map(|call| call.epoch.0).min();
    assert_eq!(lowest_epoch, Some(4), "no call under an epoch of the former leader");
}

#[test]
fn concurrent_failovers_respect_limit() {
    let mut harness = Harness::settled(service_settings(&SERVICE_NAMES, |s| {
        long_timeouts(s);
        s.failovers_at_once = Some(2);
    }));
    hang_promotions(&mut harness, &SERVICE_NAMES);
    harness.fail_probes(&SERVICE_NAMES);
    harness.run_for(15);
    assert_eq!(active_services(&harness), ["auth", "shop"]);
    assert_eq!(harness.decision_of("mail"), "hold:failovers_at_once");
    assert!(harness.notices_of(NoticeKind::Holding).is_empty(), "it waits for no person");
    SERVICE_NAMES.iter().for_each(|name| harness.clear_script(&format!("promote-{name}"), Phase::Apply));
    harness.run_for(150);
    assert_eq!(completed_runs(&harness), 3);
}

#[test]
fn service_fails_over_after_its_dependencies() {
    let ordered = |s: &mut Settings| {
        s.services[0].after = vec!["mail".into()];
        s.services[1].after = vec!["auth".into()];
    };
    let mut harness = Harness::settled(service_settings(&SERVICE_NAMES, ordered));
    harness.fail_probes(&SERVICE_NAMES);
    harness.run_for(20);
    assert_eq!(completed_runs(&harness), 3);
    assert_eq!(harness.changes(), "promote-mail route-mail promote-auth route-auth promote-shop route-shop");
    // The dependencies are healthy, so the service does not wait for them.
    let mut single = Harness::settled(service_settings(&SERVICE_NAMES, ordered));
    single.fail_probes(&["shop"]);
    single.run_for(20);
    assert_eq!(completed_runs(&single), 1);
}

/// `auth` is evaluated first, including at the instant when `mail` is no longer in doubt but has no incident yet.
#[test]
fn service_waits_for_slowly_detected_dependency() {
    let mut harness = Harness::settled(service_settings(&SERVICE_NAMES, |s| {
        s.services[0].after = vec!["mail".into()];
        s.probes[2].fall = 30;
    }));
    harness.fail_probes(&["auth", "mail"]);
    harness.run_for(20);
    assert_eq!(harness.decision_of("auth"), "hold:after");
    harness.run_for(40);
    assert_eq!(harness.changes(), "promote-mail route-mail promote-auth route-auth");
}

/// The local vote on `mail` becomes Down after 29 s. The witness agrees one second later, or never.
#[test]
fn wait_for_quorum_on_dependency_is_bounded() {
    for (agrees, changes) in
        [(true, "promote-mail route-mail promote-auth route-auth"), (false, "promote-auth route-auth")]
    {
        let mut harness = Harness::settled(service_settings(&SERVICE_NAMES, |s| {
            s.services[0].after = vec!["mail".into()];
            s.probes[2].fall = 30;
            s.witnesses = vec![WitnessSettings { name: "eu".into(), domain: "eu-central-1".into() }];
            s.quorum = 2;
            s.probes.push(probe("dns"));
            (s.anchors, s.anchors_at_least) = (vec!["dns".into()], 1);
        }));
        harness.fail_probes(&["auth", "mail"]);
        for second in 0..60 {
            harness.vote("eu", "eu-central-1", "standby", Health::Up);
            harness.vote("eu", "eu-central-1", "auth", Health::Down);
            harness.vote("eu", "eu-central-1", "mail", if agrees && second >= 30 { Health::Down } else { Health::Up });
            harness.run_for(1);
        }
        assert_eq!(harness.changes(), changes);
    }
}

#[test]
fn unrecoverable_dependency_is_reported() {
    let mut harness = Harness::settled(service_settings(&SERVICE_NAMES, |s| {
        s.services[1].after = vec!["auth".into()];
        s.scenarios[0].plan = None;
    }));
    harness.fail_probes(&SERVICE_NAMES);
    harness.run_for(20);
    assert_eq!(harness.decision_of("shop"), "hold:service_stuck");
    let pages: Vec<&str> =
        harness.notices_of(NoticeKind::Holding).iter().map(|notice| notice.subject.as_str()).collect();
    assert!(pages.iter().any(|page| page.contains("it waits for auth, which cannot recover")), "{pages:?}");
    harness.command(failover("shop")).unwrap();
    harness.run_for(5);
    assert_eq!(completed_runs(&harness), 2, "mail, and what a person decided");
}

#[test]
fn shared_step_is_applied_once() {
    let mut harness = Harness::settled(service_settings(&["auth", "shop"], |s| {
        for plan in &mut s.plans {
            let shared = step("zone", &[], EffectKind::Route);
            plan.steps.insert(0, shared);
        }
    }));
    harness.script_always("zone", Phase::Verify, &Reply::Hang);
    harness.fail_probes(&["auth", "shop"]);
    harness.run_for(15);
    let applied = |harness: &Harness| harness.changes().matches("zone").count();
    assert_eq!((active_services(&harness).len(), applied(&harness)), (2, 1));
    let status = harness.engine.status(harness.now);
    let waiting_step = status.runs[1].steps.iter().find(|step| step.name.as_str() == "zone").expect("a step");
    assert!(waiting_step.detail.contains("changes the same at zone"), "{waiting_step:?}");
    harness.run_for(120);
    assert!(
        harness.runs()[0].steps[0].state != StepState::Pending && completed_runs(&harness) == 0,
        "it is stopped and needs you"
    );
    harness.clear_script("zone", Phase::Verify);
    let run = Some(harness.runs()[0].id.clone());
    harness.command(Command::StepRetry { run, all: false, step: "zone".into() }).unwrap();
    harness.run_for(5);
    assert_eq!((completed_runs(&harness), applied(&harness)), (2, 1), "both look, and find it done");
}

#[test]
fn identical_notify_steps_do_not_block_each_other() {
    let mut harness = Harness::settled(service_settings(&["auth", "shop"], |s| {
        for plan in &mut s.plans {
            plan.steps.insert(0, step("tell", &[], EffectKind::Notify));
        }
    }));
    harness.script_replies("tell", Phase::Verify, [Reply::Hang]);
    harness.fail_probes(&["auth", "shop"]);
    harness.run_for(15);
    assert_eq!(harness.changes().matches("tell").count(), 2);
}

#[test]
fn change_shared_with_another_run_is_not_undone() {
    let mut harness = Harness::settled(service_settings(&["auth", "shop"], |s| {
        for plan in &mut s.plans {
            plan.steps.insert(0, step("zone", &[], EffectKind::Scale));
            plan.steps[1].after.push("zone".into());
        }
    }));
    hang_promotions(&mut harness, &["auth", "shop"]);
    harness.fail_probes(&["auth", "shop"]);
    harness.run_for(15);
    let auth = harness.runs()[0].id.clone();
    harness.command(Command::Abort { run: Some(auth.clone()), all: false }).unwrap();
    harness.run_for(90);
    assert!(harness.runs()[0].ended.is_some());
    assert!(!harness.changes().contains("-zone"), "{}", harness.changes());
    let notices = harness.notices_of(NoticeKind::RunEnded);
    assert!(notices.iter().any(|notice| notice.subject.contains("NOT undone: zone")), "{notices:?}");
}

#[test]
fn ambiguous_command_lists_active_runs() {
    let mut harness = Harness::settled(service_settings(&SERVICE_NAMES, long_timeouts));
    hang_promotions(&mut harness, &SERVICE_NAMES);
    harness.fail_probes(&SERVICE_NAMES);
    harness.run_for(15);
    let refusal = harness.command(Command::Abort { run: None, all: false }).unwrap_err();
    assert_eq!(refusal.code, "several_runs");
    assert!(refusal.message.contains("RUN-20260105-002 (shop)") && refusal.message.contains("--all"), "{refusal}");
    let second = harness.runs()[1].id.clone();
    harness.command(Command::PauseRun { run: second.clone() }).unwrap();
    SERVICE_NAMES.iter().for_each(|name| harness.clear_script(&format!("promote-{name}"), Phase::Apply));
    harness.run_for(150);
    assert_eq!((completed_runs(&harness), active_services(&harness)), (2, vec!["shop".to_owned()]), "the others go on");
    harness.command(Command::ResumeRun { run: second }).unwrap();
    harness.run_for(90);
    assert_eq!(completed_runs(&harness), 3);
}

#[test]
fn abort_all_aborts_every_run() {
    let mut harness = Harness::settled(service_settings(&SERVICE_NAMES, |_| {}));
    hang_promotions(&mut harness, &SERVICE_NAMES);
    harness.fail_probes(&SERVICE_NAMES);
    harness.run_for(15);
    let output = harness.command(Command::Abort { run: None, all: true }).unwrap().text;
    assert_eq!(output.lines().count(), 3, "{output}");
    harness.run_for(90);
    assert_eq!((active_services(&harness).len(), completed_runs(&harness)), (0, 0));
}

#[test]
fn approval_is_not_invalidated_by_other_services_runs() {
    let mut harness = Harness::settled(service_settings(&SERVICE_NAMES, |s| s.mode = Mode::Approve));
    harness.fail_probes(&SERVICE_NAMES);
    harness.run_for(15);
    let incidents: Vec<IncidentId> =
        harness.engine.ledger().open_incidents().map(|incident| incident.id.clone()).collect();
    let requests = harness.notices_of(NoticeKind::ApprovalAsked);
    let epochs: Vec<Epoch> = requests.iter().filter_map(|notice| Some(notice.approval.as_ref()?.epoch)).collect();
    assert_eq!((incidents.len(), epochs.len()), (3, 3));
    for (incident, epoch) in incidents.into_iter().zip(epochs) {
        let approve = Command::Approve { incident, plan_hash: None, epoch: Some(epoch), allow_data_loss: None };
        harness.command(approve).unwrap();
    }
    harness.run_for(10);
    assert_eq!(completed_runs(&harness), 3);
    assert_eq!(harness.notices_of(NoticeKind::ApprovalAsked).len(), 3, "nobody is asked twice");
}

#[test]
fn incident_has_one_run_even_after_service_rename() {
    let mut harness = Harness::settled(service_settings(&["auth", "shop"], |_| {}));
    hang_promotions(&mut harness, &["auth"]);
    harness.fail_probes(&["auth"]);
    harness.run_for(15);
    harness.reload(service_settings(&["auth", "shop"], |s| s.scenarios[0].service = "login".into()));
    harness.run_for(15);
    assert_eq!((harness.decision_of("auth").as_str(), harness.runs().len()), ("hold:run_active", 1));
}

#[test]
fn manual_plan_belongs_to_service_whose_targets_it_changes() {
    let execute = |plan: &str| Command::Execute {
        plan: plan.into(),
        parameters: Arguments::new(),
        kind: RunKind::Graceful,
        allow_data_loss: None,
        incident: None,
        anyway: false,
    };
    let mut harness = Harness::settled(service_settings(&["auth", "shop"], |s| {
        s.plans.push(small_plan("reroute", "route-auth", EffectKind::Route));
        s.plans.push(small_plan("tidy", "tidy", EffectKind::Scale));
    }));
    hang_promotions(&mut harness, &["auth"]);
    harness.fail_probes(&["auth"]);
    harness.run_for(15);
    assert!(harness.command(execute("reroute")).unwrap_err().message.contains("is active"));
    harness.command(execute("tidy")).unwrap();
    assert_eq!(harness.latest_run().service.as_str(), "tidy");
}
