//! Tests of flap damping and its effect on the recovery-time objective.

use super::*;

fn codes(policy: &str, rto: &str) -> Vec<String> {
    let text = format!(
        "{policy}[probes.api]\ntcp = {{ address = \"a:1\" }}\n[anchors]\ntcp = [\"1.1.1.1:443\"]\n\
         [scenarios.outage]\nseverity = \"P0\"\nwhen = \"api\"\nconfirm_for = \"30s\"\nrto = \"{rto}\"\nplan = \"p\"\n\
         [plans.p.steps.rest]\nwait = \"10s\"\n"
    );
    ConfigDir::new(&text).codes_except(&["one_route"])
}

#[test]
fn warns_if_flapping_breaks_rto() {
    // 7 s to detect, 30 s to confirm and 12 s for the plan, plus 30 s after flapping.
    assert_eq!(codes("", "1h"), Vec::<String>::new());
    assert_eq!(codes("", "60s"), ["late_after_flapping"]);
    assert_eq!(codes("[policy.flap_damping]\nsteady_for = \"35s\"\n", "60s"), Vec::<String>::new());
    assert_eq!(codes("[policy.flap_damping]\nenabled = false\n", "60s"), Vec::<String>::new());
}

#[test]
fn invalid_damping_is_reported() {
    let table = |lines: &str| codes(&format!("[policy.flap_damping]\n{lines}\n"), "1h");
    assert_eq!(table("suppress = 1500"), ["bad_damping"]);
    assert_eq!(table("half_life = \"0s\""), ["zero"]);
    assert_eq!(table("max_suppress = \"1m\""), ["never_damped"]);
}
