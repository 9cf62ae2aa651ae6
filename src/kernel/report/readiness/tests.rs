use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::fixtures;
use crate::model::{
    ActionSpec, Aspect, Dependency, DependencyKind, DependencyLocation, EffectKind, Finding, HumanDuration, Lag,
    MonoTime, OnError, Plan, PlanHash, PlanReadiness, Readiness, RegionName, Retry, Step, StepCheck, StepReadiness,
    Terms, WallTime, Work,
};
use crate::report::view::VantageView;

use super::lag_history::MAX_LAG_SAMPLES;
use super::*;

fn step(name: &str, kind: &str, region: Option<&str>, after: &[&str]) -> Step {
    let spec = ActionSpec {
        target: name.into(),
        region: region.map(Into::into),
        makes: matches!(kind, "exec.run" | "velero.restore"),
        ..fixtures::action(kind, EffectKind::Call)
    };
    Step {
        name: name.into(),
        after: after.iter().map(|name| (*name).into()).collect(),
        work: Work::Action(spec),
        timeout: HumanDuration::secs(60),
        retry: Retry::default(),
        on_error: OnError::Park,
        estimate: HumanDuration::secs(1),
        terms: Terms::default(),
    }
}

fn plan(steps: Vec<Step>) -> Plan {
    Plan { name: "failover".into(), steps, point_of_no_return: None, parameters: Vec::new(), rto: None }
}

fn plan_readiness(steps: Vec<(&str, Vec<Finding>)>) -> PlanReadiness {
    PlanReadiness {
        plan: "failover".into(),
        hash: PlanHash::new("one"),
        at: WallTime(0),
        took: HumanDuration::ZERO,
        verdict: Readiness::Ready,
        steps: steps
            .into_iter()
            .map(|(name, findings)| StepReadiness {
                step: name.into(),
                kind: "rds.stop".into(),
                looked: StepCheck::Found(findings),
            })
            .collect(),
        general: Vec::new(),
        lost: Vec::new(),
        proof: Vec::new(),
        last_good: None,
        drift: Vec::new(),
    }
}

#[test]
fn worst_finding_decides_and_empty_is_unknown() {
    let verdict = |findings: Vec<Finding>| combine(plan_readiness(vec![("promote", findings)]).findings()).name();
    let (ready, not_ready, unknown) = (
        Finding::ready("a", Aspect::Exists),
        Finding::not_ready("b", Aspect::Exists, "gone"),
        Finding::unknown("c", Aspect::Exists, "timeout"),
    );
    assert_eq!(verdict(vec![ready.clone()]), "ready");
    assert_eq!(verdict(vec![ready.clone(), unknown.clone()]), "unknown");
    assert_eq!(verdict(vec![unknown, ready, not_ready]), "not_ready");
    assert_eq!(verdict(Vec::new()), "unknown", "nothing was checked");
    let combined =
        combine(plan_readiness(vec![("promote", vec![Finding::not_ready("b", Aspect::Exists, "gone")])]).findings());
    assert_eq!(combined.reason(), "promote: b: gone");
}

#[test]
fn resources_created_by_earlier_steps_are_deferred() {
    let missing = || vec![Finding::not_ready("the Deployment", Aspect::Exists, "not there")];
    for (maker, verdict) in [("velero.restore", "ready"), ("exec.run", "unknown"), ("rds.stop", "not_ready")] {
        let plan = plan(vec![step("first", maker, None, &[]), step("scale", "kubernetes.scale", None, &["first"])]);
        let ready = vec![Finding::ready("first", Aspect::Exists)];
        let mut readiness = plan_readiness(vec![("first", ready), ("scale", missing())]);
        defer_created_resources(&plan, &mut readiness.steps);
        assert_eq!(combine(readiness.findings()).name(), verdict, "{maker}");
        assert_eq!(readiness.deferred_count(), usize::from(maker == "velero.restore"), "{maker}");
    }
}

#[test]
fn drift_lists_changed_observed_facts() {
    let replica = |source: &str| Finding::ready("shop-replica", Aspect::Matches).with("replica of", source);
    let good =
        plan_readiness(vec![("promote", vec![replica("shop").with("class", "large").with_measurement("lag", "1s")])]);
    let now = plan_readiness(vec![("promote", vec![replica("billing").with_measurement("lag", "9s")])]);
    let changes: Vec<String> = drift(&now, &good)
        .iter()
        .map(|drift| format!("{}: {:?} -> {:?}", drift.fact, drift.was.as_deref(), drift.is.as_deref()))
        .collect();
    assert_eq!(changes, ["class: Some(\"large\") -> None", "replica of: Some(\"shop\") -> Some(\"billing\")"]);
    let unchecked =
        plan_readiness(vec![("promote", vec![Finding::unknown("shop-replica", Aspect::Exists, "timeout")])]);
    assert_eq!(drift(&unchecked, &good), [], "what could not be looked at has not changed");
    let mut other = plan_readiness(vec![("move", Vec::new())]);
    other.hash = PlanHash::new("two");
    let changes = drift(&other, &good);
    assert_eq!((changes.len(), changes[0].subject.as_str()), (1, "the plan itself"), "another plan has other steps");
}

#[test]
fn single_region_plan_keeps_its_region() {
    let lost = |plan, primaries| lost_regions(plan, primaries, |kind| kind.as_str().starts_with("rds."));
    let east: Vec<RegionName> = vec!["us-east-1".into()];
    let within = plan(vec![step("failover", "rds.failover", Some("us-east-1"), &[])]);
    assert_eq!(lost(&within, &east), []);
    let away = plan(vec![
        step("stop", "rds.stop", Some("us-east-1"), &[]),
        step("promote", "rds.promote_read_replica", Some("us-west-2"), &[]),
    ]);
    assert_eq!(lost(&away, &east), east);
    let global_api = plan(vec![step("route", "route53.upsert_alias", Some("us-east-1"), &[])]);
    assert_eq!(lost(&global_api, &east), east, "an API that answers from there is no work there");
    let fetched =
        plan(vec![step("dump", "s3.fetch", Some("us-east-1"), &[]), step("scale", "kubernetes.scale", None, &[])]);
    assert_eq!(lost(&fetched, &east), east, "what is fetched from there must be there, and is no work there");
}

fn need(step: &str, name: &str, place: DependencyLocation) -> PlanDependency {
    let dependency = Dependency { kind: DependencyKind::Endpoint, name: name.into(), place };
    PlanDependency { step: Some(step.into()), dependency, dispensable: false }
}

#[test]
fn proof_has_one_finding_per_dependency() {
    let (east, west) = (DependencyLocation::Region("us-east-1".into()), DependencyLocation::Region("us-west-2".into()));
    let lost: Vec<RegionName> = vec!["us-east-1".into()];
    let needs = [
        need("promote", "rds.west", west.clone()),
        need("scale", "rds.west", west.clone()),
        need("route", "route53", east.clone()),
        need("zone", "in-a-zone", DependencyLocation::Region("us-east-1b".into())),
        need("other", "another", DependencyLocation::Region("us-east-12".into())),
        need("tell", "chat", DependencyLocation::Unsaid),
        need("cdn", "edge", DependencyLocation::Anywhere),
        need("state", "sqlite", DependencyLocation::Here),
        PlanDependency { dispensable: true, ..need("fence", "rds.east", east.clone()) },
    ];
    let verdicts = |here: &DependencyLocation, accepts: &[String]| -> BTreeMap<String, &'static str> {
        let proof = prove_independence(&needs, &lost, here, accepts);
        assert_eq!(proof.len(), 8);
        proof
            .iter()
            .map(|finding| (finding.subject.trim_start_matches("endpoint ").to_owned(), finding.verdict.name()))
            .collect()
    };
    let by_name = verdicts(&west, &[]);
    let verdict_of = |name: &str| by_name[name];
    assert_eq!(
        (verdict_of("rds.west"), verdict_of("route53"), verdict_of("in-a-zone")),
        ("ready", "not_ready", "not_ready")
    );
    assert_eq!((verdict_of("another"), verdict_of("chat"), verdict_of("edge")), ("ready", "unknown", "ready"));
    assert_eq!(
        (verdict_of("sqlite"), verdict_of("rds.east")),
        ("ready", "ready"),
        "a fence on the lost region may fail"
    );
    assert_eq!(verdicts(&east, &[])["sqlite"], "not_ready", "the state falls with the region");
    assert_eq!(verdicts(&DependencyLocation::Unsaid, &[])["sqlite"], "unknown");
    assert_eq!(verdicts(&west, &["route53".into()])["route53"], "ready", "the owner knows");
    let both = prove_independence(&needs, &lost, &west, &[]);
    assert!(both.iter().any(|finding| finding.seen.get("used by").is_some_and(|by| by == "promote, scale")));
    assert_eq!(prove_independence(&needs, &[], &east, &[]), [], "no region would be lost");
}

#[test]
fn notifies_once_per_readiness_change() {
    let not_ready = Readiness::NotReady { reason: "gone".into() };
    let unchecked = Readiness::Unknown { reason: "timeout".into() };
    let mut notified = false;
    let mut announced = Vec::new();
    for verdict in [
        &Readiness::Ready,
        &not_ready,
        &not_ready,
        &unchecked,
        &not_ready,
        &Readiness::Ready,
        &unchecked,
        &Readiness::Ready,
    ] {
        let (change, now_notified) = readiness_change(notified, verdict);
        notified = now_notified;
        announced.extend(change);
    }
    assert_eq!(announced, [ReadinessChange::NotReady, ReadinessChange::ReadyAgain]);
}

#[test]
fn jitter_is_within_ten_percent() {
    let every = Duration::from_secs(300);
    let dues: BTreeSet<MonoTime> = (0..200).map(|salt| next_due(MonoTime::ZERO, every, salt)).collect();
    let delay = |due: &MonoTime| due.since(MonoTime::ZERO);
    assert!(dues.iter().map(delay).all(|due| due >= every * 9 / 10 && due <= every * 11 / 10), "{dues:?}");
    assert!(dues.len() > 100, "{} different ones", dues.len());
}

#[test]
fn lag_is_evaluated_over_last_hour() {
    let lag = |seconds: u64| Some(Lag { time: Duration::from_secs(seconds), bytes: None });
    let rpo = HumanDuration::secs(60);
    let verdict = |samples: &[Option<Lag>]| {
        let mut history = LagHistory::default();
        samples.iter().for_each(|sample| history.sample(*sample));
        history.evaluate("standby", rpo).verdict.name()
    };
    assert_eq!(verdict(&[]), "unknown");
    assert_eq!(verdict(&[lag(1), None]), "unknown");
    assert_eq!(verdict(&[lag(1), lag(61)]), "not_ready", "now");
    let mut often = vec![lag(1); 90];
    often.extend(vec![lag(100); 18]);
    often.push(lag(1));
    assert_eq!(verdict(&often), "not_ready", "too often within the hour");
    let mut once = vec![lag(1); 99];
    once[0] = lag(100);
    assert_eq!(verdict(&once), "ready");
    let mut long_ago = vec![lag(100); 50];
    long_ago.extend(vec![lag(1); MAX_LAG_SAMPLES]);
    assert_eq!(verdict(&long_ago), "ready", "an hour is remembered");
}

#[test]
fn too_few_responding_domains_is_not_ready() {
    let vantage = |name: &str, domain: &str, silent| VantageView {
        name: name.into(),
        domain: domain.into(),
        own: false,
        heard: None,
        silent,
        up: 0,
        down: 0,
        unknown: 0,
    };
    let vantages =
        |c, d| [vantage("a", "west", false), vantage("b", "west", false), vantage("c", "eu", c), vantage("d", "ap", d)];
    assert_eq!(check_quorum(2, &vantages(false, true)), None, "one more may fall silent");
    let lacking = check_quorum(2, &vantages(true, true)).unwrap();
    assert_eq!(
        lacking.verdict.reason(),
        "2 failure domains must agree, and 1 respond; no response from: c, d",
        "two in one domain are one voice"
    );
    assert_eq!(check_quorum(1, &[vantage("a", "west", true)]), None, "it decides alone");
    assert_eq!(
        check_quorum(2, &[]).unwrap().verdict.reason(),
        "2 failure domains must agree, and 0 respond; no response from: none"
    );
}
