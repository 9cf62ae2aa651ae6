//! Flap damping: a flapping target neither triggers a failover on each transition nor causes a page storm.

use failoverd_kernel::Command;
use failoverd_kernel::model::*;

use crate::harness::Harness;
use crate::settings::*;

fn damping_settings() -> Settings {
    settings_with(|s| {
        s.flap_damping = Some(FlapDamping {
            half_life: HumanDuration::secs(300),
            suppress: 3500,
            reuse: 1500,
            max_suppress: HumanDuration::secs(900),
            steady_for: HumanDuration::secs(60),
        });
    })
}

/// Runs an outage of `down_secs`, then a recovery of `up_secs`.
fn flap(harness: &mut Harness, down_secs: u64, up_secs: u64) {
    harness.start_outage();
    harness.run_for(down_secs);
    harness.end_outage();
    harness.run_for(up_secs);
}

fn pages(harness: &Harness) -> Vec<String> {
    let pages = harness.notices.iter().filter(|notice| notice.importance == Importance::Page);
    pages.map(|notice| format!("{:?} {}", notice.kind, notice.subject)).collect()
}

#[test]
fn flapping_primary_pages_once_asks_once_and_starts_no_run() {
    let mut harness = Harness::settled(damping_settings());
    for _ in 0..2 {
        flap(&mut harness, 6, 6);
    }
    assert_eq!(harness.notices_of(NoticeKind::IncidentOpened).len(), 2);
    harness.notices.clear();
    for _ in 0..8 {
        // Long enough to be confirmed.
        harness.start_outage();
        harness.run_for(30);
        assert_eq!(harness.decision(), "hold:flapping");
        harness.end_outage();
        harness.run_for(8);
    }
    assert!(harness.runs().is_empty());
    let mut sent_pages = pages(&harness);
    sent_pages.retain(|page| !page.contains("Reminder"));
    assert!(sent_pages.len() == 2 && sent_pages[0].contains("is flapping"), "{sent_pages:#?}");
    assert!(sent_pages[1].contains("failoverd approve"), "{sent_pages:#?}");
    assert_eq!(harness.engine.incidents().len(), 2, "each relapse belongs to the second incident");
    let view = harness.engine.status(harness.now);
    assert!(view.probes[0].flapping_until.is_some() && view.probes[3].flapping_until.is_none());
}

#[test]
fn flapping_outage_fails_over_once_steady() {
    let mut harness = Harness::settled(damping_settings());
    for _ in 0..4 {
        flap(&mut harness, 6, 6);
    }
    harness.start_outage();
    harness.run_for(30);
    assert_eq!(harness.decision(), "hold:flapping");
    let guard = harness.engine.status(harness.now).scenarios.remove(0).guards;
    let guard = guard.into_iter().find(|guard| guard.name == "flapping").unwrap();
    assert!(!guard.passes && guard.until.is_some(), "{guard:?}");
    harness.notices.clear();
    harness.run_for(31);
    assert!(harness.runs().is_empty(), "61 s after it fell, and less since that was seen");
    harness.run_for(4);
    assert_eq!(harness.result(), Some(RunResult::Done));
    assert!(
        pages(&harness).iter().any(|page| page.contains("it has stopped flapping, and the condition is met")),
        "{:#?}",
        pages(&harness)
    );
}

#[test]
fn condition_met_without_flapping_probe_is_not_damped() {
    let mut harness = Harness::settled(damping_settings());
    for _ in 0..6 {
        harness.set_observation("api", failing_probe());
        harness.run_for(6);
        harness.set_observation("api", up());
        harness.run_for(6);
    }
    assert!(harness.engine.status(harness.now).probes[0].flapping_until.is_some());
    harness.start_outage();
    harness.run_for(15);
    assert_eq!(harness.result(), Some(RunResult::Done), "db and cache are down, and never flapped");
}

#[test]
fn single_relapse_is_not_damped() {
    let mut harness = Harness::settled(damping_settings());
    flap(&mut harness, 6, 6);
    harness.start_outage();
    harness.run_for(15);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn notice_downgraded_during_flapping_pages_afterwards() {
    let mut harness = Harness::settled(damping_settings());
    for _ in 0..3 {
        flap(&mut harness, 6, 6);
    }
    harness.command(Command::Pause).unwrap();
    harness.start_outage();
    harness.run_for(70);
    assert_eq!(harness.decision(), "hold:paused");
    let importances: Vec<_> = harness.notices_of(NoticeKind::Holding).iter().map(|notice| notice.importance).collect();
    assert_eq!(importances, [Importance::Info, Importance::Page]);
}

#[test]
fn bursts_shorter_than_confirm_for_add_up_to_an_outage() {
    for settings in [settings(), damping_settings()] {
        let mut harness = Harness::settled(settings);
        let mut bursts = 0;
        while harness.runs().is_empty() {
            flap(&mut harness, 9, 4);
            bursts += 1;
            assert!(bursts < 50, "{}", harness.decision());
        }
        assert!(bursts >= 30, "the threshold is five minutes, and there were {bursts} bursts");
        assert_eq!(harness.engine.incidents().len(), 2);
    }
}

#[test]
fn incident_closes_once_the_relapses_stop() {
    let mut harness = Harness::settled(settings());
    for _ in 0..3 {
        flap(&mut harness, 6, 15);
    }
    assert_eq!(harness.engine.ledger().open_incidents().count(), 1);
    harness.run_for(30);
    assert_eq!(harness.engine.ledger().open_incidents().count(), 0);
    assert!(harness.runs().is_empty());
}

#[test]
fn customers_are_told_only_once_the_bursts_add_up_to_confirm_for() {
    let mut harness = Harness::settled(settings_with(|s| {
        s.public_routes = vec!["clients".into()];
        s.scenarios[0].confirm_for = HumanDuration::secs(20);
    }));
    let is_told = |harness: &Harness| harness.notices.iter().any(|notice| notice.is_for(Audience::Customers));
    for _ in 0..2 {
        flap(&mut harness, 6, 40);
    }
    assert_eq!(harness.engine.ledger().open_incidents().count(), 1);
    assert!(!is_told(&harness));
    for _ in 0..3 {
        flap(&mut harness, 8, 40);
    }
    assert!(is_told(&harness));
}
