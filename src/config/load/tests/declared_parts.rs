//! The AWS, compute and traffic parts of declared services.

use serde_json::{Value, json};

use super::*;

const HEAD: &str = r#"
anchors.tcp = ["127.0.0.1:1"]
notify.pager.webhook.url = "https://pager.example"
notify.chat.webhook.url = "https://chat.example"
[services.shop]
regions = ["us-east-1", "us-west-2"]
rto = "15m"
health = "https://api.{region}.shop.example/health"
"#;
const RECORD: &str = r#"traffic.route53 = { zone = "Z123", name = "api.shop.example", target = { us-east-1 = "lb-1.us-east-1.elb.amazonaws.com", us-west-2 = "lb-2.us-west-2.elb.amazonaws.com" } }"#;
const FAILOVER: &str = "shop-failover-us-west-2-to-us-east-1";
const SWITCHOVER: &str = "shop-switchover-us-west-2-to-us-east-1";
const REPROTECT: &str = "shop-reprotect-us-west-2-from-us-east-1";

fn load_parts(parts: &str) -> Loaded {
    ConfigDir::new(&format!("{HEAD}{parts}")).load_ok()
}

/// Returns the kind and the parameters of each action of a plan.
fn actions(loaded: &Loaded, plan: &str) -> Vec<(String, Value)> {
    let plan = loaded.settings.plan(&plan.into()).unwrap_or_else(|| panic!("no plan {plan}"));
    let specs = plan.steps.iter().filter_map(|step| step.work.action());
    specs
        .map(|spec| {
            (spec.kind.to_string(), spec.params.pointer(&format!("/{}", spec.kind).replace('.', "/")).unwrap().clone())
        })
        .collect()
}

fn kinds(loaded: &Loaded, plan: &str) -> String {
    actions(loaded, plan).into_iter().map(|(kind, _)| kind).collect::<Vec<_>>().join(" ")
}

#[test]
fn aws_service_loads_and_warns_only_of_an_rpo_that_cloudwatch_cannot_prove() {
    let rest = format!("compute.autoscaling = {{ group = 'shop-web' }}\n{RECORD}");
    let instances = "instance = { us-east-1 = 'shop', us-west-2 = 'shop-west' }";
    let loaded = load_parts(&format!("rpo = '10s'\ndatabase.rds = {{ {instances} }}\n{rest}"));
    assert!(loaded.warnings.to_string().contains("CloudWatch cannot prove"), "{}", loaded.warnings);
    assert_eq!(kinds(&loaded, REPROTECT), "rds.fence rds.rejoin autoscaling.set_desired autoscaling.set_desired");
    let [_, (_, rejoin), (_, shrink), _] = &actions(&loaded, REPROTECT)[..] else { unreachable!() };
    assert_eq!((&rejoin["instance"], &rejoin["source"]), (&json!("shop-west"), &json!("shop")));
    assert_eq!(
        (&shrink["region"], &shrink["desired"], &shrink["exact"]),
        (&json!("us-west-2"), &json!({ "autoscaled_from": 1 }), &json!(true))
    );
    assert!(kinds(&loaded, SWITCHOVER).contains("rds.fence rds.wait_replica rds.promote_read_replica"));

    let with_login =
        "rpo = '10s'\ndatabase.rds = { instance = 'shop', url = 'postgresql://app@shop.{region}.example/shop' }";
    for database in [with_login, "rpo = '5m'\ndatabase.rds = { instance = 'shop' }"] {
        let loaded = load_parts(&format!("{database}\n{rest}"));
        assert!(loaded.warnings.is_empty(), "{}", loaded.warnings);
    }
}

#[test]
fn rds_for_mysql_is_measured_and_verified_by_sql() {
    for login in
        ["url = 'mysql://dr@{region}.example'", "engine = 'mariadb', url = { file = '/etc/shop-{region}.url' }"]
    {
        let loaded = load_parts(&format!("rpo = '10s'\ndatabase.rds = {{ instance = 'shop', {login} }}"));
        assert!(!loaded.warnings.to_string().contains("CloudWatch"), "{}", loaded.warnings);
        assert_eq!(kinds(&loaded, FAILOVER), "rds.fence rds.promote_read_replica mysql.verify_write");
    }
}

#[test]
fn global_databases_use_the_operations_of_aws() {
    let loaded = load_parts(
        "rpo = '5m'
         database.aurora = { global_cluster = 'world', cluster = 'shop-{region}' }
         database.elasticache = { global_replication_group = 'ldgnf-cache', replication_group = 'cache' }",
    );
    assert!(loaded.warnings.is_empty(), "{}", loaded.warnings);
    assert_eq!(kinds(&loaded, FAILOVER), "rds.failover_global_cluster elasticache.failover_global");
    assert!(kinds(&loaded, SWITCHOVER).contains("rds.switchover_global_cluster"));
    assert_eq!(kinds(&loaded, REPROTECT), "rds.rejoin_cluster elasticache.wait_secondary");
}

#[test]
fn each_part_acts_on_the_right_region() {
    let group = "arn:aws:globalaccelerator::123456789012:accelerator/a/listener/l/endpoint-group/";
    let control = "arn:aws:route53-recovery-control::123456789012:controlpanel/p/routingcontrol/";
    let endpoints = "[{ region = 'eu-west-1', url = 'https://arc.example/v1' }]";
    let switches = "[health_switch]\nlisten = '127.0.0.1:1'\n\
                    switches = { shop-us-east-1.initially = 'on', shop-us-west-2.initially = 'off' }";
    let addresses = "{ us-east-1 = '192.0.2.1', us-west-2 = '192.0.2.2' }";
    for (part, key, expected) in [
        (
            "traffic.route53 = { zone = 'Z1', name = 'a.example', set_identifier = '{region}', weight = 7 }".to_owned(),
            "weights",
            json!([{ "us-east-1": 7, "us-west-2": 0 }]),
        ),
        (
            "traffic.route53 = { zone = 'Z1', name = 'a.example', set_identifier = '{region}', failover = true }"
                .into(),
            "primary",
            json!(["us-east-1"]),
        ),
        (format!("traffic.globalaccelerator = {{ endpoint_group = '{group}{{region}}' }}"), "percent", json!([100, 0])),
        (
            format!("traffic.arc = {{ endpoints = {endpoints}, routing_control = '{control}{{region}}' }}"),
            "states",
            json!([{ format!("{control}us-east-1"): "On", format!("{control}us-west-2"): "Off" }]),
        ),
        (format!("traffic.health_switch = {{ name = 'shop-{{region}}' }}\n{switches}"), "on", json!([true, false])),
        (
            format!(
                "traffic.cloudflare = {{ zone = '{}', name = 'a.example', content = {addresses}, token = {{ env = 'T' }} }}",
                "0".repeat(32)
            ),
            "content",
            json!(["192.0.2.1"]),
        ),
        (
            format!(
                "traffic.dns = {{ server = '192.0.2.53', zone = 'example', name = 'a.example', values = [{addresses}], \
                 key_name = 'k', key = {{ env = 'T' }} }}"
            ),
            "values",
            json!([["192.0.2.1"]]),
        ),
        (
            format!("compute.ecs = {{ cluster = 'c-{{region}}', service = 'api' }}\n{RECORD}"),
            "desired_count",
            json!([{ "like": "us-west-2", "name": "c-us-west-2/api", "percent": null, "at_least": null, "both_ways": true }]),
        ),
        (format!("compute.kubernetes = {{ deployment = 'a/b' }}\n{RECORD}"), "context", json!(["us-east-1"])),
    ] {
        let actions = actions(&load_parts(&part), FAILOVER);
        let values: Value = actions.iter().filter_map(|(_, params)| params.get(key).cloned()).collect();
        assert_eq!(values, expected, "{part}");
    }
}

#[test]
fn parts_that_would_move_nothing_are_rejected() {
    for (part, expected) in [
        ("traffic.route53 = { zone = 'Z1', name = 'a.example', set_identifier = 'one' }".to_owned(), "same record"),
        (
            "traffic.route53 = { zone = 'Z1', name = '{region}.example', values = ['192.0.2.1'] }".into(),
            "different zones",
        ),
        ("traffic.health_switch = { name = 'shop' }".into(), "same value"),
        (format!("compute.kubernetes = {{ deployment = 'a/b', context = 'one' }}\n{RECORD}"), "same workload"),
    ] {
        let errors = ConfigDir::new(&format!("{HEAD}{part}")).load().unwrap_err().to_string();
        assert!(errors.contains(expected), "{part}: {errors}");
    }
}

#[test]
fn patroni_fails_over_locally_first_and_is_demoted_only_after_the_last_write() {
    let part = "rpo = '10s'\ndatabase.patroni.api = ['https://db.{region}.example:8008']\n";
    let grace =
        |loaded: &Loaded| loaded.settings.scenarios[0].local_failover_first.as_ref().map(|local| local.grace.get());
    let loaded = load_parts(part);
    assert_eq!(grace(&loaded), Some(std::time::Duration::from_secs(45)));
    assert_eq!(kinds(&loaded, FAILOVER), "patroni.fence patroni.promote");
    let switchover = "patroni.catch_up patroni.fence patroni.catch_up patroni.fence patroni.catch_up patroni.promote";
    assert_eq!(kinds(&loaded, SWITCHOVER), switchover);
    assert_eq!(kinds(&loaded, REPROTECT), "patroni.fence patroni.rejoin");
    let own = load_parts(&format!("{part}local_failover_first = {{ layer = 'Patroni', grace = '2m' }}"));
    assert_eq!(grace(&own), Some(std::time::Duration::from_secs(120)));
}

#[test]
fn standby_must_be_healthy_unless_it_runs_nothing_or_needs_its_promotion() {
    for (keys, required) in [
        ("compute.autoscaling = { group = 'web' }", [true, true]),
        ("compute.autoscaling = { group = 'web', standby = 0 }", [false, false]),
        ("compute.autoscaling = { group = 'web', standby = { us-east-1 = 2, us-west-2 = 0 } }", [true, false]),
        ("compute.autoscaling = { group = 'web' }\nstandby_healthy = 'after_promotion'", [false, false]),
    ] {
        let loaded = load_parts(&format!("rpo = '10m'\ndatabase.rds.instance = 'shop'\n{keys}\n{RECORD}"));
        let is_required = |region: &str| {
            let mut conditions = loaded.settings.scenarios.iter().flat_map(|scenario| &scenario.requires);
            conditions.any(|condition| condition.to_string() == format!("shop-health-{region} is up"))
        };
        assert_eq!(["us-east-1", "us-west-2"].map(is_required), required, "{keys}");
    }
}

#[test]
fn managed_database_with_a_login_is_also_probed_through_the_api() {
    let url = "url = 'postgresql://db.{region}.example/shop'";
    for (kind, keys) in [("rds", "instance = 'shop'"), ("aurora", "global_cluster = 'shop', cluster = 'shop-{region}'")]
    {
        let loaded = load_parts(&format!("rpo = '10s'\ndatabase.{kind} = {{ {keys}, {url} }}\n{RECORD}"));
        let name = format!("shop-{kind}-return-us-west-2");
        let probe = loaded.probes.iter().find(|probe| probe.name.as_str() == name).unwrap();
        assert_eq!(probe.kind.name(), "rds");
    }
}

const POSTGRES: &str = "rpo = '10s'\ndatabase.postgres = { url = 'postgresql://dr@db.{region}.example' }";

fn step_names(loaded: &Loaded, plan: &str) -> Vec<String> {
    loaded.settings.plan(&plan.into()).unwrap().steps.iter().map(|step| step.name.to_string()).collect()
}

/// Returns a step of a plan and the names of all that it waits for.
fn step_after<'a>(loaded: &'a Loaded, plan: &str, name: &str) -> (&'a kernel::model::Step, Vec<String>) {
    let plan = loaded.settings.plan(&plan.into()).unwrap();
    let step =
        plan.step(&name.into()).unwrap_or_else(|| panic!("no {name} in {:?}", step_names(loaded, plan.name.as_str())));
    (step, kernel::plan::ancestors(plan, &step.name).iter().map(ToString::to_string).collect())
}

fn dns(name: &str) -> String {
    format!(
        "{{ server = '127.0.0.1', zone = 'shop.example', name = '{name}.shop.example', record = 'CNAME', \
         values = ['{name}.{{region}}.example'], key_name = 'k', key.file = '/etc/tsig.key' }}"
    )
}

#[test]
fn rds_switchover_asks_by_sql_and_falls_back_to_the_metric() {
    let loaded =
        load_parts("rpo = '10s'\ndatabase.rds = { instance = 'shop', url = 'postgresql://app@{region}.example' }");
    let expected = "postgres.catch_up rds.fence postgres.sql rds.wait_replica rds.promote_read_replica";
    assert!(kinds(&loaded, SWITCHOVER).starts_with(expected), "{}", kinds(&loaded, SWITCHOVER));
    assert_eq!(step_after(&loaded, SWITCHOVER, "last-metric-rds").0.terms.when.len(), 1);
}

#[test]
fn name_that_cloudfront_uses_as_its_origin_is_the_one_that_moves() {
    let loaded = load_parts(&RECORD.replace("api.shop", "origin.shop"));
    let names: Vec<_> = actions(&loaded, FAILOVER).into_iter().map(|(_, change)| change["name"].clone()).collect();
    assert_eq!(names, ["origin.shop.example"]);
}

#[test]
fn process_stops_before_the_fence_and_starts_after_the_promotion() {
    let commands = "via = ['/usr/bin/ssh', '{region}'], start = ['up'], stop = ['down'], status = ['ask']";
    let loaded = load_parts(&format!("{POSTGRES}\n{RECORD}\ncompute.process = {{ {commands}, active_only = true }}"));
    for plan in [FAILOVER, SWITCHOVER] {
        let (_, earlier) = step_after(&loaded, plan, "start-process");
        assert!(
            ["stop-process", "promote-postgres"].iter().all(|name| earlier.contains(&(*name).to_owned())),
            "{earlier:?}"
        );
    }
    assert!(step_after(&loaded, SWITCHOVER, "fence-postgres").1.contains(&"stop-process".to_owned()));
    assert!(!step_after(&loaded, FAILOVER, "promote-postgres").1.contains(&"stop-process".to_owned()));
    let stop = &step_after(&loaded, FAILOVER, "stop-process").0.work.action().unwrap().params["exec"]["run"];
    assert_eq!(stop["argv"], json!(["/usr/bin/ssh", "us-west-2", "down"]));
}

#[test]
fn record_of_a_database_moves_before_health_is_asked() {
    let record = format!("', record.dns = {} }}", dns("db"));
    let loaded = load_parts(&format!("{}\n{RECORD}", POSTGRES.replace("' }", &record)));
    assert!(step_after(&loaded, FAILOVER, "healthy").1.contains(&"route-postgres-record".to_owned()));
    assert!(step_after(&loaded, FAILOVER, "route-postgres-record").1.contains(&"promote-postgres".to_owned()));
    assert!(crate::config::expand::moves_database_record("route-postgres-record"));
    assert!(!crate::config::expand::moves_database_record("route-api-record"));
    assert!(step_names(&loaded, REPROTECT).contains(&"disconnect-postgres".to_owned()));
    assert!(!step_names(&load_parts(POSTGRES), REPROTECT).contains(&"disconnect-postgres".to_owned()));
}

#[test]
fn traffic_part_that_names_a_database_is_warned_of() {
    for (name, is_warned_of) in [("db", true), ("pg-main", true), ("admin", false)] {
        let loaded = load_parts(&format!("{POSTGRES}\n{RECORD}\ntraffic.dns = {}", dns(name)));
        assert_eq!(loaded.warnings.to_string().contains("database.postgres.record.dns"), is_warned_of, "{name}");
    }
}

#[test]
fn optional_database_neither_starts_nor_holds_a_failover() {
    let loaded =
        load_parts(&format!("{POSTGRES}\ndatabase.redis = {{ url = 'redis://{{region}}.example', optional = true }}"));
    assert!(!format!("{:?}", loaded.settings.scenarios).contains("redis"));
    assert!(step_after(&loaded, FAILOVER, "promote-redis").0.terms.is_of_optional_part());
    assert!(step_names(&loaded, REPROTECT).iter().any(|name| name.ends_with("redis")));
}

#[test]
fn own_step_on_the_old_region_holds_a_failover_only_if_its_author_says_so() {
    use kernel::model::OnError;
    for (keys, on_error, is_warned_of) in [("", OnError::Continue, true), (", on_error = 'park'", OnError::Park, false)]
    {
        let step = format!(
            "steps.stop = {{ stage = 'before_promotion', exec.run.argv = ['/usr/bin/ssh', '{{from}}']{keys} }}"
        );
        let loaded = load_parts(&format!("{POSTGRES}\n{step}"));
        assert_eq!(step_after(&loaded, FAILOVER, "stop").0.on_error, on_error);
        assert_eq!(loaded.warnings.to_string().contains("works on the old region"), is_warned_of);
        assert_ne!(step_after(&loaded, SWITCHOVER, "stop").0.on_error, OnError::Continue);
    }
}
