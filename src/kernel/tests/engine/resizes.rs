//! The size of each region follows the placement, whoever moves the traffic and whatever fails.

use std::time::Duration;

use failoverd_kernel::Command;
use failoverd_kernel::model::AdjustmentKind::{Disconnect, Grow, Promote, Rejoin, Release, Shrink, Start, Stop};
use failoverd_kernel::model::*;
use serde_json::json;

use crate::harness::{Harness, Reply};
use crate::settings::*;

const TTL: u64 = 300;

fn sizing_step(change: AdjustmentKind, region: &str, after: &[&str]) -> Step {
    let mut step = step(&format!("{change}-{region}"), after, EffectKind::Scale);
    step.terms.set_adjustment(&Adjustment { change, region: region.into() });
    Step { on_error: OnError::Continue, ..step }
}

fn plan_of(name: &str, steps: Vec<Step>) -> Plan {
    Plan { name: name.into(), steps, point_of_no_return: None, parameters: Vec::new(), rto: None }
}

fn add_direction(settings: &mut Settings, from: &str, to: &str) {
    let (name, reprotect) = (format!("{from}-to-{to}"), format!("reprotect-{to}"));
    let params = json!({ "dns": { "update": { "ttl": format!("{TTL}s") } } });
    let update = ActionSpec { params, ..action("dns.update", EffectKind::Route, Repeat::ByObservation) };
    let moves = vec![
        sizing_step(Stop, from, &[]),
        sizing_step(Start, to, &[&format!("stop-{from}")]),
        sizing_step(Grow, to, &[]),
        step_with_work(&format!("route-{to}"), &[&format!("grow-{to}"), &format!("start-{to}")], Work::Action(update)),
    ];
    settings.plans.push(plan_of(&name, moves));
    settings.plans.push(plan_of(&reprotect, vec![sizing_step(Shrink, to, &[]), sizing_step(Release, from, &[])]));
    let regions = RegionPair {
        from: from.into(),
        to: to.into(),
        is_initial: from == "a",
        switchover: None,
        fence: None,
        reprotect: Some(reprotect.as_str().into()),
        reprotect_when: None,
    };
    settings.scenarios.push(ScenarioSettings {
        requires: vec![probe_is(to, Health::Up)],
        replication: Vec::new(),
        rpo: None,
        regions: Some(Box::new(regions)),
        ..scenario(&name, down(from), &name)
    });
}

/// Returns a service that runs in `a`. The health probe of each region has its name.
fn two_regions() -> Harness {
    let mut harness = Harness::new(settings_with(|settings| {
        settings.probes = ["a", "b", "route-a", "route-b"].map(probe).to_vec();
        let placement = Placement {
            regions: vec!["a".into(), "b".into()],
            traffic_probes: [("a".into(), "route-a".into()), ("b".into(), "route-b".into())].into(),
            switchover: None,
        };
        let placement = Some(Box::new(placement));
        settings.services = vec![ServiceSettings { name: "shop".into(), slo: None, after: Vec::new(), placement }];
        (settings.scenarios, settings.plans) = (Vec::new(), Vec::new());
        add_direction(settings, "a", "b");
        add_direction(settings, "b", "a");
    }));
    route(&mut harness, &["a"]);
    harness.run_for(20);
    harness
}

fn route(harness: &mut Harness, open: &[&str]) {
    for region in ["a", "b"] {
        let role = if open.contains(&region) { Role::Primary } else { Role::Replica };
        harness.set_observation(
            &format!("route-{region}"),
            up_with(ProbeFacts { role: Some(role), ..ProbeFacts::default() }),
        );
    }
}

/// Returns the changes that are made within the next seconds.
fn changes_within(harness: &mut Harness, seconds: u64) -> String {
    harness.calls.clear();
    harness.run_for(seconds);
    harness.changes()
}

fn moved_by_hand() -> Harness {
    let mut harness = two_regions();
    route(&mut harness, &["b"]);
    assert_eq!(changes_within(&mut harness, 20), "grow-b stop-a start-b");
    harness
}

fn unanswered() -> Reply {
    Reply::Return(CallOutcome::Observed(Observed::Impossible { reason: "the API is down".into() }))
}

fn pages_about<'a>(harness: &'a Harness, text: &str) -> Vec<&'a Notice> {
    let is_page = |notice: &&Notice| notice.importance == Importance::Page && notice.subject.contains(text);
    harness.notices.iter().filter(is_page).collect()
}

#[test]
fn old_region_shrinks_after_its_clients_and_limits_return_after_the_load() {
    let mut harness = moved_by_hand();
    assert_eq!(changes_within(&mut harness, TTL + 100), "");
    harness.restart(usize::MAX);
    assert_eq!(changes_within(&mut harness, 60), "shrink-a");
    assert_eq!(changes_within(&mut harness, 400), "");
    assert_eq!(changes_within(&mut harness, 60), "release-b");
    let runs = harness.runs().len();
    harness.run_for(600);
    assert_eq!(harness.runs().len(), runs);
}

#[test]
fn wait_for_clients_is_the_ttl_that_the_action_declares() {
    let mut harness = moved_by_hand();
    let facts = failoverd_kernel::ActionFacts::default().with_record_ttl(|_, _| Some(Duration::from_secs(2 * TTL)));
    harness.engine.set_action_facts(facts);
    assert_eq!(changes_within(&mut harness, 2 * TTL + 100), "");
    assert_eq!(changes_within(&mut harness, 60), "shrink-a");
}

#[test]
fn nothing_shrinks_while_traffic_is_unknown_and_the_wait_restarts_when_it_returns() {
    let mut harness = moved_by_hand();
    harness.set_observation("route-a", unknown_probe());
    assert!(!changes_within(&mut harness, 2 * TTL).contains("shrink"));
    route(&mut harness, &["a", "b"]);
    assert_eq!(changes_within(&mut harness, 30), "");
    route(&mut harness, &["b"]);
    assert_eq!(changes_within(&mut harness, TTL), "");
    assert_eq!(changes_within(&mut harness, 150), "shrink-a");
}

#[test]
fn region_that_is_active_again_does_not_shrink() {
    let mut harness = moved_by_hand();
    route(&mut harness, &["a"]);
    assert_eq!(changes_within(&mut harness, 4 * TTL), "grow-a stop-b start-a shrink-b release-a");
}

#[test]
fn old_region_keeps_its_size_until_the_new_one_has_grown() {
    let mut harness = two_regions();
    harness.script_always("grow-b", Phase::Observe, &unanswered());
    route(&mut harness, &["b"]);
    assert_eq!(changes_within(&mut harness, 4 * TTL), "stop-a start-b");
    let [page] = pages_about(&harness, "b is smaller than its load needs")[..] else { panic!("{:?}", harness.notices) };
    let key = page.alert().key;
    assert!(harness.engine.open_alerts(harness.now).contains(&key));
    harness.clear_script("grow-b", Phase::Observe);
    assert_eq!(changes_within(&mut harness, 310), "grow-b release-b shrink-a");
    assert!(!harness.engine.open_alerts(harness.now).contains(&key));
}

#[test]
fn failed_shrink_is_repeated_until_an_operator_gives_it_up() {
    let mut harness = moved_by_hand();
    harness.script_always("shrink-a", Phase::Observe, &unanswered());
    harness.run_for(2 * TTL);
    assert_eq!(harness.result(), Some(RunResult::Aborted));
    assert_eq!(pages_about(&harness, "a has not shrunk").len(), 1);
    let run = Some(harness.latest_run().id.clone());
    harness.command(Command::Abort { run, all: false }).expect("it is given up");
    harness.clear_script("shrink-a", Phase::Observe);
    assert_eq!(changes_within(&mut harness, 3 * TTL), "release-b");
}

#[test]
fn workers_of_a_lost_region_are_stopped_as_soon_as_it_returns() {
    let mut harness = two_regions();
    harness.script_always("stop-a", Phase::Observe, &unanswered());
    harness.fail_probes(&["a"]);
    assert_eq!(changes_within(&mut harness, 18), "grow-b start-b route-b");
    route(&mut harness, &["b"]);
    harness.run_for(1_000);
    assert!(harness.runs().len() < 15, "the attempts back off");
    assert!(pages_about(&harness, "may still run").is_empty());
    harness.clear_script("stop-a", Phase::Observe);
    harness.set_observation("a", up());
    assert!(changes_within(&mut harness, 5).contains("stop-a"));
}

#[test]
fn resize_that_hangs_does_not_delay_a_failover() {
    let mut harness = moved_by_hand();
    harness.script_always("shrink-a", Phase::Verify, &Reply::Hang);
    assert_eq!(changes_within(&mut harness, TTL + 120), "shrink-a");
    harness.fail_probes(&["b"]);
    assert!(changes_within(&mut harness, 18).ends_with("route-a"));
}

#[test]
fn workers_start_again_when_a_move_is_not_undone() {
    let mut harness = two_regions();
    harness.script_always("route-b", Phase::Observe, &unanswered());
    harness.script_always("stop-a", Phase::Compensate, &Reply::Return(refused(false)));
    harness.fail_probes(&["a"]);
    assert!(changes_within(&mut harness, 18).contains("stop-a"));
    harness.command(Command::Abort { run: None, all: false }).expect("it is aborted");
    harness.run_for(5);
    assert!(harness.changes().ends_with("start-a"), "{}", harness.changes());
}

#[test]
fn standby_shrinks_again_when_its_growth_is_not_undone() {
    let mut harness = two_regions();
    harness.script_always("route-b", Phase::Observe, &unanswered());
    harness.script_always("grow-b", Phase::Compensate, &Reply::Return(refused(false)));
    harness.fail_probes(&["a"]);
    assert!(changes_within(&mut harness, 18).contains("grow-b"));
    harness.command(Command::Abort { run: None, all: false }).expect("it is aborted");
    assert!(!changes_within(&mut harness, 2 * TTL).contains("shrink"), "the outage may still need it");
    harness.set_observation("a", up());
    assert!(changes_within(&mut harness, 60).contains("shrink-b"));
}

/// Returns a service whose failover has handed the application over to `b`, and cannot move the traffic.
fn stopped_behind_silent_router() -> Harness {
    let mut harness = two_regions();
    let silent = Reply::Return(CallOutcome::Observed(Observed::Unknown { reason: "no answer".into() }));
    harness.script_always("route-b", Phase::Observe, &silent);
    for probe in ["route-a", "route-b"] {
        harness.set_observation(probe, unknown_probe());
    }
    harness.fail_probes(&["a"]);
    assert!(changes_within(&mut harness, 18).contains("stop-a"));
    harness
}

#[test]
fn application_that_a_move_has_stopped_starts_again_if_the_traffic_cannot_follow() {
    let mut harness = stopped_behind_silent_router();
    let changes = changes_within(&mut harness, 20);
    assert!(changes.starts_with("stop-b start-a"), "{changes}");
    harness.set_observation("a", up());
    assert!(!changes_within(&mut harness, 300).contains("stop-a"));
}

#[test]
fn target_is_not_stopped_while_a_change_of_the_traffic_may_have_arrived() {
    let mut harness = two_regions();
    let unknown = Reply::Return(CallOutcome::Applied(Applied::Unknown { reason: "no answer".into() }));
    harness.script_always("route-b", Phase::Apply, &unknown);
    for probe in ["route-a", "route-b"] {
        harness.set_observation(probe, unknown_probe());
    }
    harness.fail_probes(&["a"]);
    let changes = changes_within(&mut harness, 120);
    assert!(changes.contains("route-b") && !changes.contains("stop-b"), "{changes}");
}

#[test]
fn run_of_an_operator_who_stays_starts_the_application() {
    let mut harness = stopped_behind_silent_router();
    let command = Command::Failover { scenario: "shop@a".into(), allow_data_loss: None };
    harness.calls.clear();
    let run = harness.command(command).expect("it stays").run.expect("a run");
    harness.run_for(10);
    assert!(harness.engine.ledger().runs[&run].plan.step(&"start-a".into()).is_some());
    assert!(harness.changes().contains("start-a"), "{}", harness.changes());
}

#[test]
fn application_is_not_stopped_before_the_router_is_proved() {
    let mut harness = two_regions();
    add_steps(&mut harness, vec![step("fence-a", &[], EffectKind::Fence)], Vec::new());
    let mut settings = harness.engine.settings().clone();
    settings.scenarios[0].replication = vec![ReplicationPair { standby: "db-b".into(), primary: Some("db-a".into()) }];
    harness.reload(settings);
    harness.set_observation("db-a", up_with(ProbeFacts { role: Some(Role::Primary), ..ProbeFacts::default() }));
    harness.set_observation("db-b", lagging(Duration::ZERO));
    harness.run_for(20);
    harness.script_always("check-route-b", Phase::Observe, &unanswered());
    harness.fail_probes(&["a"]);
    assert_eq!(changes_within(&mut harness, 60), "grow-b");
}

#[test]
fn part_that_only_this_vantage_sees_working_is_no_new_fault() {
    let mut harness = two_regions();
    harness.reload(Settings { mode: Mode::AlertOnly, quorum: 2, ..harness.engine.settings().clone() });
    for _ in 0..60 {
        for (vantage, domain) in [("w1", "b"), ("w2", "c")] {
            harness.vote(vantage, domain, "a", Health::Down);
            harness.vote(vantage, domain, "b", Health::Up);
        }
        harness.run_for(1);
    }
    assert_eq!(harness.notices_of(NoticeKind::IncidentOpened).len(), 1);
    assert!(pages_about(&harness, "has got worse").is_empty());
}

#[test]
fn alert_only_resizes_nothing() {
    let mut harness = two_regions();
    harness.reload(Settings { mode: Mode::AlertOnly, ..harness.engine.settings().clone() });
    route(&mut harness, &["b"]);
    assert_eq!(changes_within(&mut harness, 4 * TTL), "");
}

/// Adds steps to the plans of `two_regions`: `moving` to the move from `a` to `b`, and `following` to the reprotect of `a`.
fn add_steps(harness: &mut Harness, moving: Vec<Step>, following: Vec<Step>) {
    let mut settings = harness.engine.settings().clone();
    settings.probes.extend(["db-a", "db-b"].map(probe));
    for (name, steps) in [("a-to-b", moving), ("reprotect-a", following)] {
        settings.plans.iter_mut().find(|plan| plan.name.as_str() == name).expect("a plan").steps.extend(steps);
    }
    harness.reload(settings);
}

fn with_optional_database() -> Harness {
    let mut harness = two_regions();
    let optional = |change: AdjustmentKind, region: &str| {
        let mut step = step(&format!("{change}-{region}"), &[], EffectKind::Call);
        step.terms.set_adjustment(&Adjustment { change, region: region.into() });
        step.terms.when.push(StepGuard::Holds(probe_is(&format!("db-{region}"), Health::Up)));
        vec![Step { on_error: OnError::Continue, ..step }]
    };
    add_steps(&mut harness, optional(Promote, "b"), optional(Rejoin, "a"));
    harness
}

#[test]
fn optional_database_that_is_down_holds_no_move_and_follows_when_it_is_back() {
    let mut harness = with_optional_database();
    harness.fail_probes(&["db-a", "db-b"]);
    assert_eq!(changes_within(&mut harness, 30), "");
    harness.fail_probes(&["a"]);
    let changes = changes_within(&mut harness, 18);
    assert!(changes.ends_with("route-b") && !changes.contains("promote"), "{changes}");
    route(&mut harness, &["b"]);
    harness.set_observation("db-a", up());
    assert!(!changes_within(&mut harness, 2 * TTL).contains("rejoin"), "it would follow a server that is down");
    harness.set_observation("db-b", up());
    assert_eq!(changes_within(&mut harness, 30), "promote-b rejoin-a");
}

#[test]
fn optional_database_that_is_silent_delays_a_move_by_seconds() {
    let mut harness = with_optional_database();
    harness.run_for(10);
    let silent = Reply::Return(CallOutcome::Observed(Observed::Unknown { reason: "no answer".into() }));
    harness.script_always("promote-b", Phase::Observe, &silent);
    harness.fail_probes(&["a"]);
    harness.run_for(35);
    let failover = harness.runs()[0];
    assert_eq!((failover.plan.name.as_str(), failover.ended.map(|end| end.0)), ("a-to-b", Some(RunResult::Done)));
}

/// Returns a service whose database and traffic have just moved from `a` to `b`.
fn with_clients_on_former_primary() -> Harness {
    let mut harness = two_regions();
    let steps = [("disconnect", &[][..], EffectKind::Call), ("no-writers", &["disconnect"], EffectKind::Verify)];
    let steps = steps.map(|(name, after, effect)| {
        let mut step = step(name, after, effect);
        step.terms.set_adjustment(&Adjustment { change: Disconnect, region: "a".into() });
        Step { on_error: OnError::Continue, ..step }
    });
    add_steps(&mut harness, Vec::new(), steps.to_vec());
    let mut settings = harness.engine.settings().clone();
    for (scenario, (from, to)) in settings.scenarios.iter_mut().zip([("db-a", "db-b"), ("db-b", "db-a")]) {
        scenario.replication = vec![ReplicationPair { standby: to.into(), primary: Some(from.into()) }];
    }
    harness.reload(settings);
    for (primary, standby, region) in [("db-a", "db-b", "a"), ("db-b", "db-a", "b")] {
        harness.set_observation(primary, up_with(ProbeFacts { role: Some(Role::Primary), ..ProbeFacts::default() }));
        harness.set_observation(standby, lagging(Duration::ZERO));
        route(&mut harness, &[region]);
        harness.run_for(20);
    }
    harness
}

#[test]
fn clients_of_a_former_primary_are_disconnected_once_after_the_ttl() {
    let mut harness = with_clients_on_former_primary();
    assert!(!changes_within(&mut harness, TTL - 30).contains("disconnect"));
    assert_eq!(changes_within(&mut harness, 60), "disconnect no-writers");
    assert!(!changes_within(&mut harness, 4 * TTL).contains("disconnect"));
}

#[test]
fn writers_that_come_back_are_reported_and_not_disconnected_again() {
    let mut harness = with_clients_on_former_primary();
    harness.script_always("no-writers", Phase::Observe, &unanswered());
    assert_eq!(changes_within(&mut harness, 4 * TTL).matches("disconnect").count(), 1);
    assert_eq!(pages_about(&harness, "clients still try to write to the former primary in a").len(), 1);
}

/// Returns a service that is active in `a`, `b` and `c`.
fn all_active() -> Harness {
    const REGIONS: [&str; 3] = ["a", "b", "c"];
    let with_load = |plan: Plan| {
        let name = execution::sizing::LOAD_PARAMETER.to_owned();
        let (kind, value) = (ParameterKind::Integer, Some(100.into()));
        Plan {
            parameters: vec![Parameter { name, kind, one_of: Vec::new(), description: String::new(), value }],
            ..plan
        }
    };
    Harness::settled(settings_with(|settings| {
        (settings.cool_down, settings.failover_limit) = (HumanDuration::secs(5), 100);
        (settings.probes, settings.scenarios, settings.plans) = (REGIONS.map(probe).to_vec(), Vec::new(), Vec::new());
        for region in REGIONS {
            let (close, open) = (format!("close-{region}"), format!("open-{region}"));
            let others = || REGIONS.into_iter().filter(|other| *other != region);
            let slow = |step: Step| Step { timeout: HumanDuration::secs(3_600), ..step };
            let mut drain: Vec<Step> = others().map(|other| slow(sizing_step(Grow, other, &[]))).collect();
            let after = drain.iter().map(|step| step.name.clone()).collect();
            drain.push(Step { after, ..step(&close, &[], EffectKind::Route) });
            let mut restore = vec![sizing_step(Grow, region, &[]), step(&open, &[], EffectKind::Route)];
            restore.extend(others().map(|other| sizing_step(Shrink, other, &[])));
            settings.plans.extend([with_load(plan_of(&close, drain)), with_load(plan_of(&open, restore))]);
            settings.scenarios.push(ScenarioSettings {
                failback: Some(open.as_str().into()),
                failback_after: Some(HumanDuration::secs(10)),
                requires: Vec::new(),
                replication: Vec::new(),
                ..scenario(region, down(region), &close)
            });
        }
    }))
}

/// Changes the health of a region, and returns the runs that follow, each with its load.
fn loads_after(harness: &mut Harness, region: &str, observation: ProbeObservation) -> Vec<String> {
    let earlier = harness.runs().len();
    harness.set_observation(region, observation);
    harness.run_for(40);
    let plans = harness.runs().into_iter().skip(earlier).map(|run| &run.plan);
    plans.map(|plan| format!("{} {}", plan.name, plan.parameters[0].value.clone().unwrap_or_default())).collect()
}

#[test]
fn serving_regions_carry_the_load_of_all_that_are_drained() {
    let mut harness = all_active();
    assert_eq!(loads_after(&mut harness, "a", failing_probe()), ["close-a 150"]);
    assert_eq!(loads_after(&mut harness, "b", failing_probe()), ["close-b 300"]);
    assert_eq!(loads_after(&mut harness, "a", up()), ["open-a 150", "shop@shrink-a 150", "shop@shrink-c 150"]);
    assert_eq!(
        loads_after(&mut harness, "b", up()),
        ["open-b 100", "shop@shrink-a 100", "shop@shrink-b 100", "shop@shrink-c 100"]
    );
}

#[test]
fn drain_does_not_wait_beyond_the_rto_for_a_growth() {
    let unknown = Reply::Return(CallOutcome::Observed(Observed::Unknown { reason: "the API is down".into() }));
    for (phase, reply) in [(Phase::Verify, Reply::Hang), (Phase::Observe, unknown)] {
        let mut harness = all_active();
        harness.script_replies("grow-b", phase, vec![reply; 2_000]);
        harness.fail_probes(&["a"]);
        assert!(changes_within(&mut harness, 600).contains("close-a"), "{phase:?}");
        assert_eq!(pages_about(&harness, "less capacity than planned").len(), 1);
    }
}
