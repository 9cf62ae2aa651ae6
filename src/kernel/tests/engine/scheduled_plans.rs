//! A plan with a `schedule` runs quietly, whatever else happens, and delays no failover.

use std::assert_matches;

use failoverd_kernel::Command;
use failoverd_kernel::model::*;

use crate::harness::{Harness, Reply};
use crate::settings::*;

/// Returns a daemon that takes a backup every five minutes, shortly after midnight.
fn with_backups() -> Harness {
    Harness::settled(settings_with(|settings| {
        let steps = vec![Step { timeout: HumanDuration::secs(250), ..step("dump", &[], EffectKind::Call) }];
        settings.plans.push(Plan { steps, point_of_no_return: None, ..plan("backup") });
        settings.drills.scheduled_plans.insert("backup".into(), Schedule::parse("*/5 * * * *").unwrap());
        settings.failovers_at_once = Some(1);
    }))
}

fn backups(harness: &Harness) -> usize {
    harness.runs().iter().filter(|run| run.purpose.to_string() == "on schedule").count()
}

fn pages(harness: &Harness) -> Vec<&str> {
    let pages = harness.notices.iter().filter(|notice| notice.importance == Importance::Page);
    pages.map(|notice| notice.subject.as_str()).collect()
}

#[test]
fn only_a_failure_pages_and_the_next_run_starts_anyway() {
    let mut harness = with_backups();
    let failure = Observed::Impossible { reason: "the disk is full".into() };
    harness.script_replies("dump", Phase::Observe, vec![Reply::Return(CallOutcome::Observed(failure))]);
    harness.run_for(900);
    assert_eq!((backups(&harness), harness.result()), (3, Some(RunResult::Done)));
    assert_matches!(pages(&harness)[..], [page] if page.contains("the disk is full"), "{:?}", pages(&harness));
}

#[test]
fn missed_runs_are_made_up_for_once_also_after_a_restart() {
    let mut harness = with_backups();
    harness.run_for(300);
    harness.command(Command::Pause).unwrap();
    harness.run_for(600);
    assert_eq!(backups(&harness), 1);
    harness.restart(harness.durable.len());
    harness.command(Command::Resume).unwrap();
    harness.run_for(100);
    assert_eq!(backups(&harness), 2);
}

#[test]
fn failover_and_backups_do_not_wait_for_each_other() {
    let mut harness = with_backups();
    harness.script_replies("dump", Phase::Verify, vec![Reply::Hang; 100]);
    harness.run_for(300);
    harness.start_outage();
    harness.run_for(60);
    assert_eq!((&harness.latest_run().purpose, harness.result()), (&Purpose::Automatic, Some(RunResult::Done)));
    harness.run_for(300);
    assert_eq!(backups(&harness), 2);
}

#[test]
fn plan_that_is_held_back_is_reported_once() {
    let mut harness = with_backups();
    harness.command(Command::Pause).unwrap();
    harness.run_for(1200);
    let reports = harness.notices.iter().filter(|notice| notice.subject.contains("backup is due, and does not run"));
    assert_eq!((reports.count(), backups(&harness)), (1, 0));
}
