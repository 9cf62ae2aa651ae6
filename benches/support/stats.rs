//! Measurement series and result tables.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use comfy_table::{CellAlignment, ContentArrangement, Table, presets};

/// Width of a text table, in columns.
const TEXT_TABLE_WIDTH: u16 = 150;

/// Measurements of one quantity, in one unit.
#[derive(Clone, Debug, Default)]
pub struct Series(Vec<f64>);

impl Series {
    /// Adds a measurement.
    pub fn push(&mut self, value: f64) {
        self.0.push(value);
    }

    /// Returns the number of measurements.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn median(&self) -> f64 {
        self.quantile(0.5)
    }

    /// Returns the `q` quantile, interpolating linearly between neighbors.
    pub fn quantile(&self, q: f64) -> f64 {
        let mut sorted = self.0.clone();
        sorted.sort_by(f64::total_cmp);
        let Some(last) = sorted.len().checked_sub(1) else { return f64::NAN };
        let rank = q * last as f64;
        let (lower, upper) = (sorted[rank.floor() as usize], sorted[rank.ceil() as usize]);
        lower + (upper - lower) * rank.fract()
    }
}

impl FromIterator<f64> for Series {
    fn from_iter<I: IntoIterator<Item = f64>>(values: I) -> Self {
        Self(values.into_iter().collect())
    }
}

/// A table of results with a title.
pub struct ResultsTable {
    title: String,
    table: Table,
}

impl ResultsTable {
    /// Creates an empty table whose columns, except the first, are right-aligned.
    pub fn new(title: &str, headings: &[&str]) -> Self {
        let mut table = Table::new();
        table.load_style(presets::UTF8_HORIZONTAL_ONLY).set_header(headings);
        for column in table.column_iter_mut().skip(1) {
            column.set_cell_alignment(CellAlignment::Right);
        }
        Self { title: title.to_owned(), table }
    }

    /// Creates an empty table for text, which is wrapped.
    pub fn for_text(title: &str, headings: &[&str]) -> Self {
        let mut table = Table::new();
        table.load_style(presets::UTF8_HORIZONTAL_ONLY).set_header(headings);
        table.set_content_arrangement(ContentArrangement::Dynamic).set_width(TEXT_TABLE_WIDTH);
        Self { title: title.to_owned(), table }
    }

    pub fn add_row(&mut self, cells: &[String]) {
        self.table.add_row(cells);
    }

    /// Prints the table, followed by `notes`.
    pub fn print(&self, notes: &[String]) {
        println!("\n{}\n{}", self.title, self.table);
        for note in notes {
            println!("  {note}");
        }
    }
}

/// Formats a value in milliseconds.
pub fn format_ms(value: f64) -> String {
    format!("{value:.1} ms")
}

/// Formats the ratio of two values.
pub fn format_ratio(numerator: f64, denominator: f64) -> String {
    format!("{:.2}", numerator / denominator)
}

/// Formats a goal as met or missed.
pub fn format_goal(met: bool, text: &str) -> String {
    format!("{} {text}", if met { "met:" } else { "MISSED:" })
}

/// Returns the wall-clock time in microseconds. Unlike `Instant`, it can be compared across processes.
pub fn now_micros() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_micros()).unwrap_or(i64::MAX)
}

/// Returns the milliseconds between two times given in microseconds.
pub fn millis_between(from: i64, to: i64) -> f64 {
    (to - from) as f64 / 1000.0
}

/// Returns a random duration below `span`, so that a kill does not stay in phase with a probe.
pub fn random_duration(span: Duration) -> Duration {
    use std::hash::{BuildHasher, Hasher};
    let random = std::hash::RandomState::new().build_hasher().finish();
    span.mul_f64((random >> 11) as f64 / (1u64 << 53) as f64)
}

/// Describes the machine and its load. Results from a busy machine are comparable only as ratios.
pub fn describe_machine() -> String {
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = load.split(' ').next().unwrap_or("unknown").to_owned();
    let processors = std::thread::available_parallelism().map_or(0, std::num::NonZero::get);
    let cpuinfo = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model =
        cpuinfo.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": ")).map(|(_, model)| model);
    let (model, kernel) = (model.unwrap_or("of an unknown model"), rustix::system::uname());
    format!("{processors} × {model}, Linux {}, load {load}", kernel.release().to_string_lossy())
}

/// Returns the number of rounds from `FAILOVERD_BENCH_ROUNDS`, or `default`.
pub fn rounds(default: usize) -> usize {
    let configured = std::env::var("FAILOVERD_BENCH_ROUNDS").ok();
    configured.and_then(|text| text.parse().ok()).filter(|rounds| *rounds > 0).unwrap_or(default)
}
