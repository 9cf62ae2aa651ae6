//! Unknown outcomes: the call was executed, but its response was lost or wrong. The daemon observes the result and
//! sends nothing twice.

use failoverd::store::read_journal;
use kernel::model::{Applied, JournalEntry};

use super::effects::{baseline_effects, finish_and_collect};
use crate::fixture::{DaemonFixture, Edit};
use crate::fleet::aws::moto::{Fault, FaultKind};

/// Short timeouts, so that a missing response is given up on quickly. The promotion of the real standby behind the
/// double must also end within one, on a busy machine.
const SHORT_TIMEOUTS: &[Edit] = &[
    ("replica_of = \"shop\" }\ntimeout = \"30s\"", "replica_of = \"shop\" }\ntimeout = \"8s\""),
    ("target_zone = \"Z1H1FL5HABSF5\" }\ntimeout = \"30s\"", "target_zone = \"Z1H1FL5HABSF5\" }\ntimeout = \"8s\""),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_outcome_is_observed_and_not_repeated() {
    let mut fixture = DaemonFixture::start(SHORT_TIMEOUTS).await.unwrap();
    fixture.world.save_snapshot().await.unwrap();
    let expected = baseline_effects(&mut fixture).await.unwrap();
    let mutations = [("PromoteReadReplica", "promote"), ("ChangeResourceRecordSets", "route")];
    for kind in [FaultKind::SuccessThenTimeout, FaultKind::SuccessThen500, FaultKind::SuccessThenReset] {
        fixture.reset().await.unwrap();
        for (action, _) in mutations {
            fixture.world.moto.inject_fault(Fault::new(kind).action(action).times(1)).await.unwrap();
        }
        let mut daemon = fixture.start_outage().await.unwrap();
        let actual = finish_and_collect(&fixture, &mut daemon).await.unwrap();
        // Equal effects prove that each call was executed exactly once.
        assert_eq!(actual, expected, "{kind:?}");
        let records = read_journal(&fixture.state_path()).unwrap();
        for (action, name) in mutations {
            let calls = fixture.world.moto.calls_of(action).await.unwrap();
            assert_eq!(calls.len(), 1, "{kind:?}: {action} was sent again: {calls:#?}");
            let unknown = records.iter().any(|record| {
                matches!(&record.entry, JournalEntry::StepApplied { step, outcome: Applied::Unknown { .. }, .. } if step.as_str() == name)
            });
            assert!(unknown, "{kind:?}: the outcome of {action} was known, so that this tested nothing");
        }
    }
}
