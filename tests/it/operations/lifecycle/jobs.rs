//! Jobs of `exec.run` under a real daemon: restarts, failures, aborts, timeouts and the systemd units.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use kernel::model::RunResult;
use kernel::report::view::{RunView, StepStateView};
use rustix::process::{Pid, Signal, kill_process};

use crate::operations::shop::{BINARY, SOON, Shop, ShopOptions, assert_contains, stop};
use fleet::eventually;
use fleet::process::RunningProcess;

const SECRET: &str = "pw-of-the-job-7Qx2";

/// Notes its start and its processes, one of which leaves its session and drops its environment. It then waits for
/// the file `exit`, which has its exit code. On SIGTERM it notes the address that the step before it has set.
const SCRIPT: &str = r#"#!/bin/sh
trap 'sleep 0.5; cat address > address-at-end; exit 1' TERM
(env -i /usr/bin/setsid /bin/sleep 120 & echo $! > stray)
echo $PPID > supervisor
echo $$ >> starts
echo "copying <b>tables</b> with $PASSWORD"
for _ in $(seq 1200); do [ -s exit ] && break; sleep 0.1; done
echo "the last table" >&2
exit "$(cat exit)"
"#;

/// A daemon whose run is at its job.
struct Fixture {
    daemon: RunningProcess,
    shop: Shop,
}

impl Fixture {
    /// Starts a run, with more parameters for the job, and waits until the job's output is shown.
    async fn start(parameters: &str) -> Result<Self> {
        let fixture = Self::start_with_timeout(parameters, "2h").await?;
        fixture.wait_for_output().await?;
        Ok(fixture)
    }

    async fn start_with_timeout(parameters: &str, timeout: &str) -> Result<Self> {
        let shop = Shop::open(ShopOptions::default()).await?;
        let script = shop.dir().join("script");
        std::fs::write(&script, SCRIPT)?;
        std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o755))?;
        for (name, content) in [("password", SECRET), ("address", "postgresql://old/db")] {
            std::fs::write(shop.dir().join(name), content)?;
            std::fs::set_permissions(shop.dir().join(name), std::fs::Permissions::from_mode(0o600))?;
        }
        let plan = format!(
            r#"
[plans.failover.steps.before]
address.set = {{ file = "{dir}/address", host = "new" }}
[plans.failover.steps.work]
after = ["before"]
timeout = "{timeout}"
estimate = "1s"
[plans.failover.steps.work.exec.run]
argv = ["{dir}/script"]
job = true
directory = "{dir}"
env.PASSWORD.file = "{dir}/password"
{parameters}
[plans.failover.steps.next]
after = ["work"]
http.request = {{ url = "HOOKS/next", idempotent = true, body = "{{{{ step.work.last_line }}}}" }}
"#,
            dir = shop.dir().display()
        );
        let plan = format!("[plans.failover]\npoint_of_no_return = \"next\"\n{plan}");
        shop.configure(ShopOptions { plan: &plan, ..ShopOptions::default() })?;
        let daemon = shop.start().await?;
        shop.break_api();
        Ok(Self { daemon, shop })
    }

    fn file(&self, name: &str) -> PathBuf {
        self.shop.dir().join(name)
    }

    fn pids(&self, name: &str) -> Result<Vec<i32>> {
        std::fs::read_to_string(self.file(name))?.lines().map(|line| Ok(line.parse()?)).collect()
    }

    async fn wait_for_output(&self) -> Result<RunView> {
        let is_shown = |run: &RunView| run.steps.iter().any(|step| step.output.concat().contains("copying"));
        self.shop.wait_for_run("the output of the job", is_shown).await
    }

    fn let_exit(&self, code: u8) -> Result<()> {
        Ok(std::fs::write(self.file("exit"), code.to_string())?)
    }

    fn kill_supervisor(&self) -> Result<()> {
        let pid = Pid::from_raw(self.pids("supervisor")?[0]).context("a process ID")?;
        Ok(kill_process(pid, Signal::KILL)?)
    }

    /// Waits until the processes that the script has noted in these files have ended.
    async fn wait_for_exit(&self, files: &[&str]) -> Result<()> {
        eventually(SOON, "the end of the job's processes", async || {
            for file in files {
                for pid in self.pids(file)? {
                    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
                    ensure!(stat.is_empty() || stat.contains(") Z "), "{file}: {stat}");
                }
            }
            Ok(())
        })
        .await
    }

    /// Kills the daemon alone. `kill9` would kill its descendants too.
    async fn crash(&mut self) -> Result<()> {
        self.daemon.signal(Signal::KILL)?;
        self.daemon.wait_exit(SOON).await.map(drop)
    }

    async fn restart(&mut self) -> Result<()> {
        self.daemon = self.shop.start_unchecked().await?;
        Ok(())
    }

    async fn expect_done_after(&self, starts: usize) -> Result<RunView> {
        self.let_exit(0)?;
        let run = self.shop.wait_for_run_end().await?;
        assert_eq!((run.result, self.pids("starts")?.len()), (Some(RunResult::Done), starts), "{run:?}");
        Ok(run)
    }
}

fn jobs_of(shop: &Shop) -> PathBuf {
    shop.state().with_added_extension("jobs")
}

#[tokio::test]
async fn job_survives_a_stop_and_a_crash_and_shows_its_output() -> Result<()> {
    let mut fixture = Fixture::start("").await?;
    let id = fixture.wait_for_output().await?.id;
    let live = fixture.shop.run_ok(&["runs", id.as_str()]).await?;
    assert_contains(&live, &["is running", "│ copying <b>tables</b> with"]);
    stop(&mut fixture.daemon).await?;
    fixture.restart().await?;
    fixture.wait_for_output().await?;
    fixture.crash().await?;
    fixture.restart().await?;
    let run = fixture.expect_done_after(1).await?;
    fixture.wait_for_exit(&["stray", "supervisor"]).await?;
    assert_eq!(fixture.shop.hooks.recorded_requests()[0].body, "the last table");
    let incident = run.incident.context("an incident")?;
    let html = fixture.shop.run_ok(&["report", incident.as_str(), "--html"]).await?;
    assert_contains(&html, &["<pre>copying &lt;b&gt;tables"]);
    let markdown = fixture.shop.run_ok(&["report", incident.as_str()]).await?;
    assert_contains(&markdown, &["<br>copying &lt;b&gt;tables"]);
    let log = std::fs::read_to_string(jobs_of(&fixture.shop).join(id.as_str()).join("work.1/output.log"))?;
    assert!(log.ends_with("the last table\n") && ![live, html, log].concat().contains(SECRET));
    Ok(())
}

#[tokio::test]
async fn failure_is_reported_at_once_and_only_a_retry_starts_the_job_again() -> Result<()> {
    let mut fixture = Fixture::start("idempotent = true").await?;
    fixture.let_exit(3)?;
    fixture.shop.wait_for_notice("ended with exit code 3: the last table").await?;
    std::fs::remove_file(fixture.file("exit"))?;
    fixture.shop.run_ok(&["step", "retry", "work"]).await?;
    fixture.shop.wait_for_step("work", StepStateView::Verifying).await?;
    // The second attempt fails while no daemon runs.
    fixture.wait_for_output().await?;
    fixture.crash().await?;
    fixture.let_exit(4)?;
    fixture.wait_for_exit(&["supervisor"]).await?;
    fixture.restart().await?;
    fixture.shop.wait_for_notice("ended with exit code 4").await?;
    assert_eq!(fixture.pids("starts")?.len(), 2);
    Ok(())
}

#[tokio::test]
async fn abort_ends_all_processes_before_it_undoes_earlier_steps() -> Result<()> {
    let mut fixture = Fixture::start("").await?;
    fixture.crash().await?;
    fixture.restart().await?;
    fixture.shop.run_ok(&["abort"]).await?;
    fixture.shop.wait_for_notice("NOT undone: work").await?;
    fixture.wait_for_exit(&["starts", "stray", "supervisor"]).await?;
    assert_contains(&std::fs::read_to_string(fixture.file("address-at-end"))?, &["//new/"]);
    assert_contains(&std::fs::read_to_string(fixture.file("address"))?, &["//old"]);
    Ok(())
}

#[tokio::test]
async fn timeout_ends_the_job_while_no_daemon_runs() -> Result<()> {
    let mut fixture = Fixture::start_with_timeout("", "8s").await?;
    eventually(SOON, "the start of the job", async || fixture.pids("starts")).await?;
    fixture.crash().await?;
    fixture.wait_for_exit(&["starts", "stray", "supervisor"]).await?;
    fixture.restart().await?;
    fixture.shop.wait_for_notice("did not end within the timeout of its step").await
}

/// A killed supervisor leaves the same files as a reboot.
#[tokio::test]
async fn lost_job_is_started_again_only_if_it_is_idempotent() -> Result<()> {
    for is_idempotent in [false, true] {
        let fixture = Fixture::start(&format!("idempotent = {is_idempotent}")).await?;
        let stray = Pid::from_raw(fixture.pids("stray")?[0]).context("a process ID")?;
        std::fs::copy(fixture.file("starts"), fixture.file("first"))?;
        fixture.kill_supervisor()?;
        fixture.wait_for_exit(&["first"]).await?;
        // Without its supervisor, only a control group could find this one.
        kill_process(stray, Signal::KILL)?;
        if !is_idempotent {
            fixture.shop.wait_for_notice("was interrupted").await?;
            assert_eq!(fixture.pids("starts")?.len(), 1);
            fixture.shop.run_ok(&["step", "retry", "work"]).await?;
        }
        fixture.expect_done_after(2).await?;
    }
    Ok(())
}

/// A member that takes over has the journal, and not the files of the job.
#[tokio::test]
async fn job_of_another_host_is_not_started_again() -> Result<()> {
    let mut fixture = Fixture::start("idempotent = true").await?;
    fixture.crash().await?;
    let (jobs, elsewhere) = (jobs_of(&fixture.shop), fixture.file("elsewhere"));
    fixture.let_exit(0)?;
    fixture.wait_for_exit(&["supervisor"]).await?;
    std::fs::rename(&jobs, &elsewhere)?;
    fixture.restart().await?;
    fixture.shop.wait_for_notice("this host has no record of the job").await?;
    std::fs::rename(&elsewhere, &jobs)?;
    fixture.shop.run_ok(&["step", "retry", "work"]).await?;
    fixture.expect_done_after(1).await.map(drop)
}

const UNIT_CONFIG: &str = r#"
daemon.mode = "auto"
policy = { startup_grace = "0s", tilt_for = "1s" }
probes.api = { interval = "200ms", tcp.address = "127.0.0.1:9" }
scenarios.outage = { severity = "P1", when = "api is down", confirm_for = "200ms", rto = "1h", plan = "failover" }
[plans.failover.steps.work.exec.run]
job = true
directory = "/var/lib/failoverd"
argv = ["/bin/sh", "-ec", "echo >> starts; touch /tmp/own; echo copying; until [ -e go ]; do sleep 0.1; done; rm /tmp/own"]
"#;

/// The script that runs inside the booted system.
const UNIT_CHECK: &str = r#"
echo booted
failoverd() { /usr/bin/failoverd-under-test "$@"; }
await() { for _ in $(seq 200); do failoverd runs --json 2>&1 | grep -q "$1" && return; sleep 0.1; done; echo "no $1"; }
await '"copying"'
echo "units: $(systemctl list-units --no-legend --state=running 'failoverd-job@*' | wc -l)"
systemctl restart failoverd
await '"copying"'
systemctl kill --signal=KILL failoverd
systemctl stop failoverd failoverd-job.socket
systemctl start failoverd
await '"copying"'
touch /var/lib/failoverd/go
await 'ended with exit code 0'
echo "starts: $(wc -l < /var/lib/failoverd/starts)"
"#;

#[test]
fn job_survives_restarts_of_the_systemd_unit() -> Result<()> {
    let work = tempfile::tempdir()?;
    std::fs::write(work.path().join("check.sh"), UNIT_CHECK)?;
    std::fs::write(work.path().join("failoverd.toml"), UNIT_CONFIG)?;
    let repository = Path::new(env!("CARGO_MANIFEST_DIR"));
    let booted = std::process::Command::new("timeout")
        .args(["--signal=KILL", "150", "sh"])
        .args([repository.join("tests/it/systemd_boot.sh"), work.path().to_owned(), repository.join("systemd")])
        .args([BINARY, "run --config /etc/failoverd/failoverd.toml"])
        .output()?;
    let results = std::fs::read_to_string(work.path().join("said")).unwrap_or_default();
    ensure!(results.starts_with("booted"), "no systemd: {}", String::from_utf8_lossy(&booted.stderr));
    assert!(
        results.contains("units: 1\n") && results.contains("starts: 1\n") && !results.contains("\nno "),
        "{results}"
    );
    Ok(())
}
