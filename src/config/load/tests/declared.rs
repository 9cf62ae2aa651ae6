use std::assert_matches;

use super::*;
use crate::config::print::Expanded;
use kernel::model::Plan;

const HEAD: &str = r#"anchors.tcp = ["127.0.0.1:1"]
control.approvers = ["ann", "bob"]
notify.pager.webhook.url = "https://pager.example"
notify.chat.webhook.url = "https://chat.example"
"#;

const SHOP: &str = r#"
[services.shop]
regions = ["a", "b"]
rto = "15m"
rpo = "10s"
health = "https://api.{region}.shop.example/health"
database.redis = { url = { a = "redis://one.example", b = "redis://two.example" } }
compute.kubernetes = { deployment = "shop/api" }
traffic.route53 = { zone = "Z1", name = "api.shop.example", values = { a = ["10.0.0.1"], b = ["10.0.0.2"] } }
"#;

const WEB: &str = r#"
[services.web]
regions = ["a", "b", "c"]
active = "all"
rto = "15m"
health = "https://{region}.web.example/health"
compute.kubernetes = { deployment = "web/front" }
traffic.route53 = { zone = "Z1", name = "web.example", set_identifier = "{region}" }
"#;

const OWN_STEPS: &str = r#"
[services.shop.steps.warm]
stage = "before_traffic"
on_error = "park"
http.request = { url = "https://api.{region}.shop.example/warm?left={from}" }
[services.shop.steps.ask]
stage = "before_promotion"
wait = "1s"
[services.shop.steps.announce]
stage = "afterwards"
task = { message = "Now in {region}." }
[services.shop.steps.backups]
stage = "after_rejoin"
wait = "1s"
"#;

fn config(text: &str) -> ConfigDir {
    ConfigDir::new(&format!("{HEAD}{text}"))
}

fn load_clean(text: &str) -> Loaded {
    let loaded = config(text).load_ok();
    assert!(loaded.warnings.is_empty(), "{}", loaded.warnings);
    loaded
}

fn plan<'a>(loaded: &'a Loaded, name: &str) -> &'a Plan {
    loaded.settings.plan(&name.into()).unwrap_or_else(|| panic!("no plan {name}"))
}

/// Asserts that each step waits for the one before it.
#[track_caller]
fn assert_order(plan: &Plan, steps: &[&str]) {
    for pair in steps.windows(2) {
        let before = kernel::plan::ancestors(plan, &pair[1].into());
        assert!(before.contains(&kernel::model::StepName::from(pair[0])), "{pair:?}: {before:?}");
    }
}

fn target<'a>(plan: &'a Plan, step: &str) -> &'a str {
    &plan.step(&step.into()).and_then(|step| step.work.action()).unwrap_or_else(|| panic!("no action {step}")).target
}

#[test]
fn each_direction_runs_in_the_safe_order() {
    let loaded = load_clean(&format!("{SHOP}{OWN_STEPS}"));
    for (from, to, old, new, address) in [("a", "b", "one", "two", "10.0.0.2"), ("b", "a", "two", "one", "10.0.0.1")] {
        let scenario = loaded.settings.scenario(&format!("shop-{from}-to-{to}").as_str().into()).unwrap();
        assert_eq!(
            scenario.when.to_string(),
            format!("any of (shop-health-{from} is down, shop-redis-{from} is down)")
        );
        assert_eq!(scenario.replication[0].standby.as_str(), format!("shop-redis-{to}"));
        assert_eq!((scenario.severity.0.as_str(), scenario.confirm_for), ("P1", HumanDuration::secs(30)));

        let failover = plan(&loaded, &format!("shop-failover-{from}-to-{to}"));
        assert_order(
            failover,
            &["ask", "fence-redis", "promote-redis", "warm", "healthy", "route-route53", "announce"],
        );
        assert_order(failover, &["grow-kubernetes", "warm"]);
        assert!(target(failover, "fence-redis").contains(old) && target(failover, "promote-redis").contains(new));
        assert!(target(failover, "route-route53").contains(address));
        assert!(target(failover, "warm").contains(&format!("api.{to}.")));
        assert_eq!(failover.step(&"fence-redis".into()).unwrap().on_error, OnError::Continue);
        assert!(failover.step(&"announce".into()).unwrap().terms.post_recovery);

        let switchover = plan(&loaded, &format!("shop-switchover-{from}-to-{to}"));
        assert_order(switchover, &["grow-kubernetes", "healthy", "fence-redis", "promote-redis", "route-route53"]);
        assert_ne!(switchover.step(&"fence-redis".into()).unwrap().on_error, OnError::Continue);

        // While `from` is active, only the other region is fenced and overwritten.
        let pair = scenario.regions.as_ref().unwrap();
        let reprotect = plan(&loaded, pair.reprotect.as_ref().unwrap().as_str());
        assert_order(reprotect, &["fence-redis", "rejoin-redis", "shrink-kubernetes", "backups"]);
        assert!(target(reprotect, "fence-redis").contains(new));
        assert!(target(plan(&loaded, pair.fence.as_ref().unwrap().as_str()), "fence-redis").contains(new));
    }
}

#[test]
fn settings_of_the_service_reach_every_direction() {
    let keys = "mode = \"alert-only\"\napprovals = 2\nconfirm_for = \"5s\"\nfence = \"required\"\n\
                standby_healthy = \"always\"\nwhen = \"shop-redis-{region}\"\n\
                [severities.urgent]\nrto = \"1h\"\nrpo = \"1m\"\n[severities.minor]\n";
    let loaded = load_clean(&format!("{}{keys}", SHOP.replace("rto = \"15m\"\nrpo = \"10s\"\n", "")));
    for scenario in &loaded.settings.scenarios {
        let pair = scenario.regions.as_ref().unwrap();
        assert_eq!((scenario.mode, scenario.approvals, scenario.severity.0.as_str()), (Mode::AlertOnly, 2, "urgent"));
        assert_eq!((scenario.rto, scenario.rpo), (HumanDuration::secs(3600), Some(HumanDuration::secs(60))));
        assert_eq!(scenario.when.to_string(), format!("shop-redis-{} is down", pair.from));
        assert_eq!(scenario.requires.last().unwrap().to_string(), format!("shop-health-{} is up", pair.to));
        let failover = plan(&loaded, scenario.plan.as_ref().unwrap().as_str());
        assert_eq!(failover.step(&"fence-redis".into()).unwrap().on_error, OnError::Park);
    }
}

#[test]
fn all_databases_are_fenced_before_any_is_promoted() {
    let second = "database.redis = [{ url = \"redis://one.{region}\" }, { url = \"redis://two.{region}\" }]\n#";
    let loaded = load_clean(&SHOP.replace("database.redis", second));
    let failover = plan(&loaded, "shop-failover-a-to-b");
    assert_order(failover, &["fence-redis", "promote-redis-2", "route-route53"]);
    assert_order(failover, &["fence-redis-2", "promote-redis", "route-route53"]);
    assert_eq!(loaded.settings.scenarios[0].replication.len(), 2);
}

#[test]
fn template_declares_many_services_in_three_regions() {
    let names: Vec<String> = (0..20).map(|number| format!("s{number}")).collect();
    let loaded = load_clean(&format!(
        r#"[each.service]
        of = {names:?}
        [each.service.services.SERVICE]
        regions = ["a", "b", "c"]
        rto = "15m"
        rpo = "10s"
        database.redis.url = "redis://SERVICE.{{region}}.example"
        [services.s1]
        rpo = "1s"
        after = ["s0"]
        [probes.s1-redis-b]
        fall = 5"#
    ));
    assert_eq!(loaded.settings.scenarios.len(), 20 * 6);
    assert_eq!(loaded.settings.scenario(&"s1-c-to-b".into()).unwrap().rpo, Some(HumanDuration::secs(1)));
    assert_eq!(loaded.settings.probe(&"s1-redis-b".into()).unwrap().fall, 5);
}

#[test]
fn lost_region_is_drained_and_returns_gradually() {
    let loaded = load_clean(WEB);
    let scenario = loaded.settings.scenario(&"web-drain-b".into()).unwrap();
    assert_eq!(scenario.failback_after, Some(HumanDuration::secs(300)));
    assert_eq!(scenario.requires[0].to_string(), "any of (web-health-a is up, web-health-c is up)");
    let drain = plan(&loaded, "web-drain-b");
    assert_order(drain, &["grow-kubernetes-c", "route-route53"]);
    assert!(target(drain, "grow-kubernetes-c").contains("‹load_percent›%"), "{}", target(drain, "grow-kubernetes-c"));
    assert!(target(drain, "route-route53").ends_with("to b 0"));
    let pair = load_clean(&WEB.replace(", \"c\"]", "]"));
    assert!(target(plan(&pair, "web-drain-b"), "route-route53").ends_with("to a 100, b 0"));
    let restore = plan(&loaded, "web-restore-b");
    assert_order(restore, &["route-route53-10", "hold-10", "route-route53-50", "hold-50", "route-route53-100"]);
    assert!(target(restore, "route-route53-10").ends_with("b 10"));
    assert_eq!(restore.step(&"hold-10".into()).unwrap().on_error, OnError::Compensate);
    assert_eq!(kernel::plan::with_target_scenarios(loaded.settings.clone()).scenarios.len(), 3, "one page for a loss");
}

#[test]
fn service_without_parts_only_alerts() {
    let loaded =
        load_clean("[services.x]\nregions = [\"a\", \"b\"]\nrto = \"5m\"\nhealth.tcp.address = \"{region}.x:1\"");
    assert_matches!(loaded.settings.scenarios.as_slice(), [only] if only.plan.is_none());
}

#[test]
fn drills_cover_both_directions() {
    let drill = "[services.shop.drills.staging]\nskip = [\"fence-redis\", \"promote-redis\", \"grow-kubernetes\"]\n\
                 steps.route-route53.route53.upsert_alias.name = \"{region}.staging.example\"\n";
    let loaded = load_clean(&format!("{SHOP}{drill}"));
    let targets: Vec<&str> =
        loaded.settings.drills.all.iter().map(|drill| target(&drill.plan, "route-route53")).collect();
    assert!(targets[0].contains("b.staging") && targets[1].contains("a.staging"), "{targets:?}");
}

#[test]
fn each_mistake_is_reported_once_at_its_line() {
    let written = format!("{SHOP}{OWN_STEPS}");
    let in_template = format!(
        "[each.service]\nof = [\"x\", \"y\"]{}",
        written.replace("[services.shop", "[each.service.services.SERVICE")
    );
    let mut failures = Vec::new();
    for (old, new, code, path) in [
        ("\"Z1\"", "\"Z 1\"", "bad_zone", "traffic.route53.zone"),
        ("10.0.0.2", "ten", "bad_record", "traffic.route53.values.b[0]"),
        ("10.0.0.2", "10.0.0.1", "same_in_both", "traffic.route53"),
        ("zone = \"Z1\"", "zone = 1", "wrong_value", "traffic.route53.zone"),
        ("zone = \"Z1\", ", "", "missing_key", "traffic.route53"),
        ("zone =", "tll = \"1s\", zone =", "unknown_key", "traffic.route53.tll"),
        ("redis://two", "http://two", "bad_url", "database.redis.url.b"),
        ("redis://two", "redis://:hunter2@two", "plain_secret", "database.redis.url.b"),
        (", b = \"redis://two.example\"", "", "missing_region", "database.redis.url"),
        (" b = \"redis", " bb = \"redis", "unknown_name", "database.redis.url.bb"),
        ("database.redis", "database.reddis", "unknown_key", "database.reddis"),
        ("{ deployment", "{ profile = \"x\", deployment", "unknown_key", "compute.kubernetes.profile"),
        ("api.{region}.shop.example/health", "api.{regoin}.example", "unknown_placeholder", "health"),
        ("api.{region}.shop.example/health", "api.example", "same_in_both", "health"),
        ("https://api.{region}.shop.example/health", "{region}", "bad_url", "health"),
        ("rto = \"15m\"", "rto = \"1m\"", "rto_out_of_reach", "rto"),
        ("rto = \"15m\"", "rto = 15", "wrong_value", "rto"),
        ("rto = \"15m\"", "rto = \"15m\"\nseverty = \"P0\"", "unknown_key", "severty"),
        ("rto = \"15m\"", "rto = \"15m\"\nunless = [\"gone-{region}\"]", "unknown_name", "unless[0]"),
        ("rto = \"15m\"", "rto = \"15m\"\nactive = \"all\"", "contradiction", "active"),
        ("[\"a\", \"b\"]", "[\"a\", \"a\"]", "twice", "regions[1]"),
        ("\"afterwards\"", "\"later\"", "unknown_value", "steps.announce.stage"),
        ("task = {", "timeout = \"0s\"\ntask = {", "zero", "steps.announce.timeout"),
        ("steps.warm]", "steps.healthy]", "ambiguous_name", "steps.healthy"),
    ] {
        for (text, table) in [(&written, "services.shop"), (&in_template, "each.service.services.SERVICE")] {
            assert!(text.contains(old), "{old}");
            let errors = config(&text.replacen(old, new, 1)).errors();
            let found: Vec<_> = errors.iter().map(|error| (error.code, error.path.clone())).collect();
            let is_located = found == [(code, format!("{table}.{path}"))] && errors.0[0].line > 4;
            if !is_located || errors.render(false).contains("hunter2") {
                failures.push(format!("{new}: {found:?}\n{errors}"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert_eq!(config(&SHOP.replace("rpo = \"10s\"", "")).codes_except(&[]), ["missing_key"]);
}

#[test]
fn mistake_in_an_override_is_reported_where_it_is_written() {
    let errors = config(&format!("{SHOP}[probes.shop-health-a]\nfall = 0")).errors();
    assert_eq!(errors.iter().map(|error| error.path.as_str()).collect::<Vec<_>>(), ["probes.shop-health-a.fall"]);
}

#[test]
fn expanded_configuration_has_the_same_meaning() {
    let declared = config(&format!("{SHOP}{OWN_STEPS}{WEB}[severities.z]\n[severities.\"a.b\"]\n"));
    let tiered = LoadOptions::file_only(example("tiered-recovery/failoverd.toml"));
    for options in [&declared.options, &tiered] {
        let text = Expanded::read(options).unwrap().text;
        // Targets are printed as they are written, before the services.
        let (_, generated) = text.split_once("[services.").unwrap();
        assert!(!generated.contains("{region}") && !text.contains("[each"), "{text}");
        let (original, expanded) = (load(options).unwrap(), ConfigDir::new(&text).load_ok());
        assert!(expanded.warnings.is_empty(), "{}", expanded.warnings);
        assert!(original.settings == expanded.settings, "{text}");
        assert_eq!(original.hash, expanded.hash);
    }
}

#[test]
fn expanded_configuration_masks_secrets() {
    let step = "[services.shop.steps.call]\nstage = \"afterwards\"\n\
                http.request = { url = \"https://x.example\", json = { api_key = \"hunter2\", db = \"redis://:hunter2@x\" } }";
    let expanded = Expanded::read(&config(&format!("{SHOP}{step}")).options).unwrap();
    assert!(expanded.text.starts_with("# Values that look like secrets"), "{}", expanded.text);
    assert!(!format!("{}{}", expanded.text, expanded.tree).contains("hunter2"));
    ConfigDir::new(&expanded.text).load_ok();
}

#[test]
fn declaration_keys_match_the_schema() {
    use crate::config::raw::declaration::Declaration;
    let schema = schemars::schema_for!(Declaration).to_value();
    let mut keys: Vec<&str> = Declaration::KEYS.into_iter().chain(["regions"]).collect();
    keys.sort_unstable();
    assert_eq!(schema["properties"].as_object().unwrap().keys().collect::<Vec<_>>(), keys);
}

#[test]
fn services_of_one_server_get_the_strictest_settings() {
    let cart = SHOP.replace("shop", "cart").replace(r#"rpo = "10s""#, "rpo = \"20s\"\nmode = \"alert-only\"");
    let loaded = config(&format!("{SHOP}{}", cart.replace("two.example", "two.example/1"))).load_ok();
    assert!(loaded.warnings.to_string().contains("cart shares a database with shop"), "{}", loaded.warnings);
    for scenario in &loaded.settings.scenarios {
        assert_eq!(scenario.mode, kernel::model::Mode::AlertOnly);
        assert_eq!(scenario.rpo, Some(kernel::model::HumanDuration::secs(10)));
    }
    let apart = config(&format!("{SHOP}{}", cart.replace("redis://", "redis://cart."))).load_ok();
    assert!(!apart.warnings.to_string().contains("shares a database"), "{}", apart.warnings);
}

#[test]
fn variable_in_a_url_loads_with_a_warning() {
    let warnings = |url: &str| {
        let loaded = ConfigDir::new(&format!("notify.pager.webhook.url = \"{url}\"")).load_ok();
        loaded.warnings.render(false)
    };
    let shown = warnings("https://hooks.example/T0123/${TOKEN}");
    assert!(shown.contains("`${TOKEN}` is not filled in") && !shown.contains("T0123"), "{shown}");
    assert!(!warnings("https://hooks.example/$metadata").contains("is not filled in"));
}

#[test]
fn common_mistakes_in_the_ten_lines_are_named() {
    let right = r#"[services.shop]
regions = ["us-east-1", "us-west-2"]
rto = "15m"
rpo = "10m"
health = "https://api.{region}.shop.example/health"
database.rds.instance = "shop"
traffic.route53 = { zone = "Z123", name = "api.shop.example", target = "lb.{region}.elb.amazonaws.com" }
"#;
    for (old, new, advice) in [
        (", target = \"lb.{region}.elb.amazonaws.com\"", "", "`target` is missing"),
        ("api.{region}", "api.${region}", "`${region}` is not filled in"),
        ("lb.{region}", "lb.{{region}}", "`{{region}}` is not filled in"),
        ("\"15m\"", "“15m”", "typographic quote"),
        ("rto = ", "rto =\u{a0}", "no-break space"),
        ("us-west-2", "us-wset-2", "did you mean `us-west-2`?"),
        ("us-west-2", "us-west2", "did you mean `us-west-2`?"),
        ("rto = ", "RTO = ", "did you mean `rto`?"),
        ("traffic.route53 = ", "[services.shpo.traffic]\nroute53 = ", "did you mean `shop`?"),
        ("rpo = \"10m\"", "", "add `rpo = \"10m\"`"),
    ] {
        let errors = ConfigDir::new(&right.replace(old, new)).errors();
        let first = errors.iter().find(|found| found.level == Level::Error).unwrap();
        assert!(format!("{} {}", first.message, first.fix).contains(advice), "{new}: {errors}");
    }
    // AWS opens regions that this release does not know.
    let (without_traffic, _) = right.split_once("traffic").unwrap();
    ConfigDir::new(&without_traffic.replace("us-west-2", "us-west-3")).load_ok();
}
