//! Tests of the validation of window probes.

use super::*;

const SOURCES: &str = "[anchors]\ntcp = [\"1.1.1.1:443\"]\n[defaults.probe]\ninterval = \"2s\"\n\
    [probes.api]\ntimeout = \"2s\"\nhttp = { url = \"https://api.example\" }\n\
    [probes.db]\ninterval = \"1s\"\ntcp = { address = \"db:1\" }\n\
    [probes.other]\nwindow = { of = [\"api\"], p95 = \"500ms\" }\n";

fn config_with(probe: &str) -> ConfigDir {
    ConfigDir::new(&format!("{SOURCES}[probes.x]\n{probe}\n"))
}

/// Returns `code path` for each diagnostic.
fn diagnose(probe: &str) -> Vec<String> {
    let diagnostics = config_with(probe).diagnostics();
    for diagnostic in diagnostics.iter() {
        assert!(!diagnostic.fix.is_empty(), "{diagnostic:?} says nothing of what to do");
    }
    diagnostics
        .iter()
        .map(|diagnostic| format!("{} {}", diagnostic.code, diagnostic.path.trim_start_matches("probes.x.")))
        .collect()
}

fn assert_diagnostics(window: &str, expected: &[&str]) {
    assert_eq!(diagnose(&format!("window = {{ {window} }}")), expected, "{window}");
}

fn settings(probe: &str) -> kernel::model::ProbeSettings {
    config_with(probe).load_ok().settings.probe(&"x".into()).expect("x").clone()
}

#[test]
fn timing_follows_sources() {
    let x = settings("window = { of = [\"api\", \"db\"], p99 = \"800ms\" }");
    assert_eq!((x.interval, x.fast_interval), (HumanDuration::secs(1), HumanDuration::secs(1)));
    assert_eq!((x.timeout, x.max_age), (HumanDuration::secs(2), HumanDuration::secs(5)));
    let x = settings("interval = \"10s\"\nfall = 2\nwindow = { of = [\"api\", \"db\"], p99 = \"800ms\" }");
    assert_eq!((x.interval, x.max_age, x.fall), (HumanDuration::secs(10), HumanDuration::secs(32), 2));
    // A window cannot update more often than its sources do.
    let x = settings("interval = \"100ms\"\nwindow = { of = [\"api\"], p95 = \"800ms\" }");
    assert_eq!((x.interval, x.max_age), (HumanDuration::millis(100), HumanDuration::secs(8)));
}

#[test]
fn default_minimum_keeps_one_sample_from_deciding() {
    let min_samples = |limits: &str| {
        let x = settings(&format!("window = {{ of = [\"api\", \"db\"], {limits} }}"));
        x.window.expect("a window").at_least
    };
    assert_eq!(min_samples("p50 = \"100ms\""), 20);
    assert_eq!(min_samples("p50 = \"100ms\", p99 = \"800ms\""), 100);
    assert_eq!(min_samples("error_ratio = 0.02"), 50);
    assert_eq!(min_samples("burn_rate = { slo = 0.999 }"), 70);
    assert_eq!(min_samples("p99 = \"800ms\", at_least = 150"), 150);
}

#[test]
fn target_hash_depends_on_sources() {
    let target = |url: &str| {
        let text =
            format!("{SOURCES}[probes.x]\nwindow = {{ of = [\"api\"], p95 = \"1s\" }}\n").replace("api.example", url);
        ConfigDir::new(&text).load_ok().settings.probe(&"x".into()).expect("x").target.clone()
    };
    assert_eq!(target("api.example"), target("api.example"));
    assert_ne!(target("api.example"), target("api.test"));
}

#[test]
fn invalid_sources_are_reported() {
    assert_diagnostics("of = [\"api\", \"db\"], p95 = \"500ms\"", &[]);
    assert_diagnostics("of = [], p95 = \"500ms\"", &["empty window.of"]);
    assert_diagnostics("of = [\"api\", \"x\"], p95 = \"500ms\"", &["window_over_window window.of[1]"]);
    assert_diagnostics("of = [\"other\"], p95 = \"500ms\"", &["window_over_window window.of[0]"]);
    for anchor in ["1.1.1.1:443", "anchor:1.1.1.1:443"] {
        assert_diagnostics(&format!("of = [\"{anchor}\"], p95 = \"500ms\""), &["window_over_anchor window.of[0]"]);
    }
    assert_diagnostics("of = [\"api\", \"api\"], p95 = \"500ms\"", &["twice window.of[1]"]);
    assert_diagnostics("of = [\"apii\"], p95 = \"500ms\"", &["unknown_name window.of[0]"]);
}

#[test]
fn invalid_limits_are_reported() {
    let api = |limits: &str| format!("of = [\"api\", \"db\"], {limits}");
    assert_diagnostics(&api("over = \"5m\""), &["no_threshold window"]);
    assert_diagnostics(&api("p95 = \"0s\""), &["zero window.p95"]);
    assert_diagnostics(&api("p97 = \"1s\", p50 = \"1s\""), &["unknown_key window.p97"]);
    assert_diagnostics(&api("p95 = \"2s\""), &["never_slow window.p95"]);
    for ratio in ["0", "1", "-0.1", "2"] {
        assert_diagnostics(&api(&format!("error_ratio = {ratio}, at_least = 50")), &["bad_share window.error_ratio"]);
    }
    assert_diagnostics(&api("burn_rate = { slo = 99.9 }, at_least = 20"), &["bad_share window.burn_rate.slo"]);
    assert_diagnostics(&api("burn_rate = { slo = 0.95, above = 20 }"), &["never_crossed window.burn_rate.above"]);
    assert_diagnostics(
        &api("burn_rate = { slo = 0.99, above = 0 }, at_least = 20"),
        &["bad_burn_rate window.burn_rate.above"],
    );
    assert_diagnostics(&api("burn_rate = { slo = 0.99, short = \"1h\" }"), &["bad_window window.burn_rate.long"]);
    assert_diagnostics(&api("p99 = \"800ms\", at_least = 99"), &["one_look_decides window.at_least"]);
    assert_diagnostics(&api("p95 = \"800ms\", at_least = 0"), &["zero window.at_least"]);
}

#[test]
fn unfillable_window_is_rejected() {
    // Three samples every two seconds make 60 in 40 s.
    let api = |limits: &str| format!("of = [\"api\", \"db\"], {limits}");
    assert_diagnostics(&api("over = \"40s\", p95 = \"800ms\", at_least = 60"), &[]);
    assert_diagnostics(
        &api("over = \"40s\", p95 = \"800ms\", at_least = 61"),
        &["window_never_filled window.at_least"],
    );
    assert_diagnostics(&api("over = \"40s\", p99 = \"800ms\""), &["window_never_filled window"]);
    // The short window must be filled too.
    assert_diagnostics(&api("burn_rate = { slo = 0.9999 }"), &["window_never_filled window"]);
}

#[test]
fn inapplicable_keys_are_reported() {
    let window = "window = { of = [\"api\"], p95 = \"500ms\" }";
    assert_eq!(diagnose(&format!("timeout = \"3s\"\n{window}")), ["never_used timeout"]);
    assert_eq!(diagnose(&format!("fast_interval = \"1s\"\n{window}")), ["never_used fast_interval"]);
    assert_eq!(diagnose(&format!("{window}\ncauses = {{ slow_window = \"down\" }}")), [""; 0]);
    assert_eq!(diagnose(&format!("{window}\ncauses = {{ timeout = \"down\" }}")), ["never_seen causes.timeout"]);
    assert_eq!(diagnose(&format!("{window}\nicmp = {{ host = \"a\" }}")), ["not_exactly_one window"]);
}
