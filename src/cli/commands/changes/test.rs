//! `failoverd test`: runs the tests of a configuration in virtual time.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Value, json};

use crate::cli::exit::{Exit, Failure, print_json, print_verbatim};
use crate::cli::options::Global;
use crate::cli::render::Style;
use crate::cli::render::configuration::junit::render_junit;
use crate::cli::render::configuration::test::{FileResult, render_summary, render_test};
use crate::config::{LoadOptions, load};
use crate::simulation::file::{SUFFIX, Test, TestFile};
use crate::simulation::model::Model;
use crate::simulation::pages::CommandReader;
use crate::simulation::runner;
use providers::sdk::config::Diagnostics;

/// Maximum depth at which a directory is searched.
const MAX_DEPTH: usize = 8;

/// The end of the help text.
pub(crate) const EXAMPLE: &str = r#"Example, as failoverd.test.toml beside failoverd.toml:
  [[test]]
  name = "a lost region fails over after an approval"
  given = ["region us-east-1 is down", "2m: approve"]
  expect = [
    "pager is paged by 1m",
    "no plan runs before 1m",
    "service shop is back within its RTO",
  ]"#;

/// The arguments of `failoverd test`.
#[derive(Clone, Debug, Args)]
pub struct TestArgs {
    /// Test files, or directories to search for *.test.toml
    #[arg(value_name = "FILE", required = true)]
    pub files: Vec<PathBuf>,
    /// Run only the tests whose name contains this text
    #[arg(long, value_name = "TEXT")]
    pub run: Option<String>,
    /// Also write the results to this file, as JUnit XML
    #[arg(long, value_name = "FILE")]
    pub junit: Option<PathBuf>,
    /// Show the whole timeline of every test, also of those that pass
    #[arg(long, short)]
    pub verbose: bool,
}

/// Runs `failoverd test`. The exit code is 1 if a test fails, and 2 if a file has errors.
pub(crate) fn run(global: &Global, args: &TestArgs, read_command: CommandReader) -> Result<(), Failure> {
    let style = Style::detect();
    // A closed pipe must not turn a failure into a success, so the tests go on without their output.
    let show = |text: String| {
        if !global.json {
            let _closed = print_verbatim(&text);
        }
    };
    let (mut files, mut model) = (Vec::new(), None);
    for path in find_files(&args.files)? {
        let mut file = FileResult { path, errors: Diagnostics::default(), tests: Vec::new() };
        show(format!("{}\n", file.path.display()));
        match read_tests(global, &file.path, &mut model) {
            Ok((tests, model)) => {
                for test in tests.iter().filter(|test| args.run.as_ref().is_none_or(|text| test.name.contains(text))) {
                    let result = runner::run(test, model, read_command);
                    show(render_test(&result, args.verbose, &style));
                    file.tests.push(result);
                }
            }
            Err(errors) => {
                show(errors.render(style.colour));
                file.errors = errors;
            }
        }
        files.push(file);
    }
    let has_errors = files.iter().any(|file| file.errors.has_errors());
    if !has_errors && files.iter().all(|file| file.tests.is_empty()) {
        return Err(Failure::usage(format!("no test has `{}` in its name", args.run.as_deref().unwrap_or_default())));
    }
    if let Some(path) = &args.junit {
        std::fs::write(path, render_junit(&files)).map_err(|error| {
            Failure::new(Exit::Failed, "output", format!("cannot write {}: {error}", path.display()))
        })?;
    }
    let has_failures = files.iter().flat_map(|file| &file.tests).any(|test| !test.passed);
    show(render_summary(&files, &style));
    let printed = if global.json { print_json(&to_json(&files, !has_errors && !has_failures)) } else { Ok(()) };
    match (has_errors, has_failures) {
        (true, _) => Err(Failure::silent(Exit::Usage)),
        (false, true) => Err(Failure::silent(Exit::Failed)),
        (false, false) => printed,
    }
}

fn to_json(files: &[FileResult], is_ok: bool) -> Value {
    let files = files.iter().map(
        |file| json!({ "file": file.path.display().to_string(), "faults": file.errors.to_json(), "tests": file.tests }),
    );
    json!({ "ok": is_ok, "files": files.collect::<Vec<_>>() })
}

/// Reads a test file and its configuration. `cache` holds the configuration of the previous file.
fn read_tests<'a>(
    global: &Global,
    path: &Path,
    cache: &'a mut Option<(PathBuf, Model)>,
) -> Result<(Vec<Test>, &'a Model), Diagnostics> {
    let file = TestFile::read(path)?;
    let config = file.config(global.config.as_deref());
    let model = match cache.take().filter(|(cached, _)| *cached == config) {
        Some((_, model)) => model,
        None => Model::new(&load(&LoadOptions { inspect: false, ..LoadOptions::new(&config) })?),
    };
    let (_, model) = &*cache.insert((config, model));
    Ok((file.tests(model)?, model))
}

fn find_files(arguments: &[PathBuf]) -> Result<Vec<PathBuf>, Failure> {
    let mut files = Vec::new();
    for path in arguments {
        let known = files.len();
        if path.is_dir() {
            search(path, MAX_DEPTH, &mut files)
                .map_err(|error| Failure::usage(format!("cannot search {}: {error}", path.display())))?;
        } else {
            files.push(path.clone());
        }
        if files.len() == known {
            return Err(Failure::usage(format!("{} has no file whose name ends in {SUFFIX}", path.display())));
        }
    }
    Ok(files)
}

/// Skips hidden entries, and does not follow links to directories.
fn search(dir: &Path, depth: usize, files: &mut Vec<PathBuf>) -> std::io::Result<()> {
    let mut entries = std::fs::read_dir(dir)?.collect::<Result<Vec<_>, _>>()?;
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries {
        let name = entry.file_name().to_string_lossy().into_owned();
        match entry.file_type()?.is_dir() {
            _ if name.starts_with('.') => {}
            true if depth > 0 => search(&entry.path(), depth - 1, files)?,
            false if name.ends_with(SUFFIX) => files.push(entry.path()),
            _ => {}
        }
    }
    Ok(())
}
