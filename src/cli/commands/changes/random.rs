//! `failoverd test --random`: searches random histories of a configuration for one that breaks a rule.

use clap::Args;
use serde_json::json;

use super::test::TestArgs;
use crate::cli::context::load_options;
use crate::cli::exit::{Exit, Failure, print_json, print_verbatim};
use crate::cli::options::Global;
use crate::cli::progress::progress_bar;
use crate::cli::render::style::sanitize;
use crate::config::load;
use crate::simulation::model::Model;
use crate::simulation::pages::CommandReader;
use crate::simulation::random::{Search, WrongKind};

const MAX_HISTORIES: i64 = 10_000_000;

// The arguments of `failoverd test`, with those that `TestArgs` has no place for.
#[doc(hidden)]
#[derive(Debug, Args)]
#[command(mut_arg("files", |files| files.required(false).required_unless_present("random")))]
pub struct TestOrRandomArgs {
    #[command(flatten)]
    pub(crate) files: TestArgs,
    /// Play this many random histories against the configuration, and print the wrong ones as tests
    #[arg(long, value_name = "N", conflicts_with_all = ["files", "run", "junit", "verbose"], value_parser = clap::value_parser!(u32).range(1..=MAX_HISTORIES))]
    pub(crate) random: Option<u32>,
    /// Seed of the first history; each further one has the next [default: 1]
    #[arg(long, value_name = "S", requires = "random", conflicts_with = "files")]
    pub(crate) seed: Option<u64>,
}

/// Plays `count` histories. What it prints is a test file. The exit code is 1 if a history is wrong.
pub(crate) fn run(global: &Global, count: u32, seed: Option<u64>, read_command: CommandReader) -> Result<(), Failure> {
    let loaded = load(&load_options(global, false))
        .map_err(|diagnostics| Failure::new(Exit::Usage, "config", diagnostics.render(false).trim_end()))?;
    let model = Model::new(&loaded);
    let mut search = Search::new(&model, read_command).ok_or_else(|| {
        Failure::usage("--random needs a declared service with one active region (docs/services.md); for plans of your own, write a test file")
    })?;
    let first = seed.unwrap_or(1);
    let progress = progress_bar(global.json, Some(count as usize), "{bar:30} {pos}/{len} histories, {eta} left {msg}");
    // A closed pipe must not turn a failure into a success, so the search goes on without its output.
    let show = |text: String| {
        if !global.json {
            let _closed = progress.suspend(|| print_verbatim(&text));
        }
    };
    let mut wrong_count = 0;
    for seed in (0..count).map(|offset| first.wrapping_add(offset.into())) {
        if let Some(wrong) = search.play(seed).map_err(|error| Failure::usage(error.to_string()))? {
            wrong_count += 1;
            progress.set_message(format!("({wrong_count} wrong)"));
            if let Some(WrongKind { finding, test, .. }) = search.add(seed, wrong) {
                show(format!("# {}\n{test}\n", sanitize(&finding.replace('\n', " "))));
            }
        }
        progress.inc(1);
    }
    progress.finish_and_clear();
    show(summary(count, first, wrong_count, search.kinds.len()));
    let report = json!({ "ok": wrong_count == 0, "histories": count, "seed": first, "wrong": wrong_count, "kinds": search.kinds });
    let printed = if global.json { print_json(&report) } else { Ok(()) };
    if wrong_count > 0 { Err(Failure::silent(Exit::Failed)) } else { printed }
}

fn summary(count: u32, first: u64, wrong: u32, kinds: usize) -> String {
    let played = format!("# {count} {} from seed {first}", if count == 1 { "history" } else { "histories" });
    if wrong == 0 {
        return format!("{played}: no rule is broken\n");
    }
    let noun = if kinds == 1 { "kind" } else { "kinds" };
    format!(
        "{played}: {wrong} wrong, of {kinds} {noun}\n# Save this as NAME.test.toml, and `failoverd test` shows the timelines.\n"
    )
}
