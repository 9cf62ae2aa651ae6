//! The log format depends on where stderr goes. The child process is this test binary.

use std::io::Read;
use std::os::linux::fs::MetadataExt;
use std::process::{Command, Stdio};

use failoverd::config::raw::Log;
use failoverd::daemon::telemetry::logging;

const CHILD_ENV: &str = "FAILOVERD_TEST_LOG";

/// Logs two lines and exits.
#[test]
#[ignore = "the child of the other tests"]
fn child() {
    if std::env::var_os(CHILD_ENV).is_some() {
        let _guard = logging::init(&Log::default()).unwrap();
        tracing::warn!(probe = "db", "probe is down");
        tracing::debug!("a detail");
    }
}

fn child_command() -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["logging::child", "--exact", "--ignored", "--nocapture"]).env(CHILD_ENV, "1").stdout(Stdio::null());
    for variable in ["RUST_LOG", "FAILOVERD_LOG", "NO_COLOR", "JOURNAL_STREAM"] {
        command.env_remove(variable);
    }
    command
}

/// Returns what the child writes to a pipe. If `journal` is set, the environment declares the pipe to be journald's.
fn capture_stderr(command: &mut Command, journal: bool) -> String {
    let (mut reader, writer) = std::io::pipe().unwrap();
    let fd = std::os::fd::AsRawFd::as_raw_fd(&writer);
    let metadata = std::fs::metadata(format!("/proc/self/fd/{fd}")).unwrap();
    let inode = if journal { metadata.st_ino() } else { metadata.st_ino() + 1 };
    let mut child =
        command.env("JOURNAL_STREAM", format!("{}:{inode}", metadata.st_dev())).stderr(writer).spawn().unwrap();
    // Close this process's copy of the write end, or the reader never sees EOF.
    command.stderr(Stdio::null());
    let mut text = String::new();
    reader.read_to_string(&mut text).unwrap();
    assert!(child.wait().unwrap().success());
    text
}

#[test]
fn journald_is_detected_and_other_pipes_get_json() {
    assert_eq!(capture_stderr(&mut child_command(), true), "<4>it::logging: probe is down probe=\"db\"\n");
    let json = capture_stderr(&mut child_command(), false);
    let line: serde_json::Value = serde_json::from_str(json.trim()).unwrap();
    assert_eq!((&line["level"], &line["probe"]), (&"WARN".into(), &"db".into()));
    let verbose = capture_stderr(child_command().env("RUST_LOG", "error").env("FAILOVERD_LOG", "debug"), true);
    assert!(verbose.ends_with("<7>it::logging: a detail\n"), "{verbose}");
}

#[test]
fn terminal_gets_coloured_text_unless_no_color_is_set() {
    // `script` gives the child a terminal.
    let on_terminal = |no_color: Option<&str>| {
        let mut inner = child_command();
        if let Some(value) = no_color {
            inner.env("NO_COLOR", value);
        }
        let line = format!("{} logging::child --exact --ignored --nocapture", inner.get_program().display());
        let mut script = Command::new("script");
        script.args(["-qec", &line, "/dev/null"]).stdin(Stdio::null()).env("TERM", "xterm");
        for (name, value) in inner.get_envs() {
            match value {
                Some(value) => script.env(name, value),
                None => script.env_remove(name),
            };
        }
        script.output().map(|output| String::from_utf8(output.stdout).unwrap())
    };
    let coloured = on_terminal(None).expect("`script` can be run (package `bsdutils`)");
    assert!(coloured.contains("probe is down") && coloured.contains("\u{1b}[33m WARN"), "{coloured:?}");
    let plain = on_terminal(Some("1")).unwrap();
    assert!(plain.contains("  WARN probe is down probe=\"db\"") || plain.contains(" WARN probe is down"), "{plain:?}");
    assert!(!plain.contains('\u{1b}'), "{plain:?}");
}
