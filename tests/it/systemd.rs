//! Tests the systemd unit with systemd's own tools.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use failoverd::config::raw::Log;
use failoverd::daemon::systemd::Systemd;
use failoverd::daemon::telemetry::logging;
use failoverd::store::SqliteState;
use failoverd::store::journal::JournalStore;
use kernel::model::{JournalEntry, JournalRecord, WallTime};

/// The maximum accepted exposure score, in tenths (0 is best, 100 worst). The remaining exposure is essential: the
/// network, Unix sockets, and callers that keep their identity. `operations::security::sandbox` tests that all of these work in
/// the sandbox.
const MAX_EXPOSURE: &str = "11";

fn read_unit() -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("systemd/failoverd.service")).unwrap()
}

/// Writes a copy of the unit whose executable exists, because `verify` checks for it.
fn write_unit_copy(directory: &Path) -> PathBuf {
    let path = directory.join("failoverd.service");
    let program = std::env::current_exe().unwrap();
    std::fs::write(&path, read_unit().replace("/usr/bin/failoverd", &program.display().to_string())).unwrap();
    path
}

fn analyze(arguments: &[&str], unit: &Path) -> Output {
    let output = Command::new("systemd-analyze").args(arguments).arg(unit).output();
    output.expect("systemd-analyze can be run (package `systemd`; tests/fleet/install.sh installs it)")
}

#[test]
fn unit_passes_verification() {
    let directory = tempfile::tempdir().unwrap();
    let output = analyze(&["verify", "--man=no"], &write_unit_copy(directory.path()));
    let report = String::from_utf8_lossy(&output.stderr).into_owned() + &String::from_utf8_lossy(&output.stdout);
    // Ignore findings about the machine's other units.
    let findings: Vec<_> = report.lines().filter(|line| line.contains("failoverd")).collect();
    assert!(output.status.success() && findings.is_empty(), "{report}");
}

#[test]
fn agent_unit_passes_verification_and_spares_the_server() {
    let (directory, unit) = (tempfile::tempdir().unwrap(), include_str!("../../systemd/failoverd-agent.service"));
    let path = directory.path().join("failoverd-agent.service");
    let program = std::env::current_exe().unwrap();
    std::fs::write(&path, unit.replace("/usr/bin/failoverd", &program.display().to_string())).unwrap();
    let report = String::from_utf8_lossy(&analyze(&["verify", "--man=no"], &path).stderr).into_owned();
    assert!(!report.contains("failoverd"), "{report}");
    assert!(unit.lines().any(|line| line == "KillMode=process"), "stopping the agent must not stop PostgreSQL");
}

/// The daemon can start any program as a job, so a weaker sandbox there would be a way out of its own.
#[test]
fn job_unit_has_the_sandbox_of_the_daemon() {
    let sandbox = |unit: &str| -> Vec<String> {
        let lines = unit.lines().skip_while(|line| *line != "NoNewPrivileges=yes");
        let settings = lines.take_while(|line| *line != "[Install]").filter(|line| !line.starts_with('#'));
        settings.filter(|line| !line.is_empty()).map(str::to_owned).collect()
    };
    let of_job = sandbox(include_str!("../../systemd/failoverd-job@.service"));
    assert!(!of_job.is_empty());
    assert_eq!(of_job, sandbox(&read_unit()));
}

#[test]
fn unit_is_hardened() {
    let directory = tempfile::tempdir().unwrap();
    let threshold = format!("--threshold={MAX_EXPOSURE}");
    let arguments = ["security", "--offline=true", "--no-pager", &threshold];
    let output = analyze(&arguments, &write_unit_copy(directory.path()));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

#[test]
fn unit_has_required_settings() {
    let unit = read_unit();
    let settings: Vec<&str> = unit.lines().map(str::trim).filter(|line| !line.starts_with('#')).collect();
    for line in [
        "Type=notify",
        "NotifyAccess=main",
        "ExecStart=/usr/bin/failoverd run --config /etc/failoverd/failoverd.toml --keep-config /var/lib/failoverd/accepted.json",
        "RestartPreventExitStatus=2",
        "StateDirectory=failoverd",
        "RuntimeDirectory=failoverd",
        "StartLimitIntervalSec=0",
    ] {
        assert!(settings.contains(&line), "{line}");
    }
    // `PrivateUsers` would map every caller of the socket to "nobody".
    assert!(!settings.iter().any(|line| line.starts_with("PrivateUsers=")));
}

/// A minimal daemon for the unit to run. It opens a state, logs, binds a socket, reports readiness, and feeds the
/// watchdog until the `stall` file appears.
#[test]
#[ignore = "the child of the other tests"]
fn child() {
    let (Some(state), Some(runtime_dir)) = (std::env::var_os("STATE_DIRECTORY"), std::env::var_os("RUNTIME_DIRECTORY"))
    else {
        return;
    };
    let _log = logging::init(&Log::default()).unwrap();
    let state = SqliteState::open(&Path::new(&state).join("state.db")).unwrap();
    tracing::info!(left_behind = ?state.unclean_holder(), "the state is ours");
    let (mut journal, ..) = state.split();
    let seq = journal.replay().unwrap().len() as u64 + 1;
    let entry = JournalEntry::DaemonStarted { version: "test".into() };
    journal.append(&[JournalRecord::new(seq, WallTime(1), entry)]).unwrap();
    let socket = Path::new(&runtime_dir).join("failoverd.sock");
    let _ = std::fs::remove_file(&socket);
    let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    let mut systemd = Systemd::from_env();
    systemd.ready("watching 7 probes");
    let interval = systemd.watchdog_interval().expect("WatchdogSec= is set");
    let stall = Path::new(&runtime_dir).join("stall");
    while !stall.exists() {
        systemd.feed();
        std::thread::sleep(interval.min(Duration::from_millis(100)));
    }
    let _ = std::fs::remove_file(stall);
    tracing::error!("standing still");
    std::thread::sleep(Duration::from_secs(600));
}

/// The script that runs inside the booted system and prints one result per line. Creating `stall` triggers the
/// watchdog.
const CHECK_SCRIPT: &str = r#"
echo booted
show() { systemctl show failoverd --property="$1" --value; }
echo "first: $(show ActiveState) $(show StatusText) restarts=$(show NRestarts)"
echo "state: $(stat -c '%U %a' /var/lib/failoverd/ | tr '\n' ' ')$(stat -c '%U %a' /var/lib/failoverd/state.db)"
echo "run: $(stat -c '%U %a' /run/failoverd)"
touch /run/failoverd/stall
for _ in $(seq 100); do [ "$(show NRestarts)" = 1 ] && break; sleep 0.1; done
for _ in $(seq 100); do [ "$(show ActiveState)" = active ] && break; sleep 0.1; done
echo "second: $(show ActiveState) restarts=$(show NRestarts)"
journalctl --sync || true
journalctl --unit=failoverd --output=cat --priority=err --no-pager | sed 's/^/error: /'
journalctl --unit=failoverd --output=cat --priority=info --no-pager | grep 'the state is ours' | sed 's/^/info: /'
"#;

/// Under a real systemd, the sandbox permits the state and the socket, readiness is reported, a stalled loop is
/// restarted, and journald gets the priorities.
#[test]
fn unit_runs_and_watchdog_restarts_stalled_daemon() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("check.sh"), CHECK_SCRIPT).unwrap();
    let manifest_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    let booted = Command::new("timeout")
        .args(["--signal=KILL", "60", "sh"])
        .arg(manifest_dir.join("tests/it/systemd_boot.sh"))
        .arg(directory.path())
        .arg(manifest_dir.join("systemd"))
        .arg(std::env::current_exe().unwrap())
        .output()
        .unwrap();
    let report = std::fs::read_to_string(directory.path().join("said")).unwrap_or_default();
    if !report.starts_with("booted") {
        let reason = String::from_utf8_lossy(&booted.stderr);
        panic!("no systemd could be booted in a namespace (this needs root): {}", reason.trim());
    }
    for expected in [
        "first: active watching 7 probes restarts=0",
        "state: failoverd 700 failoverd 600",
        "run: failoverd 755",
        "second: active restarts=1",
        "error: it::systemd: standing still",
        "info: it::systemd: the state is ours left_behind=None",
        "info: it::systemd: the state is ours left_behind=Some(\"pid ",
    ] {
        assert!(report.lines().any(|line| line.starts_with(expected)), "{expected:?} is not in:\n{report}");
    }
}
