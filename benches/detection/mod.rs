//! `make bench-detect`: compares outage detection with other tools on the same machine. Each part can be run alone by
//! name, and all results go into one summary table.

pub mod blackbox;
pub mod cores;
pub mod cost;
pub mod counting_server;
pub mod frozen;
pub mod haproxy;
pub mod loss;
pub mod memory;
mod outage;
mod prober;
mod quorum;
mod sentinel;
mod vantages;
mod vote_log;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::support::stats::rounds;
use crate::support::stats::{ResultsTable, describe_machine};

/// The parts, in the order of the table.
pub const PARTS: [&str; 6] = ["kill", "hang", "quorum", "loss", "frozen", "campaign"];

/// One row of the summary table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SummaryRow {
    /// The name of the measurement.
    pub figure: String,
    /// The reference tools' result.
    pub reference: String,
    /// The result of failoverd.
    pub ours: String,
    /// The goal for failoverd.
    pub aim: String,
    /// True if the goal was met, or `None` if it was not measured.
    pub met: Option<bool>,
}

impl SummaryRow {
    /// Returns the row for a figure that may be at most `max_ratio` times the reference's, if that is installed.
    pub fn relative(
        figure: &str,
        ours: f64,
        (name, reference): (&str, Option<f64>),
        max_ratio: f64,
        format: fn(f64) -> String,
    ) -> Self {
        let ratio = reference.map(|reference| format!(" ({:.2} ×)", ours / reference)).unwrap_or_default();
        Self {
            figure: figure.to_owned(),
            reference: format!("{name} {}", reference.map_or_else(|| "is not installed".to_owned(), format)),
            ours: format(ours) + &ratio,
            aim: format!("at most {max_ratio} ×"),
            met: reference.map(|reference| ours <= max_ratio * reference),
        }
    }

    /// Returns the row for a part that could not be run. The error has already been printed.
    pub fn not_run(part: &str) -> Self {
        let [reference, ours, aim] = ["–", "could not be run", "–"].map(str::to_owned);
        Self { figure: part.to_owned(), reference, ours, aim, met: None }
    }
}

/// Runs the named part and returns its rows.
pub async fn run_part(name: &str) -> Result<Vec<SummaryRow>> {
    cores::raise_file_limit();
    match name {
        "kill" => outage::bench_kill(rounds(24)).await,
        "hang" => outage::bench_hang(rounds(24)).await,
        "quorum" => quorum::bench(rounds(20)).await,
        "loss" => loss::bench().await,
        "frozen" => frozen::bench().await,
        _ => crate::campaign::bench().await,
    }
}

/// Prints the summary table.
pub fn print_summary(rows: &[SummaryRow]) {
    let mut table = ResultsTable::for_text("side by side", &["figure", "reference", "failoverd", "aim", ""]);
    for row in rows {
        let met = match row.met {
            Some(true) => "met",
            Some(false) => "MISSED",
            None => "not measured",
        };
        let [figure, reference, ours, aim] = [&row.figure, &row.reference, &row.ours, &row.aim].map(String::clone);
        table.add_row(&[figure, reference, ours, aim, met.to_owned()]);
    }
    let machine_note =
        format!("{}; on a machine that does something else too, compare the ratios only.", describe_machine());
    table.print(&[machine_note]);
}
