//! Tests of health switches and the steps that set them.

use super::diagnostics::diagnose_snippet;
use super::*;

/// A switch that is not served moves no traffic.
#[test]
fn step_can_only_set_a_served_switch() {
    let listen = "[health_switch]\nlisten = \"0.0.0.0:9465\"\n";
    let east = "[health_switch.switches]\neast = { initially = \"on\" }\n";
    let step = "[plans.p.steps.x]\nhealth_switch.set = { name = \"east\", on = false }\n";
    for (text, expected) in [
        (format!("{listen}{east}{step}"), vec![]),
        (format!("{east}{step}"), vec!["4 not_served"]),
        (format!("{listen}{step}"), vec!["2 empty", "4 unknown_name"]),
        (format!("{listen}{east}{}", step.replace("east", "eats")), vec!["6 unknown_name"]),
        (format!("{listen}{east}{}", step.replace("east", "a b")), vec!["6 bad_name", "6 unknown_name"]),
        (format!("{listen}{east}{}", step.replace("on =", "directory = \"/x\", on =")), vec!["6 not_served"]),
        (
            format!(
                "{listen}{east}[plans.p.parameters.which]\n{}",
                step.replace("\"east\", on", "{ param = \"which\" }, on")
            ),
            vec!["7 bad_name"],
        ),
        (format!("{listen}directory = \"x\"\n{east}"), vec!["3 not_absolute"]),
        (format!("[health_switch]\nlisten = \"9465\"\n{east}"), vec!["2 bad_address"]),
        (format!("[health_switch]\nlisten = \"127.0.0.1:9464\"\n{east}"), vec!["2 twice"]),
        ("[health_switch.switches]\neast = { initially = \"yes\" }".into(), vec!["2 unknown_value"]),
        ("[health_switch.switches]\neast = {}".into(), vec!["2 missing_key"]),
        ("[health_switch.switches]\n\".east\" = { initially = \"on\" }".into(), vec!["2 bad_name"]),
    ] {
        // Ignore the column.
        let reported = diagnose_snippet(&text).into_iter().map(|reported| {
            let (location, code) = reported.split_once(' ').unwrap();
            format!("{} {code}", location.split(':').next().unwrap())
        });
        assert_eq!(reported.collect::<Vec<_>>(), expected, "{text}");
    }
}

/// A run keeps using the directory it started with.
#[test]
fn switch_directory_is_pinned_in_plan() {
    let text = "[health_switch]\nlisten = \"0.0.0.0:9465\"\ndirectory = \"/srv/health\"\n\
        [health_switch.switches]\neast = { initially = \"on\" }\n\
        [plans.p.steps.x]\nhealth_switch.set = { name = \"east\", on = false }\n";
    let loaded = ConfigDir::new(text).load_ok();
    let spec = loaded.settings.plans[0].steps[0].work.action().unwrap();
    assert_eq!(spec.params.pointer("/health_switch/set/directory").unwrap(), "/srv/health");
}
