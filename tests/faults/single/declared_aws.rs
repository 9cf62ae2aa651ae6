//! The service of `docs/rds.md` on the AWS double, with RDS, an Auto Scaling group, Route 53 and SNS. Its active region
//! is lost in turn, under writes, and nobody gives a command.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kernel::model::Health;
use kernel::report::view::ProbeView;
use serde_json::{Value, json};

use crate::actions::aws::compute::create_scaling_group_in;
use crate::actions::aws::rds::fence::xml_value;
use crate::manual::{ADDRESSES, RECORD, open_aws_page};
use crate::operations::shop::{Shop, ShopOptions};
use fleet::aws::api::db_arn;
use fleet::aws::moto::{Fault, FaultKind, Moto};
use fleet::eventually;
use fleet::process::RunningProcess;
use fleet::servers::http_app::{LocalApp, MockResponse};

const REGIONS: [&str; 2] = ["us-east-1", "us-west-2"];
const INSTANCES: [&str; 2] = ["shop", "shop-west"];
const CLIENTS: &str = "sg-app";
const TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, Debug)]
enum Loss {
    /// Replication breaks while writes go on, and then the region and its AWS APIs are cut off.
    Partition,
    /// The application fails, and AWS still answers.
    Application,
    /// The region's APIs accept connections and never answer.
    Freeze,
    /// The region's APIs fail.
    Kill,
}

struct World {
    moto: Moto,
    shop: Shop,
    zone: String,
    /// The time at which each row was acknowledged. A row is its index.
    acknowledged: Vec<Instant>,
    /// The rows that earlier rounds have lost.
    lost: BTreeSet<u64>,
    _daemon: RunningProcess,
}

fn rows(list: &Value) -> BTreeSet<u64> {
    list.as_array().into_iter().flatten().filter_map(Value::as_u64).collect()
}

impl World {
    async fn start() -> Result<Self> {
        let moto = Moto::start().await?;
        moto.create_db_with_replica(INSTANCES[0], INSTANCES[1]).await?;
        for (region, instance) in REGIONS.into_iter().zip(INSTANCES) {
            let groups = [("DBInstanceIdentifier", instance), ("VpcSecurityGroupIds.VpcSecurityGroupId.1", CLIENTS)];
            moto.query("rds", region, "ModifyDBInstance", &groups).await?;
            create_scaling_group_in(&moto, region).await?;
        }
        let size = [("AutoScalingGroupName", "web"), ("DesiredCapacity", "3")];
        moto.query("autoscaling", REGIONS[0], "SetDesiredCapacity", &size).await?;
        for region in REGIONS {
            moto.create_inbox(region, "pager").await?;
        }
        let faster = "database.rds.interval = \"700ms\"";
        let (shop, zone) = open_aws_page(&moto, "rds.md", &[("shop-web", "web")], faster).await?;
        let daemon = shop.start().await?;
        Ok(Self { moto, shop, zone, acknowledged: Vec::new(), lost: BTreeSet::new(), _daemon: daemon })
    }

    fn app(&self, side: usize) -> &LocalApp {
        [&self.shop.api, &self.shop.backup][side]
    }

    /// Writes a row, and returns true if it was acknowledged.
    async fn write(&mut self, side: usize) -> Result<bool> {
        let row = self.acknowledged.len() as u64;
        let is_acknowledged = self.moto.write_row(REGIONS[side], INSTANCES[side], row, CLIENTS).await?;
        self.acknowledged.extend(is_acknowledged.then(Instant::now));
        Ok(is_acknowledged)
    }

    async fn write_some(&mut self, side: usize) -> Result<()> {
        for _ in 0..20 {
            ensure!(self.write(side).await?, "{} takes no writes", REGIONS[side]);
        }
        Ok(())
    }

    async fn wait_for_traffic(&self, side: usize) -> Result<()> {
        eventually(TIMEOUT, &format!("traffic to go to {}", REGIONS[side]), async || {
            let record = self.moto.record(&self.zone, RECORD, "A").await?.context("the record")?.to_string();
            ensure!(record.contains(ADDRESSES[side]), "{record}\n{:#?}", self.shop.notices());
            Ok(())
        })
        .await
    }

    async fn size(&self, side: usize) -> Result<String> {
        xml_value(
            &self.moto.query("autoscaling", REGIONS[side], "DescribeAutoScalingGroups", &[]).await?,
            "DesiredCapacity",
        )
    }

    /// Waits until the other region is a small standby of `active`, and the daemon has nothing left to do.
    async fn wait_until_protected(&self, active: usize) -> Result<()> {
        let (standby, client) = (1 - active, self.shop.client()?);
        eventually(TIMEOUT, &format!("{} to be a standby", REGIONS[standby]), async || {
            let runs = client.runs().await?;
            ensure!(runs.iter().all(|run| run.ended.is_some()), "{:#?}", runs.first());
            let source = self.moto.describe_db(REGIONS[standby], INSTANCES[standby]).await?.source;
            ensure!(source == Some(db_arn(REGIONS[active], INSTANCES[active])), "{:#?}", self.shop.notices());
            let sizes = [self.size(active).await?, self.size(standby).await?];
            ensure!(sizes == ["3", "1"], "{sizes:?}");
            let status = client.status().await?;
            ensure!(status.probes.iter().all(|probe| probe.health == Health::Up), "{:#?}", status.probes);
            let probe = format!("shop-rds-{}", REGIONS[standby]);
            let facts =
                status.probes.iter().find(|view| view.name.as_str() == probe).and_then(|view| view.facts.as_ref());
            ensure!(facts.is_some_and(|facts| facts.lag.is_some()), "the lag is not measured: {facts:?}");
            Ok(())
        })
        .await
    }

    async fn lose_and_return(&mut self, side: usize, loss: Loss) -> Result<()> {
        let other = 1 - side;
        self.write_some(side).await?;
        let fault = match loss {
            Loss::Partition => {
                self.moto.cut_replication(REGIONS[other], INSTANCES[other]).await?;
                self.write_some(side).await?;
                Some(FaultKind::Reset)
            }
            Loss::Application => None,
            Loss::Freeze => Some(FaultKind::Hang),
            Loss::Kill => Some(FaultKind::Error503),
        };
        for (kind, service) in
            fault.into_iter().flat_map(|kind| ["rds", "ec2", "autoscaling"].map(|service| (kind, service)))
        {
            self.moto.inject_fault(Fault::new(kind).service(service).region(REGIONS[side])).await?;
        }
        self.app(side).set(Some(MockResponse::status(503)));
        self.wait_for_traffic(other).await?;
        assert_eq!(self.size(other).await?, "3", "it has grown before traffic moved");
        self.write_some(other).await?;

        self.moto.clear_faults().await?;
        self.app(side).set(None);
        self.wait_until_protected(other).await?;
        ensure!(!self.write(side).await?, "the former primary takes writes");

        let runs = self.shop.client()?.runs().await?;
        let failover = runs.iter().find(|run| run.plan.as_str().contains("failover")).context("a failover")?;
        let (missing, saved) = self.missing_rows(other).await?;
        assert_eq!(missing.len(), if matches!(loss, Loss::Partition) { 20 } else { 0 });
        ensure!(missing.is_subset(&saved), "{missing:?} are in no snapshot");
        if let (Some(&first), Some(&last)) = (missing.first(), missing.last()) {
            let span = self.acknowledged[last as usize] - self.acknowledged[first as usize];
            ensure!(Some(span) <= failover.predicted_loss.map(|loss| loss.get()), "{span:?} was lost: {failover:#?}");
        }
        self.lost.extend(missing);
        Ok(())
    }

    /// Returns the acknowledged rows that are newly missing in a region, and the rows of all snapshots.
    async fn missing_rows(&self, side: usize) -> Result<(BTreeSet<u64>, BTreeSet<u64>)> {
        let state = &self.moto.state().await?["rows"];
        let present = rows(&state["instances"][format!("{}/{}", REGIONS[side], INSTANCES[side])]);
        let missing =
            (0..self.acknowledged.len() as u64).filter(|row| !present.contains(row) && !self.lost.contains(row));
        Ok((missing.collect(), state["snapshots"].as_object().context("snapshots")?.values().flat_map(rows).collect()))
    }
}

async fn lose_in_turn(rounds: usize) -> Result<()> {
    // Five entries, so that each kind of loss meets both regions.
    let losses = [Loss::Partition, Loss::Application, Loss::Freeze, Loss::Kill, Loss::Partition];
    let mut world = World::start().await?;
    world.wait_until_protected(0).await?;
    for (round, loss) in (0..rounds).zip(losses.into_iter().cycle()) {
        world.lose_and_return(round % 2, loss).await.with_context(|| format!("round {}, {loss:?}", round + 1))?;
    }
    // The daemon journals its changes of roles as commands of its own.
    let by_people: Vec<_> = world.shop.commands()?.into_iter().filter(|(by, ..)| by != "failoverd").collect();
    ensure!(by_people.is_empty(), "{by_people:?}");
    ensure!(!world.moto.calls_of("Publish").await?.is_empty(), "nobody was paged");
    world.shop.wait_for_notice("--db-instance-identifier shop-retired-").await?;
    // Each round keeps its former primary.
    assert_eq!(world.moto.state().await?["rds"].as_object().map(|instances| instances.len()), Some(2 + rounds));
    Ok(())
}

#[tokio::test]
async fn active_region_is_lost_twice_in_turn() -> Result<()> {
    lose_in_turn(2).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn active_region_is_lost_20_times_in_turn() -> Result<()> {
    lose_in_turn(20).await
}

#[tokio::test]
async fn traffic_moves_to_the_instances_that_launch() -> Result<()> {
    let world = World::start().await?;
    world.wait_until_protected(0).await?;
    world.moto.control("/_capacity", &json!({ "region": REGIONS[1], "instances": 2 })).await?;
    world.moto.inject_fault(Fault::new(FaultKind::Error503).service("rds").region(REGIONS[0])).await?;
    world.app(0).set(Some(MockResponse::status(503)));
    world.wait_for_traffic(1).await?;
    world.shop.wait_for_notice("less capacity than planned: stalled: ").await?;
    world.shop.wait_for_notice("desired capacity of 3 instances, and 2 are in service").await
}

#[tokio::test]
async fn switchover_loses_no_write_and_reverses_replication() -> Result<()> {
    let mut world = World::start().await?;
    world.wait_until_protected(0).await?;
    let command = world.shop.command(&["switchover", "shop", "--to", REGIONS[1], "--yes"]);
    let write_until_fenced = async {
        let deadline = Instant::now() + TIMEOUT;
        while world.write(0).await? && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        anyhow::Ok(())
    };
    let (output, ()) = tokio::try_join!(command.run(TIMEOUT), write_until_fenced)?;
    ensure!(output.status.success(), "{}{}", output.stdout, output.stderr);
    world.wait_for_traffic(1).await?;
    world.wait_until_protected(1).await?;
    assert_eq!(world.missing_rows(1).await?.0, BTreeSet::new());
    Ok(())
}

#[tokio::test]
async fn init_declares_a_service_that_would_have_failed_over() -> Result<()> {
    let (moto, mut shop) = (Moto::start().await?, Shop::open(ShopOptions::default()).await?);
    moto.create_db_with_replica("orders", "orders").await?;
    moto.create_global_datastore("ldgnf-sessions", &REGIONS.map(|region| (region, "sessions"))).await?;
    let zone = moto.create_zone("shop.example").await?;
    for region in REGIONS {
        create_scaling_group_in(&moto, region).await?;
        let subnet = xml_value(&moto.query("ec2", region, "DescribeSubnets", &[]).await?, "subnetId")?;
        let create = [("Name", "orders"), ("Subnets.member.1", subnet.as_str())];
        let balancer =
            xml_value(&moto.query("elasticloadbalancing", region, "CreateLoadBalancer", &create).await?, "DNSName")?;
        if region == REGIONS[0] {
            moto.upsert_alias(&zone, "orders.shop.example", &balancer, "Z35SXDOTRQ7X7K").await?;
        }
        let ecs = async |action: &str, input| {
            moto.json("ecs", region, &format!("AmazonEC2ContainerServiceV20141113.{action}"), input).await
        };
        ecs("CreateCluster", json!({ "clusterName": "prod" })).await?;
        let containers = json!([{ "name": "api", "image": "api", "memory": 128 }]);
        ecs("RegisterTaskDefinition", json!({ "family": "api", "containerDefinitions": containers })).await?;
        let service =
            json!({ "cluster": "prod", "serviceName": "orders-api", "taskDefinition": "api", "desiredCount": 2 });
        ecs("CreateService", service).await?;
    }
    for (name, value) in moto.env() {
        shop.set_env(&name, value);
    }
    let (primary, backup) = (shop.api.url(), shop.backup.url());
    let regions = ["--primary-region", REGIONS[0], "--backup-region", REGIONS[1]];
    let init = [&["init", "--force", "--aws", "--primary", &primary, "--backup", &backup], &regions[..]].concat();
    // A service must not be written without the database that could not be read.
    let before = std::fs::read_to_string(shop.config())?;
    moto.inject_fault(Fault::error(403, "AccessDenied").action("DescribeDBInstances")).await?;
    let refusal = shop.run_failing(1, &init).await?;
    ensure!(
        refusal.contains("RDS could not be read") && std::fs::read_to_string(shop.config())? == before,
        "{refusal}"
    );
    moto.clear_faults().await?;
    shop.run_ok(&init).await?;
    let text = std::fs::read_to_string(shop.config())?;
    let services = &toml::from_str::<Value>(&text)?["services"];
    let orders = &services["orders"];
    assert_eq!(orders["database"]["rds"]["instance"], "orders", "{text}");
    assert_eq!(
        orders["compute"],
        json!({ "ecs": { "cluster": "prod", "service": "orders-api", "standby": 2 } }),
        "{text}"
    );
    ensure!(
        orders["traffic"]["route53"]["target"][REGIONS[1]].as_str().is_some_and(|to| to.contains(REGIONS[1])),
        "{text}"
    );
    assert_eq!(services["sessions"]["database"]["elasticache"]["global_replication_group"], "ldgnf-sessions", "{text}");
    ensure!(text.contains("\n# compute.autoscaling = { group = \"web\", standby = 1 }"), "{text}");

    // The same file, but faster and with this test's paths.
    for (key, value) in [
        ("DAEMON__STATE", format!("sqlite:{}", shop.state().display())),
        ("DAEMON__SOCKET", shop.socket().display().to_string()),
        ("METRICS__LISTEN", shop.metrics()),
        ("POLICY__STARTUP_GRACE", "1ms".into()),
    ] {
        shop.set_env(&format!("FAILOVERD__{key}"), value);
    }
    let faster = text.replace("database.rds = { ", "confirm_for = \"100ms\"\ndatabase.rds = { interval = \"500ms\", ");
    std::fs::write(shop.config(), faster)?;
    let _daemon = shop.start_unchecked().await?;
    let is_up = |probe: &ProbeView| probe.health == Health::Up || !probe.name.as_str().starts_with("orders-rds");
    shop.wait_for_status("both instances to be up", |status| status.probes.iter().all(is_up)).await?;
    moto.set_db_status(REGIONS[0], "orders", "failed").await?;
    eventually(TIMEOUT, "a failover that it would have made", async || {
        let incidents = shop.run_ok(&["incidents"]).await?;
        ensure!(
            incidents.lines().any(|line| line.contains("orders") && line.to_lowercase().contains("would")),
            "{incidents}"
        );
        Ok(())
    })
    .await?;
    ensure!(moto.calls_of("PromoteReadReplica").await?.is_empty());
    Ok(())
}
