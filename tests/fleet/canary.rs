//! Detects leaked secrets. Every test secret starts with the same marker, which must never appear in failoverd's
//! output: stdout, logs, state, recordings, histories or outgoing messages (except where the secret belongs, such as a
//! header).
//!
//! A process's output is scanned when the process exits, and its files when its `Regions` or `World` is dropped, so any test that
//! leaks a secret fails.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::bytes::Regex;

/// The prefix of every test secret.
pub const SECRET_PREFIX: &str = "canary-";

/// Matches the marker in plain text, and in base64 at each of the three alignments.
static SECRET_PATTERN: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("canary-|Y2FuYXJ5L|NhbmFyeS|YW5hcnkt").expect("a good pattern"));

/// Returns the text around the first secret in `bytes`, as a single line.
pub fn find_secret(bytes: &[u8]) -> Option<String> {
    let hit = SECRET_PATTERN.find(bytes)?;
    let excerpt = &bytes[hit.start().saturating_sub(120)..bytes.len().min(hit.end() + 60)];
    Some(String::from_utf8_lossy(excerpt).replace(['\n', '\r'], " "))
}

/// Panics if `bytes` contains a secret.
pub fn assert_no_secret(source: &str, bytes: &[u8]) {
    // Do not panic while panicking, which would abort the process.
    if !std::thread::panicking()
        && let Some(excerpt) = find_secret(bytes)
    {
        panic!("a secret is in {source}: …{excerpt}…");
    }
}

/// Panics if any file under `directory` contains a secret.
pub fn assert_no_secret_in_dir(directory: &Path) {
    for path in list_files(directory) {
        assert_no_secret(&path.display().to_string(), &std::fs::read(&path).unwrap_or_default());
    }
}

/// Panics if a journal, history or recording contains a secret: any file under an entry of `directory` whose name begins
/// with `state`.
pub fn assert_no_secret_in_state(directory: &Path) {
    for path in list_files(directory) {
        if path.strip_prefix(directory).is_ok_and(|relative| relative.to_string_lossy().starts_with("state")) {
            assert_no_secret(&path.display().to_string(), &std::fs::read(&path).unwrap_or_default());
        }
    }
}

fn list_files(directory: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let Ok(kind) = entry.file_type() else { continue };
        if kind.is_dir() {
            paths.extend(list_files(&entry.path()));
        } else if kind.is_file() {
            paths.push(entry.path());
        }
    }
    paths
}
