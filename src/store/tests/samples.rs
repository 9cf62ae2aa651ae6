//! Sample records and notices for the store tests.

use std::time::Duration;

use serde_json::{Value, from_value, json};

use kernel::model::access::Role;
use kernel::model::token::Token;
use kernel::model::*;
use kernel::model::{AbortCause, EventChange, MaintenanceScope, RequestReason, Requester, Stage};

pub(super) fn plan() -> Plan {
    Plan {
        name: "regional".into(),
        steps: vec![Step {
            name: "promote".into(),
            after: vec!["fence".into()],
            work: Work::Action(ActionSpec {
                kind: "rds.promote_read_replica".into(),
                effect: EffectKind::Promote,
                repeat: Repeat::ByObservation,
                target: "us-west-2/shop-replica".into(),
                service: Some("shop".into()),
                region: Some("us-west-2".into()),
                estimate: kernel::model::HumanDuration::secs(300),
                messages: vec!["/sns/publish/message".into()],
                syntax: std::collections::BTreeMap::new(),
                makes: false,
                works: false,
                in_place: false,
                role: None,
                params: json!({"instance": "shop-replica", "nested": [1, null, "ü"]}),
            }),
            timeout: HumanDuration::secs(600),
            // Matches what the release that wrote `ledger-3.json` stored.
            retry: Retry { attempts: 5, ..Retry::default() },
            on_error: OnError::Park,
            estimate: HumanDuration::millis(1500),
            terms: Terms {
                when: vec![StepGuard::Step { step: "fence".into(), ended: StepEndKind::Failed }],
                only_in: Some(RunKind::Ungraceful),
                ..Terms::default()
            },
        }],
        point_of_no_return: Some("promote".into()),
        parameters: vec![Parameter {
            name: "at".into(),
            kind: ParameterKind::Time,
            one_of: Vec::new(),
            description: "when".into(),
            value: None,
        }],
        rto: Some(HumanDuration::secs(60)),
    }
}

pub(super) fn run_started(epoch: u64) -> JournalEntry {
    let plan = plan();
    JournalEntry::RunStarted {
        run: "RUN-20260101-001".into(),
        incident: Some("INC-20260101-001".into()),
        service: "shop".into(),
        scenario: "outage".into(),
        epoch: Epoch(epoch),
        purpose: Purpose::Manual {
            by: Requester::Operator { by: "ann".into() },
            allow_data_loss: Some(Duration::from_millis(1500)),
        },
        votes: vec![VoteEvidence {
            probe: "db".into(),
            vantage: "w1".into(),
            domain: "az1".into(),
            health: Health::Down,
            seen: WallTime(1_767_225_600_123),
            cause: None,
        }],
        outage_start: WallTime(1_767_225_600_000),
        rto: HumanDuration::secs(900),
        predicted_loss: None,
        predicted_writes: Writes { bytes: Some(4096), transactions: None },
        replication: Vec::new(),
        plan_hash: plan.hash(),
        plan: Box::new(plan),
        run_kind: RunKind::Graceful,
    }
}

/// Returns one entry of each kind, with `text` and `value` as the external input. A new kind breaks the `match` below
/// until it is listed here.
pub(super) fn samples(text: &str, value: &Value, epoch: u64) -> Vec<JournalEntry> {
    let by = || text.to_owned();
    let incident = || IncidentId::from("INC-20260101-001");
    let run = || RunId::from("RUN-20260101-001");
    let step = || StepName::from("promote");
    let plan_hash = plan().hash();
    vec![
        JournalEntry::DaemonStarted { version: by() },
        JournalEntry::LeaderChanged { member: text.into(), term: Term(epoch), epoch: None, more: 0 },
        JournalEntry::ModeSet { mode: Some(Mode::AlertOnly), by: by(), bound: false },
        JournalEntry::ModeSet { mode: None, by: by(), bound: false },
        JournalEntry::Paused { by: by(), after_standalone: false },
        JournalEntry::Resumed { by: by() },
        JournalEntry::IncidentOpened {
            incident: incident(),
            scenario: text.into(),
            severity: Severity("P0".into()),
            outage_start: WallTime(1),
            votes: vec![],
            replication: vec![ReplicationEvidence {
                standby: text.into(),
                lag: Some((WallTime(1), Lag { time: Duration::from_secs(epoch), bytes: Some(epoch) })),
                primary_up: Some(WallTime(2)),
                down_since: Some(WallTime(3)),
                synchronous: epoch.is_multiple_of(2),
                written: Some((WallTime(4), epoch)),
                received: Some((WallTime(5), epoch)),
                source: Some(text.into()),
            }],
            extent: None,
            objectives: Some(Objectives {
                region: None,
                event: None,
                alert: None,
                service: text.into(),
                rto: HumanDuration::secs(900),
                rpo: Some(HumanDuration::secs(5)),
                plan: Some(text.into()),
                slo: Some(kernel::model::Slo {
                    target: "99.95%".parse().expect("an objective"),
                    window: HumanDuration::secs(86_400),
                }),
            }),
            declared: None,
            replaces: None,
        },
        JournalEntry::IncidentAcknowledged { incident: incident(), by: by() },
        JournalEntry::Decided {
            incident: incident(),
            decision: PolicyDecision::Hold(Hold::Vetoed { condition: by() }),
            choice: None,
            outlook: None,
        },
        JournalEntry::Decided {
            incident: incident(),
            decision: PolicyDecision::AskApproval { until: WallTime(5) },
            choice: None,
            outlook: Some(Outlook { total: HumanDuration::secs(epoch), loss: Some(HumanDuration::secs(2)) }),
        },
        JournalEntry::Decided {
            incident: incident(),
            decision: PolicyDecision::Act,
            choice: Some(Choice {
                explains: vec![text.into()],
                all: true,
                over: vec![(text.into(), Preference::MoreSpecific)],
            }),
            outlook: None,
        },
        JournalEntry::ExtentSeen {
            incident: incident(),
            extent: Extent {
                reach: Reach::Zone { zone: text.into(), region: Some(text.into()) },
                down: vec![text.into()],
                more: 3,
                unclear: vec![text.into()],
                more_unclear: 4,
            },
        },
        JournalEntry::ApprovalAsked {
            incident: incident(),
            plan_hash: plan_hash.clone(),
            epoch: Epoch(epoch),
            until: WallTime(9),
            reason: epoch.is_multiple_of(2).then(|| RequestReason::NoQuorum(by())),
        },
        JournalEntry::ApprovalAnswered {
            incident: incident(),
            by: by(),
            approved: true,
            plan_hash,
            epoch: Epoch(epoch),
            allow_data_loss: Some(HumanDuration::secs(30)),
            loss_shown: LossShown::Unknown,
            predicted: Some(PredictedLoss { time: None, writes: Writes::NONE }),
        },
        JournalEntry::ReplicationSeen { incident: incident(), replication: vec![] },
        JournalEntry::LossMeasured {
            run: run(),
            divergence: Divergence {
                old: "db".into(),
                new: "standby".into(),
                writes: Writes { bytes: Some(9000), transactions: Some(3) },
                time: Some(HumanDuration::secs(2)),
                seen: WallTime(9),
            },
            underpredicted: true,
        },
        JournalEntry::Escalated { incident: incident(), after: HumanDuration::secs(epoch), to: by() },
        JournalEntry::Unanswered { incident: incident(), within: HumanDuration::secs(300) },
        JournalEntry::StatusUpdated {
            incident: incident(),
            after: HumanDuration(Duration::from_nanos(1_000_000_001)),
            late: HumanDuration::ZERO,
            missed: 3,
        },
        JournalEntry::DutiesTaken {
            incident: incident(),
            duties: vec![kernel::model::Duty {
                name: text.into(),
                after: HumanDuration::secs(172_800),
                from: kernel::model::DutyFrom::Closed,
                message: by(),
                remind_before: HumanDuration::secs(1),
            }],
        },
        JournalEntry::DutyReminded { incident: incident(), duty: text.into() },
        JournalEntry::DutyDone {
            incident: incident(),
            duty: text.into(),
            by: by(),
            note: epoch.is_multiple_of(2).then(by),
        },
        JournalEntry::IncidentGraded {
            incident: incident(),
            grade: kernel::model::Grade::Unsure,
            by: by(),
            note: epoch.is_multiple_of(2).then(by),
        },
        JournalEntry::IncidentClosed { incident: incident(), why: by() },
        run_started(epoch),
        JournalEntry::RunAborting { run: run(), cause: AbortCause::Operator { by: by() }, compensate: true },
        JournalEntry::StepIntent {
            run: run(),
            step: step(),
            attempt: 2,
            epoch: Epoch(epoch),
            promotes: Some(text.into()),
            before: value.clone(),
        },
        JournalEntry::StepApplied { run: run(), step: step(), attempt: 1, outcome: Applied::Unknown { reason: by() } },
        JournalEntry::StepParked {
            run: run(),
            step: step(),
            reason: by(),
            guard: None,
            recheck: None,
            newer_epoch: None,
        },
        JournalEntry::StepUnparked { run: run(), step: step(), by: by(), accepted: false },
        JournalEntry::StepEnded {
            run: run(),
            step: step(),
            end: StepEnd::Done { evidence: by(), already: false, outputs: [("endpoint".to_owned(), by())].into() },
            took: Duration::from_nanos(1_000_000_001),
        },
        JournalEntry::CompensationIntent { run: run(), step: step(), epoch: Epoch(epoch) },
        JournalEntry::CompensationEnded {
            run: run(),
            step: step(),
            outcome: Applied::Refused { reason: by(), again: true },
        },
        JournalEntry::DrillJudged {
            run: run(),
            verdict: DrillVerdict::Failed { reason: by() },
            took: Some(HumanDuration::secs(30)),
        },
        JournalEntry::RunPaused { run: run(), by: by() },
        JournalEntry::RunResumed { run: run(), by: by() },
        JournalEntry::RunSetAside { run: run(), by: by() },
        JournalEntry::DrillMissed { plan: text.into(), target: text.into(), due: WallTime(7), why: by() },
        JournalEntry::BudgetChanged {
            scenario: text.into(),
            fits: epoch.is_multiple_of(2),
            budget: HumanDuration::secs(90),
            rto: HumanDuration::secs(60),
        },
        JournalEntry::RunEnded { run: run(), result: RunResult::Aborted },
        JournalEntry::Command { by: by(), command: by(), result: by(), orders: Vec::new() },
        JournalEntry::CustomersNotified {
            incident: incident(),
            stage: Stage::Resolved,
            last_update: HumanDuration::ZERO,
        },
        JournalEntry::RolesChanged { service: "shop".into(), roles: from_value(json!({ "active": by() })).unwrap() },
        JournalEntry::ResizesChanged { service: "shop".into(), pending: Vec::new() },
        JournalEntry::IncidentRetargeted { incident: incident(), scenario: "other".into(), plan: None },
        JournalEntry::StrandedWritesChecked { incident: incident(), summary: by() },
        JournalEntry::TargetReset { role: "db.primary".into() },
        JournalEntry::EpochsSkipped { through: Epoch(0) },
        JournalEntry::MaintenanceStarted {
            by: by(),
            own_only: false,
            window: from_value(json!({ "start": WallTime(1), "end": WallTime(2), "by": by() })).unwrap(),
        },
        JournalEntry::MaintenanceEnded { by: by(), scope: MaintenanceScope::default(), own_only: false },
        JournalEntry::EventChanged { by: by(), event: incident(), change: EventChange::Acknowledged },
        JournalEntry::TokenCreated {
            by: by(),
            token: Token {
                name: by(),
                role: Role::Viewer,
                owner: by(),
                person: None,
                program: false,
                created: WallTime(1),
                expires: WallTime(2),
                hash: by(),
            },
        },
        JournalEntry::TokenRevoked { by: by(), name: by() },
        JournalEntry::SignedOut { by: by(), session: by(), until: WallTime(2) },
    ]
}

#[deny(clippy::wildcard_enum_match_arm, reason = "a new kind needs a sample")]
pub(super) fn assert_kind_covered(entry: &JournalEntry) {
    match entry {
        JournalEntry::DaemonStarted { .. }
        | JournalEntry::ModeSet { .. }
        | JournalEntry::Paused { .. }
        | JournalEntry::Resumed { .. } => {}
        JournalEntry::IncidentOpened { .. }
        | JournalEntry::IncidentAcknowledged { .. }
        | JournalEntry::Decided { .. } => {}
        JournalEntry::ApprovalAsked { .. }
        | JournalEntry::ApprovalAnswered { .. }
        | JournalEntry::IncidentClosed { .. } => {}
        JournalEntry::ReplicationSeen { .. } | JournalEntry::ExtentSeen { .. } => {}
        JournalEntry::Escalated { .. } | JournalEntry::Unanswered { .. } | JournalEntry::StatusUpdated { .. } => {}
        JournalEntry::DutiesTaken { .. } | JournalEntry::DutyReminded { .. } | JournalEntry::DutyDone { .. } => {}
        JournalEntry::DrillJudged { .. } | JournalEntry::RunSetAside { .. } | JournalEntry::RunTakenUp { .. } => {}
        JournalEntry::RunPaused { .. } | JournalEntry::RunResumed { .. } => {}
        JournalEntry::DrillMissed { .. } | JournalEntry::BudgetChanged { .. } => {}
        JournalEntry::RunStarted { .. } | JournalEntry::RunAborting { .. } | JournalEntry::RunEnded { .. } => {}
        JournalEntry::StepIntent { .. } | JournalEntry::StepApplied { .. } | JournalEntry::StepParked { .. } => {}
        JournalEntry::StepUnparked { .. } | JournalEntry::StepEnded { .. } => {}
        JournalEntry::CompensationIntent { .. }
        | JournalEntry::CompensationEnded { .. }
        | JournalEntry::Command { .. } => {}
        JournalEntry::LossMeasured { .. }
        | JournalEntry::IncidentGraded { .. }
        | JournalEntry::LeaderChanged { .. } => {}
        JournalEntry::CustomersNotified { .. } | JournalEntry::EventChanged { .. } => {}
        JournalEntry::RolesChanged { .. } | JournalEntry::ResizesChanged { .. } | JournalEntry::TargetReset { .. } => {}
        JournalEntry::IncidentRetargeted { .. } | JournalEntry::StrandedWritesChecked { .. } => {}
        JournalEntry::MaintenanceStarted { .. } | JournalEntry::MaintenanceEnded { .. } => {}
        JournalEntry::TokenCreated { .. } | JournalEntry::TokenRevoked { .. } | JournalEntry::SignedOut { .. } => {}
        JournalEntry::EpochsSkipped { .. } => {}
    }
}

pub(super) fn records(from: u64, entries: impl IntoIterator<Item = JournalEntry>) -> Vec<JournalRecord> {
    let at = |seq: u64| WallTime(1_767_225_600_000 + i64::try_from(seq).unwrap());
    (from..).zip(entries).map(|(seq, entry)| JournalRecord::new(seq, at(seq), entry)).collect()
}

pub(super) fn paused_records(from: u64, count: usize) -> Vec<JournalRecord> {
    records(
        from,
        (0..count).map(|number| JournalEntry::Paused { by: format!("person {number}"), after_standalone: false }),
    )
}

pub(super) fn notice(subject: &str) -> Notice {
    Notice {
        kind: NoticeKind::RunParked,
        importance: Importance::Page,
        at: WallTime(7),
        scenario: Some("outage".into()),
        severity: Some(Severity("P0".into())),
        incident: None,
        run: None,
        subject: subject.into(),
        body: "line\nline".into(),
        approval: None,
        routes: None,
        situation: None,
        alert: None,
    }
}
