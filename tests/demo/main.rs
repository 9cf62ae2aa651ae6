//! `make demo`: a regional outage and its failover, on real servers.
//!
//! Starts two regions on loopback and runs failoverd with `config/examples/demo.toml`. Writes to the primary, kills the
//! primary region with SIGKILL, and then checks the result externally. Prints the recovery time and the lost writes in
//! one line, or else the differences from the expected state.

#![allow(clippy::disallowed_methods, reason = "fixtures write to their own Kubernetes cluster without a permit")]

#[path = "../fleet/mod.rs"]
mod fleet;
mod region;

use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::fleet::load::{self, WriteLoad};
use anyhow::{Context, Result, bail, ensure};
use failoverd::api::client::Client;
use fleet::kube::Kube;
use fleet::process::{Failoverd, RunningProcess};
use fleet::world::World;
use kernel::model::{HumanDuration, RunResult, WallTime};
use kernel::report::view::RunView;

/// Time after which an unfinished failover counts as failed. The demo scenario's RTO is one minute.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(90);

fn main() -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("demo: no runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    // On any exit the world is dropped, which stops its servers.
    runtime.block_on(async {
        let interrupted = async {
            let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
            tokio::select! {
                _ = terminate.recv() => {}
                result = tokio::signal::ctrl_c() => result?,
            }
            anyhow::Ok(())
        };
        tokio::select! {
            result = demo() => match result {
                Ok(()) => ExitCode::SUCCESS,
                Err(error) => {
                    eprintln!("demo: FAILED: {error:#}");
                    ExitCode::FAILURE
                }
            },
            _ = interrupted => {
                eprintln!("\ndemo: interrupted; everything that was started is being stopped");
                ExitCode::from(130)
            }
        }
    })
}

async fn demo() -> Result<()> {
    let binary = daemon_binary()?;
    let start = Instant::now();
    print_progress(
        "starting two regions: applications, PostgreSQL with a synchronous standby, Redis, the AWS and Kubernetes APIs",
    );
    let mut world = World::start(start_kubernetes().await?).await?;
    let inbox = world.inbox().await?;
    print_progress(&format!("the world stands ({:.1} s)", start.elapsed().as_secs_f64()));

    let services = region::requested_services()?;
    let config = if services == 0 { World::config_path() } else { region::write_config(&world, services)? };
    let mut daemon = Failoverd::new(&binary).args(["run", "--config"]).arg(&config).envs(world.env()).start()?;
    let client = Client::new(&world.socket())?;
    wait_until_ready(&mut daemon, &client).await?;
    print_progress("failoverd watches; everything is up");
    print_progress(&format!("  failoverd run --config {}", relative_path(&config)));

    let load = WriteLoad::start(&world.primary.db.url()).await?;
    load.wait_for_writes(500, Duration::from_secs(20)).await?;
    print_progress(&format!(
        "write load: {} writes acknowledged so far by {}",
        load.acknowledged(),
        fleet::world::PRIMARY
    ));

    if services > 0 {
        print_progress(&format!("{services} more services are in {}", fleet::world::PRIMARY));
    }
    let mut watch = spawn_watch(&binary, &world, services == 0)?;
    print_progress(&format!("killing {} now: kill -9 of its application, database and cache", fleet::world::PRIMARY));
    let killed_at = wall_now();
    drop(inbox);
    world.kill_primary();
    let run = wait_for_run(&mut daemon, &client).await?;
    let runs = wait_for_all_runs(&client, services + 1).await?;
    let _final_frame = tokio::time::timeout(Duration::from_secs(3), watch.wait()).await;
    watch.kill().await?;

    let writes = load.stop().await;
    let differences = verify_failover(&world, &run, &writes).await?;
    let exit_status = daemon.terminate(Duration::from_secs(15)).await?;
    ensure!(exit_status.success(), "failoverd ended with {exit_status}:\n{}", daemon.stderr());
    print_summary(&run, killed_at, &writes, &differences)?;
    if services > 0 { region::print_summary(&runs, killed_at) } else { Ok(()) }
}

/// Checks the result externally and returns the differences from the expected state.
async fn verify_failover(world: &World, run: &RunView, writes: &load::AckedWrites) -> Result<Vec<String>> {
    let mut differences = world.differences().await?;
    if run.result != Some(RunResult::Done) {
        differences.push(format!("the run ended as {:?}: {}", run.result, describe_steps(run)));
    }
    // The topic and the queue already exist. This only reconnects to them.
    let inbox = world.inbox().await?;
    if let Err(error) = inbox.wait_for(Duration::from_secs(10), "failed over to us-west-2").await {
        differences.push(format!("the SNS message did not arrive: {error:#}"));
    }
    let lost = writes.lost_on(&world.backup.db).await?;
    if !lost.is_empty() {
        differences.push(format!("{} acknowledged writes are lost, the first is {}", lost.len(), lost[0]));
    }
    Ok(differences)
}

fn print_summary(run: &RunView, killed_at: WallTime, writes: &load::AckedWrites, differences: &[String]) -> Result<()> {
    if !differences.is_empty() {
        for difference in differences {
            println!("  differs: {difference}");
        }
        bail!("{} things are not as they should be", differences.len());
    }
    print_progress(
        "seen from outside: the standby is promoted and takes writes, the cache is primary, the alias points to",
    );
    print_progress("  the backup, the deployment is scaled and ready, the SNS message arrived");
    let ended = run.ended.context("the run has no end")?;
    let seconds = |duration: HumanDuration| duration.get().as_secs_f64();
    let total = ended.since(killed_at).as_secs_f64();
    let split = run.split;
    let detect = total - seconds(split.decide) - seconds(split.execute) - seconds(split.verify);
    println!(
        "demo: failed over in {total:.2} s (detect {detect:.2}, decide {:.2}, execute {:.2}, verify {:.2}), \
         0 of {} acknowledged writes lost",
        seconds(split.decide),
        seconds(split.execute),
        seconds(split.verify),
        writes.acknowledged(),
    );
    Ok(())
}

/// Starts a real API server if one is available, or else the test double, and prints which one is used.
async fn start_kubernetes() -> Result<Kube> {
    match Kube::real().await {
        Ok(kube) => {
            print_progress("Kubernetes: a real API server");
            Ok(kube)
        }
        Err(error) => {
            print_progress("Kubernetes: a stand-in for the API (the same contract tests hold for it);");
            print_progress(&format!("  no real API server, since {}", first_line(&error)));
            Kube::fake().await
        }
    }
}

async fn wait_until_ready(daemon: &mut RunningProcess, client: &Client) -> Result<()> {
    daemon
        .wait_ready(Duration::from_secs(20), "failoverd to see everything up", async || {
            let status = client.status().await?;
            let down: Vec<String> = status
                .probes
                .iter()
                .filter(|probe| probe.name.as_str() != "new-primary" && probe.health != kernel::model::Health::Up)
                .map(|probe| format!("{} is {} {}", probe.name, probe.health, probe.why))
                .collect();
            ensure!(down.is_empty(), "{}", down.join(", "));
            // Wait for the demo's startup grace period.
            ensure!(wall_now().since(status.started) > Duration::from_millis(1200), "still in the start-up grace");
            Ok(())
        })
        .await
}

async fn wait_for_run(daemon: &mut RunningProcess, client: &Client) -> Result<RunView> {
    let last = std::cell::RefCell::new(None);
    let result = daemon
        .wait_ready(FAILOVER_TIMEOUT, "the run to end", async || {
            let runs = client.runs().await?;
            let run = runs.into_iter().find(|run| run.scenario.as_str() == "regional-outage");
            let run = run.context("there is no run yet")?;
            let is_stopped = run.steps.iter().any(|s| s.state == kernel::report::view::StepStateView::Parked);
            let is_finished = run.ended.is_some() || is_stopped;
            let text = describe_steps(&run);
            last.replace(Some(run));
            ensure!(is_finished, "{text}");
            Ok(())
        })
        .await;
    result.context("failoverd did not carry the failover to its end")?;
    last.into_inner().context("there is no run")
}

/// Waits until the run of every service has ended.
async fn wait_for_all_runs(client: &Client, services: usize) -> Result<Vec<RunView>> {
    fleet::eventually(FAILOVER_TIMEOUT, "every service to be back", async || {
        let runs = client.runs().await?;
        let ended = runs.iter().filter(|run| run.ended.is_some()).count();
        ensure!(ended == services, "{ended} of {services} have ended their runs");
        Ok(runs)
    })
    .await
}

fn describe_steps(run: &RunView) -> String {
    let steps: Vec<String> =
        run.steps.iter().map(|step| format!("{} {:?} {}", step.name, step.state, step.detail)).collect();
    steps.join("; ")
}

/// Starts `failoverd watch` on the demo's terminal.
fn spawn_watch(binary: &Path, world: &World, one_run: bool) -> Result<tokio::process::Child> {
    let mut command = tokio::process::Command::new(binary);
    command
        .arg("watch")
        .args(one_run.then_some("--until-run-ends"))
        .arg("--socket")
        .arg(world.socket())
        .arg("--config")
        .arg(World::config_path());
    command.envs(world.env()).stdin(Stdio::null()).kill_on_drop(true);
    command.spawn().context("failoverd watch cannot be started")
}

/// Returns the path of the daemon binary: target/PROFILE/examples/demo → target/PROFILE/failoverd.
fn daemon_binary() -> Result<PathBuf> {
    let current_exe = std::env::current_exe()?;
    let profile = current_exe.parent().and_then(Path::parent).context("no target folder")?;
    let binary = profile.join("failoverd");
    ensure!(binary.exists(), "{} is not built: cargo build --release --bin failoverd", binary.display());
    Ok(binary)
}

fn relative_path(path: &Path) -> String {
    path.strip_prefix(env!("CARGO_MANIFEST_DIR")).unwrap_or(path).display().to_string()
}

fn first_line(error: &anyhow::Error) -> String {
    format!("{error:#}").lines().next().unwrap_or_default().to_owned()
}

fn print_progress(line: &str) {
    println!("demo: {line}");
}

fn wall_now() -> WallTime {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallTime(i64::try_from(since.as_millis()).unwrap_or_default())
}
