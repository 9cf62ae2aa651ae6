//! A long journal: compacted incidents give the same query results as recent ones.

use failoverd_kernel::Engine;
use failoverd_kernel::journal::state::ledger::Ledger;
use failoverd_kernel::model::{
    Grade, Hold, IncidentId, JournalEntry, JournalRecord, MonoTime, Now, Objectives, Outlook, PolicyDecision, Severity,
    WallTime,
};
use failoverd_kernel::report::incident_context::IncidentContext;
use failoverd_kernel::report::scorecard::scorecard;
use failoverd_kernel::report::view::Page;

use crate::settings::settings;

const INCIDENTS: u64 = 2_000;
const HOUR_MS: i64 = 3_600_000;

fn incident_id(number: u64) -> IncidentId {
    IncidentId::new(format!("INC-{:05}", number))
}

/// Returns the journal of one check that fails for a minute every hour, in alert-only mode.
fn hourly_incidents() -> Vec<JournalRecord> {
    let mut records = Vec::new();
    let mut write = |at: i64, entry: JournalEntry| {
        records.push(JournalRecord::new(records.len() as u64 + 1, WallTime(at), entry));
    };
    write(0, JournalEntry::DaemonStarted { version: "0.1.0".into() });
    for number in 0..INCIDENTS {
        let (at, incident) = (number as i64 * HOUR_MS, incident_id(number));
        let objectives = Objectives {
            service: "shop".into(),
            rto: failoverd_kernel::model::HumanDuration::secs(300),
            rpo: None,
            plan: Some("p".into()),
            slo: None,
            region: None,
            event: None,
            alert: None,
        };
        let opened = JournalEntry::IncidentOpened {
            incident: incident.clone(),
            scenario: "outage".into(),
            severity: Severity("P1".into()),
            outage_start: WallTime(at),
            votes: vec![],
            replication: vec![],
            extent: None,
            objectives: Some(objectives),
            declared: None,
            replaces: None,
        };
        write(at, opened);
        let decision = if number % 2 == 0 { PolicyDecision::Alert } else { PolicyDecision::Hold(Hold::NoPlan) };
        write(
            at + 1,
            JournalEntry::Decided { incident: incident.clone(), decision, choice: None, outlook: None::<Outlook> },
        );
        write(at + 60_000, JournalEntry::IncidentClosed { incident, why: "over".into() });
    }
    records
}

#[test]
fn incident_1000_sorts_after_999_in_pages() {
    let opened_record = |seq, incident: &str, scenario: &str| {
        let entry = JournalEntry::IncidentOpened {
            incident: incident.into(),
            scenario: scenario.into(),
            severity: Severity("P1".into()),
            outage_start: WallTime(0),
            votes: vec![],
            replication: vec![],
            extent: None,
            objectives: None,
            declared: None,
            replaces: None,
        };
        JournalRecord::new(seq, WallTime(0), entry)
    };
    let records = [opened_record(1, "INC-20260105-999", "one"), opened_record(2, "INC-20260105-1000", "two")];
    let engine = Engine::from_records(settings(), &records, Now { mono: MonoTime(1), wall: WallTime(1) }).unwrap();
    for open in [false, true] {
        let page = Page { before: Some("INC-20260105-1000".into()), limit: None, open };
        let ids: Vec<String> = engine.page_of_incidents(&page).iter().map(|incident| incident.id.to_string()).collect();
        assert_eq!(ids, ["INC-20260105-999"], "open: {open}");
    }
}

#[test]
fn compacted_incidents_remain_queryable() {
    let records = hourly_incidents();
    let mut ledger = Ledger::from_records(&records).unwrap();
    for number in [0, 1, 700, INCIDENTS - 1] {
        let incident = &ledger.incidents[&incident_id(number)];
        assert_eq!(incident.opened, WallTime(number as i64 * HOUR_MS));
        assert_eq!(incident.timeline.len(), 4, "{:?}", incident.timeline);
        assert_eq!(incident.records, (number * 3 + 2, number * 3 + 4));
        let summary = IncidentContext::from_ledger(&ledger, &incident_id(number)).unwrap();
        assert_eq!((summary.records(), summary.version.as_deref()), (number * 3 + 2..=number * 3 + 5, Some("0.1.0")));
    }
    // The oldest incident can still be graded, and the scorecard counts it.
    let graded =
        JournalEntry::IncidentGraded { incident: incident_id(0), grade: Grade::Right, by: "ann".into(), note: None };
    ledger
        .apply_record(&JournalRecord::new(records.len() as u64 + 1, WallTime(INCIDENTS as i64 * HOUR_MS), graded))
        .unwrap();
    let card = scorecard(&ledger, &Page { limit: Some(3), ..Page::default() });
    assert_eq!((card.incidents as u64, card.graded, card.right), (INCIDENTS / 2, 1, 1));
    let newest: Vec<&IncidentId> = card.rows.iter().map(|row| &row.incident).collect();
    assert_eq!(newest, [&incident_id(INCIDENTS - 2), &incident_id(INCIDENTS - 4), &incident_id(INCIDENTS - 6)]);
    let oldest = scorecard(&ledger, &Page { before: Some(incident_id(2).to_string()), ..Page::default() });
    assert_eq!(oldest.rows[0].grade.as_ref().unwrap().by, "ann");
    // An illegal record is rejected even if the incident it conflicts with is compacted.
    let duplicate = JournalRecord::new(ledger.seq + 1, WallTime(0), records[1].entry.clone());
    assert!(ledger.apply_record(&duplicate).unwrap_err().reason.contains("exists"));
}
