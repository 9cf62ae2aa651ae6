//! Tests of the diagnostics for invalid configurations.

mod plans;

use super::*;

/// Returns `line:column code` for each diagnostic.
fn diagnose(text: &str) -> Vec<String> {
    ConfigDir::new(text)
        .errors()
        .iter()
        .map(|diagnostic| format!("{}:{} {}", diagnostic.line, diagnostic.column, diagnostic.code))
        .collect()
}

/// Returns `line:column code` for each error and warning of a partial configuration, except those that any minimal
/// probe, scenario or plan produces.
pub(super) fn diagnose_snippet(text: &str) -> Vec<String> {
    let boilerplate =
        "\n[probes.a]\ntcp = { address = \"a:1\" }\n[probes.b]\npostgres = { url = \"postgresql://b\" }\n";
    ConfigDir::new(&format!("{text}{boilerplate}"))
        .diagnostics()
        .iter()
        .filter(|diagnostic| {
            !["no_anchors", "one_route", "nothing_required", "loss_not_bounded", "any_replica"]
                .contains(&diagnostic.code)
        })
        .map(|diagnostic| format!("{}:{} {}", diagnostic.line, diagnostic.column, diagnostic.code))
        .collect()
}

const MANY_ERRORS: &str = r#"[daemon]
mode = "atuo"
stat = "x"
[defaults.probe]
fall = "3"
timeout = "5 parsecs"
[regions.us-east-1]
role = "primary"
[probes.api]
region = "us-east-2"
http = { url = "https://api.example", method = "FETCH" }
[probes.two]
http = { url = "ftp://x" }
tcp = { address = "x" }
[probes.db]
postgres = { expect = "primry" }
[groups.a]
any = ["b"]
[groups.b]
any = ["a", "api"]
[scenarios.s]
severity = "P0"
when = { at_least = 4, of = ["apii", "db", { probe = "two", weight = 0 }] }
rto = "10m"
plan = "plann"
whenn = 3
[plans.plan.steps.x]
after = ["y"]
wait = "3s"
[plans.plan.steps.y]
after = ["x"]
rds.promot = { region = "x" }
[anchors]
tcp = ["1.1.1.1"]
at_least = 2
[notify.a]
sns = { topic = "critical" }
[bogus]
"#;

#[test]
fn all_diagnostics_are_reported_at_once() {
    assert_eq!(
        diagnose(MANY_ERRORS),
        [
            "2:8 unknown_value",
            "3:1 unknown_key",
            "5:8 wrong_value",
            "6:11 wrong_value",
            "10:10 unknown_name",
            "11:48 bad_method",
            "13:16 bad_url",
            "14:1 not_exactly_one",
            "16:1 missing_key",
            "16:23 unknown_value",
            "20:8 circle",
            "21:12 missing_key",
            "23:21 impossible_quorum",
            "23:30 unknown_name",
            "23:70 zero",
            "25:8 unknown_name",
            "26:1 unknown_key",
            "28:1 circle",
            "32:5 unknown_value",
            "34:8 bad_address",
            "35:12 impossible_quorum",
            "36:2 one_route",
            "37:17 bad_topic",
            "38:2 unknown_key",
        ]
    );
}

#[test]
fn diagnostic_shows_source_and_fix() {
    let config = ConfigDir::new("[daemon]\nmode = \"atuo\"\n");
    let diagnostics = config.errors();
    let text = diagnostics.render(false);
    for part in ["failoverd.toml:2:8]", "mode = \"atuo\"", "daemon.mode", "did you mean `auto`?", "1 error, 0 warnings"]
    {
        assert!(text.contains(part), "{part} is not in\n{text}");
    }
    assert!(!text.contains('\u{1b}'));
    assert!(diagnostics.render(true).contains('\u{1b}'));
    let json = diagnostics.to_json();
    assert_eq!(json[0]["line"], 2);
    assert_eq!(json[0]["column"], 8);
    assert_eq!(json[0]["code"], "unknown_value");
    assert_eq!(json[0]["path"], "daemon.mode");
    assert_eq!(json[0]["level"], "error");
}

#[test]
fn syntax_errors_are_reported_for_every_file() {
    let config = ConfigDir::new("[daemon\nname = 1\nname = 2\n").with_fragment("a.toml", "x = = 1");
    let diagnostics = config.errors();
    assert!(diagnostics.iter().all(|diagnostic| diagnostic.code == "syntax" && diagnostic.line > 0), "{diagnostics}");
    let files: std::collections::BTreeSet<&str> =
        diagnostics.iter().map(|diagnostic| diagnostic.source.as_str()).collect();
    assert_eq!(files.len(), 2);
    let huge = ConfigDir::new("[policy]\nfailover_limit = 99999999999999999999\nsafety = inf").errors();
    assert_eq!(huge.0.len(), 2, "{huge}");
}

#[test]
fn diagnostics_redact_secrets() {
    for text in [
        "[probes.a]\nhttp = { url = \"https://user:sesame@x\" }\nfall = 0",
        "[probes.a]\nhttp = { url = \"https://sesame@x\" }",
        "[probes.a]\npostgres = { url = \"postgresql://app:se/same@db/x\" }",
        "[probes.a]\npostgres = { url = \"host=db password=sesame\" }",
        "[probes.a]\nhttp = { url = \"https://x/?access_token=sesame\" }",
        "[probes.a]\nhttp = { url = \"https://x\", headers = { Authorization = \"Bearer sesame\" } }",
        "[probes.a]\nhttp = { url = \"https://x\", headers = \"Authorization: sesame\" }",
        "[probes.a]\nhttp = { url = { plain = \"sesame\" } }",
        "[probes.a.http.url]\nplain = \"sesame\"",
        "[probes.a]\nhttp = { url = [\"sesame\"] }",
        "[probes.a]\nhttp = { url = \"https://x\", password = \"sesame\" }",
        "[notify.a]\nwebhook = { url = \"https://hooks.slack.com/services/T0/B0/sesame\" }",
        "[notify.a]\nwebhook = { url = \"htps://hooks/sesame\" }",
        "[probes.a\nurl = \"https://user:sesame@x\"",
    ] {
        let diagnostics = ConfigDir::new(text).errors();
        assert!(diagnostics.has_errors(), "{text}");
        for output in [
            diagnostics.render(false),
            diagnostics.to_string(),
            diagnostics.to_json().to_string(),
            format!("{diagnostics:?}"),
        ] {
            assert!(!output.contains("same"), "{text}\n{output}");
        }
    }
}

#[test]
fn diagnostics_redact_secrets_from_environment() {
    let diagnostics = ConfigDir::new("[probes.a]\nfall = 2")
        .with_env("FAILOVERD__PROBES__A__HTTP__URL", "https://user:sesame@x")
        .errors();
    assert_eq!(diagnostics.0.len(), 1);
    assert!(!format!("{diagnostics:?}{}", diagnostics.render(false)).contains("sesame"));
}

#[test]
fn invalid_probes_are_reported() {
    for (text, expected) in [
        ("[probes.x]\nfall = 2", vec!["1:9 not_exactly_one"]),
        ("[probes.\"x y\"]\ntcp = { address = \"a:1\" }", vec!["1:9 bad_name"]),
        ("[probes.x]\ninterval = \"0s\"\ntcp = { address = \"a:1\" }", vec!["2:12 zero"]),
        ("[probes.x]\nmax_age = \"2s\"\ntcp = { address = \"a:1\" }", vec!["2:11 vote_expires"]),
        ("[probes.x]\nfast_interval = \"3s\"\ntcp = { address = \"a:1\" }", vec!["2:17 slow_fast_interval"]),
        ("[probes.x]\ntcp = { address = \"a:0\" }", vec!["2:19 bad_address"]),
        ("[probes.x]\ntcp = [\"a:1\"]", vec!["2:1 wrong_value"]),
        ("[probes.x]\nhttp = { url = \"https://\" }", vec!["2:16 bad_url"]),
        ("[probes.x]\nhttp = { url = \"https://x\", matches = \"(\" }", vec!["2:39 bad_pattern"]),
        ("[probes.x]\nhttp = { url = \"https://x\", json = { \"$.a\" = 1 } }", vec!["2:38 bad_pointer"]),
        ("[probes.x]\nhttp = { url = \"https://x\", status = [99] }", vec!["2:39 bad_status"]),
        ("[probes.x]\nhttp = { url = \"https://x\", max_latency = \"1s\" }", vec!["2:43 never_slow"]),
        ("[probes.x]\ndns = { name = \"https://x\" }", vec!["2:16 bad_name"]),
        ("[probes.x]\ndns = { name = \"x\", server = \"x:y\" }", vec!["2:30 bad_address"]),
        (
            "[probes.x]\nredis = { url = \"redis://x\", expect = \"primary\", max_lag = \"1s\" }",
            vec!["2:60 lag_of_primary"],
        ),
        ("[anchors]\ntcp = []", vec!["2:1 empty"]),
        ("[anchors]\ntcp = [\"a:1\", \"a:1\"]", vec!["2:15 twice"]),
    ] {
        assert_eq!(diagnose_snippet(text), expected, "{text}");
    }
}

#[test]
fn postgres_url_must_name_one_host() {
    for (address, expected) in [
        ("app@a:5432,b:5432/shop", vec!["2:20 several_hosts"]),
        ("app@a,b/shop?sslmode=verify-full", vec!["2:20 several_hosts"]),
        ("app@a/shop?host=b", vec!["2:20 several_hosts"]),
        ("/shop?host=a%2Cb", vec!["2:20 several_hosts"]),
        ("app@a/shop?hostaddr=192.0.2.1,192.0.2.2", vec!["2:20 several_hosts"]),
        ("app@a/shop?hostaddr=192.0.2.1&application_name=x,y", vec![]),
        ("app@[2001:db8::1]:5432/shop", vec![]),
        ("/shop?host=/run/postgresql", vec![]),
    ] {
        let text = format!("[probes.x]\npostgres = {{ url = \"postgresql://{address}\" }}");
        assert_eq!(diagnose_snippet(&text), expected, "{text}");
    }
}

#[test]
fn invalid_daemon_and_policy_settings_are_reported() {
    for (text, expected) in [
        ("[daemon]\nname = \"\"", vec!["2:8 bad_name"]),
        ("[daemon]\nstate = \"sqlite:x.db\"", vec!["2:9 relative_path"]),
        ("[daemon]\nstate = \"etcd://n1\"", vec!["2:9 bad_state"]),
        ("[daemon]\nname = \"n\"\nstate = \"etcd://n1:1\"", vec!["2:8 not_a_member", "3:9 few_endpoints"]),
        ("[daemon]\nmanual_scenario = \"x\"", vec!["2:19 unknown_name"]),
        ("[quorum]\nvantages = 2", vec!["2:12 impossible_quorum"]),
        ("[quorum]\nvantages = 0", vec!["2:12 zero"]),
        ("[policy]\nsafety = 0.5", vec!["2:10 bad_safety"]),
        ("[policy]\nfailover_limit = 0", vec!["2:18 never_acts"]),
        ("[policy]\nfailover_limit = -1", vec!["2:18 wrong_value"]),
        ("[policy]\ncool_down = 5", vec!["2:13 wrong_value"]),
        ("[metrics]\nlisten = \"9464\"", vec!["2:10 bad_address"]),
        ("[metrics]\nlisten = \"0.0.0.0:9464\"", vec!["2:10 open_to_others"]),
        ("[log]\nfilter = \"failoverd=lots\"", vec!["2:10 bad_filter"]),
        ("[limits]\nrds = 0", vec!["2:7 zero"]),
        ("[defaults.step]\nretry = { attempts = 0 }", vec!["2:22 zero"]),
        ("[defaults.step]\nretry = { backoff = \"1m\", max_backoff = \"1s\" }", vec!["2:21 bad_retry"]),
        ("\"a.b\" = 1", vec!["1:1 unknown_key"]),
        ("[notify.x]", vec!["1:9 not_exactly_one"]),
        (
            "[notify.x]\nsns = { topic = \"arn:aws:sns:eu-west-1:123456789012:x\", region = \"eu-west-2\" }",
            vec!["2:66 wrong_region"],
        ),
    ] {
        assert_eq!(diagnose_snippet(text), expected, "{text}");
    }
}

#[test]
fn invalid_scenarios_are_reported() {
    let base = "[scenarios.s]\nseverity = \"P1\"\nconfirm_for = \"1s\"\nrto = \"1h\"\n";
    for (text, expected) in [
        ("when = \"a is donw\"", vec!["5:8 bad_condition"]),
        ("when = \"a b\"", vec!["5:8 bad_condition"]),
        ("when = { }", vec!["5:1 not_exactly_one"]),
        ("when = { all = [] }", vec!["5:10 empty"]),
        ("when = { all = [\"a\"], any = [\"b\"] }", vec!["5:23 not_exactly_one"]),
        ("when = { of = [\"a\"] }", vec!["5:10 not_exactly_one"]),
        ("when = { at_least = 1 }", vec!["5:1 not_exactly_one"]),
        ("when = { at_least = 2, of = [\"a\", \"a\"] }", vec!["5:35 twice"]),
        ("when = { at_least = 1, of = [] }", vec!["5:24 empty"]),
        ("when = { probe = \"a\", weight = 2 }", vec!["5:23 weight_of_nothing"]),
        ("when = \"a\"\nunless = [\"c\"]", vec!["6:11 unknown_name"]),
        ("when = \"a\"\nrpo = \"1s\"", vec!["6:7 rpo_not_measured"]),
        ("when = \"a\"\nrpo = \"1s\"\nreplication = [{ standby = \"a\" }]", vec!["7:28 lag_not_measured"]),
        ("when = \"a\"\nreplication = [{ standby = \"b\" }]", vec!["6:1 rpo_not_set"]),
        ("when = \"a\"\nplan = 5", vec!["6:8 wrong_value"]),
        ("when = \"g is up\"\n[groups.g]\nany = [\"a\"]", vec!["5:8 bad_condition"]),
        ("when = \"g\"\nrequires = [\"g\"]\n[groups.g]\nany = [\"a\"]", vec!["6:13 group_means_down"]),
        ("when = \"g\"\nrequires = [\"g\"]\n[groups.g]\nany = [\"a is up\"]", vec![]),
        ("when = \"a\"\n[groups.a]\nany = [\"b\"]", vec!["6:9 ambiguous_name"]),
    ] {
        assert_eq!(diagnose_snippet(&format!("{base}{text}")), expected, "{text}");
    }
}

/// Otherwise there would be nothing to precheck before the first change.
#[test]
fn mutating_plan_requires_a_down_condition() {
    let scenario = "[scenarios.s]\nseverity = \"P1\"\nconfirm_for = \"1s\"\nrto = \"1h\"\nplan = \"p\"\n";
    let promote = "redis.promote = { url = \"redis://a\" }";
    for (when, step, expected) in [
        ("when = \"a is unknown\"", promote, vec!["6:8 nothing_is_down"]),
        ("when = { any = [\"a is up\", \"b is not unknown\"] }", promote, vec!["6:1 nothing_is_down"]),
        ("when = \"a is not up\"", promote, vec![]),
        ("when = { any = [\"a is unknown\", \"b\"] }", promote, vec![]),
        ("when = \"a is unknown\"", "verify.probe = { probe = \"b\" }", vec![]),
    ] {
        let text = format!("{scenario}{when}\n[plans.p.steps.x]\n{step}");
        assert_eq!(diagnose_snippet(&text), expected, "{when}, {step}");
    }
}

#[test]
fn unreachable_rto_lists_each_term() {
    let text = "[probes.a]\ntcp = { address = \"a:1\" }\n[scenarios.s]\nseverity = \"P1\"\nwhen = \"a\"\nconfirm_for = \"30s\"\n\
        rto = \"5m\"\nplan = \"p\"\n[plans.p.steps.x]\nestimate = \"4m\"\nwait = \"4m\"\n[plans.p.steps.y]\nafter = [\"x\"]\nwait = \"10s\"";
    let diagnostics = ConfigDir::new(text).errors();
    let diagnostic = diagnostics.iter().find(|diagnostic| diagnostic.level == Level::Error).unwrap();
    assert_eq!((diagnostic.code, diagnostic.line, diagnostic.column), ("rto_out_of_reach", 7, 7));
    assert_eq!(
        diagnostic.message,
        "the RTO of 5 min cannot be met: 5 min 38 s are needed, 38 s too many: detection 7 s + confirm_for 30 s + precheck 1 s + plan 4 min 10 s × 1.2 = 5 min (x 4 min → y 10 s)"
    );
    assert!(ConfigDir::new(&text.replace("\"5m\"", "\"338s\"")).load().is_ok());
}

/// Replacing any value with an invalid one must not panic, loop forever, or produce a diagnostic without a location.
#[test]
fn any_invalid_value_is_handled() {
    fn collect_paths(value: &serde_json::Value, at: Path, paths: &mut Vec<Path>) {
        match value {
            serde_json::Value::Object(table) => {
                table.iter().for_each(|(key, value)| collect_paths(value, at.key(key), paths))
            }
            serde_json::Value::Array(items) => {
                items.iter().enumerate().for_each(|(n, value)| collect_paths(value, at.index(n), paths))
            }
            _ => {}
        }
        paths.push(at);
    }
    let text = std::fs::read_to_string(example("minimal.toml")).unwrap();
    let layers = Layers {
        texts: vec![
            loader::parse(None, EMBEDDED).unwrap(),
            loader::parse(Some(&example("minimal.toml")), &text).unwrap(),
        ],
        variables: Vec::new(),
    };
    let merged = loader::merge(&layers).unwrap();
    let mut paths = Vec::new();
    collect_paths(&merged, Path::default(), &mut paths);
    assert!(paths.len() > 150);
    for path in &paths {
        for invalid in
            [serde_json::json!(5), "zzz".into(), serde_json::json!([]), serde_json::json!({ "zzz": 1 }), true.into()]
        {
            let mut tree = merged.clone();
            *path.find_mut(&mut tree).unwrap() = invalid;
            let mut report = Report::new(&layers, false);
            let order = expand::expand_plans(&mut tree, &expand::Order::new(), &mut report);
            let references = expand::references::extract(&mut tree, &mut report);
            let file = deserialize::read(&mut tree, &mut report);
            let readable = file.is_some();
            if let Some(file) = file {
                validate::validate(&file, &order, &references, &mut report);
            }
            let diagnostics = report.finish();
            assert!(readable, "{path}: {diagnostics}");
            assert!(diagnostics.iter().all(|diagnostic| diagnostic.line > 0), "{path}: {diagnostics}");
            assert!(
                diagnostics.iter().filter(|diagnostic| diagnostic.level == Level::Error).count() < 15,
                "{path}: {diagnostics}"
            );
        }
    }
}
