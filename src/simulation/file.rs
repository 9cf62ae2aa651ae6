//! Reads a test file, and reports its mistakes at their lines.

use std::collections::BTreeSet;
use std::path::{Path as FilePath, PathBuf};
use std::time::Duration;

use serde::Deserialize;

use super::model::Model;
use super::parse::names::{InvalidSentence, MAX_TIME, Names};
use super::parse::{events, expectations};
use super::player::{DEFAULT_START, warm_up};
use super::script::{Action, Expectation, ScriptEvent, When, lost_places};
use crate::backtest::driver::MIN_INTERVAL;
use crate::config::deserialize::read_table;
use kernel::model::time_format::format_span;
use kernel::model::{HumanDuration, ProbeName, ScenarioSettings, ServiceName, WallTime};
use kernel::plan::layout::is_in;
use providers::loader;
use providers::sdk::config::diagnostics::report::{Report, file_diagnostic, syntax_diagnostics};
use providers::sdk::config::path::Path;
use providers::sdk::config::sources::{Layers, Location};
use providers::sdk::config::{Diagnostics, Level, text_file};

/// The end of the name of a test file.
pub(crate) const SUFFIX: &str = ".test.toml";
/// Minimum time for which a test without `for` goes on after the last time that it names.
const MIN_AFTERMATH: Duration = Duration::from_secs(5 * 60);
/// Maximum number of probe attempts in one test, which bounds its real time.
const MAX_ATTEMPTS: u128 = 50_000_000;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawFile {
    config: Option<PathBuf>,
    #[serde(default)]
    test: Vec<RawTest>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawTest {
    name: String,
    #[serde(rename = "for")]
    length: Option<HumanDuration>,
    start: Option<WallTime>,
    #[serde(default)]
    services: Vec<String>,
    #[serde(default)]
    given: Vec<String>,
    expect: Vec<String>,
}

/// A sentence of the file with its meaning.
#[derive(Debug)]
pub(super) struct Sentence<T> {
    pub(super) line: usize,
    pub(super) text: String,
    pub(super) meaning: T,
}

/// A test whose names exist in its configuration.
#[derive(Debug)]
pub(crate) struct Test {
    pub(crate) name: String,
    pub(super) line: usize,
    pub(super) start: WallTime,
    pub(super) length: Duration,
    /// True if the file gives no length, so the test ends as soon as its result is certain.
    pub(super) may_end_early: bool,
    /// The only services that are simulated; none means all.
    pub(super) services: Vec<ServiceName>,
    pub(super) given: Vec<Sentence<ScriptEvent>>,
    pub(super) expect: Vec<Sentence<Expectation>>,
}

impl Test {
    pub(super) fn events(&self) -> Vec<ScriptEvent> {
        self.given.iter().map(|sentence| sentence.meaning.clone()).collect()
    }
}

/// A test file of the right shape.
pub(crate) struct TestFile {
    path: PathBuf,
    layers: Layers,
    raw: RawFile,
    /// The offset of each line break.
    line_ends: Vec<usize>,
}

impl TestFile {
    pub(crate) fn read(path: &FilePath) -> Result<Self, Diagnostics> {
        let text = text_file::read(path).map_err(|error| {
            let message = format!("this cannot be read: {error}");
            Diagnostics(vec![file_diagnostic(path, 1, "file_not_readable", Level::Error, message, String::new())])
        })?;
        Self::parse(path, &text)
    }

    pub(crate) fn parse(path: &FilePath, text: &str) -> Result<Self, Diagnostics> {
        let mut layers = Layers::default();
        // The first layer of a configuration holds its defaults, and a test file has none.
        for (file, text) in [(None, ""), (Some(path), text)] {
            let layer =
                loader::parse(file, text).map_err(|errors| Diagnostics(syntax_diagnostics(file, text, 1, errors)));
            layers.texts.push(layer?);
        }
        let (root, mut report) = (Path::default(), Report::new(&layers, false));
        let tree = loader::merge(&layers).unwrap_or_default();
        let is_configuration = tree.get("test").is_none()
            && ["daemon", "services", "probes", "scenarios", "plans"].iter().any(|key| tree.get(key).is_some());
        let raw: Option<RawFile> = match is_configuration {
            true => None,
            false => read_table(&tree, &root, |tree| serde_path_to_error::deserialize(tree), &mut report),
        };
        if is_configuration || raw.as_ref().is_some_and(|raw| raw.test.is_empty()) {
            let message =
                if is_configuration { "this is a configuration, not a test file" } else { "this file has no test" };
            report.error("no_test", &root, message, "write tests as `[[test]]` with `name`, `given` and `expect`");
        }
        let diagnostics = report.finish();
        let raw = match raw {
            Some(raw) if !diagnostics.has_errors() => raw,
            _ => return Err(diagnostics),
        };
        let line_ends = text.match_indices('\n').map(|(offset, _)| offset).collect();
        Ok(Self { path: path.to_owned(), layers, raw, line_ends })
    }

    /// Returns the configuration to test: the one that the file names, else `explicit`, else the one beside the file.
    pub(crate) fn config(&self, explicit: Option<&FilePath>) -> PathBuf {
        let beside = |name: &FilePath| self.path.parent().unwrap_or(FilePath::new("")).join(name);
        let stem = self.path.file_name().and_then(|name| name.to_str()?.strip_suffix(SUFFIX));
        let namesake = || stem.map(|stem| beside(FilePath::new(&format!("{stem}.toml")))).filter(|file| file.is_file());
        let named = self.raw.config.as_deref().map(beside).or_else(|| explicit.map(FilePath::to_owned));
        named.or_else(namesake).unwrap_or_else(|| beside(FilePath::new("failoverd.toml")))
    }

    /// Resolves the sentences of all tests against a configuration.
    pub(crate) fn tests(&self, model: &Model) -> Result<Vec<Test>, Diagnostics> {
        let (mut report, mut names, mut tests) = (Report::new(&self.layers, false), BTreeSet::new(), Vec::new());
        for (index, raw) in self.raw.test.iter().enumerate() {
            let at = Path::from_keys(&["test"]).index(index);
            if raw.name.trim().is_empty() || !names.insert(&raw.name) {
                report.error("wrong_value", &at.key("name"), "each test needs a name of its own", "choose another");
            }
            if raw.expect.is_empty() {
                let fix = "add a sentence such as \"no plan runs\"";
                report.error("wrong_value", &at.key("expect"), "this test expects nothing, so it cannot fail", fix);
            }
            let test = self.resolve(raw, &at, model, &mut report);
            if !report.has_errors_below(&at) {
                validate(&test, &at, model, &mut report);
            }
            tests.push(test);
        }
        let diagnostics = report.finish();
        if diagnostics.has_errors() { Err(diagnostics) } else { Ok(tests) }
    }

    fn line(&self, path: &Path) -> usize {
        match self.layers.locate(path, false) {
            Location::Text { span, .. } => self.line_ends.partition_point(|end| *end < span.start) + 1,
            Location::Environment { .. } => 0,
        }
    }

    fn sentences<T>(
        &self,
        texts: &[String],
        list: &Path,
        parse: &dyn Fn(&str) -> Result<T, InvalidSentence>,
        report: &mut Report<'_>,
    ) -> Vec<Sentence<T>> {
        let mut sentences = Vec::new();
        for (index, text) in texts.iter().enumerate() {
            let at = list.index(index);
            match parse(text) {
                Ok(meaning) => sentences.push(Sentence { line: self.line(&at), text: text.clone(), meaning }),
                Err(InvalidSentence { code, message, fix }) => report.error(code, &at, message, fix),
            }
        }
        sentences
    }

    fn resolve(&self, raw: &RawTest, at: &Path, model: &Model, report: &mut Report<'_>) -> Test {
        let names = Names(model);
        let services = self.sentences(&raw.services, &at.key("services"), &|name| names.service(name), report);
        let given = self.sentences(&raw.given, &at.key("given"), &|text| events::parse(text, names), report);
        let failing: BTreeSet<&ProbeName> =
            given.iter().flat_map(|given| given.meaning.action.failing_probes()).collect();
        let is_hit =
            |scenario: &&ScenarioSettings| model.failing_probes(scenario).iter().any(|own| failing.contains(own));
        let hit: Vec<&ScenarioSettings> = model.settings.scenarios.iter().filter(is_hit).collect();
        let movable = model.initial_scenarios().filter(is_hit).filter(|scenario| scenario.plan.is_some());
        let affected: BTreeSet<ServiceName> = movable.map(|scenario| scenario.service.clone()).collect();
        // After a mistake in `given`, the affected services are not known, which must not cause a second error.
        let placeholder = report.has_errors_below(&at.key("given")).then(|| ServiceName::from(""));
        let affected: Vec<ServiceName> = affected.into_iter().chain(placeholder).collect();
        let parse = |text: &str| expectations::parse(text, names, &affected);
        let expect = self.sentences(&raw.expect, &at.key("expect"), &parse, report);

        let relevant: Vec<&ScenarioSettings> =
            if hit.is_empty() { model.settings.scenarios.iter().collect() } else { hit };
        let rtos = relevant.iter().map(|scenario| scenario.rto.get().max(scenario.confirm_for.get().saturating_mul(2)));
        let times = given.iter().filter_map(|given| event_time(&given.meaning));
        let last_time = times.chain(expect.iter().map(|expect| last_time(&expect.meaning))).max().unwrap_or_default();
        let default_length = last_time.saturating_add(rtos.fold(MIN_AFTERMATH, Duration::max)).min(MAX_TIME);
        Test {
            name: raw.name.clone(),
            line: self.line(&at.key("name")),
            start: raw.start.unwrap_or(DEFAULT_START),
            length: raw.length.map_or(default_length, HumanDuration::get),
            may_end_early: raw.length.is_none(),
            services: services.into_iter().map(|service| service.meaning).collect(),
            given,
            expect,
        }
    }
}

fn event_time(event: &ScriptEvent) -> Option<Duration> {
    match event.when {
        When::At(at) => Some(at),
        When::After(_) => None,
    }
}

fn last_time(expectation: &Expectation) -> Duration {
    expectation.until.unwrap_or(expectation.from)
}

/// Rejects a test that cannot be played as it is written.
fn validate(test: &Test, at: &Path, model: &Model, report: &mut Report<'_>) {
    let too_late = format!("the test ends after {}, before this time", format_span(test.length));
    for (index, given) in test.given.iter().enumerate() {
        let path = at.key("given").index(index);
        if event_time(&given.meaning).is_some_and(|time| time >= test.length) {
            report.error("wrong_value", &path, too_late.clone(), "raise `for`");
        }
        if let Action::Place { name, is_up: false, .. } = &given.meaning.action
            && (is_in(&model.settings.domain, name) || model.layout.stores.iter().any(|store| store.is_in(name)))
            && let Err(lost) = model.surviving_daemon(&model.settings, &lost_places(&test.events()))
        {
            let fix = format!("run the daemon elsewhere, or test `service SERVICE is down in {name}`");
            report.error("daemon_lost", &path, lost.to_string(), fix);
        }
    }
    for (index, expect) in test.expect.iter().enumerate() {
        let Expectation { from, until, .. } = &expect.meaning;
        if until.map_or(*from >= test.length, |until| until > test.length) {
            report.error("wrong_value", &at.key("expect").index(index), too_late.clone(), "raise `for`");
        }
    }
    let time = test.length.saturating_add(warm_up(&model.settings, &test.events()));
    let intervals = model.settings.probes.iter().map(|probe| probe.interval.get().min(probe.fast_interval.get()));
    let attempts: u128 = intervals.map(|interval| time.as_millis() / interval.max(MIN_INTERVAL).as_millis()).sum();
    let vantages = model.settings.witnesses.len() as u128 + 1;
    if test.length > MAX_TIME || attempts.saturating_mul(vantages) > MAX_ATTEMPTS {
        let message = format!(
            "{} is too long: a test may last 30 days, and take {MAX_ATTEMPTS} probe attempts",
            format_span(test.length)
        );
        report.error("too_long", &at.key("for"), message, "set a shorter `for`");
    }
}
