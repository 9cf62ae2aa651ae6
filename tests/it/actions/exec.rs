//! `exec.run`: programs that fork, flood, hang and die.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kernel::model::{Observed, Verified};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    ActionUnderTest, CANARY, WAIT_TIMEOUT, clients, expect_accepted, expect_done, expect_impossible, expect_not_done,
    expect_refused, expect_unknown, expect_unobservable, secret_file,
};
use fleet::{eventually, scratch_dir};

const KIND: &str = "exec.run";

/// A timeout that no test outlasts. A step that ends under it has not waited for it.
const NEVER: Duration = Duration::from_secs(3600);

/// A script in its own writable directory.
struct Script {
    path: PathBuf,
    dir: TempDir,
}

impl Script {
    fn new(text: &str) -> Result<Self> {
        let dir = scratch_dir("exec")?;
        let path = dir.path().join("script");
        write_script(&path, text)?;
        Ok(Self { path, dir })
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn read(&self, name: &str) -> Result<String> {
        let path = self.file(name);
        std::fs::read_to_string(&path).with_context(|| path.display().to_string())
    }

    /// Waits for the script to write a process id to the file `name`, and returns it.
    async fn wait_for_pid(&self, name: &str) -> Result<i32> {
        eventually(WAIT_TIMEOUT, "a process id", async || Ok(self.read(name)?.trim().parse()?)).await
    }

    fn action(&self, mut params: Value) -> ActionUnderTest {
        params["argv"] = json!([self.path]);
        params["directory"] = json!(self.dir.path());
        ActionUnderTest::new(KIND, params, &Arc::new(clients()))
    }
}

fn write_script(path: &Path, text: &str) -> Result<()> {
    use std::io::Write;
    use std::os::unix::fs::OpenOptionsExt;
    let mut file = std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o755).open(path)?;
    file.write_all(format!("#!/bin/sh\n{text}\n").as_bytes())?;
    Ok(())
}

/// Returns true if the process exists and is not a zombie.
fn is_running(pid: i32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with('Z'))
}

async fn wait_for_exit(pid: i32) -> Result<()> {
    eventually(WAIT_TIMEOUT, "a process to be gone", async || {
        ensure!(!is_running(pid), "{pid} still runs");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn program_runs_without_shell_in_clean_environment() -> Result<()> {
    let script = Script::new("env > env; cat > stdin; printf '%s\\n' \"$@\" > args; pwd -P > pwd; echo said so")?;
    let params = json!({
        "argv": [script.path, "a b", "$HOME", "*"], "directory": script.dir.path(),
        "env": { "REGION": "us-west-2" }, "stdin": "first\nsecond",
    });
    let action = ActionUnderTest::new(KIND, params, &Arc::new(clients()));
    assert_eq!(action.observe().await, Observed::Unobservable);
    let evidence = expect_accepted(action.apply().await)?;
    ensure!(evidence.ends_with("ended with exit code 0: said so"), "{evidence}");
    action.verify().await?;
    assert_eq!(script.read("args")?, "a b\n$HOME\n*\n");
    assert_eq!(script.read("stdin")?, "first\nsecond");
    assert_eq!(Path::new(script.read("pwd")?.trim()), script.dir.path().canonicalize()?);
    let env = script.read("env")?;
    let mut names: Vec<&str> = env.lines().filter_map(|line| line.split('=').next()).collect();
    names.sort_unstable();
    // PWD is set by the shell that runs the script.
    let injected = ["ATTEMPT", "EPOCH", "EXEC", "RUN", "STEP"].map(|name| format!("FAILOVERD_{name}"));
    let expected: Vec<&str> = injected.iter().map(String::as_str).chain(["PATH", "PWD", "REGION"]).collect();
    assert_eq!(names, expected, "{env}");
    for line in ["FAILOVERD_EPOCH=5", "FAILOVERD_RUN=RUN-20261101-001", "FAILOVERD_STEP=step", "REGION=us-west-2"] {
        ensure!(env.lines().any(|actual| actual == line), "{line} is not in {env}");
    }
    Ok(())
}

#[tokio::test]
async fn exit_code_determines_outcome() -> Result<()> {
    let script = Script::new("echo out; echo bad thing >&2; exit 3")?;
    let reason = expect_refused(script.action(json!({})).apply().await, false)?;
    ensure!(reason.ends_with("ended with exit code 3: bad thing"), "{reason}");
    expect_refused(script.action(json!({ "idempotent": true })).apply().await, true)?;
    expect_unknown(script.action(json!({ "observe": ["/bin/false"] })).apply().await)?;
    let evidence = expect_accepted(script.action(json!({ "success": [0, 3] })).apply().await)?;
    ensure!(evidence.ends_with("exit code 3: out"), "{evidence}");
    expect_refused(Script::new("exit 0")?.action(json!({ "success": [3] })).apply().await, false)?;
    let killed = Script::new("kill -9 $$")?;
    for params in [json!({}), json!({ "idempotent": true })] {
        let reason = expect_unknown(killed.action(params).apply().await)?;
        ensure!(reason.ends_with("was ended by signal 9"), "{reason}");
    }
    Ok(())
}

#[tokio::test]
async fn spawn_failure_is_refused() -> Result<()> {
    let script = Script::new("true")?;
    let run = |params: Value| ActionUnderTest::new(KIND, params, &Arc::new(clients()));
    let reason = expect_refused(run(json!({ "argv": ["/nonexistent/program"] })).apply().await, false)?;
    ensure!(reason.contains("is not there"), "{reason}");
    let plain = script.file("plain");
    std::fs::write(&plain, "no program")?;
    let reason = expect_refused(run(json!({ "argv": [plain] })).apply().await, false)?;
    ensure!(reason.contains("is it executable"), "{reason}");
    let reason =
        expect_refused(run(json!({ "argv": ["/bin/true"], "directory": "/nonexistent" })).apply().await, false)?;
    ensure!(reason.contains("there is no directory /nonexistent"), "{reason}");
    let reason = expect_refused(run(json!({ "argv": ["/bin/true"], "user": "nobody-at-all" })).apply().await, false)?;
    ensure!(reason.contains("nobody-at-all"), "{reason}");
    let env = json!({ "X": { "env": "FAILOVERD_TEST_NOT_SET" } });
    let reason = expect_refused(run(json!({ "argv": ["/bin/true"], "env": env })).apply().await, false)?;
    ensure!(reason.contains("FAILOVERD_TEST_NOT_SET is not set"), "{reason}");
    expect_impossible(run(json!({ "argv": ["/bin/true"], "observe": ["/nonexistent"] })).observe().await)?;
    let late = script.action(json!({}));
    let context = late.context.clone();
    expect_refused(late.apply_at(&context).await, true)?;
    let touch = Script::new("touch ran")?;
    let denied = touch.action(json!({})).overtaken();
    denied.apply().await.expect_err("overtaken");
    ensure!(denied.permits.request_count() == 1 && !touch.file("ran").exists(), "it ran without a permit");
    Ok(())
}

#[tokio::test]
async fn hung_program_is_killed_with_descendants() -> Result<()> {
    // The script and its children ignore SIGTERM. One child is in the script's process group, the other in its own
    // session.
    let script = Script::new(
        "trap '' TERM; sleep 1000 & echo $! > child\n\
         setsid sh -c 'trap \"\" TERM; echo $$ > stray; sleep 1000' &\n\
         echo started; while :; do sleep 1; done",
    )?;
    let action = script.action(json!({ "time_limit": "1s" })).with_timeout(NEVER);
    let reason = expect_unknown(action.apply().await)?;
    ensure!(reason.contains("did not end in time and was killed: started"), "{reason}");
    for name in ["child", "stray"] {
        wait_for_exit(script.wait_for_pid(name).await?).await?;
    }
    Ok(())
}

#[tokio::test]
async fn sigterm_precedes_sigkill() -> Result<()> {
    let script = Script::new("trap 'echo cleaned > cleaned; exit 1' TERM; echo up > up; while :; do sleep 0.05; done")?;
    expect_unknown(script.action(json!({ "time_limit": "1s" })).apply().await)?;
    assert_eq!(script.read("cleaned")?, "cleaned\n");
    Ok(())
}

#[tokio::test]
async fn cancelled_call_kills_program_and_descendants() -> Result<()> {
    let script =
        Script::new("setsid sleep 1000 & echo $! > stray; sleep 1000 & echo $! > child; echo $$ > self; wait")?;
    let action = Arc::new(script.action(json!({})));
    let call = tokio::spawn({
        let action = action.clone();
        async move { action.apply().await }
    });
    let pids =
        [script.wait_for_pid("stray").await?, script.wait_for_pid("child").await?, script.wait_for_pid("self").await?];
    ensure!(pids.into_iter().all(is_running), "{pids:?}");
    call.abort();
    for pid in pids {
        wait_for_exit(pid).await?;
    }
    Ok(())
}

#[tokio::test]
async fn background_child_does_not_block_completion() -> Result<()> {
    let script = Script::new("setsid sleep 1000 & echo $! > stray; echo done")?;
    let evidence = expect_accepted(script.action(json!({})).with_timeout(NEVER).apply().await)?;
    ensure!(evidence.ends_with("exit code 0: done"), "{evidence}");
    let pid = script.wait_for_pid("stray").await?;
    ensure!(is_running(pid), "what a program that succeeded has started stays");
    rustix::process::kill_process(
        rustix::process::Pid::from_raw(pid).context("a pid")?,
        rustix::process::Signal::KILL,
    )?;

    let failed = Script::new("setsid sleep 1000 & echo $! > stray; exit 1")?;
    expect_refused(failed.action(json!({})).apply().await, false)?;
    wait_for_exit(failed.wait_for_pid("stray").await?).await
}

/// Simulates a daemon crash, which leaves the program running.
#[tokio::test]
async fn running_earlier_attempt_blocks_retry() -> Result<()> {
    let script = Script::new("[ -e again ] && exit 0; touch again; setsid sleep 1000 & echo $! > stray; exit 0")?;
    let action = script.action(json!({ "idempotent": true }));
    expect_accepted(action.apply().await)?;
    let reason = expect_unobservable(action.observe().await)?;
    let pid = script.wait_for_pid("stray").await?;
    ensure!(reason.contains(&format!("still runs as process {pid}")), "{reason}");
    expect_refused(action.apply().await, true)?;
    let other = Script::new("exit 0")?;
    expect_accepted(other.action(json!({})).apply().await).context("another step is not held up")?;
    rustix::process::kill_process(
        rustix::process::Pid::from_raw(pid).context("a pid")?,
        rustix::process::Signal::KILL,
    )?;
    wait_for_exit(pid).await?;
    assert_eq!(action.observe().await, Observed::Unobservable);
    expect_accepted(action.apply().await)?;
    Ok(())
}

#[tokio::test]
async fn large_output_is_drained_and_tail_is_kept() -> Result<()> {
    let script = Script::new(
        "head -c 50000000 /dev/zero | tr '\\0' x; head -c 300000 /dev/zero | tr '\\0' y >&2; echo; echo the end",
    )?;
    let evidence = expect_accepted(script.action(json!({ "output_limit": 4096 })).apply().await)?;
    ensure!(evidence.ends_with("xxx the end") && evidence.contains("… "), "{evidence}");
    ensure!(evidence.chars().count() < 400, "{evidence}");
    // A program that never reads its stdin blocks neither side.
    let ignores_stdin = Script::new("echo deaf")?;
    let evidence = expect_accepted(ignores_stdin.action(json!({ "stdin": "x".repeat(1_000_000) })).apply().await)?;
    ensure!(evidence.ends_with("deaf"), "{evidence}");
    Ok(())
}

#[tokio::test]
async fn secret_is_passed_to_program_and_redacted_from_output() -> Result<()> {
    let (_file, token) = secret_file(&format!("{CANARY}-{}", "k".repeat(300)))?;
    let text = "echo \"$TOKEN\" > token; i=0; while [ $i -lt 40 ]; do echo \"said $TOKEN\"; i=$((i+1)); done; echo \"password=hunter22\"; echo $TOKEN >&2; exit ${CODE:-0}";
    let script = Script::new(text)?;
    for code in ["0", "1"] {
        let params = json!({ "env": { "TOKEN": token, "CODE": code }, "output_limit": 4096 });
        let outcome = format!("{:?}", script.action(params).apply().await);
        ensure!(
            outcome.contains("[redacted]") && !outcome.contains("kkkkkk") && !outcome.contains("hunter22"),
            "{outcome}"
        );
    }
    ensure!(script.read("token")?.starts_with(CANARY), "it had the token");
    Ok(())
}

#[tokio::test]
async fn observe_command_reports_completion() -> Result<()> {
    let script = Script::new("touch done")?;
    let observe = script.file("observe");
    write_script(&observe, "[ -e broken ] && exit 2; [ -e done ] && echo there && exit 0; echo missing; exit 1")?;
    let action = script.action(json!({ "observe": [observe] }));
    expect_not_done(action.observe().await)?;
    ensure!(matches!(action.verify_once().await, Verified::NotYet { .. }), "not done yet");
    expect_accepted(action.apply().await)?;
    let evidence = expect_done(action.observe().await)?;
    ensure!(evidence.ends_with("exit code 0: there"), "{evidence}");
    action.verify().await?;
    std::fs::write(script.file("broken"), "")?;
    let reason = expect_unobservable(action.observe().await)?;
    ensure!(reason.contains("exit code 2"), "{reason}");
    ensure!(matches!(action.verify_once().await, Verified::NotYet { .. }), "it could not be told");
    Ok(())
}

#[tokio::test]
async fn verify_command_is_retried_until_success() -> Result<()> {
    let script =
        Script::new("echo x >> tries; [ $(wc -l < tries) -ge 3 ] && echo well && exit 0; echo not well >&2; exit 9")?;
    let action = script.action(json!({ "effect": "verify" }));
    ensure!(matches!(action.observe().await, Observed::InProgress { .. }), "looking is all that there is to do");
    ensure!(!script.file("tries").exists(), "verify runs it, and observe does not");
    expect_refused(action.apply().await, false)?;
    let Verified::NotYet { evidence } = action.verify_once().await else { anyhow::bail!("too early") };
    ensure!(evidence.ends_with("exit code 9: not well"), "{evidence}");
    let evidence = action.verify().await?;
    ensure!(evidence.ends_with("exit code 0: well"), "{evidence}");
    assert_eq!(script.read("tries")?.lines().count(), 3);
    assert_eq!(action.permits.request_count(), 0);
    let missing =
        ActionUnderTest::new(KIND, json!({ "argv": ["/nonexistent"], "effect": "verify" }), &Arc::new(clients()));
    ensure!(matches!(missing.verify_once().await, Verified::Failed { .. }), "it will not come");
    Ok(())
}

#[tokio::test]
async fn drops_root_privileges() -> Result<()> {
    let params = json!({ "argv": ["/usr/bin/id"], "user": "nobody" });
    let action = ActionUnderTest::new(KIND, params, &Arc::new(clients()));
    if rustix::process::geteuid().is_root() {
        let evidence = expect_accepted(action.apply().await)?;
        ensure!(evidence.contains("uid=65534(nobody)") && !evidence.contains("root"), "{evidence}");
    } else {
        let reason = expect_refused(action.apply().await, false)?;
        ensure!(reason.contains("does not run as root"), "{reason}");
    }
    Ok(())
}
