//! Files of several teams: clashes, the place of a mistake, and secrets in quoted lines.

use std::assert_matches;

use super::*;
use crate::config::clashes::UNWATCHED;

const TEMPLATE: &str = r#"[each.service]
of = ["a", "b", "c", "d", "e", "f", "g"]
[each.service.probes.SERVICE-api]
http = { url = "https://SERVICE.example/" }
[each.service.scenarios.SERVICE-outage]
service = "SERVICE"
severity = "P1"
when = "SERVICE-api is down"
confirm_for = "30s"
rto = "15m"
"#;

fn team(name: &str) -> String {
    format!(
        "[probes.api]\nhttp = {{ url = \"https://{name}.example/\" }}\n[scenarios.{name}]\nseverity = \"P1\"\n\
         when = \"api is down\"\nconfirm_for = \"30s\"\nrto = \"15m\"\n"
    )
}

/// Returns the code and message of each clash, without the directory.
fn clashes(config: &ConfigDir) -> Vec<(&'static str, String)> {
    let (warnings, dir) = (config.load_ok().warnings, format!("{}/", config.dir.path().display()));
    let clashes = warnings.iter().filter(|warning| warning.code.starts_with("clash"));
    clashes.map(|clash| (clash.code, clash.message.replace(&dir, ""))).collect()
}

#[test]
fn list_that_drops_services_is_reported_with_both_places() {
    let config = ConfigDir::new(TEMPLATE).with_fragment("billing.toml", "[each.service]\nof = [\"billing\"]\n");
    let message = "the list `each.service.of` in conf.d/billing.toml:2 replaces the one in failoverd.toml:2; \
                   no longer watched: a, b, c, d, e and 2 more";
    assert_eq!(clashes(&config), [(UNWATCHED, message.to_owned())]);
}

#[test]
fn name_that_two_teams_define_is_reported_with_both_places() {
    for (config, first) in [
        (ConfigDir::new("").with_fragment("auth.toml", &team("auth")), "conf.d/auth.toml:1"),
        (ConfigDir::new(&team("auth")), "failoverd.toml:1"),
    ] {
        let found = clashes(&config.with_fragment("pay.toml", &team("pay")));
        let expected = format!("`probes.api` is defined in {first} and again in conf.d/pay.toml:1");
        assert_matches!(&found[..], [(UNWATCHED, message)] if message.starts_with(&expected));
    }
    let same_scenario = team("auth").replace("api", "db");
    let found = clashes(&ConfigDir::new(&team("auth")).with_fragment("db.toml", &same_scenario));
    assert_matches!(&found[..], [(UNWATCHED, message)] if message.starts_with("`scenarios.auth`"));
}

#[test]
fn templates_that_generate_one_name_clash() {
    let other = "[each.team]\nof = [\"a\"]\n[each.team.probes.TEAM-api]\nhttp = { url = \"https://other.example/\" }\n";
    let found = clashes(&ConfigDir::new(TEMPLATE).with_fragment("team.toml", other));
    let expected = "the templates in failoverd.toml:3 and conf.d/team.toml:3 both generate `probes.a-api`";
    assert_matches!(&found[..], [(UNWATCHED, message)] if message.starts_with(expected));
}

#[test]
fn overrides_are_not_clashes() {
    let config = ConfigDir::new(&(team("auth") + TEMPLATE))
        .with_fragment("1.toml", "[probes.api]\nhttp = { url = \"https://staging.example/\" }\n")
        .with_fragment("2.toml", "[probes.api]\ninterval = \"5s\"\n[scenarios.a-outage]\nseverity = \"P0\"\n")
        .with_fragment("3.toml", "each.service.of = [\"a\", \"b\", \"c\", \"d\", \"e\", \"f\", \"g\", \"h\"]\n");
    assert_eq!(clashes(&config), []);
}

#[test]
fn mistake_is_reported_once_in_the_file_that_has_it() {
    for (good, bad, line) in [("SERVICE-api is", "SERVICE-apii is", 8), ("severity", "severty", 7), ("15m", "15", 10)] {
        let errors = ConfigDir::new(&TEMPLATE.replace(good, bad)).errors();
        let lines: Vec<usize> =
            errors.iter().filter(|error| error.level == Level::Error).map(|error| error.line).collect();
        assert_eq!(lines, [line], "{errors}");
    }
    let errors = ConfigDir::new(TEMPLATE).with_fragment("b.toml", "[scenarios.b-outage]\nseverty = \"P0\"\n").errors();
    let places: Vec<String> =
        errors.iter().filter(|error| error.level == Level::Error).map(|error| error.location()).collect();
    assert_matches!(&places[..], [place] if place.ends_with("b.toml:2:1"), "{errors}");
}

#[test]
fn plain_keys_are_not_quoted() {
    for text in [
        "[notify.a]\nopsgenie = { key = \"canary-one\" }\nfrom = \n",
        "[notify.a]\nopsgenie.key = canary-two\n",
        "[notify.a]\npagerduty = { routing_key = canary-three }\n",
        "[notify.a]\nopsgenie = { kye = \"canary-four\" }\n",
    ] {
        let errors = ConfigDir::new(text).errors();
        assert!(errors.has_errors() && !errors.render(false).contains("canary"), "{}", errors.render(false));
    }
}

#[test]
fn mail_host_has_no_port() {
    let errors = |host: &str| {
        let email = format!("host = \"{host}\", from = \"a@x.example\", to = [\"b@x.example\"]");
        ConfigDir::new(&format!("[notify.mail]\nemail = {{ {email} }}\n")).errors().to_string()
    };
    assert!(errors("smtp.example:587").contains("write `host = \"smtp.example\", port = 587`"));
    assert!(errors("smtps://smtp.example").contains("this is not a host name"));
    assert_eq!(errors("::1") + &errors("smtp.example"), "");
}
