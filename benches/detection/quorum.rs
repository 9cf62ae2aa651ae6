//! The cost of a quorum: the latency from the deciding vote, the second of three, to the verdict.

use anyhow::Result;

use super::SummaryRow;
use super::sentinel::Sentinels;
use super::vantages::Vantages;
use crate::support::stats::{ResultsTable, Series, format_goal, format_ms, millis_between, random_duration};
use crate::support::target::Target;
use fleet::port;
use std::time::Duration;

/// Maximum ratio of the verdict's latency to that of the deciding vote.
const MAX_RATIO: f64 = 1.05;

/// Latencies from the kill, in milliseconds.
#[derive(Default)]
struct QuorumLatency {
    /// Time to the deciding vote.
    vote: Series,
    /// Time to the verdict.
    verdict: Series,
    /// Time from the deciding vote to the verdict.
    vote_to_verdict: Series,
    /// The ratio of the verdict's latency to the vote's.
    ratio: Series,
}

impl QuorumLatency {
    fn push(&mut self, killed_at: i64, mut votes: Vec<i64>, verdict: i64) {
        votes.sort_unstable();
        let (vote, verdict) = (millis_between(killed_at, votes[1]), millis_between(killed_at, verdict));
        self.vote.push(vote);
        self.verdict.push(verdict);
        self.vote_to_verdict.push(verdict - vote);
        self.ratio.push(verdict / vote);
    }
}

/// Runs the benchmark and prints its results.
pub async fn bench(rounds: usize) -> Result<Vec<SummaryRow>> {
    let failoverd = measure_failoverd(rounds).await?;
    let sentinel = measure_sentinel(rounds.div_ceil(2)).await?;
    let mut table = ResultsTable::new(
        &format!("quorum: 2 of 3 vantages after SIGKILL, {rounds} rounds, medians"),
        &["who", "kill → needed vote", "kill → verdict", "verdict after vote", "most", "verdict / vote"],
    );
    for (checker, quorum) in [("failoverd", Some(&failoverd)), ("redis-sentinel", sentinel.as_ref())] {
        let Some(quorum) = quorum else { continue };
        table.add_row(&[
            checker.into(),
            format_ms(quorum.vote.median()),
            format_ms(quorum.verdict.median()),
            format_ms(quorum.vote_to_verdict.median()),
            format_ms(quorum.vote_to_verdict.quantile(1.0)),
            format!("{:.3}", quorum.ratio.median()),
        ]);
    }
    let met = failoverd.ratio.median() <= MAX_RATIO;
    table.print(&[
        format_goal(met, &format!("at most {MAX_RATIO} times the needed vote")),
        "needed vote: the second of three, by each process's own log (+sdown of a sentinel).".into(),
        "verdict: the daemon's own, before it is written down (the first +odown).".into(),
    ]);
    let format_latency = |quorum: &QuorumLatency| {
        format!("{:.3} × ({} after the vote)", quorum.ratio.median(), format_ms(quorum.vote_to_verdict.median()))
    };
    Ok(vec![SummaryRow {
        figure: "quorum of 2 of 3 vantages, by the slowest needed vote".into(),
        reference: sentinel
            .map_or_else(|| "not installed".into(), |latency| format!("Sentinel +odown {}", format_latency(&latency))),
        ours: format_latency(&failoverd),
        aim: format!("at most {MAX_RATIO} ×"),
        met: Some(met),
    }])
}

async fn measure_failoverd(rounds: usize) -> Result<QuorumLatency> {
    let port = port()?;
    let mut target = Target::start(&[port]).await?;
    let vantages = Vantages::start(port).await?;
    let mut quorum = QuorumLatency::default();
    for _ in 0..rounds {
        vantages.wait_until_healthy().await?;
        random_delay().await;
        let killed_at = target.kill()?;
        let (votes, verdict) = vantages.wait_for_down(killed_at).await?;
        quorum.push(killed_at, votes, verdict);
        target.restart().await?;
    }
    Ok(quorum)
}

async fn measure_sentinel(rounds: usize) -> Result<Option<QuorumLatency>> {
    let Some(mut sentinels) = Sentinels::start().await? else { return Ok(None) };
    let mut quorum = QuorumLatency::default();
    for _ in 0..rounds {
        sentinels.wait_until_healthy().await?;
        random_delay().await;
        let (killed_at, votes, verdict) = sentinels.kill().await?;
        quorum.push(killed_at, votes, verdict);
    }
    Ok(Some(quorum))
}

/// Waits a random time, so that the kill is not in phase with any probe interval.
async fn random_delay() {
    tokio::time::sleep(Duration::from_millis(500) + random_duration(Duration::from_millis(1000))).await;
}
