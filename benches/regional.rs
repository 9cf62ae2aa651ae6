//! Compares the regional plan with the same runbook as a shell script, on the same servers.
//!
//! The servers are either real (PostgreSQL behind the promotion, the Kubernetes API, an application) or emulate AWS
//! (RDS, Route 53, SNS). Their real-world delays are scaled down 20:1. The critical path is measured as well as
//! computed, by a program that makes its calls and polls every few milliseconds.

use std::process::Command;
use std::time::{Duration, Instant};

use ::kube::api::{Api, Patch, PatchParams};
use anyhow::{Context, Result, ensure};
use failoverd::api::client::Client;
use k8s_openapi::api::apps::v1::Deployment;
use kernel::model::{Health, RunResult};
use serde_json::json;
use tempfile::TempDir;

use crate::support::endpoint::Endpoint;
use crate::support::harness::binary;
use crate::support::stats::{ResultsTable, Series, format_goal, format_ms, format_ratio, now_micros};
use crate::support::steps::{format_steps, print_timing};
use fleet::child::{Proc, command};
use fleet::kube::{BACKUP_CONTEXT, Kube};
use fleet::process::Failoverd;
use fleet::world::{BACKUP, BACKUP_TARGET, RECORD_NAME, REPLICAS, TARGET_ZONE, World};
use fleet::{http_client, scratch_dir, venv_bin};

/// Maximum overhead, as a fraction of the critical path.
const MAX_OVERHEAD_RATIO: f64 = 0.02;
/// The promotion time: one minute, scaled.
const PROMOTION_DELAY: Duration = Duration::from_millis(3000);
/// The DNS propagation time: 30 seconds, scaled.
const INSYNC_DELAY: Duration = Duration::from_millis(1500);
/// The time from a pod's creation until it is ready: ten seconds, scaled.
const POD_READY_DELAY: Duration = Duration::from_millis(500);
/// The playbook's `sleep 30` before it checks the backup's health, scaled.
const SOAK: Duration = Duration::from_millis(1500);
/// The interval at which the script polls the promotion: five seconds, scaled.
const SCRIPT_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The polling interval of the reference program.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Number of rounds in which the script runs too.
const SCRIPT_ROUNDS: usize = 4;
/// Time after which an unfinished operation counts as failed.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Runs the benchmark and prints its results.
pub async fn bench(rounds: usize) -> Result<()> {
    let [mut path, mut runs, mut outage, mut sequential, mut parallel, mut cli_startups] =
        std::array::from_fn::<Series, 6, _>(|_| Series::default());
    for round in 0..rounds {
        path.push(Environment::start().await?.time_bare_program().await?);
        let (run, from_kill) = Environment::start().await?.time_failoverd().await?;
        runs.push(run);
        outage.push(from_kill);
        cli_startups.push(time_cli_startup().await?);
        // Alternate the two scripts. They are the slowest part, and so far from the critical path that a few samples
        // suffice.
        let script = [("sequential", &mut sequential), ("parallel", &mut parallel)].into_iter().nth(round % 2);
        if let Some((variant, series)) = script.filter(|_| round < SCRIPT_ROUNDS) {
            series.push(Environment::start().await?.time_script(variant).await?);
        }
    }
    let title = format!("regional: the playbook's failover, time scaled 20:1, {rounds} rounds");
    let mut table = ResultsTable::new(&title, &["who", "median", "p90", "times the critical path"]);
    for (label, series) in [
        ("critical path: the same calls by a program that looks every 5 ms", &path),
        ("failoverd, the run", &runs),
        ("failoverd, from the kill (detection, and 1.5 s of confirmation)", &outage),
        ("shell script, one step after the other", &sequential),
        ("shell script, parallel where the plan is", &parallel),
    ] {
        table.add_row(&[
            label.into(),
            format_ms(series.median()),
            format_ms(series.quantile(0.9)),
            format!("{:.3}", series.median() / path.median()),
        ]);
    }
    table.print(&[
        format_goal(
            runs.median() <= (1.0 + MAX_OVERHEAD_RATIO) * path.median(),
            &format!("the run takes at most the critical path + {:.0} %", MAX_OVERHEAD_RATIO * 100.0),
        ),
        format!(
            "the script takes {} times as long as failoverd, the parallel one {}",
            format_ratio(sequential.median(), runs.median()),
            format_ratio(parallel.median(), runs.median())
        ),
        format!(
            "set delays on the critical path: promotion {}, pods {} each time, soak {}, INSYNC {}",
            format_ms(millis(PROMOTION_DELAY)),
            format_ms(millis(POD_READY_DELAY)),
            format_ms(millis(SOAK)),
            format_ms(millis(INSYNC_DELAY))
        ),
        format!(
            "one start of the AWS CLI takes {}, and is not longer in earnest: there the script is nearer to the path",
            format_ms(cli_startups.median())
        ),
    ]);
    Ok(())
}

/// Both regions and the other services that the runbook calls. They serve for one failover.
struct Environment {
    world: World,
    status_page: Endpoint,
    /// The AWS CLI's waiter definitions, with scaled delays.
    waiters: TempDir,
}

impl Environment {
    async fn start() -> Result<Self> {
        // `kubectl` needs more of the API than the test double has.
        let world = World::start(Kube::real().await?).await?;
        world.kube.set_ready_delay(POD_READY_DELAY);
        world.inbox().await?;
        world.moto.set_delay("rds_promote", PROMOTION_DELAY).await?;
        world.moto.set_delay("route53_insync", INSYNC_DELAY).await?;
        let waiters = scratch_dir("waiters")?;
        let dir = waiters.path().join("route53/2013-04-01");
        std::fs::create_dir_all(&dir)?;
        let waiter = json!({ "version": 2, "waiters": { "ResourceRecordSetsChanged": {
            "delay": 1.5, "maxAttempts": 60, "operation": "GetChange",
            "acceptors": [{ "matcher": "path", "expected": "INSYNC", "argument": "ChangeInfo.Status", "state": "success" }],
        } } });
        std::fs::write(dir.join("waiters-2.json"), waiter.to_string())?;
        Ok(Self { world, status_page: Endpoint::start().await?, waiters })
    }

    fn env(&self) -> Vec<(String, String)> {
        let mut env = self.world.env();
        env.push(("STATUS_PAGE".into(), self.status_page.url(0)));
        env
    }

    /// Times a failover by a new daemon, because one that acts once in years has no warm caches. Returns the
    /// milliseconds of the run, and those from the kill to its end.
    async fn time_failoverd(&mut self) -> Result<(f64, f64)> {
        let config = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/regional.toml");
        let daemon = Failoverd::new(binary()).args(["run", "--config", config]).envs(self.env());
        let mut daemon = daemon.start()?;
        let client = Client::new(&self.world.socket())?;
        daemon
            .wait_ready(TIMEOUT, "failoverd to see everything up", async || {
                let status = client.status().await?;
                let down = status.probes.iter().find(|probe| probe.health != Health::Up);
                ensure!(down.is_none(), "{down:?}");
                ensure!(status.tilt_until.is_none(), "the machine is too busy: the daemon stalled");
                Ok(())
            })
            .await?;
        let killed_at = now_micros();
        self.world.kill_primary();
        let run = daemon
            .wait_ready(TIMEOUT, "the run to end", async || {
                let last = client.runs().await?.into_iter().next().context("no run")?;
                ensure!(last.result.is_some(), "it runs");
                Ok(last)
            })
            .await?;
        print_timing(|| format_steps(&run));
        ensure!(run.result == Some(RunResult::Done), "the run ended as {:?}", run.result);
        let ended = run.ended.context("the run has no end")?;
        daemon.terminate(Duration::from_secs(15)).await?;
        self.verify_failover().await.context("after failoverd")?;
        Ok((millis(ended.since(run.started)), ended.0 as f64 - killed_at as f64 / 1000.0))
    }

    /// Runs the script and returns its duration in milliseconds.
    async fn time_script(&mut self, variant: &str) -> Result<f64> {
        self.world.kill_primary();
        let mut script = command("bash");
        script.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/benches/regional.sh")).arg(variant);
        script.envs(self.env()).env("AWS_PAGER", "").env("AWS_DATA_PATH", self.waiters.path());
        script.env("AWS_DEFAULT_REGION", "us-east-1").env("ZONE", &self.world.zone).env("PATH", path_with_aws()?);
        script.env("POLL", seconds(SCRIPT_POLL_INTERVAL)).env("SOAK", seconds(SOAK));
        let start = Instant::now();
        run_to_completion(script, &self.waiters).await.with_context(|| format!("the {variant} script"))?;
        let elapsed = millis(start.elapsed());
        self.verify_failover().await.with_context(|| format!("after the {variant} script"))?;
        Ok(elapsed)
    }

    /// Makes only the plan's calls, polling rapidly for each to finish. Returns the duration in milliseconds.
    async fn time_bare_program(&mut self) -> Result<f64> {
        self.world.kill_primary();
        let world = &self.world;
        let deployments: Api<Deployment> = Api::namespaced(world.kube.client(BACKUP_CONTEXT).await?, "shop");
        let inbox = world.inbox().await?;
        let post_status =
            || async { anyhow::Ok(http_client().post(self.status_page.url(0)).send().await?.error_for_status()?) };
        let apply_patch = async |patch: Patch<serde_json::Value>| {
            deployments.patch("api", &PatchParams::default(), &patch).await?;
            poll_until("the rollout", async || Ok(is_rolled_out(&deployments.get("api").await?))).await
        };
        let promote = async {
            let replica = [("DBInstanceIdentifier", "shop-replica")];
            world.moto.query("rds", BACKUP, "PromoteReadReplica", &replica).await?;
            poll_until("the promotion", async || {
                let db = world.moto.describe_db(BACKUP, "shop-replica").await?;
                Ok(db.status == "available" && db.source.is_none())
            })
            .await
        };
        let env = json!([{ "name": "POSTGRES_HOST", "value": "shop-replica.us-west-2.rds.amazonaws.com" },
            { "name": "POSTGRES_PORT", "value": "5432" }]);
        let template = json!({ "spec": { "containers": [{ "name": "main", "env": env }] } });
        let write = "BEGIN; CREATE TABLE failover_check (at timestamptz); ROLLBACK";

        let start = Instant::now();
        let phase = |description: &str| {
            print_timing(|| format!("bare: {description} by {:.3} s", start.elapsed().as_secs_f64()))
        };
        let scale = apply_patch(Patch::Merge(json!({ "spec": { "replicas": REPLICAS.1 } })));
        tokio::try_join!(promote, scale, post_status())?;
        phase("promoted");
        let point = apply_patch(Patch::Strategic(json!({ "spec": { "template": template } })));
        tokio::try_join!(point, world.backup.db.sql(write))?;
        phase("pointed");
        tokio::time::sleep(SOAK).await;
        http_client().get(format!("{}/health", world.backup.app.url())).send().await?.error_for_status()?;
        phase("healthy");
        let change = world.moto.upsert_alias(&world.zone, RECORD_NAME, BACKUP_TARGET, TARGET_ZONE).await?;
        poll_until("INSYNC", async || Ok(world.moto.change_status(&change).await? == "INSYNC")).await?;
        phase("in sync");
        let message = [("TopicArn", inbox.topic_arn.as_str()), ("Message", "serving from us-west-2")];
        tokio::try_join!(world.moto.query("sns", BACKUP, "Publish", &message), post_status())?;
        let elapsed = millis(start.elapsed());
        self.verify_failover().await.context("after the bare program")?;
        Ok(elapsed)
    }

    /// Checks externally that the failover is complete.
    async fn verify_failover(&self) -> Result<()> {
        let world = &self.world;
        ensure!(!world.backup.db.is_in_recovery().await?, "the standby was not promoted");
        ensure!(world.moto.describe_db(BACKUP, "shop-replica").await?.source.is_none(), "the replica follows still");
        let target = world.alias_target().await?;
        ensure!(target.starts_with(BACKUP_TARGET), "the alias points to {target}");
        let deployments: Api<Deployment> = Api::namespaced(world.kube.client(BACKUP_CONTEXT).await?, "shop");
        let deployment = deployments.get("api").await?;
        ensure!(is_rolled_out(&deployment), "the rollout is not over");
        ensure!(world.kube.ready_replicas("shop", "api").await? == REPLICAS.1, "it was not scaled");
        ensure!(serde_json::to_string(&deployment.spec)?.contains("POSTGRES_HOST"), "the application was not told");
        ensure!(!self.status_page.take_arrivals().is_empty(), "the status page was not told");
        world.inbox().await?.wait_for(Duration::from_secs(10), "us-west-2").await.map(drop)
    }
}

/// Returns true if `kubectl rollout status` would report the deployment as rolled out.
fn is_rolled_out(deployment: &Deployment) -> bool {
    let desired = deployment.spec.as_ref().and_then(|spec| spec.replicas);
    deployment.status.as_ref().is_some_and(|status| {
        status.observed_generation >= deployment.metadata.generation
            && [status.updated_replicas, status.replicas, status.available_replicas]
                .iter()
                .all(|count| *count == desired)
    })
}

async fn poll_until(description: &str, mut done: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    let watch = async {
        while !done().await? {
            tokio::time::sleep(FAST_POLL_INTERVAL).await;
        }
        Ok(())
    };
    tokio::time::timeout(TIMEOUT, watch).await.with_context(|| format!("waited {TIMEOUT:?} for {description}"))?
}

/// Runs a command to completion, detecting its exit within a few milliseconds.
async fn run_to_completion(command: Command, logs: &TempDir) -> Result<()> {
    let log = logs.path().join("script.log");
    let mut process = Proc::start("the script", command, &log)?;
    let status = tokio::time::timeout(TIMEOUT, async {
        loop {
            match process.exit_status() {
                Some(status) => return status,
                None => tokio::time::sleep(Duration::from_millis(2)).await,
            }
        }
    });
    let status = status.await.with_context(|| format!("it had not ended:\n{}", process.log()))?;
    ensure!(status.success(), "{status}:\n{}", process.log());
    Ok(())
}

/// Returns the milliseconds that the AWS CLI takes to print its version.
async fn time_cli_startup() -> Result<f64> {
    let mut aws = command(venv_bin("aws")?);
    aws.arg("--version");
    let start = Instant::now();
    run_to_completion(aws, &scratch_dir("aws")?).await?;
    Ok(millis(start.elapsed()))
}

fn path_with_aws() -> Result<std::ffi::OsString> {
    let venv = venv_bin("aws")?;
    let inherited_path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = venv.parent().map(Into::into).into_iter().chain(std::env::split_paths(&inherited_path));
    Ok(std::env::join_paths(dirs)?)
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}

fn seconds(duration: Duration) -> String {
    duration.as_secs_f64().to_string()
}
