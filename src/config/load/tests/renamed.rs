//! Tests of deprecated key names: they are read as the new names, warned about once, and rejected if both are set.

use super::super::renamed::RENAMED;
use super::*;

const DEPRECATED_CONFIG: &str = r#"
[probes.api]
tcp = { address = "api.example:443" }
[plans.sw]
steps.move.wait = "1s"
[notify.chat]
webhook = { url = "https://chat.example/" }
[audit]
anchor_every = "1h"
routes = ["chat"]
[severities.P1]
rto = "15m"
duties = [{ name = "post-mortem", after = "48h", from = "closed", message = "Write it." }]
[scenarios.outage]
severity = "P1"
when = "api is down"
confirm_for = "30s"
ask_replicas = false
lower_layers_first = { grace = "90s", layer = "RDS Multi-AZ" }
plan = "sw"
[links]
url = "https://a.example"
listen = "127.0.0.1:9798"
key = { env = "PATH" }
"#;

fn paths_with_code(diagnostics: &Diagnostics, code: &str) -> Vec<String> {
    diagnostics.iter().filter(|diagnostic| diagnostic.code == code).map(|diagnostic| diagnostic.path.clone()).collect()
}

#[test]
fn deprecated_name_is_read_as_new_name() {
    let deprecated = ConfigDir::new(DEPRECATED_CONFIG).load_ok();
    let current = ConfigDir::new(
        &RENAMED.iter().fold(DEPRECATED_CONFIG.to_owned(), |text, rename| text.replace(rename.old, rename.new)),
    )
    .load_ok();
    assert_eq!(deprecated.settings, current.settings);
    assert!(!deprecated.settings.scenarios[0].replica_veto);
    assert_eq!(paths_with_code(&deprecated.warnings, "renamed").len(), RENAMED.len(), "{}", deprecated.warnings);
    assert!(paths_with_code(&current.warnings, "renamed").is_empty(), "{}", current.warnings);
}

#[test]
fn a_later_layer_may_use_either_name() {
    let overridden =
        ConfigDir::new(DEPRECATED_CONFIG).with_env("FAILOVERD__SCENARIOS__OUTAGE__REPLICA_VETO", "true").load_ok();
    assert!(overridden.settings.scenarios[0].replica_veto);
    let current = DEPRECATED_CONFIG.replace("ask_replicas", "replica_veto");
    let overridden = ConfigDir::new(&current).with_env("FAILOVERD__SCENARIOS__OUTAGE__ASK_REPLICAS", "true").load_ok();
    assert!(overridden.settings.scenarios[0].replica_veto);
}

#[test]
fn setting_both_names_is_rejected() {
    let text = DEPRECATED_CONFIG.replace("ask_replicas = false", "ask_replicas = false\nreplica_veto = true");
    assert_eq!(paths_with_code(&ConfigDir::new(&text).errors(), "written_twice"), ["scenarios.outage.replica_veto"]);
}
