//! `kill -9` at every boundary: before and after each append to the journal, and after each call.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use failoverd::store::read_journal;
use kernel::Command;
use kernel::model::RunResult;

use super::effects::{ObservedEffects, baseline_effects, finish_and_collect};
use crate::fixture::{Daemon, DaemonFixture, WAIT_TIMEOUT};
use crate::fleet::eventually;

/// The plan's calls. The daemon is killed once after each. A sent message cannot be verified, so it has no verify call.
const CALLS: [&str; 13] = [
    "observe:promote",
    "apply:promote",
    "verify:promote",
    "observe:promote-cache",
    "apply:promote-cache",
    "verify:promote-cache",
    "observe:scale",
    "apply:scale",
    "verify:scale",
    "observe:route",
    "apply:route",
    "verify:route",
    "apply:tell",
];

/// The boundaries still to be tested, and the results of the others.
struct WorkQueue {
    calls: VecDeque<String>,
    append: u64,
    /// The lowest append number that was not reached, so there are no later ones.
    append_limit: u64,
    results: Vec<BoundaryResult>,
}

struct BoundaryResult {
    boundary: String,
    /// The last durable record.
    last_record: String,
    result: String,
    took: Duration,
}

impl WorkQueue {
    fn next(&mut self) -> Option<String> {
        if self.append / 2 < self.append_limit {
            let (number, when) = (self.append / 2 + 1, ["before", "after"][(self.append % 2) as usize]);
            self.append += 1;
            return Some(format!("append:{number}:{when}"));
        }
        self.calls.pop_front()
    }
}

/// Tests one boundary of each kind.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crash_around_promotion_does_not_change_the_result() {
    let mut fixture = DaemonFixture::start(&[]).await.unwrap();
    fixture.world.save_snapshot().await.unwrap();
    let expected = baseline_effects(&mut fixture).await.unwrap();
    for boundary in ["before:step_intent", "after:step_intent", "done:apply:promote"] {
        fixture.reset().await.unwrap();
        let last_durable = crash_and_verify(&mut fixture, boundary, &expected).await.unwrap();
        assert!(last_durable.is_some(), "{boundary} was not reached");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn crash_at_any_boundary_does_not_change_the_result() {
    let started = Instant::now();
    let (first, second) = tokio::join!(DaemonFixture::start(&[]), DaemonFixture::start(&[]));
    let mut fixtures = [first.unwrap(), second.unwrap()];
    let calls = CALLS.iter().map(|call| format!("done:{call}")).collect();
    let queue = Mutex::new(WorkQueue { calls, append: 0, append_limit: u64::MAX, results: Vec::new() });
    let workers = fixtures.iter_mut().map(|fixture| run_worker(fixture, &queue));
    futures::future::join_all(workers).await;
    let queue = queue.into_inner().unwrap();
    print_table(&queue.results, started.elapsed());
    let failures: Vec<&BoundaryResult> =
        queue.results.iter().filter(|row| row.result != "same" && row.result != "not reached").collect();
    assert!(failures.is_empty(), "{} of {} boundaries differ", failures.len(), queue.results.len());
    let reached = queue.results.iter().filter(|row| row.result == "same").count();
    // Each step except the two read-only ones has an intent, an outcome and an end.
    assert!(reached > 2 * 3 * 5 + CALLS.len(), "only {reached} boundaries were reached");
    let missed = queue.results.iter().filter(|row| row.result == "not reached" && row.boundary.starts_with("done"));
    assert_eq!(missed.count(), 0, "a call was never made");
}

async fn run_worker(fixture: &mut DaemonFixture, queue: &Mutex<WorkQueue>) {
    fixture.world.save_snapshot().await.unwrap();
    let expected = baseline_effects(fixture).await.unwrap();
    println!("undisturbed: {expected:#?}");
    loop {
        let Some(boundary) = queue.lock().unwrap().next() else { return };
        let started = Instant::now();
        fixture.reset().await.expect("the world can be reset");
        let reset = started.elapsed().as_secs_f64();
        let result = crash_and_verify(fixture, &boundary, &expected).await;
        let (last_durable, result) = match result {
            Ok(Some(last_durable)) => (last_durable, "same".to_owned()),
            Ok(None) => {
                if let Some(number) = boundary.split(':').nth(1).and_then(|number| number.parse::<u64>().ok()) {
                    let mut queue = queue.lock().unwrap();
                    queue.append_limit = queue.append_limit.min(number);
                }
                (String::new(), "not reached".to_owned())
            }
            Err(error) => (String::new(), format!("{error:#}")),
        };
        println!(
            "{boundary} ({reset:.1} and {:.1} s): {}",
            started.elapsed().as_secs_f64(),
            result.chars().rev().take(600).collect::<Vec<_>>().iter().rev().collect::<String>()
        );
        queue.lock().unwrap().results.push(BoundaryResult {
            boundary,
            last_record: last_durable,
            result,
            took: started.elapsed(),
        });
    }
}

/// Kills the daemon at `boundary`, restarts it and compares the effects. Returns the last durable record, or `None` if
/// the run never reached the boundary.
async fn crash_and_verify(
    fixture: &mut DaemonFixture,
    boundary: &str,
    expected: &ObservedEffects,
) -> Result<Option<String>> {
    let mut daemon = fixture.start_daemon_crashing_at(Some(boundary))?;
    // The first appends happen before any probe is healthy.
    let killed = match daemon.wait_healthy().await {
        Ok(()) => {
            fixture.world.kill_primary();
            wait_for_crash(&mut daemon).await?
        }
        Err(_) if !daemon.process.is_running() => true,
        Err(error) => return Err(error),
    };
    if killed {
        daemon.wait_for_crash().await?;
    } else {
        daemon.shut_down().await?;
        return Ok(None);
    }
    let last_durable = last_record(fixture)?;
    let mut daemon = fixture.start_daemon()?;
    let mut expected = expected.clone();
    if fixture.world.is_primary_running() {
        daemon.wait_healthy().await?;
        fixture.world.kill_primary();
    } else if !fixture.resumes_automatically()? {
        // The daemon restarted into an outage that the journal does not record, or not yet for the database. The
        // standby's position is unknown, so the daemon holds (S5) until an operator accepts the loss.
        daemon.wait_for_hold(if last_durable == "daemon_started" { "lag_unknown" } else { "lag_above_rpo" }).await?;
        let (scenario, allow_data_loss) = ("regional-outage".into(), Some("1h".parse()?));
        daemon.client.command(&Command::Failover { scenario, allow_data_loss }).await?;
        let trigger = crate::fixture::latest_run(&daemon).await?.trigger;
        ensure!(trigger.starts_with("by hand"), "the trigger is {trigger}");
        expected.insert("the trigger".into(), trigger);
    }
    let actual = finish_and_collect(fixture, &mut daemon).await.with_context(|| format!("after {last_durable}"))?;
    ensure!(actual == expected, "after {last_durable} it differs: {}", describe_difference(&actual, &expected));
    Ok(Some(last_durable))
}

/// Waits until the daemon is killed (true) or finishes the run without being killed (false).
async fn wait_for_crash(daemon: &mut Daemon) -> Result<bool> {
    eventually(WAIT_TIMEOUT, "the daemon to be killed, or the run to be over", async || {
        if !daemon.process.is_running() {
            return Ok(true);
        }
        let run = daemon.client.runs().await?.into_iter().next().context("there is no run")?;
        ensure!(run.result == Some(RunResult::Done), "{}", crate::fixture::describe_run(&run));
        let decision = daemon.explain().await?.decision;
        let settled =
            matches!(&decision, Some(kernel::model::Decision::Hold(reason)) if reason.name() == "already_run");
        ensure!(settled, "it decides {decision:?}");
        Ok(false)
    })
    .await
}

fn last_record(fixture: &DaemonFixture) -> Result<String> {
    let Some(last) = read_journal(&fixture.state_path())?.pop() else { return Ok("nothing".into()) };
    let entry = serde_json::to_value(&last.entry)?;
    let (kind, step) = (entry["kind"].as_str().unwrap_or_default(), entry["step"].as_str().unwrap_or_default());
    Ok(format!("{kind} {step}").trim_end().to_owned())
}

fn describe_difference(actual: &ObservedEffects, expected: &ObservedEffects) -> String {
    let names: std::collections::BTreeSet<&String> = actual.keys().chain(expected.keys()).collect();
    let differing = names.into_iter().filter(|name| actual.get(*name) != expected.get(*name));
    differing
        .map(|name| format!("{name}: {:?}, not {:?}", actual.get(name), expected.get(name)))
        .collect::<Vec<_>>()
        .join("; ")
}

fn print_table(rows: &[BoundaryResult], elapsed: Duration) {
    println!("{:<32} {:<32} {:>6}  result", "killed at", "last durable record", "s");
    let mut rows: Vec<&BoundaryResult> = rows.iter().collect();
    rows.sort_by_key(|row| {
        let number = row.boundary.split(':').nth(1).and_then(|number| number.parse::<u64>().ok());
        (number.unwrap_or(u64::MAX), row.boundary.ends_with("after"))
    });
    for row in &rows {
        println!("{:<32} {:<32} {:>6.1}  {}", row.boundary, row.last_record, row.took.as_secs_f64(), row.result);
    }
    println!("{} boundaries in {:.0} s", rows.len(), elapsed.as_secs_f64());
}
