//! Tests that the commands and configurations in the hand-written docs parse and load.

use std::path::PathBuf;

use regex::Regex;

use crate::cli::args::CommandLine;
use crate::config::{LoadOptions, load};
use providers::sdk::config::Level;

/// Diagnostics that are expected when a page shows only part of a configuration.
const FRAGMENT_CODES: [&str; 6] =
    ["unknown_name", "missing_key", "missing_regions", "missing_direction", "missing_parameter", "not_exactly_one"];

/// Returns the page, line, language and text of each fenced code block.
fn code_blocks() -> Vec<(String, usize, String, String)> {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let mut pages = vec![root.join("README.md")];
    for folder in ["docs", "docs/procedures"] {
        pages.extend(std::fs::read_dir(root.join(folder)).unwrap().map(|entry| entry.unwrap().path()));
    }
    let mut blocks = Vec::new();
    for page in pages.iter().filter(|page| page.extension().is_some_and(|extension| extension == "md")) {
        let text = std::fs::read_to_string(page).unwrap();
        let mut open: Option<(usize, String, String)> = None;
        for (number, line) in text.lines().enumerate() {
            match (line.trim_start().strip_prefix("```"), &mut open) {
                (Some(language), None) => open = Some((number + 1, language.to_owned(), String::new())),
                (Some(_), Some(_)) => {
                    let (number, language, text) = open.take().unwrap();
                    blocks.push((page.file_name().unwrap().to_string_lossy().into_owned(), number, language, text));
                }
                (None, Some((.., text))) => {
                    text.push_str(line);
                    text.push('\n');
                }
                (None, None) => {}
            }
        }
    }
    blocks
}

/// Returns the arguments of each failoverd invocation in a shell block.
fn invocations(text: &str) -> Vec<Vec<String>> {
    let word = Regex::new(r#""[^"]*"|'[^']*'|[^\s"']+"#).unwrap();
    let joined = text.replace("\\\n", " ");
    let prompted = joined.lines().any(|line| line.starts_with("$ "));
    let command_lines = joined.lines().filter_map(|line| if prompted { line.strip_prefix("$ ") } else { Some(line) });
    let mut calls = Vec::new();
    for line in command_lines {
        let words: Vec<&str> = word.find_iter(line).map(|token| token.as_str()).collect();
        for command in words.split(|word| ["|", "&&", ";", "&", "||"].contains(word)) {
            let words = command.iter().take_while(|word| !word.starts_with(['#', '>', '<']) && !word.starts_with("2>"));
            let words: Vec<String> = words.map(|word| word.trim_matches(['"', '\'']).to_owned()).collect();
            let at = words.iter().position(|word| word.rsplit('/').next() == Some("failoverd"));
            // In `sudo install … failoverd`, the word is another program's argument.
            let is_program = |at: &usize| words[..*at].iter().all(|word| word.contains('=') || word == "sudo");
            calls.extend(at.filter(is_program).map(|at| words[at..].to_vec()));
        }
    }
    calls
}

#[test]
fn documented_commands_parse() {
    let mut failures = Vec::new();
    let mut checked = 0;
    for (page, line, language, text) in code_blocks() {
        if !["sh", "console", "bash"].contains(&language.as_str()) {
            continue;
        }
        for call in invocations(&text) {
            checked += 1;
            let result = CommandLine::command().try_get_matches_from(&call);
            if let Err(error) = result.as_ref().map_err(|error| error.to_string())
                && result.is_err_and(|error| error.use_stderr())
            {
                failures.push(format!("{page}:{line}: {}: {error}", call.join(" ")));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(checked > 20, "only {checked} commands were found");
}

#[test]
fn documented_configurations_load() {
    let dir = tempfile::tempdir().unwrap();
    let mut failures = Vec::new();
    let mut checked = 0;
    for (page, line, _, text) in code_blocks().into_iter().filter(|(_, _, language, _)| language == "toml") {
        checked += 1;
        let file = dir.path().join("failoverd.toml");
        std::fs::write(&file, text).unwrap();
        let options = LoadOptions { inspect: false, environment: Default::default(), ..LoadOptions::new(&file) };
        let Err(diagnostics) = load(&options) else { continue };
        let diagnostics = diagnostics
            .iter()
            .filter(|diagnostic| diagnostic.level == Level::Error && !FRAGMENT_CODES.contains(&diagnostic.code));
        failures.extend(diagnostics.map(|diagnostic| format!("{page}:{line}: {} {diagnostic}", diagnostic.code)));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(checked > 10, "only {checked} configurations were found");
}
