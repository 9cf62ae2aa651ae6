//! A sample journal of a failover that was approved and met its objectives.

use std::time::Duration;

use kernel::model::*;
use kernel::report::incident::{ChainLink, Report};

const T0: i64 = 1_795_143_600_000;

fn action(name: &str, kind: &str, effect: EffectKind, after: &[&str], estimate: u64) -> Step {
    Step {
        name: name.into(),
        after: after.iter().map(|name| (*name).into()).collect(),
        work: Work::Action(ActionSpec {
            kind: kind.into(),
            effect,
            repeat: Repeat::ByObservation,
            target: format!("us-west-2/{name}"),
            service: None,
            region: None,
            estimate: HumanDuration::secs(estimate),
            messages: vec![],
            syntax: std::collections::BTreeMap::new(),
            makes: false,
            works: false,
            in_place: false,
            role: None,
            params: serde_json::json!({ "target": name }),
        }),
        timeout: HumanDuration::secs(600),
        retry: Retry::default(),
        on_error: OnError::Park,
        estimate: HumanDuration::secs(estimate),
        terms: Terms::default(),
    }
}

fn plan() -> Plan {
    Plan {
        name: "move-to-west".into(),
        steps: vec![
            action("fence", "rds.stop_instance", EffectKind::Fence, &[], 5),
            action("promote-database", "rds.promote_read_replica", EffectKind::Promote, &["fence"], 60),
            action("scale-api", "kubernetes.scale", EffectKind::Scale, &["fence"], 20),
            action("switch-dns", "route53.alias", EffectKind::Route, &["promote-database", "scale-api"], 10),
        ],
        point_of_no_return: Some("promote-database".into()),
        parameters: vec![],
        rto: None,
    }
}

fn vote(probe: &str, vantage: &str, health: Health, cause: &str) -> VoteEvidence {
    VoteEvidence {
        probe: probe.into(),
        vantage: vantage.into(),
        domain: format!("{vantage}-domain").as_str().into(),
        health,
        seen: WallTime(T0 + 5_500),
        cause: (health != Health::Up).then(|| Cause::new(CauseKind::Timeout, cause)),
    }
}

fn entries(cause: &str) -> Vec<(i64, JournalEntry)> {
    let incident = IncidentId::from("INC-20261120-001");
    let run = RunId::from("RUN-20261120-001");
    let plan = plan();
    let hash = plan.hash();
    let votes = || {
        vec![
            vote("api", "daemon", Health::Down, cause),
            vote("api", "witness-eu", Health::Down, cause),
            vote("database", "daemon", Health::Down, "no answer within 2 s"),
            vote("standby", "daemon", Health::Up, ""),
        ]
    };
    let decided =
        |decision, outlook| JournalEntry::Decided { incident: incident.clone(), decision, choice: None, outlook };
    let outlook = Outlook { total: HumanDuration::secs(85), loss: Some(HumanDuration::millis(1200)) };
    let intent = |step: &str, attempt| JournalEntry::StepIntent {
        run: run.clone(),
        step: step.into(),
        attempt,
        epoch: Epoch(1),
        promotes: None,
        before: serde_json::Value::Null,
    };
    let applied = |step: &str, attempt, outcome| JournalEntry::StepApplied {
        run: run.clone(),
        step: step.into(),
        attempt,
        outcome,
    };
    let accepted = |evidence: &str| Applied::Accepted { evidence: evidence.into() };
    let ended = |step: &str, evidence: &str, took| JournalEntry::StepEnded {
        run: run.clone(),
        step: step.into(),
        end: StepEnd::Done { evidence: evidence.into(), already: false, outputs: Outputs::new() },
        took: Duration::from_millis(took),
    };
    let hold = Hold::Confirming { until: WallTime(T0 + 16_000) };
    vec![
        (-3_600_000, JournalEntry::DaemonStarted { version: "0.1.0".into() }),
        (
            6_000,
            JournalEntry::IncidentOpened {
                incident: incident.clone(),
                scenario: "regional-outage".into(),
                severity: Severity("SEV-1".into()),
                outage_start: WallTime(T0),
                votes: votes(),
                replication: vec![],
                extent: Some(Extent {
                    reach: Reach::Region { region: "us-east-1".into() },
                    down: vec!["api".into(), "database".into()],
                    ..Extent::default()
                }),
                objectives: Some(Objectives {
                    service: "shop".into(),
                    rto: HumanDuration::secs(900),
                    rpo: Some(HumanDuration::secs(5)),
                    plan: Some("move-to-west".into()),
                    slo: None,
                    region: None,
                    event: None,
                    alert: None,
                }),
                declared: None,
                replaces: None,
            },
        ),
        (6_000, decided(PolicyDecision::Hold(hold), None)),
        (16_000, decided(PolicyDecision::AskApproval { until: WallTime(T0 + 600_000) }, Some(outlook))),
        (
            16_000,
            JournalEntry::ApprovalAsked {
                incident: incident.clone(),
                plan_hash: hash.clone(),
                epoch: Epoch(1),
                until: WallTime(T0 + 600_000),
                reason: None,
            },
        ),
        (31_000, JournalEntry::IncidentAcknowledged { incident: incident.clone(), by: "ana (uid 1001)".into() }),
        (
            31_000,
            JournalEntry::Command {
                by: "ana (uid 1001)".into(),
                command: "{\"command\":\"ack\"}".into(),
                result: "acknowledged".into(),
                orders: Vec::new(),
            },
        ),
        (
            48_000,
            JournalEntry::ApprovalAnswered {
                incident: incident.clone(),
                by: "ana (uid 1001)".into(),
                approved: true,
                plan_hash: hash.clone(),
                epoch: Epoch(1),
                allow_data_loss: None,
                loss_shown: LossShown::Known,
                predicted: Some(PredictedLoss {
                    time: Some(HumanDuration::millis(1200)),
                    writes: Writes { bytes: Some(48_200), transactions: Some(12) },
                }),
            },
        ),
        (48_000, decided(PolicyDecision::Act, None)),
        (
            48_000,
            JournalEntry::RunStarted {
                run: run.clone(),
                incident: Some(incident.clone()),
                scenario: "regional-outage".into(),
                service: "shop".into(),
                epoch: Epoch(1),
                purpose: Purpose::Approved { by: "ana (uid 1001)".into(), allow_data_loss: None, without_quorum: None },
                votes: votes(),
                outage_start: WallTime(T0),
                rto: HumanDuration::secs(900),
                predicted_loss: Some(HumanDuration::millis(1200)),
                predicted_writes: Writes { bytes: Some(48_200), transactions: Some(12) },
                replication: Vec::new(),
                plan_hash: hash,
                plan: Box::new(plan),
                run_kind: RunKind::Ungraceful,
            },
        ),
        (49_000, intent("fence", 1)),
        (50_000, applied("fence", 1, accepted("stopping"))),
        (53_000, ended("fence", "the instance is stopped", 5_000)),
        (53_500, intent("promote-database", 1)),
        (53_600, intent("scale-api", 1)),
        (54_000, applied("promote-database", 1, accepted("modifying"))),
        (54_500, applied("scale-api", 1, Applied::Refused { reason: "429 Too Many Requests".into(), again: true })),
        (58_000, intent("scale-api", 2)),
        (58_300, applied("scale-api", 2, accepted("scaled to 6"))),
        (71_000, ended("scale-api", "6 of 6 ready", 17_400)),
        (110_000, ended("promote-database", "available, takes writes", 56_500)),
        (110_500, intent("switch-dns", 1)),
        (111_000, applied("switch-dns", 1, accepted("PENDING"))),
        (119_000, ended("switch-dns", "INSYNC, resolves to 192.0.2.20", 8_500)),
        (119_000, JournalEntry::RunEnded { run, result: RunResult::Done }),
        (130_000, JournalEntry::IncidentClosed { incident, why: "the condition is no longer met: api is down".into() }),
    ]
}

/// Returns the report for the sample journal. `cause` is the cause of the down votes.
pub(super) fn report(cause: &str) -> Report {
    let record = |(index, (at, entry)): (usize, (i64, JournalEntry))| {
        let seq = index as u64 + 1;
        ChainLink::new(JournalRecord::new(seq, WallTime(T0 + at), entry), format!("{:064x}", seq * 0x1234_5678_9abc))
    };
    let journal: Vec<ChainLink> = entries(cause).into_iter().enumerate().map(record).collect();
    Report::from_links(&journal, &"INC-20261120-001".into()).expect("it follows").expect("it is there")
}
