//! Real outages as labelled by an operator, in the CSV format `from,to,scenario[,note]`.

use std::fs::File;
use std::path::Path;

use serde::Serialize;

use super::BacktestError;
use super::csv::Reader;
use super::history::History;
use kernel::model::{ScenarioName, Settings, WallTime};
use providers::sdk::config::diagnostics::suggest;

#[doc(hidden)]
pub use crate::compat::backtest::labels::*;

/// Maximum number of labelled outages.
const MAX_OUTAGES: usize = 10_000;

/// A labelled outage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Outage {
    /// The start of the outage.
    pub from: WallTime,
    /// The end of the outage.
    pub to: WallTime,
    /// The scenario that should have failed over.
    pub scenario: ScenarioName,
    /// A free-form description.
    pub note: String,
}

impl Outage {
    /// Returns true if the outage is in progress at `at`.
    pub fn contains(&self, at: WallTime) -> bool {
        self.from <= at && at <= self.to
    }
}

/// Opens a file, rejecting directories.
pub(super) fn open(path: &Path) -> Result<File, BacktestError> {
    let read_error =
        |error: std::io::Error| BacktestError::Given(format!("{}: this cannot be read: {error}", path.display()));
    let file = File::open(path).map_err(read_error)?;
    // Opening a directory succeeds; only the first read would fail.
    match file.metadata().map_err(read_error)?.is_dir() {
        true => Err(BacktestError::Given(format!("{}: this is a folder, not a file", path.display()))),
        false => Ok(file),
    }
}

/// Reads the labels from a file and sorts them by time.
///
/// # Errors
/// Returns a [`BacktestError`] that names the file, line and column.
pub fn read(path: &Path, settings: &Settings) -> Result<Vec<Outage>, BacktestError> {
    let name = path.display().to_string();
    parse(std::io::BufReader::new(open(path)?), &name, settings)
}

pub(crate) fn parse(
    source: impl std::io::BufRead,
    name: &str,
    settings: &Settings,
) -> Result<Vec<Outage>, BacktestError> {
    let mut reader = Reader::new(source, name, &["from", "to", "scenario"], &["note"])?;
    let (mut fields, mut outages) = (Vec::new(), Vec::new());
    while let Some(row) = reader.next_row(&mut fields)? {
        let outage = Outage {
            from: WallTime(row.time(0)?),
            to: WallTime(row.time(1)?),
            scenario: scenario_of(settings, row.text(2)),
            note: row.text(3).to_owned(),
        };
        if outage.to <= outage.from {
            return Err(row.error_at(1, "the outage ends before it begins"));
        }
        if settings.scenario(&outage.scenario).is_none() {
            let scenario_names = settings.scenarios.iter().map(|scenario| scenario.name.as_str());
            let fix = suggest::fix(row.text(2), "scenario", scenario_names);
            return Err(row.error_at(2, format!("the configuration has no scenario `{}`: {fix}", row.text(2))));
        }
        if outages.len() == MAX_OUTAGES {
            return Err(row.error_at(0, format!("there are more than {MAX_OUTAGES} outages")));
        }
        outages.push(outage);
    }
    outages.sort_by_key(|outage| (outage.from, outage.to));
    Ok(outages)
}

/// A declared service stands for its failover from the first region.
fn scenario_of(settings: &Settings, name: &str) -> ScenarioName {
    let mut initial = settings.scenarios.iter().filter(|own| own.regions.as_ref().is_some_and(|pair| pair.is_initial));
    let of_service =
        initial.find(|own| own.service.as_str() == name).filter(|_| settings.scenario(&name.into()).is_none());
    of_service.map_or_else(|| name.into(), |own| own.name.clone())
}

/// Returns the outages that lie within the history, and the number of those that do not.
pub fn filter_to_history(outages: Vec<Outage>, history: &History) -> (Vec<Outage>, usize) {
    let total = outages.len();
    let inside: Vec<Outage> =
        outages.into_iter().filter(|outage| outage.from.0 >= history.from && outage.to.0 <= history.to).collect();
    let outside = total - inside.len();
    (inside, outside)
}

#[cfg(test)]
mod tests {
    use super::super::replay::tests::settings;
    use super::*;

    #[test]
    fn reads_labels_and_reports_errors() {
        let read = |text: &str| parse(text.as_bytes(), "o.csv", &settings());
        let outages = read("from,to,scenario,note\n200,300,api-outage,\"the switch, again\"\n50,60,api-outage,\n");
        let outages = outages.expect("good");
        assert_eq!((outages[0].from, outages[1].note.as_str()), (WallTime(50_000), "the switch, again"));
        assert!(outages[0].contains(WallTime(60_000)) && !outages[0].contains(WallTime(60_001)));
        let error_of = |text: &str| read(text).expect_err("wrong").to_string();
        assert_eq!(error_of("from,to,scenario\n300,200,api-outage\n"), "o.csv:2:5: the outage ends before it begins");
        let unknown = error_of("from,to,scenario\n100,200,api-outge\n");
        assert_eq!(unknown, "o.csv:2:9: the configuration has no scenario `api-outge`: did you mean `api-outage`?");
        assert!(read("from,to,scenario\n").expect("none").is_empty());
    }

    #[test]
    fn directory_is_rejected() {
        assert!(open(Path::new("/")).expect_err("a folder").to_string().contains("not a file"));
        assert!(open(Path::new("/nonexistent")).is_err());
    }
}
