//! Sabotages the engine in one way at a time. The simulator must detect each one.

use failoverd_kernel::model::sabotage::{Sabotage, break_only};

use crate::mutation::Mutation;
use crate::parallel;

/// Maximum number of seeds to try. The rarest sabotage shows in one of 800.
const SEEDS: u64 = 10_000;

/// Returns the promises of which at least one must be reported as violated.
fn expected_promises(sabotage: Sabotage) -> &'static [&'static str] {
    match sabotage {
        Sabotage::EpochCheck | Sabotage::LeaseMargin | Sabotage::OldEpochAtTakeOver => &["S3"],
        Sabotage::QuorumCount => &["S4", "S5"],
        Sabotage::IntentOrder => &["S2"],
        Sabotage::RpoGuard => &["S5"],
        other => unreachable!("{other:?} needs databases with content"),
    }
}

#[test]
#[ignore = "a test of the tester: make sim"]
fn each_sabotage_is_detected() {
    let sabotages = Sabotage::ALL;
    let detection = parallel(sabotages.len() as u64, |index| {
        let sabotage = sabotages[index as usize];
        break_only(Some(sabotage));
        let detection = (0..SEEDS).find_map(|seed| Some((seed, crate::run(seed, Mutation::None, false).1.err()?)));
        break_only(None);
        (sabotage, detection)
    });
    for (sabotage, detection) in &detection {
        let Some((seed, violation)) = detection else { continue };
        println!("{sabotage:?}: seed {seed}: {} {:.160}", violation.promise, violation.message);
        assert!(expected_promises(*sabotage).contains(&violation.promise), "{sabotage:?} was taken for {violation:?}");
    }
    let undetected: Vec<_> =
        detection.iter().filter(|(_, detection)| detection.is_none()).map(|(sabotage, _)| sabotage).collect();
    assert!(undetected.is_empty(), "not found in {SEEDS} seeds: {undetected:?}");
}
