//! `make demo SERVICES=12`: additional services in the failing region, each with its own plan and some with
//! dependencies.

use std::fmt::Write as _;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use kernel::model::{RunResult, WallTime};
use kernel::report::view::RunView;

use crate::fleet::world::{BACKUP_TARGET, PRIMARY, TARGET_ZONE, World};

/// Names of the first services. The rest are numbered.
const NAMES: &[&str] =
    &["auth", "catalog", "cart", "pay", "ship", "mail", "search", "prices", "stock", "reviews", "orders", "web"];

/// Returns the number of additional services requested with `SERVICES`.
pub fn requested_services() -> Result<usize> {
    match std::env::var("SERVICES").unwrap_or_default().as_str() {
        "" => Ok(0),
        count => {
            let count = count.parse().with_context(|| format!("SERVICES={count} is no number"))?;
            ensure!(count <= 500, "SERVICES={count}: at most 500 fit into this demo");
            Ok(count)
        }
    }
}

fn service_name(index: usize) -> String {
    NAMES.get(index).map_or_else(|| format!("service-{index}"), |name| (*name).to_owned())
}

/// Writes the demo's configuration with `count` additional services. Every third depends on `auth`, and every fifth on
/// its predecessor.
pub fn write_config(world: &World, count: usize) -> Result<PathBuf> {
    let mut text = std::fs::read_to_string(World::config_path())? + "\n[severities.P1]\nrespond_within = \"10m\"\n";
    for index in 0..count {
        let service = service_name(index);
        let after = match index {
            0 => None,
            _ if index % 5 == 4 => Some(service_name(index - 1)),
            _ if index % 3 == 2 => Some(service_name(0)),
            _ => None,
        };
        if let Some(after) = after {
            let _infallible = writeln!(text, "\n[services.{service}]\nafter = [\"{after}\"]");
        }
        let _infallible = write!(
            text,
            r#"
[probes.{service}-api]
region = "{PRIMARY}"
http = {{ url = {{ env = "PRIMARY_API" }} }}
[scenarios.{service}-outage]
service = "{service}"
severity = "P1"
when = "{service}-api is down"
requires = ["backup-api"]
confirm_for = "1s"
rto = "1m"
plan = "move-{service}"
[plans.move-{service}.steps.route]
route53.upsert_alias = {{ zone = "{zone}", name = "{service}.shop.example", target = "{BACKUP_TARGET}", target_zone = "{TARGET_ZONE}" }}
timeout = "30s"
estimate = "2s"
[plans.move-{service}.steps.verify]
after = ["route"]
verify.probe = {{ probe = "backup-api" }}
timeout = "10s"
estimate = "500ms"
"#,
            zone = world.zone
        );
    }
    let path = world.dir().join("region.toml");
    std::fs::write(&path, text).context("writing the configuration")?;
    Ok(path)
}

/// Prints the recovery time of the slowest service against its RTO.
pub fn print_summary(runs: &[RunView], killed_at: WallTime) -> Result<()> {
    if let Some(run) = runs.iter().find(|run| run.result != Some(RunResult::Done)) {
        bail!("run {} of {} ended as {:?}", run.id, run.scenario, run.result);
    }
    let recovery_time = |run: &RunView| run.ended.map(|ended| ended.since(killed_at)).unwrap_or_default();
    let slowest = runs.iter().max_by_key(|run| recovery_time(run)).context("there is no run")?;
    let rto = slowest.deadline.since(slowest.outage_start);
    println!(
        "demo: {} services of {PRIMARY} are back; the slowest, {}, after {:.2} s of its RTO of {:.0} s",
        runs.len(),
        slowest.scenario,
        recovery_time(slowest).as_secs_f64(),
        rto.as_secs_f64()
    );
    Ok(())
}
