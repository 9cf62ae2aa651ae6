//! Fault injection tests on real servers and processes. `README.md` in this directory lists each fault, the required
//! behavior and its test.
//!
//! `single` tests one daemon in the full environment. `cluster` tests three daemons on a three-node etcd cluster.
//!
//! A test marked `#[ignore = "make faults"]`, here or elsewhere, is one of many that cover the same mechanism.
//! `make faults` runs it. CI runs the unmarked tests of the same file.

mod cluster;
mod single;

use std::path::{Path, PathBuf};

const IGNORE_ATTRIBUTE: &str = "#[ignore = \"make faults\"]";

/// Returns the binary of the last release.
fn last_release() -> anyhow::Result<PathBuf> {
    let binary = std::env::var_os("FAILOVERD_LAST_RELEASE").map(PathBuf::from);
    binary.ok_or_else(|| anyhow::anyhow!("FAILOVERD_LAST_RELEASE is not set: `make upgrade` builds that binary"))
}

/// Fails if one of the notices is a page, or says that a service is unprotected.
fn check_no_alarm(notices: &[serde_json::Value]) -> anyhow::Result<()> {
    for notice in notices {
        let is_unprotected = notice["subject"].as_str().is_some_and(|subject| subject.contains("unprotected"));
        anyhow::ensure!(notice["importance"] != "page" && !is_unprotected, "{notice:#}");
    }
    Ok(())
}

fn tests_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests")
}

/// Returns the path and text of every test source file.
fn test_sources() -> Vec<(PathBuf, String)> {
    let (mut sources, mut pending_dirs) = (Vec::new(), vec![tests_dir()]);
    while let Some(dir) = pending_dirs.pop() {
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                pending_dirs.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = std::fs::read_to_string(&path).unwrap();
                sources.push((path, text));
            }
        }
    }
    sources
}

/// Returns the test name of each row of the fault matrix.
fn matrix_rows() -> Vec<String> {
    let table = std::fs::read_to_string(tests_dir().join("faults/README.md")).unwrap();
    let is_row = |line: &&str| line.strip_prefix("| ").is_some_and(|row| row.starts_with(|c: char| c.is_ascii_digit()));
    let row = |row: &str| {
        // Number, fault, safe behaviour, test.
        let cells: Vec<&str> = row.trim_matches('|').split(" | ").map(str::trim).collect();
        let [_, _, _, test] = cells[..] else { panic!("a row has four cells: {row}") };
        test.trim_matches('`').to_owned()
    };
    table.lines().filter(is_row).map(row).collect()
}

/// Returns true if the line declares the named test, as a function or as a row of a test-generating macro.
fn declares_test(line: &str, name: &str) -> bool {
    let line = line.trim_start();
    let rest = line.strip_prefix("async fn ").or_else(|| line.strip_prefix("fn ")).unwrap_or(line);
    rest.strip_prefix(name).is_some_and(|rest| rest.starts_with(['(', ':']))
}

#[test]
fn each_row_of_the_matrix_has_its_test() {
    let (sources, rows) = (test_sources(), matrix_rows());
    assert!(rows.len() >= 60, "{} rows", rows.len());
    for name in rows {
        let mut lines = sources.iter().flat_map(|(_, text)| text.lines());
        assert!(lines.any(|line| declares_test(line, &name)), "there is no test {name}");
    }
}

/// The matrix is the only place that says which faults CI leaves out.
#[test]
fn ignored_tests_have_a_row_and_an_unignored_sibling() {
    let rows = matrix_rows();
    for (path, text) in test_sources() {
        let lines: Vec<&str> = text.lines().collect();
        let (mut marked, mut unmarked) = (0, 0);
        for name in &rows {
            match lines.iter().position(|line| declares_test(line, name)) {
                Some(index) if lines[index - 1].trim() == IGNORE_ATTRIBUTE => marked += 1,
                Some(_) => unmarked += 1,
                None => {}
            }
        }
        let (path, marks) = (path.display(), lines.iter().filter(|line| line.trim() == IGNORE_ATTRIBUTE).count());
        assert_eq!(marks, marked, "{path}: a test with the mark has no row in tests/faults/README.md");
        // CI plays every runbook in virtual time, and only two of them on servers.
        let is_runbook = path.to_string().contains("/it/runbooks/");
        assert!(marks == 0 || unmarked > 0 || is_runbook, "{path}: CI runs none of its rows");
    }
}
