//! Installation with the tools that users have: apt and systemd, Helm, cfn-lint. The tests are scripts in
//! `tests/install`, which `make packages` also runs.

use std::process::Command;
use std::time::Duration;

use anyhow::Result;

use fleet::aws::moto::Moto;
use fleet::kube::Kube;
use fleet::{child, port, scratch_dir, venv_bin};

async fn run_script(name: &str, prepare: impl FnOnce(&mut Command) -> &mut Command) -> Result<()> {
    run_script_for(Duration::from_secs(330), name, prepare).await
}

async fn run_script_for(limit: Duration, name: &str, prepare: impl FnOnce(&mut Command) -> &mut Command) -> Result<()> {
    let (dir, python) = (scratch_dir("install")?, venv_bin("python3")?);
    let bin = python.with_file_name("");
    let mut script = Command::new(format!("{}/tests/install/{name}", env!("CARGO_MANIFEST_DIR")));
    script.env("PATH", format!("{0}:{0}/../../helm/bin:/usr/sbin:{1}", bin.display(), std::env::var("PATH")?));
    script.env("AWS_EC2_METADATA_DISABLED", "true").env("AWS_ENDPOINT_URL", "http://127.0.0.1:9");
    prepare(script.arg(env!("CARGO_BIN_EXE_failoverd")).env("TMPDIR", dir.path()).env("PORT", port()?.to_string()));
    child::run(script, limit).await.map(drop)
}

#[tokio::test]
async fn debian_package_installs_fails_over_and_upgrades() -> Result<()> {
    run_script("debian.sh", |script| script).await
}

#[tokio::test]
async fn cloudformation_accepts_the_templates() -> Result<()> {
    let moto = Moto::start().await?;
    run_script("cloudformation.py", |script| script.envs(moto.env())).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn aws_sandbox_proves_the_service_and_leaves_nothing() -> Result<()> {
    run_script_for(Duration::from_mins(15), "aws_sandbox.py", |script| script.arg("complete")).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn aws_sandbox_proves_aurora_with_ecs() -> Result<()> {
    run_script_for(Duration::from_mins(15), "aws_sandbox.py", |script| script.args(["aurora", "aurora_killed"])).await
}

#[tokio::test]
async fn one_postgresql_server_becomes_protected_as_the_guide_says() -> Result<()> {
    run_script_for(Duration::from_mins(10), "first_standby.sh", |script| script.arg("postgresql")).await
}

#[tokio::test]
async fn one_mariadb_server_becomes_protected_as_the_guide_says() -> Result<()> {
    run_script_for(Duration::from_mins(10), "first_standby.sh", |script| script.arg("mariadb")).await
}

#[tokio::test]
#[ignore = "make upgrade"]
async fn last_release_is_upgraded_on_postgresql_set_up_as_the_guide_says() -> Result<()> {
    run_script_for(Duration::from_mins(12), "upgrade.sh", |script| script.arg("postgresql")).await
}

#[tokio::test]
#[ignore = "make upgrade"]
async fn last_release_is_upgraded_on_mariadb_set_up_as_the_guide_says() -> Result<()> {
    run_script_for(Duration::from_mins(12), "upgrade.sh", |script| script.arg("mariadb")).await
}

#[tokio::test]
async fn init_follows_names_to_resources_with_generated_names() -> Result<()> {
    let moto = Moto::start().await?;
    run_script("aws_init.py", |script| script.envs(moto.env())).await
}

#[tokio::test]
async fn workloads_on_aws_are_watched_and_a_stopped_worker_stays_stopped() -> Result<()> {
    let moto = Moto::start().await?;
    run_script("aws_workloads.py", |script| script.envs(moto.env())).await
}

/// See "Terraform" in docs/contributing.md.
#[tokio::test]
#[ignore = "needs OpenTofu and its AWS provider"]
async fn terraform_plans_no_change_after_a_cycle() -> Result<()> {
    let moto = Moto::start().await?;
    run_script_for(Duration::from_mins(25), "terraform.py", |script| script.envs(moto.env())).await
}

async fn move_in_aws_time(kind: &str) -> Result<()> {
    let moto = Moto::start().await?;
    run_script_for(Duration::from_mins(25), "aws_managed.py", |script| script.arg(kind).envs(moto.env())).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn aurora_is_lost_returns_and_switches_over_in_aws_time() -> Result<()> {
    move_in_aws_time("aurora").await
}

#[tokio::test]
#[ignore = "make faults"]
async fn elasticache_is_lost_returns_and_switches_over_in_aws_time() -> Result<()> {
    move_in_aws_time("elasticache").await
}

#[tokio::test]
#[ignore = "make faults"]
async fn postgresql_stays_an_ordinary_server_under_systemd() -> Result<()> {
    run_script_for(Duration::from_mins(10), "postgresql_routine.sh", |script| script).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn gitea_with_a_cold_standby_is_lost_returns_and_switches_over() -> Result<()> {
    run_script("application.py", |script| script.arg("cold")).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn gitea_with_a_warm_standby_is_lost_returns_and_switches_over() -> Result<()> {
    run_script("application.py", |script| script.arg("warm")).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn aws_sandbox_leaves_nothing_after_a_failure_or_an_interruption() -> Result<()> {
    run_script("aws_sandbox.py", |script| script.args(["refused", "failed", "interrupted", "killed"])).await
}

#[tokio::test]
async fn helm_and_init_with_a_real_api_server() -> Result<()> {
    let (kube, moto) = tokio::try_join!(Kube::real(), Moto::start())?;
    run_script("chart.py", |script| script.env("KUBECONFIG", kube.kubeconfig())).await?;
    run_script("manual.py", |script| script.arg("sidecar").env("KUBECONFIG", kube.kubeconfig())).await?;
    moto.create_db_with_replica("shop", "shop-replica").await?;
    run_script("init.py", |script| script.envs(moto.env()).env("KUBECONFIG", kube.kubeconfig())).await
}

#[tokio::test]
async fn chart_moves_a_service_between_its_own_cluster_and_another() -> Result<()> {
    let kube = Kube::real().await?;
    let moto = Moto::start().await?;
    moto.create_db_with_replica("shop", "shop-west").await?;
    run_script("two_clusters.py", |script| script.envs(moto.env()).env("KUBECONFIG", kube.kubeconfig())).await
}

#[tokio::test]
async fn tutorial_fails_over_and_back_without_root() -> Result<()> {
    run_script("manual.py", |script| script.arg("getting-started")).await
}

#[tokio::test]
async fn outputs_and_pages_are_as_the_manual_shows_them() -> Result<()> {
    run_script("manual.py", |script| script.args(["examples", "on-call"])).await
}

#[tokio::test]
async fn examples_with_servers_of_their_own_are_as_the_manual_shows_them() -> Result<()> {
    let pages = ["placement", "postgresql-agent", "second-faults", "drills", "backups", "sidecar-output"];
    run_script("manual.py", |script| script.args(pages)).await
}

#[tokio::test]
async fn commands_of_the_how_to_pages_work() -> Result<()> {
    run_script("manual.py", |script| script.args(["ci", "manual-override", "monitoring", "quorum", "haproxy"])).await
}
