//! `failoverd test`, `check --what-if` and `diff` as a pipeline uses them: exit codes, JUnit and JSON.

use serde_json::Value;

use super::{example_config, run};

#[test]
fn test_has_exit_codes_a_timeline_and_junit() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::copy(example_config(), dir.path().join("failoverd.toml")).expect("copied");
    let (file, junit) = (dir.path().join("a.test.toml"), dir.path().join("junit.xml"));
    let test = |expectation: &str, more: &[&str]| {
        let text = format!(
            "[[test]]\nname = \"a <lost> region\"\nfor = \"1m\"\ngiven = [\"region us-east-1 is down\"]\nexpect = [\"{expectation}\"]\n"
        );
        std::fs::write(&file, text).expect("written");
        let args = ["test", dir.path().to_str().expect("UTF-8"), "--junit", junit.to_str().expect("UTF-8")];
        let (code, out, _) = run(&[&args[..], more].concat());
        (code, out, std::fs::read_to_string(&junit).expect("written"))
    };
    let (code, out, xml) = test("no plan runs", &[]);
    assert!(code == 0 && out.contains("1 test passed") && xml.contains(r#"tests="1" failures="0""#), "{out}{xml}");

    let (code, out, xml) = test("nobody is paged", &[]);
    assert!(code == 1 && out.contains("> region us-east-1 is down"), "{out}");
    assert!(out.contains("✗ expected: nobody is paged (line 5)") && out.contains("actual: at "), "{out}");
    assert!(out.lines().all(|line| line.chars().count() <= 80), "{out}");
    assert!(xml.contains("a &lt;lost&gt; region") && xml.contains("<failure message=\"expected: nobody"), "{xml}");
    let report: Value = serde_json::from_str(&test("nobody is paged", &["--json"]).1).expect("JSON");
    assert_eq!((&report["ok"], &report["files"][0]["tests"][0]["checks"][0]["line"]), (&false.into(), &5.into()));

    let (code, out, xml) = test("plan regional-failovr does not run", &[]);
    assert!(code == 2 && out.contains("did you mean `regional-failover`?") && xml.contains("<error "), "{out}{xml}");
    assert_eq!(test("no plan runs", &["--run", "no such name"]).0, 2);
}

#[test]
fn what_if_and_diff_need_no_secret() {
    let example = example_config();
    let old = example.to_str().expect("UTF-8");
    let (code, out, _) = run(&["check", "--what-if", "-c", old]);
    assert!(code == 0 && out.contains("Region us-east-1 is lost") && out.contains("Only probe db fails"), "{out}");

    let dir = tempfile::tempdir().expect("a directory");
    let text = std::fs::read_to_string(old).expect("there").replace("rpo = \"1m\"", "rpo = \"5m\"");
    std::fs::write(dir.path().join("failoverd.toml"), text).expect("written");
    let (code, out, _) = run(&["diff", old, dir.path().to_str().expect("UTF-8"), "--markdown"]);
    assert!(code == 0 && out.contains("### Protection") && out.contains("rises from 1 min to 5 min"), "{out}");
    assert_eq!(run(&["diff", old, "/nonexistent/failoverd.toml"]).0, 2);
}

const SERVICE: &str = r#"
daemon = { mode = "auto", failure_domain = "eu-north-1" }
anchors.tcp = ["anchor.example:443"]
notify.pager.sns.topic = "arn:aws:sns:eu-west-1:123456789012:pager"
[services.shop]
regions = ["us-east-1", "us-west-2"]
rto = "10m"
rpo = "1m"
health = "https://api.{region}.shop.example/health"
database.redis.url = "redis://db.{region}.shop.example"
traffic.route53 = { zone = "Z1", name = "api.shop.example", record = "CNAME", ttl = "1m", values = ["lb.{region}.example"] }
"#;

/// Runs a command on a configuration, and returns its output on one line.
fn output_for(config: &str, command: &[&str]) -> String {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("failoverd.toml");
    std::fs::write(&path, config).expect("written");
    let (_, out, errors) = run(&[command, &["-c", path.to_str().expect("UTF-8")]].concat());
    (out + &errors).split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns whether an expectation is met.
fn is_met(config: &str, given: &[&str], expectation: &str) -> bool {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.test.toml");
    let text = format!("[[test]]\nname = 't'\nfor = '5m'\ngiven = {given:?}\nexpect = [{expectation:?}]");
    std::fs::write(&path, text).expect("written");
    let out = output_for(config, &["test", path.to_str().expect("UTF-8")]);
    assert!(out.contains("1 test passed") || out.contains("actual:"), "{out}");
    out.contains("1 test passed")
}

#[test]
fn test_expects_moves_and_data_loss() {
    let (outage, planned) = (["service shop lags 20s", "region us-east-1 is down"], ["switchover shop"]);
    for (given, met, unmet) in [
        (&outage[..], "fails over to us-west-2", "does not fail over"),
        (&outage, "fails over", "fails over to us-east-1"),
        (&outage, "loses at most 21s of writes", "loses at most 10s"),
        (&outage, "loses data", "loses no data"),
        (&planned, "switches over", "fails over"),
        (&planned, "loses no data", "loses data"),
    ] {
        assert!(is_met(SERVICE, given, &format!("service shop {met}")), "{met}");
        assert!(!is_met(SERVICE, given, &format!("service shop {unmet}")), "{unmet}");
    }
}

#[test]
fn what_if_and_test_agree_on_what_is_lost_with_a_region() {
    let (outage, back) = (["region us-east-1 is down"], "service shop is back within its RTO");
    let swapped = r#"{ us-east-1 = ["lb.us-west-2.example"], us-west-2 = ["lb.us-east-1.example"] }"#;
    let sound = output_for(SERVICE, &["check", "--what-if"]);
    assert!(sound.contains("Not covered Nothing") && sound.contains("that is lost too: shop is back"), "{sound}");
    for (old, new, expectation, finding) in [
        ("traffic.", "# ", back, "its clients stay in us-east-1"),
        (r#"["lb.{region}.example"]"#, swapped, back, "sends its clients to lb.us-east-1.example"),
        (r#"ttl = "1m""#, r#"ttl = "10m""#, back, "and its RTO is"),
        ("anchor.example", "anchor.us-east-1.example", back, "shop is not back"),
        ("eu-west-1", "us-east-1", "pager is paged", "nobody is paged"),
    ] {
        let config = SERVICE.replace(old, new);
        assert!(is_met(SERVICE, &outage, expectation) && !is_met(&config, &outage, expectation), "{new}");
        let out = output_for(&config, &["check", "--what-if"]);
        assert!(out.contains(finding) && !out.contains("Not covered Nothing"), "{out}");
    }
}

#[test]
fn daemon_and_pager_in_the_standby_region_protect_one_direction() {
    let daemon = SERVICE.replace("eu-north-1", "us-west-2");
    let pager = SERVICE.replace("eu-west-1", "us-west-2").replace("auto", "approve");
    assert!(is_met(SERVICE, &["switchover shop"], "service shop is protected"));
    for (config, advice) in [(daemon, "one daemon in a third region"), (pager, "a receiver in another region")] {
        assert!(is_met(&config, &["1m: switchover shop"], "service shop is protected at 30s"));
        assert!(is_met(&config, &["switchover shop"], "service shop is unprotected"));
        let out = output_for(&config, &["check", "--no-inspect"]);
        assert!(out.contains("If us-west-2 is lost") && out.contains(advice), "{out}");
        assert!(output_for(&config, &["check", "--what-if"]).contains("Not covered Nothing"));
    }
}

#[test]
fn random_histories_print_a_test_that_fails_for_the_same_reason() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = dir.path().join("failoverd.toml");
    let search = |confirm_for: &str, more: &[&str]| {
        let text = format!(
            "daemon.mode = 'auto'\nnotify.pager.webhook.url = 'https://pager.example'\n\
             defaults.probe = {{ interval = '1s', timeout = '500ms', fall = 1 }}\n\
             [services.shop]\nregions = ['east', 'west']\nrto = '5m'\nconfirm_for = '{confirm_for}'\n\
             health = 'https://{{region}}.example'\n\
             traffic.route53 = {{ zone = 'Z1', name = 'shop.example', record = 'CNAME', values = ['{{region}}.example'] }}\n"
        );
        std::fs::write(&config, text).expect("written");
        run(&[&["test", "-c", config.to_str().expect("UTF-8")], more].concat())
    };
    let (code, out, _) = search("30s", &["--random", "3"]);
    assert_eq!((code, out.as_str()), (0, "# 3 histories from seed 1: no rule is broken\n"));

    // A deploy now outlasts the confirmation. A new lot changes which seeds draw one, here and in the manual.
    let (code, out, _) = search("1s", &["--random", "10", "--seed", "65"]);
    assert!(code == 1 && out.contains("given = [\n  \"10s: application of shop is deployed in east\",\n]"), "{out}");
    std::fs::write(dir.path().join("found.test.toml"), &out).expect("written");
    let played: Value =
        serde_json::from_str(&search("1s", &[dir.path().to_str().expect("UTF-8"), "--json"]).1).expect("JSON");
    let first = &played["files"][0]["tests"][0];
    assert!(out.starts_with(&format!("# {}\n", first["checks"][0]["actual"].as_str().expect("a text"))), "{played}");

    let seed = first["name"].as_str().and_then(|name| name.strip_prefix("seed ")).expect("a seed");
    let again: Value =
        serde_json::from_str(&search("1s", &["--random", "1", "--seed", seed, "--json"]).1).expect("JSON");
    assert!(out.contains(again["kinds"][0]["test"].as_str().expect("a test")), "{again}");

    for mistake in [&["--random", "0"][..], &["--seed", "1"], &["--random", "1", "a.test.toml"], &[]] {
        assert_eq!(search("30s", mistake).0, 2, "{mistake:?}");
    }
    let (code, _, error) = run(&["test", "--random", "1", "-c", example_config().to_str().expect("UTF-8")]);
    assert!(code == 2 && error.contains("needs a declared service"), "{error}");
}
