//! Hundreds and thousands of declared services lose their region, each number beside a tenth of it. `run.py` takes one
//! configuration through the cycle, against a double of AWS.

use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use serde_json::Value;

use crate::support::harness;
use crate::support::stats::{ResultsTable, format_goal};

const COLUMNS: [(&str, &str); 5] = [
    ("protected_seconds", "protected after, s"),
    ("idle_cpu_percent", "idle, % of a core"),
    ("back_seconds", "all back after, s"),
    ("outage_cpu_seconds", "CPU meanwhile, s"),
    ("peak_mebibytes", "peak memory, MiB"),
];
/// Each promotion takes two calls that it cannot share, at ten calls a second.
const SECONDS_PER_PROMOTION: f64 = 0.2;
/// Ten times the services may cost this many times as much.
const MAX_RATIO: f64 = 12.0;

struct Cycle(Value);

impl Cycle {
    /// Runs a cycle, and adds its row.
    fn measure(arguments: &str, table: &mut ResultsTable) -> Result<Self> {
        let mut command = Command::new("python3");
        command.args(["-B", concat!(env!("CARGO_MANIFEST_DIR"), "/benches/declared/run.py")]);
        let output = command.arg(harness::binary()).args(arguments.split(' ')).stderr(Stdio::inherit()).output()?;
        let cycle = Self(serde_json::from_slice(&output.stdout).context("the result of run.py")?);
        let mut row = vec![arguments.to_owned(), cycle.pages().to_string()];
        row.extend(COLUMNS.map(|(key, _)| cycle.get(key).to_string()));
        table.add_row(&row);
        Ok(cycle)
    }

    /// Returns NaN for a phase that has not ended.
    fn get(&self, key: &str) -> f64 {
        self.0[key].as_f64().unwrap_or(f64::NAN)
    }

    fn pages(&self) -> usize {
        self.0["pages"].as_array().map_or(0, Vec::len)
    }
}

/// Runs the benchmark and prints its results.
pub fn bench() -> Result<()> {
    let headings: Vec<&str> = ["services", "pages"].into_iter().chain(COLUMNS.map(|(_, heading)| heading)).collect();
    let (mut table, mut goals) = (ResultsTable::new("declared services lose their region", &headings), Vec::new());
    let allowed = 1.2 * (Cycle::measure("1", &mut table)?.get("back_seconds") + 300.0 * SECONDS_PER_PROMOTION);
    for name in ["300", "300 --members 3"] {
        let cycle = Cycle::measure(name, &mut table)?;
        goals.extend([
            format_goal(cycle.get("protected_seconds") <= 120.0, &format!("{name}: protected within 2 min")),
            format_goal(cycle.get("idle_cpu_percent") <= 5.0, &format!("{name}: 5 % of a core while idle")),
            format_goal(cycle.get("back_seconds") <= allowed, &format!("{name}: back within {allowed:.0} s")),
            format_goal(cycle.pages() <= 4, &format!("{name}: at most four pages")),
        ]);
    }
    for services in [3_000, 10_000] {
        let few = Cycle::measure(&format!("{} --stateless", services / 10), &mut table)?;
        let many = Cycle::measure(&format!("{services} --stateless"), &mut table)?;
        let is_linear =
            ["outage_cpu_seconds", "peak_mebibytes"].iter().all(|key| many.get(key) <= MAX_RATIO * few.get(key));
        goals.push(format_goal(is_linear, &format!("{services}: at most {MAX_RATIO} times the cost of a tenth")));
        if services == 3_000 {
            goals.push(format_goal(many.get("peak_mebibytes") <= 512.0, "3000: within the chart's 512 MiB"));
        }
    }
    table.print(&goals);
    Ok(())
}
