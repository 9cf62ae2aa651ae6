//! The rules for the runs on a service's backup: when a test is due, and when a restore gives way.

use std::time::Duration;

use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::RunLedger;
use crate::model::{AbortCause, DrillVerdict, JournalEntry, Now, RunId, WallTime};
use crate::notify::context::Emitter;
use crate::plan::backup::{BackupPlan, BackupTest, tests_by_service};
use crate::plan::moves::moves;
use crate::report::backup::newest_verdict;
use crate::run::context::RunContext;
use crate::run::state::drill_schedule::NextDrill;
use crate::wording::endings::AbortReason;

/// The time after which a test that was interrupted is due again. Any incident and any other run interrupt one.
const REPEAT_AFTER: Duration = Duration::from_hours(1);

/// Returns the time of a service's next scheduled test. It follows from the last one, so that a test which could not start
/// at its time is made up for, also after a restart.
fn next_due(ledger: &Ledger, tests: &[BackupTest<'_>], own: &BackupTest<'_>, now: WallTime) -> Option<WallTime> {
    let schedule = own.drill.schedule.as_ref()?;
    let Some((.., last)) = newest_verdict(ledger, tests, |_| true) else { return schedule.next_after(now, &[]) };
    let next = schedule.next_after(last.at.min(now), &[])?;
    Some(if matches!(last.verdict, DrillVerdict::Aborted { .. }) { next.min(last.at + REPEAT_AFTER) } else { next })
}

/// Sets the due times of the tests of one service, or of all.
pub(crate) fn schedule_tests(cx: &mut RunContext<'_>, now: Now, only: Option<&BackupPlan>) {
    for (service, tests) in &tests_by_service(cx.settings) {
        for test in tests.iter().filter(|_| only.is_none_or(|own| own.service == *service)) {
            let at = next_due(cx.journal.ledger(), tests, test, now.wall);
            if let Some(next) = cx.runs.drill_schedule.next.get_mut(test.index) {
                *next = NextDrill { at, is_announced: false };
            }
        }
    }
    cx.runs.drill_schedule.quiet_until = None;
}

/// Aborts a restore whose service has begun to move. Its rows would go to a server that is about to be fenced, and its
/// locks would keep a switchover waiting. Returns true if it did.
pub(crate) fn give_way_to_move(cx: &mut RunContext<'_>, now: Now, id: &RunId) -> bool {
    let (ledger, run) = (cx.journal.ledger(), cx.journal.run(id));
    let Some(mark) = BackupPlan::of(&run.plan).filter(|_| run.abort.is_none() && !run.is_drill()) else { return false };
    // The last step removes the copy.
    let is_over = run.steps.iter().rev().skip(1).all(|step| step.is_finished());
    if is_over || !is_moving(ledger, &mark) {
        return false;
    }
    let cause = AbortCause::GaveWay { reason: AbortReason::PlacementChanged { service: &mark.service }.to_string() };
    cx.commit(now, JournalEntry::RunAborting { run: id.clone(), cause, compensate: true })
}

/// True if the service is leaving the plan's region, or has left it.
pub(crate) fn is_moving(ledger: &Ledger, mark: &BackupPlan) -> bool {
    let is_move = |run: &RunLedger| moves(&run.plan).next().is_some();
    !mark.applies(ledger.active_region(&mark.service)) || ledger.active_run_of(&mark.service).is_some_and(is_move)
}
