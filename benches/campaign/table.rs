//! The campaign's result tables.

use std::time::Duration;

use kernel::model::Health;

use crate::support::stats::{ResultsTable, Series, format_goal};
use fleet::partitions::checker::{Detection, Report};
use fleet::partitions::history::{Budget, History};

use super::MARGIN;

/// Prints the result tables, the goals and the violations.
pub fn print_report(report: &Report, record: &History, budget: Budget, seed: u64, episodes: u32, elapsed: Duration) {
    let title = format!(
        "campaign: random partitions between 3 vantages and 2 regions; seed {seed}, {episodes} episodes in {:.0} s",
        elapsed.as_secs_f64()
    );
    let mut kinds = ResultsTable::new(&title, &["what broke", "times", "in all", "verdict, at most"]);
    for (kind, stats) in &report.kinds {
        let worst = match stats.worst {
            Health::Up => "up",
            Health::Unknown => "inconclusive",
            Health::Down => "down",
        };
        kinds.add_row(&[
            kind.clone(),
            stats.count.to_string(),
            format_secs(stats.total.as_secs_f64()),
            worst.to_owned(),
        ]);
    }
    kinds.print(&[format!(
        "ground truth: {} questions of {} clients; the primary served a majority of them for {}",
        record.clients.iter().map(Vec::len).sum::<usize>(),
        record.clients.len(),
        format_secs(report.served.as_secs_f64()),
    )]);
    print_outages(report);
    print_goals(report, budget);
    for anomaly in &report.anomalies {
        println!("\nfailed over once more, or late, seed {seed}:\n{anomaly}");
    }
    for violation in &report.violations {
        println!("\nVIOLATION, seed {seed}: {violation}");
    }
}

fn print_outages(report: &Report) {
    let mut table = ResultsTable::new(
        "campaign: outages",
        &["outage", "times", "found in time", "missed", "too short or unseen", "of these found", "stalled"],
    );
    let mut kinds: Vec<String> = report.outages.iter().map(|(outage, _)| outage.label()).collect();
    kinds.sort();
    kinds.dedup();
    for kind in kinds {
        let count = |predicate: fn(&Detection) -> bool| {
            report
                .outages
                .iter()
                .filter(|(outage, outcome)| outage.label() == kind && predicate(outcome))
                .count()
                .to_string()
        };
        table.add_row(&[
            kind.clone(),
            count(|_| true),
            count(|outcome| matches!(outcome, Detection::InTime(_) | Detection::AfterPartition)),
            count(|outcome| *outcome == Detection::Missed),
            count(|outcome| matches!(outcome, Detection::DetectedAnyway | Detection::Undetectable)),
            count(|outcome| *outcome == Detection::DetectedAnyway),
            count(|outcome| *outcome == Detection::Stalled),
        ]);
    }
    table.print(&[]);
}

fn print_goals(report: &Report, budget: Budget) {
    let times: Series = report.detection_times().into_iter().collect();
    let missed = report.count_outages(|outcome| *outcome == Detection::Missed);
    let notes = [
        format_goal(
            report.wrong_failovers == 0,
            &format!(
                "no failover while the primary serves a majority of clients: {} of {} ({} more when it had just come back, {} once more in the same outage, or after its end)",
                report.wrong_failovers,
                report.failovers,
                report.hasty_failovers,
                report.anomalies.len()
            ),
        ),
        format_goal(
            missed == 0,
            &format!(
                "each real outage that a quorum can see is found in its budget: {missed} missed; median {:.2} s, at most {:.2} s, budget {} + {} as `check` prints it, and {} for a last look at what hangs: {} (and {} for the vote's way, the journal and the call)",
                times.median(),
                times.quantile(1.0),
                format_secs(budget.detection.as_secs_f64()),
                format_secs(budget.confirm_for.as_secs_f64()),
                format_secs(budget.final_check.as_secs_f64()),
                format_secs(budget.total().as_secs_f64()),
                format_secs(MARGIN.as_secs_f64()),
            ),
        ),
        format_goal(
            report.wrong_verdicts == 0,
            &format!(
                "partitions end in Inconclusive at most: {} verdicts of Down, {} of them in asymmetric ones",
                report.wrong_verdicts, report.asymmetric_verdicts
            ),
        ),
    ];
    for note in notes {
        println!("  {note}");
    }
}

fn format_secs(value: f64) -> String {
    format!("{value:.1} s")
}
