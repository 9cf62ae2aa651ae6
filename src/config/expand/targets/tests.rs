//! Tests of `[targets]`, from the text of a file to its settings and diagnostics.

use serde_json::{Value, json};

use crate::config::{LoadOptions, Loaded, load};
use crate::permissions::{Options, Permissions};
use kernel::model::{Assignment, Assignments, Plan};
use providers::sdk::config::Diagnostics;

const TARGETS: &str = r#"
[targets]
prod = { context = "prod", namespace = "shop" }
staging = { context = "staging", namespace = "test" }
mail = { host = "smtp.example", from = "dr@example.com" }
ledger = { url.file = "/run/ledger.url", servers = { primary = "a.example", standby = "b.example:5433" } }
copy = { url = "postgres://dr@any/shop", servers = { primary = "c.example", standby = "d.example" } }
[targets.orders]
url.file = "/run/orders.url"
region = "us-east-1"
subnet_group = "east"
security_groups = ["sg-1"]
servers.primary = "orders.x.us-east-1.rds.amazonaws.com"
servers.replica = { host = "orders-dr.y.us-west-2.rds.amazonaws.com", region = "us-west-2", subnet_group = "west" }
[notify.team]
email = { target = "mail", to = ["team@example.com"] }
[probes]
db.postgres.target = "ledger"
orders = { rds.target = "orders", interval = "10s" }
api.kubernetes = { target = "prod", deployment = "api" }
"#;

const FAILOVER: &str = r#"
[plans.failover]
steps = [
  { postgres.fence.target = "ledger" },
  { postgres.promote.target = "ledger.standby" },
  { kubernetes.secret = { target = "prod", secret = "db", data.host = { target = "ledger", field = "host" } } },
]
"#;

fn try_load(text: &str) -> Result<Loaded, Diagnostics> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("failoverd.toml");
    std::fs::write(&file, format!("{TARGETS}{text}")).unwrap();
    load(&LoadOptions::file_only(file))
}

fn loaded(text: &str) -> Loaded {
    try_load(text).unwrap_or_else(|diagnostics| panic!("{diagnostics}"))
}

/// Returns the parameters of a step's action.
fn parameters(plan: &Plan, step: &str) -> Value {
    let spec = plan.step(&step.into()).and_then(|step| step.work.action()).unwrap_or_else(|| panic!("no {step}"));
    spec.kind.as_str().split('.').fold(spec.params.clone(), |value, key| value[key].clone())
}

fn probe(loaded: &Loaded, name: &str) -> Value {
    json!(loaded.probes.iter().find(|probe| probe.name.as_str() == name).unwrap().kind)
}

/// Returns the stored roles after two roles of a target have changed places.
fn swapped(loaded: &Loaded, one: &str, other: &str) -> Assignments {
    let servers = &loaded.role_source.as_ref().unwrap().roles.servers;
    let server = |role: &str| servers[&kernel::model::TargetRole::from(role)].clone();
    let take = |role: &str, from: &str| Assignment { configured: server(role).configured, ..server(from) };
    Assignments::from([(one.into(), take(one, other)), (other.into(), take(other, one))])
}

#[test]
fn each_kind_takes_the_keys_that_it_knows() {
    let loaded = loaded("[counts.rows]\ntarget = \"copy.standby\"\ntables = [\"t\"]\nfile = \"/run/counts\"");
    assert_eq!(json!(loaded.file.notify["team"])["email"]["host"], "smtp.example");
    assert_eq!(json!(loaded.file.counts["rows"].url), "postgres://dr@d.example/shop");
    let url = json!({ "at": { "url": { "file": "/run/ledger.url" }, "host": "a.example" } });
    assert_eq!(probe(&loaded, "db")["postgres"]["url"], url);
    assert_eq!(probe(&loaded, "orders")["rds"]["instance"], "orders");
    let api = &probe(&loaded, "api")["kubernetes"];
    assert_eq!((&api["context"], &api["deployment"]), (&json!("prod"), &json!("shop/api")));
}

#[test]
fn later_steps_and_later_runs_follow_a_promotion() {
    let hosts = |loaded: &Loaded| {
        let plan = &loaded.settings.plans[0];
        let host = |step: &str| parameters(plan, step)["url"]["at"]["host"].clone();
        json!([host("fence"), host("promote"), parameters(plan, "secret")["data"]["host"]])
    };
    let first = loaded(FAILOVER);
    assert_eq!(hosts(&first), json!(["a.example", "b.example:5433", "b.example"]));
    let mut stored = swapped(&first, "ledger.primary", "ledger.standby");
    let second = first.with_roles(&stored).unwrap();
    assert_eq!(hosts(&second), json!(["b.example:5433", "a.example", "a.example"]));
    assert_eq!(probe(&second, "db")["postgres"]["url"]["at"]["host"], "b.example:5433");
    assert_eq!(second.hash, first.hash);
    stored.values_mut().for_each(|server| server.configured = "edited.example".into());
    assert_eq!(hosts(&first.with_roles(&stored).unwrap()), hosts(&first), "an edited line goes first");
}

const JOINS: &str = r#"
[plans.a-outer]
steps = [{ run_plan = { plan = "inner", with.host = { target = "ledger", field = "host" } } }]
[plans.inner]
parameters.host.default = "none"
[plans.inner.steps.secret.kubernetes.secret]
target = "prod"
secret = "db"
data.own.join = ["arn:", { target = "orders", field = "instance" }]
data.passed.join = ["tcp:", { param = "host" }]
"#;

#[test]
fn fields_are_joined_in_included_plans() {
    let data = parameters(&loaded(JOINS).settings.plans[0], "inner.secret")["data"].clone();
    let data = kernel::model::execution::reference::resolve(&data, &mut |_| Ok(None)).unwrap();
    assert_eq!(data, json!({ "own": "arn:orders", "passed": "tcp:a.example" }));
}

const RDS: &str = r#"
[plans.a-promote]
steps = [{ rds.promote_read_replica.target = "orders.replica" }]
[plans.b-restore]
steps = [
  { name = "back", rds.restore_snapshot = { target = "orders", snapshot = "newest" }, switch.check = "SELECT 0" },
  { postgres.verify_write.target = "orders" },
]
"#;

#[test]
fn restore_and_switch_is_one_step() {
    let loaded = loaded(RDS);
    let plan = &loaded.settings.plans[1];
    let names: Vec<&str> = plan.steps.iter().map(|step| step.name.as_str()).collect();
    assert_eq!(
        names,
        [
            "back.restore",
            "back.compare",
            "back.writable",
            "back.check",
            "back.confirm",
            "back.fence",
            "back",
            "verify-write"
        ]
    );
    assert!(plan.steps.windows(2).all(|pair| pair[1].after == [pair[0].name.clone()]));
    let restore = parameters(plan, "back.restore");
    assert_eq!((&restore["source"], &restore["instance"]), (&json!("orders"), &json!("orders-restored-1")));
    assert_eq!(restore["settings"]["subnet_group"], "east");
    assert_eq!(restore["settings"]["security_groups"], json!(["sg-1"]));
    assert_eq!(parameters(plan, "back.fence")["instance"], "orders");
    let source = |step: &str| parameters(plan, step)["url"]["at"]["host"]["join"][0]["step"][0].clone();
    assert_eq!((source("back.check"), source("verify-write")), (json!("back.restore"), json!("back")));
    assert!(plan.steps[6].terms.roles.moves_primary());
    let kernel::model::Work::Approval { message } = &plan.steps[4].work else { panic!("no approval") };
    let outputs =
        json!({ "back_restore": { "snapshot": "nightly", "taken": "03:00" }, "back_compare": { "summary": "7 rows" } });
    let request = kernel::model::template::render_template(message, &json!({ "step": outputs })).unwrap();
    assert!(request.ends_with("of 03:00. 7 rows."), "{request}");
}

#[test]
fn region_and_network_move_with_the_server() {
    let first = loaded(RDS);
    let mut stored = swapped(&first, "orders.primary", "orders.replica");
    let second = first.with_roles(&stored).unwrap();
    let promote = parameters(&second.settings.plans[0], "promote-read-replica");
    assert_eq!(
        json!([promote["region"], promote["instance"], promote["replica_of"]]),
        json!(["us-east-1", "orders", "orders-dr"])
    );
    assert_eq!(probe(&second, "orders")["rds"]["region"], "us-west-2");
    stored.values_mut().for_each(|server| server.address = server.address.replace("-dr", "-dr-restored-1"));
    let restore = parameters(&first.with_roles(&stored).unwrap().settings.plans[1], "back.restore");
    assert_eq!(restore["instance"], "orders-dr-restored-2");
    assert_eq!(restore["settings"]["subnet_group"], "west");
    assert_eq!(restore["settings"]["security_groups"], json!([]), "they belong to the other region");
}

#[test]
fn permissions_cover_the_other_direction_and_copies() {
    let options = Options { account: None, role: None, keys: Vec::new(), manifests: &|_| Ok(Vec::new()) };
    let permissions = Permissions::from_config(&loaded(RDS), &options);
    let promotions = permissions.aws.iter().filter(|grant| grant.action == "rds:PromoteReadReplica");
    let resources: Vec<&String> = promotions.flat_map(|grant| &grant.on).collect();
    for end in [":db:orders-dr", ":db:orders", ":db:orders*"] {
        assert!(resources.iter().any(|resource| resource.ends_with(end)), "{end}: {resources:?}");
    }
}

#[test]
fn later_steps_use_the_restore_that_ran() {
    let loaded = loaded(
        r#"
[plans.p]
parameters.from.one_of = ["time", "snapshot"]
steps = [
  { name = "a", when = { param = "from", is = "time" }, switch = true,
    rds.restore_point_in_time = { target = "orders", restore_time = "latest" } },
  { name = "b", when = { param = "from", is = "snapshot" }, switch = true,
    rds.restore_snapshot = { target = "orders", snapshot = "newest" } },
  { rds.failover.target = "orders" },
]"#,
    );
    let plan = &loaded.settings.plans[0];
    assert_eq!(parameters(plan, "b.restore")["source"], "orders");
    assert_eq!(parameters(plan, "failover")["instance"], json!({ "step": ["b", "a"], "output": "instance" }));
}

#[test]
fn drill_swaps_targets_in_one_line() {
    let loaded = loaded(&format!("{FAILOVER}drills.test.targets = {{ ledger = \"copy\", prod = \"staging\" }}"));
    let plan = &loaded.settings.drills.all[0].plan;
    assert_eq!(parameters(plan, "promote")["url"], "postgres://dr@d.example/shop");
    let secret = parameters(plan, "secret");
    assert_eq!(
        json!([secret["context"], secret["secret"], secret["data"]["host"]]),
        json!(["staging", "test/db", "d.example"])
    );
    let roles = plan.steps.iter().flat_map(|step| &step.terms.roles.assigns);
    assert_eq!(roles.map(|server| server.role.as_str()).collect::<Vec<_>>(), ["copy.primary", "copy.standby"]);
}

/// Each case has its code in the first line, and `<-` in the line at which it must be reported.
#[test]
fn mistakes_are_reported_at_their_line() {
    let ignored = ["no_anchors", "one_route", "nothing_required", "loss_not_bounded", "not_undone"];
    for case in include_str!("mistakes.txt").split("\n\n").skip(1) {
        let (code, text) = case.split_once('\n').unwrap();
        let line = TARGETS.lines().count() + text.lines().position(|line| line.ends_with("# <-")).unwrap() + 1;
        let diagnostics = try_load(text).map_or_else(|diagnostics| diagnostics, |loaded| loaded.warnings);
        let found = diagnostics.iter().filter(|diagnostic| !ignored.contains(&diagnostic.code));
        let found: Vec<_> = found.map(|diagnostic| (diagnostic.code, diagnostic.line)).collect();
        assert!(
            found.contains(&(code, line)) && found.iter().all(|(found, _)| *found == code),
            "{case}\n{diagnostics}"
        );
        assert!(!diagnostics.render(false).contains("canary"), "{diagnostics}");
    }
}

#[test]
fn server_keeps_its_own_instance_name() {
    let text = r#"
[targets.named]
region = "us-east-1"
servers.primary = { host = "db.example", instance = "shop-prod" }
[plans.p]
steps = [{ rds.restore_point_in_time = { target = "named", restore_time = "latest" }, switch = true }]
"#;
    let steps = format!("{:?}", try_load(text).unwrap().settings.plans[0].steps);
    assert!(steps.contains("shop-prod-restored-1") && !steps.contains("\"db\""), "{steps}");
}

const FOLLOWING: &str = r#"
[targets.db]
follows = "shop"
url = "postgres://dr@any/shop"
servers = { primary = "a.{region}.example", standby = "b.{region}.example" }
[targets.app]
follows = "shop"
context = { east = "first", west = "second" }
deployment = "shop/web"
[services.shop]
regions = ["east", "west"]
rto = "15m"
rpo = "10s"
database.postgres.target = "db"
compute.kubernetes = { target = "app", replicas = 3 }
steps.restart = { stage = "before_traffic", kubernetes.rollout_restart.target = "app" }
steps.old = { stage = "afterwards", kubernetes.rollout_restart.target = "app@{from}" }
[plans.repair]
steps = [{ postgres.promote.target = "db.standby" }, { kubernetes.rollout_undo.target = "app" }]
[probes.live]
postgres.target = "db"
"#;

#[test]
fn plans_and_probes_follow_the_active_region() {
    let first = loaded(FOLLOWING);
    let west = "west".into();
    let roles = first.role_source.as_ref().unwrap().roles.with_regions(Assignments::new(), |_| Some(&west));
    let moved = first.with_roles(&roles).unwrap();
    for (config, region, context) in [(&first, "east", "first"), (&moved, "west", "second")] {
        let repair = config.settings.plan(&"repair".into()).unwrap();
        assert_eq!(parameters(repair, "promote")["url"], format!("postgres://dr@b.{region}.example/shop"));
        assert_eq!(parameters(repair, "rollout-undo")["context"], context);
        assert!(probe(config, "live").to_string().contains(&format!("a.{region}.example")));
        assert_eq!(config.settings.probe(&"live".into()).unwrap().region, Some(region.into()));
    }

    // The service's own plans have a direction, wherever it runs.
    let [before, after] = [&first, &moved].map(|config| config.settings.plan(&"shop-failover-east-to-west".into()));
    assert_eq!(before, after);
    let contexts = ["restart", "old"].map(|step| parameters(before.unwrap(), step)["context"].clone());
    assert_eq!(contexts, ["second", "first"]);
}

#[test]
fn service_follows_a_promotion_within_its_region() {
    let first = loaded(FOLLOWING);
    let moved = first.with_roles(&swapped(&first, "db@east.primary", "db@east.standby")).unwrap();
    let failover = moved.settings.plan(&"shop-failover-east-to-west".into()).unwrap();
    assert_eq!(parameters(failover, "fence-postgres")["url"], "postgres://dr@b.east.example/shop");
    assert_eq!(parameters(failover, "promote-postgres")["url"], "postgres://dr@a.west.example/shop");
    assert!(probe(&moved, "shop-postgres-east").to_string().contains("b.east.example"));
    // The kernel holds back a plan that was loaded with other servers.
    let uses = &failover.step(&"fence-postgres".into()).unwrap().terms.roles.uses;
    assert_eq!(uses.iter().map(|used| &used.address).collect::<Vec<_>>(), ["b.east.example", "a.west.example"]);
}

#[test]
fn mistakes_in_a_following_target_are_named() {
    for (right, wrong, message) in [
        ("follows = \"shop\"", "follows = \"shpo\"", "did you mean `shop`?"),
        (", west = \"second\"", "", "has no value for `west`"),
        ("postgres.target = \"db\"", "postgres.target = \"ledger\"", "does not follow the service"),
        ("app@{from}", "app@north", "there is no target `app@north`"),
        ("postgres.target = \"db\"", "postgres = { target = \"db\", agent = \"https://a:1\" }", "one machine"),
    ] {
        let errors = try_load(&FOLLOWING.replacen(right, wrong, 1)).err().unwrap().to_string();
        assert!(errors.contains(message), "{wrong}: {errors}");
    }
}
