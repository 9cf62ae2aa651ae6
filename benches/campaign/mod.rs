//! Minutes of random partitions and outages across two regions and three vantages, checked against the clients'
//! observations. `tests/fleet/partitions` runs and evaluates them. This module sets the duration and the seed, and
//! prints the table.
//!
//! `FAILOVERD_CAMPAIGN_SECONDS` defaults to 600. `FAILOVERD_CAMPAIGN_SEED` defaults to a new seed, which is printed.

mod table;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::detection::SummaryRow;
use crate::support::harness::binary;
use crate::support::stats::now_micros;
use fleet::partitions::checker::{Detection, Report, check_history};
use fleet::partitions::helper;
use fleet::partitions::helper::HelperLauncher;
use fleet::partitions::schedule::{Rng, random_episode};
use fleet::partitions::testbed::Testbed;

/// The argument that runs this program as a client or a server of the campaign.
pub const PARTICIPANT_FLAG: &str = "--part-of-the-campaign";

/// Time allowed beyond the budget for vote delivery, the journal write and the call.
const MARGIN: Duration = Duration::from_secs(1);

/// Runs this program as a campaign participant inside a network namespace.
pub fn run_participant() -> ExitCode {
    match helper::run_helper() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs and evaluates the campaign, and prints each violation with its timeline.
pub async fn bench() -> Result<Vec<SummaryRow>> {
    let length = Duration::from_secs(env_number("FAILOVERD_CAMPAIGN_SECONDS").unwrap_or(600));
    let seed = env_number("FAILOVERD_CAMPAIGN_SEED").unwrap_or_else(|| now_micros().unsigned_abs() / 1000 % 1_000_000);
    let mut arena = Testbed::start(binary(), HelperLauncher { arguments: vec![PARTICIPANT_FLAG.to_owned()] }).await?;
    let budget = arena.budget().await?;
    println!("\ncampaign: seed {seed}, {length:?}; FAILOVERD_CAMPAIGN_SEED={seed} draws the same again");
    let (mut rng, start) = (Rng::new(seed), Instant::now());
    let mut episodes = 0;
    while start.elapsed() < length {
        arena.play(&random_episode(&mut rng, budget.total())).await?;
        episodes += 1;
    }
    let record = arena.history()?;
    let report = check_history(&record, budget, MARGIN);
    table::print_report(&report, &record, budget, seed, episodes, start.elapsed());
    Ok(vec![summary_row(&report, start.elapsed())])
}

fn summary_row(report: &Report, elapsed: Duration) -> SummaryRow {
    let outcome =
        |predicate: fn(&Detection) -> bool| report.outages.iter().filter(|(_, outcome)| predicate(outcome)).count();
    let in_time = outcome(|outcome| matches!(outcome, Detection::InTime(_) | Detection::AfterPartition));
    let missed = outcome(|outcome| *outcome == Detection::Missed);
    SummaryRow {
        figure: format!("{:.0} s of random partitions, 3 vantages, 2 regions", elapsed.as_secs_f64()),
        reference: "ground truth of 5 clients".into(),
        ours: format!(
            "{} failovers, {} of them false; of outages {in_time} found in time, {missed} missed",
            report.failovers, report.wrong_failovers
        ),
        aim: "no false failover, each outage in its budget".into(),
        met: Some(report.violations.is_empty()),
    }
}

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}
