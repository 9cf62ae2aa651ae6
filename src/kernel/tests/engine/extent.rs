//! The extent of an outage: individual services, a zone or the whole region.

use failoverd_kernel::model::*;

use crate::harness::Harness;
use crate::settings::*;

/// Places `api` and `db` in zone a, and `cache` and `queue` in zone b of the primary region.
fn zoned_settings() -> Settings {
    settings_with(|s| {
        s.probes.push(probe("queue"));
        for probe in &mut s.probes {
            let zone = match probe.name.as_str() {
                "api" | "db" => "east-a",
                "cache" | "queue" => "east-b",
                _ => continue,
            };
            (probe.region, probe.zone) = (Some("east".into()), Some(zone.into()));
        }
        s.scenarios = vec![scenario("services", at_least(1, &["api", "db", "cache"]), "regional")];
        s.scenarios[0].mode = Mode::AlertOnly;
    })
}

fn observe_extent(settings: Settings, down: &[&str], unobservable: &[&str]) -> (Harness, String) {
    let mut harness = Harness::settled(settings);
    down.iter().for_each(|probe| harness.set_observation(probe, failing_probe()));
    unobservable.iter().for_each(|probe| harness.set_observation(probe, unknown_probe()));
    harness.run_for(10);
    let extent = harness.engine.status(harness.now).scenarios[0].extent.as_ref().map(ToString::to_string);
    (harness, extent.unwrap_or_default())
}

#[test]
fn extent_distinguishes_services_zone_and_region() {
    for (down, expected) in [
        (&["db"][..], "db down"),
        (&["db", "cache"], "db, cache down"),
        (&["api", "db"], "zone east-a down (api, db)"),
        (&["api", "db", "cache"], "api, db, cache down"),
        (&["api", "db", "cache", "queue"], "region east down (api, db, cache, queue)"),
    ] {
        let (harness, extent) = observe_extent(zoned_settings(), down, &[]);
        assert_eq!(extent, expected);
        let incident = &harness.engine.incidents()[0];
        assert_eq!(incident.extent.as_ref().unwrap().to_string(), expected);
        assert!(incident.timeline.iter().any(|line| line.text == format!("extent: {expected}")), "{incident:?}");
        let replayed = failoverd_kernel::journal::state::ledger::Ledger::from_records(&harness.durable).unwrap();
        assert_eq!(&replayed, harness.engine.ledger());
    }
}

#[test]
fn probe_without_verdict_is_reported_but_not_counted_as_down() {
    let extent = observe_extent(zoned_settings(), &["api", "db", "cache"], &["queue"]).1;
    assert_eq!(extent, "region east down (api, db, cache); unknown: queue");
    let extent = observe_extent(zoned_settings(), &["db"], &["queue", "api"]).1;
    assert_eq!(extent, "db down; unknown: api, queue", "one is no region");
    let mut settings = zoned_settings();
    settings.probes.iter_mut().for_each(|probe| probe.zone = None);
    let extent = observe_extent(settings, &["api", "db"], &["queue", "cache"]).1;
    assert_eq!(extent, "api, db down; unknown: cache, queue", "no more than cannot be told");
}

#[test]
fn region_probed_in_one_zone_is_reported_as_zone() {
    let mut settings = zoned_settings();
    settings.probes.iter_mut().filter(|probe| probe.zone.is_some()).for_each(|probe| probe.zone = Some("a".into()));
    assert_eq!(
        observe_extent(settings, &["api", "db", "cache", "queue"], &[]).1,
        "zone a down (api, db, cache, queue)"
    );
}

#[test]
fn extent_only_grows_and_flapping_does_not_fill_journal() {
    let (mut harness, _) = observe_extent(zoned_settings(), &["api", "db"], &[]);
    let extent_records =
        |harness: &Harness| harness.count_entries(|entry| matches!(entry, JournalEntry::ExtentSeen { .. }));
    let opened = harness.notices_of(NoticeKind::IncidentOpened)[0].subject.clone();
    assert!(opened.contains("; ") && opened.contains("down"), "{opened}");
    let before = extent_records(&harness);
    for _ in 0..20 {
        harness.set_observation("cache", failing_probe());
        harness.run_for(5);
        harness.set_observation("cache", up());
        harness.run_for(5);
    }
    assert_eq!(extent_records(&harness), before + 1, "another probe, once");
    harness.set_observation("cache", failing_probe());
    harness.set_observation("queue", failing_probe());
    harness.run_for(5);
    let extent = |harness: &Harness| harness.engine.incidents()[0].extent.as_ref().map(Extent::brief);
    assert_eq!((extent_records(&harness), extent(&harness).as_deref()), (before + 2, Some("region east")));
    harness.set_observation("cache", up());
    harness.set_observation("queue", up());
    harness.run_for(10);
    assert_eq!((extent_records(&harness), extent(&harness).as_deref()), (before + 2, Some("region east")));
}
