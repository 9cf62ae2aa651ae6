//! Each kind of part in the registry is proved while its counterpart works, and no longer once that would fail a move.
//! AWS, Cloudflare and Kubernetes are doubles here.

use anyhow::{Result, bail, ensure};
use providers::registry::parts::PARTS;
use serde_json::json;

use super::BINARY;
use super::protection::{expect_claim, expect_plain_yes, finish_setup, name_open_port};
use crate::actions::aws::compute::create_scaling_group_in;
use crate::actions::aws::rds::aurora::{add_instance, create_global};
use crate::actions::cloudflare::{MockCloudflare, ZONE_ID};
use fleet::aws::moto::Moto;
use fleet::eventually;
use fleet::kube::{BACKUP_CONTEXT, Kube};
use fleet::servers::dns::Dns;
use fleet::servers::mysql::Product;
use fleet::servers::patroni::Version;
use fleet::two_way::agent::secret_reference;
use fleet::two_way::cloudnativepg::Topology;
use fleet::two_way::database::{Database, REGIONS};
use fleet::two_way::mysql::MysqlPair;
use fleet::two_way::pairs::{PostgresPair, RedisPair};
use fleet::two_way::patroni::{Boot, PatroniPair};
use fleet::two_way::sentinel::{self, SentinelGroup};
use fleet::two_way::{ADDRESSES, Regions, TIMEOUT, Testbed};

const EAST: &str = REGIONS[0];
const WEST: &str = REGIONS[1];
const ROUTING_CONTROL: &str = "arn:aws:route53-recovery-control::123456789012:controlpanel/p/routingcontrol";
const ENDPOINT_GROUP: &str = "arn:aws:globalaccelerator::123456789012:accelerator/a/listener/l/endpoint-group";

/// What happens to the counterpart of a part.
enum Breakage {
    /// The standby's servers die.
    StandbyIsKilled,
    /// IAM denies this action.
    Denied(&'static str),
    DeploymentIsDeleted(Kube),
    TokenOnlyReads(MockCloudflare),
    /// This file in the daemon's directory gets this text.
    Overwritten(String, &'static str),
    KeyIsReplaced(Dns),
    GateIsClosed,
    GroupIsEmptied,
}

async fn start_database(kind: &str) -> Result<Box<dyn Database>> {
    Ok(match kind {
        "postgres" => Box::new(PostgresPair::start(BINARY.as_ref()).await?),
        "patroni" => Box::new(PatroniPair::start(Version::Three, Boot::EtcdFirst).await?),
        "mysql" => Box::new(MysqlPair::start(Product::Mariadb).await?),
        "sentinel" => Box::new(SentinelGroup::start(sentinel::Product::Redis, 1, 5000).await?),
        "cloudnativepg" => Box::new(Topology::start(BINARY).await?),
        _ => Box::new(RedisPair::start_durable().await?),
    })
}

async fn set_control(moto: &Moto, name: &str, state: &str) -> Result<()> {
    let entry = json!({ "RoutingControlArn": format!("{ROUTING_CONTROL}/{name}"), "RoutingControlState": state });
    let (target, body) =
        ("ToggleCustomerAPI.UpdateRoutingControlStates", json!({ "UpdateRoutingControlStateEntries": [entry] }));
    moto.json("route53-recovery-cluster", WEST, target, body).await.map(drop)
}

async fn set_group(moto: &Moto, region: &str, dial: u8, endpoints: usize) -> Result<()> {
    let group = json!({
        "EndpointGroupArn": format!("{ENDPOINT_GROUP}/{region}"), "TrafficDialPercentage": dial,
        "EndpointConfigurations": vec![json!({ "EndpointId": "balancer", "Weight": 128 }); endpoints],
    });
    moto.json("globalaccelerator", WEST, "GlobalAccelerator_V20180706.UpdateEndpointGroup", group).await.map(drop)
}

/// Sets the counterpart up, and returns the lines that add the part to the testbed's service.
async fn set_up(kind: &str, regions: &Regions) -> Result<(String, Breakage)> {
    let (moto, dir) = (&regions.moto, regions.dir());
    let by_region = |east: &str, west: &str| format!("{{ {EAST} = {east}, {WEST} = {west} }}");
    Ok(match kind {
        "postgres" | "patroni" | "mysql" | "redis" | "sentinel" | "cloudnativepg" => {
            (String::new(), Breakage::StandbyIsKilled)
        }
        "route53" => (String::new(), Breakage::Denied("route53:ChangeResourceRecordSets")),
        "rds" => {
            moto.create_db_with_replica("shop", "shop-west").await?;
            let part = format!("database.rds.instance = {}", by_region("'shop'", "'shop-west'"));
            (part, Breakage::Denied("rds:PromoteReadReplica"))
        }
        "aurora" => {
            create_global(moto).await?;
            add_instance(moto, "shop-east", "shop-east-1").await?;
            let clusters = by_region("'shop-east'", "'shop-west'");
            let part = format!("database.aurora = {{ global_cluster = 'world', cluster = {clusters} }}");
            (part, Breakage::Denied("rds:FailoverGlobalCluster"))
        }
        "elasticache" => {
            for region in REGIONS {
                let group =
                    [("ReplicationGroupId", "shop"), ("ReplicationGroupDescription", "shop"), ("Engine", "redis")];
                moto.query("elasticache", region, "CreateReplicationGroup", &group).await?;
            }
            moto.create_global_datastore("world", &[(EAST, "shop"), (WEST, "shop")]).await?;
            let part = "database.elasticache = { global_replication_group = 'world', replication_group = 'shop' }";
            (part.into(), Breakage::Denied("elasticache:FailoverGlobalReplicationGroup"))
        }
        "kubernetes" => {
            let kube = Kube::fake().await?;
            for region in REGIONS {
                kube.create_deployment("shop", region, 1).await?;
            }
            let cluster = format!("kubeconfig = {:?}, context = '{BACKUP_CONTEXT}'", kube.kubeconfig());
            let part = format!("compute.kubernetes = {{ {cluster}, deployment = 'shop/{{region}}' }}");
            (part, Breakage::DeploymentIsDeleted(kube))
        }
        "autoscaling" => {
            for region in REGIONS {
                create_scaling_group_in(moto, region).await?;
            }
            ("compute.autoscaling.group = 'web'".into(), Breakage::Denied("autoscaling:SetDesiredCapacity"))
        }
        "ecs" => {
            let containers = json!([{ "name": "api", "image": "api:1", "memory": 128 }]);
            let service =
                json!({ "cluster": "shop", "serviceName": "api", "taskDefinition": "api", "desiredCount": 1 });
            for region in REGIONS {
                for (action, body) in [
                    ("CreateCluster", json!({ "clusterName": "shop" })),
                    ("RegisterTaskDefinition", json!({ "family": "api", "containerDefinitions": containers })),
                    ("CreateService", service.clone()),
                ] {
                    moto.json("ecs", region, &format!("AmazonEC2ContainerServiceV20141113.{action}"), body).await?;
                }
            }
            ("compute.ecs = { cluster = 'shop', service = 'api' }".into(), Breakage::Denied("ecs:UpdateService"))
        }
        "process" => {
            for region in REGIONS {
                std::fs::write(dir.join(format!("{region}.sh")), "exit 0")?;
            }
            let via = format!("via = ['/bin/sh', '{}/{{region}}.sh']", dir.display());
            let part =
                format!("compute.process = {{ {via}, start = ['start'], stop = ['stop'], status = ['status'] }}");
            (part, Breakage::Overwritten(format!("{WEST}.sh"), "echo This account is not available.; exit 1"))
        }
        "health_switch" => {
            let part = format!(
                "traffic.health_switch.name = '{{region}}'\n[health_switch]\nlisten = '127.0.0.1:{}'\ndirectory = {dir:?}\n\
                 switches = {}",
                fleet::port()?,
                by_region("{ initially = 'on' }", "{ initially = 'off' }"),
            );
            (part, Breakage::Overwritten(format!("{WEST}.json"), "{"))
        }
        "arc" => {
            for (name, state) in [(EAST, "On"), (WEST, "Off"), ("gate", "On")] {
                set_control(moto, name, state).await?;
            }
            let endpoints = format!("endpoints = [{{ region = '{WEST}', url = '{}' }}]", moto.endpoint());
            let part = format!("traffic.arc = {{ {endpoints}, routing_control = '{ROUTING_CONTROL}/{{region}}' }}");
            (part, Breakage::GateIsClosed)
        }
        "cloudflare" => {
            let record =
                json!({ "id": "r1", "type": "A", "name": "www.shop.example", "content": ADDRESSES[0], "ttl": 60 });
            let api = MockCloudflare::start(json!([record])).await?;
            let part = format!(
                "traffic.cloudflare = {{ base_url = '{}', zone = '{ZONE_ID}', name = 'www.shop.example', token.file = {}, content = {} }}",
                api.url,
                api.token_file(),
                by_region(&format!("{:?}", ADDRESSES[0]), &format!("{:?}", ADDRESSES[1])),
            );
            (part, Breakage::TokenOnlyReads(api))
        }
        "dns" => {
            let dns = Dns::start("shop.example", &["www 60 A 127.0.1.1"]).await?;
            let part = format!(
                "traffic.dns = {{ server = '{}', zone = 'shop.example', name = 'www.shop.example', key_name = '{}', key = {}, values = {} }}",
                dns.addr(),
                dns.key().name,
                secret_reference(&dir.join("key"), &dns.key().secret)?,
                by_region("['127.0.1.1']", "['127.0.2.1']"),
            );
            (part, Breakage::KeyIsReplaced(dns))
        }
        "globalaccelerator" => {
            set_group(moto, EAST, 100, 1).await?;
            set_group(moto, WEST, 0, 1).await?;
            (
                format!("traffic.globalaccelerator.endpoint_group = '{ENDPOINT_GROUP}/{{region}}'"),
                Breakage::GroupIsEmptied,
            )
        }
        new => bail!("say how the counterpart of {new} is set up and broken"),
    })
}

impl Breakage {
    /// Breaks the counterpart, and returns the claim that must no longer be proved.
    async fn apply(&self, regions: &mut Regions) -> Result<&'static str> {
        match self {
            Self::StandbyIsKilled => {
                return regions.database.kill(1 - regions.active).await.map(|()| "The data is there");
            }
            Self::Denied(action) => regions.moto.deny(action, "implicitDeny").await?,
            Self::DeploymentIsDeleted(kube) => kube.delete("shop", WEST).await?,
            Self::TokenOnlyReads(api) => {
                ensure!(api.records()[0]["content"] == ADDRESSES[0] && api.records()[0]["comment"].is_null());
                api.forbid_changes();
            }
            Self::Overwritten(file, text) => std::fs::write(regions.dir().join(file), text)?,
            Self::KeyIsReplaced(_server) => std::fs::write(regions.dir().join("key"), "bm90IHRoZSBrZXk=")?,
            Self::GateIsClosed => set_control(&regions.moto, "gate", "Off").await?,
            Self::GroupIsEmptied => set_group(&regions.moto, WEST, 0, 0).await?,
        }
        Ok("It could act")
    }
}

async fn check_kind(kind: &str) -> Result<()> {
    let mut regions = Regions::start(start_database(kind).await?, Vec::new()).await?;
    regions.start_clients();
    let (part, breakage) = set_up(kind, &regions).await?;
    // AWS reports a lag only by the minute.
    let service = regions.layout.declaration.replace("\"5m\"", "\"1h\"").replace("\"2m\"", "\"1h\"");
    let tables = [regions.database.tables(), regions.layout.chat.clone(), service, part].join("\n");
    let mut testbed = Testbed::launch(BINARY, regions, &tables)?;
    let started = eventually(TIMEOUT, "the daemon", async || testbed.output(&["status"]).await).await;
    testbed.explain(started).await?;
    name_open_port(&testbed).await?;
    if NOT_COMPARED.contains(&kind) {
        testbed.edit_config(
            "accepts = [",
            &format!("accepts = ['shop:{}:not-compared', ", kind.replace("process", "exec")),
        )?;
    }
    finish_setup(&testbed).await?;
    expect_plain_yes(&testbed).await?;
    // A move rewrites the settings of a database, and none of that may show as a difference.
    if matches!(breakage, Breakage::StandbyIsKilled) {
        testbed.switch_over().await?;
        expect_plain_yes(&testbed).await?;
    }

    let claim = breakage.apply(&mut testbed.regions).await?;
    eventually(TIMEOUT, "the claim to lose its proof", async || {
        let claims = expect_claim(&testbed, claim).await?;
        ensure!(!claims.contains(&format!("{claim}: proved")), "{claims}");
        Ok(())
    })
    .await
}

/// The kinds that cannot describe their sides. Their owner says that they are alike.
const NOT_COMPARED: [&str; 4] = ["autoscaling", "process", "cloudnativepg", "elasticache"];

macro_rules! for_each_kind {
    ($($kind:ident)+) => {
        #[test]
        fn each_kind_of_the_registry_has_a_test() {
            let kinds: Vec<_> = PARTS.iter().map(|kind| kind.name).collect();
            assert_eq!(kinds, [$(stringify!($kind)),+]);
        }

        $(
            #[tokio::test(flavor = "multi_thread")]
            async fn $kind() -> Result<()> {
                check_kind(stringify!($kind)).await
            }
        )+
    };
}

for_each_kind! {
    postgres patroni mysql redis sentinel cloudnativepg rds aurora elasticache
    kubernetes autoscaling ecs process
    route53 health_switch arc cloudflare dns globalaccelerator
}
