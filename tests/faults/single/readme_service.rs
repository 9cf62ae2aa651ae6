//! The README's file in mode `auto`, with the daemon's default times, on a double that takes AWS's time multiplied by a
//! factor. No routine event of RDS may move the service, and the loss of its region must.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kernel::model::RunResult;
use kernel::report::protection::Reason;
use kernel::report::view::StandbyState;
use serde_json::{Value, json};

use crate::actions::aws::compute::create_scaling_group_in;
use crate::actions::aws::rds::fence::xml_value;
use crate::manual::{ADDRESSES, RECORD};
use crate::operations::shop::{Shop, ShopOptions};
use fleet::aws::api::db_arn;
use fleet::aws::moto::{Fault, FaultKind, Moto};
use fleet::process::RunningProcess;
use fleet::{eventually, http_client};

const REGIONS: [&str; 2] = ["eu-west-1", "eu-central-1"];
const INSTANCE: &str = "shop";
const CLIENTS: &str = "sg-app";
const BALANCER_ZONE: &str = "Z32O12XQLNTSW2";
/// The default detection takes 6 s and the confirmation 30 s. A shorter interruption would prove nothing.
const MIN_INTERRUPTION: Duration = Duration::from_secs(50);
/// The time after an interruption in which the daemon has read every probe again.
const SETTLING_TIME: Duration = Duration::from_secs(12);

/// What RDS does to a primary in normal operation.
#[derive(Clone, Copy, Debug)]
enum Routine {
    MultiAzFailover,
    ForcedMultiAzFailover,
    MultiAzPatch,
    SingleAzPatch,
    SingleAzRecovery,
}

struct World {
    moto: Moto,
    shop: Shop,
    zone: String,
    /// The limit of each wait.
    timeout: Duration,
    _daemon: RunningProcess,
}

/// Returns the README's file with the names that a reader fills in, in mode `auto`, with this test's paths, and
/// without the wait after the daemon's start.
fn readme_config(moto: &Moto, shop: &Shop, zone: &str) -> Result<String> {
    let text = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/config/examples/shop.toml"))?;
    let mut config: Value = toml::from_str(&text)?;
    let service = &mut config["services"]["shop"];
    service["health"] = format!("{}/application/{{region}}/{INSTANCE}", moto.endpoint()).into();
    service["compute"]["autoscaling"]["group"] = "web".into();
    // A switchover resolves the targets, so they are loopback addresses.
    let targets = json!({ REGIONS[0]: ADDRESSES[0], REGIONS[1]: ADDRESSES[1] });
    service["traffic"]["route53"] =
        json!({ "zone": zone, "name": RECORD, "target": targets, "target_zone": BALANCER_ZONE });
    let state = format!("sqlite:{}", shop.state().display());
    config["daemon"] = json!({ "mode": "auto", "state": state, "socket": shop.socket() });
    config["readiness"] = json!({ "ports": [moto.port()] });
    config["policy"] = json!({ "startup_grace": "1s" });
    config["metrics"] = json!({ "listen": "" });
    config["notify"]["test"] = json!({ "from": "info", "webhook": { "url": shop.chat.url_for("/notice") } });
    Ok(toml::to_string(&config)?)
}

impl World {
    async fn start(factor: f64, is_multi_az: bool) -> Result<Self> {
        let (moto, mut shop) = (Moto::start().await?, Shop::open(ShopOptions::default()).await?);
        moto.create_db(REGIONS[0], INSTANCE).await?;
        moto.create_replica(REGIONS[1], INSTANCE, REGIONS[0], INSTANCE).await?;
        for region in REGIONS {
            let settings = [
                ("DBInstanceIdentifier", INSTANCE),
                ("VpcSecurityGroupIds.VpcSecurityGroupId.1", CLIENTS),
                ("MultiAZ", if is_multi_az { "true" } else { "false" }),
            ];
            moto.query("rds", region, "ModifyDBInstance", &settings).await?;
            create_scaling_group_in(&moto, region).await?;
        }
        let size = [("AutoScalingGroupName", "web"), ("DesiredCapacity", "3")];
        moto.query("autoscaling", REGIONS[0], "SetDesiredCapacity", &size).await?;
        moto.query("sns", "eu-north-1", "CreateTopic", &[("Name", "pager")]).await?;
        let zone = moto.create_zone("shop.example").await?;
        moto.upsert_alias(&zone, RECORD, ADDRESSES[0], BALANCER_ZONE).await?;
        std::fs::write(shop.config(), readme_config(&moto, &shop, &zone)?)?;
        for (name, value) in moto.env() {
            shop.set_env(&name, value);
        }
        let daemon = shop.start_unchecked().await?;
        moto.set_time_factor(factor).await?;
        let timeout = Duration::from_secs(150) + Duration::from_secs(1500).mul_f64(factor);
        let world = Self { moto, shop, zone, timeout, _daemon: daemon };
        world.wait_until_protected(0).await?;
        Ok(world)
    }

    /// Polls once a second, because the waits are long and several worlds run side by side.
    async fn wait(&self, description: &str, mut check: impl AsyncFnMut() -> Result<()>) -> Result<()> {
        let result = eventually(self.timeout, description, async || {
            tokio::time::sleep(Duration::from_secs(1)).await;
            check().await
        });
        result.await.with_context(|| format!("{:#?}", self.shop.notices()))
    }

    async fn is_healthy(&self, side: usize) -> Result<bool> {
        let url = format!("{}/application/{}/{INSTANCE}", self.moto.endpoint(), REGIONS[side]);
        Ok(http_client().get(url).send().await?.status().is_success())
    }

    /// Fails unless a region has the traffic and the instances, and takes writes.
    async fn check_serves(&self, side: usize) -> Result<()> {
        let record = self.moto.record(&self.zone, RECORD, "A").await?.context("the record")?.to_string();
        ensure!(record.contains(ADDRESSES[side]), "{record}");
        let group = self.moto.query("autoscaling", REGIONS[side], "DescribeAutoScalingGroups", &[]).await?;
        ensure!(xml_value(&group, "DesiredCapacity")? == "3", "{group}");
        ensure!(self.moto.write_row(REGIONS[side], INSTANCE, 0, CLIENTS).await?, "it takes no writes");
        Ok(())
    }

    async fn wait_until_protected(&self, side: usize) -> Result<()> {
        self.wait(&format!("the service to be protected in {}", REGIONS[side]), async || {
            let source = self.moto.describe_db(REGIONS[1 - side], INSTANCE).await?.source;
            ensure!(source == Some(db_arn(REGIONS[side], INSTANCE)), "the other instance follows {source:?}");
            let status = self.shop.client()?.status().await?;
            let standby = &status.placements[0].standbys[0];
            ensure!(standby.state == StandbyState::Ready, "{standby:?}");
            // The cool-down after a failover lasts an hour.
            let protection = &status.protection[0];
            ensure!(protection.reason().is_none_or(|reason| reason == Reason::CoolDown), "{protection:?}");
            self.check_serves(side).await
        })
        .await
    }

    async fn begin(&self, routine: Routine) -> Result<()> {
        let event = match routine {
            Routine::ForcedMultiAzFailover => {
                let reboot = [("DBInstanceIdentifier", INSTANCE), ("ForceFailover", "true")];
                return self.moto.query("rds", REGIONS[0], "RebootDBInstance", &reboot).await.map(drop);
            }
            Routine::MultiAzFailover => "failover",
            Routine::MultiAzPatch | Routine::SingleAzPatch => "patch",
            Routine::SingleAzRecovery => "recovery",
        };
        self.moto.begin_db_event(REGIONS[0], INSTANCE, event).await
    }
}

async fn stays_through(routine: Routine, factor: f64) -> Result<()> {
    let is_multi_az = !matches!(routine, Routine::SingleAzPatch | Routine::SingleAzRecovery);
    let world = World::start(factor, is_multi_az).await?;
    if factor < 1.0 {
        // Nothing fails while the standby host is patched.
        world.moto.set_delay("rds_patch_standby", Duration::from_secs(15)).await?;
    }
    world.begin(routine).await?;
    let client = world.shop.client()?;
    let (mut failed_at, mut recovered_at) = (None, None);
    let is_over = async || {
        if !client.runs().await?.is_empty() {
            return Ok(());
        }
        if world.is_healthy(0).await? {
            recovered_at = failed_at.and(recovered_at.or(Some(Instant::now())));
        } else {
            failed_at.get_or_insert_with(Instant::now);
        }
        ensure!(recovered_at.is_some_and(|at| at.elapsed() > SETTLING_TIME), "it is not over");
        Ok(())
    };
    world.wait("the end of the interruption", is_over).await?;
    let plans: Vec<_> = client.runs().await?.into_iter().map(|run| run.plan).collect();
    ensure!(plans.is_empty(), "the daemon ran {plans:?}: {:#?}", world.shop.notices());
    let interruption = recovered_at.zip(failed_at).map(|(end, start)| end - start);
    ensure!(interruption >= Some(MIN_INTERRUPTION), "the interruption took only {interruption:?}");
    ensure!(!client.incidents().await?.is_empty(), "the daemon did not notice the interruption");
    world.check_serves(0).await
}

async fn stay_through_routine_events(factor: f64) -> Result<()> {
    let routines = [
        Routine::MultiAzFailover,
        Routine::ForcedMultiAzFailover,
        Routine::MultiAzPatch,
        Routine::SingleAzPatch,
        Routine::SingleAzRecovery,
    ];
    let results = futures::future::join_all(routines.map(|routine| stays_through(routine, factor))).await;
    let failures: Vec<String> = std::iter::zip(routines, results)
        .filter_map(|(routine, result)| result.err().map(|error| format!("{routine:?}: {error:#}")))
        .collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

async fn lose_region_and_return(factor: f64) -> Result<()> {
    let world = World::start(factor, true).await?;
    let lost_at = Instant::now();
    world.moto.inject_fault(Fault::new(FaultKind::Hang).region(REGIONS[0])).await?;
    world.moto.cut_replication(REGIONS[1], INSTANCE).await?;
    world.wait("the failover", async || world.check_serves(1).await).await?;
    let failover_time = lost_at.elapsed();

    let returned_at = Instant::now();
    world.moto.clear_faults().await?;
    world.wait_until_protected(1).await?;
    let reprotect_time = returned_at.elapsed();

    let switched_at = Instant::now();
    let switchover = ["switchover", "shop", "--to", REGIONS[0], "--yes"];
    world.wait("the switchover to start", async || world.shop.run_ok(&switchover).await.map(drop)).await?;
    let client = world.shop.client()?;
    let is_done = async || {
        let runs = client.runs().await?;
        let run = runs.iter().find(|run| run.plan.as_str().contains("switchover")).context("a switchover")?;
        ensure!(run.result == Some(RunResult::Done), "{run:#?}");
        Ok(())
    };
    world.wait("the switchover", is_done).await?;
    println!("failover {failover_time:.0?}, reprotect {reprotect_time:.0?}, switchover {:.0?}", switched_at.elapsed());
    world.check_serves(0).await
}

/// At this factor a Multi-AZ failover takes 60 s, the shortest time that AWS documents.
#[tokio::test]
async fn readme_service_stays_through_routine_events() -> Result<()> {
    stay_through_routine_events(0.5).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn readme_service_stays_through_routine_events_in_aws_time() -> Result<()> {
    stay_through_routine_events(1.0).await
}

#[tokio::test]
async fn readme_service_leaves_a_lost_region_and_returns() -> Result<()> {
    lose_region_and_return(0.01).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn readme_service_leaves_a_lost_region_and_returns_in_aws_time() -> Result<()> {
    lose_region_and_return(1.0).await
}
