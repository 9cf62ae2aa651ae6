//! The embedded state under killed processes and full, failing or read-only disks. The child process is this test
//! binary, running only [`child`].

use std::assert_matches;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use failoverd::store::journal::JournalStore;
use failoverd::store::{SqliteState, audit, read_journal};
use kernel::model::{Epoch, JournalEntry, JournalRecord, StepName, WallTime};
use providers::sdk::traits::{Authority, JournalError};

/// Environment variable: the path of the state that the child appends to.
const STATE_ENV: &str = "FAILOVERD_TEST_STATE";
/// Environment variable: the number of payload bytes in each record.
const SIZE_ENV: &str = "FAILOVERD_TEST_SIZE";
/// Environment variable: the path of a file whose existence makes the child's fsync fail.
const BROKEN_FSYNC_ENV: &str = "FAILOVERD_TEST_BROKEN";

/// Appends records until an append fails, and prints each result. Does nothing when run manually.
#[test]
#[ignore = "the child of the other tests"]
fn child() {
    let Some(state) = std::env::var_os(STATE_ENV) else { return };
    let size = std::env::var(SIZE_ENV).ok().and_then(|text| text.parse().ok()).unwrap_or(10usize);
    let state = match SqliteState::open(Path::new(&state)) {
        Ok(state) => state,
        Err(error) => return println!("\nrefused {error}"),
    };
    let (mut journal, _outbox, authority) = state.split();
    let mut next = journal.replay().unwrap().len() as u64 + 1;
    println!("\nowned {next}");
    loop {
        match journal.append(&[record(next, size)]) {
            Ok(()) => println!("durable {next}"),
            Err(error) => {
                println!("failed {error}");
                break;
            }
        }
        next += 1;
    }
    if let Some(broken) = std::env::var_os(BROKEN_FSYNC_ENV) {
        std::fs::remove_file(broken).unwrap();
    }
    println!("again {}", journal.append(&[record(next, 1)]).unwrap_err());
    println!("permit {}", authority.permit(Epoch(1)).unwrap_err());
}

/// Returns a test record: odd sequence numbers are intents, even ones their outcomes.
fn record(seq: u64, size: usize) -> JournalRecord {
    let padding = "x".repeat(size);
    let (run, step) = ("RUN-20260101-001".into(), StepName::from("promote"));
    let entry = if seq % 2 == 1 {
        JournalEntry::StepIntent { run, step, attempt: 1, epoch: Epoch(1), promotes: None, before: padding.into() }
    } else {
        JournalEntry::StepUnparked { run, step, by: padding, accepted: false }
    };
    JournalRecord::new(seq, WallTime(i64::try_from(seq).unwrap()), entry)
}

struct ChildWriter {
    child: Child,
    lines: std::io::Lines<BufReader<ChildStdout>>,
}

impl ChildWriter {
    fn start(command: &mut Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, lines }
    }

    /// Returns the rest of the next line that starts with `prefix`, or `None` at EOF.
    fn next_line_after(&mut self, prefix: &str) -> Option<String> {
        self.lines.by_ref().map_while(Result::ok).find_map(|line| Some(line.strip_prefix(prefix)?.trim().to_owned()))
    }

    /// Reads to EOF and returns the last sequence number reported as `durable`.
    fn last_durable(&mut self) -> u64 {
        let mut last = 0;
        while let Some(seq) = self.next_line_after("durable") {
            last = seq.parse().unwrap();
        }
        last
    }
}

impl Drop for ChildWriter {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn test_binary() -> PathBuf {
    std::env::current_exe().unwrap()
}

const CHILD_ARGS: [&str; 4] = ["state::child", "--exact", "--ignored", "--nocapture"];

fn child_command(state: &Path) -> Command {
    let mut command = Command::new(test_binary());
    command.args(CHILD_ARGS).env(STATE_ENV, state);
    command
}

/// Returns a command that runs the shell script `setup` and then the child, in a new mount namespace.
fn in_namespace(state: &Path, setup: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(["-m", "sh", "-c", &format!("set -e; {setup}; exec \"$0\" \"$@\"")]);
    command.arg(test_binary()).args(CHILD_ARGS).env(STATE_ENV, state);
    command
}

/// Asserts that mount namespaces can be created, which requires root.
fn require_mount_namespaces() {
    let permitted = Command::new("unshare").args(["-m", "true"]).status().is_ok_and(|status| status.success());
    assert!(permitted, "`unshare -m` is not permitted here: run the tests as root");
}

#[test]
fn acknowledged_records_survive_sigkill() {
    let directory = tempfile::tempdir().unwrap();
    let state = directory.path().join("state.db");
    let mut durable = 0;
    for round in 0..8u64 {
        let mut writer = ChildWriter::start(&mut child_command(&state));
        let next: u64 = writer.next_line_after("owned").expect("the state is free again after a kill").parse().unwrap();
        assert!(next > durable, "record {durable} was reported durable, and {next} comes next");
        let error = SqliteState::open(&state).err().unwrap();
        assert_matches!(error, JournalError::Held { .. }, "{error}");
        assert!(error.to_string().contains(&format!("pid {} on host", writer.child.id())), "{error}");
        // Let the child write some records, and kill it at a different point in each round.
        std::thread::sleep(Duration::from_millis(5 + 17 * round));
        writer.child.kill().unwrap();
        durable = writer.last_durable().max(durable);
        let id = writer.child.id();
        writer.child.wait().unwrap();

        // Read-only access, with a WAL that was not checkpointed.
        let records = read_journal(&state).unwrap();
        assert!(records.len() as u64 >= durable, "{} < {durable}", records.len());
        assert!(records.iter().all(|stored| *stored == record(stored.seq, 10)));
        let reopened = SqliteState::open(&state).unwrap();
        assert!(reopened.unclean_holder().unwrap().contains(&format!("pid {id} ")), "{:?}", reopened.unclean_holder());
        drop(reopened);
        assert_eq!(audit(&state).unwrap().records, records.len() as u64);
    }
    assert!(durable > 8, "only {durable} records were written in all");
}

#[test]
fn crash_points_fire_at_the_named_record() {
    for (crash_point, expected_records) in [
        ("append:1:before", 0),
        ("append:1:after", 1),
        ("append:4:before", 3),
        ("append:4:after", 4),
        ("before:step_intent", 0),
        ("before:step_intent:2", 2),
        ("after:step_intent:2", 3),
        ("before:step_unparked:3", 5),
        ("after:step_unparked:3", 6),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let state = directory.path().join("state.db");
        let mut writer = ChildWriter::start(child_command(&state).env(failoverd::store::crash::VARIABLE, crash_point));
        writer.last_durable();
        let status = writer.child.wait().unwrap();
        assert_eq!(std::os::unix::process::ExitStatusExt::signal(&status), Some(9), "{crash_point}: {status}");
        assert_eq!(read_journal(&state).unwrap().len(), expected_records, "{crash_point}");
    }
}

/// A C library whose fsync fails while the marker file exists.
const FSYNC_SHIM: &str = r#"
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>
static int broken(void) {
    const char *path = getenv("FAILOVERD_TEST_BROKEN");
    return path && access(path, F_OK) == 0;
}
int fsync(int fd) { if (broken()) { errno = EIO; return -1; } return (int)syscall(SYS_fsync, fd); }
int fdatasync(int fd) { if (broken()) { errno = EIO; return -1; } return (int)syscall(SYS_fdatasync, fd); }
"#;

#[test]
fn failed_fsync_is_never_retried() {
    let directory = tempfile::tempdir().unwrap();
    let (source, library) = (directory.path().join("shim.c"), directory.path().join("shim.so"));
    std::fs::write(&source, FSYNC_SHIM).unwrap();
    let built = Command::new("cc").args(["-shared", "-fPIC", "-o"]).arg(&library).arg(&source).status();
    if !built.is_ok_and(|status| status.success()) {
        panic!("a C compiler `cc` is needed to build the failing fsync with (package `build-essential`)");
    }
    let (state, broken) = (directory.path().join("state.db"), directory.path().join("broken"));
    let mut writer =
        ChildWriter::start(child_command(&state).env("LD_PRELOAD", &library).env(BROKEN_FSYNC_ENV, &broken));
    writer.next_line_after("owned").unwrap();
    writer.next_line_after("durable 3").unwrap();
    std::fs::write(&broken, "").unwrap();
    // The child then makes fsync work again, but must still refuse to write.
    let failed = writer.next_line_after("failed").unwrap();
    assert!(failed.contains("cannot write") && failed.contains("the disk or the file system failed"), "{failed}");
    let retry_error = writer.next_line_after("again").unwrap();
    assert!(retry_error.contains("nothing is written any more since"), "{retry_error}");
    let permit = writer.next_line_after("permit").unwrap();
    assert!(permit.contains("in doubt"), "{permit}");
    drop(writer);
    // A new process verifies the existing records and continues.
    let records = read_journal(&state).unwrap();
    let (mut journal, ..) = SqliteState::open(&state).unwrap().split();
    journal.append(&[record(records.len() as u64 + 1, 10)]).unwrap();
}

#[test]
fn full_disk_stops_writer_without_data_loss() {
    require_mount_namespaces();
    let directory = tempfile::tempdir().unwrap();
    let state = directory.path().join("disk/state.db");
    let saved_dir = directory.path().join("kept");
    std::fs::create_dir(directory.path().join("disk")).unwrap();
    std::fs::create_dir(&saved_dir).unwrap();
    // The tmpfs disappears with the namespace, so the shell copies its contents out at the end.
    let script = format!(
        "mount -t tmpfs -o size=512k none {disk}; \"$0\" \"$@\"; cp {disk}/* {saved_dir}",
        disk = directory.path().join("disk").display(),
        saved_dir = saved_dir.display()
    );
    let mut command = Command::new("unshare");
    command.args(["-m", "sh", "-c", &script]).arg(test_binary()).args(CHILD_ARGS);
    let mut writer = ChildWriter::start(command.env(STATE_ENV, &state).env(SIZE_ENV, "3000"));
    writer.next_line_after("owned").unwrap();
    let mut durable = 0u64;
    let failed = loop {
        let line = writer.lines.next().unwrap().unwrap();
        if let Some(seq) = line.strip_prefix("durable ") {
            durable = seq.parse::<u64>().unwrap();
        } else if let Some(failed) = line.strip_prefix("failed ") {
            break failed.to_owned();
        }
    };
    assert!(failed.contains("no space is left") && failed.contains("make room"), "{failed}");
    assert!(writer.next_line_after("again").unwrap().contains("any more"));
    assert!(writer.next_line_after("permit").unwrap().contains("in doubt"));
    writer.child.wait().unwrap();
    let records = read_journal(&saved_dir.join("state.db")).unwrap();
    assert!(durable > 10 && records.len() as u64 >= durable, "{durable} of {}", records.len());
}

#[test]
fn read_only_disk_is_reported() {
    require_mount_namespaces();
    let directory = tempfile::tempdir().unwrap();
    let state = directory.path().join("state.db");
    let open_error =
        |command: &mut Command| ChildWriter::start(command).next_line_after("refused").expect("it was opened");
    let dir_path = directory.path().display();
    let read_only = format!("mount --bind {dir_path} {dir_path}; mount -o remount,bind,ro {dir_path}");
    let message = open_error(&mut in_namespace(&state, &read_only));
    assert!(
        message.contains("Read-only file system") && message.contains("must be writable for the user"),
        "{message}"
    );

    let (mut journal, ..) = SqliteState::open(&state).unwrap().split();
    journal.append(&[record(1, 10)]).unwrap();
    drop(journal);
    // Read-only commands still work on a read-only mount.
    let configuration = directory.path().join("failoverd.toml");
    std::fs::write(&configuration, format!("[daemon]\nstate = \"sqlite:{}\"\n", state.display())).unwrap();
    let verify = format!("set -e; {read_only}; exec \"$0\" audit verify --config \"$1\"");
    let mut command = Command::new("unshare");
    command.args(["-m", "sh", "-c", &verify, env!("CARGO_BIN_EXE_failoverd")]).arg(&configuration);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("1 record"),
        "{}",
        String::from_utf8_lossy(&output.stdout)
    );

    let mut read_only_file = in_namespace(
        &state,
        &format!("mount --bind {dir_path}/state.db {dir_path}/state.db; mount -o remount,bind,ro {dir_path}/state.db"),
    );
    let message = open_error(&mut read_only_file);
    assert!(message.contains("cannot be opened for writing") || message.contains("read-only"), "{message}");
}

#[test]
fn other_user_gets_permission_error() {
    let other_user = ["--reuid=65534", "--regid=65534", "--clear-groups"];
    if !Command::new("setpriv").args(other_user).arg("true").status().is_ok_and(|status| status.success()) {
        panic!("`setpriv` to another user is not permitted here: the tests run as root");
    }
    let directory = tempfile::tempdir().unwrap();
    // The other user must be able to execute the binary, and may have no access to the build directory.
    let program = directory.path().join("it");
    std::fs::copy(test_binary(), &program).unwrap();
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(directory.path(), mode).unwrap();
    let restricted_dir = directory.path().join("closed");
    std::fs::create_dir(&restricted_dir).unwrap();
    std::fs::set_permissions(&restricted_dir, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let state = restricted_dir.join("state.db");
    let run = || {
        let mut command = Command::new("setpriv");
        command.args(other_user).arg(&program).args(CHILD_ARGS).env(STATE_ENV, &state);
        ChildWriter::start(&mut command).next_line_after("refused").expect("it was opened")
    };
    let message = run();
    assert!(message.contains("Permission denied") && message.contains("uid 65534"), "{message}");
    drop(SqliteState::open(&state).unwrap());
    let message = run();
    assert!(message.contains("Permission denied") && message.contains("uid 65534"), "{message}");
    std::fs::set_permissions(&restricted_dir, std::os::unix::fs::PermissionsExt::from_mode(0o777)).unwrap();
    std::fs::remove_file(restricted_dir.join("state.db.lock")).unwrap();
    let message = run();
    assert!(message.contains("uid 65534"), "{message}");
}

#[test]
fn locked_history_is_not_replaced() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("history");
    let open = || failoverd::store::HistoryFile::open(&path, std::time::Duration::MAX, 1 << 20);
    drop(open()?);
    let other = rusqlite::Connection::open(&path)?;
    other.execute_batch("PRAGMA locking_mode = exclusive; BEGIN EXCLUSIVE")?;
    assert!(open().is_err() && !dir.path().join("history.damaged").exists());
    Ok(())
}
