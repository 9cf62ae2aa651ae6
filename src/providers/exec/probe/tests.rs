//! Tests the `exec` probe with well-behaved and misbehaving plugins.

use std::path::PathBuf;
use std::time::Instant;

use serde_json::json;
use tempfile::TempDir;

use crate::sdk::probe::tests::*;
use model::ProbeFacts;

/// A plugin script in its own temporary directory.
struct Plugin {
    path: PathBuf,
    dir: TempDir,
}

impl Plugin {
    fn new(script: &str) -> Self {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("check_it");
        std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
        Self { path, dir }
    }

    /// Builds the probe with the given timeout and extra parameters.
    fn probe(&self, timeout: Duration, extra: serde_json::Value) -> Box<dyn AnyProbe> {
        let mut exec = json!({ "command": [self.path, self.dir.path()] });
        exec.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
        let kind: ProbeKind = serde_json::from_value(json!({ "exec": exec })).unwrap();
        kind.build(&ProbeContext::new(ProbeClients::system(), timeout)).unwrap()
    }

    async fn observe(&self) -> ProbeObservation {
        run_attempt(&*self.probe(LONG_TIMEOUT, json!({})), LONG_TIMEOUT).await
    }

    /// Returns the `/proc` path of the process whose PID the script wrote to this file.
    async fn wait_for_process(&self, name: &str) -> PathBuf {
        let file = self.dir.path().join(name);
        let deadline = Instant::now() + LONG_TIMEOUT;
        loop {
            if let Ok(text) = std::fs::read_to_string(&file)
                && text.ends_with('\n')
            {
                return PathBuf::from(format!("/proc/{}", text.trim()));
            }
            assert!(Instant::now() < deadline, "{name} was not written");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

/// Waits for the process to exit. A zombie counts as exited.
async fn assert_exits(process: &std::path::Path) {
    let deadline = Instant::now() + LONG_TIMEOUT;
    while std::fs::read_to_string(process.join("stat")).is_ok_and(|stat| !stat.contains(") Z ")) {
        assert!(Instant::now() < deadline, "{} still runs", process.display());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn exit_code_sets_health_and_first_line_sets_detail() {
    for (code, health, kind) in [
        (0, Health::Up, None),
        (1, Health::Up, Some(CauseKind::PluginWarning)),
        (2, Health::Down, Some(CauseKind::PluginCritical)),
        (3, Health::Unknown, Some(CauseKind::PluginUnknown)),
        (4, Health::Unknown, Some(CauseKind::PluginUnknown)),
        (127, Health::Unknown, Some(CauseKind::PluginUnknown)),
    ] {
        let plugin = Plugin::new(&format!("echo 'SAYS {code} | a=1'; echo 'and more'; exit {code}"));
        let observation = plugin.observe().await;
        assert_eq!(
            (observation.health(), observation.cause().map(|cause| cause.kind)),
            (health, kind),
            "{observation:?}"
        );
        let detail = observation.cause().map(|cause| cause.detail.as_str()).unwrap_or_default();
        assert_eq!(detail.contains(&format!("SAYS {code}")), kind.is_some(), "{detail}");
        assert!(!detail.contains("more") && !detail.contains("a=1"), "{detail}");
    }
    let killed = Plugin::new("echo 'before'; kill -9 $$").observe().await;
    assert_observed(&killed, Health::Unknown, CauseKind::PluginUnknown);
    assert!(killed.cause().unwrap().detail.contains("signal 9: before"), "{killed:?}");
    let silent = Plugin::new("echo 'no route' >&2; exit 2").observe().await;
    assert_observed(&silent, Health::Down, CauseKind::PluginCritical);
    assert_eq!(silent.cause().unwrap().detail, "no route");
    assert!(Plugin::new("exit 2").observe().await.cause().unwrap().detail.contains("reports CRITICAL"));
}

#[tokio::test]
async fn perfdata_becomes_facts() {
    let observation = Plugin::new(r#"echo "OK | 'used space'=93.5%;80;90 load=0.2"; exit 1"#).observe().await;
    let figures: Vec<(String, f64, String)> = observation
        .facts()
        .map(|ProbeFacts { measurements, .. }| {
            measurements
                .iter()
                .map(|measurement| (measurement.name.clone(), measurement.value, measurement.unit.clone()))
                .collect()
        })
        .unwrap_or_default();
    assert_eq!(figures, [("used space".into(), 93.5, "%".into()), ("load".into(), 0.2, String::new())]);
}

#[tokio::test]
async fn perfdata_is_only_measurements_whatever_its_labels() {
    let observation = Plugin::new("echo 'OK | held=1 failoverd_epoch=9 local_failover=60s'").observe().await;
    let facts = observation.facts().unwrap().clone();
    assert_eq!(facts.measurements.len(), 3);
    assert_eq!(ProbeFacts { measurements: Vec::new(), ..facts }, ProbeFacts::default());
}

#[tokio::test]
async fn detail_is_one_sanitized_redacted_line() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("secret");
    std::fs::write(&file, "canary-secret\n").unwrap();
    let plugin = Plugin::new(
        "printf 'login with %s\\033[31m failed\\r | canary-secret=1\\n' \"$PASSWORD\"; head -c 5000 /dev/zero | tr '\\0' x; exit 2",
    );
    let probe = plugin.probe(LONG_TIMEOUT, json!({ "environment": { "PASSWORD": { "file": file } } }));
    let observation = run_attempt(&*probe, LONG_TIMEOUT).await;
    assert_observed(&observation, Health::Down, CauseKind::PluginCritical);
    let detail = &observation.cause().unwrap().detail;
    assert_eq!(detail, "login with [redacted] [31m failed");
    assert!(!format!("{observation:?}").contains("canary"), "{observation:?}");
    let long = Plugin::new("head -c 5000 /dev/zero | tr '\\0' x; exit 2").observe().await;
    assert!(long.cause().unwrap().detail.chars().count() <= 301, "{long:?}");
    std::fs::remove_file(&file).unwrap();
    assert_observed(&run_attempt(&*probe, LONG_TIMEOUT).await, Health::Unknown, CauseKind::LocalCredentials);
}

#[tokio::test]
async fn environment_has_only_configured_variables() {
    let plugin = Plugin::new("/usr/bin/env | cut -d= -f1 | sort | tr '\\n' ' '; exit 2");
    let probe = plugin.probe(LONG_TIMEOUT, json!({ "environment": { "TARGET": "db.example" } }));
    let observation = run_attempt(&*probe, LONG_TIMEOUT).await;
    let names: Vec<&str> = observation.cause().unwrap().detail.split(' ').collect();
    // The shell itself sets PWD and, in some shells, a few more variables.
    let passed: Vec<&str> = names.into_iter().filter(|name| !["PWD", "OLDPWD", "SHLVL", "_"].contains(name)).collect();
    assert_eq!(passed, ["FAILOVERD_EXEC", "PATH", "TARGET"]);
}

#[tokio::test]
async fn spawn_failure_is_always_unknown() {
    use std::os::unix::fs::PermissionsExt;
    let plugin = Plugin::new("exit 0");
    std::fs::set_permissions(&plugin.path, std::fs::Permissions::from_mode(0o644)).unwrap();
    let observation = plugin.observe().await;
    assert_observed(&observation, Health::Unknown, CauseKind::LocalResource);
    assert!(observation.cause().unwrap().detail.contains("is it executable"), "{observation:?}");
    std::fs::remove_file(&plugin.path).unwrap();
    let observation = plugin.observe().await;
    assert_observed(&observation, Health::Unknown, CauseKind::LocalResource);
    assert!(CauseKind::LocalResource.is_local(), "so that `causes` cannot make it Down");
    assert!(build_error(json!({ "exec": { "command": [] } })).starts_with("command:"));
    assert!(build_error(json!({ "exec": { "command": ["check_it"] } })).starts_with("command:"));
}

const FORKING_SCRIPT: &str =
    "sleep 600 & echo $! > \"$1/child\"; setsid sleep 600 & echo $! > \"$1/left\"; echo $$ > \"$1/self\"";

#[tokio::test]
async fn hung_plugin_is_unknown_and_killed_with_descendants() {
    let plugin = Plugin::new(&format!("{FORKING_SCRIPT}; echo waiting; sleep 600"));
    let timeout = Duration::from_secs(2);
    let observation = run_attempt(&*plugin.probe(timeout, json!({})), timeout).await;
    assert_observed(&observation, Health::Unknown, CauseKind::PluginUnknown);
    assert!(observation.cause().unwrap().detail.contains("killed"), "{observation:?}");
    for name in ["self", "child", "left"] {
        assert_exits(&plugin.wait_for_process(name).await).await;
    }
}

/// The attempt is cancelled externally before its own timeout.
#[tokio::test]
async fn cancelled_attempt_leaves_no_processes() {
    let plugin = Plugin::new(&format!("{FORKING_SCRIPT}; sleep 600"));
    let probe = plugin.probe(LONG_TIMEOUT, json!({}));
    let task = tokio::spawn(async move { probe.attempt_typed().await });
    let processes = [
        plugin.wait_for_process("child").await,
        plugin.wait_for_process("left").await,
        plugin.wait_for_process("self").await,
    ];
    task.abort();
    for process in processes {
        assert_exits(&process).await;
    }
}

#[tokio::test]
async fn finished_plugin_leaves_no_processes() {
    let plugin = Plugin::new(&format!("{FORKING_SCRIPT}; echo OK; exit 0"));
    let probe = plugin.probe(NEVER, json!({}));
    let attempt = tokio::time::timeout(LONG_TIMEOUT * 6, run_attempt(&*probe, NEVER));
    let observation = attempt.await.expect("its children hold its output open");
    assert_eq!(observation.health(), Health::Up, "{observation:?}");
    for name in ["child", "left"] {
        assert_exits(&plugin.wait_for_process(name).await).await;
    }
}

#[tokio::test]
async fn output_flood_is_bounded() {
    let plugin = Plugin::new("echo 'OK - first'; exec yes 'flood | a=1'");
    let timeout = Duration::from_secs(2);
    let observation = run_attempt(&*plugin.probe(timeout, json!({})), timeout).await;
    assert_observed(&observation, Health::Unknown, CauseKind::PluginUnknown);
    let finite =
        Plugin::new("echo 'BAD - first | a=1'; head -c 3000000 /dev/zero | tr '\\0' x; exit 2").observe().await;
    assert_observed(&finite, Health::Down, CauseKind::PluginCritical);
    assert_eq!(finite.cause().unwrap().detail, "BAD - first");
}

#[tokio::test]
async fn status_of_a_process_is_running_stopped_or_unknown() {
    for (code, is_stopped) in [(0, Some(false)), (2, Some(true)), (3, Some(true)), (255, None)] {
        let command = ["running", "/bin/sh", "-c", &format!("exit {code}")].map(str::to_owned).to_vec();
        let probe = super::Exec {
            command,
            environment: Default::default(),
            timeout: LONG_TIMEOUT,
            marker: format!("probe/status-{code}"),
        };
        let observation = run_attempt(&probe, LONG_TIMEOUT).await;
        assert_eq!(observation.facts().map(|facts| facts.has(model::Symptom::Stopped)), is_stopped);
        assert_eq!(observation.health(), if is_stopped.is_some() { Health::Up } else { Health::Unknown });
    }
}
