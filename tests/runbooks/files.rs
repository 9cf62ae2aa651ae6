//! Checks the files of an example: their lines are short enough to review, and each script is called.

use std::path::{Path, PathBuf};

use regex::Regex;

const MAX_COLUMNS: usize = 120;

fn list_files(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).expect("a folder").map(|entry| entry.expect("an entry").path());
    paths.flat_map(|path| if path.is_dir() { list_files(&path) } else { vec![path] }).collect()
}

/// Returns what is wrong with the files in `dir`.
pub fn problems(dir: &Path) -> Vec<String> {
    let (mut problems, mut config, mut scripts) = (Vec::new(), String::new(), Vec::new());
    for path in list_files(dir) {
        let name = path.file_name().expect("a name").to_string_lossy().into_owned();
        if !name.ends_with(".toml") && !name.ends_with(".sh") {
            continue;
        }
        let text = std::fs::read_to_string(&path).expect("a text");
        for (index, line) in text.lines().enumerate() {
            if line.chars().count() > MAX_COLUMNS {
                problems.push(format!("{name}:{}: more than {MAX_COLUMNS} columns", index + 1));
            }
            if line.contains("# runbook:") {
                problems.push(format!("{name}:{}: a claim is only checked in runbook.txt", index + 1));
            }
        }
        if name.ends_with(".sh") {
            scripts.push(name);
        } else if !name.ends_with(".test.toml") {
            config.push_str(&text);
        }
    }
    let code: Vec<&str> = config.lines().filter(|line| !line.trim_start().starts_with('#')).collect();
    let uncalled = scripts.iter().filter(|script| !code.iter().any(|line| line.contains(script.as_str())));
    problems.extend(uncalled.map(|script| format!("{script} is never called")));
    // Scripts outside this directory are the user's own.
    let installed = Regex::new(r"/etc/failoverd/(?:[\w-]+/)*([\w-]+\.sh)\b").expect("a pattern");
    for call in code.iter().flat_map(|line| installed.captures_iter(line)) {
        if !scripts.iter().any(|script| script.as_str() == &call[1]) {
            problems.push(format!("{} is called, but is not in the folder", &call[1]));
        }
    }
    problems
}

#[test]
fn long_lines_and_stray_scripts_are_found() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: String| std::fs::write(dir.path().join(name), text).unwrap();
    write("failoverd.toml", format!("{}\n", "#".repeat(MAX_COLUMNS)));
    assert_eq!(problems(dir.path()), [""; 0]);
    write("more.toml", format!("{}argv = [\"/etc/failoverd/absent.sh\"]\n# stray.sh\n", " ".repeat(MAX_COLUMNS)));
    write("stray.sh", String::new());
    let expected = [
        "more.toml:1: more than 120 columns",
        "stray.sh is never called",
        "absent.sh is called, but is not in the folder",
    ];
    assert_eq!(problems(dir.path()), expected);
}
