//! Tests of `failoverd test` and `check --what-if`. The test files beside this one must pass too.

mod cases;
mod drawn_shape;
mod pairs;
mod random;
mod shapes;
mod views;

use std::path::{Path, PathBuf};
use std::sync::Mutex;

use super::file::{SUFFIX, TestFile};
use super::history::History;
use super::model::Model;
use super::runner::{TestResult, run};
use super::trace::Kind;
use super::what_if::{Judgement, what_if};
use crate::cli::advice::read_command;
use crate::config::{LoadOptions, load};

fn path(relative: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(relative)
}

fn env_number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect("a number"))
}

/// True in CI and at night, whose kernel is optimized. Otherwise the long searches play a sample.
fn is_full_run() -> bool {
    env_number("SIM_FULL").is_some()
}

/// Returns the divisor of the number of cases in a long search.
fn sample_step() -> u64 {
    if is_full_run() { 1 } else { 10 }
}

/// A full run also makes the ledgers compress their values early, as only a long history would.
fn choose_packing() {
    if is_full_run() {
        kernel::model::sabotage::pack_early();
    }
}

/// Returns the result for each item, in no order.
fn on_all_cores<T, R: Send>(items: impl Iterator<Item = T> + Send, play: impl Fn(T) -> R + Sync) -> Vec<R> {
    let items = Mutex::new(items);
    let work = || std::iter::from_fn(|| items.lock().unwrap().next()).map(&play).collect::<Vec<R>>();
    std::thread::scope(|scope| {
        let workers: Vec<_> =
            (0..std::thread::available_parallelism().unwrap().get()).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    })
}

/// Returns a line for each event, decision, finished step and notice.
fn timeline(history: &History<'_>) -> String {
    let entries = history.player.trace().entries.iter().filter(|entry| entry.kind != Kind::StepStarted);
    let mark = |kind| if kind == Kind::Given { "> " } else { "" };
    entries.map(|entry| format!("{:7.1} {}{}\n", entry.at.as_secs_f64(), mark(entry.kind), entry.text)).collect()
}

fn model(config: &Path) -> Model {
    Model::new(&load(&LoadOptions::file_only(config)).unwrap_or_else(|diagnostics| panic!("{diagnostics}")))
}

fn fixture(name: &str) -> Model {
    model(&path("src/simulation/tests").join(name))
}

fn assert_passes(file: &Path) {
    let tests = TestFile::read(file).unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
    let model = model(&tests.config(None));
    for test in tests.tests(&model).unwrap_or_else(|diagnostics| panic!("{diagnostics}")) {
        let result = run(&test, &model, read_command);
        assert!(result.passed, "{}: {}: {:#?}", file.display(), test.name, result.checks);
    }
}

/// Returns the rows of a file of cases, split at `|`.
fn cases(name: &str) -> Vec<Vec<String>> {
    let text = std::fs::read_to_string(path("src/simulation/tests").join(name)).unwrap();
    let rows = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    rows.map(|row| row.split('|').map(|cell| cell.trim().to_owned()).collect()).collect()
}

/// Runs a test of three minutes whose events are on line 4 and whose expectation is on line 5.
fn run_one(model: &Model, given: &str, expect: &str) -> Result<TestResult, String> {
    let given: Vec<&str> = given.split(';').map(str::trim).filter(|event| !event.is_empty()).collect();
    let text = format!("[[test]]\nname = \"t\"\nfor = \"3m\"\ngiven = {given:?}\nexpect = [{expect:?}]\n");
    let tests = TestFile::parse(Path::new("t.test.toml"), &text).and_then(|file| file.tests(model));
    tests.map(|tests| run(&tests[0], model, read_command)).map_err(|diagnostics| diagnostics.to_string())
}

#[test]
fn every_example_has_tests_that_pass() {
    for entry in std::fs::read_dir(path("config/examples")).unwrap().map(|entry| entry.unwrap().path()) {
        let config = if entry.is_dir() { entry.join("failoverd.toml") } else { entry };
        let name = config.to_string_lossy();
        if let Some(stem) = name.strip_suffix(".toml").filter(|_| !name.ends_with(SUFFIX)) {
            assert_passes(Path::new(&format!("{stem}{SUFFIX}")));
        }
    }
}

#[test]
fn own_probe_of_a_declared_database_takes_its_events() {
    let model = model(&path("config/examples/tiered-recovery/failoverd.toml"));
    assert!(run_one(&model, "db is made writable", "service payapp is served").unwrap().passed);
}

#[test]
fn declared_services_move_in_both_directions() {
    assert_passes(&path("src/simulation/tests/fleet.test.toml"));
}

#[test]
fn returned_regions_rejoin_on_the_evidence_of_switches_and_epochs() {
    assert_passes(&path("src/simulation/tests/evidence.test.toml"));
}

#[test]
fn services_that_share_only_some_databases_stay_together() {
    assert_passes(&path("src/simulation/tests/partly_shared.test.toml"));
}

#[test]
fn move_without_a_database_is_offered_only_if_it_could_help() {
    let model = fixture("parts.toml");
    let pages = |given, text| run_one(&model, given, &format!("pager is paged about {text}")).unwrap().passed;
    assert!(pages("shop-redis-west is down; 1m: region east is down", "although"));
    let same_database = "shop-mysql-west is down; 1m: shop-mysql-east is down";
    assert!(pages(same_database, "blocked") && !pages(same_database, "although"));
}

#[test]
fn services_on_one_database_choose_the_same_region() {
    let model = fixture("unit.toml");
    let holds = |given, expect| run_one(&model, given, expect).unwrap().passed;
    let unfit = "shop-health-west is down; 30s: region east is down";
    assert!(
        holds(unfit, "plan billing-failover-east-to-west does not run") && holds(unfit, "all services run in north")
    );
    let returns_late =
        "shop-health-west is down; region north is down; 30s: region east is down; 90s: region north is up";
    assert!(holds(returns_late, "service billing runs in west"));
    assert!(!holds(returns_late, "pager is paged about shop@north"));
}

#[test]
fn roles_of_targets_follow_runs() {
    assert_passes(&path("src/simulation/tests/targets.test.toml"));
}

#[test]
fn vantages_vote_and_windows_fill() {
    assert_passes(&path("src/simulation/tests/quorum.test.toml"));
}

#[test]
fn false_expectations_fail_and_say_what_happened() {
    let model = fixture("fleet.toml");
    for row in cases("failing.txt") {
        let result = run_one(&model, &row[0], &row[1]).unwrap();
        let failed = result.checks.iter().find(|check| !check.met);
        assert!(
            !result.passed && failed.is_some_and(|check| check.actual.contains(&row[2])),
            "{row:?}: {:#?}",
            result.checks
        );
    }
}

#[test]
fn mistakes_are_errors_at_their_line() {
    let model = fixture("fleet.toml");
    for row in cases("invalid.txt") {
        let error = run_one(&model, &row[0], &row[1]).err().unwrap_or_else(|| panic!("{row:?} is accepted"));
        let place = format!("t.test.toml:{}:", row[2]);
        assert!(error.starts_with(&place) && error.contains(&row[3]) && error.lines().count() == 1, "{row:?}: {error}");
    }
    for (text, expected) in [
        ("", "this file has no test"),
        ("[daemon]\nname = \"a\"", "this is a configuration"),
        ("[[test]]\nname = \"a\"\nexpect = []", "expects nothing"),
        ("[[test]]\nname = \"a\"\nexpcet = [\"no plan runs\"]", "did you mean `expect`?"),
        ("[[test]]\nname = \"a\"\nfor = \"400d\"\nexpect = [\"no plan runs\"]", "is too long"),
    ] {
        let tests = TestFile::parse(Path::new("t.test.toml"), text).and_then(|file| file.tests(&model));
        assert!(tests.is_err_and(|error| error.to_string().contains(expected)), "{text}");
    }
}

#[test]
fn what_if_finds_gaps_and_needless_moves() {
    let rows = cases("what_if.txt");
    for config in ["fleet.toml", "quorum.toml", "gaps.toml"] {
        let played = what_if(&fixture(config));
        for row in rows.iter().filter(|row| row[0] == config) {
            let judgement = match row[2].as_str() {
                "covered" => Judgement::Covered,
                "needless" => Judgement::Needless,
                _ => Judgement::NotCovered,
            };
            let findings: Vec<_> =
                played.iter().filter(|case| case.name == row[1]).flat_map(|case| &case.findings).collect();
            let is_found = findings.iter().any(|own| own.judgement == judgement && own.text.contains(&row[3]));
            let is_clean = judgement != Judgement::Covered || findings.iter().all(|own| own.judgement == judgement);
            assert!(is_found && is_clean, "{row:?}: {findings:#?}");
        }
    }
}

/// The rest of a runbook, in `conf.d`, repairs faults with plans that change nothing in the simulated world.
#[test]
fn files_to_start_from_have_no_gap_and_no_wrong_history() {
    let mut searched = 0;
    for entry in std::fs::read_dir(path("config/examples")).unwrap().map(|entry| entry.unwrap().path()) {
        let config = if entry.is_dir() { entry.join("failoverd.toml") } else { entry };
        let name = config.to_string_lossy();
        if !name.ends_with(".toml") || name.ends_with(SUFFIX) {
            continue;
        }
        let alone = tempfile::tempdir().unwrap();
        std::fs::copy(&config, alone.path().join("failoverd.toml")).unwrap();
        let model = model(&alone.path().join("failoverd.toml"));
        let Some(search) = super::random::Search::new(&model, read_command) else { continue };
        searched += 1;
        for case in what_if(&model) {
            assert!(case.findings.iter().all(|own| own.judgement == Judgement::Covered), "{name}: {}", case.name);
        }
        for seed in 1..=env_number("SIM_HISTORIES").unwrap_or(1) {
            let wrong = search.play(seed).unwrap();
            assert!(wrong.is_none(), "`failoverd test --random 1 --seed {seed}` finds a fault in {name}");
        }
    }
    assert!(searched >= 9, "{searched}");
}
