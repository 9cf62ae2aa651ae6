//! Tests of the diagnostics for invalid plans and actions.

use super::*;

#[test]
fn invalid_plans_are_reported() {
    let rds = "rds.promote_read_replica = { region = \"us-west-2\", instance = \"a\" }";
    let redis = "redis.promote = { url = \"redis://a\" }";
    for (text, expected) in [
        ("[plans.p]\nsteps = {}".to_owned(), vec!["1:8 empty"]),
        ("[plans.p]".to_owned(), vec!["1:8 missing_key"]),
        ("[plans.p.steps.x]\nafter = []".to_owned(), vec!["1:16 not_exactly_one"]),
        (format!("[plans.p.steps.x]\n{rds}\nwait = \"1s\""), vec!["3:1 not_exactly_one"]),
        ("[plans.p.steps.x]\nafter = [\"y\"]\nwait = \"1s\"".to_owned(), vec!["2:10 unknown_name"]),
        ("[plans.p.steps.x]\nafter = [\"x\"]\nwait = \"1s\"".to_owned(), vec!["2:1 circle"]),
        ("[plans.p.steps.x]\nverify.probe = { probe = \"c\" }".to_owned(), vec!["2:26 unknown_name"]),
        ("[plans.p.steps.x]\ntimeout = \"1s\"\nwait = \"2s\"".to_owned(), vec!["2:11 timeout_too_short"]),
        ("[plans.p.steps.x]\nestimate = \"1h\"\nwait = \"2s\"".to_owned(), vec!["2:12 timeout_too_short"]),
        (format!("[plans.p.steps.x]\n{redis}\n[plans.p.steps.y]\n{redis}"), vec!["3:16 two_promotions"]),
        (
            format!("[plans.p]\npoint_of_no_return = \"x\"\n[plans.p.steps.x]\n{rds}\n[plans.p.steps.y]\n{redis}"),
            vec!["2:22 promotion_before_point"],
        ),
        (
            format!(
                "[plans.p.steps.x]\n{redis}\n[plans.p.steps.r]\nroute53.upsert_alias = {{ zone = \"Z\", name = \"a.b\", values = [\"192.0.2.1\"] }}"
            ),
            vec!["3:16 route_before_promotion"],
        ),
        (format!("[plans.p.steps.x]\n{redis}\non_error = \"continue\""), vec!["3:12 goes_on_without"]),
        (
            "[plans.p.steps.x]\napproval = { message = \"m\" }\non_error = \"continue\"".to_owned(),
            vec!["3:12 goes_on_without"],
        ),
        ("[plans.p.steps.x]\nwait = \"1s\"\non_error = \"continue\"".to_owned(), vec![]),
        (
            format!("[regions.us-west-2]\nrole = \"primary\"\n[plans.p.steps.x]\n{rds}"),
            vec!["3:16 promotes_in_primary"],
        ),
    ] {
        assert_eq!(diagnose_snippet(&text), expected, "{text}");
    }
}

/// Returns the diagnostics with `code`, and asserts that they are errors.
fn errors_with_code(text: &str, code: &str) -> Vec<String> {
    let diagnostics = ConfigDir::new(text).load().err();
    let diagnostics = diagnostics.iter().flat_map(|diagnostics| diagnostics.iter());
    diagnostics
        .filter(|diagnostic| diagnostic.code == code)
        .map(|diagnostic| {
            assert_eq!(diagnostic.level, Level::Error);
            format!("{}; {}", diagnostic.message, diagnostic.fix)
        })
        .collect()
}

/// S6 is mandatory, even in a plan for several services: a routing step must wait for every promotion or for a
/// verification of its target.
#[test]
fn routing_must_follow_promotion_or_verification() {
    let routing_errors = |after: &str, on_error: &str| {
        let plan = format!(
            "[probes.b]\ntcp = {{ address = \"b:1\" }}\n[plans.p.steps.db]\nredis.promote = {{ url = \"redis://a\" }}\n\
             [plans.p.steps.cache]\nredis.promote = {{ url = \"redis://c\", service = \"c\" }}\n\
             [plans.p.steps.seen]\nverify.probe = {{ probe = \"b\" }}\non_error = \"{on_error}\"\n\
             [plans.p.steps.between]\nafter = [\"cache\"]\nwait = \"1s\"\n[plans.p.steps.r]\nafter = [{after}]\n\
             route53.upsert_alias = {{ zone = \"Z\", name = \"a.b\", values = [\"192.0.2.1\"] }}"
        );
        errors_with_code(&plan, "route_before_promotion")
    };
    for (after, on_error, not_awaited) in [
        ("", "park", Some("`db` and `cache`")),
        ("\"db\"", "park", Some("`cache`")),
        ("\"between\"", "park", Some("`db`")),
        ("\"seen\"", "continue", Some("`db` and `cache`")),
        ("\"db\", \"between\"", "park", None),
        ("\"seen\"", "park", None),
        ("\"seen\"", "compensate", None),
    ] {
        let reported = routing_errors(after, on_error);
        match not_awaited {
            None => assert_eq!(reported, Vec::<String>::new(), "{after}"),
            Some(names) => {
                assert_eq!(reported.len(), 1, "{after}: {reported:?}");
                assert!(
                    reported[0].contains(&format!("does not wait for {names}; list it below {names}")),
                    "{reported:?}"
                );
            }
        }
    }
}

/// S7: a fence precedes every promotion and is not allowed to fail.
#[test]
fn a_fence_guards_every_promotion() {
    let fence_errors = |effect: &str, on_error: &str, after: &str| {
        let plan = format!(
            "[plans.p.steps.f]\nhttp.request = {{ url = \"https://x\", effect = \"{effect}\" }}\non_error = \"{on_error}\"\n\
             [plans.p.steps.db]\nafter = [\"f\"]\nredis.promote = {{ url = \"redis://a\" }}\n\
             [plans.p.steps.cache]\nafter = [{after}]\nredis.promote = {{ url = \"redis://c\", service = \"c\" }}"
        );
        errors_with_code(&plan, "fence_guards_nothing")
    };
    let early = fence_errors("fence", "park", "");
    assert!(early.len() == 1 && early[0].contains("cache") && !early[0].contains("`db`"), "{early:?}");
    let fails = fence_errors("fence", "continue", "\"db\"");
    assert!(fails.len() == 1 && fails[0].contains("still accepts writes"), "{fails:?}");
    for (effect, on_error, after) in
        [("fence", "park", "\"db\""), ("fence", "compensate", "\"f\""), ("call", "continue", "")]
    {
        assert_eq!(fence_errors(effect, on_error, after), Vec::<String>::new(), "{effect} {on_error} {after}");
    }
    let fence_only =
        "[plans.p.steps.f]\nhttp.request = { url = \"https://x\", effect = \"fence\" }\non_error = \"continue\"";
    assert_eq!(errors_with_code(fence_only, "fence_guards_nothing"), Vec::<String>::new(), "there is nothing to guard");
}

#[test]
fn invalid_actions_are_reported() {
    for (text, expected) in [
        ("kubernetes.scale = { deployment = \"api\", replicas = 1 }", vec!["2:35 bad_deployment"]),
        ("kubernetes.scale = { deployment = \"a/b/c\", replicas = 1 }", vec!["2:35 bad_deployment"]),
        ("kubernetes.scale = { deployment = \"a/b\", replicas = 0 }", vec!["2:53 nothing_to_do"]),
        ("kubernetes.scale = { deployment = \"a/b\", replicas = -1 }", vec!["2:53 wrong_value"]),
        ("sns.publish = { topic = \"x\", message = \"m\" }", vec!["2:25 bad_topic"]),
        ("rds.promote_read_replica = { region = \"west\", instance = \"a\" }", vec!["2:39 odd_region"]),
        ("rds.promote_read_replica = { region = \"us-west-2\", instance = \"a.b\" }", vec!["2:63 bad_instance"]),
        ("http.request = { url = \"https://x\", body = \"\", json = 1 }", vec!["2:55 not_exactly_one"]),
        ("http.request = { url = \"x\" }", vec!["2:24 bad_url"]),
        ("route53.upsert_alias = { zone = \"Z\", name = \"a.b\" }", vec!["2:9 not_exactly_one"]),
        ("route53.upsert_alias = { zone = \"Z\", name = \"a.b\", target = \"c.d\" }", vec!["2:61 missing_key"]),
        (
            "route53.upsert_alias = { zone = \"Z\", name = \"a.b\", target = \"c.d\", target_zone = \"Y\", values = [\"1\"] }",
            vec!["2:87 not_exactly_one"],
        ),
        (
            "route53.upsert_alias = { zone = \"Z\", name = \"a.b\", record = \"CNAME\", target = \"c.d\", target_zone = \"Y\" }",
            vec!["2:61 bad_record"],
        ),
        ("route53.upsert_alias = { zone = \"Z\", name = \"a.b\", values = [\"c.d\"] }", vec!["2:62 bad_record"]),
        (
            "route53.upsert_alias = { zone = \"Z\", name = \"a.b\", target = \"c.cloudfront.net.\", target_zone = \"Y\", evaluate_target_health = true }",
            vec!["2:96 bad_zone", "2:126 bad_record"],
        ),
        (
            "route53.upsert_alias = { zone = \"Z\", name = \"a.b\", values = [\"192.0.2.1\"], ttl = \"1h\" }",
            vec!["2:82 long_ttl"],
        ),
        (
            "route53.upsert_alias = { zone = \"Z\", name = \"a.b\", values = [\"1.2.3.4\"], role_arn = \"dns\" }",
            vec!["2:85 no_role"],
        ),
        (
            "route53.upsert_alias = { zone = \"Z\", name = \"a.b\", values = [\"1.2.3.4\"], external_id = \"x\" }",
            vec!["2:88 missing_key"],
        ),
        ("role_arn = \"arn:aws:iam::123456789012:role/dns\"\nwait = \"1s\"", vec!["2:12 no_role"]),
        ("exec.run = { argv = [\"true\"] }", vec!["2:22 not_absolute"]),
        ("exec.run = { argv = [] }", vec!["2:14 empty"]),
        ("exec.run = { argv = [\"/bin/sh\", \"-c\", \"x\"] }", vec!["2:14 through_a_shell"]),
        ("exec.run = { argv = [\"/x\"], time_limit = \"1m\" }", vec!["2:42 longer_than_apply"]),
        ("exec.run = { argv = [\"/x\"], time_limit = \"1m\", job = true }", vec!["2:42 contradiction"]),
        ("exec.run = { argv = [\"/x\"] }\ntimeout = \"4h\"", vec!["3:11 longer_than_apply"]),
        ("exec.run = { argv = [\"/x\"], output_limit = 1 }", vec!["2:44 too_small"]),
        ("exec.run = { argv = [\"/x\"], env = { DB_PASSWORD = \"abc\" } }", vec!["2:51 plain_secret"]),
        ("exec.run = { argv = [\"/x\"], effect = \"verify\", idempotent = true }", vec!["2:61 contradiction"]),
        ("dns.verify = { name = \"a.b\" }", vec!["2:5 not_exactly_one"]),
        ("dns.verify = { name = \"a\", values = [\"1\"] }", vec!["2:23 bad_name"]),
        (
            "dns.update = { server = \"s\", zone = \"z.b\", name = \"a.c\", values = [\"1.2.3.4\"], key_name = \"k\", key = { file = \"/x\" } }",
            vec!["2:37 bad_zone"],
        ),
        (
            "dns.update = { server = \"s\", zone = \"b\", name = \"a.b\", values = [\"c.d\"], key_name = \"k\", key = { file = \"/x\" } }",
            vec!["2:66 bad_record"],
        ),
        (
            "cloudflare.dns = { zone = \"b.c\", name = \"a.b\", content = \"1.2.3.4\", token = { file = \"/x\" } }",
            vec!["2:27 bad_zone"],
        ),
        ("http.request = { url = \"https://x\", method = \"GET\", outputs = { a = \"b\" } }", vec!["2:69 bad_pointer"]),
    ] {
        assert_eq!(diagnose_snippet(&format!("[plans.p.steps.x]\n{text}")), expected, "{text}");
    }
}

#[test]
fn invalid_kubernetes_actions_are_reported() {
    for (text, expected) in [
        ("set_env = { deployment = \"a/b\" }", "nothing_to_do"),
        ("set_env = { deployment = \"a\", unset = [\"A\"] }", "bad_deployment"),
        ("set_env = { deployment = \"a/b\", env = { A = \"1\" }, unset = [\"A\"] }", "set_and_unset"),
        ("set_env = { deployment = \"a/b\", env = { \"A=\" = \"1\" } }", "bad_variable"),
        ("set_env = { deployment = \"a/b\", env = { DB_PASSWORD = \"zzz\" } }", "plain_secret"),
        ("rollout_restart = { }", "not_exactly_one"),
        ("rollout_restart = { deployment = \"a/b\", namespace = \"a\" }", "not_exactly_one"),
        ("rollout_restart = { deployments = [\"a\"] }", "bad_deployment"),
        ("rollout_restart = { deployment = \"a/b\", selector = \"a=b\" }", "missing_key"),
        ("rollout_restart = { namespace = \"a\", selector = \"\" }", "empty_selector"),
        ("rollout_status = { namespace = \"A\" }", "bad_name"),
        ("rollout_undo = { deployment = \"a/b\", to_revision = 0 }", "zero"),
        ("secret = { secret = \"a\", data = { host = \"b\" } }", "bad_secret"),
        ("secret = { secret = \"a/b\", data = { } }", "empty"),
        ("secret = { secret = \"a/b\", data = { \"a b\" = \"b\" } }", "bad_key"),
        ("secret = { secret = \"a/b\", data = { db_password = \"zzz\" } }", "plain_secret"),
        ("secret = { secret = \"a/b\", data = { url = \"redis://u:zzz@b\" } }", "plain_secret"),
        ("wait = { resource = \"node\", condition = \"Ready\" }", "bad_resource"),
        ("wait = { resource = \"node/a\" }", "not_exactly_one"),
        ("wait = { resource = \"node/a\", pointer = \"/a\" }", "missing_key"),
        ("wait = { resource = \"node/a\", pointer = \"a\", equals = 1 }", "bad_pointer"),
        ("pods_ready = { namespace = \"a\", at_least = 0 }", "zero"),
        ("endpoints_ready = { }", "not_exactly_one"),
        ("endpoints_ready = { service = \"a\" }", "bad_service"),
        ("create_job = { cron_job = \"a\" }", "bad_cron_job"),
        ("cordon = { nodes = [\"a\"], selector = \"a=b\" }", "not_exactly_one"),
        ("cordon = { selector = \" \" }", "empty_selector"),
        ("delete_pods = { namespace = \"a\", selector = \"\" }", "empty_selector"),
    ] {
        let reported = diagnose_snippet(&format!("[plans.p.steps.x]\nkubernetes.{text}"));
        assert!(reported.len() == 1 && reported[0].ends_with(expected), "{text}: {reported:?}");
    }
    for (statement, expected) in [
        (r#""INSERT INTO a VALUES ($1)", parameters = [{ param = "w" }]"#, false),
        (r#"{ join = ["INSERT INTO a VALUES ('", { param = "w" }, "')"] }"#, true),
        (r#"{ join = ["DELETE FROM ", { param = "w" }] }"#, false),
    ] {
        let boilerplate = "[plans.p.parameters.w]\n[plans.p.steps.x]\npostgres.sql = { url = \"postgresql://a\"";
        let reported = diagnose_snippet(&format!(
            "{boilerplate}, read_only = false, idempotent = true, statement = {statement} }}"
        ));
        assert_eq!(
            reported.iter().any(|entry| entry.ends_with("value_in_statement")),
            expected,
            "{statement}: {reported:?}"
        );
        assert_eq!(reported.len(), usize::from(expected), "{statement}: {reported:?}");
    }
    for text in ["{ }", "{ schedule = \"a\", backup = \"b\" }"] {
        let reported = diagnose_snippet(&format!("[plans.p.steps.x]\nvelero.restore = {text}"));
        assert!(reported.len() == 1 && reported[0].ends_with("not_exactly_one"), "{text}: {reported:?}");
    }
    let reported = diagnose_snippet("[plans.p.steps.x]\nvelero.restore = { schedule = \"A B\" }");
    assert!(reported.len() == 1 && reported[0].ends_with("bad_name"), "{reported:?}");
}
