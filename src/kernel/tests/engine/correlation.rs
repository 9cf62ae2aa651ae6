//! Correlation of scenarios that are met at the same time: only the most specific one that explains every failure acts.

use crate::commands::failover;
use failoverd_kernel::model::*;

use crate::harness::Harness;
use crate::settings::*;

const DATABASE: &str = "database";

/// Returns settings with the given scenarios of one service, most severe first, each with its own plan.
fn with_scenarios(scenarios: &[(&str, Condition)]) -> Settings {
    settings_with(|s| {
        s.scenarios = scenarios.iter().map(|(name, when)| scenario(name, when.clone(), name)).collect();
        s.plans = scenarios.iter().map(|(name, _)| small_plan(name, name, EffectKind::Route)).collect();
        s.probes.push(probe("queue"));
        s.failover_limit = 9;
    })
}

fn any(probes: &[&str]) -> Condition {
    at_least(1, probes)
}

fn all(probes: &[&str]) -> Condition {
    at_least(u32::try_from(probes.len()).unwrap(), probes)
}

fn executed_scenarios(harness: &Harness) -> Vec<&str> {
    harness.runs().into_iter().map(|run| run.scenario.as_str()).collect()
}

fn hold_reason(harness: &Harness, scenario_name: &str) -> HoldReason {
    let views = harness.engine.status(harness.now).scenarios;
    match views.into_iter().find(|view| view.name.as_str() == scenario_name).and_then(|view| view.decision) {
        Some(Decision::Hold(reason)) => reason,
        other => panic!("{other:?}"),
    }
}

fn explained_by(by: &str, preference: Preference, down: &[&str]) -> HoldReason {
    let down = down.iter().map(|probe| (*probe).into()).collect();
    HoldReason::ExplainedBy { scenario: by.into(), why: preference, down }
}

#[test]
fn most_specific_scenario_acts_and_records_reason() {
    let mut harness =
        Harness::settled(with_scenarios(&[(REGIONAL, any(&["api", "db", "cache"])), (DATABASE, down("db"))]));
    harness.fail_probes(&["db"]);
    harness.run_for(120);
    assert_eq!(executed_scenarios(&harness), [DATABASE]);
    assert_eq!(hold_reason(&harness, REGIONAL), explained_by(DATABASE, Preference::MoreSpecific, &["db"]));
    let choice = harness.durable.iter().find_map(|record| match &record.entry {
        JournalEntry::Decided { decision: PolicyDecision::Act, choice, .. } => choice.clone(),
        _ => None,
    });
    let over = vec![(REGIONAL.into(), Preference::MoreSpecific)];
    assert_eq!(choice, Some(Choice { explains: vec!["db".into()], all: true, over }));
    let timeline: Vec<String> =
        harness.engine.incidents().into_iter().flat_map(|i| i.timeline).map(|t| t.text).collect();
    assert!(timeline.iter().any(|line| line.contains("act: it explains all that is down (db); chosen over regional")));
    assert!(timeline.iter().any(|line| line.contains("no action: explained by database")), "{timeline:#?}");
    assert!(harness.notices_of(NoticeKind::Holding).iter().all(|notice| !notice.subject.contains("explained by")));
}

#[test]
fn broad_scenario_acts_if_only_it_explains_all_failures() {
    let mut settings = with_scenarios(&[(DATABASE, down("db")), (REGIONAL, all(&["api", "db", "cache"]))]);
    settings.cool_down = HumanDuration::secs(60);
    let mut harness = Harness::settled(settings);
    harness.fail_probes(&["api", "db", "cache"]);
    harness.run_for(15);
    assert_eq!(executed_scenarios(&harness), [REGIONAL]);
    harness.run_for(300);
    assert_eq!(executed_scenarios(&harness), [REGIONAL], "not after the cool-down either");
    assert_eq!(
        hold_reason(&harness, DATABASE),
        explained_by(REGIONAL, Preference::ExplainsMore, &["api", "db", "cache"])
    );
}

#[test]
fn blocked_broad_scenario_still_suppresses_narrow_one() {
    let mut settings = with_scenarios(&[(DATABASE, down("db")), (REGIONAL, all(&["api", "db", "cache"]))]);
    settings.scenarios[1].requires = vec![probe_is("queue", Health::Up)];
    let mut harness = Harness::settled(settings);
    harness.fail_probes(&["api", "db", "cache", "queue"]);
    harness.run_for(300);
    assert!(harness.runs().is_empty());
    assert_eq!(harness.decision_of(DATABASE), "hold:explained_by");
    assert_eq!(harness.decision_of(REGIONAL), "hold:standby_unhealthy");
    assert!(harness.notices_of(NoticeKind::Holding).iter().any(|notice| notice.subject.contains(REGIONAL)));
    harness.command(failover(DATABASE)).unwrap();
    harness.run_for(2);
    assert_eq!(executed_scenarios(&harness), [DATABASE], "a person may");
}

#[test]
fn alert_only_scenario_does_not_suppress_others() {
    let mut settings = with_scenarios(&[(DATABASE, down("db")), (REGIONAL, all(&["api", "db", "cache"]))]);
    settings.scenarios[1].mode = Mode::AlertOnly;
    let mut harness = Harness::settled(settings.clone());
    harness.fail_probes(&["api", "db", "cache"]);
    harness.run_for(30);
    assert_eq!(executed_scenarios(&harness), [DATABASE]);
    // In alert-only mode the daemon reports the decision that it would have executed.
    settings.scenarios[1].mode = Mode::Auto;
    settings.mode = Mode::AlertOnly;
    let mut harness = Harness::settled(settings);
    harness.fail_probes(&["api", "db", "cache"]);
    harness.run_for(30);
    assert_eq!(
        (harness.decision_of(DATABASE), harness.decision_of(REGIONAL)),
        ("hold:explained_by".into(), "alert".into())
    );
}

#[test]
fn vetoed_scenario_does_not_suppress_others() {
    let mut settings = with_scenarios(&[(REGIONAL, any(&["api", "db", "cache"])), (DATABASE, down("db"))]);
    settings.scenarios[1].unless = vec![down("queue")];
    let mut harness = Harness::settled(settings);
    harness.fail_probes(&["db", "queue"]);
    harness.run_for(30);
    assert_eq!(executed_scenarios(&harness), [REGIONAL]);
    assert_eq!(harness.decision_of(DATABASE), "hold:vetoed");
}

#[test]
fn scenarios_of_different_services_are_independent() {
    let mut settings = with_scenarios(&[(REGIONAL, all(&["api", "db", "cache"])), (DATABASE, down("db"))]);
    settings.scenarios[1].service = "books".into();
    let mut harness = Harness::settled(settings);
    harness.fail_probes(&["api", "db", "cache"]);
    harness.run_for(30);
    assert_eq!(executed_scenarios(&harness), [REGIONAL, DATABASE]);
}

#[test]
fn scenario_explaining_most_failures_acts() {
    let settings = with_scenarios(&[("left", all(&["api", "db"])), ("right", any(&["db", "cache", "queue"]))]);
    let mut harness = Harness::settled(settings.clone());
    harness.fail_probes(&["api", "db", "cache", "queue"]);
    harness.run_for(30);
    assert_eq!(executed_scenarios(&harness), ["right"]);
    assert_eq!(
        hold_reason(&harness, "left"),
        explained_by("right", Preference::ExplainsMore, &["db", "cache", "queue"])
    );
    // If both explain equally many failures, the more specific one acts.
    let mut harness = Harness::settled(settings);
    harness.fail_probes(&["api", "db", "cache"]);
    harness.run_for(30);
    assert_eq!(executed_scenarios(&harness), ["left"]);
    assert_eq!(hold_reason(&harness, "right"), explained_by("left", Preference::MoreSpecific, &["api", "db"]));
}

#[test]
fn unrelated_outages_do_not_suppress_each_other() {
    let mut settings = with_scenarios(&[("critical", any(&["api", "db"])), ("minor", any(&["cache", "queue"]))]);
    settings.cool_down = HumanDuration::ZERO;
    let mut harness = Harness::settled(settings);
    harness.fail_probes(&["api", "cache", "queue"]);
    harness.run_for(40);
    assert_eq!(executed_scenarios(&harness), ["critical", "minor"]);
}

#[test]
fn region_outage_correlates_scenarios_with_disjoint_probes() {
    let mut settings = with_scenarios(&[(DATABASE, down("db")), (REGIONAL, all(&["api", "cache"]))]);
    for probe in PRIMARY_PROBES {
        let index = settings.probes.iter().position(|candidate| candidate.name.as_str() == probe).unwrap();
        settings.probes[index].region = Some("east".into());
    }
    settings.cool_down = HumanDuration::ZERO;
    let mut harness = Harness::settled(settings.clone());
    harness.fail_probes(&["api", "db", "cache"]);
    harness.run_for(60);
    assert_eq!(executed_scenarios(&harness), [REGIONAL]);
    assert_eq!(hold_reason(&harness, DATABASE), explained_by(REGIONAL, Preference::ExplainsMore, &["api", "cache"]));
    // Another probe of the region is up, so these are two outages.
    settings.probes.iter_mut().for_each(|probe| probe.region = Some("east".into()));
    let mut harness = Harness::settled(settings);
    harness.fail_probes(&["api", "db", "cache"]);
    harness.run_for(60);
    assert_eq!(executed_scenarios(&harness), [DATABASE, REGIONAL]);
}

#[test]
fn narrow_scenario_waits_while_outage_spreads() {
    let mut harness =
        Harness::settled(with_scenarios(&[(DATABASE, down("db")), (REGIONAL, all(&["api", "db", "cache"]))]));
    harness.fail_probes(&["db"]);
    harness.run_for(11);
    harness.fail_probes(&["api", "cache"]);
    harness.run_for(2);
    assert!(harness.runs().is_empty(), "confirmed by now, but the others are in doubt");
    assert_eq!(harness.decision_of(DATABASE), "hold:correlating");
    let notices = harness.notices_of(NoticeKind::Holding);
    assert!(notices.is_empty(), "time alone ends it: {notices:?}");
    harness.run_for(30);
    assert_eq!(executed_scenarios(&harness), [REGIONAL]);
}

#[test]
fn correlation_wait_ends_when_probe_recovers() {
    let mut harness =
        Harness::settled(with_scenarios(&[(DATABASE, down("db")), (REGIONAL, all(&["api", "db", "cache"]))]));
    harness.fail_probes(&["db"]);
    harness.run_for(11);
    harness.fail_probes(&["api"]);
    harness.run_for(2);
    assert_eq!(harness.decision_of(DATABASE), "hold:correlating");
    harness.set_observation("api", up());
    harness.run_for(1);
    assert_eq!(executed_scenarios(&harness), [DATABASE]);
}

/// The bound is the budget that `check` prints: 3 s plus the timeout to fall, 10 s to confirm, and the time that the
/// slowest other probe needs to fall.
#[test]
fn correlation_wait_is_bounded_with_flapping_probes() {
    let settings = with_scenarios(&[(DATABASE, down("db")), (REGIONAL, all(&["api", "db", "cache"]))]);
    let narrow = failoverd_kernel::plan::recovery_budget(&settings, &settings.scenarios[0]).unwrap();
    assert_eq!((narrow.detection.as_secs(), narrow.confirmation.as_secs(), narrow.correlation.as_secs()), (4, 10, 4));
    let broad = failoverd_kernel::plan::recovery_budget(&settings, &settings.scenarios[1]).unwrap();
    assert_eq!(broad.correlation.as_secs(), 0);
    let mut harness = Harness::settled(settings);
    let outage_start = harness.now.mono;
    harness.fail_probes(&["db"]);
    let mut second = 0;
    while harness.runs().is_empty() {
        harness.set_observation("api", if second % 3 == 0 { up() } else { failing_probe() });
        harness.set_observation("cache", if second % 3 == 1 { up() } else { failing_probe() });
        harness.run_for(1);
        second += 1;
        assert!(second < 60);
    }
    let elapsed = harness.now.mono.since(outage_start);
    let budget = narrow.detection + narrow.confirmation + narrow.correlation;
    assert!(elapsed <= budget, "{elapsed:?} of {budget:?}");
    assert!(elapsed > narrow.detection + narrow.confirmation, "it had to wait: {elapsed:?}");
    assert_eq!(executed_scenarios(&harness), [DATABASE]);
}

#[test]
fn probe_unobserved_since_outage_start_is_in_doubt() {
    let mut settings = with_scenarios(&[(DATABASE, down("db")), (REGIONAL, all(&["api", "db", "cache"]))]);
    settings.scenarios[0].confirm_for = HumanDuration::ZERO;
    let mut harness = Harness::settled(settings);
    harness.fail_probes(&["db"]);
    harness.set_observation("api", unknown_probe());
    harness.run_for(3);
    assert_eq!(harness.decision_of(DATABASE), "hold:correlating");
    let HoldReason::Correlating { probe, .. } = hold_reason(&harness, DATABASE) else { panic!() };
    assert_eq!(probe.as_str(), "api");
    harness.run_for(5);
    assert_eq!(executed_scenarios(&harness), [DATABASE], "and no longer than it would need to fall");
}

/// Returns the correlation budget, in seconds, that `check` reports for the database scenario.
fn correlation_budget_secs(other: Condition, change: impl FnOnce(&mut Settings)) -> u64 {
    let mut settings = with_scenarios(&[(DATABASE, down("db")), (REGIONAL, other)]);
    settings.probes.iter_mut().filter(|probe| probe.name.as_str() != "db").for_each(|probe| probe.fall = 6);
    change(&mut settings);
    failoverd_kernel::plan::recovery_budget(&settings, &settings.scenarios[0]).unwrap().correlation.as_secs()
}

#[test]
fn only_related_broader_scenario_adds_correlation_budget() {
    let broader = || all(&["api", "db"]);
    assert_eq!(
        correlation_budget_secs(broader(), |_| {}),
        7,
        "six times a second and the timeout: for api, and not for its own db"
    );
    assert_eq!(correlation_budget_secs(all(&["api", "cache"]), |_| {}), 0, "nothing in common");
    let in_one_region = |s: &mut Settings| s.probes.iter_mut().for_each(|probe| probe.region = Some("east".into()));
    assert_eq!(correlation_budget_secs(all(&["api", "cache"]), in_one_region), 7);
    assert_eq!(correlation_budget_secs(down("api"), in_one_region), 0, "no broader");
    assert_eq!(correlation_budget_secs(broader(), |s| s.scenarios[1].service = "books".into()), 0, "another service");
}

#[test]
fn first_scenario_wins_a_tie() {
    let mut harness =
        Harness::settled(with_scenarios(&[("left", any(&["api", "db"])), ("right", any(&["db", "cache"]))]));
    harness.fail_probes(&["db"]);
    harness.run_for(60);
    assert_eq!(executed_scenarios(&harness), ["left"]);
    assert_eq!(hold_reason(&harness, "right"), explained_by("left", Preference::ComesFirst, &["db"]));
}

/// Runs an outage with the probes placed in zones, given as `(probe, region, zone)`.
fn zoned_outage(placements: &[(&str, &str, &str)]) -> Harness {
    let mut settings = with_scenarios(&[(DATABASE, down("db")), (REGIONAL, all(&["api", "cache"]))]);
    settings.cool_down = HumanDuration::ZERO;
    // A single failed probe does not make a zone outage.
    settings.probes.push(probe("disk"));
    for (name, region, zone) in placements {
        let probe = settings.probes.iter_mut().find(|probe| probe.name.as_str() == *name).unwrap();
        (probe.region, probe.zone) = (Some((*region).into()), Some((*zone).into()));
    }
    let mut harness = Harness::settled(settings);
    harness.fail_probes(&["api", "db", "cache", "disk"]);
    harness.run_for(60);
    harness
}

#[test]
fn zone_outage_correlates_only_within_its_region() {
    let placements = |db_zone: &'static str, app_location: (&'static str, &'static str), disk: &'static str, queue| {
        [
            ("db", "east", db_zone),
            ("disk", "east", disk),
            ("api", app_location.0, app_location.1),
            ("cache", app_location.0, app_location.1),
            queue,
        ]
    };
    let same_zone = zoned_outage(&placements("a", ("east", "a"), "a", ("queue", "east", "b")));
    assert_eq!(executed_scenarios(&same_zone), [REGIONAL]);
    assert_eq!(hold_reason(&same_zone, DATABASE), explained_by(REGIONAL, Preference::ExplainsMore, &["api", "cache"]));
    let same_zone_name = zoned_outage(&placements("a", ("west", "a"), "a", ("queue", "east", "b")));
    assert_eq!(executed_scenarios(&same_zone_name), [DATABASE, REGIONAL]);
    let regions = zoned_outage(&placements("a", ("west", "b"), "c", ("queue", "west", "c")));
    assert_eq!(executed_scenarios(&regions), [DATABASE, REGIONAL]);
}

/// `db` fails at the instant of the other probes' last healthy observation, and they report nothing afterwards.
#[test]
fn probe_healthy_at_outage_start_is_not_in_doubt() {
    let mut settings = with_scenarios(&[(DATABASE, down("db")), (REGIONAL, all(&["api", "db", "cache"]))]);
    settings.scenarios[0].confirm_for = HumanDuration::ZERO;
    let mut harness = Harness::settled(settings);
    for second in 1..=3 {
        harness.set_time(harness.now.mono + std::time::Duration::from_secs(1));
        let started = harness.now.mono;
        let observations =
            [("api", up()), ("cache", up()), ("standby", up()), ("queue", up()), ("db", failing_probe())];
        for (probe, observation) in observations.into_iter().skip(if second == 1 { 0 } else { 4 }) {
            harness.send_event(failoverd_kernel::EngineEvent::Probed { probe: probe.into(), started, observation });
        }
    }
    assert_eq!(executed_scenarios(&harness), [DATABASE]);
}

#[test]
fn probe_up_by_peer_votes_is_not_in_doubt() {
    let mut settings = with_scenarios(&[(DATABASE, down("db")), (REGIONAL, all(&["api", "db", "cache"]))]);
    settings.scenarios[0].confirm_for = HumanDuration::ZERO;
    settings.quorum = 2;
    let mut harness = Harness::settled(settings);
    harness.fail_probes(&["db"]);
    harness.set_observation("api", unknown_probe());
    for _ in 0..4 {
        for vantage in ["w1", "w2"] {
            for (probe, health) in [("db", Health::Down), ("api", Health::Up), ("cache", Health::Up)] {
                harness.vote(vantage, vantage, probe, health);
            }
            harness.vote(vantage, vantage, "standby", Health::Up);
        }
        harness.run_for(1);
        if harness.engine.status(harness.now).scenarios[0].truth == Truth::True {
            break;
        }
    }
    assert_eq!(executed_scenarios(&harness), [DATABASE], "{}", harness.decision_of(DATABASE));
}
