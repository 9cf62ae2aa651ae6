//! Runs every kind of partition and outage once, between real vantages in network namespaces. The campaign takes just
//! over a minute. `cargo bench --bench daemon -- campaign` runs a long, randomized one.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kernel::model::{Health, Truth};

use fleet::partitions::checker::{Detection, Report, check_history};
use fleet::partitions::fault::{DropMode, Fault, FaultKind, LinkEnds, quorum_can_detect};
use fleet::partitions::helper;
use fleet::partitions::helper::HelperLauncher;
use fleet::partitions::history::{Budget, ClientRequest, History, InjectedFault, StatusSample};
use fleet::partitions::schedule::{Episode, Rng, coverage_episodes, random_episode};
use fleet::partitions::testbed::Testbed;
use fleet::partitions::topology::{Node, Site};

/// Determines the directions, endpoints and loss rates that are tried.
const SEED: u64 = 4;
/// Larger than in the bench, because other tests run concurrently.
const MARGIN: Duration = Duration::from_secs(2);
const SECOND: i64 = 1_000_000;

#[test]
#[ignore = "only in the namespaces that another test of this file makes"]
fn helper_process() {
    helper::run_helper().unwrap();
}

async fn start_arena() -> Result<Testbed> {
    let arguments = ["partitions::helper_process", "--exact", "--ignored", "--nocapture"].map(str::to_owned).to_vec();
    Testbed::start(env!("CARGO_BIN_EXE_failoverd").into(), HelperLauncher { arguments }).await
}

/// Two episodes of the campaign below: a vantage is isolated for a while, and the primary is killed while the link to a
/// witness works in one direction only.
#[tokio::test]
async fn partition_does_not_fail_over_but_outage_during_partition_does() -> Result<()> {
    let mut arena = start_arena().await?;
    let budget = arena.budget().await?;
    let episodes = coverage_episodes(&mut Rng::new(SEED), budget.total());
    let has_fault =
        |episode: &&Episode, kind: fn(&FaultKind) -> bool| episode.faults.iter().any(|fault| kind(&fault.kind));
    let isolated =
        episodes.iter().find(|episode| has_fault(episode, |fault_kind| matches!(fault_kind, FaultKind::Isolated(_))));
    let killed =
        episodes.iter().find(|episode| has_fault(episode, |fault_kind| matches!(fault_kind, FaultKind::Killed)));
    for episode in [isolated, killed] {
        arena.play(episode.context("the campaign has it")?).await?;
    }
    let report = check_history(&arena.history()?, budget, MARGIN);
    ensure!(report.violations.is_empty(), "seed {SEED}:\n{}", report.violations.join("\n"));
    let detection = report.count_outages(|detection| matches!(detection, Detection::InTime(_) | Detection::Stalled));
    ensure!(report.outages.len() == 1 && detection == 1 && report.failovers <= 1, "{:?}", report.outages);
    Ok(())
}

#[tokio::test]
#[ignore = "make faults"]
async fn campaign_fails_over_on_every_outage_and_no_partition() -> Result<()> {
    let mut arena = start_arena().await?;
    let budget = arena.budget().await?;
    for episode in coverage_episodes(&mut Rng::new(SEED), budget.total()) {
        arena.play(&episode).await?;
    }
    let report = check_history(&arena.history()?, budget, MARGIN);
    ensure!(report.violations.is_empty(), "seed {SEED}:\n{}", report.violations.join("\n"));
    ensure!(report.outages.len() == 4 && report.failovers <= 4, "{:?}", report.outages);
    let detected = report.count_outages(|detected| matches!(detected, Detection::InTime(_) | Detection::Stalled));
    ensure!(detected == 4, "each of them can be seen by a quorum: {:?}", report.outages);
    // Check that a false failover is detected. The only way to cause one is to cut two of the three vantages off from
    // the target: they form a quorum and cannot know that both are wrong.
    let until = budget.total() + Duration::from_secs(3);
    let blind = |vantage| Fault {
        kind: FaultKind::Link(LinkEnds::Target(vantage), DropMode::Both),
        from: Duration::ZERO,
        until,
    };
    arena.play(&Episode { faults: vec![blind(Node::Daemon), blind(Node::Eu)] }).await?;
    let report = check_history(&arena.history()?, budget, MARGIN);
    ensure!(report.wrong_failovers == 1 && report.wrong_verdicts == 1, "{:?}", report.violations);
    Ok(())
}

const BUDGET: Budget = Budget {
    detection: Duration::from_secs(1),
    confirm_for: Duration::from_secs(3),
    final_check: Duration::from_secs(1),
};

/// Returns a one-minute record in which the first `served` of five clients get responses, except from `from` to
/// `until`, when none does.
fn one_minute_record(served: usize, from: i64, until: i64) -> History {
    let request = |client: usize, number: i64| {
        let at = number * SECOND / 5;
        let silent = client >= served || (from * SECOND..until * SECOND).contains(&at);
        ClientRequest { at, answered_at: (!silent).then_some(at + 1_000) }
    };
    let clients = (0..5).map(|client| (0..300).map(|number| request(client, number)).collect()).collect();
    History { clients, ..History::default() }
}

fn fault_during(fault_kind: FaultKind, from: i64, until: i64) -> InjectedFault {
    InjectedFault { kind: fault_kind, from: from * SECOND, until: until * SECOND }
}

fn evaluate_record(record: &History) -> Report {
    check_history(record, BUDGET, Duration::from_secs(1))
}

#[test]
fn failover_is_false_if_majority_was_served_throughout() {
    let mut record = one_minute_record(3, 0, 0);
    record.failovers = vec![30 * SECOND];
    assert_eq!(
        (evaluate_record(&record).wrong_failovers, evaluate_record(&record).violations.len()),
        (1, 1),
        "three of five are served"
    );
    let record = History { clients: one_minute_record(2, 0, 0).clients, ..record };
    assert_eq!(evaluate_record(&record).wrong_failovers, 0, "two of five are no majority");
    // The service is back for two of the three seconds before the failover.
    let record = History { clients: one_minute_record(5, 20, 28).clients, ..record };
    assert_eq!((evaluate_record(&record).wrong_failovers, evaluate_record(&record).hasty_failovers), (0, 1));
    let record = History { clients: one_minute_record(5, 20, 26).clients, ..record };
    assert_eq!(evaluate_record(&record).wrong_failovers, 1);
}

#[test]
fn outage_must_be_detected_if_quorum_observes_it_long_enough() {
    let detect = |faults: &[InjectedFault], failovers: &[i64]| {
        let failovers = failovers.iter().map(|at| at * SECOND).collect();
        let record = History { faults: faults.to_vec(), failovers, ..one_minute_record(5, 20, 40) };
        evaluate_record(&record).outages[0].1
    };
    let killed = fault_during(FaultKind::Killed, 20, 40);
    assert_eq!(detect(std::slice::from_ref(&killed), &[25]), Detection::InTime(5.0));
    assert_eq!(detect(std::slice::from_ref(&killed), &[27]), Detection::Missed, "too late");
    assert_eq!(detect(std::slice::from_ref(&killed), &[]), Detection::Missed);
    assert_eq!(detect(&[fault_during(FaultKind::Killed, 20, 25)], &[]), Detection::Undetectable, "too short");
    let isolate_daemon = |from, until| fault_during(FaultKind::Isolated(Node::Daemon), from, until);
    assert_eq!(
        detect(&[killed.clone(), isolate_daemon(10, 40)], &[]),
        Detection::Undetectable,
        "nobody hears the others"
    );
    assert_eq!(
        detect(&[killed.clone(), isolate_daemon(24, 25)], &[]),
        Detection::Missed,
        "after it there was time enough"
    );
    assert_eq!(
        detect(&[killed.clone(), isolate_daemon(24, 25)], &[34]),
        Detection::AfterPartition,
        "four seconds to settle"
    );
    let detect_after_heal = |normal: &[i64]| {
        let normal = normal.iter().map(|at| at * SECOND).collect();
        let faults = vec![fault_during(FaultKind::Killed, 20, 27), isolate_daemon(10, 18)];
        evaluate_record(&History { faults, recovered_at: normal, ..one_minute_record(5, 20, 27) }).outages[0].1
    };
    assert_eq!(
        (detect_after_heal(&[]), detect_after_heal(&[19])),
        (Detection::Undetectable, Detection::Missed),
        "known to be whole since"
    );
    assert_eq!(detect(&[killed.clone(), isolate_daemon(10, 40)], &[30]), Detection::DetectedAnyway);
    let one_witness = fault_during(FaultKind::Link(LinkEnds::Vote(Node::Eu), DropMode::Both), 10, 50);
    assert_eq!(detect(&[killed, one_witness.clone()], &[]), Detection::Missed, "the other one is there");
    let region = fault_during(FaultKind::CutOff(DropMode::Forward), 20, 40);
    assert_eq!(
        detect(&[region, one_witness], &[]),
        Detection::Undetectable,
        "the other one is cut off with the region"
    );
}

#[test]
fn partition_may_cause_unknown_but_not_down() {
    let observation = |at: i64, health| StatusSample {
        at: at * SECOND,
        verdicts: vec![Health::Up, health],
        condition: Truth::False,
        stalled: false,
        summary: String::new(),
    };
    let wrong_verdicts = |fault_kind, health| {
        let faults = vec![fault_during(fault_kind, 10, 20)];
        let observation = vec![
            observation(0, Health::Up),
            observation(15, health),
            observation(16, health),
            observation(21, Health::Up),
        ];
        let report = evaluate_record(&History { faults, statuses: observation, ..one_minute_record(5, 0, 0) });
        (report.wrong_verdicts, report.asymmetric_verdicts)
    };
    let link = |direction| FaultKind::Link(LinkEnds::Sites(Site::A, Site::B), direction);
    assert_eq!(wrong_verdicts(link(DropMode::Forward), Health::Unknown), (0, 0));
    assert_eq!(
        wrong_verdicts(link(DropMode::Forward), Health::Down),
        (1, 1),
        "once, and not each time that it is told"
    );
    assert_eq!(wrong_verdicts(link(DropMode::Both), Health::Down), (1, 0));
    assert_eq!(wrong_verdicts(FaultKind::Killed, Health::Down), (0, 0), "it is right");
}

#[test]
fn schedule_is_deterministic_and_never_blinds_two_vantages() {
    let total_budget = BUDGET.total();
    let draw_episodes = |seed| {
        let mut rng = Rng::new(seed);
        (0..50).map(|_| random_episode(&mut rng, total_budget)).collect::<Vec<_>>()
    };
    assert_eq!(draw_episodes(7), draw_episodes(7));
    assert_ne!(draw_episodes(7), draw_episodes(8));
    let mut kinds = std::collections::BTreeSet::new();
    for fault in (0..20).flat_map(draw_episodes).flat_map(|episode| {
        for fault in &episode.faults {
            let overlapping =
                episode.faults.iter().filter(|other| other.from < fault.until && fault.from < other.until);
            let mut blind: Vec<Node> = overlapping.flat_map(|other| other.kind.blinded_vantages()).collect();
            blind.sort();
            blind.dedup();
            let blinded_by_fault = fault.kind.blinded_vantages();
            assert!(blinded_by_fault.is_empty() || blind == blinded_by_fault, "{episode:?}");
        }
        episode.faults
    }) {
        assert!(fault.from < fault.until, "{fault:?}");
        kinds.insert(fault.kind.label());
    }
    let all_kinds: std::collections::BTreeSet<String> = coverage_episodes(&mut Rng::new(SEED), total_budget)
        .iter()
        .flat_map(|episode| episode.faults.iter().map(|fault| fault.kind.label()))
        .collect();
    assert_eq!(kinds, all_kinds, "both know every kind");
    assert_eq!(all_kinds.len(), 5 * 3 + 1 + 4);
}

#[test]
fn quorum_requires_daemon_witness_anchors_and_backup() {
    assert!(quorum_can_detect(&[
        FaultKind::Isolated(Node::East),
        FaultKind::Killed,
        FaultKind::Isolated(Node::Anchor(0))
    ]));
    assert!(quorum_can_detect(&[
        FaultKind::CutOff(DropMode::Both),
        FaultKind::Link(LinkEnds::Target(Node::Eu), DropMode::Both)
    ]));
    for blind in [Node::Daemon, Node::Backup] {
        assert!(!quorum_can_detect(&[FaultKind::Isolated(blind)]), "{blind}");
    }
    assert!(!quorum_can_detect(&[FaultKind::CutOff(DropMode::Both), FaultKind::Isolated(Node::Eu)]));
    assert!(!quorum_can_detect(&[FaultKind::Isolated(Node::Anchor(0)), FaultKind::Isolated(Node::Anchor(1))]));
    assert!(!quorum_can_detect(&[FaultKind::Link(LinkEnds::Anchors(Node::Daemon), DropMode::Loss(30))]));
}
