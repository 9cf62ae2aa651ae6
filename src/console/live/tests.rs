use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::api::auth::caller::Identity;
use crate::api::sample::{NOW, ago, from_now};
use crate::api::{Role, sample};
use crate::console::signing::Claim;
use crate::console::snapshot::Records;
use kernel::OperatorCommand;
use kernel::model::{Decision, HoldReason, HumanDuration, IncidentId, ServiceName, Truth};
use kernel::report::view::{
    ChoiceView, EventMember, EventView, MemberState, MovedView, PlacementView, RequestView, RequestedLoss,
    RequestedService, RunView, ScenarioView, StandbyState, StandbyView, StatusView, StepStateView, UnreadyPlan,
};

const FIRST: &str = "INC-20260730-001";

fn view_at(address: &str, status: StatusView, role: Role, link: Option<&Claim>) -> Live {
    let is_down = status.scenarios.iter().any(|scenario| scenario.incident.is_some());
    let records = Records { incidents: Vec::from_iter(is_down.then(sample::incident)), ..Records::default() };
    view_with(address, status, records, role, link)
}

fn view_with(address: &str, status: StatusView, records: Records, role: Role, link: Option<&Claim>) -> Live {
    let mut history = LagHistory::default();
    history.record(Duration::ZERO, &status);
    let snapshot = Snapshot { status: Arc::new(status), records: Arc::new(records), evidence: None, claims: None };
    let (identity, target) = (Identity { by: "ann".into(), role }, Target::parse(&address.parse().unwrap(), link));
    build(&snapshot, &history, NOW, Viewer { identity: &identity, link, base: "/dr" }, &target)
}

fn view(status: StatusView, role: Role) -> Live {
    view_at("/", status, role, None)
}

fn html(live: &Live) -> String {
    let live = minijinja::value::Serde(live);
    let html = crate::console::render::fragment("live", minijinja::context! { live, person => "ann" });
    assert!(!html.contains("The page cannot be shown"), "{html}");
    html
}

fn text(live: &Live) -> String {
    let html = html(live);
    regex::Regex::new("<[^>]*>").unwrap().replace_all(&html, " ").split_whitespace().collect::<Vec<_>>().join(" ")
}

fn labels(live: &Live) -> Vec<&str> {
    live.buttons().map(|button| button.label.as_str()).collect()
}

/// An outage of the services `s0`, `s1` and so on, in up to three waves, that waits for an approval.
fn region(count: usize) -> StatusView {
    let mut status = sample::outage();
    let template = status.scenarios.remove(0);
    let mut event = EventView { id: FIRST.into(), name: "EVT-20260730-001".into(), ..EventView::default() };
    let mut services = Vec::new();
    for index in 0..count {
        let (service, wave) = (ServiceName::from(format!("s{index}")), index.min(2) + 1);
        let incident = IncidentId::from(format!("INC-20260730-{:03}", index + 1));
        let scenario = ScenarioView {
            name: format!("s{index}-outage").into(),
            service: Some(service.clone()),
            incident: Some(incident.clone()),
            region: Some("us-east-1".into()),
            fails_over_to: Some("us-west-2".into()),
            after: Vec::from_iter((wave > 1).then(|| ServiceName::from(format!("s{}", wave - 2)))),
            ..template.clone()
        };
        services.push(RequestedService {
            impact: Default::default(),
            service: service.clone(),
            scenario: scenario.name.clone(),
            incident: incident.clone(),
            severity: scenario.severity.clone(),
            plan: "move".into(),
            plan_hash: "abc".into(),
            wave,
            back_in: HumanDuration::secs(60 * wave as u64),
            deadline: from_now(852),
            loss: RequestedLoss::Within,
            needed: 1,
            given: Vec::new(),
            acts_unanswered: false,
            blocked: None,
        });
        event.incidents.push(incident.clone());
        event.members.push(EventMember {
            service,
            scenario: scenario.name.clone(),
            incident,
            severity: scenario.severity.clone(),
            wave,
            state: MemberState::Asked,
            run: None,
            since: ago(48),
            starts: Some(from_now(60 * (wave as u64 - 1))),
            back: Some(from_now(60 * wave as u64)),
        });
        status.scenarios.push(scenario);
    }
    status.requests = vec![RequestView {
        event: event.name.clone(),
        version: "v1".into(),
        region: Some("us-east-1".into()),
        to: Some("us-west-2".into()),
        denied_by: None,
        until: Some(from_now(600)),
        duration: HumanDuration::secs(60 * count.min(3) as u64),
        waves: count.min(3),
        services,
        not_ready: Vec::new(),
    }];
    if count > 1 {
        status.events.push(event);
    }
    status
}

/// The same outage, with every run stopped at one step.
fn stopped(count: usize) -> StatusView {
    let mut status = region(count);
    status.requests.clear();
    let run = |(index, scenario): (usize, &ScenarioView)| RunView {
        id: format!("RUN-20260730-{:03}", index + 1).into(),
        scenario: scenario.name.clone(),
        incident: scenario.incident.clone(),
        ..sample::run()
    };
    status.runs = status.scenarios.iter().enumerate().map(run).collect();
    status
}

/// A quiet service with two regions.
fn declared(state: StandbyState) -> StatusView {
    let mut status = sample::healthy();
    status.scenarios[0].service = Some("shop".into());
    let standby = StandbyView {
        region: "us-west-2".into(),
        state,
        switchover: Some("switch".into()),
        write_pause: Some(HumanDuration::secs(240)),
        reprotect: Some("rejoin".into()),
    };
    status.placements = vec![PlacementView {
        service: "shop".into(),
        active: "us-east-1".into(),
        home: None,
        since: None,
        moved_by: None,
        target: "us-west-2".into(),
        scenario: "regional-outage".into(),
        dormant: Vec::new(),
        standbys: vec![standby],
        conflict: None,
        switching_to: None,
        next_switchover: None,
    }];
    status
}

fn link(incident: &str, hash: &str, until: WallTime) -> Claim {
    Claim { person: "ann".into(), incident: incident.into(), plan_hash: Some(hash.into()), epoch: None, until }
}

#[track_caller]
fn assert_in_order(text: &str, parts: &[&str]) {
    parts.iter().fold(text, |rest, part| rest.split_once(part).unwrap_or_else(|| panic!("no {part:?} in: {text}")).1);
}

#[test]
fn outage_says_what_is_down_what_is_asked_and_when_it_is_back() {
    let mut status = region(12);
    status.requests[0].not_ready =
        vec![UnreadyPlan { service: "s3".into(), plan: "move".into(), reason: "no quota".into() }];
    let live = view(status, Role::Approver);
    assert_in_order(
        &text(&live),
        &[
            "us-east-1 is DOWN since 03:11 UTC (48 s): 12 services.",
            "All back 03:15 UTC in about 3 min, if approved now",
            "Fail over 12 services to us-west-2?",
            "Answer by 03:22 UTC (10 min left). No answer: nothing is done.",
            "about 3 min more, in 3 waves",
            "Plan move is not ready: no quota.",
            "Approve as ann: fail over",
            "Forecast",
            "Wave 3",
        ],
    );
    assert_eq!(labels(&live), ["Acknowledge all", "Pause everything"]);
    let map = live.map.unwrap();
    assert_eq!((map.is_grid, map.regions[0].count, map.regions[0].edges.matches('M').count()), (false, 12, 0));
}

#[test]
fn service_whose_primary_is_read_only_is_not_called_up() {
    let mut status = declared(StandbyState::Ready);
    status.probes[0].name = "db".into();
    let facts = status.probes[0].facts.get_or_insert_default();
    (facts.role, facts.read_only) = (Some(kernel::model::Role::Primary), Some(true));
    assert_in_order(&text(&view(status, Role::Viewer)), &["shop takes no writes: its database is read-only."]);
}

#[test]
fn no_time_is_promised_while_a_step_keeps_failing() {
    let page = |detail: &str| {
        let mut status = sample::failing_over();
        for run in status.run.iter_mut().chain(&mut status.runs) {
            run.steps.truncate(1);
            let step = &mut run.steps[0];
            (step.state, step.started, step.ended) = (StepStateView::Waiting, Some(ago(70)), None);
            step.detail = detail.into();
        }
        text(&view(status, Role::Viewer))
    };
    assert_in_order(&page("a password is required"), &["All back", "in about"]);
    let held_up = page(&kernel::report::view::StepView::detail_of_holdup("a password is required"));
    assert_in_order(&held_up, &["All back Not known", "has not succeeded in 1 min 10 s: a password is required"]);
}

#[test]
fn real_move_counts_as_a_rehearsal() {
    let mut status = declared(StandbyState::Ready);
    assert!(!text(&view(status.clone(), Role::Viewer)).contains("A real move"));
    (status.placements[0].moved_by, status.placements[0].since) = (Some("RUN-20261101-001".into()), Some(ago(60)));
    assert_in_order(&text(&view(status, Role::Viewer)), &["Last drill", "A real move"]);
}

#[test]
fn forecast_starts_now_although_the_status_is_older() {
    let live = view(StatusView { at: ago(8), ..region(3) }, Role::Viewer);
    assert_in_order(&text(&live), &["in about 3 min 8 s, if approved now"]);
}

#[test]
fn size_of_a_page_is_bounded() {
    let sizes = [2_000, 10_000].map(|count| html(&view(region(count), Role::Approver)).len());
    assert!(sizes[1] < sizes[0] + 1_000 && sizes[1] < 200_000, "{sizes:?}");
    let live = view(stopped(2_000), Role::Approver);
    assert!(html(&live).len() < 200_000);
    assert_in_order(&text(&live), &["2000 stopped at promote (s0, s1, s2 and 1997 more): timed out", "Retry all 2000"]);
}

#[test]
fn denied_request_can_still_be_approved() {
    let mut status = region(1);
    status.requests[0].denied_by = Some("bob (signed link)".into());
    let live = view(status, Role::Approver);
    assert_in_order(&text(&live), &["Fail over s0 to us-west-2 after all?", "bob denied it.", "Approve as ann"]);
    let question = live.question.unwrap();
    assert!(question.version_in("EVT-20260730-001/open/v1").is_none(), "a page from before the denial is outdated");
    assert!(question.version_in("EVT-20260730-001/denied/v1").is_some());
}

#[test]
fn approver_who_has_approved_is_not_asked_again() {
    let mut status = region(1);
    (status.requests[0].services[0].needed, status.requests[0].services[0].given) = (2, vec!["Ann (uid 7)".into()]);
    let text = text(&view(status, Role::Approver));
    assert!(text.contains("2 persons have to say yes. So far: Ann.") && !text.contains("Approve as"), "{text}");
}

#[test]
fn page_of_a_service_answers_for_it_alone() {
    let live = view_at("/services/s1", region(3), Role::Approver, None);
    assert_in_order(
        &text(&live),
        &["s1 is DOWN", "It comes after s0.", "Fail over s1 to us-west-2?", "Lag against RPO"],
    );
    assert_eq!(live.question.unwrap().others, [ServiceName::from("s0"), ServiceName::from("s2")]);
    assert!(view_at("/services/s9", region(3), Role::Approver, None).is_missing);
}

#[test]
fn search_finds_services_by_name_and_state() {
    let found = |address: &str| -> Vec<String> {
        let live = view_at(address, region(120), Role::Viewer, None);
        assert!(html(&live).contains("id=\"filter\""));
        live.list.unwrap().rows.into_iter().map(|row| row.name).collect()
    };
    assert_eq!(found("/?q=S11+down")[..2], ["s11", "s110"]);
    assert_eq!(found("/services?skip=100").len(), 20);
    assert_eq!(found("/services?skip=999999&q=s119"), ["s119"]);
    assert!(found("/?q=protected").is_empty());
}

#[test]
fn rejected_commands_have_no_button() {
    let view_as = |role| view(sample::failing_over(), role);
    assert!(labels(&view_as(Role::Viewer)).is_empty());
    assert_eq!(labels(&view_as(Role::Operator)), ["Acknowledge", "Pause everything", "Retry", "Pause this run"]);
    assert!(labels(&view_as(Role::Approver)).contains(&"Skip"));
    let mut status = sample::failing_over();
    status.run.as_mut().unwrap().past_no_return = false;
    status.paused_by = Some("bob".into());
    assert_eq!(labels(&view(status, Role::Operator)), ["Acknowledge", "Retry", "Pause this run", "Abort"]);
    assert!(!view(region(1), Role::Operator).question.unwrap().may_answer);
}

#[test]
fn switchover_and_reprotect_have_buttons_when_they_would_be_accepted() {
    let commands = |status, role| -> Vec<&str> {
        let live = view_at("/services/shop", status, role, None);
        live.buttons().flat_map(|button| &button.commands).map(OperatorCommand::name).collect()
    };
    assert_eq!(commands(declared(StandbyState::Ready), Role::Approver), ["switchover"]);
    assert_eq!(commands(declared(StandbyState::NeedsReprotect), Role::Approver), ["reprotect"]);
    for state in [StandbyState::Ready, StandbyState::NeedsReprotect] {
        let mut paused = declared(state);
        paused.scenarios[0].guards.push(sample::guard("paused", false, "paused by bob", None));
        assert!(commands(paused, Role::Approver).is_empty() && commands(declared(state), Role::Operator).is_empty());
    }
    assert!(commands(declared(StandbyState::Down), Role::Approver).is_empty());
}

#[test]
fn quiet_page_says_whether_a_failover_would_work() {
    let live = view(declared(StandbyState::Ready), Role::Viewer);
    assert_in_order(&text(&live), &["shop is up.", "Could we fail over now? Yes", "RTO 15 min", "Lag 1.2 s RPO 1 min"]);
    assert!(html(&live).replace("&#x2f;", "/").contains("href=\"/dr/services/shop\""));
    assert_eq!(live.lag.unwrap().summary, "At most 1.2 s.");
}

#[test]
fn service_that_has_left_its_region_is_not_down() {
    let mut status = region(1);
    status.requests.clear();
    status.scenarios[0].decision = Some(Decision::Hold(HoldReason::Paused { by: "bob".into() }));
    status.scenarios[0].guards.push(sample::guard("already_run", false, "", None));
    status.moved = vec![MovedView {
        service: "s0".into(),
        scenario: "s0-outage".into(),
        region: Some("us-west-2".into()),
        since: ago(5),
        run: "RUN-1".into(),
        failback: false,
    }];
    let live = view(status, Role::Viewer);
    assert_eq!(live.headline, "s0 is up, and runs in us-west-2 since the failover of 03:12 UTC.");
    assert_eq!(live.map.unwrap().regions.iter().map(|region| region.count).collect::<Vec<_>>(), [0, 1]);
}

#[test]
fn unknown_state_is_never_green() {
    assert_eq!(view(sample::healthy(), Role::Viewer).tone, Tone::Good);
    let mut unknown = sample::healthy();
    unknown.scenarios[0].truth = Truth::Unknown;
    for status in [
        unknown,
        StatusView { at: ago(12), ..sample::healthy() },
        StatusView { scenarios: Vec::new(), ..sample::healthy() },
    ] {
        let live = view(status, Role::Viewer);
        assert_eq!(live.tone, Tone::Warn);
        assert!(live.figures.first().is_none_or(|figure| figure.tone != Tone::Good));
    }
}

#[test]
fn link_is_bound_to_event_plan_and_deadline() {
    let by_link = |status, link: &Claim| view_at("/answer/x", status, Role::Approver, Some(link));
    let can_respond = |link: Claim| by_link(region(3), &link).question.is_some_and(|question| question.may_answer);
    assert!(can_respond(link(FIRST, "abc", from_now(1))));
    assert!(!can_respond(link(FIRST, "abc", ago(1))));
    assert!(!can_respond(link(FIRST, "old", from_now(1))));
    assert!(!can_respond(link("INC-20260729-001", "abc", from_now(1))));
    assert!(labels(&by_link(stopped(3), &link(FIRST, "abc", from_now(1)))).contains(&"Retry all 3"));
    let foreign = by_link(stopped(3), &link("INC-20260729-001", "abc", from_now(1)));
    assert!(labels(&foreign).is_empty() && foreign.gantt.is_none() && foreign.timeline.is_empty());
}

#[test]
fn service_in_conflict_has_a_button_for_each_of_its_choices_in_their_order() {
    let choice = |service: &str, region: &str| ChoiceView {
        service: service.into(),
        region: region.into(),
        sentence: format!("To run in {region}, which loses nothing"),
        command: kernel::Command::Failover {
            scenario: format!("{service}@{region}").as_str().into(),
            allow_data_loss: None,
        },
    };
    let choices = vec![choice("shop", "us-west-2"), choice("shop", "us-east-1"), choice("blog", "eu-west-1")];
    let buttons = |role| -> Vec<_> {
        let mut status = declared(StandbyState::Ready);
        status.placements[0].conflict = Some("the database in the active region is fenced".into());
        let records = Records { choices: choices.clone(), ..Records::default() };
        let live = view_with("/services/shop", status, records, role, None);
        live.buttons().map(|button| (button.label.clone(), button.commands.clone())).collect()
    };
    let expected =
        |at: usize| (format!("Make {} the primary", choices[at].region), vec![choices[at].command.clone().into()]);
    assert_eq!(buttons(Role::Approver), [expected(0), expected(1)]);
    assert!(buttons(Role::Operator).is_empty());
}

#[test]
fn result_of_a_failover_is_shown_in_place_of_its_clean_up() {
    let mut status = declared(StandbyState::Down);
    let (scenario, plan) = ("shop-east-to-west".into(), "shop-failover-east-to-west".into());
    let ended = RunView { ended: Some(ago(20)), recovered: Some(ago(20)), outage_start: ago(62), ..sample::run() };
    let failover = RunView { scenario, plan, result: Some(kernel::model::RunResult::Done), ..ended };
    let (scenario, plan) = ("shop-west-to-east".into(), "shop-fence-east".into());
    status.run = Some(RunView { id: "RUN-2".into(), scenario, plan, steps: Vec::new(), ..sample::run() });
    status.runs = status.run.iter().cloned().collect();
    (status.placements[0].moved_by, status.placements[0].since) = (Some(failover.id.clone()), Some(ago(20)));
    let live = view_with("/", status, Records { runs: vec![failover], ..Records::default() }, Role::Approver, None);
    assert_in_order(&text(&live), &["Result of the failover", "It was down for 42 s.", "Waiting for us-west-2"]);
    assert!(!text(&live).contains("0 of") && !labels(&live).contains(&"Abort"), "{}", text(&live));
}

#[test]
fn result_of_a_failover_has_what_the_reprotect_found() {
    let result_after = |line: &str| {
        let (mut status, mut incident) = (declared(StandbyState::Down), sample::incident());
        incident.timeline[0].text = line.to_owned();
        let failover = RunView {
            scenario: "shop-east-to-west".into(),
            plan: "shop-failover-east-to-west".into(),
            incident: Some(incident.id.clone()),
            ended: Some(ago(20)),
            result: Some(kernel::model::RunResult::Done),
            measured_loss: Vec::new(),
            ..sample::run()
        };
        (status.placements[0].moved_by, status.placements[0].since) = (Some(failover.id.clone()), Some(ago(20)));
        let records = Records { runs: vec![failover], incidents: vec![incident], ..Records::default() };
        let live = view_with("/", status, records, Role::Approver, None);
        text(&Live { timeline: Vec::new(), ..live })
    };
    assert!(!result_after("first failed check").contains("Nothing was lost"));
    assert!(result_after("Writes that only east had: none (run RUN-2)").contains("Nothing was lost"));
    assert!(result_after("Writes that only east had: 3 commands, not saved (run RUN-2)").contains("3 commands"));
}
