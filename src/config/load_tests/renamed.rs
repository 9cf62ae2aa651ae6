//! Earlier names of keys: read as the present ones, told once, refused beside them.

use super::super::renamed::RENAMED;
use super::*;

const EARLIER: &str = r#"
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

fn told(faults: &Faults, code: &str) -> Vec<String> {
    faults.iter().filter(|fault| fault.code == code).map(|fault| fault.path.clone()).collect()
}

#[test]
fn an_earlier_name_is_read_as_the_present_one() {
    let earlier = Folder::new(EARLIER).loaded();
    let present =
        Folder::new(&RENAMED.iter().fold(EARLIER.to_owned(), |text, of| text.replace(of.old, of.new))).loaded();
    assert_eq!(earlier.settings, present.settings);
    assert!(!earlier.settings.scenarios[0].replica_veto);
    assert_eq!(told(&earlier.warnings, "renamed").len(), RENAMED.len(), "{}", earlier.warnings);
    assert!(told(&present.warnings, "renamed").is_empty(), "{}", present.warnings);
}

#[test]
fn a_later_layer_may_use_either_name() {
    let later = Folder::new(EARLIER).variable("FAILOVERD__SCENARIOS__OUTAGE__REPLICA_VETO", "true").loaded();
    assert!(later.settings.scenarios[0].replica_veto);
    let present = EARLIER.replace("ask_replicas", "replica_veto");
    let later = Folder::new(&present).variable("FAILOVERD__SCENARIOS__OUTAGE__ASK_REPLICAS", "true").loaded();
    assert!(later.settings.scenarios[0].replica_veto);
}

#[test]
fn both_names_of_a_key_are_refused() {
    let text = EARLIER.replace("ask_replicas = false", "ask_replicas = false\nreplica_veto = true");
    assert_eq!(told(&Folder::new(&text).faults(), "written_twice"), ["scenarios.outage.replica_veto"]);
}
