//! Random histories on all shapes, and the list of those that are known to be wrong.

use std::collections::BTreeSet;
use std::path::Path;

use super::shapes::Shape;
use super::{env_number, on_all_cores, path, sample_step, timeline};
use crate::cli::advice::read_command;
use crate::simulation::file::{Test, TestFile};
use crate::simulation::model::Model;
use crate::simulation::random::script::Script;
use crate::simulation::random::{Search, Wrong};
use crate::simulation::runner::run;
use kernel::model::{Purpose, RunKind, RunResult};

/// The number of histories of each shape in a full run, unless `SIM_HISTORIES` is set.
const HISTORIES: u64 = 10;
/// The number of drawn shapes, unless `SIM_DRAWN` is set.
const DRAWN: u64 = 40;

fn read_test(text: &str, model: &Model) -> Test {
    let tests = TestFile::parse(Path::new("one.test.toml"), text).and_then(|file| file.tests(model));
    tests.unwrap_or_else(|diagnostics| panic!("{diagnostics}\n{text}")).remove(0)
}

/// Returns the entries of a file of tests whose names begin with their shapes. `SIM_SHAPE` selects those with one of its
/// comma-separated texts in their name.
fn read_list(file: &str) -> Vec<String> {
    let text = std::fs::read_to_string(path("src/simulation/tests").join(file)).unwrap();
    let selected = std::env::var("SIM_SHAPE").unwrap_or_default();
    let is_selected =
        |entry: &&str| entry.split('"').nth(1).is_some_and(|name| selected.split(',').any(|part| name.contains(part)));
    text.split("\n[[test]]").skip(1).filter(is_selected).map(str::to_owned).collect()
}

fn load_entry(entry: &str) -> (Test, Model) {
    let model = Shape::named(entry.split(['"', ':']).nth(1).expect("a name")).model();
    (read_test(&format!("[[test]]{entry}"), &model), model)
}

/// Returns the names of the tests in a list that `is_as_listed` rejects. It plays only a sample unless the run is a full one.
fn misplaced(file: &str, is_as_listed: impl Fn(&Test, &Model) -> bool + Sync) -> Vec<String> {
    let play = |entry: String| {
        let (test, model) = load_entry(&entry);
        (!is_as_listed(&test, &model)).then_some(test.name)
    };
    on_all_cores(read_list(file).into_iter().step_by(sample_step() as usize), play).into_iter().flatten().collect()
}

fn script_of(test: &Test) -> Script {
    Script { services: Vec::new(), events: test.events() }
}

/// True if the list has this history of the shape, such as `seed 17`.
pub(super) fn is_known(shape: &Shape, history: &str) -> bool {
    let list = std::fs::read_to_string(path("src/simulation/tests/known_wrong.toml")).unwrap();
    list.contains(&format!("\"{shape}: {history}:"))
}

#[test]
fn known_wrong_histories_fail() {
    let passing = misplaced("known_wrong.toml", |test, model| {
        // Only whoever selects a history reads it.
        if std::env::var_os("SIM_SHAPE").is_some() {
            let mut history = script_of(test).play(model, read_command);
            // What follows the first finding often shows its cause.
            history.run_until(test.length);
            println!("== {}\n{}{:?}\n", test.name, timeline(&history), history.findings());
        }
        run(test, model, read_command).checks.iter().any(|check| !check.met && check.expected.starts_with("rule"))
    });
    assert!(passing.is_empty(), "these are right now; move them to right.toml: {passing:#?}");
}

#[test]
fn right_histories_pass() {
    let failing = misplaced("right.toml", |test, model| {
        let result = run(test, model, read_command);
        if !result.passed {
            let unmet: Vec<_> = result.checks.iter().filter(|check| !check.met).collect();
            let mut history = script_of(test).play(model, read_command);
            if !history.is_over() {
                history.run_until(test.length);
            }
            println!("== {}\n{}{unmet:?}\n", test.name, timeline(&history));
        }
        result.passed
    });
    assert!(failing.is_empty(), "{failing:#?}");
}

/// Accept a change on purpose with `INSTA_UPDATE=always`.
#[test]
fn transcripts_are_unchanged() {
    let mut text = String::new();
    for (test, model) in read_list("transcripts.toml").iter().map(|entry| load_entry(entry)) {
        let result = run(&test, &model, read_command);
        assert!(result.passed, "{}: {:#?}", test.name, result.checks);
        text += &format!("== {}\n{}\n", test.name, timeline(&script_of(&test).play(&model, read_command)));
    }
    insta::assert_snapshot!("transcripts", text);
}

#[test]
fn seed_plays_the_same_history_as_its_script() {
    for (seed, shape) in (0..).zip(Shape::all()).step_by(5 * sample_step() as usize) {
        let model = shape.model();
        let search = Search::new(&model, read_command).unwrap();
        let [(script, first), (_, second)] = [seed; 2].map(|seed| search.draw(seed).unwrap());
        assert_eq!(timeline(&first), timeline(&second), "{shape}");
        assert!(timeline(&script.play(&model, read_command)).starts_with(&timeline(&first)), "{shape}");
    }
}

/// Plays the seeds of one shape. Returns the number of wrong histories that the list does not have.
fn search(shape: &Shape, seeds: std::ops::Range<u64>) -> usize {
    let (model, mut unknown) = (shape.model(), 0);
    let search = Search::new(&model, read_command).unwrap();
    for seed in seeds {
        let (script, history) = search.draw(seed).unwrap();
        let mishaps = &history.player.mishaps;
        assert!(mishaps.is_empty(), "{shape}, seed {seed}: {mishaps:?}\n{}", timeline(&history));
        let Some(mut wrong) = Wrong::of(script, &history).filter(|_| !is_known(shape, &format!("seed {seed}"))) else {
            continue;
        };
        unknown += 1;
        wrong.shrink(&model, read_command);
        let test = wrong.to_test(&format!("{shape}: seed {seed}:"));
        let timeline = timeline(&wrong.script.play(&model, read_command));
        println!("== {:?}\n# {}\n{}\n{test}{timeline}", wrong.finding.breach, wrong.finding, shape.text());
    }
    unknown
}

/// Each shape has seeds of its own, from `SIM_FROM` on. `SIM_SHAPE` selects those with a text in their name.
#[test]
fn random_histories_are_right_or_known() {
    let (first, count) = (env_number("SIM_FROM").unwrap_or(0), env_number("SIM_HISTORIES"));
    // A sample has one history of every tenth shape.
    let step = if count.is_some() { 1 } else { sample_step() };
    let (count, selected) = (count.unwrap_or(HISTORIES / step), std::env::var("SIM_SHAPE").unwrap_or_default());
    let written =
        (0..).zip(Shape::all()).map(|(index, shape)| (shape, first + index * count..first + (index + 1) * count));
    // A drawn shape has one history, whose seed is its own.
    let drawn =
        (first..first + env_number("SIM_DRAWN").unwrap_or(DRAWN)).map(|seed| (Shape::Drawn(seed), seed..seed + 1));
    let shapes = written.chain(drawn).filter(|(shape, _)| shape.to_string().contains(&selected));
    let unknown: usize =
        on_all_cores(shapes.step_by(step as usize), |(shape, seeds)| search(&shape, seeds)).iter().sum();
    assert_eq!(unknown, 0, "wrong histories that known_wrong.toml does not have are printed above");
}

/// A kind of run that never occurs is not tested.
#[test]
fn random_histories_have_every_kind_of_run() {
    use RunResult::{Aborted, Done};
    let (model, mut seen) = (Shape::named("mysql/2/auto").model(), BTreeSet::new());
    let search = Search::new(&model, read_command).unwrap();
    let has_all = (0..1_000).any(|seed| {
        let (_, history) = search.draw(seed).unwrap();
        seen.extend(history.player.engine().ledger().runs.values().filter_map(|run| {
            Some(match (&run.purpose, run.kind, run.ended?.0) {
                (Purpose::Automatic, RunKind::Graceful, Done) => "switchover in an outage",
                (Purpose::Automatic, RunKind::Graceful, Aborted) => "given-up switchover",
                (Purpose::Automatic, _, Done) => "failover",
                (Purpose::Switchover { .. }, _, Done) => "switchover",
                (Purpose::Switchover { .. }, _, Aborted) => "undone switchover",
                (Purpose::TwoPrimaries { .. }, _, Done) => "fence",
                (Purpose::Reprotect { .. }, _, Done) => "reprotect",
                (Purpose::Reprotect { .. }, _, Aborted) => "cancelled reprotect",
                _ => return None,
            })
        }));
        seen.len() == 8
    });
    assert!(has_all, "only {seen:?}");
}
